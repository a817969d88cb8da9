//! The messages that an exchange has brought are validated, remembered and posted.

use std::time::Duration;

use libp2p::PeerId;

use super::{Context, Rooms, recovering::Received, storing::report_floor};
use crate::{
    base::{
        features, logs,
        metrics::Recall,
        model::{
            Room, Timestamp,
            dating::Steady,
            post::{Origin, Post, Turn},
        },
    },
    engine::{
        limits::HISTORY_YOUNG,
        rooms::{
            envelope::OpenError,
            history::{
                Entry,
                limits::{BORROWED_TIME_LAG, HISTORY_PER_TURN},
                service::Ended,
            },
            private::Source,
        },
    },
    net::gossip::message_id,
};

impl Rooms {
    /// Validates some of what was received: each costs a check of a signature.
    pub(super) fn validate_recovered(&mut self, cx: &mut Context<'_>) {
        for _ in 0..HISTORY_PER_TURN {
            let Some(mut received) = self.memory.received.pop_front() else { return };
            let is_left = !self.joined.contains_key(&received.ended.room);
            if is_left || received.done == received.ended.envelopes.len() {
                self.on_validated(received, cx);
                continue;
            }
            if features::HAS_EDITING
                && (self.preview(&mut received) || self.accept_previewed(&mut received, cx))
            {
                self.memory.received.push_front(received);
                continue;
            }
            match self.accept_old(&mut received, cx) {
                Ok(is_new) => {
                    received.has_news |= is_new;
                    if is_new && received.latest >= self.clock.time().back(HISTORY_YOUNG) {
                        self.tell_gossip(&received, cx);
                    }
                    received.done += 1;
                }
                Err(error) => {
                    let ended = &mut received.ended;
                    logs::info!("{} sends what is no message of '{}': {error}", ended.peer, ended.room);
                    // It is not asked again.
                    ended.result = Err(std::io::ErrorKind::Unsupported.into());
                    received.done = ended.envelopes.len();
                }
            }
            self.memory.received.push_front(received);
        }
    }

    /// The message that was just validated may be on its way by gossip, too.
    fn tell_gossip(&self, received: &Received, cx: &mut Context<'_>) {
        let Ended { room, peer, envelopes, .. } = &received.ended;
        let id = message_id(&envelopes[received.done]);
        cx.mesh.on_overtaken(&id, self.now);
        if let Some(topic) = self.subscription(room).filter(|_| received.is_spreading) {
            cx.mesh.on_recovered(peer, topic, &id);
        }
    }

    /// Validates the next message that a neighbour has sent, remembers it and posts it. Returns whether it is new.
    ///
    /// # Errors
    /// Honest peers do not remember it.
    fn accept_old(&mut self, received: &mut Received, cx: &mut Context<'_>) -> Result<bool, OpenError> {
        let Received {
            ended: Ended { peer, room, began, envelopes, .. }, paces, done, datings, lasted, ..
        } = received;
        let (data, told) = (&envelopes[*done], datings[*done]);
        let (id, now) = (message_id(data), self.clock.time());
        let count = |counter: &mut u32| *counter = counter.wrapping_add(1);
        if self.privacy.is_kept(room) {
            // Honest members do not send others, but may have some of an earlier epoch.
            return Ok(self.validate_kept(room, data, (id, Source::Neighbour), cx.stats).is_ok());
        }

        let mut is_version = false;
        let opened = self.privacy.read(room, data, Source::Neighbour).and_then(|(message, admission)| {
            let (author, time, header) = (message.author(), message.time(), message.header());
            // A retained value that was dropped may come back.
            let was_here = self.has_had(room, &message, &id);
            if was_here && (!message.is_retained() || self.memory.history.is_last(room, time, &id)) {
                is_version = message.may_have_versions() && (told.is_none() || header.revision() > 0);
                return Ok(None);
            }
            let is_old = told.is_none() && time < self.memory.history.since(now);
            if is_old && !message.is_retained() || header.place.run == 0 && self.is_future(time) {
                count(&mut cx.stats.stale);
                return Ok(None);
            }
            // In a private room a member could wrap another one's message as often as it likes.
            let is_twin = !was_here
                && self.privacy.is_confidential(room)
                && self.memory.history.has_of(room, time, &author);
            if is_twin || !self.privacy.admitted(room, &author, admission.as_ref(), header.written(time)) {
                return Err(OpenError::Unreadable);
            }
            let verified =
                message.verify_signature().map_err(|error| self.privacy.signature_error(room, error));
            Ok(Some((verified?, header, is_old || was_here)))
        });
        if is_version {
            self.accept_version(room, data, cx);
        }
        let (envelope, header, is_last_only) = match opened {
            Ok(Some(opened)) if opened.0.body.is_said() => opened,
            Ok(_) => return Ok(false),
            // Other nodes may not know these keys, or may know later versions.
            Err(OpenError::WeakKey | OpenError::Version(_) | OpenError::Unreadable) => {
                self.note_unread(room, data, peer, told.is_some());
                return Ok(false);
            }
            Err(error) => {
                count(if error == OpenError::Forged {
                    &mut cx.stats.forged
                } else {
                    &mut cx.stats.malformed
                });
                return Err(error);
            }
        };
        self.accept_replacements(room, &header, cx);
        let (author, time) = (&envelope.author, envelope.time);
        let may_send = *author == self.local
            || self.moderation.take_old(author, (time, envelope.body.lines()), paces, *began);
        let (is_ignored, mut entry) =
            (self.moderation.denies(author) || !may_send, Entry::of(&envelope, &header, id, data));
        let shown_ms = entry.shown_ms();
        (entry.said, entry.arrived) = (
            told.map_or(self.date_by_time(shown_ms), |said| self.date_told(said, shown_ms, *lasted)),
            self.steady(),
        );
        let post = Post { said: entry.said, ..Post::new(envelope, &header, id, Origin::Earlier) };
        if is_last_only || self.is_below_floor(room, &entry) {
            return Ok(!is_ignored && self.accept_last(room, post, entry, cx));
        }
        if is_ignored {
            self.ignore(post, room, cx);
            return Ok(false);
        }
        self.post_endings(room, &post, &header.endings, cx);
        let is_from_author = post.author == *peer;
        Ok(self.post_recovered(room, post, entry, (*lasted, is_from_author), cx))
    }

    /// Whether a line may have been here in a run that the disk has forgotten. Neighbours send such lines if they compare by
    /// time, or have not counted the time for which they were off.
    fn is_below_floor(&self, room: &Room, entry: &Entry) -> bool {
        let floor =
            self.joined.get(room).map(|state| state.order.ledger.floor(entry.run(), entry.place.number));
        let is_below = entry.place.run != 0 && Some(entry.said.at) < floor;
        // A retained value is still taken if it wins.
        if is_below && entry.subject == 0 {
            report_floor(room);
        }
        is_below
    }

    /// A neighbour has sent a message that this node cannot take now.
    fn note_unread(&mut self, room: &Room, data: &[u8], peer: &PeerId, is_by_numbers: bool) {
        self.joined.get_mut(room).into_iter().for_each(|state| state.has_unread = true);
        // A checkpoint keeps a neighbour that compares numbers from sending it again.
        if !is_by_numbers {
            self.refuse(room, data, peer);
        }
    }

    /// Takes a retained value that has outlasted the messages around it, and so has no place in an order. Returns whether it wins.
    fn accept_last(&mut self, room: &Room, post: Post, mut entry: Entry, cx: &mut Context<'_>) -> bool {
        entry.turn = self.joined.get(room).map(|state| (state.order.ledger.counts.turns, Origin::Earlier));
        let is_last = self.memory.retain(room, &entry, self.now);
        if is_last {
            cx.metrics.recalled(Recall::Recovered);
            self.deliver(room, Turn { is_late: true, ..post.into() }, cx);
        }
        is_last
    }

    /// Remembers and posts a valid message from an exchange that has `lasted` so long. Returns whether it is new.
    pub(super) fn post_recovered(
        &mut self,
        room: &Room,
        mut post: Post,
        entry: Entry,
        (lasted, is_from_author): (Steady, bool),
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(state) = self.joined.get(room) else { return false };
        let (here, now, bytes) = (self.now - state.joined, self.clock.time(), entry.size());
        // Or was, before this node left the room and came back.
        let was_shown =
            post.place.run == 0 && post.time >= now.back(here) && self.replay.has(&post.author, post.time);
        let young = if post.is_of_series() { here } else { here.min(HISTORY_YOUNG) };
        let is_young = |later: Steady| post.said.age(self.steady() + later) <= young;
        // Any neighbour but the author can give any age to a replay, so the author's time has to fit.
        if is_young(0) && self.is_only_late(&post, here, now)
            || post.said.is_exact && is_young(lasted) && (is_from_author || state.order.vouches_for(&post))
        {
            post.origin = Origin::Recovered;
        }
        let is_stored = self.store_post(room, &post, entry);
        if is_stored {
            logs::trace!("missed {bytes} bytes");
        }
        if is_stored && !was_shown {
            cx.metrics.recalled(Recall::Recovered);
        }
        self.post(room, post, is_stored && !was_shown, cx);
        is_stored
    }

    /// What was said a moment ago, and since this node is here, was not missed: it was only late. A series is delivered in
    /// full, however long the outage was. `here`: for how long this node has been in the room.
    fn is_only_late(&self, post: &Post, here: Duration, now: Timestamp) -> bool {
        let since = match post.is_of_series() {
            true => now.back(here),
            false => now.back(HISTORY_YOUNG).max(self.latest_arrival(here)),
        };
        (since.ms()..=now.ahead(HISTORY_YOUNG).ms()).contains(&post.time.shown_ms(post.lead))
    }

    /// The latest time at which this node may have joined a room that it has been in for so long. An earlier run may have shown
    /// what was said before then.
    fn latest_arrival(&self, here: Duration) -> Timestamp {
        let lag = if self.clock.is_borrowed() { BORROWED_TIME_LAG } else { Duration::ZERO };
        self.clock.time().back(here).ahead(lag)
    }
}
