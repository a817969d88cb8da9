//! Keeps a hub's restore from undoing a `rename` or an `approve`.
//!
//! The hub greets a leaf that its user has named with a proof of that [`Naming`], and the leaf presents the
//! proof at each call. A restored hub follows it, unless the hub has a later decision on the leaf or the name.

use libp2p::{PeerId, identity::Keypair};
use prost::Message as _;
use warren_model::{Room, cursor::Author, invitation::terms::InvitationId, leaf};

use super::registry::{Enrolment, hash_of};

/// Bytes of the tag with which a proof begins. A forger can only guess, with one call for each try.
const TAG_BYTES: usize = 16;

/// The name and group that a hub's user has given to one leaf.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Naming {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) group: String,
    /// See [`Enrolment::named_at`].
    #[prost(uint32, tag = "3")]
    pub(super) named_at: u32,
    /// The removed leaves that have had a name of this leaf.
    #[prost(fixed64, repeated, tag = "4")]
    pub(super) replaced: Vec<Author>,
    /// The hub's latest restore when it made the proof. The proof counts only after a further one.
    #[prost(fixed64, tag = "5")]
    pub(super) restore_run: u64,
}

impl Naming {
    /// Returns the proof for a leaf of the hub that has `key`.
    pub(super) fn to_proof(&self, key: &Keypair, peer: &PeerId, fleet: &Room) -> Option<Vec<u8>> {
        let bytes = self.encode_to_vec();
        let input = format!("warren leaf name {peer} {fleet} {}", hash_of(&bytes));
        Some([&key.derive_secret(input.as_bytes())?[..TAG_BYTES], &bytes].concat())
    }

    /// Decodes a proof, if the hub has made it for this leaf.
    pub(super) fn from_proof(proof: &[u8], key: &Keypair, peer: &PeerId, fleet: &Room) -> Option<Self> {
        let naming = Naming::decode(proof.get(TAG_BYTES..)?).ok()?;
        // Comparing hashes takes a time that reveals nothing of the right tag.
        (hash_of(&naming.to_proof(key, peer, fleet)?) == hash_of(proof)).then_some(naming)
    }

    pub(super) fn to_enrolment(&self, fleet: Room, invitation: InvitationId) -> Option<Enrolment> {
        Some(Enrolment {
            fleet,
            invitation,
            group: self.group.parse().ok()?,
            name: self.name.parse().ok()?,
            key: leaf::name_key(&self.name),
            version: "unknown".into(),
            is_removed: false,
            named_at: self.named_at,
        })
    }
}

#[cfg(test)]
mod tests {
    use warren_model::testing::room;
    use warren_net::internal::fuzzing::key;

    use super::*;

    #[test]
    fn a_proof_holds_only_unchanged_and_for_its_hub_leaf_and_room() {
        let naming = Naming {
            name: "orchard".into(),
            group: "sensor".into(),
            named_at: 7,
            replaced: vec![1, 2],
            restore_run: 3,
        };
        let [leaf, thief] = [2, 3].map(|number| key(number).public().to_peer_id());
        let proof = naming.to_proof(&key(1), &leaf, &room("farm")).expect("a proof");
        let read = |proof: &[u8], hub, peer, fleet| Naming::from_proof(proof, &key(hub), peer, &room(fleet));
        assert_eq!(read(&proof, 1, &leaf, "farm"), Some(naming));
        for (hub, peer, fleet) in [(4, &leaf, "farm"), (1, &thief, "farm"), (1, &leaf, "plant")] {
            assert_eq!(read(&proof, hub, peer, fleet), None);
        }
        for at in 0..proof.len() {
            let mut changed = proof.clone();
            changed[at] ^= 1;
            assert_eq!([&changed, &proof[..at]].map(|lie| read(lie, 1, &leaf, "farm")), [None, None], "{at}");
        }
    }
}
