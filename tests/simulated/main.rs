//! The built program in virtual time, on simulated machines. tests/sim/README.md explains the simulation.

mod departures;
mod holes;
mod numbered;
mod queued_messages;
mod room;
mod simulation;
mod wrong_clocks;

use warren_sim::World;

/// Runs a test in a new world. `WARREN_SEEDS=0..20` repeats it with other delays and other orders of the threads.
fn simulate(test: impl Fn(&mut World) + Sync) {
    for seed in warren_sim::seeds(0..1) {
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, &test);
    }
}
