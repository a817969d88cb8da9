//! The built program in virtual time, on simulated machines. tests/sim/README.md explains the simulation.

mod counter;
mod departures;
mod holes;
mod message_expiry;
mod numbered;
mod presence;
mod queued_messages;
mod readers;
mod restarts;
mod retained_versions;
mod room;
mod simulation;
mod slow_members;
mod topology;
mod upgrades;
mod wrong_clocks;

use warren_sim::World;

/// Runs a test in a new world. `WARREN_SEEDS=0..20` repeats it with other delays and other orders of the threads.
fn simulate(test: impl Fn(&mut World) + Sync) {
    for seed in warren_sim::seeds(0..1) {
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, &test);
    }
}
