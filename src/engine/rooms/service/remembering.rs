//! History: this node remembers what is said in its rooms, in memory and on disk.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;
use smol::future;

use super::{
    Asker, Context, Rooms, StreamResult, aging::SteadyClock, joined::JoinedRoom, privacy::Privacy,
    recovering::Received, storing::Store,
};
use crate::{
    base::{
        accounts::Account,
        faults::{Kind, faults},
        features::{self, Optional},
        memory::{Pressure, Share, Usage, limits::MESSAGES},
        model::{
            Keep, MessageId, Room, Timestamp,
            cursor::author_of,
            dating::millis,
            post::{Origin, Post},
        },
    },
    engine::{
        limits::HISTORY_YOUNG,
        rooms::{
            Settings,
            envelope::Unverified,
            history::{
                Entry, Exchanges, History, Key,
                limits::{
                    CACHE_BYTES, HISTORY_IDLE_ROUNDS, HISTORY_INTERVAL, HISTORY_RECEIVED, HISTORY_SECOND,
                    HISTORY_SPARE, RETAINED_REPORT, RETAINED_SUBJECTS, RUN_BYTES, RUNS,
                },
                link::Errand,
                query::Query,
                record::{Tidy, Write},
                service::{ExchangeResult, delay},
                sweep::Sweep,
                window::Window,
            },
            limits,
        },
    },
    net::protocols::{StreamEvent, Streams},
};

/// What this node remembers, and what neighbours have sent it.
pub(super) struct Memory {
    pub(super) history: History,
    /// `None`: it is in memory only.
    pub(super) store: Optional<Option<Box<Store>>, { features::HISTORY.is_built as usize }>,
    share: Share,
    /// The memory of the process is full, so what was missed is fetched in small parts.
    pub(super) is_short: bool,
    pub(super) steady: SteadyClock,
    pub(super) exchanges: Exchanges,
    pub(super) received: VecDeque<Received>,
    /// From the tasks of the exchanges, each of which has one at most.
    pub(super) errands: (Sender<Errand>, Receiver<Errand>),
    /// The one that has woken the node.
    errand: Option<Errand>,
    /// When to compare with any neighbour.
    due: Instant,

    /// The messages that were sent and delivered until the latest regular comparison, and the rounds left out since.
    compared: u32,
    idle_rounds: u8,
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
        let mut history =
            History::new(if settings.plain { Keep { bytes: 0, ..settings.keep } } else { settings.keep });
        let (is_on, mut steady) = (history.is_on(), 0);
        let store = Optional::new(|| {
            let store;
            (store, steady) = Store::open(
                settings.history_dir.filter(|_| is_on)?,
                settings,
                privacy,
                &mut history,
                (now, started),
            );
            Some(Box::new(store))
        });
        Memory {
            history,
            store,
            share: Share::default(),
            is_short: false,
            steady: SteadyClock::new(steady, started),
            exchanges: Exchanges::new(streams, is_on),
            received: VecDeque::new(),
            errands: async_channel::unbounded(),
            errand: None,
            due: started + HISTORY_INTERVAL,
            compared: 0,
            idle_rounds: 0,
            met: started,
            quiet: started,
        }
    }

    /// Whether last values are compared in a window. 0.2 compares all of its own at once, and keeps a part of many that this
    /// node can only guess. Only a new neighbour gets that, or the difference would be sent in each exchange.
    pub(super) fn has_last(&self, room: &Room, window: &Window, now: Instant) -> bool {
        let are_few = self.history.retained(room).len() <= RETAINED_SUBJECTS;
        window.terms.is_some()
            || window.from == Timestamp::default() && (are_few || now < self.met + HISTORY_YOUNG)
    }

    /// Whether to make the regular comparison that is due. `messages`: those sent and delivered so far.
    fn is_worth_comparing(&mut self, messages: u32, now: Instant) -> bool {
        let is_idle =
            std::mem::replace(&mut self.compared, messages) == messages && now > self.met + HISTORY_INTERVAL;
        self.idle_rounds = if is_idle { (self.idle_rounds + 1) % HISTORY_IDLE_ROUNDS } else { 0 };
        self.idle_rounds == 0
    }

    /// A message has its turn.
    pub(super) fn on_turn(
        &mut self,
        room: &Room,
        (time, id): (Timestamp, MessageId),
        turn: (u64, Origin),
        now: Instant,
    ) {
        self.history.set_turn(room, time, &id, turn);
        if let Some(store) = self.store_mut() {
            store.archive.write(room, Write::Turn(time, id, turn), now);
        }
    }

    /// Keeps a message if it is the last value of its subject. Returns whether it is.
    pub(super) fn retain(&mut self, room: &Room, entry: &Entry, now: Instant) -> bool {
        let _entered = Account::History.enter();
        let is_last = entry.subject != 0 && self.history.is_on() && self.history.retain(room, entry.clone());
        if let Some(Some(store)) = self.store.get_mut() {
            if is_last {
                store.archive.write(room, Write::Retain(entry.clone()), now);
            }
            self.history
                .released
                .drain(..)
                .for_each(|(room, subject)| store.archive.write(&room, Write::Release(subject), now));
        }
        is_last
    }

    /// For how long the chat of a room is kept, or its other messages.
    pub(super) fn age(&self, room: &Room, is_chat: bool) -> Duration {
        let is_lasting =
            |store: &Store| store.archive.keep.age.is_none() && store.conversations.contains(room);
        if is_chat && self.store().is_some_and(is_lasting) { Duration::MAX } else { self.history.keep().age }
    }

    /// Forgets all of a room.
    pub(super) fn forget(&mut self, room: &Room, now: Instant) {
        self.history.forget(room);
        if let Some(store) = self.store_mut() {
            store.forget(room, now);
        }
    }

    #[inline(always)]
    pub(super) fn store(&self) -> Option<&Store> {
        self.store.get()?.as_deref()
    }

    #[inline(always)]
    pub(super) fn store_mut(&mut self) -> Option<&mut Store> {
        self.store.get_mut()?.as_deref_mut()
    }

    /// The store, if messages are acknowledged only when it has them.
    #[inline(always)]
    pub(super) fn synced_store(&mut self) -> Option<&mut Store> {
        self.store_mut().filter(|store| !store.archive.keep.is_lazy)
    }

    /// Whether this start has found that the disk has lost its latest commits.
    pub(super) fn is_cut(&self) -> bool {
        self.store().is_some_and(|store| store.is_cut)
    }

    /// Whether the disk is so far behind that the node takes no more messages.
    pub(super) fn is_behind(&self) -> bool {
        self.store().is_some_and(|store| store.archive.is_behind())
    }

    /// Waits for the next event. The next poll takes what an exchange needs, and what the disk has done.
    pub(super) async fn next(&mut self) -> StreamResult {
        let Self { exchanges, store, errands, errand, .. } = self;
        let done = store.next(async |store| match store {
            Some(store) => store.archive.next(Instant::now).await,
            None => future::pending().await,
        });
        let woken = async {
            future::or(done, async { *errand = errands.1.recv().await.ok() }).await;
            StreamEvent::Done(ExchangeResult::Nothing)
        };
        StreamResult::History(Box::new(future::or(exchanges.next(), woken).await))
    }

    /// When [`Rooms::remember`] has something to do.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        if !self.history.is_on() {
            return None;
        }
        let received = (!self.received.is_empty() && !self.is_behind()).then_some(now);
        let disk = self.store().and_then(|store| store.next_timeout(now));
        let disk = disk.into_iter().chain((self.history.evicted > 0).then_some(self.quiet)).min();
        let exchanges = self.exchanges.next_timeout().filter(|_| self.received.len() < HISTORY_RECEIVED);
        received.into_iter().chain(exchanges).chain(disk).chain([self.due]).min()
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
        self.prune_ledgers();
        if !self.memory.history.is_on() {
            return;
        }
        while let Some(errand) = self.memory.errand.take().or_else(|| self.memory.errands.1.try_recv().ok()) {
            self.run_errand(errand);
        }
        match self.memory.store() {
            Some(_) => self.poll_store(cx),
            None => self.memory.history.released.clear(),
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
            self.expire();
            let is_worth =
                self.memory.is_worth_comparing(cx.stats.sent.wrapping_add(cx.stats.delivered), now);
            for (room, state) in self.joined.iter().filter(|_| is_worth) {
                let any = fastrand::usize(..state.members.neighbours().max(1));
                if let Some(peer) = state.members.iter_neighbours().nth(any) {
                    self.memory.exchanges.request(room, *peer, now + delay());
                }
            }
        }
        if !self.memory.is_behind() {
            self.validate_recovered(cx);
        }
        while let Some((room, peer, offer, link)) = self.next_exchange(cx) {
            self.memory.exchanges.begin_at(room, peer, (offer, Some(link)), now);
        }
    }

    pub(crate) fn on_memory(&mut self, usage: &Usage) {
        self.memory.is_short = usage.pressure() == Pressure::Full;
        let Memory { history, share, .. } = &mut self.memory;
        if let Some(bytes) = share.follow(usage, MESSAGES, &|| history.message_cost()) {
            history.allow(bytes);
        }
    }

    pub(super) fn expire(&mut self) {
        let steady = self.steady();
        self.memory.history.expire_arrived(steady - millis(self.keep().age));
        if let Some(store) = self.memory.store_mut() {
            let confirmed_ms = self.clock.is_confirmed().then(|| self.clock.time().ms());
            store.archive.tidy(Tidy { steady, confirmed_ms, joined: self.joined.order().to_vec() });
        }
    }

    /// Keeps the ledgers within their bounds, and tells the history what is left of its budget.
    fn prune_ledgers(&mut self) {
        let (Memory { history, store, .. }, mut runs) = (&mut self.memory, 0);
        let mut archive = store
            .get_mut()
            .and_then(Option::as_mut)
            .map(|store| &mut store.archive)
            .filter(|archive| !archive.has_failed());
        for (room, JoinedRoom { order, .. }) in self.joined.iter_mut() {
            if order.ledger.is_crowded() {
                archive.iter_mut().for_each(|archive| archive.flush(room, Some(&order.ledger)));
                let forgotten =
                    order.ledger.prune(&mut history.entries(room, Timestamp::default()).map(Entry::run));
                if archive.is_none() {
                    order.listening.forgotten = order.listening.forgotten.max(forgotten);
                }
            }
            runs += order.ledger.len().saturating_sub(RUNS);
        }
        let all = history.keep().bytes;
        history.reserved =
            if archive.is_some() { all.saturating_sub(CACHE_BYTES) } else { (runs * RUN_BYTES).min(all / 2) };
    }

    /// Whether the line at a place has been here, or else a message without a number.
    pub(super) fn has_had(&self, room: &Room, message: &Unverified, id: &MessageId) -> bool {
        match (message.place_of_lines(), self.joined.get(room)) {
            (Some(place), Some(state)) => state.order.ledger.has(author_of(&message.author()), place),
            _ => self.memory.history.has(room, message.time(), id),
        }
    }

    /// Remembers the message of a post. Returns `false` if the history refuses it.
    pub(super) fn store_post(&mut self, room: &Room, post: &Post, mut entry: Entry) -> bool {
        (entry.said, entry.place, entry.lines) = (post.said, post.place, post.lines);
        self.look_up_run(room, post);
        if let Some(line) = post.message.as_ref().and_then(|message| message.corrects())
            && post.author == self.local
            && !post.is_own()
        {
            self.suspect_stray_edits(room, line.time_ms);
        }
        if let Some(state) = self.joined.get_mut(room).filter(|_| post.place.run != 0) {
            state.order.ledger.add(post, &entry);
        }
        self.insert(room, entry, post.message.is_none())
    }

    /// The disk may know the run of a post, although the ledger in memory does not.
    pub(super) fn look_up_run(&mut self, room: &Room, post: &Post) {
        let run = (author_of(&post.author), post.place.run);
        let is_forgotten = |state: &JoinedRoom| {
            state.order.ledger.forgotten_turn > 0 && state.order.ledger.get(run).is_none()
        };
        if self.memory.store().is_some()
            && post.place.number > 0
            && self.joined.get(room).is_some_and(is_forgotten)
        {
            self.query(room, Query::Runs(vec![run]), Asker::Ledger);
        }
    }

    /// Remembers a message that this node cannot read, or without its data only that there is one.
    pub(super) fn store_unread(&mut self, room: &Room, key: Key<'_>, data: Option<&[u8]>) {
        let _entered = Account::History.enter();
        let mut entry = Entry::new(key, data.map(Into::into));
        entry.said = self.date_by_time(key.time.ms());
        self.insert(room, entry, true);
    }

    /// `has_no_post`: the ordering stage will not give it a turn.
    fn insert(&mut self, room: &Room, mut entry: Entry, has_no_post: bool) -> bool {
        let (key, now, _entered) = ((entry.time, entry.id), self.now, Account::History.enter());
        if !self.memory.history.is_on() || entry.place.run == 0 && self.is_future(entry.time) {
            return false;
        }
        entry.arrived = self.steady();
        let is_last = self.memory.retain(room, &entry, now);
        // The memory also refuses what it has just dropped, which the disk has room for.
        let is_known = self.memory.history.is_message(room, entry.time, &entry.id);
        let (lines, store) = (entry.lines, self.memory.store_mut().filter(|_| !is_known));
        let is_written =
            store.map(|store| store.archive.write(room, Write::Add(entry.clone()), now)).is_some();
        let is_new = self.memory.history.put(room, entry) || is_written;
        if let Some(state) = self.joined.get_mut(room).filter(|_| is_new && has_no_post) {
            self.memory.on_turn(room, key, (state.order.ledger.take_turns(lines), Origin::Earlier), now);
        }
        is_new || is_last
    }

    /// Whether a message that goes by its time is so far ahead that neighbours would bring it back for ever.
    pub(super) fn is_future(&self, time: Timestamp) -> bool {
        time > self.clock.now().ahead(limits::CLOCK_AHEAD)
    }
}
