//! A node's contacts, the permissions that its user has granted, and the state file that stores both.
//!
//! Each change starts a write of the file and sets [`Paired::is_changed`], so that the node applies it before
//! its next event. `settings/contacts.rs` has the format.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};
use warren_base::{faults::FaultList, store::StateFile};
use warren_model::{
    Nick, PeerName, Permission,
    dating::Steady,
    features,
    grantee::Grantee,
    limits::{GRANTS, NICK_BYTES},
    naming::{Naming, Validity},
    relation::{Relation, With},
};
use warren_net::internal::{
    connections::address_book::{Book, Source},
    limits::ADDRESS_BYTES,
    scope,
};

use crate::{
    api::Refusal,
    limits::{CONTACT_ADDRESSES, CONTACTS},
    logs,
    settings::{
        Kept,
        contacts::{self, Contact, ContactList, Grant},
        expiry::{Expiry, Reading},
    },
};

/// Maximum size of the file of contacts and permissions.
pub const CONTACTS_FILE_BYTES: u64 = 256 * 1024;

// The largest possible file must fit. As text, an address takes less than three times its binary size. Each
// contact, former name of a contact, and permission takes a line of less than 300 bytes.
const _: () = assert!(
    CONTACTS * CONTACT_ADDRESSES * 3 * ADDRESS_BYTES
        + (2 * CONTACTS + GRANTS + contacts::EXPIRED_GRANTS) * 300
        < CONTACTS_FILE_BYTES as usize
);

/// Minimum interval between two writes of the file that only store new addresses. A contact must not be able
/// to wear out the flash.
const ADDRESS_SAVE_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// How long a removed contact stays connected, without its permissions, so that it learns that its tunnels to
/// this node's ports and services are closed.
const DISCONNECT_DELAY: Duration = Duration::from_millis(300);

pub(crate) struct Paired {
    list: ContactList,
    file: StateFile,
    /// Whether the node has yet to apply a change.
    pub is_changed: bool,
    /// When to write new addresses.
    address_save_due: Option<Instant>,
    /// The earliest time for the next such write.
    earliest_address_save: Option<Instant>,
    /// When a permission expires, or the time that it has left must be written.
    expiry_review_due: Option<Instant>,
    /// Peers whose access has changed, and when to close the connections to each, the earliest first.
    pending_disconnects: Vec<(PeerId, Instant)>,
    /// The permissions that were revoked while the file could not be read. They are revoked again when it is
    /// loaded. An empty list stands for all permissions of the grantee.
    revoked_while_unreadable: Vec<(Grantee, Vec<Permission>)>,
}

impl Paired {
    /// Loads the file from the state directory, if there is one.
    pub(crate) fn open(kept: Option<&Kept>, faults: &FaultList) -> Self {
        let path = if features::PAIRING.is_built { kept.map(Kept::contacts) } else { None };
        let (file, bytes) = StateFile::open(path.as_deref(), CONTACTS_FILE_BYTES, faults);
        let list = if features::PAIRING.is_built { Self::read(&file, bytes) } else { ContactList::default() };
        Paired {
            list,
            file,
            is_changed: false,
            address_save_due: None,
            earliest_address_save: None,
            expiry_review_due: None,
            pending_disconnects: Vec::new(),
            revoked_while_unreadable: Vec::new(),
        }
    }

    /// Parses the contents of the file, and marks the file as damaged if they are invalid.
    fn read(file: &StateFile, bytes: Option<Vec<u8>>) -> ContactList {
        let Some(bytes) = bytes else { return ContactList::default() };
        let (list, is_damaged) = ContactList::parse(&bytes);
        // An empty file is damaged, since the node always writes a header line.
        if is_damaged || bytes.is_empty() {
            file.set_damaged();
        }
        list
    }

    /// Loads the file if it has become readable since it was opened, and reapplies the changes made since the
    /// start. Returns whether it has loaded the file.
    pub(crate) fn take_recovered(&mut self) -> bool {
        let Some(bytes) = self.file.take_recovered() else { return false };
        let since_start = std::mem::replace(&mut self.list, Self::read(&self.file, bytes));
        for (grantee, permissions) in std::mem::take(&mut self.revoked_while_unreadable) {
            self.withdraw(&grantee, &permissions);
        }
        // These calls fail only if the list is full. That is ignored, because the user was already warned
        // that these changes were not stored.
        for Contact { name, peer, secret, .. } in since_start.contacts {
            let _ = self.add(self.choose_unused_name(&name, &peer), peer, secret);
        }
        for Grant { to, permission, namings, expiry, .. } in since_start.permissions {
            let _ = self.grant_while_named(&to, &[permission], &namings, expiry);
        }
        true
    }

    pub(crate) fn list(&self) -> &ContactList {
        &self.list
    }

    /// Returns the secret shared with each contact, by which the two find each other in the mainline DHT.
    pub(crate) fn relations(&self) -> impl Iterator<Item = Relation> {
        let relation =
            |contact: &Contact| Relation { secret: contact.secret, with: With::Peer(contact.peer) };
        self.list.contacts.iter().map(relation)
    }

    /// Resolves a peer ID, the name of a contact, or the end of a contact's ID.
    pub(crate) fn resolve(&self, name: &PeerName) -> Result<PeerId, Refusal> {
        let mut contacts = self.list.contacts.iter().map(|contact| (&contact.peer, Some(&contact.name)));
        name.resolve(&mut contacts).map_err(Refusal::PeerName)
    }

    /// Keeps a command that changes a contact from acting on one whose name only looks like `name`.
    pub(crate) fn check_spelling(&self, name: &PeerName, peer: &PeerId) -> Result<(), Refusal> {
        let (PeerName::Word(word), Some(contact)) = (name, self.list.get(peer)) else { return Ok(()) };
        let letters = |name: &Nick| Vec::from_iter(name.as_str().chars().flat_map(char::to_lowercase));
        if letters(word) == letters(&contact.name) || peer.to_base58().ends_with(word.as_str()) {
            return Ok(());
        }
        Err(Refusal::Contact(format!(
            "'{word}' only looks like '{}', and nothing was changed; if you mean that device, give its exact name",
            contact.name
        )))
    }

    /// Whether a peer or room has a stored permission.
    pub(crate) fn has_grants(&self, grantee: &Grantee) -> bool {
        self.list.grants_to(grantee).next().is_some()
    }

    /// Checks that a name is valid and not used by a contact other than `peer`, which may be unknown yet.
    pub(crate) fn check_name(&self, name: &Nick, peer: Option<&PeerId>) -> Result<(), Refusal> {
        contacts::name(name.as_str()).map_err(Refusal::Contact)?;
        match self.list.called(name).filter(|other| Some(&other.peer) != peer) {
            Some(Contact { name: other, .. }) => Err(Refusal::Contact(format!(
                "a contact is called '{other}' already; choose another name, or 'warren contacts remove {other}'"
            ))),
            None => Ok(()),
        }
    }

    /// Chooses a name for a peer that the user has not named: its present name, or else one like its
    /// nickname.
    ///
    /// The name is never one that another contact has or had. Otherwise a peer could pick up the permissions
    /// that a configuration gives to that name.
    pub(crate) fn choose_unused_name(&self, nick: &Nick, peer: &PeerId) -> Nick {
        if let Some(contact) = self.list.get(peer) {
            return contact.name.clone();
        }
        let word: String = nick.as_str().chars().filter(|c| contacts::is_in_name(*c)).collect();
        let mut stem = word.trim_start_matches(['-', '.']);
        // Leave 4 bytes for a suffix up to `-999`.
        if stem.is_empty() || stem.len() + 4 > NICK_BYTES {
            stem = "contact";
        }
        let is_free = |name: &Nick| {
            self.list.called(name).is_none()
                && self.list.peer_by_former_name(name).is_none_or(|other| other == *peer)
        };
        let numbered = |number| if number == 1 { stem.into() } else { format!("{stem}-{number}") };
        (1..1000_u32).find_map(|number| numbered(number).parse().ok().filter(is_free)).unwrap_or(nick.clone())
    }

    /// Makes a peer a contact. An existing contact gets the new name and secret, and keeps its permissions.
    pub(crate) fn add(&mut self, name: Nick, peer: PeerId, secret: [u8; 32]) -> Result<(), Refusal> {
        self.check_name(&name, Some(&peer))?;
        let addrs = self.remove_from_list(&peer).map(|contact| contact.addrs).unwrap_or_default();
        if self.list.contacts.len() >= CONTACTS {
            return Err(Refusal::Contact("there are too many contacts; remove one first".into()));
        }
        self.list.former.retain(|(other, _)| *other != name);
        // `marked(false)` clears the nickname's flag that says that another member used the name first.
        self.list.contacts.push(Contact { name: name.marked(false), peer, secret, addrs });
        self.pending_disconnects.retain(|(other, _)| *other != peer);
        self.mark_changed_and_save();
        Ok(())
    }

    /// Removes a contact and its permissions.
    pub(crate) fn remove(&mut self, peer: PeerId, now: Instant) {
        logs::access(format_args!("the contact {} is removed", self.list.label(&Grantee::Peer(peer))));
        self.remove_from_list(&peer);
        self.disconnect_soon(peer, now);
        self.withdraw(&Grantee::Peer(peer), &[]);
    }

    /// Has [`Self::poll`] return a peer after [`DISCONNECT_DELAY`].
    pub(crate) fn disconnect_soon(&mut self, peer: PeerId, now: Instant) {
        self.pending_disconnects.retain(|(other, _)| *other != peer);
        self.pending_disconnects.push((peer, now + DISCONNECT_DELAY));
    }

    /// Grants all of the permissions, or none if there would be too many.
    pub(crate) fn grant_all(&mut self, grantee: &Grantee, permissions: &[Permission]) -> Result<(), Refusal> {
        self.grant_while_named(grantee, permissions, &[], None)
    }

    /// Like [`Self::grant_all`], but the permissions last only while the grantee keeps the names `namings` in
    /// the rosters of private rooms, and until their `expiry`. If the grantee already has one of the
    /// permissions, these conditions replace its earlier ones. An `expiry` for a permanent permission is
    /// refused, since the user may rely on that permission to reach this machine.
    pub(crate) fn grant_while_named(
        &mut self,
        to: &Grantee,
        permissions: &[Permission],
        namings: &[Naming],
        expiry: Option<Expiry>,
    ) -> Result<(), Refusal> {
        let is_made_temporary = |grant: &&Grant| {
            expiry.is_some() && grant.expiry.is_none() && permissions.contains(&grant.permission)
        };
        if let Some(Grant { permission, .. }) = self.list.grants_to(to).find(is_made_temporary) {
            return Err(Refusal::Contact(format!(
                "the permission '{permission}' is permanent already, so nothing was changed; leave it out, or revoke it first with \
                 'warren allow --undo'"
            )));
        }
        let before = self.list.permissions.clone();
        for &permission in permissions {
            let new = Grant { expiry: expiry.clone(), ..Grant::new(to.clone(), permission, namings.into()) };
            match self
                .list
                .permissions
                .iter_mut()
                .find(|grant| grant.to == *to && grant.permission == permission)
            {
                Some(grant) => *grant = new,
                None => self.list.permissions.push(new),
            }
            if self.list.grant_line_count() > GRANTS {
                self.list.permissions = before;
                return Err(Refusal::Contact("there are too many permissions; withdraw some first".into()));
            }
        }
        self.list.expired.retain(|(other, permission)| other != to || !permissions.contains(permission));
        for permission in permissions {
            self.log(
                to,
                permission,
                if expiry.is_some() { "is granted for a limited time" } else { "is granted" },
            );
        }
        self.mark_changed_and_save();
        Ok(())
    }

    /// Reviews the permissions that depend on roster names. One is paused while this node cannot tell whether
    /// such a name still holds, and resumes when it does. Revokes and returns those whose device was renamed
    /// or removed.
    pub(crate) fn review_names(&mut self, validity: &dyn Fn(&Naming) -> Validity) -> Vec<Grant> {
        let mut ended = Vec::new();
        for grant in &mut self.list.permissions {
            // `Validity` is ordered from the best to the worst.
            let worst = grant.namings.iter().map(validity).max().unwrap_or(Validity::Holds);
            let is_paused = worst != Validity::Holds;
            if grant.is_paused != is_paused {
                grant.is_paused = is_paused;
                self.is_changed = true;
            }
            if worst == Validity::Ended {
                ended.push(grant.clone());
            }
        }
        for grant in &ended {
            self.end_grants(
                &grant.to,
                &[grant.permission],
                "is revoked, since it has lost its name in a roster",
            );
        }
        ended
    }

    pub(crate) fn has_expiring_grants(&self) -> bool {
        self.list.permissions.iter().any(|grant| grant.expiry.is_some())
    }

    /// Revokes and returns the permissions that have expired, and stores how long the others still last.
    pub(crate) fn review_expiries(&mut self, clocks: Reading, now: Instant) -> Vec<Grant> {
        let mut must_save = false;
        let mut expired = Vec::new();
        self.expiry_review_due = None;
        for grant in &mut self.list.permissions {
            let Some(expiry) = &mut grant.expiry else { continue };
            must_save |= expiry.update(clocks);
            if expiry.left(clocks.steady).is_zero() {
                expired.push(grant.clone());
            } else {
                let due = now.checked_add(expiry.next_update_in(clocks.steady));
                self.expiry_review_due = self.expiry_review_due.into_iter().chain(due).min();
            }
        }
        for grant in &expired {
            self.list.add_expired(grant.to.clone(), grant.permission);
            self.end_grants(&grant.to, &[grant.permission], "has expired");
        }
        if must_save {
            self.save();
        }
        expired
    }

    /// Revokes permissions of a grantee, or all of them if the list is empty.
    pub(crate) fn withdraw(&mut self, grantee: &Grantee, permissions: &[Permission]) {
        self.list.expired.retain(|(other, _)| other != grantee || !permissions.is_empty());
        self.end_grants(grantee, permissions, "is revoked");
    }

    /// Removes permissions as [`Self::withdraw`] does. `event` tells the log what has happened to each.
    fn end_grants(&mut self, grantee: &Grantee, permissions: &[Permission], event: &str) {
        let entry = (grantee.clone(), permissions.to_vec());
        // `obstacle` is set while the file rejects all writes, as it does while it cannot be read.
        if self.file.obstacle().is_some() && !self.revoked_while_unreadable.contains(&entry) {
            self.revoked_while_unreadable.push(entry);
        }
        let is_revoked = |permission: &Permission| permissions.is_empty() || permissions.contains(permission);
        for grant in self.list.grants_to(grantee).filter(|grant| is_revoked(&grant.permission)) {
            self.log(grantee, &grant.permission, event);
        }
        self.list.permissions.retain(|grant| grant.to != *grantee || !is_revoked(&grant.permission));
        self.mark_changed_and_save();
    }

    fn log(&self, grantee: &Grantee, permission: &Permission, event: &str) {
        logs::access(format_args!("the permission '{permission}' of {} {event}", self.list.label(grantee)));
    }

    /// Returns the file, so that a caller can wait until a change is stored.
    pub(crate) fn file(&self) -> &StateFile {
        &self.file
    }

    /// Adds the contacts' last known addresses to the address book, in place of those that the book has saved
    /// itself. Both together could fill a peer's entry, and no newly reported address would displace them.
    pub(crate) fn fill_address_book(&self, book: &mut Book, now: Instant) {
        for Contact { peer, addrs, .. } in
            self.list.contacts.iter().filter(|contact| !contact.addrs.is_empty())
        {
            // Compares by prefix, since a contact's address may end with `/p2p/PEER`, and the book's do not.
            let is_other =
                |addr: &Multiaddr| !addrs.iter().any(|own| own.as_ref().starts_with(addr.as_ref()));
            book.learn(*peer, addrs.clone(), Source::Saved, now);
            let all: Vec<Multiaddr> = book.addresses(*peer).map(|(addr, _)| addr.clone()).collect();
            for addr in all.iter().filter(|addr| is_other(addr)) {
                book.forget_source(*peer, Some(addr), Source::Saved);
            }
        }
    }

    /// Stores the best addresses that the address book has for a peer, if that peer is a contact. The book
    /// forgets peers, but a contact must still be found next month.
    pub(crate) fn note_addresses(&mut self, peer: PeerId, book: &Book, now: Instant) {
        if !features::PAIRING.is_built {
            return;
        }
        let Some(contact) = self.list.contacts.iter_mut().find(|contact| contact.peer == peer) else {
            return;
        };
        let mut addrs = book.dialable(peer);
        addrs.retain(|addr| !addr.to_string().contains(char::is_whitespace));
        // The book lists relayed addresses last. Keep one, since it stays valid when the peer's ports change.
        if let Some(first_relayed @ 1..) = addrs.iter().position(scope::is_circuit) {
            addrs.swap(first_relayed, first_relayed.min(CONTACT_ADDRESSES - 1));
        }
        addrs.truncate(CONTACT_ADDRESSES);
        if addrs.iter().any(|addr| !contact.addrs.contains(addr)) {
            contact.addrs = addrs;
            self.address_save_due = Some(self.earliest_address_save.unwrap_or(now));
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let disconnect_due = self.pending_disconnects.first().map(|(_, due)| *due);
        // Without an expiring permission, no review comes that would clear its time.
        let expiry_due = if self.has_expiring_grants() { self.expiry_review_due } else { None };
        [self.address_save_due, expiry_due, disconnect_due].into_iter().flatten().min()
    }

    /// Writes new addresses if that is due. Returns a peer whose connections should be closed now.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<PeerId> {
        if self.address_save_due.is_some_and(|due| due <= now) {
            self.earliest_address_save = Some(now + ADDRESS_SAVE_INTERVAL);
            self.save();
        }
        let &(peer, due) = self.pending_disconnects.first()?;
        if now < due {
            return None;
        }
        self.pending_disconnects.remove(0);
        Some(peer)
    }

    /// Writes any pending addresses and the time that permissions have left, and waits until the file is
    /// written.
    pub(crate) async fn end(&mut self, now: Steady) {
        for expiry in self.list.permissions.iter_mut().filter_map(|grant| grant.expiry.as_mut()) {
            expiry.stop(now);
        }
        if self.address_save_due.is_some() || self.has_expiring_grants() {
            self.save();
        }
        self.file.flush().await;
    }

    /// Removes a contact from the list, and records its name as a former name.
    fn remove_from_list(&mut self, peer: &PeerId) -> Option<Contact> {
        let ContactList { contacts, former, .. } = &mut self.list;
        let contact = contacts.remove(contacts.iter().position(|contact| contact.peer == *peer)?);
        if former.len() >= CONTACTS {
            former.remove(0);
        }
        former.push((contact.name.clone(), *peer));
        Some(contact)
    }

    /// Notes a change for the node to apply, and starts writing the file.
    fn mark_changed_and_save(&mut self) {
        self.is_changed = true;
        self.save();
    }

    fn save(&mut self) {
        self.address_save_due = None;
        self.file.write(self.list.text().into_bytes());
    }
}

#[cfg(test)]
mod tests {
    use warren_model::testing::nick;

    use super::*;

    #[test]
    fn a_name_is_bound_to_one_key() {
        let (mut paired, pi, eve) =
            (Paired::open(None, &FaultList::default()), PeerId::random(), PeerId::random());
        assert_eq!(
            paired
                .add(nick("pi"), pi, [1; 32])
                .and(paired.grant_all(&Grantee::Peer(pi), &[Permission::Files])),
            Ok(())
        );
        assert!(
            paired.add(nick("P1"), eve, [2; 32]).is_err() && paired.add(nick("a b"), eve, [2; 32]).is_err()
        );
        assert_eq!(paired.add(nick("nas"), pi, [3; 32]), Ok(()), "it has paired again");
        assert!(paired.relations().map(|relation| relation.secret).eq([[3; 32]]));
        assert!(paired.has_grants(&Grantee::Peer(pi)));
        for (wanted, peer, given) in [
            ("pi", eve, "pi-2"),
            ("nas", eve, "nas-2"),
            ("Ada L.", eve, "AdaL."),
            ("-", eve, "contact"),
            ("x", pi, "nas"),
        ] {
            assert_eq!(paired.choose_unused_name(&nick(wanted), &peer), nick(given));
        }
    }

    #[test]
    fn a_removed_contact_loses_its_permissions_and_then_its_connections() {
        let (mut paired, pi, now) =
            (Paired::open(None, &FaultList::default()), PeerId::random(), Instant::now());
        assert_eq!(
            paired
                .add(nick("pi"), pi, [1; 32])
                .and(paired.grant_all(&Grantee::Peer(pi), &[Permission::Operator])),
            Ok(())
        );
        paired.remove(pi, now);
        assert!(!paired.has_grants(&Grantee::Peer(pi)) && paired.relations().next().is_none());
        let due = paired.next_timeout().expect("a time");
        assert_eq!([now, due, due].map(|time| paired.poll(time)), [None, Some(pi), None]);
    }

    #[test]
    fn a_contact_keeps_its_relay_and_leaves_room_for_new_addresses() {
        let (mut paired, pi, now) =
            (Paired::open(None, &FaultList::default()), PeerId::random(), Instant::now());
        let at = |ports: std::ops::Range<u16>| {
            ports.map(|port| format!("/ip4/11.0.0.1/tcp/{port}").parse::<Multiaddr>().expect("an address"))
        };
        let circuit = format!("/ip4/11.0.0.2/tcp/1/p2p/{}/p2p-circuit", PeerId::random());
        let mut book = Book::new(PeerId::random());
        book.learn(pi, at(1..7).chain(circuit.parse()), Source::Identify, now);
        assert_eq!(paired.add(nick("pi"), pi, [1; 32]), Ok(()));
        paired.note_addresses(pi, &book, now);
        let mut book = Book::new(PeerId::random());
        book.learn(pi, at(11..15), Source::Saved, now);
        paired.fill_address_book(&mut book, now);
        book.learn(pi, at(21..22), Source::Mdns, now);
        let addrs = book.dialable(pi);
        assert_eq!(addrs.len(), CONTACT_ADDRESSES + 1);
        assert!(addrs.iter().any(scope::is_circuit), "{addrs:?}");
    }

    #[test]
    fn no_timer_is_left_when_the_last_expiring_permission_is_withdrawn_or_made_permanent() {
        let laptop = Grantee::Peer(PeerId::random());
        let clocks = Reading { time_ms: 0, is_confirmed: true, steady: 0 };
        for is_withdrawn in [true, false] {
            let mut paired = Paired::open(None, &FaultList::default());
            let expiry = Expiry::after(Duration::from_secs(60), clocks);
            assert_eq!(paired.grant_while_named(&laptop, &[Permission::Files], &[], Some(expiry)), Ok(()));
            assert!(paired.review_expiries(clocks, Instant::now()).is_empty());
            assert!(paired.next_timeout().is_some());
            if is_withdrawn {
                paired.withdraw(&laptop, &[]);
            } else {
                assert_eq!(paired.grant_all(&laptop, &[Permission::Files]), Ok(()));
            }
            assert_eq!(paired.next_timeout(), None);
        }
    }

    #[test]
    fn contacts_and_permissions_have_limits() {
        let mut paired = Paired::open(None, &FaultList::default());
        // Digits have twins among the direct messages, but not among each other.
        let mut add = |number| paired.add(nick(&format!("n{number}")), PeerId::random(), [0; 32]);
        assert_eq!((0..2 * CONTACTS).filter(|number| add(*number).is_ok()).count(), CONTACTS);
        let ports: Vec<Permission> =
            (1..=GRANTS + 1).map(|port| port.to_string().parse().expect("a port")).collect();
        let grantee = Grantee::Peer(PeerId::random());
        assert!(paired.grant_all(&grantee, &ports).is_err() && !paired.has_grants(&grantee));
        assert_eq!(paired.grant_all(&grantee, &ports[1..]), Ok(()));
    }
}
