//! Collects the state of the hosts that the operator named, and the advice. Only on request: an idle node does
//! nothing.

use std::time::Instant;

use libp2p::Multiaddr;

use super::{Node, devices::advice_on_leaves, meeting};
use crate::{
    base::{
        faults::{Kind, StandingFault, faults},
        features,
    },
    engine::{
        api::{
            Diagnosis, Picture,
            advice::{NOTHING_TO_DO, WaysIn, remedy},
            devices::LeafAlerts,
        },
        paths::Paths,
        rooms::members::Members,
    },
    net::{
        named_hosts::{HostState, NamedHost},
        scope,
    },
};

impl Node {
    /// `gravest`: the first of the standing faults.
    pub(super) fn diagnosis(&mut self, gravest: Option<&StandingFault>, leaves: &LeafAlerts) -> Diagnosis {
        let addrs = self.connectivity().advertised();
        let is_public = |addr: &&Multiaddr| scope::ip_of(addr).is_some_and(scope::is_public);
        let own = addrs.iter().find(is_public).or(addrs.first()).cloned();
        let named = self.connectivity().named_hosts(Instant::now());
        let needed: Vec<_> =
            named.iter().filter(|host| self.connectivity().relies_on(host)).cloned().collect();
        let verdict = self.traversal.autonat.verdict();
        let members = self.rooms.membership().iter().map(|(_, members)| Members::iter(members).count()).sum();
        let picture = Picture {
            named: &needed,
            room: self.rooms.membership().order().first(),
            members,
            peers: self.connections.table.len(),
            verdict,
            reservations: self.swarm.behaviour().relay_client.reservations().held().count(),
            is_relay: self.exposure.is_relay(),
            forwarding: self.connectivity().missing_forwarding(meeting::external_ip(&self.meeting)),
            own: own.map(|addr| self.connectivity().with_peer_id(addr)),
        };
        let is_down = needed.iter().any(|host| host.state == HostState::Down);
        let of_proxy = self
            .paths
            .get()
            .filter(|_| named.iter().any(|host| host.state == HostState::Down))
            .and_then(Paths::advice);
        // A host that is down may be the reason why leaves are overdue.
        let of_leaves = if is_down { None } else { advice_on_leaves(leaves) };
        let advice = match of_proxy.or(of_leaves).or_else(|| self.leaves.advice(is_down)).or_else(|| {
            meeting::advice(&self.meeting, &self.rooms, &self.connectivity(), self.has_only_contacts())
        }) {
            Some(advice) => advice,
            None if self.has_only_contacts() && !is_down => {
                format!("{NOTHING_TO_DO}: this node is in no room, and waits for its contacts")
            }
            None if members == 0 && !is_down && needed.len() < named.len() => {
                "whoever invited you is offline or out of reach, and this node keeps trying; from another \
                 network, both need a relay or the DHT"
                    .into()
            }
            None => picture.advice(),
        };
        let gravest = gravest.filter(|fault| fault.kind.is_urgent() || advice.starts_with(NOTHING_TO_DO));
        let advice = match gravest {
            Some(fault) => fault.message.clone(),
            None if advice.starts_with(NOTHING_TO_DO) => self.remaining_task(&needed).unwrap_or(advice),
            None => advice,
        };
        let uplinks = self.traversal.uplinks().map(|uplinks| uplinks.infos()).unwrap_or_default();
        Diagnosis { named, uplinks, verdict, members, advice }
    }

    /// Looks for what is left to do although the node has found the peers that it needs now. Every "nothing to do" has to
    /// pass this check, whether it is for a member, a hub, a leaf or a node with contacts.
    fn remaining_task(&mut self, needed: &[NamedHost]) -> Option<String> {
        if let Some(host) = needed.iter().find(|host| host.state == HostState::Down) {
            return Some(remedy(host));
        }
        // A leaf dials its hub, and nobody has to reach it.
        if self.leaves.is_only_leaf() {
            return None;
        }
        self.task_in_rooms()
            .or_else(|| {
                meeting::advice(&self.meeting, &self.rooms, &self.connectivity(), self.has_only_contacts())
            })
            .or_else(|| self.advice_on_reach(needed))
    }

    fn task_in_rooms(&self) -> Option<String> {
        if !features::PRIVATE.is_built {
            return None;
        }
        let membership = self.rooms.membership();
        for room in membership.order() {
            if membership.subscription(room).is_none() && membership.leaf(room).is_none() {
                return Some(format!(
                    "room '{room}' opens when this node reaches a member: check that one is online"
                ));
            }
        }
        None
    }

    fn advice_on_reach(&mut self, needed: &[NamedHost]) -> Option<String> {
        let is_loopback = |addr: &Multiaddr| scope::ip_of(addr).is_some_and(|ip| ip.is_loopback());
        let listen = &self.reloads.now.listen;
        // The operator wants no peers from elsewhere.
        if !listen.is_empty() && listen.iter().all(is_loopback) {
            return None;
        }
        let open = self.connectivity().open_addresses();
        let mainline = if features::MAINLINE.is_built { meeting::status(&self.meeting) } else { None };
        let ways = WaysIn {
            named: needed,
            verdict: self.traversal.autonat.verdict(),
            has_open_port: !open.iter().all(scope::is_circuit),
            has_public_relay: open.iter().any(scope::is_circuit),
            has_reservation: self.swarm.behaviour().relay_client.reservations().held().next().is_some(),
            mainline: mainline.as_deref(),
        };
        ways.advice()
    }

    /// Whether this node is there for its contacts alone, as after `warren pair`.
    pub(super) fn has_only_contacts(&self) -> bool {
        !self.exposure.is_relay()
            && self.paired.relations().next().is_some()
            && self.rooms.membership().order().is_empty()
    }

    /// A relay that no peer can dial says so, once for each reason.
    pub(super) fn warn_of_hidden_relay(&self) {
        let why = self
            .connectivity()
            .missing_forwarding(meeting::external_ip(&self.meeting))
            .map(|advice| format!("nobody outside can dial this relay: {advice}"));
        faults!(self.api.faults, Kind::Unavailable).set(&"relay", why);
    }
}
