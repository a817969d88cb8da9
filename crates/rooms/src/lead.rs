//! Records which messages a reader without a cursor has got [ahead of the log](super::overtaking), so that it
//! skips them when the log appends them.

use std::time::{Duration, Instant};

use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{
    Room,
    batch::{Appended, Batch},
    cursor::{Author, author_of},
    dating::Steady,
    event::Audience,
};

use crate::limits::HISTORY_YOUNG;

/// How far a reader without a cursor has read ahead of the logs. The MQTT server has one for all its clean
/// sessions.
#[derive(Default)]
pub struct Lead {
    /// When the reader began. `None` while the MQTT server has no clean session.
    pub began: Option<Instant>,
    /// One for each run of which the reader has got held messages, until the log has them.
    runs: Vec<RunAhead>,
}

struct RunAhead {
    room: Room,
    author: Author,
    /// The reader's next message.
    next: SequenceNumber,
    /// When the reader began. It has overtaken the author's messages from before.
    beginning: Steady,
}

impl Lead {
    pub(crate) fn beginning_now() -> Self {
        Lead { began: Some(Instant::now()), runs: Vec::new() }
    }

    pub(crate) fn next_number_in(&self, author: Author, run: u64) -> Option<u32> {
        let ahead = self.runs.iter().find(|ahead| ahead.author == author && ahead.next.run == run)?;
        Some(ahead.next.number)
    }

    /// Records that the reader, who began at `beginning`, has got a held batch.
    pub fn advance(&mut self, room: &Room, batch: &Batch, beginning: Steady) {
        let author = author_of(&batch.author);
        let next = batch.place.after(batch.messages);
        match self.runs.iter_mut().find(|ahead| ahead.author == author && ahead.next.run == next.run) {
            Some(ahead) => ahead.next = next,
            None => self.runs.push(RunAhead { room: room.clone(), author, next, beginning }),
        }
    }

    /// Forgets the runs of a room that have no held batches any more.
    pub(crate) fn retain_held(&mut self, room: &Room, is_held: &dyn Fn(Author, u64) -> bool) {
        self.runs.retain(|ahead| ahead.room != *room || is_held(ahead.author, ahead.next.run));
    }

    /// Whether the reader has got a later message of a batch's author, and began after the batch was written.
    fn has_overtaken(&self, batch: &Batch) -> bool {
        self.runs.iter().any(|ahead| {
            ahead.author == author_of(&batch.author)
                && batch.written.at < ahead.beginning
                && batch.message.as_ref().is_some_and(|message| message.room == ahead.room)
        })
    }

    /// Whether the reader has got or overtaken a batch.
    pub fn has_passed(&self, batch: &Batch) -> bool {
        if self.runs.is_empty() {
            return false;
        }
        match self.next_number_in(author_of(&batch.author), batch.place.run) {
            Some(next) => batch.place.number < next,
            None => self.has_overtaken(batch),
        }
    }

    /// Whether the clean MQTT sessions get a fetched batch of this `age` like a live one.
    ///
    /// Any member's exact age counts, although it could be a lie about a replay. MQTT clients see no author, so
    /// that member could as well publish the message itself.
    pub(crate) fn was_waiting_for(&self, Appended { batch, is_late, .. }: &Appended, age: Duration) -> bool {
        let is_timely = !is_late && (age <= HISTORY_YOUNG || batch.is_of_series());
        is_timely && batch.written.is_exact && self.began.is_some_and(|began| age < began.elapsed())
    }

    /// Returns the MQTT sessions that get a batch from the log. All get a current retained message that they
    /// have not had.
    pub(crate) fn audience_of(&self, batch: &Batch) -> Audience {
        if !self.has_passed(batch) || (batch.is_current_value() && self.has_overtaken(batch)) {
            Audience::All
        } else {
            Audience::Persistent
        }
    }
}
