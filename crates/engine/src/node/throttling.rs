//! Reports a throttled circuit as a fault, at the relay and at both ends of the circuit.
//!
//! A relay slows the circuits of a network down once that network has used up its hourly quota. The relay
//! server reports such circuits to this module, which notifies their ends (`net/relay/throttling.rs`). An end
//! records the notice in its connection table, where commands find it, and `paths` looks for another relay.
//!
//! This module also decides which peers have no quota at this node.

use std::time::Instant;

use futures::{FutureExt, StreamExt, channel::mpsc};
use libp2p::PeerId;
use smol::future;
use warren_base::{
    faults::{FaultList, Kind, faults},
    optional::Optional,
};
use warren_model::{features, grantee::Grantee};
use warren_net::internal::{
    connections::{table::ConnectionTable, throttled::THROTTLING_LAPSE},
    protocols::Streams,
    relay::throttling::{QuotaKind, ThrottleNotice, ThrottleNotices, ThrottledCircuit},
    scope,
};

use super::Node;
use crate::api::route::explain_quota;

/// Whether this build reports throttling. The smallest build can neither relay nor show its status.
pub(super) const IS_BUILT: bool = features::CONTROL.is_built || features::RELAY_SERVER.is_built;

/// Passes the reports about throttled circuits on, and turns them into faults.
pub(super) struct Throttling {
    notices: ThrottleNotices,
    /// The reports of this node's own relay server.
    reports: Optional<Reports, { features::RELAY_SERVER.is_built as usize }>,
}

/// The channel from the relay server. Each circuit has a clone of the sender, and so room for one report.
struct Reports {
    sender: mpsc::Sender<ThrottledCircuit>,
    receiver: mpsc::Receiver<ThrottledCircuit>,
}

/// An event for [`Node::on_throttling`].
pub(super) enum Event {
    /// This node throttles a circuit.
    Throttles(Box<ThrottledCircuit>),
    /// A peer claims to throttle a circuit of this node.
    Notified(Box<ThrottleNotice>),
}

impl Reports {
    fn new() -> Self {
        let (sender, receiver) = mpsc::channel(0);
        Reports { sender, receiver }
    }

    async fn next(&mut self) -> Event {
        match self.receiver.next().await {
            Some(circuit) => Event::Throttles(Box::new(circuit)),
            // The channel stays open, since `self.sender` exists.
            None => future::pending().await,
        }
    }
}

impl Throttling {
    pub(super) fn new(streams: &Streams) -> Self {
        Throttling { notices: ThrottleNotices::new(streams), reports: Optional::new(Reports::new) }
    }

    /// Returns the sender on which the relay server reports, if this build has such a server.
    pub(super) fn report_sender(&self) -> Option<mpsc::Sender<ThrottledCircuit>> {
        Some(self.reports.get()?.sender.clone())
    }

    pub(super) async fn next(&mut self) -> Event {
        let notice = self.notices.next().map(|notice| Event::Notified(Box::new(notice)));
        future::or(self.reports.next(Reports::next), notice).await
    }

    fn on_event(&mut self, event: Event, table: &mut ConnectionTable, faults: &FaultList, now: Instant) {
        let faults = faults!(faults, Kind::OverBudget);
        match event {
            Event::Throttles(circuit) if features::RELAY_SERVER.is_built => {
                let message =
                    format!("this relay throttles a network's connections, {}", explain_quota(circuit.quota));
                faults.begin_until(&"relay quota", message, now + THROTTLING_LAPSE);
                self.notices.send(*circuit);
            }
            Event::Notified(notice) if is_relayed_by(notice.relay, table) => {
                table.throttled.add(*notice, now);
                let subject = format!("relay {}", notice.relay);
                let message = format!(
                    "the {subject} throttles this node's connections, {}",
                    explain_quota(notice.quota)
                );
                faults.begin_until(&subject, message, now + THROTTLING_LAPSE);
            }
            _ => {}
        }
    }
}

impl Node {
    pub(super) fn on_throttling(&mut self, event: Event) {
        // The circuit's source may have been given a permission since it connected.
        if let Event::Throttles(circuit) = &event
            && circuit.quota != QuotaKind::Invited
            && self.update_exemption(circuit.ends[0])
        {
            return;
        }
        if let Some(throttling) = self.throttling.get_mut() {
            throttling.on_event(event, &mut self.connections.table, &self.api.faults, Instant::now());
        }
    }

    /// Applies any change of the contacts to what this node relays for the connected peers.
    pub(super) fn poll_relayed_contacts(&mut self) {
        if features::RELAY_SERVER.is_built
            && self.with_rooms(|rooms, node| rooms.update_relayed_contacts(node)) == Some(true)
        {
            let peers: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
            for peer in peers {
                self.update_exemption(peer);
            }
        }
    }

    /// Exempts a connected peer from the limits that all peers of its network share, if the user has
    /// configured it, paired with it or given it a permission. Returns whether it is exempt.
    pub(super) fn update_exemption(&mut self, peer: PeerId) -> bool {
        let is_exempt = self.connections.bootstraps.has(&peer)
            || self.swarm.behaviour().relay_client.reservations().is_named(&peer)
            || self.contacts.stored().list().get(&peer).is_some()
            || self.tunnels.get().is_some_and(|tunnels| tunnels.has_grants_to(&Grantee::Peer(peer)));
        let is_exempt = is_exempt && !self.contacts.removed().has(&peer);
        self.swarm.behaviour_mut().set_exempt(peer, is_exempt);
        is_exempt
    }
}

/// Whether a connection of this node leads through `relay`.
fn is_relayed_by(relay: PeerId, table: &ConnectionTable) -> bool {
    for peer in table.peers.values() {
        if peer.addresses().any(|addr| scope::relay_of(addr) == Some(relay)) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use warren_base::testing::peer;
    use warren_net::internal::{protocols::streams, relay::limits::THROTTLE_NOTICE_INTERVAL};

    use super::*;

    fn throttling() -> Throttling {
        Throttling::new(&Streams::new(streams::Behaviour::default().control(), Arc::default()))
    }

    #[test]
    fn a_peer_that_relays_nothing_for_this_node_cannot_raise_a_fault() {
        let faults = FaultList::default();
        let notice = Event::Notified(Box::new(ThrottleNotice {
            relay: peer(1),
            peer: None,
            quota: QuotaKind::Public,
        }));
        throttling().on_event(notice, &mut ConnectionTable::default(), &faults, Instant::now());
        assert!(!faults.has(Kind::OverBudget));
    }

    #[test]
    fn a_relay_names_the_remedy_until_its_reports_stop() {
        for (quota, remedy) in [
            (QuotaKind::Public, "--network-mib"),
            (QuotaKind::Members, "relay-members"),
            (QuotaKind::Invited, "an owner"),
        ] {
            let faults = FaultList::default();
            let now = Instant::now();
            let report = Event::Throttles(Box::new(ThrottledCircuit { ends: [peer(1), peer(2)], quota }));
            throttling().on_event(report, &mut ConnectionTable::default(), &faults, now);
            faults.probe(now + 2 * THROTTLE_NOTICE_INTERVAL);
            let has_remedy = faults.active(now).iter().any(|fault| fault.message.contains(remedy));
            assert_eq!(has_remedy, features::RELAY_SERVER.is_built);
            faults.probe(now + THROTTLING_LAPSE);
            assert!(!faults.has(Kind::OverBudget));
        }
    }
}
