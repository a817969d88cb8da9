//! Replaces the contacts in a build without them: the configuration has all rights.

use std::time::Instant;

use super::Node;

impl Node {
    pub(super) fn begin_contacts(&mut self) {
        self.change_rights();
    }

    pub(super) fn poll_contacts(&mut self, _: Instant) {}

    pub(super) fn change_rights(&mut self) {
        self.tunnels.set_config(
            &self.reloads.now.tunnels,
            self.reloads.now.source.ipv4_grants(),
            &self.rooms,
        );
        self.tunnels.set_forwards(&self.reloads.now.forwards);
        self.transfers.configure(&self.reloads.now.file_rules, &self.rooms);
    }
}
