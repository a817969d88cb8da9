//! A connection as libp2p sees it: first a handshake in progress, then a stream multiplexer.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{FutureExt, future::BoxFuture};
use libp2p::{
    PeerId,
    core::muxing::{StreamMuxer, StreamMuxerEvent},
};
use quinn_proto::{ConnectionError, StreamId};

use super::{
    Error, Stream,
    core::ConnectionState,
    endpoint::{ConnectionGuard, ConnectionRef},
    session::{self, Session},
    tls,
    webtransport::{self, WebTransport},
};
use crate::{
    base::{features, limits, timeout::io_timeout},
    net::{
        address::quic_multiaddr,
        unread::{Holder, Share},
    },
};

/// A handshake in progress. Dropping it aborts the handshake.
#[must_use = "dropping it aborts the handshake"]
pub struct Connecting {
    remote: SocketAddr,
    /// `None` after the handshake.
    connection: Option<ConnectionGuard>,
    /// For a client that asks for it.
    pub(super) webtransport: Option<Arc<WebTransport>>,
    /// Its handshake, which follows that of TLS.
    session: Option<BoxFuture<'static, io::Result<(PeerId, Connection)>>>,
}

impl Connecting {
    pub(super) fn new(remote: SocketAddr, connection: ConnectionGuard) -> Self {
        Connecting { remote, connection: Some(connection), webtransport: None, session: None }
    }
}

impl Future for Connecting {
    type Output = Result<(PeerId, Connection), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let addr = self.remote;
        if let Some(session) = &mut self.session {
            return session.poll_unpin(cx).map_err(Error::Session);
        }
        let Some(connection) = &self.connection else { return Poll::Ready(Err(Error::Gone)) };
        let connected = connection.with(|state| state.poll_connected(cx).map_ok(|()| state.peer_chain()));
        if features::WEBTRANSPORT.is_built
            && matches!(connected, Some(Poll::Ready(Ok(_))))
            && connection.with(|state| state.alpn()).flatten().as_deref() == Some(webtransport::ALPN)
            && let (Some(server), Some(connection)) = (self.webtransport.take(), self.connection.take())
        {
            let session = session::accept(server, Connection::new(connection, addr.ip()), addr).boxed();
            self.session = Some(io_timeout(limits::QUIC_HANDSHAKE_TIMEOUT, session).boxed());
            return self.poll(cx);
        }
        let result = match connected {
            None => Err(Error::Gone),
            Some(polled) => match ready!(polled) {
                Err(source) => Err(Error::Handshake { addr, source }),
                Ok(chain) => {
                    tls::peer_id(&chain.unwrap_or_default()).map_err(|source| Error::Peer { addr, source })
                }
            },
        };
        let connection = self.connection.take();
        Poll::Ready(result.and_then(|peer| {
            Ok((peer, Connection::new(connection.ok_or(Error::Gone)?, addr.ip()).carrying(peer)))
        }))
    }
}

impl fmt::Debug for Connecting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connecting").field("remote", &self.remote).finish_non_exhaustive()
    }
}

/// A QUIC connection. Dropping it closes it.
pub struct Connection {
    connection: ConnectionGuard,
    /// For the budget, which refers to it.
    _holder: Arc<UnreadOf>,
    /// For the datagrams of tunnels, which refer to it.
    _carrier: Option<Arc<ConnectionRef>>,
    /// Its streams are those of a session of WebTransport.
    pub(super) session: Option<Session>,
}

/// The unread data of a connection.
struct UnreadOf {
    connection: ConnectionRef,
    origin: IpAddr,
}

impl Holder for UnreadOf {
    fn origin(&self) -> IpAddr {
        self.origin
    }

    fn unread(&self) -> usize {
        self.connection.with(|state| state.unread()).unwrap_or_default()
    }

    fn end_largest_stream(&self) -> bool {
        self.connection.with(ConnectionState::end_largest_stream).unwrap_or_default()
    }
}

impl Connection {
    fn new(connection: ConnectionGuard, origin: IpAddr) -> Self {
        let holder = Arc::new(UnreadOf { connection: connection.reference(), origin });
        let weak = Arc::downgrade(&holder);
        connection.budget().add(weak);
        let share = Share::new(Arc::clone(connection.budget()));
        connection.with(|state| state.set_share(share));
        Connection { connection, _holder: holder, _carrier: None, session: None }
    }

    fn carrying(self, peer: PeerId) -> Self {
        let add = || self.connection.carriers().add(peer, self.connection.reference());
        Connection { _carrier: features::FORWARD.is_built.then(add), ..self }
    }

    /// See [`ConnectionState::open_control`].
    pub(super) fn open_control(&self, bytes: &[u8]) -> bool {
        self.connection.with(|state| state.open_control(bytes)).unwrap_or_default()
    }

    fn poll_stream(
        &self,
        poll: impl FnOnce(&mut ConnectionState) -> Poll<Result<StreamId, ConnectionError>>,
    ) -> Poll<Result<Stream, Error>> {
        let id = ready!(self.connection.with(poll).ok_or(Error::Gone)?).map_err(Error::Lost)?;
        let stream = Stream::new(self.connection.reference(), id);
        Poll::Ready(Ok(match &self.session {
            Some(session) => {
                stream.in_session(id.initiator().is_client(), Arc::downgrade(&session.lingering))
            }
            None => stream,
        }))
    }
}

impl StreamMuxer for Connection {
    type Substream = Stream;
    type Error = Error;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, Error>> {
        self.poll_stream(|state| state.poll_inbound(cx))
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Stream, Error>> {
        self.poll_stream(|state| state.poll_outbound(cx))
    }

    /// Ready when CONNECTION_CLOSE was sent. It is sent once: if it is lost, the peer notices at its next packet.
    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        // A connection that is gone is closed.
        self.connection.with(|state| state.poll_close(cx)).unwrap_or(Poll::Ready(())).map(Ok)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, Error>> {
        if features::WEBTRANSPORT.is_built
            && let Some(session) = &mut self.session
            && session.poll_end(cx).is_ready()
        {
            return Poll::Ready(Err(Error::Session(io::Error::other("it has ended"))));
        }
        let moved = ready!(self.connection.with(|state| state.poll_change(cx)).ok_or(Error::Gone)?);
        let remote = moved.map_err(Error::Lost)?;
        Poll::Ready(Ok(StreamMuxerEvent::AddressChange(quic_multiaddr(remote))))
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}
