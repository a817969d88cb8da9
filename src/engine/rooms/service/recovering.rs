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
            dating::{Dating, Steady, millis},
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
                ledger::Checkpoint,
                limits::{
                    BORROWED_TIME_LAG, HISTORY_FIRST, HISTORY_PER_TURN, HISTORY_RECEIVED, HISTORY_SAVE,
                },
                link::Link,
                log::Remembered,
                numbers,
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
    /// The latest time among them.
    latest: Timestamp,
    has_news: bool,
    paces: AuthorRates,
    /// Of each envelope, if the neighbour has told its age.
    datings: Vec<Option<Dating>>,
    /// How long the exchange has taken.
    lasted: Steady,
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
        let (offer, link) = offer.map(|(room, offer, link)| ((room, offer), link)).unzip();
        if let Some(ended) = self.memory.exchanges.handle(event, self.now, link, |_, _, _| offer) {
            self.on_ended(ended, cx);
        }
    }

    /// The room that a peer asks for, and what to bring to the exchange, if this node may share it.
    pub(super) fn offer_for(
        &self,
        peer: &PeerId,
        hello: &Hello,
        cx: &mut Context<'_>,
    ) -> Option<(Room, Offer, Link)> {
        let topic = hello.room().filter(|_| self.memory.received.len() < HISTORY_RECEIVED)?;
        // A private room without a key has no topic, and must not be taken for the public one of its name.
        let mut open = self.joined.iter().filter(|(_, state)| state.topic.is_some()).map(|(room, _)| room);
        let room = open.find(|room| self.privacy.keys.topic(room).is_some_and(|name| name == topic))?;
        let pass = Some(self.pass(room, peer)).filter(|pass| pass.accepts(&hello.proof))?;
        cx.metrics.recalled(Recall::Answered);
        let window = hello.window();
        let mut offer = self.offer(room, peer, window, pass)?;
        offer.own.window.terms = window.terms.map(|_| self.terms(room));
        Some((room.clone(), offer, self.link(room, peer, usize::MAX)))
    }

    /// The next exchange that this node is to begin.
    pub(super) fn next_exchange(&mut self, cx: &mut Context<'_>) -> Option<(Room, PeerId, Offer, Link)> {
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
            if is_there && let Some(offer) = self.offer(&room, &peer, window, self.pass(&room, &peer)) {
                cx.metrics.recalled(Recall::Asked);
                let link = self.link(&room, &peer, most);
                return Some((room, peer, offer, link));
            }
            self.memory.exchanges.on_gone(&room, &peer);
            self.on_no_answer(&room, &peer);
        }
        None
    }

    /// It names a window, whose messages the exchange reads when it needs them.
    fn offer(&self, room: &Room, peer: &PeerId, mut window: Window, pass: Pass) -> Option<Offer> {
        let (state, history, time) = (self.joined.get(room)?, &self.memory.history, self.clock.time());
        let mut since = history.since(time).max(state.since(time, self.now));
        // Members of 0.4 compare what has no numbers without regard to budgets, so a full room leaves out what it has dropped.
        if let Some(ms) =
            self.reach(room).whole_since_ms.filter(|_| state.order.ledger.checkpoint(peer).is_some())
        {
            since = since.max(Timestamp::from_ms(ms).min(time.back(HISTORY_YOUNG)));
        }
        let has_last =
            state.has_history && !self.privacy.is_kept(room) && self.memory.has_last(room, &window, self.now);
        window.is_fetching = self.memory.exchanges.schedule.is_fetching(room);
        window.awaits_neighbour = state.order.awaits_neighbour(&|author| state.members.is_neighbour(author));
        window.progress = state.order.progress(peer);
        Some(Offer {
            topic: self.privacy.topic(room)?,
            since,
            own: Remembered::naming(window, has_last),
            pass,
        })
    }

    pub(crate) fn pass(&self, room: &Room, peer: &PeerId) -> Pass {
        self.privacy.keys.get(room).map_or_else(Pass::default, |access| access.pass(&self.local, peer))
    }

    fn terms(&self, room: &Room) -> Terms {
        let (budget, is_keeper) = (self.budget(room).min(1 << 30) as usize, self.privacy.is_kept(room));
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
        let (steady, lasted) = (self.steady(), millis(self.now - ended.began));
        let mut told = ended
            .by_numbers
            .iter()
            .flat_map(|outcome| &outcome.datings)
            .map(|word| numbers::decode_dating(*word, steady));
        let mut dated: Vec<_> =
            ended.envelopes.drain(..).map(|data| (time_of(&data), (data, told.next()))).collect();
        dated.sort_by_key(|(time, _)| *time);
        let latest = dated.last().map_or_else(Timestamp::default, |(time, _)| *time);
        let recent = self.clock.time().back(limits::SPREADING);
        let is_spreading = dated.first().is_some_and(|(time, _)| *time >= recent);
        let datings = dated.iter().map(|(_, (_, said))| *said).collect();
        ended.envelopes.extend(dated.into_iter().map(|(_, (data, _))| data));
        let received = Received {
            ended,
            done: 0,
            latest,
            has_news: false,
            datings,
            lasted,
            paces: AuthorRates::default(),
            is_spreading,
        };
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
                    received.has_news |= is_new;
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
        Received { ended, latest, has_news, is_spreading, .. }: Received,
        cx: &mut Context<'_>,
    ) {
        let (room, peer, now, latest_old) =
            (&ended.room, &ended.peer, self.now, (!has_news).then_some(latest));
        self.note_compared(&ended, latest_old);
        let Some(state) = self.joined.get_mut(room) else { return };
        let is_last = self.memory.exchanges.schedule.on_ended(&ended, latest_old, now);
        let is_complete = ended.result.is_ok() && !ended.is_cut() && !ended.window.is_fetching;
        // One that a peer begins must not keep a round going unless it brings something.
        if ended.result.is_ok() && ended.sweep.is_some() || has_news {
            state.order.on_exchanged(ended.window.is_fetching || has_news, now);
        }
        if is_complete {
            state.order.on_compared(ended.until, now);
        } else if ended.has_more_lines() {
            state.order.on_fetched(latest, now);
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
        if has_news {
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

    /// Notes how far this node has come in a neighbour's ledger, and whether that has all lines of this node.
    fn note_compared(&mut self, ended: &Ended, latest_old: Option<Timestamp>) {
        let Some(state) = self.joined.get_mut(&ended.room) else { return };
        let (ledger, outcome) = (&mut state.order.ledger, ended.by_numbers.as_ref());
        let before = ledger.checkpoint(&ended.peer).unwrap_or_default();
        match outcome {
            // This node has come to want more meanwhile.
            Some(_) if ended.began <= state.rewound => {}
            Some(outcome) => {
                // The next exchange goes on behind lines that this node has no use for.
                let after = latest_old.filter(|_| outcome.has_more).unwrap_or(before.after);
                ledger
                    .set_checkpoint(&ended.peer, outcome.checkpoint.or(Some(Checkpoint { after, ..before })));
            }
            None if ended.window.until > Timestamp::default() => ledger.set_checkpoint(&ended.peer, None),
            None => {}
        }
        let has_pushed = ended.has_pushed || ended.sweep.is_some_and(|sweep| sweep.has_pushed);
        let has_served =
            outcome.map_or(ended.until == Timestamp::END && !has_pushed, |outcome| outcome.has_served);
        let stays = ended.wants_last || ended.window.terms.is_some_and(|terms| terms.is_keeper);
        if ended.result.is_ok()
            && has_served
            && stays
            && ended.began >= state.queued
            && std::mem::take(&mut ledger.queued) > 0
            && let Some(store) = self.memory.store_mut()
        {
            store.archive.touch(&ended.room, self.now + HISTORY_SAVE);
        }
    }

    /// This node wants more than it did, and asks all neighbours again.
    pub(super) fn compare_anew(&mut self, room: &Room) {
        if let Some(state) = self.joined.get_mut(room) {
            state.order.ledger.rewind_checkpoints();
            state.rewound = self.now;
        }
        self.compare_room(room, self.now);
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
        self.compare_anew(room);
        true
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

        let opened = self.privacy.read(room, data, Source::Neighbour).and_then(|(message, admission)| {
            let (author, time, header) = (message.author(), message.time(), message.header());
            // A retained value that was dropped may come back.
            let was_here = self.has_had(room, &message, &id);
            if was_here && (!message.is_retained() || self.memory.history.is_last(room, time, &id)) {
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
        let (envelope, header, is_last_only) = match opened {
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
        let (is_ignored, mut entry) =
            (self.moderation.denies(author) || !may_send, Entry::of(&envelope, &header, id, data));
        let shown_ms = entry.shown_ms();
        (entry.said, entry.arrived) = (
            told.map_or(self.date_by_time(shown_ms), |said| self.date_told(said, shown_ms, *lasted)),
            self.steady(),
        );
        let post = Post { said: entry.said, ..Post::new(envelope, &header, id, Origin::Earlier) };
        if is_ignored {
            self.ignore(post, room, cx);
            return Ok(false);
        }
        if is_last_only {
            // A retained value has outlasted those around it, so it has no place in an order.
            entry.turn =
                self.joined.get(room).map(|state| (state.order.ledger.counts.turns, Origin::Earlier));
            let is_last = self.memory.retain(room, &entry, self.now);
            if is_last {
                cx.metrics.recalled(Recall::Recovered);
                self.deliver(room, Turn { is_late: true, ..post.into() }, cx);
            }
            return Ok(is_last);
        }
        self.post_endings(room, &post, &header.endings, cx);
        Ok(self.post_recovered(room, post, entry, *lasted, cx))
    }

    /// Remembers and posts a valid message from an exchange that has `lasted` so long. Returns whether it is new.
    fn post_recovered(
        &mut self,
        room: &Room,
        mut post: Post,
        entry: Entry,
        lasted: Steady,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(state) = self.joined.get(room) else { return false };
        let (here, now, bytes) = (self.now - state.joined, self.clock.time(), entry.size());
        // Or was, before this node left the room and came back.
        let was_shown =
            post.place.run == 0 && post.time >= now.back(here) && self.replay.has(&post.author, post.time);
        let young = if post.is_of_series() { here } else { here.min(HISTORY_YOUNG) };
        let is_young = |later: Steady| post.said.age(self.steady() + later) <= young;
        // A neighbour can give any age to a replay, so the author's time has to fit.
        if is_young(0) && self.is_only_late(&post, here, now)
            || post.said.is_exact && is_young(lasted) && state.order.vouches_for(&post)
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
