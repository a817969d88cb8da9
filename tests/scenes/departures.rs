//! Members that leave or are removed: the reason that a node reports, and what a removed member can still read.

use std::time::Duration;

use warren_sim::{MachineId, World, serde_json::json};

use crate::{
    room::{MEMORY, Member, ROOM, private_room, public_room, seconds},
    simulate, variants,
};

fn goodbyes(world: &World, machine: MachineId) -> usize {
    let events = world.node_events(machine).iter();
    events.filter(|event| event.is("member_left") && event.text("reason") == "goodbye").count()
}

#[test]
fn a_member_that_crashes_and_returns_has_not_said_goodbye() {
    simulate(|world| {
        let [ada, bob, cy] = public_room(world, [MEMORY; 3]);
        // It varies whether a peer learns of the restart before the new subscription.
        for _ in 0..5 {
            world.run_for(seconds(2));
            world.kill(cy.machine);
            cy.start(world);
            cy.wait_for_members(world, 2);
        }
        world.run_for(seconds(2));
        assert_eq!([goodbyes(world, ada.machine), goodbyes(world, bob.machine)], [0, 0]);
        world.stop(cy.machine);
        world.wait_until("a proper stop is reported", |world| goodbyes(world, ada.machine) == 1);
    });
}

fn remove(world: &mut World, owner: &Member, removed: &Member) {
    world.ok(owner.machine, json!({"cmd": "remove", "room": ROOM, "peerId": world.peer_id(removed.machine)}));
}

/// Removes a member that is cut off from the owner, while a third one is stopped.
fn remove_unnoticed(world: &mut World, owner: &Member, removed: &Member, absent: &Member) {
    world.stop(absent.machine);
    world.cut(owner.machine, removed.machine);
    remove(world, owner, removed);
    world.run_for(seconds(30));
}

#[test]
fn a_member_that_has_missed_a_removal_waits_for_an_owner_whose_dial_has_crossed_its_own() {
    simulate(|world| {
        let [ada, bob, cy] = private_room(world, [MEMORY; 3]);
        let at_bob = bob.follow(world);
        let at_ada = ada.follow(world);
        remove_unnoticed(world, &ada, &bob, &cy);
        world.change_link(ada.machine, cy.machine, |link| link.delay = Duration::from_millis(200));
        world.ok(ada.machine, json!({"cmd": "connect", "addr": world.address(cy.machine)}));
        cy.start(world);
        cy.publish(world, "secret");
        world.wait_until("the owner has the message", |world| at_ada.texts(world) == ["secret"]);
        assert!(world.has_logged(cy.machine, "Handshake failed"), "the dials have not crossed");
        assert!(at_bob.texts(world).is_empty());
    });
}

#[test]
fn a_removed_member_cannot_fetch_a_queued_message_before_a_distant_owner_has_answered() {
    simulate(|world| {
        let [ada, bob, cy] = private_room(world, [MEMORY; 3]);
        let at_bob = bob.follow(world);
        let at_ada = ada.follow(world);
        remove_unnoticed(world, &ada, &bob, &cy);
        world.change_link(ada.machine, cy.machine, |link| link.delay = Duration::from_millis(150));
        cy.start(world);
        cy.publish(world, "secret");
        world.wait_until("the owner has the message", |world| at_ada.texts(world) == ["secret"]);
        assert!(at_bob.texts(world).is_empty());
    });
}

#[test]
fn a_member_that_wakes_asks_its_former_neighbours_before_it_sends() {
    for is_owner_online in variants([false, true]) {
        simulate(|world| {
            let [ada, bob, cy, dee] = private_room(world, [MEMORY; 4]);
            let at_bob = bob.follow(world);
            let at_cy = cy.follow(world);
            world.run_for(seconds(40));
            world.suspend(dee.machine);
            world.cut(ada.machine, bob.machine);
            world.cut(cy.machine, bob.machine);
            remove(world, &ada, &bob);
            world.run_for(seconds(90));
            if !is_owner_online {
                world.stop(ada.machine);
            }

            world.wake(dee.machine);
            world.ok(bob.machine, json!({"cmd": "connect", "addr": world.address(dee.machine)}));
            dee.publish(world, "secret");
            world.wait_until("a member has the message", |world| at_cy.texts(world) == ["secret"]);
            assert!(at_bob.texts(world).is_empty(), "the owner is online: {is_owner_online}");
        });
    }
}

#[test]
fn a_member_that_returns_from_an_outage_does_not_wait_for_its_next_dial_of_the_owner() {
    simulate(|world| {
        let [ada, bob, cy] = private_room(world, [MEMORY; 3]);
        let at_ada = ada.follow(world);
        let at_bob = bob.follow(world);
        world.set_isolated(cy.machine, true);
        world.cut(ada.machine, bob.machine);
        remove(world, &ada, &bob);
        // By then, most of the time passes between two dials.
        world.run_for(seconds(600));
        cy.publish(world, "secret");

        world.set_isolated(cy.machine, false);
        world.ok(bob.machine, json!({"cmd": "connect", "addr": world.address(cy.machine)}));
        world.wait_until("the owner has the message", |world| at_ada.texts(world) == ["secret"]);
        assert!(at_bob.texts(world).is_empty());
    });
}
