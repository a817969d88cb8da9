//! Reacts to a shortage of memory: passes the measured usage to the subsystems, and reports a nearly used
//! budget.

use std::time::Instant;

use super::payloads::LargePayloads;
use crate::{
    base::{
        faults::{FaultList, Kind, faults},
        memory::{self, Pressure},
    },
    engine::rooms::Rooms,
    net::gossip::Router,
};

/// Passes the memory usage to the subsystems that shrink when memory is short. `mesh` is the gossip router,
/// and `large` handles the payloads that are too large to travel in a message.
pub(super) fn poll(mesh: &mut Router, rooms: &mut Rooms, large: &mut LargePayloads, now: Instant) {
    if let Some(usage) = memory::usage(now) {
        mesh.limit_cache(usage.window());
        rooms.on_memory(&usage);
        large.on_memory(&usage, now);
    }
}

/// Reports a fault while the memory budget is nearly used.
pub(super) fn review_fault(now: Instant, faults: &FaultList) {
    if let Some(usage) = memory::usage(now).filter(|usage| usage.pressure() == Pressure::Full) {
        let message = format!(
            "the memory budget of {} MiB is nearly used, so senders wait and the node may keep less; \
             if the machine has more to spare, raise the service's memory limit or --keep-bytes",
            usage.budget >> 20
        );
        faults!(faults, Kind::OverBudget).report_intermittent(&"memory", message);
    }
}
