//! The bytes of the journal's file. Pure.
//!
//! ```text
//! file  = first line, [salt of 32 bytes, frame+]
//! frame = length u32, the same inverted, commit in ChaCha20-Poly1305
//! ```
//! Each frame has a key of its own, which HKDF derives from the node's identity, the salt and the frame's offset. So a frame opens
//! only in its place, and not where a power cut has left the blocks of an earlier file.

use libp2p::identity::Keypair;
use ring::aead::{Aad, LessSafeKey};

use crate::{
    base::identity,
    engine::rooms::private::keys::{Derivation, nonce},
};

pub(super) const FIRST_LINE: &[u8] = b"warren mqtt journal 1\n";

const HEAD_BYTES: usize = 8;

/// So many zeros in a row are no encrypted bytes, but a block that was never written.
const HOLE: [u8; 8] = [0; _];

/// The frames of one file.
pub(in crate::app::frontend::mqtt) struct Frames {
    keys: Derivation,
    salt: [u8; 32],
    /// Of all frames so far.
    pub(super) bytes: usize,
}

impl Frames {
    /// `salt`: random for each file. `None`: the identity cannot be exported.
    pub(in crate::app::frontend::mqtt) fn new(key: &Keypair, salt: [u8; 32]) -> Option<Self> {
        Some(Frames {
            keys: Derivation::new(b"warren-mqtt-journal", &identity::encode(key)?),
            salt,
            bytes: 0,
        })
    }

    /// The next bytes of the file.
    pub(in crate::app::frontend::mqtt) fn seal(&mut self, mut commit: Vec<u8>) -> Option<Vec<u8>> {
        self.cipher()?.seal_in_place_append_tag(nonce(), Aad::empty(), &mut commit).ok()?;
        let start = if self.bytes == 0 { [FIRST_LINE, &self.salt].concat() } else { Vec::new() };
        let length = commit.len() as u32;
        self.bytes += HEAD_BYTES + commit.len();
        Some([&start[..], &length.to_be_bytes(), &(!length).to_be_bytes(), &commit].concat())
    }

    fn open(&mut self, all: &[u8]) -> Option<Vec<u8>> {
        let mut commit = body(&all[self.bytes..])?.to_vec();
        let length = self.cipher()?.open_in_place(nonce(), Aad::empty(), &mut commit).ok()?.len();
        self.bytes += HEAD_BYTES + commit.len();
        commit.truncate(length);
        Some(commit)
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        self.keys.cipher(&self.salt, &(self.bytes as u64).to_be_bytes()).ok()
    }
}

/// The commits of a file up to the first that does not open, and whether the file is damaged. A last frame that was not written
/// to its end is no damage: nothing has been acknowledged for it.
pub(in crate::app::frontend::mqtt) fn read(key: &Keypair, file: &[u8]) -> (Vec<Vec<u8>>, bool) {
    let parts = file.strip_prefix(FIRST_LINE).and_then(<[u8]>::split_first_chunk);
    let Some((mut frames, all)) = parts.and_then(|(salt, all)| Some((Frames::new(key, *salt)?, all))) else {
        return (Vec::new(), file != FIRST_LINE);
    };
    let commits: Vec<_> = std::iter::from_fn(|| frames.open(all)).collect();
    let is_whole = |body: &[u8]| !body.is_empty() && !body.windows(HOLE.len()).any(|bytes| bytes == HOLE);
    let is_damaged =
        commits.is_empty() || (frames.bytes..all.len()).filter_map(|at| body(&all[at..])).any(is_whole);
    (commits, is_damaged)
}

/// The encrypted part of the frame with which some bytes begin.
fn body(bytes: &[u8]) -> Option<&[u8]> {
    let (head, rest) = bytes.split_first_chunk::<HEAD_BYTES>()?;
    let both = u64::from_be_bytes(*head);
    let length = (both >> 32) as u32;
    rest.get(..length as usize).filter(|_| length == !(both as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_write_is_no_damage_and_a_changed_byte_is() {
        let (key, commits) =
            (Keypair::ed25519_from_bytes([1; 32]).expect("a key"), [1, 2, 3].map(|n| vec![n; 20]));
        let mut frames = Frames::new(&key, [7; 32]).expect("keys");
        let parts = commits.clone().map(|commit| frames.seal(commit).expect("a frame"));
        let (file, last) = (parts.concat(), parts[0].len() + parts[1].len());
        assert_eq!(read(&key, &file), (commits.to_vec(), false));
        for end in last..file.len() {
            let mut cut = file[..end].to_vec();
            assert_eq!(read(&key, &cut), (commits[..2].to_vec(), false));
            cut.resize(file.len(), 0);
            assert!(end + HOLE.len() > file.len() || read(&key, &cut) == (commits[..2].to_vec(), false));
        }
        for at in (0..last).chain(last + HEAD_BYTES..file.len()) {
            let mut changed = file.clone();
            changed[at] ^= 1;
            let (left, is_damaged) = read(&key, &changed);
            assert!(is_damaged && left.len() < 3 && commits.starts_with(&left), "{at}");
        }
        assert_eq!(read(&Keypair::generate_ed25519(), &file), (vec![], true));
    }
}
