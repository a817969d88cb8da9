//! Rate-limits dials to *hearsay*: addresses that only other peers have reported.
//!
//! Anybody can announce peers at a third party's address, and every node that learns of them would dial it.
//! So dials to a network (an IPv4 /24 or IPv6 /48) are rate-limited until a peer there has answered or has
//! dialled this node. The limit does not apply to addresses that the user configured, that have worked
//! before, or that are in the networks of this machine.

use std::{net::IpAddr, sync::Arc, time::Instant};

use libp2p::Multiaddr;
use warren_base::{
    flat::FlatMap,
    mutex::Mutex,
    rate_limit::{self, Bucket, Rate},
};

use super::limits;
use crate::scope::{self, Networks, Prefix};

/// Rate of dials to one network that has never answered.
const DIALS: Rate = Rate { burst: limits::HEARSAY_BURST, interval: limits::HEARSAY_PACE };

/// Rate of hole punches to such a network, for members of this node's rooms and for contacts.
const PUNCHES: Rate = Rate { burst: limits::HEARSAY_PUNCH_BURST, interval: limits::HEARSAY_PUNCH_PACE };

/// Tracks which networks have answered, and how often the others were dialled. All subsystems that dial
/// reported addresses share it through clones.
#[derive(Clone, Debug, Default)]
pub struct Hearsay(Arc<Mutex<Dials>>);

impl Hearsay {
    pub fn set_networks(&self, networks: Networks) {
        self.0.lock().networks = networks;
    }

    /// Records a connection with a peer at `addr`, which lifts the limits for its network.
    pub fn on_connected(&self, addr: &Multiaddr, now: Instant) {
        if let Some(ip) = scope::ip_of(addr) {
            self.0.lock().record_answer(Prefix::of_owner(ip), now);
        }
    }

    /// Returns whether a hole punch to `ip` for a member or a contact is allowed, and counts it if so.
    pub fn take_punch(&self, ip: IpAddr, now: Instant) -> bool {
        let mut dials = self.0.lock();
        dials.is_unlimited(ip)
            || PUNCHES.admit_key(&mut dials.punched, limits::HEARSAY_NETWORKS, Prefix::of_owner(ip), now)
    }

    /// Removes the addresses that must not be dialled now, and counts one dial for each rate-limited network
    /// that remains. `addrs` are those of one peer, the best first. Addresses for which `is_known` is true
    /// are exempt.
    pub fn limit(&self, addrs: &mut Vec<Multiaddr>, is_known: impl Fn(&Multiaddr) -> bool, now: Instant) {
        let mut dials = self.0.lock();
        // For each network, how many more of its addresses may be kept.
        let mut remaining_by_network: FlatMap<Prefix, usize> = FlatMap::default();
        addrs.retain(|addr| {
            // An address with a host name has no `next_hop`, and never counts as hearsay.
            let Some(ip) = scope::next_hop(addr) else { return true };
            if is_known(addr) || dials.is_unlimited(ip) {
                return true;
            }
            let network = Prefix::of_owner(ip);
            if !remaining_by_network.contains_key(&network) {
                let allowance = if dials.admit_dial(network, now) { limits::HEARSAY_ADDRESSES } else { 0 };
                remaining_by_network.insert(network, allowance);
            }
            match remaining_by_network.get_mut(&network) {
                Some(remaining) if *remaining > 0 => {
                    *remaining -= 1;
                    true
                }
                _ => false,
            }
        });
    }
}

/// Applies the dial limits to single datagrams, each of which counts as a dial.
impl Hearsay {
    pub(crate) fn allows(&self, ip: IpAddr, now: Instant) -> bool {
        let dials = self.0.lock();
        dials.is_unlimited(ip)
            || DIALS.after_taking(dials.unanswered.get(&Prefix::of_owner(ip)).copied(), now).is_some()
    }

    pub(crate) fn on_sent(&self, ip: IpAddr, now: Instant) {
        let mut dials = self.0.lock();
        if !dials.is_unlimited(ip) {
            dials.admit_dial(Prefix::of_owner(ip), now);
        }
    }

    pub(crate) fn on_answer(&self, ip: IpAddr, now: Instant) {
        self.0.lock().record_answer(Prefix::of_owner(ip), now);
    }
}

#[derive(Debug, Default)]
struct Dials {
    networks: Networks,
    /// When a peer in each network was last connected. Only the latest [`limits::HEARSAY_NETWORKS`] are kept.
    answered: FlatMap<Prefix, Instant>,
    /// Rate limit state for dials to networks that have not answered, with the same size limit.
    unanswered: FlatMap<Prefix, Bucket>,
    /// Rate limit state for hole punches to these networks, with the same size limit.
    punched: FlatMap<Prefix, Bucket>,
}

impl Dials {
    fn record_answer(&mut self, network: Prefix, now: Instant) {
        self.unanswered.remove(&network);
        // `store` is made for token buckets, which are `Instant`s, and evicts the earliest one from a full
        // table. Here that is the network whose latest connection is the oldest.
        rate_limit::store(&mut self.answered, limits::HEARSAY_NETWORKS, network, now);
    }

    /// Whether dials at this address have no limit.
    fn is_unlimited(&self, ip: IpAddr) -> bool {
        self.networks.is_on_link(ip) || self.answered.contains_key(&Prefix::of_owner(ip))
    }

    fn admit_dial(&mut self, network: Prefix, now: Instant) -> bool {
        DIALS.admit_key(&mut self.unanswered, limits::HEARSAY_NETWORKS, network, now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::tests::addr;

    const MINUTE: Duration = Duration::from_secs(60);

    /// The addresses of made-up peer `n` at 203.0.113.0/24.
    fn made_up(n: usize) -> Vec<Multiaddr> {
        let port = 1000 + n;
        let quic = [1, 2, 3].map(|host| addr(&format!("/ip4/203.0.113.{host}/udp/{port}/quic-v1")));
        [&quic[..], &[addr(&format!("/ip4/203.0.113.7/tcp/{port}"))]].concat()
    }

    /// How many addresses are dialled if `peers` made-up peers are due each minute.
    fn dialled(hearsay: &Hearsay, peers: usize, minutes: u32, start: Instant) -> usize {
        let dial = |n: usize, minute: u32| {
            let mut addrs = made_up(n);
            hearsay.limit(&mut addrs, |_| false, start + minute * MINUTE);
            addrs.len()
        };
        (0..minutes).flat_map(|minute| (0..peers).map(move |n| (n, minute))).map(|(n, m)| dial(n, m)).sum()
    }

    #[test]
    fn a_network_that_never_answered_is_dialled_ten_times_an_hour() {
        let (hearsay, start) = (Hearsay::default(), Instant::now());
        let each = limits::HEARSAY_ADDRESSES;
        assert_eq!(dialled(&hearsay, 1, 1, start), each, "of one peer");
        let allowance = 10 * each;
        assert!((each..=allowance - each).contains(&dialled(&hearsay, 600, 60, start)));
        let later = start + 60 * MINUTE;
        assert!((each..=allowance).contains(&dialled(&hearsay, 600, 60, later)));
    }

    #[test]
    fn a_network_that_has_answered_has_no_limit() {
        let (hearsay, start) = (Hearsay::default(), Instant::now());
        dialled(&hearsay, 600, 1, start);
        assert_eq!(dialled(&hearsay, 100, 1, start), 0);
        hearsay.on_connected(&addr("/ip4/203.0.113.200/tcp/1"), start);
        assert_eq!(dialled(&hearsay, 100, 1, start), 400, "all four addresses of each");
    }

    #[test]
    fn known_and_local_addresses_have_no_limit_and_relays_have() {
        let (hearsay, now) = (Hearsay::default(), Instant::now());
        hearsay.set_networks(Networks::new([([192, 168, 1, 1].into(), 24)], &[]));
        let remaining = |addr: &Multiaddr, is_known: bool| {
            let dial = |_| {
                let mut addrs = vec![addr.clone()];
                hearsay.limit(&mut addrs, |_| is_known, now);
                addrs.len()
            };
            (0..100).map(dial).sum::<usize>()
        };
        assert_eq!(remaining(&addr("/ip4/198.51.100.1/tcp/1"), true), 100);
        assert_eq!(remaining(&addr("/ip4/192.168.1.7/tcp/1"), false), 100);
        assert_eq!(remaining(&addr("/dns4/example.org/tcp/1"), false), 100);
        let relay = "/ip4/198.51.100.1/tcp/1/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
        assert!(remaining(&addr(&format!("{relay}/p2p-circuit")), false) <= 10);
    }

    #[test]
    fn many_networks_leave_a_bounded_table() {
        let (hearsay, now) = (Hearsay::default(), Instant::now());
        for n in 0..3 * limits::HEARSAY_NETWORKS {
            let there = addr(&format!("/ip4/45.{}.{}.1/tcp/1", n / 256, n % 256));
            hearsay.limit(&mut vec![there.clone()], |_| false, now);
            if n % 2 == 0 {
                hearsay.on_connected(&there, now + Duration::from_secs(n as u64));
            }
        }
        let dials = hearsay.0.lock();
        assert!(dials.answered.len() <= limits::HEARSAY_NETWORKS);
        assert!(dials.unanswered.len() <= limits::HEARSAY_NETWORKS);
    }
}
