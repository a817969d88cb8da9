//! Passes events between the rooms, the subsystems that stand on them, and the connections.

use std::{pin::pin, time::Instant};

use futures::FutureExt;
use libp2p::{PeerId, swarm::ConnectionId};
use smol::future;
use warren_base::{accounts::Account, optional::Optional};
use warren_gossip::internal as gossip;
use warren_model::{features, room_members::RoomEvent};
use warren_net::internal::{
    connections::table::AGENT, introduction::Introduction, protocols::StreamEvent, resolved::Resolution,
};
use warren_rooms as rooms;

use super::{RoomServices, mesh, mesh_mut, relay_roles};
use crate::{
    blobs,
    direct::{self, Mail},
    directory::Directory,
    leaves,
    node::{Api, parts::Parts},
    pulse::{Pulse, PulseResult},
    transfers::{self, Transfers},
};

/// An event that [`RoomServices::next`] returns and [`RoomServices::on_event`] handles.
pub(crate) enum Event {
    Pulse(StreamEvent<PulseResult>),
    Transfers(transfers::Event),
    Rooms(rooms::StreamResult),
    Blobs(blobs::Event),
    Mail(direct::Input),
    Leaves(leaves::Event),
}

/// Holds an event so that a build without rooms has no code to drop one.
pub(crate) type OptionalEvent = Optional<Option<Event>, { features::ROOMS.is_built as usize }>;

impl RoomServices {
    /// Returns futures for the next heartbeat, the next event of the rooms, and that of the leaves.
    ///
    /// They are separate because the node's loop gives them different priorities.
    pub(crate) fn next(
        &mut self,
    ) -> (impl Future<Output = Event>, impl Future<Output = Event>, impl Future<Output = Event>) {
        let RoomServices { pulse, transfers, rooms, large_values, mail, leaves, .. } = self;
        let of_rooms = async {
            let transfers = pin!(transfers.next(Transfers::next).map(Event::Transfers));
            let blobs = pin!(large_values.next().map(Event::Blobs));
            let mail = pin!(mail.next(Mail::next).map(Event::Mail));
            let first = future::or(Account::Transfers.charging(transfers), rooms.next().map(Event::Rooms));
            future::or(first, future::or(Account::Payloads.charging(blobs), Account::Mail.charging(mail)))
                .await
        };
        (pulse.next(Pulse::next).map(Event::Pulse), of_rooms, leaves.next().map(Event::Leaves))
    }

    pub(crate) fn on_event(&mut self, mut event: OptionalEvent, node: &mut Parts<'_>) {
        let Some(event) = event.get_mut().and_then(Option::take) else { return };
        match event {
            Event::Pulse(event) => {
                self.pulse.with(|pulse| pulse.on_event(event, &mut self.rooms, Instant::now()))
            }
            Event::Transfers(event) => {
                Account::Transfers.switch();
                let directory = &Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                self.transfers.with(|transfers| {
                    transfers.update_routes(&node.connections.table, directory);
                    transfers.on_event(event, directory)
                })
            }
            Event::Rooms(result) => {
                let Api { metrics, stats, .. } = node.api;
                let table = &node.connections.table;
                let ip_of = |peer: &PeerId| table.ip_of(peer);
                let cx = &mut rooms::Context { mesh: mesh_mut(node.swarm), metrics, stats, ip_of: &ip_of };
                self.rooms.on_stream(result, |peer| table.has(peer), cx);
            }
            Event::Blobs(event) => {
                Account::Payloads.switch();
                self.large_values.on_event(event, &self.rooms, mesh(node.swarm));
            }
            Event::Mail(input) => {
                Account::Mail.switch();
                let directory = &mut Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                self.mail.with(|mail| mail.on_input(input, directory));
            }
            Event::Leaves(event) => {
                self.leaves.on_event(event, &mut self.rooms, node.swarm, &mut node.connections.book);
            }
        }
    }

    pub(crate) fn on_mesh(&mut self, event: gossip::Event, node: &mut Parts<'_>) {
        self.large_values.on_mesh(&event, &self.rooms, mesh(node.swarm));
        self.in_rooms(node, |rooms, cx| rooms.on_mesh(event, cx));
    }

    /// Handles a new connection, before the table of connections has it.
    pub(crate) fn on_established(&mut self, peer: PeerId, node: &mut Parts<'_>) {
        relay_roles::update_member(peer, &self.rooms, node.swarm.behaviour_mut());
        self.leaves.admit_if_leaf(peer, node.swarm, &mut node.connections.book);
    }

    /// Handles the address to which the name of a dialled host has resolved.
    pub(crate) fn on_resolved(&mut self, resolution: &Resolution, now: Instant) {
        self.mail.with(|mail| mail.on_resolved(resolution, &mut self.rooms, now));
    }

    /// Handles a peer's identify message, which `is_first` on its connection. Returns whether the connection
    /// needs no discovery, because the peer is only a leaf of this hub, or this node is only a leaf.
    pub(crate) fn on_identified(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        info: &Introduction,
        is_first: bool,
        node: &mut Parts<'_>,
    ) -> bool {
        if is_first {
            self.mail.with(|mail| mail.on_connected(peer, Instant::now()));
        }
        self.leaves.learn_hub_addresses(peer, &info.listen_addrs, node.connections.book.networks());
        self.leaves.admit_if_leaf(peer, node.swarm, &mut node.connections.book);
        let skips_discovery = self.leaves.skips_discovery(&peer, &self.rooms);
        if info.protocols.contains(&warren_private::PROTOCOL) && !skips_discovery {
            self.rooms.membership_mut().private_mut().on_peer(peer);
        }
        // The agent version of a warren changes with each start, so that the mesh can detect a restart.
        if info.agent_version.starts_with(AGENT) {
            let mesh = mesh_mut(node.swarm);
            mesh.on_program(&peer, id, &info.agent_version);
            mesh.set_peer_metered(&peer, info.is_metered);
        }
        skips_discovery
    }

    /// Handles the closing of a connection while other connections to the peer remain.
    pub(crate) fn on_connection_closed(&mut self, peer: PeerId, now: Instant) {
        self.rooms.on_connection_closed(peer, now);
    }

    /// Handles the closing of the last connection to a peer.
    pub(crate) fn on_disconnected(&mut self, peer: &PeerId, node: &Parts<'_>) {
        self.rooms.on_lost(peer, mesh(node.swarm).was_in_mesh(peer));
    }

    /// Announces this node in its rooms again.
    pub(crate) fn announce_soon(&mut self, now: Instant) {
        self.rooms.membership_mut().joined_mut().announce_soon(now);
    }

    /// Applies any change of the contacts to what this node relays, and returns whether there was one.
    pub(crate) fn update_relayed_contacts(&mut self, node: &mut Parts<'_>) -> bool {
        let has_changed = self.rooms.membership_mut().names_mut().take_contacts_changed();
        if has_changed {
            relay_roles::update_members(&self.rooms, node.swarm);
        }
        has_changed
    }

    /// Whether a joined private room lists a peer.
    pub(crate) fn lists(&self, peer: &PeerId) -> bool {
        self.rooms.membership().privacy().lists(peer)
    }

    /// Passes the queued events of the rooms to the other subsystems.
    pub(super) fn on_room_events(&mut self, node: &mut Parts<'_>) {
        let now = Instant::now();
        while let Some(event) = self.rooms.membership_mut().next_event() {
            self.large_values.on_room(&event, &mut self.rooms, now);
            match &event {
                // A private room whose key this node lacks is not looked up in the DHT. Its DHT key would be
                // that of the public room with the same name.
                RoomEvent::Joined(room) if self.rooms.membership().privacy().is_keyless(room) => {}
                RoomEvent::Joined(room) => {
                    relay_roles::update_members(&self.rooms, node.swarm);
                    node.dht.on_joined(room, &self.rooms.membership().privacy().meeting_point(room), now);
                }
                RoomEvent::Left(room) => {
                    relay_roles::update_members(&self.rooms, node.swarm);
                    node.dht.on_left(room);
                }
                RoomEvent::Neighbour(_, peer) => node.swarm.behaviour_mut().on_member(peer),
                RoomEvent::Addresses(_, peer, _) => {
                    self.pulse.with(|pulse| pulse.on_announcement(now));
                    relay_roles::on_announcement(*peer, &self.rooms, node.swarm.behaviour_mut());
                }
                // A card names the peer's mailbox, which stores its direct messages while it is offline.
                RoomEvent::Card(peer, card) if features::HAS_LEASES => {
                    let mut directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
                    let seen = directory.see(*peer);
                    self.mail.with(|mail| mail.on_address_record(seen, card, now));
                }
                _ => {}
            }
            node.connections.on_room(event, &self.rooms, node.swarm, now);
        }
        // The member list of a private room may have changed.
        if self.rooms.membership_mut().privacy_mut().take_roster_changed() {
            node.tunnels.with(|tunnels| tunnels.review(&self.rooms));
            self.drop_mail_for_removed();
            relay_roles::update_members(&self.rooms, node.swarm);
            // An owner may have listed this node, to which a family's relay has refused a reservation so far.
            node.swarm.behaviour_mut().relay_client.retry_connected(now);
        }
    }
}
