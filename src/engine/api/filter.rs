//! Filters a room's messages by subject for one reader, and keeps that reader's cursor up to date.
//!
//! A reader advances its *cursor*, the record of how far it has read, by the *position* that comes with each
//! event. It gets no event for a message that its filter rejects. If it resumed from such a cursor, the
//! rejected messages would seem to be lost. So [`Progress`] collects their positions, and the reader gets the
//! latest one of each author before its next message, and now and then in between.

use std::{sync::Arc, time::Duration};

use libp2p::PeerId;

use super::Event;
use crate::base::model::{Message, Pattern, Room, Timestamp, cursor::Step};

/// Maximum number of positions that wait to be reported to one reader. As events, they take about 20 kB.
const UNREPORTED_POSITIONS: usize = 64;

/// Number of rejected envelopes after which their positions are reported without waiting for a message. This
/// is a quarter of what a router's history holds, so a reader that resumes soon gets no gap for them.
const REJECTED_BETWEEN_REPORTS: u32 = 256;

/// Time after which a rejected message is reported in any case. This matters in a quiet room, whose history
/// expires by age.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The subjects that a reader wants.
#[derive(Clone, Debug)]
pub(crate) struct SubjectFilter {
    pattern: Pattern,
    has_wildcard: bool,
    /// Whether the reader keeps a cursor, and so needs the positions of rejected messages.
    pub(super) is_resumable: bool,
}

/// How many lines of a batch pass a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::enum_variant_names, reason = "`None` and `Some` would read like an `Option`")]
pub(super) enum Coverage {
    NoLines,
    SomeLines,
    AllLines,
}

impl SubjectFilter {
    pub(crate) fn new(pattern: Pattern, is_resumable: bool) -> Self {
        SubjectFilter { has_wildcard: pattern.as_str().contains(['+', '#']), pattern, is_resumable }
    }

    pub(crate) fn pattern(&self) -> &Pattern {
        &self.pattern
    }

    /// Returns how many of the subjects pass.
    pub(super) fn coverage(&self, subjects: &[&str]) -> Coverage {
        match subjects.iter().filter(|subject| self.matches(subject)).count() {
            0 => Coverage::NoLines,
            count if count == subjects.len() => Coverage::AllLines,
            _ => Coverage::SomeLines,
        }
    }

    /// Whether the event for one line passes. A report of lost messages always does.
    pub(super) fn accepts(&self, event: &Event) -> bool {
        let has_subject = |message: &Message| {
            message.content.data().is_some_and(|data| self.matches(data.subject.as_str()))
        };
        match event {
            Event::Data(message) => has_subject(message),
            Event::History(messages) => messages.iter().any(has_subject),
            Event::Gap { .. } => true,
            _ => false,
        }
    }

    fn matches(&self, subject: &str) -> bool {
        // This runs for each message and each reader, and a plain comparison is several times as fast.
        if self.has_wildcard { self.pattern.matches(subject) } else { self.pattern.as_str() == subject }
    }
}

/// The positions that a reader's filters have passed, and that the reader has not received yet.
#[derive(Default)]
pub(super) struct Progress {
    /// The latest position in each *run* (the messages that an author has numbered since one start), in the
    /// order of the log.
    unreported: Vec<Unreported>,
    /// Counts the rejected envelopes.
    rejected: u32,
    /// When a regular report was last due.
    last_due_at: Timestamp,
}

struct Unreported {
    room: Room,
    author: PeerId,
    step: Step,
}

impl Progress {
    /// Creates the record for a client. The count starts at the client's number, so that not all clients are
    /// due for a report at the same message.
    pub(super) fn of_client(client: u32) -> Self {
        Progress { rejected: client, ..Progress::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.unreported.len()
    }

    /// Whether the positions must be reported before another one is recorded.
    pub(super) fn is_full(&self) -> bool {
        self.len() >= UNREPORTED_POSITIONS
    }

    /// Records the position after a rejected message. Returns whether a regular report is due.
    pub(super) fn record(&mut self, room: &Room, author: &PeerId, step: Step, now: Timestamp) -> bool {
        match self.unreported.last_mut() {
            // Usually the same author has also sent the previous message.
            Some(last) if is_same_run(&last.step, &step) => last.step = step,
            _ => {
                self.supersede(&step);
                self.unreported.push(Unreported { room: room.clone(), author: *author, step });
            }
        }
        self.rejected = self.rejected.wrapping_add(1);
        let is_due = self.rejected.is_multiple_of(REJECTED_BETWEEN_REPORTS)
            || !now.is_near(self.last_due_at, REPORT_INTERVAL);
        if is_due {
            self.last_due_at = now;
        }
        is_due
    }

    /// Forgets the position that `step` replaces.
    pub(super) fn supersede(&mut self, step: &Step) {
        self.unreported.retain(|unreported| !is_same_run(&unreported.step, step));
    }

    pub(super) fn forget_room(&mut self, room: &Room) {
        self.unreported.retain(|unreported| unreported.room != *room);
    }

    /// Removes the positions, and returns the events that report them.
    pub(super) fn take_events(&mut self) -> impl Iterator<Item = Event> + use<> {
        std::mem::take(&mut self.unreported).into_iter().map(|Unreported { room, author, step }| {
            Event::At(Arc::new(Event::Passed { room, peer: author }), Some(Step { is_late: false, ..step }))
        })
    }
}

/// Whether two steps belong to the same run in the same room's log.
fn is_same_run(one: &Step, other: &Step) -> bool {
    let run_of = |Step { position, .. }: &Step| (position.mark.log, position.author, position.next.run);
    run_of(one) == run_of(other)
}
