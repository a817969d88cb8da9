//! What a node knows of one private room: it reads and writes there, changes the room as an owner, or keeps it unread. Pure,
//! but for random keys.

mod lasting;
mod membership;
pub(super) mod relations;

use std::{sync::Arc, time::Duration};

use libp2p::{PeerId, identity::Keypair};
use prost::Message as _;
use zeroize::Zeroizing;

use super::{
    Admission, FrameError,
    boxes::BoxContent,
    epoch::{Epoch, topic_of},
    frame::{Frame, public_key, verifier},
    keys::{self, Identity, Party, public, random, signer},
    limits,
    notice::{Draft, Invited, Member, Notice, Revision, State},
};
use crate::{
    base::{
        flat::FlatMap,
        model::{
            Role, Room, Secret, Timestamp,
            invitation::secret::{RoomId, Ticket},
        },
    },
    engine::{limits::PRIVATE_INVITATIONS, rooms::history::Pass},
};

/// A private room.
pub struct Access {
    id: RoomId,
    owner: Vec<u8>,
    revision: Revision,
    /// As owners signed it, to hand it on.
    notice: Arc<[u8]>,
    /// Of the invitation that this node came by, until the room's state lists this node; a keeper's for ever.
    ticket: Option<Ticket>,
    /// Of a further invitation, which a later notice may know.
    spare: Option<Ticket>,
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
    epoch: Epoch,
    /// The latest first.
    past: Vec<Epoch>,
    state: State,
    /// The secret of the owners' key.
    owner: Option<Zeroizing<keys::KeyBytes>>,
    /// The proof that this node was invited, until the state lists it.
    admission: Option<Admission>,
    /// Peers that were invited, and are not listed yet.
    newcomers: FlatMap<PeerId, Member>,
    /// What this owner knew before the present notice, which may lack some of it.
    before: Option<State>,
    /// A notice that lost against a later one which lacks some of it: for owners, which merge them.
    lost: Option<(Arc<[u8]>, State)>,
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
            via: 0,
            is_owner: true,
            changed: time.bits(),
            is_removed: false,
        };
        let state = State { name: name.as_str().into(), members: vec![member], ..State::default() };
        let draft = Draft { room: &room, epoch: 1, time, secret: &random()?, owner: &random()?, state };
        Access::open(&draft.issue()?, own, None)
    }

    /// Opens the room of a notice. `ticket`: of the invitation, if there is one. The caller checks that the owner is the right one.
    pub fn open(data: &[u8], own: &Identity, ticket: Option<Ticket>) -> Result<Self, Denied> {
        Access::enter(&Notice::read(data).ok_or(Denied::Forged)?, data.into(), own, ticket)
    }

    /// The same with a notice whose signature is checked. `data`: the notice, encoded.
    fn enter(
        notice: &Notice,
        data: Arc<[u8]>,
        own: &Identity,
        ticket: Option<Ticket>,
    ) -> Result<Self, Denied> {
        let id = notice.room().ok_or(Denied::Forged)?;
        let (owner_key, revision) = (notice.owner.clone(), notice.revision());
        let invited = ticket.as_ref().map(|ticket| Party::new(&ticket.seed)).transpose()?;
        if let Some(keeper) = invited.as_ref().filter(|_| ticket.is_some_and(|ticket| ticket.is_keeper())) {
            let topic = notice.open(BoxContent::Topic, &keeper.seal).ok_or(Denied::NotInvited)?;
            let (topic, signer) = (topic_of(&topic)?, keeper.signer.clone());
            let keys = Keys::Keeper(Box::new(KeeperKeys { topic, past: Vec::new(), signer }));
            return Ok(Access { id, owner: owner_key, revision, notice: data, ticket, spare: None, keys });
        }
        let member = Party::of_member(own, &id)?;
        let by_invitation = || notice.open(BoxContent::Epoch, &invited.as_ref()?.seal);
        let secret = notice.open(BoxContent::Epoch, &member.seal).or_else(by_invitation);
        let epoch = Epoch::new(&secret.ok_or(Denied::NotInvited)?)?;
        let state = notice.state(&epoch).ok_or(Denied::Forged)?;
        let parties = [Some(&member), invited.as_ref()];
        let owner = parties.into_iter().flatten().find_map(|party| state.owner_secret(&party.seal));
        let owner = owner.filter(|owner| is_key(owner, &notice.owner)).map(Zeroizing::new);
        let (mut newcomers, mut admission) = (FlatMap::default(), None);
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
        let (past, before, lost) = (state.past(), None, None);
        let keys = MemberKeys { epoch, past, state, owner, admission, newcomers, before, lost };
        let keys = Keys::Member(Box::new(keys));
        Ok(Access { id, owner: owner_key, revision, notice: data, ticket, spare: None, keys })
    }

    /// The topic of the room now.
    pub fn topic(&self) -> &Room {
        match &self.keys {
            Keys::Member(keys) => keys.epoch.topic(),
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
        if notice.room() != Some(self.id) || notice.owner != self.owner {
            return Err(Denied::Forged);
        }
        if notice.revision() <= self.revision {
            return Ok(Update::Nothing);
        }
        let new = self.open_next(&notice, &data.into(), own)?;
        let is_same = new.topic() == self.topic();
        self.replace(new);
        Ok(if is_same { Update::State } else { Update::Key })
    }

    /// A notice that lost against the present one, for an owner.
    pub fn lost(&self) -> Option<&Arc<[u8]>> {
        self.member()?.lost.as_ref().map(|(notice, _)| notice)
    }

    /// Takes over what a notice says that lost against the present one.
    pub fn merge_lost(&mut self, data: &[u8], own: &Identity) {
        let is_ours = |lost: &Access| lost.id == self.id && lost.owner == self.owner;
        let lost = Access::open(data, own, self.ticket).ok().filter(is_ours);
        if let (Some(Access { keys: Keys::Member(lost), .. }), Keys::Member(keys)) = (lost, &mut self.keys)
            && keys.owner.is_some()
        {
            let before = keys.before.get_or_insert_with(|| keys.state.clone());
            before.merge(&lost.state);
        }
    }

    /// Keeps what the new notice may lack.
    fn replace(&mut self, mut new: Access) {
        match (&mut new.keys, &mut self.keys) {
            (Keys::Member(new), Keys::Member(old)) => {
                for (peer, newcomer) in std::mem::take(&mut old.newcomers).iter() {
                    let mut invitations = new.state.open_invitations();
                    let is_invited = invitations.any(|invited| invited.number() == newcomer.via);
                    let listed = new.state.member(peer);
                    if is_invited && listed.is_none_or(|listed| listed.changed < newcomer.changed) {
                        new.newcomers.insert(*peer, newcomer.clone());
                    }
                }
                // A notice has only the latest epochs, and perhaps only one of two that owners began at once.
                new.keep_epochs(Epoch::new(old.epoch.secret()).into_iter().chain(old.past.drain(..)));
                let is_lost = |(_, lost): &(Arc<[u8]>, State)| !new.state.with(lost).is_like(&new.state);
                if new.owner.is_none() {
                    let replaced = (self.notice.clone(), old.state.clone());
                    new.lost = Some(replaced).filter(is_lost).or(old.lost.take().filter(is_lost));
                } else {
                    let before = old.before.as_ref().map(|earlier| old.state.with(earlier));
                    new.before = Some(before.unwrap_or_else(|| old.state.clone()));
                }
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
        *self = new;
    }

    /// Encrypts an envelope for the present topic. `keep`: it is worth keeping.
    pub fn seal(&self, time: Timestamp, keep: bool, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let letter = Letter { envelope, admission: keys.admission.clone() };
        keys.epoch.seal(time, keep, &letter.encode_to_vec())
    }

    /// The same without a proof that this node was invited: for tests.
    #[doc(hidden)]
    pub fn seal_plainly(&self, time: Timestamp, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        keys.epoch.seal(time, true, &Letter { envelope, admission: None }.encode_to_vec())
    }

    /// Checks and decrypts a frame, also one of an earlier epoch.
    pub fn read(&self, frame: Frame, source: Source) -> Result<Opened, FrameError> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let is_present = frame.is_for(keys.epoch.topic());
        if is_present && source == Source::FormerTopic || !is_present && source == Source::Topic {
            return Err(FrameError::Unknown);
        }
        let mut epochs = [&keys.epoch].into_iter().chain(&keys.past);
        let epoch = epochs.find(|epoch| frame.is_for(epoch.topic())).ok_or(FrameError::Unknown)?;
        let frame = if source == Source::Memory { frame } else { frame.verify(epoch.topic())? };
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

    /// Whether a peer is an owner, which cannot be removed: it has the owners' key.
    pub fn is_other_owner(&self, peer: &PeerId) -> bool {
        let Some(keys) = self.member() else { return false };
        let known = keys.state.member(peer).into_iter().chain(keys.newcomers.get(peer));
        known.into_iter().any(|member| member.is_owner && !member.is_removed)
    }

    /// Changes the room as an owner. `None`: there is nothing to change.
    pub fn change(
        &self,
        change: &Change,
        own: &Identity,
        time: Timestamp,
    ) -> Result<Option<Vec<u8>>, Denied> {
        let keys = self.member().ok_or(FrameError::Keeper)?;
        let owner = keys.owner.as_ref().ok_or(Denied::NotInvited)?;
        let (now, time) = (time, self.after_revision(time));
        let mut state = keys.merged();
        for newcomer in keys.newcomers.values() {
            state.set_member(Member { changed: time.bits(), ..newcomer.clone() });
        }
        let time = next(time);
        apply(change, &mut state, own, time)?;
        state.expire(seconds(now), time.bits());
        state.forget(now.back(limits::REMOVED_AGE).bits());
        if state.is_like(&keys.state) {
            return Ok(None);
        }
        // A peer that has lost the right to read knows the present key.
        let needs_key = !keys.state.is_within(&state);
        let secret = if needs_key { random()? } else { *keys.epoch.secret() };
        let present = needs_key.then_some(&keys.epoch);
        let past = present.into_iter().chain(&keys.past).take(limits::PRIVATE_EPOCHS);
        state.past = past.map(|epoch| epoch.secret().to_vec()).collect();
        let epoch = self.revision.epoch.checked_add(u32::from(needs_key)).ok_or(FrameError::Key)?;
        Ok(Some(Draft { room: &self.id, epoch, time, secret: &secret, owner, state }.issue()?))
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
        let signed = |from: &PeerId, to: &PeerId| {
            [b"warren-pass:", self.topic().as_str().as_bytes(), &from.to_bytes(), &to.to_bytes()].concat()
        };
        let (to_peer, from_peer) = (signed(own, peer), signed(peer, own));
        let proof = match &self.keys {
            Keys::Member(keys) => keys.epoch.sign(&to_peer),
            Keys::Keeper(keys) => keys.signer.sign(&to_peer).map_err(FrameError::from),
        };
        let keepers = self.keepers().filter_map(|keeper| verifier(&keeper.sign));
        let keys: Vec<_> = public_key(self.topic()).into_iter().chain(keepers).collect();
        let accepts = move |proof: &[u8]| keys.iter().any(|key| key.verify(&from_peer, proof));
        Pass::new(proof.unwrap_or_default(), accepts)
    }
}

impl MemberKeys {
    /// The present state, and what other owners changed at the same time.
    fn merged(&self) -> State {
        self.before.as_ref().map_or_else(|| self.state.clone(), |before| self.state.with(before))
    }
}

fn apply(change: &Change, state: &mut State, own: &Identity, time: Timestamp) -> Result<(), Denied> {
    let close = |invited: &mut Invited| (invited.is_closed, invited.changed) = (true, time.bits());
    match change {
        Change::Invite(secret) => {
            let party = Party::new(&secret.seed)?;
            state.set_invitation(Invited {
                sign: public(&party.signer)?.to_vec(),
                seal: party.seal_key().to_vec(),
                expires: secret.expires(),
                role: secret.role as u32,
                changed: time.bits(),
                is_closed: false,
            });
        }
        Change::Remove(peer) if *peer != own.peer => {
            let bytes = peer.to_bytes();
            let Some(member) = state.members.iter_mut().find(|member| member.peer == bytes) else {
                return Ok(());
            };
            (member.is_removed, member.changed) = (true, time.bits());
            let via = member.via;
            state.invitations.iter_mut().filter(|invited| invited.number() == via).for_each(close);
        }
        Change::Remove(_) => {}
        Change::Revoke { keepers } => {
            let is_meant =
                |invited: &&mut Invited| !invited.is_closed && invited.is(Role::Keeper) == *keepers;
            state.invitations.iter_mut().filter(is_meant).for_each(close);
        }
        Change::Tidy => {}
    }
    Ok(())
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
