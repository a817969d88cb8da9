//! Owners that change a private room while they are apart, with messages on both sides.

use warren_sim::{World, serde_json::json};

use crate::{
    courier::{reunite, wait_until_alone},
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate,
};

fn count_owners(world: &mut World, member: &Member) -> usize {
    let roster = world.ok(member.machine, json!({"cmd": "members", "room": ROOM}));
    roster.list("devices").iter().filter(|device| device["role"] == "owner").count()
}

/// The links form the chain eve - ada - cy - dee - bob. While it is cut between Cy and Dee, both Ada and Bob remove Eve.
fn remove_on_both_sides(world: &mut World, is_eve_owner: bool) {
    let members = private_room(world, [MEMORY; 5]);
    let [ada, bob, cy, dee, eve] = &members;
    let new_owners = if is_eve_owner { vec![bob, eve] } else { vec![bob] };
    for owner in &new_owners {
        let invitation = world.ok(ada.machine, json!({"cmd": "invite", "room": ROOM, "role": "owner"}));
        world.ok(owner.machine, json!({"cmd": "join", "room": invitation.text("invitation")}));
    }
    for member in &members {
        world.poll_until("all know the owners", |world| count_owners(world, member) == 1 + new_owners.len());
    }
    let followers = members.each_ref().map(|member| member.follow(world));

    for member in &members {
        world.set_isolated(member.machine, true);
    }
    for member in &members {
        wait_until_alone(world, member);
    }
    for (one, other) in [(eve, ada), (ada, cy), (dee, bob)] {
        reunite(world, one, other);
    }
    world.run_for(seconds(10));
    for owner in [ada, bob] {
        world.ok(owner.machine, json!({"cmd": "remove", "room": ROOM, "peerId": world.peer_id(eve.machine)}));
    }
    // Each says three messages while they are apart, and three when they are together.
    for numbers in [0..3, 3..6] {
        world.run_for(seconds(10));
        for member in &members[..4] {
            for number in numbers.clone() {
                let text = format!("{} {number}", world.name(member.machine));
                member.publish(world, &text);
            }
        }
        world.run_for(seconds(5));
        reunite(world, cy, dee);
        world.wait_until("all have the messages", |world| {
            followers[..4].iter().all(|follower| follower.texts(world).len() >= 4 * numbers.end)
        });
    }
    world.run_for(seconds(10));

    for follower in &followers[..4] {
        let mut texts = follower.texts(world);
        // The sort is stable, so each author's messages stay in the order in which they were read.
        texts.sort_by(|one, other| one[..2].cmp(&other[..2]));
        let names = ["ada", "bob", "cy", "dee"].into_iter();
        assert_eq!(texts, Vec::from_iter(names.flat_map(|name| (0..6).map(move |n| format!("{name} {n}")))));
    }
    assert_eq!(followers[4].texts(world), [""; 0]);
}

#[test]
fn owners_that_were_apart_lose_no_message_and_a_removed_member_gets_none() {
    simulate(|world| remove_on_both_sides(world, false));
}

#[test]
fn owners_that_were_apart_lose_no_message_and_a_removed_owner_gets_none() {
    simulate(|world| remove_on_both_sides(world, true));
}
