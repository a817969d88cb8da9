//! Owns the contacts and the stored permissions, and carries out the commands about them.
//!
//! A [`Permission`] lets a peer or the members of a private room reach a port, send files, run jobs, or
//! operate this node. [`Contacts`] combines the stored permissions with those of the configuration, and hands
//! the result to the subsystems that enforce them.

mod after_restore;
mod overlap;
mod shutting_out;

use std::time::{Duration, Instant, SystemTime};

use async_channel::Sender;
use libp2p::{PeerId, Swarm};
use warren_base::{
    faults::{FaultList, Kind, faults},
    optional::{Optional, run_if},
};
use warren_model::{
    Nick, Permission, Room, Timestamp,
    clocks::{
        SteadyClock,
        ntp::{MARKER_FILES, Ntp},
    },
    features::{EXEC, HAS_TUNNELS, LEAVES, PAIRING, ROOMS, TRANSFERS},
    grantee::Grantee,
    leaf,
    naming::Naming,
};
use warren_net::internal::connections::address_book::Book;
use warren_peers::Connections;
use warren_tunnels::{Service, TunnelConfig, Tunnels, lan};

use self::{
    after_restore::Wait,
    overlap::{is_narrower, overlap},
    shutting_out::ShutOut,
};
use super::{behaviour::Behaviour, contact_hooks::ContactHooks, settings};
use crate::{
    api::{
        Answer, ContactCommand, HAS_REMOVAL, Holder, Refusal, reply, reply_when_stored,
        roster::{LeafAccess, Removal},
    },
    contacts::Paired,
    limits, logs,
    settings::{
        Config, FileRule, Kept,
        contacts::{self, ContactList, Grant},
        expiry::{Expiry, Reading},
    },
};

/// The contacts and the stored permissions. Every change to them goes through this type.
pub(super) struct Contacts {
    paired: Paired,
    shut_out: ShutOut,
    wait: Wait,
    /// The hub of a room that this node, a leaf, is not in at present. Its permissions are suspended.
    absent_hub: Option<PeerId>,
    /// The running time, by which permissions expire.
    steady: SteadyClock,
    ntp: Ntp,
}

/// The subsystems that resolve names for [`Contacts`], and those that enforce its permissions.
pub(super) struct Context<'a> {
    pub(super) config: &'a mut Config,
    pub(super) rooms: &'a mut dyn ContactHooks,
    pub(super) tunnels: &'a mut Optional<Tunnels, { HAS_TUNNELS as usize }>,
    pub(super) connections: &'a mut Connections,
    pub(super) swarm: &'a mut Swarm<Behaviour>,
}

/// Whom [`Contacts::holders`] describes.
#[derive(Clone, Copy)]
enum Listing {
    /// All contacts, with or without permissions.
    Contacts,
    /// All peers and rooms that have a stored or configured permission.
    Grantees,
    /// Those grantees that are this peer, or a room of it.
    Including(PeerId),
}

impl Context<'_> {
    /// Closes all tunnels and transfers with a peer.
    fn cut_off(&mut self, peer: PeerId) {
        self.tunnels.with(|tunnels| tunnels.forget(peer));
        self.rooms.cut_off(peer);
    }

    /// Removes the saved forwards to a peer that is gone for good, and returns their number.
    pub(super) fn remove_forwards(&mut self, peer: PeerId) -> usize {
        self.tunnels.get_mut().map_or(0, |tunnels| tunnels.forwards().forget(peer))
    }
}

impl Contacts {
    pub(super) fn open(kept: Option<&Kept>, faults: &FaultList) -> Self {
        let steady = SteadyClock::new(0, Instant::now());
        let shut_out = ShutOut::open(kept, faults);
        Contacts {
            paired: Paired::open(kept, faults),
            shut_out,
            wait: Wait::default(),
            absent_hub: None,
            steady,
            ntp: Ntp::default(),
        }
    }

    /// Counts the time for which the machine has slept.
    pub(super) fn on_wake(&mut self, now: Instant) {
        self.steady.on_wake(now);
    }

    fn read_clocks(&mut self, cx: &Context<'_>, now: Instant) -> Reading {
        let wall = Timestamp::from_wall(SystemTime::now());
        self.ntp.poll(&MARKER_FILES, wall, now);
        Reading {
            time_ms: cx.rooms.time().ms().cast_signed(),
            is_confirmed: self.ntp.confirms(wall, now),
            steady: self.steady.at(now),
        }
    }

    /// Returns the list and its file, for reading.
    pub(super) fn stored(&self) -> &Paired {
        &self.paired
    }

    /// Puts the contents of the file to use: the last known addresses of the contacts, and the permissions.
    pub(super) fn begin(&mut self, cx: &mut Context<'_>) {
        if PAIRING.is_built {
            self.paired.fill_address_book(&mut cx.connections.book, Instant::now());
            self.paired.review_names(&|naming| cx.rooms.members().validity(naming));
            self.review_expiries(cx, Instant::now());
        }
        if HAS_REMOVAL {
            self.apply_removed(cx);
        } else {
            self.apply(cx);
        }
    }

    /// Puts the file to use if it could not be read at the start, and has just become readable.
    pub(super) fn take_recovered(&mut self, cx: &mut Context<'_>) {
        if HAS_REMOVAL {
            self.take_recovered_removals(cx);
        }
        if PAIRING.is_built && self.paired.take_recovered() {
            self.begin(cx);
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.paired.next_timeout().into_iter().chain(self.wait.next_review).min()
    }

    /// Applies the changes since the last call, and disconnects a removed contact when that is due.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, now: Instant) {
        if !HAS_REMOVAL {
            return;
        }
        self.review_expiries(cx, now);
        self.poll_restore(cx, now);
        if std::mem::take(&mut self.paired.is_changed) {
            self.apply(cx);
            // A new contact is the last in the list. It sent its addresses before it became a contact.
            if let Some(peer) = self.paired.list().contacts.last().map(|contact| contact.peer) {
                self.paired.note_addresses(peer, &cx.connections.book, now);
            }
        }
        if let Some(peer) = self.paired.poll(now) {
            // The peer may not be connected.
            let _ = cx.swarm.disconnect_peer_id(peer);
        }
    }

    /// Waits until the files are written.
    pub(super) async fn flush(&mut self) {
        run_if(|| PAIRING.is_built, self.paired.end(self.steady.at(Instant::now()))).await;
        run_if(|| HAS_REMOVAL, self.shut_out.flush()).await;
    }

    /// Revokes the permissions that have expired.
    fn review_expiries(&mut self, cx: &mut Context<'_>, now: Instant) {
        if !self.paired.has_expiring_grants() {
            return;
        }
        let clocks = self.read_clocks(cx, now);
        for Grant { to, permission, .. } in self.paired.review_expiries(clocks, now) {
            self.apply(cx);
            if permission == Permission::Files {
                cx.rooms.cancel_automatic_transfers(&to);
            }
        }
    }

    /// Stores the best known addresses of a peer, if it is a contact.
    pub(super) fn note_addresses(&mut self, peer: PeerId, book: &Book, now: Instant) {
        self.paired.note_addresses(peer, book, now);
    }

    /// Makes a peer a contact. An existing contact gets the new name and secret, and keeps its permissions.
    pub(super) fn add(&mut self, name: Nick, peer: PeerId, secret: [u8; 32]) -> Result<(), Refusal> {
        self.paired.add(name, peer, secret)
    }

    /// Grants permissions to a peer that has paired, and returns all that the peer may use afterwards.
    pub(super) fn grant(
        &mut self,
        peer: PeerId,
        permissions: &[Permission],
        cx: &mut Context<'_>,
    ) -> Result<Holder, Refusal> {
        self.paired.grant_all(&Grantee::Peer(peer), permissions)?;
        self.let_in(peer, cx);
        self.apply(cx);
        Ok(self.holder(Grantee::Peer(peer), cx))
    }

    /// Removes a contact, and closes its tunnels and transfers. Returns its `Holder` if the configuration
    /// still grants something to its peer ID, and otherwise an empty list.
    pub(super) fn remove(&mut self, peer: PeerId, cx: &mut Context<'_>) -> Vec<Holder> {
        self.paired.remove(peer, Instant::now());
        self.apply(cx);
        cx.cut_off(peer);
        cx.remove_forwards(peer);
        let holder = self.holder(Grantee::Peer(peer), cx);
        if holder.configured.is_empty() { Vec::new() } else { vec![holder] }
    }

    /// Revokes all permissions of a leaf that do not come from the configuration, and closes its tunnels and
    /// transfers. Adds what the leaf has lost to `access`.
    pub(super) fn revoke_leaf(&mut self, peer: PeerId, access: &mut LeafAccess, cx: &mut Context<'_>) {
        let grantee = Grantee::Peer(peer);
        access
            .revoked
            .extend(self.paired.list().grants_to(&grantee).map(|grant| grant.permission.to_string()));
        // A file that cannot be read at present may hold permissions too.
        if self.paired.has_grants(&grantee) || self.paired.file().obstacle().is_some() {
            // An empty list means all permissions.
            self.paired.withdraw(&grantee, &[]);
            self.apply(cx);
        }
        if let Some(tunnels) = cx.tunnels.get() {
            access.services.extend(tunnels.served_to(&grantee).map(ToString::to_string));
        }
        cx.cut_off(peer);
    }

    /// Shuts a peer out as of `time`, deletes what this node has stored for it, and adds that to `removal`.
    pub(super) fn end_access(
        &mut self,
        peer: PeerId,
        time: Timestamp,
        removal: &mut Removal,
        cx: &mut Context<'_>,
    ) {
        let Holder { name, configured, .. } = self.holder(Grantee::Peer(peer), cx);
        removal.connections += cx.tunnels.get().map_or(0, |tunnels| tunnels.connection_count(&peer));
        removal.transfers += cx.rooms.transfer_count(&peer);
        let mut access = LeafAccess::default();
        self.revoke_leaf(peer, &mut access, cx);
        removal.forwards += cx.remove_forwards(peer);
        if let Some(name) = name {
            self.remove(peer, cx);
            removal.contacts.push(name);
        }
        removal.add_ended_permissions(access.revoked);
        if self.shut_out(peer, time, cx) {
            removal.shut_out.push(peer);
            removal.add_ended_permissions(configured);
        }
    }

    /// Describes a device that is still a contact, or still has permissions.
    pub(super) fn remaining_access(&self, peer: PeerId, cx: &Context<'_>) -> Option<Holder> {
        if self.removed().has(&peer) {
            return None;
        }
        let mut holder = self.holder(Grantee::Peer(peer), cx);
        for (list, permission) in [(&cx.config.allow, "connections"), (&cx.config.mail.owners, "mailbox")] {
            if list.contains(&peer) {
                holder.configured.push(permission.into());
            }
        }
        (holder.name.is_some() || !holder.permissions.is_empty() || !holder.configured.is_empty())
            .then_some(holder)
    }

    /// Revokes and returns the permissions that were granted to a name in a roster, if the device has lost
    /// that name. Call it whenever a roster may have changed.
    pub(super) fn review_named_permissions(&mut self, cx: &mut Context<'_>) -> Vec<Grant> {
        if !PAIRING.is_built {
            return Vec::new();
        }
        let revoked = self.paired.review_names(&|naming| cx.rooms.members().validity(naming));
        if self.paired.is_changed {
            self.apply(cx);
        }
        for Grant { to, permission, .. } in &revoked {
            if *permission == Permission::Files {
                cx.rooms.cancel_automatic_transfers(to);
            }
        }
        revoked
    }

    /// Hands the names of the contacts, and both the configured and the stored permissions, to the
    /// subsystems.
    pub(super) fn apply(&self, cx: &mut Context<'_>) {
        if !(HAS_TUNNELS || TRANSFERS.is_built) {
            return;
        }
        let list = self.paired.list();
        // The configuration may refer to peers by their contact names, which have to be resolved again.
        let config_names_contacts = PAIRING.is_built && cx.config.set_contacts(list);
        let (ports, mut file_rules) = combine_permissions(cx.config, list);
        if let Some(hub) = self.absent_hub {
            file_rules.retain(|rule| rule.from != Grantee::Peer(hub));
        }
        if let Some(tunnels) = cx.tunnels.get_mut() {
            tunnels.set_suspended(self.removed().doubted.iter().copied().chain(self.absent_hub).collect());
            tunnels.set_config(&ports, cx.config.source.ipv4_grants.clone(), cx.rooms.members());
            tunnels.set_forwards(&cx.config.forwards);
        }
        cx.rooms.set_contacts(list, &file_rules);
        if config_names_contacts {
            apply_access_lists(cx);
        }
        if !ROOMS.is_built {
            report_unusable_permissions(list, &cx.config.faults);
        }
        if PAIRING.is_built && !LEAVES.is_built {
            self.report_hub_permissions(cx.config);
        }
    }

    /// Reports a fault while the hub of a former leaf has permissions. This build cannot tell whether the node had
    /// left that hub's room, and the hub may be the owner's only way in.
    fn report_hub_permissions(&self, config: &Config) {
        let is_of_hub = |grant: &Grant| matches!(&grant.to, Grantee::Peer(peer) if self.is_only_hub(peer));
        let has_permissions = self.paired.list().permissions.iter().any(is_of_hub)
            && config.kept.as_ref().is_some_and(|kept| kept.named(leaf::HUB).exists());
        let why = "this build cannot be a leaf, but 'hub' still has permissions; pair with it, or revoke them with \
                   'warren allow --undo hub'";
        faults!(config.faults, Kind::Configuration).set(&leaf::HUB, has_permissions.then(|| why.into()));
    }

    /// Names the hub of a room that this node has left, or none. Returns whether [`Self::apply`] is due.
    pub(super) fn set_absent_hub(&mut self, mut hub: Option<PeerId>) -> bool {
        hub.take_if(|hub| !self.is_only_hub(hub));
        std::mem::replace(&mut self.absent_hub, hub) != hub
    }

    /// Whether this node's hub has its permissions only as a hub, so that they end when the node leaves its room.
    /// A hub that the user had paired with keeps its permissions.
    pub(super) fn is_only_hub(&self, hub: &PeerId) -> bool {
        let list = self.paired.list();
        let Ok(name) = leaf::HUB.parse() else { return false };
        list.called(&name).map(|contact| contact.peer).or(list.peer_by_former_name(&name)) == Some(*hub)
    }

    /// Returns the rooms whose members may run jobs here.
    pub(super) fn rooms_with_exec(&self, config: &Config) -> Vec<Room> {
        let (tunnels, _) = combine_permissions(config, self.paired.list());
        let mut rooms = Vec::new();
        for (service, grantee) in tunnels.grants {
            if let Grantee::Room(room) = grantee
                && service.is_exec()
            {
                rooms.push(room);
            }
        }
        rooms
    }

    /// Carries out a command. The answer to a change waits until the change is stored.
    pub(super) fn on_command(
        &mut self,
        command: ContactCommand,
        client: Sender<Result<Answer, Refusal>>,
        cx: &mut Context<'_>,
    ) {
        let is_change = !matches!(command, ContactCommand::List | ContactCommand::Permissions(_));
        match self.run_command(command, cx).map(Answer::Holders) {
            Ok(answer) if is_change => reply_when_stored(client, answer, self.paired.file()),
            result => reply(&client, result),
        }
    }

    /// Carries out a command, and returns the grantees that its answer describes.
    fn run_command(&mut self, command: ContactCommand, cx: &mut Context<'_>) -> Result<Vec<Holder>, Refusal> {
        let grantee = match command {
            ContactCommand::List => return Ok(self.holders(Listing::Contacts, cx)),
            ContactCommand::Permissions(None) => return Ok(self.holders(Listing::Grantees, cx)),
            ContactCommand::Permissions(Some(word)) => {
                let (grantee, namings) = self.resolve_grantee(&word, cx)?;
                return Ok(vec![Holder { namings, ..self.holder(grantee, cx) }]);
            }
            ContactCommand::Rename(word, name) => {
                let (peer, secret) = self.resolve_contact(&word, cx)?;
                self.paired.add(name, peer, secret)?;
                Grantee::Peer(peer)
            }
            ContactCommand::Remove(word) => {
                let (peer, _) = self.resolve_contact(&word, cx)?;
                return Ok(self.remove(peer, cx));
            }
            ContactCommand::Allow(word, permissions, duration) => {
                self.allow(&word, &permissions, duration, cx)?
            }
            ContactCommand::Disallow(word, permissions) => {
                return Ok(vec![self.disallow(&word, &permissions, cx)?]);
            }
        };
        Ok(vec![self.holder(grantee, cx)])
    }

    /// Grants and stores permissions for the grantee that `word` names, and returns that grantee. With a
    /// `duration`, they expire.
    fn allow(
        &mut self,
        word: &str,
        permissions: &[Permission],
        duration: Option<Duration>,
        cx: &mut Context<'_>,
    ) -> Result<Grantee, Refusal> {
        let (grantee, namings) = self.resolve_grantee(word, cx)?;
        match &grantee {
            Grantee::Peer(peer) if peer == cx.swarm.local_peer_id() => return Err(Refusal::Itself(*peer)),
            Grantee::Peer(_) => {}
            Grantee::Room(room) => cx.rooms.check_room(room)?,
        }
        if permissions.contains(&Permission::Files) && !TRANSFERS.is_built {
            return Err(Refusal::NotBuilt(TRANSFERS.noun));
        }
        if permissions.contains(&Permission::Exec) && !EXEC.is_built {
            return Err(Refusal::NotBuilt(EXEC.noun));
        }
        for permission in permissions {
            if let Permission::Subnet(subnet) = permission {
                lan::check_permission(subnet).map_err(Refusal::Contact)?;
            }
        }
        let expiry = duration.map(|duration| Expiry::after(duration, self.read_clocks(cx, Instant::now())));
        self.paired.grant_while_named(&grantee, permissions, &namings, expiry)?;
        if let Grantee::Peer(peer) = grantee {
            self.let_in(peer, cx);
        }
        self.review_named_permissions(cx);
        Ok(grantee)
    }

    /// Revokes stored permissions. An empty list means all of them.
    fn disallow(
        &mut self,
        word: &str,
        permissions: &[Permission],
        cx: &mut Context<'_>,
    ) -> Result<Holder, Refusal> {
        // The word may also be the name of a device that was removed from a roster.
        let removed = cx.rooms.removed_device(word);
        let grantee = match self.resolve_grantee(word, cx) {
            Ok((grantee, _)) => grantee,
            Err(refusal) => Grantee::Peer(removed.ok_or(refusal)?),
        };
        let is_granted = |permission: &Permission| {
            self.paired.list().grants_to(&grantee).any(|grant| grant.permission == *permission)
        };
        if let Some(&missing) = permissions.iter().find(|permission| !is_granted(permission)) {
            let has_expired = self.paired.list().expired.contains(&(grantee.clone(), missing));
            let remaining = self.remaining_permissions(word, &grantee, &|kept, _| overlap(kept, missing), cx);
            let why = if has_expired {
                format!("the permission '{missing}' of '{word}' has expired already")
            } else if remaining.is_some() {
                format!("'{missing}' was not granted by itself")
            } else {
                format!("'{word}' was not allowed '{missing}'")
            };
            let remaining = remaining.map(|remaining| format!(", and {remaining}")).unwrap_or_default();
            return Err(Refusal::Contact(format!("nothing was revoked: {why}{remaining}")));
        }
        let had_files = is_granted(&Permission::Files);
        self.paired.withdraw(&grantee, permissions);
        if had_files {
            self.apply(cx);
            cx.rooms.cancel_automatic_transfers(&grantee);
        }
        let defeats = |kept: Permission| {
            permissions.is_empty()
                || permissions.iter().any(|revoked| overlap(kept, *revoked) && !is_narrower(kept, *revoked))
        };
        let warning = self.remaining_permissions(word, &grantee, &|kept, _| defeats(kept), cx);
        // What a room's members may use is a separate decision, and so only worth a warning.
        let is_own = |kept, to: &Grantee| *to == grantee && defeats(kept);
        match warning.map(|remaining| format!("revoked, but {remaining}")) {
            Some(why) if self.remaining_permissions(word, &grantee, &is_own, cx).is_some() => {
                Err(Refusal::Contact(why))
            }
            warning => Ok(Holder { warning, ..self.holder(grantee, cx) }),
        }
    }

    /// Describes the permissions for which `is_relevant` holds, and says how to end them. They may be the
    /// grantee's own or those of its rooms, and stored or configured. `word` is the user's name for the grantee.
    fn remaining_permissions(
        &self,
        word: &str,
        grantee: &Grantee,
        is_relevant: &dyn Fn(Permission, &Grantee) -> bool,
        cx: &Context<'_>,
    ) -> Option<String> {
        let mut sentences = Vec::new();
        for holder in self.holders(Listing::Grantees, cx) {
            let through = match grantee {
                _ if holder.grantee == *grantee => String::new(),
                Grantee::Peer(peer) if cx.rooms.members().includes(&holder.grantee, peer) => {
                    format!(" as a member of {}", holder.grantee)
                }
                _ => continue,
            };
            for (mut words, source, advice) in [
                (holder.permissions, "another permission", "revoke that, and grant only what is needed"),
                (holder.configured, "the configuration", "take that out of it, and run 'warren reload'"),
            ] {
                words.retain(|permission| {
                    permission.parse().is_ok_and(|kept| is_relevant(kept, &holder.grantee))
                });
                if !words.is_empty() {
                    let words = words.join(", ");
                    sentences
                        .push(format!("{source} still allows '{word}' to use {words}{through}; {advice}"));
                }
            }
        }
        (!sentences.is_empty()).then(|| sentences.join("; "))
    }

    /// Resolves a word to a grantee. Also returns the names in rosters through which the word was resolved.
    ///
    /// The word can be a peer ID, a room, a contact, a name in a roster, or the name of a leaf. It cannot be
    /// a nickname, because a nickname proves nothing.
    pub(super) fn resolve_grantee(
        &self,
        word: &str,
        cx: &mut Context<'_>,
    ) -> Result<(Grantee, Vec<Naming>), Refusal> {
        // Parsing succeeds for a peer ID or a room.
        if let Ok(grantee) = word.parse() {
            return Ok((grantee, Vec::new()));
        }
        let name = word.parse().map_err(|_| no_contact(word))?;
        let contact = contacts::name(word).ok().and_then(|name| self.paired.list().called(&name));
        let found = cx.rooms.grantee(&name, contact.map(|contact| contact.peer), &self.paired)?;
        let (peer, namings) = found.ok_or_else(|| no_contact(word))?;
        Ok((Grantee::Peer(peer), namings))
    }

    /// Resolves a word to the peer ID and the secret of a contact.
    fn resolve_contact(&self, word: &str, cx: &mut Context<'_>) -> Result<(PeerId, [u8; 32]), Refusal> {
        let (Grantee::Peer(peer), _) = self.resolve_grantee(word, cx)? else { return Err(no_contact(word)) };
        self.paired.list().get(&peer).map(|contact| (peer, contact.secret)).ok_or_else(|| no_contact(word))
    }

    /// Describes the peers and rooms whose permissions apply at present, or only those that include a `peer`.
    pub(super) fn grantees(&self, peer: Option<PeerId>, cx: &Context<'_>) -> Vec<Holder> {
        let mut holders = self.holders(peer.map_or(Listing::Grantees, Listing::Including), cx);
        holders.retain(|holder| Some(&holder.grantee) != self.absent_hub.map(Grantee::Peer).as_ref());
        holders
    }

    /// Describes all contacts, or all grantees.
    fn holders(&self, listing: Listing, cx: &Context<'_>) -> Vec<Holder> {
        let list = self.paired.list();
        let mut holders = Vec::<Holder>::new();
        let mut add = |grantee: &Grantee| {
            let is_wanted = match listing {
                Listing::Including(peer) => cx.rooms.members().includes(grantee, &peer),
                Listing::Contacts | Listing::Grantees => true,
            };
            if is_wanted && holders.iter().all(|holder| holder.grantee != *grantee) {
                holders.push(self.holder(grantee.clone(), cx));
            }
        };
        if !matches!(listing, Listing::Contacts) {
            for grant in &list.permissions {
                add(&grant.to);
            }
            for (grantee, _) in &list.expired {
                add(grantee);
            }
            for (_, grantee) in &cx.config.tunnels.grants {
                add(grantee);
            }
            for rule in &cx.config.file_rules {
                add(&rule.from);
            }
        } else {
            for contact in &list.contacts {
                add(&Grantee::Peer(contact.peer));
            }
        }
        holders
    }

    /// Describes a grantee, with its names and its permissions.
    pub(super) fn holder(&self, grantee: Grantee, cx: &Context<'_>) -> Holder {
        let list = self.paired.list();
        let mut holder = Holder {
            grantee: grantee.clone(),
            name: None,
            device: None,
            leaf: None,
            is_connected: false,
            is_removed: false,
            permissions: Vec::new(),
            by_name: Vec::new(),
            expiring: Vec::new(),
            expired: Vec::new(),
            configured: configured_permissions(cx.config, &grantee),
            namings: Vec::new(),
            warning: None,
        };
        for (_, permission) in list.expired.iter().filter(|(other, _)| *other == grantee) {
            holder.expired.push(permission.to_string());
        }
        for grant in list.grants_to(&grantee) {
            if !grant.is_paused {
                holder.permissions.push(grant.permission.to_string());
            }
            if !grant.namings.is_empty() {
                holder.by_name.push(grant.permission.to_string());
            }
            if let Some(expiry) = &grant.expiry {
                holder.expiring.push((grant.permission, expiry.left(self.steady.at(Instant::now()))));
            }
        }
        cx.rooms.describe(&mut holder);
        if let Grantee::Peer(peer) = &grantee {
            holder.name = list.name_of(peer);
            holder.is_removed = self.removed().has(peer);
            holder.is_connected = cx.connections.table.has(peer);
        }
        holder
    }
}

/// Applies the lists of allowed and denied peers, and disconnects the peers that may not connect any more.
pub(super) fn apply_access_lists(cx: &mut Context<'_>) {
    let Context { config, rooms, connections, swarm, .. } = cx;
    connections.book.set_access(settings::access(config));
    rooms.configure_authors(config);
    swarm.behaviour_mut().admission.set_access(settings::access(config));
    let admission = &swarm.behaviour().admission;
    let refused: Vec<PeerId> =
        swarm.connected_peers().filter(|peer| !admission.admits(peer)).copied().collect();
    for peer in refused {
        logs::info!("disconnecting from {peer}, which may not connect any more");
        // The peer may have disconnected in the meantime.
        let _ = swarm.disconnect_peer_id(peer);
    }
}

/// Reports a fault while the list has permissions that depend on rooms, in a build without them.
fn report_unusable_permissions(list: &ContactList, faults: &FaultList) {
    let needs_rooms = |grant: &Grant| matches!(grant.to, Grantee::Room(_)) || !grant.namings.is_empty();
    let why = "the stored permissions of rooms and their members give nothing in this build, which has no rooms; \
               pair with those devices, or revoke the permissions with 'warren allow --undo'";
    faults!(faults, Kind::Configuration)
        .set(&"permissions", list.permissions.iter().any(needs_rooms).then(|| why.into()));
}

/// Returns the configured permissions for tunnels and for files, extended by the stored ones that apply at
/// present.
fn combine_permissions(config: &Config, list: &ContactList) -> (TunnelConfig, Vec<FileRule>) {
    let mut tunnels = config.tunnels.clone();
    tunnels.contacts = list.contacts.iter().map(|contact| (contact.peer, contact.name.clone())).collect();
    let mut file_rules = config.file_rules.clone();
    // The first matching rule applies. Stored permissions are inserted after the automatic rules, those of
    // `--accept-files`, because only these name the directory that the user has chosen.
    let position = file_rules.iter().filter(|rule| rule.is_automatic).count();
    let active = list.permissions.iter().filter(|grant| PAIRING.is_built && !grant.is_paused);
    let active = active.map(|grant| (&grant.to, &grant.permission, false));
    let expired = list.expired.iter().map(|(grantee, permission)| (grantee, permission, true));
    for (grantee, permission, is_expired) in active.chain(expired) {
        let grants = if is_expired { &mut tunnels.expired } else { &mut tunnels.grants };
        let mut grant = |service| grants.push((service, grantee.clone()));
        match permission {
            Permission::Port(port) => grant(Service::Port(*port)),
            Permission::Subnet(subnet) => grant(Service::Subnet(*subnet)),
            Permission::Operator => {
                grant(Service::Control);
                grant(Service::Metrics);
            }
            Permission::Exec if EXEC.is_built => grant(Service::Exec),
            Permission::Exec => {}
            Permission::Files if is_expired => {}
            Permission::Files => {
                let from = grantee.clone();
                let most_bytes = limits::FILE_BYTES;
                file_rules.insert(position, FileRule { from, most_bytes, dir: None, is_automatic: true });
            }
        }
    }
    (tunnels, file_rules)
}

/// Lists the permissions that the configuration gives to a grantee.
fn configured_permissions(config: &Config, grantee: &Grantee) -> Vec<String> {
    let mut permissions = Vec::new();
    for (service, _) in config.tunnels.grants.iter().filter(|(_, other)| other == grantee) {
        match service {
            Service::Port(port) => permissions.push(Permission::Port(*port).to_string()),
            Service::Control => permissions.push(Permission::Operator.to_string()),
            Service::Exec => permissions.push(Permission::Exec.to_string()),
            Service::Subnet(subnet) => permissions.push(subnet.to_string()),
            _ => {}
        }
    }
    if let Some(rule) = config.file_rules.iter().find(|rule| rule.from == *grantee) {
        permissions.push(if rule.is_automatic { "files" } else { "offers" }.into());
    }
    permissions
}

fn no_contact(word: &str) -> Refusal {
    Refusal::Contact(format!(
        "no contact is called '{word}'; 'warren contacts' lists them, 'warren pair' makes one, and 'warren whois' \
         has the peer ID of a nickname"
    ))
}

#[cfg(feature = "pairing")]
#[cfg(test)]
mod tests {
    use warren_base::testing::peer;
    use warren_model::testing::nick;

    use super::*;
    use crate::node::tests::{config, node};

    #[test]
    fn stored_permissions_follow_the_automatic_rules_unless_they_are_paused() {
        let rule = |number, is_automatic| FileRule {
            from: Grantee::Peer(peer(number)),
            most_bytes: 1,
            dir: None,
            is_automatic,
        };
        let grant = |number, permission| Grant::new(Grantee::Peer(peer(number)), permission, Vec::new());
        let config = Config { file_rules: vec![rule(1, true), rule(3, false)], ..config() };
        let paused = Grant { is_paused: true, ..grant(4, Permission::Operator) };
        let list =
            ContactList { permissions: vec![grant(2, Permission::Files), paused], ..ContactList::default() };
        let (tunnels, file_rules) = combine_permissions(&config, &list);
        assert!(tunnels.grants.is_empty());
        let senders = file_rules.into_iter().map(|rule| rule.from);
        assert!(senders.eq([1, 2, 3].map(|number| Grantee::Peer(peer(number)))));
    }

    #[test]
    fn a_permission_reaches_the_tunnels_and_ends_with_its_contact() {
        let pi = PeerId::random();
        let is_served = |cx: &Context<'_>| cx.tunnels.get().expect("built").has_grants_to(&Grantee::Peer(pi));
        node(&config()).with_contacts(|contacts, cx| {
            contacts.add(nick("pi"), pi, [1; 32]).expect("a free name");
            contacts.apply(cx);
            assert_eq!(contacts.allow("pi", &[Permission::Operator], None, cx), Ok(Grantee::Peer(pi)));
            assert!(is_served(cx));
            assert!(contacts.remove(pi, cx).is_empty());
            assert!(!is_served(cx));
            assert_eq!(contacts.allow("pi", &[Permission::Operator], None, cx), Err(no_contact("pi")));
        });
    }

    #[test]
    fn revoking_a_permission_that_is_also_configured_is_reported() {
        let pi = PeerId::random();
        let mut config = config();
        config.tunnels.grants.push((Service::Control, Grantee::Peer(pi)));
        node(&config).with_contacts(|contacts, cx| {
            contacts.grant(pi, &[Permission::Operator], cx).expect("room for it");
            let result = contacts.disallow(&pi.to_string(), &[], cx);
            assert!(matches!(result, Err(Refusal::Contact(why)) if why.contains("still allows")));
            assert!(!contacts.stored().has_grants(&Grantee::Peer(pi)));
        });
    }
}
