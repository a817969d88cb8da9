//! Runs Kademlia, the DHT in which nodes find the other members of their rooms.
//!
//! [`Kademlia`] holds the routing table and the queries, and [`Rendezvous`] decides when to query for which
//! room. Neither does any I/O. This module opens their streams, dials their peers, and returns the members
//! that a lookup finds.

use std::{io, task::Poll, time::Instant};

use futures::{AsyncWriteExt as _, FutureExt as _};
use libp2p::{
    Multiaddr, PeerId, Stream, Swarm,
    swarm::{DialError, dial_opts::DialOpts},
};
use smol::future;
use warren_base::timeout::io_timeout;
use warren_model::{Room, metrics::Metrics, room_members::RoomMembers};
use warren_net::internal::{
    connections::address_book::Book,
    discovery::{
        dht_query::{DhtNetwork, DhtQuery, RoomKey},
        kademlia::{
            self, Contact, Kademlia, Network, Refusal, Ticket, limits,
            wire::{self, Message, Wanted},
        },
    },
    introduction::Introduction,
    protocols::{Caller, Protocol, StreamEvent, Streams},
    scope::{self, Networks},
};
use warren_peers::{Connections, Rendezvous, limits::ROOM_NEIGHBOURS};

use super::behaviour::Behaviour;
use crate::{logs, settings::Config};

/// The Kademlia DHT, with its streams and its schedule of lookups.
pub(super) struct Dht {
    /// With `--dht off`, Kademlia learns of no peer, and so does nothing.
    kademlia: Kademlia,
    is_on: bool,
    /// Whether this node answers the requests of other nodes.
    is_server: bool,
    rendezvous: Rendezvous,
    /// The size of the routing table that was last reported to `rendezvous`.
    reported_table_size: usize,
    protocol: Protocol<StreamOutcome>,
    /// The number of this node's requests that are under way.
    pending_requests: usize,
    /// The listen addresses that are not announced.
    hidden_addrs: Vec<Multiaddr>,
}

/// An event for [`Dht::on_event`].
pub(super) enum Event {
    Kademlia(kademlia::Event),
    Stream(Box<StreamEvent<StreamOutcome>>),
}

/// The result of a task that runs a stream.
pub(super) enum StreamOutcome {
    /// A request of this node has ended, with the answer unless it has failed.
    Answer(Ticket, Option<Message>),
    /// A peer has sent a request on its stream.
    Request(Caller, Box<Stream>, Message),
    /// A peer has no more requests on its stream.
    Served,
}

impl Dht {
    pub(super) fn new(config: &Config, local: PeerId, streams: &Streams) -> Self {
        let dht = config.dht.unwrap_or(DhtNetwork::Private);
        if dht == DhtNetwork::Public {
            logs::warn!(
                "--dht public: strangers see this node's address and a hash of its rooms' names, and lookups cost far \
                 more traffic than in the private DHT"
            );
        }
        // `false`: inbound streams are not accepted until `set_server` offers the protocol.
        let protocol = Protocol::new(streams, kademlia::protocol(dht), limits::DHT_SERVED, false);
        let mut rendezvous = Rendezvous::new(fastrand::f64());
        rendezvous.is_metered = config.is_metered;
        Dht {
            kademlia: Kademlia::new(local, dht),
            is_on: config.dht.is_some(),
            is_server: false,
            rendezvous,
            reported_table_size: 0,
            protocol: protocol.with_share(limits::DHT_SERVED_PER_PEER),
            pending_requests: 0,
            hidden_addrs: Vec::new(),
        }
    }

    /// Returns the number of peers in the routing table.
    pub(super) fn routing_table_size(&self) -> usize {
        self.kademlia.routes()
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.rendezvous.next_due().into_iter().chain(self.kademlia.next_timeout()).min()
    }

    /// Waits for the next event. Kademlia's events are queued only while the node's loop runs, and so need no
    /// waker.
    pub(super) fn next(&mut self) -> impl Future<Output = Event> {
        future::poll_fn(|cx| {
            if self.kademlia.events.is_empty() {
                self.protocol.next().poll_unpin(cx).map(|event| Event::Stream(Box::new(event)))
            } else {
                Poll::Ready(Event::Kademlia(self.kademlia.events.remove(0)))
            }
        })
    }

    /// Starts to look for the members of a room. They find each other under the name `meeting_point`.
    pub(super) fn on_joined(&mut self, room: &Room, meeting_point: &Room, now: Instant) {
        self.rendezvous.joined(room, RoomKey::new(meeting_point.as_str()), now);
    }

    pub(super) fn on_left(&mut self, room: &Room) {
        if let Some(key) = self.rendezvous.left(room) {
            self.kademlia.on_left(&key);
        }
    }

    /// Handles a change of this node's addresses.
    pub(super) fn on_moved(&mut self, now: Instant) {
        self.rendezvous.moved(now);
    }

    pub(super) fn on_connected(&mut self, peer: &PeerId, now: Instant) {
        self.kademlia.on_connected(peer, now);
    }

    /// Handles a failed dial of a peer that is not connected.
    pub(super) fn on_dial_failure(&mut self, peer: PeerId, now: Instant) {
        self.kademlia.on_dial_failure(peer, now);
    }

    pub(super) fn set_networks(&mut self, networks: Networks) {
        self.kademlia.networks = networks;
    }

    pub(super) fn set_hidden_addresses(&mut self, addrs: &[Multiaddr]) {
        self.hidden_addrs = addrs.to_vec();
    }

    /// Sets whether this node answers requests.
    ///
    /// In the public DHT it never does: as a server there, a small machine was seen to use 650 % CPU and 1 GB
    /// of memory.
    pub(super) fn set_server(&mut self, is_server: bool, swarm: &Swarm<Behaviour>) {
        let may_serve = self.is_on && self.kademlia.dht == DhtNetwork::Private;
        if may_serve && self.is_server != is_server {
            logs::info!("this node is a {} of the DHT now", if is_server { "server" } else { "client" });
            self.is_server = is_server;
            self.protocol.offer(is_server);
            for peer in swarm.connected_peers() {
                self.protocol.notify_offer(*peer);
            }
        }
    }

    /// Spawns a task that writes `answer` to an inbound stream, and reads the peer's next request. The answer
    /// is empty for a new stream.
    fn serve(&mut self, caller: Caller, mut stream: Box<Stream>, answer: Vec<u8>) {
        let task = async move {
            let exchange = wire::exchange(&mut *stream, answer, Wanted::Sender(caller.peer));
            match io_timeout(limits::DHT_QUERY_TIMEOUT, exchange).await {
                Ok(Some(request)) => return StreamOutcome::Request(caller, stream, request),
                // Closing the stream confirms to the peer that its record has arrived. A failure to close
                // would change nothing here.
                Ok(None) => drop(stream.close().await),
                Err(e) => logs::debug!("a request of {} in the DHT is not answered: {e}", caller.peer),
            }
            StreamOutcome::Served
        };
        self.protocol.serve(caller, task, StreamOutcome::Served);
    }

    /// Prepares the DHT at the node's start. `is_server` is whether it answers requests from the beginning.
    pub(super) fn begin(&mut self, is_server: bool, swarm: &Swarm<Behaviour>, connections: &Connections) {
        // `hearsay` limits the dials at addresses that peers have reported, which may be those of third
        // parties.
        self.kademlia.hearsay = connections.hearsay.clone();
        self.set_server(is_server, swarm);
    }

    /// Starts the queries that are due, and advances the running ones.
    pub(super) fn poll(
        &mut self,
        rooms: &dyn RoomMembers,
        swarm: &mut Swarm<Behaviour>,
        Connections { book, is_strained, .. }: &mut Connections,
        now: Instant,
    ) {
        let Dht { kademlia, rendezvous, reported_table_size, .. } = self;
        let table_size = kademlia.routes();
        if *reported_table_size != table_size {
            *reported_table_size = table_size;
            logs::debug!("{table_size} nodes of the DHT are known");
            // The first DHT peer makes announcements possible. Delay them briefly while a reservation at a
            // relay is pending, so that they can include the address at that relay.
            if table_size == 1 && swarm.behaviour().relay_client.reservations().is_awaited() {
                rendezvous.hold(now + limits::DHT_PROVIDE_DELAY);
            }
            rendezvous.routes(table_size, now);
        }
        rendezvous.set_findable(book.is_findable(), now);
        for room in rooms.joined() {
            let has_enough_neighbours = rooms.receiving_neighbours(room) >= ROOM_NEIGHBOURS;
            rendezvous.satisfied(room, has_enough_neighbours, now);
        }
        // `is_strained` means that this node or its neighbours are short of CPU.
        if *is_strained {
            rendezvous.on_strain(now);
        }
        while let Some(query) = rendezvous.next(now) {
            kademlia.start(query, now);
        }
        let (kademlia, mut network) = KademliaIo::split_from(self, rooms, swarm, book);
        kademlia.poll(&mut network, now);
    }

    /// Handles a peer's identify message, which shows whether the peer serves the DHT.
    pub(super) fn on_identified(
        &mut self,
        peer: PeerId,
        info: &Introduction,
        rooms: &dyn RoomMembers,
        swarm: &mut Swarm<Behaviour>,
        connections: &mut Connections,
        now: Instant,
    ) {
        let is_dht_server = self.is_on && info.protocols.contains(&kademlia::protocol(self.kademlia.dht));
        let dialled = connections.table.reached(&peer);
        let (kademlia, mut network) = KademliaIo::split_from(self, rooms, swarm, &mut connections.book);
        kademlia.on_identified(peer, is_dht_server.then_some(&info.listen_addrs), dialled, &mut network, now);
    }

    /// Handles an event of [`Self::next`]. Returns a room and the peers that have announced themselves in it,
    /// if a lookup has found some.
    pub(super) fn on_event(
        &mut self,
        event: Event,
        rooms: &dyn RoomMembers,
        swarm: &mut Swarm<Behaviour>,
        book: &mut Book,
        metrics: &mut Metrics,
        now: Instant,
    ) -> Option<(Room, Vec<Contact>)> {
        match event {
            Event::Kademlia(kademlia::Event::Found(key, peers)) => {
                let room = self.rendezvous.room(&key)?.clone();
                logs::debug!("the DHT has {} peers in room '{room}'", peers.len());
                return Some((room, peers));
            }
            Event::Kademlia(kademlia::Event::Done(query, succeeded)) => {
                logs::debug!("{query} has {}", if succeeded { "ended" } else { "failed" });
                metrics.queried(matches!(query, DhtQuery::Lookup(_)), succeeded);
                self.rendezvous.done(query, succeeded, now, fastrand::f64());
            }
            Event::Stream(event) => match *event {
                StreamEvent::Inbound(caller, stream) => self.serve(caller, stream, Vec::new()),
                StreamEvent::Done(StreamOutcome::Request(caller, stream, request)) => {
                    let (kademlia, network) = KademliaIo::split_from(self, rooms, swarm, book);
                    let answer = kademlia.on_request(caller, request, &network, now);
                    self.answer_or_refuse(caller, stream, answer, swarm);
                }
                StreamEvent::Done(StreamOutcome::Answer(ticket, answer)) => {
                    self.pending_requests -= 1;
                    self.kademlia.on_answer(ticket, answer, now);
                }
                StreamEvent::Done(StreamOutcome::Served) => {}
            },
        }
        None
    }

    /// Sends Kademlia's answer to a peer's request, or handles its refusal.
    fn answer_or_refuse(
        &mut self,
        caller: Caller,
        stream: Box<Stream>,
        answer: Result<Vec<u8>, Refusal>,
        swarm: &mut Swarm<Behaviour>,
    ) {
        let peer = caller.peer;
        match answer {
            Ok(answer) => self.serve(caller, stream, answer),
            Err(Refusal::Unsupported) => {
                logs::debug!("{peer} asks the DHT for a value, or for a key that is too long")
            }
            Err(Refusal::TooFast) => {
                logs::info!("{peer} sends requests of the DHT without end: closing its connections");
                // The peer may have disconnected in the meantime.
                let _ = swarm.disconnect_peer_id(peer);
            }
        }
    }
}

/// The parts of the node through which Kademlia dials peers and sends requests.
struct KademliaIo<'a> {
    swarm: &'a mut Swarm<Behaviour>,
    book: &'a mut Book,
    protocol: &'a mut Protocol<StreamOutcome>,
    pending_requests: &'a mut usize,
    rendezvous: &'a Rendezvous,
    hidden_addrs: &'a [Multiaddr],
    rooms: &'a dyn RoomMembers,
}

impl<'a> KademliaIo<'a> {
    fn split_from(
        dht: &'a mut Dht,
        rooms: &'a dyn RoomMembers,
        swarm: &'a mut Swarm<Behaviour>,
        book: &'a mut Book,
    ) -> (&'a mut Kademlia, Self) {
        let Dht { kademlia, protocol, pending_requests, rendezvous, hidden_addrs, .. } = dht;
        (kademlia, KademliaIo { swarm, book, protocol, pending_requests, rendezvous, hidden_addrs, rooms })
    }
}

impl Network for KademliaIo<'_> {
    fn is_connected(&self, peer: &PeerId) -> bool {
        self.swarm.is_connected(peer)
    }

    fn is_fellow(&self, peer: &PeerId, key: Option<RoomKey>) -> bool {
        self.rendezvous.satisfied_rooms(key).any(|room| self.rooms.is_online(room, peer) == Some(true))
    }

    fn dial(&mut self, (peer, addrs): Contact) -> bool {
        match self.swarm.dial(DialOpts::peer_id(peer).addresses(addrs).build()) {
            Ok(()) => self.book.dialing(peer),
            // Another subsystem is dialling the peer already.
            Err(DialError::DialPeerConditionFalse(_)) => {}
            Err(e) => {
                logs::debug!("{peer} is not asked in the DHT: {e}");
                return false;
            }
        }
        true
    }

    fn send(&mut self, ticket: Ticket, frame: Vec<u8>, networks: &Networks) -> bool {
        if *self.pending_requests >= limits::DHT_REQUESTS {
            return false;
        }
        *self.pending_requests += 1;
        let open = self.protocol.open(ticket.peer);
        let wanted = Wanted::Dialable(networks.clone());
        let exchange = async move { wire::exchange(&mut open.await?, frame, wanted).await };
        self.protocol.spawn(io_timeout(limits::DHT_QUERY_TIMEOUT, exchange).map(move |result| {
            let answer = result.and_then(|answer| {
                // An announcement has no answer but the end of the stream. For any other
                // request, that end is an error.
                match answer {
                    Some(message) => Ok(message),
                    None if ticket.is_announcement => Ok(Message::default()),
                    None => Err(io::ErrorKind::UnexpectedEof.into()),
                }
            });
            if let Err(e) = &answer {
                // Peers come and go, so most failures are harmless. An invalid answer may explain why nobody
                // is found.
                let level =
                    if e.kind() == io::ErrorKind::InvalidData { log::Level::Info } else { log::Level::Debug };
                logs::at!(level, "a request to {} in the DHT failed: {e}", ticket.peer);
            }
            StreamOutcome::Answer(ticket, answer.ok())
        }));
        true
    }

    fn addresses(&self, is_local: bool) -> Vec<Multiaddr> {
        let is_announced =
            |addr: &&Multiaddr| scope::is_circuit(addr) || (is_local && !self.hidden_addrs.contains(addr));
        let listeners = self.swarm.listeners().filter(is_announced);
        self.swarm.external_addresses().chain(listeners).cloned().collect()
    }
}
