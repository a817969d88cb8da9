//! The two directions of bytes between a tunnel's channel and the code that uses it.
//!
//! A socket can be passed to another process. Code in this process gets by with memory, which saves it about twenty
//! system calls for each request and its response.

use std::{
    io::{self, Read},
    mem::MaybeUninit,
    net::Shutdown,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use rustix::{
    buffer::spare_capacity,
    event::{PollFd, PollFlags, Timespec},
    net::SendFlags,
};
use socket2::Socket;
use warren_net::internal::transport::readiness::PolledSocket;

/// The bytes that each direction of a pair in memory holds. Most requests fit, and a larger one passes in pieces.
const PIPE_BYTES: usize = 8 * 1024;

#[derive(Debug)]
pub enum Duplex {
    Socket(PolledSocket),
    Memory(Box<Pipes>),
}

/// One end of a pair in memory.
pub struct Pipes {
    input: piper::Reader,
    /// `None` once this end has finished.
    output: Option<piper::Writer>,
}

impl Duplex {
    /// Sets the options of a channel's socket, and registers it for polling.
    pub fn of_channel(socket: Arc<Socket>) -> io::Result<Self> {
        // Disable Nagle's algorithm: the program at the other end has already waited to fill its segments, if it
        // wanted to. Only TCP sockets have this option.
        let _ = socket.set_tcp_nodelay(true);
        // With a linger time of 0, closing the socket resets it, even if the kernel closes it for a killed node.
        // So the local program cannot mistake truncated data for all of it. `finish` clears the option.
        let _ = socket.set_linger(Some(Duration::ZERO));
        PolledSocket::new(socket).map(Duplex::Socket)
    }

    /// Returns two ends that are connected in memory.
    pub fn pair() -> [Self; 2] {
        let (first_input, second_output) = piper::pipe(PIPE_BYTES);
        let (second_input, first_output) = piper::pipe(PIPE_BYTES);
        [(first_input, first_output), (second_input, second_output)]
            .map(|(input, output)| Duplex::Memory(Box::new(Pipes { input, output: Some(output) })))
    }

    pub fn socket(&self) -> Option<&PolledSocket> {
        match self {
            Duplex::Socket(socket) => Some(socket),
            Duplex::Memory(_) => None,
        }
    }

    /// Returns the socket in blocking mode, unless it is shared.
    pub fn into_socket(self) -> Option<Socket> {
        let Duplex::Socket(socket) = self else { return None };
        Arc::into_inner(socket.into_inner().ok()?).filter(|socket| socket.set_nonblocking(false).is_ok())
    }

    /// Returns the bytes that the pair takes in this process.
    pub fn memory(&self) -> usize {
        if self.socket().is_some() { 0 } else { 2 * PIPE_BYTES }
    }

    /// Reads some bytes, or none if the other end has finished.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        match self {
            Duplex::Socket(socket) => socket.poll_read(cx, |socket| socket.as_ref().read(buffer)),
            Duplex::Memory(pipes) => pipes.input.poll(cx).map(|_| Ok(pipes.input.try_drain(buffer))),
        }
    }

    /// Like [`Self::poll_read`], but fills the spare capacity of `bytes`, which needs no zeros first.
    pub fn poll_append(&mut self, cx: &mut Context<'_>, bytes: &mut Vec<u8>) -> Poll<io::Result<usize>> {
        match self {
            Duplex::Socket(socket) => {
                socket.poll_read(cx, |socket| Ok(rustix::io::read(socket, spare_capacity(bytes))?))
            }
            Duplex::Memory(pipes) => pipes.input.poll(cx).map(|_| {
                let ready = pipes.input.peek_buf();
                let count = ready.len().min(bytes.capacity() - bytes.len());
                bytes.extend_from_slice(&ready[..count]);
                pipes.input.consume(count);
                Ok(count)
            }),
        }
    }

    /// Waits until a read would not block.
    pub fn poll_readable(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Duplex::Socket(socket) => {
                socket.poll_read(cx, |socket| socket.peek(&mut [MaybeUninit::uninit()])).map(drop)
            }
            Duplex::Memory(pipes) => pipes.input.poll(cx).map(drop),
        }
    }

    pub fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let closed = || io::ErrorKind::BrokenPipe.into();
        match self {
            Duplex::Socket(socket) => {
                let send = |socket: &Arc<Socket>| Ok(rustix::net::send(socket, bytes, SendFlags::NOSIGNAL)?);
                socket.poll_write(cx, send)
            }
            Duplex::Memory(pipes) => {
                let Some(output) = &mut pipes.output else { return Poll::Ready(Err(closed())) };
                output.poll(cx).map(|is_open| is_open.ok_or_else(closed).map(|()| output.try_fill(bytes)))
            }
        }
    }

    /// Tells the other end that all bytes were written. Closing a socket after this does not reset it.
    pub fn finish(&mut self) {
        match self {
            Duplex::Socket(socket) => {
                // If the socket has failed, the next read reports that.
                let _ = socket.get_ref().set_linger(None);
                let _ = socket.get_ref().shutdown(Shutdown::Write);
            }
            Duplex::Memory(pipes) => pipes.output = None,
        }
    }

    /// Whether the other end is open, and has written nothing that is unread.
    pub fn is_quiet(&self) -> bool {
        match self {
            Duplex::Socket(socket) => !has_event(socket, PollFlags::IN),
            Duplex::Memory(pipes) => pipes.input.is_empty() && !pipes.input.is_closed(),
        }
    }

    /// Whether the other end has finished, even if some of its bytes are unread.
    pub fn has_hung_up(&self) -> bool {
        match self {
            Duplex::Socket(socket) => has_event(socket, PollFlags::RDHUP),
            Duplex::Memory(pipes) => pipes.input.is_closed(),
        }
    }
}

impl std::fmt::Debug for Pipes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Pipes")
    }
}

fn has_event(socket: &PolledSocket, flags: PollFlags) -> bool {
    rustix::event::poll(&mut [PollFd::new(socket.get_ref(), flags)], Some(&Timespec::default())) == Ok(1)
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, task::Waker};

    use smol::future::block_on;
    use socket2::{Domain, Type};

    use super::*;

    fn both_kinds() -> [[Duplex; 2]; 2] {
        let sockets: [Socket; 2] = Socket::pair(Domain::UNIX, Type::STREAM, None).expect("sockets").into();
        let polled = |socket| Duplex::Socket(PolledSocket::new(Arc::new(socket)).expect("a socket"));
        [Duplex::pair(), sockets.map(polled)]
    }

    fn read(end: &mut Duplex) -> Vec<u8> {
        let mut buffer = [0; 16];
        let count = block_on(poll_fn(|cx| end.poll_read(cx, &mut buffer))).expect("read");
        buffer[..count].to_vec()
    }

    fn write(end: &mut Duplex, bytes: &[u8]) -> io::Result<usize> {
        block_on(poll_fn(|cx| end.poll_write(cx, bytes)))
    }

    #[test]
    fn an_end_that_has_finished_is_read_to_its_end_and_can_still_read() {
        for [mut ada, mut bob] in both_kinds() {
            assert!(
                bob.is_quiet() && bob.poll_readable(&mut Context::from_waker(Waker::noop())).is_pending()
            );
            assert_eq!(write(&mut ada, b"ping").ok(), Some(4));
            assert!(!bob.is_quiet() && !bob.has_hung_up());
            ada.finish();
            assert!(bob.has_hung_up() && write(&mut ada, b"more").is_err());
            assert_eq!([read(&mut bob), read(&mut bob)], [&b"ping"[..], b""]);
            assert_eq!(write(&mut bob, b"pong").ok(), Some(4));
            assert_eq!(read(&mut ada), b"pong");
        }
    }

    #[test]
    fn a_write_to_an_end_that_is_gone_fails() {
        for [mut ada, bob] in both_kinds() {
            drop(bob);
            assert!(!ada.is_quiet() && ada.has_hung_up());
            assert_eq!(write(&mut ada, b"ping").map_err(|e| e.kind()), Err(io::ErrorKind::BrokenPipe));
        }
    }
}
