//! Limits the NAT mappings that UDP hole punches create. Some carrier NATs give each customer only a small
//! block of external ports, and punches must not exhaust that block. This module does no I/O and takes the
//! time as an argument.
//!
//! A search needs far more mappings than other punches, and has its own allowance.

use std::{net::Ipv4Addr, time::Instant};

use super::Nat;
use crate::nat::{limits, stun::block::Block};

/// The recent punches, oldest first. The list stays short, because punches run one at a time and each uses up
/// mappings.
#[derive(Default)]
pub(super) struct PunchBudget(Vec<Spent>);

/// The mappings that one punch created, and when the NAT will have forgotten them.
struct Spent {
    mappings: usize,
    expiry: Instant,
    /// Set if the punch was a failed search.
    backoff: Option<SearchBackoff>,
}

/// The backoff after a failed search. It is by address, because a new peer ID costs nothing.
#[derive(Clone, Copy)]
struct SearchBackoff {
    /// The peer's IP address, as a relay confirmed it.
    ip: Ipv4Addr,
    until: Instant,
}

/// The limits for the next punch.
pub(super) struct Allowance {
    /// Maximum number of mappings for a search.
    pub(super) search: usize,
    /// Maximum number of mappings for any other punch.
    pub(super) non_search: usize,
    /// Addresses at which a search has failed recently.
    backed_off: Vec<Ipv4Addr>,
}

impl Allowance {
    /// Whether a punch towards this NAT may start. Only a search is ever refused.
    pub(super) fn admits(&self, peer: Nat) -> bool {
        match peer {
            Nat::Block { ip, .. } => self.search > 0 && !self.backed_off.contains(&ip),
            _ => true,
        }
    }
}

impl PunchBudget {
    /// Records the mappings of a finished punch. `failed_search_ip` is the peer's address if the punch was a
    /// failed search.
    pub(super) fn spend(
        &mut self,
        block: Block,
        mappings: usize,
        failed_search_ip: Option<Ipv4Addr>,
        now: Instant,
    ) {
        // A backoff outlasts the mappings, and keeps its entry in the list.
        self.0.retain(|spent| now < spent.backoff.map_or(spent.expiry, |backoff| backoff.until));
        let lifetime = if block.reuses_ports { limits::BLOCK_ENTRY_LIFE } else { limits::BLOCK_PORT_LIFE };
        let backoff =
            failed_search_ip.map(|ip| SearchBackoff { ip, until: now + limits::PUNCH_SEARCH_BACKOFF });
        self.0.push(Spent { mappings, expiry: now + lifetime, backoff });
    }

    /// Returns the limits for the next punch. It is unlimited unless `own`, this node's NAT, has a block.
    pub(super) fn allowance(&self, own: Option<Nat>, now: Instant) -> Allowance {
        let mut allowance = Allowance { search: usize::MAX, non_search: usize::MAX, backed_off: Vec::new() };
        let Some(Nat::Block { block, .. }) = own else { return allowance };
        let mut in_use = 0;
        for spent in &self.0 {
            if now < spent.expiry {
                in_use += spent.mappings;
            }
            if let Some(SearchBackoff { ip, until }) = spent.backoff
                && now < until
            {
                allowance.backed_off.push(ip);
            }
        }
        let available = block.spare().saturating_sub(in_use);
        // A failed search is not repeated for a long time, so it should not start with few probes. Allow none
        // while earlier punches hold more than half of the spare mappings.
        allowance.search = if available < in_use { 0 } else { available };
        // If each mapping may occupy a port of the block, other punches are limited too, and a search leaves
        // some mappings for them.
        if !block.reuses_ports {
            allowance.search = allowance.search.saturating_sub(limits::PUNCH_SEARCH_RESERVE);
            allowance.non_search = available;
        }
        allowance
    }

    /// If too few mappings are left for any punch, returns when the next ones expire.
    pub(super) fn exhausted_until(&self, own: Option<Nat>, now: Instant) -> Option<Instant> {
        let next = self.0.iter().map(|spent| spent.expiry).find(|expiry| now < *expiry)?;
        (self.allowance(own, now).non_search < limits::PUNCH_BLOCK_SOCKETS).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn home(host: u8, reuses_ports: bool) -> (Nat, Block) {
        let block = Block { offset: 0, first: 5000, size: 240, reuses_ports };
        (Nat::Block { ip: Ipv4Addr::new(192, 0, 2, host), block }, block)
    }

    #[test]
    fn small_punches_use_all_that_is_spare_and_expire_one_by_one() {
        let ((own, block), mut budget, start) = (home(1, false), PunchBudget::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for second in 0..7 {
            assert_eq!(budget.exhausted_until(Some(own), at(second)), None);
            budget.spend(block, limits::PUNCH_BLOCK_SOCKETS, None, at(second));
        }
        assert_eq!(budget.exhausted_until(Some(own), at(7)), Some(at(120)));
        assert_eq!(budget.allowance(Some(own), at(120)).non_search, 12);
    }

    #[test]
    fn a_missed_search_leaves_room_for_easy_peers_and_backs_its_address_off() {
        for reuses_ports in [false, true] {
            let [(own, block), (missed, _), (next, _)] = [1, 2, 3].map(|host| home(host, reuses_ports));
            let (mut budget, now) = (PunchBudget::default(), Instant::now());
            budget.spend(block, budget.allowance(Some(own), now).search, Some(missed.ip()), now);
            assert_eq!(budget.exhausted_until(Some(own), now), None);
            let admitted =
                [Duration::ZERO, limits::BLOCK_PORT_LIFE, limits::PUNCH_SEARCH_BACKOFF].map(|later| {
                    [missed, next].map(|peer| budget.allowance(Some(own), now + later).admits(peer))
                });
            assert_eq!(admitted, [[false, false], [false, true], [true, true]]);
        }
    }
}
