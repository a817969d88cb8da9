//! An established QUIC connection as a libp2p stream multiplexer.
//!
//! [`Connection`] is a handle to state in the core of its UDP socket (`core.rs`). It also registers the
//! connection with the budget for unread bytes (`crate::unread`), and with the carriers, by which a tunnel
//! sends QUIC datagrams (`endpoint/carrier.rs`).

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
    /// Keeps the budget's weak reference to this connection alive.
    _holder: Arc<UnreadHolder>,
    /// Keeps the weak reference alive by which tunnels send datagrams on this connection.
    _carrier: Option<Arc<ConnectionRef>>,
    /// Set if the streams belong to a WebTransport session.
    pub(super) session: Option<Session>,
}

/// Lets the budget measure and discard the unread data of a connection.
struct UnreadHolder {
    connection: ConnectionRef,
    /// The peer's IP address. The budget groups connections by the network that they come from.
    origin: IpAddr,
}

impl Holder for UnreadHolder {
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
        let holder = Arc::new(UnreadHolder { connection: connection.reference(), origin });
        let weak = Arc::downgrade(&holder);
        connection.budget().add(weak);
        let share = Share::new(Arc::clone(connection.budget()));
        connection.with(|state| state.set_share(share));
        Connection { connection, _holder: holder, _carrier: None, session: None }
    }

    /// Registers the connection under its authenticated peer, so that the symptoms of a poor network path are
    /// reported for that peer, and tunnels to it can send datagrams.
    pub(super) fn register_peer(self, peer: PeerId) -> Self {
        self.connection.monitor_path(peer);
        let carrier = self.connection.carriers().add(peer, self.connection.reference());
        Connection { _carrier: Some(carrier), ..self }
    }

    /// Sends `bytes` on a new HTTP/3 control stream, and returns `false` if the peer does not permit that.
    /// See [`ConnectionState::open_control`].
    pub(super) fn open_control(&self, bytes: &[u8]) -> bool {
        self.connection.with(|state| state.open_control(bytes)).unwrap_or_default()
    }

    /// Polls for a new stream with `poll`, and wraps it in a [`Stream`].
    fn poll_stream(
        &self,
        poll: impl FnOnce(&mut ConnectionState) -> Poll<Result<StreamId, ConnectionError>>,
    ) -> Poll<Result<Stream, Error>> {
        let id = ready!(self.connection.with(poll).ok_or(Error::Gone)?).map_err(Error::Lost)?;
        let stream = Stream::new(self.connection.reference(), id);
        Poll::Ready(Ok(match &self.session {
            Some(session) => {
                // In a session, the client is the browser, so a stream that the client began is inbound.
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

    /// Returns `Ready` when CONNECTION_CLOSE was sent. It is sent once: if it is lost, the peer notices at
    /// its next packet.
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

/// The streams that a WebTransport session has to keep open.
pub(super) struct Session {
    /// The stream of the HTTP/3 request. The session ends with it.
    pub(super) request: Stream,
    /// The stream of the Noise handshake. js-libp2p fails if it is asked to stop sending on that stream.
    pub(super) _handshake: Mutex<Unsecured>,
    /// Streams that this node has dropped, and that stay open until the browser has finished them.
    pub(super) lingering: Arc<Lingering>,
}

impl Session {
    /// Returns `Ready` when the client has ended the session. Discards the capsules on the request's stream,
    /// which carry the reason for the end and flow control.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Ok(1..) = ready!(Pin::new(&mut self.request).poll_read(cx, &mut [0; 256])) {}
        Poll::Ready(())
    }
}
