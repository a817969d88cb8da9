//! Sockets for tasks that poll many of them.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
};

use socket2::Socket;
use warren_timer::{Direction, Watched};

/// One of many sockets of a task: after a call has blocked, the next one is made only when the socket has had an event.
pub(crate) struct PolledSocket(Watched<Arc<Socket>>);

/// A system call that reads or writes.
type SocketCall<'a> = &'a mut dyn FnMut(&Socket) -> io::Result<usize>;

impl PolledSocket {
    /// Makes the socket non-blocking.
    pub(crate) fn new(socket: Arc<Socket>) -> io::Result<Self> {
        Watched::new(socket).map(PolledSocket)
    }

    pub(crate) fn get_ref(&self) -> &Socket {
        self.0.get_ref()
    }

    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        call: SocketCall<'_>,
    ) -> Poll<io::Result<usize>> {
        self.0.poll(Direction::Read, cx, 0, &mut || call(self.get_ref()))
    }

    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        call: SocketCall<'_>,
    ) -> Poll<io::Result<usize>> {
        self.0.poll(Direction::Write, cx, 0, &mut || call(self.get_ref()))
    }
}
