//! Makes a connection of a byte stream: the peers agree on Noise, authenticate each other, and agree on yamux.

use std::{
    io, iter,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use libp2p::{
    PeerId, StreamProtocol, Transport as _,
    core::{
        ConnectedPoint, Negotiated,
        muxing::StreamMuxerBox,
        transport::{Boxed, timeout::TransportTimeout},
        upgrade::Version,
    },
    identity::Keypair,
    multiaddr::Protocol,
};
use multistream_select::{dialer_select_proto, listener_select_proto};

use super::{Authenticated, BuildError, Unsecured, noise, yamux};
use crate::{limits, net::scope, unread::Budget};

/// Adds Noise XX and yamux.
pub(super) fn secured(
    unsecured: Boxed<Unsecured>,
    key: &Keypair,
    budget: Arc<Budget>,
) -> Result<Authenticated, BuildError> {
    let identity = noise::Identity::new(key, &[]).map_err(libp2p::noise::Error::Io)?;
    let secured = unsecured.and_then(move |io, endpoint| {
        // After a hole punch both ends have dialled, and one of them plays the listener.
        let is_dialer =
            matches!(endpoint, ConnectedPoint::Dialer { role_override, .. } if role_override.is_dialer());
        let yamux = yamux::Config { origin: origin(&endpoint), budget };
        upgrade(io, identity, yamux, is_dialer)
            .map_err(|error| io::Error::new(error.kind(), format!("Handshake failed: {error}")))
            .boxed()
    });
    Ok(TransportTimeout::new(secured, limits::HANDSHAKE_TIMEOUT).boxed())
}

async fn upgrade(
    io: Unsecured,
    identity: Arc<noise::Identity>,
    yamux: yamux::Config,
    is_dialer: bool,
) -> io::Result<(PeerId, StreamMuxerBox)> {
    let io = agree(io, "/noise", is_dialer).await?;
    let (peer, io) = noise::secure(Unsecured::new(io), identity, is_dialer).await?;
    let io = agree(io, "/yamux/1.0.0", is_dialer).await?;
    Ok((peer, StreamMuxerBox::new(yamux.muxer(io, is_dialer))))
}

/// The dialer does not wait for the listener to agree, which saves a round trip.
fn agree(
    io: Unsecured,
    name: &'static str,
    is_dialer: bool,
) -> BoxFuture<'static, io::Result<Negotiated<Unsecured>>> {
    let names = iter::once(StreamProtocol::new(name));
    Box::pin(async move {
        let (_, io) = match is_dialer {
            true => dialer_select_proto(io, names, Version::V1Lazy).await,
            false => listener_select_proto(io, names).await,
        }?;
        Ok(io)
    })
}

/// The IP address from which a connection's packets come: for a circuit that of the relay.
fn origin(endpoint: &ConnectedPoint) -> IpAddr {
    let addr = match endpoint {
        ConnectedPoint::Dialer { address, .. } => address,
        ConnectedPoint::Listener { local_addr, .. } if scope::is_circuit(local_addr) => local_addr,
        ConnectedPoint::Listener { send_back_addr, .. } => send_back_addr,
    };
    let ip = addr.iter().find_map(|part| match part {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    });
    // A relay that was dialled by its name.
    ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}
