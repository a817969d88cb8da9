//! The one way to take clients from a port of the node: the broker, the proxy, forwards, the page and the metrics.
//!
//! A confined job shares the machine's network, and these ports trust their machine. So while a job may be waiting
//! at a port, a [`GuardedSocket`] serves only those clients that are known to be no job. At other times it checks
//! nothing. `tests/it/tidy.rs` keeps other code from opening a port.
//!
//! The ports for peers need no guard, because they identify a client by its key and not by its machine.
//!
//! - `jobs`: at which ports a job may be waiting.
//! - `clients`: whether a client is known to be no job.
//! - `forgeries`: keeps a job from passing for another machine.
//! - `socket_table`: finds the socket of a client on this machine.
//! - `processes`: finds out whether a process outside all jobs has that socket.

mod clients;
mod forgeries;
mod jobs;
mod processes;
mod socket_table;

use std::{
    io,
    net::{SocketAddr, TcpListener},
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use socket2::Socket;
use warren_base::{logs, optional::Optional};
use warren_model::features::EXEC;
use warren_net::internal::transport::readiness::PolledSocket;

pub(crate) use self::socket_table::{canonical, user_of_client};
use self::{
    clients::{Doubt, Inspector},
    jobs::Queue,
};
pub use self::{
    jobs::{RunningJob, expect_earlier_jobs},
    processes::JOB_INIT_ARGUMENT,
};

/// Minimum interval between two log lines about the refusals of one port.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A listening TCP socket or a bound UDP socket, which yields no connection and no datagram of a confined job.
pub struct GuardedSocket {
    socket: PolledSocket,
    guard: Optional<Guard, { EXEC.is_built as usize }>,
}

struct Guard {
    queue: Arc<Queue>,
    inspector: Inspector,
    last_logged: Option<Instant>,
}

impl GuardedSocket {
    /// Opens a TCP port.
    pub fn listen(addr: SocketAddr) -> io::Result<Self> {
        Self::new(TcpListener::bind(addr)?.into())
    }

    /// Takes over an open port, at which clients may be waiting already.
    pub fn new(socket: Socket) -> io::Result<Self> {
        let socket = PolledSocket::new(Arc::new(socket))?;
        let guard = Optional::new(|| Guard {
            queue: Queue::watch(socket.get_ref().clone()),
            inspector: Inspector::new(socket.get_ref()),
            last_logged: None,
        });
        Ok(GuardedSocket { socket, guard })
    }

    /// Returns the socket, for its options and its address, and to send datagrams.
    pub fn get_ref(&self) -> &Socket {
        self.socket.get_ref()
    }

    /// Accepts a connection, and returns it with the address of its client.
    pub fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Socket, SocketAddr)>> {
        let accepted = ready!(self.poll_accept_unless(cx, &|| false))?;
        Poll::Ready(accepted.ok_or(io::ErrorKind::QuotaExceeded.into()))
    }

    /// Like [`Self::poll_accept`], but returns `None` and leaves the clients waiting if the caller `is_full`.
    pub(crate) fn poll_accept_unless(
        &mut self,
        cx: &mut Context<'_>,
        is_full: &dyn Fn() -> bool,
    ) -> Poll<io::Result<Option<(Socket, SocketAddr)>>> {
        let accept = |listener: &Socket| {
            if is_full() {
                return Ok(None);
            }
            let (socket, client) = listener.accept()?;
            Ok(Some((socket, client.as_socket().ok_or(io::ErrorKind::InvalidData)?)))
        };
        self.poll_take(cx, accept, |inspector, accepted, job_users| {
            let Some((socket, client)) = accepted else { return Ok(()) };
            inspector.check_connection(socket, *client, job_users).inspect_err(|_| {
                // This resets the connection. If it fails, the connection is only closed.
                let _ = socket.set_linger(Some(Duration::ZERO));
            })
        })
    }

    /// Receives a datagram by `receive`, which returns its length and its sender. Returns that length.
    pub(crate) fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        receive: impl FnMut(&Socket) -> io::Result<(usize, SocketAddr)>,
    ) -> Poll<io::Result<usize>> {
        let received = self.poll_take(cx, receive, |inspector, (_, sender), job_users| {
            inspector.check_datagram(*sender, job_users)
        });
        received.map_ok(|(length, _)| length)
    }

    /// Takes a client from the kernel's queue, and drops it if it may be a job and fails the `check`.
    fn poll_take<T>(
        &mut self,
        cx: &mut Context<'_>,
        mut take: impl FnMut(&Socket) -> io::Result<T>,
        check: impl FnOnce(&mut Inspector, &T, &[u32]) -> Result<(), Doubt>,
    ) -> Poll<io::Result<T>> {
        let was_suspect = self.guard.get().is_some_and(|guard| guard.queue.is_suspect());
        let taken = self.socket.poll_read(cx, |socket| take(socket));
        let Some(guard) = self.guard.get_mut() else { return taken };
        // Another thread may have begun or ended the suspicion meanwhile.
        if !was_suspect && !guard.queue.is_suspect() {
            return taken;
        }
        guard.queue.clear_if_drained();
        if let Poll::Ready(Ok(client)) = &taken
            && let Err(doubt) = check(&mut guard.inspector, client, &jobs::users())
        {
            guard.report(doubt);
            // One refusal for each turn, so that a flood of them does not starve the node.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        taken
    }
}

impl Guard {
    /// Logs a refusal, unless one was logged within [`REFUSAL_LOG_INTERVAL`].
    fn report(&mut self, doubt: Doubt) {
        if self.last_logged.is_none_or(|at| at.elapsed() >= REFUSAL_LOG_INTERVAL) {
            let port = self.inspector.port();
            logs::warn!(
                "a client of {port} is refused, because {doubt}; only the jobs of --unconfined-jobs may use the \
                 node's ports"
            );
            self.last_logged = Some(Instant::now());
        }
    }
}
