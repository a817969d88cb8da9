//! Recovery: this node compares its history with its neighbours'.

use std::{
    cmp::Reverse,
    time::{Duration, Instant},
};

use libp2p::PeerId;

use super::{Context, Rooms};
use crate::{
    base::{
        features, logs,
        metrics::Recall,
        model::{
            Room, Timestamp,
            dating::{Dating, Steady, millis},
        },
    },
    engine::{
        limits::HISTORY_YOUNG,
        rooms::{
            authors::AuthorRates,
            envelope,
            history::{
                Pass,
                ledger::Checkpoint,
                limits::{HISTORY_FIRST, HISTORY_RECEIVED, SHORT_HALVINGS},
                link::Link,
                log::Remembered,
                numbers,
                service::{Ended, ExchangeResult, Offer, delay},
                sweep::Sweep,
                sync::Hello,
                window::{Terms, Window},
            },
            limits,
        },
    },
    net::protocols::StreamEvent,
};

/// The timestamp, the revision and the data of a replacement.
type Previewed = ((Timestamp, Reverse<u8>), Vec<u8>);

/// An exchange whose envelopes are validated one after the other.
pub(super) struct Received {
    pub(super) ended: Ended,
    /// How many of them are.
    pub(super) done: usize,
    /// The latest time among them.
    pub(super) latest: Timestamp,
    pub(super) has_news: bool,
    pub(super) paces: AuthorRates,
    /// Of each envelope, if the neighbour has told its age.
    pub(super) datings: Vec<Option<Dating>>,
    /// How long the exchange has taken.
    pub(super) lasted: Steady,
    /// Gossip is still spreading all of them.
    pub(super) is_spreading: bool,
    /// How many of them were searched for replacements.
    pub(super) previewed: usize,
    /// Those replacements. The last one is due first.
    pub(super) replacements: Vec<Previewed>,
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
        // A member page compares by time alone. After a holiday it asks for chat that only a lasting conversation still has.
        if features::HISTORY.is_built
            && window.terms.is_none()
            && self.memory.age(room, true) == Duration::MAX
        {
            offer.since = self.joined.get(room)?.since(self.clock.time(), self.now);
        }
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
            let halvings = halvings.max(if self.memory.is_short { SHORT_HALVINGS } else { 0 });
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

    /// The timestamp that a message names, unchecked.
    pub(super) fn time_of(&self, room: &Room, data: &[u8]) -> Timestamp {
        match self.privacy.keys.has(room) {
            true => self.privacy.keys.time_of(room, data).unwrap_or_default(),
            false => envelope::time_of(data),
        }
    }

    pub(super) fn on_ended(&mut self, mut ended: Ended, cx: &mut Context<'_>) {
        let (room, peer) = (&ended.room, ended.peer);
        if ended.is_proven() && self.admits(room, &peer, None) {
            self.meet(room, peer, cx);
        }
        self.on_progress(&ended);
        self.acknowledge_by_exchange(&ended, cx);
        let (steady, lasted) = (self.steady(), millis(self.now - ended.began));
        let mut told = ended
            .by_numbers
            .iter()
            .flat_map(|outcome| &outcome.datings)
            .map(|word| numbers::decode_dating(*word, steady));
        let mut dated: Vec<_> =
            ended.envelopes.drain(..).map(|data| (self.time_of(room, &data), (data, told.next()))).collect();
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
            previewed: 0,
            replacements: Vec::new(),
        };
        match received.ended.envelopes.len() {
            0 => self.on_validated(received, cx),
            count => {
                logs::debug!("{peer} sends {count} messages of '{}' from before", received.ended.room);
                self.memory.received.push_back(received);
            }
        }
    }

    /// Goes on with the sweep, and compares with the other neighbours: they may have missed the same.
    pub(super) fn on_validated(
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
            store.archive.touch(&ended.room, self.now + store.archive.delay());
        }
        self.note_exchanged(ended, has_served);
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
}
