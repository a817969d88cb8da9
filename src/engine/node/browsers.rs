//! Passes on what the transports know about browsers: which connections are theirs, and the hashes of the certificates. A
//! browser has neither mDNS nor a DHT, so the node also keeps its port, and announces those hashes to its rooms.

use std::{sync::Arc, time::SystemTime};

use libp2p::{Multiaddr, identity::Keypair, multiaddr::Protocol};

use super::{behaviour::Behaviour, limits::USUAL_PORTS};
use crate::{
    base::{features, logs},
    engine::{limits::PRESENCE_ADDRESSES, settings::Config},
    net::{
        scope,
        transport::{Side, WebTransport, handshakes::Handshakes},
    },
};

pub(super) struct Browsers {
    handshakes: Handshakes,
    webtransport: Option<Arc<WebTransport>>,
    /// Why WebTransport is not offered, as the log has it already.
    obstacle: Option<&'static str>,
    /// The port that the node tries first where any port will do.
    usual_port: Option<u16>,
}

impl Browsers {
    pub(super) fn new(handshakes: &Handshakes, side: Option<&Side>, config: &Config, key: &Keypair) -> Self {
        let webtransport = side.and_then(|side| side.webtransport.clone());
        let is_free = features::HAS_BROWSERS && !config.is_listen_named && config.kept.is_some();
        let usual_port = if is_free { usual_port(key) } else { None };
        Browsers { handshakes: handshakes.clone(), webtransport, obstacle: None, usual_port }
    }

    /// The address with the node's usual port in place of port 0.
    pub(super) fn at_usual_port(&self, addr: &Multiaddr) -> Option<Multiaddr> {
        let port = self.usual_port.filter(|_| features::HAS_BROWSERS)?;
        addr.replace(1, |part| match part {
            Protocol::Tcp(0) => Some(Protocol::Tcp(port)),
            Protocol::Udp(0) => Some(Protocol::Udp(port)),
            _ => None,
        })
    }

    /// The address of a new inbound connection: that of a browser ends with `/ws` or `/webtransport`.
    pub(super) fn remote(&self, addr: &Multiaddr) -> Multiaddr {
        let browser = if features::HAS_BROWSERS { self.handshakes.take_browser(addr) } else { None };
        browser.unwrap_or_else(|| addr.clone())
    }

    pub(super) fn handshakes(&self) -> Handshakes {
        self.handshakes.clone()
    }

    pub(super) fn obstacle(&self) -> Option<&'static str> {
        self.obstacle
    }

    /// Completes the addresses for an announcement. The last one may be `/webtransport/certhash/H/certhash/H`, which a page appends to
    /// those of QUIC. Nodes skip it, as any address that they cannot dial.
    pub(super) fn announced(&self, mut addrs: Vec<Multiaddr>) -> Vec<Multiaddr> {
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

    /// Follows the wall clock whenever the node is awake anyway. The earlier address works for another period.
    pub(super) fn renew_webtransport(&mut self, behaviour: &mut Behaviour, now: SystemTime) {
        let Browsers { webtransport, obstacle, .. } = self;
        let Some(server) = webtransport.as_ref().filter(|_| features::WEBTRANSPORT.is_built) else { return };
        let suffix = server.suffix(now);
        let why = suffix.as_ref().err().copied();
        if let (None, Some(why)) = (std::mem::replace(obstacle, why), why) {
            logs::info!("{why}");
        }
        behaviour.upkeep.set_webtransport(suffix.ok());
    }
}

/// The port follows from the secret key, so it needs no file, moves with a backup, and does not reveal the peer ID.
fn usual_port(key: &Keypair) -> Option<u16> {
    let [high, low, ..] = key.derive_secret(b"warren port")?;
    Some(USUAL_PORTS.start + u16::from_be_bytes([high, low]) % (USUAL_PORTS.end - USUAL_PORTS.start))
}
