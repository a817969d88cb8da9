//! Extra dials of peers that were lost a moment ago, and may be back at their relays while a regular dial
//! still hangs.
//!
//! A dial fails only when all of its addresses have failed. A circuit is refused at once while the peer has
//! no reservation there. But an address that does not answer takes ten seconds to fail, and the next regular
//! dial waits for that. So the circuits are tried again meanwhile.

use std::time::{Duration, Instant};

use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::logs;
use warren_net::internal::{relay::limits::RELAY_BURST_PER_PEER, scope};

use super::{
    Connections, Network,
    dialer::{dial_opts, one_circuit_each},
};

/// Maximum number of lost peers that get extra dials. A further one evicts the oldest.
const COMEBACKS: usize = 3;

/// Maximum number of extra dials of one peer. Together they last as long as two dials that hang.
const COMEBACK_TRIES: u8 = 7;

/// Pause between two extra dials.
const COMEBACK_PAUSE: Duration = Duration::from_secs(3);

/// A dial that has lasted this long is considered to hang. A circuit takes about five round trips.
const DIAL_HANG_THRESHOLD: Duration = Duration::from_millis(1500);

// A relay's rate limit must leave room for regular dials.
const _: () = assert!(COMEBACKS * (COMEBACK_TRIES as usize) < RELAY_BURST_PER_PEER as usize);

/// The recently lost peers, the oldest first.
#[derive(Default)]
pub(super) struct Comebacks(Vec<Comeback>);

struct Comeback {
    peer: PeerId,
    due: Instant,
    /// The number of remaining attempts.
    tries_left: u8,
    /// The extra dials so far.
    dials: Vec<ConnectionId>,
}

impl Comebacks {
    pub(super) fn on_lost(&mut self, peer: PeerId, now: Instant) {
        self.0.retain(|comeback| comeback.peer != peer);
        if self.0.len() >= COMEBACKS {
            self.0.remove(0);
        }
        let due = now + COMEBACK_PAUSE;
        self.0.push(Comeback { peer, due, tries_left: COMEBACK_TRIES, dials: Vec::new() });
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.0.iter().map(|comeback| comeback.due).min()
    }

    /// Whether this is one of the extra dials, whose failure is no reason to wait longer for the next regular
    /// one.
    pub(super) fn has_dial(&self, id: ConnectionId) -> bool {
        self.0.iter().any(|comeback| comeback.dials.contains(&id))
    }
}

impl Connections {
    /// Dials the lost peers through their relays if that is due and their regular dial hangs.
    pub(super) fn poll_comebacks(&mut self, network: &mut dyn Network, now: Instant) {
        let Self { comebacks, book, table, dialing, .. } = self;
        comebacks.0.retain_mut(|comeback| {
            let peer = comeback.peer;
            if now < comeback.due {
                return true;
            }
            if comeback.tries_left == 0 || table.has(&peer) {
                return false;
            }
            comeback.due = now + COMEBACK_PAUSE;
            comeback.tries_left -= 1;
            let hangs =
                dialing.values().any(|dial| dial.peer == peer && now >= dial.since + DIAL_HANG_THRESHOLD);
            let mut addrs = book.dialable(peer);
            addrs.retain(|addr| scope::relay_of(addr).is_some_and(|relay| table.has(&relay)));
            one_circuit_each(&mut addrs, table);
            if hangs && !addrs.is_empty() {
                logs::debug!("a dial of {peer} hangs: trying its relays again");
                let opts = dial_opts(&addrs);
                comeback.dials.push(opts.connection_id());
                // An error is ignored: the regular dial will report why the peer cannot be reached.
                let _ = network.dial(opts);
            }
            true
        });
    }
}
