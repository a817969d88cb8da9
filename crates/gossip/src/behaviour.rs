//! The libp2p behaviour, which connects a [`Router`] to a swarm.
//!
//! It passes the events of the swarm and of each connection's [`Handler`] to the router, turns the router's
//! actions into commands for the handlers, and supplies the clock and the timer.
//!
//! Between two warren nodes, a handler can abridge RPCs to records: see `link.rs`.

use std::{
    net::IpAddr,
    ops::{Deref, DerefMut},
    task::{Context, Poll},
    time::Instant,
};

use futures::FutureExt;
use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    multiaddr::Protocol,
    swarm::{
        CloseConnection, ConnectionClosed, ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour,
        NotifyHandler, ToSwarm, behaviour::ConnectionEstablished,
    },
};
use warren_base::{accounts::Account, delay::Delay, logs};

use super::{
    Action, Config, ConfigError, Event, Router,
    handler::{Handler, HandlerCommand, HandlerEvent},
    link::{self, Abridgers, Link},
};

/// A libp2p [`NetworkBehaviour`] that drives a [`Router`].
///
/// It dereferences to the router, so call [`subscribe`](Router::subscribe), [`publish`](Router::publish),
/// [`next_received`](Router::next_received) and [`accept`](Router::accept) on the behaviour, with
/// [`Instant::now`] as the time. The behaviour itself polls the router and reports connections and streams to
/// it. Of the router's `on_*` methods, only the optional [`on_program`](Router::on_program) is left to you.
///
/// The behaviour dials nobody. It works with any executor, because its timers run on the thread of
/// `async-io`.
pub struct Behaviour {
    router: Router,
    timer: Delay,
    /// Pending actions on the inbound streams of peers, for the next polls.
    stream_tasks: Vec<(PeerId, StreamTask)>,
    /// This node's peer ID, and for each topic the code that splits its messages for abridging. With `None`,
    /// connections carry only ordinary gossipsub.
    abridging: Option<(PeerId, Abridgers)>,
    /// Peers whose handler is yet to be told to ask for a sign of life.
    peers_to_ask: Vec<PeerId>,
    /// Peers that have sent nothing since [`Self::ask`].
    silent: Vec<PeerId>,
}

/// A pending action on a peer's inbound stream.
enum StreamTask {
    /// Close this connection, because its stream is unreadable.
    CloseConnection(ConnectionId),
    /// Tell the handler to expect a stream, because the peer has just gone down to one connection.
    ExpectStream,
}

impl Behaviour {
    /// Creates a behaviour with the default [`Config`], except for
    /// [`signed`](Config::signed).
    pub fn new(is_signed: bool) -> Self {
        Self::from_router(Router::new(fastrand::u64(..), Instant::now()).with_signatures(is_signed))
    }

    pub(crate) fn from_router(router: Router) -> Self {
        Behaviour {
            router,
            timer: Delay::never(),
            stream_tasks: Vec::new(),
            abridging: None,
            peers_to_ask: Vec::new(),
            silent: Vec::new(),
        }
    }

    /// See [`Router::with_mesh_sizes`].
    #[doc(hidden)]
    pub fn with_mesh_sizes(self, mesh_sizes: [usize; 3]) -> Self {
        Behaviour { router: self.router.with_mesh_sizes(mesh_sizes), ..self }
    }

    /// Enables abridging on connections that are established from now on. `local` is this node's peer ID.
    #[doc(hidden)]
    pub fn abridge(&mut self, local: PeerId, abridgers: Abridgers) {
        self.abridging = link::IS_BUILT.then_some((local, abridgers));
    }

    /// Asks a peer for a sign of life. The question is sent after the messages that wait for the peer. A peer
    /// that does not read records gets no question, but anything that it sends still counts as an answer.
    #[doc(hidden)]
    pub fn ask(&mut self, peer: PeerId) {
        self.peers_to_ask.push(peer);
        self.silent.push(peer);
    }

    /// Returns the peers that have sent nothing since [`Self::ask`], and forgets them.
    #[doc(hidden)]
    pub fn take_silent(&mut self) -> Vec<PeerId> {
        std::mem::take(&mut self.silent)
    }

    fn handler(&self, peer: PeerId) -> Handler {
        let link = self.abridging.clone().map(|(local, abridgers)| Link::new(local, peer, abridgers));
        Handler::new(link, self.router.max_rpc_bytes())
    }
}

// The swarm polls its behaviours after each event, so a call that changes the router needs no wake-up.
impl Deref for Behaviour {
    type Target = Router;

    fn deref(&self) -> &Router {
        &self.router
    }
}

impl DerefMut for Behaviour {
    fn deref_mut(&mut self) -> &mut Router {
        &mut self.router
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(self.handler(peer))
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(self.handler(peer))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let now = Instant::now();
        // Charge the allocations from here on to gossip in the memory metrics.
        let _entered = Account::Mesh.enter();
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                other_established,
                ..
            }) => {
                self.router.on_connected(peer_id, connection_id, endpoint.is_dialer(), now);
                // An additional connection may have no gossipsub, so it is on trial: messages wait until its
                // stream is open.
                self.router.set_on_trial(&peer_id, connection_id, other_established > 0);
                if let Some(ip) = next_hop(endpoint.get_remote_address()) {
                    self.router.on_address(&peer_id, ip);
                }
            }
            FromSwarm::ConnectionClosed(ConnectionClosed {
                peer_id,
                connection_id,
                remaining_established,
                ..
            }) => {
                self.router.on_disconnected(&peer_id, connection_id, now);
                if remaining_established == 1 {
                    self.stream_tasks.push((peer_id, StreamTask::ExpectStream));
                }
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: HandlerEvent) {
        let _entered = Account::Mesh.enter();
        match event {
            HandlerEvent::Received(bytes) => {
                self.silent.retain(|other| *other != peer);
                self.router.on_bytes(&peer, &bytes, Instant::now());
            }
            HandlerEvent::Sent(bytes) => self.router.on_sent(&peer, connection, bytes, Instant::now()),
            HandlerEvent::Open { knows_idontwant } => {
                self.router.on_open(&peer, knows_idontwant);
                self.router.set_on_trial(&peer, connection, false);
            }
            HandlerEvent::Accepted => self.router.on_accepted(&peer),
            HandlerEvent::Lost => {
                // The router tries a new stream on the same connection.
                let is_unsupported = false;
                self.router.on_stream_lost(&peer, connection, is_unsupported);
            }
            HandlerEvent::Unsupported => {
                logs::debug!("{peer} does not support gossipsub on connection {connection}");
                // The router stops using this connection.
                let is_unsupported = true;
                self.router.on_stream_lost(&peer, connection, is_unsupported);
            }
            HandlerEvent::Unreadable => {
                logs::debug!("{peer} sends no readable gossipsub on connection {connection}");
                self.stream_tasks.push((peer, StreamTask::CloseConnection(connection)));
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, HandlerCommand>> {
        let _entered = Account::Mesh.enter();
        if let Some((peer_id, task)) = self.stream_tasks.pop() {
            return Poll::Ready(match task {
                StreamTask::CloseConnection(id) => {
                    ToSwarm::CloseConnection { peer_id, connection: CloseConnection::One(id) }
                }
                StreamTask::ExpectStream => ToSwarm::NotifyHandler {
                    peer_id,
                    handler: NotifyHandler::Any,
                    event: HandlerCommand::ExpectStream,
                },
            });
        }
        loop {
            let (peer_id, connection, event) = match self.router.poll(Instant::now()) {
                Some(Action::Send { peer, connection, bytes }) => {
                    (peer, connection, HandlerCommand::Send(bytes))
                }
                Some(Action::Read { peer, connection, is_on }) => {
                    (peer, connection, HandlerCommand::Read(is_on))
                }
                Some(Action::Report(event)) => return Poll::Ready(ToSwarm::GenerateEvent(event)),
                None => {
                    if let Some(peer_id) = self.peers_to_ask.pop() {
                        let handler = NotifyHandler::Any;
                        let event = HandlerCommand::Ask;
                        return Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler, event });
                    }
                    self.timer.set(self.router.next_timeout());
                    if self.timer.poll_unpin(cx).is_pending() {
                        return Poll::Pending;
                    }
                    continue;
                }
            };
            return Poll::Ready(ToSwarm::NotifyHandler {
                peer_id,
                handler: NotifyHandler::One(connection),
                event,
            });
        }
    }
}

/// Returns the IP address at the start of an address: the peer's own, or that of its relay.
fn next_hop(addr: &Multiaddr) -> Option<IpAddr> {
    match addr.iter().find(|part| !matches!(part, Protocol::Ip6zone(_)))? {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.to_canonical()),
        _ => None,
    }
}

#[cfg(all(test, feature = "abridging"))]
mod tests;

impl Config {
    /// Builds a behaviour for a libp2p swarm.
    ///
    /// # Errors
    /// A setting is out of range.
    pub fn build_behaviour(&self) -> Result<Behaviour, ConfigError> {
        self.build_router(fastrand::u64(..), Instant::now()).map(Behaviour::from_router)
    }
}
