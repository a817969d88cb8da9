//! Answers a waiting client, such as `warren pub`, once the neighbours have got its messages or are known not
//! to.
//!
//! Gossip drops the queue of a neighbour that stops reading. Such a neighbour is *lagging*: when it reads
//! again, an exchange of histories sends it the dropped messages, and the client's answer waits for the
//! result.

mod handover;

use std::{task::Poll, time::Instant};

use libp2p::PeerId;
use warren_gossip::internal::{Router, spans::Span};
use warren_history::{
    Ended, Sweep,
    limits::{HISTORY_DELAY, ORDER_TICK},
};
use warren_model::{Room, Timestamp};

use self::handover::Handover;
use super::{Context, sending::Sending, shared::Shared};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    limits::{self, DELIVERY, DELIVERY_LOOK, HISTORY_YOUNG},
};

/// Maximum number of neighbours per room that are remembered as having fallen behind a publisher.
const LAGGING_NEIGHBOURS: usize = 16;

/// The clients that wait for a confirmation, and the neighbours that delay it.
#[derive(Default)]
pub(super) struct Confirmations {
    confirmations: Vec<Confirmation>,
    /// The lagging neighbours, at most [`LAGGING_NEIGHBOURS`] for each joined room.
    lagging: Vec<Lagging>,
}

/// A client that waits until the neighbours have its messages.
struct Confirmation {
    room: Room,
    /// The numbers of the client's messages.
    span: Span,
    /// At a node that only sends: the wait for a receiver, which precedes that for the lagging neighbours.
    handover: Option<Handover>,
    answer: RoomReply,
    /// When the client gets its answer at the latest.
    deadline: Instant,
}

/// A neighbour for which messages of a room were dropped.
struct Lagging {
    room: Room,
    peer: PeerId,
    /// All dropped messages were written at or after this time.
    dropped_since: Timestamp,
    state: State,
    /// When the neighbour last made progress.
    last_progress_at: Instant,
    /// How many messages of this node the neighbour is known to have delivered or given up.
    passed_messages: u32,
}

/// How far a lagging neighbour has caught up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The neighbour does not read.
    Stalled,
    /// The neighbour reads again, but may lack messages of this node before this number.
    Behind(u32),
    /// The neighbour has delivered or given up all messages before the number in `Behind`. Its latest gap
    /// ends at `gap_end`, which is 0 without a gap.
    Passed { gap_end: u32 },
}

impl Confirmations {
    /// Answers when the neighbours in a room have the latest `count` messages of this node, or are known not
    /// to.
    pub(super) fn confirm(
        &mut self,
        room: Option<Room>,
        count: u32,
        answer: RoomReply,
        sending: &Sending,
        shared: &Shared,
    ) {
        let room = match shared.membership.resolve_room(room) {
            Ok(room) => room,
            Err(refusal) => return answer.send(Err(refusal)),
        };
        let now = shared.clocks.now();
        let next = sending.next_place(&room);
        let span = Span { first: next.before(count), messages: count.min(next.number) };
        let sends_only = shared.membership.visits().sends_only(&room) && !shared.membership.is_plain();
        let handover = sends_only.then(|| Handover::new(span, now));
        self.confirmations.push(Confirmation { room, span, handover, answer, deadline: now + DELIVERY });
    }

    /// Marks a peer as lagging in all rooms where it receives, because gossipsub has dropped its queue.
    pub(super) fn on_stalled(&mut self, peer: PeerId, shared: &Shared) {
        for (room, state) in shared.membership.joined().iter() {
            if !state.members().is_neighbour(&peer) || state.is_sender(&peer) {
                continue;
            }
            // A neighbour that has not yet caught up from an earlier stall still lacks the messages from
            // then.
            let unfinished =
                self.take_lagging(room, &peer).filter(|before| !matches!(before.state, State::Passed { .. }));
            let dropped_since =
                unfinished.map_or(shared.clocks.time().back(HISTORY_YOUNG), |before| before.dropped_since);
            // If the room has reached its limit of lagging neighbours, forget the oldest.
            let mut indices_in_room = (0..self.lagging.len()).filter(|at| self.lagging[*at].room == *room);
            if let Some(oldest) = indices_in_room.nth_back(LAGGING_NEIGHBOURS - 1) {
                self.lagging.remove(oldest);
            }
            let room = room.clone();
            let last_progress_at = shared.clocks.now();
            self.lagging.push(Lagging {
                room,
                peer,
                dropped_since,
                state: State::Stalled,
                last_progress_at,
                passed_messages: 0,
            });
        }
    }

    fn take_lagging(&mut self, room: &Room, peer: &PeerId) -> Option<Lagging> {
        self.lagging.extract_if(.., |other| other.room == *room && other.peer == *peer).next()
    }

    /// Updates a lagging neighbour after an exchange. The member page reports no progress, so it counts as
    /// caught up when an exchange ends before this node has reached its send limit.
    pub(super) fn on_progress(&mut self, ended: &Ended, sending: &Sending, shared: &Shared) {
        let is_match = |other: &&mut Lagging| other.room == ended.room && other.peer == ended.peer;
        let Some(lagging) = self.lagging.iter_mut().find(is_match) else { return };
        let progress = ended.window.progress;
        let State::Behind(lacking_end) = lagging.state else { return };
        let passed_messages =
            if progress.next.shares_run(sending.next_place(&ended.room)) { progress.next.number } else { 0 };
        if passed_messages > lagging.passed_messages || ended.has_reached_send_limit {
            lagging.passed_messages = passed_messages;
            lagging.last_progress_at = shared.clocks.now();
        }
        // Only the member page sends no terms.
        let reports_progress = ended.window.terms.is_some();
        let is_done =
            if reports_progress { passed_messages >= lacking_end } else { !ended.has_reached_send_limit };
        let is_own_exchange = ended.sweep.is_some();
        if is_done && ended.result.is_ok() && is_own_exchange {
            lagging.state = State::Passed { gap_end: progress.gap_end };
        }
    }

    pub(super) fn on_goodbye(&mut self, room: &Room, peer: &PeerId) {
        self.take_lagging(room, peer);
    }

    pub(super) fn on_left(&mut self, room: &Room) {
        self.lagging.retain(|lagging| lagging.room != *room);
    }

    /// Lets the handovers count an exchange that this node has begun. One that the peer has begun ends here before
    /// the peer has read what it was sent.
    pub(super) fn apply_receipt(&mut self, ended: &Ended, shared: &Shared, mesh: &mut Router) {
        for Confirmation { room, span, handover, .. } in &mut self.confirmations {
            if let Some(handover) = handover
                && *room == ended.room
                && ended.sweep.is_some()
            {
                handover.apply_receipt(ended, *span, shared, mesh);
            }
        }
    }

    /// Tells the neighbours which rooms this node is in only to send, schedules exchanges with the lagging
    /// neighbours that read again, and answers the clients whose result is known.
    pub(super) fn poll(&mut self, sending: &Sending, shared: &mut Shared, cx: &mut Context<'_>) {
        for (room, state) in shared.membership.joined().iter() {
            if let Some(topic) = state.topic() {
                cx.mesh.set_sends_only(topic, shared.membership.visits().sends_only(room));
            }
        }
        let now = shared.clocks.now();
        for lagging in &mut self.lagging {
            let room = &lagging.room;
            let sweep = Sweep::since(lagging.dropped_since);
            let peer = lagging.peer;
            if lagging.state == State::Stalled && !cx.mesh.is_peer_stalled(&peer) {
                lagging.state = State::Behind(sending.next_place(room).number);
                lagging.last_progress_at = now;
                // If no more messages follow, only an announcement shows the neighbour that the last ones are
                // missing.
                if let Some(announcer) = shared.membership.announcer(room) {
                    announcer.answer(now, ORDER_TICK);
                }
                shared.exchanges.sweep(room, peer, now, sweep);
            } else if matches!(lagging.state, State::Behind(_))
                && self.confirmations.iter().any(|client| client.room == *room && client.handover.is_none())
                && shared.membership.members(room).is_some_and(|members| members.is_neighbour(&peer))
            {
                shared.exchanges.sweep(room, peer, now + HISTORY_DELAY, sweep);
            }
        }
        self.confirmations.retain_mut(|confirmation| {
            if let Some(handover) = &mut confirmation.handover {
                match handover.poll(&confirmation.room, confirmation.span, shared, cx.mesh) {
                    Poll::Pending => return true,
                    Poll::Ready(Ok(())) => confirmation.handover = None,
                    Poll::Ready(Err(refusal)) => {
                        confirmation.answer.send(Err(refusal));
                        return false;
                    }
                }
            }
            let has_unsent = cx.mesh.has_own_unsent();
            let Some(verdict) = confirmation.verdict(&self.lagging, has_unsent, shared) else { return true };
            confirmation.answer.send(verdict);
            false
        });
    }

    /// Returns when [`Self::poll`] has something to do. Waiting clients need a timer, since no event reports
    /// that a send queue has emptied.
    pub(super) fn next_timeout(&self, shared: &Shared) -> Option<Instant> {
        (!self.confirmations.is_empty()).then_some(shared.clocks.now() + DELIVERY_LOOK)
    }
}

impl Confirmation {
    /// Returns the answer for a waiting client, or `None` if it is too early to know. `has_unsent` is set
    /// while gossip still has messages of this node to send.
    fn verdict(
        &self,
        lagging: &[Lagging],
        has_unsent: bool,
        shared: &Shared,
    ) -> Option<Result<RoomAnswer, RoomError>> {
        let Confirmation { room, span, deadline, .. } = self;
        let now = shared.clocks.now();
        let is_late = now >= *deadline;
        // Success, unless a lagging neighbour turns it into a failure or postpones it.
        let mut verdict = (is_late || !has_unsent).then_some(Ok(RoomAnswer::Done));
        for lagging in lagging.iter().filter(|lagging| lagging.room == *room) {
            let why = match lagging.state {
                // Whatever the neighbour lacks comes before this client's messages.
                State::Behind(end) | State::Passed { gap_end: end } if end <= span.first.number => continue,
                State::Passed { .. } => "the history no longer had them; raise --keep-bytes",
                _ if is_late || now >= lagging.last_progress_at + limits::CONFIRM_PATIENCE => {
                    // The history may have dropped messages for lack of space. The neighbour waits longer
                    // than this confirmation before it gives those up, so its state does not show the loss
                    // yet.
                    let has_dropped =
                        shared.log.extent(room).whole_since_ms > Some(lagging.dropped_since.ms());
                    if has_dropped && lagging.state != State::Stalled {
                        "it is far behind, and the history no longer has all recent messages; raise --keep-bytes"
                    } else {
                        "it stands still or is far behind, and fetches them later if a member still has them"
                    }
                }
                // The neighbour may still catch up.
                _ => return None,
            };
            let peer = lagging.peer;
            let nick = shared.membership.names().nick_of(&lagging.peer);
            let name = nick.as_ref().map_or("a member", |nick| nick.as_str());
            let sentence = format!("some messages have not reached {name} ({peer}): {why}");
            if verdict.is_some() {
                verdict = Some(Err(RoomError::Undelivered(sentence)));
            }
        }
        verdict
    }
}
