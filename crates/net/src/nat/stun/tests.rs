//! Client and server through simulated NATs, in virtual time.

#[path = "../../../../../tests/fuzz/src/stun.rs"]
mod fuzz;

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use proptest::prelude::*;

use super::{
    ChangeRequest, Family,
    client::{Client, Depth, Event, ServerFailure, Target},
    message,
    server::{Server, ServerSocket},
    verdict::{Allocation, Evidence, Filtering, Mapping, UnknownReason, Verdict},
};
use crate::{nat::limits, tests::socket_addr as addr};

/// A public address, since some of these NATs only filter.
const INSIDE: &str = "192.0.2.2:4001";
const OUTSIDE: &str = "203.0.113.7:4001";

/// A server with two IP addresses and two ports, and one with neither.
const HELPER: [&str; 4] =
    ["198.51.100.10:3478", "198.51.100.10:3479", "198.51.100.11:3478", "198.51.100.11:3479"];
const PLAIN: &str = "198.51.100.20:3478";

/// The parts of a destination on which a NAT's mapping or filtering depends.
#[derive(Clone, Copy, Debug, PartialEq)]
enum DependsOn {
    Nothing,
    Address,
    AddressAndPort,
}

impl DependsOn {
    fn key(self, remote: SocketAddr) -> (String, u16) {
        match self {
            DependsOn::Nothing => (String::new(), 0),
            DependsOn::Address => (remote.ip().to_string(), 0),
            DependsOn::AddressAndPort => (remote.ip().to_string(), remote.port()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Ports {
    /// The NAT does not translate addresses, it only filters.
    Untouched,
    Preserved,
    Sequential(u16),
    Random,
}

struct Nat {
    mapping: DependsOn,
    filtering: DependsOn,
    ports: Ports,
    mappings: Vec<((String, u16), SocketAddr)>,
    open: BTreeSet<(SocketAddr, (String, u16))>,
    random: fastrand::Rng,
}

impl Nat {
    fn new(mapping: DependsOn, filtering: DependsOn, ports: Ports) -> Self {
        let random = fastrand::Rng::with_seed(5);
        Nat { mapping, filtering, ports, mappings: Vec::new(), open: BTreeSet::new(), random }
    }

    fn out(&mut self, to: SocketAddr) -> SocketAddr {
        let key = self.mapping.key(to);
        let outside = match self.mappings.iter().find(|(other, _)| *other == key) {
            Some((_, outside)) => *outside,
            None => {
                let count = self.mappings.len() as u16;
                let mut outside = addr(OUTSIDE);
                match self.ports {
                    Ports::Untouched => outside = addr(INSIDE),
                    Ports::Preserved => outside.set_port(addr(INSIDE).port() + count),
                    Ports::Sequential(step) => outside.set_port(20_000 + step * count),
                    Ports::Random => outside.set_port(self.random.u16(1024..)),
                }
                self.mappings.push((key, outside));
                outside
            }
        };
        self.open.insert((outside, self.filtering.key(to)));
        outside
    }

    fn admits(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.open.contains(&(to, self.filtering.key(from)))
    }
}

/// A client behind a NAT, and servers.
struct World {
    client: Client,
    nat: Nat,
    server: Server,
    now: Instant,
    evidence: Evidence,
    events: Vec<Event>,
    /// The time of each request since the start of the check, and its destination.
    sent: Vec<(Duration, SocketAddr)>,
    /// Which datagrams are lost, by their number.
    loses: fn(usize) -> bool,
}

impl World {
    fn new(nat: Nat) -> Self {
        let now = Instant::now();
        let mut server = Server::new(now);
        server.set_sockets(HELPER.iter().chain([&PLAIN]).map(|text| ServerSocket::bound(addr(text))));
        World {
            client: Client::new([7; 32]),
            nat,
            server,
            now,
            evidence: Evidence::new(Family::V4),
            events: Vec::new(),
            sent: Vec::new(),
            loses: |_| false,
        }
    }

    /// Runs a whole check, and returns the verdict at its end.
    fn check(&mut self, servers: &[&str], depth: Depth) -> Verdict {
        let start = self.now;
        let targets: Vec<_> =
            servers.iter().map(|text| Target { server: addr(text), local: addr(INSIDE) }).collect();
        self.evidence.begin(self.now);
        self.client.check(Family::V4, &targets, depth, self.now);
        loop {
            while let Some(transmit) = self.client.poll_transmit() {
                self.sent.push((self.now - start, transmit.to));
                if !(self.loses)(self.sent.len()) {
                    self.deliver(transmit.to, &transmit.bytes);
                }
            }
            while let Some(event) = self.client.poll_event() {
                match &event {
                    Event::Observed(seen) => self.evidence.observe(*seen),
                    Event::Tested(test) => self.evidence.test(*test),
                    _ => {}
                }
                self.events.push(event);
            }
            match self.client.poll_timeout() {
                Some(due) => self.now = self.now.max(due),
                None => return self.evidence.verdict(self.now),
            }
            self.client.handle_timeout(self.now);
        }
    }

    fn deliver(&mut self, to: SocketAddr, bytes: &[u8]) {
        let outside = self.nat.out(to);
        let is_there = HELPER.iter().chain([&PLAIN]).any(|text| addr(text) == to);
        if !is_there {
            return;
        }
        let Some(reply) = self.server.handle(outside, to, bytes, self.now) else { return };
        if self.nat.admits(reply.from, reply.to) {
            assert!(self.client.handle_input(reply.from, &reply.bytes, self.now));
        }
    }
}

#[test]
fn no_request_goes_where_a_preserved_port_may_have_been_given_away() {
    let check = |filtering, ports| {
        let mut world = World::new(Nat::new(DependsOn::Nothing, filtering, ports));
        world.client.keeps_port = true;
        assert_eq!(world.check(&HELPER[..1], Depth::Full).mapping, Mapping::EndpointIndependent);
        let asked = HELPER.map(|server| world.sent.iter().any(|(_, to)| *to == addr(server)));
        (asked, world.client.withheld(Family::V4))
    };
    let withheld = ([true, false, true, false], Some(addr(HELPER[3])));
    assert_eq!(check(DependsOn::AddressAndPort, Ports::Preserved), withheld);
    assert_eq!(check(DependsOn::AddressAndPort, Ports::Random), ([true; 4], None));
    assert_eq!(check(DependsOn::Address, Ports::Preserved), ([true; 4], None));
}

/// A NAT, and the expected verdict.
struct Case(&'static str, DependsOn, DependsOn, Ports, Mapping, Filtering);

impl Case {
    fn world(&self) -> World {
        World::new(Nat::new(self.1, self.2, self.3))
    }
}

fn cases() -> [Case; 8] {
    use DependsOn::*;
    use Filtering::{
        AddressAndPortDependent as PortFilter, AddressDependent as AddressFilter,
        EndpointIndependent as NoFilter,
    };
    use Mapping::*;
    [
        Case("public", Nothing, Nothing, Ports::Untouched, NoNat, NoFilter),
        Case("firewall", Nothing, AddressAndPort, Ports::Untouched, NoNat, PortFilter),
        Case("full cone", Nothing, Nothing, Ports::Random, EndpointIndependent, NoFilter),
        Case("address-restr.", Nothing, Address, Ports::Preserved, EndpointIndependent, AddressFilter),
        Case("port-restr.", Nothing, AddressAndPort, Ports::Random, EndpointIndependent, PortFilter),
        Case("by address", Address, Address, Ports::Sequential(1), AddressDependent, AddressFilter),
        Case(
            "symmetric, sequential",
            AddressAndPort,
            AddressAndPort,
            Ports::Sequential(2),
            AddressAndPortDependent,
            PortFilter,
        ),
        Case(
            "symmetric, random",
            AddressAndPort,
            AddressAndPort,
            Ports::Random,
            AddressAndPortDependent,
            PortFilter,
        ),
    ]
}

#[test]
fn every_kind_of_nat_gets_the_right_verdict() {
    for case in cases() {
        let Case(name, depends_on, _, ports, mapping, filtering) = case;
        for servers in [&HELPER[..1], &[HELPER[0], PLAIN]] {
            let verdict = case.world().check(servers, Depth::Full);
            assert_eq!((verdict.mapping, verdict.filtering), (mapping, filtering), "{name}: {verdict:?}");
            let is_right = match (verdict.allocation, ports) {
                (Allocation::Sequential { step, .. }, Ports::Sequential(real)) => step == i32::from(real),
                (Allocation::Random { .. }, Ports::Random) => depends_on != DependsOn::Nothing,
                (Allocation::Single, _) => depends_on == DependsOn::Nothing,
                _ => false,
            };
            assert!(is_right, "{name}: {:?}", verdict.allocation);
            let preserved =
                depends_on == DependsOn::Nothing && matches!(ports, Ports::Untouched | Ports::Preserved);
            assert_eq!(verdict.preserves_port, Some(preserved), "{name}");
        }
    }
}

#[test]
fn two_servers_without_alternate_addresses_reveal_only_the_mapping() {
    for case in cases() {
        let Case(name, _, _, _, mapping, _) = case;
        let mut world = case.world();
        let plain = |text| ServerSocket { bound: addr(text), external: None };
        world.server.set_sockets([HELPER[0], PLAIN].map(plain));
        let verdict = world.check(&[HELPER[0], PLAIN], Depth::Full);
        let known = match mapping {
            // These servers cannot distinguish the two.
            Mapping::AddressDependent => Mapping::AddressAndPortDependent,
            other => other,
        };
        assert_eq!((verdict.mapping, verdict.filtering), (known, Filtering::Unknown), "{name}");
    }
}

#[test]
fn one_server_alone_cannot_reveal_the_mapping() {
    let mut world = World::new(Nat::new(DependsOn::Nothing, DependsOn::Nothing, Ports::Random));
    let verdict = world.check(&[PLAIN], Depth::Light);
    assert_eq!(verdict.mapping, Mapping::Unknown(UnknownReason::OneServer));
    assert_eq!(world.sent.len(), 1);
    assert_eq!(verdict.external.len(), 1);
}

#[test]
fn lost_datagrams_do_not_change_the_verdict() {
    let mut world = World::new(Nat::new(DependsOn::Nothing, DependsOn::Address, Ports::Random));
    world.loses = |number| number % 2 == 1;
    let verdict = world.check(&HELPER[..1], Depth::Full);
    assert_eq!(
        (verdict.mapping, verdict.filtering),
        (Mapping::EndpointIndependent, Filtering::AddressDependent)
    );
}

#[test]
fn a_second_check_does_not_take_an_opened_nat_for_endpoint_independent_filtering() {
    let mut world = World::new(Nat::new(DependsOn::Nothing, DependsOn::AddressAndPort, Ports::Random));
    let first = world.check(&HELPER[..1], Depth::Full);
    // The NAT still admits packets from the alternate address, so a second test of filtering would be wrong.
    world.events.clear();
    world.now += limits::STUN_QUIET / 2;
    let second = world.check(&HELPER[..1], Depth::Full);
    assert!(!world.events.iter().any(|event| matches!(event, Event::Tested(_))));
    assert_eq!((second.filtering, first.filtering), (Filtering::AddressAndPortDependent, second.filtering));
    world.nat.open.clear();
    world.now += limits::STUN_QUIET;
    world.check(&HELPER[..1], Depth::Full);
    assert!(world.events.iter().any(|event| matches!(event, Event::Tested(_))));
}

#[test]
fn requests_are_repeated_as_in_rfc_8489() {
    let mut world = World::new(Nat::new(DependsOn::Nothing, DependsOn::Nothing, Ports::Random));
    world.loses = |_| true;
    world.check(&[PLAIN], Depth::Full);
    let times: Vec<_> = world.sent.iter().map(|(at, _)| at.as_millis()).collect();
    assert_eq!(times, [0, 500, 1500, 3500, 7500, 15500, 31500]);
    let server = addr(PLAIN);
    assert_eq!(
        world.events,
        [Event::Failed { server, cause: ServerFailure::NoResponse }, Event::Done(Family::V4)]
    );
    assert_eq!(world.evidence.verdict(world.now).mapping, Mapping::Unknown(UnknownReason::NoResponse));
}

#[test]
fn a_server_that_is_down_delays_no_verdict() {
    let mut world = World::new(Nat::new(DependsOn::Nothing, DependsOn::Nothing, Ports::Random));
    let start = world.now;
    let down = Target { server: addr("198.51.100.99:1"), local: addr(INSIDE) };
    let up = Target { server: addr(PLAIN), local: addr(INSIDE) };
    world.client.check(Family::V4, &[down, up], Depth::Light, start);
    let settled = loop {
        while let Some(transmit) = world.client.poll_transmit() {
            world.deliver(transmit.to, &transmit.bytes);
        }
        if std::iter::from_fn(|| world.client.poll_event()).any(|event| event == Event::Settled(Family::V4)) {
            break world.now - start;
        }
        world.now = world.client.poll_timeout().expect("a timeout is due");
        world.client.handle_timeout(world.now);
    };
    assert_eq!(settled, Duration::from_millis(1500));
}

#[test]
fn a_closed_alternate_port_hardly_delays_the_verdict() {
    let mut world = World::new(Nat::new(DependsOn::AddressAndPort, DependsOn::AddressAndPort, Ports::Random));
    let start = world.now;
    let target = Target { server: addr(HELPER[0]), local: addr(INSIDE) };
    world.client.check(Family::V4, &[target], Depth::Full, start);
    while !std::iter::from_fn(|| world.client.poll_event()).any(|event| event == Event::Settled(Family::V4)) {
        while let Some(transmit) = world.client.poll_transmit() {
            if transmit.to == target.server {
                world.deliver(transmit.to, &transmit.bytes);
            }
        }
        world.now = world.client.poll_timeout().expect("a timeout is due");
        world.client.handle_timeout(world.now);
    }
    assert_eq!(world.now - start, Duration::from_secs(3));
}

/// A client that has sent a request to one server, and the response to it.
fn client_and_response() -> (Client, Vec<u8>, Instant) {
    let now = Instant::now();
    let mut client = Client::new([1; 32]);
    let target = Target { server: addr(PLAIN), local: addr(INSIDE) };
    client.check(Family::V4, &[target], Depth::Full, now);
    let request = client.poll_transmit().expect("a request").bytes;
    let mut server = Server::new(now);
    let reply = server.handle(addr(OUTSIDE), addr(PLAIN), &request, now).expect("a response");
    (client, reply.bytes, now)
}

fn observed(client: &mut Client) -> Option<SocketAddr> {
    std::iter::from_fn(|| client.poll_event()).find_map(|event| match event {
        Event::Observed(seen) => Some(seen.mapped),
        _ => None,
    })
}

#[test]
fn a_response_from_another_server_is_discarded() {
    let (mut client, response, now) = client_and_response();
    for other in ["198.51.100.20:3479", "198.51.100.21:3478"] {
        assert!(client.handle_input(addr(other), &response, now));
    }
    assert_eq!((observed(&mut client), client.counters().stranger), (None, 2));
    assert!(client.handle_input(addr(PLAIN), &response, now));
    assert_eq!(observed(&mut client), Some(addr(OUTSIDE)));
}

#[test]
fn a_response_counts_once() {
    let (mut client, response, now) = client_and_response();
    client.handle_input(addr(PLAIN), &response, now);
    assert!(observed(&mut client).is_some());
    client.handle_input(addr(PLAIN), &response, now);
    assert_eq!((observed(&mut client), client.counters().unmatched), (None, 1));
}

#[test]
fn a_response_with_unknown_required_attributes_is_discarded() {
    for kind in [0x0008_u16, 0x001c, 0x7fff] {
        let (mut client, response, now) = client_and_response();
        let id: [u8; 12] = response[8..20].try_into().expect("an id");
        // Such as a MESSAGE-INTEGRITY, which cannot be checked without a key.
        let more = [&response[20..response.len() - 8], &kind.to_be_bytes(), &[0, 4, 1, 2, 3, 4]].concat();
        client.handle_input(addr(PLAIN), &message::framed(0x0101, id, &more, true), now);
        assert_eq!((observed(&mut client), client.counters().not_understood), (None, 1));
    }
}

#[test]
fn requests_are_not_for_the_client() {
    let (mut client, _, now) = client_and_response();
    let before = client.counters();
    let request = message::request([9; 12], None).expect("short");
    assert!(!client.handle_input(addr(PLAIN), &request, now));
    assert_eq!((client.counters(), before.checks), (before, 1));
}

#[test]
fn a_refusal_ends_the_request() {
    let (mut client, response, now) = client_and_response();
    let id: [u8; 12] = response[8..20].try_into().expect("an id");
    let refusal = message::unknown_attributes(id, &[0x7fff], true).expect("short");
    client.handle_input(addr(PLAIN), &refusal, now);
    let events: Vec<_> = std::iter::from_fn(|| client.poll_event()).collect();
    let server = addr(PLAIN);
    assert_eq!(
        events,
        [Event::Failed { server, cause: ServerFailure::Refused(420) }, Event::Done(Family::V4)]
    );
    assert_eq!((client.poll_timeout(), client.counters().errors), (None, 1));
}

#[test]
fn transaction_ids_are_unique() {
    let now = Instant::now();
    let target = Target { server: addr(PLAIN), local: addr(INSIDE) };
    let mut seen = BTreeSet::new();
    for seed in [[1; 32], [2; 32]] {
        let mut client = Client::new(seed);
        for _ in 0..100 {
            client.check(Family::V4, &[target], Depth::Light, now);
            let request = client.poll_transmit().expect("a request").bytes;
            assert!(seen.insert(request[8..20].to_vec()));
        }
    }
}

#[test]
fn a_public_server_cannot_redirect_requests_to_local_addresses() {
    for (server, other, expected) in [
        (PLAIN, "192.168.1.1:80", false),
        (PLAIN, "127.0.0.1:80", false),
        (PLAIN, "224.0.0.1:80", false),
        (PLAIN, "203.0.113.1:0", false),
        (PLAIN, "[2001:db8::1]:80", false),
        (PLAIN, "203.0.113.1:80", true),
        ("192.168.1.1:3478", "192.168.1.2:3479", true),
        ("192.168.1.1:3478", "192.168.7.2:3479", false),
        ("192.168.1.1:3478", "203.0.113.1:80", false),
        ("127.0.0.1:3478", "127.0.0.2:3479", true),
    ] {
        let now = Instant::now();
        let mut client = Client::new([1; 32]);
        client.check(Family::V4, &[Target { server: addr(server), local: addr(INSIDE) }], Depth::Full, now);
        let request = client.poll_transmit().expect("a request").bytes;
        let response = message::success(&message::Success {
            id: request[8..20].try_into().expect("an id"),
            mapped: addr(OUTSIDE),
            origin: None,
            other: Some(addr(other)),
            fingerprint: true,
        });
        client.handle_input(addr(server), &response.expect("short"), now);
        // The next request asks the server itself for a response from the alternate address.
        assert_eq!(client.poll_transmit().is_some(), expected, "{server} names {other}");
    }
}

#[test]
fn the_second_port_of_a_server_that_knows_only_its_private_address_is_used() {
    let now = Instant::now();
    let mut client = Client::new([1; 32]);
    client.check(Family::V4, &[Target { server: addr(PLAIN), local: addr(INSIDE) }], Depth::Full, now);
    let request = client.poll_transmit().expect("a request").bytes;
    let response = message::success(&message::Success {
        id: request[8..20].try_into().expect("an id"),
        mapped: addr(OUTSIDE),
        origin: Some(addr("10.0.0.2:4001")),
        other: Some(addr("10.0.0.2:4002")),
        fingerprint: true,
    });
    client.handle_input(addr(PLAIN), &response.expect("short"), now);
    let next = client.poll_transmit().expect("a test of filtering");
    assert_eq!(next.to, addr(PLAIN));
    assert_eq!(message::decode(&next.bytes).expect("valid").change, Some(ChangeRequest::PORT));
}

#[test]
fn a_response_from_the_unchanged_address_is_no_test_of_filtering() {
    let now = Instant::now();
    let mut client = Client::new([1; 32]);
    client.check(Family::V4, &[Target { server: addr(PLAIN), local: addr(INSIDE) }], Depth::Full, now);
    let respond = |client: &mut Client| {
        let request = client.poll_transmit().expect("a request");
        let success = message::Success {
            id: request.bytes[8..20].try_into().expect("an id"),
            mapped: addr(OUTSIDE),
            origin: None,
            other: Some(addr("198.51.100.21:3479")),
            fingerprint: false,
        };
        client.handle_input(addr(PLAIN), &message::success(&success).expect("short"), now);
        message::decode(&request.bytes).expect("valid").change
    };
    assert_eq!(respond(&mut client), None);
    assert_eq!(respond(&mut client), Some(ChangeRequest::BOTH));
    assert_eq!(respond(&mut client), Some(ChangeRequest::PORT));
    let events: Vec<_> = std::iter::from_fn(|| client.poll_event()).collect();
    assert!(!events.iter().any(|event| matches!(event, Event::Tested(_))), "{events:?}");
}

#[test]
fn unread_events_are_limited() {
    let mut world = World::new(Nat::new(DependsOn::Nothing, DependsOn::Nothing, Ports::Random));
    for _ in 0..1000 {
        world.client.check(Family::V4, &[], Depth::Full, world.now);
    }
    let count = std::iter::from_fn(|| world.client.poll_event()).count();
    assert_eq!(count, 2 * limits::STUN_EVENTS);
}

proptest! {
    #[test]
    fn any_bytes_are_handled(bytes: Vec<u8>, from_server: bool) {
        let (mut client, _, now) = client_and_response();
        let from = if from_server { addr(PLAIN) } else { addr(OUTSIDE) };
        client.handle_input(from, &bytes, now);
        let mut server = Server::new(now);
        let _ = server.handle(from, addr(PLAIN), &bytes, now);
    }

    /// Only a change in the fingerprint's own type and length goes unnoticed, and then the rest is correct.
    #[test]
    fn a_response_with_a_flipped_bit_is_discarded(bit: prop::sample::Index) {
        let (mut client, mut response, now) = client_and_response();
        let bit = bit.index(response.len() * 8);
        response[bit / 8] ^= 1 << (bit % 8);
        client.handle_input(addr(PLAIN), &response, now);
        let seen = observed(&mut client);
        if (response.len() - 8..response.len() - 4).contains(&(bit / 8)) {
            prop_assert!(seen.is_none_or(|seen| seen == addr(OUTSIDE)));
        } else {
            prop_assert_eq!(seen, None);
        }
    }

    /// A short run of `tests/fuzz`.
    #[test]
    fn the_fuzz_target_holds(shape: u8, kinds in proptest::collection::vec((0..0x30u16, any::<bool>(), any::<[u8; 8]>()), 0..6)) {
        let mut data = vec![shape];
        for (kind, optional, value) in kinds {
            data.extend((kind | u16::from(optional) << 15).to_be_bytes());
            let length = usize::from(value[0] % 9);
            data.extend((length as u16).to_be_bytes());
            // Mostly addresses.
            data.extend([0, 1 + value[0] % 2]);
            data.extend(&value[2..]);
            data.truncate(data.len() - 8 + length.next_multiple_of(4));
        }
        fuzz::datagram(&data);
    }
}
