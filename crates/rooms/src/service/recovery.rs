//! Recovers missed messages. `Recovery` decides when this node compares its history with that of a neighbour,
//! and queues the fetched envelopes for their validation. It reports how each comparison has ended to
//! `Order`, which holds received messages until their authors' earlier messages have arrived. `Rooms` polls
//! it.

mod news;
mod overdue;
mod supply;
mod values;

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;
use warren_base::{flat::FlatMap, logs};
use warren_gossip::internal::Router;
use warren_history::{
    DataRequest, Ended, ExchangeResult, Hello, Link, Need, Offer, Remembered, Sweep, Terms, Window,
    limits::{GOSSIP_SPREAD_TIME, HISTORY_FIRST, ORDER_TICK, RETAINED_SUBJECTS},
    schedule::delay,
};
use warren_model::{
    Pass, Room, Timestamp, features,
    metrics::{Recall, Stats},
};
use warren_net::internal::{
    connections::limits::{CONNECTION_YOUNG, ROOM_LINKS},
    protocols::{StreamEvent, Streams},
};

use self::overdue::OverdueMembers;
pub(super) use self::supply::run_errand;
use super::{Context, intake::Fetched, shared::Shared};
use crate::{
    limits::{self, HISTORY_YOUNG},
    order::{Neighbours, Order, Question},
};

/// Maximum number of exchanges whose messages wait to be validated. At this number, no other exchange begins.
const HISTORY_RECEIVED: usize = 2;

/// How many times a window's size in bytes is halved while memory is short. It then has 128 kB.
const LOW_MEMORY_HALVINGS: u8 = 3;

/// Of two new neighbours, the one with the greater peer ID begins the exchange. The other one waits this long
/// and then begins one itself, since the first may be flooded with requests.
const HISTORY_SECOND: Duration = Duration::from_secs(5);

/// The additional delay of a node with more than `ROOM_LINKS` neighbours. By then most such connections are
/// pruned.
const SURPLUS_NEIGHBOUR_DELAY: Duration = CONNECTION_YOUNG.saturating_add(HISTORY_SECOND);

/// Interval between comparisons of a room's history with a random neighbour's. One costs 2 to 4 kB if the
/// histories are equal.
const HISTORY_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// While no message and no neighbour arrives, only one in so many of the regular comparisons is made. A
/// missed message still shows in the number that its author's next announcement carries.
const HISTORY_IDLE_ROUNDS: u8 = 18;

/// How long this node puts off an exchange of its own while [`is_withheld`] holds. A key is confirmed within
/// a few round trips.
const WITHHELD_RETRY: Duration = Duration::from_millis(100);

/// Maximum number of exchanges that wait while [`is_withheld`] holds. A further peer is refused, and tries
/// again.
const MAX_WITHHELD_EXCHANGES: usize = 16;

/// An exchange that a peer has begun, and that this node has not answered yet.
struct WithheldExchange {
    room: Room,
    peer: PeerId,
    /// The peer's greeting and its stream.
    greeting: StreamEvent<ExchangeResult>,
}

/// The exchanges that wait for an answer, for data or for validation, and the timer of regular comparisons.
pub(super) struct Recovery {
    withheld: Vec<WithheldExchange>,
    /// The exchanges whose envelopes are yet to be validated, the oldest first.
    unvalidated: VecDeque<Fetched>,
    /// The channel on which the tasks of exchanges send errands, which are requests for data from the log.
    /// Each task has at most one errand open.
    errand_sender: Sender<DataRequest>,
    errand_receiver: Receiver<DataRequest>,
    /// The errand that has woken the node.
    waking_errand: Option<DataRequest>,
    /// The errands of the exchanges that pause for a request for [`values`].
    paused: Vec<DataRequest>,
    /// When the next regular comparison with a random neighbour is due.
    next_comparison_at: Instant,
    /// The count of sent and delivered messages when a regular comparison was last due. While the count stays
    /// the same, most comparisons are skipped.
    last_message_count: u32,
    /// The number of regular comparisons that were skipped in a row.
    idle_rounds: u8,
    /// When the latest neighbour arrived.
    last_neighbour_at: Instant,
    /// For each room, the earliest time at which new messages lead to another comparison with all neighbours.
    earliest_sweeps: FlatMap<Room, Instant>,
    pub(super) overdue: OverdueMembers,
    /// The rooms in which a reader waits for [`news`].
    news: FlatMap<Room, news::NewsRequests>,
}

impl Recovery {
    pub(super) fn new(streams: &Streams, now: Instant) -> Self {
        let (errand_sender, errand_receiver) = async_channel::unbounded();
        Recovery {
            withheld: Vec::new(),
            unvalidated: VecDeque::new(),
            errand_sender,
            errand_receiver,
            waking_errand: None,
            paused: Vec::new(),
            next_comparison_at: now + HISTORY_INTERVAL,
            last_message_count: 0,
            idle_rounds: 0,
            last_neighbour_at: now,
            earliest_sweeps: FlatMap::default(),
            overdue: OverdueMembers::new(streams),
            news: FlatMap::default(),
        }
    }

    /// Schedules a comparison with a new neighbour. The peer with the greater ID goes first, and the other
    /// waits `HISTORY_SECOND` for that. `is_spare` is set if this node has enough other neighbours, and so
    /// waits to see whether the connection lasts.
    pub(super) fn on_neighbour(
        &mut self,
        room: &Room,
        peer: PeerId,
        is_spare: bool,
        now: Instant,
        shared: &mut Shared,
    ) {
        self.last_neighbour_at = now;
        if shared.log.history().is_on() {
            let goes_first = shared.membership.local() > peer;
            let mut wait = if goes_first { Duration::ZERO } else { HISTORY_SECOND };
            if is_spare {
                wait += SURPLUS_NEIGHBOUR_DELAY;
            }
            let mut sweep = Sweep::ALL;
            sweep.requested_at = is_spare.then_some(now);
            // `delay` is a random jitter.
            shared.exchanges.sweep(room, peer, now + wait + delay(), sweep);
            if !is_spare {
                shared.expect_values(room, peer);
            }
        }
    }

    /// Schedules comparisons after one of several connections to a peer has closed. Messages may be lost with
    /// the connection, in both directions, since gossipsub sends each message over one connection only.
    pub(super) fn on_connection_closed(&mut self, peer: PeerId, now: Instant, shared: &mut Shared) {
        for room in &shared.membership.room_names().to_vec() {
            let Some(members) = shared.membership.members(room).filter(|members| members.is_neighbour(&peer))
            else {
                continue;
            };
            if members.neighbours() > ROOM_LINKS {
                // With this many neighbours, the comparison can wait.
                let is_spare = true;
                self.on_neighbour(room, peer, is_spare, now, shared);
            } else {
                shared.exchanges.request(room, peer, now);
            }
        }
    }

    pub(super) fn on_left(&mut self, room: &Room, shared: &mut Shared) {
        self.earliest_sweeps.remove(room);
        self.news.remove(room);
        shared.exchanges.on_left(room);
    }

    /// Waits until the task of an exchange sends an errand.
    pub(super) async fn errand_arrived(&mut self) {
        self.waking_errand = self.errand_receiver.recv().await.ok();
    }

    pub(super) fn next_errand(&mut self) -> Option<DataRequest> {
        loop {
            let errand = self.waking_errand.take().or_else(|| self.errand_receiver.try_recv().ok())?;
            if !matches!(errand.need, Need::Turn) {
                return Some(errand);
            }
            self.paused.push(errand);
        }
    }

    /// Returns when an exchange, a validation or the regular comparison is due.
    pub(super) fn next_timeout(&self, now: Instant, shared: &Shared) -> Option<Instant> {
        if !shared.log.history().is_on() {
            return None;
        }
        let validation = (!self.unvalidated.is_empty() && !must_pause_validation(shared)).then_some(now);
        // No further exchange begins while too many wait for validation.
        let exchange =
            if self.unvalidated.len() < HISTORY_RECEIVED { shared.exchanges.next_timeout() } else { None };
        let release =
            self.withheld.iter().any(|exchange| !is_withheld(&exchange.room, shared)).then_some(now);
        let values = shared.exchanges.values.next_timeout(now);
        [validation, exchange, release, values, Some(self.next_comparison_at)].into_iter().flatten().min()
    }

    /// Expires messages and compares each room with some neighbour, if that is due.
    pub(super) fn poll_regular(&mut self, stats: &Stats, shared: &mut Shared) {
        let now = shared.clocks.now();
        if now < self.next_comparison_at {
            return;
        }
        self.next_comparison_at = now + HISTORY_INTERVAL;
        self.overdue.release_all();
        for room in shared.membership.room_names() {
            shared.log.update_recipients(room, &shared.membership, &shared.clocks);
        }
        shared.log.expire(&shared.clocks);
        if self.count_round_and_decide(stats.sent.wrapping_add(stats.delivered), now) {
            for (room, members) in shared.membership.iter() {
                let random_index = fastrand::usize(..members.neighbours().max(1));
                if let Some(peer) = members.iter_neighbours().nth(random_index) {
                    shared.exchanges.request(room, *peer, now + delay());
                }
            }
        }
    }

    /// Counts a round of the regular comparison, and returns whether to make it. An idle node skips most
    /// rounds. `message_count` counts the messages sent and delivered so far.
    fn count_round_and_decide(&mut self, message_count: u32, now: Instant) -> bool {
        let is_idle =
            self.last_message_count == message_count && now > self.last_neighbour_at + HISTORY_INTERVAL;
        self.last_message_count = message_count;
        self.idle_rounds = if is_idle { (self.idle_rounds + 1) % HISTORY_IDLE_ROUNDS } else { 0 };
        self.idle_rounds == 0
    }

    /// Drops the waiting exchanges of a peer whose last connection has closed.
    pub(super) fn on_lost(&mut self, peer: &PeerId) {
        self.withheld.retain(|exchange| exchange.peer != *peer);
    }

    /// Begins the exchanges that are due, and answers those that no longer have to wait.
    pub(super) fn begin_exchanges(&mut self, shared: &mut Shared, cx: &mut Context<'_>) {
        while let Some(index) = self.withheld.iter().position(|exchange| !is_withheld(&exchange.room, shared))
        {
            let exchange = self.withheld.remove(index);
            // The peer is still connected, or `on_lost` would have dropped its exchange.
            self.on_exchange(exchange.greeting, |_| true, shared, cx);
        }
        while self.unvalidated.len() < HISTORY_RECEIVED
            && let Some((room, peer)) = shared.exchanges.next_due(shared.clocks.now())
        {
            let is_peer_in_room = shared.membership.joined().get(&room).is_some_and(|state| {
                // A mere subscriber counts too: in a private room, the exchange may be its proof of
                // membership.
                let mut subscribers = state.topic().into_iter().flat_map(|topic| cx.mesh.subscribers(topic));
                state.members().is_neighbour(&peer) || subscribers.any(|other| *other == peer)
            });
            let awaits_values = shared.exchanges.values.running() == Some(peer);
            if is_peer_in_room && (awaits_values || is_withheld(&room, shared)) {
                shared.exchanges.schedule.postpone(&room, peer, shared.clocks.now() + WITHHELD_RETRY);
                continue;
            }
            let sweep = shared.exchanges.schedule.sweep(&room, peer);
            // An optional sweep only passes on messages that gossip was still spreading. It is skipped if the
            // peer has them by now.
            if sweep.is_optional
                && let Some(topic) = shared.membership.topic_of(&room)
                && !cx.mesh.take_unconfirmed(&peer, topic)
            {
                shared.exchanges.on_gone(&room, &peer);
                continue;
            }
            let window = next_window(&room, &sweep, shared);
            // A reduced window also bounds what is fetched. The window limits only this node's own messages,
            // and the neighbour may have as many bytes again that this node lacks.
            let max_bytes = if window.halvings > 0 { window.max_surplus_bytes() } else { usize::MAX };
            if is_peer_in_room
                && let Some(offer) =
                    self.offer(&room, &peer, window, shared.membership.pass(&room, &peer), shared)
            {
                cx.metrics.recalled(Recall::Asked);
                let link = self.link(&room, &peer, max_bytes, shared);
                shared.exchanges.begin(room, peer, offer, link, shared.clocks.now());
                continue;
            }
            shared.exchanges.on_gone(&room, &peer);
            on_no_answer(&room, &peer, shared);
        }
    }

    /// Handles an event of an exchange with a neighbour. Returns the exchange if it has ended.
    pub(super) fn on_exchange(
        &mut self,
        event: StreamEvent<ExchangeResult>,
        is_connected: impl Fn(&PeerId) -> bool,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<Ended> {
        // This node answers the greeting of a peer that begins an exchange with an offer. Without an offer,
        // the peer is refused.
        let mut offer = None;
        if let StreamEvent::Done(ExchangeResult::Greeted(caller, hello, _)) = &event
            && is_connected(&caller.peer)
            && let Some((room, pass)) = requested_room(&caller.peer, hello, shared)
        {
            if is_withheld(&room, shared) {
                let peer = caller.peer;
                self.withhold(WithheldExchange { room, peer, greeting: event }, shared);
                return None;
            }
            if hello.request.is_empty() || shared.membership.privacy().is_keeper_of(&room) {
                reach_back_for(&room, &hello.window(), shared);
            }
            offer = self.offer_for(&caller.peer, hello, room, pass, shared, cx);
        }
        shared.exchanges.handle(event, shared.clocks.now(), offer)
    }

    /// Keeps a peer's exchange unanswered until [`is_withheld`] no longer holds.
    fn withhold(&mut self, exchange: WithheldExchange, shared: &mut Shared) {
        // The peer has proved that it has the same key. The first such proof starts a bounded wait, after
        // which the key counts as confirmed.
        shared
            .membership
            .privacy_mut()
            .private_rooms
            .on_key_proven_elsewhere(&exchange.room, shared.clocks.now());
        self.withheld.retain(|other| other.peer != exchange.peer || other.room != exchange.room);
        if self.withheld.len() < MAX_WITHHELD_EXCHANGES {
            self.withheld.push(exchange);
        }
    }

    /// Builds this node's side of an exchange that a peer has begun, unless this node is too busy.
    fn offer_for(
        &self,
        peer: &PeerId,
        hello: &Hello,
        room: Room,
        pass: Pass,
        shared: &Shared,
        cx: &mut Context<'_>,
    ) -> Option<(Room, Offer, Link)> {
        if self.unvalidated.len() >= HISTORY_RECEIVED {
            return None;
        }
        cx.metrics.recalled(Recall::Answered);
        let window = hello.window();
        let mut offer = self.offer(&room, peer, window, pass, shared)?;
        offer.own.window.terms = window.terms.map(|_| own_terms(&room, shared));
        // A member page sends no terms, and compares by time alone. After a long absence it needs old chat,
        // so a room that keeps its chat for ever offers all of it.
        let is_chat = true;
        if features::HISTORY.is_built
            && window.terms.is_none()
            && shared.log.max_age(&room, is_chat) == Duration::MAX
        {
            offer.since = shared.log.logged(&room)?.wanted_since(shared.clocks.time(), shared.clocks.now());
        }
        let link = self.link(&room, peer, usize::MAX, shared);
        Some((room, offer, link))
    }

    /// Builds this node's side of an exchange. The offer only names a window, whose messages the exchange
    /// reads later.
    fn offer(
        &self,
        room: &Room,
        peer: &PeerId,
        mut window: Window,
        pass: Pass,
        shared: &Shared,
    ) -> Option<Offer> {
        let state = shared.log.logged(room)?;
        let time = shared.clocks.time();
        let mut since = shared
            .log
            .compared_since(room, &shared.clocks)
            .max(state.wanted_since(time, shared.clocks.now()));
        // Members ignore budgets when they compare unnumbered messages. The offer leaves out the period that
        // this history has dropped for lack of space, or they would send those messages again.
        if state.order.ledger.checkpoint(peer).is_some()
            && let Some(ms) = shared.log.extent(room).whole_since_ms
        {
            since = since.max(Timestamp::from_ms(ms).min(time.back(HISTORY_YOUNG)));
        }
        let compares_retained = state.wants_history
            && !shared.membership.privacy().is_keeper_of(room)
            && self.compares_retained(room, &window, shared.clocks.now(), shared);
        let members = shared.membership.members(room)?;
        window.is_fetching = shared.exchanges.schedule.is_fetching(room);
        window.is_unsure = shared.exchanges.values.is_unsure(room);
        window.awaits_neighbour = state.order.awaits_neighbour(&|author| members.is_neighbour(author));
        window.has_disk_failed = shared.log.is_disk_away() || shared.log.has_failed();
        window.has_refused = state.order.ledger.checkpoint(peer).is_some_and(|at| at.has_refused);
        window.progress = state.order.progress(peer);
        window.waiting_from = if shared.membership.privacy().is_keeper_of(room) {
            state.order.ledger.undelivered.reach(shared.clocks.steady())
        } else {
            state.waiting_from()
        };
        Some(Offer {
            topic: shared.membership.privacy().topic(room)?,
            since,
            own: Remembered::with_window_only(window, compares_retained),
            pass,
        })
    }

    /// Whether retained values are compared in a window.
    ///
    /// A peer without terms compares all values at once. If there are many values, it keeps an unknown
    /// subset. The values are then compared only just after a neighbour has arrived, or each exchange would
    /// send the difference again.
    fn compares_retained(&self, room: &Room, window: &Window, now: Instant, shared: &Shared) -> bool {
        if window.terms.is_some() {
            return true;
        }
        let is_first_window = window.from == Timestamp::default();
        let has_few_values = shared.log.history().retained(room).len() <= RETAINED_SUBJECTS;
        let has_new_neighbour = now < self.last_neighbour_at + HISTORY_YOUNG;
        is_first_window && (has_few_values || has_new_neighbour)
    }

    /// Queues the envelopes that an exchange has fetched, for their validation.
    pub(super) fn queue_for_validation(&mut self, fetched: Fetched) {
        let Ended { peer, room, envelopes, .. } = &fetched.ended;
        logs::debug!("{peer} sends {} messages of '{room}' from before", envelopes.len());
        self.unvalidated.push_back(fetched);
    }

    /// Whether fetched envelopes wait for their validation.
    pub(super) fn has_unvalidated(&self) -> bool {
        !self.unvalidated.is_empty()
    }

    /// Returns the oldest exchange that waits for validation.
    pub(super) fn oldest_unvalidated(&mut self) -> Option<&mut Fetched> {
        self.unvalidated.front_mut()
    }

    /// Removes the oldest exchange if all its envelopes are validated, or its room was left.
    pub(super) fn take_validated(&mut self, shared: &Shared) -> Option<Fetched> {
        self.unvalidated.pop_front_if(|fetched| {
            fetched.is_done() || !shared.membership.joined().contains_key(&fetched.ended.room)
        })
    }

    /// Continues the sweep after a validated exchange. If the exchange brought new messages, also compares
    /// with the other neighbours, which may lack them too. Returns `None` if the room was left.
    pub(super) fn on_validated(&mut self, fetched: &Fetched, shared: &mut Shared) -> Option<()> {
        let &Fetched { ref ended, latest, has_news, is_spreading, .. } = fetched;
        let room = &ended.room;
        let now = shared.clocks.now();
        // If the exchange brought nothing new, the next one can continue after its latest timestamp.
        let latest_old = (!has_news).then_some(latest);
        let members = shared.membership.members(room)?;
        shared.log.record_checkpoint(ended, latest_old);
        shared.log.apply_receipt(ended, &shared.membership, &shared.clocks);
        if shared.log.confirm_readings(ended, &shared.membership, &shared.clocks) {
            shared.exchanges.request(room, ended.peer, now + HISTORY_SECOND);
        }
        self.overdue.on_exchanged(room, &ended.peer, shared);
        let is_sweep_finished = shared.exchanges.schedule.on_ended(ended, latest_old, now);
        let has_failed = ended.result.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::Unsupported);
        if is_sweep_finished && !has_failed {
            shared.exchanges.values.on_compared(ended);
            shared.log.change_unreadable(room, now, &|record| record.on_compared());
        }
        shared.log.with_ordering_stage(
            room,
            |order| update_order(order, fetched, is_sweep_finished, now),
            &shared.clocks,
        );
        // A keeper's sweep of several windows does not show that it has the queue, but a sweep of this node does.
        let is_keeper = ended.window.terms.is_some_and(|terms| terms.is_keeper);
        let is_last_window = ended.sweep.is_none() && ended.window.until == Timestamp::END;
        if is_keeper && is_last_window && shared.log.logged(room)?.order.ledger.queued > 0 {
            shared.exchanges.sweep(room, ended.peer, now + HISTORY_SECOND, Sweep::ALL);
        }
        if has_news {
            // These sweeps are at least `HISTORY_FIRST` apart, so that frequent new messages do not keep the
            // members comparing all the time. If the messages are so recent that gossip may still be
            // spreading them (`is_spreading`), the sweeps wait for that, and are optional.
            let earliest = self.earliest_sweeps.get_or_insert(room.clone(), now);
            let wanted_at = if is_spreading { now + GOSSIP_SPREAD_TIME } else { now };
            let at = wanted_at.max(*earliest);
            *earliest = at.max(now + HISTORY_FIRST);
            let mut sweep = Sweep::since(ended.sweep.map_or(ended.window.from, |sweep| sweep.from));
            sweep.is_optional = is_spreading;
            for neighbour in members.iter_neighbours().filter(|neighbour| **neighbour != ended.peer) {
                shared.exchanges.sweep(room, *neighbour, at + delay(), sweep);
            }
        }
        Some(())
    }
}

/// Whether fetched envelopes have to wait, because the history's disk cannot keep up or their keys are not stored yet.
pub(super) fn must_pause_validation(shared: &Shared) -> bool {
    shared.log.is_disk_behind() || shared.membership.private().is_storing_keys()
}

/// Makes the comparisons by time reach back to the messages that wait at a neighbour, whose greeting had this
/// window. Two keepers would prolong each other's reach for ever, so a keeper does that only for members.
pub(super) fn reach_back_for(room: &Room, window: &Window, shared: &mut Shared) {
    let are_both_keepers =
        shared.membership.privacy().is_keeper_of(room) && window.terms.is_some_and(|terms| terms.is_keeper);
    if !are_both_keepers && let Some(waiting_from) = window.waiting_from {
        shared.log.reach_back(room, waiting_from, &shared.clocks);
    }
}

/// Returns the window that this node proposes for the next exchange of a sweep.
fn next_window(room: &Room, sweep: &Sweep, shared: &Shared) -> Window {
    // Each halving halves how much one exchange compares.
    let min_halvings = if shared.log.is_low_on_memory() { LOW_MEMORY_HALVINGS } else { 0 };
    let own = own_terms(room, shared);
    let terms = match sweep.terms {
        // The neighbour has not answered yet.
        None => Some(own),
        // The neighbour is a member page, which sends no terms.
        Some(None) => None,
        Some(Some(theirs)) => Some(theirs.common_with(own)),
    };
    Window {
        from: sweep.from,
        until: Timestamp::END,
        needed_after: sweep.needed_after,
        terms,
        halvings: sweep.halvings.max(min_halvings),
        only_fetches: sweep.only_fetches,
        is_paced: !sweep.is_link_fast,
        ..Window::default()
    }
}

/// Returns the room that a peer asks for, if the peer has proved that it may read the room.
fn requested_room(peer: &PeerId, hello: &Hello, shared: &Shared) -> Option<(Room, Pass)> {
    let topic = hello.room()?;
    let membership = &shared.membership;
    // A private room without a key has no topic, and must not be mistaken for the public room of the same
    // name.
    let mut open =
        membership.joined().iter().filter(|(_, state)| state.topic().is_some()).map(|(room, _)| room);
    let room =
        open.find(|room| membership.privacy().private_rooms.topic(room).is_some_and(|name| name == topic))?;
    let pass = membership.pass(room, peer);
    pass.accepts(&hello.proof).then(|| (room.clone(), pass))
}

/// Whether this node must not share a room's history yet, because no peer has confirmed that the room's key
/// is current. This applies if the node has queued messages, which no other member has: the peer that would
/// get them may have been removed while this node was away.
fn is_withheld(room: &Room, shared: &Shared) -> bool {
    shared.membership.private().is_unconfirmed(room)
        && shared.log.logged(room).is_some_and(|state| state.order.ledger.queued > 0)
}

/// Runs the timers of a room's ordering stage, and asks neighbours for the messages that it misses.
pub(super) fn poll_order(room: &Room, mesh: &Router, shared: &mut Shared) {
    let now = shared.clocks.now();
    let due_at = shared.log.logged(room).and_then(|state| state.order.next_timeout());
    if due_at.is_none_or(|due_at| now < due_at) {
        return;
    }
    let peers = shared
        .membership
        .topic_of(room)
        .into_iter()
        .flat_map(|topic| mesh.subscribers(topic).copied())
        .collect();
    // The members that can have the room's messages are known only in a private room that lists all of them.
    let mut holders = shared
        .membership
        .private()
        .get(room)
        .filter(|access| !access.has_unlisted_holders())
        .map(|access| access.listed());
    if let Some(holders) = &mut holders {
        holders.retain(|peer| *peer != shared.membership.local());
    }
    let neighbours = Neighbours { peers, is_exchanging: shared.exchanges.schedule.is_running(room), holders };
    if let Some(Some(question)) =
        shared.log.with_ordering_stage(room, |order| order.poll(&neighbours, now), &shared.clocks)
    {
        ask_for_missing_messages(room, question, shared);
    }
}

/// Whether this node has just fetched all that its neighbours have of a room, or has waited long enough for
/// one.
pub(super) fn has_just_caught_up(room: &Room, mesh: &Router, shared: &Shared) -> bool {
    let Some(state) = shared.log.logged(room).filter(|state| !state.has_caught_up) else { return false };
    let schedule = &shared.exchanges.schedule;
    let has_receiver =
        || shared.membership.topic_of(room).is_some_and(|topic| mesh.receivers(topic).next().is_some());
    // The ordering stage is settled once this node has compared its history with a neighbour's.
    let has_fetched_all = state.order.is_settled() && !schedule.has_work(room) && has_receiver();
    let has_waited_enough = shared.clocks.now() >= state.joined_at + limits::ORDER_MAX_WAIT;
    has_fetched_all || (has_waited_enough && !schedule.is_fetching(room))
}

/// Schedules exchanges with the neighbours that the ordering stage wants to ask for missing messages.
fn ask_for_missing_messages(
    room: &Room,
    Question { peers, from, needed_after }: Question,
    shared: &mut Shared,
) {
    logs::debug!("asks {} neighbours for what was said in '{room}' since {from}", peers.len());
    let sweep = Sweep::awaited(from, needed_after);
    for (position, peer) in (0..).zip(peers) {
        // The times are staggered, so that the peers are asked in the given order.
        shared.exchanges.sweep(room, peer, shared.clocks.now() + ORDER_TICK / 100 * position, sweep);
        if !shared.log.history().is_on() {
            on_no_answer(room, &peer, shared);
        }
    }
}

/// Makes the ordering stage stop waiting for a neighbour that cannot be asked.
fn on_no_answer(room: &Room, peer: &PeerId, shared: &mut Shared) {
    let now = shared.clocks.now();
    // This is no complete answer, so it does not show that the neighbour lacks the messages.
    let is_complete = false;
    shared.log.with_ordering_stage(
        room,
        |order| order.on_answer(peer, now, is_complete, now),
        &shared.clocks,
    );
}

/// Returns this node's limits for an exchange. The budget is capped at 1 GiB, as in `Window::decode`.
fn own_terms(room: &Room, shared: &Shared) -> Terms {
    let budget = shared.log.budget(room).min(1 << 30) as usize;
    let is_keeper = shared.membership.privacy().is_keeper_of(room);
    Terms { budget, is_keeper, since: Timestamp::default() }
}

/// Reports to the ordering stage how an exchange has ended. `is_sweep_finished` is set if the neighbour has
/// nothing more to send.
fn update_order(order: &mut Order, fetched: &Fetched, is_sweep_finished: bool, now: Instant) {
    let &Fetched { ref ended, latest, has_news, .. } = fetched;
    let is_complete = ended.result.is_ok() && !ended.is_cut() && !ended.window.is_fetching;
    // Only an exchange that this node has begun belongs to a sweep.
    let is_own_exchange = ended.sweep.is_some();
    // An exchange that a peer begins must not prolong the wait for missing messages unless it brings
    // something.
    if has_news || (is_own_exchange && ended.result.is_ok()) {
        order.on_exchanged(ended.window.is_fetching || has_news, now);
    }
    if is_complete {
        order.on_compared(ended.until, now);
    } else if ended.has_more_by_numbers() && is_own_exchange {
        // This needs an exchange of this node's own: a neighbour that sends messages unasked leaves out the
        // unnumbered ones before them.
        order.on_fetched(latest, now);
    }
    if is_sweep_finished && is_own_exchange {
        // The neighbour's greeting gives the reasons why it may get further messages later.
        if ended.window.is_fetching {
            order.on_fetching();
        }
        if ended.window.awaits_neighbour {
            order.on_neighbour_awaits_author();
        }
        if ended.window.has_disk_failed {
            order.on_disk_away();
        }
        order.on_answer(&ended.peer, ended.began, is_complete, now);
    }
}
