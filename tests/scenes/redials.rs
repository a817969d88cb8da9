//! How soon a node tries again to reach a peer that has restarted.

use warren_sim::{MachineId, World};

use crate::{room::seconds, simulate};

fn connections(world: &World, machine: MachineId) -> usize {
    world.node_events(machine).iter().filter(|event| event.is("peer_connected")).count()
}

#[test]
fn a_bootstrap_peer_is_dialled_at_once_after_each_of_many_quick_restarts() {
    simulate(|world| {
        let [server, client] = ["server", "client"].map(|name| world.add_machine(name));
        // Without discovery, nothing but the client's own redial connects the two.
        let options = ["--no-discovery"];
        world.start(server, &options);
        world.start(client, &["--no-discovery", "--bootstrap", &world.quic_address(server)]);
        for restart in 0..7 {
            assert!(world.run_until(seconds(3), |world| connections(world, server) > 0), "restart {restart}");
            world.run_for(seconds(2));
            world.stop(server);
            world.start(server, &options);
        }
    });
}

#[test]
fn a_host_that_is_started_late_is_found_within_seconds() {
    for has_run_before in [false, true] {
        simulate(|world| {
            let [server, client] = ["server", "client"].map(|name| world.add_machine(name));
            let options = ["--no-discovery"];
            world.start(server, &options);
            let address = world.quic_address(server);
            if !has_run_before {
                world.stop(server);
            }
            world.start(client, &["--no-discovery", "--relay", &address]);
            if has_run_before {
                world.wait_until("the client is connected", |world| connections(world, server) > 0);
                world.stop(server);
            }
            world.run_for(seconds(240));
            world.start(server, &options);
            assert!(world.run_until(seconds(10), |world| connections(world, server) > 0));
        });
    }
}
