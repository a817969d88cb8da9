//! The rooms of a node, and the subsystems that stand on them: large payloads, leaves, direct messages, files
//! and boards.
//!
//! This folder is the only part of the node that imports them. A build without the feature `rooms` never
//! creates [`RoomServices`], and so has none of their code.

mod boards;
mod commands;
mod configured_rooms;
mod contacts;
mod devices;
mod events;
mod fleet;
mod leaf_links;
mod link_reports;
mod membership;
mod monitoring;
mod pairing;
mod payloads;
mod relay_roles;
mod remote;
mod removal;
mod roster;
mod seclusion;
mod session;
mod settings;
#[cfg_attr(not(feature = "metrics"), path = "inert/snapshot.rs")]
pub(super) mod snapshot;
mod status;
mod storing;

use std::time::{Instant, SystemTime};

use libp2p::{PeerId, Swarm, identity::Keypair};
use warren_base::{accounts::Account, memory, optional::Optional};
use warren_gossip::internal as gossip;
use warren_model::{Nick, features, room_members::RoomMembers};
use warren_net::internal::protocols::Streams;
use warren_rooms::{Context, EventBus, Rooms};

use self::{devices::DeviceView, leaf_links::LeafLinks, monitoring::Readiness, payloads::LargePayloads};
pub(super) use self::{
    events::{Event, OptionalEvent},
    membership::join_hint,
    pairing::PairedInvitation,
};
use super::{Api, StartFault, behaviour::Behaviour, contact_hooks::NoRooms, parts::Parts};
use crate::{
    api::Handle,
    boards::Boards,
    direct::Mail,
    directory::{self, Directory, Seen},
    pulse::Pulse,
    settings::Config,
    transfers::Transfers,
};

/// The rooms and all that stands on them, in a build that has rooms. Boxed, because a debug build keeps many
/// copies of a node on its stack.
pub(super) type OptionalRooms = Optional<Box<RoomServices>, { features::ROOMS.is_built as usize }>;

/// Returns the answers to the questions that other subsystems have about rooms.
#[inline(always)]
pub(super) fn members(rooms: &OptionalRooms) -> &dyn RoomMembers {
    rooms.get().map_or(&NoRooms, |services| services.members())
}

/// Owns the rooms and the subsystems that stand on them, and connects them to the [`Parts`] of the node.
pub(super) struct RoomServices {
    rooms: Rooms,
    /// The large payloads, which do not fit into a message, so that peers fetch them separately.
    large_values: LargePayloads,
    /// The links between leaves and their hub.
    leaves: LeafLinks,
    /// Detects silent members quickly, with `--offline-after`.
    pulse: Optional<Pulse, { features::PULSE.is_built as usize }>,
    /// The peers that the node has seen, so that their names still work while they are offline.
    seen: Seen,
    /// Direct messages.
    mail: Optional<Mail, { features::MAIL.is_built as usize }>,
    /// Sends files to single peers, and receives files.
    transfers: Optional<Transfers, { features::TRANSFERS.is_built as usize }>,
    /// The tags and jobs of this node and of other members.
    boards: Optional<Boards, { features::EXEC.is_built as usize }>,
    /// The state of the readiness probe.
    readiness: Readiness,
}

impl RoomServices {
    #[inline(always)]
    pub(super) fn members(&self) -> &dyn RoomMembers {
        &self.rooms
    }

    /// Opens the state files, and tells `handle` how large a payload may be.
    pub(super) fn open(
        config: &Config,
        key: &Keypair,
        nick: &Nick,
        streams: &Streams,
        event_bus: &EventBus,
        handle: &mut Handle,
    ) -> Box<Self> {
        let now = Instant::now();
        let kept = config.kept.as_ref();
        let transfer_dirs = kept.map(|kept| [&*kept.transfers, &*kept.files]);
        let mut seen = Seen::default();
        let mail = Optional::new(|| Mail::new(settings::mail(config), &mut seen, key, streams, event_bus));
        let rooms = Rooms::from_settings(
            &settings::rooms(config),
            key,
            nick.clone(),
            streams,
            event_bus.clone(),
            now,
        );
        let large_values = LargePayloads::new(config, &rooms, streams, now);
        handle.set_largest_payload(large_values.max_large_payload_bytes());
        Box::new(RoomServices {
            rooms,
            large_values,
            leaves: LeafLinks::new(kept, key, handle, streams, now),
            pulse: Optional::new(|| Pulse::new(config.offline_after, streams, now)),
            seen,
            mail,
            transfers: Optional::new(|| Transfers::new(transfer_dirs, streams, event_bus, &config.faults)),
            boards: Optional::new(|| boards::open(config, now)),
            readiness: Readiness::new(now),
        })
    }

    /// Joins the rooms, and restores the state of earlier runs.
    pub(super) fn begin(&mut self, config: &Config, node: &mut Parts<'_>) -> Result<(), StartFault> {
        let membership = self.rooms.membership();
        // The abridgers are the codecs with which connections shorten the messages of each room.
        mesh_mut(node.swarm).abridge(membership.local(), membership.abridgers());
        self.rooms.begin();
        self.join_at_start(config, node)
    }

    /// Reports what has waited for the node's frontends.
    pub(super) fn on_started(&mut self, node: &Parts<'_>) {
        self.mail.with(|mail| mail.begin(&mut self.rooms));
        // The short-lived node of a shell command may have received file offers without showing them to
        // anybody.
        if features::PAIRING.is_built && node.choices.remembered().is_interactive() {
            self.transfers.with(|transfers| transfers.repeat_offers(&self.rooms));
        }
    }

    /// If the history's disk is missing or does not respond, returns a channel that closes when the disk is
    /// available.
    pub(super) fn missing_disk(&self) -> Option<async_channel::Receiver<()>> {
        self.rooms.log().missing_disk()
    }

    /// Whether the node is nothing but a leaf, and so looks for no peers.
    #[inline]
    pub(super) fn is_only_leaf(&self) -> bool {
        self.leaves.is_only_leaf()
    }

    /// Whether this node or its neighbours are short of CPU.
    pub(super) fn is_strained(&self) -> bool {
        self.pulse.get().is_some_and(Pulse::is_strained)
    }

    /// Whether a message waits for a slow peer or a slow disk.
    pub(super) fn is_blocked(&self) -> bool {
        self.rooms.is_blocked()
    }

    /// Returns the name to show for a peer.
    pub(super) fn name_of(&self, peer: &PeerId) -> Option<Nick> {
        directory::name_of(peer, &self.rooms, &self.leaves)
    }

    /// Returns the view that translates between peers and their names.
    pub(super) fn directory(&mut self) -> Directory<'_> {
        Directory::new(&self.rooms, &self.leaves, &mut self.seen)
    }

    pub(super) fn set_clocks(&mut self, wall: SystemTime, now: Instant, has_slept: bool) {
        self.rooms.set_clocks(wall, now);
        if has_slept {
            self.rooms.on_wake(now);
            self.rooms.review_expiries();
        }
    }

    /// Does the work that has to come before the connections are dialled and checked.
    pub(super) fn poll_first(&mut self, now: Instant, node: &mut Parts<'_>) {
        if let Some(usage) = memory::usage(now) {
            mesh_mut(node.swarm).limit_cache(usage.window());
            self.rooms.on_memory(&usage);
            self.large_values.on_memory(&usage, now);
        }
        self.pulse.with(|pulse| pulse.poll(&mut self.rooms, now));
        let _entered = Account::Mail.enter();
        self.mail.with(|mail| mail.poll(node.connections, &mut self.seen, now));
    }

    /// Does the rest of the work that is due.
    pub(super) fn poll(&mut self, now: Instant, node: &mut Parts<'_>) {
        // While the key of a private room is not confirmed, the rooms need to know which peers may connect
        // soon and could be asked about it.
        if self.rooms.has_keys_to_confirm() {
            self.rooms.membership_mut().private_mut().set_pending_peers(node.connections.pending_peers(now));
        }
        self.poll_boards(now, node);
        // The rooms need this node's addresses only when they announce it to the other members.
        let addrs = if self.rooms.membership().is_announcement_due(now) {
            node.browsers.with_webtransport_entry(node.connectivity().addresses_for_peers())
        } else {
            Vec::new()
        };
        // Large payloads are polled twice: they pass confirmations to the rooms, and the rooms then pass
        // references to large payloads back.
        Account::Payloads.switch();
        self.large_values.poll(&mut self.rooms, mesh(node.swarm));
        self.in_rooms(node, |rooms, cx| rooms.poll(&addrs, now, cx));
        self.large_values.poll(&mut self.rooms, mesh(node.swarm));
        Account::Node.switch();
        self.poll_leaves(now, node);
        self.leaves.report_links(&self.rooms, &node.api.event_bus, now);
    }

    /// Returns the earliest time at which a subsystem has work to do.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let all = [
            self.rooms.next_timeout(Instant::now()),
            self.large_values.next_timeout(),
            self.mail.get().and_then(Mail::next_timeout),
            self.leaves.next_timeout(),
            self.boards.get().and_then(Boards::next_timeout),
            self.pulse.get().and_then(Pulse::next_timeout),
        ];
        all.into_iter().flatten().min()
    }

    /// Returns whether a room was joined or left or has a new list of members since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        let has_changed = self.rooms.membership_mut().privacy_mut().take_needs_fault_review();
        if features::PRIVATE.is_built && has_changed {
            self.rooms.membership_mut().review_names();
        }
        has_changed
    }

    /// Puts the state files to use that have become readable, and brings the faults up to date.
    pub(super) fn review_faults(&mut self, now: Instant, node: &mut Parts<'_>) {
        self.mail.with(|mail| mail.take_recovered(&mut self.seen, now));
        self.transfers.with(|transfers| transfers.take_recovered(&self.rooms));
        self.join_recovered_rooms(node);
        self.rooms.review_faults(&node.api.faults);
        configured_rooms::report_doubt(node.config, &self.rooms, &node.api.faults);
        self.review_leaves(node);
        self.review_muted_leaves();
    }

    /// Lets neighbours fetch the large payloads that this node has published, before it quits.
    pub(super) fn on_quit(&mut self, node: &Parts<'_>) {
        self.large_values.confirm_all(&self.rooms, mesh(node.swarm));
    }

    /// Whether neighbours still fetch a large payload that this node has published.
    pub(super) fn is_handing_over(&self) -> bool {
        self.large_values.is_confirming()
    }

    /// Whether a message was sent a moment ago, and may still be on its way.
    pub(super) fn has_just_sent(&self) -> bool {
        self.rooms.has_just_sent()
    }

    /// Writes all unsaved state, and waits for the disk.
    pub(super) async fn save(&mut self) {
        self.rooms.save().await;
        self.large_values.end().await;
        self.leaves.flush().await;
        self.mail.run(|mail| mail.end(&mut self.seen)).await;
        self.boards.run(|boards| boards.flush()).await;
    }

    /// Tells the members that this node is leaving.
    pub(super) fn say_goodbye(&mut self, node: &mut Parts<'_>) {
        self.in_rooms(node, |rooms, cx| rooms.end(cx));
    }

    /// Saves the messages that were received and shown during the goodbye, and closes the history.
    pub(super) async fn close(&mut self) {
        self.rooms.save().await;
        self.rooms.close();
    }

    /// Runs an operation of the rooms, and then handles the events that it has caused.
    fn in_rooms<T>(
        &mut self,
        node: &mut Parts<'_>,
        run: impl FnOnce(&mut Rooms, &mut Context<'_>) -> T,
    ) -> T {
        let _entered = Account::Rooms.enter();
        let Api { metrics, stats, .. } = node.api;
        let ip_of = |peer: &PeerId| node.connections.table.ip_of(peer);
        self.rooms.set_clocks(SystemTime::now(), Instant::now());
        let result =
            run(&mut self.rooms, &mut Context { mesh: mesh_mut(node.swarm), metrics, stats, ip_of: &ip_of });
        self.on_room_events(node);
        result
    }

    fn devices<'a>(&'a self, node: &'a Parts<'_>) -> DeviceView<'a> {
        DeviceView::new(&self.rooms, &node.connections.table, &self.leaves, &node.api.faults)
    }
}

fn mesh(swarm: &Swarm<Behaviour>) -> &gossip::Behaviour {
    swarm.behaviour().mesh().unwrap_or_else(|| unreachable!("a build with rooms has gossip"))
}

fn mesh_mut(swarm: &mut Swarm<Behaviour>) -> &mut gossip::Behaviour {
    swarm.behaviour_mut().mesh_mut().unwrap_or_else(|| unreachable!("a build with rooms has gossip"))
}
