//! Contacts and stored rights: their commands, and what they mean for the other subsystems.

use std::time::Instant;

use async_channel::Sender;
use libp2p::PeerId;

use super::Node;
use crate::{
    base::{features, logs},
    engine::{
        api::{Answer, ContactCommand, Holder, Refusal, reply, reply_when_stored},
        directory::{Directory, leaves::LeafList},
        limits,
        settings::{
            FileRule, Grantee, Service,
            contacts::{self, Grant, Right},
            naming::Naming,
        },
    },
};

impl Node {
    /// The contacts of earlier runs may be where they were.
    pub(super) fn begin_contacts(&mut self) {
        if features::PAIRING.is_built {
            self.paired.fill(&mut self.connections.book, Instant::now());
            self.paired.review_names(&|naming| self.rooms.membership().validity(naming));
        }
        self.change_rights();
    }

    pub(super) fn poll_contacts(&mut self, now: Instant) {
        if !features::PAIRING.is_built {
            return;
        }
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

    /// A roster may have changed. Withdraws the rights whose names have ended, and returns them.
    pub(super) fn review_named_rights(&mut self) -> Vec<Grant> {
        if !features::PAIRING.is_built {
            return Vec::new();
        }
        let ended = self.paired.review_names(&|naming| self.rooms.membership().validity(naming));
        if self.paired.is_changed {
            self.change_rights();
        }
        for Grant { to, right, .. } in &ended {
            logs::info!("the right '{right}' of {to} has ended with its name in a roster");
            if *right == Right::Files {
                self.transfers.with(|transfers| transfers.cancel(to, false, &self.rooms));
            }
        }
        ended
    }

    /// Applies the names, and the rights of the configuration together with the stored ones.
    pub(super) fn change_rights(&mut self) {
        if !(features::HAS_TUNNELS || features::TRANSFERS.is_built) {
            return;
        }
        let list = self.paired.list();
        let config = self.reloads.config_mut();
        let has_names = features::PAIRING.is_built && config.set_contacts(list);
        if features::PAIRING.is_built {
            self.rooms.membership_mut().set_contacts(&list.contacts);
        }
        let mut ports = config.tunnels.clone();
        let mut rules = config.file_rules.clone();
        // The first rule that fits applies, and those of `--accept-files` have the user's directories.
        let at = rules.iter().filter(|rule| rule.is_automatic).count();
        let applied = list.rights.iter().filter(|grant| features::PAIRING.is_built && !grant.is_paused);
        for Grant { to: grantee, right, .. } in applied {
            let mut grant = |service| ports.grants.push((service, grantee.clone()));
            match right {
                Right::Port(port) => grant(Service::Port(*port)),
                Right::Operator => {
                    grant(Service::Control);
                    grant(Service::Metrics);
                }
                Right::Files => {
                    let from = grantee.clone();
                    let most_bytes = limits::FILE_BYTES;
                    rules.insert(at, FileRule { from, most_bytes, dir: None, is_automatic: true });
                }
            }
        }
        if let Some(tunnels) = self.tunnels.get_mut() {
            tunnels.set_config(&ports, config.source.ipv4_grants.clone(), &self.rooms);
            tunnels.set_forwards(&config.forwards);
        }
        self.transfers.with(|transfers| transfers.configure(&rules, &self.rooms));
        if has_names {
            self.change_access();
        }
    }

    /// A change is answered when it is stored.
    pub(super) fn on_contact_command(
        &mut self,
        command: ContactCommand,
        asker: Sender<Result<Answer, Refusal>>,
    ) {
        let is_change = !matches!(command, ContactCommand::List | ContactCommand::Rights(_));
        match self.run_contact_command(command).map(Answer::Holders) {
            Ok(answer) if is_change => reply_when_stored(asker, answer, self.paired.file()),
            result => reply(&asker, result),
        }
    }

    fn run_contact_command(&mut self, command: ContactCommand) -> Result<Vec<Holder>, Refusal> {
        let grantee = match command {
            ContactCommand::List => return Ok(self.holders(false)),
            ContactCommand::Rights(None) => return Ok(self.holders(true)),
            ContactCommand::Rights(Some(word)) => {
                let (grantee, namings) = self.named_grantee(&word)?;
                return Ok(vec![Holder { namings, ..self.holder(grantee) }]);
            }
            ContactCommand::Rename(word, name) => {
                let (peer, secret) = self.contact(&word)?;
                self.paired.add(name, peer, secret)?;
                Grantee::Peer(peer)
            }
            ContactCommand::Remove(word) => {
                return self.contact(&word).map(|(peer, _)| self.remove_contact(peer));
            }
            ContactCommand::Allow(word, rights) => {
                let (grantee, namings) = self.named_grantee(&word)?;
                match &grantee {
                    Grantee::Peer(peer) if *peer == self.rooms.membership().local() => {
                        return Err(Refusal::Itself(*peer));
                    }
                    Grantee::Room(room) if !self.rooms.membership().is_private(room) => {
                        return Err(Refusal::NotPrivate(room.clone()));
                    }
                    Grantee::Room(room)
                        if self.rooms.membership().is_kept(room)
                            || self.rooms.membership().leaf(room).is_some() =>
                    {
                        return Err(Refusal::Contact(format!(
                            "this node does not know the members of '{room}', since it is only a keeper or a leaf there; give \
                             the permission to a contact or a peer ID"
                        )));
                    }
                    _ if rights.contains(&Right::Files) && !features::TRANSFERS.is_built => {
                        return Err(Refusal::NotBuilt(features::TRANSFERS.noun));
                    }
                    _ => self.paired.grant_named(&grantee, &rights, &namings)?,
                }
                self.review_named_rights();
                grantee
            }
            ContactCommand::Disallow(word, rights) => {
                let removed = word.parse().ok().and_then(|word| self.directory().removed(&word));
                let grantee =
                    self.grantee(&word).or_else(|refusal| removed.map(Grantee::Peer).ok_or(refusal))?;
                let has =
                    |right: &Right| self.paired.list().grants_to(&grantee).any(|grant| grant.right == *right);
                if let Some(right) = rights.iter().find(|right| !has(right)) {
                    return Err(Refusal::Contact(format!(
                        "'{word}' was not allowed '{right}'; a right in the configuration ends when you take it out and reload"
                    )));
                }
                let had_files = has(&Right::Files);
                self.paired.withdraw(&grantee, &rights);
                if had_files {
                    self.change_rights();
                    self.transfers.with(|transfers| transfers.cancel(&grantee, false, &self.rooms));
                }
                self.check_withdrawn(&word, &grantee, &rights)?;
                grantee
            }
        };
        Ok(vec![self.holder(grantee)])
    }

    /// Fails if the configuration still gives a grantee one of the `withdrawn` permissions. An empty list means all of them.
    fn check_withdrawn(&self, word: &str, grantee: &Grantee, withdrawn: &[Right]) -> Result<(), Refusal> {
        let is_meant = |right: Right| withdrawn.is_empty() || withdrawn.contains(&right);
        let mut remaining = self.holder(grantee.clone()).configured;
        remaining.retain(|right| right.parse().is_ok_and(is_meant));
        if remaining.is_empty() {
            return Ok(());
        }
        Err(Refusal::Contact(format!(
            "the configuration still allows '{word}' to use {}; take that out of it, and run 'warren reload'",
            remaining.join(", ")
        )))
    }

    /// Ends all that is open with a contact. Returns it if the configuration has its peer ID, and so still gives it a right.
    pub(super) fn remove_contact(&mut self, peer: PeerId) -> Vec<Holder> {
        self.paired.remove(peer, Instant::now());
        self.change_rights();
        self.tunnels.with(|tunnels| tunnels.forget(peer));
        self.transfers.with(|transfers| transfers.cancel(&Grantee::Peer(peer), true, &self.rooms));
        self.seen.unaddress(&peer);
        let holder = self.holder(Grantee::Peer(peer));
        if holder.configured.is_empty() { Vec::new() } else { vec![holder] }
    }

    /// A nickname proves nothing, so it cannot have a right. A name in a roster can, and so can that of a leaf.
    fn grantee(&mut self, word: &str) -> Result<Grantee, Refusal> {
        Ok(self.named_grantee(word)?.0)
    }

    /// The same with the names in rosters by which the word means the grantee.
    fn named_grantee(&mut self, word: &str) -> Result<(Grantee, Vec<Naming>), Refusal> {
        let contact = || Some(Grantee::Peer(self.paired.list().called(&contacts::name(word).ok()?)?.peer));
        if let Some(grantee) = word.parse().ok().or_else(contact) {
            return Ok((grantee, Vec::new()));
        }
        let name = word.parse().map_err(|_| no_contact(word))?;
        let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
        let (peer, namings) =
            directory.grantee(&name, self.paired.list())?.ok_or_else(|| no_contact(word))?;
        Ok((Grantee::Peer(peer), namings))
    }

    /// With its secret.
    fn contact(&mut self, word: &str) -> Result<(PeerId, [u8; 32]), Refusal> {
        let Grantee::Peer(peer) = self.grantee(word)? else { return Err(no_contact(word)) };
        self.paired.list().get(&peer).map(|contact| (peer, contact.secret)).ok_or_else(|| no_contact(word))
    }

    /// All that have rights, or else all contacts.
    fn holders(&self, by_rights: bool) -> Vec<Holder> {
        let list = self.paired.list();
        let config = self.reloads.config();
        let mut holders = Vec::<Holder>::new();
        let mut add = |grantee: &Grantee| {
            if holders.iter().all(|holder| holder.grantee != *grantee) {
                holders.push(self.holder(grantee.clone()));
            }
        };
        if by_rights {
            list.rights.iter().for_each(|grant| add(&grant.to));
            config.tunnels.grants.iter().for_each(|(_, grantee)| add(grantee));
            config.file_rules.iter().for_each(|rule| add(&rule.from));
        } else {
            list.contacts.iter().for_each(|contact| add(&Grantee::Peer(contact.peer)));
        }
        holders
    }

    pub(super) fn holder(&self, grantee: Grantee) -> Holder {
        let list = self.paired.list();
        let config = self.reloads.config();
        let [mut rights, mut by_name, mut configured] = [const { Vec::new() }; 3];
        for grant in list.grants_to(&grantee) {
            if !grant.is_paused {
                rights.push(grant.right.to_string());
            }
            if !grant.namings.is_empty() {
                by_name.push(grant.right.to_string());
            }
        }
        for (service, _) in config.tunnels.grants.iter().filter(|(_, other)| *other == grantee) {
            match service {
                Service::Port(port) => configured.push(Right::Port(*port).to_string()),
                Service::Control => configured.push(Right::Operator.to_string()),
                _ => {}
            }
        }
        if let Some(rule) = config.file_rules.iter().find(|rule| rule.from == grantee) {
            configured.push(if rule.is_automatic { "files" } else { "offers" }.into());
        }
        let (name, device, is_connected) = match &grantee {
            Grantee::Peer(peer) => (
                list.get(peer).map(|contact| contact.name.clone()),
                self.rooms.membership().device_name(peer).map(|name| name.whole().clone()),
                self.connections.table.has(peer),
            ),
            Grantee::Room(_) => (None, None, false),
        };
        let leaf = match &grantee {
            Grantee::Peer(peer) => self.leaves.names_of(peer).map(|(group, name)| format!("{group}/{name}")),
            Grantee::Room(_) => None,
        };
        Holder { grantee, name, device, leaf, is_connected, rights, by_name, configured, namings: Vec::new() }
    }
}

fn no_contact(word: &str) -> Refusal {
    Refusal::Contact(format!(
        "no contact is called '{word}'; 'warren contacts' lists them, 'warren pair' makes one, and 'warren whois' \
         has the peer ID of a nickname"
    ))
}
