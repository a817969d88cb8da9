//! Whether this board is held or drained, and the state file that keeps both over a reboot. This module takes
//! the time as an argument.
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

use crate::{
    base::{faults::FaultList, logs, store::StateFile, text_input},
    engine::{
        api::boards::{Hold, Terms},
        settings::jobs::TimeLimits,
    },
};

const HEADER: &str = "warren board 1";

/// Maximum size of the file, which has three short lines.
const FILE_BYTES: u64 = 1024;

/// Time without a heartbeat after which a holder counts as dead. It allows for replacing a broken call.
const HOLDER_SILENCE: Duration = Duration::from_secs(20);

/// How long after its start a board waits for its holder. The board's network may come up later than its node.
const HOLDER_RETURN: Duration = Duration::from_secs(60);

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
    /// The hold had this age at `counted_at`.
    age: Duration,
    counted_at: Instant,
    /// When the hold ends unless it is renewed.
    lapses_at: Instant,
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
                let lapses_at = now + HOLDER_RETURN;
                availability.held = Some(Held { hold, age: Duration::ZERO, counted_at: now, lapses_at });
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
        Terms { hold: self.hold(), is_drained: self.is_drained, limits: self.limits, stored, outdated }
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
    pub(super) fn take(&mut self, hold: Hold, now: Instant) {
        if self.held.is_none() {
            logs::info!("{} holds this board", hold.holder);
            self.held =
                Some(Held { hold, age: Duration::ZERO, counted_at: now, lapses_at: now + HOLDER_SILENCE });
            self.on_change();
        }
    }

    /// Records that the holder is alive, and that its hold has at least this age.
    pub(super) fn renew(&mut self, hold: Hold, age: Duration, now: Instant) {
        if let Some(held) = &mut self.held
            && held.hold == hold
        {
            held.age = age.max(held.age.saturating_add(now.saturating_duration_since(held.counted_at)));
            held.counted_at = now;
            held.lapses_at = now + HOLDER_SILENCE;
        }
    }

    pub(super) fn release(&mut self, hold: Hold) {
        if self.hold() == Some(hold) {
            self.end("has ended");
        }
    }

    pub(super) fn poll(&mut self, now: Instant) {
        if self.limit_reached_at().is_some_and(|at| at <= now) {
            self.end("has reached --max-hold-time");
        } else if self.held.as_ref().is_some_and(|held| held.lapses_at <= now) {
            self.end("has ended, because its holder is silent");
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let lapses_at = self.held.as_ref()?.lapses_at;
        Some(self.limit_reached_at().map_or(lapses_at, |at| at.min(lapses_at)))
    }

    fn limit_reached_at(&self) -> Option<Instant> {
        let held = self.held.as_ref()?;
        Some(held.counted_at + self.limits.hold?.saturating_sub(held.age))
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

fn parse_hold(line: &str) -> Option<Hold> {
    let (holder, id) = line.strip_prefix("hold ")?.split_once(' ')?;
    Some(Hold { holder: holder.parse().ok()?, id: id.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{base::files::TestDir, tests::peer};

    #[test]
    fn a_hold_outlasts_a_restart_only_for_a_short_time() {
        let dir = TestDir::new();
        let path = dir.0.join("board");
        let now = Instant::now();
        let hold = Hold { holder: peer(1), id: 7 };
        let mut before = Availability::open(Some(&path), &FaultList::default(), now);
        before.take(hold, now);
        smol::future::block_on(before.file.flush());
        let mut after = Availability::open(Some(&path), &FaultList::default(), now);
        after.poll(now + HOLDER_SILENCE);
        assert_eq!(after.hold(), Some(hold));
        after.poll(now + HOLDER_RETURN);
        assert_eq!(after.hold(), None);
        smol::future::block_on(after.file.flush());
    }

    #[test]
    fn the_time_before_a_reboot_counts_towards_the_limit() {
        let now = Instant::now();
        let hold = Hold { holder: peer(1), id: 7 };
        let mut board = Availability::open(None, &FaultList::default(), now);
        board.set_limits(TimeLimits { job: None, hold: Some(Duration::from_secs(100)) });
        board.take(hold, now);
        board.renew(hold, Duration::from_secs(99), now);
        board.renew(hold, Duration::ZERO, now);
        assert_eq!(board.next_timeout(), Some(now + Duration::from_secs(1)));
    }
}
