//! Adds QUIC to the transports of a node.
//!
//! The parent module reaches QUIC through this file, so that `inert/with_quic.rs` can replace it in a build
//! without the feature `quic`.

use std::sync::Arc;

use futures::{
    FutureExt, TryFutureExt,
    future::{BoxFuture, ready},
};
use libp2p::{core::muxing::StreamMuxerBox, identity::Keypair};

use super::{
    BuildError, Side, TransportSet, limits, quic,
    quic_preference::QuicPreference,
    stack::{PendingConnection, Stack},
};
use crate::features;

pub(super) use super::quic::Error;
pub use super::quic::{Carrier, Carriers, Route, tls::operator::Chain};
pub use super::quic::{Datagrams, WebTransport};
pub use rustls::ServerConfig;

/// Adds QUIC to `stack`, the node's list of transports, unless `transports` excludes it. Returns the driver,
/// a future that does all of QUIC's I/O and has to run as a task. Also returns a `Side`, which has the
/// handles for the other protocols that share QUIC's sockets.
pub(super) fn add(
    stack: &mut Stack,
    key: &Keypair,
    transports: TransportSet,
) -> Result<(BoxFuture<'static, ()>, Option<Side>), BuildError> {
    if !transports.has_quic() {
        return Ok((Box::pin(ready(())), None));
    }
    let (mut quic, driver) = quic::Transport::with_budget(
        key,
        Arc::clone(&stack.budget),
        stack.handshakes.clone(),
        stack.outbound.uplinks.clone(),
    )?;
    let side = Side {
        stun: quic.datagrams(quic::DatagramKind::Stun),
        punch: quic.datagrams(quic::DatagramKind::Punch),
        webtransport: if features::WEBTRANSPORT { Some(quic.add_webtransport(key)?) } else { None },
    };
    stack.add(quic, |connecting| {
        PendingConnection::Connection(
            connecting.map_ok(|(peer, connection)| (peer, StreamMuxerBox::new(connection))).boxed(),
        )
    });
    Ok((Box::pin(driver), Some(side)))
}

/// Gives QUIC a head start over TCP when a peer has addresses for both.
pub(super) fn prefer<T>(transport: T) -> QuicPreference<T> {
    QuicPreference::new(transport, limits::QUIC_HEAD_START)
}

/// Returns the ID of the peer that answered, if a QUIC handshake failed because a different peer was
/// expected.
pub(crate) fn refused_peer<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a str> {
    let quinn_proto::ConnectionError::TransportError(error) = error.downcast_ref()? else { return None };
    // quinn keeps only the text of `CertificateError::Peer`, so the ID is cut out of "the peer is ID, ...".
    let (_, rest) = error.reason.split_once("the peer is ")?;
    let (peer, _) = rest.split_once(',')?;
    Some(peer)
}

/// Whether a QUIC handshake or connection has timed out.
pub(crate) fn is_quic_timeout(error: &(dyn std::error::Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(quinn_proto::ConnectionError::TimedOut))
}
