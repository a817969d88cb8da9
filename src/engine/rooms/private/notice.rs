//! The state of a private room: signed by an owner, handed on by anybody, and read by members only.
//!
//! ```proto
//! message Notice {
//!   bytes   room      = 1;  // 16 random bytes
//!   uint32  epoch     = 2;  // of two notices the one with the later epoch counts, then the later one, then
//!   fixed64 time      = 3;  // the greater `sender`
//!   bytes   owner     = 4;  // the owners' Ed25519 public key
//!   bytes   sender    = 5;  // an X25519 public key for this notice only
//!   bytes   boxes     = 6;  // 56 bytes for each that may read, with the key of the epoch, or keep, with its topic
//!   bytes   sealed    = 7;  // a State, ChaCha20-Poly1305
//!   bytes   signature = 8;  // by the owners' key, over "warren-notice:" and the encoding without it
//! }
//! message State {
//!   string  name        = 1;
//!   repeated Member     members     = 2;  // also removed ones
//!   repeated Invitation invitations = 3;  // also closed ones
//!   repeated bytes      past        = 4;  // the secrets of earlier epochs, the latest first
//!   bytes   sender      = 5;  // as above, for the boxes of owners, which have the secret of the owners' key
//!   bytes   boxes       = 6;
//!   fixed64 forgotten   = 7;  // the latest change among removed and closed entries that are no longer listed
//!   bytes   code        = 8;  // the X25519 key of the recovery code, which may read
//!   bytes   lineage     = 9;  // the Lineage that leads to `owner`; owners before 0.5 leave it out
//! }
//! ```
//! Pure.

mod merging;

use libp2p::PeerId;
use prost::Message as _;

use super::{
    FrameError,
    boxes::{self, BOX_BYTES, BoxContent, Recipient},
    epoch::Epoch,
    frame::verifier,
    keys::{KeyBytes, public, public_x25519, random, signer},
    limits,
};
use crate::{
    base::{
        base64,
        model::{Role, Timestamp, invitation::secret::RoomId, limits::NICK_BYTES},
    },
    engine::limits::PRIVATE_INVITATIONS,
};

const DOMAIN: &[u8] = b"warren-notice:";

/// Dummy boxes are added until their number is a multiple of this: it says little of the number of members.
const BOXES: usize = 8;

/// A notice whose signature was checked.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Notice {
    #[prost(bytes = "vec", tag = "1")]
    room: Vec<u8>,
    #[prost(uint32, tag = "2")]
    epoch: u32,
    #[prost(fixed64, tag = "3")]
    time: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) owner: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    sender: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    boxes: Vec<u8>,
    #[prost(bytes = "vec", tag = "7")]
    sealed: Vec<u8>,
    #[prost(bytes = "vec", tag = "8")]
    signature: Vec<u8>,
}

/// Who may read a room, and its earlier keys.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct State {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) members: Vec<Member>,
    #[prost(message, repeated, tag = "3")]
    pub(super) invitations: Vec<Invited>,
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub(super) past: Vec<Vec<u8>>,
    #[prost(bytes = "vec", tag = "5")]
    pub(super) sender: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    pub(super) boxes: Vec<u8>,
    #[prost(fixed64, tag = "7")]
    pub(super) forgotten: u64,
    #[prost(bytes = "vec", tag = "8")]
    pub(super) code: Vec<u8>,
    #[prost(bytes = "vec", tag = "9")]
    pub(super) lineage: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Member {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) peer: Vec<u8>,
    /// The X25519 public key to which others seal.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) seal: Vec<u8>,
    /// The beginning of the signing key of the invitation that admitted it.
    #[prost(fixed32, tag = "3")]
    pub(super) via: u32,
    #[prost(bool, tag = "4")]
    pub(super) is_owner: bool,
    /// When an owner added or removed it.
    #[prost(fixed64, tag = "5")]
    pub(super) changed: u64,
    #[prost(bool, tag = "6")]
    pub(super) is_removed: bool,
    /// `person/device`, or empty.
    #[prost(string, tag = "7")]
    pub(super) name: String,
    /// When an owner gave that name.
    #[prost(fixed64, tag = "8")]
    pub(super) named: u64,
    /// The number of the latest recovery that has pardoned it.
    #[prost(uint32, tag = "9")]
    pub(super) pardoned: u32,
}

/// An invitation that admits, or a keeper.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Invited {
    /// Its Ed25519 public key.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) sign: Vec<u8>,
    /// Its X25519 public key.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) seal: Vec<u8>,
    /// In seconds since 1970. 0: never.
    #[prost(fixed32, tag = "3")]
    pub(super) expires: u32,
    #[prost(uint32, tag = "4")]
    pub(super) role: u32,
    /// As a member's.
    #[prost(fixed64, tag = "5")]
    pub(super) changed: u64,
    /// It admits no more peers.
    #[prost(bool, tag = "6")]
    pub(super) is_closed: bool,
    /// The person or the one device that it is for, or empty.
    #[prost(string, tag = "7")]
    pub(super) name: String,
    /// It admits one device. An owner before 0.5 drops this field and the next two.
    #[prost(bool, tag = "8")]
    pub(super) is_once: bool,
    /// The seconds for which it was made. 0: the default.
    #[prost(uint32, tag = "9")]
    pub(super) lifetime: u32,
    /// Its holders stay newcomers, so they cost no entry, no removal and no new key.
    #[prost(bool, tag = "10")]
    pub(super) is_ephemeral: bool,
}

/// Which notice is the newest.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision {
    pub(super) epoch: u32,
    pub(super) time: u64,
    pub(super) sender: Vec<u8>,
}

/// What an owner makes a notice of.
pub(super) struct Draft<'a> {
    pub(super) room: &'a RoomId,
    pub(super) epoch: u32,
    pub(super) time: Timestamp,
    pub(super) secret: &'a KeyBytes,
    pub(super) owner: &'a KeyBytes,
    pub(super) state: State,
}

impl Notice {
    /// Decodes a notice and checks its signature. `None`: no owner made it.
    pub(super) fn read(data: &[u8]) -> Option<Self> {
        let notice = Notice::decode(data).ok().filter(|_| data.len() <= limits::NOTICE_BYTES)?;
        // Otherwise a peer that forwards it could make another one of it.
        let is_valid = notice.encode_to_vec() == data && notice.boxes.len().is_multiple_of(BOX_BYTES);
        let unsigned = Notice { signature: Vec::new(), ..notice.clone() };
        let signed = [DOMAIN, &unsigned.encode_to_vec()].concat();
        (is_valid && verifier(&notice.owner)?.verify(&signed, &notice.signature)).then_some(notice)
    }

    pub(super) fn room(&self) -> Option<RoomId> {
        self.room.as_slice().try_into().ok()
    }

    pub(super) fn revision(&self) -> Revision {
        Revision { epoch: self.epoch, time: self.time, sender: self.sender.clone() }
    }

    /// What the box of a party has: the secret of the epoch, or for a keeper its topic.
    pub(super) fn open(&self, content: BoxContent, party: &KeyBytes) -> Option<KeyBytes> {
        open(content, &self.boxes, &self.sender, party)
    }

    /// Without entries that a roster would not show, behind which a thief could hide a reader.
    pub(super) fn state(&self, epoch: &Epoch) -> Option<State> {
        let mut state = State::decode(&*epoch.open_state(&self.sender, &self.sealed).ok()?).ok()?;
        let is_valid = |seal: &[u8], name: &str| seal.len() == 32 && name.len() <= NICK_BYTES;
        for member in std::mem::take(&mut state.members) {
            let is_peer = PeerId::from_bytes(&member.peer).is_ok_and(|peer| peer.to_bytes() == member.peer);
            if is_peer && is_valid(&member.seal, &member.name) {
                state.set_member(member);
            }
        }
        state
            .invitations
            .retain(|invited| invited.sign.len() == 32 && is_valid(&invited.seal, &invited.name));
        state.past.retain(|secret| secret.len() == 32);
        Some(state)
    }
}

impl Draft<'_> {
    /// The notice, encoded and signed.
    pub(super) fn issue(self) -> Result<Vec<u8>, FrameError> {
        let Draft { room, epoch: number, time, secret, owner, mut state } = self;
        let epoch = Epoch::new(secret)?;
        let owner_key = signer(*owner)?;
        let [sender, owner_sender]: [KeyBytes; 2] = [random()?, random()?];
        let topic = base64::decode_url(epoch.topic().as_str()).and_then(|bytes| bytes.try_into().ok());
        let mut all = [
            boxes::seal(BoxContent::Epoch, secret, &sender, &recipients(state.readers())),
            boxes::seal(
                BoxContent::Topic,
                &topic.ok_or(FrameError::Key)?,
                &sender,
                &recipients(state.keepers()),
            ),
        ]
        .concat();
        while !all.len().is_multiple_of(BOXES) {
            all.push(random()?);
        }
        // Their tags are random, and so is this order.
        all.sort_unstable();
        let owners = recipients(state.owners());
        state.boxes = boxes::seal(BoxContent::Owner, owner, &owner_sender, &owners).concat();
        state.sender = public_x25519(&owner_sender).to_vec();
        let sender = public_x25519(&sender);
        let mut notice = Notice {
            room: room.to_vec(),
            epoch: number,
            time: time.bits(),
            owner: public(&owner_key)?.to_vec(),
            sender: sender.to_vec(),
            boxes: all.concat(),
            sealed: epoch.seal_state(&sender, state.encode_to_vec())?,
            signature: Vec::new(),
        };
        notice.signature = owner_key.sign(&[DOMAIN, &notice.encode_to_vec()].concat())?;
        Ok(notice.encode_to_vec())
    }
}

impl State {
    /// The secret of the owners' key, if a party is one.
    pub(super) fn owner_secret(&self, party: &KeyBytes) -> Option<KeyBytes> {
        open(BoxContent::Owner, &self.boxes, &self.sender, party)
    }

    pub(super) fn member(&self, peer: &PeerId) -> Option<&Member> {
        self.entry(&peer.to_bytes())
    }

    /// The same for the bytes of a peer ID.
    pub(super) fn entry(&self, peer: &[u8]) -> Option<&Member> {
        self.members.iter().find(|member| member.peer == peer)
    }

    pub(super) fn entry_mut(&mut self, peer: &[u8]) -> Option<&mut Member> {
        self.members.iter_mut().find(|member| member.peer == peer)
    }

    /// All members but those that were removed.
    pub(super) fn all_present(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.is_removed)
    }

    /// The entry of a peer, unless it was removed.
    pub(super) fn present(&self, peer: &PeerId) -> Option<&Member> {
        self.member(peer).filter(|member| !member.is_removed)
    }

    /// The members that lack the name that their invitation gives, since an owner with 0.2 or 0.3 has listed them.
    pub(super) fn unnamed(&self) -> impl Iterator<Item = (&Member, &String)> {
        self.all_present().filter(|member| member.name.is_empty()).filter_map(|member| {
            let invited = self.invitations.iter().find(|invited| invited.number() == member.via)?;
            (!invited.name.is_empty()).then_some((member, &invited.name))
        })
    }

    pub(super) fn open_invitations(&self) -> impl Iterator<Item = &Invited> {
        self.invitations.iter().filter(|invited| !invited.is_closed)
    }

    /// Whether the invitation with this number is open and ephemeral.
    pub(super) fn is_ephemeral(&self, number: u32) -> bool {
        self.open_invitations().any(|invited| invited.is_ephemeral && invited.number() == number)
    }

    /// The keys of all that may read.
    pub(super) fn readers(&self) -> impl Iterator<Item = &Vec<u8>> {
        let members = self.all_present().map(|member| &member.seal);
        let invited = self.open_invitations().filter(|invited| !invited.is(Role::Keeper));
        members
            .chain(invited.map(|invited| &invited.seal))
            .chain(Some(&self.code).filter(|code| !code.is_empty()))
    }

    fn keepers(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.open_invitations().filter(|invited| invited.is(Role::Keeper)).map(|invited| &invited.seal)
    }

    fn owners(&self) -> impl Iterator<Item = &Vec<u8>> {
        let members = self.all_present().filter(|member| member.is_owner);
        let invited = self.open_invitations().filter(|invited| invited.is(Role::Owner));
        members.map(|member| &member.seal).chain(invited.map(|invited| &invited.seal))
    }

    /// Whether all that may read or keep the room by this state still may by a later one.
    pub(super) fn is_within(&self, later: &State) -> bool {
        self.readers().all(|key| later.readers().any(|other| other == key))
            && self.keepers().all(|key| later.keepers().any(|other| other == key))
    }

    /// Whether both say the same, but for times.
    pub(super) fn is_like(&self, other: &State) -> bool {
        fn member(entry: &Member) -> impl PartialEq {
            (&entry.peer, &entry.seal, &entry.name, entry.is_owner, entry.is_removed)
        }
        fn invited(entry: &Invited) -> impl PartialEq {
            (
                &entry.sign,
                &entry.name,
                entry.is_closed,
                entry.is_once && !entry.is_closed,
                entry.is_ephemeral && !entry.is_closed,
            )
        }
        self.members.iter().map(member).eq(other.members.iter().map(member))
            && self.invitations.iter().map(invited).eq(other.invitations.iter().map(invited))
            && (&self.past, &self.code) == (&other.past, &other.code)
    }

    /// Closes what has expired. `now`: in seconds since 1970. `changed`: the time of the change.
    pub(super) fn expire(&mut self, now: u32, changed: u64) {
        let has_expired = |invited: &&mut Invited| !invited.is_closed && invited.has_expired(now);
        for invited in self.invitations.iter_mut().filter(has_expired) {
            invited.close(changed);
        }
    }

    pub(super) fn set_member(&mut self, new: Member) {
        match self.members.binary_search_by(|member| member.peer.cmp(&new.peer)) {
            Ok(at) => self.members[at] = new,
            Err(at) => self.members.insert(at, new),
        }
    }

    pub(super) fn set_invitation(&mut self, new: Invited) {
        match self.invitations.binary_search_by(|invited| invited.sign.cmp(&new.sign)) {
            Ok(at) if self.invitations[at].changed < new.changed => self.invitations[at] = new,
            Ok(_) => {}
            Err(at) => self.invitations.insert(at, new),
        }
    }

    /// Forgets closed invitations when they are old or too many, and removed members when they are too many.
    pub(super) fn forget(&mut self, before: u64) {
        loop {
            let removed = self.members.iter().filter(|member| member.is_removed).map(|member| member.changed);
            let closed =
                self.invitations.iter().filter(|invited| invited.is_closed).map(|invited| invited.changed);
            let has_many_members = removed.clone().count() > limits::PRIVATE_REMOVED;
            let oldest = match has_many_members {
                true => removed.min(),
                false => closed
                    .min()
                    .filter(|oldest| *oldest <= before || self.invitations.len() > PRIVATE_INVITATIONS),
            };
            let Some(oldest) = oldest else { return };
            self.forgotten = self.forgotten.max(oldest);
            self.members.retain(|member| !has_many_members || !member.is_removed || member.changed > oldest);
            self.invitations.retain(|invited| !invited.is_closed || invited.changed > oldest);
        }
    }

    /// Earlier epochs, the latest first.
    pub(super) fn past(&self) -> Vec<Epoch> {
        let secrets = self.past.iter().take(limits::PRIVATE_EPOCHS);
        secrets.filter_map(|secret| Epoch::new(&secret.as_slice().try_into().ok()?).ok()).collect()
    }
}

impl Invited {
    pub(super) fn close(&mut self, time: u64) {
        self.is_closed = true;
        self.changed = time.max(self.changed.saturating_add(1));
    }

    pub(super) fn is(&self, role: Role) -> bool {
        self.role == role as u32
    }

    /// `now`: in seconds since 1970.
    pub(super) fn has_expired(&self, now: u32) -> bool {
        self.expires != 0 && self.expires <= now
    }

    /// A number to recognise an invitation by.
    pub(super) fn number(&self) -> u32 {
        number(&self.sign)
    }
}

/// The beginning of a public key.
pub(super) fn number(key: &[u8]) -> u32 {
    key.first_chunk().map_or(0, |first| u32::from_be_bytes(*first))
}

fn open(content: BoxContent, boxes: &[u8], sender: &[u8], party: &KeyBytes) -> Option<KeyBytes> {
    boxes::open(content, boxes.as_chunks().0, &sender.try_into().ok()?, party)
}

fn recipients<'a>(keys: impl Iterator<Item = &'a Vec<u8>>) -> Vec<Recipient> {
    keys.filter_map(|key| key.as_slice().try_into().ok()).collect()
}
