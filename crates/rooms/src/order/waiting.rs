//! Decides when a held batch stops waiting for the messages before it. `Order` describes what has happened as
//! a `Trigger`, and applies it to a `Sequence`, which holds the batches of one author.
//!
//! No other code gives up a hole. A hole that a reader would miss is a gap, and is awaited much longer.

use std::time::Instant;

use warren_model::Timestamp;

use super::{
    round::{Round, RoundState},
    sequence::{Held, Sequence, SharedState},
};
use crate::limits;

/// An event that may end the wait of a held batch.
#[derive(Clone, Copy)]
pub(super) enum Trigger<'a> {
    /// Nothing has happened, so only batches that follow their predecessors are released.
    NoEvent,
    /// This node has fetched all of one neighbour's messages from before this timestamp.
    ComparedUntil(Timestamp),
    /// A neighbour has sent all its messages up to this time, and has more. Batches that were fetched up to
    /// that time are released, unless a hole precedes them, which another neighbour may fill.
    FetchedUntil(Timestamp),
    /// This node has nobody to ask.
    Alone,
    /// Neighbours were asked in this round, which has reached this state.
    Asked(&'a Round, RoundState),
    /// This node has written a message, which never waits. The node's own earlier messages are released
    /// first, unless they wait behind a gap.
    OwnMessageWritten,
    /// The batch cannot be held: the memory is full, or this node leaves the room.
    Forced,
}

impl Trigger<'_> {
    /// Releases the first batch of a sequence, unless it has to keep waiting. Returns whether it was
    /// released.
    pub(super) fn release(self, sequence: &mut Sequence, shared: &mut SharedState<'_>) -> bool {
        let now = shared.now;
        sequence.release(&|sequence, first| self.ends_wait(sequence, first, now), shared)
    }

    /// Whether this event ends the wait of `first`, the first held batch of `sequence`.
    fn ends_wait(self, sequence: &Sequence, first: &Held, now: Instant) -> bool {
        let is_hole = sequence.is_hole(first);
        let waited = now.saturating_duration_since(sequence.waits_since);
        match self {
            Trigger::NoEvent => false,
            Trigger::Forced => true,
            Trigger::OwnMessageWritten => first.batch.is_own() || !first.is_gap(),
            _ if first.is_gap() => self.gives_up_gap(sequence, now),
            // From here on, nobody would miss what may come before the batch.
            Trigger::ComparedUntil(until) => {
                sequence.is_unknown_with_earlier_batch() && !is_hole && first.batch.time < until
            }
            Trigger::FetchedUntil(until) => !is_hole && sequence.has_fetched(until),
            Trigger::Alone => !is_hole || waited >= limits::ORDER_SETTLE,
            Trigger::Asked(round, state) => {
                // An early answer comes from a neighbour that was still fetching messages itself, and may
                // soon have the messages. After one, wait for the author's answer, or for `ORDER_PATIENCE`.
                // The same applies to messages that the author alone may have.
                let is_answered = !(round.has_early_answer || first.awaits_author)
                    || round.has_answer_of(&sequence.author)
                    || waited >= limits::ORDER_PATIENCE;
                let is_round_conclusive = state.has_ended && is_answered;
                let is_beginning_confirmed = state.may_release_first_batches && !is_hole;
                // A round says nothing about a batch that began to wait after the neighbours were asked.
                sequence.was_waiting_at(round.began) && (is_round_conclusive || is_beginning_confirmed)
            }
        }
    }

    /// Whether to give up messages that a reader would miss. Their author's answer alone is not enough, since
    /// another member may keep more history than the author does.
    fn gives_up_gap(self, sequence: &Sequence, now: Instant) -> bool {
        let has_waited_longest = now >= sequence.waits_since + limits::ORDER_MAX_WAIT;
        match self {
            Trigger::Alone => has_waited_longest,
            Trigger::Asked(round, state) if state.has_ended && sequence.was_waiting_at(round.began) => {
                // Nobody is left who could have the messages. The author's answer is checked separately,
                // since a newcomer may not be listed yet. While messages still spread (`is_spreading`), an
                // answer may be out of date.
                if state.has_all_answers && !round.is_spreading && round.has_answer_of(&sequence.author) {
                    true
                } else if round.may_bring_messages_of(&sequence.author) {
                    has_waited_longest
                } else {
                    // The first answers of a long round are out of date by its end. So the messages are given
                    // up only by a round that began when they had already been missing for `ORDER_PATIENCE`.
                    let missing_since = round.began.checked_sub(limits::ORDER_PATIENCE);
                    missing_since.is_some_and(|missing_since| {
                        sequence.waits_since <= missing_since && sequence.knew_hole_at(missing_since)
                    })
                }
            }
            _ => false,
        }
    }
}
