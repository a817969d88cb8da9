//! A socket that carries heads, which are lines, and payloads of a known length.
//!
//! Each function returns `None` if the socket has closed or failed. A cancelled read loses nothing.

use std::{future::poll_fn, io::Read, mem::MaybeUninit, sync::Arc};

use rustix::{
    event::{PollFd, PollFlags, Timespec},
    net::SendFlags,
};
use socket2::{Domain, Socket, Type};

use crate::net::transport::readiness::PolledSocket;

/// Maximum length of a head. It may be the text of an error, or name a service with its tags.
const HEAD_BYTES: usize = 8 * 1024;

/// Maximum size of one read, and so of the part of a payload that is held while it is passed on.
const READ_BYTES: usize = 32 * 1024;

pub(crate) struct Framed {
    pub(crate) socket: PolledSocket,
    /// The bytes that were read and not yet taken.
    input: Vec<u8>,
}

impl Framed {
    pub(crate) fn new(socket: PolledSocket) -> Self {
        Framed { socket, input: Vec::new() }
    }

    /// Returns one end of a new pair of sockets, and the other end in blocking mode.
    pub(crate) fn pair() -> Option<(Self, Socket)> {
        let (ours, theirs) = Socket::pair(Domain::UNIX, Type::STREAM, None).ok()?;
        Some((Framed::new(PolledSocket::new(Arc::new(ours)).ok()?), theirs))
    }

    /// Returns the next line without its end. A line that is too long is cut.
    pub(crate) async fn read_line(&mut self) -> Option<String> {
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

    pub(crate) async fn read_payload(&mut self, length: usize) -> Option<Vec<u8>> {
        self.input.reserve_exact(length.saturating_sub(self.input.len()));
        while self.input.len() < length {
            self.fill().await?;
        }
        let rest = self.input.split_off(length);
        Some(std::mem::replace(&mut self.input, rest))
    }

    /// Writes `head` to `sink`, together with as much of a payload of `length` bytes as has arrived. Returns the
    /// number of bytes that are missing. If the write fails, the payload can still go elsewhere.
    pub(crate) async fn pass_start(&mut self, head: &str, length: usize, sink: &Framed) -> Option<usize> {
        let count = length.min(self.input.len());
        sink.write(&[head.as_bytes(), &self.input[..count]].concat()).await?;
        self.input.drain(..count);
        Some(length - count)
    }

    /// Passes on the bytes that [`Self::pass_start`] has found missing.
    pub(crate) async fn pass_rest(&mut self, mut missing: usize, sink: &Framed) -> Option<()> {
        while missing > 0 {
            self.fill().await?;
            missing = self.pass_start("", missing, sink).await?;
        }
        self.input.shrink_to_fit();
        Some(())
    }

    pub(crate) async fn write(&self, mut bytes: &[u8]) -> Option<()> {
        while !bytes.is_empty() {
            let send = |socket: &Arc<Socket>| Ok(rustix::net::send(socket, bytes, SendFlags::NOSIGNAL)?);
            let count = poll_fn(|cx| self.socket.poll_write(cx, send)).await.ok()?;
            bytes = &bytes[count..];
        }
        Some(())
    }

    /// Waits until a read would not block.
    pub(crate) async fn readable(&self) {
        let peek = |socket: &Arc<Socket>| socket.peek(&mut [MaybeUninit::uninit()]);
        // An error ends the wait too.
        let _ = poll_fn(|cx| self.socket.poll_read(cx, peek)).await;
    }

    /// Discards all input until the other end has closed its side. The result is always `None`.
    pub(crate) async fn closed<T>(&mut self) -> Option<T> {
        loop {
            self.input.clear();
            self.fill().await?;
        }
    }

    /// Whether the socket is open, and has nothing to read.
    pub(crate) fn is_quiet(&self) -> bool {
        self.input.is_empty() && !self.has_event(PollFlags::IN)
    }

    /// Whether the other end has closed its side, even if some of its bytes are unread.
    pub(crate) fn has_hung_up(&self) -> bool {
        self.has_event(PollFlags::RDHUP)
    }

    fn has_event(&self, flags: PollFlags) -> bool {
        rustix::event::poll(&mut [PollFd::new(self.socket.get_ref(), flags)], Some(&Timespec::default()))
            == Ok(1)
    }

    async fn fill(&mut self) -> Option<()> {
        let mut read = |socket: &Arc<Socket>| {
            let mut buffer = [0; READ_BYTES];
            let count = socket.as_ref().read(&mut buffer)?;
            self.input.extend_from_slice(&buffer[..count]);
            Ok(count)
        };
        matches!(poll_fn(|cx| self.socket.poll_read(cx, &mut read)).await, Ok(1..)).then_some(())
    }
}
