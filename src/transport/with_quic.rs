//! QUIC beside the other transports of a node.

use std::sync::Arc;

use futures::future::{BoxFuture, ready};
use libp2p::{Transport as _, core::muxing::StreamMuxerBox, identity::Keypair};

use super::{
    Authenticated, BuildError, Side, TransportSet, handshakes::Handshakes, quic,
    quic_preference::QuicPreference,
};
use crate::{features, limits, unread::Budget};

pub(super) use quic::Error;
pub(crate) use quic::{Carrier, Carriers, Route};
pub use quic::{Datagrams, WebTransport};

/// Adds QUIC to `others`, unless `transports` excludes it. Also returns its driver, which has to run, and the datagrams
/// beside it.
pub(super) fn add(
    key: &Keypair,
    transports: TransportSet,
    others: Authenticated,
    (handshakes, budget): (&Handshakes, &Arc<Budget>),
) -> Result<(Authenticated, BoxFuture<'static, ()>, Option<Side>), BuildError> {
    if !transports.has_quic() {
        return Ok((others, Box::pin(ready(())), None));
    }
    let (mut quic, driver) = quic::Transport::with_budget(key, Arc::clone(budget))?;
    quic.set_handshakes(handshakes.clone());
    let side = Side {
        stun: quic.datagrams(quic::DatagramKind::Stun),
        punch: quic.datagrams(quic::DatagramKind::Punch),
        webtransport: if features::WEBTRANSPORT.is_built { Some(quic.add_webtransport(key)?) } else { None },
    };
    let quic = quic.map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)));
    let all = quic.or_transport(others).map(|output, _| output.into_inner());
    Ok((all.boxed(), Box::pin(driver), Some(side)))
}

/// Gives QUIC a head start before TCP where a peer has addresses of both.
pub(super) fn prefer<T>(transport: T) -> QuicPreference<T> {
    QuicPreference::new(transport, limits::QUIC_HEAD_START)
}
