//! The node: one loop that connects the subsystems. It waits for an event, handles exactly that event, lets
//! each subsystem do the work that is due, and waits again.
//!
//! Each subsystem, such as [`Connections`], [`RoomServices`] or [`Traversal`], owns its state. The node passes
//! commands and events to the subsystems, and carries out their requests on the libp2p swarm. The program and
//! the library each start a node, and talk to it through a [`Handle`].
//!
//! A subsystem whose Cargo feature may be off is an [`Optional`], whose `with` does nothing in a build
//! without the feature. An [`Account`] only labels memory allocations, and changes no behaviour.

mod behaviour;
mod browsers;
mod choice;
mod client;
mod commands;
mod connectivity;
mod contact_hooks;
mod contacts;
mod context;
mod device_list;
#[cfg_attr(not(feature = "kad"), path = "node/inert/dht.rs")]
mod dht;
mod diagnosis;
mod events;
mod exposure;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod limits;
mod listening;
#[cfg_attr(not(any(feature = "access", feature = "mainline")), path = "node/inert/meeting.rs")]
mod meeting;
mod network;
mod old_peers;
pub mod paired_rooms;
mod pairing;
mod parts;
mod path_events;
mod pings;
mod relaying;
mod reload;
pub(crate) mod remembered;
mod removal;
mod review;
mod rooms;
mod session;
pub mod settings;
mod shutdown;
#[cfg(test)]
mod tests;
mod throttling;
mod timer;
mod waiting;

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant, SystemTime},
};

use futures::{FutureExt, StreamExt};
use libp2p::{Multiaddr, PeerId, Swarm, identity::Keypair, swarm};
use smol::{Executor, future};
use warren_base::{accounts::Account, faults::FaultList, optional::Optional, task};
use warren_model::{
    Nick, PeerName, Room,
    event::{Event, WhoAmI},
    features,
    metrics::{Metrics, Stats},
    room_members::RoomMembers,
};
use warren_net::internal::{
    nat::Traversal,
    protocols::{Streams, streams},
    relay::limits::NEGOTIATING_STREAMS,
    scope::peer_of,
    transport::{self, Built, Outbound, handshakes::Handshakes, meter::Today},
};
use warren_peers::{
    Connections,
    meeting::Meeting,
    paths::{self, Paths},
};
use warren_rooms::EventBus;
use warren_tunnels::{Forwards, Tunnels};

use self::{
    behaviour::Behaviour,
    browsers::Browsers,
    choice::Choices,
    connectivity::Connectivity,
    contacts::Contacts,
    context::Context,
    device_list::DeviceList,
    dht::Dht,
    exposure::Exposure,
    listening::Listening,
    old_peers::OldPeers,
    pairing::Pairings,
    parts::Parts,
    pings::Pings,
    relaying::Relaying,
    reload::Reloads,
    review::FaultReview,
    rooms::{OptionalRooms, RoomServices, members},
    shutdown::Shutdown,
    throttling::Throttling,
    timer::Timer,
    waiting::{LoopEvent, Wakers},
};
pub use self::{limits::PAIRING_PERMISSIONS, remembered::Remembered};
use crate::{
    api::{Handle, Inbox, Refusal},
    logs,
    settings::Config,
};

/// Maximum time for which the node handles events before it lets the tasks of the connections run. A router
/// needs longer than this to verify one large message, while its peers wait for acknowledgements.
const WORK_BEFORE_YIELD: Duration = Duration::from_millis(20);

/// A peer-to-peer node. Create it with [`Node::new`], and drive it with [`Node::run`].
pub struct Node {
    swarm: Swarm<Behaviour>,
    /// The configured listen addresses, and the retries for those that do not work yet.
    listening: Listening,
    /// Keeps the node reachable for browsers.
    browsers: Browsers,
    connections: Connections,
    old_peers: OldPeers,
    /// Looks for other ways to a peer when a connection carries little or nothing.
    paths: Optional<Paths, { paths::IS_BUILT as usize }>,
    rooms: OptionalRooms,
    /// The round trips that clients have asked to measure.
    pings: Optional<Pings, { features::CONTROL.is_built as usize }>,
    device_list: DeviceList,
    /// Counts the bytes received and sent.
    traffic: transport::traffic::Traffic,
    /// The peers that the user has paired with, and the stored permissions.
    contacts: Contacts,
    /// Makes two nodes contacts by a short code.
    pairings: Pairings,
    /// Finds peers through the mainline DHT.
    meeting: Meeting,
    /// NAT traversal. Boxed, because a debug build keeps many copies of a node on its stack.
    traversal: Box<Traversal>,
    /// The Kademlia DHT, in which the members of a room find each other.
    dht: Dht,
    /// The services that this node offers as a relay.
    relaying: Relaying,
    /// The reports about circuits that a relay slows down.
    throttling: Optional<Throttling, { throttling::IS_BUILT as usize }>,
    /// Connects local sockets to the ports and services of peers.
    tunnels: Optional<Tunnels, { features::HAS_TUNNELS as usize }>,
    /// The current configuration, and its reloading.
    reloads: Reloads,
    /// The user's choices that outlast a restart: the nickname, the rooms and the use of the mainline DHT.
    choices: Choices,
    /// Decides whether this node counts as reachable from the Internet.
    exposure: Exposure,
    api: Api,
    /// Wakes the loop, and notices when the machine has slept or is short of CPU.
    timer: Timer,
    wakers: Wakers,
}

/// The node's side of its interface: the incoming commands, the outgoing events, and what it reports about
/// itself.
struct Api {
    inbox: Inbox,
    event_bus: EventBus,
    stats: Stats,
    metrics: Metrics,
    /// The traffic since midnight.
    today: Today,
    started: Instant,
    /// The current problems, which the node reports until their causes are gone.
    faults: FaultList,
    /// Schedules the checks that update `faults`.
    review: FaultReview,
    shutdown: Shutdown,
}

impl Api {
    fn new(inbox: Inbox, event_bus: EventBus, started: Instant, faults: &FaultList) -> Self {
        Api {
            inbox,
            event_bus,
            stats: Stats::default(),
            metrics: Metrics::default(),
            today: Today::default(),
            started,
            faults: faults.clone(),
            review: FaultReview::new(started),
            shutdown: Shutdown::default(),
        }
    }
}

/// Why a node could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartFault {
    #[error("cannot listen on {addr}: {why}")]
    Listen { addr: Multiaddr, why: String },
    #[error("cannot set up the transport: {0}")]
    Transport(String),
    #[error("cannot join room '{room}': {why}{}", rooms::join_hint(why))]
    Room { room: Room, why: Refusal },
}

impl Node {
    /// Creates a node that listens and has joined its rooms. Its connections run as tasks on `executor`.
    ///
    /// # Errors
    /// See [`StartFault`].
    pub fn from_config(
        config: &Config,
        key: Keypair,
        executor: Arc<Executor<'static>>,
    ) -> Result<(Self, Handle), StartFault> {
        let local = key.public().to_peer_id();
        let outbound = Outbound { proxy: config.proxy.clone(), ..Outbound::default() };
        let built = transport::build_for(&key, config.transports, config.is_metered, &outbound)
            .map_err(|e| StartFault::Transport(e.to_string()))?;
        // `side` gives other protocols, such as STUN, the use of the QUIC sockets. It is `None` without QUIC.
        let Built { transport, driver, circuits: mut relay_client, side, handshakes, traffic, budget } =
            built;
        task::spawn_boxed(&executor, Account::Transport, Box::pin(driver)).detach();
        relay_client.set_named(config.relays.iter().cloned());
        let stream_behaviour = streams::Behaviour::default();
        let streams = Streams::new(stream_behaviour.control(), executor.clone());
        let browsers = Browsers::new(&handshakes, side.as_ref(), config, &key);
        let paths = Optional::new(|| {
            let resolved = relay_client.resolved_names();
            Paths::new(&streams, config.transports, side.as_ref(), &handshakes, resolved, &outbound)
        });
        let mut behaviour = Behaviour::new(&key, config, relay_client, stream_behaviour, handshakes);
        behaviour.set_unread_budget(budget);
        let choices = Choices::open(config, nick_of(&local));
        let event_bus = EventBus::default();
        let (mut handle, inbox) = Handle::new(event_bus.clone());
        handle.faults = config.faults.clone();
        let faults = &config.faults;
        let now = Instant::now();
        let tunnels = Optional::new(|| {
            let path_of = |name: &str| config.kept.as_ref().map(|kept| kept.named(name));
            let node = Arc::new(handle.internal());
            let forwards = Forwards::open(&path_of, config.source.opens_forwards, node, faults);
            Tunnels::new(&config.tunnels, local, &streams, side.as_ref(), forwards)
        });
        let rooms = Optional::new(|| {
            RoomServices::open(config, &key, choices.nick(), &streams, &event_bus, &mut handle)
        });
        let peering = settings::connections(config);
        let bootstrap = without_self(&config.bootstrap, local);
        let carriers = side.as_ref().map(transport::Side::carriers);
        let meeting = meeting::new(config, &key, side.as_ref());
        let traversal = Traversal::from_settings(&settings::nat(config), &key, side, &streams, &outbound);
        let mut node = Self {
            swarm: Swarm::new(transport, behaviour, local, swarm_config(executor)),
            listening: Listening::new(&config.listen, now),
            browsers,
            connections: Connections::from_settings(
                peering, local, bootstrap, &streams, now, &outbound, carriers,
            ),
            old_peers: OldPeers::default(),
            paths,
            rooms,
            pings: Optional::new(|| Pings::new(&streams)),
            device_list: DeviceList::new(&streams),
            traffic,
            contacts: Contacts::open(config.kept.as_ref(), faults),
            pairings: Pairings::new(local, &streams),
            meeting,
            traversal: Box::new(traversal),
            dht: Dht::new(config, local, &streams),
            relaying: Relaying::new(&streams, config),
            throttling: Optional::new(|| Throttling::new(&streams)),
            tunnels,
            reloads: Reloads::new(config),
            choices,
            exposure: Exposure::new(config),
            api: Api::new(inbox, event_bus, now, faults),
            timer: Timer::new(now, SystemTime::now()),
            wakers: Wakers::default(),
        };
        node.start_subsystems(config)?;
        Ok((node, handle))
    }

    /// Starts listening, joins the rooms, and restores the state of earlier runs.
    fn start_subsystems(&mut self, config: &Config) -> Result<(), StartFault> {
        self.dht.begin(self.exposure.is_relay(), &self.swarm, &self.connections);
        if let Some(sender) = self.throttling.get().and_then(Throttling::report_sender) {
            self.swarm.behaviour_mut().set_throttle_reports(sender);
        }
        self.guess_networks();
        self.listening.begin(config, &mut self.swarm, &self.browsers, &self.api.faults)?;
        for addr in &config.external {
            self.swarm.add_external_address(addr.clone());
        }
        if config.nick.is_some() {
            self.choices.set_nick(config.nick.as_ref());
        }
        self.choices.restore_mainline(&mut self.meeting, self.reloads.config());
        self.with_rooms(|rooms, node| rooms.begin(config, node)).transpose()?;
        self.with_contacts(Contacts::begin);
        self.with_rooms(|rooms, node| rooms.poll_leaves(Instant::now(), node));
        Ok(())
    }

    /// Learns the addresses of the listeners before the node runs, so that its first invitation has them.
    ///
    /// # Errors
    /// With `needs_all_listeners`, fails if the node could not listen on one of its addresses yet.
    pub fn settle(&mut self, needs_all_listeners: bool) -> Result<(), StartFault> {
        if needs_all_listeners && let Some((addr, why)) = self.listening.failure() {
            return Err(StartFault::Listen { addr: addr.clone(), why: why.into() });
        }
        while let Some(event) = self.swarm.select_next_some().now_or_never() {
            self.on_swarm(event);
        }
        Ok(())
    }

    /// Returns the handle through which the server of `--web` passes the connections of member pages to the
    /// node.
    pub fn handshakes(&self) -> Handshakes {
        self.browsers.handshakes()
    }

    /// If the history's disk is missing or does not respond, returns a channel that closes when the disk is
    /// available.
    pub fn missing_disk(&self) -> Option<async_channel::Receiver<()>> {
        self.rooms.get()?.missing_disk()
    }

    /// Runs until `Command::Quit`, [`Handle::stop`], or until no handle is left.
    pub async fn run(mut self) {
        self.api.event_bus.emit(Event::Started(self.who_am_i()));
        self.with_rooms(|rooms, node| rooms.on_started(node));
        // Restart the timer, so that the time since the node was created is not mistaken for sleep.
        self.timer = Timer::new(Instant::now(), SystemTime::now());
        let mut events_since_yield = 0;
        let mut work_since_yield = Duration::ZERO;
        loop {
            self.poll();
            // A `quit` command waits until peers have fetched this node's large payloads.
            if !self.rooms.get().is_some_and(|rooms| rooms.is_handing_over())
                && self.api.shutdown.take_quit()
                && self.api.shutdown.may_begin(&self.api.event_bus)
            {
                break;
            }
            // The connections are other tasks on the same executor, and must run even if this task is never
            // idle. The yield comes after the poll, so that a client gets the warnings of a command before
            // the answer to its next command.
            if events_since_yield == limits::EVENTS_BEFORE_YIELD || work_since_yield > WORK_BEFORE_YIELD {
                events_since_yield = 0;
                work_since_yield = Duration::ZERO;
                future::yield_now().await;
            }
            // `None` means that the node was asked to stop, or that no handle is left.
            let event = self.next().await;
            let began = Instant::now();
            self.read_clocks(began);
            let entered = event.as_ref().map_or(Account::Node, LoopEvent::account).enter();
            if features::REQUESTS.is_built && !event.as_ref().is_some_and(LoopEvent::is_lookup) {
                self.api.inbox.changes.fetch_add(1, Ordering::Relaxed);
            }
            match event {
                Some(event) => self.dispatch(event),
                None if self.api.shutdown.may_begin(&self.api.event_bus) => break,
                None => {}
            }
            drop(entered);
            events_since_yield += 1;
            work_since_yield += began.elapsed();
        }
        self.shut_down().await;
    }

    /// Passes the event that has woken the loop to the subsystem that it belongs to.
    #[inline(always)]
    fn dispatch(&mut self, event: LoopEvent) {
        match event {
            LoopEvent::Swarm(event) => self.on_swarm(*event),
            LoopEvent::Request(request) => self.on_request(request),
            LoopEvent::Internal(request, client) => self.on_internal_request(request, client),
            LoopEvent::Connection(event) => self.on_connection_event(event, Instant::now()),
            LoopEvent::Path(event) => self
                .paths
                .with(|paths| paths.on_event(event, &self.connections, &mut self.swarm, Instant::now())),
            LoopEvent::Reread(read) => self.on_reread(read),
            LoopEvent::Traversal(event) => self.on_traversal(event),
            LoopEvent::Rooms(event) => _ = self.with_rooms(|rooms, node| rooms.on_event(event, node)),
            LoopEvent::Attestation(caller, stream) => {
                self.relaying.on_attestation(caller, stream, self.swarm.behaviour(), &self.connections.table)
            }
            LoopEvent::Tunnel(caller, stream) => {
                self.tunnels.with(|tunnels| tunnels.on_stream(caller, stream, members(&self.rooms)))
            }
            LoopEvent::Service(request) => {
                let limits = &self.reloads.config().relay_limits;
                self.relaying.on_service(request, limits, &mut self.traversal.autonat, &self.connections)
            }
            LoopEvent::Throttling(event) => self.on_throttling(event),
            LoopEvent::Pairing(event) => {
                let (pairings, _, mut cx) = self.split();
                pairings.on_event(event, &mut cx)
            }
            LoopEvent::Meeting(event) => self.meeting.on_event(event, Instant::now()),
            LoopEvent::Dht(event) => self.on_dht(event),
            LoopEvent::Snapshot(request) => rooms::snapshot::answer(self, request),
            LoopEvent::Ping(ping) if features::CONTROL.is_built => self.on_ping_ended(&ping, Instant::now()),
            LoopEvent::PermissionQuery(event) if features::PAIRING.is_built => {
                let (_, device_list, mut cx) = self.split();
                device_list.on_event(event, &mut cx)
            }
            LoopEvent::Ping(_) | LoopEvent::PermissionQuery(_) | LoopEvent::Timer => {}
        }
    }

    /// Updates the clocks of the rooms, and notifies the subsystems if the machine has slept.
    ///
    /// This runs before each event, because the first event after a sleep may be a message to send, and the
    /// room's key may have been replaced in the meantime.
    fn read_clocks(&mut self, now: Instant) {
        let wall = SystemTime::now();
        let _entered = Account::Node.enter();
        let has_slept = self.timer.has_slept(now, wall);
        self.rooms.with(|rooms| rooms.set_clocks(wall, now, has_slept));
        if has_slept {
            self.connections.on_wake(now);
            self.contacts.on_wake(now);
            self.traversal.port_mapping.on_wake();
        }
    }

    /// Lets each subsystem do the work that is due. Switching the [`Account`] attributes the following memory
    /// allocations to that subsystem.
    fn poll(&mut self) {
        let now = Instant::now();
        let _entered = Account::Node.enter();
        self.with_rooms(|rooms, node| rooms.poll_first(now, node));
        self.listening.poll(&mut self.swarm, &self.api.faults, now);
        self.with_contacts(|contacts, cx| contacts.poll(cx, now));
        let (pairings, _, mut cx) = self.split();
        pairings.poll(now, &mut cx);
        // A pairing needs its connection until both ends have confirmed it.
        if features::ROOMS.is_built && !pairings.protocol().is_some_and(|pairing| pairing.is_confirming()) {
            self.contacts.reconnect_returned(now);
        }
        self.poll_relayed_contacts();
        self.connections.is_strained =
            self.timer.is_starved(now) || self.rooms.get().is_some_and(|rooms| rooms.is_strained());
        self.browsers.renew_webtransport(self.swarm.behaviour_mut(), self.timer.wall_clock());
        self.api.today.update(self.timer.wall_clock());
        Account::Connections.switch();
        self.poll_connections(now);
        self.paths.with(|paths| {
            path_events::poll(
                paths,
                &mut self.connections,
                self.contacts.stored().list(),
                &mut self.swarm,
                now,
            )
        });
        Account::Discovery.switch();
        if !self.is_only_leaf() {
            self.dht.poll(members(&self.rooms), &mut self.swarm, &mut self.connections, now);
        }
        self.poll_meeting(now);
        Account::Nat.switch();
        self.poll_traversal(now);
        Account::Tunnels.switch();
        if let Some(tunnels) = self.tunnels.get_mut() {
            tunnels.set_seeking(self.meeting.is_on());
            tunnels.poll(members(&self.rooms), now);
        }
        self.with_rooms(|rooms, node| rooms.poll(now, node));
        Account::Node.switch();
        self.poll_faults(now);
    }

    fn poll_meeting(&mut self, now: Instant) {
        let mut cx = meeting::Context {
            rooms: members(&self.rooms),
            contacts: self.contacts.stored(),
            pairing: self.pairings.protocol(),
            exposure: &self.exposure,
            swarm: &mut self.swarm,
            connections: &mut self.connections,
            traversal: &mut self.traversal,
        };
        if let Some(warning) = meeting::poll(&mut self.meeting, &mut cx, now) {
            self.api.event_bus.emit(Event::Problem(warning));
        }
    }

    fn on_dht(&mut self, event: dht::Event) {
        let now = Instant::now();
        let book = &mut self.connections.book;
        let metrics = &mut self.api.metrics;
        if let Some((room, peers)) =
            self.dht.on_event(event, members(&self.rooms), &mut self.swarm, book, metrics, now)
        {
            let (pairings, _, mut cx) = self.split();
            pairings.on_providers(&room, peers, now, &mut cx);
        }
    }

    /// Borrows the subsystems that stand above the rooms, and all that they use.
    #[inline(always)]
    fn split(&mut self) -> (&mut Pairings, &mut DeviceList, Context<'_>) {
        let node = Parts {
            config: self.reloads.config_mut(),
            swarm: &mut self.swarm,
            browsers: &self.browsers,
            connections: &mut self.connections,
            contacts: &mut self.contacts,
            meeting: &mut self.meeting,
            traversal: &mut self.traversal,
            dht: &mut self.dht,
            tunnels: &mut self.tunnels,
            choices: &mut self.choices,
            exposure: &self.exposure,
            api: &mut self.api,
        };
        let rooms = self.rooms.get_mut().map(|rooms| &mut **rooms);
        (&mut self.pairings, &mut self.device_list, Context { rooms, node })
    }

    #[inline(always)]
    fn context(&mut self) -> Context<'_> {
        self.split().2
    }

    fn parts(&mut self) -> Parts<'_> {
        self.context().node
    }

    /// Runs an operation of the rooms. Returns `None` in a build without them.
    #[inline(always)]
    fn with_rooms<T>(&mut self, run: impl FnOnce(&mut RoomServices, &mut Parts<'_>) -> T) -> Option<T> {
        self.context().with_rooms(run)
    }

    /// Runs an operation of the contacts, with the subsystems that it needs.
    fn with_contacts<T>(&mut self, run: impl FnOnce(&mut Contacts, &mut contacts::Context<'_>) -> T) -> T {
        self.context().with_contacts(run)
    }

    fn connectivity(&self) -> Connectivity<'_> {
        Connectivity::new(&self.swarm, &self.connections, &self.traversal, &self.exposure)
    }

    fn members(&self) -> &dyn RoomMembers {
        members(&self.rooms)
    }

    fn is_only_leaf(&self) -> bool {
        self.rooms.get().is_some_and(|rooms| rooms.is_only_leaf())
    }

    /// Returns the name to show for a peer.
    fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        match self.rooms.get() {
            Some(rooms) => rooms.name_of(peer),
            None => self.contacts.stored().list().name_of(peer),
        }
    }

    /// Resolves the name of a single peer.
    fn recipient(&mut self, name: &PeerName) -> Result<PeerId, Refusal> {
        match self.rooms.get_mut() {
            Some(rooms) => rooms.directory().recipient(name),
            None => self.contacts.stored().resolve(name),
        }
    }

    fn who_am_i(&self) -> WhoAmI {
        WhoAmI {
            peer: *self.swarm.local_peer_id(),
            nick: self.choices.nick().clone(),
            listening: self.swarm.listeners().cloned().collect(),
            external: self.swarm.external_addresses().cloned().collect(),
            browsers: self.swarm.behaviour().browser_addresses(*self.swarm.local_peer_id()),
            no_webtransport: self.browsers.webtransport_obstacle(),
            rooms: self.members().joined().to_vec(),
        }
    }

    fn stats(&self) -> Stats {
        let [reservations, circuits] = self.swarm.behaviour().relay_usage();
        Stats {
            reservations,
            circuits,
            connections: self.swarm.network_info().connection_counters().num_established(),
            known: self.connections.book.len() as u32,
            routes: self.dht.routing_table_size() as u32,
            history_bytes: self
                .rooms
                .get()
                .map_or(0, |rooms| rooms.history_bytes())
                .try_into()
                .unwrap_or(u32::MAX),
            uptime: self.api.started.elapsed(),
            ..self.api.stats.clone()
        }
    }
}

/// Returns the bootstrap addresses without those that name this node itself, and warns of these.
fn without_self(addrs: &[Multiaddr], local: PeerId) -> impl Iterator<Item = Multiaddr> {
    let is_other = move |addr: &&Multiaddr| {
        let is_local = peer_of(addr) == Some(local);
        if is_local {
            logs::warn!("--bootstrap {addr} is this node itself; left out");
        }
        !is_local
    };
    addrs.iter().filter(is_other).cloned()
}

/// Returns the configuration of a swarm whose connections run as tasks on `executor`.
fn swarm_config(executor: Arc<Executor<'static>>) -> swarm::Config {
    let spawn = move |task| task::spawn_boxed(&executor, Account::Transport, task).detach();
    swarm::Config::with_executor(spawn)
        .with_idle_connection_timeout(limits::IDLE_CONNECTION)
        .with_max_negotiating_inbound_streams(NEGOTIATING_STREAMS)
}

/// Returns the default nickname of a peer, which is the end of its peer ID.
fn nick_of(peer: &PeerId) -> Nick {
    let id = peer.to_base58();
    let end: String = id.chars().skip(id.len().saturating_sub(8)).collect();
    // Base58 is printable and this part is short, so the first parse cannot fail.
    end.parse().or_else(|_| "somebody".parse()).unwrap_or_else(|_| unreachable!("'somebody' is a nickname"))
}
