//! Keeps the node reachable for browsers, which connect by WebSocket or WebTransport.
//!
//! A browser has neither mDNS nor a DHT. The node therefore listens on the same port at each start, and
//! announces the hashes of its WebTransport certificates to its rooms. This module also recognises the
//! connections of browsers.

use std::{ops::Range, sync::Arc, time::SystemTime};

use libp2p::{Multiaddr, identity::Keypair, multiaddr::Protocol};
use warren_model::{features, limits::PRESENCE_ADDRESSES};
use warren_net::internal::{
    scope,
    transport::{Side, WebTransport, handshakes::Handshakes},
};

use super::behaviour::Behaviour;
use crate::{logs, settings::Config};

/// The range from which a node without a configured port picks the same port at each start. It lies above
/// Linux's ephemeral ports, so no outgoing connection occupies the port.
const USUAL_PORTS: Range<u16> = 61_000..65_535;

/// The node's WebTransport server, and the port that browsers dial.
pub(super) struct Browsers {
    /// Knows which inbound connections come from browsers.
    handshakes: Handshakes,
    webtransport: Option<Arc<WebTransport>>,
    /// Why WebTransport is not offered. The reason has been logged.
    webtransport_obstacle: Option<&'static str>,
    /// The port that the node tries first if the configuration allows any port.
    usual_port: Option<u16>,
}

impl Browsers {
    pub(super) fn new(handshakes: &Handshakes, side: Option<&Side>, config: &Config, key: &Keypair) -> Self {
        let webtransport = side.and_then(|side| side.webtransport.clone());
        // There is no usual port if the user has set the listen addresses, or if the identity is temporary
        // (`kept` is `None`).
        let may_pick_port = features::HAS_BROWSERS && !config.is_listen_named && config.kept.is_some();
        let usual_port = if may_pick_port { usual_port(key) } else { None };
        Browsers { handshakes: handshakes.clone(), webtransport, webtransport_obstacle: None, usual_port }
    }

    /// Returns the address with the node's usual port in place of port 0, if there is a usual port.
    pub(super) fn at_usual_port(&self, addr: &Multiaddr) -> Option<Multiaddr> {
        if !features::HAS_BROWSERS {
            return None;
        }
        let port = self.usual_port?;
        addr.replace(1, |part| match part {
            Protocol::Tcp(0) => Some(Protocol::Tcp(port)),
            Protocol::Udp(0) => Some(Protocol::Udp(port)),
            _ => None,
        })
    }

    /// Returns the full remote address of a new inbound connection. That of a browser ends with `/ws` or
    /// `/webtransport`.
    pub(super) fn full_remote_address(&self, addr: &Multiaddr) -> Multiaddr {
        let browser = if features::HAS_BROWSERS { self.handshakes.take_browser(addr) } else { None };
        browser.unwrap_or_else(|| addr.clone())
    }

    pub(super) fn handshakes(&self) -> Handshakes {
        self.handshakes.clone()
    }

    /// Returns why WebTransport is not offered, if it is not.
    pub(super) fn webtransport_obstacle(&self) -> Option<&'static str> {
        self.webtransport_obstacle
    }

    /// Adds the entry `/webtransport/certhash/H/certhash/H` to the list of addresses that this node announces
    /// to its rooms, if WebTransport is offered. Each `H` is the hash of a certificate.
    ///
    /// A browser's page appends that entry to this node's QUIC addresses. Other nodes skip the entry, like
    /// any address that they cannot dial.
    pub(super) fn with_webtransport_entry(&self, mut addrs: Vec<Multiaddr>) -> Vec<Multiaddr> {
        if features::WEBTRANSPORT.is_built
            && addrs.iter().any(|addr| scope::is_quic(addr) && !scope::is_circuit(addr))
            && let Some(server) = &self.webtransport
            && let Ok(suffix) = server.suffix(SystemTime::now())
        {
            addrs.truncate(PRESENCE_ADDRESSES - 1);
            addrs.push(suffix);
        }
        addrs
    }

    /// Updates the WebTransport address, whose certificates change with the wall clock.
    ///
    /// This needs no timer, because the previous address stays valid for another period of the certificates.
    pub(super) fn renew_webtransport(&mut self, behaviour: &mut Behaviour, now: SystemTime) {
        if !features::WEBTRANSPORT.is_built {
            return;
        }
        let Some(server) = &self.webtransport else { return };
        let suffix = server.suffix(now);
        let why = suffix.as_ref().err().copied();
        if self.webtransport_obstacle.is_none()
            && let Some(why) = why
        {
            logs::info!("{why}");
        }
        self.webtransport_obstacle = why;
        behaviour.upkeep.set_webtransport(suffix.ok());
    }
}

/// Derives the usual port from the secret key. The port therefore needs no file, moves with a backup, and
/// does not reveal the peer ID.
fn usual_port(key: &Keypair) -> Option<u16> {
    let [high, low, ..] = key.derive_secret(b"warren port")?;
    Some(USUAL_PORTS.start + u16::from_be_bytes([high, low]) % (USUAL_PORTS.end - USUAL_PORTS.start))
}
