//! Finds out which sent chat messages another member has got, so that the outbox, which keeps them until
//! then, can drop them. An exchange of histories serves as the receipt, and also brings the neighbour the
//! messages that it lacks.
//!
//! A member that compares by numbers lists the messages that it has accepted. Keepers and the member page
//! compare by time instead. They count as having a message when an exchange that covers the message's time is
//! complete.
//!
//! A message that has left this node is never signed again, since a member that is offline may have it. It
//! waits for a neighbour that can accept it.

use libp2p::PeerId;
use warren_gossip::internal::{Router, message_id, spans::Span};
use warren_history::{Ended, Receipt, Sweep, numbers};
use warren_model::{Room, Timestamp, cursor::author_of, event::OutboxState};

use super::{Sending, dispatch::finish_message};
use crate::{
    event_bus::EventBus,
    outbox::{Outbox, Sent, limits},
    service::shared::Shared,
};

/// How many times the interval between questions doubles while no receipt arrives. It reaches five minutes.
const QUESTION_BACKOFF_DOUBLINGS: u32 = 10;

/// The conclusion from an exchange about one sent message.
enum Finding {
    /// The exchange proves nothing about the message.
    Nothing,
    /// The neighbour has the message.
    Received,
    /// The history in memory has evicted the message, so no exchange can deliver it.
    Evicted,
    /// Several exchanges have left the message out.
    NotCovered,
}

impl Sending {
    /// Schedules an exchange with a random receiver for the queue at index `at`, if one is due.
    pub(super) fn ask_for_receipts(&mut self, at: usize, mesh: &Router, shared: &mut Shared) -> Option<()> {
        let Outbox { queues, questions: question_bucket, .. } = self.outbox.get_mut()?;
        let now = shared.clocks.now();
        let queue = queues.get_mut(at)?;
        queue.next_question_at.take_if(|due| *due <= now)?;
        // The rate limit does not apply while further messages wait for these receipts (`paused_until`), or
        // the queue is more than half full, as after a long paste.
        let is_urgent = queue.paused_until.is_some() || queue.messages.len() > limits::MESSAGES / 2;
        if !limits::QUESTIONS.admit(question_bucket, now) && !is_urgent {
            queue.next_question_at = Some(now + limits::RETRY);
            return None;
        }
        queue.questions_asked += 1;
        // The interval between requests for receipts doubles with each one.
        let doublings = queue.questions_asked.min(QUESTION_BACKOFF_DOUBLINGS);
        queue.next_question_at = Some(now + limits::FIRST_QUESTION_DELAY * (1 << doublings));
        let topic = shared.membership.joined().get(&queue.to.room)?.topic()?;
        let random_index = fastrand::usize(..mesh.receivers(topic).count().max(1));
        let peer = mesh.receivers(topic).nth(random_index)?;
        // The exchange covers all timestamps.
        shared.exchanges.sweep(
            &queue.to.room,
            *peer,
            now,
            Sweep::awaited(Timestamp::default(), Timestamp::END),
        );
        Some(())
    }

    /// Marks as delivered the outbox messages that a neighbour lists in its encoded `runs`. A neighbour that
    /// only sends does not count.
    pub(crate) fn confirm_listed_messages(
        &mut self,
        room: &Room,
        peer: &PeerId,
        runs: &[u8],
        shared: &Shared,
    ) -> Option<()> {
        let own = author_of(&shared.membership.local());
        let steady = shared.clocks.steady();
        let outbox = self.outbox.get_mut().filter(|outbox| !outbox.queues.is_empty())?;
        if shared.membership.joined().get(room)?.is_sender(peer) {
            return None;
        }
        let runs = numbers::decode_receipts(runs, own, steady);
        apply_findings(outbox, room, shared.membership.event_bus(), &|sent, _| {
            let span = Span { first: sent.place, messages: 1 };
            let is_listed =
                runs.iter().any(|run| run.id.1 == sent.place.run && run.received_messages.missing(span) == 0);
            if is_listed { Finding::Received } else { Finding::Nothing }
        });
        Some(())
    }

    /// Works out from a finished exchange which outbox messages are delivered.
    pub(crate) fn apply_receipt(&mut self, ended: &Ended, shared: &Shared) -> Option<()> {
        let outbox = self.outbox.get_mut()?;
        let room = &ended.room;
        let state = shared.membership.joined().get(room)?;
        let queue = outbox
            .queues
            .iter_mut()
            .find(|queue| queue.to.room == *room && queue.reachable_since.is_some())?;
        let reachable_since = queue.reachable_since?;
        let oldest = queue.messages.iter().find_map(|message| message.sent)?;
        // `misses` counts the exchanges since a message was sent that have not confirmed it.
        if ended.result.is_ok() && oldest.misses == 0 {
            // A neighbour answers at last, and may have just got the messages.
            queue.ask_soon(shared.clocks.now());
        }
        // Only an exchange that this node began has a `sweep`.
        if ended.sweep.is_none() || state.is_sender(&ended.peer) {
            return None;
        }
        let has_no_history = match ended.receipt()? {
            Receipt::Member | Receipt::Keeper | Receipt::Page => false,
            Receipt::NoHistory if state.members().is_neighbour(&ended.peer) => true,
            Receipt::NoHistory | Receipt::Busy => return None,
        };
        let history = shared.log.history();
        apply_findings(outbox, room, shared.membership.event_bus(), &|sent, envelope| {
            if sent.at > ended.began {
                return Finding::Nothing;
            }
            sent.misses += 1;
            // Without a history, the neighbour has the message only if it was sent while a member was
            // reachable. Otherwise the message has to be in the compared history.
            let is_covered = if has_no_history {
                sent.at >= reachable_since
            } else if !shared.log.has_disk() && !history.has(room, sent.time, &message_id(envelope)) {
                return Finding::Evicted;
            } else if ended.by_numbers.is_some() {
                // Such a neighbour confirms messages in `confirm_listed_messages` instead.
                return Finding::Nothing;
            } else {
                ended.covers(sent.time)
            };
            if is_covered {
                Finding::Received
            } else if sent.misses >= limits::EXCHANGES_WITHOUT_RECEIPT {
                Finding::NotCovered
            } else {
                Finding::Nothing
            }
        });
        Some(())
    }
}

/// Calls `examine` for each sent message of a room and its envelope, and updates the outbox by the finding.
fn apply_findings(
    outbox: &mut Outbox,
    room: &Room,
    event_bus: &EventBus,
    examine: &dyn Fn(&mut Sent, &[u8]) -> Finding,
) {
    let mut has_changed = false;
    for queue in outbox.queues.iter_mut().filter(|queue| queue.to.room == *room) {
        let mut at = 0;
        while let Some(message) = queue.messages.get_mut(at) {
            let mut sent = message.sent;
            let finding =
                sent.as_mut().zip(message.envelope()).map(|(sent, envelope)| examine(sent, envelope));
            match finding.unwrap_or(Finding::Nothing) {
                Finding::Received => drop(finish_message(queue, at, OutboxState::Delivered, event_bus)),
                Finding::NotCovered if message.is_deleted() => {
                    finish_message(queue, at, OutboxState::Dropped, event_bus);
                }
                Finding::Nothing | Finding::NotCovered => {
                    message.sent = sent;
                    at += 1;
                    continue;
                }
                // `restore_messages` puts the envelope into the history again.
                Finding::Evicted => {
                    message.sent = None;
                    at += 1;
                    continue;
                }
            }
            has_changed = true;
            queue.questions_asked = 0;
        }
        if queue.messages.iter().all(|message| message.envelope().is_none()) {
            queue.next_question_at = None;
            queue.paused_until = None;
        }
    }
    if has_changed {
        outbox.save();
    }
}
