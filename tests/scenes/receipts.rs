//! When a member counts as having a message, and when the readings of other members reach its disk.

use std::time::Duration;

use warren_sim::{World, serde_json::json};

use crate::{
    courier::{members_apart, restart, reunite, stored_envelopes, wait_until_alone},
    room::{DISK, MEMORY, Member, ROOM, public_room, seconds},
    simulate,
};

/// Returns the numbers of the messages in a member's outbox.
fn outbox(world: &mut World, member: &Member) -> Vec<usize> {
    let answer = world.ok(member.machine, json!({"cmd": "outbox"}));
    let texts = answer.list("lines").iter().map(|line| line["text"].as_str().expect("a text"));
    texts.map(|text| text.parse().expect("a number")).collect()
}

/// A node remembers 16 ranges of a run. With more, it closes the earliest holes as if their messages had arrived.
#[test]
fn holes_that_a_member_has_closed_are_no_receipts_when_the_others_are_filled() {
    const MESSAGES: usize = 61;
    simulate(|world| {
        let ([ada, bob], courier) = members_apart(world, [DISK; 2], false);
        reunite(world, &ada, &bob);
        ada.wait_for_members(world, 1);
        world.run_for(seconds(5));
        // Ada signs the messages, since she does not know yet that the link is dead.
        world.cut(ada.machine, bob.machine);
        for number in 0..MESSAGES {
            world.ok(
                ada.machine,
                json!({"cmd": "send", "room": ROOM, "text": number.to_string(), "outbox": true}),
            );
        }
        wait_until_alone(world, &ada);
        wait_until_alone(world, &bob);
        let all = stored_envelopes(world, ada.machine);
        assert_eq!(all.len(), MESSAGES);

        let mut follower = bob.follow(world);
        courier.arrive(world, &bob, &Vec::from_iter(all.iter().step_by(2).cloned()));
        world.wait_until("Bob gives up the holes", |world| follower.gaps(world).len() == MESSAGES / 2);
        follower.disconnect(world);
        courier.leave(world);
        courier.deliver(world, &bob, &all[30..]);
        restart(world, &bob);

        reunite(world, &ada, &bob);
        world.poll_until("Bob confirms messages", |world| outbox(world, &ada).len() < MESSAGES);
        world.run_for(seconds(10));
        assert_eq!(outbox(world, &ada), Vec::from_iter(0..30));
    });
}

/// What happens around a reading that Ada sends to Bob.
#[derive(Clone, Copy, PartialEq)]
enum Case {
    Nothing,
    HalfAMinutePasses,
    FollowerBefore,
    FollowerAfter,
    NeighbourCompares,
    NoThirdMember,
    AuthorCrashes,
}

/// Asserts whether Bob has stored the reading when he crashes, and that he has it once after his restart in any case.
fn check_commit(case: Case, is_stored: bool) {
    simulate(|world| {
        let [ada, bob, cy] = public_room(world, [MEMORY, DISK, MEMORY]);
        if case == Case::NoThirdMember {
            world.stop(cy.machine);
        }
        // The first comparisons of histories are over by then.
        world.run_for(seconds(20));
        if case == Case::FollowerBefore {
            bob.follow(world);
        }
        world.ok(ada.machine, json!({"cmd": "send", "room": ROOM, "subject": "temp", "text": "21"}));
        world.run_for(seconds(2));
        match case {
            Case::HalfAMinutePasses => world.run_for(seconds(30)),
            Case::FollowerAfter => drop(bob.follow(world)),
            Case::NeighbourCompares => fetch_as_newcomer(world, &bob, [&ada, &cy]),
            Case::AuthorCrashes => world.kill(ada.machine),
            Case::Nothing | Case::FollowerBefore | Case::NoThirdMember => {}
        }
        world.run_for(Duration::from_millis(500));
        world.kill(bob.machine);
        assert_eq!(stored_envelopes(world, bob.machine).len(), usize::from(is_stored));

        bob.start(world);
        let follower = bob.follow(world);
        world.wait_until("Bob has the reading", |world| !follower.texts(world).is_empty());
        world.run_for(seconds(10));
        assert_eq!(follower.texts(world), ["21"]);
    });
}

/// Starts a member that reaches only `source`, and waits until it has fetched the reading.
fn fetch_as_newcomer(world: &mut World, source: &Member, others: [&Member; 2]) {
    let machine = world.add_machine("dee");
    for other in others {
        world.cut(machine, other.machine);
    }
    let address = world.address(source.machine);
    world.start(machine, &["--tcp-only", "--dht", "off", "--room", ROOM, "--bootstrap", &address]);
    world.poll_until("the newcomer has the reading", |world| {
        !world.ok(machine, json!({"cmd": "history", "subject": "temp"})).list("messages").is_empty()
    });
}

#[test]
fn a_reading_waits_for_a_later_commit_and_is_fetched_again_after_a_crash() {
    check_commit(Case::Nothing, false);
    check_commit(Case::HalfAMinutePasses, true);
}

#[test]
fn a_reading_that_a_cursor_or_a_receipt_counts_does_not_wait() {
    for case in [Case::FollowerBefore, Case::FollowerAfter, Case::NeighbourCompares] {
        check_commit(case, true);
    }
}

#[test]
fn a_reading_that_few_members_have_does_not_wait() {
    for case in [Case::NoThirdMember, Case::AuthorCrashes] {
        check_commit(case, true);
    }
}
