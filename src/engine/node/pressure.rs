//! Passes the measurements of the memory on to the subsystems that the loop owns.

use std::time::Instant;

use super::Node;
use crate::base::{
    faults::{FaultList, Kind, faults},
    memory::{self, Pressure},
};

impl Node {
    pub(super) fn poll_memory(&mut self, now: Instant) {
        if let Some(usage) = memory::usage(now) {
            self.swarm.behaviour_mut().mesh.limit_cache(usage.window());
            self.rooms.on_memory(&usage);
            self.large.on_memory(&usage, now);
        }
    }
}

pub(super) fn review_fault(now: Instant, faults: &FaultList) {
    if let Some(usage) = memory::usage(now).filter(|usage| usage.pressure() == Pressure::Full) {
        let message = format!(
            "the memory budget of {} MiB is nearly used, so senders wait and the node may keep less; \
             if the machine has more to spare, raise the service's memory limit or --keep-bytes",
            usage.budget >> 20
        );
        faults!(faults, Kind::OverBudget).occur(&"memory", message);
    }
}
