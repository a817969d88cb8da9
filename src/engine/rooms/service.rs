//! The rooms of a node: joining, publishing, validating what gossipsub delivers, and the members.
//!
//! The state is in parts, each with its own fields: `joined`, `privacy`, `moderation`, `publisher`, `outlet`, and the `Memory`
//! of `remembering`. Each of the other files is a job that takes several parts.

mod accepting;
mod acknowledging;
mod aging;
mod amending;
mod catching_up;
mod confidential;
mod delivering;
mod dispatching;
mod exclusion;
mod expiry;
mod joined;
mod joining;
mod lagging;
pub(super) mod large;
mod marks;
mod moderation;
mod muting;
mod naming;
mod outlet;
mod pages;
mod peers;
mod presence;
mod privacy;
mod publisher;
mod publishing;
mod querying;
mod queueing;
mod reading;
mod receipts;
mod recovering;
mod remembering;
mod replacing;
mod retaining;
mod revising;
mod roster;
mod searching;
mod storing;
mod stray_edits;
mod subscribing;
mod supplying;
#[cfg(test)]
mod tests;
mod validation;

use std::{
    io,
    net::IpAddr,
    time::{Instant, SystemTime},
};

use async_channel::Sender;
use libp2p::{Multiaddr, PeerId, identity::Keypair};
use smol::future;

pub(crate) use self::confidential::Stored;
use self::{
    acknowledging::{Confirmation, Handover},
    catching_up::Page,
    joined::JoinedRooms,
    moderation::Moderation,
    outlet::Outlet,
    pages::Listing,
    privacy::Privacy,
    publisher::Publisher,
    remembering::Memory,
    stray_edits::StrayEdits,
};
use super::{
    Settings,
    clock::PersistentClock,
    endings::Endings,
    history::{disk::Saved, inquiry::Inquiries, ledger::Checkpoint, link::Errand, service::ExchangeResult},
    members::Members,
    outbox::Outbox,
    private::Incoming,
    replay::{Replay, Seen},
};
use crate::{
    base::{
        features::{self, Optional},
        logs,
        metrics::Metrics,
        model::{Nick, Room},
    },
    engine::api::{Answer, Event, EventBus, Refusal, Stats, search::Search},
    net::{
        gossip::{self, Router, TopicId, link::Abridgers},
        protocols::{StreamEvent, Streams},
    },
};

/// All rooms that a node is in, and what it publishes there.
pub struct Rooms {
    local: PeerId,
    /// The time of what is being handled: see [`Self::set_clocks`].
    now: Instant,
    clock: PersistentClock,
    joined: JoinedRooms,
    privacy: Privacy,
    abridgers: Abridgers,
    moderation: Moderation,
    publisher: Publisher,
    outbox: Optional<Outbox, { features::OUTBOX.is_built as usize }>,
    memory: Memory,
    inquiries: Inquiries,
    /// What readers that are behind read next.
    pages: Vec<Page>,
    endings: Endings,
    replay: Replay,
    /// Messages of plain rooms that were shown.
    plain_seen: Seen,
    /// Confirmations that wait for a first receiver, before they join the others.
    handovers: Vec<Handover>,
    confirmations: Vec<Confirmation>,
    /// Large values that have had their turns, for the bodies.
    references: Vec<large::Reference>,
    /// Lines that were replaced, for the bodies of those that were attachments.
    replaced: Vec<(Room, large::Referrer)>,
    stray_edits: StrayEdits,

    outlet: Outlet,
    /// Typing marks are sent and shown.
    has_typing: bool,
}

/// What rooms work with.
pub struct Context<'a> {
    pub mesh: &'a mut Router,
    pub metrics: &'a mut Metrics,
    pub stats: &'a mut Stats,
    /// The address at which a peer is connected.
    pub ip_of: &'a dyn Fn(&PeerId) -> IpAddr,
}

/// An event of the rooms' own protocols.
pub enum StreamResult {
    History(Box<StreamEvent<ExchangeResult>>),
    Private(Box<Incoming>),
    /// Does not occur: the database has a thread of its own.
    Saved(Saved),
    /// Does not occur: the store tells whoever waits for the list of muted peers.
    Muted(io::Result<()>),
}

/// What the connection manager and the DHT need to know of a room.
#[derive(Debug)]
pub enum RoomEvent {
    Joined(Room),
    Left(Room),
    /// A connected peer subscribed to a room.
    Neighbour(Room, PeerId),
    /// A member announces its addresses.
    Addresses(Room, PeerId, Vec<Multiaddr>),
    /// A member announces the card of its mailbox, or an empty one. Only in a build that addresses single peers.
    Card(PeerId, Vec<u8>),
    /// A member left.
    Gone(Room, PeerId),
}

impl Rooms {
    pub(crate) fn from_settings(
        settings: &Settings<'_>,
        key: &Keypair,
        nick: Nick,
        streams: &Streams,
        event_bus: EventBus,
        now: Instant,
    ) -> Self {
        let clock = PersistentClock::from_settings(settings);
        let privacy = Privacy::new(settings, key, streams);
        let memory = Memory::new(settings, streams, &privacy, (clock.time(), now));
        let mut endings = Endings::open(settings.runs_file.as_deref(), memory.steady.at(now));
        endings.on_history_opened(memory.is_cut(), memory.steady.at(now));
        let local = key.public().to_peer_id();
        Rooms {
            local,
            now,
            clock,
            joined: JoinedRooms::new(now),
            privacy,
            abridgers: Abridgers::default(),
            moderation: Moderation::new(settings, local, &nick),
            publisher: Publisher::new(settings, key, nick),
            outbox: Optional::new(|| Outbox::open(settings.outbox_file.as_deref(), key)),
            inquiries: Inquiries::new(streams, memory.history.is_on()),
            memory,
            pages: Vec::new(),
            endings,
            replay: Replay::default(),
            plain_seen: Seen::default(),
            handovers: Vec::new(),
            confirmations: Vec::new(),
            references: Vec::new(),
            replaced: Vec::new(),
            stray_edits: StrayEdits::default(),

            outlet: Outlet::new(event_bus, settings.logs_problems),
            has_typing: settings.has_typing,
        }
    }

    /// To be called before each thing that the rooms handle: they read no clock themselves.
    pub(crate) fn set_clocks(&mut self, wall: SystemTime, now: Instant) {
        self.now = now;
        self.clock.set_clocks(wall, now);
        self.memory.history.now = self.clock.time();
    }

    /// To be called once, before a room is joined.
    pub fn begin(&mut self) {
        self.clock.begin();
    }

    /// The next event for the connection manager and the DHT.
    pub fn next_event(&mut self) -> Option<RoomEvent> {
        self.outlet.next_event()
    }

    /// In the order of joining.
    pub fn order(&self) -> &[Room] {
        self.joined.order()
    }

    /// The room that a command names, or else the first one.
    pub(crate) fn named(&self, room: Option<Room>) -> Result<Room, Refusal> {
        match room {
            Some(room) if self.joined.contains_key(&room) => Ok(room),
            Some(room) => Err(Refusal::NotInRoom(room)),
            None => {
                self.privacy.check_default(self.order())?;
                self.order().first().cloned().ok_or(Refusal::NoRoom)
            }
        }
    }

    pub fn nick(&self) -> &Nick {
        self.publisher.nick()
    }

    /// The members of a room that this node is in.
    pub fn members(&self, room: &Room) -> Option<&Members> {
        self.joined.get(room).map(|state| &state.members)
    }

    /// The members of all rooms.
    pub fn iter(&self) -> impl Iterator<Item = (&Room, &Members)> {
        self.joined.iter().map(|(room, state)| (room, &state.members))
    }

    /// Whether a message waits for a slow peer or a slow disk.
    pub fn is_blocked(&self) -> bool {
        self.publisher.sending.is_some() || self.memory.is_behind()
    }

    pub fn set_nick(&mut self, nick: Nick) {
        self.moderation.set_nick(&nick);
        self.publisher.set_nick(nick);
        self.show_own_names();
        self.announce_soon(self.now);
    }

    /// Waits for the next event of the rooms' own protocols, which is for [`Self::on_stream`].
    pub async fn next(&mut self) -> StreamResult {
        let Self { memory, privacy, inquiries, outbox, .. } = self;
        let private = async { StreamResult::Private(Box::new(privacy.keys.next().await)) };
        let inquiry = async {
            future::or(inquiries.wait(), outbox.next(Outbox::written)).await;
            // The released enum has no variant for it, so `on_stream` looks for it at each event.
            StreamResult::History(Box::new(StreamEvent::Done(ExchangeResult::Nothing)))
        };
        future::or(memory.next(), future::or(private, inquiry)).await
    }

    pub fn on_stream(
        &mut self,
        result: StreamResult,
        is_connected: impl Fn(&PeerId) -> bool,
        cx: &mut Context<'_>,
    ) {
        self.on_inquiry(cx);
        match result {
            StreamResult::History(event) => self.on_exchange(*event, is_connected, cx),
            StreamResult::Private(event) => self.privacy.keys.on_stream(*event, self.now),
            StreamResult::Saved(_) | StreamResult::Muted(_) => {}
        }
    }

    pub fn on_mesh(&mut self, event: gossip::Event, cx: &mut Context<'_>) {
        match event {
            gossip::Event::Received => self.validate_received(cx),
            gossip::Event::Subscribed { peer, topic } => {
                self.on_subscribed(peer, topic, cx);
                self.retry(cx);
            }
            gossip::Event::Unsubscribed { peer, topic } => {
                if let Some(room) = self.joined.room_of(topic) {
                    self.on_left(room, peer);
                }
            }
            gossip::Event::Writable => self.retry(cx),
            gossip::Event::Stalled { peer, messages } => {
                cx.stats.dropped = cx.stats.dropped.wrapping_add(messages as u32);
                logs::info!(
                    "{peer} accepts no data: {messages} messages were dropped, and are offered again later"
                );
                self.on_stalled(peer);
            }
        }
    }

    /// When [`Self::poll`] has something to do.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let announcements =
            self.joined.values().filter(|_| !self.publisher.is_plain()).map(|state| state.announcer.due());
        let others = [
            self.publisher.next_timeout(now),
            self.memory.next_timeout(now),
            self.privacy.keys.next_timeout(now),
            self.next_turn(),
            self.next_reading(),
            self.next_confirmation(),
            self.next_inquiry(),
            self.are_stray_edits_due().then_some(now),
            self.outbox.get().and_then(Outbox::next_timeout),
            Some(self.joined.next_timeout()),
        ];
        announcements.chain(others.into_iter().flatten()).min()
    }

    /// Does what is due. `addrs`: where peers can dial this node, for announcements.
    pub fn poll(&mut self, addrs: &[Multiaddr], now: Instant, cx: &mut Context<'_>) {
        self.privacy.save_names();
        self.outlet.poll();
        self.poll_private(now, cx);
        self.poll_acknowledgements(cx);
        self.poll_lagging(cx);
        self.remember(cx);
        self.poll_order(cx);
        self.poll_readers(cx);
        self.poll_doubts(cx);
        self.poll_writers(cx);
        if self.publisher.next_timeout(now).is_some_and(|due| due <= now) {
            self.retry(cx);
        }
        self.poll_outbox(cx);
        self.poll_stray_edits(cx);
        if !self.publisher.is_plain() {
            self.announce(addrs, now, cx);
        }
        let faces = self.outlet.faces();
        let mut on_left =
            |room: &Room, peer| faces.emit(Event::MemberLeft { room: room.clone(), peer, nick: None });
        if self.joined.expire(now, &mut on_left) {
            self.tidy_private();
        }
    }

    /// What this node has subscribed to for a room. `None`: it is not there, or the room is private and not open yet.
    pub fn subscription(&self, room: &Room) -> Option<TopicId> {
        self.joined.get(room)?.topic
    }

    /// Writes what is not written yet.
    pub async fn save(&mut self) {
        features::run_if(|| features::OUTBOX.is_built, self.save_outbox()).await;
        self.moderation.file().flush().await;
        self.privacy.flush_names().await;
        features::run_if(|| features::HISTORY.is_built, self.save_history()).await;
        self.endings.file.flush().await;
        // What two owners changed at the same time may not be merged yet.
        self.privacy.keys.tidy(self.clock.time());
        self.privacy.keys.save().await;
    }

    /// Closes the history on disk, so that another node can open it. To be called after the last [`Self::save`].
    pub(crate) fn close(&mut self) {
        self.memory.store.with(|store| *store = None);
    }

    /// Says goodbye in all rooms.
    pub fn end(&mut self, cx: &mut Context<'_>) {
        self.clock.end();
        for room in self.order().to_vec() {
            self.publish_gone(&room, cx);
            self.end_order(&room, cx);
        }
    }
}

/// Who gets the answer to a query.
enum Asker {
    Exchange(Box<Errand>, Checkpoint),
    Reader(Page),
    Search(Box<Search>, Sender<Result<Answer, Refusal>>),
    Lookup(Box<revising::Lookup>),
    StrayEdits,
    Listing(Box<Listing>, Sender<Result<Answer, Refusal>>),
    /// People's frontends, for the latest messages before a turn.
    Backlog {
        is_chat: bool,
        turns: u64,
    },
    /// The ledger alone.
    Ledger,
}
