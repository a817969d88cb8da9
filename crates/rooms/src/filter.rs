//! Filters a room's messages by subject for one reader, and keeps that reader's cursor up to date.
//!
//! A reader advances its cursor by the position that comes with each event. It gets no event for a message
//! that its filter rejects. If it resumed from such a cursor, the rejected messages would seem to be lost. So
//! [`Progress`] collects their positions, and the reader gets the latest one of each author before its next
//! message, and now and then in between.

use std::{sync::Arc, time::Duration};

use libp2p::PeerId;
use warren_model::{Message, Pattern, Room, Timestamp, cursor::Step, event::Event};

/// Maximum number of positions that wait to be reported to one reader. As events, they take about 20 kB.
const UNREPORTED_POSITIONS: usize = 64;

/// Number of rejected envelopes after which their positions are reported without waiting for a message. This
/// is a quarter of what a router's history holds, so a reader that resumes soon gets no gap for them.
const REJECTED_BETWEEN_REPORTS: u32 = 256;

/// An envelope counts once more for each so many bytes of its payload. Large ones are thus reported after
/// 128 KiB, which is a small part of a router's history, too.
const BYTES_PER_COUNT: usize = 512;

/// Time after which a rejected message is reported in any case. This matters in a quiet room, whose history
/// expires by age.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The subjects that a reader wants.
#[derive(Clone, Debug)]
pub struct SubjectFilter {
    pattern: Pattern,
    has_wildcard: bool,
    /// Whether the reader keeps a cursor, and so needs the positions of rejected messages.
    pub is_resumable: bool,
    /// Whether the reader also gets other messages, except the stored ones that the node need not read then. So
    /// its cursor passes each new message at once.
    pub(crate) is_hint: bool,
}

/// How many messages of a batch pass a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::enum_variant_names, reason = "`None` and `Some` would read like an `Option`")]
pub(crate) enum Coverage {
    NoMessages,
    SomeMessages,
    AllMessages,
}

impl SubjectFilter {
    pub fn new(pattern: Pattern, is_resumable: bool) -> Self {
        SubjectFilter {
            has_wildcard: pattern.as_str().contains(['+', '#']),
            pattern,
            is_resumable,
            is_hint: false,
        }
    }

    /// Creates a filter that [is a hint](Self::is_hint).
    pub fn hint(pattern: Pattern) -> Self {
        SubjectFilter { is_hint: true, ..SubjectFilter::new(pattern, true) }
    }

    pub fn pattern(&self) -> &Pattern {
        &self.pattern
    }

    /// Returns how many of the subjects pass.
    pub(crate) fn coverage(&self, subjects: &[&str]) -> Coverage {
        match subjects.iter().filter(|subject| self.matches(subject)).count() {
            0 => Coverage::NoMessages,
            count if count == subjects.len() => Coverage::AllMessages,
            _ => Coverage::SomeMessages,
        }
    }

    /// Whether the event for one message passes. A report of lost messages always does.
    pub fn accepts(&self, event: &Event) -> bool {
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
pub struct Progress {
    /// The latest position in each run, in the order of the log.
    unreported: Vec<Unreported>,
    /// Counts the rejected envelopes up to the next regular report.
    rejected: u32,
    /// When a regular report was last due.
    last_due_at: Timestamp,
}

struct Unreported {
    room: Room,
    author: PeerId,
    step: Step,
    /// The offset in the log before the run's oldest unreported message.
    since_offset: u64,
}

/// Messages of one envelope that a filter has rejected.
pub struct Rejected<'a> {
    pub room: &'a Room,
    pub author: &'a PeerId,
    /// The step after the last of the messages.
    pub step: Step,
    pub messages: u32,
    /// The size of their payloads.
    pub bytes: usize,
}

impl Progress {
    /// Creates the record for a client. The count starts at the client's number, so that not all clients are
    /// due for a report at the same message.
    pub fn of_client(client: u32) -> Self {
        Progress { rejected: client, ..Progress::default() }
    }

    pub fn len(&self) -> usize {
        self.unreported.len()
    }

    /// Whether the positions must be reported before another one is recorded.
    pub fn is_full(&self) -> bool {
        self.len() >= UNREPORTED_POSITIONS
    }

    /// Records the position after rejected messages. Returns whether a regular report is due.
    pub fn record(&mut self, rejected: Rejected<'_>, now: Timestamp) -> bool {
        let Rejected { room, author, step, messages, bytes } = rejected;
        match self.unreported.last_mut() {
            // Usually the same author has also sent the previous message.
            Some(last) if is_same_run(&last.step, &step) => last.step = step,
            _ => {
                let since_offset = match self.remove_run_of(&step) {
                    Some(earlier) => earlier.since_offset,
                    None => step.position.before(messages).mark.offset,
                };
                self.unreported.push(Unreported { room: room.clone(), author: *author, step, since_offset });
            }
        }
        self.rejected = self.rejected % REJECTED_BETWEEN_REPORTS + 1 + (bytes / BYTES_PER_COUNT) as u32;
        let is_due =
            self.rejected >= REJECTED_BETWEEN_REPORTS || !now.is_near(self.last_due_at, REPORT_INTERVAL);
        if is_due {
            self.last_due_at = now;
        }
        is_due
    }

    fn remove_run_of(&mut self, step: &Step) -> Option<Unreported> {
        let index = self.unreported.iter().position(|unreported| is_same_run(&unreported.step, step))?;
        Some(self.unreported.remove(index))
    }

    pub fn forget_room(&mut self, room: &Room) {
        self.unreported.retain(|unreported| unreported.room != *room);
    }

    /// Removes the positions, and passes the events that report them to `report`. `next` is the step of the
    /// event that will follow, which makes the position in its own run unnecessary.
    pub fn report(&mut self, next: Option<&Step>, mut report: impl FnMut(Event)) {
        let replaced = next.and_then(|step| self.remove_run_of(step));
        let mut remaining = std::mem::take(&mut self.unreported).into_iter();
        while let Some(Unreported { room, author, mut step, .. }) = remaining.next() {
            // The reader may stop after any event. If its mark had passed messages whose position it has yet
            // to get, these would seem to be lost when it resumes.
            let mark = &mut step.position.mark;
            for later in remaining.as_slice().iter().chain(&replaced) {
                if later.step.position.mark.log == mark.log {
                    mark.offset = mark.offset.min(later.since_offset);
                }
            }
            step.is_late = false;
            report(Event::At(Arc::new(Event::Passed { room, peer: author }), Some(step)));
        }
    }
}

/// Whether two steps belong to the same run in the same room's log.
fn is_same_run(one: &Step, other: &Step) -> bool {
    let run_of = |Step { position, .. }: &Step| (position.mark.log, position.author, position.next.run);
    run_of(one) == run_of(other)
}

#[cfg(test)]
mod tests {
    use warren_model::cursor::{Author, Mark, Position};

    use super::*;

    const ADA: Author = 4;
    const BOB: Author = 8;

    /// Returns the step after the message that ends at `offset` in the log.
    fn step(author: Author, offset: u64) -> Step {
        let position = Position { author, mark: Mark { log: 4, offset }, ..Position::default() };
        Step { position, ..Step::default() }
    }

    /// Rejects one message, and returns whether a report is due.
    fn reject(progress: &mut Progress, step: Step, bytes: usize) -> bool {
        let room = &"den".parse().expect("a room");
        progress.record(
            Rejected { room, author: &PeerId::random(), step, messages: 1, bytes },
            Timestamp::default(),
        )
    }

    #[test]
    fn large_messages_are_reported_sooner() {
        for (bytes, expected) in [(100, 256), (16 * 1024, 8)] {
            let mut progress = Progress::default();
            let first_due = (1..).find(|offset| reject(&mut progress, step(ADA, *offset), bytes));
            assert_eq!(first_due, Some(expected));
        }
    }

    /// Rejects one message of each of `authors`, and returns the authors and marks that are then reported.
    fn reported(authors: &[Author], next: Option<Step>) -> Vec<(Author, u64)> {
        let mut progress = Progress::default();
        for (offset, author) in (1..).zip(authors) {
            reject(&mut progress, step(*author, offset), 10);
        }
        let mut positions = Vec::new();
        progress.report(next.as_ref(), |event| {
            let Event::At(_, Some(step)) = event else { panic!("an event without a position") };
            positions.push((step.position.author, step.position.mark.offset));
        });
        assert_eq!(progress.len(), 0);
        positions
    }

    #[test]
    fn a_mark_passes_no_message_whose_position_is_reported_later() {
        assert_eq!(reported(&[ADA, BOB], None), [(ADA, 1), (BOB, 2)]);
        assert_eq!(reported(&[ADA, BOB, ADA], None), [(BOB, 0), (ADA, 3)]);
        assert_eq!(reported(&[BOB, ADA, BOB], Some(step(ADA, 4))), [(BOB, 1)]);
    }
}
