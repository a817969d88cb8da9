//! Owns the node's part as a hub or as a leaf.
//!
//! [`Leaves`] runs the links. [`LeafLinks`] adds what they mean for the node's other connections and for the
//! MQTT server.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, Swarm, identity::Keypair};
use warren_base::optional::Optional;
use warren_model::{Invitation, Nick, features};
use warren_net::internal::{
    connections::{
        address_book::{Book, Source},
        table::ConnectionTable,
    },
    protocols::Streams,
    scope::Networks,
};
use warren_rooms::{EventBus, Rooms};

use super::{link_reports::LinkReports, seclusion::Seclusion};
use crate::{
    api::{Handle, advice::NOTHING_TO_DO},
    directory::leaves::{LeafEntry, LeafList},
    leaves::{Event, Leaves},
    node::behaviour::Behaviour,
    settings::Kept,
};

/// The links between this node and its leaves or its hub, with the state that follows from them.
pub(super) struct LeafLinks {
    /// The subsystem that runs the links. It is absent in a build without leaves.
    leaves: Optional<Leaves, { features::LEAVES.is_built as usize }>,
    /// Decides when to tell the MQTT server which links are up.
    reports: LinkReports,
    /// How far a leaf has withdrawn from all peers but its hub.
    seclusion: Seclusion,
}

impl LeafLinks {
    pub(super) fn new(
        kept: Option<&Kept>,
        key: &Keypair,
        handle: &Handle,
        streams: &Streams,
        now: Instant,
    ) -> Self {
        LeafLinks {
            leaves: Optional::new(|| Leaves::new(kept, key, handle, streams, now)),
            reports: LinkReports::default(),
            seclusion: Seclusion::default(),
        }
    }

    /// Returns the subsystem, in a build that has leaves.
    #[inline(always)]
    pub(super) fn get(&self) -> Option<&Leaves> {
        self.leaves.get()
    }

    #[inline(always)]
    pub(super) fn get_mut(&mut self) -> Option<&mut Leaves> {
        self.leaves.get_mut()
    }

    pub(super) fn seclusion(&self) -> &Seclusion {
        &self.seclusion
    }

    /// Whether the node is nothing but a leaf, and so looks for no peers.
    #[inline]
    pub(super) fn is_only_leaf(&self) -> bool {
        self.seclusion.is_only_leaf()
    }

    pub(super) fn is_hub(&self) -> bool {
        self.get().is_some_and(|leaves| leaves.hub.is_used())
    }

    /// Whether the connection to a peer needs no discovery. That is so if this node is nothing but a leaf, or
    /// if the peer is a leaf of this hub and no member of its rooms.
    pub(super) fn skips_discovery(&self, peer: &PeerId, rooms: &Rooms) -> bool {
        self.is_only_leaf() || (self.has_leaf(peer) && !rooms.membership().privacy().lists(peer))
    }

    fn has_leaf(&self, peer: &PeerId) -> bool {
        self.get().is_some_and(|leaves| leaves.hub.has(peer))
    }

    /// If a peer is a connected leaf of this hub, registers it with `admission`, the behaviour that decides
    /// which connections are accepted. Also forgets the addresses that the leaf has announced, since no leaf
    /// is ever dialled.
    pub(super) fn admit_if_leaf(&self, peer: PeerId, swarm: &mut Swarm<Behaviour>, book: &mut Book) {
        if self.has_leaf(&peer) && swarm.is_connected(&peer) {
            swarm.behaviour_mut().admission.add_leaf(peer);
            book.forget_source(peer, None, Source::Identify);
        }
    }

    /// Stores the addresses that a peer announces, if the peer is this leaf's hub.
    pub(super) fn learn_hub_addresses(&mut self, peer: PeerId, addrs: &[Multiaddr], networks: &Networks) {
        if let Some(leaves) = self.get_mut() {
            leaves.leaf.on_announced(peer, addrs.iter().filter(|addr| networks.may_dial_peer(addr)).cloned());
        }
    }

    /// Updates the [`Seclusion`] of a leaf. Returns the hub if the seclusion has changed.
    ///
    /// `has_other_duties`: the node is a relay, or has more contacts than the hub.
    pub(super) fn update_seclusion(
        &mut self,
        rooms: &Rooms,
        table: &ConnectionTable,
        has_other_duties: bool,
    ) -> Option<PeerId> {
        let leaves = self.leaves.get()?;
        let (hub, Invitation { room, .. }) = leaves.leaf.hub()?;
        let joined = rooms.membership().room_names();
        let is_only_leaf = !has_other_duties && matches!(joined, [only] if only == room);
        let has_direct_link = leaves.links.has(hub) && !table.is_relayed(hub);
        let is_joined = joined.contains(room);
        let hub_addrs = || is_joined.then(|| leaves.leaf.addresses()).into_iter().flatten();
        self.seclusion.update(hub_addrs, is_only_leaf, has_direct_link).then_some(*hub)
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub(super) fn next(&mut self) -> impl Future<Output = Event> {
        self.leaves.next(Leaves::next)
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.get()?.next_timeout().into_iter().chain(self.reports.next_timeout()).min()
    }

    pub(super) fn on_event(
        &mut self,
        event: Event,
        rooms: &mut Rooms,
        swarm: &mut Swarm<Behaviour>,
        book: &mut Book,
    ) {
        let Some(leaves) = self.leaves.get_mut() else { return };
        self.reports.on_event(&event);
        // The result lists the leaves that have to be registered with `admission`.
        for leaf in leaves.on_event(event, rooms, Instant::now()) {
            self.admit_if_leaf(leaf, swarm, book);
        }
    }

    /// Reports to the MQTT server which links are up, if a report is due.
    pub(super) fn report_links(&mut self, rooms: &Rooms, event_bus: &EventBus, now: Instant) {
        if let Some(leaves) = self.leaves.get() {
            self.reports.poll(leaves, rooms, event_bus, now);
        }
    }

    /// Returns the advice of `warren status` for a leaf or a hub, neither of which needs other members.
    pub(super) fn advice(&self, is_host_down: bool) -> Option<String> {
        let Leaves { leaf, links, .. } = self.get()?;
        let count = links.count();
        match leaf.hub() {
            // A leaf with other duties gets the advice of an ordinary node.
            Some(_) if !self.is_only_leaf() => None,
            Some((hub, _)) if count == 0 => leaf.obstacle().or_else(|| {
                Some(format!(
                    "this leaf queues its lines until it reaches its hub {hub}: check the uplink and the hub"
                ))
            }),
            Some(_) => Some(format!("{NOTHING_TO_DO}: this node is a leaf, and its hub takes its lines")),
            // This node has no hub, so its links lead to leaves.
            None if count > 0 && !is_host_down => Some(format!("{NOTHING_TO_DO}: connected leaves: {count}")),
            None => None,
        }
    }

    /// Waits until the files of the hub and the leaf are written.
    pub(super) async fn flush(&mut self) {
        self.leaves.run(|leaves| leaves.flush()).await;
    }
}

impl LeafList for LeafLinks {
    fn all<'a>(&'a self, rooms: &'a Rooms) -> Vec<LeafEntry<'a>> {
        self.leaves.all(rooms)
    }

    fn names_of(&self, peer: &PeerId) -> Option<(&Nick, &Nick)> {
        self.leaves.names_of(peer)
    }
}

#[cfg(all(feature = "history", feature = "pairing"))]
#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use warren_base::testing::addr;
    use warren_model::testing::room;
    use warren_net::internal::protocols::streams;

    use super::*;
    use crate::node::tests::rooms;

    fn links() -> LeafLinks {
        let streams = Streams::new(streams::Behaviour::default().control(), Arc::default());
        let (handle, _inbox) = Handle::new(EventBus::default());
        LeafLinks::new(None, &Keypair::generate_ed25519(), &handle, &streams, Instant::now())
    }

    #[test]
    fn an_ordinary_member_is_not_secluded_and_gets_no_advice() {
        let mut links = links();
        assert_eq!(links.update_seclusion(&rooms(), &ConnectionTable::default(), false), None);
        assert!(!links.is_hub() && !links.skips_discovery(&PeerId::random(), &rooms()));
        assert_eq!(links.advice(false), None);
    }

    #[test]
    fn a_leaf_outside_the_room_of_its_hub_does_not_dial_the_hub() {
        let mut links = links();
        let hub = PeerId::random();
        let addrs = vec![addr(&format!("/ip4/192.0.2.1/tcp/1/p2p/{hub}"))];
        let leaves = links.get_mut().expect("built");
        let invitation = Invitation { room: room("farm"), addrs, secret: None };
        leaves.leaf.set_hub(hub, invitation, &mut leaves.links, Instant::now());
        assert_eq!(links.update_seclusion(&rooms(), &ConnectionTable::default(), false), None);
        assert!(!links.is_only_leaf());
        assert_eq!(links.seclusion().bootstrap_addrs(std::iter::empty()).count(), 0);
    }
}
