//! A restored owner that changes the roster shuts out nobody who joined after its backup.

use warren_sim::{World, serde_json::json};

use super::{back_up, restore};
use crate::{
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate,
};

/// Starts a new member, and gives the owner the time to list it.
fn admit(world: &mut World, owner: &Member, name: &str) -> Member {
    let answer = world.ok(owner.machine, json!({"cmd": "invite", "room": ROOM, "role": "member"}));
    let address = world.address(owner.machine);
    let options =
        ["--tcp-only", "--dht", "off", "--room", answer.text("invitation"), "--bootstrap", &address];
    let member = Member { machine: world.add_machine(name), options: options.map(String::from).into() };
    member.start(world);
    member.wait_for_members(world, 1);
    world.run_for(seconds(10));
    member
}

#[test]
fn a_member_that_joined_after_the_backup_stays_when_the_restored_owner_admits_another() {
    simulate(|world| {
        let [owner] = private_room(world, [MEMORY]);
        world.run_for(seconds(10));
        back_up(world, &owner);
        let late = admit(world, &owner, "late");
        world.stop(late.machine);
        world.kill(owner.machine);
        restore(world, &owner, true);
        owner.start(world);
        let other = admit(world, &owner, "other");

        late.start(world);
        for member in [&owner, &late, &other] {
            member.wait_for_members(world, 2);
        }
        let follower = other.follow(world);
        late.publish(world, "back");
        world.poll_until("the message arrives", |world| follower.texts(world).contains(&"back".into()));
    });
}
