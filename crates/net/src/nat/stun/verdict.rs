//! Classifies the NAT's behaviour in the terms of RFC 4787, from the STUN client's results.
//!
//! [`Evidence`] collects the results of one check of one IP family, and derives a [`Verdict`]. Results of
//! different checks are never compared: a NAT whose mapping expired in between would seem to have several
//! mappings. Whatever a check cannot determine is taken from an earlier one, as long as the NAT is likely to
//! be the same.

use std::{
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use super::{ChangeRequest, Family, block::Block};
use crate::{nat::limits, scope};

/// A server's report of this node's external address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observation {
    /// The local address: the port of the socket, and the IP address of the route to the server.
    pub local: SocketAddr,
    pub server: SocketAddr,
    /// The source address of the request as the server saw it.
    pub mapped: SocketAddr,
    pub at: Instant,
    /// The number of the request, in the order of sending.
    pub number: u32,
}

/// The result of asking a server to respond from another of its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilterTest {
    pub local: SocketAddr,
    pub server: SocketAddr,
    pub change: ChangeRequest,
    pub is_answered: bool,
    pub at: Instant,
}

/// How a NAT maps ports (RFC 4787, section 4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mapping {
    /// The external address is the local one.
    NoNat,
    /// One external port for all destinations.
    EndpointIndependent,
    /// Another external port for each destination IP address.
    AddressDependent,
    /// Another external port for each destination IP address and port: "symmetric". Also assumed, as the
    /// worse case, if the servers cannot distinguish it from `AddressDependent`.
    AddressAndPortDependent,
    Unknown(UnknownReason),
}

/// Why the mapping is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownReason {
    NoResponse,
    OneServer,
    /// Two ports of one server IP address see the same external address. A second IP address is needed to
    /// decide.
    OneAddress,
    /// The only servers that respond are on this side of the NAT, such as a relay in the same home.
    InsideServer,
}

/// The sources from which a NAT admits packets to a mapped port (RFC 4787, section 5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filtering {
    /// All sources.
    EndpointIndependent,
    /// IP addresses that this node has sent to. Also assumed if the server has no second IP address, which is
    /// needed to distinguish this from `EndpointIndependent`.
    AddressDependent,
    /// IP addresses and ports that this node has sent to.
    AddressAndPortDependent,
    Unknown,
}

/// How a NAT with several mappings assigns their ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allocation {
    /// There is one port, or none is known.
    Single,
    /// Successive ports: `step` is the most common difference, `spread` the largest port less the smallest.
    Sequential { step: i32, spread: u16 },
    /// Ports that are too far apart to be sequential. `spread` is the largest port less the smallest.
    Random { spread: u16 },
    /// Random ports from a block. Only the module `survey` finds this.
    Block(Block),
}

/// The known behaviour of the NAT in one IP family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub family: Family,
    pub mapping: Mapping,
    pub filtering: Filtering,
    pub allocation: Allocation,
    /// Whether the external port equals the local one. `None` if there are no observations, or they disagree.
    pub preserves_port: Option<bool>,
    /// The distinct external addresses, in the order of the requests. There is only one, unless the mapping
    /// depends on the destination.
    pub external: Vec<SocketAddr>,
    /// The observations of the latest check, in the order of the requests.
    pub observations: Vec<Observation>,
    pub tests: Vec<FilterTest>,
    /// When the mapping was last determined. Earlier than the observations if it was taken from an earlier
    /// check.
    pub mapping_at: Option<Instant>,
    /// When the filtering was last determined.
    pub filtering_at: Option<Instant>,
}

impl Observation {
    /// Whether the request has stayed on this side of the NAT, so that the response says nothing about it.
    /// The server sees the local address, or a private one that the router uses for hairpinning.
    pub(super) fn is_inside(&self) -> bool {
        scope::is_local(self.mapped.ip())
            && (self.mapped.ip() == self.local.ip() || scope::is_public(self.server.ip()))
    }

    /// Ranks observations by how far the request has got: not through any NAT, into another private network,
    /// or to the Internet.
    fn distance(&self) -> u8 {
        if self.is_inside() {
            0
        } else if scope::is_public(self.mapped.ip()) {
            2
        } else {
            1
        }
    }
}

impl Mapping {
    /// Whether destinations see different external addresses.
    pub fn depends_on_destination(self) -> bool {
        matches!(self, Mapping::AddressDependent | Mapping::AddressAndPortDependent)
    }
}

impl Verdict {
    /// Whether it is certain that the NAT admits packets only from IP addresses that this node has sent to.
    /// `filtering` alone may be an assumption. The proof is that a response from another IP address and port
    /// (`ChangeRequest::BOTH`) was requested and did not arrive.
    pub fn is_address_dependent(&self) -> bool {
        let is_unanswered = |test: &FilterTest| test.change == ChangeRequest::BOTH && !test.is_answered;
        self.filtering == Filtering::AddressDependent && self.tests.iter().any(is_unanswered)
    }

    /// Returns until when ports can be predicted from the observed ones, or `None` without observations.
    pub fn fresh_until(&self) -> Option<Instant> {
        fresh_until(&self.observations)
    }

    pub fn is_fresh(&self, now: Instant) -> bool {
        self.fresh_until().is_some_and(|until| now < until)
    }

    /// Whether another verdict has the same conclusions, regardless of the evidence.
    pub fn agrees_with(&self, other: &Verdict) -> bool {
        let results = |verdict: &Verdict| {
            (verdict.mapping, verdict.filtering, verdict.allocation, verdict.preserves_port)
        };
        self.family == other.family && results(self) == results(other) && self.external == other.external
    }
}

/// The results of checks of one IP family.
#[derive(Clone, Debug)]
pub struct Evidence {
    family: Family,
    /// The observations of the latest check.
    observations: Vec<Observation>,
    tests: Vec<FilterTest>,
    /// The results of earlier checks.
    earlier: Option<EarlierResults>,
}

/// The conclusions of earlier checks, and the addresses that identify their NAT.
#[derive(Clone, Copy, Debug)]
struct EarlierResults {
    /// Another local address means another network.
    local: SocketAddr,
    /// Another external IP address means another NAT, or the same one at another place.
    external: IpAddr,
    /// The mapping behaviour, and when it was determined.
    mapping: Option<(Mapping, Instant)>,
    /// The filtering behaviour, and when it was determined.
    filtering: Option<(Filtering, Instant)>,
}

impl Evidence {
    pub fn new(family: Family) -> Self {
        Evidence { family, observations: Vec::new(), tests: Vec::new(), earlier: None }
    }

    /// Starts a new check. Only the conclusions of the previous check are kept.
    pub fn begin(&mut self, now: Instant) {
        if let Some(first) = self.observations.first() {
            let verdict = self.verdict(now);
            self.earlier = Some(EarlierResults {
                local: first.local,
                external: first.mapped.ip(),
                mapping: verdict.mapping_at.map(|at| (verdict.mapping, at)),
                filtering: verdict.filtering_at.map(|at| (verdict.filtering, at)),
            });
        }
        self.observations.clear();
        self.tests.clear();
    }

    /// Adds an observation, keeping them in the order of the requests. Only those of the farthest servers are
    /// kept: a nearer server sees another address, although the NAT may have only one mapping.
    pub fn observe(&mut self, observation: Observation) {
        if self.observations.len() < limits::STUN_TRANSACTIONS
            && Family::of(observation.server) == self.family
            && self.observations.iter().all(|other| other.distance() <= observation.distance())
        {
            self.observations.retain(|other| other.distance() == observation.distance());
            let at = self.observations.partition_point(|other| other.number <= observation.number);
            self.observations.insert(at, observation);
        }
    }

    /// Adds the result of a filtering test.
    pub fn test(&mut self, test: FilterTest) {
        if self.tests.len() < limits::STUN_TRANSACTIONS && Family::of(test.server) == self.family {
            self.tests.push(test);
        }
    }

    /// Returns [`Verdict::fresh_until`] without computing the whole verdict.
    pub fn fresh_until(&self) -> Option<Instant> {
        fresh_until(&self.observations)
    }

    /// Whether the observations show a different NAT than the previous check did.
    pub fn is_another_nat(&self) -> bool {
        self.earlier.is_some_and(|earlier| !self.is_same_nat(&earlier))
    }

    /// Derives the verdict from the current check, and fills its gaps from recent earlier ones.
    pub fn verdict(&self, now: Instant) -> Verdict {
        let mut external: Vec<SocketAddr> = Vec::new();
        for seen in &self.observations {
            if !external.contains(&seen.mapped) {
                external.push(seen.mapped);
            }
        }
        let earlier = self.earlier.filter(|earlier| self.is_same_nat(earlier));
        let is_recent = |at: Instant| now.saturating_duration_since(at) < limits::STUN_BEHAVIOUR;
        let observed_at = self.observations.iter().map(|seen| seen.at).max();
        let recent = earlier.and_then(|earlier| earlier.mapping).filter(|(_, at)| is_recent(*at));
        let (mapping, mapping_at) = match (mapping(&self.observations), recent) {
            // This is all that a server with one IP address can show, so it is remembered like a result.
            (found @ Mapping::Unknown(UnknownReason::OneAddress), None | Some((Mapping::Unknown(_), _))) => {
                (found, observed_at)
            }
            // That says too little to hide that no server responds now.
            (found @ Mapping::Unknown(UnknownReason::NoResponse), Some((Mapping::Unknown(_), _))) => {
                (found, None)
            }
            (Mapping::Unknown(_), Some((remembered, at))) => (remembered, Some(at)),
            (found @ Mapping::Unknown(_), None) => (found, None),
            (found, _) => (found, observed_at),
        };
        let tested_at = self.tests.iter().map(|test| test.at).max();
        let (filtering, filtering_at) = match filtering(&self.tests) {
            Filtering::Unknown => {
                let recent = earlier.and_then(|earlier| earlier.filtering).filter(|(_, at)| is_recent(*at));
                recent.map_or((Filtering::Unknown, None), |(filtering, at)| (filtering, Some(at)))
            }
            filtering => (filtering, tested_at),
        };
        Verdict {
            family: self.family,
            mapping,
            filtering,
            allocation: allocation(&self.observations),
            preserves_port: preserves_port(&self.observations),
            external,
            observations: self.observations.clone(),
            tests: self.tests.clone(),
            mapping_at,
            filtering_at,
        }
    }

    /// Whether the NAT is still that of `earlier`. True without observations: a NAT does not change because
    /// servers are down.
    fn is_same_nat(&self, earlier: &EarlierResults) -> bool {
        self.observations
            .first()
            .is_none_or(|seen| seen.local == earlier.local && seen.mapped.ip() == earlier.external)
    }
}

fn fresh_until(observations: &[Observation]) -> Option<Instant> {
    Some(observations.iter().map(|seen| seen.at).min()? + limits::STUN_FRESH)
}

/// Derives the mapping behaviour from the observations of one check.
///
/// Only observations of one local address are compared: a machine with two uplinks has two external addresses without
/// any NAT.
fn mapping(observations: &[Observation]) -> Mapping {
    let Some(first) = observations.first() else { return Mapping::Unknown(UnknownReason::NoResponse) };
    if first.is_inside() {
        return Mapping::Unknown(UnknownReason::InsideServer);
    }
    let comparable: Vec<&Observation> =
        observations.iter().filter(|seen| seen.local == first.local).collect();
    if comparable.iter().all(|seen| seen.mapped == seen.local) {
        return Mapping::NoNat;
    }
    // What the pairs of observations show.
    let mut has_two_server_ips = false;
    let mut has_two_ports_of_one_ip = false;
    let mut differs_anywhere = false;
    let mut differs_by_port = false;
    for (index, a) in comparable.iter().enumerate() {
        for b in &comparable[index + 1..] {
            let differs = a.mapped != b.mapped;
            differs_anywhere |= differs;
            if a.server.ip() == b.server.ip() {
                has_two_ports_of_one_ip = true;
                differs_by_port |= differs;
            } else {
                has_two_server_ips = true;
            }
        }
    }
    if differs_anywhere {
        // If two ports of one server address see the same external address, only the server's IP address
        // matters. Without such a pair, the worse case is assumed.
        let ignores_port = has_two_ports_of_one_ip && !differs_by_port;
        if ignores_port { Mapping::AddressDependent } else { Mapping::AddressAndPortDependent }
    } else if has_two_server_ips {
        Mapping::EndpointIndependent
    } else if has_two_ports_of_one_ip {
        Mapping::Unknown(UnknownReason::OneAddress)
    } else {
        Mapping::Unknown(UnknownReason::OneServer)
    }
}

/// Derives the filtering behaviour from the tests (RFC 5780, section 4.4).
fn filtering(tests: &[FilterTest]) -> Filtering {
    // `None` if that test was not made.
    let was_answered =
        |change| tests.iter().rev().find(|test| test.change == change).map(|test| test.is_answered);
    let from_other_ip = was_answered(ChangeRequest::BOTH);
    let from_other_port = was_answered(ChangeRequest::PORT);
    match (from_other_ip, from_other_port) {
        (Some(true), _) => Filtering::EndpointIndependent,
        (_, Some(true)) => Filtering::AddressDependent,
        (_, Some(false)) => Filtering::AddressAndPortDependent,
        (_, None) => Filtering::Unknown,
    }
}

/// Derives how the NAT assigns ports from the observations of one check.
fn allocation(observations: &[Observation]) -> Allocation {
    let outside = observations.iter().filter(|seen| !seen.is_inside());
    let mut ports: Vec<u16> = outside.map(|seen| seen.mapped.port()).collect();
    ports.dedup();
    let (Some(low), Some(high)) = (ports.iter().min(), ports.iter().max()) else { return Allocation::Single };
    let spread = high - low;
    if spread == 0 {
        return Allocation::Single;
    }
    if spread > limits::STUN_SPREAD {
        return Allocation::Random { spread };
    }
    let steps: Vec<i32> = ports.windows(2).map(|pair| i32::from(pair[1]) - i32::from(pair[0])).collect();
    let count = |step: &i32| steps.iter().filter(|other| *other == step).count();
    // Of two equally common steps, take the smaller: the larger one skips a port that the NAT has given to
    // another host in between.
    let step = steps.iter().max_by_key(|step| (count(step), -step.abs()));
    Allocation::Sequential { step: step.copied().unwrap_or(1), spread }
}

fn preserves_port(observations: &[Observation]) -> Option<bool> {
    let preserved = observations.iter().filter(|seen| seen.mapped.port() == seen.local.port()).count();
    match preserved {
        0 if observations.is_empty() => None,
        0 => Some(false),
        all if all == observations.len() => Some(true),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::tests::socket_addr as addr;

    const LOCAL: &str = "192.0.2.2:4001";

    /// The evidence of one check: servers, and the external address that each one saw.
    fn evidence(now: Instant, seen: &[(&str, &str)]) -> Evidence {
        let mut evidence = Evidence::new(Family::V4);
        for (number, (server, mapped)) in seen.iter().enumerate() {
            let (server, mapped) = (addr(server), addr(mapped));
            evidence.observe(Observation {
                local: addr(LOCAL),
                server,
                mapped,
                at: now,
                number: number as u32,
            });
        }
        evidence
    }

    fn verdict(seen: &[(&str, &str)]) -> Verdict {
        let now = Instant::now();
        evidence(now, seen).verdict(now)
    }

    #[test]
    fn the_mapping_follows_from_the_external_addresses() {
        use Mapping::*;
        let (x, y, z) = ("203.0.113.1:1000", "203.0.113.1:1001", "203.0.113.1:1002");
        let (a, a2, b, b2) = ("198.51.100.10:1", "198.51.100.10:2", "198.51.100.11:1", "198.51.100.11:2");
        let cases: &[(&[(&str, &str)], Mapping)] = &[
            (&[], Unknown(UnknownReason::NoResponse)),
            (&[(a, x)], Unknown(UnknownReason::OneServer)),
            (&[(a, LOCAL)], NoNat),
            (&[(a, x), (a2, x)], Unknown(UnknownReason::OneAddress)),
            (&[(a, x), (b, x)], EndpointIndependent),
            (&[(a, x), (b, x), (a2, x)], EndpointIndependent),
            (&[(a, x), (b, y)], AddressAndPortDependent),
            (&[(a, x), (b, y), (a2, x)], AddressDependent),
            (&[(a, x), (b, y), (a2, x), (b2, y)], AddressDependent),
            (&[(a, x), (a2, y)], AddressAndPortDependent),
            (&[(a, x), (b, y), (a2, z)], AddressAndPortDependent),
            // One server sees the local address and the other one an external address.
            (&[(a, LOCAL), (b, y)], AddressAndPortDependent),
        ];
        for (seen, expected) in cases {
            assert_eq!(verdict(seen).mapping, *expected, "{seen:?}");
        }
    }

    #[test]
    fn a_server_on_this_side_of_the_nat_says_nothing_about_it() {
        let home = "192.168.1.2:4001";
        let mapping_of = |seen: &[(&str, &str)]| {
            let at = Instant::now();
            let mut evidence = Evidence::new(Family::V4);
            for (number, (server, mapped)) in (0..).zip(seen) {
                let local = addr(home);
                evidence.observe(Observation {
                    local,
                    server: addr(server),
                    mapped: addr(mapped),
                    at,
                    number,
                });
            }
            evidence.verdict(at).mapping
        };
        let neighbour = ("192.168.1.10:1", home);
        let hairpinned = ("203.0.113.1:1", "192.168.1.1:9");
        let router = ("203.0.113.1:1", home);
        for seen in [&[neighbour][..], &[hairpinned], &[router], &[neighbour, hairpinned]] {
            assert_eq!(mapping_of(seen), Mapping::Unknown(UnknownReason::InsideServer), "{seen:?}");
        }
        let [a, b] = ["198.51.100.10:1", "198.51.100.11:1"].map(|server| (server, "203.0.113.1:4001"));
        assert_eq!(mapping_of(&[neighbour, a, hairpinned, b]), Mapping::EndpointIndependent);
    }

    #[test]
    fn one_port_for_two_ports_of_a_server_is_remembered() {
        let now = Instant::now();
        let mapped = "203.0.113.1:1000";
        let mut evidence = evidence(now, &[("198.51.100.10:1", mapped), ("198.51.100.10:2", mapped)]);
        let first = evidence.observations[0];
        evidence.begin(now);
        evidence.observe(first);
        assert_eq!(evidence.verdict(now).mapping, Mapping::Unknown(UnknownReason::OneAddress));
    }

    #[test]
    fn two_uplinks_are_not_a_symmetric_nat() {
        let now = Instant::now();
        let mut evidence = evidence(now, &[("198.51.100.10:1", "203.0.113.1:1000")]);
        let (local, server, mapped) =
            (addr("192.168.2.2:4001"), addr("198.51.100.11:1"), addr("203.0.113.2:1000"));
        evidence.observe(Observation { local, server, mapped, at: now, number: 1 });
        assert_eq!(evidence.verdict(now).mapping, Mapping::Unknown(UnknownReason::OneServer));
    }

    #[test]
    fn successive_ports_are_sequential() {
        let of = |ports: &[u16]| {
            let seen: Vec<_> = ports.iter().map(|port| format!("203.0.113.1:{port}")).collect();
            let servers: Vec<_> = (1..).map(|i| format!("198.51.100.{i}:1")).take(seen.len()).collect();
            let pairs: Vec<_> =
                servers.iter().zip(&seen).map(|(server, seen)| (server.as_str(), seen.as_str())).collect();
            verdict(&pairs).allocation
        };
        assert_eq!(of(&[]), Allocation::Single);
        assert_eq!(of(&[5000, 5000]), Allocation::Single);
        assert_eq!(of(&[5000, 5001, 5002]), Allocation::Sequential { step: 1, spread: 2 });
        assert_eq!(of(&[5000, 5002, 5004, 5010]), Allocation::Sequential { step: 2, spread: 10 });
        assert_eq!(of(&[5003, 5002]), Allocation::Sequential { step: -1, spread: 1 });
        assert_eq!(of(&[5000, 5016]), Allocation::Random { spread: 16 });
        assert_eq!(of(&[1024, 65535]), Allocation::Random { spread: 64511 });
    }

    #[test]
    fn a_nat_may_preserve_the_local_port() {
        let of = |a: &str, b: &str| verdict(&[("198.51.100.1:1", a), ("198.51.100.2:1", b)]).preserves_port;
        assert_eq!(of("203.0.113.1:4001", "203.0.113.1:4001"), Some(true));
        assert_eq!(of("203.0.113.1:1", "203.0.113.1:2"), Some(false));
        assert_eq!(of("203.0.113.1:4001", "203.0.113.1:2"), None);
        assert_eq!(verdict(&[]).preserves_port, None);
    }

    #[test]
    fn what_a_light_check_cannot_find_out_is_remembered_for_a_while() {
        let start = Instant::now();
        let two = [("198.51.100.10:1", "203.0.113.1:1000"), ("198.51.100.11:1", "203.0.113.1:1000")];
        let mut evidence = evidence(start, &two);
        let test = |change, is_answered| FilterTest {
            local: addr(LOCAL),
            server: addr(two[0].0),
            change,
            is_answered,
            at: start,
        };
        evidence.test(test(ChangeRequest::BOTH, false));
        evidence.test(test(ChangeRequest::PORT, true));
        assert_eq!(evidence.verdict(start).filtering, Filtering::AddressDependent);

        let again = |mapped: &str, at| Observation {
            local: addr(LOCAL),
            server: addr(two[0].0),
            mapped: addr(mapped),
            at,
            number: 9,
        };
        let later = start + limits::STUN_BEHAVIOUR / 2;
        evidence.begin(later);
        assert_eq!(evidence.verdict(later).mapping, Mapping::EndpointIndependent, "without a response");
        evidence.observe(again("203.0.113.1:2000", later));
        let verdict = evidence.verdict(later);
        assert_eq!(
            (verdict.mapping, verdict.filtering),
            (Mapping::EndpointIndependent, Filtering::AddressDependent)
        );
        assert_eq!(verdict.mapping_at, Some(later - limits::STUN_BEHAVIOUR / 2));
        assert_eq!(verdict.external, [addr("203.0.113.1:2000")]);

        let too_late = start + limits::STUN_BEHAVIOUR;
        let verdict = evidence.verdict(too_late);
        assert_eq!((verdict.mapping, verdict.filtering), (UNKNOWN, Filtering::Unknown));
        evidence.begin(later);
        evidence.observe(again("203.0.113.99:2000", later));
        assert_eq!(evidence.verdict(later).mapping, UNKNOWN, "another NAT");
    }

    const UNKNOWN: Mapping = Mapping::Unknown(UnknownReason::OneServer);

    #[test]
    fn ports_become_stale_before_mappings_expire() {
        let now = Instant::now();
        let verdict = evidence(now, &[("198.51.100.10:1", "203.0.113.1:1000")]).verdict(now);
        assert!(verdict.is_fresh(now + limits::STUN_FRESH - Duration::from_millis(1)));
        assert!(!verdict.is_fresh(now + limits::STUN_FRESH));
    }
}
