//! Which members count as online, and who is typing.

use std::time::Duration;

use warren_sim::{
    World,
    serde_json::{Value, json},
};

use crate::{
    numbered::{Author, assert_has_all, link_down, meet},
    room::{MEMORY, Member, ROOM, public_room, seconds},
    simulate,
    topology::linked_room,
};

const METRICS: &[&str] = &["--no-remember", "--metrics", "127.0.0.1:9464"];

/// Starts members in a row, and waits until their first announcements are over.
fn row(world: &mut World, count: usize, is_private: bool) -> Vec<Member> {
    let links: Vec<_> = (1..count).map(|index| [index - 1, index]).collect();
    let members = linked_room(world, &vec![METRICS; count], &links, is_private);
    world.run_for(seconds(20));
    members
}

/// Returns the room's entry in a member's answer to `rooms`.
fn room_at(world: &mut World, member: &Member) -> Value {
    room_entry(world, member, "rooms", "rooms")
}

/// Returns the room's entry in a list of a command's answer. The owner of a private room is in the lobby, too.
fn room_entry(world: &mut World, member: &Member, command: &str, list: &str) -> Value {
    let answer = world.ok(member.machine, json!({"cmd": command}));
    answer.list(list).iter().find(|entry| entry["room"] == ROOM).expect("the node is in the room").clone()
}

/// Returns another member's entry in a member's list of those that are online.
fn listed(world: &mut World, member: &Member, other: &Member) -> Option<Value> {
    let room = room_at(world, member);
    let online = room["members"].as_array().expect("a list of members");
    online.iter().find(|entry| entry["peerId"] == world.peer_id(other.machine)).cloned()
}

/// Returns the indices of the members that one of them counts as online.
fn online(world: &mut World, members: &[Member], at: usize) -> Vec<usize> {
    (0..members.len()).filter(|other| listed(world, &members[at], &members[*other]).is_some()).collect()
}

/// Returns the index of the member in each `member_left` event of one of them.
fn departures(world: &World, members: &[Member], at: usize) -> Vec<usize> {
    let events = world.node_events(members[at].machine).iter().filter(|event| event.is("member_left"));
    let index = |peer_id: &str| members.iter().position(|member| world.peer_id(member.machine) == peer_id);
    events.map(|event| index(event.text("peerId")).expect("a known member")).collect()
}

/// Returns how many new messages gossip has brought a member, including announcements and questions for lost members.
fn gossip_received(world: &mut World, member: &Member) -> u64 {
    let metrics = world.metrics(member.machine);
    let samples = metrics.lines().filter(|line| line.starts_with("warren_gossip_messages_total{"));
    let count = samples.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum();
    assert!(count > 0, "{metrics}");
    count
}

#[test]
fn a_node_that_is_back_at_once_after_a_crash_knows_the_names() {
    for crash in [World::kill, World::cut_power] {
        simulate(|world| {
            let [ada, bob] = public_room(world, [MEMORY; 2]);
            world.run_for(seconds(30));
            crash(world, bob.machine);
            bob.start(world);
            world.run_for(seconds(5));
            assert_eq!(listed(world, &bob, &ada).expect("ada is online")["nick"], "ada");
        });
    }
}

#[test]
fn a_dead_member_is_gone_within_a_minute_also_for_those_that_were_not_connected_to_it() {
    for is_private in [false, true] {
        simulate(|world| {
            let members = row(world, 4, is_private);
            world.cut_power(members[3].machine);
            world.run_for(seconds(50));
            assert_eq!([0, 1, 2].map(|at| online(world, &members, at)), [[1, 2], [0, 2], [0, 1]]);
            assert_eq!(departures(world, &members, 0), [3]);
        });
    }
}

#[test]
fn members_behind_a_dead_one_are_gone_until_it_is_back() {
    simulate(|world| {
        let members = row(world, 4, false);
        world.kill(members[2].machine);
        world.run_for(seconds(20));
        assert_eq!([0, 1, 3].map(|at| online(world, &members, at)), [vec![1], vec![0], vec![]]);
        members[2].start(world);
        world.run_for(seconds(25));
        assert_eq!([0, 1, 2, 3].map(|at| online(world, &members, at).len()), [3; 4]);
    });
}

/// Each time that member 2 loses its neighbour 3, it asks the room for member 0, which is no neighbour of it.
#[test]
fn a_member_that_asks_for_a_live_one_again_and_again_removes_nobody() {
    simulate(|world| {
        let members = row(world, 4, false);
        let before = gossip_received(world, &members[0]);
        for _ in 0..20 {
            world.kill(members[3].machine);
            members[3].start(world);
            world.run_for(seconds(1));
        }
        world.run_for(seconds(24));
        assert!(gossip_received(world, &members[0]) >= before + 10);
        for at in 0..3 {
            assert!(departures(world, &members, at).iter().all(|index| *index == 3), "at {at}");
        }
    });
}

#[test]
fn a_short_outage_removes_no_distant_member() {
    simulate(|world| {
        let members = row(world, 4, false);
        world.kill(members[2].machine);
        world.run_for(seconds(5));
        members[2].start(world);
        world.run_for(seconds(40));
        assert_eq!(departures(world, &members, 3), [2]);
        assert_eq!(listed(world, &members[3], &members[0]).expect("it is online")["nick"], "node0");
    });
}

#[test]
fn typing_marks_have_a_rate_and_leave_no_trace() {
    simulate(|world| {
        let members = row(world, 4, true);
        let follower = members[3].follow(world);
        let type_for = |world: &mut World, count: usize| {
            for _ in 0..count {
                world.ok(members[0].machine, json!({"cmd": "typing", "room": ROOM}));
                world.run_for(Duration::from_millis(1010));
            }
        };
        let shown = |world: &World| {
            let events = world.node_events(members[3].machine).iter();
            events.filter(|event| event.is("room_typing") && event["nick"].is_string()).count()
        };
        type_for(world, 10);
        assert_eq!(shown(world), 4);

        // Two marks wait for a paused forwarder, so that they reach it together.
        world.run_for(seconds(2));
        world.pause(members[1].machine);
        type_for(world, 4);
        world.resume(members[1].machine);
        world.run_for(seconds(1));
        assert_eq!(shown(world), 5);

        for member in &members {
            assert_eq!(room_entry(world, member, "status", "histories")["messages"], 0);
        }
        // If a mark had taken a number, this message would wait for it.
        Author::in_chat(&members[0], 0).publish_burst(world, 1);
        world.run_for(seconds(1));
        assert_has_all(world, &follower, 1);
    });
}

/// Starts a row of members that are all connected to member 0. Also returns one of them that is outside of that member's mesh.
fn wheel(world: &mut World, count: usize) -> (Vec<Member>, usize) {
    let spokes = (1..count).map(|index| [0, index]);
    let links: Vec<_> = spokes.chain((2..count).map(|index| [index - 1, index])).collect();
    let members = linked_room(world, &vec![METRICS; count], &links, false);
    world.run_for(seconds(25));
    // Such a member has only its two neighbours in the row in its own mesh.
    let outside = (2..count - 1).find(|index| room_at(world, &members[*index])["mesh"] == 2);
    (members, outside.expect("a mesh is smaller than the wheel"))
}

/// A room is large if a node sees more than 16 other members.
#[test]
fn a_large_room_is_asked_for_a_dead_member_but_not_for_a_lost_connection_outside_of_the_mesh() {
    simulate(|world| {
        let (members, outside) = wheel(world, 18);
        let before = gossip_received(world, &members[1]);
        link_down(world, &members[0], &members[outside]);
        world.run_for(seconds(20));
        assert_eq!(gossip_received(world, &members[1]), before);
        world.cut_power(members[outside].machine);
        world.run_for(seconds(50));
        assert_eq!([0, 1, 17].map(|at| departures(world, &members, at)), [[outside]; 3]);
    });
}

/// A node with more than 12 neighbours delays its comparison of histories with a further one.
#[test]
fn a_member_that_is_back_at_a_crowded_neighbour_gets_what_it_has_missed() {
    simulate(|world| {
        let (members, outside) = wheel(world, 15);
        let follower = members[outside].follow(world);
        world.set_isolated(members[outside].machine, true);
        for neighbour in [0, outside - 1, outside + 1] {
            link_down(world, &members[neighbour], &members[outside]);
        }
        Author::in_chat(&members[1], 0).publish_burst(world, 3);
        world.run_for(seconds(1));
        meet(world, &members[outside], &members[0]);
        world.run_until(seconds(10), |world| follower.events(world).count() >= 3);
        assert_has_all(world, &follower, 3);
    });
}
