//! Reports a throttled circuit as a fault, at the relay and at both ends of the circuit.
//!
//! A relay slows the circuits of a network down once that network has used up its hourly quota. The relay
//! server reports such circuits to this module, which notifies their ends (`net/relay/throttling.rs`).

use std::time::{Duration, Instant};

use futures::{FutureExt, StreamExt, channel::mpsc};
use libp2p::PeerId;
use smol::future;

use crate::{
    base::{
        faults::{FaultList, Kind, faults},
        features::{self, Optional},
    },
    net::{
        connections::table::ConnectionTable,
        protocols::Streams,
        relay::{
            limits::THROTTLE_NOTICE_INTERVAL,
            throttling::{QuotaKind, ThrottleNotices, ThrottledCircuit},
        },
        scope,
    },
};

/// Whether this build reports throttling. The smallest build can neither relay nor show its status.
pub(super) const IS_BUILT: bool = features::CONTROL.is_built || features::RELAY_SERVER.is_built;

/// Time after the latest report at which the fault ends. It outlasts two lost notices, and the pause in which
/// the ends replace a circuit.
const FAULT_LAPSE: Duration = THROTTLE_NOTICE_INTERVAL.saturating_mul(4);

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

/// An event for [`Throttling::on_event`].
pub(super) enum Event {
    /// This node throttles a circuit.
    Throttles(Box<ThrottledCircuit>),
    /// A peer claims to throttle a circuit of this node.
    Notified(PeerId, QuotaKind),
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
        let notice = self.notices.next().map(|(relay, quota)| Event::Notified(relay, quota));
        future::or(self.reports.next(Reports::next), notice).await
    }

    pub(super) fn on_event(
        &mut self,
        event: Event,
        table: &ConnectionTable,
        faults: &FaultList,
        now: Instant,
    ) {
        let faults = faults!(faults, Kind::OverBudget);
        match event {
            Event::Throttles(circuit) if features::RELAY_SERVER.is_built => {
                let message =
                    format!("this relay throttles a network's connections{}", explain(circuit.quota));
                faults.begin_until(&"relay quota", message, now + FAULT_LAPSE);
                self.notices.send(*circuit);
            }
            Event::Notified(relay, quota) if is_relayed_by(relay, table) => {
                let subject = format!("relay {relay}");
                let message = format!("the {subject} throttles this node's connections{}", explain(quota));
                faults.begin_until(&subject, message, now + FAULT_LAPSE);
            }
            _ => {}
        }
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

/// Returns the end of a fault's message, with the cause and the remedy.
fn explain(quota: QuotaKind) -> &'static str {
    match quota {
        QuotaKind::Public => ", since the hourly quota is used up; raise --network-mib at the relay, or wait",
        QuotaKind::Members => {
            ", since the hourly quota is used up; start the relay with --relay-members, or wait"
        }
        QuotaKind::Invited => {
            ", since the quota for invitations is used up; have an owner of the room come online"
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{net::protocols::streams, tests::peer};

    fn throttling() -> Throttling {
        Throttling::new(&Streams::new(streams::Behaviour::default().control(), Arc::default()))
    }

    #[test]
    fn a_peer_that_relays_nothing_for_this_node_cannot_raise_a_fault() {
        let faults = FaultList::default();
        let notice = Event::Notified(peer(1), QuotaKind::Public);
        throttling().on_event(notice, &ConnectionTable::default(), &faults, Instant::now());
        assert!(!faults.has(Kind::OverBudget));
    }

    #[test]
    fn a_relay_names_the_remedy_until_its_reports_stop() {
        for (quota, remedy) in [
            (QuotaKind::Public, "--network-mib"),
            (QuotaKind::Members, "--relay-members"),
            (QuotaKind::Invited, "an owner"),
        ] {
            let faults = FaultList::default();
            let now = Instant::now();
            let report = Event::Throttles(Box::new(ThrottledCircuit { ends: [peer(1), peer(2)], quota }));
            throttling().on_event(report, &ConnectionTable::default(), &faults, now);
            faults.probe(now + 2 * THROTTLE_NOTICE_INTERVAL);
            let has_remedy = faults.active(now).iter().any(|fault| fault.message.contains(remedy));
            assert_eq!(has_remedy, features::RELAY_SERVER.is_built);
            faults.probe(now + FAULT_LAPSE);
            assert!(!faults.has(Kind::OverBudget));
        }
    }
}
