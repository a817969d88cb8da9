//! The hub's role: decides which calling devices become leaves, and carries out the user's commands to
//! invite, approve, rename, remove and list them.
//!
//! The stored state is in the [`Registry`], which identifies a room by its meeting point, and calls that its
//! fleet.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, identity::Keypair};
use warren_base::{
    faults::{ActiveFault, FaultList, Kind, faults},
    random,
    store::StateFile,
};
use warren_model::{
    Nick, Role, Room, Secret, Subject,
    cursor::author_of,
    invitation::{
        secret::Seed,
        terms::{InvitationId, Terms},
    },
    label, leaf,
    roster_name::RosterName,
};
use warren_private::{OpenInvitation, PrivateError, invitation_id};
use warren_rooms::{FarEnd, RoomError, Rooms};

use super::{
    links::{LinkOutput, Links, fault_subject},
    naming::Naming,
    registry::{self, AdmissionError, Enrolment, LeafInvitation, NameUse, Registry},
    wire::Greeting,
};
use crate::{
    api::{
        Refusal,
        devices::DeviceFault,
        roster::{DroppedCommands, Fleet, LeafDevice, LeafState},
    },
    directory::leaves::{FoundLeaf, LeafList},
    logs,
};

/// Number of random bytes in the seed (the secret) of an invitation. They only distinguish a hub's
/// invitations; the other 12 bytes prove who has created the invitation.
const NONCE_BYTES: usize = 4;

/// Bytes of the proof of a removal.
pub(super) const REMOVAL_BYTES: usize = 16;

pub(crate) struct Hub {
    pub(super) registry: Registry,
    /// This node's key, from which the seeds of invitations are derived.
    key: Keypair,
    /// The IDs of the ledgers that already have a `LinkProgress` for every leaf of their room. A room's
    /// ledger records which messages have arrived, and is stored with the history.
    prepared_ledgers: Vec<u64>,
    /// Leaves whose forgotten removal has just been proved, and that still have their permissions.
    recalled_removals: Vec<PeerId>,
    faults: FaultList,
}

/// The result of an approval.
pub(crate) struct Approval {
    pub room: Room,
    pub peer: PeerId,
    /// The leaves that were removed because they had the approved device's name.
    pub replaced: Vec<PeerId>,
    pub dropped_commands: DroppedCommands,
}

/// The result of renaming a leaf.
pub(crate) struct Renaming {
    /// Whether the leaf's name or group has changed.
    pub is_changed: bool,
    pub dropped_commands: DroppedCommands,
}

impl Hub {
    pub(crate) fn new(registry: Registry, key: &Keypair, faults: &FaultList) -> Self {
        Hub {
            registry,
            key: key.clone(),
            prepared_ledgers: Vec::new(),
            recalled_removals: Vec::new(),
            faults: faults.clone(),
        }
    }

    /// Whether this node has ever invited a leaf.
    pub(crate) fn is_used(&self) -> bool {
        !self.registry.invitations.is_empty() || !self.registry.leaves.is_empty()
    }

    /// Whether a peer is an enrolled leaf.
    pub(crate) fn has(&self, peer: &PeerId) -> bool {
        self.registry.enrolled_leaf(peer).is_some()
    }

    /// Starts to write any unsaved changes, and returns the file.
    pub(crate) fn save(&mut self) -> &StateFile {
        self.registry.save()
    }

    /// Loads the file of leaves if it has become readable since it was opened.
    pub(crate) fn take_recovered(&mut self) {
        if let Some(bytes) = self.registry.file.take_recovered() {
            self.registry.load(bytes);
            self.prepared_ledgers.clear();
        }
    }

    /// Creates a `LinkProgress` for every leaf whenever a ledger has been loaded, so that commands are queued
    /// for the leaf. The file of leaves and the history are written separately, so after a crash the history
    /// may lack a leaf that was just approved, or have its former name.
    pub(super) fn prepare_ledgers(&mut self, rooms: &mut Rooms) {
        let ledgers = rooms.membership().room_names().iter().filter_map(|room| rooms.log().ledger_id(room));
        if !self.is_used() || !rooms.log().has_disk() {
            return;
        }
        let are_prepared = ledgers.clone().eq(self.prepared_ledgers.iter().copied());
        if are_prepared {
            return;
        }
        self.prepared_ledgers = ledgers.collect();
        let enrolled = self.registry.all(rooms).into_iter().filter(|leaf| leaf.state == LeafState::Enrolled);
        let far_ends: Vec<FarEnd> = enrolled
            .map(|leaf| FarEnd::leaf(leaf.room.clone(), author_of(leaf.peer), leaf.name.as_str()))
            .collect();
        if let Some(mut bridge) = rooms.bridge() {
            for far_end in &far_ends {
                bridge.open(far_end);
            }
        }
    }

    /// Reports a fault if `peer`, whose key is in use at two addresses, is a leaf.
    pub(crate) fn report_duplicate_key(&self, peer: &PeerId, [first, second]: &[Multiaddr; 2]) {
        let Some(Enrolment { name, .. }) = self.registry.enrolled_leaf(peer) else { return };
        let message = format!(
            "two boards run as the leaf '{name}' with the same key, at {first} and {second}, and their messages get lost or \
             repeated; stop the copy, remove its whole state directory, and enrol it under a name of its own"
        );
        faults!(self.faults, Kind::Identity).report_intermittent(&fault_subject(name.as_str()), message);
    }

    /// Fails while the file of leaves cannot be read. A change would be lost when the file is readable again.
    pub(crate) fn check_file(&self) -> Result<(), Refusal> {
        self.registry.file.obstacle().map_or(Ok(()), |why| Err(Refusal::from(PrivateError::Denied(why))))
    }

    /// Handles a caller's greeting, and returns this hub's greeting and the new link.
    ///
    /// Returns `Ok(None)` if there is no answer yet, for example because the enrolment is not on disk.
    pub(crate) fn on_call(
        &mut self,
        peer: PeerId,
        greeting: &Greeting,
        rooms: &mut Rooms,
        links: &mut Links,
    ) -> Result<Option<(Greeting, LinkOutput)>, AdmissionError> {
        self.check_removal(peer, greeting, rooms, links)?;
        if self.registry.invitation(greeting).is_none() && self.check_file().is_ok() {
            self.restore_forgotten_invitation(&greeting.seed, rooms);
        }
        let fleet = self.registry.fleet_of(&peer, greeting)?;
        let room = room_of(fleet, rooms).ok_or(AdmissionError::NotInRoom)?;
        if !rooms.log().has_disk() {
            return Err(AdmissionError::NoHistory);
        }
        if let Some(why) = rooms.bridge().and_then(|mut bridge| bridge.obstacle(&room)) {
            return Err(AdmissionError::RoomUnavailable(why));
        }
        // The hub has to know under which subject prefixes the members publish, since a new leaf must not
        // take one as its name.
        if let Some(mut bridge) = rooms.bridge() {
            bridge.track_prefixes(&room);
        }
        self.recall_naming(peer, greeting, &room, rooms, links);
        let time = unix_seconds(rooms);
        let look_up_name_use = &mut |name: &str| name_use(name, &room, rooms);
        let Some(name) = self.registry.admit(peer, greeting, time, look_up_name_use)? else {
            logs::info!("the device {peer} waits until the history of '{room}' is searched for its name");
            return Ok(None);
        };
        if self.registry.is_unstored(&peer) {
            return Ok(None);
        }
        let naming = self.proof_of_name(&peer, &room, rooms).unwrap_or_default();
        let far_end = FarEnd::leaf(room, author_of(&peer), name.as_str());
        let Some(mut bridge) = rooms.bridge() else { return Ok(None) };
        let Some(answer) = links.greeting(&peer, &far_end, &mut bridge) else { return Ok(None) };
        Ok(links
            .open(peer, far_end, greeting, &mut bridge)
            .map(|output| (Greeting { naming, ..answer }, output)))
    }

    /// Returns the proof that the user has renamed or approved a leaf.
    fn proof_of_name(&self, peer: &PeerId, room: &Room, rooms: &Rooms) -> Option<Vec<u8>> {
        let leaf = self.registry.enrolled_leaf(peer).filter(|leaf| leaf.named_at != 0)?;
        let naming = Naming {
            name: leaf.name.as_str().into(),
            group: leaf.group.as_str().into(),
            named_at: leaf.named_at,
            replaced: self.registry.predecessors(peer, leaf),
            restore_run: rooms.log().leaf_links(room)?.restore_run,
        };
        naming.to_proof(&self.key, peer, &leaf.fleet)
    }

    /// Repeats the renaming or approval of a caller, if the caller proves one that a restore has undone.
    fn recall_naming(
        &mut self,
        peer: PeerId,
        greeting: &Greeting,
        room: &Room,
        rooms: &mut Rooms,
        links: &mut Links,
    ) -> Option<()> {
        self.check_file().ok()?;
        let invitation = self.registry.invitation(greeting)?;
        let naming = Naming::from_proof(&greeting.naming, &self.key, &peer, &invitation.fleet)?;
        let is_restored = ![0, naming.restore_run].contains(&rooms.log().leaf_links(room)?.restore_run);
        if !is_restored || name_use(&naming.name, room, rooms) == NameUse::Member {
            return None;
        }
        let new = naming.to_enrolment(invitation.fleet.clone(), invitation.id)?;
        for old in self.registry.recall(peer, new, &naming.replaced)? {
            let keeps_invitation = true;
            self.remove(old, keeps_invitation, rooms, links);
            self.recalled_removals.push(old);
        }
        for (other, _) in &self.registry.moved {
            links.forget(other);
        }
        Some(())
    }

    /// Returns the proof that this hub has removed a leaf. It also says whether the leaf's invitation is closed.
    pub(super) fn proof_of_removal(&self, peer: &PeerId) -> Option<Vec<u8>> {
        let leaf = self.registry.leaves.get(peer).filter(|leaf| leaf.is_removed)?;
        let is_open =
            self.registry.invitations.iter().any(|other| other.id == leaf.invitation && other.is_open);
        self.derive_removal(peer, is_open)
    }

    fn derive_removal(&self, peer: &PeerId, keeps_invitation: bool) -> Option<Vec<u8>> {
        let input = [&b"warren leaf removal"[..], &[keeps_invitation.into()], &peer.to_bytes()].concat();
        Some(self.key.derive_secret(&input)?[..REMOVAL_BYTES].to_vec())
    }

    /// Fails if a caller proves that this hub has removed it, and repeats a forgotten removal.
    fn check_removal(
        &mut self,
        peer: PeerId,
        greeting: &Greeting,
        rooms: &mut Rooms,
        links: &mut Links,
    ) -> Result<(), AdmissionError> {
        let presented = registry::hash_of(&greeting.removal);
        for keeps_invitation in [false, true] {
            if self
                .derive_removal(&peer, keeps_invitation)
                .is_some_and(|proof| registry::hash_of(&proof) == presented)
            {
                if self.has(&peer) {
                    logs::info!("the leaf {peer} proves that it was removed after the backup of this hub");
                    self.remove(peer, keeps_invitation, rooms, links);
                    self.recalled_removals.push(peer);
                }
                return Err(AdmissionError::Removed);
            }
        }
        Ok(())
    }

    /// Returns a leaf whose forgotten removal has just been proved, and that has to lose its permissions.
    pub(crate) fn take_recalled_removal(&mut self) -> Option<PeerId> {
        self.recalled_removals.pop()
    }

    /// Creates an invitation for leaves to a private room that this node is in.
    pub(crate) fn invite(
        &mut self,
        room: &Room,
        group: Nick,
        terms: Terms,
        rooms: &Rooms,
    ) -> Result<Secret, Refusal> {
        self.check_file()?;
        let seed = random::bytes().ok().and_then(|nonce| self.seed(room, &nonce, rooms));
        let seed = seed.ok_or_else(|| {
            PrivateError::Denied("this node cannot derive the secret of an invitation".into())
        })?;
        self.add_invitation(room, group, seed, Some(terms), rooms)
    }

    /// Returns the seed of an invitation: the nonce, followed by bytes that only this hub can derive from it.
    fn seed(&self, room: &Room, nonce: &[u8; NONCE_BYTES], rooms: &Rooms) -> Option<Seed> {
        let fleet = rooms.membership().privacy().meeting_point(room);
        let derived = self
            .key
            .derive_secret(&[b"warren leaf invitation", &nonce[..], fleet.as_str().as_bytes()].concat())?;
        [&nonce[..], &derived].concat().first_chunk().copied()
    }

    /// Registers an invitation again that this hub has created but forgotten, for example after a restore.
    /// The invitation counts as closed (revoked), since the hub may also have forgotten that it was stolen.
    fn restore_forgotten_invitation(&mut self, presented_seed: &[u8], rooms: &Rooms) -> Option<Secret> {
        let nonce = presented_seed.first_chunk()?;
        let hash = registry::hash_of(presented_seed);
        let mut seeds = rooms
            .membership()
            .room_names()
            .iter()
            .filter_map(|room| Some((room, self.seed(room, nonce, rooms)?)));
        let (room, seed) = seeds.find(|(_, seed)| registry::hash_of(seed) == hash)?;
        self.add_invitation(room, leaf::GROUP.parse().ok()?, seed, None, rooms).ok()
    }

    /// Registers an invitation and returns its secret. Without `terms`, the invitation is closed.
    fn add_invitation(
        &mut self,
        room: &Room,
        group: Nick,
        seed: Seed,
        terms: Option<Terms>,
        rooms: &Rooms,
    ) -> Result<Secret, Refusal> {
        let is_open = terms.is_some();
        let terms = terms.unwrap_or_default();
        let local = rooms.membership().local();
        // A leaf has no use for the ID of the room.
        let mut secret =
            Secret::new(Role::Member, unix_seconds(rooms), Default::default(), seed, &local.to_bytes());
        secret.is_leaf = true;
        secret.lifetime = terms.lifetime;
        let new = LeafInvitation {
            fleet: rooms.membership().privacy().meeting_point(room),
            id: invitation_id(&secret).map_err(|e| PrivateError::Denied(e.to_string()))?,
            group,
            is_open,
            is_once: terms.is_once,
            hash: registry::hash_of(&seed),
            expires: secret.expires(),
        };
        self.registry.add_invitation(new, unix_seconds(rooms)).ok_or_else(|| {
            PrivateError::Denied("too many invitations of leaves are open; revoke some".into())
        })?;
        Ok(secret)
    }

    /// Closes an invitation and returns its room, or `None` if no open invitation for leaves has this ID.
    pub(crate) fn revoke(&mut self, id: InvitationId, rooms: &Rooms) -> Option<Room> {
        let room =
            room_of(&self.registry.invitations.iter().find(|invitation| invitation.id == id)?.fleet, rooms)?;
        self.registry.close_invitations(&|invitation| invitation.id == id).pop().map(|_| room)
    }

    /// Closes the invitations to a room. Returns whether any was open.
    pub(crate) fn revoke_all(&mut self, room: &Room, rooms: &Rooms) -> bool {
        let fleet = rooms.membership().privacy().meeting_point(room);
        !self.registry.close_invitations(&|invitation| invitation.fleet == fleet).is_empty()
    }

    /// Rejects a member's name if its person or device part looks like the name of a leaf of the room. A part
    /// that is already in the roster is accepted, since it adds no new look-alike.
    pub(crate) fn check_member_name(
        &self,
        name: &RosterName,
        room: &Room,
        rooms: &Rooms,
    ) -> Result<(), Refusal> {
        let Ok(roster) = rooms.roster(room) else { return Ok(()) };
        let fleet = rooms.membership().privacy().meeting_point(room);
        for part in name.whole().as_str().split('/').filter(|part| !roster.has_given_name(part)) {
            if let Some(twin) = self.look_alike_label(part, &fleet) {
                return Err(PrivateError::Denied(format!(
                    "'{part}' looks like the leaf {twin}; choose another name, or remove that leaf first"
                ))
                .into());
            }
        }
        Ok(())
    }

    /// Returns the label of a leaf whose name looks like `name`.
    fn look_alike_label(&self, name: &str, fleet: &Room) -> Option<String> {
        let key = leaf::name_key(name);
        let mut present = self.registry.leaves.iter().filter(|(_, enrolment)| !enrolment.is_removed);
        let (peer, twin) =
            present.find(|(_, enrolment)| enrolment.key == key && enrolment.fleet == *fleet)?;
        Some(label::device(peer, twin.name.as_str(), ""))
    }

    /// Removes a leaf and, unless `keeps_invitation`, closes its invitation. Returns the invitation's ID if
    /// this call has closed it.
    pub(crate) fn remove(
        &mut self,
        peer: PeerId,
        keeps_invitation: bool,
        rooms: &mut Rooms,
        links: &mut Links,
    ) -> Option<InvitationId> {
        let Enrolment { fleet, invitation, .. } = self.registry.remove(&peer)?.clone();
        links.forget(&peer);
        if let Some(room) = room_of(&fleet, rooms)
            && let Some(mut bridge) = rooms.bridge()
        {
            bridge.close(&room, author_of(&peer));
        }
        self.registry.close_invitations(&|other| other.id == invitation && !keeps_invitation).pop()
    }

    /// Returns a leaf that has lost its name by moving to another room of this hub, or by a recalled [`Naming`].
    /// Drops the commands that are queued for it in a room that it has left.
    pub(crate) fn take_moved(&mut self, rooms: &mut Rooms) -> Option<PeerId> {
        let (peer, fleet) = self.registry.moved.pop()?;
        if let Some(room) = fleet.and_then(|fleet| room_of(&fleet, rooms))
            && let Some(mut bridge) = rooms.bridge()
        {
            bridge.close(&room, author_of(&peer));
        }
        Some(peer)
    }

    /// Returns the commands that a leaf's removal would drop.
    fn waiting_commands(peer: &PeerId, room: &Room, rooms: &Rooms) -> DroppedCommands {
        let progress = rooms.log().leaf_links(room).and_then(|links| links.get(author_of(peer)));
        match progress
            .filter(|progress| progress.first_unacknowledged_command.is_some())
            .map(|progress| progress.commands)
        {
            None => DroppedCommands::None,
            // Only retained messages are queued, or commands that were stored without a count.
            Some(0) => DroppedCommands::Unknown,
            Some(count) => DroppedCommands::Counted(count),
        }
    }

    /// Gives a leaf a new name, and with `GROUP/NAME` also a new group.
    pub(crate) fn rename(
        &mut self,
        leaf: &FoundLeaf,
        name: &RosterName,
        rooms: &mut Rooms,
        links: &mut Links,
    ) -> Result<Renaming, Refusal> {
        self.check_file()?;
        let Some(mut new) = self.registry.enrolled_leaf(&leaf.peer).cloned() else {
            return Err(PrivateError::Denied(format!("'{}' is no leaf of this node", leaf.name)).into());
        };
        let own_name = name.whole().as_str().rsplit('/').next().unwrap_or_default();
        let Some(own_name) = own_name.parse::<Nick>().ok().filter(|name| leaf::is_name(name.as_str())) else {
            return Err(Refusal::LeafName(format!(
                "'{own_name}' is no name for a leaf; give {}",
                leaf::NAME_RULE
            )));
        };
        let key = leaf::name_key(own_name.as_str());
        if key != new.key {
            self.check_name_is_free(&own_name, &new.fleet, &leaf.room, rooms)?;
        }
        let group = if name.device().is_some() { name.person() } else { &new.group };
        let is_changed = own_name != new.name || *group != new.group;
        new.group = group.clone();
        new.name = own_name;
        new.key = key;
        new.named_at = self.registry.next_named_at(unix_seconds(rooms));
        let far_end = FarEnd::leaf(leaf.room.clone(), author_of(&leaf.peer), new.name.as_str());
        self.registry.rename(leaf.peer, new);
        // The leaf learns its name from the next greeting.
        links.close(&leaf.peer);
        let mut bridge = rooms.bridge();
        let dropped_commands = match bridge.as_mut().and_then(|bridge| bridge.open(&far_end)) {
            Some(progress) if progress.has_dropped_commands => DroppedCommands::Unknown,
            _ => DroppedCommands::None,
        };
        Ok(Renaming { is_changed, dropped_commands })
    }

    /// Rejects a leaf's new name if another device has it, or if the leaf could overwrite the subjects of
    /// members.
    fn check_name_is_free(
        &self,
        name: &Nick,
        fleet: &Room,
        room: &Room,
        rooms: &mut Rooms,
    ) -> Result<(), Refusal> {
        let obstacle = match self.look_alike_label(name.as_str(), fleet) {
            // A label begins with the name, which has no spaces.
            Some(twin) if twin.split(' ').next() == Some(name.as_str()) => {
                format!("is taken by the leaf {twin}")
            }
            Some(twin) => format!("looks like the leaf {twin}"),
            None if leaf::looks_reserved(name.as_str()) => {
                "looks like the reserved subject prefix 'all' or 'to'".into()
            }
            None => match name_use(name.as_str(), room, rooms) {
                NameUse::Unused => return Ok(()),
                NameUse::Member => "looks like the name of a member".into(),
                NameUse::Prefix => "is a subject prefix under which members publish".into(),
                NameUse::Unknown => {
                    return Err(Refusal::LeafName(format!(
                        "the hub is still searching its history for subjects under '{name}'; try again in a moment"
                    )));
                }
            },
        };
        Err(Refusal::LeafName(format!("'{name}' {obstacle}; choose another name")))
    }

    /// Enrols a device that waits for approval, and removes the leaf that has exactly its name. If that leaf is
    /// online, the approval fails unless `is_forced`.
    pub(crate) fn approve(
        &mut self,
        FoundLeaf { peer, room, .. }: FoundLeaf,
        is_forced: bool,
        rooms: &mut Rooms,
        links: &mut Links,
    ) -> Result<Approval, Refusal> {
        let applicant = self.registry.applicant(&peer).ok_or(RoomError::NotAMember(peer))?;
        let named_at = self.registry.next_named_at(unix_seconds(rooms));
        let new = Enrolment { named_at, ..applicant.enrolment.clone() };
        if rooms.roster(&room)?.has_name(new.name.as_str()) {
            return Err(PrivateError::Denied(format!(
                "a member is called '{}' by now, or looks like it; give the device another --nick",
                new.name
            ))
            .into());
        }
        let replaced = self.registry.leaves_replaced_by(&new);
        if replaced.is_empty()
            && let Some(twin) = self.look_alike_label(new.name.as_str(), &new.fleet)
        {
            return Err(PrivateError::Denied(format!(
                "'{}' looks like the leaf {twin}; rename or remove that leaf first, or give the device another --nick",
                new.name
            )).into());
        }
        if let Some(old) = replaced.iter().find(|old| !is_forced && links.has(old)) {
            return Err(PrivateError::Denied(format!(
                "the leaf {} is online, and the device would replace it for good; to keep both, rename that leaf or start the \
                 device with another --nick; to replace it, give --force",
                label::device(old, new.name.as_str(), "")
            )).into());
        }
        let far_end = FarEnd::leaf(room.clone(), author_of(&peer), new.name.as_str());
        let dropped_commands =
            replaced.first().map(|old| Self::waiting_commands(old, &room, rooms)).unwrap_or_default();
        self.registry.enrol(peer, new).map_err(|e| PrivateError::Denied(e.to_string()))?;
        // Count the approval as a contact. Otherwise the leaf would be overdue until its next call.
        let now = unix_seconds(rooms);
        if let Some(mut bridge) = rooms.bridge()
            && let Some(progress) = bridge.open_in_advance(&far_end)
        {
            progress.last_contact_secs = now;
        }
        // A leaf that is only replaced gives no reason to close its invitation.
        let keeps_invitation = true;
        for old in &replaced {
            self.remove(*old, keeps_invitation, rooms, links);
        }
        Ok(Approval { room, peer, replaced, dropped_commands })
    }

    /// Lists a room's leaves and the open invitations for leaves. With a `subject`, the entry of each leaf
    /// that receives the subject also says whether the leaf has its retained message.
    pub(crate) fn fleet(
        &self,
        room: &Room,
        subject: Option<&Subject>,
        rooms: &Rooms,
        links: &Links,
    ) -> Fleet {
        let fleet = rooms.membership().privacy().meeting_point(room);
        let leaf_links = rooms.log().leaf_links(room);
        // The subject, and the log's offset just after its retained message.
        let retained = subject.and_then(|subject| {
            Some((subject, rooms.log().history().retained_value(room, subject.hash())?.offsets().end))
        });
        let hub_faults = self.faults.active(Instant::now());
        let device = |peer: &PeerId, enrolment: &Enrolment, state| {
            let progress =
                leaf_links.and_then(|links| links.get(author_of(peer))).cloned().unwrap_or_default();
            let retained_for_leaf = retained.filter(|(subject, _)| {
                FarEnd::leaf(room.clone(), 0, enrolment.name.as_str()).is_for_leaf(subject.as_str())
            });
            LeafDevice {
                peer: *peer,
                group: enrolment.group.clone(),
                name: enrolment.name.clone(),
                state,
                version: enrolment.version.clone(),
                is_online: links.has(peer),
                last_seen: if links.has(peer) { unix_seconds(rooms) } else { progress.last_contact_secs },
                backlog: progress.backlog,
                awaits_commands: progress.first_unacknowledged_command.is_some(),
                // `missed` has the end offsets of the large payloads that the leaf did not get.
                has_value: retained_for_leaf
                    .map(|(_, end)| progress.acknowledged_offset >= end && !progress.missed.contains(&end)),
                reason: match state {
                    LeafState::Waiting => self.registry.applicant(peer).map(|waiting| waiting.reason.clone()),
                    _ => None,
                },
                faults: match state {
                    LeafState::Enrolled => faults_of(peer, &enrolment.name, &hub_faults, links),
                    _ => Vec::new(),
                },
            }
        };
        let mut leaves: Vec<LeafDevice> = self
            .registry
            .devices()
            .filter(|(_, enrolment, _)| enrolment.fleet == fleet)
            .map(|(peer, enrolment, state)| device(peer, enrolment, state))
            .collect();
        leaves.sort_unstable_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
        let open = self
            .registry
            .invitations
            .iter()
            .filter(|invitation| invitation.fleet == fleet && invitation.admits(unix_seconds(rooms)));
        let describe = |invitation: &LeafInvitation| OpenInvitation {
            id: invitation.id,
            is_once: invitation.is_once,
            is_ephemeral: false,
            role: Role::Member,
            name: invitation.group.as_str().parse::<RosterName>().ok(),
            expires: Some(invitation.expires),
        };
        Fleet { leaves, invitations: open.map(describe).collect() }
    }
}

/// Returns the faults that the hub has found with a leaf, and those that the leaf has reported.
fn faults_of(peer: &PeerId, name: &Nick, hub_faults: &[ActiveFault], links: &Links) -> Vec<DeviceFault> {
    let subject = fault_subject(name.as_str());
    let found = hub_faults.iter().filter(|fault| fault.subject == subject);
    let reported =
        links.faults_of(peer).iter().map(|kind| (kind, "'warren status' at the leaf has the details"));
    let all = found.map(|fault| (fault.kind, fault.message.as_str())).chain(reported);
    all.map(|(kind, text)| DeviceFault { kind: kind.word().into(), text: text.into() }).collect()
}

/// Looks up whether the members of a room use a name, either for themselves or as a subject prefix.
fn name_use(name: &str, room: &Room, rooms: &mut Rooms) -> NameUse {
    if rooms.roster(room).is_ok_and(|roster| roster.has_name(name)) {
        return NameUse::Member;
    }
    match rooms.bridge().and_then(|mut bridge| bridge.is_prefix_used(room, name)) {
        Some(true) => NameUse::Prefix,
        Some(false) => NameUse::Unused,
        None => NameUse::Unknown,
    }
}

/// Returns the joined private room whose meeting point is `fleet`.
fn room_of(fleet: &Room, rooms: &Rooms) -> Option<Room> {
    let membership = rooms.membership();
    membership
        .room_names()
        .iter()
        .find(|room| {
            membership.knows_private_room(room) && membership.privacy().meeting_point(room) == *fleet
        })
        .cloned()
}

/// Returns the time in seconds since 1970.
fn unix_seconds(rooms: &Rooms) -> u32 {
    (rooms.clocks().time().ms() / 1000) as u32
}
