//! The record that a node keeps for each private room that it knows, in memory and in its file.
//!
//! A room is open if the node has a notice that admits it. It is closed while the node has only an invitation
//! or a recovery code, and after the node was removed.

use std::{sync::Arc, time::Instant};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{Role, Room, Secret, invitation::secret::RoomId, recovery_code::RecoveryCode};

use crate::{
    Access, Admission,
    expiries::StoredExpiry,
    keys::{CodeKeys, Identity},
    notice::Revision,
    roster::{Device, Roster},
    sightings::{Sighting, Sightings},
};

/// The `issued` date that marks the `Secret` of a closed room as that of a recovery code. An invitation has
/// its real date there.
const RECOVERY_CODE_MARKER: u32 = 1;

/// The `issued` date that marks the `Secret` of a closed room as no pending invitation, as after this node's
/// removal.
pub(crate) const NO_INVITATION_MARKER: u32 = 0;

/// A private room that this node knows.
pub(crate) struct KnownRoom {
    pub status: RoomStatus,
    /// Whether this node is in the room now.
    pub is_joined: bool,
    /// Whether this node, an owner, has tried to get rid of the room: it has left it twice, or left it to
    /// another owner. The key is kept, since nothing could restore it.
    pub is_given_up: bool,
    /// Whether the user has left the room, and has not joined it since. The key is kept, so the node can
    /// return.
    pub is_left: bool,
    /// Whether this node has seen a test board in the room.
    pub(crate) has_had_board: bool,
    /// The recovery code of a room that a script has created, until a user fetches it.
    pub(crate) waiting_code: Option<RecoveryCode>,
    /// Whether a peer has confirmed that this node's key is current, since the node joined or was last alone.
    pub is_confirmed: bool,
    /// Set while a peer has proved the same key, but this node still waits for others that may know a later
    /// one.
    pub proven: Option<Proven>,
    /// The nickname and the version of each device, and when it was last seen.
    pub(crate) sightings: Sightings,
    /// The invitation with which the user has chosen a side in a dispute over the recovery code. It is kept
    /// until a notice from that side arrives.
    pub(crate) chosen_invitation: Option<Secret>,
    /// The connected peers that wait for an owner to admit them. A member shows their proofs to the owners,
    /// which they may be unable to reach.
    pub(crate) applicants: FlatMap<PeerId, Admission>,
}

/// Whether this node's invitation is open, and needs an owner to admit the node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnerWait {
    No,
    /// The wait has just begun. An owner that is online ends it within seconds.
    Begun,
    /// No owner has answered, and the user knows that.
    Reported,
}

/// The wait for further answers after the first proof of a key.
pub(crate) struct Proven {
    /// When the first proof arrived.
    pub at: Instant,
    /// The peers that have answered. A further question to one of them is not awaited.
    pub answered: Vec<PeerId>,
}

/// Whether this node has access to a room.
pub(crate) enum RoomStatus {
    Open(Box<Access>),
    /// No notice has opened the room yet, or this node is no longer a member.
    Closed(ClosedRoom),
}

/// The state of a room that this node cannot read.
pub(crate) struct ClosedRoom {
    /// The invitation or recovery code that may open the room. After a removal, its issue date is
    /// [`NO_INVITATION_MARKER`].
    pub secret: Secret,
    /// The revision of the latest notice that does not open the room.
    pub(crate) refused_revision: Revision,
    /// The file's record of a room that this identity cannot open. Another identity may be able to, so the
    /// record is written back unchanged until the user leaves the room or accepts a new invitation under its
    /// name.
    pub(crate) unreadable_record: Option<Box<StoredRoom>>,
    /// The room as this node could last read it. A merge or a recovery may admit the node again.
    pub former: Option<Box<Access>>,
    /// The notice that has shut this node out. It is passed on, since the owner that issued it may have lost
    /// it before a member got it. A later one under the same owners' key does not replace it: that one may
    /// lack the removal, which a merge of `former` would then undo.
    pub notice: Option<Arc<[u8]>>,
    pub(crate) owner_wait: OwnerWait,
}

impl ClosedRoom {
    pub(crate) fn new(secret: Secret, refused_revision: Revision) -> Self {
        ClosedRoom {
            secret,
            refused_revision,
            unreadable_record: None,
            former: None,
            notice: None,
            owner_wait: OwnerWait::No,
        }
    }

    /// Creates the state of a room that a recovery code is to open.
    pub(crate) fn from_recovery_code(room: RoomId, code: &CodeKeys) -> Self {
        ClosedRoom::new(
            Secret::new(Role::Member, RECOVERY_CODE_MARKER, room, code.reader_seed, &code.key),
            Revision::default(),
        )
    }

    /// Whether the secret is that of a recovery code, rather than of an invitation.
    pub(crate) fn has_recovery_secret(&self) -> bool {
        self.secret.issued == RECOVERY_CODE_MARKER
    }

    /// Creates the state of a stored room of which this node can use nothing but the name. The room ID of all
    /// zeros makes `is_lost` true, and the revision with the time 1 makes `is_refused` true.
    pub(crate) fn lost(stored: StoredRoom) -> Self {
        let secret = Secret::new(Role::Member, NO_INVITATION_MARKER, [0; 16], [0; 16], &[]);
        ClosedRoom {
            secret,
            refused_revision: Revision { time: 1, ..Revision::default() },
            unreadable_record: Some(Box::new(stored)),
            former: None,
            notice: None,
            owner_wait: OwnerWait::No,
        }
    }

    /// Whether this node can use nothing but the room's name. See `Self::lost`.
    pub(crate) fn is_lost(&self) -> bool {
        self.secret.room == [0; 16]
    }

    /// Whether a notice has refused this node, as opposed to none having arrived yet.
    pub(crate) fn is_refused(&self) -> bool {
        self.refused_revision != Revision::default()
    }

    /// Explains to the user why the room is closed.
    pub(crate) fn why(&self, name: &Room) -> String {
        if self.is_lost() {
            return format!(
                "'{name}' is a private room of another identity than this node has; use the node that has that identity.key, or restore the file"
            );
        }
        if self.owner_wait != OwnerWait::No {
            return format!(
                "this node waits for an owner of '{name}' to admit it; an owner has to be online"
            );
        }
        let why = match self.secret.issued {
            NO_INVITATION_MARKER => {
                format!("this node is not a member of the private room '{name}' any more")
            }
            RECOVERY_CODE_MARKER => {
                return format!(
                    "the recovery code does not open '{name}'; give the latest code, or use it on the machine of a member"
                );
            }
            _ => format!("the invitation to '{name}' was revoked or has expired"),
        };
        let has_code = self.former.as_ref().is_some_and(|former| former.lineage.code().is_some());
        let after_theft =
            if has_code { ". If a thief has removed it, use 'warren recover' instead" } else { "" };
        why + "; ask for a new invitation, or delete the room with 'warren leave --delete'" + after_theft
    }
}

impl KnownRoom {
    pub(crate) fn new(status: RoomStatus) -> Self {
        KnownRoom {
            status,
            is_joined: false,
            is_given_up: false,
            is_left: false,
            has_had_board: false,
            waiting_code: None,
            is_confirmed: false,
            proven: None,
            sightings: Sightings::default(),
            chosen_invitation: None,
            applicants: FlatMap::default(),
        }
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn into_access(self) -> Option<Access> {
        match self.status {
            RoomStatus::Open(access) => Some(*access),
            RoomStatus::Closed(_) => None,
        }
    }

    pub(crate) fn access(&self) -> Option<&Access> {
        match &self.status {
            RoomStatus::Open(access) => Some(access),
            RoomStatus::Closed(_) => None,
        }
    }

    /// Returns the current access, or else the room as this node could last read it.
    pub(crate) fn last_access(&self) -> Option<&Access> {
        match &self.status {
            RoomStatus::Open(access) => Some(access),
            RoomStatus::Closed(closed) => closed.former.as_deref(),
        }
    }

    pub(crate) fn last_access_mut(&mut self) -> Option<&mut Access> {
        match &mut self.status {
            RoomStatus::Open(access) => Some(access),
            RoomStatus::Closed(closed) => closed.former.as_deref_mut(),
        }
    }

    /// Records an invitation as the user's choice, if the recovery code is disputed and the invitation is
    /// from one side: its key is not in the part of the lineage that the sides share. An invitation from
    /// before the dispute may still be in the configuration, and must not decide anything at the next start.
    pub(crate) fn choose_dispute_side(&mut self, secret: &Secret) {
        if let Some(Access { lineage, .. }) = self.last_access()
            && lineage.is_code_disputed()
            && !lineage.common_keys().any(|key| secret.is_of(key))
        {
            self.chosen_invitation = Some(secret.clone());
        }
    }

    pub(crate) fn on_left(&mut self) {
        self.is_joined = false;
        self.is_confirmed = false;
        self.proven = None;
    }

    /// Whether the record has keys that only another identity can use. That identity may own the room.
    pub(crate) fn has_foreign_keys(&self) -> bool {
        matches!(&self.status, RoomStatus::Closed(closed) if closed.unreadable_record.is_some())
    }

    /// Marks the room as given up if this node, as an owner, leaves it twice or to another owner.
    pub(crate) fn give_up(&mut self, own: &PeerId, was_joined: bool) {
        let Some(access) = self.access().filter(|access| access.is_owner()) else { return };
        let has_other_owner =
            || access.listed().iter().any(|peer| peer != own && access.is_other_owner(peer));
        if !was_joined || has_other_owner() {
            self.is_given_up = true;
        }
    }

    /// Whether this node can use nothing but the room's name.
    pub(crate) fn is_lost(&self) -> bool {
        matches!(&self.status, RoomStatus::Closed(closed) if closed.is_lost())
    }

    /// Whether this node knows that a peer is a member.
    pub(crate) fn lists(&self, peer: &PeerId) -> bool {
        self.access().is_some_and(|access| access.lists(peer))
    }

    /// Returns the proof of the invitation by which this node waits to be admitted.
    pub(crate) fn own_admission(&self, own: &Identity) -> Option<Admission> {
        match &self.status {
            RoomStatus::Open(access) => access.own_admission(own),
            RoomStatus::Closed(closed) if closed.has_recovery_secret() => None,
            RoomStatus::Closed(closed) if closed.secret.issued == NO_INVITATION_MARKER => None,
            RoomStatus::Closed(closed) => Admission::from_seed(self.id(), &closed.secret.seed, own).ok(),
        }
    }

    /// Returns the peers that this node knows as members or keepers, or `None` if it cannot tell.
    pub(crate) fn audience(&self) -> Option<Vec<PeerId>> {
        let access = self.access()?;
        if access.is_keeper() {
            return access.has_expired_invitation().then(|| access.members_at_keeper());
        }
        let mut audience = access.listed();
        audience.extend(access.newcomers());
        audience.extend(access.keepers().flat_map(|invitation| self.sightings.keepers(invitation.number())));
        Some(audience)
    }

    /// Starts the wait for further answers, because a peer has proved that it has the same key.
    pub(crate) fn on_proven(&mut self, now: Instant) {
        self.proven.get_or_insert(Proven { at: now, answered: Vec::new() });
    }

    /// Whether a peer is likely to have the room's notice: it is listed, or was seen as a newcomer or a
    /// keeper.
    pub(crate) fn may_have_notice(&self, peer: &PeerId) -> bool {
        self.lists(peer) || self.sightings.has(peer)
    }

    /// Returns the last roster that this node could read. No notice lists an ephemeral node, so such a node
    /// adds itself.
    pub(crate) fn roster(&self, name: &Room, own: PeerId) -> Option<Roster> {
        let access = self.last_access()?;
        let mut roster = access.roster(name, &self.sightings)?;
        if access.is_ephemeral() {
            roster.devices.push(Device { is_ephemeral: true, ..self.sightings.device(own, Role::Member) });
        }
        Some(roster)
    }

    pub(crate) fn id(&self) -> &RoomId {
        match &self.status {
            RoomStatus::Open(access) => access.id(),
            RoomStatus::Closed(closed) => &closed.secret.room,
        }
    }

    /// Returns the current notice, or for a closed room the one that has shut this node out.
    pub(crate) fn notice(&self) -> Option<&Arc<[u8]>> {
        match &self.status {
            RoomStatus::Open(access) => Some(access.notice()),
            RoomStatus::Closed(closed) => closed.notice.as_ref(),
        }
    }

    /// Returns the last notice that has admitted this node, if the node is shut out now. An owner that has lost
    /// that notice admits the node again by merging it.
    pub(crate) fn former_notice(&self) -> Option<&Arc<[u8]>> {
        let RoomStatus::Closed(closed) = &self.status else { return None };
        Some(closed.former.as_ref()?.notice())
    }

    /// Returns the revision of the current notice, or for a closed room that of the notice that refuses this
    /// node.
    pub(crate) fn revision(&self) -> &Revision {
        match &self.status {
            RoomStatus::Open(access) => access.revision(),
            RoomStatus::Closed(closed) => &closed.refused_revision,
        }
    }
}

/// One room in the file of private rooms.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredRoom {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub notice: Vec<u8>,
    /// This field and the next are the ticket of this node's invitation, if it has one.
    #[prost(uint32, tag = "3")]
    pub role: u32,
    #[prost(bytes = "vec", tag = "4")]
    pub seed: Vec<u8>,
    /// For a closed room, the secret that may open it. Empty for an open room.
    #[prost(string, tag = "5")]
    pub secret: String,
    /// For a closed room, this field and the next two are the revision of the notice that does not open it.
    #[prost(uint32, tag = "6")]
    pub epoch: u32,
    #[prost(fixed64, tag = "7")]
    pub time: u64,
    #[prost(bytes = "vec", tag = "8")]
    pub sender: Vec<u8>,
    #[prost(bool, tag = "9")]
    pub is_given_up: bool,
    /// See [`Access::old_secrets`].
    #[prost(bytes = "vec", tag = "10")]
    pub(crate) old_secrets: Vec<u8>,
    #[prost(bytes = "vec", tag = "11")]
    pub(crate) lineage: Vec<u8>,
    /// For each fork, the secret of its epoch followed by the notice.
    #[prost(bytes = "vec", repeated, tag = "12")]
    pub(crate) forks: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "13")]
    pub(crate) sightings: Vec<Sighting>,
    /// The notice that has shut this node out. See [`ClosedRoom::notice`].
    #[prost(bytes = "vec", tag = "14")]
    pub(crate) refusing_notice: Vec<u8>,
    /// The invitations that have expired, and that no owner has closed yet.
    #[prost(message, repeated, tag = "15")]
    pub expired: Vec<StoredExpiry>,
    #[prost(bool, tag = "16")]
    pub is_left: bool,
    /// This field and the next are the ticket of [`Access::pending_ticket`], if there is one.
    #[prost(uint32, tag = "17")]
    pub(crate) pending_role: u32,
    #[prost(bytes = "vec", tag = "18")]
    pub(crate) pending_seed: Vec<u8>,
    /// See [`Access::encode_keeper_list`].
    #[prost(bytes = "vec", tag = "19")]
    pub(crate) keeper_list: Vec<u8>,
    #[prost(bool, tag = "20")]
    pub(crate) has_had_board: bool,
    /// See [`Access::borrowed_secrets`].
    #[prost(bytes = "vec", tag = "21")]
    pub(crate) borrowed_secrets: Vec<u8>,
    /// The seed of [`KnownRoom::waiting_code`].
    #[prost(bytes = "vec", tag = "22")]
    pub(crate) waiting_code_seed: Vec<u8>,
    /// For a closed room, whether an owner has to admit the holder of `secret`.
    #[prost(bool, tag = "23")]
    pub needs_owner: bool,
}
