use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::tests::addr;

/// A client with simulated servers, in virtual time.
struct World {
    client: Client,
    now: Instant,
    /// All tests so far.
    tests: Vec<Test>,
}

const GOOD: &str = "/ip4/203.0.113.1/tcp/4001";
const OTHER: &str = "/ip4/203.0.113.1/udp/4001/quic-v1";
const SIX: &str = "/ip6/2001:db8::1/tcp/4001";

impl World {
    fn new(addrs: &[&str]) -> Self {
        let mut world = World { client: Client::default(), now: Instant::now(), tests: Vec::new() };
        world.offer(addrs);
        world
    }

    fn offer(&mut self, addrs: &[&str]) {
        self.client.set_candidates(addrs.iter().map(|text| addr(text)), self.now);
    }

    fn server(&mut self, ip: [u8; 4]) -> PeerId {
        let peer = PeerId::random();
        self.client.add_server(peer, ip.into(), self.now);
        peer
    }

    /// Lets time pass. Returns the number of tests.
    fn run(&mut self, time: Duration, outcome_of: impl Fn(&Test) -> TestOutcome) -> usize {
        let (end, before) = (self.now + time, self.tests.len());
        loop {
            while let Some(test) = self.client.poll(self.now, 0.0) {
                let outcome = outcome_of(&test);
                self.client.on_outcome(&test, outcome, 0, self.now, 0.0);
                self.tests.push(test);
            }
            match self.client.next_timeout().filter(|due| *due <= end) {
                Some(due) => {
                    assert!(due > self.now, "a busy loop");
                    self.now = due;
                }
                None => break,
            }
        }
        self.now = end;
        self.tests.len() - before
    }

    fn minutes(&mut self, minutes: u64, outcome_of: impl Fn(&Test) -> TestOutcome) -> usize {
        self.run(Duration::from_secs(60 * minutes), outcome_of)
    }
}

fn always(outcome: TestOutcome) -> impl Fn(&Test) -> TestOutcome {
    move |_| outcome
}

#[test]
fn without_a_server_nothing_is_known_or_due() {
    let mut world = World::new(&[GOOD]);
    assert_eq!((world.client.poll(world.now, 0.0), world.client.next_timeout()), (None, None));
    assert_eq!(world.client.verdict(), Reachability::Unknown);
}

#[test]
fn one_server_is_enough_where_there_is_one() {
    for (outcome, verdict) in
        [(TestOutcome::Reached, Reachability::Reachable), (TestOutcome::Unreached, Reachability::Unreachable)]
    {
        let mut world = World::new(&[GOOD]);
        world.server([198, 51, 100, 1]);
        assert_eq!(world.minutes(1, always(outcome)), 1);
        assert_eq!(world.client.verdict(), verdict);
        assert_eq!(world.client.is_reachable(&addr(GOOD)), Some(outcome == TestOutcome::Reached));
    }
}

#[test]
fn two_of_different_owners_have_to_agree() {
    let mut world = World::new(&[GOOD]);
    let servers = [1, 2, 3].map(|n| world.server([198, 51, n, 1]));
    world.server([198, 51, 1, 2]);
    let outcome_of =
        |test: &Test| if test.server == servers[0] { TestOutcome::Unreached } else { TestOutcome::Reached };
    let tests = world.minutes(1, outcome_of);
    assert!((2..=3).contains(&tests), "{tests}");
    assert_eq!(world.client.verdict(), Reachability::Reachable);
    // All servers of one owner count once.
    let mut world = World::new(&[GOOD]);
    (1..50).for_each(|n| _ = world.server([198, 51, 100, n]));
    assert_eq!(world.minutes(1, always(TestOutcome::Reached)), 1);
}

#[test]
fn one_server_is_enough_to_repeat_what_two_confirmed() {
    let mut world = World::new(&[GOOD]);
    (1..4).for_each(|n| _ = world.server([198, 51, n, 1]));
    assert_eq!(world.minutes(1, always(TestOutcome::Reached)), 2);
    assert_eq!(world.run(limits::AUTONAT_REST, always(TestOutcome::Reached)), 1);
    assert_eq!(world.run(limits::AUTONAT_REST, always(TestOutcome::Reached)), 1);
    let opposite = world.run(2 * limits::AUTONAT_REST, always(TestOutcome::Unreached));
    assert_eq!(opposite, 4, "the opposite needs two, twice");
    assert_eq!(world.client.verdict(), Reachability::Unreachable);
}

#[test]
fn contradicting_servers_give_no_result() {
    let mut world = World::new(&[GOOD]);
    let one = world.server([198, 51, 1, 1]);
    world.server([198, 51, 2, 1]);
    let outcome_of =
        |test: &Test| if test.server == one { TestOutcome::Unreached } else { TestOutcome::Reached };
    assert_eq!(world.run(Duration::from_secs(30), outcome_of), 2);
    assert_eq!(world.client.verdict(), Reachability::Unknown);
}

#[test]
fn a_server_of_a_second_owner_causes_a_new_round() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    world.minutes(1, always(TestOutcome::Reached));
    let second = world.server([198, 51, 2, 1]);
    world.minutes(1, always(TestOutcome::Reached));
    assert!(world.tests.iter().any(|test| test.server == second));
    assert_eq!(world.tests.len(), 3, "one test, and then one by each server");
}

#[test]
fn a_result_changes_only_after_two_opposite_rounds() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    world.minutes(1, always(TestOutcome::Reached));
    let until_next = world.client.next_timeout().expect("tested again") - world.now;
    world.run(until_next, always(TestOutcome::Unreached));
    assert_eq!(world.client.verdict(), Reachability::Reachable);
    // It was only a short failure.
    world.run(limits::AUTONAT_AGAIN, always(TestOutcome::Reached));
    let until_next = world.client.next_timeout().expect("tested again") - world.now;
    world.run(until_next, always(TestOutcome::Unreached));
    assert_eq!(world.client.verdict(), Reachability::Reachable);
    world.run(limits::AUTONAT_AGAIN, always(TestOutcome::Unreached));
    assert_eq!(world.client.verdict(), Reachability::Unreachable);
}

#[test]
fn an_unchanged_address_is_tested_less_and_less_often() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    let first_hour = world.minutes(60, always(TestOutcome::Reached));
    let day = world.minutes(24 * 60, always(TestOutcome::Reached));
    assert!((4..=6).contains(&first_hour) && (22..=25).contains(&day), "{first_hour}, {day}");
}

#[test]
fn after_a_change_of_addresses_one_round_is_enough() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    world.minutes(120, always(TestOutcome::Reached));
    world.client.invalidate(world.now);
    assert_eq!(world.run(limits::AUTONAT_SETTLE, always(TestOutcome::Unreached)), 1);
    assert_eq!(world.client.verdict(), Reachability::Unreachable);
}

#[test]
fn retests_are_limited() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    world.minutes(120, always(TestOutcome::Reached));
    let mut tests = 0;
    for _ in 0..600 {
        world.client.retest(world.now);
        tests += world.run(Duration::from_secs(1), always(TestOutcome::Reached));
    }
    assert!((9..=11).contains(&tests), "{tests} in ten minutes");
}

#[test]
fn a_result_from_before_a_change_of_addresses_does_not_count() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    let test = world.client.poll(world.now, 0.0).expect("a question");
    world.client.invalidate(world.now);
    world.client.on_outcome(&test, TestOutcome::Reached, 0, world.now, 0.0);
    assert_eq!(world.client.verdict(), Reachability::Unknown);
    world.minutes(1, always(TestOutcome::Unreached));
    assert_eq!(world.client.verdict(), Reachability::Unreachable);
}

#[test]
fn unhelpful_servers_are_backed_off() {
    for (outcome, most) in [(TestOutcome::Busy, 12), (TestOutcome::Failed, 12), (TestOutcome::Unconfirmed, 5)]
    {
        let mut world = World::new(&[GOOD, OTHER]);
        world.server([198, 51, 1, 1]);
        let tests = world.minutes(4 * 60, always(outcome));
        assert!((1..=most).contains(&tests), "{outcome:?}: {tests}");
        assert_eq!(world.client.verdict(), Reachability::Unknown);
    }
}

#[test]
fn an_untestable_address_does_not_delay_the_verdict() {
    let mut world = World::new(&[GOOD, SIX]);
    world.server([198, 51, 1, 1]);
    let outcome_of =
        |test: &Test| if test.addr == addr(SIX) { TestOutcome::Declined } else { TestOutcome::Unreached };
    world.minutes(1, outcome_of);
    assert_eq!(world.client.verdict(), Reachability::Unreachable);
}

#[test]
fn reachable_by_ipv6_only_is_a_verdict_of_its_own() {
    let mut world = World::new(&[GOOD, SIX]);
    world.server([198, 51, 1, 1]);
    let outcome_of =
        |test: &Test| if test.addr == addr(SIX) { TestOutcome::Reached } else { TestOutcome::Unreached };
    world.minutes(1, outcome_of);
    assert_eq!(world.client.verdict(), Reachability::Partly);
    assert_eq!(world.client.reachable().collect::<Vec<_>>(), [&addr(SIX)]);
    // One transport is enough.
    let mut world = World::new(&[GOOD, OTHER]);
    world.server([198, 51, 1, 1]);
    world.minutes(
        1,
        |test| if test.addr == addr(OTHER) { TestOutcome::Reached } else { TestOutcome::Unreached },
    );
    assert_eq!(world.client.verdict(), Reachability::Reachable);
}

#[test]
fn a_removed_address_does_not_count() {
    let mut world = World::new(&[GOOD, OTHER]);
    world.server([198, 51, 1, 1]);
    world.minutes(1, always(TestOutcome::Reached));
    world.offer(&[SIX]);
    assert_eq!((world.client.verdict(), world.client.reachable().count()), (Reachability::Unknown, 0));
}

#[test]
fn servers_of_the_same_family_are_preferred() {
    let mut world = World::new(&[SIX]);
    world.server([198, 51, 1, 1]);
    let six = PeerId::random();
    world.client.add_server(six, "2001:db8:1::1".parse().expect("an address"), world.now);
    assert_eq!(world.client.poll(world.now, 0.0).map(|test| test.server), Some(six));
}

#[test]
fn a_full_table_keeps_the_servers_that_it_has() {
    let mut world = World::new(&[GOOD]);
    let first = world.server([198, 51, 100, 1]);
    for n in 1..=limits::AUTONAT_SERVERS as u8 {
        world.server([198, 51, n, 1]);
    }
    assert!(world.client.servers.is_full() && world.client.servers.contains_key(&first));
    world.client.add_server(first, [203, 0, 113, 9].into(), world.now);
    assert_eq!(world.client.servers[&first].ip, IpAddr::from([203, 0, 113, 9]), "a known server may move");
}

#[test]
fn the_data_sent_to_servers_is_limited() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    let mut sent = 0;
    let end = world.now + Duration::from_secs(60 * 60 - 1);
    while world.now < end {
        while let Some(test) = world.client.poll(world.now, 0.0) {
            sent += test.allowance;
            world.client.on_outcome(&test, TestOutcome::Reached, test.allowance, world.now, 0.0);
        }
        world.now += Duration::from_secs(10);
        world.client.invalidate(world.now);
    }
    assert_eq!(sent, limits::AUTONAT_DATA_BUDGET);
}

proptest! {
    /// After any events, limits hold, no server has two requests at once or one too early, and the verdict fits the
    /// results.
    #[test]
    fn any_events_keep_the_invariants(steps in prop::collection::vec((0..8u8, any::<u8>(), 0..100u64), 1..300)) {
        let mut client = Client::default();
        let mut now = Instant::now();
        let peers: Vec<PeerId> = (0..8).map(|_| PeerId::random()).collect();
        let addrs: Vec<Multiaddr> = (1..20).map(|n| addr(&format!("/ip4/203.0.113.{n}/tcp/1"))).collect();
        let mut pending: Vec<Test> = Vec::new();
        let mut last: BTreeMap<PeerId, Instant> = BTreeMap::new();
        for (kind, value, time) in steps {
            now += Duration::from_secs(time);
            let n = usize::from(value);
            match kind {
                0 => client.add_server(peers[n % 8], [198, 51, value % 4, value].into(), now),
                1 => {
                    // If it reconnects, it counts as a new server.
                    client.remove_server(&peers[n % 8]);
                    last.remove(&peers[n % 8]);
                    pending.iter_mut().filter(|test| test.server == peers[n % 8]).for_each(|test| test.allowance = 0);
                }
                2 => client.set_candidates(addrs.iter().skip(n % 10).take(n % 12).cloned(), now),
                3 => client.invalidate(now),
                4 => client.retest(now),
                _ if !pending.is_empty() => {
                    let test = pending.swap_remove(n % pending.len());
                    let outcomes = [TestOutcome::Reached, TestOutcome::Unreached, TestOutcome::Declined,
                        TestOutcome::Busy, TestOutcome::Failed, TestOutcome::Unconfirmed];
                    client.on_outcome(&test, outcomes[n % 6], 50, now, 0.5);
                    if test.allowance > 0 {
                        last.insert(test.server, now);
                    }
                }
                _ => {}
            }
            while let Some(test) = client.poll(now, 0.5) {
                prop_assert!(client.servers.contains_key(&test.server));
                let answered = last.get(&test.server);
                prop_assert!(answered.is_none_or(|at| now >= *at + limits::AUTONAT_SERVER_PAUSE));
                prop_assert!(pending.iter().all(|other| other.server != test.server || other.allowance == 0));
                pending.push(test);
            }
            prop_assert!(pending.len() <= limits::AUTONAT_REQUESTS);
            prop_assert!(client.candidates.len() <= limits::AUTONAT_CANDIDATES);
            let is_any = client.reachable().next().is_some();
            prop_assert_eq!(is_any, matches!(client.verdict(), Reachability::Reachable | Reachability::Partly));
        }
    }
}

#[test]
fn an_address_without_a_result_is_tested_soon_by_a_new_server() {
    let mut world = World::new(&[GOOD]);
    world.server([198, 51, 1, 1]);
    world.run(limits::AUTONAT_SETTLE * 2, always(TestOutcome::Busy));
    assert_eq!(world.client.verdict(), Reachability::Unknown);
    world.server([198, 51, 2, 1]);
    world.run(limits::AUTONAT_SETTLE * 2, always(TestOutcome::Reached));
    assert_eq!(world.client.verdict(), Reachability::Reachable);
}

#[test]
fn an_address_that_is_closed_as_expected_rests_until_the_network_changes() {
    let mut world = World::new(&[GOOD]);
    world.client.expects_closed = true;
    world.server([198, 51, 1, 1]);
    assert_eq!(world.minutes(240, always(TestOutcome::Unreached)), 2);
    world.client.invalidate(world.now);
    assert_eq!(world.minutes(1, always(TestOutcome::Reached)), 1);
    assert!(world.minutes(240, always(TestOutcome::Unreached)) > 5, "a port that was open may open again");
}
