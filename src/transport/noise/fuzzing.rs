//! The interface of `bench/fuzz` to private code. The tests use it, too, and the program does not.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker},
};

use futures::{AsyncRead, AsyncWrite};
use libp2p::identity::Keypair;

use super::{Cipher, Handshake, Identity, MESSAGE_BYTES, Step, Stream, Wire, handshake, wire::LENGTH_BYTES};
use crate::transport::Unsecured;

/// Gives the bytes to each step of a handshake, and then uses them as a script for a stream.
///
/// # Panics
/// If Noise panics, which is the purpose; or it accepts what no peer has signed or sent, or holds too much memory.
pub fn noise(bytes: &[u8]) {
    static IDENTITY: LazyLock<io::Result<Arc<Identity>>> =
        LazyLock::new(|| Identity::new(&Keypair::generate_ed25519(), &[]));
    let Ok(identity) = &*IDENTITY else { panic!("no identity") };
    for step in [Step::Greeting, Step::Responder, Step::Initiator] {
        let mut handshake = Handshake::new(Arc::clone(identity), [1; 32]);
        let _ = handshake.read(step, &mut bytes.to_vec());
        assert!(handshake.finish().is_err());
    }
    // Keys of small order verify anything, so only a panic counts here.
    let _ = handshake::owner(&[1; 32], bytes);
    follow(bytes);
}

/// A script is a sequence of steps of two bytes: the action, and how much.
fn follow(script: &[u8]) {
    let (line, cx) = (Line::default(), &mut Context::from_waker(Waker::noop()));
    let mut stream = line.stream();
    let (mut unread, mut count, mut is_changed) = (VecDeque::<u8>::new(), 0_u32, false);
    for step in script.chunks_exact(2) {
        let amount = usize::from(step[1]).pow(2) + usize::from(step[0]) * 4;
        match step[0] % 8 {
            0 | 1 => {
                count += 1;
                let bytes: Vec<u8> = count.to_le_bytes().into_iter().cycle().take(amount).collect();
                if let Poll::Ready(Ok(written)) = Pin::new(&mut stream).poll_write(cx, &bytes) {
                    unread.extend(&bytes[..written]);
                }
            }
            2 | 3 => drop(Pin::new(&mut stream).poll_flush(cx)),
            4 => line.state().pace = amount,
            5 if step[1] < 16 => {
                if let Some(byte) = line.state().bytes.get_mut(amount) {
                    (*byte, is_changed) = (!*byte, true);
                }
            }
            _ => {
                let mut buf = vec![0; amount];
                match Pin::new(&mut stream).poll_read(cx, &mut buf) {
                    Poll::Ready(Ok(read)) => assert!(unread.drain(..read).eq(buf[..read].iter().copied())),
                    Poll::Ready(Err(error)) => assert!(is_changed, "{error}"),
                    Poll::Pending => {}
                }
            }
        }
        assert!(stream.wire.memory()[0] <= LENGTH_BYTES + MESSAGE_BYTES);
    }
}

/// A byte stream that reads what was written to it.
#[derive(Clone, Default)]
pub(super) struct Line(Arc<Mutex<LineState>>);

#[derive(Default)]
pub(super) struct LineState {
    pub(super) bytes: VecDeque<u8>,
    /// The bytes that one call moves, if not all. Then every other write has to wait.
    pub(super) pace: usize,
    pub(super) is_closed: bool,
    /// Calls that have moved bytes, and writes that had to wait.
    pub(super) reads: usize,
    pub(super) writes: usize,
}

impl Line {
    pub(super) fn state(&self) -> MutexGuard<'_, LineState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An encrypted stream that reads what was written to it.
    pub(super) fn stream(&self) -> Stream {
        let [sending, receiving] = [[7; 32]; 2].map(Cipher::new);
        Stream { wire: Wire::new(Unsecured::new(self.clone())), sending, receiving, plain: 0..0 }
    }
}

impl AsyncRead for Line {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        assert!(!buf.is_empty(), "that would look like the end of the stream");
        let mut state = self.state();
        if state.bytes.is_empty() && !state.is_closed {
            return Poll::Pending;
        }
        let most = if state.pace == 0 { buf.len() } else { buf.len().min(state.pace) };
        state.reads += 1;
        state.bytes.make_contiguous();
        Poll::Ready(io::Read::read(&mut state.bytes, &mut buf[..most]))
    }
}

impl AsyncWrite for Line {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.state();
        state.writes += 1;
        if state.pace > 0 && state.writes.is_multiple_of(2) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let most = if state.pace == 0 { buf.len() } else { buf.len().min(state.pace) };
        Poll::Ready(io::Write::write(&mut state.bytes, &buf[..most]))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.state().is_closed = true;
        Poll::Ready(Ok(()))
    }
}
