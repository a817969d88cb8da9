//! Decides which key may sign the notices of a private room. `docs/design/succession.md` has the rules.
//!
//! A lineage is a chain of signed links that begins at the root, the first key of the owners. A *succession*
//! hands the room to a new owners' key. A code link names a recovery code. A *recovery* is signed by that
//! code, and names an owners' key that overrules all earlier ones. A head is an owners' key that was neither
//! succeeded nor overruled.
//!
//! For example, with the owners' keys K0 to K3 and the code C:
//!
//! ```text
//! K0 ──code──▶ C, K0 ──succession──▶ K1   the head is K1
//! then K0 ──succession──▶ K2              the heads are K1 and K2, which is a *dispute*
//! then C ──recovery──▶ K3                 the head is K3
//! ```
//!
//! The seal key of a recovery code is the public X25519 key to which notices are encrypted, so that the code
//! can open them. A *thief* is whoever has stolen that code or an owners' key.
//!
//! ```proto
//! message Lineage {
//!   bytes  root        = 1;  // the first owners' key
//!   repeated Link links = 2; // each after the link that introduces its signer
//!   bytes  endorsement = 3;  // by the head, over "warren-lineage:", the room, the recovery number (4 bytes, big-endian),
//!                            // the root and the present code's key
//!   Link   rival       = 4;  // a second link from a code that `links` replaces with another code
//!   uint32 settled     = 5;  // only in the node's own file
//!   repeated Endorsement past_endorsements = 6;  // not in a notice
//! }
//! message Endorsement {
//!   uint32 recovery_number = 1;  // this field and the next are as they were when it was signed
//!   bytes  code            = 2;
//!   bytes  signature       = 3;
//! }
//! message Link {
//!   uint32 kind      = 1;  // 1 a succession, 2 a code, 3 a recovery
//!   bytes  from      = 2;  // Ed25519 public keys
//!   bytes  to        = 3;
//!   uint32 number    = 4;  // of a recovery
//!   bytes  seal_key  = 5;  // of a code or a recovery: the code's X25519 key, for which notices have a box
//!   bytes  signature = 6;  // by `from`, over "warren-link:", the room and the encoding without it
//! }
//! ```

use libp2p::identity::Keypair;
use prost::Message as _;
use warren_model::invitation::secret::{RoomId, Seed};

use crate::{
    FrameError,
    frame::verifier,
    keys::{CodeKeys, bound_reader_seed, is_seal_key_of, public},
    limits,
};

/// The `Link::kind` by which an owners' key names its successor.
const SUCCESSION: u32 = 1;

/// The `Link::kind` that names a recovery code.
const CODE: u32 = 2;

/// The `Link::kind` by which a recovery code names a new owners' key.
const RECOVERY: u32 = 3;

/// The chain of signed links between a room's owners' keys and recovery codes.
///
/// A lineage that was decoded from a peer's bytes is unverified. Pass it only to [`Lineage::absorb`],
/// [`Lineage::adopt`] and [`Lineage::proves_recovery`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Lineage {
    #[prost(bytes = "vec", tag = "1")]
    pub root: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    links: Vec<Link>,
    /// The head's signature over the root and the current code. See [`Self::endorse`].
    #[prost(bytes = "vec", tag = "3")]
    endorsement: Vec<u8>,
    /// A second replacement of a code that `links` replace with another code. One of the two may be a
    /// thief's.
    #[prost(message, optional, tag = "4")]
    rival: Option<Link>,
    /// How many of the first codes can no longer start a dispute at this node. The node knows at first hand
    /// which code followed them: its user has typed that code, or has accepted an invitation that vouches for
    /// it.
    #[prost(uint32, tag = "5")]
    pub settled: u32,
    /// The latest endorsements that this node has held, oldest first. See [`Self::proves_recovery`].
    #[prost(message, repeated, tag = "6")]
    past_endorsements: Vec<Endorsement>,
}

/// The signature by which a former head has vouched for a code.
#[derive(Clone, PartialEq, prost::Message)]
struct Endorsement {
    #[prost(uint32, tag = "1")]
    recovery_number: u32,
    #[prost(bytes = "vec", tag = "2")]
    code: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    signature: Vec<u8>,
}

/// Who may have signed the link of a room's first recovery code.
#[derive(Clone, Copy, PartialEq)]
enum FirstCodeSigner {
    /// Only the single head.
    Head,
    /// Any key, since the caller has another reason to trust the code.
    Any,
}

/// A succession, code or recovery. The module's documentation describes the fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Link {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(bytes = "vec", tag = "2")]
    from: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub to: Vec<u8>,
    #[prost(uint32, tag = "4")]
    number: u32,
    #[prost(bytes = "vec", tag = "5")]
    seal_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    signature: Vec<u8>,
}

impl Lineage {
    pub fn new(root: &[u8]) -> Self {
        Lineage { root: root.into(), ..Lineage::default() }
    }

    /// Decodes a lineage without checking a signature. Malformed or oversized data gives an empty lineage.
    pub fn read(data: &[u8]) -> Self {
        if data.len() > limits::LINEAGE_BYTES {
            return Lineage::default();
        }
        Lineage::decode(data).ok().filter(|lineage| lineage.links.len() <= limits::LINKS).unwrap_or_default()
    }

    /// Encodes the lineage. The result is empty if the lineage is only the key `owner`, which a notice names
    /// anyway.
    pub(crate) fn encode_under(&self, owner: &[u8]) -> Vec<u8> {
        if *self == Lineage::new(owner) { Vec::new() } else { self.encode_to_vec() }
    }

    /// Returns the keys whose notices are accepted. The room is disputed unless there is exactly one.
    pub fn heads(&self) -> Vec<&[u8]> {
        let mut keys = self.live_keys();
        keys.retain(|key| self.of_kind(SUCCESSION).all(|link| link.from != *key));
        // A chain that has used up its successions counts as a dispute. Otherwise a thief could use them up
        // to keep the honest succession out.
        if self.free_successions() == 0 { Vec::new() } else { keys }
    }

    /// Returns how many more successions are possible before the next recovery.
    pub(crate) fn free_successions(&self) -> usize {
        let live = self.live_keys();
        let taken = self.of_kind(SUCCESSION).filter(|link| live.contains(&&*link.from)).count();
        limits::SUCCESSIONS.saturating_sub(taken)
    }

    /// Returns the link that names the current recovery code.
    pub fn code(&self) -> Option<&Link> {
        self.of_kind(CODE).last()
    }

    /// Returns the X25519 key that the links claim for the current code. Notices are encrypted only to a
    /// [`Self::verified_seal_key`].
    pub(crate) fn claimed_seal_key(&self) -> Option<&[u8]> {
        Some(&self.self_signed_seal_link().or(self.code())?.seal_key)
    }

    /// Returns the X25519 key of the current code, if the code or the owners' key `head` has signed it. A
    /// former owners' key is not enough, since a removed owner can sign a link anew. `in_notices` are the
    /// keys that notices of `head` give for the code.
    pub(crate) fn verified_seal_key(&self, head: &[u8], in_notices: &[&[u8]]) -> Option<&[u8]> {
        let code = self.code()?;
        let seal_key = self.claimed_seal_key()?;
        let is_signed_by_code = self.self_signed_seal_link().is_some();
        let is_signed_by_head = code.from == head || in_notices.contains(&seal_key);
        if (is_signed_by_code || is_signed_by_head) && !self.has_foreign_code() {
            Some(seal_key)
        } else {
            None
        }
    }

    /// Whether the code's X25519 key rests on a link by a key that never was the owners'. A stored lineage
    /// may have such links.
    pub(crate) fn has_foreign_code(&self) -> bool {
        let is_foreign = |first: &Link| !self.has_owners_key(&first.from);
        self.self_signed_seal_link().is_none() && self.of_kind(CODE).next().is_some_and(is_foreign)
    }

    /// Returns the key of this lineage to which the current code is bound. A code's X25519 key is derived
    /// from `reader_seed`, a seed that the code yields, and from the room's first key as the code's maker
    /// knew it. The result is later than the root if the maker did not know the room's past. Returns `None`
    /// if the code is not bound, or if the links give a wrong X25519 key for it.
    pub(crate) fn bound_root(&self, reader_seed: &Seed) -> Option<&Vec<u8>> {
        let seal_key = self.claimed_seal_key()?;
        self.keys().find(|key| {
            bound_reader_seed(reader_seed, key).is_ok_and(|bound| is_seal_key_of(&bound, seal_key))
        })
    }

    /// Whether a code was replaced by two different codes.
    pub(crate) fn has_rival(&self) -> bool {
        self.rival.is_some()
    }

    /// Whether a code was replaced by two different codes, and this node cannot tell which of them is a
    /// thief's.
    pub(crate) fn is_code_disputed(&self) -> bool {
        self.rival.as_ref().is_some_and(|rival| self.may_dispute(&rival.from))
    }

    /// Returns the keys that the room had before its code was replaced twice. An invitation that names one of
    /// them belongs to neither side of the dispute.
    pub(crate) fn common_keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        let disputed_code = self.rival.as_ref().map(|rival| &rival.from);
        let replaces_disputed_code = |link: &Link| link.kind == CODE && Some(&link.from) == disputed_code;
        let common_links = self.links.iter().take_while(|link| !replaces_disputed_code(link)).count();
        // The first key is the root, and each link adds one.
        self.keys().take(1 + common_links)
    }

    /// Keeps the codes before the current one from starting a dispute at this node.
    fn settle(&mut self) {
        self.settled = self.of_kind(CODE).skip(1).count() as u32;
    }

    /// Returns the lineage as it is sent to peers. A rival link that is known to be a thief's is left out,
    /// since it would only stop the peers from writing.
    pub(crate) fn for_peers(&self) -> Lineage {
        let rival = if self.is_code_disputed() { self.rival.clone() } else { None };
        Lineage { rival, settled: 0, ..self.clone() }
    }

    /// Returns the lineage as a notice has it. Whoever can read that needs no past endorsement.
    pub(crate) fn for_notice(&self) -> Lineage {
        Lineage { past_endorsements: Vec::new(), ..self.for_peers() }
    }

    /// Returns the number of the recovery that is in force, or 0 if there is none.
    pub(crate) fn recovery_number(&self) -> u32 {
        self.recoveries().map(|link| link.number).max().unwrap_or(0)
    }

    /// Whether a key is or ever was the owners' key.
    pub(crate) fn has_owners_key(&self, key: &[u8]) -> bool {
        self.recovery_before(key).is_some()
    }

    /// Returns the number of the last recovery before a key, or 0 if there is none. Returns `None` if the key
    /// never was the owners'.
    pub(crate) fn recovery_before(&self, key: &[u8]) -> Option<u32> {
        match self.last_recovery(key) {
            Some(link) => Some(link.number),
            None => self.descendants(vec![&self.root]).contains(&key).then_some(0),
        }
    }

    /// Returns the last recovery from which successions lead to a key.
    pub(crate) fn last_recovery(&self, key: &[u8]) -> Option<&Link> {
        let earlier = self.of_kind(RECOVERY).filter(|link| self.descendants(vec![&link.to]).contains(&key));
        earlier.max_by_key(|link| link.number)
    }

    /// Returns the root, and all keys to which a link leads.
    pub fn keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        [&self.root].into_iter().chain(self.links.iter().map(|link| &link.to))
    }

    /// Returns the signatures by which two lineages are compared.
    pub(crate) fn signatures(&self) -> impl Iterator<Item = &Vec<u8>> {
        let rival = self.rival.iter().filter(|rival| self.may_dispute(&rival.from));
        self.links.iter().chain(rival).map(|link| &link.signature).chain([&self.endorsement])
    }

    /// Verifies and adds the links of a peer's lineage that follow from the keys in this lineage.
    pub(crate) fn absorb(&mut self, room: &RoomId, offered: &Lineage) {
        for link in offered.links.iter().chain(&offered.rival) {
            self.add(room, link, FirstCodeSigner::Head);
        }
        let [head] = self.heads()[..] else { return };
        if offered.endorsement != self.endorsement
            && is_signed(head, &self.endorsed_bytes(room), &offered.endorsement)
        {
            self.endorsement.clone_from(&offered.endorsement);
        }
    }

    /// Adopts an earlier root or a first code from a lineage that `head`, the only head, has endorsed. No key
    /// and no code of this lineage is replaced. The endorsement does not cover the code's X25519 key, so the
    /// caller has to check that key.
    pub fn adopt(&mut self, room: &RoomId, head: &[u8], offered: &Lineage) {
        let is_endorsed =
            |lineage: &Lineage| is_signed(head, &lineage.endorsed_bytes(room), &offered.endorsement);
        let brings_first_code = self.code().is_none() && offered.code().is_some();
        let brings_other_root = offered.root != self.root;
        if !brings_first_code && !brings_other_root {
            return;
        }
        if self.heads() != [head] || !is_endorsed(offered) {
            return;
        }
        // Rebuild the chain from the offered root, with the links of both lineages.
        let root = offered.root.clone();
        let mut combined = Lineage { root, links: Vec::new(), endorsement: Vec::new(), ..self.clone() };
        for link in offered.links.iter().chain(&self.links) {
            combined.add(room, link, FirstCodeSigner::Any);
        }
        combined.endorsement.clone_from(&offered.endorsement);
        let keeps_own_root = combined.has_owners_key(&self.root);
        let keeps_own_codes = brings_first_code || combined.of_kind(CODE).eq(self.of_kind(CODE));
        if !keeps_own_root || !keeps_own_codes {
            return;
        }
        if is_endorsed(&combined) && combined.heads().contains(&head) {
            *self = combined;
            if brings_first_code {
                self.settle();
            }
        }
    }

    /// Adopts the codes of a peer's lineage, whoever has signed the first one, if they lead to a `code` that
    /// the user has typed and that has made a recovery. That recovery overrules all keys before it.
    pub(crate) fn add_typed_code(&mut self, room: &RoomId, code: &[u8], offered: &Lineage) {
        let mut combined = self.clone();
        for link in &offered.links {
            combined.add(room, link, FirstCodeSigner::Any);
        }
        if combined.recoveries().any(|link| link.from == code) {
            combined.absorb(room, offered);
            *self = combined;
        }
    }

    /// Whether this lineage, which may be a peer's, proves that a recovery has overruled the owners' key
    /// `former`, and that `head` is a head since then.
    ///
    /// No link leads from an overruled key to a recovery. A newcomer that knows only `former` therefore needs
    /// an endorsement by that key, which says which code may recover the room.
    pub(crate) fn proves_recovery(&self, room: &RoomId, former: &[u8], head: &[u8]) -> bool {
        let is_by_former = |past: &&Endorsement| {
            is_signed(former, &self.endorsed_with(room, past.recovery_number, &past.code), &past.signature)
        };
        let mut endorsements = self.past_endorsements.iter().rev().take(limits::PAST_ENDORSEMENTS);
        let Some(endorsement) = endorsements.find(is_by_former) else { return false };
        let mut since = Lineage::new(former);
        since.links.push(Link { kind: CODE, to: endorsement.code.clone(), ..Link::default() });
        since.absorb(room, self);
        // An earlier recovery does not count: its key may be the stolen one that `former` has overruled.
        since.recovery_number() > endorsement.recovery_number && since.heads().contains(&head)
    }

    /// Hands the room from one owners' key to another.
    pub(crate) fn succeed(&mut self, room: &RoomId, from: &Keypair, to: &[u8]) -> Result<(), FrameError> {
        self.sign_and_add(room, from, Link { kind: SUCCESSION, to: to.into(), ..Link::default() })
    }

    /// Names a new recovery code. `from` signs the link: the head for the first code, and the present code
    /// for a later one.
    pub(crate) fn set_code(
        &mut self,
        room: &RoomId,
        from: &Keypair,
        code: &CodeKeys,
    ) -> Result<(), FrameError> {
        self.sign_and_add(
            room,
            from,
            Link { kind: CODE, to: code.key.into(), seal_key: code.seal_key.into(), ..Link::default() },
        )
    }

    /// Adds a recovery, in which `code` makes `to` the owners' key.
    pub fn recover(&mut self, room: &RoomId, code: &CodeKeys, to: &[u8]) -> Result<(), FrameError> {
        let number = self.recovery_number().saturating_add(1);
        let link =
            Link { kind: RECOVERY, to: to.into(), number, seal_key: code.seal_key.into(), ..Link::default() };
        self.settle();
        self.sign_and_add(room, &code.signer, link)
    }

    /// Signs the lineage with its head. A peer that knows only the head can then trust the earlier keys, too.
    pub(crate) fn endorse(&mut self, room: &RoomId, head: &Keypair) {
        if !self.links.is_empty() {
            self.endorsement = head.sign(&self.endorsed_bytes(room)).unwrap_or_default();
        }
    }

    /// Signs a link with `from`, and adds it. Fails if the lineage does not accept the link.
    fn sign_and_add(&mut self, room: &RoomId, from: &Keypair, mut link: Link) -> Result<(), FrameError> {
        link.from = public(from)?.into();
        link.signature = from.sign(&link.signed(room))?;
        self.add(room, &link, FirstCodeSigner::Head);
        if self.links.contains(&link) { Ok(()) } else { Err(FrameError::Key) }
    }

    /// Adds a link if it is new, and its signer may make it.
    fn add(&mut self, room: &RoomId, link: &Link, first_code_signer: FirstCodeSigner) {
        // Public keys have 32 bytes. A link may lack the seal key.
        let is_well_formed = link.to.len() == 32 && link.seal_key.len() <= 32;
        if self.links.contains(link) || !is_well_formed {
            return;
        }
        if self.is_rival(link) {
            // Only one rival is kept. One that starts a dispute replaces one that does not.
            let replaces_rival =
                self.rival.is_none() || (!self.is_code_disputed() && self.may_dispute(&link.from));
            if replaces_rival && link.is_signed(room) {
                self.rival = Some(link.clone());
            }
            return;
        }
        let may_sign = match (link.kind, self.code()) {
            (SUCCESSION, _) => self.has_owners_key(&link.from),
            (CODE, None) => first_code_signer == FirstCodeSigner::Any || self.heads() == [&*link.from],
            // Only the current code can replace itself, or make a recovery.
            (CODE | RECOVERY, Some(code)) => code.to == link.from,
            _ => false,
        };
        if !may_sign || !link.is_signed(room) {
            return;
        }
        self.keep_endorsement();
        self.links.push(link.clone());
        let max_links = if link.kind == SUCCESSION { limits::SUCCESSIONS } else { limits::RECOVERIES };
        if self.of_kind(link.kind).count() > max_links {
            // Drop the latest link that a recovery has overruled. If there is none, drop the new link.
            let live = self.live_keys();
            let is_overruled = |other: &Link| {
                let key = if other.kind == SUCCESSION { &other.from } else { &other.to };
                other.kind == link.kind && !live.contains(&key.as_slice())
            };
            let at = self.links.iter().rposition(is_overruled).unwrap_or(self.links.len() - 1);
            self.links.remove(at);
        }
    }

    /// Adds the endorsement to the past ones, before a new link can change what it covers.
    fn keep_endorsement(&mut self) {
        let Some(code) = self.code() else { return };
        let is_kept = self.past_endorsements.iter().any(|past| past.signature == self.endorsement);
        if is_kept || self.endorsement.is_empty() {
            return;
        }
        self.past_endorsements.push(Endorsement {
            recovery_number: self.recovery_number(),
            code: code.to.clone(),
            signature: self.endorsement.clone(),
        });
        if self.past_endorsements.len() > limits::PAST_ENDORSEMENTS {
            self.past_endorsements.remove(0);
        }
    }

    /// Whether a link replaces a code that this lineage has replaced with another code.
    fn is_rival(&self, link: &Link) -> bool {
        let mut replacements = self.of_kind(CODE).skip(1);
        link.kind == CODE && replacements.any(|known| known.from == link.from && known.to != link.to)
    }

    /// Whether a second replacement of `code` would start a dispute at this node.
    fn may_dispute(&self, code: &[u8]) -> bool {
        self.of_kind(CODE).skip(self.settled as usize).any(|link| link.to == code)
    }

    /// Returns the latest recovery in which the current code has signed its own X25519 key. The recoveries in
    /// a stored lineage may lack that key.
    fn self_signed_seal_link(&self) -> Option<&Link> {
        let code = &self.code()?.to;
        let signed = self.of_kind(RECOVERY).filter(|link| link.from == *code && !link.seal_key.is_empty());
        signed.max_by_key(|link| link.number)
    }

    /// Returns the owners' keys since the recovery that is in force.
    fn live_keys(&self) -> Vec<&[u8]> {
        let number = self.recovery_number();
        let starts: Vec<_> =
            self.recoveries().filter(|link| link.number == number).map(|link| &*link.to).collect();
        self.descendants(if starts.is_empty() { vec![&self.root] } else { starts })
    }

    /// Returns the given keys, and all keys to which successions lead from them.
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

    /// Returns the recoveries by the latest code that has made one.
    fn recoveries(&self) -> impl Iterator<Item = &Link> {
        let code = self.of_kind(RECOVERY).last().map(|link| &link.from);
        self.of_kind(RECOVERY).filter(move |link| Some(&link.from) == code)
    }

    fn of_kind(&self, kind: u32) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(move |link| link.kind == kind)
    }

    /// Returns the bytes that an endorsement signs.
    fn endorsed_bytes(&self, room: &RoomId) -> Vec<u8> {
        self.endorsed_with(room, self.recovery_number(), self.code().map_or(&[], |code| &code.to))
    }

    /// Returns the bytes that an endorsement has signed at the time of a given recovery and code.
    fn endorsed_with(&self, room: &RoomId, recovery_number: u32, code: &[u8]) -> Vec<u8> {
        [b"warren-lineage:", &room[..], &recovery_number.to_be_bytes(), &self.root, code].concat()
    }
}

impl Link {
    fn is_signed(&self, room: &RoomId) -> bool {
        is_signed(&self.from, &self.signed(room), &self.signature)
    }

    fn signed(&self, room: &RoomId) -> Vec<u8> {
        [b"warren-link:", &room[..], &Link { signature: Vec::new(), ..self.clone() }.encode_to_vec()].concat()
    }
}

/// Whether `signature` is a valid signature of `bytes` by the Ed25519 public key `key`.
pub(crate) fn is_signed(key: &[u8], bytes: &[u8], signature: &[u8]) -> bool {
    verifier(key).is_some_and(|key| key.verify(bytes, signature))
}

#[cfg(test)]
mod tests;
