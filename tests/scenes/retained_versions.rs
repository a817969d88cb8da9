//! Retained messages of writers that were apart, or had not seen the earlier message.

use std::time::SystemTime;

use warren_sim::{ClientId, World, serde_json::json};

use crate::{
    numbered::{link_down, meet},
    room::{MEMORY, Member, ROOM, public_room, seconds},
    simulate,
};

fn write(world: &mut World, member: &Member, text: &str) {
    let command = json!({"cmd": "send", "subject": "heater", "text": text, "retain": true, "queue": true});
    world.ok(member.machine, command);
}

#[track_caller]
fn assert_retained(world: &mut World, members: [&Member; 2], expected: &str) {
    for member in members {
        let answer = world.ok(member.machine, json!({"cmd": "history", "subject": "#", "retained": true}));
        let texts: Vec<_> = answer.list("messages").iter().map(|message| &message["text"]).collect();
        assert_eq!(texts, [expected], "at {}", world.name(member.machine));
    }
}

/// Connects a client that gets the retained messages, and then all new ones.
fn follow_last(world: &mut World, member: &Member) -> ClientId {
    let client = world.connect(member.machine);
    let request = world.send(client, json!({"cmd": "follow", "room": ROOM, "last": true}));
    assert!(world.wait_for_answer(request).is("ok"));
    client
}

fn texts_read(world: &World, client: ClientId) -> Vec<&str> {
    world.events(client).iter().filter(|event| event.is("data")).map(|event| event.text("text")).collect()
}

#[test]
fn a_follower_ends_on_the_later_of_two_messages_that_were_written_apart() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let clients = [&ada, &bob].map(|member| follow_last(world, member));
        link_down(world, &ada, &bob);
        for (member, text) in [(&ada, "on"), (&bob, "off")] {
            world.run_for(seconds(70));
            write(world, member, text);
        }
        meet(world, &ada, &bob);
        world.run_for(seconds(60));
        assert_retained(world, [&ada, &bob], "off");
        assert_eq!(clients.map(|client| texts_read(world, client)), [vec!["on", "off"], vec!["off"]]);
    });
}

#[test]
fn a_message_from_before_the_first_neighbour_replaces_an_earlier_one_but_no_later_one() {
    for (hours_ahead, has_lost_time, is_replaced) in [(0, true, false), (3, false, false), (0, true, true)] {
        simulate(|world| {
            let [ada, bob] = public_room(world, [MEMORY; 2]);
            world.kill(bob.machine);
            world.set_wall_clock(ada.machine, world.true_time() + seconds(3600 * hours_ahead));
            world.run_for(seconds(60));
            write(world, &ada, "before");
            world.run_for(seconds(60));
            if has_lost_time {
                world.set_wall_clock(bob.machine, SystemTime::UNIX_EPOCH + world.now());
            }
            world.cut(ada.machine, bob.machine);
            bob.start(world);
            let client = follow_last(world, &bob);
            write(world, &bob, "alone");
            world.run_for(seconds(5));
            if is_replaced {
                write(world, &ada, "after");
            }
            meet(world, &bob, &ada);
            world.run_for(seconds(60));
            let last = if is_replaced { "after" } else { "alone" };
            assert_retained(world, [&ada, &bob], last);
            assert_eq!(texts_read(world, client), ["alone", last]);
        });
    }
}
