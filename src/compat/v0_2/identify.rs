//! The released `connections::identify::Behaviour`, which the node itself no longer uses.
//!
//! It wraps libp2p's identify, and announces only the best addresses of this node. Peers discard an identify message of
//! more than 4096 bytes, and would then know neither this node's protocols nor its addresses.

use std::task::{Context, Poll};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    identify::{self, Event},
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, NotifyHandler, THandler,
        THandlerInEvent, THandlerOutEvent, ToSwarm,
    },
};

use crate::{
    base::{features, logs},
    net::{
        connections::{browsers::BrowserAddresses, limits},
        own_addresses::OwnAddresses,
        protocols::preferred::Preferred,
        scope::is_for_browsers,
    },
};

/// libp2p's identify behaviour, with a bounded list of own addresses.
pub struct Behaviour {
    inner: identify::Behaviour,
    /// This node's addresses, of which only the best are passed on to `inner`.
    own: OwnAddresses,
    /// The addresses that this node announces for browsers.
    pub browsers: BrowserAddresses,
    /// The connections to each peer, and which of them is preferred.
    connections: Preferred,
}

impl Behaviour {
    pub fn new(config: identify::Config) -> Self {
        Behaviour {
            inner: identify::Behaviour::new(config),
            own: OwnAddresses::new(usize::MAX, limits::IDENTIFY_ADDRESS_BYTES),
            browsers: BrowserAddresses::default(),
            connections: Preferred::default(),
        }
    }

    /// Sets what follows `/quic-v1` in this node's WebTransport addresses. Peers learn of a change at once.
    pub fn set_webtransport(&mut self, suffix: Option<Multiaddr>) {
        if self.browsers.webtransport != suffix {
            self.browsers.webtransport = suffix;
            self.update_browsers();
        }
    }

    fn update_browsers(&mut self) {
        self.browsers.update(&self.own, &mut |event| self.inner.on_swarm_event(event));
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = <identify::Behaviour as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_outbound_connection(id, peer, addr, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.connections.on_swarm_event(&event);
        let was_complete = self.own.is_complete();
        self.own.on_swarm_event(event, |event| self.inner.on_swarm_event(event));
        match event {
            _ if !features::HAS_BROWSERS => {}
            FromSwarm::ConnectionClosed(closed) if closed.remaining_established == 0 => {
                self.browsers.forget(&closed.peer_id)
            }
            FromSwarm::NewListenAddr(_)
            | FromSwarm::ExpiredListenAddr(_)
            | FromSwarm::ExternalAddrConfirmed(_)
            | FromSwarm::ExternalAddrExpired(_) => self.update_browsers(),
            _ => {}
        }
        if was_complete && !self.own.is_complete() {
            logs::info!(
                "this node has many addresses: peers learn the {} best of them",
                self.own.iter().count()
            );
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, id: ConnectionId, event: THandlerOutEvent<Self>) {
        self.inner.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        match self.inner.poll(cx) {
            // Push new addresses over the preferred connection to the peer.
            Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler: NotifyHandler::Any, event }) => {
                let handler = self.connections.get(&peer_id).map_or(NotifyHandler::Any, NotifyHandler::One);
                Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler, event })
            }
            Poll::Ready(ToSwarm::GenerateEvent(event)) => {
                if let Event::Received { peer_id, connection_id, .. } = &event {
                    self.connections.on_identified(peer_id, *connection_id);
                }
                Poll::Ready(ToSwarm::GenerateEvent(event))
            }
            // Drop a candidate that is an address for browsers: NAT traversal works only with TCP and QUIC
            // addresses. Wake the task, since `inner` may have more events.
            Poll::Ready(ToSwarm::NewExternalAddrCandidate(addr)) if is_for_browsers(&addr) => {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            polled => polled,
        }
    }
}
