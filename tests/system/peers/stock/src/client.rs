//! A peer that knows one server. Each command is one call of upstream's, and each line is one of its events.

#![expect(
    unreachable_code,
    reason = "`derive(NetworkBehaviour)` also passes on the events that cannot occur"
)]

use anyhow::{Result, bail};
use argh::FromArgs;
use futures::StreamExt;
use libp2p::autonat::OutboundProbeEvent;
use libp2p::multiaddr::Protocol;
use libp2p::rendezvous::{Cookie, Namespace};
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, SwarmBuilder, identity};
use libp2p::{autonat, dcutr, identify, noise, ping, relay, rendezvous, tcp, yamux};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

use crate::say;

/// Use a server for relaying, rendezvous and AutoNAT v1.
#[derive(FromArgs)]
#[argh(subcommand, name = "client")]
pub(crate) struct Args {
    /// the server's address, with its peer ID
    #[argh(positional)]
    server: Multiaddr,
    /// an address to listen on; may be repeated
    #[argh(option)]
    listen: Vec<Multiaddr>,
    /// a number from which to make the key, which is otherwise random
    #[argh(option)]
    seed: Option<u8>,
}

#[derive(Deserialize)]
#[serde(tag = "cmd", rename_all = "snake_case")]
enum Command {
    Reserve,
    Register { namespace: String, ttl: Option<u64> },
    Unregister { namespace: String },
    Discover { namespace: Option<String>, cookie: Option<Vec<u8>>, limit: Option<u64> },
    Dial { peer: PeerId },
    AddExternalAddress { addr: Multiaddr },
    ProbeAddress { addr: Multiaddr },
}

#[derive(NetworkBehaviour)]
struct Behaviour {
    autonat: autonat::Behaviour,
    dcutr: dcutr::Behaviour,
    identify: identify::Behaviour,
    ping: ping::Behaviour,
    relay: relay::client::Behaviour,
    rendezvous: rendezvous::client::Behaviour,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let Some(Protocol::P2p(server)) = args.server.iter().last() else {
        bail!("'{}' does not end with a peer ID", args.server);
    };
    let mut swarm = swarm(args.seed)?;
    for addr in args.listen {
        swarm.listen_on(addr)?;
    }
    swarm.add_peer_address(server, args.server.clone());
    swarm.behaviour_mut().autonat.add_server(server, None);
    say(json!({"event": "started", "peerId": swarm.local_peer_id()}));
    let mut lines = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            event = swarm.select_next_some() => say(describe(event)),
            line = lines.next_line() => {
                let Some(line) = line? else { return Ok(()) };
                if let Err(error) = obey(&mut swarm, server, &args.server, &line) {
                    say(json!({"event": "error", "error": error.to_string()}));
                }
            }
        }
    }
}

fn swarm(seed: Option<u8>) -> Result<Swarm<Behaviour>> {
    let key = match seed {
        Some(seed) => identity::Keypair::ed25519_from_bytes([seed; 32])?,
        None => identity::Keypair::generate_ed25519(),
    };
    Ok(SwarmBuilder::with_existing_identity(key)
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_quic()
        .with_relay_client(noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key, relay| Behaviour {
            autonat: autonat::Behaviour::new(key.public().to_peer_id(), Default::default()),
            dcutr: dcutr::Behaviour::new(key.public().to_peer_id()),
            identify: crate::identify(key),
            ping: ping::Behaviour::default(),
            relay,
            rendezvous: rendezvous::client::Behaviour::new(key.clone()),
        })?
        .build())
}

fn obey(swarm: &mut Swarm<Behaviour>, server: PeerId, server_addr: &Multiaddr, line: &str) -> Result<()> {
    let Behaviour { autonat, rendezvous, .. } = swarm.behaviour_mut();
    match serde_json::from_str(line)? {
        Command::Reserve => _ = swarm.listen_on(server_addr.clone().with(Protocol::P2pCircuit))?,
        Command::Register { namespace, ttl } => {
            rendezvous.register(Namespace::new(namespace)?, server, ttl)?
        }
        Command::Unregister { namespace } => rendezvous.unregister(Namespace::new(namespace)?, server),
        Command::Discover { namespace, cookie, limit } => {
            let cookie = cookie.map(Cookie::from_wire_encoding).transpose()?;
            rendezvous.discover(namespace.map(Namespace::new).transpose()?, cookie, limit, server);
        }
        Command::Dial { peer } => swarm.dial(peer)?,
        Command::AddExternalAddress { addr } => swarm.add_external_address(addr),
        Command::ProbeAddress { addr } => autonat.probe_address(addr),
    }
    Ok(())
}

fn describe(event: SwarmEvent<BehaviourEvent>) -> Value {
    match event {
        SwarmEvent::Behaviour(event) => describe_behaviour(event),
        SwarmEvent::NewListenAddr { address, .. } => json!({"event": "listening", "addr": address}),
        // Only the listener at the relay ever closes.
        SwarmEvent::ListenerClosed { reason, .. } => failure("reservation", reason),
        SwarmEvent::OutgoingConnectionError { error, .. } => failure("connection", error),
        SwarmEvent::ConnectionEstablished { peer_id, endpoint, .. } => {
            json!({"event": "connection", "peerId": peer_id, "relayed": endpoint.is_relayed()})
        }
        other => json!({"event": "other", "text": format!("{other:?}")}),
    }
}

fn describe_behaviour(event: BehaviourEvent) -> Value {
    use BehaviourEvent::{Autonat, Identify, Relay, Rendezvous};
    use autonat::Event::{OutboundProbe, StatusChanged};
    use rendezvous::client::Event::{DiscoverFailed, Discovered, RegisterFailed, Registered};
    match event {
        Identify(identify::Event::Received { peer_id, info, .. }) => {
            json!({"event": "identified", "peerId": peer_id, "addrs": info.listen_addrs})
        }
        Relay(relay::client::Event::ReservationReqAccepted { .. }) => json!({"event": "reservation"}),
        Autonat(OutboundProbe(OutboundProbeEvent::Response { address, .. })) => {
            json!({"event": "dial_back", "addr": address})
        }
        Autonat(OutboundProbe(OutboundProbeEvent::Error { error, .. })) => failure("dial_back", error),
        Autonat(StatusChanged { new, .. }) => json!({"event": "nat", "status": format!("{new:?}")}),
        Rendezvous(Registered { ttl, .. }) => json!({"event": "registration", "ttl": ttl}),
        Rendezvous(RegisterFailed { error, .. }) => failure("registration", error),
        Rendezvous(Discovered { registrations, cookie, .. }) => {
            let peers: Vec<_> = registrations.iter().map(|found| found.record.peer_id()).collect();
            json!({"event": "discovery", "peers": peers, "cookie": cookie.into_wire_encoding()})
        }
        Rendezvous(DiscoverFailed { error, .. }) => failure("discovery", error),
        other => json!({"event": "other", "text": format!("{other:?}")}),
    }
}

fn failure(event: &str, error: impl std::fmt::Debug) -> Value {
    json!({"event": event, "error": format!("{error:?}")})
}
