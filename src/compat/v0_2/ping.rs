//! `connections::ping::Behaviour` as release 0.2 has published it. The node itself no longer uses it.
//!
//! It wraps libp2p's ping, and pings a browser only when it connects. A page in a hidden tab does not answer,
//! and libp2p would then open a new stream every ten seconds.

use std::task::{Context, Poll};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    ping::{self, Event},
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
        THandlerOutEvent, ToSwarm,
    },
};

use crate::{
    base::features,
    net::{connections::limits, transport::handshakes::Handshakes},
};

/// libp2p's ping behaviour, with a separate interval for browsers.
pub struct Behaviour {
    inner: ping::Behaviour,
    /// The state of the transports, which knows whether a connection comes from a browser.
    handshakes: Handshakes,
}

impl Behaviour {
    pub fn new(config: ping::Config, handshakes: Handshakes) -> Self {
        Behaviour { inner: ping::Behaviour::new(config), handshakes }
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = THandler<ping::Behaviour>;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let inner = if features::HAS_BROWSERS && self.handshakes.is_browser(remote) {
            // A handler copies the configuration of the behaviour that creates it, so a temporary one is needed.
            &mut ping::Behaviour::new(ping::Config::new().with_interval(limits::BROWSER_PING_INTERVAL))
        } else {
            &mut self.inner
        };
        inner.handle_established_inbound_connection(id, peer, local, remote)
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
        self.inner.on_swarm_event(event);
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, id: ConnectionId, event: THandlerOutEvent<Self>) {
        self.inner.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        self.inner.poll(cx)
    }
}
