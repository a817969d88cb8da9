//! Contacts and stored rights: what they mean for the other subsystems.

use std::time::Instant;

use super::Node;
use crate::{
    config::{FileRule, Service},
    connections::address_book::Source,
    directory::Right,
    limits,
};

impl Node {
    /// The contacts of earlier runs may be where they were.
    pub(super) fn begin_contacts(&mut self) {
        for contact in &self.paired.list().contacts {
            self.connections.book.learn(contact.peer, contact.addrs.clone(), Source::Saved, Instant::now());
        }
        self.change_rights();
    }

    pub(super) fn poll_contacts(&mut self, now: Instant) {
        if std::mem::take(&mut self.paired.is_changed) {
            self.change_rights();
            // A new contact is the last one, and has introduced itself before it became one.
            if let Some(peer) = self.paired.list().contacts.last().map(|contact| contact.peer) {
                self.paired.note_addresses(peer, &self.connections.book, now);
            }
        }
        if let Some(peer) = self.paired.poll(now) {
            // It may not be connected.
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }

    /// Applies the names, and the rights of the configuration together with the stored ones.
    pub(super) fn change_rights(&mut self) {
        let (list, config) = (self.paired.list(), &mut self.reloads.now);
        let has_names = config.set_contacts(list);
        self.rooms.set_contacts(&list.contacts);
        let (mut tunnels, mut rules) = (config.tunnels.clone(), config.file_rules.clone());
        // The first rule that fits applies, and those of `--accept-files` have the user's directories.
        let at = rules.iter().filter(|rule| rule.is_automatic).count();
        for (grantee, right) in &list.rights {
            let mut grant = |service| tunnels.grants.push((service, grantee.clone()));
            match right {
                Right::Port(port) => grant(Service::Port(*port)),
                Right::Operator => {
                    grant(Service::Control);
                    grant(Service::Metrics);
                }
                Right::Files => {
                    let (from, most_bytes) = (grantee.clone(), limits::FILE_BYTES);
                    rules.insert(at, FileRule { from, most_bytes, dir: None, is_automatic: true });
                }
            }
        }
        self.tunnels.set_config(&tunnels, &self.rooms);
        self.transfers.configure(&rules, &self.rooms);
        if has_names {
            self.change_access();
        }
    }
}
