//! The DHT in the node: when to look for members of its rooms, and what the lookups find.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, Swarm, identify, swarm::ConnectionId};

use super::behaviour::Behaviour;
use crate::{
    discovery::{
        hearsay::Hearsay,
        kad,
        rendezvous::{DhtQuery, Rendezvous, RoomKey},
    },
    limits,
    metrics::Metrics,
    model::Room,
    net::scope::Networks,
    rooms::Rooms,
};

/// Peers that a lookup found, and their addresses.
type Found = Vec<(PeerId, Vec<Multiaddr>)>;

pub(super) struct Dht {
    rendezvous: Rendezvous,
}

impl Dht {
    pub(super) fn new() -> Self {
        Dht { rendezvous: Rendezvous::new(fastrand::f64()) }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.rendezvous.next_due()
    }

    /// `meeting_point`: the name under which its members find each other.
    pub(super) fn on_joined(&mut self, room: &Room, meeting_point: &Room, now: Instant) {
        self.rendezvous.joined(room, RoomKey::new(meeting_point), now);
    }

    pub(super) fn on_left(&mut self, room: &Room, swarm: &mut Swarm<Behaviour>) {
        if let Some(key) = self.rendezvous.left(room)
            && let Some(kad) = kad(swarm)
        {
            kad.left(&key);
        }
    }

    /// The addresses of this node have changed.
    pub(super) fn on_moved(&mut self, now: Instant) {
        self.rendezvous.moved(now);
    }

    /// Begins the queries that are due.
    pub(super) fn poll(&mut self, rooms: &Rooms, swarm: &mut Swarm<Behaviour>, now: Instant) {
        for (room, members) in rooms.iter() {
            self.rendezvous.satisfied(room, members.neighbours() >= limits::ROOM_NEIGHBOURS, now);
        }
        while let Some(query) = self.rendezvous.next(now) {
            match kad(swarm) {
                Some(kad) => kad.start(query),
                None => self.rendezvous.done(query, false, now, 0.0),
            }
        }
    }

    /// Returns members that a lookup found. `is_reservation_awaited`: this node will soon have an address to publish.
    pub(super) fn on_event(
        &mut self,
        event: kad::Event,
        is_reservation_awaited: bool,
        metrics: &mut Metrics,
        now: Instant,
    ) -> Option<(Room, Found)> {
        match event {
            kad::Event::Found { key, peers } => {
                let room = self.rendezvous.room(&key).cloned()?;
                log::debug!("the DHT has {} peers in room '{room}'", peers.len());
                return Some((room, peers));
            }
            kad::Event::Done { query, succeeded } => {
                log::debug!("{query} has {}", if succeeded { "ended" } else { "failed" });
                metrics.queried(matches!(query, DhtQuery::Lookup(_)), succeeded);
                self.rendezvous.done(query, succeeded, now, fastrand::f64());
            }
            kad::Event::Routes(routes) => {
                log::debug!("{routes} nodes of the DHT are known");
                if routes == 1 && is_reservation_awaited {
                    self.rendezvous.hold(now + limits::DHT_PROVIDE_DELAY);
                }
                self.rendezvous.routes(routes, now);
            }
        }
        None
    }
}

/// Peers in the routing table.
pub(super) fn routes(swarm: &Swarm<Behaviour>) -> usize {
    swarm.behaviour().kad.as_ref().map_or(0, kad::Behaviour::routes)
}

/// Answers queries from now on, or only asks.
pub(super) fn set_server(swarm: &mut Swarm<Behaviour>, is_server: bool) {
    if let Some(kad) = kad(swarm) {
        kad.set_server(is_server);
    }
}

pub(super) fn set_networks(swarm: &mut Swarm<Behaviour>, networks: Networks) {
    if let Some(kad) = kad(swarm) {
        kad.set_networks(networks);
    }
}

pub(super) fn set_hearsay(swarm: &mut Swarm<Behaviour>, hearsay: Hearsay) {
    if let Some(kad) = kad(swarm) {
        kad.set_hearsay(hearsay);
    }
}

/// A peer introduces itself: it may serve the DHT. `dialled`: where this node reached it.
pub(super) fn on_identified(
    swarm: &mut Swarm<Behaviour>,
    peer: (PeerId, ConnectionId),
    info: &identify::Info,
    dialled: Option<&Multiaddr>,
) {
    if let Some(kad) = kad(swarm) {
        kad.identified(peer, &info.protocols, &info.listen_addrs, dialled);
    }
}

fn kad(swarm: &mut Swarm<Behaviour>) -> Option<&mut kad::Behaviour> {
    swarm.behaviour_mut().kad.as_mut()
}
