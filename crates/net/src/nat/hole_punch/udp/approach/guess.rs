//! Port guessing for an approach (a punch without a relay), where the two peers start seconds apart, in
//! either order.
//!
//! A *guess* is needed if one peer's NAT takes a random port for each destination. That peer opens many
//! sockets. From them it first sends openers, and in later rounds probes, which reach the other NAT. The
//! other peer probes in two rounds, with different ports each time. Whichever peer sends second hits the
//! mappings of the first.

use std::time::{Duration, Instant};

use futures::FutureExt;
use smol::future;
use warren_base::{logs, timeout::timeout};

use super::{APPROACH_END, APPROACH_GO, APPROACH_OWN_DIAL, APPROACH_TICK, Approach};
use crate::nat::hole_punch::{
    limits,
    udp::{
        EarlyStart, Error, PUNCH_PROBING, Part, Plan, Punched, UdpPunch, coordinator::GuessTurn,
        open_sockets, plan::plan, probe,
    },
};

/// Interval between the rounds of a guess. It is longer than the time by which the two peers' guesses may
/// start apart, and shorter than the lifetime of NAT mappings.
pub(super) const GUESS_ROUND: Duration = Duration::from_secs(12);

/// Timeout of a guess. Enough for two rounds of probes, and three rounds from the opened sockets.
const GUESS_PATIENCE: Duration = Duration::from_secs(30);

/// Time limit of a guess while another peer waits for one, since only one guess runs at a time. The second
/// round is over by then, and the other guess can still start. Peers repeat their requests for an approach at
/// the same intervals, so a guess that always misses would otherwise starve the others.
pub(super) const GUESS_TURN: Duration = Duration::from_secs(14);

const _: () = assert!(
    GUESS_ROUND.as_millis() + PUNCH_PROBING.as_millis() < GUESS_TURN.as_millis()
        && GUESS_TURN.as_millis() < (APPROACH_GO - APPROACH_OWN_DIAL) as u128 * APPROACH_TICK.as_millis()
);

const _: () = assert!(
    GUESS_PATIENCE.as_millis() <= (APPROACH_END - APPROACH_GO) as u128 * APPROACH_TICK.as_millis()
        && (APPROACH_GO as u128) * APPROACH_TICK.as_millis() < limits::PUNCH_BACKOFF.as_millis()
);

impl UdpPunch {
    /// Starts a guess, if there is a plan for the two NATs and the budgets allow it now. The guess is
    /// cancelled when the returned sender is dropped, or when its turn is over and another peer is waiting.
    pub(super) fn guess(
        &mut self,
        approach: &Approach,
        opener_ttl: u8,
        now: Instant,
    ) -> Option<async_channel::Sender<()>> {
        let peer = approach.peer;
        let token = approach.token;
        let own_nat = approach.own?;
        let peer_nat = approach.other?;
        // Each call plans with a new seed, and so with other ports.
        let new_plan = move || plan(own_nat, peer_nat, fastrand::u64(..));
        // A search, the plan for two NATs that both have random ports, is not tried without a relay.
        let Plan { kind, part } = new_plan().filter(|plan| !matches!(plan.part, Part::Search { .. }))?;
        // This fails if another punch is running, the peer is backed off, or the NAT has no mappings to
        // spare.
        let Some(datagrams) = self.try_begin_punch(peer, now) else {
            // If a guess for another peer has used up its turn, cancel it, so that this peer can start at a
            // later tick.
            if let Some(turn) = &self.guess_turn
                && turn.ends_at <= now
                && !self.backed_off.contains_key(&peer)
            {
                turn.cancel.close();
            }
            return None;
        };
        let mappings = match part {
            Part::Open { sockets, .. } => sockets.min(self.budget.allowance(self.nat, now).non_search),
            _ => 0,
        };
        let (stop, stopped) = async_channel::bounded::<()>(1);
        self.guess_turn = Some(GuessTurn { ends_at: now + GUESS_TURN, cancel: stopped.clone() });
        logs::debug!("punching a path to {peer}");
        self.protocol.spawn(async move {
            let guess = async {
                if let Part::Open { to, .. } = part {
                    let early = EarlyStart { opener_ttl, round_interval: GUESS_ROUND };
                    return open_sockets(mappings, to, token, Some(early), datagrams.uplinks()).await;
                }
                // Discard packets left over from an earlier guess, which may have the same token.
                while datagrams.recv().now_or_never().flatten().is_some() {}
                // Two rounds of probes, each followed by a wait for the peer's packets.
                for patience in [GUESS_ROUND, GUESS_PATIENCE] {
                    if let Some(Plan { part: Part::Probe { ip, ports }, .. }) = new_plan()
                        && let Some(path) = timeout(patience, probe(ip, &ports, token, &datagrams)).await
                    {
                        return path;
                    }
                }
                Err(Error::Missed)
            };
            let stopped = timeout(GUESS_PATIENCE, stopped.recv()).map(|_| Err(Error::Missed));
            let path = future::or(guess, stopped).await;
            Punched { peer, kind: Some(kind), path, mappings, searched: None, datagrams }
        });
        Some(stop)
    }
}
