//! What a node knows of one private room: it reads and writes there, changes the room as an owner, or keeps it unread. Pure,
//! but for random keys.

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
pub(super) use self::forks::News;
pub(crate) use self::{amendment::Amendment, forks::Hold};
use super::{
    Admission, FrameError,
    boxes::BoxContent,
    epoch::{Epoch, topic_of},
    expiries::Expiries,
    frame::{Frame, public_key, verifier},
    key_ring::KeyRing,
    keys::{self, Identity, Party, public, random, signer},
    limits,
    lineage::Lineage,
    notice::{Draft, Invited, Member, Notice, Revision, State},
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

/// A private room.
pub struct Access {
    id: RoomId,
    owner: Vec<u8>,
    pub(super) lineage: Lineage,
    revision: Revision,
    /// As owners signed it, to hand it on.
    notice: Arc<[u8]>,
    /// Of the invitation that this node came by, until the room's state lists this node; a keeper's for ever.
    ticket: Option<Ticket>,
    /// Of a further invitation, which a later notice may know.
    pub(super) spare: Option<Ticket>,
    pub(super) expiries: Expiries,
    keys: Keys,
}

enum Keys {
    Member(Box<MemberKeys>),
    Keeper(Box<KeeperKeys>),
}

struct KeeperKeys {
    topic: Room,
    /// Topics of earlier epochs, the latest first.
    past: Vec<Room>,
    signer: Keypair,
}

struct MemberKeys {
    ring: KeyRing,
    state: State,
    /// The secret of the owners' key.
    owner: Option<Zeroizing<keys::KeyBytes>>,
    /// The proof that this node was invited, until the state lists it.
    admission: Option<Admission>,
    /// Peers that were invited, and are not listed yet.
    newcomers: FlatMap<PeerId, Member>,
    /// This node's own former notices first, the latest of them in front.
    forks: Vec<Fork>,
    /// The state with the forks, if there are any. [`Access::review`] sets this and the next three.
    merged: Option<State>,
    hold: Option<Hold>,
    names: FlatMap<PeerId, RosterName>,
    /// The recovery code's X25519 key, as it was verified under the present owners' key, or empty. It outlasts a notice
    /// without that key, such as one by an owner with 0.3.
    code_seal: Vec<u8>,
}

/// What a frame has.
#[derive(Clone, PartialEq, prost::Message)]
struct Letter {
    #[prost(bytes = "vec", tag = "1")]
    envelope: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    admission: Option<Admission>,
}

/// A message of a private room, decrypted.
pub struct Opened {
    /// The topic that the envelope has to name.
    pub topic: Room,
    /// The time that it has to name.
    pub time: Timestamp,
    pub envelope: Vec<u8>,
    pub admission: Option<Admission>,
}

/// Where a message comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The topic of the room.
    Topic,
    /// The one that it had before.
    FormerTopic,
    /// What a neighbour remembers.
    Neighbour,
    /// What this node remembers: it was checked before.
    Memory,
}

/// What a notice has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    Nothing,
    State,
    /// The room has another key, and so another topic.
    Key,
}

/// Why a notice opens no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    #[error("no owner of the room has signed it")]
    Forged,
    /// It has a box for neither this node nor its invitation.
    #[error("it is not for this node")]
    NotInvited,
    #[error(transparent)]
    Key(#[from] FrameError),
}

/// What an owner wants changed.
#[derive(Clone, Debug)]
pub enum Change {
    Invite(Secret),
    /// With the invitation that it came by.
    Remove(PeerId),
    /// All open invitations, or all keepers.
    Revoke {
        keepers: bool,
    },
    /// Lists newcomers, merges what owners did at the same time, and ends what has expired.
    Tidy,
}

impl Access {
    /// Founds a room, whose first owner is this node.
    pub fn found(name: &Room, own: &Identity, time: Timestamp) -> Result<Self, Denied> {
        let room = random()?;
        let member = Member {
            peer: own.peer.to_bytes(),
            seal: Party::of_member(own, &room)?.seal_key().to_vec(),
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

    /// Opens the room of a notice. `ticket`: of the invitation, if there is one. The caller checks that the owner is the right one.
    pub fn open(data: &[u8], own: &Identity, ticket: Option<Ticket>) -> Result<Self, Denied> {
        let mut access = Access::enter(&Notice::read(data).ok_or(Denied::Forged)?, data.into(), own, ticket)?;
        access.review();
        Ok(access)
    }

    /// The same with a notice whose signature is checked. `data`: the notice, encoded.
    fn enter(
        notice: &Notice,
        data: Arc<[u8]>,
        own: &Identity,
        ticket: Option<Ticket>,
    ) -> Result<Self, Denied> {
        let id = notice.room().ok_or(Denied::Forged)?;
        let owner_key = notice.owner.clone();
        let revision = notice.revision();
        let lineage = Lineage::new(&notice.owner);
        let invited = ticket.as_ref().map(|ticket| Party::new(&ticket.seed)).transpose()?;
        if let Some(keeper) = invited.as_ref().filter(|_| ticket.is_some_and(|ticket| ticket.is_keeper())) {
            let topic = notice.open(BoxContent::Topic, &keeper.seal).ok_or(Denied::NotInvited)?;
            let topic = topic_of(&topic)?;
            let signer = keeper.signer.clone();
            let keys = Keys::Keeper(Box::new(KeeperKeys { topic, past: Vec::new(), signer }));
            return Ok(Access {
                id,
                lineage,
                owner: owner_key,
                revision,
                notice: data,
                ticket,
                spare: None,
                expiries: Expiries::default(),
                keys,
            });
        }
        let member = Party::of_member(own, &id)?;
        let by_invitation = || notice.open(BoxContent::Epoch, &invited.as_ref()?.seal);
        let secret = notice.open(BoxContent::Epoch, &member.seal).or_else(by_invitation);
        let epoch = Epoch::new(&secret.ok_or(Denied::NotInvited)?)?;
        let state = notice.state(&epoch).ok_or(Denied::Forged)?;
        let parties = [Some(&member), invited.as_ref()];
        let owner = parties.into_iter().flatten().find_map(|party| state.owner_secret(&party.seal));
        let owner = owner.filter(|owner| is_key(owner, &notice.owner)).map(Zeroizing::new);
        let mut newcomers = FlatMap::default();
        let mut admission = None;
        let listed = state.present(&own.peer);
        let is_new = listed.is_none_or(|listed| owner.is_some() && !listed.is_owner);
        if let Some(invited) = invited.filter(|_| is_new) {
            let proof = Admission::new(&id, &invited, &member, &own.peer)?;
            if owner.is_some() {
                newcomers.insert(own.peer, proof.member(&own.peer, true, revision.time));
            }
            admission = Some(proof);
        }
        let ticket = ticket.filter(|_| admission.is_some());
        let (forks, merged, hold, names, code_seal) = Default::default();
        let keys = MemberKeys {
            ring: KeyRing::new(epoch, state.past()),
            state,
            owner,
            admission,
            newcomers,
            forks,
            merged,
            hold,
            names,
            code_seal,
        };
        let keys = Keys::Member(Box::new(keys));
        Ok(Access {
            id,
            lineage,
            owner: owner_key,
            revision,
            notice: data,
            ticket,
            spare: None,
            expiries: Expiries::default(),
            keys,
        })
    }

    /// The topic of the room now.
    pub fn topic(&self) -> &Room {
        match &self.keys {
            Keys::Member(keys) => keys.ring.present().topic(),
            Keys::Keeper(keys) => &keys.topic,
        }
    }

    pub fn id(&self) -> &RoomId {
        &self.id
    }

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

    /// Whether others keep the room.
    pub fn has_keeper(&self) -> bool {
        self.keepers().next().is_some()
    }

    fn keepers(&self) -> impl Iterator<Item = &Invited> {
        let invitations = self.member().into_iter().flat_map(|keys| keys.state.open_invitations());
        invitations.filter(|invited| invited.is(Role::Keeper))
    }

    fn member(&self) -> Option<&MemberKeys> {
        match &self.keys {
            Keys::Member(keys) => Some(keys),
            Keys::Keeper(_) => None,
        }
    }

    /// A further invitation to the same room: it may make this node an owner, or open a later notice.
    pub fn add_ticket(&mut self, ticket: Ticket, own: &Identity) {
        // A member has no use for a keeper's.
        if ticket.is_keeper() && !self.is_keeper() {
            return;
        }
        self.spare = Some(ticket);
        if let Some(notice) = Notice::read(&self.notice)
            && let Ok(new) = self.open_next(&notice, &self.notice, own)
        {
            self.replace(new);
        }
    }

    /// Opens a notice of this room by any invitation that this node has.
    fn open_next(&self, notice: &Notice, data: &Arc<[u8]>, own: &Identity) -> Result<Access, Denied> {
        let enter = |ticket| Access::enter(notice, data.clone(), own, ticket);
        let usual = enter(self.ticket);
        let Some(spare) = self.spare else { return usual };
        match (usual, enter(Some(spare))) {
            // It makes this node an owner, or a member of what it kept.
            (Ok(usual), Ok(better)) if better.is_owner() && !usual.is_owner() || usual.is_keeper() => {
                Ok(better)
            }
            // An ephemeral member moves to an invitation that lasts longer, since no owner may be there when its own expires.
            (Ok(usual), Ok(better)) if usual.is_ephemeral() && better.own_expiry() > usual.own_expiry() => {
                Ok(better)
            }
            (Ok(usual), _) => Ok(Access { spare: Some(spare), ..usual }),
            (Err(_), better) => better,
        }
    }

    /// Takes over a notice of the same room if it is newer.
    ///
    /// # Errors
    /// [`Denied::NotInvited`]: this node is no longer a member. [`Denied::Forged`]: it is not of this room.
    pub fn update(&mut self, data: &[u8], own: &Identity) -> Result<Update, Denied> {
        let notice = Notice::read(data).ok_or(Denied::Forged)?;
        let heads = self.lineage.heads();
        let is_successor = notice.owner != self.owner;
        // In a dispute, this node stays with the head that it has.
        let is_followed = heads.contains(&&*notice.owner) && !(is_successor && heads.contains(&&*self.owner));
        if notice.room() != Some(self.id) || !is_followed {
            return Err(Denied::Forged);
        }
        if !is_successor && notice.revision() <= self.revision {
            return Ok(Update::Nothing);
        }
        let new = self.open_next(&notice, &data.into(), own)?;
        let is_same = new.topic() == self.topic();
        self.replace(new);
        Ok(if is_same { Update::State } else { Update::Key })
    }

    /// Keeps what the new notice may lack.
    fn replace(&mut self, mut new: Access) {
        let has_same_owner = new.owner == self.owner;
        match (&mut new.keys, &mut self.keys) {
            (Keys::Member(new), Keys::Member(old)) => {
                if has_same_owner {
                    new.code_seal = std::mem::take(&mut old.code_seal);
                }
                for (peer, newcomer) in std::mem::take(&mut old.newcomers).iter() {
                    let mut invitations = new.state.open_invitations();
                    let is_invited = invitations.any(|invited| invited.number() == newcomer.via);
                    let listed = new.state.member(peer);
                    if is_invited && listed.is_none_or(|listed| listed.changed < newcomer.changed) {
                        new.newcomers.insert(*peer, newcomer.clone());
                    }
                }
                // A notice has only the latest epochs, and perhaps only one of two that owners began at once.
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

    /// The secrets of the earlier epochs that the notice lacks, for the file of private rooms.
    pub(super) fn old_secrets(&self) -> Vec<u8> {
        self.member().map(|keys| keys.ring.encode_unlisted(&keys.state.past)).unwrap_or_default()
    }

    /// Takes back the result of [`Self::old_secrets`].
    pub(super) fn restore_secrets(&mut self, secrets: &[u8]) {
        if let Keys::Member(keys) = &mut self.keys {
            keys.ring.restore(secrets);
        }
    }

    /// The key with which links abridge the frames of the present topic. A keeper has none.
    pub(crate) fn abridger(&self) -> Option<Arc<dyn Abridger>> {
        Some(Arc::new(Epoch::new(self.member()?.ring.present().secret()).ok()?))
    }

    /// Encrypts an envelope for the present topic. `keep`: it is worth keeping.
    pub fn seal(&self, time: Timestamp, keep: bool, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let letter = Letter { envelope, admission: keys.admission.clone() };
        keys.ring.present().seal(time, keep, &letter.encode_to_vec())
    }

    /// The same without a proof that this node was invited: for tests.
    #[doc(hidden)]
    pub fn seal_plainly(&self, time: Timestamp, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        keys.ring.present().seal(time, true, &Letter { envelope, admission: None }.encode_to_vec())
    }

    /// Checks and decrypts a frame, also one of an earlier epoch.
    pub fn read(&self, frame: Frame, source: Source) -> Result<Opened, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let is_present = keys.ring.present().is_key_of(&frame);
        if is_present && source == Source::FormerTopic || !is_present && source == Source::Topic {
            return Err(FrameError::Unknown);
        }
        let epoch = keys.ring.iter().find(|epoch| epoch.is_key_of(&frame)).ok_or(FrameError::Unknown)?;
        let frame = if source == Source::Memory { frame } else { epoch.verify(frame)? };
        let time = frame.time();
        let letter = epoch.open(frame)?;
        let Letter { envelope, admission } = Letter::decode(&*letter).map_err(|_| FrameError::Sealed)?;
        Ok(Opened { topic: epoch.topic().clone(), time, envelope, admission })
    }

    /// Checks that a member made a frame, which needs no key.
    pub fn check(&self, frame: Frame, source: Source) -> Result<Frame, FrameError> {
        // Former members still have the keys of earlier topics.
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

    /// Later than all that a change can change, whatever this clock says.
    fn after_revision(&self, time: Timestamp) -> Timestamp {
        time.max(next(Timestamp::from_bits(self.revision.time)))
    }

    /// A new invitation, for [`Change::Invite`].
    pub fn invitation(&self, role: Role, time: Timestamp) -> Result<Secret, Denied> {
        Ok(Secret::new(role, seconds(time), self.id, random()?, &self.owner))
    }

    /// Whether there is room for one more invitation.
    pub fn may_invite(&self) -> bool {
        self.member().is_some_and(|keys| keys.state.open_invitations().count() < PRIVATE_INVITATIONS)
    }

    /// How this node and a peer show each other that they may have the room's messages.
    pub fn pass(&self, own: &PeerId, peer: &PeerId) -> Pass {
        self.pass_by(public_key(self.topic()), own, peer)
    }

    /// The pass for the room's history and large values.
    ///
    /// The holders of an expired invitation can get the room's key until an owner changes it, also under a new peer ID. Until
    /// then the key alone proves nothing, and the peer also has to be a known member or a keeper.
    pub(crate) fn pass_for_content(&self, own: &PeerId, peer: &PeerId) -> Pass {
        let is_known = self.includes(peer) || self.is_lasting_member(peer);
        if is_known || !self.expiries.has_any_expired() {
            self.pass(own, peer)
        } else {
            self.pass_by(None, own, peer)
        }
    }

    /// Builds a pass that accepts the proofs of keepers, and those by `room_key`.
    fn pass_by(&self, room_key: Option<PublicKey>, own: &PeerId, peer: &PeerId) -> Pass {
        let to_peer = self.passed(own, peer);
        let from_peer = self.passed(peer, own);
        let proof = match &self.keys {
            Keys::Member(keys) => keys.ring.present().sign(&to_peer),
            Keys::Keeper(keys) => keys.signer.sign(&to_peer).map_err(FrameError::from),
        };
        let keepers = self.keepers().filter_map(|keeper| verifier(&keeper.sign));
        let keys: Vec<_> = room_key.into_iter().chain(keepers).collect();
        let accepts = move |proof: &[u8]| keys.iter().any(|key| key.verify(&from_peer, proof));
        Pass::new(proof.unwrap_or_default(), accepts)
    }

    /// What the proof of a pass signs.
    fn passed(&self, from: &PeerId, to: &PeerId) -> Vec<u8> {
        [b"warren-pass:", self.topic().as_str().as_bytes(), &from.to_bytes(), &to.to_bytes()].concat()
    }
}

fn next(time: Timestamp) -> Timestamp {
    Timestamp::from_bits(time.bits().saturating_add(1))
}

/// Whether a secret belongs to a public key.
fn is_key(secret: &keys::KeyBytes, expected: &[u8]) -> bool {
    signer(*secret).and_then(|key| public(&key)).is_ok_and(|key| key == expected)
}

/// Seconds since 1970.
pub(super) fn seconds(time: Timestamp) -> u32 {
    Duration::from_millis(time.ms()).as_secs().try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
