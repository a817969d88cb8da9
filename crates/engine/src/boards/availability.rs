//! Whether this board is held or drained, and the state file that keeps both over a reboot. This module takes
//! the time as an argument.
//!
//! A hold ends when its holder reports that its command has stopped, or when the command must have stopped (see
//! [`lease_time`]). The time of day plays no part, and after a start the board counts from the beginning.
//!
//! ```text
//! warren board 1
//! drained
//! hold PEER ID
//! ```

use std::{
    path::Path,
    time::{Duration, Instant},
};

use futures::channel::oneshot;
use warren_base::{faults::FaultList, store::StateFile, text_input};

use crate::{
    api::boards::{Hold, HoldStatus, Terms},
    logs,
    settings::jobs::{STOP_TIME, TimeLimits, lease_time},
};

const HEADER: &str = "warren board 1";

/// Maximum size of the file, which has three short lines.
const FILE_BYTES: u64 = 1024;

pub(crate) struct Availability {
    held: Option<Held>,
    is_drained: bool,
    limits: TimeLimits,
    file: StateFile,
    /// Dropping this outdates the latest result of [`Self::terms`].
    watcher: Option<oneshot::Sender<()>>,
}

struct Held {
    hold: Hold,
    /// The time of the holder's latest heartbeat, or of this node's start.
    renewed_at: Instant,
    /// The hold's age at `renewed_at`.
    age: Duration,
    /// The time limit by which the holder stops its command. A reload changes it only once the holder has called again.
    known_limit: Option<Duration>,
    /// When the board is free unless the hold is renewed.
    free_at: Instant,
    /// Whether the hold is over, so that it has no more jobs and is not renewed.
    is_ending: bool,
}

impl Availability {
    pub(super) fn open(path: Option<&Path>, faults: &FaultList, now: Instant) -> Self {
        let (file, bytes) = StateFile::open(path, FILE_BYTES, faults);
        let mut availability = Availability {
            held: None,
            is_drained: false,
            limits: TimeLimits::default(),
            file,
            watcher: None,
        };
        for (_, line) in text_input::entries(&text_input::decode(&bytes.unwrap_or_default())) {
            if let Some(hold) = parse_hold(line) {
                availability.held = Some(Held::new(hold, Duration::ZERO, None, now));
            } else if line == "drained" {
                availability.is_drained = true;
            } else if line != HEADER {
                availability.file.set_damaged();
            }
        }
        availability
    }

    pub(crate) fn terms(&mut self) -> Terms {
        let (watcher, outdated) = oneshot::channel();
        self.watcher = Some(watcher);
        let stored = self.file.written();
        Terms {
            hold: self.hold(),
            is_hold_ending: self.held.as_ref().is_some_and(|held| held.is_ending),
            is_drained: self.is_drained,
            limits: self.limits,
            stored,
            outdated,
        }
    }

    /// Describes the hold, without the holder's name.
    pub(crate) fn hold_status(&self, now: Instant) -> Option<HoldStatus> {
        let held = self.held.as_ref()?;
        Some(HoldStatus {
            holder: held.hold.holder,
            name: None,
            silent_for: now.saturating_duration_since(held.renewed_at),
            free_in: held.free_at.saturating_duration_since(now),
        })
    }

    /// Ends the hold for the board's owner, and returns whether there is one. A holder that is in reach gets the
    /// time to stop its command. For one that has been silent for that time, the owner vouches.
    pub(crate) fn revoke(&mut self, now: Instant) -> bool {
        let Some(held) = &mut self.held else { return false };
        held.free_at = held.renewed_at + STOP_TIME;
        self.begin_ending("was released");
        self.poll(now);
        true
    }

    pub(crate) fn file(&self) -> &StateFile {
        &self.file
    }

    pub(crate) fn set_drained(&mut self, is_drained: bool) {
        self.is_drained = is_drained;
        self.on_change();
    }

    pub(super) fn set_limits(&mut self, limits: TimeLimits) {
        self.limits = limits;
        self.watcher = None;
    }

    pub(super) fn is_drained(&self) -> bool {
        self.is_drained
    }

    pub(super) fn hold(&self) -> Option<Hold> {
        self.held.as_ref().map(|held| held.hold)
    }

    /// Begins a hold, unless there is one.
    pub(super) fn take(&mut self, hold: Hold, known_limit: Option<Duration>, now: Instant) {
        if self.held.is_none() {
            logs::info!("{} holds this board", hold.holder);
            self.held = Some(Held::new(hold, Duration::ZERO, known_limit, now));
            self.on_change();
        }
    }

    /// Renews a hold whose holder has called again. The hold has at least this age.
    pub(super) fn resume(&mut self, hold: Hold, age: Duration, known_limit: Option<Duration>, now: Instant) {
        if let Some(held) = &mut self.held
            && held.hold == hold
            && !held.is_ending
        {
            let counted_age = held.age.saturating_add(now.saturating_duration_since(held.renewed_at));
            *held = Held::new(hold, age.max(counted_age), known_limit, now);
            self.poll(now);
        }
    }

    /// Records a heartbeat.
    pub(super) fn renew(&mut self, hold: Hold, now: Instant) {
        if let Some(held) = &self.held {
            self.resume(hold, Duration::ZERO, held.known_limit, now);
        }
    }

    /// Frees the board of a holder whose command has stopped.
    pub(super) fn release(&mut self, hold: Hold) {
        if self.hold() == Some(hold) {
            self.end("has ended");
        }
    }

    pub(super) fn poll(&mut self, now: Instant) {
        if self.limit_reached_at().is_some_and(|at| at <= now) {
            self.begin_ending("has reached --max-hold-time");
        }
        if self.held.as_ref().is_some_and(|held| held.free_at <= now) {
            self.end("has ended, because its holder is silent");
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let free_at = self.held.as_ref()?.free_at;
        Some(self.limit_reached_at().map_or(free_at, |at| at.min(free_at)))
    }

    /// Returns when `--max-hold-time` ends a hold that is not yet ending.
    fn limit_reached_at(&self) -> Option<Instant> {
        let held = self.held.as_ref().filter(|held| !held.is_ending)?;
        Some(held.renewed_at + self.limits.hold?.saturating_sub(held.age))
    }

    fn begin_ending(&mut self, why: &str) {
        if let Some(held) = &mut self.held {
            logs::info!("the hold of {} {why}", held.hold.holder);
            held.is_ending = true;
            self.watcher = None;
        }
    }

    fn end(&mut self, how: &str) {
        if let Some(held) = self.held.take() {
            logs::info!("the hold of {} {how}", held.hold.holder);
            self.on_change();
        }
    }

    fn on_change(&mut self) {
        let mut text = format!("{HEADER}\n");
        if self.is_drained {
            text += "drained\n";
        }
        if let Some(Hold { holder, id }) = self.hold() {
            text += &format!("hold {holder} {id}\n");
        }
        // A file that was unreadable at the start accepts writes only after this. The present state replaces it.
        self.file.take_recovered();
        self.file.write(text.into_bytes());
        self.watcher = None;
    }
}

impl Held {
    fn new(hold: Hold, age: Duration, known_limit: Option<Duration>, now: Instant) -> Self {
        let free_at = now + lease_time(age, known_limit) + STOP_TIME;
        Held { hold, renewed_at: now, age, known_limit, free_at, is_ending: false }
    }
}

fn parse_hold(line: &str) -> Option<Hold> {
    let (holder, id) = line.strip_prefix("hold ")?.split_once(' ')?;
    Some(Hold { holder: holder.parse().ok()?, id: id.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use warren_base::testing::peer;

    use super::*;
    use crate::{files::TestDir, settings::jobs::ABSENCE};

    #[test]
    fn a_hold_outlasts_a_restart_for_as_long_as_its_holder_waits() {
        let dir = TestDir::new();
        let path = dir.0.join("board");
        let now = Instant::now();
        let hold = Hold { holder: peer(1), id: 7 };
        let mut before = Availability::open(Some(&path), &FaultList::default(), now);
        before.take(hold, None, now);
        smol::future::block_on(before.file.flush());
        let mut after = Availability::open(Some(&path), &FaultList::default(), now);
        after.poll(now + ABSENCE);
        assert_eq!(after.hold(), Some(hold));
        after.poll(now + ABSENCE + STOP_TIME);
        assert_eq!(after.hold(), None);
        smol::future::block_on(after.file.flush());
    }

    #[test]
    fn the_time_before_a_reboot_counts_towards_the_limit() {
        let now = Instant::now();
        let hold = Hold { holder: peer(1), id: 7 };
        let limit = Some(Duration::from_secs(100));
        let mut board = Availability::open(None, &FaultList::default(), now);
        board.set_limits(TimeLimits { job: None, hold: limit });
        board.take(hold, limit, now);
        board.resume(hold, Duration::from_secs(99), limit, now);
        board.renew(hold, now);
        assert_eq!(board.next_timeout(), Some(now + Duration::from_secs(1)));
    }
}
