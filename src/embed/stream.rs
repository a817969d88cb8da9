//! Byte streams to a peer: [`Stream`], [`Listener`] and [`Allow`].
//!
//! The engine carries each stream as a channel of a tunnel, which is a session with one peer that survives
//! reconnections. Locally a stream is a pair of Unix sockets: the application has one end, and the engine the
//! other. The engine's word for an incoming stream is "call".

use std::{
    fmt, io,
    net::Shutdown,
    os::{fd::OwnedFd, unix::net::UnixStream},
    pin::Pin,
    sync::{Arc, MutexGuard, Weak},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use async_io::Async;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::PeerId;
use warren_base::{delay::Delay, mutex::Mutex};
use warren_engine::api::{Refusal, StreamService};
use warren_model::{grantee::Grantee, limits::GRANTS};
use warren_tunnels::{
    Call, Calls, Failure, OpenChannel, Reason, Service,
    limits::{TUNNEL_CHANNELS, TUNNEL_OPEN},
};

use super::{Error, ErrorKind, Result, Room, Warren};

/// How long `connect` retries after a peer has denied a stream. If this node has just become a member of a
/// private room, the peer may learn of that a moment later.
const DENIED_RETRY_PERIOD: Duration = Duration::from_secs(1);

/// Pause between the attempts during [`DENIED_RETRY_PERIOD`].
const DENIED_RETRY_INTERVAL: Duration = Duration::from_millis(250);

const _: () = assert!(DENIED_RETRY_PERIOD.as_millis() < TUNNEL_OPEN.as_millis());

/// A reliable byte stream with one peer, from [`Warren::connect`] or [`Listener::accept`]. It is encrypted from end to end.
///
/// A stream outlives connections: when one breaks, or a better one is found, the stream continues over the next without
/// losing a byte. It fails if there is no connection for 5 minutes, if either node stops, or if the caller loses its
/// permission. A read then returns an error, so the end of the data always means that the peer has finished.
///
/// [`finish`](Self::finish) closes one direction, and dropping the stream closes both. What was written is still delivered
/// while the node runs. Before a [shutdown](Warren::shutdown), wait for the peer's answer.
///
/// It implements [`AsyncRead`] and [`AsyncWrite`] of `futures`, also through `&Stream`, so that one task can read while
/// another writes, with `futures::AsyncReadExt` and `AsyncWriteExt`. Otherwise the usual methods need no import. Where tokio's
/// traits are required, wrap it with `tokio_util::compat`.
pub struct Stream {
    /// Keeps the node running.
    _node: Warren,
    peer: PeerId,
    socket: Async<UnixStream>,
    /// Set by the engine if the channel fails.
    failure: Arc<Failure>,
}

/// A service that peers can open streams to, from [`Warren::listen`]. Dropping the listener stops the service, but does
/// not close the streams that it has accepted.
#[must_use = "dropping a listener ends the service"]
pub struct Listener {
    node: Warren,
    /// The incoming streams that wait to be accepted, each with the cell in which the engine records a
    /// failure.
    calls: Receiver<(Call, Arc<Failure>)>,
}

/// The peers that may use a service: single ones, and the members of private rooms. A [`PeerId`] and a [`&Room`](Room)
/// convert to it.
///
/// ```no_run
/// # async fn example(node: warren::Warren, home: warren::Room, admin: warren::PeerId) -> warren::Result<()> {
/// let log = node.listen("log", &home).await?;
/// let update = node.listen("update", admin).await?;
/// let status = node.listen("status", warren::Allow::from(&home).and(admin)).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Allow(Vec<Grantee>);

/// The node's side of a [`Listener`].
#[derive(Debug)]
struct Backlog {
    calls: Sender<(Call, Arc<Failure>)>,
    /// The failure cell of each incoming channel. The channel and its `Stream` hold the cell, so an entry
    /// that cannot be upgraded belongs to a closed channel.
    channels: Mutex<Vec<Weak<Failure>>>,
}

impl Warren {
    /// Opens a stream to a service that a peer offers with [`listen`](Self::listen).
    ///
    /// The node finds the peer if they share a room, a bootstrap peer or a relay. Just after joining a private room, this
    /// also waits until an owner has listed the node as a member.
    ///
    /// # Errors
    /// [`Denied`](ErrorKind::Denied) if the peer has no such service or does not allow this node, and
    /// [`Unreachable`](ErrorKind::Unreachable) if it does not answer in 20 seconds.
    pub async fn connect(&self, peer: PeerId, service: impl AsRef<str>) -> Result<Stream> {
        let service = Service::named(service.as_ref()).map_err(Error::invalid)?;
        if peer == self.id() {
            return Err(Refusal::Itself(peer).into());
        }
        self.retry_denied(|| self.open(peer, &service)).await
    }

    /// Offers a service to the peers that `allow` names. Its name has up to 64 letters, digits and `-_.`, a letter first.
    ///
    /// # Errors
    /// [`InUse`](ErrorKind::InUse) if the name has a listener already. [`Invalid`](ErrorKind::Invalid) for a public room,
    /// since anybody can join that.
    pub async fn listen(&self, service: impl AsRef<str>, allow: impl Into<Allow>) -> Result<Listener> {
        let service = Service::named(service.as_ref()).map_err(Error::invalid)?;
        let Allow(from) = allow.into();
        if from.len() > GRANTS {
            let why = format!("'{service}' allows more than {} peers; allow a private room", GRANTS);
            return Err(Error::new(ErrorKind::Limit, why));
        }
        let (sender, calls) = async_channel::bounded(TUNNEL_CHANNELS);
        let listener = Listener { node: self.clone(), calls };
        let backlog = Arc::new(Backlog { calls: sender, channels: Mutex::default() });
        let service = StreamService { service, from, namings: Vec::new(), calls: backlog };
        match self.new_client().serve_streams(service).await {
            Ok(()) => Ok(listener),
            Err(Refusal::Tunnel(why)) => Err(Error::new(ErrorKind::InUse, why)),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Repeats an attempt briefly while it is denied. While this node is a newcomer, which no owner of its private
    /// room has listed as a member yet, the deadline keeps moving.
    pub(super) async fn retry_denied<T, F: Future<Output = Result<T>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let began = Instant::now();
        let mut retry_deadline = began;
        let mut is_first = true;
        loop {
            let error = match attempt().await {
                Err(e) if e.kind() == ErrorKind::Denied => e,
                result => return result,
            };
            // A slow first attempt is repeated too, since the node may have been listed meanwhile.
            if std::mem::take(&mut is_first) || self.new_client().is_newcomer().await? {
                retry_deadline = (Instant::now() + DENIED_RETRY_PERIOD).min(began + TUNNEL_OPEN);
            }
            if Instant::now() >= retry_deadline {
                return Err(error);
            }
            Delay::new(DENIED_RETRY_INTERVAL).await;
        }
    }

    /// Makes one attempt to open a stream.
    async fn open(&self, peer: PeerId, service: &Service) -> Result<Stream> {
        let (application_end, engine_end) = UnixStream::pair()?;
        let stream = Stream::new(self.clone(), peer, application_end, Arc::default())?;
        let socket = Arc::new(OwnedFd::from(engine_end).into());
        let open = OpenChannel { peer, service: service.clone(), socket, greeting: String::new() };
        let opened = self.new_client().open_stream(open, stream.failure.clone()).await;
        let (kind, why) = match (opened, stream.failure.get()) {
            (Ok(()), _) => return Ok(stream),
            (Err(Refusal::Ended), _) => return Err(Refusal::Ended.into()),
            (_, Some(reason)) => explain(reason),
            // Without a reason from the channel, the local node has refused to open the stream.
            (_, None) => explain(Reason::Busy),
        };
        Err(Error::new(kind, format!("cannot open '{service}' at {peer}: {why}")))
    }
}

impl Listener {
    /// Waits for the next stream. Up to 128 streams wait to be accepted, and further callers are refused.
    ///
    /// Dropping the future loses nothing, so you can use it in a `select!`.
    ///
    /// # Errors
    /// [`Stopped`](ErrorKind::Stopped) once the node has stopped.
    pub async fn accept(&self) -> Result<Stream> {
        let (Call { peer, socket, .. }, failure) = self.calls.recv().await.map_err(|_| Refusal::Ended)?;
        Ok(Stream::new(self.node.clone(), peer, OwnedFd::from(socket).into(), failure)?)
    }
}

// The receiver is never pinned, so the listener may move.
impl Unpin for Listener {}

impl Drop for Listener {
    /// Closes and drains the queue, which outlives the listener and would keep the queued callers waiting.
    fn drop(&mut self) {
        self.calls.close();
        while self.calls.try_recv().is_ok() {}
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}

impl Backlog {
    /// Locks the list of channels, and removes the entries of closed ones.
    fn channels(&self) -> MutexGuard<'_, Vec<Weak<Failure>>> {
        let mut channels = self.channels.lock();
        channels.retain(|channel| channel.strong_count() > 0);
        channels
    }
}

impl Calls for Backlog {
    fn is_open(&self) -> bool {
        !self.calls.is_closed()
    }

    fn is_used(&self) -> bool {
        self.is_open() || !self.channels().is_empty()
    }

    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason> {
        let failure = Arc::<Failure>::default();
        self.calls.try_send((call, failure.clone())).map_err(|_| Reason::Busy)?;
        self.channels().push(Arc::downgrade(&failure));
        Ok(Some(failure))
    }
}

impl Allow {
    /// Adds another peer, or the members of another room, to the allowed peers.
    #[must_use]
    pub fn and(mut self, other: impl Into<Allow>) -> Self {
        self.0.extend(other.into().0);
        self
    }
}

impl From<PeerId> for Allow {
    fn from(peer: PeerId) -> Self {
        Allow(vec![Grantee::Peer(peer)])
    }
}

impl From<&Room> for Allow {
    fn from(room: &Room) -> Self {
        Allow(vec![Grantee::Room(room.id())])
    }
}

impl FromIterator<PeerId> for Allow {
    fn from_iter<I: IntoIterator<Item = PeerId>>(peers: I) -> Self {
        Allow(peers.into_iter().map(Grantee::Peer).collect())
    }
}

impl Stream {
    /// Returns the peer at the other end. The connection has authenticated its identity.
    pub fn peer(&self) -> PeerId {
        self.peer
    }

    /// Reads some bytes, and returns their number, which is 0 once the peer has finished.
    pub async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        AsyncReadExt::read(self, buffer).await
    }

    /// Reads exactly enough bytes to fill the buffer.
    pub async fn read_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        AsyncReadExt::read_exact(self, buffer).await
    }

    /// Appends all that the peer sends until it finishes, however much that is, and returns the number of bytes.
    pub async fn read_to_end(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        AsyncReadExt::read_to_end(self, buffer).await
    }

    /// Reads like [`read_to_end`](Self::read_to_end), but appends to a string.
    pub async fn read_to_string(&mut self, text: &mut String) -> io::Result<usize> {
        AsyncReadExt::read_to_string(self, text).await
    }

    /// Writes all bytes. It waits while the peer does not read, and needs no flush.
    pub async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        AsyncWriteExt::write_all(self, bytes).await
    }

    /// Signals to the peer that no more bytes follow, as [`AsyncWrite::poll_close`] does. You can still read the peer's
    /// answer, unless it stays silent for 5 minutes.
    pub fn finish(&self) -> io::Result<()> {
        self.socket.get_ref().shutdown(Shutdown::Write)
    }

    fn new(node: Warren, peer: PeerId, socket: UnixStream, failure: Arc<Failure>) -> io::Result<Self> {
        Ok(Stream { _node: node, peer, socket: Async::new(socket)?, failure })
    }

    /// Returns the error with which the stream has failed, if any. A Unix socket cannot convey why it was closed, so the
    /// tunnel stores the reason in `failure`.
    fn failure_error(&self) -> Option<io::Error> {
        let (kind, why) = match self.failure.get()? {
            Reason::Denied => (io::ErrorKind::PermissionDenied, "the permission to use it has ended"),
            Reason::Expired => (io::ErrorKind::PermissionDenied, "the permission to use it has expired"),
            Reason::TimedOut => (io::ErrorKind::TimedOut, "the peer was away or silent for too long"),
            _ => (io::ErrorKind::ConnectionReset, "one of the nodes has ended, or the peer has dropped it"),
        };
        Some(io::Error::new(kind, format!("the stream with {} is broken: {why}", self.peer)))
    }
}

impl AsyncRead for &Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(match ready!(Pin::new(&mut &self.socket).poll_read(cx, buffer)) {
            Ok(length) if length > 0 || buffer.is_empty() => Ok(length),
            // The end of the data, or an error. The tunnel's reason takes precedence, if it has one.
            end => self.failure_error().map_or(end, Err),
        })
    }
}

impl AsyncWrite for &Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut &self.socket)
            .poll_write(cx, bytes)
            .map_err(|error| self.failure_error().unwrap_or(error))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.failure_error().map_or(Ok(()), Err))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.finish())
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut &*self).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut &*self).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &*self).poll_flush(cx)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &*self).poll_close(cx)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("peer", &self.peer).finish_non_exhaustive()
    }
}

/// Returns the error kind and the text for a stream that could not be opened.
pub(super) fn explain(reason: Reason) -> (ErrorKind, &'static str) {
    match reason {
        Reason::Denied
        | Reason::Refused
        | Reason::UnknownName
        | Reason::ThisMachine
        | Reason::ForeignName
        | Reason::Broadcast => {
            (ErrorKind::Denied, "it has no such service, or does not allow this node to use it")
        }
        Reason::Expired => (ErrorKind::Denied, "this node's permission there has expired"),
        Reason::Busy => (ErrorKind::Limit, "there are too many streams; try again later"),
        Reason::TimedOut | Reason::Unreachable => (
            ErrorKind::Unreachable,
            "no answer; check that it runs, and shares a room or a relay with this node",
        ),
        Reason::Lost => (ErrorKind::Unreachable, "one of the nodes has ended"),
        Reason::Unsupported => {
            (ErrorKind::Unsupported, "its warren is too old, or was built without streams; upgrade it")
        }
    }
}
