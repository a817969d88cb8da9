//! Which key signs the notices of a room. docs/succession.md has the rules. Pure.
//!
//! ```proto
//! message Lineage {
//!   bytes  root        = 1;  // the first owners' key
//!   repeated Link links = 2; // each behind the one that makes its signer known
//!   bytes  endorsement = 3;  // by the head, over "warren-lineage:", the room, the recovery number (4 bytes, big-endian),
//! }                          // the root and the present code's key
//! message Link {
//!   uint32 kind      = 1;  // 1 a succession, 2 a code, 3 a recovery
//!   bytes  from      = 2;  // Ed25519 public keys
//!   bytes  to        = 3;
//!   uint32 number    = 4;  // of a recovery
//!   bytes  seal      = 5;  // of a code: the X25519 key for which notices have a box
//!   bytes  signature = 6;  // by `from`, over "warren-link:", the room and the encoding without it
//! }
//! ```

use libp2p::identity::Keypair;
use prost::Message as _;

use super::{
    FrameError,
    frame::verifier,
    keys::{CodeKeys, public},
    limits,
};
use crate::base::model::invitation::secret::RoomId;

const SUCCESSION: u32 = 1;
const CODE: u32 = 2;
const RECOVERY: u32 = 3;

/// A lineage that was decoded from a peer's bytes is unchecked, and only for [`Lineage::absorb`].
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Lineage {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) root: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    links: Vec<Link>,
    #[prost(bytes = "vec", tag = "3")]
    endorsement: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Link {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(bytes = "vec", tag = "2")]
    from: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) to: Vec<u8>,
    #[prost(uint32, tag = "4")]
    number: u32,
    #[prost(bytes = "vec", tag = "5")]
    pub(super) seal: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    signature: Vec<u8>,
}

impl Lineage {
    pub(super) fn new(root: &[u8]) -> Self {
        Lineage { root: root.into(), ..Lineage::default() }
    }

    /// Decodes a lineage without checking a signature. Anything else gives an empty one.
    pub(super) fn read(data: &[u8]) -> Self {
        let lineage = (data.len() <= limits::LINEAGE_BYTES).then(|| Lineage::decode(data).ok());
        lineage.flatten().filter(|lineage| lineage.links.len() <= limits::LINKS).unwrap_or_default()
    }

    /// The keys whose notices count. Any number but one is a dispute.
    pub(super) fn heads(&self) -> Vec<&[u8]> {
        let mut keys = self.live_keys();
        keys.retain(|key| self.of_kind(SUCCESSION).all(|link| link.from != *key));
        // A rival that has filled all places must not keep the honest succession out.
        if self.free_successions() == 0 { Vec::new() } else { keys }
    }

    /// How many successions can follow before the next recovery.
    pub(super) fn free_successions(&self) -> usize {
        let live = self.live_keys();
        let taken = self.of_kind(SUCCESSION).filter(|link| live.contains(&&*link.from)).count();
        limits::SUCCESSIONS.saturating_sub(taken)
    }

    /// The link that names the present recovery code.
    pub(super) fn code(&self) -> Option<&Link> {
        self.of_kind(CODE).last()
    }

    /// The number of the recovery that counts, or 0.
    pub(super) fn recovery_number(&self) -> u32 {
        self.recoveries().map(|link| link.number).max().unwrap_or(0)
    }

    /// The number of the last recovery before a key, or 0. `None`: the key never was the owners'.
    pub(super) fn recovery_before(&self, key: &[u8]) -> Option<u32> {
        let starts = self.of_kind(RECOVERY).map(|link| (&link.to, link.number)).chain([(&self.root, 0)]);
        starts.filter(|(start, _)| self.descendants(vec![start]).contains(&key)).map(|start| start.1).max()
    }

    /// The root, and all keys to which a link leads.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.root].into_iter().chain(self.links.iter().map(|link| &link.to))
    }

    /// What tells two lineages apart.
    pub(super) fn signatures(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.links.iter().map(|link| &link.signature).chain([&self.endorsement])
    }

    /// Takes over the valid links of a peer's lineage.
    pub(super) fn absorb(&mut self, room: &RoomId, offered: &Lineage) {
        offered.links.iter().for_each(|link| self.add(room, link, false));
        let [head] = self.heads()[..] else { return };
        let is_endorsed = |lineage: &Lineage| is_signed(head, &lineage.endorsed(room), &offered.endorsement);
        if offered.endorsement == self.endorsement {
            return;
        }
        if is_endorsed(self) {
            self.endorsement.clone_from(&offered.endorsement);
        } else if self.code().is_none() && is_endorsed(offered) {
            let mut whole =
                Lineage { endorsement: offered.endorsement.clone(), ..Lineage::new(&offered.root) };
            offered.links.iter().chain(&self.links).for_each(|link| whole.add(room, link, true));
            if is_endorsed(&whole) && whole.heads().contains(&head) {
                *self = whole;
            }
        }
    }

    /// Hands the room from one owners' key to another.
    pub(super) fn succeed(&mut self, room: &RoomId, from: &Keypair, to: &[u8]) -> Result<(), FrameError> {
        self.sign(room, from, Link { kind: SUCCESSION, to: to.into(), ..Link::default() })
    }

    /// `from`: the head, or else the present code.
    pub(super) fn set_code(
        &mut self,
        room: &RoomId,
        from: &Keypair,
        code: &CodeKeys,
    ) -> Result<(), FrameError> {
        self.sign(
            room,
            from,
            Link { kind: CODE, to: code.key.into(), seal: code.seal.into(), ..Link::default() },
        )
    }

    pub(super) fn recover(&mut self, room: &RoomId, code: &CodeKeys, to: &[u8]) -> Result<(), FrameError> {
        let number = self.recovery_number().saturating_add(1);
        self.sign(room, &code.signer, Link { kind: RECOVERY, to: to.into(), number, ..Link::default() })
    }

    /// Vouches for the lineage to those that know only its head.
    pub(super) fn endorse(&mut self, room: &RoomId, head: &Keypair) {
        if !self.links.is_empty() {
            self.endorsement = head.sign(&self.endorsed(room)).unwrap_or_default();
        }
    }

    fn sign(&mut self, room: &RoomId, from: &Keypair, mut link: Link) -> Result<(), FrameError> {
        link.from = public(from)?.into();
        link.signature = from.sign(&link.signed(room))?;
        self.add(room, &link, false);
        if self.links.contains(&link) { Ok(()) } else { Err(FrameError::Key) }
    }

    /// Adds a link if its signer may make it. `is_endorsed`: an endorsement vouches for the first code.
    fn add(&mut self, room: &RoomId, link: &Link, is_endorsed: bool) {
        if self.links.contains(link) || link.to.len() != 32 || link.seal.len() > 32 {
            return;
        }
        let may_sign = match (link.kind, self.code()) {
            (SUCCESSION, _) => self.recovery_before(&link.from).is_some(),
            (CODE, None) => is_endorsed || self.heads() == [&*link.from],
            (CODE | RECOVERY, Some(code)) => code.to == link.from,
            _ => false,
        };
        if !may_sign || !is_signed(&link.from, &link.signed(room), &link.signature) {
            return;
        }
        self.links.push(link.clone());
        let most = if link.kind == SUCCESSION { limits::SUCCESSIONS } else { limits::RECOVERIES };
        if self.of_kind(link.kind).count() > most {
            // The latest link that a recovery has overruled makes way, or else the new one.
            let live = self.live_keys();
            let is_overruled = |other: &Link| {
                let key = if other.kind == SUCCESSION { &other.from } else { &other.to };
                other.kind == link.kind && !live.contains(&key.as_slice())
            };
            let at = self.links.iter().rposition(is_overruled).unwrap_or(self.links.len() - 1);
            self.links.remove(at);
        }
    }

    /// The owners' keys since the recovery that counts.
    fn live_keys(&self) -> Vec<&[u8]> {
        let number = self.recovery_number();
        let starts: Vec<_> =
            self.recoveries().filter(|link| link.number == number).map(|link| &*link.to).collect();
        self.descendants(if starts.is_empty() { vec![&self.root] } else { starts })
    }

    /// Some keys, and all that have succeeded them.
    fn descendants<'a>(&'a self, mut keys: Vec<&'a [u8]>) -> Vec<&'a [u8]> {
        let mut at = 0;
        while let Some(key) = keys.get(at).copied() {
            for link in self.of_kind(SUCCESSION).filter(|link| link.from == key) {
                if !keys.contains(&&*link.to) {
                    keys.push(&link.to);
                }
            }
            at += 1;
        }
        keys
    }

    /// The recoveries by the latest code that has made one.
    fn recoveries(&self) -> impl Iterator<Item = &Link> {
        let code = self.of_kind(RECOVERY).last().map(|link| &link.from);
        self.of_kind(RECOVERY).filter(move |link| Some(&link.from) == code)
    }

    fn of_kind(&self, kind: u32) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(move |link| link.kind == kind)
    }

    fn endorsed(&self, room: &RoomId) -> Vec<u8> {
        let code = self.code().map_or(&[][..], |code| &code.to);
        [b"warren-lineage:", &room[..], &self.recovery_number().to_be_bytes(), &self.root, code].concat()
    }
}

impl Link {
    fn signed(&self, room: &RoomId) -> Vec<u8> {
        [b"warren-link:", &room[..], &Link { signature: Vec::new(), ..self.clone() }.encode_to_vec()].concat()
    }
}

pub(super) fn is_signed(key: &[u8], bytes: &[u8], signature: &[u8]) -> bool {
    verifier(key).is_some_and(|key| key.verify(bytes, signature))
}

#[cfg(test)]
mod tests;
