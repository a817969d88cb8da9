//! Which nodes have to keep a message, and for how long. The exceptions of the other checks build on this.

use std::time::Duration;

use super::Oracle;
use crate::{
    plan::{FaultKind, Storage},
    record::{MessageId, RunEnd},
};

/// The default of `--keep`.
const DEFAULT_KEEP: Duration = Duration::from_secs(72 * 3600);

/// The time within which a node with `--sync always` syncs the messages of other members.
const SYNC_TIME: Duration = Duration::from_secs(35);

impl Oracle<'_> {
    /// Returns whether the nodes that have published a message had to keep it, at least until another member had it.
    pub(super) fn is_kept(&self, id: MessageId) -> bool {
        let record = self.record;
        let message = record.message(id);
        let plan = &record.plan.devices[id.author];
        // No bound drops a node's own retained messages.
        let is_stored = match (plan.storage, record.devices[id.author].runs[message.run].end) {
            (Storage::Synced, _) => true,
            (Storage::Lazy, Some((_, RunEnd::Stopped))) => {
                !record.has_had(id.author, FaultKind::concerns_disk)
            }
            (_, end) => end.is_none() && (message.is_retained || !plan.has_small_history()),
        };
        let has_lost = |device| {
            self.was_restored(device, message.time)
                || (!message.is_retained && self.has_evicted(device, message.time))
        };
        is_stored && !has_lost(id.author) && !(self.is_leaf(id.author) && has_lost(record.plan.hub))
    }

    /// Returns whether a member that has received a message at `received` has to have it at `time`.
    pub(super) fn has_to_hold(
        &self,
        holder: usize,
        id: MessageId,
        received: Duration,
        time: Duration,
    ) -> bool {
        let record = self.record;
        let plan = &record.plan.devices[holder];
        let is_disk_sound =
            plan.storage != Storage::Memory && !record.has_had(holder, FaultKind::concerns_disk);
        let mut ends = record.devices[holder].runs.iter().filter_map(|run| run.end);
        let is_stored = match ends.find(|(end, _)| (received..=time).contains(end)) {
            None => is_disk_sound || !plan.has_small_memory,
            Some((_, RunEnd::Stopped)) => is_disk_sound,
            Some((end, _)) => is_disk_sound && plan.storage == Storage::Synced && received + SYNC_TIME < end,
        };
        let may_drop = self.has_evicted(holder, received) || self.expiry(holder, id) <= time;
        is_stored && !self.was_restored(holder, received) && (record.message(id).is_retained || !may_drop)
    }

    /// Returns the time from which a device may delete a message for its age. Only running time counts towards that.
    pub(super) fn expiry(&self, device: usize, id: MessageId) -> Duration {
        self.record.message(id).time + self.keep(device)
    }

    /// Returns whether a message is older than a device's `--keep` at some time, by a correct wall clock.
    pub(super) fn is_old(&self, device: usize, id: MessageId, time: Duration) -> bool {
        self.record.age(id, time) >= self.keep(device)
    }

    pub(super) fn was_restored(&self, device: usize, since: Duration) -> bool {
        self.record.devices[device].restores.iter().any(|time| *time >= since)
    }

    /// Returns whether a run that lasted beyond some time has reported a loss at a bound of the disk.
    pub(super) fn has_evicted(&self, device: usize, since: Duration) -> bool {
        let mut runs = self.record.devices[device].runs.iter();
        runs.any(|run| run.has_reported_eviction && run.end.is_none_or(|(end, _)| end >= since))
    }

    fn keep(&self, device: usize) -> Duration {
        self.record.plan.devices[device].keep.unwrap_or(DEFAULT_KEEP)
    }
}
