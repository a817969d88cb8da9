//! Members whose clocks differ are live for each other, also without a connection between them.

use warren_sim::{World, serde_json::json};

use super::{HOUR, YEAR, set_clock};
use crate::{
    numbered::{DIRECT, kill},
    room::{Member, ROOM, private_room, public_room, seconds},
    simulate, variants,
};

const ERRORS: [[i64; 4]; 4] =
    [[YEAR, 0, 8 * HOUR, HOUR], [0, HOUR, HOUR, HOUR], [0, 0, 0, YEAR], [0, 8 * HOUR, YEAR, 2 * YEAR]];

/// Starts the members again in a row, with their clocks so many seconds ahead.
fn restart_in_row(world: &mut World, members: &[Member; 4], errors: [i64; 4]) {
    for member in members {
        kill(world, member);
    }
    for (one, other) in [(0, 2), (0, 3), (1, 3)] {
        world.cut(members[one].machine, members[other].machine);
    }
    for (member, error) in members.iter().zip(errors) {
        set_clock(world, member, error);
        member.start(world);
    }
    world.run_for(seconds(70));
}

fn online(world: &mut World, member: &Member) -> usize {
    let answer = world.ok(member.machine, json!({"cmd": "rooms"}));
    answer.list("rooms")[0]["members"].as_array().map_or(0, Vec::len)
}

/// Returns for each member whether all others take its messages for new.
///
/// The test uses typing marks, because no history has them: a mark that seems stale is never shown.
fn are_live(world: &mut World, members: &[Member; 4]) -> [bool; 4] {
    let start = world.now();
    for member in members {
        world.ok(member.machine, json!({"cmd": "typing", "room": ROOM}));
    }
    world.run_for(seconds(2));
    members.each_ref().map(|typist| {
        members.iter().filter(|other| other.machine != typist.machine).all(|other| {
            world.node_events(other.machine).iter().any(|event| {
                event.time >= start
                    && event.is("room_typing")
                    && event.text("peerId") == world.peer_id(typist.machine)
            })
        })
    })
}

fn bytes_sent(world: &mut World, members: &[Member; 4]) -> u64 {
    let sent = |member: &Member| world.ok(member.machine, json!({"cmd": "stats"}))["bytesOut"].as_u64();
    members.iter().map(sent).sum::<Option<u64>>().expect("each node counts its bytes")
}

fn check_presence(world: &mut World, members: [Member; 4], errors: [i64; 4]) {
    restart_in_row(world, &members, errors);
    assert_eq!(members.each_ref().map(|member| online(world, member)), [3; 4], "{errors:?}");
    assert_eq!(are_live(world, &members), [true; 4], "{errors:?}");
    let before = bytes_sent(world, &members);
    assert!(before > 0, "the nodes count their bytes");
    // Members with open questions announce them every 10 s. The next pings come two minutes after the start.
    world.run_for(seconds(45));
    assert_eq!(bytes_sent(world, &members), before, "{errors:?}: the questions go on");
    kill(world, &members[3]);
    world.run_for(seconds(30));
    assert_eq!([0, 1, 2].map(|index| online(world, &members[index])), [2; 3], "{errors:?}");
}

#[test]
fn members_of_a_public_room_are_listed_until_they_die_and_the_questions_end() {
    for errors in variants(ERRORS) {
        simulate(|world| {
            let members = public_room(world, [DIRECT; 4]);
            check_presence(world, members, errors);
        });
    }
}

#[test]
fn members_of_a_private_room_are_listed_until_they_die_and_the_questions_end() {
    for errors in variants(ERRORS) {
        simulate(|world| {
            let mut members = private_room(world, [DIRECT; 4]);
            // The invitation will have expired by some of the clocks. So the owner's roster has to reach all members first,
            // and their last option names the room instead.
            world.run_for(seconds(15));
            for member in &mut members {
                member.options.pop();
                member.options.push(ROOM.into());
            }
            check_presence(world, members, errors);
        });
    }
}

#[test]
fn two_members_whose_clocks_are_set_back_become_live_again() {
    simulate(|world| {
        let members = public_room(world, [DIRECT; 4]);
        restart_in_row(world, &members, [YEAR; 4]);
        for index in [0, 3] {
            set_clock(world, &members[index], 100 * HOUR);
        }
        world.run_for(seconds(1));
        let live = are_live(world, &members);
        assert!(!live[0] && !live[3], "each looks like a replay");
        world.run_for(seconds(60));
        assert_eq!(are_live(world, &members), [true; 4]);
    });
}
