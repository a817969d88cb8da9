//! History: this node remembers what is said in its rooms, in memory and on disk.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use smol::future;

use super::{
    Context, Rooms, StreamResult,
    privacy::{Privacy, recall_entry, recall_post},
    recovering::Received,
};
use crate::{
    base::{
        faults::{Kind, faults},
        features,
        model::{
            Keep, Room, Timestamp,
            post::{Origin, Post},
        },
    },
    engine::{
        api::walk::Bookmark,
        limits::HISTORY_YOUNG,
        rooms::{
            Settings,
            history::{
                Disk, Entry, Exchanges, History, Key,
                disk::Saved,
                limits::{
                    HISTORY_INTERVAL, HISTORY_SECOND, HISTORY_SPARE, RETAINED_REPORT, RETAINED_SUBJECTS,
                },
                service::delay,
                sweep::Sweep,
                window::Window,
            },
            limits,
        },
    },
    net::{gossip::message_id, protocols::Streams},
};

/// What this node remembers, and what neighbours have sent it.
pub(super) struct Memory {
    pub(super) history: History,
    /// `None`: it is in memory only.
    disk: Option<Disk>,
    pub(super) exchanges: Exchanges,
    pub(super) received: VecDeque<Received>,
    /// Joined rooms of which something is remembered that has not had its turn.
    restored: Vec<Room>,
    /// When to compare with any neighbour.
    due: Instant,
    /// How many messages have had their turns.
    turns: u32,
    /// When the latest neighbour came.
    met: Instant,
    /// No warning about retained values is logged before.
    quiet: Instant,
}

impl Memory {
    /// `now`: by the node's clock.
    pub(super) fn new(
        settings: &Settings<'_>,
        streams: &Streams,
        privacy: &Privacy,
        (now, started): (Timestamp, Instant),
    ) -> Self {
        // Only envelopes prove their authors to others.
        let history =
            History::new(if settings.plain { Keep { bytes: 0, ..settings.keep } } else { settings.keep });
        let is_on = history.is_on();
        let exchanges = Exchanges::new(streams, is_on);
        let due = started + HISTORY_INTERVAL;
        let mut memory = Memory {
            history,
            disk: None,
            exchanges,
            received: VecDeque::new(),
            restored: Vec::new(),
            due,
            turns: 0,
            met: started,
            quiet: started,
        };
        let mut found = |room: Room, data: &[u8]| {
            let id = message_id(data);
            if let Some((message, entry)) = recall_entry(&privacy.keys, &room, id, data) {
                match settings.deny.contains(&message.author) {
                    true => memory.history.insert_id(&room, message.key(id), now),
                    false => _ = memory.history.insert_entry(&room, entry, now),
                }
            } else if let Some((time, author)) = privacy.keys.kept(&room, data) {
                memory.history.insert(&room, Key::new(&author, time, id), data, now);
            } else {
                return privacy.may_be_lost(&room);
            }
            false
        };
        let dir = settings.history_dir.filter(|_| is_on && features::HISTORY.is_built);
        memory.disk = dir.map(|dir| {
            Disk::load(dir.into(), &mut found).unwrap_or_else(|e| Disk::failing(dir.into(), e, started))
        });
        memory
    }

    /// Remembers a message. Returns `false` if it is known, or too old.
    pub(super) fn insert(&mut self, room: &Room, entry: Entry, time: Timestamp, now: Instant) -> bool {
        let (subject, data) = (entry.subject, entry.data.clone().unwrap_or_default());
        let is_new = self.history.insert_entry(room, entry, time);
        if let Some(disk) = self.disk().filter(|_| is_new) {
            disk.add(room, &data, now);
            if subject != 0 {
                disk.hurry(now);
            }
        }
        is_new
    }

    /// Whether last values are compared in a window. 0.2 compares all of its own at once, and keeps a part of many that this
    /// node can only guess. Only a new neighbour gets that, or the difference would be sent in each exchange.
    pub(super) fn has_last(&self, room: &Room, window: &Window, now: Instant) -> bool {
        let are_few = self.history.retained(room).len() <= RETAINED_SUBJECTS;
        window.terms.is_some()
            || window.from == Timestamp::default() && (are_few || now < self.met + HISTORY_YOUNG)
    }

    /// The number of the next turn.
    pub(super) fn turns(&self) -> u32 {
        self.turns
    }

    /// A post has its turn. Returns the number of that.
    pub(super) fn on_turn(&mut self, room: &Room, post: &Post) -> u32 {
        let number = self.turns;
        if let Some(message) = &post.message {
            self.turns = number.wrapping_add(1);
            self.history.set_turn(room, post.time, &message.id, (number.into(), post.origin));
        }
        number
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

    pub(super) fn on_saved(&mut self, saved: Saved, now: Instant) {
        if let Some(disk) = self.disk() {
            disk.on_saved(saved, now);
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
        let disk = disk.into_iter().chain((self.history.evicted > 0).then_some(self.quiet)).min();
        received.into_iter().chain(self.exchanges.next_timeout()).chain(disk).chain([self.due]).min()
    }

    /// This node is in a room now.
    pub(super) fn on_joined(&mut self, room: &Room) {
        self.exchanges.on_alone(room);
        if self.history.entries(room, Timestamp::default()).len() > 0 && !self.restored.contains(room) {
            self.restored.push(room.clone());
        }
    }

    /// A peer is a new neighbour in a room. The one with the greater peer ID begins to compare. `is_spare`: this node has
    /// enough others, and waits whether the connection lasts.
    pub(super) fn on_neighbour(
        &mut self,
        room: &Room,
        local: &PeerId,
        peer: PeerId,
        is_spare: bool,
        now: Instant,
    ) {
        self.met = now;
        if self.history.is_on() {
            let turn = if *local > peer { Duration::ZERO } else { HISTORY_SECOND };
            let (mut sweep, turn) = (Sweep::ALL, if is_spare { turn + HISTORY_SPARE } else { turn });
            sweep.asked = is_spare.then_some(now);
            self.exchanges.sweep(room, peer, now + turn + delay(), sweep);
        }
    }
}

impl Rooms {
    /// Does what is due in the history.
    pub(super) fn remember(&mut self, cx: &mut Context<'_>) {
        let now = self.now;
        if !self.memory.history.is_on() {
            return;
        }
        for room in std::mem::take(&mut self.memory.restored) {
            self.restore(&room, cx);
        }
        if let Some(disk) = self.memory.disk.as_mut().filter(|_| features::HISTORY.is_built) {
            disk.poll(&self.memory.history, now);
        }
        if now >= self.memory.quiet
            && let count @ 1.. = std::mem::take(&mut self.memory.history.evicted)
        {
            self.memory.quiet = now + RETAINED_REPORT;
            let message = format!(
                "{count} retained values were evicted to make room for later ones; raise --keep-bytes"
            );
            faults!(Kind::OverBudget).occur(&"retained values", message);
        }
        if now >= self.memory.due {
            self.memory.due = now + HISTORY_INTERVAL;
            let joined = &self.joined;
            self.memory.history.expire(self.clock.time(), |room| joined.contains_key(room));
            for (room, state) in self.joined.iter() {
                let any = fastrand::usize(..state.members.neighbours().max(1));
                if let Some(peer) = state.members.iter_neighbours().nth(any) {
                    self.memory.exchanges.request(room, *peer, now + delay());
                }
            }
        }
        self.memory.history.released.clear();
        self.validate_recovered(cx);
        while let Some((room, peer, offer)) = self.next_exchange(cx) {
            self.memory.exchanges.begin_at(room, peer, offer, now);
        }
    }

    /// Posts the messages of a room that were read from disk.
    fn restore(&mut self, room: &Room, cx: &mut Context<'_>) {
        let mut bookmark = Bookmark::default();
        while let Some(entry) = self.memory.history.behind(room, &bookmark).next() {
            bookmark = (entry.time, entry.id);
            if entry.turn.is_none()
                && let Some(post) = recall_post(&self.privacy.keys, room, entry, Origin::Earlier)
            {
                self.post(room, post, true, cx);
            }
        }
    }

    /// Remembers a message that gossip has brought, or that this node sent. Returns `false` if the history refuses it.
    pub(super) fn store(&mut self, room: &Room, key: Key<'_>, data: &[u8]) -> bool {
        self.store_entry(room, Entry::new(key, Some(data.into())))
    }

    /// The same with what its header says.
    pub(super) fn store_entry(&mut self, room: &Room, entry: Entry) -> bool {
        !self.is_future(entry.time) && self.memory.insert(room, entry, self.clock.time(), self.now)
    }

    /// Whether a message is so far ahead that it would be remembered for ever.
    pub(super) fn is_future(&self, time: Timestamp) -> bool {
        time > self.clock.now().ahead(limits::CLOCK_AHEAD)
    }
}
