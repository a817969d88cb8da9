//! Rate limits for the exchanges that peers begin. Each exchange costs this node some milliseconds, and a
//! slot for a while.
//!
//! There are token buckets for each peer, for each network (the owner of a range of addresses), and for all
//! peers together.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::{
    flat::FlatMap,
    rate_limit::{self, Bucket, Rate},
};
use warren_model::{Timestamp, limits::ROOMS};
use warren_net::internal::{protocols::Caller, relay::limits::CONNECTIONS, scope::Prefix};

use crate::{
    limits::{self, HISTORY_PACE},
    window::Window,
};

/// The burst of exchanges that one peer may begin: one for each room that two nodes share. Each sorts up to
/// [`limits::HISTORY_ENTRIES`] IDs.
const HISTORY_BURST: u32 = ROOMS as u32;

/// The burst of exchanges that all peers together may begin. The peers' networks share it.
const HISTORY_BURST_ALL: u32 = 2 * HISTORY_BURST;

/// Interval at which [`HISTORY_BURST_ALL`] refills by one exchange.
const HISTORY_PACE_ALL: Duration = Duration::from_secs(2);

/// The burst of exchanges that a network may begin out of the reserve: a second pool of tokens, as large as
/// the usual one, for networks that get no token there.
const RESERVE_BURST: u32 = 12;

/// Interval at which [`RESERVE_BURST`] refills by one exchange. It is so long that the networks of all
/// connections together cannot drain the second pool.
const RESERVE_INTERVAL: Duration = HISTORY_PACE_ALL.saturating_mul(CONNECTIONS + 20);

/// Maximum number of peers whose next exchange is exempt from the limits of networks. See `OngoingSweep`.
const MAX_EXEMPT_SWEEPS: usize = 16;

/// The rate of exchanges that one peer may begin.
const PEER_RATE: Rate = Rate { burst: HISTORY_BURST, interval: HISTORY_PACE };

/// The rate of exchanges that the peers of one network may begin.
const NETWORK_RATE: Rate = Rate { burst: HISTORY_BURST_ALL, interval: limits::HISTORY_PACE_PER_OWNER };
/// The rate of exchanges that all peers together may begin.
const TOTAL_RATE: Rate = Rate { burst: HISTORY_BURST_ALL, interval: HISTORY_PACE_ALL };

/// A network's rate in the reserve pool. The usual pool refills five times as fast as one network's bucket,
/// so more than five networks that keep asking leave it empty. This rate is so slow that the reserve is left
/// to networks that have not asked for a long time.
const RESERVE_RATE: Rate = Rate { burst: RESERVE_BURST, interval: RESERVE_INTERVAL };

/// The state of all rate limits.
#[derive(Default)]
pub(super) struct SyncRates {
    peers: FlatMap<PeerId, Bucket>,
    usual: Pool,
    /// The pool for networks that get no token from `usual`.
    reserve: Pool,
    /// The peers that are in the middle of a sweep, the most recently served one last.
    sweeps: Vec<OngoingSweep>,
}

/// Tokens that refill at the rate [`TOTAL_RATE`], and that networks share.
#[derive(Default)]
struct Pool {
    networks: FlatMap<Prefix, Bucket>,
    all: Option<Bucket>,
}

/// A peer that was served a full window, and is expected to ask for the next one. Such a sweep counts only
/// once against the limits of networks. Otherwise a newcomer would get only one window per
/// [`limits::HISTORY_PACE_PER_OWNER`] while the node is flooded with requests.
struct OngoingSweep {
    peer: PeerId,
    /// The end of the window.
    until: Timestamp,
    /// Whether the peer has begun its next exchange.
    has_used_exemption: bool,
}

impl SyncRates {
    /// Returns whether a peer may begin an exchange, and takes the tokens for it.
    pub(super) fn admit(&mut self, caller: Caller, now: Instant) -> bool {
        if !PEER_RATE.admit_key(&mut self.peers, CONNECTIONS as usize, caller.peer, now) {
            return false;
        }
        let sweep = self.sweeps.iter_mut().find(|sweep| sweep.peer == caller.peer);
        if let Some(sweep) = sweep
            && !sweep.has_used_exemption
        {
            sweep.has_used_exemption = true;
            return true;
        }
        // Peers in this machine's own networks are exempt.
        let Some(network) = caller.origin.map(Prefix::of_owner) else { return true };
        self.usual.take(network, &NETWORK_RATE, now) || self.reserve.take(network, &RESERVE_RATE, now)
    }

    /// Records that a peer is served this window. A sweep may only move forwards, so its exemption ends with
    /// the history.
    pub(super) fn on_served(&mut self, peer: PeerId, window: &Window) {
        let previous =
            self.sweeps.iter().position(|sweep| sweep.peer == peer).map(|at| self.sweeps.remove(at));
        // A window is full if it ends before the history does, and has at least `HISTORY_PUSH_BYTES`.
        let is_full = window.until < Timestamp::END && window.bytes >= limits::HISTORY_PUSH_BYTES;
        let moves_forwards = previous.is_none_or(|previous| previous.until <= window.from);
        if is_full && moves_forwards {
            if self.sweeps.len() >= MAX_EXEMPT_SWEEPS {
                self.sweeps.remove(0);
            }
            self.sweeps.push(OngoingSweep { peer, until: window.until, has_used_exemption: false });
        }
    }
}

impl Pool {
    /// Takes a token for a network whose own rate is `rate`. Returns `false` if it gets none.
    fn take(&mut self, network: Prefix, rate: &Rate, now: Instant) -> bool {
        let network_bucket = self.networks.get(&network).copied();
        if !rate_limit::has_share((rate, network_bucket), (&TOTAL_RATE, self.all), now) {
            return false;
        }
        let Some(used) = rate.after_taking(network_bucket, now) else { return false };
        let Some(all) = TOTAL_RATE.after_taking(self.all, now) else { return false };
        self.all = Some(all);
        rate_limit::store(&mut self.networks, CONNECTIONS as usize, network, used);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(network: u8) -> Caller {
        Caller { peer: PeerId::random(), origin: Some([11, network, 0, 1].into()) }
    }

    #[test]
    fn a_newcomer_is_served_however_long_a_siege_lasts() {
        let (mut rates, began) = (SyncRates::default(), Instant::now());
        let hostile: Vec<Caller> = (0..16).map(caller).collect();
        let mut served = 0;
        for second in 0..3600 {
            let now = began + Duration::from_secs(second);
            served += hostile.iter().filter(|caller| rates.admit(**caller, now)).count();
            if second % 300 == 299 {
                let newcomer = caller(100 + (second / 300) as u8);
                assert!((0..RESERVE_BURST).all(|_| rates.admit(newcomer, now)), "at {second} s");
            }
        }
        assert!(served < 2400, "{served} exchanges of hostile peers");
    }

    #[test]
    fn in_a_siege_a_sweep_goes_on_but_does_not_repeat() {
        let (mut rates, now) = (SyncRates::default(), Instant::now());
        let window = |from, until, bytes| {
            let [from, until] = [from, until].map(Timestamp::from_ms);
            Window { from, until, bytes, ..Window::default() }
        };
        let (newcomer, idler, full) = (caller(0), caller(1), limits::HISTORY_PUSH_BYTES);
        assert!(rates.admit(newcomer, now) && rates.admit(idler, now));
        assert!((2..=255).chain(2..=255).any(|network| !rates.admit(caller(network), now)));
        rates.on_served(idler.peer, &window(0, 1, full - 1));
        assert!(!rates.admit(idler, now), "a small window is no reason");
        for from in 0..5 {
            rates.on_served(newcomer.peer, &window(from, from + 1, full));
            assert!(rates.admit(newcomer, now) && !rates.admit(newcomer, now), "{from}");
        }
        rates.on_served(newcomer.peer, &window(0, 9, full));
        assert!(!rates.admit(newcomer, now));
    }
}
