//! A member that leaves a private room and joins it at once sees the others again.

use warren_sim::{World, serde_json::json};

use crate::{
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate,
};

fn member_count(world: &mut World, node: &Member) -> usize {
    let answer = world.ok(node.machine, json!({"cmd": "rooms"}));
    let room = answer.list("rooms").iter().find(|room| room["room"] == ROOM).expect("the room is joined");
    room["members"].as_array().map_or(0, Vec::len)
}

#[test]
fn a_goodbye_does_not_end_the_subscription_that_has_overtaken_it() {
    simulate(|world| {
        let members = private_room(world, [MEMORY; 2]);
        for round in 0..12 {
            // A member answers a newcomer at most every 10 s.
            world.run_for(seconds(12));
            for command in ["leave", "join"] {
                world.ok(members[round % 2].machine, json!({"cmd": command, "room": ROOM}));
            }
            world.run_for(seconds(3));
            assert_eq!(members.each_ref().map(|node| member_count(world, node)), [1, 1], "round {round}");
        }
    });
}
