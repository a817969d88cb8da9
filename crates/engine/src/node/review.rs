//! Checks periodically for the faults that no event announces, such as a host that has been down for a while.
//!
//! A review begins and ends faults, and puts state files to use that have become readable since the start.

use std::time::{Duration, Instant};

use warren_base::{
    faults::{FaultList, Kind, faults},
    memory::{self, Pressure},
};
use warren_model::{error_stream, features};
use warren_net::internal::named_hosts::{HostState, NamedHost};

use super::{Node, contacts::Contacts, diagnosis::report_hidden_relay};
use crate::api::advice::remedy;

/// Minimum interval between two reviews, unless a client asks for the faults or a room changes. Usually no
/// timer is set for it, so that an idle node stays asleep.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// Time for which a configured host (a bootstrap peer, a relay or a STUN server) has to be down before that
/// is a fault. A mere restart of the host needs no attention.
const HOST_DOWN_GRACE: Duration = Duration::from_secs(60);

/// The schedule of the reviews.
pub(super) struct FaultReview {
    /// When the latest review began.
    reviewed_at: Instant,
}

impl FaultReview {
    pub(super) fn new(now: Instant) -> Self {
        FaultReview { reviewed_at: now }
    }

    /// Returns when to wake up for a review. An idle node does so only to retry a file that it could not
    /// read.
    pub(super) fn next_timeout(&self, faults: &FaultList) -> Option<Instant> {
        faults.has(Kind::Unreadable).then(|| self.reviewed_at + REVIEW_INTERVAL)
    }

    fn is_due(&self, now: Instant) -> bool {
        now >= self.reviewed_at + REVIEW_INTERVAL
    }

    /// Begins a review, and ends the faults whose probes find no cause any more.
    fn begin(&mut self, faults: &FaultList, now: Instant) {
        self.reviewed_at = now;
        faults.probe(now);
    }
}

impl Node {
    /// Runs a review if one is due, or if a room was joined or left or has a new list of members.
    pub(super) fn poll_faults(&mut self, now: Instant) {
        let has_changed = self.rooms.get_mut().is_some_and(|rooms| rooms.take_changed());
        if features::PRIVATE.is_built && has_changed {
            // Permissions that were granted to a member's name end when that name is removed from the room.
            self.with_contacts(Contacts::review_named_permissions);
        }
        if has_changed || self.api.review.is_due(now) {
            self.review_faults(now);
        }
    }

    /// Brings the list of faults up to date.
    pub(super) fn review_faults(&mut self, now: Instant) {
        self.api.review.begin(&self.api.faults, now);
        self.reloads.review_executable();
        self.connections.take_recovered(now);
        self.with_contacts(Contacts::take_recovered);
        self.with_rooms(|rooms, node| rooms.review_faults(now, node));
        self.with_contacts(|contacts, cx| contacts.review_restore(cx, now));
        self.with_rooms(|rooms, node| rooms.review_removed(node));
        self.review_old_peers();
        report_memory(now, &self.api.faults);
        let blocked = || "the log is blocked; check the program or the disk that takes standard error".into();
        faults!(self.api.faults, Kind::Unavailable)
            .set(&"log", error_stream::are_errors_blocked().then(blocked));
        report_hidden_relay(&self.connectivity(), &self.meeting, &self.api.faults);
        self.relaying.review_refusals(self.swarm.behaviour().relay_refusals(), &self.api.faults);
        let connectivity = self.connectivity();
        let mut hosts = connectivity.named_hosts(now);
        hosts.retain(|host| connectivity.relies_on(host));
        report_hosts_down(&hosts, &self.api.faults);
    }
}

/// Reports a fault while the memory budget is nearly used.
fn report_memory(now: Instant, faults: &FaultList) {
    if let Some(usage) = memory::usage(now).filter(|usage| usage.pressure() == Pressure::Full) {
        let message = format!(
            "the memory budget of {} MiB is nearly used, so senders wait and the node may keep less; \
             if the machine has more to spare, raise the service's memory limit or --keep-bytes",
            usage.budget >> 20
        );
        faults!(faults, Kind::OverBudget).report_intermittent(&"memory", message);
    }
}

/// Keeps a fault active for each of the `hosts` that has been down for long enough, and for no other host.
fn report_hosts_down(hosts: &[NamedHost], faults: &FaultList) {
    let is_down = |host: &&NamedHost| host.state == HostState::Down && host.lasted >= HOST_DOWN_GRACE;
    let fault = |host: &NamedHost| (format!("{} {}", host.kind.option(), host.addr), remedy(host));
    faults!(faults, Kind::HostDown).set_all(hosts.iter().filter(is_down).map(fault).collect());
}

#[cfg(test)]
mod tests {
    use warren_net::internal::named_hosts::HostKind;

    use super::*;

    #[test]
    fn an_idle_node_wakes_only_for_an_unreadable_file() {
        let start = Instant::now();
        let due = start + REVIEW_INTERVAL;
        let faults = FaultList::default();
        let mut review = FaultReview::new(start);
        assert_eq!(review.next_timeout(&faults), None);
        faults!(faults, Kind::Unreadable).begin(&"contacts", "no permission".into());
        assert_eq!(review.next_timeout(&faults), Some(due));
        assert!(review.is_due(due));
        review.begin(&faults, due);
        assert!(!review.is_due(due));
    }

    #[test]
    fn a_host_is_a_fault_from_a_while_after_its_failure_until_it_returns() {
        let faults = FaultList::default();
        for (state, lasted, is_fault) in [
            (HostState::Down, Duration::ZERO, false),
            (HostState::Down, HOST_DOWN_GRACE, true),
            (HostState::Up, HOST_DOWN_GRACE, false),
        ] {
            let addr = "/ip4/192.0.2.1/tcp/1".into();
            let host =
                NamedHost { kind: HostKind::Bootstrap, addr, state, lasted, cause: None, next_try: None };
            report_hosts_down(&[host], &faults);
            assert_eq!(faults.has(Kind::HostDown), is_fault);
        }
    }
}
