//! Whole meetings in virtual time, over a DHT that is a table.

use std::collections::HashMap;

use warren_base::keys::public_ed25519;
use warren_net::internal::nat::hole_punch::udp::Nat;

use super::*;

const TICK: Duration = Duration::from_millis(250);
const NOON: u32 = 20_000 * SECONDS_PER_DAY + SECONDS_PER_DAY / 2;

struct World {
    start: Instant,
    now: Instant,
    /// Each value with its `seq`.
    slots: HashMap<[u8; 32], (u32, Vec<u8>)>,
    nodes: Vec<Node>,
    /// Who has opened its NAT towards which.
    open: Vec<(usize, Option<Nat>)>,
    met: Vec<(PeerId, PeerId)>,
    /// Nothing gets through.
    is_walled: bool,
}

struct Node {
    key: Keypair,
    peer: PeerId,
    schedule: Schedule,
    targets: Vec<MeetingTarget>,
    address_info: AddressInfo,
    is_on: bool,
    /// Seconds by which its clock is ahead.
    skew: i32,
    seen: HashMap<[u8; 32], u32>,
    /// Its lookups stay far from their slots.
    is_far: bool,
    /// The least urgent work for which its NAT has room.
    room: Urgency,
    /// Two glances count as one get.
    glances: u32,
    gets: u32,
    puts: u32,
    reaches: Vec<PunchRequest>,
}

fn address_info(host: u8) -> AddressInfo {
    let addr = std::net::SocketAddrV4::new([203, 0, 113, host].into(), 4001);
    AddressInfo { nat: Some(Nat::EndpointIndependent { addr }), ..AddressInfo::default() }
}

fn target(secret: u8, with: With, want: Want) -> MeetingTarget {
    MeetingTarget {
        relation: Relation { secret: [secret; 32], with },
        is_open: false,
        has_shared_slot: false,
        is_contact: false,
        want,
    }
}

impl World {
    /// With nodes that are off.
    fn new(nodes: u8) -> Self {
        let now = Instant::now();
        let node = |host| {
            let key = Keypair::generate_ed25519();
            let (peer, schedule) = (key.public().to_peer_id(), Schedule::new(key.clone(), now));
            let (targets, seen, reaches) = Default::default();
            Node {
                key,
                peer,
                schedule,
                targets,
                address_info: address_info(host),
                is_on: false,
                skew: 0,
                seen,
                is_far: false,
                room: Urgency::Last,
                glances: 0,
                gets: 0,
                puts: 0,
                reaches,
            }
        };
        let (slots, open, met) = Default::default();
        World { start: now, now, slots, nodes: (1..=nodes).map(node).collect(), open, met, is_walled: false }
    }

    /// Node 0 has invited all others.
    fn invited(nodes: u8) -> Self {
        let mut world = World::new(nodes);
        world.nodes.iter_mut().for_each(|node| node.targets = vec![target(1, With::Host, Want::Awaited)]);
        world.nodes[0].targets = vec![target(1, With::Guests, Want::No)];
        world
    }

    /// All are members of one room.
    fn members(nodes: u8) -> Self {
        let mut world = World::new(nodes);
        let peers: Vec<PeerId> = world.nodes.iter().map(|node| node.peer).collect();
        for (own, node) in world.nodes.iter_mut().enumerate() {
            let secret = |other: usize| (own.min(other) * 16 + own.max(other)) as u8;
            let others = peers.iter().enumerate().filter(|(other, _)| *other != own);
            node.targets =
                others.map(|(other, peer)| target(secret(other), With::Peer(*peer), Want::Missing)).collect();
        }
        world
    }

    /// The same with a board, and without room for the members' own cards.
    fn at_board(nodes: u8) -> Self {
        let mut world = World::members(nodes);
        for node in &mut world.nodes {
            node.room = Urgency::Soon;
            node.targets.iter_mut().for_each(|target| target.has_shared_slot = true);
            node.targets.push(target(255, With::Members, Want::Missing));
        }
        world
    }

    fn start(&mut self, at: usize) {
        self.stop(at);
        let node = &mut self.nodes[at];
        (node.is_on, node.schedule) = (true, Schedule::new(node.key.clone(), self.now));
        node.seen.clear();
    }

    fn stop(&mut self, at: usize) {
        let peer = self.nodes[at].peer;
        self.nodes[at].is_on = false;
        self.met.retain(|(one, other)| *one != peer && *other != peer);
        self.open.retain(|(other, _)| *other != at);
    }

    fn run(&mut self, seconds: u64) {
        self.run_by(seconds, TICK);
    }

    fn run_by(&mut self, seconds: u64, tick: Duration) {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            self.now += tick;
            (0..self.nodes.len()).for_each(|at| self.step(at));
        }
    }

    fn step(&mut self, at: usize) {
        let (now, node, mut actions) = (self.now, &mut self.nodes[at], Vec::new());
        if !node.is_on {
            return;
        }
        let seconds = (NOON + (now - self.start).as_secs() as u32).wrapping_add_signed(node.skew);
        node.schedule.review(&node.targets, &|peer| self.met.contains(&(node.peer, *peer)), now);
        node.schedule.set_address_info(node.address_info.clone(), now);
        let due = node.schedule.poll(Time { now, unix_seconds: seconds }, &mut actions);
        assert!(due.is_none_or(|due| due > now), "the node would spin");
        actions.into_iter().for_each(|action| self.act(at, action));
    }

    fn act(&mut self, at: usize, action: Action) {
        let node = &mut self.nodes[at];
        let slot = match &action {
            Action::Get(_, urgency) | Action::Put(.., urgency) if *urgency > node.room => return,
            Action::Get(slot, _) | Action::GetFromOne(slot) => Some(*slot),
            Action::Put(signer, ..) => public_ed25519(signer),
            Action::PunchRequest(_) | Action::Check(_) => None,
        };
        if let Some(slot) = slot {
            node.schedule.on_done(&slot, !node.is_far, self.now);
            if node.is_far {
                return;
            }
            // The lookup of a put finds the former value, too.
            if let Some((seq, value)) = self.slots.get(&slot)
                && node.seen.insert(slot, *seq) != Some(*seq)
            {
                node.schedule.on_value(&slot, value, self.now);
            }
        }
        match action {
            Action::Get(..) => node.gets += 1,
            Action::GetFromOne(_) => {
                node.glances += 1;
                node.gets += node.glances % 2;
            }
            Action::Put(signer, value, _) => {
                node.puts += 1;
                let slot = self.slots.entry(public_ed25519(&signer).expect("Ed25519")).or_default();
                // Nothing follows the greatest `seq`.
                if slot.0 != u32::MAX {
                    *slot = (slot.0 + 1, value);
                }
            }
            Action::PunchRequest(reach) => {
                let (own, peer, nat) = (node.peer, reach.peer, node.address_info.nat);
                self.open.push((at, reach.address_info.nat));
                let there = self
                    .nodes
                    .iter()
                    .position(|node| node.is_on && node.address_info.nat == reach.address_info.nat);
                if let Some(there) = there.filter(|_| reach.stage == Stage::Go) {
                    assert!(
                        self.open.contains(&(there, nat)),
                        "a packet has arrived at a NAT that is not open"
                    );
                    self.met.extend([(own, peer), (peer, own)].into_iter().filter(|_| !self.is_walled));
                }
                self.nodes[at].reaches.push(reach);
            }
            Action::Check(_) => {}
        }
    }

    fn have_met(&self, one: usize, other: usize) -> bool {
        self.met.contains(&(self.nodes[one].peer, self.nodes[other].peer))
    }

    fn obstacle(&self, at: usize) -> Option<Obstacle> {
        self.nodes[at].schedule.obstacle(true, self.now).map(|(obstacle, _)| obstacle)
    }
}

#[test]
fn a_guest_meets_its_host_in_a_few_seconds_whoever_starts_first() {
    for (first, seconds) in [(0, 3), (1, 7)] {
        let mut world = World::invited(2);
        world.start(first);
        world.run(60);
        world.start(1 - first);
        world.run(seconds);
        assert!(world.have_met(0, 1), "{first}");
        assert_eq!(world.nodes[0].reaches[0].token, world.nodes[1].reaches[0].token);
    }
}

#[test]
fn guests_that_overwrite_each_others_calls_all_get_in() {
    let mut world = World::invited(4);
    world.start(0);
    world.run(5);
    (1..4).for_each(|guest| world.start(guest));
    world.run(45);
    assert!((1..4).all(|guest| world.have_met(0, guest)));
}

#[test]
fn a_node_that_waits_for_many_asks_little_and_is_found_within_half_a_minute() {
    let mut world = World::members(13);
    world.start(0);
    world.run_by(2 * 60 * 60, Duration::from_secs(2));
    (world.nodes[0].gets, world.nodes[0].puts) = (0, 0);
    world.run_by(u64::from(SECONDS_PER_DAY), Duration::from_secs(5));
    let Node { gets, puts, .. } = world.nodes[0];
    assert!(gets < 4_450 && puts < 12 * 28, "{gets} gets, {puts} puts");
    world.start(12);
    world.run(25);
    assert!(world.have_met(0, 12));
}

#[test]
fn the_cards_of_members_that_have_left_cause_no_traffic_after_ten_minutes() {
    let mut world = World::members(5);
    (0..5).for_each(|at| world.start(at));
    world.run(5);
    (0..5).for_each(|at| world.stop(at));
    world.start(0);
    world.run(QUICK_PERIOD.as_secs());
    (world.nodes[0].gets, world.nodes[0].puts) = (0, 0);
    world.run(30 * 60);
    let Node { gets, puts, .. } = world.nodes[0];
    assert!(gets <= 100 && puts == 0, "{gets} gets, {puts} puts");
}

#[test]
fn members_that_restart_at_new_addresses_meet_again() {
    for pause in [0, 1, 30, 3 * 60 * 60] {
        let mut world = World::members(2);
        (0..2).for_each(|at| world.start(at));
        world.run(5);
        assert!(world.have_met(0, 1));
        (0..2).for_each(|at| world.stop(at));
        (world.nodes[0].address_info, world.nodes[1].address_info) = (address_info(10), address_info(11));
        world.start(0);
        world.run_by(pause, Duration::from_secs(1));
        world.start(1);
        world.run(25);
        assert!(world.have_met(0, 1), "after {pause} s");
    }
}

#[test]
fn a_node_whose_address_changes_meets_again() {
    let mut world = World::members(2);
    (0..2).for_each(|at| world.start(at));
    world.run_by(20 * 60, Duration::from_secs(1));
    world.met.clear();
    world.nodes[1].address_info = address_info(9);
    world.run(30);
    assert!(world.have_met(0, 1));
}

#[test]
fn clocks_may_differ_by_a_day() {
    for skew in [-(SECONDS_PER_DAY as i32), -3 * 60 * 60, 3 * 60 * 60, SECONDS_PER_DAY as i32] {
        let mut world = World::invited(2);
        world.nodes[1].skew = skew;
        world.start(0);
        world.run(1);
        world.start(1);
        world.run(15);
        assert!(world.have_met(0, 1), "{skew}");
    }
}

#[test]
fn an_old_card_gets_no_packet_and_a_deserted_one_gets_one_try() {
    for (age, tries) in [(3 * 60 * 60, 0), (60, 1)] {
        let mut world = World::invited(2);
        world.start(0);
        world.run(1);
        world.stop(0);
        world.run_by(age, Duration::from_secs(60));
        world.start(1);
        world.run_by(60 * 60, Duration::from_secs(1));
        assert_eq!(world.nodes[1].reaches.len(), tries);
        assert!(world.nodes[1].reaches.iter().all(|reach| reach.stage == Stage::Open));
        assert_eq!(world.obstacle(1), Some(Obstacle::NoAnswer));
    }
}

#[test]
fn a_removed_member_cannot_keep_the_others_from_meeting() {
    let mut world = World::members(3);
    (0..3).for_each(|at| world.start(at));
    world.run(30);
    // Member 1 sleeps through the removal of member 2, which jams every bell that it ever learns.
    world.stop(1);
    let removed = world.nodes[2].peer;
    world.nodes[0].targets.retain(|target| target.relation.with != With::Peer(removed));
    world.met.clear();
    for is_awake in [false, true] {
        if is_awake {
            world.start(1);
        }
        for _ in 0..40 {
            world.run(1);
            let known = world.nodes[2].schedule.entries.iter().filter_map(|entry| entry.remote.as_ref());
            for bell in known.filter_map(|remote| SlotKey::of_signal_slot(&remote.record.signal_seed)) {
                world.slots.insert(bell.public, (u32::MAX, vec![0; 500]));
            }
        }
    }
    assert!(world.have_met(0, 1));
}

#[test]
fn a_card_of_another_peer_than_the_relations_is_ignored() {
    let mut world = World::new(3);
    let expected = world.nodes[0].peer;
    let open = |with, want| MeetingTarget { is_open: true, ..target(1, with, want) };
    world.nodes[1].targets = vec![open(With::Peer(expected), Want::Awaited)];
    for host in [2, 0] {
        world.nodes[host].targets = vec![open(With::Guests, Want::No)];
    }
    (1..3).for_each(|at| world.start(at));
    world.run(30);
    assert!(world.nodes[1].reaches.is_empty());
    world.start(0);
    world.run(10);
    assert!(world.have_met(0, 1) && !world.nodes[1].reaches[0].is_trusted);
}

#[test]
fn both_ends_learn_why_they_do_not_meet() {
    let random = |host| AddressInfo {
        nat: Some(Nat::Random { ip: [203, 0, 113, host].into() }),
        ..AddressInfo::default()
    };
    for (places, seconds, obstacle) in [
        ([random(1), random(2)], 10, Obstacle::RandomPorts),
        ([random(1), address_info(2)], 45, Obstacle::NoPath),
    ] {
        let mut world = World::invited(2);
        world.is_walled = true;
        world.nodes.iter_mut().zip(places).for_each(|(node, address_info)| node.address_info = address_info);
        world.start(1);
        world.run(RECORD_PATIENCE.as_secs() + 1);
        assert_eq!(world.obstacle(1), Some(Obstacle::NoRecord));
        world.start(0);
        world.run(seconds + limits::QUICK_READ_MAX_PAUSE.as_secs());
        assert_eq!([world.obstacle(0), world.obstacle(1)], [Some(obstacle); 2]);
        assert!(obstacle.advice("bob").contains("relay"));
        let (host, guest) = (&world.nodes[0], &world.nodes[1]);
        assert_eq!(guest.schedule.obstacle(false, world.now), Some((obstacle, Some(host.peer))));
        assert_eq!(
            host.schedule.obstacle(false, world.now),
            None,
            "the guest may have got in by another member"
        );
    }
}

#[test]
fn cards_are_put_again_after_a_silence() {
    let mut world = World::invited(1);
    world.start(0);
    world.run(1);
    world.nodes[0].schedule.set_silent(true, world.now);
    world.run_by(2 * 60 * 60, Duration::from_secs(10));
    assert_eq!(world.nodes[0].puts, 1);
    world.nodes[0].schedule.set_silent(false, world.now);
    world.run(1);
    assert_eq!(world.nodes[0].puts, 2);
}

#[test]
fn a_card_that_missed_its_slot_is_put_again_soon() {
    let mut world = World::invited(2);
    world.nodes[0].is_far = true;
    (0..2).for_each(|at| world.start(at));
    world.run(10);
    world.nodes[0].is_far = false;
    world.run(15);
    assert!(world.have_met(0, 1));
}

#[test]
fn a_peer_is_not_blamed_for_a_slot_that_this_node_did_not_reach() {
    for (publishes_record, proven) in [(false, Obstacle::NoRecord), (true, Obstacle::NoAnswer)] {
        let mut world = World::invited(2);
        (usize::from(!publishes_record)..2).for_each(|at| world.start(at));
        world.run_by(1, Duration::from_secs(1));
        world.stop(0);
        for (is_far, obstacle) in [(true, Obstacle::OutOfReach), (false, proven)] {
            world.nodes[1].is_far = is_far;
            world.run(60);
            assert_eq!(world.obstacle(1), Some(obstacle));
        }
    }
}

#[test]
fn two_of_many_members_meet_by_the_board_with_urgent_work_alone() {
    let mut world = World::at_board(13);
    for at in [5, 9] {
        world.nodes[at].room = Urgency::Now;
        world.start(at);
    }
    world.run(5);
    assert!(world.have_met(5, 9));
    assert!(world.nodes[5].puts <= 3, "the board, a call and an answer");
}

#[test]
fn a_member_that_stays_takes_the_board_over_from_one_that_leaves() {
    let mut world = World::at_board(5);
    world.nodes[0].targets.last_mut().expect("the board").want = Want::No;
    (0..2).for_each(|at| world.start(at));
    world.run(30);
    world.stop(1);
    world.run(30);
    world.start(2);
    world.run(5);
    assert!(world.have_met(0, 2));
}

#[test]
fn members_with_different_boards_meet_by_their_own_cards() {
    let mut world = World::at_board(5);
    world.nodes[0].targets.last_mut().expect("the board").relation.secret = [254; 32];
    for at in 0..2 {
        world.nodes[at].room = Urgency::Later;
        world.start(at);
    }
    world.run(5);
    assert!(world.have_met(0, 1));
}

#[test]
fn an_idle_node_answers_a_contact_within_seven_seconds() {
    for phase in [0, 2, 4, 6, 8] {
        let mut world = World::members(2);
        for (node, want) in world.nodes.iter_mut().zip([Want::No, Want::Awaited]) {
            node.targets[0] = MeetingTarget { is_contact: true, want, ..node.targets[0] };
        }
        world.start(0);
        world.run(QUICK_PERIOD.as_secs() + phase);
        world.start(1);
        world.run(7);
        assert!(world.have_met(0, 1), "{phase}");
    }
}

#[test]
fn a_metered_node_polls_seldom_and_is_still_found() {
    let mut world = World::invited(2);
    world.start(0);
    world.nodes[0].schedule.is_metered = true;
    world.run(QUICK_PERIOD.as_secs());
    world.nodes[0].gets = 0;
    world.run(1000);
    assert!((19..=21).contains(&world.nodes[0].gets), "{}", world.nodes[0].gets);
    world.start(1);
    world.run(30);
    assert!(world.have_met(0, 1));
}
