//! Stories with a hub and its leaves: what arrives through power cuts, and who may read and write what.

mod fleet;

use std::time::Duration;

use self::fleet::{Fleet, HUB, LEAVES, OWNER};
use super::{
    clients::Read,
    network::{TICK, between, room},
};
use crate::engine::rooms::tests::seeds;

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
