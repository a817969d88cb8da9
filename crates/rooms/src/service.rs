//! The rooms of a node. [`Rooms`] joins and leaves them, and passes events between parts that each own their
//! state:
//!
//! ```text
//! gossip ──────────► Intake ──► RoomLog ──► Readers ──► frontends
//! exchanges ► Recovery ─┘          ▲
//! clients ─────────► Sending ──────┘        Confirmations: who has got this node's messages
//! ```
//!
//! All of these parts work on the [`Shared`] parts: the clocks, the membership, the log and the schedule of
//! exchanges. The shared parts never call the others. They queue events instead, which [`Rooms::route`]
//! passes on after each step.

pub(crate) mod bridge;
mod bridged_message;
mod clocks;
mod codec;
mod commands;
mod completeness;
mod confirmations;
mod intake;
mod joined;
mod joining;
pub(crate) mod large;
mod listing;
mod lookup;
pub(crate) mod membership;
mod moderation;
mod outlet;
mod presentation;
mod privacy;
mod publisher;
mod readers;
mod recovered;
mod recovery;
mod repair;
mod repeats;
mod retaining;
mod room_log;
mod search;
mod sending;
mod shared;
mod stray_edits;
mod tasks;
mod writers;

use std::{
    net::IpAddr,
    time::{Duration, Instant, SystemTime},
};

use libp2p::{Multiaddr, PeerId, identity::Keypair};
use smol::future;
use warren_base::{
    logs,
    optional::{Optional, run_if},
};
use warren_gossip::internal::{self as gossip, Router};
use warren_history::{
    DataRequest, Ended, ExchangeResult, Exchanges, Need, Unreadable, limits::HISTORY_PER_TURN,
};
use warren_model::{
    Nick, Room,
    event::Departure,
    features::{HISTORY, LEAVES, OUTBOX},
    metrics::{Metrics, Stats},
};
use warren_net::internal::protocols::{StreamEvent, Streams};
use warren_private::Incoming;

use self::{
    bridge::Outbound,
    clocks::Clocks,
    confirmations::Confirmations,
    intake::{Fetched, Intake},
    large::References,
    membership::{MemberEvent, Membership},
    readers::Readers,
    recovery::Recovery,
    room_log::{LogEvent, Restored, RoomLog},
    sending::Sending,
    shared::Shared,
    stray_edits::StrayEdits,
};
pub use self::{
    privacy::entry::Intent,
    sending::{Arrival, Outcome, Progress},
};
use crate::{Settings, clock::PersistentClock, event_bus::EventBus, limits, order::Order, replay::Echoes};

/// All rooms that a node is in, and what it publishes there.
pub struct Rooms {
    shared: Shared,
    /// Validates incoming messages.
    intake: Intake,
    /// Fetches missed messages from neighbours.
    recovery: Recovery,
    readers: Readers,
    sending: Sending,
    confirmations: Confirmations,
    /// Searches the history for earlier edits of a message that were left behind when this node deleted the
    /// message.
    stray_edits: StrayEdits,
    /// Tracks which messages refer to large payloads.
    references: References,
    /// Reads from the log the messages that cross between a leaf and its hub. Only a build with leaves has
    /// it.
    outbound: Optional<Outbound, { LEAVES.is_built as usize }>,
}

/// The parts of the node that the rooms borrow while they handle an event.
pub struct Context<'a> {
    pub mesh: &'a mut Router,
    pub metrics: &'a mut Metrics,
    pub stats: &'a mut Stats,
    /// Returns the address at which a peer is connected.
    pub ip_of: &'a dyn Fn(&PeerId) -> IpAddr,
}

/// An event of the rooms' own protocols, which [`Rooms::next`] returns and [`Rooms::on_stream`] handles.
pub enum StreamResult {
    /// An event of an exchange of histories.
    History(Box<StreamEvent<ExchangeResult>>),
    /// An event of the protocol of private rooms.
    Private(Box<Incoming>),
    /// The disk, the task of an exchange or the sending part has something to handle.
    Woken,
}

impl Rooms {
    pub fn from_settings(
        settings: &Settings<'_>,
        key: &Keypair,
        nick: Nick,
        streams: &Streams,
        event_bus: EventBus,
        now: Instant,
    ) -> Self {
        let clock = PersistentClock::from_settings(settings);
        let membership = Membership::new(settings, key, nick, streams, event_bus, now);
        let (log, steady) = RoomLog::open(settings, &membership, clock.time(), now);
        let exchanges = Exchanges::new(streams, log.history().is_on());
        let clocks = Clocks::new(clock, steady, now);
        let shared = Shared { clocks, membership, log, exchanges, echoes: Echoes::default() };
        Rooms {
            sending: Sending::new(settings, key, streams, &shared),
            shared,
            intake: Intake::default(),
            recovery: Recovery::new(streams, now),
            readers: Readers::default(),
            confirmations: Confirmations::default(),
            stray_edits: StrayEdits::default(),
            references: References::default(),
            outbound: Optional::new(Outbound::default),
        }
    }

    /// Sets the current time. The node calls this before each event, since the rooms read no clock
    /// themselves.
    pub fn set_clocks(&mut self, wall: SystemTime, now: Instant) {
        debug_assert!(self.shared.log.is_drained(), "each step ends with routing its events");
        self.shared.clocks.set(wall, now);
        self.shared.log.set_time(self.shared.clocks.time());
    }

    /// Starts the clock that gives messages their timestamps. Call it once, before a room is joined.
    pub fn begin(&mut self) {
        self.shared.clocks.hybrid_mut().begin();
    }

    /// Handles an event of gossip.
    pub fn on_mesh(&mut self, event: gossip::Event, cx: &mut Context<'_>) {
        match event {
            gossip::Event::Received => self.on_received(cx),
            gossip::Event::Subscribed { peer, topic } => {
                self.shared.membership.on_subscribed(peer, topic, &self.shared.clocks, cx);
                self.route(cx);
                self.sending.send_next_envelope(&mut self.shared, cx);
            }
            gossip::Event::Unsubscribed { peer, topic } => {
                if let Some(room) = self.shared.membership.joined().room_of(topic) {
                    let has_failed = cx.mesh.has_restarted_without_leaving(&peer, topic);
                    let reason = if has_failed { Departure::Failure } else { Departure::Goodbye };
                    self.shared.membership.on_left(room, peer, reason, &self.shared.clocks);
                }
            }
            gossip::Event::Writable => self.sending.send_next_envelope(&mut self.shared, cx),
            gossip::Event::Stalled { peer, messages } => {
                cx.stats.dropped = cx.stats.dropped.wrapping_add(messages as u32);
                logs::info!(
                    "{peer} accepts no data: {messages} messages were dropped, and are offered again later"
                );
                self.confirmations.on_stalled(peer, &self.shared);
            }
        }
        self.route(cx);
    }

    /// Passes received messages from gossip to the readers:
    ///
    /// 1. [`Intake::validate_next_gossip`] validates a message, and gives it to the log as a batch.
    /// 2. [`RoomLog::push`] puts the batch in order, and queues a [`LogEvent::Appended`] for each batch that
    ///    is ready.
    /// 3. [`Self::route`] passes those events on to [`Readers::deliver`].
    fn on_received(&mut self, cx: &mut Context<'_>) {
        // The number of messages is bounded, so that the node also gets to its other events.
        for _ in 0..limits::VALIDATED_PER_TURN {
            if !self.intake.validate_next_gossip(&mut self.shared, cx) {
                break;
            }
            self.route(cx);
        }
    }

    /// Passes on all events and answers that the shared parts have queued.
    fn route(&mut self, cx: &mut Context<'_>) {
        loop {
            while let Some(event) = self.shared.log.next_log_event() {
                self.on_log_event(event, cx);
            }
            let Some(event) = self.shared.membership.next_member_event() else { return self.route_answers() };
            self.on_member_event(event, cx);
        }
    }

    fn on_log_event(&mut self, event: LogEvent, cx: &mut Context<'_>) {
        match event {
            LogEvent::Appended { room, appended, end } => {
                self.references.note_large(&room, &appended.batch, &self.shared);
                self.outbound.with(|outbound| outbound.on_appended(&room, &appended, end, &mut self.shared));
                self.readers.deliver(&room, appended, end, &self.shared, cx);
                self.shared.hurry_commit_if_needed(&room);
            }
            LogEvent::EarlyValue { room, batch } => {
                self.references.note_large(&room, &batch, &self.shared);
                readers::on_early_value(&room, &self.shared);
            }
            LogEvent::Replaced { room, batch, entry, is_latest } => {
                self.references.note_replaced(&room, &entry);
                if is_latest && let Some(data) = &entry.data {
                    self.sending.replace_sent(&batch, data, &self.shared);
                }
                self.readers.on_replaced(&room, batch, &entry, &self.shared);
            }
            LogEvent::MayHaveStrayEdits { room, time_ms } => self.stray_edits.suspect(&room, time_ms),
        }
    }

    fn on_member_event(&mut self, event: MemberEvent, cx: &mut Context<'_>) {
        match event {
            MemberEvent::Neighbour { room, peer, is_spare } => {
                self.recovery.on_neighbour(&room, peer, is_spare, self.shared.clocks.now(), &mut self.shared)
            }
            MemberEvent::Announced { room, peer } => {
                self.recovery.overdue.on_announced(&room, peer, &mut self.shared)
            }
            MemberEvent::MayPublish(room) => {
                self.sending.publish_configured_texts(&room, &mut self.shared, cx);
                self.sending.send_next_envelope(&mut self.shared, cx);
            }
            MemberEvent::NewKey(room) => {
                self.sending.reseal(&room, &mut self.shared);
                let Shared { membership, log, .. } = &mut self.shared;
                let mut values = log.history().retained(&room).filter_map(|value| value.data.as_deref());
                membership.private_mut().prefer_keys_of(&room, &mut values);
            }
            MemberEvent::NewNotice(room) => {
                self.shared.log.update_recipients(&room, &self.shared.membership, &self.shared.clocks);
                // The room's new signed state may have keys for messages that were unreadable so far.
                if self.shared.log.unreadable_mut(&room).is_some_and(Unreadable::on_notice) {
                    self.shared.compare_from_start(&room);
                }
            }
            MemberEvent::Goodbye { room, peer } => {
                self.shared.log.hurry_commit();
                self.confirmations.on_goodbye(&room, &peer);
            }
        }
    }

    /// Passes on the answers to queries of the log, and continues the [`tasks`] that wait for them.
    fn route_answers(&mut self) {
        while let Some(step) = self.shared.log.next_step() {
            step(self);
        }
    }

    /// Waits for the next event of the rooms' own protocols. Pass the event to [`Self::on_stream`].
    pub async fn next(&mut self) -> StreamResult {
        let Shared { membership, log, exchanges, .. } = &mut self.shared;
        let private =
            async { StreamResult::Private(Box::new(membership.privacy_mut().private_rooms.next().await)) };
        let woken = async {
            future::or(
                future::or(log.wait_for_disk_result(), self.recovery.errand_arrived()),
                self.sending.wait_for_event(),
            )
            .await;
            StreamResult::Woken
        };
        let history = async { StreamResult::History(Box::new(exchanges.next().await)) };
        future::or(future::or(history, woken), private).await
    }

    /// Handles an event that [`Self::next`] has returned.
    pub fn on_stream(
        &mut self,
        result: StreamResult,
        is_connected: impl Fn(&PeerId) -> bool,
        cx: &mut Context<'_>,
    ) {
        // The cause of a wake-up may be a neighbour's question or answer about a retained value's version.
        self.sending.on_inquiry(&mut self.shared, cx);
        match result {
            StreamResult::History(event) => {
                if let Some(ended) = self.recovery.on_exchange(*event, is_connected, &mut self.shared, cx) {
                    self.on_exchange_ended(ended, cx);
                }
            }
            StreamResult::Private(event) => {
                self.shared.membership.privacy_mut().private_rooms.on_stream(*event, self.shared.clocks.now())
            }
            StreamResult::Woken => {}
        }
        self.route(cx);
    }

    /// Handles the end of an exchange with a neighbour, and queues the envelopes that it has fetched.
    fn on_exchange_ended(&mut self, ended: Ended, cx: &mut Context<'_>) {
        // In a private room, a peer that has proved its key in the exchange counts as a neighbour, if the
        // room admits it.
        if ended.is_proven()
            && self.shared.membership.admits(&ended.room, &ended.peer, None, &self.shared.clocks)
        {
            self.shared.membership.promote_to_neighbour(&ended.room, ended.peer, &self.shared.clocks, cx);
            self.route(cx);
        }
        self.confirmations.on_progress(&ended, &self.sending, &self.shared);
        self.confirmations.apply_receipt(&ended, &self.shared, cx.mesh);
        // This node's acknowledgement of the peer's messages may have been lost.
        self.shared.acknowledge(&ended.room, &ended.peer, cx.mesh);
        for keys in ended.lent_keys.iter() {
            self.shared.membership.privacy_mut().private_rooms.borrow_keys(&ended.room, keys);
        }
        let has_compared_by_time = ended.by_numbers.is_none() && !ended.is_for_values;
        if has_compared_by_time && ended.sweep.is_some() {
            recovery::reach_back_for(&ended.room, &ended.window, &mut self.shared);
        }
        if has_compared_by_time && !ended.envelopes.is_empty() {
            readers::on_messages_without_ages(&ended.room, &self.shared);
        }
        let fetched = Fetched::new(ended, &self.shared);
        if fetched.is_done() {
            self.on_validated(&fetched);
        } else {
            self.recovery.queue_for_validation(fetched);
        }
        self.route(cx);
    }

    /// Completes an exchange whose envelopes have all been validated.
    fn on_validated(&mut self, fetched: &Fetched) {
        if fetched.has_gap {
            self.shared.report_unreadable(&fetched.ended.room);
        }
        if let Some(news) = fetched.ended.news {
            return self.recovery.on_news(news, fetched, &mut self.shared);
        }
        if fetched.ended.is_for_values {
            return self.shared.exchanges.values.on_answer(
                &fetched.ended,
                fetched.has_news,
                self.shared.clocks.now(),
            );
        }
        self.recovery.on_validated(fetched, &mut self.shared);
        self.sending.apply_receipt(&fetched.ended, &self.shared);
    }

    /// Serves a request for data of the log from the task of an exchange.
    fn on_errand(&mut self, errand: DataRequest) {
        if let Need::Wants(runs) = &errand.need {
            self.sending.confirm_listed_messages(&errand.room, &errand.peer, runs, &self.shared);
        }
        // The neighbour takes the exchange as proof that this node has its messages, and may then drop them
        // from its outbox and its queue. So the messages must be stored soon.
        self.shared.log.hurry_commit();
        recovery::run_errand(errand, &mut self.shared);
        self.route_answers();
    }

    /// Handles the closing of one of several connections to a peer. Messages may be lost with the connection,
    /// in both directions, since gossipsub sends each message over one connection only.
    pub fn on_connection_closed(&mut self, peer: PeerId, now: Instant) {
        self.recovery.on_connection_closed(peer, now, &mut self.shared);
    }

    /// Like [`Self::on_disconnected`], but the caller knows whether the peer was in a gossip mesh of this
    /// node.
    pub fn on_lost(&mut self, peer: &PeerId, was_in_mesh: bool) {
        self.shared.clocks.hybrid_mut().on_disconnected(peer);
        self.shared.log.hurry_commit();
        self.recovery.on_lost(peer);
        for room in self.shared.membership.on_lost(peer, was_in_mesh, &self.shared.clocks) {
            self.shared.exchanges.on_alone(&room);
            // This node is alone in the room now, so its next neighbours may have messages that it never
            // heard of.
            self.shared.log.with_ordering_stage(&room, Order::unsettle, &self.shared.clocks);
        }
    }

    /// Catches up after this machine has slept: owners may have changed keys, and messages may have been
    /// missed.
    pub fn on_wake(&mut self, now: Instant) {
        let steady_before = self.shared.clocks.steady();
        self.shared.clocks.on_wake(now);
        let slept = Duration::from_millis(self.shared.clocks.steady().abs_diff(steady_before));
        self.shared.membership.event_bus().each_reader(&mut |_, queue| queue.on_wake(slept));
        self.shared.compare_all();
        for room in self.shared.membership.room_names().to_vec() {
            self.shared.doubt_values(&room);
        }
        self.shared.membership.privacy_mut().private_rooms.on_wake(now);
    }

    /// Returns when [`Self::poll`] has something to do.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let times = [
            self.shared.membership.next_timeout(now),
            self.shared.log.next_timeout(now),
            self.recovery.next_timeout(now, &self.shared),
            self.readers.next_timeout(&self.shared),
            self.sending.next_timeout(now),
            self.confirmations.next_timeout(&self.shared),
            self.stray_edits.is_due(&self.sending, &self.recovery, &self.shared).then_some(now),
        ];
        times.into_iter().flatten().min()
    }

    /// Runs all timers and pending work. `addrs` are the addresses at which peers can dial this node, for its
    /// announcements.
    pub fn poll(&mut self, addrs: &[Multiaddr], now: Instant, cx: &mut Context<'_>) {
        self.shared.membership.flush();
        self.retry_invitations(cx);
        self.shared.membership.poll_private(now, cx.mesh, &self.shared.clocks);
        while self.shared.membership.handle_private_event(now, &self.shared.clocks, cx) {
            self.route(cx);
        }
        self.confirmations.poll(&self.sending, &mut self.shared, cx);
        self.shared.log.prune_ledgers();
        if self.shared.log.history().is_on() {
            self.poll_history(cx);
        }
        let rooms = self.shared.membership.room_names().to_vec();
        for room in &rooms {
            recovery::poll_order(room, cx.mesh, &mut self.shared);
            if recovery::has_just_caught_up(room, cx.mesh, &self.shared) {
                self.shared.log.on_caught_up(room, self.shared.clocks.now());
                self.sending.push_own_goodbyes(room, &mut self.shared);
            }
        }
        self.route(cx);
        self.readers.poll(&mut self.shared);
        self.route_answers();
        for room in &rooms {
            self.offer_held(room, cx);
        }
        for room in &rooms {
            self.sending.poll_missing_members(room, &mut self.shared, cx);
            // Republishes the values that this node retained without a neighbour, if older values have
            // displaced them.
            self.sending.republish_lone_values(room, &mut self.shared, cx);
        }
        self.sending.poll(now, &mut self.shared, cx);
        self.route(cx);
        self.stray_edits.poll(&mut self.sending, &self.recovery, &mut self.shared, cx);
        for room in &rooms {
            self.sending.announce(room, addrs, now, &mut self.shared, cx);
        }
        self.shared.membership.expire(now, &self.shared.clocks);
        self.route(cx);
    }

    /// Lets a room's new messages overtake its past, and requests the new messages that readers lack.
    fn offer_held(&mut self, room: &Room, cx: &mut Context<'_>) {
        let shared = &mut self.shared;
        if shared.log.with_ordering_stage(room, Order::take_is_offer_due, &shared.clocks) == Some(true) {
            let awaited = readers::offer_held(room, &mut self.references, shared);
            self.recovery.request_news(room, awaited, shared, cx);
        }
    }

    /// Serves the exchanges and the disk, and validates some of what neighbours have sent.
    fn poll_history(&mut self, cx: &mut Context<'_>) {
        for room in self.poll_recovered_disk() {
            self.sending.restore_staged(&room, &mut self.shared, cx);
        }
        while let Some(errand) = self.recovery.next_errand() {
            self.on_errand(errand);
        }
        while let Some((room, restored)) =
            self.shared.log.restore_next(self.shared.membership.privacy(), &self.shared.clocks)
        {
            self.on_restored(&room, restored, cx);
        }
        self.shared.log.poll_store(&self.shared.clocks, cx);
        self.shared.log.poll_index(self.shared.membership.privacy());
        if let Some(room) = self.shared.membership.broker_room() {
            self.shared.membership.event_bus().set_broker_storage(self.shared.log.broker_storage(room));
        }
        self.route(cx);
        self.shared.log.report_evictions(self.shared.clocks.now());
        self.shared.log.report_dropped_readings(&self.shared.membership, &self.shared.clocks);
        self.recovery.poll_regular(cx.stats, &mut self.shared);
        while let Some(room) = self.shared.log.next_readmitted_room() {
            self.shared.compare_from_start(&room);
        }
        while let Some(room) = self.shared.log.next_room_to_repair(self.shared.clocks.now()) {
            self.shared.compare_from_start(&room);
        }
        // Fetched envelopes are validated a few at a time.
        let steps = if recovery::must_pause_validation(&self.shared) { 0 } else { HISTORY_PER_TURN };
        for _ in 0..steps {
            if let Some(fetched) = self.recovery.take_validated(&self.shared) {
                self.on_validated(&fetched);
            } else if let Some(fetched) = self.recovery.oldest_unvalidated() {
                self.intake.validate_next_fetched(fetched, &mut self.shared, cx);
            } else {
                break;
            }
            self.route(cx);
        }
        self.recovery.poll_values(&mut self.shared, cx);
        self.recovery.begin_exchanges(&mut self.shared, cx);
    }

    /// If the history's disk has just come back, lets readers and neighbours get what the disk has. Returns
    /// the rooms whose ledgers were merged with the stored ones.
    fn poll_recovered_disk(&mut self) -> Vec<Room> {
        if HISTORY.is_built
            && let Some(merged) =
                self.shared.log.take_recovered_database(&self.shared.membership, &self.shared.clocks)
        {
            for room in &merged {
                readers::rejoin_readers(room, &mut self.shared);
                self.shared.log.reset_checkpoints(room, &self.shared.clocks);
            }
            self.shared.compare_all();
            return merged;
        }
        Vec::new()
    }

    /// Passes on what the disk has stored of a room that was just joined.
    fn on_restored(&mut self, room: &Room, restored: Restored, cx: &mut Context<'_>) {
        for entry in &restored.large {
            self.references.note_stored(room, entry, &self.shared);
        }
        if HISTORY.is_built
            && let Some(end) = restored.backlog_end
        {
            readers::load_backlog(room, end, &mut self.shared);
        }
        if let Some(offset) = restored.replay_from {
            self.shared.membership.event_bus().rewind(room, offset);
        }
        for data in restored.replacements.iter().rev() {
            recovered::accept_version(room, data, None, &mut self.shared, cx);
        }
    }

    /// Writes all unsaved state, and waits for the disk.
    pub async fn save(&mut self) {
        run_if(|| OUTBOX.is_built, self.sending.save_outbox(&self.shared)).await;
        self.shared.membership.moderation().file().flush().await;
        self.shared.membership.privacy_mut().flush_names().await;
        run_if(|| HISTORY.is_built, self.shared.log.await_disk(&self.shared.clocks)).await;
        self.poll_recovered_disk();
        run_if(|| HISTORY.is_built, self.shared.log.save_history(&self.shared.clocks)).await;
        self.route_answers();
        self.sending.save_endings().await;
        // The changes that two owners have made at the same time may not be merged yet.
        self.shared.membership.privacy_mut().private_rooms.tidy(self.shared.clocks.time());
        self.shared.membership.privacy_mut().private_rooms.save().await;
    }

    /// Closes the history on disk, so that another node can open it. Call it after the last [`Self::save`].
    pub fn close(&mut self) {
        self.shared.log.close();
    }
}
