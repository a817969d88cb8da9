//! A connection as libp2p sees it: first a handshake in progress, then a stream multiplexer.

use std::{
    fmt, io,
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::AsyncRead;
use libp2p::{
    PeerId,
    core::muxing::{StreamMuxer, StreamMuxerEvent},
};
use quinn_proto::{ConnectionError, StreamId};
use warren_base::mutex::Mutex;

use super::{
    Error, Stream,
    core::ConnectionState,
    endpoint::{ConnectionGuard, ConnectionRef},
    stream::Lingering,
};
use crate::{
    address::quic_multiaddr,
    features,
    transport::Unsecured,
    unread::{Holder, Share},
};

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
    pub(super) fn new(connection: ConnectionGuard, origin: IpAddr) -> Self {
        let holder = Arc::new(UnreadOf { connection: connection.reference(), origin });
        let weak = Arc::downgrade(&holder);
        connection.budget().add(weak);
        let share = Share::new(Arc::clone(connection.budget()));
        connection.with(|state| state.set_share(share));
        Connection { connection, _holder: holder, _carrier: None, session: None }
    }

    pub(super) fn carrying(self, peer: PeerId) -> Self {
        self.connection.watch(peer);
        let add = || self.connection.carriers().add(peer, self.connection.reference());
        Connection { _carrier: features::DATAGRAMS.then(add), ..self }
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
        if features::WEBTRANSPORT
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

/// The streams that have to stay open.
pub(super) struct Session {
    pub(super) request: Stream,
    /// That of Noise: js-libp2p fails if it is asked to stop sending on it.
    pub(super) _handshake: Mutex<Unsecured>,
    pub(super) lingering: Arc<Lingering>,
}

impl Session {
    /// Ready when the client has ended the session. Capsules are skipped: that with its reason, and those of flow control.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Ok(1..) = ready!(Pin::new(&mut self.request).poll_read(cx, &mut [0; 256])) {}
        Poll::Ready(())
    }
}
