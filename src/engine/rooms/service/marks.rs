//! Marks: who is typing, and who is missing. `members/doubts.rs` decides who is gone.

use libp2p::PeerId;

use super::{Context, Rooms};
use crate::{
    base::{features, metrics::Validation, model::Room},
    engine::{
        api::{Answer, Event, Refusal},
        rooms::{
            envelope::{
                Envelope, Header,
                marks::{MISSING, TYPING},
            },
            limits,
        },
    },
};

impl Rooms {
    /// Tells a room that the user is typing, unless this node has just done that.
    pub(crate) fn send_typing(&mut self, room: Room, cx: &mut Context<'_>) -> Result<Answer, Refusal> {
        let now = self.now;
        let state = self.joined.get_mut(&room).ok_or_else(|| Refusal::NotInRoom(room.clone()))?;
        if self.has_typing && state.typed.is_none_or(|last| now >= last + limits::ROOM_TYPING_SENT) {
            state.typed = Some(now);
            self.publish_mark(&room, TYPING, &[], cx);
        }
        Ok(Answer::Done)
    }

    /// Takes a new mark. `missing`: the members that it asks for.
    pub(super) fn on_mark(
        &mut self,
        mark: &Envelope,
        header: &Header,
        kind: u32,
        missing: &[PeerId],
    ) -> Result<(), Validation> {
        let (Envelope { author, room, nick, time, .. }, now) = (mark, self.now);
        let is_muted = self.moderation.is_muted(author);
        let Some(state) = self.joined.get_mut(room) else { return Ok(()) };
        // The typing marks of a member have a rate of their own, and leave that of its lines alone.
        if features::MAIL.is_built
            && kind == TYPING
            && let Some(is_due) = state.members.on_typing(author, now)
        {
            if is_due && self.has_typing && !is_muted {
                let nick = self.shown_name(room, author, Some(nick.clone()));
                self.outlet.faces().emit(Event::RoomTyping { room: room.clone(), peer: *author, nick });
            }
            return if is_due { Ok(()) } else { Err(Validation::Ignored) };
        }
        if !self.moderation.take(author, 1, now) {
            return Err(Validation::Ignored);
        }
        let time = state.members.own_time(author, header.shown(*time));
        let is_believed = !is_muted && time.is_near(self.clock.time(), limits::MISSING_AGE);
        for peer in missing {
            if *peer == self.local {
                state.announcer.hurry(now);
            } else if is_believed {
                state.members.on_asked(peer, Some(time), now);
            }
        }
        if kind == MISSING && missing.is_empty() {
            self.joined.answer_newcomer(room, now);
        }
        Ok(())
    }

    /// Asks for lost members, and removes those that have not answered.
    pub(super) fn poll_doubts(&mut self, cx: &mut Context<'_>) {
        let now = self.now;
        for at in 0..self.order().len() {
            let Some((room, state)) = self.joined.nth_mut(at) else { continue };
            if state.members.next_doubt().is_none_or(|due| now < due) {
                continue;
            }
            let (room, peers) = (room.clone(), state.members.take_missing(now));
            if !peers.is_empty()
                && self.publish_mark(&room, MISSING, &peers, cx)
                && let Some(state) = self.joined.get_mut(&room)
            {
                peers.iter().for_each(|peer| state.members.on_asked(peer, None, now));
            }
            while let Some(peer) = self.joined.get_mut(&room).and_then(|state| state.members.next_gone(now)) {
                self.remove_member(room.clone(), peer);
            }
        }
    }
}
