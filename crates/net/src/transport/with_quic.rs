//! QUIC beside the other transports of a node.

use std::sync::Arc;

use futures::{
    FutureExt, TryFutureExt,
    future::{BoxFuture, ready},
};
use libp2p::{core::muxing::StreamMuxerBox, identity::Keypair};

use super::{
    BuildError, Side, TransportSet, limits, quic,
    quic_preference::QuicPreference,
    stack::{Making, Stack},
};
use crate::features;

pub(super) use super::quic::Error;
pub use super::quic::{Carrier, Carriers, Route, tls::operator::Chain};
pub use super::quic::{Datagrams, WebTransport};
pub use rustls::ServerConfig;

/// Adds QUIC to `stack`, unless `transports` excludes it. Returns its driver, which has to run, and the datagrams
/// beside it.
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
    stack.add(quic, |made| {
        Making::Connection(made.map_ok(|(peer, connection)| (peer, StreamMuxerBox::new(connection))).boxed())
    });
    Ok((Box::pin(driver), Some(side)))
}

/// Gives QUIC a head start before TCP where a peer has addresses of both.
pub(super) fn prefer<T>(transport: T) -> QuicPreference<T> {
    QuicPreference::new(transport, limits::QUIC_HEAD_START)
}

/// Who answered, if a handshake failed because another peer was dialled.
pub(crate) fn refused_peer<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a str> {
    let quinn_proto::ConnectionError::TransportError(error) = error.downcast_ref()? else { return None };
    // quinn keeps only the text of `CertificateError::Peer`.
    Some(error.reason.split_once("the peer is ")?.1.split_once(',')?.0)
}
