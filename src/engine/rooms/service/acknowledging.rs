//! A node that is in a room only to send takes its lines along when it leaves. So it confirms them to its client only when a
//! *receiver* has them: a member that stays or reads.
//!
//! A receiver acknowledges lines as they arrive (`mesh/router/senders.rs`). Older versions, browsers and keepers do not, so the
//! sender compares histories with them. That also brings any receiver what a lost connection took along.

use std::{io::ErrorKind, time::Instant};

use async_channel::Sender;
use libp2p::PeerId;

use super::{Context, Rooms, joined::JoinedRoom};
use crate::{
    base::model::{Room, Timestamp, post::Post, spans::Span},
    engine::{
        api::{Answer, Refusal, reply},
        limits::DELIVERY,
        rooms::{
            history::{exchange::Ended, sweep::Sweep},
            limits,
        },
    },
    net::gossip::Router,
};

/// A client's lines, until receivers have them all.
pub(super) struct Handover {
    confirmation: Confirmation,
    span: Span,
    /// How many of the lines no receiver is known to have.
    missing: u32,
    began: Instant,
    /// When lines were last acknowledged, or still waited for a slow link.
    active: Instant,
    /// When receivers were last asked to compare.
    asked: Option<Instant>,
    /// Receivers of an older version that have the lines, but may be publishers themselves.
    candidates: Vec<Candidate>,
}

struct Candidate {
    peer: PeerId,
    /// It counts if it is still there then.
    due: Instant,
    /// It is known to visit the room, so it is a publisher if it speaks.
    is_visitor: bool,
}

impl Rooms {
    /// The number of neighbours in a room that stay or read.
    pub(crate) fn receiving_neighbours(&self, room: &Room) -> usize {
        self.joined.get(room).map_or(0, JoinedRoom::receiving_neighbours)
    }

    /// This node has sent a post. If it is a receiver itself, the post needs no other one.
    pub(super) fn expect_acknowledgement(&self, room: &Room, post: &Post, cx: &mut Context<'_>) {
        let Some(spans) = self.subscription(room).and_then(|topic| cx.mesh.acknowledged(topic)) else {
            return;
        };
        spans.set_run(post.place.run);
        if !self.joined.sends_only(room) {
            spans.insert(Span { first: post.place, lines: post.lines });
        }
    }

    /// Repeats an acknowledgement that may have been lost, and learns what a receiver has that sends none.
    pub(super) fn acknowledge_by_exchange(&mut self, ended: &Ended, cx: &mut Context<'_>) {
        self.acknowledge(&ended.room, &ended.peer, cx.mesh);
        let (Some(state), peer) = (self.joined.get(&ended.room), ended.peer) else { return };
        let is_keeper = ended.window.terms.is_some_and(|terms| terms.is_keeper);
        if ended.sweep.is_none() || cx.mesh.acknowledges(&peer) && !is_keeper {
            return;
        }
        let is_meant = |one: &&mut Handover| one.confirmation.room == ended.room && one.began <= ended.began;
        for handover in self.handovers.iter_mut().filter(is_meant) {
            let is_visitor = match ended.result.as_ref().map_err(std::io::Error::kind) {
                Ok(()) if !has_span(ended, handover.span) => continue,
                Ok(()) if ended.wants_last || is_keeper => {
                    state.note_received(handover.span, cx.mesh);
                    continue;
                }
                Ok(()) => true,
                // It has no history, or is too busy to compare. Its refusal shows that it reads what came behind the lines.
                Err(ErrorKind::Unsupported | ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)
                    if state.members.is_neighbour(&peer) && !cx.mesh.has_own_unsent() =>
                {
                    false
                }
                Err(_) => continue,
            };
            handover.add_candidate(peer, is_visitor, self.now);
        }
    }

    /// A `warren sub --count` of an older version leaves before it can be asked. Unlike a publisher, it has said nothing.
    pub(super) fn on_older_goodbye(&self, room: &Room, peer: &PeerId, cx: &mut Context<'_>) {
        if let Some(state) = self.joined.get(room)
            && state.members.is_neighbour(peer)
            && !state.members.has_spoken(peer)
            && !cx.mesh.acknowledges(peer)
            && !cx.mesh.has_own_unsent()
        {
            let lines = state.place.number;
            state.note_received(Span { first: state.place.before(lines), lines }, cx.mesh);
        }
    }

    /// Tells the neighbours where this node only sends, and ends the handovers that have succeeded or failed.
    pub(super) fn poll_acknowledgements(&mut self, cx: &mut Context<'_>) {
        for (room, state) in self.joined.iter() {
            state
                .topic
                .into_iter()
                .for_each(|topic| cx.mesh.set_sends_only(topic, self.joined.sends_only(room)));
        }
        for mut handover in std::mem::take(&mut self.handovers) {
            let has_hope = self.pursue(&mut handover, cx);
            let Handover { confirmation: Confirmation { room, answer, .. }, span, missing, .. } = &handover;
            if *missing == 0 || self.joined.contains_key(room) && !self.joined.is_visited(room) {
                self.confirmations.push(handover.confirmation);
            } else if has_hope {
                self.handovers.push(handover);
            } else {
                let why = format!(
                    "{missing} of {} messages may be lost: no member that stays in '{room}' or reads it has confirmed \
                     them; send them again",
                    span.lines
                );
                reply(answer, Err(Refusal::Undelivered(why)));
            }
        }
    }

    /// Counts what is missing, and asks the receivers if that is due. Returns whether to wait longer.
    fn pursue(&mut self, handover: &mut Handover, cx: &mut Context<'_>) -> bool {
        let (room, now) = (&handover.confirmation.room.clone(), self.now);
        let Some((state, topic)) = self.joined.get(room).zip(self.subscription(room)) else { return false };
        let receivers: Vec<PeerId> = cx.mesh.receivers(topic).copied().collect();
        handover.candidates.retain(|one| {
            receivers.contains(&one.peer) && !(one.is_visitor && state.members.has_spoken(&one.peer))
        });
        if handover.candidates.iter().any(|candidate| candidate.due <= now) {
            state.note_received(handover.span, cx.mesh);
        }
        let missing =
            cx.mesh.acknowledged(topic).map_or(handover.missing, |spans| spans.missing(handover.span));
        if std::mem::replace(&mut handover.missing, missing) > missing || cx.mesh.has_own_unsent() {
            handover.active = now;
        } else if handover.asked.is_none_or(|asked| now >= asked + limits::CONFIRM_AGAIN) {
            handover.asked = Some(now);
            for peer in &receivers {
                let is_older = !cx.mesh.acknowledges(peer);
                if is_older && !self.memory.history.is_on() {
                    // Without a history this node has no question that the peer understands.
                    handover.add_candidate(*peer, false, now);
                } else if is_older || now >= handover.active + limits::CONFIRM_AGAIN {
                    self.memory.exchanges.sweep(
                        room,
                        *peer,
                        now,
                        Sweep::awaited(Timestamp::default(), Timestamp::END),
                    );
                }
            }
        }
        // An older receiver shows no progress while it reads what a slow link has buffered.
        let has_older = receivers.iter().any(|peer| !cx.mesh.acknowledges(peer));
        let patience = if has_older { DELIVERY } else { limits::CONFIRM_PATIENCE };
        now < (handover.active + patience).min(handover.began + limits::CONFIRM_PATIENCE_MOST)
    }
}

impl Handover {
    pub(super) fn new(confirmation: Confirmation, span: Span, now: Instant) -> Self {
        Handover {
            confirmation,
            span,
            missing: span.lines,
            began: now,
            active: now,
            asked: None,
            candidates: Vec::new(),
        }
    }

    fn add_candidate(&mut self, peer: PeerId, is_visitor: bool, now: Instant) {
        match self.candidates.iter_mut().find(|candidate| candidate.peer == peer) {
            Some(known) => known.is_visitor |= is_visitor,
            None => self.candidates.push(Candidate { peer, due: now + limits::CONFIRM_STAY, is_visitor }),
        }
    }
}

impl JoinedRoom {
    pub(super) fn receiving_neighbours(&self) -> usize {
        self.members.neighbours() - self.senders.iter().filter(|peer| self.members.is_neighbour(peer)).count()
    }

    /// Notes whether a neighbour only sends.
    pub(super) fn note_role(&mut self, peer: PeerId, mesh: &Router) {
        self.senders.retain(|other| *other != peer && self.members.is_neighbour(other));
        self.senders.extend(self.topic.is_some_and(|topic| mesh.is_sender(&peer, topic)).then_some(peer));
    }

    /// A receiver has these lines of this node.
    fn note_received(&self, span: Span, mesh: &mut Router) {
        if let Some(spans) = self.topic.and_then(|topic| mesh.acknowledged(topic)) {
            spans.insert(span);
        }
    }
}

/// Whether the peer of an exchange that has succeeded has these lines: it says so, or it was sent all that it lacked.
fn has_span(ended: &Ended, span: Span) -> bool {
    let progress = ended.window.progress;
    let is_same_run = progress.next.shares_run(span.first);
    let has_passed = is_same_run && progress.next.number >= span.first.after(span.lines).number;
    let has_gap = is_same_run && progress.gap_end > span.first.number;
    let is_level = ended.until == Timestamp::END
        && !ended.has_pushed
        && ended.sweep.is_some_and(|sweep| !sweep.has_pushed);
    !has_gap && (has_passed || is_level)
}

/// A client that waits until the neighbours have its lines.
pub(super) struct Confirmation {
    pub(super) room: Room,
    /// The number of the first of them.
    pub(super) first: u32,
    pub(super) answer: Sender<Result<Answer, Refusal>>,
    pub(super) give_up: Instant,
}
