//! Passes on what the transports know about browsers: which connections are theirs, and the hashes of the certificates.

use std::{sync::Arc, time::SystemTime};

use libp2p::Multiaddr;

use super::Node;
use crate::{
    base::{features, logs},
    net::transport::{Side, WebTransport, handshakes::Handshakes},
};

pub(super) struct Browsers {
    handshakes: Handshakes,
    webtransport: Option<Arc<WebTransport>>,
    /// Why WebTransport is not offered, as the log has it already.
    pub(super) obstacle: Option<&'static str>,
}

impl Browsers {
    pub(super) fn new(handshakes: &Handshakes, side: Option<&Side>) -> Self {
        let webtransport = side.and_then(|side| side.webtransport.clone());
        Browsers { handshakes: handshakes.clone(), webtransport, obstacle: None }
    }

    /// The address of a new inbound connection: that of a browser ends with `/ws` or `/webtransport`.
    pub(super) fn remote(&self, addr: &Multiaddr) -> Multiaddr {
        let browser = if features::HAS_BROWSERS { self.handshakes.take_browser(addr) } else { None };
        browser.unwrap_or_else(|| addr.clone())
    }
}

impl Node {
    /// For the server of `--web`, which hands the connections of member pages over.
    pub(crate) fn handshakes(&self) -> Handshakes {
        self.browsers.handshakes.clone()
    }

    /// Follows the wall clock whenever the node is awake anyway. The earlier address works for another period.
    pub(super) fn renew_webtransport(&mut self, now: SystemTime) {
        let Browsers { webtransport, obstacle, .. } = &mut self.browsers;
        let Some(server) = webtransport.as_ref().filter(|_| features::WEBTRANSPORT.is_built) else { return };
        let suffix = server.suffix(now);
        let why = suffix.as_ref().err().copied();
        if let (None, Some(why)) = (std::mem::replace(obstacle, why), why) {
            logs::info!("{why}");
        }
        self.swarm.behaviour_mut().upkeep.set_webtransport(suffix.ok());
    }
}
