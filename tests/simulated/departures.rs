//! The reason that a node reports when a member has left.

use warren_sim::{MachineId, World};

use crate::{
    room::{MEMORY, public_room, seconds},
    simulate,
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
