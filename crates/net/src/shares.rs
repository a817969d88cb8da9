//! Fair sharing of limited resources, such as slots, connections, streams or bytes, among remote networks.
//!
//! Peer IDs are free to create and IP addresses are not, so usage is counted per network instead of per peer:
//! per address range that probably has one owner ([`Prefix::of_owner`]), and within it per home
//! ([`Prefix::of_host`]). There are no fixed quotas, since thousands of honest homes may share one carrier's
//! network. A network's current usage matters only when little of the resource is left.

use std::net::IpAddr;

use warren_base::flat::FlatMap;

use crate::scope::Prefix;

/// The IP address to which a peer's usage is charged. `None` if the peer is exempt, for example in a local
/// network.
pub type Origin = Option<IpAddr>;

/// Returns whether a peer at `origin` may take one of `most` slots. `taken` yields the origin of each
/// occupied slot.
///
/// A slot is granted only while more slots are free than the peer's network holds, and more than twice as
/// many as its home holds. Each network thus gets at most half of what the others leave, and one home a
/// third.
pub(crate) fn has_slot(origin: Origin, most: usize, taken: impl Iterator<Item = Origin>) -> bool {
    let mut all = 0;
    let mut of_owner = 0;
    let mut of_host = 0;
    let prefixes = origin.map(|ip| (Prefix::of_owner(ip), Prefix::of_host(ip)));
    for other in taken {
        all += 1;
        if let (Some((owner, host)), Some(ip)) = (prefixes, other) {
            of_owner += usize::from(owner.contains(ip));
            of_host += usize::from(host.contains(ip));
        }
    }
    let free = most.saturating_sub(all);
    of_owner < free && 2 * of_host < free
}

/// Selects the holder to evict for `newcomer` (its origin and size) when nothing is free. `taken` yields the
/// holders with their origins and sizes, the oldest first.
///
/// The victim is the largest holder in the network that uses the most, and the youngest in a tie. Returns
/// `None` if no network uses more than the newcomer's network would; the newcomer is then refused.
pub(crate) fn displaced<K>(
    newcomer: (Origin, usize),
    mut taken: impl Iterator<Item = (K, Origin, usize)> + Clone,
) -> Option<K> {
    let mut shares = Shares::default();
    for (_, origin, size) in taken.clone() {
        shares.add(origin, size);
    }
    taken.nth(shares.displaced(newcomer)?).map(|(holder, _, _)| holder)
}

/// Returns the network that occurs most often in `taken`, or `None` if all origins are exempt.
pub fn greatest(taken: impl Iterator<Item = Origin>) -> Option<Prefix> {
    let mut shares = Shares::default();
    for origin in taken {
        shares.add(origin, 1);
    }
    shares.greatest().map(|(network, _)| *network)
}

/// The usage of each network. Holders are identified by index, so that this code is not generic and is
/// compiled only once.
#[derive(Default)]
struct Shares {
    networks: FlatMap<Prefix, Share>,
    /// Number of holders added, including exempt ones.
    holders: usize,
}

#[derive(Default)]
struct Share {
    /// The total size of the network's holders.
    sum: usize,
    /// The size and index of the holder that would be evicted. Among equal sizes, the greater index wins,
    /// which is the younger holder.
    largest: (usize, usize),
}

impl Shares {
    fn add(&mut self, origin: Origin, size: usize) {
        if let Some(ip) = origin {
            let share = self.networks.get_or_insert(Prefix::of_owner(ip), Share::default());
            share.sum = share.sum.saturating_add(size);
            share.largest = share.largest.max((size, self.holders));
        }
        self.holders += 1;
    }

    fn greatest(&self) -> Option<(&Prefix, &Share)> {
        self.networks.iter().max_by_key(|(_, share)| share.sum)
    }

    /// Returns the index of the holder to evict for a newcomer.
    fn displaced(&self, (origin, size): (Origin, usize)) -> Option<usize> {
        let (_, greatest) = self.greatest()?;
        let (_, victim) = greatest.largest;
        // An exempt newcomer always displaces.
        let Some(ip) = origin else { return Some(victim) };
        let newcomers_usage = self.networks.get(&Prefix::of_owner(ip)).map_or(0, |share| share.sum);
        (greatest.sum > newcomers_usage.saturating_add(size)).then_some(victim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::origin as ip;

    #[test]
    fn each_network_takes_at_most_half_of_what_others_left() {
        let mut taken = Vec::new();
        let mut take_all = |network: &str| {
            let before = taken.len();
            for host in (0..=255).cycle().take(10_000) {
                let origin = ip(&format!("{network}.{host}"));
                if has_slot(origin, 256, taken.iter().copied()) {
                    taken.push(origin);
                }
            }
            taken.len() - before
        };
        assert_eq!([take_all("198.51.100"), take_all("203.0.113"), take_all("192.0.2")], [128, 64, 32]);
        assert!(has_slot(None, 256, taken.into_iter()), "who is exempt needs only a free slot");
    }

    #[test]
    fn the_youngest_of_the_network_with_most_makes_way() {
        let taken = [("198.51.100.1", 1), ("203.0.113.1", 1), ("203.0.113.2", 1), ("198.51.100.9", 1)];
        let taken = taken.iter().enumerate().map(|(at, (from, size))| (at, ip(from), *size));
        assert_eq!(displaced((ip("192.0.2.1"), 1), taken.clone().take(3)), Some(2));
        assert_eq!(
            displaced((ip("192.0.2.1"), 1), taken.clone().skip(2)),
            None,
            "nobody has more than it would"
        );
        assert_eq!(displaced((ip("203.0.113.9"), 1), taken), None, "its own network has as much");
    }

    #[test]
    fn the_largest_holder_makes_way_and_exempt_ones_stay() {
        let taken = [
            (1, None, 900),
            (2, ip("203.0.113.1"), 300),
            (3, ip("203.0.113.7"), 90),
            (4, ip("192.0.2.1"), 200),
        ];
        assert_eq!(displaced((None, 0), taken.into_iter()), Some(2));
        assert_eq!(displaced((ip("192.0.2.3"), 100), taken.into_iter()), Some(2));
        assert_eq!(displaced((ip("192.0.2.3"), 200), taken.into_iter()), None);
        assert_eq!(displaced((None, 1), taken.into_iter().take(1)), None);
    }
}
