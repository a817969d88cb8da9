//! The settings of an endpoint, and its assembly.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use libp2p::{
    Multiaddr, PeerId, StreamProtocol, Swarm,
    identity::Keypair,
    swarm::{self, NetworkBehaviour, dummy},
};
use smol::Executor;
use warren_base::{delay::Delay, task};

use super::{Endpoint, Error, Tasks, behaviour::Behaviour, nat::Nat, peers::Peers};
use crate::{
    connections::{admission::Admission, dial_error, upkeep},
    external_names::ExternalNames,
    limits::{ADDRESSES, YAMUX_STREAMS},
    protocols::{Protocol, Streams, streams},
    relay::limits::{CONNECTIONS, NEGOTIATING_STREAMS, RESERVATIONS},
    scope,
    transport::{self, Built, TransportSet},
};

/// The agent version that identify reports.
const AGENT: &str = concat!("warren-net/", env!("CARGO_PKG_VERSION"));

/// How long an unused connection stays open. The program decides when it no longer needs a peer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// Inbound streams of one peer and protocol that can wait for the program. A further one displaces the oldest.
const WAITING_STREAMS: usize = YAMUX_STREAMS;

/// Configures an [`Endpoint`].
///
/// There are no default addresses: an endpoint listens only where it is told to, and uses only the relays
/// given here.
#[derive(Debug)]
#[must_use]
pub struct Builder {
    key: Keypair,
    listen: Vec<Multiaddr>,
    relays: Vec<Multiaddr>,
    protocols: Vec<StreamProtocol>,
}

impl Builder {
    /// The number of relays that can be given. The endpoint keeps reservations at two of them.
    pub const MAX_RELAYS: usize = ADDRESSES;

    /// Begins an endpoint whose peer ID is that of `key`.
    pub fn new(key: Keypair) -> Self {
        Builder { key, listen: Vec::new(), relays: Vec::new(), protocols: Vec::new() }
    }

    /// Adds an address to listen at.
    ///
    /// Hole punching uses the ports of the listeners, so listen even behind a NAT: usually at both
    /// `/ip4/0.0.0.0/udp/0/quic-v1` and `/ip4/0.0.0.0/tcp/0`.
    pub fn listen(mut self, address: Multiaddr) -> Self {
        self.listen.push(address);
        self
    }

    /// Adds a relay, by an address that ends with its peer ID. Only the first address of each relay is used.
    ///
    /// Any server of libp2p's circuit relay v2 will do. A NAT that picks another port for each destination
    /// usually needs a `warren relay` that both peers have added: it also serves STUN, and attests the peers'
    /// addresses.
    pub fn relay(mut self, address: Multiaddr) -> Self {
        self.relays.push(address);
        self
    }

    /// Accepts inbound streams of a protocol from any peer. Each is reported as an
    /// [`Event::Stream`](super::Event::Stream).
    pub fn accept(mut self, protocol: StreamProtocol) -> Self {
        if !self.protocols.contains(&protocol) {
            self.protocols.push(protocol);
        }
        self
    }

    /// Creates the endpoint and opens its listeners.
    ///
    /// # Errors
    /// Any [`Error`] but [`Error::Dial`]. An unreachable relay is no error: it is logged, and dialled again.
    pub fn build(self) -> Result<Endpoint, Error> {
        self.build_with(dummy::Behaviour)
    }

    /// Creates an endpoint that also runs a behaviour of the program, such as that of `warren-gossip`.
    ///
    /// The endpoint already speaks identify, ping, circuit relay and DCUtR. The behaviour's streams do not
    /// keep a relayed connection open once there is a direct connection to the peer.
    ///
    /// # Errors
    /// As for [`build`](Self::build).
    pub fn build_with<B: NetworkBehaviour>(self, program: B) -> Result<Endpoint<B>, Error> {
        let relays = parse_relays(self.relays)?;
        let Built { transport, driver, circuits: mut relay_client, side, handshakes, .. } =
            transport::build(&self.key, TransportSet::All)?;
        relay_client.set_named(relays);
        relay_client.want(RESERVATIONS);
        let resolved = relay_client.resolved_names();
        let mut behaviour = Behaviour {
            admission: Admission::new(handshakes.clone(), CONNECTIONS as usize),
            upkeep: upkeep::Behaviour::new(&self.key.public(), AGENT, handshakes),
            relay_client,
            traversal_streams: streams::Behaviour::default(),
            program_streams: streams::Behaviour::default(),
            program,
        };
        behaviour.upkeep.set_names(ExternalNames::default(), resolved.clone());
        behaviour.traversal_streams.set_resolved_names(resolved.clone());
        behaviour.program_streams.set_resolved_names(resolved.clone());

        let executor = Arc::new(Executor::new());
        task::spawn(&executor, driver).detach();
        let traversal_streams = Streams::new(behaviour.traversal_streams.control(), executor.clone());
        let streams = Streams::new(behaviour.program_streams.control(), executor.clone());
        let local = self.key.public().to_peer_id();
        let mut endpoint = Endpoint {
            swarm: Swarm::new(transport, behaviour, local, swarm_config(executor.clone())),
            peers: Peers::new(&traversal_streams, resolved),
            nat: Nat::new(&self.key, side, &traversal_streams),
            accepted: self.protocols.into_iter().map(|name| (name.clone(), offer(&streams, name))).collect(),
            streams,
            events: VecDeque::new(),
            timer: Delay::never(),
            inputs_since_yield: 0,
            tasks: Tasks(executor),
        };
        for address in self.listen {
            if let Err(error) = endpoint.swarm.listen_on(address.clone()) {
                return Err(Error::Listen { address, reason: dial_error::detail(&error) });
            }
        }
        Ok(endpoint)
    }
}

fn parse_relays(addresses: Vec<Multiaddr>) -> Result<Vec<(PeerId, Multiaddr)>, Error> {
    if addresses.len() > Builder::MAX_RELAYS {
        return Err(Error::TooManyRelays);
    }
    let parse = |address: Multiaddr| {
        let has_host = scope::ip_of(&address).is_some() || scope::has_name(&address);
        match scope::peer_of(&address) {
            Some(peer) if has_host && !scope::is_circuit(&address) => Ok((peer, address)),
            _ => Err(Error::RelayAddress(address)),
        }
    };
    addresses.into_iter().map(parse).collect()
}

/// Starts to accept inbound streams of one of the program's protocols.
fn offer(streams: &Streams, name: StreamProtocol) -> Protocol<()> {
    // The program runs its own tasks for these streams, so the limit on tasks is the minimum, 1. `false`
    // delays offering the protocol, because `with_share` has to set the limit per peer first.
    let mut protocol = Protocol::new(streams, name, 1, false).with_share(WAITING_STREAMS);
    protocol.offer(true);
    protocol
}

fn swarm_config(executor: Arc<Executor<'static>>) -> swarm::Config {
    swarm::Config::with_executor(move |connection| task::spawn(&executor, connection).detach())
        .with_idle_connection_timeout(IDLE_TIMEOUT)
        .with_max_negotiating_inbound_streams(NEGOTIATING_STREAMS)
}
