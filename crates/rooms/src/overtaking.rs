//! Lets new messages overtake the past, for the readers that do not want the past. It does no I/O.
//!
//! A room's log has each author's messages in order, so a new message is held until the node has fetched the
//! earlier ones. A reader gets a held message *ahead* of the log as soon as nothing that this reader wants is
//! missing before it. [`HeldMessages::readable_by`] decides that for all kinds of readers. The reader skips
//! the message when the log appends it.
//!
//! For example, the log has an author's messages up to 99, and 3000 and 3001 are held. Message 2999 was
//! written at noon. A reader that began after noon gets 3000 and 3001 at once. One that began earlier waits.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{
    Room,
    batch::Batch,
    cursor::{Author, author_of},
    dating::{Steady, millis},
    event::Audience,
};

use crate::{delivery::Delivery, queue::Queue};

/// The held messages of one author.
pub struct HeldMessages<'a> {
    pub author: PeerId,
    /// In the author's order.
    pub(crate) stretches: Vec<Stretch<'a>>,
    /// When the latest message that the log has of the author was written.
    pub(crate) appended_until: Steady,
}

/// Held messages with consecutive numbers, or only an announcement of how far their author has counted.
pub(crate) struct Stretch<'a> {
    pub first: SequenceNumber,
    /// The batches that have messages.
    pub batches: Vec<&'a Batch>,
    /// The latest time at which a message can have been written that is missing directly before the stretch.
    /// `None` if the stretch begins a run, and the previous stretch has ended the run before.
    pub(crate) missing_until: Option<Steady>,
    /// Whether the stretch only reports a crash, so that any number of messages may be missing before it.
    pub(crate) is_cut: bool,
    /// The number up to which the log has the messages of the run.
    pub(crate) appended_number: u32,
}

/// What decides which held messages a reader may get.
pub(crate) struct Standpoint<'a> {
    /// Returns the number of the reader's next message in a run, if the reader has begun that run.
    pub(crate) next_number_in: &'a dyn Fn(Author, u64) -> Option<u32>,
    /// Whether the reader wants a batch of a run that it has not begun.
    pub wants: &'a dyn Fn(&Batch) -> bool,
    /// When the reader began, if it wants nothing from before.
    pub beginning: Option<Steady>,
    /// The messages that the reader lacks were written since this time.
    pub(crate) lacks_since: Steady,
}

/// The held messages of one author that a reader may get now.
#[derive(Default)]
pub struct Readable<'a> {
    pub batches: Vec<&'a Batch>,
    /// Set if the reader waits for messages that the fetch of the past would bring last: those written since
    /// this time.
    pub(crate) awaits_since: Option<Steady>,
}

impl<'a> HeldMessages<'a> {
    /// Returns the batches that a reader has not had, up to the first place where it would miss a message.
    pub(crate) fn readable_by(&self, reader: &Standpoint<'_>) -> Readable<'a> {
        let author = author_of(&self.author);
        let next_number_in = |stretch: &Stretch<'_>| (reader.next_number_in)(author, stretch.first.run);
        let has_reached = |stretch: &Stretch<'_>, next: u32| !stretch.is_cut && next >= stretch.first.number;
        // A reader that has read into a stretch is past all earlier ones.
        let reached = self.stretches.iter().rposition(|stretch| {
            next_number_in(stretch).is_some_and(|next| next > 0 && has_reached(stretch, next))
        });
        let mut readable = Readable::default();
        for stretch in &self.stretches[reached.unwrap_or(0)..] {
            // The batches that were just chosen count as read.
            let chosen = readable.batches.last().filter(|last| last.place.run == stretch.first.run);
            let next = chosen.map(|last| last.place.after(last.messages).number).or(next_number_in(stretch));
            let began_after = |time: Steady| reader.beginning.is_some_and(|beginning| beginning > time);
            let unread_from = match next {
                Some(next) if has_reached(stretch, next) => {
                    stretch.batches.partition_point(|batch| batch.place.after(batch.messages).number <= next)
                }
                None if stretch.missing_until.is_none_or(began_after) => {
                    stretch.batches.partition_point(|batch| !(reader.wants)(batch))
                }
                _ => {
                    // The past is fetched from the end of the log on, which serves a reader that stands there.
                    let is_beyond_log = match next {
                        Some(next) => next > stretch.appended_number,
                        None => reached.is_some() || began_after(self.appended_until),
                    };
                    readable.awaits_since = is_beyond_log.then_some(reader.lacks_since);
                    break;
                }
            };
            readable.batches.extend(&stretch.batches[unread_from..]);
        }
        readable
    }
}

impl Queue {
    /// Returns the held messages that the reader may get without a cursor. `steady` is the steady time at
    /// `now`.
    pub fn readable<'a>(&self, held: &HeldMessages<'a>, now: Instant, steady: Steady) -> Readable<'a> {
        let wants_past = self.wants_all_earlier && !self.skips_earlier;
        let wants_messages = self.filter.is_none() && self.wants_unfollowed_rooms() && !wants_past;
        let Some(beginning) = self.beginning(now, steady) else { return Readable::default() };
        if !wants_messages && !self.is_broker() {
            return Readable::default();
        }
        held.readable_by(&Standpoint {
            next_number_in: &|author, run| self.lead.next_number_in(author, run),
            wants: &|batch| batch.written.at >= beginning,
            beginning: Some(beginning),
            lacks_since: beginning,
        })
    }

    fn beginning(&self, now: Instant, steady: Steady) -> Option<Steady> {
        Some(steady - millis(now.saturating_duration_since(self.lead.began?)))
    }

    /// Queues a batch that [`Self::readable`] has returned.
    pub(crate) fn push_ahead(&mut self, delivery: &mut Delivery<'_>, now: Instant, steady: Steady) {
        let batch = delivery.batch();
        if self.is_broker() {
            delivery.push_envelope_to(Audience::Clean, None, Vec::new(), self);
        } else {
            delivery.push_without_cursor(self);
        }
        let beginning = self.beginning(now, steady).unwrap_or(steady);
        self.lead.advance(delivery.room, batch, beginning);
    }

    /// Forgets the runs in which a room's log has caught up with the reader, who is at the end of that log.
    pub(crate) fn forget_appended(&mut self, room: &Room, held: &[HeldMessages<'_>]) {
        self.lead.retain_held(room, &|author, run| {
            let of_author = held.iter().filter(|held| author_of(&held.author) == author);
            of_author.flat_map(|held| &held.stretches).any(|stretch| stretch.first.run == run)
        });
    }

    /// Moves the reader's beginning back by the time for which the machine has slept, which an [`Instant`]
    /// does not count.
    pub fn on_wake(&mut self, slept: Duration) {
        self.lead.began = self.lead.began.and_then(|began| began.checked_sub(slept));
    }
}
