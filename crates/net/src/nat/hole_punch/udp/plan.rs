//! Derives the plan of a UDP punch from the two NATs: which peer sends which packets where. Both peers
//! compute matching plans from the same inputs. The parent module executes them.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use crate::{
    nat::{
        hole_punch::limits,
        limits::{PUNCH_BLOCK_SOCKETS, PUNCH_LEAST_PORT},
        stun::{
            block::Block,
            verdict::{Allocation, Mapping, UnknownReason, Verdict},
        },
    },
    scope,
};

/// The properties of a NAT that a plan depends on. IPv4 only: IPv6 has firewalls, which do not change ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nat {
    /// One external address for all destinations, or no NAT at all.
    EndpointIndependent { addr: SocketAddrV4 },
    /// Nothing shows whether other destinations see `addr` too. Its IP address is a private one if only a
    /// relay in the same home has seen it.
    Unknown { addr: SocketAddrV4 },
    /// A new port for each destination, in sequence. `last` is the latest mapping, and `step` the usual
    /// difference.
    Sequential { last: SocketAddrV4, step: i16 },
    /// A new, random port for each destination.
    Random { ip: Ipv4Addr },
    /// A new, random port for each destination, from a small block of ports.
    Block { ip: Ipv4Addr, block: Block },
}

/// This node's part of a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub kind: PlanKind,
    pub part: Part,
}

/// The method of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanKind {
    /// The next ports of one NAT are predicted.
    Prediction,
    /// One NAT's ports are random, and guessed by the birthday paradox.
    Birthday,
    /// The next ports of both NATs are predicted: a sequential sweep.
    Sweep,
    /// The ports of both NATs are random, and guessed within their blocks.
    Search,
}

/// The packets that one peer sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Send from the listening socket to these ports, in this order.
    Probe { ip: Ipv4Addr, ports: Vec<u16> },
    /// Send from this number of new sockets to this address.
    Open { sockets: usize, to: SocketAddr },
    /// Do both: probe these ports of the IP address of `to`, and send to `to` from new sockets.
    ProbeAndOpen { ports: Vec<u16>, to: SocketAddrV4 },
    /// Send from one new socket to these ports, in this order.
    Sweep { ip: Ipv4Addr, ports: Vec<u16> },
    /// Send to these ports from one new socket after the other. `is_dialer` is true for the one peer that
    /// dials once a path is open.
    Search { ip: Ipv4Addr, ports: Vec<u16>, is_dialer: bool },
}

impl Nat {
    /// Whether two nodes can punch their NATs with no relayed connection between them. For that, one NAT has
    /// to use the same port for all destinations. Returns `None` if the answer depends on an unknown NAT.
    pub fn can_punch(own: Option<Nat>, other: Option<Nat>) -> Option<bool> {
        match (own, other) {
            (Some(Nat::EndpointIndependent { .. }), _) | (_, Some(Nat::EndpointIndependent { .. })) => {
                Some(true)
            }
            (Some(_), Some(_)) => Some(false),
            _ => None,
        }
    }

    /// Converts STUN's verdict, its classification of the IPv4 NAT. Returns `None` without an external
    /// address.
    pub fn of(verdict: &Verdict) -> Option<Self> {
        let v4 = |addr: SocketAddr| match addr {
            SocketAddr::V4(addr) => Some(addr),
            SocketAddr::V6(_) => None,
        };
        let external: Vec<SocketAddrV4> = verdict.external.iter().copied().filter_map(v4).collect();
        let first = *external.first()?;
        match (verdict.mapping, verdict.allocation) {
            (Mapping::Unknown(UnknownReason::InsideServer), _) => {
                // Most routers keep the local port, whatever they do when they hairpin.
                let port = verdict.observations.first()?.local.port();
                Some(Nat::Unknown { addr: SocketAddrV4::new(*first.ip(), port) })
            }
            (Mapping::Unknown(_), Allocation::Single) if external.len() == 1 => {
                Some(Nat::Unknown { addr: first })
            }
            (Mapping::NoNat | Mapping::EndpointIndependent, _) if external.len() == 1 => {
                Some(Nat::EndpointIndependent { addr: first })
            }
            (_, Allocation::Sequential { step, .. }) => {
                let last = v4(verdict.observations.last()?.mapped)?;
                Some(Nat::Sequential { last, step: i16::try_from(step).ok()? })
            }
            (_, Allocation::Block(block)) => Some(Nat::Block { ip: *first.ip(), block }),
            (_, Allocation::Single | Allocation::Random { .. }) => {
                Some(Nat::Random { ip: *external.last()?.ip() })
            }
        }
    }

    /// The external IP address.
    pub fn ip(self) -> Ipv4Addr {
        match self {
            Nat::EndpointIndependent { addr }
            | Nat::Unknown { addr }
            | Nat::Sequential { last: addr, .. } => *addr.ip(),
            Nat::Random { ip } | Nat::Block { ip, .. } => ip,
        }
    }

    /// Whether two peers are behind the same NAT: they have one external IP address, or their relay sees both
    /// at private addresses and no NAT between them.
    pub(super) fn is_shared_with(self, other: Nat) -> bool {
        let is_inside = |nat| matches!(nat, Nat::Unknown { addr } if scope::is_local((*addr.ip()).into()));
        self.ip() == other.ip() || (is_inside(self) && is_inside(other))
    }

    /// Returns the same NAT with another external IP address.
    pub(super) fn with_ip(mut self, external: Ipv4Addr) -> Self {
        match &mut self {
            Nat::EndpointIndependent { addr }
            | Nat::Unknown { addr }
            | Nat::Sequential { last: addr, .. } => {
                addr.set_ip(external);
            }
            Nat::Random { ip } | Nat::Block { ip, .. } => *ip = external,
        }
        self
    }

    /// Replaces an unknown NAT by the only kind with which a punch to `other` is of use. If `other` keeps one
    /// port, DCUtR has failed because this NAT does not. Otherwise a punch can succeed only if this one does.
    fn assumed_against(self, other: Nat) -> Self {
        match (self, other) {
            (Nat::Unknown { addr }, Nat::EndpointIndependent { .. }) => Nat::Random { ip: *addr.ip() },
            (Nat::Unknown { addr }, _) => Nat::EndpointIndependent { addr },
            (known, _) => known,
        }
    }
}

/// Returns the plan for this node, or `None` if no plan helps. `seed` selects the ports to guess.
///
/// Two endpoint-independent NATs need no plan. Random ports can only be punched from a NAT whose port does
/// not change, or from one block to another.
pub fn plan(own: Nat, other: Nat, seed: u64) -> Option<Plan> {
    if own.is_shared_with(other) {
        // A punch does not help there: the NAT has to support hairpinning.
        return None;
    }
    if let (Nat::Unknown { .. }, Nat::Unknown { addr: to }) = (own, other) {
        // Either NAT may be the one with a port for each destination, so each peer takes both parts.
        return Some(Plan {
            kind: PlanKind::Birthday,
            part: Part::ProbeAndOpen { ports: guesses(seed), to },
        });
    }
    plan_for_known(own.assumed_against(other), other.assumed_against(own), seed)
}

/// Returns the plan for two different NATs, neither of which is unknown.
fn plan_for_known(own: Nat, other: Nat, seed: u64) -> Option<Plan> {
    let part = match (own, other) {
        (Nat::EndpointIndependent { .. }, Nat::Random { ip }) => Part::Probe { ip, ports: guesses(seed) },
        (Nat::EndpointIndependent { .. }, Nat::Sequential { last, step }) => {
            Part::Probe { ip: *last.ip(), ports: predictions(last.port(), step) }
        }
        (Nat::Random { .. }, Nat::EndpointIndependent { addr }) => {
            Part::Open { sockets: limits::PUNCH_SOCKETS, to: addr.into() }
        }
        (Nat::Sequential { .. }, Nat::EndpointIndependent { addr }) => {
            Part::Open { sockets: limits::PUNCH_PREDICTED_SOCKETS, to: addr.into() }
        }
        (Nat::Sequential { last: own_last, .. }, Nat::Sequential { last, step }) => {
            let ip = *last.ip();
            // The two peers need different parts, so the one with the lower address probes.
            let is_probe = own_last < last;
            let ports = sweep(last.port(), step, is_probe);
            if is_probe { Part::Probe { ip, ports } } else { Part::Sweep { ip, ports } }
        }
        _ => return plan_with_block(own, other),
    };
    let kind = match (own, other) {
        (Nat::Sequential { .. }, Nat::Sequential { .. }) => PlanKind::Sweep,
        (Nat::Random { .. }, _) | (_, Nat::Random { .. }) => PlanKind::Birthday,
        _ => PlanKind::Prediction,
    };
    Some(Plan { kind, part })
}

/// Returns the plan if a NAT has a block. Its ports are random, so the order of the probes does not matter.
fn plan_with_block(own: Nat, other: Nat) -> Option<Plan> {
    let (kind, part) = match (own, other) {
        (Nat::EndpointIndependent { .. }, Nat::Block { ip, block }) => {
            let mut ports = block.ports();
            ports.truncate(limits::PUNCH_PROBES);
            (PlanKind::Birthday, Part::Probe { ip, ports })
        }
        (Nat::Block { block, .. }, Nat::EndpointIndependent { addr }) => {
            let sockets = PUNCH_BLOCK_SOCKETS * usize::from(block.size).div_ceil(limits::PUNCH_PROBES);
            (PlanKind::Birthday, Part::Open { sockets, to: addr.into() })
        }
        (Nat::Block { .. }, Nat::Block { ip, block }) => {
            (PlanKind::Search, Part::Search { ip, ports: block.ports(), is_dialer: own.ip() < ip })
        }
        _ => return None,
    };
    Some(Plan { kind, part })
}

/// Returns distinct random ports from the range that NATs assign.
fn guesses(seed: u64) -> Vec<u16> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut ports: Vec<u16> = (PUNCH_LEAST_PORT..=u16::MAX).collect();
    let (guesses, _) = partial_shuffle(&mut random, &mut ports, limits::PUNCH_PROBES);
    guesses.to_vec()
}

/// Moves a random selection of `count` items to the front.
fn partial_shuffle<'a, T>(
    random: &mut fastrand::Rng,
    items: &'a mut [T],
    count: usize,
) -> (&'a mut [T], &'a mut [T]) {
    let count = count.min(items.len());
    for i in 0..count {
        let j = random.usize(i..items.len());
        items.swap(i, j);
    }
    items.split_at_mut(count)
}

/// Returns the ports to probe at a sequential NAT: the next ports twice, since the peer's sockets may open
/// late; then the preceding ports, in case the NAT counts from another port; then the next ports once more.
fn predictions(last: u16, step: i16) -> Vec<u16> {
    let step = i32::from(if step == 0 { 1 } else { step });
    let count = limits::PUNCH_PREDICTIONS as i32;
    let port_at =
        |n: i32| u16::try_from(i32::from(last) + n * step).ok().filter(|port| *port >= PUNCH_LEAST_PORT);
    let following: Vec<u16> = (1..=count).filter_map(port_at).collect();
    let preceding = (1..=count / 2).filter_map(|n| port_at(-n));
    let following = following.iter().copied();
    following.clone().chain(following.clone()).chain(preceding).chain(following).collect()
}

/// Returns the ports to send to if both NATs are sequential. `last` is the latest observed port of the peer's
/// NAT, and `is_probe` is true for the peer that has [`Part::Probe`].
///
/// Each packet goes to a new destination, and so takes the next port of the sender's NAT. A path opens if two
/// packets, one from each peer, use the same pair of ports. Let the two NATs be at the ports `a` and `b`, and
/// let other hosts have taken `d` and `e` further ports since those were observed:
///
/// ```text
///   packet k of the probing peer:  from port a+d+k  to port b+k+x     (x is the offset, a guess)
///   packet m of the other peer:    from port b+e+m  to port a+m
///   they match if m = d+k and k+x = e+m, that is, if x = d+e
/// ```
/// So the probing peer tries one offset for a while and then the next one, and the other peer sweeps without
/// gaps. In a round, no port occurs twice, since that would take no new port. A second round makes up for
/// lost packets.
///
/// Only the sign of `step` counts: the difference of two ports that STUN servers saw includes the ports that
/// other hosts took in between.
fn sweep(last: u16, step: i16, is_probe: bool) -> Vec<u16> {
    let step = if step < 0 { -1 } else { 1 };
    // This is `x` above. For the probing peer it starts at `-PUNCH_SWEEP_BACK`, since `last` may not be the
    // port that was allocated last, and grows by one every `PUNCH_SWEEP_PER_OFFSET` packets.
    let offset = |k: i32| {
        if is_probe { k / limits::PUNCH_SWEEP_PER_OFFSET as i32 - limits::PUNCH_SWEEP_BACK as i32 } else { 0 }
    };
    let port_at = |k: i32| u16::try_from(i32::from(last) + (k + offset(k)) * step).ok();
    let round = (1..=limits::PUNCH_SWEEP as i32).filter_map(port_at);
    let round: Vec<u16> = round.filter(|port| *port >= PUNCH_LEAST_PORT).collect();
    [&round[..], &round[..]].concat()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::tests::effort;

    fn addr(last: u8, port: u16) -> SocketAddrV4 {
        SocketAddrV4::new(Ipv4Addr::new(203, 0, 113, last), port)
    }

    /// The probability that at least one of `probes` distinct ports is one of `sockets`, out of all ports that a NAT
    /// assigns.
    fn birthday(sockets: usize, probes: usize) -> f64 {
        let all = f64::from(u16::MAX) - f64::from(PUNCH_LEAST_PORT) + 1.0;
        let miss = |n: usize| (all - sockets as f64 - n as f64) / (all - n as f64);
        1.0 - (0..probes).map(miss).product::<f64>()
    }

    /// The figures of the design: 256 sockets against 174, 256 and 1,024 probes.
    #[test]
    fn the_birthday_paradox() {
        let chances = [174, 256, limits::PUNCH_PROBES]
            .map(|probes| (birthday(limits::PUNCH_SOCKETS, probes) * 1000.0).round() / 1000.0);
        assert_eq!(chances, [0.5, 0.639, 0.983]);
    }

    #[test]
    fn a_plan_has_two_matching_parts_or_none() {
        let (independent, random) =
            (Nat::EndpointIndependent { addr: addr(1, 7) }, Nat::Random { ip: *addr(2, 1).ip() });
        let sequential = Nat::Sequential { last: addr(3, 5000), step: 1 };
        for symmetric in [random, sequential] {
            let probe = plan(independent, symmetric, 1).expect("a plan");
            let open = plan(symmetric, independent, 1).expect("a plan");
            assert_eq!(probe.kind, open.kind);
            assert!(matches!(probe.part, Part::Probe { ip, .. } if ip == symmetric.ip()));
            assert!(matches!(open.part, Part::Open { to, .. } if to == addr(1, 7).into()));
        }
        for (own, other) in [(independent, independent), (random, random), (random, sequential)] {
            assert_eq!(plan(own, other, 1), None);
        }
        let other = Nat::Sequential { last: addr(4, 9000), step: 2 };
        let (probe, sweep) = (plan(sequential, other, 1).expect("a plan"), plan(other, sequential, 1));
        assert!(matches!(probe.part, Part::Probe { ip, .. } if ip == other.ip()));
        assert!(matches!(sweep.expect("a plan").part, Part::Sweep { ip, .. } if ip == sequential.ip()));
    }

    /// The external port and the destination of each packet of one side, in order. Other hosts have taken some ports
    /// after `last`.
    fn sent(last: u16, step: i16, taken: usize, ports: &[u16]) -> Vec<(u16, u16)> {
        let mut mapped: Vec<(u16, u16)> = Vec::new();
        for port in ports {
            let n = 1 + taken + mapped.len();
            if !mapped.iter().any(|(_, to)| to == port) {
                mapped.push((last.wrapping_add_signed(step * n as i16), *port));
            }
        }
        mapped
    }

    #[test]
    fn two_sequential_nats_are_punched_though_other_hosts_take_ports() {
        let (a, b) = (20_000, 30_000);
        let most = limits::PUNCH_SWEEP / limits::PUNCH_SWEEP_PER_OFFSET - limits::PUNCH_SWEEP_BACK - 1;
        for (step_a, step_b) in [(1, 1), (1, -1), (-1, -1)] {
            let (probe, sweep) = (sweep(b, step_b, true), sweep(a, step_a, false));
            for taken_a in (0..most).step_by(effort(7, 1)) {
                for taken_b in 0..most - taken_a {
                    let own_last = sent(a, step_a, taken_a, &probe);
                    let of_peer = sent(b, step_b, taken_b, &sweep);
                    let arrived =
                        own_last.iter().filter(|(from, to)| of_peer.contains(&(*to, *from))).count();
                    assert!(arrived > 0, "{taken_a} and {taken_b} ports were taken");
                }
            }
        }
    }

    #[test]
    fn a_block_is_probed_within_its_bounds() {
        let block = Block::around(&[5000, 5239]).expect("a block");
        let [a, b] = [1, 2].map(|n| Nat::Block { ip: *addr(n, 1).ip(), block });
        let independent = Nat::EndpointIndependent { addr: addr(3, 7) };
        let part = |own, other| plan(own, other, 1).map(|plan| plan.part);
        let (ports, to) = (|| (5000..5240).collect(), addr(3, 7).into());
        assert_eq!(part(a, b), Some(Part::Search { ip: b.ip(), ports: ports(), is_dialer: true }));
        assert_eq!(part(b, a), Some(Part::Search { ip: a.ip(), ports: ports(), is_dialer: false }));
        assert_eq!(part(independent, a), Some(Part::Probe { ip: a.ip(), ports: ports() }));
        assert_eq!(part(a, independent), Some(Part::Open { sockets: 8, to }));
        assert_eq!(part(a, Nat::Random { ip: b.ip() }), None);
    }

    #[test]
    fn an_unknown_nat_takes_the_part_that_the_other_one_leaves() {
        let unknown = Nat::Unknown { addr: addr(1, 7) };
        let part = |own, other| plan(own, other, 1).map(|plan| plan.part);
        let open = |to: SocketAddrV4| Some(Part::Open { sockets: limits::PUNCH_SOCKETS, to: to.into() });
        let probe = |nat: Nat| Some(Part::Probe { ip: nat.ip(), ports: guesses(1) });
        let independent = Nat::EndpointIndependent { addr: addr(2, 8) };
        assert_eq!(part(unknown, independent), open(addr(2, 8)));
        assert_eq!(part(independent, unknown), probe(unknown));
        let random = Nat::Random { ip: *addr(2, 8).ip() };
        assert_eq!(part(unknown, random), probe(random));
        assert_eq!(part(random, unknown), open(addr(1, 7)));
        let both = Part::ProbeAndOpen { ports: guesses(1), to: addr(2, 8) };
        assert_eq!(part(unknown, Nat::Unknown { addr: addr(2, 8) }), Some(both));
        let [near, next] = [2, 3].map(|host| unknown.with_ip(Ipv4Addr::new(192, 168, 1, host)));
        assert_eq!(part(near, next), None);
    }

    #[test]
    fn two_peers_behind_one_nat_have_no_plan() {
        let (own, other) =
            (Nat::EndpointIndependent { addr: addr(1, 7) }, Nat::Random { ip: *addr(1, 1).ip() });
        assert_eq!(plan(own, other, 1), None);
    }

    #[test]
    fn the_next_ports_are_probed_first() {
        assert_eq!(predictions(5000, 2)[..3], [5002, 5004, 5006]);
        assert_eq!(predictions(5000, -1)[..2], [4999, 4998]);
        assert_eq!(predictions(u16::MAX, 1)[..1], [u16::MAX - 1], "there is no higher port");
    }

    proptest! {
        #[test]
        fn a_plan_never_exceeds_its_budget(seed: u64, last: u16, step: i16) {
            for ports in [guesses(seed), predictions(last, step), sweep(last, step, true), sweep(last, step, false)] {
                prop_assert!(ports.len() <= limits::PUNCH_PROBES);
                prop_assert!(ports.iter().all(|port| *port >= PUNCH_LEAST_PORT));
            }
            let ports = guesses(seed);
            prop_assert_eq!(ports.iter().collect::<BTreeSet<_>>().len(), limits::PUNCH_PROBES);
        }
    }
}
