//! A restored member and another one find each other while their inviter is off, without mDNS or a DHT.

use warren_sim::{World, serde_json::json};

use super::{back_up, restore};
use crate::{
    room::{Member, ROOM, private_room, seconds},
    simulate,
};

/// Starts a member that knows only the owner's address.
fn invite(world: &mut World, owner: &Member, name: &str) -> Member {
    let answer = world.ok(owner.machine, json!({"cmd": "invite", "room": ROOM, "role": "member"}));
    let options = ["--tcp-only", "--dht", "off", "--room", answer.text("invitation")];
    let member = Member { machine: world.add_machine(name), options: options.map(String::from).into() };
    member.start(world);
    member
}

fn wait_until_connected(world: &mut World, member: &Member, other: &Member) {
    world.poll_until("the two are connected", |world| {
        let answer = world.ok(member.machine, json!({"cmd": "peers"}));
        answer.list("peers").iter().any(|peer| peer["peerId"] == world.peer_id(other.machine))
    });
    world.run_for(seconds(5));
}

#[test]
fn a_backup_has_the_address_of_a_member_that_was_met_seconds_ago() {
    simulate(|world| {
        let [owner] = private_room(world, [&[]]);
        let members = ["first", "second"].map(|name| invite(world, &owner, name));
        wait_until_connected(world, &members[0], &members[1]);
        for member in &members {
            back_up(world, member);
        }
        world.stop(owner.machine);
        for member in &members {
            world.kill(member.machine);
            restore(world, member, true);
        }
        for member in &members {
            member.start(world);
        }
        wait_until_connected(world, &members[0], &members[1]);
    });
}

#[test]
fn a_member_that_has_joined_after_a_backup_finds_the_restored_node() {
    simulate(|world| {
        let [owner] = private_room(world, [&[]]);
        let restored = invite(world, &owner, "restored");
        wait_until_connected(world, &restored, &owner);
        back_up(world, &restored);
        let later = invite(world, &owner, "later");
        wait_until_connected(world, &restored, &later);
        world.stop(owner.machine);
        world.stop(restored.machine);
        world.run_for(seconds(10));
        restore(world, &restored, true);
        restored.start(world);
        wait_until_connected(world, &restored, &later);
    });
}
