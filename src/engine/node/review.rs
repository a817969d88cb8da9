//! Looks for the standing faults that follow from the state of rooms and hosts, and for the ends that no event announces.

use std::time::Instant;

use super::{Node, contacts::Contacts, diagnosis::report_hidden_relay, limits};
use crate::{
    base::{
        error_stream,
        faults::{Kind, faults},
        features,
    },
    engine::api::advice::remedy,
    net::named_hosts::{HostState, NamedHost},
};

impl Node {
    pub(super) fn poll_faults(&mut self, now: Instant) {
        let has_changed = self.rooms.membership_mut().take_unreviewed();
        if features::PRIVATE.is_built && has_changed {
            self.rooms.membership_mut().review_names();
            self.with_contacts(Contacts::review_named_rights);
        }
        if has_changed || now >= self.api.reviewed + limits::FAULT_REVIEW {
            self.review_faults(now);
        }
    }

    /// An idle node wakes only to try a file again that it could not read.
    pub(super) fn next_review(&self) -> Option<Instant> {
        self.api.faults.has(Kind::Unreadable).then(|| self.api.reviewed + limits::FAULT_REVIEW)
    }

    /// Puts the state files to use that could not be read at the start, and can be now.
    fn take_returned_files(&mut self, now: Instant) {
        self.connections.take_returned(now);
        self.mail.with(|mail| mail.take_returned(&mut self.seen, now));
        self.transfers.with(|transfers| transfers.take_returned(&self.rooms));
        self.with_contacts(Contacts::take_returned);
        self.join_returned();
    }

    /// Brings the list up to date.
    pub(super) fn review_faults(&mut self, now: Instant) {
        self.api.reviewed = now;
        self.api.faults.probe(now);
        self.reloads.review_executable();
        self.take_returned_files(now);
        self.rooms.review_faults(&self.api.faults);
        super::pressure::review_fault(now, &self.api.faults);
        let blocked = || "the log is blocked; check the program or the disk that takes standard error".into();
        faults!(self.api.faults, Kind::Unavailable)
            .set(&"log", error_stream::are_errors_blocked().then(blocked));
        report_hidden_relay(&self.connectivity(), &self.meeting, &self.api.faults);
        self.relaying.review_refusals(self.swarm.behaviour().refused(), &self.api.faults);
        self.review_leaves();
        self.review_muted_leaves();
        let is_down =
            |host: &NamedHost| host.state == HostState::Down && host.lasted >= limits::FAULT_HOST_DOWN;
        let fault = |host: NamedHost| (format!("{} {}", host.kind.option(), host.addr), remedy(&host));
        faults!(self.api.faults, Kind::HostDown).set_all(
            self.connectivity()
                .named_hosts(now)
                .into_iter()
                .filter(|host| is_down(host) && self.connectivity().relies_on(host))
                .map(fault)
                .collect(),
        );
    }
}
