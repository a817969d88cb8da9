//! The states of the archive's disk, from a failure until it works again.
//!
//! ```text
//!             fail          on_usable         resume            on_committed
//! working ---------> failed --------> usable -------> rewriting -----------> working
//!                     ^  ^              |                 |
//!                     |  +---- fail ----+                 |
//!                     +------- fail ----------------------+
//! ```
//!
//! An *attempt* begins when the thread finds the disk usable. The loop then writes again all that the disk lacks.

use std::{mem, time::Duration};

use warren_base::{backoff::Backoff, limits::STORE_RETRY};

use crate::record::Opened;

/// The pauses between attempts to use a failed disk. A disk that works again is in use within a minute.
const DISK_RETRY: Backoff = Backoff { first: STORE_RETRY, most: Duration::from_secs(30) };

/// Whether the disk works, and otherwise how far it has recovered.
pub(super) struct Recovery(State);

enum State {
    /// Writes are sent to the thread: working, or rewriting if there is a failure.
    Writing { failure: Option<Failure>, was_unreachable: bool },
    /// Writes are dropped: failed, or usable.
    Stopped { failure: Failure, is_usable: bool, outage: Option<Outage> },
}

/// A failure of the disk, which lasts until the next successful commit.
#[derive(Default)]
pub(super) struct Failure {
    /// The message for users.
    pub(super) reason: String,
    /// The pause before the next attempt.
    pub(super) retry_pause: Duration,
    /// Whether the first attempt is likely to end the failure, as after a rebuild. Waiters wait for it.
    pub(super) is_passing: bool,
}

/// A time in which the disk may have failed to answer queries, or lost records of which messages have arrived.
#[derive(Default)]
pub(super) struct Outage {
    /// The contents of a database that has appeared meanwhile. Nothing is written until the node has taken them.
    pub(super) other_database: Option<Opened>,
}

impl Recovery {
    pub(super) const WORKING: Self = Recovery(State::Writing { failure: None, was_unreachable: false });

    pub(super) fn failure(&self) -> Option<&Failure> {
        match &self.0 {
            State::Writing { failure, .. } => failure.as_ref(),
            State::Stopped { failure, .. } => Some(failure),
        }
    }

    pub(super) fn is_writing(&self) -> bool {
        matches!(self.0, State::Writing { .. })
    }

    pub(super) fn is_usable(&self) -> bool {
        matches!(self.0, State::Stopped { is_usable: true, .. })
    }

    /// Whether the disk has failed, and no attempt is under way.
    pub(super) fn awaits_attempt(&self) -> bool {
        matches!(self.0, State::Stopped { is_usable: false, .. })
    }

    pub(super) fn was_unreachable(&self) -> bool {
        matches!(
            self.0,
            State::Writing { was_unreachable: true, .. } | State::Stopped { outage: Some(_), .. }
        )
    }

    /// Stops the writes. Each further failure before a successful commit lengthens the pause.
    pub(super) fn fail(&mut self, reason: String, is_passing: bool) {
        let retry_pause = DISK_RETRY.after(self.failure().map_or(Duration::ZERO, |last| last.retry_pause));
        let outage = match &mut self.0 {
            State::Writing { was_unreachable, .. } => was_unreachable.then(Outage::default),
            State::Stopped { outage, .. } => outage.take(),
        };
        self.0 =
            State::Stopped { failure: Failure { reason, retry_pause, is_passing }, is_usable: false, outage };
    }

    /// Notes an [`Outage`], which no transition but [`Self::take_outage`] ends.
    pub(super) fn on_unreachable(&mut self) {
        match &mut self.0 {
            State::Writing { was_unreachable, .. } => *was_unreachable = true,
            State::Stopped { outage, .. } => _ = outage.get_or_insert_default(),
        }
    }

    /// Notes a different database. Only a check of the disk reports one, and writes are stopped during a check.
    pub(super) fn on_other_database(&mut self, opened: Opened) {
        if let State::Stopped { outage, .. } = &mut self.0 {
            *outage = Some(Outage { other_database: Some(opened) });
        }
    }

    pub(super) fn on_usable(&mut self) {
        if let State::Stopped { is_usable, .. } = &mut self.0 {
            *is_usable = true;
        }
    }

    /// Returns the outage once, when the disk is usable.
    pub(super) fn take_outage(&mut self) -> Option<Outage> {
        let State::Stopped { is_usable: true, outage, .. } = &mut self.0 else { return None };
        outage.take()
    }

    /// Begins to rewrite, and returns `true`, if the disk is usable and no other database waits to be taken.
    pub(super) fn resume(&mut self) -> bool {
        let State::Stopped { failure, is_usable: true, outage } = &mut self.0 else { return false };
        if let Some(Outage { other_database: Some(_) }) = outage {
            return false;
        }
        self.0 = State::Writing { failure: Some(mem::take(failure)), was_unreachable: outage.is_some() };
        true
    }

    /// Returns whether this successful commit has ended a failure.
    pub(super) fn on_committed(&mut self) -> bool {
        let State::Writing { failure, .. } = &mut self.0 else { return false };
        failure.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed() -> Recovery {
        let mut disk = Recovery::WORKING;
        disk.fail("full".into(), true);
        disk
    }

    #[test]
    fn a_failure_lasts_until_a_rewrite_is_committed() {
        let mut disk = failed();
        assert!(!disk.resume() && !disk.on_committed() && disk.awaits_attempt());
        disk.on_usable();
        assert!(disk.is_usable() && !disk.awaits_attempt() && !disk.is_writing());
        assert!(disk.take_outage().is_none() && disk.resume() && !disk.resume() && disk.is_writing());
        assert!(disk.failure().is_some_and(|failure| failure.reason == "full" && failure.is_passing));
        assert!(disk.on_committed() && !disk.on_committed() && disk.failure().is_none());
    }

    #[test]
    fn each_failed_attempt_lengthens_the_pause_until_a_commit() {
        let fail = |disk: &mut Recovery| {
            disk.fail("gone".into(), false);
            assert!(disk.awaits_attempt() && disk.failure().is_some_and(|failure| !failure.is_passing));
            disk.failure().expect("a failure").retry_pause
        };
        let mut disk = failed();
        assert_eq!(fail(&mut disk), 2 * STORE_RETRY);
        disk.on_usable();
        assert_eq!(fail(&mut disk), 4 * STORE_RETRY);
        disk.on_usable();
        assert!(disk.resume());
        assert_eq!(fail(&mut disk), 8 * STORE_RETRY);
        disk.on_usable();
        assert!(disk.resume() && disk.on_committed());
        assert_eq!(fail(&mut disk), STORE_RETRY);
    }

    #[test]
    fn an_outage_is_remembered_until_it_is_taken_from_a_usable_disk() {
        let mut disk = Recovery::WORKING;
        disk.on_unreachable();
        assert!(disk.take_outage().is_none() && disk.is_writing());
        disk.fail("gone".into(), false);
        assert!(disk.take_outage().is_none());
        disk.on_usable();
        assert!(disk.resume() && disk.on_committed() && disk.was_unreachable());
        disk.fail("gone".into(), false);
        disk.on_usable();
        assert!(disk.take_outage().is_some_and(|outage| outage.other_database.is_none()));
        assert!(disk.take_outage().is_none() && !disk.was_unreachable());
    }

    #[test]
    fn nothing_is_written_to_another_database_until_it_is_taken() {
        let mut disk = failed();
        disk.on_other_database(Opened::default());
        disk.on_unreachable();
        disk.fail("gone".into(), false);
        disk.on_usable();
        assert!(!disk.resume() && disk.is_usable());
        assert!(disk.take_outage().is_some_and(|outage| outage.other_database.is_some()));
        assert!(disk.resume() && !disk.was_unreachable());
    }
}
