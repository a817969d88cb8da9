//! [`Access`]: one node's keys and state for one private room. A member reads and writes messages with it, an
//! owner also changes the room, and a keeper verifies messages.
//!
//! The state comes from a notice. The *owners' key* is the signing key that all owners share.
//!
//! This module does no I/O, except for drawing random keys.

mod amendment;
mod applications;
mod earlier_keys;
mod forks;
mod keeper_list;
mod lending;
mod membership;
pub(crate) mod relations;
mod roster;

use std::{sync::Arc, time::Duration};

use libp2p::{
    PeerId,
    identity::{Keypair, PublicKey},
};
use prost::Message as _;
use warren_base::flat::FlatMap;
use warren_gossip::internal::link::Abridger;
use warren_model::{
    Pass, Role, Room, Secret, Timestamp,
    derivation::{KeyBytes, UnusableKey, signer},
    invitation::secret::{RoomId, Ticket},
    roster_name::RosterName,
};
use zeroize::Zeroizing;

use self::forks::Fork;
pub use self::forks::Hold;
pub(crate) use self::{amendment::Amendment, forks::NoticeBundle, keeper_list::SignedKeeperList};
use crate::{
    Admission, FrameError, StoredKeys,
    boxes::BoxContent,
    epoch::{Epoch, topic_of},
    expiries::Expiries,
    frame::{Frame, public_key, verifier},
    key_ring::KeyRing,
    keys::{Identity, PartyKeys, public, random},
    limits::{self, PRIVATE_INVITATIONS},
    lineage::Lineage,
    notice::{Draft, InvitationEntry, Member, Notice, Revision, State},
};

/// This node's keys and state for one private room.
pub struct Access {
    id: RoomId,
    /// The owners' public key, which has signed the notice.
    owners_key: Vec<u8>,
    /// The chain of keys that the owners have had.
    pub(crate) lineage: Lineage,
    /// The version of the notice, which decides whether another notice is newer.
    revision: Revision,
    /// The encoded notice as an owner signed it, to pass on to peers.
    notice: Arc<[u8]>,
    /// The ticket with which this node joined. It is kept until the room lists this node, and by a keeper for
    /// ever.
    ticket: Option<Ticket>,
    /// A further invitation, which may open a later notice.
    pub(crate) spare_ticket: Option<Ticket>,
    /// Which invitations have expired.
    pub expiries: Expiries,
    view: View,
}

/// This node's view of the room, which depends on its role.
enum View {
    Member(Box<MemberView>),
    Keeper(Box<KeeperView>),
}

/// The keys of a keeper.
struct KeeperView {
    topic: Room,
    /// The topics of earlier epochs, latest first.
    past_topics: Vec<Room>,
    /// The signing key of the keeper's invitation.
    signer: Keypair,
    /// The latest [keeper list](keeper_list) under the current key, or an empty one. Its `sender` is that of
    /// the notice that it belongs to.
    list: State,
    /// The unlisted peers that have proved an invitation, each with that invitation's number.
    newcomers: Vec<(PeerId, u32)>,
}

/// The keys and the decrypted state of a member.
struct MemberView {
    /// The keys of the current and of earlier epochs.
    ring: KeyRing,
    /// The decrypted content of the current notice.
    state: State,
    /// The secret of the owners' key, if this node is an owner.
    owners_secret: Option<Zeroizing<KeyBytes>>,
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
    /// The X25519 key of the room's recovery code, as verified under the current owners' key, or empty. It is
    /// kept when a notice lacks that key.
    verified_code_key: Vec<u8>,
}

/// The plaintext of a frame.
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

impl From<UnusableKey> for Denied {
    fn from(error: UnusableKey) -> Self {
        Denied::Key(error.into())
    }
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
            seal_key: PartyKeys::of_member(own, &room)?.seal_key().to_vec(),
            is_owner: true,
            changed_at: time.bits(),
            ..Member::default()
        };
        let owners_secret = Zeroizing::new(random()?);
        let lineage = Lineage::new(&public(&signer(*owners_secret)?)?).encode_to_vec();
        let state = State { name: name.as_str().into(), members: vec![member], lineage, ..State::default() };
        let draft =
            Draft { room: &room, epoch: 1, time, secret: &random()?, owners_secret: &owners_secret, state };
        Access::open(&draft.issue()?, own, None)
    }

    /// Opens a room from an encoded notice, with the `ticket` of this node's invitation if it has one. The
    /// caller must check that the right owner has signed the notice.
    pub fn open(data: &[u8], own: &Identity, ticket: Option<Ticket>) -> Result<Self, Denied> {
        let mut access =
            Access::open_verified(&Notice::read(data).ok_or(Denied::Forged)?, data.into(), own, ticket)?;
        if let View::Member(view) = &mut access.view {
            view.ring.keep_secrets(&view.state.older_secrets);
        }
        access.review();
        Ok(access)
    }

    /// Like [`Self::open`], for a notice whose signature is already verified. `data` is its encoding. The
    /// caller adds the notice's older secrets to the key ring.
    fn open_verified(
        notice: &Notice,
        data: Arc<[u8]>,
        own: &Identity,
        ticket: Option<Ticket>,
    ) -> Result<Self, Denied> {
        let id = notice.room().ok_or(Denied::Forged)?;
        let invitation_keys = ticket.as_ref().map(|ticket| PartyKeys::new(&ticket.seed)).transpose()?;
        // The notice has one box for each recipient. A keeper's box has only the topic.
        if let Some(keeper) = &invitation_keys
            && ticket.is_some_and(|ticket| ticket.is_keeper())
        {
            let topic = notice.open(BoxContent::Topic, &keeper.seal_secret).ok_or(Denied::NotInvited)?;
            let topic = topic_of(&topic)?;
            let signer = keeper.signer.clone();
            let view = KeeperView {
                topic,
                past_topics: Vec::new(),
                signer,
                list: State::default(),
                newcomers: Vec::new(),
            };
            let view = View::Keeper(Box::new(view));
            return Ok(Access::new(id, notice, data, ticket, view));
        }

        // A listed member has a box of its own. A newcomer opens the box of its invitation.
        let own_keys = PartyKeys::of_member(own, &id)?;
        let by_invitation = || notice.open(BoxContent::Epoch, &invitation_keys.as_ref()?.seal_secret);
        let secret = notice.open(BoxContent::Epoch, &own_keys.seal_secret).or_else(by_invitation);
        let epoch = Epoch::new(&secret.ok_or(Denied::NotInvited)?)?;
        let state = notice.state(&epoch).ok_or(Denied::Forged)?;

        // This node is an owner if either of its keys opens a box with the secret of the owners' key.
        let parties = [Some(&own_keys), invitation_keys.as_ref()];
        let boxed_secret =
            parties.into_iter().flatten().find_map(|party| state.owner_secret(&party.seal_secret));
        let owners_secret =
            boxed_secret.filter(|secret| is_secret_of(secret, &notice.owners_key)).map(Zeroizing::new);
        let is_owner = owners_secret.is_some();

        let is_newcomer = match state.current_member(&own.peer) {
            // The invitation makes this member an owner, and the list does not say so yet.
            Some(entry) => is_owner && !entry.is_owner,
            None => true,
        };
        let mut newcomers = FlatMap::default();
        let mut admission = None;
        if is_newcomer && let Some(invitation_keys) = invitation_keys {
            let proof = Admission::new(&id, &invitation_keys, &own_keys, &own.peer)?;
            // A new owner can list itself, so it records itself as a newcomer.
            if is_owner {
                newcomers.insert(own.peer, proof.to_member(&own.peer, is_owner, notice.revision().time));
            }
            admission = Some(proof);
        }
        let ticket = if admission.is_some() { ticket } else { None };
        let view = MemberView {
            ring: KeyRing::new(epoch, state.past_epochs()),
            state,
            owners_secret,
            admission,
            newcomers,
            forks: Vec::new(),
            merged: None,
            hold: None,
            names: FlatMap::default(),
            verified_code_key: Vec::new(),
        };
        Ok(Access::new(id, notice, data, ticket, View::Member(Box::new(view))))
    }

    fn new(id: RoomId, notice: &Notice, data: Arc<[u8]>, ticket: Option<Ticket>, view: View) -> Self {
        Access {
            id,
            lineage: Lineage::new(&notice.owners_key),
            owners_key: notice.owners_key.clone(),
            revision: notice.revision(),
            notice: data,
            ticket,
            spare_ticket: None,
            expiries: Expiries::default(),
            view,
        }
    }

    /// Returns the room's current gossip topic.
    pub fn topic(&self) -> &Room {
        match &self.view {
            View::Member(view) => view.ring.current().topic(),
            View::Keeper(view) => &view.topic,
        }
    }

    pub fn id(&self) -> &RoomId {
        &self.id
    }

    /// Returns the owners' public key.
    pub fn owner(&self) -> &[u8] {
        &self.owners_key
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
        matches!(self.view, View::Keeper(_))
    }

    pub fn is_owner(&self) -> bool {
        self.member_view().is_some_and(|view| view.owners_secret.is_some())
    }

    /// Whether the room has a keeper, as far as this member knows.
    pub fn has_keeper(&self) -> bool {
        self.keepers().next().is_some()
    }

    pub(crate) fn keepers(&self) -> impl Iterator<Item = &InvitationEntry> {
        let invitations = self.member_view().into_iter().flat_map(|view| view.state.open_invitations());
        invitations.filter(|invitation| invitation.is(Role::Keeper))
    }

    /// Returns the member's keys, or `None` if this node is a keeper.
    fn member_view(&self) -> Option<&MemberView> {
        match &self.view {
            View::Member(view) => Some(view),
            View::Keeper(_) => None,
        }
    }

    /// Adds a further invitation to the same room. It may make this node an owner, or open a later notice.
    pub fn add_ticket(&mut self, ticket: Ticket, own: &Identity) {
        // A member has no use for a keeper's invitation.
        if ticket.is_keeper() && !self.is_keeper() {
            return;
        }
        let pending_ticket = self.pending_ticket();
        self.spare_ticket = Some(ticket);
        if let Some(notice) = Notice::read(&self.notice)
            && let Ok(new) = self.open_next(&notice, &self.notice, own)
        {
            self.replace(new);
        }
        // An earlier invitation that the configuration repeats at each start must not end the wait for an owner.
        if pending_ticket.is_some() && self.pending_ticket().is_none() {
            self.spare_ticket = pending_ticket;
        }
    }

    /// Opens a notice of this room with the best invitation that this node has.
    fn open_next(&self, notice: &Notice, data: &Arc<[u8]>, own: &Identity) -> Result<Access, Denied> {
        let open_verified = |ticket| Access::open_verified(notice, data.clone(), own, ticket);
        let by_own = open_verified(self.ticket);
        let Some(spare_ticket) = self.spare_ticket else { return by_own };
        match (by_own, open_verified(Some(spare_ticket))) {
            (Ok(by_own), Ok(by_spare)) if is_upgrade(&by_own, &by_spare) => Ok(by_spare),
            // The spare invitation brings nothing now, so it is kept for a later notice.
            (Ok(by_own), _) => Ok(Access { spare_ticket: Some(spare_ticket), ..by_own }),
            (Err(_), by_spare) => by_spare,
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
        let has_other_signer = notice.owners_key != self.owners_key;
        let is_signer_head = heads.contains(&&*notice.owners_key);
        // Several heads mean that owners are in dispute. This node then stays with the key that it has, as
        // long as that key is a head.
        let is_rival = has_other_signer && heads.contains(&&*self.owners_key);
        if notice.room() != Some(self.id) || !is_signer_head || is_rival {
            return Err(Denied::Forged);
        }
        // Revisions can be compared only under the same owners' key.
        if !has_other_signer && notice.revision() <= self.revision {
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
        let has_same_owner = new.owners_key == self.owners_key;
        match (&mut new.view, &mut self.view) {
            (View::Member(new), View::Member(old)) => {
                if has_same_owner {
                    new.verified_code_key = std::mem::take(&mut old.verified_code_key);
                }
                // A newcomer stays one if its invitation is still open, and the new notice has no entry for
                // it that is at least as recent.
                for (peer, newcomer) in std::mem::take(&mut old.newcomers).iter() {
                    let mut invitations = new.state.open_invitations();
                    let is_invited =
                        invitations.any(|invitation| invitation.number() == newcomer.invitation_number);
                    let listed = new.state.entry_of(peer);
                    if is_invited && listed.is_none_or(|listed| listed.changed_at < newcomer.changed_at) {
                        new.newcomers.insert(*peer, newcomer.clone());
                    }
                }
                // A notice may have only one of two epochs that owners began concurrently.
                new.ring.inherit(&new.state.older_secrets, &mut old.ring);
                // The replaced notice becomes a fork. `review` drops it again if it adds nothing.
                new.forks.push(Fork {
                    notice: self.notice.clone(),
                    signer: self.owners_key.clone(),
                    owners_secret: old.owners_secret.take(),
                    secret: Zeroizing::new(*old.ring.current().secret()),
                    state: std::mem::take(&mut old.state),
                });
                new.forks.append(&mut old.forks);
            }
            (View::Keeper(new), View::Keeper(old)) => {
                new.past_topics = std::mem::take(&mut old.past_topics);
                new.newcomers = std::mem::take(&mut old.newcomers);
                if old.topic == new.topic {
                    // The holder of an expired invitation may have brought this notice without its list.
                    new.list = std::mem::take(&mut old.list);
                } else {
                    new.past_topics.insert(0, old.topic.clone());
                    new.past_topics.truncate(limits::KEPT_EPOCHS);
                }
            }
            _ => {}
        }
        new.expiries = std::mem::take(&mut self.expiries);
        *self = Access { lineage: std::mem::take(&mut self.lineage), ..new };
        self.review();
        if let View::Member(view) = &mut self.view {
            view.forks.truncate(limits::FORKS);
        }
    }

    /// Returns the abridger, with which a gossip connection leaves out the parts of a frame that the other
    /// end already knows. It applies to the current topic. A keeper has none.
    pub fn abridger(&self) -> Option<Arc<dyn Abridger>> {
        Some(Arc::new(Epoch::new(self.member_view()?.ring.current().secret()).ok()?))
    }

    /// Encrypts an envelope for the current topic. `keep` says whether keepers should store it.
    pub fn seal(&self, time: Timestamp, keep: bool, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let view = self.member_view().ok_or(FrameError::Keeper)?;
        let plaintext = FramePlaintext { envelope, admission: view.admission.clone() };
        view.ring.current().seal(time, keep, &plaintext.encode_to_vec())
    }

    /// Like [`Self::seal`], without the proof that this node was invited. For tests.
    #[cfg(any(test, feature = "testing"))]
    pub fn seal_plainly(&self, time: Timestamp, envelope: Vec<u8>) -> Result<Vec<u8>, FrameError> {
        let view = self.member_view().ok_or(FrameError::Keeper)?;
        view.ring.current().seal(time, true, &FramePlaintext { envelope, admission: None }.encode_to_vec())
    }

    /// Verifies and decrypts a frame of the current or an earlier epoch.
    pub fn read(&self, frame: Frame, source: Source) -> Result<Opened, FrameError> {
        let view = self.member_view().ok_or(FrameError::Keeper)?;
        let is_current_epoch = view.ring.current().is_claimed_by(&frame);
        // A live frame must come on the topic of its own epoch. A history has frames of any epoch.
        let is_on_wrong_topic = match source {
            Source::Topic => !is_current_epoch,
            Source::FormerTopic => is_current_epoch,
            Source::Neighbour | Source::Memory => false,
        };
        if is_on_wrong_topic {
            return Err(FrameError::Unknown);
        }
        let epoch = view.ring.iter().find(|epoch| epoch.is_claimed_by(&frame));
        if source == Source::Memory {
            let epoch = epoch.or_else(|| view.ring.borrowed_for(&frame)).ok_or(FrameError::Unknown)?;
            return open_frame(epoch, frame);
        }
        let epoch = epoch.ok_or(FrameError::Unknown)?;
        open_frame(epoch, epoch.verify(frame)?)
    }

    /// Returns a copy of the keys that open stored frames, or `None` at a keeper.
    pub fn stored_keys(&self) -> Option<StoredKeys> {
        Some(StoredKeys::new(&self.member_view()?.ring))
    }

    /// Verifies that a member made a frame, which needs no secret.
    pub fn check(&self, frame: Frame, source: Source) -> Result<Frame, FrameError> {
        // Former members still have the keys of earlier topics, so those do not count for live messages.
        let past = match &self.view {
            View::Keeper(view) if source != Source::Topic => &view.past_topics[..],
            _ => &[],
        };
        let mut topics = [self.topic()].into_iter().chain(past);
        let topic = topics.find(|topic| frame.is_for(topic)).ok_or(FrameError::Unknown)?;
        frame.verify(topic)
    }

    /// Whether a peer is an owner: it has the owners' key.
    pub fn is_other_owner(&self, peer: &PeerId) -> bool {
        let Some(view) = self.member_view() else { return false };
        let entries = view.roster().entry_of(peer).into_iter().chain(view.newcomers.get(peer));
        entries.into_iter().any(|member| member.is_owner && !member.is_removed)
    }

    /// Returns `time`, but at least the first timestamp after that of the current notice. That matters if
    /// this node's clock is slow.
    fn after_revision(&self, time: Timestamp) -> Timestamp {
        time.max(just_after(Timestamp::from_bits(self.revision.time)))
    }

    /// Creates the secret of a new invitation, for [`Change::Invite`].
    pub fn invitation(&self, role: Role, time: Timestamp) -> Result<Secret, Denied> {
        Ok(Secret::new(role, seconds(time), self.id, random()?, &self.owners_key))
    }

    /// Whether the limit on open invitations allows one more.
    pub fn may_invite(&self) -> bool {
        self.member_view().is_some_and(|view| view.state.open_invitations().count() < PRIVATE_INVITATIONS)
    }

    /// Returns a pass: the proofs with which this node and a peer show each other that they may have the
    /// room's messages.
    pub fn pass(&self, own: &PeerId, peer: &PeerId) -> Pass {
        self.pass_accepting(public_key(self.topic()), own, peer)
    }

    /// Returns the [pass](Self::pass) for the room's history and large values.
    ///
    /// The holders of an expired invitation can get the room's key until an owner changes it, also under a
    /// new peer ID. Until then the key alone proves nothing, and the peer also has to be a known member or a
    /// keeper.
    pub fn pass_for_content(&self, own: &PeerId, peer: &PeerId) -> Pass {
        let is_known = || {
            self.is_listed_or_ephemeral(peer)
                || self.is_lasting_member(peer)
                || self.members_at_keeper().contains(peer)
        };
        if !self.has_expired_invitation() || is_known() {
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
        let proof = match &self.view {
            View::Member(view) => view.ring.current().sign(&to_peer),
            View::Keeper(view) => view.signer.sign(&to_peer).map_err(FrameError::from),
        };
        let keepers = self.keepers().filter_map(|keeper| verifier(&keeper.signing_key));
        let accepted_keys: Vec<_> = room_key.into_iter().chain(keepers).collect();
        let accepts = move |proof: &[u8]| accepted_keys.iter().any(|key| key.verify(&from_peer, proof));
        Pass::new(proof.unwrap_or_default(), accepts)
    }

    /// Returns the bytes that the proof of a pass signs.
    fn pass_message(&self, from: &PeerId, to: &PeerId) -> Vec<u8> {
        [b"warren-pass:", self.topic().as_str().as_bytes(), &from.to_bytes(), &to.to_bytes()].concat()
    }
}

/// Decrypts a frame that was verified, now or before it was stored.
fn open_frame(epoch: &Epoch, frame: Frame) -> Result<Opened, FrameError> {
    let time = frame.time();
    let plaintext = epoch.open(frame)?;
    let FramePlaintext { envelope, admission } =
        FramePlaintext::decode(&*plaintext).map_err(|_| FrameError::Sealed)?;
    Ok(Opened { topic: epoch.topic().clone(), time, envelope, admission })
}

/// Whether the access that a spare invitation gives is better than the `current` one.
fn is_upgrade(current: &Access, by_spare: &Access) -> bool {
    let becomes_owner = by_spare.is_owner() && !current.is_owner();
    // A keeper always takes the spare invitation, which may turn it into a member.
    if becomes_owner || current.is_keeper() {
        return true;
    }
    // An ephemeral member moves to an invitation that lasts longer, since no owner may be online when its own
    // expires.
    current.is_ephemeral() && by_spare.own_expiry() > current.own_expiry()
}

/// Returns the smallest timestamp after `time`.
fn just_after(time: Timestamp) -> Timestamp {
    Timestamp::from_bits(time.bits().saturating_add(1))
}

/// Whether a secret belongs to a public key.
fn is_secret_of(secret: &KeyBytes, expected: &[u8]) -> bool {
    signer(*secret).is_ok_and(|key| public(&key).is_ok_and(|key| key == expected))
}

/// Converts a timestamp to seconds since 1970.
pub(crate) fn seconds(time: Timestamp) -> u32 {
    Duration::from_millis(time.ms()).as_secs().try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
