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
        is_stored
            && !self.was_restored(id.author, message.time)
            && !(self.is_leaf(id.author) && self.has_expired_behind_hub(id))
            && [id.author, self.publisher(id)]
                .iter()
                .all(|device| !self.may_have_lost(*device, id, message.time))
    }

    /// Returns whether a member that has received a message at `received` has to have it at `time`.
    pub(super) fn has_to_hold(
        &self,
        holder: usize,
        id: MessageId,
        received: Duration,
        time: Duration,
    ) -> bool {
        self.has_stored(holder, id, received, time) && !self.may_have_lost(holder, id, received)
    }

    /// Returns the same as [`Oracle::has_to_hold`], but as if no disk were damaged or too small.
    pub(super) fn has_stored(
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
        let is_young = record.message(id).is_retained || time < self.expiry(holder, id);
        is_stored && is_young && !self.was_restored(holder, received)
    }

    /// Returns the time from which a device may delete a message for its age. Only running time counts towards that.
    pub(super) fn expiry(&self, device: usize, id: MessageId) -> Duration {
        let published = self.record.message(id).time;
        let expiry = published + self.keep(device);
        self.record.next_idle_days(published).map_or(expiry, |days| days.min(expiry))
    }

    /// Returns whether a message is older than a device's `--keep` at some time, by a correct wall clock.
    pub(super) fn is_old(&self, device: usize, id: MessageId, time: Duration) -> bool {
        self.record.true_length(self.record.message(id).time..time) >= self.keep(device)
    }

    /// Returns whether a restored hub may be unable to get a message again, since it has expired at its author.
    pub(super) fn has_expired_behind_hub(&self, id: MessageId) -> bool {
        let record = self.record;
        self.was_restored(record.plan.hub, record.message(id).time)
            && self.expiry(id.author, id) <= record.end
    }

    pub(super) fn was_restored(&self, device: usize, since: Duration) -> bool {
        self.record.devices[device].restores.iter().any(|time| *time >= since)
    }

    /// Returns whether a run that lasted beyond some time has reported a loss at a bound of the disk.
    pub(super) fn has_evicted(&self, device: usize, since: Duration) -> bool {
        let mut runs = self.record.devices[device].runs.iter();
        runs.any(|run| run.has_reported_eviction && run.end.is_none_or(|(end, _)| end >= since))
    }

    /// Returns whether a device's disk has lost messages since some time, because it was damaged or full.
    pub(super) fn has_lost_stored(&self, device: usize, since: Duration) -> bool {
        self.was_damaged(device, since) || self.has_evicted(device, since)
    }

    /// Returns whether a device has a `--keep-disk` or `--keep-bytes` that its scenario can exceed.
    pub(super) fn has_small_bound(&self, device: usize) -> bool {
        let plan = &self.record.plan.devices[device];
        plan.has_small_history() || plan.has_small_disk
    }

    /// Returns whether such a loss can have hit a message. A full disk drops no retained messages.
    fn may_have_lost(&self, device: usize, id: MessageId, since: Duration) -> bool {
        self.was_damaged(device, since)
            || (!self.record.message(id).is_retained && self.has_evicted(device, since))
    }

    fn was_damaged(&self, device: usize, since: Duration) -> bool {
        self.record.devices[device].damages.iter().any(|time| *time >= since)
    }

    fn keep(&self, device: usize) -> Duration {
        self.record.plan.devices[device].keep.unwrap_or(DEFAULT_KEEP)
    }
}
