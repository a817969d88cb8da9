//! The notice: the state of a private room. An owner signs it, any peer can pass it on, and only members can
//! read it. It has the secret of the current epoch in one box for each reader. A keeper gets only the topic.
//!
//! ```proto
//! message Notice {
//!   bytes   room      = 1;  // 16 random bytes
//!   uint32  epoch     = 2;  // of two notices, the one with the higher epoch wins, then the later time, then
//!   fixed64 time      = 3;  // the greater `sender`
//!   bytes   owners_key = 4; // the owners' Ed25519 public key
//!   bytes   sender    = 5;  // an X25519 public key for this notice only
//!   bytes   boxes     = 6;  // 56 bytes each: the epoch's secret for a reader, or its topic for a keeper
//!   bytes   sealed    = 7;  // a State, ChaCha20-Poly1305
//!   bytes   signature = 8;  // by the owners' key, over "warren-notice:" and the encoding without it
//! }
//! message State {
//!   string name                     = 1;
//!   repeated Member members         = 2;
//!   repeated Invitation invitations = 3;
//!   repeated bytes past_secrets     = 4;
//!   bytes sender                    = 5;
//!   bytes boxes                     = 6;
//!   fixed64 forgotten_until         = 7;
//!   bytes code_key                  = 8;
//!   bytes lineage                   = 9;
//!   bytes keeper_signature          = 10;
//!   bytes older_secrets             = 11;
//! }
//! ```

mod merging;

use libp2p::PeerId;
use prost::Message as _;
use warren_base::base64;
use warren_model::{
    Role, Timestamp,
    derivation::{Derivation, KeyBytes, signer},
    invitation::secret::RoomId,
    limits::NICK_BYTES,
};

use crate::{
    FrameError,
    boxes::{self, BOX_BYTES, BoxContent, Recipient},
    epoch::Epoch,
    frame::verifier,
    keys::{public, public_x25519, random},
    limits::{self, PRIVATE_INVITATIONS},
};

/// The prefix of the signed bytes.
const DOMAIN: &[u8] = b"warren-notice:";

/// Dummy boxes are added until their number is a multiple of this, to obscure the number of members.
const BOX_COUNT_MULTIPLE: usize = 8;

/// Maximum bytes of a notice beside its boxes and its encoded state.
pub(crate) const HEADER_BYTES: usize = 192;

/// The `seal_key` of an invitation that [needs an owner](InvitationEntry::needs_owner). Nothing can be
/// encrypted to this key, so no owner can give such an invitation a box.
pub(crate) const NO_SEAL_KEY: Recipient = [0; 32];

/// A notice whose signature was checked.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Notice {
    #[prost(bytes = "vec", tag = "1")]
    room: Vec<u8>,
    #[prost(uint32, tag = "2")]
    epoch: u32,
    #[prost(fixed64, tag = "3")]
    time: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) owners_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    sender: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    boxes: Vec<u8>,
    #[prost(bytes = "vec", tag = "7")]
    sealed: Vec<u8>,
    #[prost(bytes = "vec", tag = "8")]
    signature: Vec<u8>,
}

/// The decrypted part of a notice: who may read the room, and its earlier keys.
#[derive(Clone, PartialEq, prost::Message)]
pub struct State {
    /// The name under which the room was created.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The members, including removed ones, sorted by peer ID.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
    /// The invitations, including closed ones, sorted by signing key.
    #[prost(message, repeated, tag = "3")]
    pub invitations: Vec<InvitationEntry>,
    /// The secrets of the latest earlier epochs, the latest first.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub(crate) past_secrets: Vec<Vec<u8>>,
    /// The one-time X25519 public key for `boxes`.
    #[prost(bytes = "vec", tag = "5")]
    pub sender: Vec<u8>,
    /// One box for each owner, with the secret of the owners' key.
    #[prost(bytes = "vec", tag = "6")]
    pub boxes: Vec<u8>,
    /// The latest `changed_at` among the removed members and closed invitations that are no longer listed.
    #[prost(fixed64, tag = "7")]
    pub forgotten_until: u64,
    /// The X25519 public key of the recovery code, or empty. The code may read the notice.
    #[prost(bytes = "vec", tag = "8")]
    pub(crate) code_key: Vec<u8>,
    /// The encoded chain of the owners' keys, up to the one that has signed the notice. A stored notice may
    /// lack it.
    #[prost(bytes = "vec", tag = "9")]
    pub(crate) lineage: Vec<u8>,
    /// The owners' signature of [`Self::keeper_list`], or empty if the room has no keeper.
    #[prost(bytes = "vec", tag = "10")]
    pub(crate) keeper_signature: Vec<u8>,
    /// The concatenated secrets of the earlier epochs that `past_secrets` lacks, the most needed first. They
    /// take the space that the rest of the notice leaves.
    #[prost(bytes = "vec", tag = "11")]
    pub(crate) older_secrets: Vec<u8>,
}

/// The entry of one device in a notice.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Member {
    #[prost(bytes = "vec", tag = "1")]
    pub peer: Vec<u8>,
    /// The X25519 public key to which others encrypt.
    #[prost(bytes = "vec", tag = "2")]
    pub seal_key: Vec<u8>,
    /// The [number](InvitationEntry::number) of the invitation that admitted the member.
    #[prost(fixed32, tag = "3")]
    pub(crate) invitation_number: u32,
    #[prost(bool, tag = "4")]
    pub is_owner: bool,
    /// The timestamp at which an owner added or removed the member.
    #[prost(fixed64, tag = "5")]
    pub changed_at: u64,
    #[prost(bool, tag = "6")]
    pub is_removed: bool,
    /// `person/device`, or empty.
    #[prost(string, tag = "7")]
    pub name: String,
    /// When an owner gave that name.
    #[prost(fixed64, tag = "8")]
    pub named_at: u64,
    /// The number of the latest recovery that has pardoned the member, which means undone its removal.
    #[prost(uint32, tag = "9")]
    pub(crate) pardoned_in_recovery: u32,
}

/// The entry of one invitation in a notice. A keeper is listed only by its invitation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct InvitationEntry {
    /// The invitation's Ed25519 public key.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) signing_key: Vec<u8>,
    /// The invitation's X25519 public key, or [`NO_SEAL_KEY`].
    #[prost(bytes = "vec", tag = "2")]
    pub seal_key: Vec<u8>,
    /// When it expires, in seconds since 1970, or 0 for never.
    #[prost(fixed32, tag = "3")]
    pub expires: u32,
    /// The `Role` that it grants, as a number.
    #[prost(uint32, tag = "4")]
    pub role: u32,
    /// The timestamp at which an owner opened or closed it.
    #[prost(fixed64, tag = "5")]
    pub changed_at: u64,
    /// Whether it admits no more peers.
    #[prost(bool, tag = "6")]
    pub is_closed: bool,
    /// The person or the one device that it is for, or empty.
    #[prost(string, tag = "7")]
    pub name: String,
    /// Whether it admits only one device.
    #[prost(bool, tag = "8")]
    pub is_once: bool,
    /// The lifetime that it was made with, in seconds, or 0 for the default.
    #[prost(uint32, tag = "9")]
    pub lifetime: u32,
    /// Whether its holders are never listed as members, so that they cost no entry, no removal and no new
    /// key.
    #[prost(bool, tag = "10")]
    pub is_ephemeral: bool,
}

/// The version of a notice. Of two notices by the same owners' key, the one with the greater revision wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision {
    pub epoch: u32,
    pub time: u64,
    pub sender: Vec<u8>,
}

/// The inputs from which an owner issues a notice.
pub(crate) struct Draft<'a> {
    pub room: &'a RoomId,
    pub epoch: u32,
    pub time: Timestamp,
    /// The secret of the epoch.
    pub secret: &'a KeyBytes,
    /// The secret of the owners' key.
    pub(crate) owners_secret: &'a KeyBytes,
    pub state: State,
}

impl Notice {
    /// Decodes a notice, and checks its signature against the owners' key that it names. Returns `None` if it
    /// is invalid.
    pub(crate) fn read(data: &[u8]) -> Option<Self> {
        if data.len() > limits::NOTICE_BYTES {
            return None;
        }
        let notice = Notice::decode(data).ok()?;
        // Only one encoding is valid. Otherwise a peer that forwards the notice could make variants of it.
        let is_valid = notice.encode_to_vec() == data && notice.boxes.len().is_multiple_of(BOX_BYTES);
        let unsigned = Notice { signature: Vec::new(), ..notice.clone() };
        let signed = [DOMAIN, &unsigned.encode_to_vec()].concat();
        (is_valid && verifier(&notice.owners_key)?.verify(&signed, &notice.signature)).then_some(notice)
    }

    pub(crate) fn room(&self) -> Option<RoomId> {
        self.room.as_slice().try_into().ok()
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision { epoch: self.epoch, time: self.time, sender: self.sender.clone() }
    }

    /// Decrypts the box for the secret key `party`. It has the epoch's secret, or for a keeper the topic.
    pub(crate) fn open(&self, content: BoxContent, party: &KeyBytes) -> Option<KeyBytes> {
        open(content, &self.boxes, &self.sender, party)
    }

    /// Whether the invitation with this Ed25519 public key is open, and needs an owner to admit its holder.
    pub(crate) fn has_placeholder(&self, signing_key: &[u8]) -> bool {
        placeholder(signing_key, &self.sender).is_ok_and(|own| self.boxes.as_chunks().0.contains(&own))
    }

    /// Whether the notice lists placeholders, which it shows by one for the owners' key. Only then does a missing
    /// placeholder mean that an invitation is closed.
    pub(crate) fn lists_placeholders(&self) -> bool {
        self.has_placeholder(&self.owners_key)
    }

    /// Decrypts the state. Malformed entries are dropped: the list of members that users see would not show
    /// them, so somebody who has stolen the owners' key could hide a reader in them.
    pub(crate) fn state(&self, epoch: &Epoch) -> Option<State> {
        let mut state = State::decode(&*epoch.open_state(&self.sender, &self.sealed).ok()?).ok()?;
        // All keys and secrets have 32 bytes.
        let is_valid = |seal_key: &[u8], name: &str| seal_key.len() == 32 && name.len() <= NICK_BYTES;
        for member in std::mem::take(&mut state.members) {
            let is_peer = PeerId::from_bytes(&member.peer).is_ok_and(|peer| peer.to_bytes() == member.peer);
            if is_peer && is_valid(&member.seal_key, &member.name) {
                state.set_member(member);
            }
        }
        state.invitations.retain(|invitation| {
            invitation.signing_key.len() == 32 && is_valid(&invitation.seal_key, &invitation.name)
        });
        state.past_secrets.retain(|secret| secret.len() == 32);
        state.older_secrets.truncate(limits::OLDER_SECRET_BYTES);
        Some(state)
    }
}

impl Draft<'_> {
    /// Encrypts, signs and encodes the notice.
    pub(crate) fn issue(self) -> Result<Vec<u8>, FrameError> {
        let Draft { room, epoch: epoch_number, time, secret, owners_secret, mut state } = self;
        let epoch = Epoch::new(secret)?;
        let owners_keypair = signer(*owners_secret)?;
        // The one-time X25519 secrets for the notice's own boxes, and for the owners' boxes inside the state.
        let outer_sender: KeyBytes = random()?;
        let inner_sender: KeyBytes = random()?;

        // Readers get the epoch's secret, and keepers only its topic.
        let topic = base64::decode_url(epoch.topic().as_str()).and_then(|bytes| bytes.try_into().ok());
        let topic: KeyBytes = topic.ok_or(FrameError::Key)?;
        let reader_boxes =
            boxes::seal(BoxContent::Epoch, secret, &outer_sender, &recipients(state.readers()));
        let keeper_boxes =
            boxes::seal(BoxContent::Topic, &topic, &outer_sender, &recipients(state.keepers()));
        let mut outer_boxes = [reader_boxes, keeper_boxes].concat();
        let sender = public_x25519(&outer_sender);
        outer_boxes.push(placeholder(&public(&owners_keypair)?, &sender)?);
        for invitation in state.open_invitations().filter(|invitation| invitation.needs_owner()) {
            outer_boxes.push(placeholder(&invitation.signing_key, &sender)?);
        }
        while !outer_boxes.len().is_multiple_of(BOX_COUNT_MULTIPLE) {
            outer_boxes.push(random()?);
        }
        // The boxes begin with pseudorandom tags, so sorting puts them in a random order.
        outer_boxes.sort_unstable();

        let owners = recipients(state.owners());
        state.boxes = boxes::seal(BoxContent::Owner, owners_secret, &inner_sender, &owners).concat();
        state.sender = public_x25519(&inner_sender).to_vec();
        state.keeper_signature = Vec::new();
        if state.keepers().next().is_some() {
            let message = State::keeper_list_message(&sender, &state.keeper_list());
            state.keeper_signature = owners_keypair.sign(&message)?;
        }
        state.fit_older_secrets(HEADER_BYTES + outer_boxes.len() * BOX_BYTES);

        let mut notice = Notice {
            room: room.to_vec(),
            epoch: epoch_number,
            time: time.bits(),
            owners_key: public(&owners_keypair)?.to_vec(),
            sender: sender.to_vec(),
            boxes: outer_boxes.concat(),
            sealed: epoch.seal_state(&sender, state.encode_to_vec())?,
            signature: Vec::new(),
        };
        notice.signature = owners_keypair.sign(&[DOMAIN, &notice.encode_to_vec()].concat())?;
        Ok(notice.encode_to_vec())
    }
}

impl State {
    /// Decrypts the secret of the owners' key, if the secret key `party` belongs to an owner.
    pub(crate) fn owner_secret(&self, party: &KeyBytes) -> Option<KeyBytes> {
        open(BoxContent::Owner, &self.boxes, &self.sender, party)
    }

    /// Encodes the part of this state that keepers get: the members' peer IDs, and the public keys and terms of
    /// the invitations by which a peer can read.
    pub(crate) fn keeper_list(&self) -> Vec<u8> {
        let mut list = State::default();
        for member in self.current_members() {
            list.members.push(Member { peer: member.peer.clone(), ..Member::default() });
        }
        for invitation in self.invitations_with_keys().filter(|invitation| !invitation.is(Role::Keeper)) {
            list.invitations.push(InvitationEntry {
                signing_key: invitation.signing_key.clone(),
                expires: invitation.expires,
                lifetime: invitation.lifetime,
                ..InvitationEntry::default()
            });
        }
        list.encode_to_vec()
    }

    /// Returns the bytes that `keeper_signature` signs. `sender` is the notice's one-time key, and has a fixed
    /// length.
    pub(crate) fn keeper_list_message(sender: &[u8], list: &[u8]) -> Vec<u8> {
        [b"warren-keeper-list:", sender, list].concat()
    }

    /// Returns the entry of a peer, even if the peer was removed.
    pub(crate) fn entry_of(&self, peer: &PeerId) -> Option<&Member> {
        self.entry(&peer.to_bytes())
    }

    /// Like [`Self::entry_of`], for the bytes of a peer ID.
    pub fn entry(&self, peer: &[u8]) -> Option<&Member> {
        self.members.iter().find(|member| member.peer == peer)
    }

    pub(crate) fn entry_mut(&mut self, peer: &[u8]) -> Option<&mut Member> {
        self.members.iter_mut().find(|member| member.peer == peer)
    }

    /// Returns all members that are not removed.
    pub(crate) fn current_members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.is_removed)
    }

    /// Returns the entry of a peer, unless the peer was removed.
    pub(crate) fn current_member(&self, peer: &PeerId) -> Option<&Member> {
        self.entry_of(peer).filter(|member| !member.is_removed)
    }

    /// Returns the members that lack the name that their invitation gives, each with that name. That happens
    /// when an owner has listed a device before it knew the device's nickname.
    pub(crate) fn members_lacking_names(&self) -> impl Iterator<Item = (&Member, &String)> {
        self.current_members().filter(|member| member.name.is_empty()).filter_map(|member| {
            let invitation =
                self.invitations.iter().find(|invitation| invitation.number() == member.invitation_number)?;
            (!invitation.name.is_empty()).then_some((member, &invitation.name))
        })
    }

    pub(crate) fn open_invitations(&self) -> impl Iterator<Item = &InvitationEntry> {
        self.invitations.iter().filter(|invitation| !invitation.is_closed)
    }

    /// Whether the invitation with this number is open and ephemeral.
    pub fn is_ephemeral(&self, number: u32) -> bool {
        self.open_invitations().any(|invitation| invitation.is_ephemeral && invitation.number() == number)
    }

    /// Whether the invitation with this number, open or closed, needs an owner to admit its holder.
    pub fn needs_owner(&self, number: u32) -> bool {
        self.invitations.iter().any(|invitation| invitation.number() == number && invitation.needs_owner())
    }

    /// Returns the open invitations that have a key to which secrets are encrypted.
    fn invitations_with_keys(&self) -> impl Iterator<Item = &InvitationEntry> {
        self.open_invitations().filter(|invitation| !invitation.needs_owner())
    }

    /// Returns the X25519 keys of all readers: members, open invitations except keepers', and the recovery
    /// code.
    pub fn readers(&self) -> impl Iterator<Item = &Vec<u8>> {
        let members = self.current_members().map(|member| &member.seal_key);
        let invitations = self.invitations_with_keys().filter(|invitation| !invitation.is(Role::Keeper));
        members
            .chain(invitations.map(|invitation| &invitation.seal_key))
            .chain(Some(&self.code_key).filter(|code| !code.is_empty()))
    }

    /// Returns the X25519 keys of the keepers' open invitations.
    fn keepers(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.open_invitations()
            .filter(|invitation| invitation.is(Role::Keeper))
            .map(|invitation| &invitation.seal_key)
    }

    /// Returns the X25519 keys of the owners, and of the open invitations for owners.
    fn owners(&self) -> impl Iterator<Item = &Vec<u8>> {
        let members = self.current_members().filter(|member| member.is_owner);
        let invitations = self.invitations_with_keys().filter(|invitation| invitation.is(Role::Owner));
        members.map(|member| &member.seal_key).chain(invitations.map(|invitation| &invitation.seal_key))
    }

    /// Whether all readers and keepers of this state are still readers or keepers in `later`. An
    /// invitation that needs an owner counts as a reader, since an owner that is apart may admit a holder.
    pub(crate) fn retains_readers_in(&self, later: &State) -> bool {
        self.readers().all(|key| later.readers().any(|other| other == key))
            && self.keepers().all(|key| later.keepers().any(|other| other == key))
            && self.open_invitations().filter(|invitation| invitation.needs_owner()).all(|invitation| {
                later.open_invitations().any(|other| other.signing_key == invitation.signing_key)
            })
    }

    /// Whether both states have the same entries and keys, ignoring timestamps.
    pub(crate) fn is_equivalent(&self, other: &State) -> bool {
        fn member_fields(entry: &Member) -> impl PartialEq {
            (&entry.peer, &entry.seal_key, &entry.name, entry.is_owner, entry.is_removed)
        }
        fn invitation_fields(entry: &InvitationEntry) -> impl PartialEq {
            // The terms of a closed invitation no longer matter.
            let is_open = !entry.is_closed;
            (
                &entry.signing_key,
                &entry.name,
                entry.is_closed,
                entry.is_once && is_open,
                entry.is_ephemeral && is_open,
            )
        }
        self.members.iter().map(member_fields).eq(other.members.iter().map(member_fields))
            && self
                .invitations
                .iter()
                .map(invitation_fields)
                .eq(other.invitations.iter().map(invitation_fields))
            && self.past_secrets == other.past_secrets
            && self.code_key == other.code_key
    }

    /// Adds or replaces a member's entry.
    pub(crate) fn set_member(&mut self, new: Member) {
        match self.members.binary_search_by(|member| member.peer.cmp(&new.peer)) {
            Ok(at) => self.members[at] = new,
            Err(at) => self.members.insert(at, new),
        }
    }

    /// Adds an invitation, or replaces an earlier entry for it.
    pub fn set_invitation(&mut self, new: InvitationEntry) {
        match self.invitations.binary_search_by(|invitation| invitation.signing_key.cmp(&new.signing_key)) {
            Ok(at) if self.invitations[at].changed_at < new.changed_at => self.invitations[at] = new,
            Ok(_) => {}
            Err(at) => self.invitations.insert(at, new),
        }
    }

    /// Drops entries, the oldest first: removed members beyond `limits::PRIVATE_REMOVED`, and closed
    /// invitations that were closed no later than the timestamp `before`, or while there are more than
    /// `PRIVATE_INVITATIONS` invitations in all. `forgotten_until` advances to the latest change that is
    /// dropped.
    pub(crate) fn drop_old_entries(&mut self, before: u64) {
        loop {
            let removal_times =
                self.members.iter().filter(|member| member.is_removed).map(|member| member.changed_at);
            let closing_times = self
                .invitations
                .iter()
                .filter(|invitation| invitation.is_closed)
                .map(|invitation| invitation.changed_at);
            let has_too_many_removed = removal_times.clone().count() > limits::PRIVATE_REMOVED;
            let has_too_many_invitations = self.invitations.len() > PRIVATE_INVITATIONS;
            let oldest = if has_too_many_removed {
                removal_times.min()
            } else {
                closing_times.min().filter(|oldest| *oldest <= before || has_too_many_invitations)
            };
            let Some(oldest) = oldest else { return };
            self.forgotten_until = self.forgotten_until.max(oldest);
            if has_too_many_removed {
                self.members.retain(|member| !member.is_removed || member.changed_at > oldest);
            }
            self.invitations.retain(|invitation| !invitation.is_closed || invitation.changed_at > oldest);
        }
    }

    /// Drops the older secrets for which a notice with `other_bytes` beside this state has no space.
    fn fit_older_secrets(&mut self, other_bytes: usize) {
        self.older_secrets.truncate(limits::OLDER_SECRET_BYTES);
        let excess = (other_bytes + self.encoded_len()).saturating_sub(limits::NOTICE_BYTES);
        self.older_secrets.truncate(self.older_secrets.len().saturating_sub(excess.next_multiple_of(32)));
    }

    /// Returns the epochs of `past_secrets`, latest first.
    pub(crate) fn past_epochs(&self) -> Vec<Epoch> {
        let secrets = self.past_secrets.iter().take(limits::PRIVATE_EPOCHS);
        secrets.filter_map(|secret| Epoch::new(&secret.as_slice().try_into().ok()?).ok()).collect()
    }
}

impl Member {
    /// Decodes the member's peer ID.
    pub fn peer_id(&self) -> Option<PeerId> {
        PeerId::from_bytes(&self.peer).ok()
    }
}

impl InvitationEntry {
    /// Closes the invitation. The change is dated at `time`, but in any case after the entry's previous
    /// change.
    pub fn close(&mut self, time: u64) {
        self.is_closed = true;
        self.changed_at = time.max(self.changed_at.saturating_add(1));
    }

    pub fn is(&self, role: Role) -> bool {
        self.role == role as u32
    }

    /// Whether the notice has no secret for the invitation, so that its holder can read only when an owner has
    /// listed it.
    pub fn needs_owner(&self) -> bool {
        self.seal_key == NO_SEAL_KEY
    }

    /// Whether the invitation can make any number of owners, as those of version 0.7 and earlier could.
    pub(crate) fn admits_many_owners(&self) -> bool {
        self.is(Role::Owner) && !self.is_closed && !self.is_once
    }

    /// Whether the invitation has expired at `now`, in seconds since 1970.
    pub fn has_expired(&self, now: u32) -> bool {
        self.expires != 0 && self.expires <= now
    }

    /// Returns the number that identifies the invitation: the first four bytes of its signing key.
    pub fn number(&self) -> u32 {
        number(&self.signing_key)
    }
}

/// Returns the first four bytes of a public key as a number.
pub(crate) fn number(key: &[u8]) -> u32 {
    key.first_chunk().map_or(0, |first| u32::from_be_bytes(*first))
}

/// Derives the placeholder that stands for the box of an invitation that needs an owner. It contains no
/// secret, and only shows the holder that the invitation is still open.
fn placeholder(signing_key: &[u8], sender: &[u8]) -> Result<[u8; BOX_BYTES], FrameError> {
    Ok(*Derivation::new(b"warren-placeholder", signing_key).bytes(&[sender])?)
}

/// Decrypts the box for the secret key `party` among the concatenated `boxes`.
fn open(content: BoxContent, boxes: &[u8], sender: &[u8], party: &KeyBytes) -> Option<KeyBytes> {
    boxes::open(content, boxes.as_chunks().0, &sender.try_into().ok()?, party)
}

fn recipients<'a>(keys: impl Iterator<Item = &'a Vec<u8>>) -> Vec<Recipient> {
    keys.filter_map(|key| key.as_slice().try_into().ok()).collect()
}
