//! The endpoint: a swarm, and the loop that passes events between it and NAT traversal.
//!
//! An endpoint is this crate's public interface, and the program is the application that uses it.

mod behaviour;
mod builder;
mod nat;
mod peers;
mod stream;

use std::{
    collections::VecDeque,
    fmt, io,
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use futures::{FutureExt, StreamExt};
use libp2p::{
    Multiaddr, PeerId, StreamProtocol, Swarm,
    core::ConnectedPoint,
    ping,
    swarm::{ConnectionId, NetworkBehaviour, SwarmEvent, dial_opts::DialOpts, dummy},
};
use smol::{Executor, future};
use warren_base::{delay::Delay, logs};

use self::{
    behaviour::{Behaviour, BehaviourEvent},
    nat::Nat,
    peers::Peers,
};
pub use self::{builder::Builder, peers::Path, stream::Stream};
use crate::{
    connections::{
        checks::Checked,
        dial_error,
        upkeep::{self, EventKind},
    },
    protocols::{Protocol, StreamEvent, Streams},
    scope,
    transport::BuildError,
};

/// Inputs that the loop handles before it lets the connections and the program's other tasks run.
const INPUTS_BEFORE_YIELD: usize = 16;

/// Task polls that a dropped endpoint spends on closing its connections. Each connection needs a few.
const POLLS_AT_DROP: usize = 1024;

/// Connects to peers, through relays if need be, and makes relayed connections direct.
///
/// **An endpoint works only while [`next_event`](Self::next_event) is being awaited**, and so do its streams.
/// Call that method in a loop, and use the streams in other tasks. Any executor will do.
///
/// Dropping the endpoint closes its connections. Data that a peer has not received yet is lost. A QUIC
/// port is free once the endpoint's streams are dropped, too.
///
/// `B` is the program's own behaviour: see [`Builder::build_with`].
pub struct Endpoint<B: NetworkBehaviour = dummy::Behaviour> {
    swarm: Swarm<Behaviour<B>>,
    peers: Peers,
    nat: Nat,
    /// Opens the program's streams.
    streams: Streams,
    /// The protocols whose inbound streams the program accepts.
    accepted: Vec<(StreamProtocol, Protocol<()>)>,
    /// The events of the latest input that the program has not received yet.
    events: VecDeque<Event<B::ToSwarm>>,
    timer: Delay,
    inputs_since_yield: usize,
    /// This field is dropped last: its `drop` runs the tasks, which end only once the other fields are gone.
    tasks: Tasks,
}

/// What [`Endpoint::next_event`] reports. Each address of the endpoint ends with its peer ID.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<T = std::convert::Infallible> {
    /// The endpoint listens at an address of this machine.
    Listening(Multiaddr),
    /// A relay has made a reservation. Peers can dial this address even if the endpoint is behind a NAT.
    Reserved(Multiaddr),
    /// An address of `Listening` or `Reserved` no longer works. A lost reservation is requested again.
    AddressExpired(Multiaddr),
    /// The first connection to a peer is established. Relays are peers, too.
    Connected {
        /// The peer, whose ID the handshake has authenticated.
        peer: PeerId,
        /// The path of the connection.
        path: Path,
    },
    /// A relayed peer has become direct, or has lost its last direct connection.
    PathChanged {
        /// The connected peer.
        peer: PeerId,
        /// The path that new streams take.
        path: Path,
    },
    /// The last connection to a peer is closed. The endpoint dials only its relays again.
    Disconnected(PeerId),
    /// A dial that [`Endpoint::dial`] began has failed with an [`Error::Dial`].
    DialFailed(Error),
    /// A peer has opened a stream. Drop the stream to refuse it.
    Stream {
        /// The peer that opened the stream.
        peer: PeerId,
        /// One of the protocols given to [`Builder::accept`].
        protocol: StreamProtocol,
        /// This end of the stream.
        stream: Stream,
    },
    /// An event of the program's own behaviour.
    Behaviour(T),
}

/// Why an endpoint could not start, or could not dial.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The transports cannot use the key.
    #[error(transparent)]
    Transport(#[from] BuildError),
    /// The endpoint cannot listen at an address.
    #[error("cannot listen on {address}: {reason}")]
    Listen {
        /// The address given to [`Builder::listen`].
        address: Multiaddr,
        /// The cause, as a text for people.
        reason: String,
    },
    /// An address given to [`Builder::relay`] is relayed itself, or lacks the relay's host or peer ID.
    #[error(
        "'{0}' is not a relay's address, which has a host and ends with a peer ID, such as /ip4/192.0.2.1/udp/4001/quic-v1/p2p/PEER_ID"
    )]
    RelayAddress(Multiaddr),
    /// More than [`Builder::MAX_RELAYS`] relays were given.
    #[error("an endpoint can have at most {} relays", Builder::MAX_RELAYS)]
    TooManyRelays,
    /// A dial has failed.
    #[error("cannot connect to {address}: {reason}")]
    Dial {
        /// The address given to [`Endpoint::dial`].
        address: Multiaddr,
        /// The cause, as a text for people.
        reason: String,
    },
}

/// What the loop waits for.
enum Input<B: NetworkBehaviour> {
    /// A peer has opened a stream of one of the program's protocols.
    Stream(PeerId, StreamProtocol, Box<libp2p::Stream>),
    /// An event of NAT traversal: STUN or hole punching.
    Traversal(Box<crate::nat::Event>),
    /// The result of a ping that checked whether a connection still works.
    Checked(Checked),
    Swarm(Box<SwarmEvent<BehaviourEvent<B>>>),
    Timer,
}

/// Runs the tasks of the connections, of QUIC and of NAT traversal.
struct Tasks(Arc<Executor<'static>>);

impl<B: NetworkBehaviour> Endpoint<B> {
    /// The peer ID of this endpoint's key.
    pub fn peer_id(&self) -> PeerId {
        *self.swarm.local_peer_id()
    }

    /// Begins to connect to a direct or relayed address.
    ///
    /// [`Event::Connected`] or [`Event::DialFailed`] follows. A peer that is connected already gets a further
    /// connection, without a second `Connected`.
    ///
    /// # Errors
    /// [`Error::Dial`] if the dial cannot begin, for example because too many others are under way.
    pub fn dial(&mut self, address: Multiaddr) -> Result<(), Error> {
        let opts = DialOpts::from(address.clone());
        let id = opts.connection_id();
        if let Err(error) = self.swarm.dial(opts) {
            return Err(Error::Dial { address, reason: dial_error::describe(&error) });
        }
        self.peers.on_dial(id, address);
        Ok(())
    }

    /// Closes all connections to a peer, if there are any.
    pub fn disconnect(&mut self, peer: PeerId) {
        // This fails only if the peer is not connected.
        let _ = self.swarm.disconnect_peer_id(peer);
    }

    /// How a peer is connected, or `None` if it is not.
    pub fn path(&self, peer: PeerId) -> Option<Path> {
        self.peers.path(peer)
    }

    /// Opens a stream to a connected peer, over a direct connection if there is one.
    ///
    /// The future does not borrow the endpoint. Await it in another task, since it completes only while
    /// [`next_event`](Self::next_event) is being awaited.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotConnected`], [`io::ErrorKind::Unsupported`] if the peer does not accept the
    /// protocol, [`io::ErrorKind::TimedOut`], or an error of the connection.
    pub fn open_stream(
        &self,
        peer: PeerId,
        protocol: StreamProtocol,
    ) -> impl Future<Output = io::Result<Stream>> + Send + use<B> {
        let best = self.peers.best_connection(peer);
        // If the stream is relayed, this guard keeps its connection open after the peer has become direct.
        let circuit = self.peers.hold_circuits(peer, |id| Some(id) == best);
        let opening = best.map(|id| self.streams.open_on(peer, id, protocol));
        async move {
            let stream = opening.ok_or(io::ErrorKind::NotConnected)?.await?;
            Ok(Stream::new(stream, circuit))
        }
    }

    /// The program's own behaviour.
    pub fn behaviour(&self) -> &B {
        &self.swarm.behaviour().program
    }

    /// The program's own behaviour, for calls that change it.
    pub fn behaviour_mut(&mut self) -> &mut B {
        &mut self.swarm.behaviour_mut().program
    }

    /// Runs the endpoint until it has something to report.
    ///
    /// This method is cancel safe: no event is lost if the future is dropped, as in a `select!`.
    pub async fn next_event(&mut self) -> Event<B::ToSwarm> {
        let executor = Arc::clone(&self.tasks.0);
        let next = async {
            loop {
                if let Some(event) = self.events.pop_front() {
                    return event;
                }
                if self.inputs_since_yield == INPUTS_BEFORE_YIELD {
                    self.inputs_since_yield = 0;
                    future::yield_now().await;
                }
                self.run_due_work(Instant::now());
                let input = self.next_input().await;
                self.inputs_since_yield += 1;
                self.on_input(input);
            }
        };
        executor.run(next).await
    }

    /// Does the work that is due, and sets the timer for the rest.
    fn run_due_work(&mut self, now: Instant) {
        self.nat.poll(&mut self.swarm, self.peers.table(), now);
        for id in self.peers.poll(now) {
            self.swarm.close_connection(id);
        }
        self.timer.set(self.nat.next_timeout().into_iter().chain(self.peers.next_timeout()).min());
    }

    async fn next_input(&mut self) -> Input<B> {
        let stream = future::poll_fn(|cx| poll_inbound(&mut self.accepted, cx));
        let traversal = self.nat.next().map(|event| Input::Traversal(Box::new(event)));
        let checked = self.peers.next_check().map(Input::Checked);
        let swarm = self.swarm.select_next_some().map(|event| Input::Swarm(Box::new(event)));
        let timer = (&mut self.timer).map(|()| Input::Timer);
        future::or(future::or(stream, traversal), future::or(checked, future::or(swarm, timer))).await
    }

    fn on_input(&mut self, input: Input<B>) {
        match input {
            Input::Stream(peer, protocol, stream) => {
                // A relayed stream has to keep its connection open, but a stream does not say which
                // connection it is on. That connection counts as having an exchange until the protocol is
                // polled again. So the stream may be relayed only if a relayed connection of the peer has an
                // exchange now.
                let circuit = self.peers.hold_circuits(peer, |id| self.streams.has_exchange_on(id));
                self.events.push_back(Event::Stream {
                    peer,
                    protocol,
                    stream: Stream::new(*stream, circuit),
                });
            }
            Input::Traversal(event) => self.nat.on_event(*event, &mut self.swarm, self.peers.table()),
            Input::Checked(checked) => {
                if let Some(dead) = self.peers.on_checked(checked) {
                    self.swarm.close_connection(dead);
                }
            }
            Input::Swarm(event) => self.on_swarm_event(*event),
            Input::Timer => {}
        }
    }

    fn on_swarm_event(&mut self, event: SwarmEvent<BehaviourEvent<B>>) {
        match event {
            SwarmEvent::Behaviour(BehaviourEvent::Program(event)) => {
                self.events.push_back(Event::Behaviour(event));
            }
            SwarmEvent::Behaviour(BehaviourEvent::Upkeep(event)) => self.on_upkeep(event),
            SwarmEvent::NewListenAddr { address, .. } => {
                self.nat.add_listener(&address);
                self.on_listeners(vec![address], Event::Listening);
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                self.on_listeners(vec![address], Event::AddressExpired);
            }
            SwarmEvent::ListenerClosed { addresses, .. } => {
                self.on_listeners(addresses, Event::AddressExpired)
            }
            SwarmEvent::ListenerError { error, .. } => logs::warn!("a listener reports an error: {error}"),
            SwarmEvent::ExternalAddrConfirmed { address } if scope::is_circuit(&address) => {
                self.events.push_back(Event::Reserved(address));
            }
            SwarmEvent::ExternalAddrExpired { address } if scope::is_circuit(&address) => {
                self.events.push_back(Event::AddressExpired(address));
            }
            SwarmEvent::NewExternalAddrCandidate { address } => self.nat.on_observed(address),
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_established(peer_id, connection_id, &endpoint);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, endpoint, .. } => {
                let before = self.peers.path(peer_id);
                self.peers.on_closed(peer_id, connection_id);
                let after = self.peers.path(peer_id);
                self.nat.on_closed(peer_id, connection_id, &endpoint, before, after);
                self.report_path(peer_id, before, after);
            }
            SwarmEvent::OutgoingConnectionError { peer_id, connection_id, error } => {
                self.nat.on_dial_failure(peer_id, connection_id);
                let reason = dial_error::describe(&error);
                match self.peers.on_dial_failure(connection_id) {
                    Some(address) => {
                        self.events.push_back(Event::DialFailed(Error::Dial { address, reason }))
                    }
                    None => logs::debug!("a dial has failed: {reason}"),
                }
            }
            _ => {}
        }
    }

    /// Handles addresses at which the swarm has begun or ceased to listen, and reports each as `event`.
    fn on_listeners(&mut self, addresses: Vec<Multiaddr>, event: fn(Multiaddr) -> Event<B::ToSwarm>) {
        self.nat.on_listeners_changed(&mut self.swarm);
        // A reservation is reported by its external address instead.
        for address in addresses.into_iter().filter(|address| !scope::is_circuit(address)) {
            let address = address.with_p2p(self.peer_id()).unwrap_or_else(|address| address);
            self.events.push_back(event(address));
        }
    }

    fn on_established(&mut self, peer: PeerId, id: ConnectionId, endpoint: &ConnectedPoint) {
        let before = self.peers.path(peer);
        self.peers.on_established(peer, id, endpoint, Instant::now());
        let after = self.peers.path(peer);
        self.nat.on_established(peer, id, endpoint, after == Some(Path::Direct));
        self.report_path(peer, before, after);
        // Above the connection limit, a peer from an IP network with more connections than the new peer's
        // makes room. If there is no such peer, the new connection is closed, unless this endpoint has
        // dialled it.
        if self.swarm.behaviour().admission.excess() > 0 {
            let is_relay = |peer: &PeerId| self.swarm.behaviour().is_relay(peer);
            match self.peers.displaced_by(peer, is_relay, self.nat.networks()) {
                Some(displaced) => self.disconnect(displaced),
                None if endpoint.is_listener() => _ = self.swarm.close_connection(id),
                None => {}
            }
        }
    }

    fn report_path(&mut self, peer: PeerId, before: Option<Path>, after: Option<Path>) {
        self.events.push_back(match (before, after) {
            _ if before == after => return,
            (None, Some(path)) => Event::Connected { peer, path },
            (Some(_), Some(path)) => Event::PathChanged { peer, path },
            (_, None) => Event::Disconnected(peer),
        });
    }

    fn on_upkeep(&mut self, upkeep::Event { peer, connection, news }: upkeep::Event) {
        match news {
            EventKind::Identified(introduction) => {
                let behaviour = self.swarm.behaviour_mut();
                behaviour.traversal_streams.on_identified(&peer, connection);
                if behaviour.is_relay(&peer) {
                    self.nat.on_relay_identified(peer, &introduction.listen_addrs, self.peers.table());
                }
            }
            EventKind::Pinged(Ok(_) | Err(ping::Failure::Unsupported)) | EventKind::Observed(_) => {}
            EventKind::Pinged(Err(error)) => {
                logs::info!("{peer} does not answer, closing the connection: {error}");
                self.swarm.close_connection(connection);
            }
        }
    }
}

impl<B: NetworkBehaviour> fmt::Debug for Endpoint<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").field("peer_id", &self.peer_id()).finish_non_exhaustive()
    }
}

fn poll_inbound<B: NetworkBehaviour>(
    accepted: &mut [(StreamProtocol, Protocol<()>)],
    cx: &mut Context<'_>,
) -> Poll<Input<B>> {
    for (name, protocol) in accepted {
        // These protocols have no tasks, and so no other events.
        if let Poll::Ready(StreamEvent::Inbound(caller, stream)) = pin!(protocol.next()).poll(cx) {
            return Poll::Ready(Input::Stream(caller.peer, name.clone(), stream));
        }
    }
    Poll::Pending
}

impl Drop for Tasks {
    /// Lets the tasks end, so that QUIC notifies the peers and no task keeps the executor alive.
    fn drop(&mut self) {
        for _ in 0..POLLS_AT_DROP {
            if std::thread::panicking() || !self.0.try_tick() {
                break;
            }
        }
    }
}
