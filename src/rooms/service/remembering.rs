//! History: this node remembers what is said in its rooms, compares it with its neighbours', and shows what it has missed.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
    vec,
};

use libp2p::PeerId;
use smol::future;

use super::{Context, JoinedRoom, Rooms, StreamResult, confidential::recall};
use crate::{
    api::current::{Answer, Earlier, Event, Message, MessageId, Refusal},
    config::current::Config,
    features, limits,
    mesh::message_id,
    metrics::Recall,
    protocols::{StreamEvent, Streams},
    rooms::{
        Content, Room,
        authors::AuthorRates,
        clock::Timestamp,
        envelope::{Body, Envelope, OpenError},
        history::{
            Disk, Entry, Exchanges, History, Keep, Key, Pass,
            disk::Saved,
            service::{Ended, ExchangeResult, Offer, delay},
        },
        known_names::KnownNames,
        private::{Access, PrivateRooms, Source},
    },
};

/// What this node remembers, and what neighbours have sent it.
pub(super) struct Memory {
    pub(super) history: History,
    /// `None`: it is in memory only.
    disk: Option<Disk>,
    pub(super) exchanges: Exchanges,
    received: VecDeque<SyncedEnvelopes>,
    /// Joined rooms of which something is remembered that is not shown yet.
    restored: Vec<Room>,
    /// When to compare with any neighbour.
    due: Instant,
}

/// Envelopes of one exchange, which are validated one after the other.
struct SyncedEnvelopes {
    peer: PeerId,
    room: Room,
    envelopes: vec::IntoIter<Vec<u8>>,
    /// The peer has more.
    is_cut: bool,
    /// Those that are new, to show them together.
    new: Vec<Message>,
    began: Instant,
    paces: AuthorRates,
}

impl Memory {
    /// `now`: by the node's clock.
    pub(super) fn new(
        config: &Config,
        streams: &Streams,
        private: &PrivateRooms,
        names: &KnownNames,
        now: Timestamp,
    ) -> Self {
        // Only envelopes prove their authors to others.
        let history = History::new(if config.plain { Keep { bytes: 0, ..config.keep } } else { config.keep });
        let is_on = history.is_on();
        let exchanges = Exchanges::new(streams, is_on);
        let due = Instant::now() + limits::HISTORY_INTERVAL;
        let mut memory =
            Memory { history, disk: None, exchanges, received: VecDeque::new(), restored: Vec::new(), due };
        let mut found = |room: Room, data: &[u8]| {
            let id = message_id(data);
            if let Some(message) = recall(private, &room, data) {
                match config.deny.contains(&message.author) {
                    true => memory.history.insert_id(&room, message.key(id), now),
                    false => _ = memory.history.insert(&room, message.key(id), data, now),
                }
            } else if let Some((time, author)) = private.kept(&room, data) {
                memory.history.insert(&room, Key::new(&author, time, id), data, now);
            } else {
                // Its key may come back from a backup.
                return private.get(&room).is_none()
                    && names.is_private(&room).unwrap_or(private.doubt().is_some());
            }
            false
        };
        let dir = config.history.clone().filter(|_| is_on && features::HISTORY.is_built);
        match dir.map(|dir| Disk::load(dir, &mut found)) {
            Some(Ok(disk)) => memory.disk = Some(disk),
            Some(Err(e)) => log::warn!("--history does not work, so history is in memory only: {e}"),
            None => {}
        }
        memory
    }

    /// Remembers a message. Returns `false` if it is known, or too old.
    fn insert(&mut self, room: &Room, key: Key<'_>, data: &[u8], now: Timestamp) -> bool {
        let is_new = self.history.insert(room, key, data, now);
        if let Some(disk) = self.disk().filter(|_| is_new) {
            disk.add(room, data, Instant::now());
            if key.subject != 0 {
                disk.hurry(Instant::now());
            }
        }
        is_new
    }

    /// The compiler sees where there is none.
    fn disk(&mut self) -> Option<&mut Disk> {
        self.disk.as_mut().filter(|_| features::HISTORY.is_built)
    }

    /// Waits for the next event.
    pub(super) async fn next(&mut self) -> StreamResult {
        let Self { exchanges, disk, .. } = self;
        let saved = async {
            match disk {
                Some(disk) if features::HISTORY.is_built => StreamResult::Saved(disk.saved().await),
                _ => future::pending().await,
            }
        };
        future::or(async { StreamResult::History(Box::new(exchanges.next().await)) }, saved).await
    }

    pub(super) fn on_saved(&mut self, saved: Saved) {
        if let Some(disk) = self.disk() {
            disk.on_saved(saved, Instant::now());
        }
    }

    /// Writes what is not written yet.
    pub(super) async fn end(&mut self) {
        if let Some(disk) = self.disk.as_mut().filter(|_| features::HISTORY.is_built) {
            disk.end(&self.history).await;
        }
    }

    /// When [`Rooms::remember`] has something to do.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        if !self.history.is_on() {
            return None;
        }
        let received = (!self.received.is_empty() || !self.restored.is_empty()).then_some(now);
        let disk = self.disk.as_ref().and_then(Disk::next_timeout);
        received.into_iter().chain(self.exchanges.next_timeout()).chain(disk).chain([self.due]).min()
    }

    /// This node is in a room now.
    pub(super) fn on_joined(&mut self, room: &Room) {
        self.exchanges.on_alone(room);
        if self.history.entries(room, Timestamp::default()).len() > 0 && !self.restored.contains(room) {
            self.restored.push(room.clone());
        }
    }

    /// A peer is a new neighbour in a room. The one with the greater peer ID begins to compare.
    pub(super) fn on_neighbour(&mut self, room: &Room, local: &PeerId, peer: PeerId, now: Instant) {
        if self.history.is_on() {
            let turn = if *local > peer { Duration::ZERO } else { limits::HISTORY_SECOND };
            self.exchanges.request(room, peer, now + turn + delay());
        }
    }
}

impl Rooms {
    /// Bytes of memory that the history of all rooms takes.
    pub fn history_bytes(&self) -> usize {
        self.memory.history.bytes()
    }

    /// Handles an event of an exchange with a neighbour.
    pub(super) fn on_exchange(
        &mut self,
        event: StreamEvent<ExchangeResult>,
        is_connected: impl Fn(&PeerId) -> bool,
        cx: &mut Context<'_>,
    ) {
        let time = self.clock.time();
        let since = self.memory.history.since(time);
        let Self { memory: Memory { history, exchanges, received, .. }, joined, private, local, .. } = self;
        let offer = |peer: &PeerId, topic: &Room, proof: &[u8]| {
            let is_ready = received.len() < limits::HISTORY_RECEIVED && is_connected(peer);
            // A private room without a key has no topic, and must not be taken for the public one of its name.
            let is_it = |(room, state): &(&Room, &JoinedRoom)| {
                state.topic.is_some() && private.topic(room).is_some_and(|name| name == *topic)
            };
            let (room, state) = joined.iter().find(is_it).filter(|_| is_ready)?;
            let pass = private.get(room).map_or_else(Pass::default, |access| access.pass(local, peer));
            if !pass.accepts(proof) {
                return None;
            }
            cx.metrics.recalled(Recall::Answered);
            let since = since.max(state.since(time));
            let is_kept = private.get(room).is_some_and(Access::is_keeper);
            let own = history.remembered(room, since, state.has_history && !is_kept);
            Some((room.clone(), Offer { topic: topic.clone(), since, own, pass }))
        };
        let now = Instant::now();
        let Some(ended) = exchanges.on_event(event, now, offer) else { return };
        if ended.is_proven() && self.admits(&ended.room, &ended.peer, None) {
            self.meet(&ended.room, ended.peer, cx);
        }
        if ended.envelopes.is_empty() {
            return;
        }
        let is_cut = ended.is_cut();
        let Ended { peer, room, mut envelopes, .. } = ended;
        if self.authors.has_rate() {
            let time = |data: &Vec<u8>| self.private.time_of(&room, data).unwrap_or_default();
            envelopes.sort_by_cached_key(time);
        }
        log::debug!("{peer} sends {} messages of '{room}' from before", envelopes.len());
        let envelopes = envelopes.into_iter();
        self.memory.received.push_back(SyncedEnvelopes {
            peer,
            room,
            envelopes,
            is_cut,
            new: Vec::new(),
            began: now,
            paces: AuthorRates::default(),
        });
    }

    /// Begins what is due, and validates some of what was received: each costs a check of a signature.
    pub(super) fn remember(&mut self, now: Instant, cx: &mut Context<'_>) {
        if !self.memory.history.is_on() {
            return;
        }
        for room in std::mem::take(&mut self.memory.restored) {
            if self.joined.get(&room).is_some_and(|state| state.has_history) {
                self.show_earlier(self.latest(&room, None, limits::HISTORY_ENTRIES, &Earlier::Conversation));
            }
        }
        if let Some(disk) = self.memory.disk.as_mut().filter(|_| features::HISTORY.is_built) {
            disk.poll(&self.memory.history, now);
        }
        if now >= self.memory.due {
            self.memory.due = now + limits::HISTORY_INTERVAL;
            let joined = &self.joined;
            self.memory.history.expire(self.clock.time(), |room| joined.contains_key(room));
            for (room, state) in self.joined.iter() {
                let any = fastrand::usize(..state.members.neighbours().max(1));
                if let Some(peer) = state.members.iter_neighbours().nth(any) {
                    self.memory.exchanges.request(room, *peer, now + delay());
                }
            }
        }
        while self.memory.received.len() < limits::HISTORY_RECEIVED
            && let Some((room, peer)) = self.memory.exchanges.next_due(now)
        {
            let state = self.joined.get(&room).filter(|state| {
                // In a private room this may be how it proves that it is one.
                let mut subscribers = state.topic.into_iter().flat_map(|topic| cx.mesh.subscribers(topic));
                state.members.is_neighbour(&peer)
                    || state.is_private && subscribers.any(|other| *other == peer)
            });
            let Some(state) = state else {
                self.memory.exchanges.on_gone(&room, &peer);
                continue;
            };
            let Some(topic) = self.topic(&room) else { continue };
            cx.metrics.recalled(Recall::Asked);
            let time = self.clock.time();
            let since = self.memory.history.since(time).max(state.since(time));
            let has_last = state.has_history && !self.is_kept(&room);
            let own = self.memory.history.remembered(&room, since, has_last);
            let access = self.private.get(&room);
            let pass = access.map_or_else(Pass::default, |access| access.pass(&self.local, &peer));
            self.memory.exchanges.begin(room, peer, Offer { topic, since, own, pass });
        }
        for _ in 0..limits::HISTORY_PER_TURN {
            let Some(mut received) = self.memory.received.pop_front() else { return };
            if !self.joined.contains_key(&received.room) {
                continue;
            }
            let Some(data) = received.envelopes.next() else {
                self.show_missed(received, cx);
                continue;
            };
            match self.accept_old(&mut received, &data, cx) {
                Ok(message) => received.new.extend(message),
                Err(error) => {
                    log::info!("{} sends what is no message of '{}': {error}", received.peer, received.room);
                    received.envelopes = Vec::new().into_iter();
                }
            }
            self.memory.received.push_front(received);
        }
    }

    /// This node's time has changed much, and with it what of the neighbours' messages is young enough.
    pub(super) fn compare_all(&mut self) {
        for (room, state) in self.joined.iter() {
            for peer in state.members.iter_neighbours() {
                self.memory.exchanges.request(room, *peer, Instant::now() + delay());
            }
        }
    }

    /// This node has remembered a message that its neighbours did not get.
    pub(super) fn compare_room(&mut self, room: &Room) {
        let Some(state) = self.joined.get(room) else { return };
        for peer in state.members.iter_neighbours() {
            self.memory.exchanges.request(room, *peer, Instant::now() + limits::HISTORY_PACE);
        }
    }

    /// Messages from before are wanted, too: if they were not, neighbours are asked.
    pub(super) fn want_history(&mut self, room: &Room) {
        let Some(state) = self.joined.get_mut(room) else { return };
        if !std::mem::replace(&mut state.has_history, true) {
            for peer in state.members.iter_neighbours() {
                self.memory.exchanges.request(room, *peer, Instant::now());
            }
        }
    }

    /// Remembers a message that was shown, or that this node sent.
    pub(super) fn store(&mut self, room: &Room, key: Key<'_>, data: &[u8]) {
        if !self.is_future(key.time) {
            let now = self.clock.time();
            self.memory.insert(room, key, data, now);
        }
    }

    /// Whether a message is so far ahead that it would be remembered for ever.
    pub(super) fn is_future(&self, time: Timestamp) -> bool {
        time > self.clock.now().ahead(limits::CLOCK_AHEAD)
    }

    /// Validates a message that a neighbour remembers, and remembers it, too. `None`: it is not new, or not for people.
    ///
    /// # Errors
    /// Honest peers do not remember it.
    fn accept_old(
        &mut self,
        received: &mut SyncedEnvelopes,
        data: &[u8],
        cx: &mut Context<'_>,
    ) -> Result<Option<Message>, OpenError> {
        let SyncedEnvelopes { peer, room, paces, began, .. } = received;
        let (id, now) = (message_id(data), self.clock.time());
        let count = |counter: &mut u32| *counter = counter.wrapping_add(1);
        if self.is_kept(room) {
            // Honest members do not send others, but may have some of an earlier epoch.
            let _ = self.validate_kept(room, data, (id, Source::Neighbour), cx.stats);
            return Ok(None);
        }
        let opened = self.read(room, data, Source::Neighbour).and_then(|(message, admission)| {
            let (author, time) = (message.author(), message.time());
            if self.memory.history.has(room, time, &id) {
                return Ok(None);
            }
            let is_old = time < self.memory.history.since(now) && !message.is_retained();
            if is_old || self.is_future(time) {
                count(&mut cx.stats.stale);
                return Ok(None);
            }
            // Or was, before this node left the room and came back.
            let here = self.joined.get(room).map_or(Duration::ZERO, |state| state.joined.elapsed());
            let was_shown = time >= now.back(here) && self.replay.has(&author, time);
            // In a private room a member could wrap another one's message as often as it likes.
            let is_twin = self.is_confidential(room) && self.memory.history.has_of(room, time, &author);
            if is_twin || !self.admitted(room, &author, admission.as_ref(), time) {
                return Err(OpenError::Unreadable);
            }
            let verified = message.verify_signature().map_err(|error| self.signature_error(room, error));
            Ok(Some((verified?, was_shown)))
        });
        let (envelope, was_shown) = match opened {
            Ok(Some(opened)) => opened,
            Ok(None) => return Ok(None),
            // Other nodes may not know these keys, or may know later versions.
            Err(OpenError::WeakKey | OpenError::Version(_) | OpenError::Unreadable) => {
                self.refuse(room, data, peer);
                return Ok(None);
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
        let may_send = *author == self.local || self.authors.take_old(author, time, paces, *began);
        if self.authors.denies(author) || !may_send {
            self.ignore(room, &envelope, id, cx.stats);
            return Ok(None);
        }
        let is_new = envelope.body.is_said() && self.memory.insert(room, envelope.key(id), data, now);
        if is_new {
            log::trace!("missed {} bytes", data.len());
        }
        let is_missed = is_new && !was_shown;
        if is_missed {
            cx.metrics.recalled(Recall::Recovered);
        }
        Ok(message(envelope, id).filter(|_| is_missed))
    }

    /// Shows what an exchange has brought, and compares with the other neighbours: they may have missed it, too.
    fn show_missed(&mut self, received: SyncedEnvelopes, cx: &mut Context<'_>) {
        let SyncedEnvelopes { peer, room, is_cut, new: mut messages, .. } = received;
        self.memory.exchanges.on_validated(&room);
        let Some(state) = self.joined.get_mut(&room).filter(|_| !messages.is_empty()) else { return };
        // However often peers have something new, members do not compare all the time.
        let now = Instant::now();
        let at = state.compared.max(now);
        state.compared = at.max(now + limits::HISTORY_FIRST);
        if is_cut {
            self.memory.exchanges.request(&room, peer, at);
        }
        for neighbour in state.members.iter_neighbours().filter(|neighbour| **neighbour != peer) {
            self.memory.exchanges.request(&room, *neighbour, at + delay());
        }
        messages.sort_by_key(|message| message.time_ms);
        // What was said a moment ago, and since this node is here, was not missed: it was only late.
        let here = state.joined.elapsed();
        let young = limits::HISTORY_YOUNG.min(here);
        let time = self.clock.time();
        let young = time.back(young).ms()..=time.ahead(limits::HISTORY_YOUNG).ms();
        // A series is delivered in full, however long the outage was.
        let is_late = |message: &Message| match message.content.is_of_series() {
            true => (time.back(here).ms()..=*young.end()).contains(&message.time_ms),
            false => young.contains(&message.time_ms),
        };
        let (late, missed): (Vec<_>, Vec<_>) = messages.into_iter().partition(is_late);
        self.show_earlier(missed);
        for message in late {
            self.deliver(message, cx.stats);
        }
    }

    /// Shows messages from before, the oldest first: as many of the latest as each face has room for, and all last values.
    fn show_earlier(&self, messages: Vec<Message>) {
        // People's faces show the latest ones of the conversation.
        let (data, chat): (Vec<_>, Vec<_>) = messages
            .into_iter()
            .filter(|message| self.is_shown(message.author.as_ref()))
            .map(|message| self.as_of_now(message))
            .partition(|message| message.content.data().is_some());
        for mut messages in [chat, data] {
            keep_latest(&mut messages, limits::CONTROL_EVENT_BYTES / 4, self.clock.time());
            if !messages.is_empty() {
                self.event_bus.emit(Event::History(messages));
            }
        }
    }

    /// Data from before counts as retained if it still is the last of its subject.
    fn as_of_now(&self, mut message: Message) -> Message {
        self.mark_author(&mut message);
        if let Content::Data(data) = &mut message.content {
            let is_last = self.memory.history.retained(&message.room).any(|entry| entry.id == message.id);
            // An empty one deletes the last.
            data.is_retained &= is_last && !data.bytes.is_empty();
        }
        message
    }

    /// The latest messages of a room from before a time, at most `limit` of them.
    pub(crate) fn list_history(
        &mut self,
        room: Option<Room>,
        before: Option<u64>,
        limit: usize,
        wanted: &Earlier,
    ) -> Result<Answer, Refusal> {
        let room = match room {
            Some(room) if self.joined.contains_key(&room) => room,
            Some(room) => return Err(Refusal::NotInRoom(room)),
            None => self.order.first().cloned().ok_or(Refusal::NoRoom)?,
        };
        self.want_history(&room);
        let messages = self.latest(&room, before, limit, wanted);
        Ok(Answer::History(room, messages))
    }

    pub(super) fn latest(
        &self,
        room: &Room,
        before: Option<u64>,
        limit: usize,
        wanted: &Earlier,
    ) -> Vec<Message> {
        let history = &self.memory.history;
        let entries = match wanted {
            Earlier::Last(_) => history.retained(room),
            _ => history.entries(room, history.since(self.clock.time())),
        };
        let is_earlier = |entry: &&Entry| before.is_none_or(|before| entry.time.ms() < before);
        let mut messages = Vec::new();
        for entry in entries.rev().filter(is_earlier) {
            let count = messages.len();
            if count >= limit {
                break;
            }
            let envelope = entry.data.as_ref().and_then(|data| recall(&self.private, room, data));
            let envelope = envelope.filter(|envelope| self.is_shown(Some(&envelope.author)));
            let Some(message) = envelope.and_then(|envelope| message(envelope, entry.id)) else { continue };
            if message.content.is_of_series() && matches!(wanted, Earlier::Data(_)) {
                message.unpack(&mut |value| {
                    if wanted.includes(&value.content) {
                        messages.push(self.as_of_now(value.clone()));
                    }
                });
                messages[count..].reverse();
                messages.truncate(limit);
            } else if wanted.includes(&message.content) {
                messages.push(self.as_of_now(message));
            }
        }
        messages.reverse();
        messages
    }
}

/// Keeps the latest messages within `most` bytes, and all last values. Those from the future leave half to the others.
fn keep_latest(messages: &mut Vec<Message>, most: usize, now: Timestamp) {
    let size = |message: &Message| size_of_val(message) + message.content.size();
    let is_ahead = |message: &Message| message.time_ms > now.ahead(limits::CLOCK_FOLLOWED).ms();
    let past: usize = messages.iter().filter(|message| !is_ahead(message)).map(size).sum();
    let most_ahead = most - past.min(most / 2);
    let (mut ahead, mut past) = (0, 0);
    messages.reverse();
    messages.retain(|message| {
        let fits = if is_ahead(message) {
            ahead += size(message);
            ahead <= most_ahead
        } else {
            past += size(message);
            past + ahead.min(most_ahead) <= most
        };
        fits || message.content.data().is_some_and(|data| data.is_retained)
    });
    messages.reverse();
}

/// A message for display; `None` if users did not say it.
fn message(envelope: Envelope, id: MessageId) -> Option<Message> {
    let Envelope { author, room, nick, time, body } = envelope;
    let Body::Said(content) = body else { return None };
    Some(Message { room, author: Some(author), nick: Some(nick), content, time_ms: time.ms(), id })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_from_the_future_do_not_hide_the_present() {
        let shown = |hours: &[u64]| -> Vec<u64> {
            let line = |hour: &u64| Message {
                room: "den".parse().expect("a room"),
                author: None,
                nick: None,
                content: Content::Text(String::new()),
                time_ms: hour * 3_600_000,
                id: MessageId::default(),
            };
            let mut messages = hours.iter().map(line).collect();
            keep_latest(&mut messages, 4 * size_of::<Message>(), Timestamp::from_ms(line(&5).time_ms));
            messages.iter().map(|message| message.time_ms / 3_600_000).collect()
        };
        assert_eq!(shown(&[1, 2, 3, 4, 5]), [2, 3, 4, 5]);
        assert_eq!(shown(&[3, 4, 5, 6, 7, 8, 9]), [4, 5, 8, 9]);
        assert_eq!(shown(&[5, 6, 7, 8, 9]), [5, 7, 8, 9]);
    }
}
