//! A small HTTP/1.1 server for requests without a body. A connection can be upgraded to another protocol.
//!
//! It serves the node's web page and the metrics, so it expects a browser and a few scrapers. Hostile clients
//! must not cost more than those: each connection is limited in bytes, headers and time, and a new connection
//! above [`limits::HTTP_CONNECTIONS`] closes another one (see `Connections`). Each connection has its own
//! task, so a slow client holds up no other.

mod message;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    io,
    net::{IpAddr, Shutdown, SocketAddr, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_io::Async;
use futures::io::{AsyncReadExt, AsyncWriteExt};
use smol::{Executor, Task, future};
use warren_base::{delay::Delay, descriptors::Caller, logs, task, timeout::timeout_or};
use warren_net::internal::transport::tcp;
use warren_tunnels::local_ports::GuardedSocket;

pub use self::message::take_request;
pub(crate) use self::message::{Request, Response};
use super::limits;

/// How long a request's head may take from its first byte to its last.
const HTTP_HEAD_TIME: Duration = Duration::from_secs(5);

/// How long a connection may be idle before its first request, and between two: longer than a scraper's interval.
const HTTP_IDLE: Duration = Duration::from_secs(90);

const _: () = assert!(HTTP_IDLE.as_secs() > 60 && HTTP_HEAD_TIME.as_secs() < HTTP_IDLE.as_secs());

/// Pause after a failed accept, as when there are no file descriptors left.
const HTTP_ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// A listening server.
pub(crate) struct HttpServer {
    listener: GuardedSocket,
}

/// The result of a request.
pub(crate) enum Outcome {
    /// An ordinary response.
    Response(Response),
    /// A response with status 101, after which the connection is passed to the other protocol.
    Upgrade(Response, Upgrade),
}

/// Takes over a connection, with the bytes that followed the request. The function has to spawn its own task
/// and enforce its own limits, because the server no longer counts the connection.
pub(crate) type Upgrade = Box<dyn FnOnce(Async<TcpStream>, Vec<u8>) + Send>;

/// A type-erased request handler, so that the server's code is in the binary only once.
type Handler = Arc<dyn Fn(Request) -> future::Boxed<Outcome> + Send + Sync>;

impl HttpServer {
    /// Listens at this address.
    pub(crate) fn bind(addr: SocketAddr) -> io::Result<Self> {
        Ok(Self { listener: GuardedSocket::listen(addr)? })
    }

    /// Returns the listen address, with the port that the system assigned.
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.get_ref().local_addr()?.as_socket().ok_or(io::ErrorKind::InvalidData.into())
    }

    /// Serves requests until the future is dropped. `handler` computes the response to a request, within a
    /// time limit.
    pub(crate) async fn run<H, F>(self, executor: Arc<Executor<'static>>, handler: H)
    where
        H: Fn(Request) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Outcome> + Send + 'static,
    {
        self.accept(executor, Arc::new(move |request| Box::pin(handler(request)))).await;
    }

    async fn accept(mut self, executor: Arc<Executor<'static>>, handler: Handler) {
        let mut connections = Connections::default();
        loop {
            let accepted = future::poll_fn(|cx| self.listener.poll_accept(cx)).await;
            // `admit` fails if the connection has taken a file descriptor that must stay free for other uses.
            let accepted = accepted.and_then(|new| Caller::Http.admit(&new.0).map(|()| new));
            match accepted.and_then(|(socket, from)| Ok((tcp::Stream::new(socket.into())?, from))) {
                Ok((stream, from)) => {
                    let handler = handler.clone();
                    let is_responding = Arc::new(AtomicBool::new(false));
                    let is_responding_in_task = is_responding.clone();
                    let task = task::spawn(&executor, async move {
                        if let Err(e) = serve(stream, handler, &is_responding_in_task).await {
                            logs::debug!("HTTP with {from}: {e}");
                        }
                    });
                    connections.add(Connection { task, from: from.ip(), is_responding });
                    // Accepting is always ready while clients connect, and must not starve other tasks.
                    future::yield_now().await;
                }
                Err(e) => {
                    logs::debug!("no HTTP connections are accepted for now: {e}");
                    Delay::new(HTTP_ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

/// The open connections, the oldest first.
#[derive(Default)]
struct Connections(Vec<Connection>);

struct Connection {
    /// Dropping the task closes the connection.
    task: Task<()>,
    from: IpAddr,
    /// Whether a request has arrived, and its response is under way.
    is_responding: Arc<AtomicBool>,
}

impl Connections {
    /// Adds a connection, and closes another one if there are too many.
    ///
    /// Connections that are waiting for their client are closed before those that are being answered. Among
    /// the candidates, the oldest connection of the address with the most connections is chosen.
    fn add(&mut self, new: Connection) {
        self.0.retain(|connection| !connection.task.is_finished());
        if self.0.len() >= limits::HTTP_CONNECTIONS {
            let eviction_order = |(at, connection): (usize, &Connection)| {
                // Count by address, not by network: neighbouring addresses are different machines here.
                let same_address_count = self.0.iter().filter(|other| other.from == connection.from).count();
                (connection.is_responding.load(Ordering::Relaxed), Reverse(same_address_count), at)
            };
            if let Some((.., at)) = self.0.iter().enumerate().map(eviction_order).min() {
                self.0.remove(at);
            }
        }
        self.0.push(new);
    }
}

/// Serves one connection until it is closed or upgraded. `is_responding` is true while a response is under way.
async fn serve(mut stream: tcp::Stream, handler: Handler, is_responding: &AtomicBool) -> io::Result<()> {
    let mut buffer = Vec::new();
    loop {
        let request = match next_request(&mut stream, &mut buffer).await? {
            Some(Ok(request)) => request,
            Some(Err(refusal)) => {
                let is_head = false;
                let keeps_alive = false;
                let written = write(&mut stream, refusal.bytes(is_head, keeps_alive));
                with_timeout(limits::HTTP_ANSWER_TIME, written, "the client does not read the response")
                    .await?;
                return shut_down(stream).await;
            }
            None => return Ok(()),
        };
        is_responding.store(true, Ordering::Relaxed);
        let is_head = request.is_head();
        let keeps_alive = request.keeps_alive();
        let answer = async {
            let (response, upgrade) = match handler(request).await {
                Outcome::Response(response) => (response, None),
                Outcome::Upgrade(response, upgrade) => (response, Some(upgrade)),
            };
            write(&mut stream, response.bytes(is_head, keeps_alive || upgrade.is_some())).await?;
            Ok(upgrade)
        };
        match with_timeout(limits::HTTP_ANSWER_TIME, answer, "the client does not read the response").await? {
            Some(upgrade) => {
                upgrade(Async::new(stream.get_ref().try_clone()?)?, buffer);
                return Ok(());
            }
            None if keeps_alive => is_responding.store(false, Ordering::Relaxed),
            None => {
                is_responding.store(false, Ordering::Relaxed);
                return shut_down(stream).await;
            }
        }
    }
}

/// Returns the next request, the error response to an invalid request, or `None` at the end of the stream.
/// The bytes after the request stay in `buffer`.
async fn next_request(
    stream: &mut tcp::Stream,
    buffer: &mut Vec<u8>,
) -> io::Result<Option<Result<Request, Response>>> {
    if buffer.is_empty() {
        let first = read(stream, buffer);
        if with_timeout(HTTP_IDLE, first, "no request arrives").await? == 0 {
            return Ok(None);
        }
    }
    let head = async {
        loop {
            match take_request(buffer) {
                Ok(Some(request)) => return Ok(Some(Ok(request))),
                Ok(None) => {}
                Err(refusal) => return Ok(Some(Err(refusal))),
            }
            if read(stream, buffer).await? == 0 {
                return Ok(None);
            }
        }
    };
    match with_timeout(HTTP_HEAD_TIME, head, "").await {
        Err(e) if e.kind() == io::ErrorKind::TimedOut => {
            Ok(Some(Err(Response::text(408, "the request takes too long\n"))))
        }
        other => other,
    }
}

/// Reads more bytes into `buffer`, up to [`limits::HTTP_HEAD_BYTES`] in all. Returns 0 at the end of the
/// stream.
async fn read(stream: &mut tcp::Stream, buffer: &mut Vec<u8>) -> io::Result<usize> {
    let mut bytes = [0; 1024];
    let free_bytes = limits::HTTP_HEAD_BYTES.saturating_sub(buffer.len()).clamp(1, bytes.len());
    let length = stream.read(&mut bytes[..free_bytes]).await?;
    buffer.extend_from_slice(&bytes[..length]);
    Ok(length)
}

async fn write(stream: &mut tcp::Stream, bytes: Vec<u8>) -> io::Result<()> {
    stream.write_all(&bytes).await
}

/// Closes the connection for writing, and waits until the client closes it too. Closing a socket with unread
/// bytes would reset the connection, and the client might lose the response.
async fn shut_down(mut stream: tcp::Stream) -> io::Result<()> {
    stream.get_ref().shutdown(Shutdown::Write)?;
    let discard_until_closed = async {
        let mut bytes = [0; 1024];
        let mut length = 0;
        // A client that sends more than this may lose the response.
        while length < limits::HTTP_HEAD_BYTES {
            match stream.read(&mut bytes).await? {
                0 => break,
                n => length += n,
            }
        }
        Ok(())
    };
    with_timeout(HTTP_HEAD_TIME, discard_until_closed, "the client does not close the connection").await
}

/// Returns the result of `operation`, or a `TimedOut` error with the text `message` once `time` has passed.
fn with_timeout<T>(
    time: Duration,
    operation: impl Future<Output = io::Result<T>>,
    message: &'static str,
) -> impl Future<Output = io::Result<T>> {
    timeout_or(time, operation, move || Err(io::Error::new(io::ErrorKind::TimedOut, message)))
}
