//! Works out the advice of `warren status`: one sentence on what the user should do first.
//!
//! Several subsystems have advice of their own. [`diagnose`] collects it, and [`Findings`] picks the most
//! important. This happens only on request, so it costs an idle node nothing.

use std::time::Instant;

use libp2p::Multiaddr;
use warren_base::faults::{ActiveFault, FaultList, Kind, faults};
use warren_model::{Nick, features, room_members::RoomMembers};
use warren_net::internal::{
    named_hosts::{HostState, NamedHost},
    scope,
};
use warren_peers::meeting::Meeting;

use super::{connectivity::Connectivity, meeting};
use crate::{
    api::{
        Diagnosis, Picture,
        advice::{NOTHING_TO_DO, WaysIn, remedy},
    },
    contacts::Paired,
};

/// The subsystems and facts from which a diagnosis is made.
pub(super) struct Sources<'a> {
    pub(super) connectivity: Connectivity<'a>,
    pub(super) rooms: &'a dyn RoomMembers,
    /// The subsystem that finds peers through the mainline DHT.
    pub(super) meeting: &'a Meeting,
    pub(super) of_rooms: RoomFindings,
    /// The configured listen addresses.
    pub(super) listen: &'a [Multiaddr],
    pub(super) contacts: &'a Paired,
    /// Advice about the proxy, which matters only while a named host is down.
    pub(super) proxy_advice: Option<String>,
    /// The gravest of the active faults.
    pub(super) gravest_fault: Option<&'a ActiveFault>,
}

/// What the rooms and the leaves add to a diagnosis.
#[derive(Default)]
pub(super) struct RoomFindings {
    /// The number of online members in all rooms.
    pub(super) members: usize,
    pub(super) is_only_leaf: bool,
    /// Advice about a private room that this node cannot read yet.
    pub(super) closed_room: Option<String>,
    /// Advice about leaves that wait for approval, or have been offline for too long.
    pub(super) leaf_alerts: Option<String>,
    /// Advice for a hub or a leaf while all hosts that it relies on are up, and while one is down.
    pub(super) leaf_links: [Option<String>; 2],
}

/// Returns the state of the named hosts, and the advice. The caller adds the uplinks.
pub(super) fn diagnose(sources: Sources<'_>) -> Diagnosis {
    let Sources { ref connectivity, rooms, contacts, meeting, ref of_rooms, .. } = sources;
    let addrs = connectivity.addresses_for_users();
    let is_public = |addr: &&Multiaddr| scope::ip_of(addr).is_some_and(scope::is_public);
    let best_addr = addrs.iter().find(is_public).or(addrs.first()).cloned();
    let named = connectivity.named_hosts(Instant::now());
    // These are the named hosts except for members that have invited this node, since members may be offline.
    let needed_hosts: Vec<_> = named.iter().filter(|host| connectivity.relies_on(host)).cloned().collect();
    let verdict = connectivity.verdict();
    let members = of_rooms.members;
    let picture = Picture {
        named: &needed_hosts,
        room: rooms.joined().first(),
        members,
        peers: connectivity.table().len(),
        verdict,
        reservations: connectivity.relays().count(),
        is_relay: connectivity.is_relay(),
        forwarding: connectivity.missing_forwarding(meeting::external_ip(meeting)),
        own: best_addr.map(|addr| connectivity.with_peer_id(addr)),
    };

    let is_down = |host: &NamedHost| host.state == HostState::Down;
    let host_down = needed_hosts.iter().find(|host| is_down(host));
    let has_only_contacts = !connectivity.is_relay()
        && (!features::ROOMS.is_built || !contacts.list().contacts.is_empty())
        && rooms.joined().is_empty();
    let meeting_advice = meeting::advice(meeting, rooms, contacts, connectivity, has_only_contacts);
    let remaining_step = match host_down {
        Some(host) => Some(remedy(host)),
        // A leaf dials its hub, and nobody has to reach it.
        None if of_rooms.is_only_leaf => None,
        None => of_rooms
            .closed_room
            .clone()
            .or_else(|| meeting_advice.clone())
            .or_else(|| advice_on_reachability(&sources, &needed_hosts)),
    };
    let findings = Findings {
        proxy: if named.iter().any(is_down) { sources.proxy_advice } else { None },
        leaf_alerts: of_rooms.leaf_alerts.clone(),
        leaf_links: of_rooms.leaf_links[usize::from(host_down.is_some())].clone(),
        meeting: meeting_advice,
        general: picture.advice(),
        remaining_step,
        is_host_down: host_down.is_some(),
        has_only_contacts,
        absent_contact: (contacts.list().contacts.iter())
            .find(|contact| !connectivity.table().has(&contact.peer))
            .map(|contact| contact.name.clone()),
        awaits_inviter: members == 0 && needed_hosts.len() < named.len(),
    };
    let advice = findings.advice(sources.gravest_fault);
    Diagnosis { named, uplinks: Default::default(), verdict, members, advice }
}

/// Keeps a fault active while this node is a relay that no outside peer can dial. Each new reason is logged
/// once.
pub(super) fn report_hidden_relay(connectivity: &Connectivity<'_>, meeting: &Meeting, faults: &FaultList) {
    let forwarding = connectivity.missing_forwarding(meeting::external_ip(meeting));
    let why = forwarding.map(|advice| format!("nobody outside can dial this relay: {advice}"));
    faults!(faults, Kind::Unavailable).set(&"relay", why);
}

/// The advice from each source, and the facts that decide between them.
#[derive(Default)]
struct Findings {
    proxy: Option<String>,
    /// About leaves that wait for approval, or have been offline for too long.
    leaf_alerts: Option<String>,
    /// For a node that is a hub or a leaf.
    leaf_links: Option<String>,
    /// About the mainline DHT.
    meeting: Option<String>,
    /// The advice if nothing more specific applies.
    general: String,
    /// What the user still has to do even if the node has found the peers that it needs at present, such as
    /// making the node reachable. It is shown only in place of a "nothing to do".
    remaining_step: Option<String>,
    /// Whether a host that the node relies on is down.
    is_host_down: bool,
    /// Whether the node runs for its contacts alone, as after `warren pair`.
    has_only_contacts: bool,
    /// The first contact that is not connected.
    absent_contact: Option<Nick>,
    /// Whether the node has the address of a member that invited it, and has met no member.
    awaits_inviter: bool,
}

impl Findings {
    /// Picks the most important advice.
    ///
    /// An urgent fault comes before all advice. If the best advice is "nothing to do", it is replaced by any
    /// fault, or else by the remaining step.
    fn advice(self, gravest_fault: Option<&ActiveFault>) -> String {
        // A host that is down may be the reason why leaves are overdue.
        let leaf_alerts = if self.is_host_down { None } else { self.leaf_alerts };
        let advice = match self.proxy.or(leaf_alerts).or(self.leaf_links).or(self.meeting) {
            Some(advice) => advice,
            None if self.has_only_contacts && !self.is_host_down => {
                let hint = self.absent_contact.map(|name| {
                    format!("; '{name}' is not connected, so if it fails to answer, check that it is on and online")
                });
                let hint = hint.unwrap_or_default();
                format!("{NOTHING_TO_DO}: this node is in no room, and waits for its contacts{hint}")
            }
            None if self.awaits_inviter && !self.is_host_down => {
                "whoever invited you is offline or out of reach, and this node keeps trying; from another \
                 network, both need a relay or the DHT"
                    .into()
            }
            None => self.general,
        };
        let is_all_well = advice.starts_with(NOTHING_TO_DO);
        match gravest_fault {
            Some(fault) if fault.kind.is_urgent() || is_all_well => fault.message.clone(),
            _ if is_all_well => self.remaining_step.unwrap_or(advice),
            _ => advice,
        }
    }
}

/// Returns advice if peers in other networks cannot reach this node. `needed_hosts` are the hosts that it
/// relies on.
fn advice_on_reachability(sources: &Sources<'_>, needed_hosts: &[NamedHost]) -> Option<String> {
    let Sources { connectivity, listen, .. } = sources;
    let is_loopback = |addr: &Multiaddr| scope::ip_of(addr).is_some_and(|ip| ip.is_loopback());
    // A user who listens on loopback only wants no peers from elsewhere.
    if !listen.is_empty() && listen.iter().all(is_loopback) {
        return None;
    }
    let open = connectivity.open_addresses();
    let mainline = meeting::status(sources.meeting);
    let ways = WaysIn {
        named: needed_hosts,
        verdict: connectivity.verdict(),
        has_open_port: !open.iter().all(scope::is_circuit),
        has_public_relay: open.iter().any(scope::is_circuit),
        has_reservation: connectivity.relays().next().is_some(),
        mainline: mainline.as_deref(),
    };
    ways.advice()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn general(advice: &str) -> Findings {
        Findings { general: advice.into(), ..Findings::default() }
    }

    fn fault(kind: Kind) -> ActiveFault {
        ActiveFault { kind, subject: String::new(), message: "fault".into(), lasted: Duration::ZERO }
    }

    #[test]
    fn only_an_urgent_fault_comes_before_the_lack_of_peers() {
        assert_eq!(general("alone").advice(Some(&fault(Kind::NotStored))), "fault");
        assert_eq!(general("alone").advice(Some(&fault(Kind::Damaged))), "alone");
        assert_eq!(general(NOTHING_TO_DO).advice(Some(&fault(Kind::Damaged))), "fault");
    }

    #[test]
    fn a_remaining_task_replaces_every_nothing_to_do() {
        let with_task = || Findings { remaining_step: Some("task".into()), ..general("alone") };
        assert_eq!(with_task().advice(None), "alone");
        assert_eq!(Findings { has_only_contacts: true, ..with_task() }.advice(None), "task");
        assert_eq!(Findings { leaf_links: Some(NOTHING_TO_DO.into()), ..with_task() }.advice(None), "task");
    }

    #[test]
    fn a_host_that_is_down_comes_before_overdue_leaves() {
        let overdue = || Findings { leaf_alerts: Some("overdue".into()), ..general("host") };
        assert_eq!(overdue().advice(None), "overdue");
        assert_eq!(Findings { is_host_down: true, ..overdue() }.advice(None), "host");
    }
}
