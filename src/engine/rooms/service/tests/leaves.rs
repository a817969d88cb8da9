//! Stories with a hub and its leaves: what arrives through power cuts, and who may read and write what.

mod fleet;

use std::time::Duration;

use self::fleet::{Fleet, HUB, LEAVES, OWNER};
use super::{
    clients::Read,
    network::{TICK, between, room},
};
use crate::{
    base::model::leaf::COMMAND_LIFETIME,
    engine::rooms::{series::Value, tests::seeds},
};

/// Lines a second of each source.
const RATE: f64 = 0.5;

/// Longer than a dead connection, the longest pause between calls and an acknowledgement take.
const SETTLING: Duration = Duration::from_secs(150);

#[test]
fn each_reading_and_each_command_arrives_once_through_power_cuts_at_either_end() {
    for seed in seeds(0..2) {
        fastrand::seed(seed);
        let mut fleet = Fleet::new(subjects());
        (0..30).for_each(|_| disturb(&mut fleet));
        settle(&mut fleet);
        for (number, source) in fleet.sources.iter().enumerate() {
            let accepted = source.take_accepted();
            assert!(!accepted.is_empty(), "seed {seed}: nothing was said under {}", source.subject);
            for at in (0..LEAVES.end).filter(|at| source.is_for(*at)) {
                let (mut read, subject) =
                    (fleet.network.machines[at].follower.lines_of(number), &source.subject);
                // Between members, the tail of a run that a crash has ended can come late.
                if at == OWNER {
                    read.sort_unstable();
                }
                let lost: Vec<_> = accepted.iter().filter(|index| !read.contains(index)).collect();
                let is_right = lost.is_empty() && read.is_sorted_by(|one, next| one < next);
                assert!(
                    is_right,
                    "seed {seed}: {subject} of {} at {at}: lost {lost:?}, read {read:?}",
                    source.at
                );
            }
        }
        for machine in &fleet.network.machines[LEAVES] {
            assert_eq!(machine.node.rooms.only_copies(&room()), 0, "seed {seed}");
            assert!(!machine.follower.log.iter().any(|read| matches!(read, Read::Gap { .. })), "seed {seed}");
        }
    }
}

#[test]
fn a_leaf_has_only_its_own_subjects_and_nothing_passes_a_removed_leaf_or_hub() {
    for seed in seeds(0..2) {
        fastrand::seed(seed);
        let forged = ["n3/t", "all/c", "to/n3/c", "n22/t"].map(|subject| (LEAVES.start, subject.into()));
        let mut fleet = Fleet::new(subjects().chain(forged));
        (0..fastrand::u8(2..10)).for_each(|_| disturb(&mut fleet));
        settle(&mut fleet);
        let removed = if seed % 2 == 0 { HUB } else { fastrand::usize(LEAVES) };
        remove(&mut fleet, removed);
        let before: Vec<_> = fleet.sources.iter().map(|source| source.said()).collect();
        (0..10).for_each(|_| disturb(&mut fleet));
        settle(&mut fleet);
        for (number, source) in fleet.sources.iter().enumerate() {
            for at in (0..LEAVES.end).filter(|at| *at != source.at) {
                let latest = fleet.network.machines[at].follower.lines_of(number).into_iter().max();
                let is_open = number < subjects().count() && source.is_for(at);
                let is_still_open = is_open && ![HUB, at, source.at].contains(&removed);
                let (found, subject) = ([latest.is_some(), latest >= Some(before[number])], &source.subject);
                assert_eq!(
                    found,
                    [is_open, is_still_open],
                    "seed {seed}: {subject} of {} at {at}",
                    source.at
                );
            }
        }
        for (at, leaf) in LEAVES.map(|at| (at, &fleet.network.machines[at])) {
            assert!(!fleet.network.machines[OWNER].node.rooms.membership().lists(&leaf.id));
            assert_eq!(leaf.node.rooms.only_copies(&room()) > 0, [HUB, at].contains(&removed), "seed {seed}");
        }
    }
}

/// How a command is kept from reaching the leaves.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Outage {
    Cut,
    Stalled,
    LeavesOff,
    HubRestart,
    HubPaused,
}

#[test]
fn a_leaf_gets_no_old_command_with_qos_0_whatever_its_clock_shows() {
    fastrand::seed(0);
    let mut fleet = Fleet::new(std::iter::empty());
    for (at, (has_lost_time, error)) in LEAVES.zip([(false, 0), (true, 0), (false, 86_400)]) {
        fleet.kill(at);
        fleet.network.machines[at].has_lost_time = has_lost_time;
        fleet.network.machines[at].error = error;
        fleet.start(at);
    }
    let outages = [Outage::Cut, Outage::Stalled, Outage::LeavesOff, Outage::HubRestart, Outage::HubPaused];
    for (round, outage) in outages.into_iter().enumerate() {
        let command = |fleet: &mut Fleet, index: usize, qos: u8, is_retained: bool| {
            let text = format!("{round} {index}");
            let value = Value { subject: "all/door", qos, properties: &[], bytes: text.as_bytes() };
            fleet.publish(OWNER, value, is_retained);
            fleet.run(Duration::from_secs(1), 0.0);
        };
        fleet.run(Duration::from_secs(10), 0.0);
        command(&mut fleet, 0, 0, false);
        set_outage(&mut fleet, outage, true);
        command(&mut fleet, 1, 0, false);
        command(&mut fleet, 2, 1, false);
        command(&mut fleet, 3, 0, true);
        if outage != Outage::HubRestart {
            fleet.run(COMMAND_LIFETIME, 0.0);
        }
        set_outage(&mut fleet, outage, false);
        fleet.run(Duration::from_secs(20), 0.0);
        command(&mut fleet, 4, 0, false);
        fleet.run(Duration::from_secs(5), 0.0);
        for at in LEAVES {
            let mut read = fleet.network.machines[at].follower.lines_of(round);
            // The retained message can come twice after the hub's crash, which has no bearing on its age.
            read.dedup_by(|one, next| outage == Outage::HubRestart && [*one, *next] == [3, 3]);
            assert_eq!(read, [0, 2, 3, 4], "{outage:?} at {at}");
        }
    }
}

#[test]
fn old_readings_with_qos_0_reach_the_hub() {
    fastrand::seed(0);
    let mut fleet = Fleet::new(std::iter::empty());
    for (round, outage) in [Outage::Cut, Outage::Stalled].into_iter().enumerate() {
        set_outage(&mut fleet, outage, true);
        let text = format!("{round} 0");
        fleet.publish(
            LEAVES.start,
            Value { subject: "n2/t", qos: 0, properties: &[], bytes: text.as_bytes() },
            false,
        );
        fleet.run(2 * COMMAND_LIFETIME, 0.0);
        set_outage(&mut fleet, outage, false);
        fleet.run(Duration::from_secs(10), 0.0);
        assert_eq!(fleet.network.machines[HUB].follower.lines_of(round), [0], "{outage:?}");
    }
}

#[test]
fn a_hub_finds_the_prefixes_of_members_on_its_disk_and_then_remembers_them() {
    fastrand::seed(0);
    let mut fleet = Fleet::new(std::iter::empty());
    // The history is now like one that 0.5 has stored.
    let ledger = fleet.network.machines[HUB].node.rooms.shared.log.ledger_mut(&room()).expect("a ledger");
    ledger.crossings.prefixes = None;
    set_outage(&mut fleet, Outage::Cut, true);
    let filler = format!("0 0 {}", "x".repeat(12_000));
    let subjects = [["first/a"].as_slice(), &["filler"; 40], &["last/a", "to/shed/do"]].concat();
    for subject in subjects {
        fleet.publish(OWNER, Value { subject, qos: 1, properties: &[], bytes: filler.as_bytes() }, false);
    }
    fleet.publish(LEAVES.start, Value { subject: "n2/t", qos: 1, properties: &[], bytes: b"0 0" }, false);
    let restart = |fleet: &mut Fleet| {
        fleet.run(Duration::from_secs(70), 0.0);
        fleet.kill(HUB);
        fleet.start(HUB);
    };
    let used = |fleet: &mut Fleet, name| {
        fleet.network.machines[HUB].node.rooms.bridge().expect("leaves").is_prefix_used(&room(), name)
    };
    restart(&mut fleet);
    assert_eq!(used(&mut fleet, "first"), None);
    set_outage(&mut fleet, Outage::Cut, false);
    fleet.run(Duration::from_secs(10), 0.0);
    fleet.publish(OWNER, Value { subject: "new", qos: 0, properties: &[], bytes: b"0 0" }, false);
    restart(&mut fleet);
    assert_eq!(["first", "LAST", "new"].map(|name| used(&mut fleet, name)), [Some(true); 3]);
    assert_eq!(["shed", "n2", "firs"].map(|name| used(&mut fleet, name)), [Some(false); 3]);
}

fn set_outage(fleet: &mut Fleet, outage: Outage, is_on: bool) {
    match (outage, is_on) {
        (Outage::HubPaused, true) => fleet.network.pause(HUB),
        (Outage::HubPaused, false) => fleet.network.resume(HUB, false),
        (Outage::HubRestart, false) => {
            fleet.kill(HUB);
            fleet.start(HUB);
        }
        _ => {}
    }
    for at in LEAVES {
        match outage {
            Outage::Cut | Outage::HubRestart => fleet.ends[at].is_cut = is_on,
            Outage::Stalled => fleet.ends[at].is_stalled = is_on,
            Outage::LeavesOff if is_on => fleet.kill(at),
            Outage::LeavesOff => fleet.start(at),
            Outage::HubPaused => {}
        }
    }
}

/// Who writes under which subject.
fn subjects() -> impl Iterator<Item = (usize, String)> {
    let single =
        LEAVES.flat_map(|at| [(at, format!("n{at}/t")), ([OWNER, HUB][at % 2], format!("to/n{at}/c"))]);
    single.chain([(OWNER, "all/c".into()), (HUB, "all/c".into()), (OWNER, "office/t".into())])
}

/// Lets some time pass, and begins or ends a fault.
fn disturb(fleet: &mut Fleet) {
    fleet.run(between(TICK, Duration::from_secs(6)), RATE);
    let at = if fastrand::bool() { HUB } else { fastrand::usize(LEAVES) };
    if !fleet.is_running(at) {
        return fleet.start(at);
    }
    if at != HUB && fastrand::u8(..3) == 0 {
        fleet.ends[at].is_cut ^= true;
        return;
    }
    // Most cuts come while received lines wait for their commit, or just after it.
    for _ in 0..100 {
        if !fleet.network.machines[at].node.rooms.is_blocked() {
            fleet.run(TICK, RATE);
        }
    }
    fleet.run(TICK * fastrand::u32(..3), RATE);
    fleet.kill(at);
    if fastrand::bool() {
        fleet.start(at);
    }
}

/// Ends all faults, has each source say more, and waits until that has arrived.
fn settle(fleet: &mut Fleet) {
    for at in HUB..LEAVES.end {
        fleet.ends[at].is_cut = false;
        if !fleet.is_running(at) {
            fleet.start(at);
        }
    }
    fleet.run(Duration::from_secs(30), RATE);
    fleet.run(SETTLING, 0.0);
}

fn remove(fleet: &mut Fleet, at: usize) {
    let (peer, machines) = (fleet.network.machines[at].id, &mut fleet.network.machines);
    if at == HUB {
        machines[OWNER]
            .node
            .in_rooms(|rooms, _| rooms.edit_rosters().expel(&room(), &peer))
            .expect("an owner");
        // The hub has to learn of it.
        fleet.run(Duration::from_secs(10), 0.0);
    } else {
        fleet.hub.remove(peer, true, &mut machines[HUB].node.rooms, &mut fleet.ends[HUB].links);
    }
}
