//! The built program in virtual time, on simulated machines. tests/sim/README.md explains the simulation.

mod courier;
mod departures;
mod device_names;
mod devices;
mod earlier_keys;
mod edits;
mod ephemeral_members;
mod family_relay;
mod holds;
mod holes;
mod invitations;
mod late_messages;
mod leaves;
mod message_expiry;
mod mqtt_backlog;
mod mqtt_late;
mod mqtt_leaves;
mod mqtt_syncs;
mod new_messages;
mod numbered;
mod paired_router;
mod paths;
mod presence;
mod queued_messages;
mod readers;
mod receipts;
mod redials;
mod rejoining;
mod repairs;
mod requests;
mod restarts;
mod restores;
mod retained_space;
mod retained_versions;
mod room;
mod seeing;
mod separated_owners;
mod simulation;
mod slow_members;
mod subjects;
mod suspension;
mod topology;
mod upgrades;
mod wrong_clocks;

use warren_base::testing::effort;
use warren_sim::World;

/// Runs a test in a new world. `WARREN_SEEDS=0..20` repeats it with other delays and other orders of the threads.
fn simulate(test: impl Fn(&mut World) + Sync) {
    for seed in warren_sim::seeds(0..1) {
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, &test);
    }
}

/// Returns the variants of a costly scene: all of them for `.ci/gate`, and otherwise only the first.
fn variants<T, const N: usize>(all: [T; N]) -> impl Iterator<Item = T> {
    all.into_iter().take(effort(1, N))
}
