//! Recovery: this node compares its history with its neighbours', and validates what it has missed.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{Context, Rooms};
use crate::{
    base::{
        logs,
        metrics::Recall,
        model::{
            Room, Timestamp,
            post::{Origin, Post, Turn},
        },
    },
    engine::{
        limits::HISTORY_YOUNG,
        rooms::{
            authors::AuthorRates,
            envelope::{self, OpenError},
            history::{
                Entry, Pass,
                limits::{BORROWED_TIME_LAG, HISTORY_FIRST, HISTORY_PER_TURN, HISTORY_RECEIVED},
                service::{Ended, ExchangeResult, Offer, delay},
                sweep::Sweep,
                sync::Hello,
                window::{Terms, Window},
            },
            limits,
            private::Source,
        },
    },
    net::{gossip::message_id, protocols::StreamEvent},
};

/// An exchange whose envelopes are validated one after the other.
pub(super) struct Received {
    ended: Ended,
    /// How many of them are.
    done: usize,
    /// The latest time among them, while none was new.
    latest_old: Option<Timestamp>,
    paces: AuthorRates,
    /// Gossip is still spreading all of them.
    is_spreading: bool,
}

impl Rooms {
    /// Handles an event of an exchange with a neighbour.
    pub(super) fn on_exchange(
        &mut self,
        event: StreamEvent<ExchangeResult>,
        is_connected: impl Fn(&PeerId) -> bool,
        cx: &mut Context<'_>,
    ) {
        let offer = match &event {
            StreamEvent::Done(ExchangeResult::Greeted(caller, hello, _)) if is_connected(&caller.peer) => {
                self.offer_for(&caller.peer, hello, cx)
            }
            _ => None,
        };
        if let Some(ended) = self.memory.exchanges.on_event(event, self.now, |_, _, _| offer) {
            self.on_ended(ended, cx);
        }
    }

    /// The room that a peer asks for, and what to bring to the exchange, if this node may share it.
    pub(super) fn offer_for(
        &self,
        peer: &PeerId,
        hello: &Hello,
        cx: &mut Context<'_>,
    ) -> Option<(Room, Offer)> {
        let topic = hello.room().filter(|_| self.memory.received.len() < HISTORY_RECEIVED)?;
        // A private room without a key has no topic, and must not be taken for the public one of its name.
        let mut open = self.joined.iter().filter(|(_, state)| state.topic.is_some()).map(|(room, _)| room);
        let room = open.find(|room| self.privacy.keys.topic(room).is_some_and(|name| name == topic))?;
        let pass = Some(self.pass(room, peer)).filter(|pass| pass.accepts(&hello.proof))?;
        cx.metrics.recalled(Recall::Answered);
        let window = hello.window();
        let mut offer = self.offer(room, peer, window, window.bytes + window.step(), pass)?;
        offer.own.window.terms = window.terms.map(|_| self.terms(room));
        Some((room.clone(), offer))
    }

    /// The next exchange that this node is to begin.
    pub(super) fn next_exchange(&mut self, cx: &mut Context<'_>) -> Option<(Room, PeerId, Offer)> {
        while self.memory.received.len() < HISTORY_RECEIVED
            && let Some((room, peer)) = self.memory.exchanges.next_due(self.now)
        {
            let is_there = self.joined.get(&room).is_some_and(|state| {
                // In a private room this may be how it proves that it is a member.
                let mut subscribers = state.topic.into_iter().flat_map(|topic| cx.mesh.subscribers(topic));
                state.members.is_neighbour(&peer) || subscribers.any(|other| *other == peer)
            });
            let Sweep { from, needed, terms, halvings, has_pushed: only_fetches, is_optional, .. } =
                self.memory.exchanges.schedule.sweep(&room, peer);
            if is_optional
                && self.subscription(&room).is_some_and(|topic| !cx.mesh.take_unconfirmed(&peer, topic))
            {
                self.memory.exchanges.on_gone(&room, &peer);
                continue;
            }
            let own = self.terms(&room);
            let terms = terms.map_or(Some(own), |terms| terms.map(|terms| terms.and(own)));
            let window = Window {
                from,
                until: Timestamp::END,
                needed,
                terms,
                halvings,
                only_fetches,
                ..Window::default()
            };
            // The neighbour may have as much again that this node lacks.
            let most = if halvings > 0 { window.step() } else { usize::MAX };
            if is_there && let Some(offer) = self.offer(&room, &peer, window, most, self.pass(&room, &peer)) {
                cx.metrics.recalled(Recall::Asked);
                return Some((room, peer, offer));
            }
            self.memory.exchanges.on_gone(&room, &peer);
            self.on_no_answer(&room, &peer);
        }
        None
    }

    /// `most`: bytes of the messages after which the window ends.
    fn offer(
        &self,
        room: &Room,
        peer: &PeerId,
        mut window: Window,
        most: usize,
        pass: Pass,
    ) -> Option<Offer> {
        let (state, history, time) = (self.joined.get(room)?, &self.memory.history, self.clock.time());
        let since = history.since(time).max(state.since(time, self.now));
        let has_last =
            state.has_history && !self.privacy.is_kept(room) && self.memory.has_last(room, &window, self.now);
        window.is_fetching = self.memory.exchanges.schedule.is_fetching(room);
        window.awaits_neighbour = state.order.awaits_neighbour(&|author| state.members.is_neighbour(author));
        window.progress = state.order.progress(peer);
        Some(Offer {
            topic: self.privacy.topic(room)?,
            since,
            own: history.window(room, window, most, has_last),
            pass,
        })
    }

    pub(crate) fn pass(&self, room: &Room, peer: &PeerId) -> Pass {
        self.privacy.keys.get(room).map_or_else(Pass::default, |access| access.pass(&self.local, peer))
    }

    fn terms(&self, room: &Room) -> Terms {
        let (budget, is_keeper) = (self.memory.history.budget(room), self.privacy.is_kept(room));
        Terms { budget, is_keeper, since: Timestamp::default() }
    }

    pub(super) fn on_ended(&mut self, mut ended: Ended, cx: &mut Context<'_>) {
        let (room, peer) = (&ended.room, ended.peer);
        if ended.is_proven() && self.admits(room, &peer, None) {
            self.meet(room, peer, cx);
        }
        self.on_progress(&ended);
        self.acknowledge_by_exchange(&ended, cx);
        let time_of = |data: &[u8]| match self.privacy.keys.has(room) {
            true => self.privacy.keys.time_of(room, data).unwrap_or_default(),
            false => envelope::time_of(data),
        };
        let mut dated: Vec<_> = ended.envelopes.drain(..).map(|data| (time_of(&data), data)).collect();
        dated.sort_by_key(|(time, _)| *time);
        let latest_old = Some(dated.last().map_or_else(Timestamp::default, |(time, _)| *time));
        let recent = self.clock.time().back(limits::SPREADING);
        let is_spreading = dated.first().is_some_and(|(time, _)| *time >= recent);
        ended.envelopes.extend(dated.into_iter().map(|(_, data)| data));
        let received = Received { ended, done: 0, latest_old, paces: AuthorRates::default(), is_spreading };
        match received.ended.envelopes.len() {
            0 => self.on_validated(received, cx),
            count => {
                logs::debug!("{peer} sends {count} messages of '{}' from before", received.ended.room);
                self.memory.received.push_back(received);
            }
        }
    }

    /// Validates some of what was received: each costs a check of a signature.
    pub(super) fn validate_recovered(&mut self, cx: &mut Context<'_>) {
        for _ in 0..HISTORY_PER_TURN {
            let Some(mut received) = self.memory.received.pop_front() else { return };
            let is_left = !self.joined.contains_key(&received.ended.room);
            if is_left || received.done == received.ended.envelopes.len() {
                self.on_validated(received, cx);
                continue;
            }
            match self.accept_old(&mut received, cx) {
                Ok(is_new) => {
                    received.latest_old.take_if(|_| is_new);
                    let Ended { room, peer, envelopes, .. } = &received.ended;
                    if let Some(topic) = self.subscription(room).filter(|_| is_new && received.is_spreading) {
                        cx.mesh.on_recovered(peer, topic, &message_id(&envelopes[received.done]));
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

    /// Goes on with the sweep, and compares with the other neighbours: they may have missed the same.
    fn on_validated(
        &mut self,
        Received { ended, latest_old, is_spreading, .. }: Received,
        cx: &mut Context<'_>,
    ) {
        let (room, peer, now) = (&ended.room, &ended.peer, self.now);
        let Some(state) = self.joined.get_mut(room) else { return };
        let is_last = self.memory.exchanges.schedule.on_ended(&ended, latest_old, now);
        let is_complete = ended.result.is_ok() && !ended.is_cut() && !ended.window.is_fetching;
        // One that a peer begins must not keep a round going unless it brings something.
        if ended.result.is_ok() && ended.sweep.is_some() || latest_old.is_none() {
            state.order.on_exchanged(ended.window.is_fetching || latest_old.is_none(), now);
        }
        if is_complete {
            state.order.on_compared(ended.until, now);
        }
        if is_last && ended.sweep.is_some() {
            if ended.window.is_fetching {
                state.order.on_fetching();
            }
            if ended.window.awaits_neighbour {
                state.order.on_passed_on();
            }
            state.order.on_answer(peer, ended.began, is_complete, now);
        }
        if latest_old.is_none() {
            // However often peers have something new, members do not compare all the time.
            let at = state.compared.max(if is_spreading { now + limits::SPREADING } else { now });
            state.compared = at.max(now + HISTORY_FIRST);
            let mut sweep = Sweep::since(ended.sweep.map_or(ended.window.from, |sweep| sweep.from));
            sweep.is_optional = is_spreading;
            for neighbour in state.members.iter_neighbours().filter(|neighbour| *neighbour != peer) {
                self.memory.exchanges.sweep(room, *neighbour, at + delay(), sweep);
            }
        }
        self.take_turns(room, cx);
    }

    /// Compares a room with all neighbours at a time.
    pub(super) fn compare_room(&mut self, room: &Room, at: Instant) {
        for peer in self.joined.get(room).into_iter().flat_map(|state| state.members.iter_neighbours()) {
            self.memory.exchanges.request(room, *peer, at);
        }
    }

    /// This node has slept, or its time has changed much, and with it what of the neighbours' messages is young enough.
    pub(super) fn compare_all(&mut self) {
        for room in self.order().to_vec() {
            self.compare_room(&room, self.now + delay());
        }
    }

    /// Messages from before are wanted, too. Returns `true` if they were not, and neighbours are asked.
    pub(super) fn want_history(&mut self, room: &Room) -> bool {
        let Some(state) = self.joined.get_mut(room).filter(|state| !state.has_history) else { return false };
        state.has_history = true;
        state.order.unsettle();
        self.compare_room(room, self.now);
        true
    }

    /// Validates the next message that a neighbour has sent, remembers it and posts it. Returns whether it is new.
    ///
    /// # Errors
    /// Honest peers do not remember it.
    fn accept_old(&mut self, received: &mut Received, cx: &mut Context<'_>) -> Result<bool, OpenError> {
        let Received { ended: Ended { peer, room, began, envelopes, .. }, paces, done, .. } = received;
        let data = &envelopes[*done];
        let (id, now) = (message_id(data), self.clock.time());
        let count = |counter: &mut u32| *counter = counter.wrapping_add(1);
        if self.privacy.is_kept(room) {
            // Honest members do not send others, but may have some of an earlier epoch.
            return Ok(self.validate_kept(room, data, (id, Source::Neighbour), cx.stats).is_ok());
        }
        let here = self.joined.get(room).map_or(Duration::ZERO, |state| self.now - state.joined);
        let opened = self.privacy.read(room, data, Source::Neighbour).and_then(|(message, admission)| {
            let (author, time, header) = (message.author(), message.time(), message.header());
            if self.memory.history.has(room, time, &id) {
                return Ok(None);
            }
            let is_old = time < self.memory.history.since(now) && !message.is_retained();
            if is_old || self.is_future(time) {
                count(&mut cx.stats.stale);
                return Ok(None);
            }
            // In a private room a member could wrap another one's message as often as it likes.
            let is_twin =
                self.privacy.is_confidential(room) && self.memory.history.has_of(room, time, &author);
            if is_twin || !self.privacy.admitted(room, &author, admission.as_ref(), header.written(time)) {
                return Err(OpenError::Unreadable);
            }
            let verified =
                message.verify_signature().map_err(|error| self.privacy.signature_error(room, error));
            Ok(Some((verified?, header)))
        });
        let (envelope, header) = match opened {
            Ok(Some(opened)) if opened.0.body.is_said() => opened,
            Ok(_) => return Ok(false),
            // Other nodes may not know these keys, or may know later versions.
            Err(OpenError::WeakKey | OpenError::Version(_) | OpenError::Unreadable) => {
                self.refuse(room, data, peer);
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
        let (author, time) = (&envelope.author, envelope.time);
        let may_send = *author == self.local
            || self.moderation.take_old(author, (time, envelope.body.lines()), paces, *began);
        if self.moderation.denies(author) || !may_send {
            self.ignore(Post::new(envelope, &header, id, Origin::Earlier), room, cx);
            return Ok(false);
        }
        // Or was, before this node left the room and came back.
        let was_shown = time >= now.back(here) && self.replay.has(author, time);
        let is_stored = self.memory.insert(room, Entry::of(&envelope, &header, id, data), now, self.now);
        if is_stored {
            logs::trace!("missed {} bytes", data.len());
        }
        if is_stored && !was_shown {
            cx.metrics.recalled(Recall::Recovered);
        }
        let mut post = Post::new(envelope, &header, id, Origin::Earlier);
        if self.is_only_late(&post, here, now) {
            post.origin = Origin::Recovered;
        }
        if time < self.memory.history.since(now) {
            // A retained value has outlasted those around it, so it has no place in an order.
            if is_stored {
                self.deliver(room, Turn { is_late: true, ..post.into() }, cx);
            }
        } else {
            self.post(room, post, is_stored && !was_shown, cx);
        }
        Ok(is_stored)
    }

    /// What was said a moment ago, and since this node is here, was not missed: it was only late. A series is delivered in
    /// full, however long the outage was. `here`: for how long this node has been in the room.
    fn is_only_late(&self, post: &Post, here: Duration, now: Timestamp) -> bool {
        let since = match post.is_of_series() {
            true => now.back(here),
            false => now.back(HISTORY_YOUNG).max(self.latest_arrival(here)),
        };
        (since.ms()..=now.ahead(HISTORY_YOUNG).ms()).contains(&post.time.ms())
    }

    /// The latest time at which this node may have joined a room that it has been in for so long. An earlier run may have shown
    /// what was said before then.
    fn latest_arrival(&self, here: Duration) -> Timestamp {
        let lag = if self.clock.is_borrowed() { BORROWED_TIME_LAG } else { Duration::ZERO };
        self.clock.time().back(here).ahead(lag)
    }
}
