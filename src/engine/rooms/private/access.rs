//! [`Access`]: one node's keys and state for one private room. A member reads and writes messages with it, an
//! owner also changes the room, and a *keeper* verifies messages that it stores but cannot read.
//!
//! The state comes from a *notice*, which an owner has signed. A notice lists the members and invitations,
//! and has the secret of the current *epoch* (the period until the room's key changes), encrypted to each of
//! them. This module does no I/O, except for drawing random keys.

mod amendment;
mod forks;
mod membership;
pub(super) mod relations;
mod roster;

use std::{sync::Arc, time::Duration};

use libp2p::{
    PeerId,
    identity::{Keypair, PublicKey},
};
use prost::Message as _;
use zeroize::Zeroizing;

use self::forks::Fork;
pub(super) use self::forks::NoticeBundle;
pub(crate) use self::{amendment::Amendment, forks::Hold};
use super::{
    Admission, FrameError,
    boxes::BoxContent,
    epoch::{Epoch, topic_of},
    expiries::Expiries,
    frame::{Frame, public_key, verifier},
    key_ring::KeyRing,
    keys::{self, Identity, PartyKeys, public, random, signer},
    limits,
    lineage::Lineage,
    notice::{Draft, InvitationEntry, Member, Notice, Revision, State},
};
use crate::{
    base::{
        flat::FlatMap,
        model::{
            Role, Room, Secret, Timestamp,
            invitation::secret::{RoomId, Ticket},
            roster_name::RosterName,
        },
    },
    engine::{limits::PRIVATE_INVITATIONS, rooms::history::Pass},
    net::gossip::link::Abridger,
};

/// This node's keys and state for one private room.
pub struct Access {
    id: RoomId,
    /// The owners' public key, which has signed the notice.
    owner: Vec<u8>,
    /// The chain of keys that the owners have had.
    pub(super) lineage: Lineage,
    /// The version of the notice, which decides whether another notice is newer.
    revision: Revision,
    /// The encoded notice as an owner signed it, to pass on to peers.
    notice: Arc<[u8]>,
    /// The *ticket* (the part of an invitation that opens notices) with which this node joined. It is kept
    /// until the room lists this node, and by a keeper for ever.
    ticket: Option<Ticket>,
    /// A further invitation, which may open a later notice.
    pub(super) spare_ticket: Option<Ticket>,
    /// Which *ephemeral* invitations have expired. The holder of such an invitation is never listed, and is a
    /// member only until it expires.
    pub(super) expiries: Expiries,
    keys: Keys,
}

/// The keys that this node has, depending on its role.
enum Keys {
    Member(Box<MemberKeys>),
    Keeper(Box<KeeperKeys>),
}

/// The keys of a node that stores the room's messages without reading them.
struct KeeperKeys {
    topic: Room,
    /// The topics of earlier epochs, latest first.
    past: Vec<Room>,
    /// The signing key of the keeper's invitation.
    signer: Keypair,
}

/// The keys and the decrypted state of a member.
struct MemberKeys {
    /// The keys of the current and of earlier epochs.
    ring: KeyRing,
    /// The decrypted content of the current notice.
    state: State,
    /// The secret of the owners' key, if this node is an owner.
    owner: Option<Zeroizing<keys::KeyBytes>>,
    /// The proof that this node was invited, until the state lists it.
    admission: Option<Admission>,
    /// Peers that have proved their invitation with an `Admission`, but that no notice lists yet.
    newcomers: FlatMap<PeerId, Member>,
    /// Notices that have lost against the current one, which was issued concurrently, but have changes that
    /// it lacks. This node's own former notices come first, latest first.
    forks: Vec<Fork>,
    /// The state merged with the forks, if there are any. [`Access::review`] sets this field and the next
    /// three.
    merged: Option<State>,
    /// Why this member must not write at present, if there is a reason.
    hold: Option<Hold>,
    /// The `person/device` name of each member that has one.
    names: FlatMap<PeerId, RosterName>,
    /// The X25519 key of the room's recovery code (a secret that makes any node an owner), as verified under
    /// the current owners' key, or empty. It is kept when a notice lacks that key, as the notices of an owner
    /// who runs warren 0.3 do.
    verified_code_key: Vec<u8>,
}

/// The plaintext of a *frame*, which is an encrypted message. The *envelope* inside is the message as its
/// author has signed it.
#[derive(Clone, PartialEq, prost::Message)]
struct FramePlaintext {
    #[prost(bytes = "vec", tag = "1")]
    envelope: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    admission: Option<Admission>,
}

/// A message of a private room, decrypted.
pub struct Opened {
    /// The topic that the envelope must name.
    pub topic: Room,
    /// The timestamp that the envelope must have.
    pub time: Timestamp,
    pub envelope: Vec<u8>,
    pub admission: Option<Admission>,
}

/// Where a message comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Gossip on the room's current topic.
    Topic,
    /// Gossip on the topic that the room had before its key changed.
    FormerTopic,
    /// A neighbour's history.
    Neighbour,
    /// This node's own history. The message was verified before.
    Memory,
}

/// The effect of a notice on a room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// The notice is not newer than the current one.
    Nothing,
    /// The state has changed, but the key is the same.
    State,
    /// The room has another key, and so another topic.
    Key,
}

/// Why a notice does not open a room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("no owner of the room has signed it")]
    Forged,
    /// The notice is encrypted neither to this node nor to its invitation.
    #[error("it is not for this node")]
    NotInvited,
    #[error(transparent)]
    Key(#[from] FrameError),
}

/// A change that an owner makes to a room.
#[derive(Clone, Debug)]
pub enum Change {
    /// Opens an invitation.
    Invite(Secret),
    /// Removes a member, and closes the invitation with which it joined.
    Remove(PeerId),
    /// Closes all open invitations of keepers if `keepers`, and otherwise all other open invitations.
    Revoke { keepers: bool },
    /// Lists newcomers, merges concurrent changes of other owners, and closes expired invitations.
    Tidy,
}

impl Access {
    /// Creates a room, whose first owner is this node.
    pub fn found(name: &Room, own: &Identity, time: Timestamp) -> Result<Self, Denied> {
        let room = random()?;
        let member = Member {
            peer: own.peer.to_bytes(),
            seal: PartyKeys::of_member(own, &room)?.seal_key().to_vec(),
            is_owner: true,
            changed: time.bits(),
            ..Member::default()
        };
        let owner = Zeroizing::new(random()?);
        let lineage = Lineage::new(&public(&signer(*owner)?)?).encode_to_vec();
        let state = State { name: name.as_str().into(), members: vec![member], lineage, ..State::default() };
        let draft = Draft { room: &room, epoch: 1, time, secret: &random()?, owner: &owner, state };
        Access::open(&draft.issue()?, own, None)
    }

    /// Opens a room from an encoded notice, with the `ticket` of this node's invitation if it has one. The
    /// caller must check that the right owner has signed the notice.
    pub fn open(data: &[u8], own: &Identity, ticket: Option<Ticket>) -> Result<Self, Denied> {
        let mut access =
            Access::open_verified(&Notice::read(data).ok_or(Denied::Forged)?, data.into(), own, ticket)?;
        access.review();
        Ok(access)
    }

    /// Like [`Self::open`], for a notice whose signature is already verified. `data` is its encoding.
    fn open_verified(
        notice: &Notice,
        data: Arc<[u8]>,
        own: &Identity,
        ticket: Option<Ticket>,
    ) -> Result<Self, Denied> {
        let id = notice.room().ok_or(Denied::Forged)?;
        let invited = ticket.as_ref().map(|ticket| PartyKeys::new(&ticket.seed)).transpose()?;
        if let Some(keeper) = &invited
            && ticket.is_some_and(|ticket| ticket.is_keeper())
        {
            let topic = notice.open(BoxContent::Topic, &keeper.seal).ok_or(Denied::NotInvited)?;
            let topic = topic_of(&topic)?;
            let signer = keeper.signer.clone();
            let keys = Keys::Keeper(Box::new(KeeperKeys { topic, past: Vec::new(), signer }));
            return Ok(Access::new(id, notice, data, ticket, keys));
        }
        let member = PartyKeys::of_member(own, &id)?;
        let by_invitation = || notice.open(BoxContent::Epoch, &invited.as_ref()?.seal);
        let secret = notice.open(BoxContent::Epoch, &member.seal).or_else(by_invitation);
        let epoch = Epoch::new(&secret.ok_or(Denied::NotInvited)?)?;
        let state = notice.state(&epoch).ok_or(Denied::Forged)?;
        let parties = [Some(&member), invited.as_ref()];
        let owner = parties.into_iter().flatten().find_map(|party| state.owner_secret(&party.seal));
        let owner = owner.filter(|owner| is_secret_of(owner, &notice.owner)).map(Zeroizing::new);
        let mut newcomers = FlatMap::default();
        let mut admission = None;
        let listed = state.present(&own.peer);
        // This node is new if it is not listed, or if its invitation makes it an owner and the list does not
        // say so yet.
        let is_new = listed.is_none_or(|listed| owner.is_some() && !listed.is_owner);
        if is_new && let Some(invited) = invited {
            let proof = Admission::new(&id, &invited, &member, &own.peer)?;
            if owner.is_some() {
                newcomers.insert(own.peer, proof.member(&own.peer, true, notice.revision().time));
            }
            admission = Some(proof);
        }
        let ticket = if admission.is_some() { ticket } else { None };
        let keys = MemberKeys {
            ring: KeyRing::new(epoch, state.past()),
            state,
            owner,
            admission,
            newcomers,
            forks: Vec::new(),
            merged: None,
            hold: None,
            names: FlatMap::default(),
            verified_code_key: Vec::new(),
        };
        Ok(Access::new(id, notice, data, ticket, Keys::Member(Box::new(keys))))
    }

    fn new(id: RoomId, notice: &Notice, data: Arc<[u8]>, ticket: Option<Ticket>, keys: Keys) -> Self {
        Access {
            id,
            lineage: Lineage::new(&notice.owner),
            owner: notice.owner.clone(),
            revision: notice.revision(),
            notice: data,
            ticket,
            spare_ticket: None,
            expiries: Expiries::default(),
            keys,
        }
    }

    /// Returns the room's current gossip topic.
    pub fn topic(&self) -> &Room {
        match &self.keys {
            Keys::Member(keys) => keys.ring.present().topic(),
            Keys::Keeper(keys) => &keys.topic,
        }
    }

    pub fn id(&self) -> &RoomId {
        &self.id
    }

    /// Returns the owners' public key.
    pub fn owner(&self) -> &[u8] {
        &self.owner
    }

    pub fn revision(&self) -> &Revision {
        &self.revision
    }

    pub fn notice(&self) -> &Arc<[u8]> {
        &self.notice
    }

    pub fn ticket(&self) -> Option<&Ticket> {
        self.ticket.as_ref()
    }

    /// Whether this node keeps the room without reading it.
    pub fn is_keeper(&self) -> bool {
        matches!(self.keys, Keys::Keeper(_))
    }

    pub fn is_owner(&self) -> bool {
        self.member().is_some_and(|keys| keys.owner.is_some())
    }

    /// Whether the room has a keeper, as far as this member knows.
    pub fn has_keeper(&self) -> bool {
        self.keepers().next().is_some()
    }

    fn keepers(&self) -> impl Iterator<Item = &InvitationEntry> {
        let invitations = self.member().into_iter().flat_map(|keys| keys.state.open_invitations());
        invitations.filter(|invited| invited.is(Role::Keeper))
    }

    /// Returns the member's keys, or `None` if this node is a keeper.
    fn member(&self) -> Option<&MemberKeys> {
        match &self.keys {
            Keys::Member(keys) => Some(keys),
            Keys::Keeper(_) => None,
        }
    }

    /// Adds a further invitation to the same room. It may make this node an owner, or open a later notice.
    pub fn add_ticket(&mut self, ticket: Ticket, own: &Identity) {
        // A member has no use for a keeper's invitation.
        if ticket.is_keeper() && !self.is_keeper() {
            return;
        }
        self.spare_ticket = Some(ticket);
        if let Some(notice) = Notice::read(&self.notice)
            && let Ok(new) = self.open_next(&notice, &self.notice, own)
        {
            self.replace(new);
        }
    }

    /// Opens a notice of this room with the best invitation that this node has.
    fn open_next(&self, notice: &Notice, data: &Arc<[u8]>, own: &Identity) -> Result<Access, Denied> {
        let open_verified = |ticket| Access::open_verified(notice, data.clone(), own, ticket);
        let usual = open_verified(self.ticket);
        let Some(spare_ticket) = self.spare_ticket else { return usual };
        match (usual, open_verified(Some(spare_ticket))) {
            // The spare invitation makes this node an owner, or turns a keeper into a member.
            (Ok(usual), Ok(better)) if better.is_owner() && !usual.is_owner() || usual.is_keeper() => {
                Ok(better)
            }
            // An ephemeral member moves to an invitation that lasts longer, since no owner may be online when
            // its own expires.
            (Ok(usual), Ok(better)) if usual.is_ephemeral() && better.own_expiry() > usual.own_expiry() => {
                Ok(better)
            }
            (Ok(usual), _) => Ok(Access { spare_ticket: Some(spare_ticket), ..usual }),
            (Err(_), better) => better,
        }
    }

    /// Applies a notice of the same room if it is newer.
    ///
    /// # Errors
    /// [`Denied::NotInvited`] if this node is no longer a member. [`Denied::Forged`] if no current owner of
    /// this room has signed the notice.
    pub fn update(&mut self, data: &[u8], own: &Identity) -> Result<Update, Denied> {
        let notice = Notice::read(data).ok_or(Denied::Forged)?;
        // The heads are the owners' keys that have not been replaced.
        let heads = self.lineage.heads();
        let is_successor = notice.owner != self.owner;
        // Several heads mean that owners are in dispute. This node then stays with the key that it has, as
        // long as that key is a head.
        let is_signer_accepted =
            heads.contains(&&*notice.owner) && !(is_successor && heads.contains(&&*self.owner));
        if notice.room() != Some(self.id) || !is_signer_accepted {
            return Err(Denied::Forged);
        }
        if !is_successor && notice.revision() <= self.revision {
            return Ok(Update::Nothing);
        }
        let new = self.open_next(&notice, &data.into(), own)?;
        let has_same_topic = new.topic() == self.topic();
        self.replace(new);
        Ok(if has_same_topic { Update::State } else { Update::Key })
    }

    /// Replaces this state by that of a newer notice, but keeps the newcomers, keys and forks that it may
    /// lack.
    fn replace(&mut self, mut new: Access) {
        let has_same_owner = new.owner == self.owner;
        match (&mut new.keys, &mut self.keys) {
            (Keys::Member(new), Keys::Member(old)) => {
                if has_same_owner {
                    new.verified_code_key = std::mem::take(&mut old.verified_code_key);
                }
                // A newcomer stays one if its invitation is still open, and the new notice has no entry for
                // it that is at least as recent.
                for (peer, newcomer) in std::mem::take(&mut old.newcomers).iter() {
                    let mut invitations = new.state.open_invitations();
                    let is_invited = invitations.any(|invited| invited.number() == newcomer.via);
                    let listed = new.state.member(peer);
                    if is_invited && listed.is_none_or(|listed| listed.changed < newcomer.changed) {
                        new.newcomers.insert(*peer, newcomer.clone());
                    }
                }
                // A notice has only the latest epochs, and perhaps only one of two that owners began
                // concurrently.
                new.ring.inherit(&mut old.ring);
                new.forks.push(Fork {
                    notice: self.notice.clone(),
                    signer: self.owner.clone(),
                    owner: old.owner.take(),
                    secret: Zeroizing::new(*old.ring.present().secret()),
                    state: std::mem::take(&mut old.state),
                });
                new.forks.append(&mut old.forks);
            }
            (Keys::Keeper(new), Keys::Keeper(old)) => {
                new.past = std::mem::take(&mut old.past);
                if old.topic != new.topic {
                    new.past.insert(0, old.topic.clone());
                    new.past.truncate(limits::PRIVATE_EPOCHS);
                }
            }
            _ => {}
        }
        new.expiries = std::mem::take(&mut self.expiries);
        *self = Access { lineage: std::mem::take(&mut self.lineage), ..new };
        self.review();
        if let Keys::Member(keys) = &mut self.keys {
            keys.forks.truncate(limits::FORKS);
        }
    }

    /// Returns the secrets of the earlier epochs that the notice lacks, for the file of private rooms.
    pub(super) fn old_secrets(&self) -> Vec<u8> {
        self.member().map(|keys| keys.ring.encode_unlisted(&keys.state.past)).unwrap_or_default()
    }

    /// Restores the secrets that [`Self::old_secrets`] has returned.
    pub(super) fn restore_secrets(&mut self, secrets: &[u8]) {
        if let Keys::Member(keys) = &mut self.keys {
            keys.ring.restore(secrets);
        }
    }

    /// Returns the *abridger*, with which a gossip connection leaves out the parts of a frame that the other
    /// end already knows. It applies to the current topic. A keeper has none.
    pub(crate) fn abridger(&self) -> Option<Arc<dyn Abridger>> {
        Some(Arc::new(Epoch::new(self.member()?.ring.present().secret()).ok()?))
    }

    /// Encrypts an envelope for the current topic. `keep` says whether keepers should store it.
    pub fn seal(&self, time: Timestamp, keep: bool, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let plaintext = FramePlaintext { envelope, admission: keys.admission.clone() };
        keys.ring.present().seal(time, keep, &plaintext.encode_to_vec())
    }

    /// Like [`Self::seal`], without the proof that this node was invited. For tests.
    #[doc(hidden)]
    pub fn seal_plainly(&self, time: Timestamp, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        keys.ring.present().seal(time, true, &FramePlaintext { envelope, admission: None }.encode_to_vec())
    }

    /// Verifies and decrypts a frame of the current or an earlier epoch.
    pub fn read(&self, frame: Frame, source: Source) -> Result<Opened, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let is_current_epoch = keys.ring.present().is_claimed_by(&frame);
        if is_current_epoch && source == Source::FormerTopic || !is_current_epoch && source == Source::Topic {
            return Err(FrameError::Unknown);
        }
        let epoch = keys.ring.iter().find(|epoch| epoch.is_claimed_by(&frame)).ok_or(FrameError::Unknown)?;
        let frame = if source == Source::Memory { frame } else { epoch.verify(frame)? };
        let time = frame.time();
        let plaintext = epoch.open(frame)?;
        let FramePlaintext { envelope, admission } =
            FramePlaintext::decode(&*plaintext).map_err(|_| FrameError::Sealed)?;
        Ok(Opened { topic: epoch.topic().clone(), time, envelope, admission })
    }

    /// Verifies that a member made a frame, which needs no secret.
    pub fn check(&self, frame: Frame, source: Source) -> Result<Frame, FrameError> {
        // Former members still have the keys of earlier topics, so those do not count for live messages.
        let past = match &self.keys {
            Keys::Keeper(keys) if source != Source::Topic => &keys.past[..],
            _ => &[],
        };
        let mut topics = [self.topic()].into_iter().chain(past);
        let topic = topics.find(|topic| frame.is_for(topic)).ok_or(FrameError::Unknown)?;
        frame.verify(topic)
    }

    /// Whether a peer is an owner: it has the owners' key.
    pub fn is_other_owner(&self, peer: &PeerId) -> bool {
        let Some(keys) = self.member() else { return false };
        let known = keys.roster().member(peer).into_iter().chain(keys.newcomers.get(peer));
        known.into_iter().any(|member| member.is_owner && !member.is_removed)
    }

    /// Returns `time`, but at least the first timestamp after that of the current notice. That matters if
    /// this node's clock is slow.
    fn after_revision(&self, time: Timestamp) -> Timestamp {
        time.max(next(Timestamp::from_bits(self.revision.time)))
    }

    /// Creates the secret of a new invitation, for [`Change::Invite`].
    pub fn invitation(&self, role: Role, time: Timestamp) -> Result<Secret, Denied> {
        Ok(Secret::new(role, seconds(time), self.id, random()?, &self.owner))
    }

    /// Whether there is room for one more invitation.
    pub fn may_invite(&self) -> bool {
        self.member().is_some_and(|keys| keys.state.open_invitations().count() < PRIVATE_INVITATIONS)
    }

    /// Returns a *pass*: the proofs with which this node and a peer show each other that they may have the
    /// room's messages.
    pub fn pass(&self, own: &PeerId, peer: &PeerId) -> Pass {
        self.pass_accepting(public_key(self.topic()), own, peer)
    }

    /// Returns the [pass](Self::pass) for the room's history and large values.
    ///
    /// The holders of an expired invitation can get the room's key until an owner changes it, also under a
    /// new peer ID. Until then the key alone proves nothing, and the peer also has to be a known member or a
    /// keeper.
    pub(crate) fn pass_for_content(&self, own: &PeerId, peer: &PeerId) -> Pass {
        let is_known = self.includes(peer) || self.is_lasting_member(peer);
        if is_known || !self.expiries.has_any_expired() {
            self.pass(own, peer)
        } else {
            self.pass_accepting(None, own, peer)
        }
    }

    /// Builds a pass that accepts a proof signed by a keeper, or by `room_key` if one is given. That is the
    /// public key of the current epoch, with whose secret every member signs.
    fn pass_accepting(&self, room_key: Option<PublicKey>, own: &PeerId, peer: &PeerId) -> Pass {
        let to_peer = self.pass_message(own, peer);
        let from_peer = self.pass_message(peer, own);
        let proof = match &self.keys {
            Keys::Member(keys) => keys.ring.present().sign(&to_peer),
            Keys::Keeper(keys) => keys.signer.sign(&to_peer).map_err(FrameError::from),
        };
        let keepers = self.keepers().filter_map(|keeper| verifier(&keeper.sign));
        let keys: Vec<_> = room_key.into_iter().chain(keepers).collect();
        let accepts = move |proof: &[u8]| keys.iter().any(|key| key.verify(&from_peer, proof));
        Pass::new(proof.unwrap_or_default(), accepts)
    }

    /// Returns the bytes that the proof of a pass signs.
    fn pass_message(&self, from: &PeerId, to: &PeerId) -> Vec<u8> {
        [b"warren-pass:", self.topic().as_str().as_bytes(), &from.to_bytes(), &to.to_bytes()].concat()
    }
}

/// Returns the smallest timestamp after `time`.
fn next(time: Timestamp) -> Timestamp {
    Timestamp::from_bits(time.bits().saturating_add(1))
}

/// Whether a secret belongs to a public key.
fn is_secret_of(secret: &keys::KeyBytes, expected: &[u8]) -> bool {
    signer(*secret).and_then(|key| public(&key)).is_ok_and(|key| key == expected)
}

/// Converts a timestamp to seconds since 1970.
pub(super) fn seconds(time: Timestamp) -> u32 {
    Duration::from_millis(time.ms()).as_secs().try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
