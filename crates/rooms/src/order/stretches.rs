//! Describes an author's held batches for the readers that may get them
//! [ahead of the log](crate::overtaking): which of them are consecutive, and until when the
//! missing messages between them can have been written.

use std::time::Instant;

use libp2p::PeerId;
use warren_history::{Ledger, numbers::Offered};
use warren_model::{cursor::author_of, dating::Steady};

use super::sequence::{Held, Sequence};
use crate::overtaking::{HeldMessages, Stretch};

/// A neighbour's answer to a request for all messages since a time.
pub(crate) struct NewsAnswer<'a> {
    pub peer: PeerId,
    pub since: Steady,
    pub asked_at: Instant,
    /// All runs in which the neighbour has recent messages.
    pub runs: &'a [Offered],
    /// Whether the neighbour was itself fetching or awaiting messages.
    pub is_behind: bool,
}

impl Sequence {
    /// Divides the held batches into stretches. Batches without a number belong to none, since a reader could
    /// not recognise them in the log.
    pub(super) fn held_messages(&self, ledger: &Ledger) -> HeldMessages<'_> {
        let mut stretches: Vec<Stretch<'_>> = Vec::new();
        // For each stretch, until when all earlier messages of the author were written.
        let mut earlier_until = Vec::new();
        let mut previous: Option<&Held> = None;
        for held in self.held.iter().filter(|held| held.batch.place.run != 0) {
            let batch = &held.batch;
            let before = previous.replace(held).map(|previous| &previous.batch);
            let end = before.map(|before| before.place.after(before.messages));
            if end != Some(batch.place) || batch.is_cut {
                let follows_ended_run = batch.place.number == 0
                    && !batch.is_cut
                    && before.is_some_and(|before| {
                        !before.is_cut && (before.is_goodbye || end.is_some_and(|end| end.number == 0))
                    });
                earlier_until.push(match batch.pause {
                    Some(pause) if !batch.is_cut => batch.written.at - pause,
                    _ => self.latest_write_time(batch, ledger),
                });
                let run = ledger.get((author_of(&self.author), batch.place.run));
                stretches.push(Stretch {
                    first: batch.place,
                    batches: Vec::new(),
                    missing_until: (!follows_ended_run).then_some(held.missing_until),
                    is_cut: batch.is_cut,
                    appended_number: run.map_or(0, |run| run.next_number),
                });
            }
            if batch.messages > 0
                && let Some(stretch) = stretches.last_mut()
            {
                stretch.batches.push(batch);
            }
        }
        let mut limit = Steady::MAX;
        for (stretch, until) in stretches.iter_mut().zip(earlier_until).rev() {
            limit = limit.min(until);
            stretch.missing_until = stretch.missing_until.map(|until| until.min(limit));
        }
        HeldMessages { author: self.author, stretches, appended_until: self.appended_until }
    }

    /// Dates the missing messages of the runs in which a neighbour has nothing recent.
    ///
    /// Within any other run, only a message that has arrived can date those before it. The neighbour may have
    /// dropped recent messages, and those are a gap.
    pub(super) fn on_news_answer(&mut self, answer: &NewsAnswer<'_>) {
        // What follows a recent message is recent, too.
        if self.appended_until >= answer.since {
            return;
        }
        let author = author_of(&self.author);
        for held in &mut self.held {
            let batch = &held.batch;
            let begins_run = batch.place.number == 0;
            let is_run_recent = answer.runs.iter().any(|run| run.id == (author, batch.place.run));
            // Another member than the author may lack recent messages. Those of an ended run are then
            // delivered late, but those of a run that the reader goes on to read would be lost.
            let is_informed =
                answer.peer == self.author || ((begins_run || batch.is_goodbye) && !answer.is_behind);
            // An author that has stated a pause or a crash may have lost the run since.
            let is_undated = batch.pause.is_none() && !batch.is_cut;
            let was_asked_for = held.held_since <= answer.asked_at;
            if (begins_run || !is_run_recent) && is_informed && is_undated && was_asked_for {
                held.missing_until = held.missing_until.min(answer.since);
            }
            if batch.messages > 0 && batch.written.at >= answer.since {
                return;
            }
        }
    }
}
