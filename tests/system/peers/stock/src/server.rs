//! Upstream's servers for what `warren relay` offers to other programs.

#![expect(
    unreachable_code,
    reason = "`derive(NetworkBehaviour)` also passes on the events that cannot occur"
)]

use anyhow::Result;
use argh::FromArgs;
use futures::StreamExt;
use libp2p::swarm::NetworkBehaviour;
use libp2p::{Multiaddr, SwarmBuilder, autonat, identify, noise, ping, relay, rendezvous, tcp, yamux};
use serde_json::json;

/// Serve relaying, rendezvous and AutoNAT v1.
#[derive(FromArgs)]
#[argh(subcommand, name = "server")]
pub(crate) struct Args {
    /// a public address to listen on; may be repeated
    #[argh(option)]
    listen: Vec<Multiaddr>,
    /// the limit on reservations, for crowds that exceed upstream's
    #[argh(option, default = "relay::Config::default().max_reservations")]
    max_reservations: usize,
}

#[derive(NetworkBehaviour)]
struct Behaviour {
    autonat: autonat::Behaviour,
    identify: identify::Behaviour,
    ping: ping::Behaviour,
    relay: relay::Behaviour,
    rendezvous: rendezvous::server::Behaviour,
}

pub(crate) async fn run(Args { listen, max_reservations }: Args) -> Result<()> {
    let limits = relay::Config { max_reservations, ..Default::default() };
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_quic()
        .with_behaviour(|key| Behaviour {
            autonat: autonat::Behaviour::new(key.public().to_peer_id(), Default::default()),
            identify: crate::identify(key),
            ping: ping::Behaviour::default(),
            relay: relay::Behaviour::new(key.public().to_peer_id(), limits),
            rendezvous: rendezvous::server::Behaviour::new(Default::default()),
        })?
        .build();
    for addr in listen {
        swarm.listen_on(addr.clone())?;
        swarm.add_external_address(addr);
    }
    crate::say(json!({"event": "started", "peerId": swarm.local_peer_id()}));
    while swarm.next().await.is_some() {}
    Ok(())
}
