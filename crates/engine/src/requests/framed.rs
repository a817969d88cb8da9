//! A [`Duplex`] that carries heads, which are lines, and payloads of a known length.
//!
//! Each function returns `None` if that has closed or failed. A cancelled read loses nothing.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
};

use socket2::{Domain, Socket, Type};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_tunnels::Duplex;

/// Maximum length of a head. It may be the text of an error, or name a service with its tags.
const HEAD_BYTES: usize = 8 * 1024;

/// The least space for one read. Most requests fit with their head, and an idle stream holds no more.
const LEAST_READ_BYTES: usize = 1024;

/// Maximum size of the part of a payload that is held while it is passed on.
const PART_BYTES: usize = 32 * 1024;

pub struct Framed {
    pub duplex: Duplex,
    /// The bytes that were read and not yet taken.
    input: Vec<u8>,
}

impl Framed {
    pub fn new(socket: PolledSocket) -> Self {
        Framed::over(Duplex::Socket(socket))
    }

    pub fn over(duplex: Duplex) -> Self {
        Framed { duplex, input: Vec::new() }
    }

    /// Returns one end of a new pair of sockets, and the other end in blocking mode.
    pub fn pair() -> Option<(Self, Socket)> {
        let (ours, theirs) = Socket::pair(Domain::UNIX, Type::STREAM, None).ok()?;
        Some((Framed::new(PolledSocket::new(Arc::new(ours)).ok()?), theirs))
    }

    /// Returns the next line without its end. A line that is too long is cut.
    pub async fn read_line(&mut self) -> Option<String> {
        loop {
            let end = self.input.iter().take(HEAD_BYTES).position(|byte| *byte == b'\n');
            if end.is_some() || self.input.len() > HEAD_BYTES {
                let end = end.unwrap_or(HEAD_BYTES);
                let line = String::from_utf8_lossy(&self.input[..end]).into();
                self.input.drain(..=end);
                return Some(line);
            }
            self.fill().await?;
        }
    }

    pub async fn read_payload(&mut self, length: usize) -> Option<Vec<u8>> {
        self.input.reserve_exact((length + LEAST_READ_BYTES).saturating_sub(self.input.len()));
        while self.input.len() < length {
            self.fill().await?;
        }
        let rest = self.input.split_off(length);
        Some(std::mem::replace(&mut self.input, rest))
    }

    /// Writes `head` to `sink`, together with as much of a payload of `length` bytes as has arrived. Returns the
    /// number of bytes that are missing. If the write fails, the payload can still go elsewhere.
    pub async fn pass_start(&mut self, head: &str, length: usize, sink: &mut Framed) -> Option<usize> {
        let count = length.min(self.input.len());
        sink.write(&[head.as_bytes(), &self.input[..count]].concat()).await?;
        self.input.drain(..count);
        Some(length - count)
    }

    /// Passes on the bytes that [`Self::pass_start`] has found missing. If `stops_at_answer`, this gives up rather
    /// than wait for a sink that has something to say.
    pub async fn pass_rest(
        &mut self,
        mut missing: usize,
        sink: &mut Framed,
        stops_at_answer: bool,
    ) -> Option<()> {
        self.input.reserve_exact(missing.min(PART_BYTES));
        let pass = |cx: &mut Context<'_>| {
            while missing > 0 {
                let step = match &self.input[..missing.min(self.input.len())] {
                    [] => self.poll_fill(cx).map(|filled| filled.and(Some(0))),
                    bytes => sink.duplex.poll_write(cx, bytes).map(Result::ok),
                };
                match step {
                    Poll::Ready(Some(count)) => missing -= self.input.drain(..count).len(),
                    Poll::Ready(None) => return Poll::Ready(None),
                    Poll::Pending if stops_at_answer => return sink.duplex.poll_readable(cx).map(|()| None),
                    Poll::Pending => return Poll::Pending,
                }
            }
            self.input.shrink_to(LEAST_READ_BYTES);
            Poll::Ready(Some(()))
        };
        poll_fn(pass).await
    }

    pub async fn write(&mut self, mut bytes: &[u8]) -> Option<()> {
        while !bytes.is_empty() {
            let count = poll_fn(|cx| self.duplex.poll_write(cx, bytes)).await.ok()?;
            bytes = &bytes[count..];
        }
        Some(())
    }

    /// Waits until a read would not block.
    pub async fn readable(&mut self) {
        poll_fn(|cx| self.duplex.poll_readable(cx)).await
    }

    /// Discards all input until the other end has closed its side. The result is always `None`.
    pub async fn closed<T>(&mut self) -> Option<T> {
        loop {
            self.input.clear();
            self.fill().await?;
        }
    }

    /// Whether the other end is open, and there is nothing to read.
    pub fn is_quiet(&self) -> bool {
        self.input.is_empty() && self.duplex.is_quiet()
    }

    async fn fill(&mut self) -> Option<()> {
        poll_fn(|cx| self.poll_fill(cx)).await
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Option<()>> {
        self.input.reserve(LEAST_READ_BYTES);
        self.duplex.poll_append(cx, &mut self.input).map(|read| matches!(read, Ok(1..)).then_some(()))
    }
}
