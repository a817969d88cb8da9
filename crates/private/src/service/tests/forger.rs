//! A dishonest peer: it edits any field of a message, and signs the result with any key that it has.

use prost::{
    Message as _,
    encoding::{decode_varint, encode_varint},
};
use warren_model::derivation::{KeyBytes, signer};

use super::*;
use crate::{
    keys::{PartyKeys, public, random},
    notice::{Draft, Notice, State},
};

/// The messages, each of which numbers its fields from 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Part {
    Lineage,
    Link,
    Notice,
    State,
    Member,
    Invitation,
    Admission,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Change,
    Drop,
    /// The field gets the value that it has in another message of the same kind.
    Replay,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Forgery {
    pub(super) part: Part,
    tag: u8,
    edit: Edit,
    is_signed_anew: bool,
}

/// What a field holds, which decides the value that a forger would like there.
#[derive(Clone, Copy)]
enum Field {
    Number,
    Fixed32,
    Fixed64,
    Signer,
    Seal,
    Peer,
    Link,
    Lineage,
    Endorsement,
    Bytes,
}

/// A notice and a lineage, as a peer sends them.
#[derive(Clone)]
pub(super) struct Sent {
    pub(super) notice: Vec<u8>,
    pub(super) lineage: Vec<u8>,
    pub(super) from: PeerId,
}

pub(super) struct Forger {
    pub(super) room: RoomId,
    pub(super) peer: PeerId,
    /// Secrets of the signing keys that it has got from the room.
    pub(super) secrets: Vec<KeyBytes>,
    /// What the owners have sent so far. Even a keeper is given the states, which makes it only stronger.
    pub(super) past: Vec<(Sent, State)>,
}

/// A protobuf as a list of the key and the value of each field. A value is without its length.
#[derive(Clone, Default)]
pub(super) struct Fields(Vec<(u8, Vec<u8>)>);

/// The secret of the signing key, and the seed of the X25519 key, that a forger wants the room to take.
pub(super) const INTRUDER: KeyBytes = [66; 32];

pub(super) fn intruder() -> PartyKeys {
    PartyKeys { signer: signer(INTRUDER).expect("a key"), ..PartyKeys::new(&INTRUDER).expect("keys") }
}

pub(super) fn key_of(secret: KeyBytes) -> Vec<u8> {
    public(&signer(secret).expect("a key")).expect("Ed25519").into()
}

impl Part {
    fn fields(self) -> &'static [Field] {
        use Field::*;
        match self {
            Part::Lineage => &[Signer, Link, Bytes, Link, Number, Endorsement],
            Part::Link => &[Number, Signer, Signer, Number, Seal, Bytes],
            Part::Notice => &[Bytes, Number, Fixed64, Signer, Seal, Bytes, Bytes, Bytes],
            Part::State => &[Bytes, Bytes, Bytes, Seal, Seal, Bytes, Fixed64, Seal, Lineage, Bytes, Seal],
            Part::Member => &[Peer, Seal, Fixed32, Number, Fixed64, Number, Bytes, Fixed64, Number],
            Part::Invitation => &[Signer, Seal, Fixed32, Number, Fixed64, Number, Bytes, Number, Number],
            Part::Admission => &[Fixed32, Seal, Bytes],
        }
    }
}

impl Forgery {
    /// Whether a changed state comes under a new owners' key.
    pub(super) fn is_takeover(self) -> bool {
        self.is_signed_anew && matches!(self.part, Part::State | Part::Member | Part::Invitation)
    }

    pub(super) fn all() -> Vec<Forgery> {
        use Part::*;
        let mut all = Vec::new();
        for part in [Lineage, Link, Notice, State, Member, Invitation, Admission] {
            for tag in 1..=part.fields().len() as u8 {
                for edit in [Edit::Change, Edit::Drop, Edit::Replay] {
                    all.extend([false, true].map(|is_signed_anew| Forgery {
                        part,
                        tag,
                        edit,
                        is_signed_anew,
                    }));
                }
            }
        }
        all
    }
}

impl Forger {
    pub(super) fn news(&self, forgery: Forgery) -> Sent {
        let (sent, state) = if fastrand::bool() { self.past.last() } else { fastrand::choice(&self.past) }
            .expect("not empty");
        let (mut notice, mut lineage) = (Fields::read(&sent.notice), Fields::read(&sent.lineage));
        let (other, secret) = (&fastrand::choice(&self.past).expect("not empty").0, self.any_secret());
        match forgery.part {
            Part::Lineage => {
                self.edit(&mut lineage, forgery, &other.lineage);
                if forgery.is_signed_anew {
                    lineage = self.endorsed(&lineage, secret);
                }
            }
            Part::Link => {
                let (at, other) =
                    (lineage.any(2).expect("such a field"), lineage.any(2).expect("such a field"));
                let mut link = Fields::read(&lineage.0[at].1);
                self.edit(&mut link, forgery, &lineage.0[other].1);
                lineage.0[at].1 =
                    if forgery.is_signed_anew { self.signed(link, secret) } else { link.encode() };
            }
            Part::Notice => {
                self.edit(&mut notice, forgery, &other.notice);
                if forgery.is_signed_anew {
                    notice.set(4, &key_of(secret));
                    notice.sign(8, b"warren-notice:", secret);
                }
            }
            // A state cannot be changed under its signature. The choice is between a key of the room and a new one.
            _ if forgery.is_takeover() => {
                lineage = self.takeover(lineage);
                notice = self.notice(self.state(state, forgery), INTRUDER);
            }
            _ => notice = self.notice(self.state(state, forgery), secret),
        }
        Sent { notice: notice.encode(), lineage: lineage.encode(), from: self.peer }
    }

    /// A proof for the intruder's peer ID, made of the proofs of two true guests.
    pub(super) fn admission(&self, forgery: Forgery, [one, other]: &[Admission; 2]) -> Admission {
        let mut fields = Fields::read(&one.encode_to_vec());
        self.edit(&mut fields, forgery, &other.encode_to_vec());
        let mut proof = Admission::decode(&*fields.encode()).expect("a protobuf");
        if forgery.is_signed_anew {
            let (secret, peer) = (self.any_secret(), intruder().signer.public().to_peer_id());
            proof.signature = signer(secret)
                .expect("a key")
                .sign(&Admission::signed(&self.room, &proof.seal, &peer))
                .expect("Ed25519");
            if forgery.tag == 1 {
                proof.invitation = crate::notice::number(&key_of(secret));
            }
        }
        proof
    }

    /// A lineage with the intruder's X25519 key in the first link, which `secret` has signed anew.
    pub(super) fn with_wrong_seal(&self, lineage: &[u8], secret: KeyBytes) -> Vec<u8> {
        let mut lineage = Fields::read(lineage);
        let mut link = Fields::read(&lineage.0[1].1);
        link.set(5, &intruder().seal_key());
        lineage.0[1].1 = self.signed(link, secret);
        lineage.encode()
    }

    /// A notice that is later than all true ones, under a room key of the forger's.
    pub(super) fn notice(&self, state: State, owner: KeyBytes) -> Fields {
        let time =
            Notice::read(&self.past.last().expect("not empty").0.notice).expect("a notice").revision().time;
        let (time, secret) = (Timestamp::from_bits(time + 1), random().expect("random bytes"));
        let draft = Draft { room: &self.room, epoch: 9, time, secret: &secret, owners_secret: &owner, state };
        Fields::read(&draft.issue().expect("a notice"))
    }

    /// Tries to make the intruder's key the head: by a succession, by a code of its own that a link or a past endorsement
    /// names, or as the room's first key.
    fn takeover(&self, mut lineage: Fields) -> Fields {
        match fastrand::u8(..5) {
            0 => {
                lineage.0.insert(1, (2 << 3 | 2, self.link(2, self.any_secret())));
                lineage.0.insert(2, (2 << 3 | 2, self.link(3, INTRUDER)));
            }
            1 => {
                lineage.set(1, &key_of(INTRUDER));
                lineage.0[1].1 = self.signed(Fields::read(&lineage.0[1].1), INTRUDER);
            }
            2 => {
                lineage.0.push((2 << 3 | 2, self.link(3, INTRUDER)));
                lineage.0.push((6 << 3 | 2, self.past_endorsement()));
            }
            _ => lineage.0.push((2 << 3 | 2, self.link(1, self.secrets[0]))),
        }
        self.endorsed(&lineage, INTRUDER)
    }

    fn state(&self, state: &State, forgery: Forgery) -> State {
        let mut fields = Fields::read(&state.encode_to_vec());
        let other = Fields::read(&fastrand::choice(&self.past).expect("not empty").1.encode_to_vec());
        if forgery.part == Part::State {
            self.edit(&mut fields, forgery, &other.encode());
        } else {
            let tag = if forgery.part == Part::Member { 2 } else { 3 };
            let at = fields.any(tag).expect("such a field");
            let mut entry = Fields::read(&fields.0[at].1);
            self.edit(&mut entry, forgery, &other.0[other.any(tag).expect("such a field")].1);
            fields.0[at].1 = entry.encode();
        }
        State::decode(&*fields.encode()).expect("a protobuf")
    }

    fn edit(&self, fields: &mut Fields, Forgery { part, tag, edit, .. }: Forgery, other: &[u8]) {
        assert!(fields.0.iter().all(|(key, _)| usize::from(key >> 3) <= part.fields().len()), "a new field");
        let (at, other) = (fields.any(tag), Fields::read(other));
        let new = match edit {
            Edit::Change => Some(self.wish(tag, part.fields()[usize::from(tag) - 1])),
            Edit::Drop => None,
            Edit::Replay => other.any(tag).map(|at| other.0[at].clone()),
        };
        fields.0.splice(at.map_or(0..0, |at| at..at + 1), new);
    }

    fn wish(&self, tag: u8, field: Field) -> (u8, Vec<u8>) {
        let (wire, value) = match field {
            Field::Number => (0, vec![fastrand::u8(1..4)]),
            Field::Fixed32 => (5, fastrand::u32(1..).to_le_bytes().into()),
            Field::Fixed64 => (1, fastrand::u64(1..).to_le_bytes().into()),
            Field::Signer => (2, key_of(INTRUDER)),
            Field::Seal => (2, intruder().seal_key().into()),
            Field::Peer => (2, intruder().signer.public().to_peer_id().to_bytes()),
            Field::Link => (2, self.link(fastrand::u8(1..4), self.any_secret())),
            Field::Lineage => (2, self.takeover(Fields::read(&self.past[0].0.lineage)).encode()),
            Field::Endorsement => (2, self.past_endorsement()),
            // These two bytes are also a text, and a message with an unknown field.
            Field::Bytes => (2, b"xx".into()),
        };
        (tag << 3 | wire, value)
    }

    /// A link to the intruder's keys.
    fn link(&self, kind: u8, from: KeyBytes) -> Vec<u8> {
        let mut link = Fields(vec![(1 << 3, vec![kind]), (4 << 3, vec![9])]);
        link.set(3, &key_of(INTRUDER));
        link.set(5, &intruder().seal_key());
        self.signed(link, from)
    }

    /// An endorsement of the intruder's key as the code, from before any recovery.
    fn past_endorsement(&self) -> Vec<u8> {
        let root = Lineage::read(&self.past[0].0.lineage).root;
        let signed = [b"warren-lineage:", &self.room[..], &[0; 4], &root, &key_of(INTRUDER)].concat();
        let mut endorsement = Fields::default();
        endorsement.set(2, &key_of(INTRUDER));
        endorsement.set(3, &signer(self.any_secret()).expect("a key").sign(&signed).expect("Ed25519"));
        endorsement.encode()
    }

    /// Returns the latest notice as an owner would issue it that writes no placeholders. It has no other boxes either.
    pub(super) fn without_placeholders(&self) -> Sent {
        let (sent, _) = self.past.last().expect("not empty");
        let mut notice = Fields::read(&sent.notice);
        notice.set(6, &[0; crate::boxes::BOX_BYTES]);
        notice.sign(8, b"warren-notice:", self.secrets[0]);
        Sent { notice: notice.encode(), ..sent.clone() }
    }

    fn signed(&self, mut link: Fields, secret: KeyBytes) -> Vec<u8> {
        link.set(2, &key_of(secret));
        link.sign(6, &[b"warren-link:", &self.room[..]].concat(), secret);
        link.encode()
    }

    fn endorsed(&self, lineage: &Fields, secret: KeyBytes) -> Fields {
        let mut lineage = Lineage::read(&lineage.encode());
        lineage.endorse(&self.room, &signer(secret).expect("a key"));
        Fields::read(&lineage.encode_to_vec())
    }

    fn any_secret(&self) -> KeyBytes {
        self.secrets.get(fastrand::usize(..=self.secrets.len())).copied().unwrap_or(INTRUDER)
    }
}

impl Sent {
    pub(super) fn news(&self) -> NoticeBundle<'_> {
        NoticeBundle {
            notice: &self.notice,
            lineage: &self.lineage,
            from: Some(&self.from),
            ..NoticeBundle::default()
        }
    }
}

impl Fields {
    fn read(mut data: &[u8]) -> Self {
        let mut fields = Vec::new();
        while let Some(&key) = data.split_off_first() {
            let length = match key & 7 {
                0 => 1 + data.iter().take_while(|byte| **byte >= 0x80).count(),
                1 => 8,
                5 => 4,
                _ => decode_varint(&mut data).expect("a protobuf") as usize,
            };
            fields.push((key, data.split_off(..length).expect("a protobuf").into()));
        }
        Fields(fields)
    }

    /// In the order of the tags, as signatures need it.
    pub(super) fn encode(&self) -> Vec<u8> {
        let (mut fields, mut data) = (self.0.clone(), Vec::new());
        fields.sort_by_key(|field| field.0);
        for (key, value) in fields {
            data.push(key);
            if key & 7 == 2 {
                encode_varint(value.len() as u64, &mut data);
            }
            data.extend(value);
        }
        data
    }

    /// The position of a random field with this tag.
    fn any(&self, tag: u8) -> Option<usize> {
        fastrand::choice((0..self.0.len()).filter(|at| self.0[*at].0 >> 3 == tag).collect::<Vec<_>>())
    }

    fn set(&mut self, tag: u8, bytes: &[u8]) {
        match self.any(tag) {
            Some(at) => self.0[at].1 = bytes.into(),
            None => self.0.push((tag << 3 | 2, bytes.into())),
        }
    }

    fn sign(&mut self, tag: u8, domain: &[u8], secret: KeyBytes) {
        self.0.retain(|(key, _)| key >> 3 != tag);
        self.set(
            tag,
            &signer(secret).expect("a key").sign(&[domain, &self.encode()].concat()).expect("Ed25519"),
        );
    }
}
