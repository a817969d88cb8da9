//! The format of the journal: encrypts each commit into a frame, and reads the frames back.
//!
//! ```text
//! file  = first line, [salt of 32 bytes, frame+]
//! frame = length (u32, big-endian), the length with all bits inverted, commit in ChaCha20-Poly1305
//! ```
//! Each frame has its own key, which HKDF derives from the node's identity, the salt and the frame's offset.
//! So a frame decrypts only at its own offset in its own file. Blocks of an earlier file that a power cut has
//! left behind are not mistaken for frames.

use libp2p::identity::Keypair;
use ring::aead::{Aad, LessSafeKey};
use warren_model::{
    derivation::{Derivation, nonce},
    identity,
};

/// Identifies the file and the version of its format.
pub(super) const FIRST_LINE: &[u8] = b"warren mqtt journal 1\n";

/// Size of a frame's header: the length, and the inverted length.
const HEAD_BYTES: usize = 8;

/// This many zeros in a row are not ciphertext, but a block that was never written.
const HOLE: [u8; 8] = [0; _];

/// Encrypts or decrypts the frames of one file, in order.
pub(crate) struct Frames {
    keys: Derivation,
    salt: [u8; 32],
    /// Total size of the frames so far, which is the offset of the next frame.
    pub(super) bytes: usize,
}

impl Frames {
    /// Creates the state for a file with a random `salt`. Returns `None` if the identity's key cannot be
    /// exported.
    pub(crate) fn new(key: &Keypair, salt: [u8; 32]) -> Option<Self> {
        Some(Frames {
            keys: Derivation::new(b"warren-mqtt-journal", &identity::encode(key)?),
            salt,
            bytes: 0,
        })
    }

    /// Encrypts a commit, and returns the bytes to append to the file. For the first commit, these include
    /// the file's header.
    pub(crate) fn seal(&mut self, mut commit: Vec<u8>) -> Option<Vec<u8>> {
        self.cipher()?.seal_in_place_append_tag(nonce(), Aad::empty(), &mut commit).ok()?;
        let start = if self.bytes == 0 { [FIRST_LINE, &self.salt].concat() } else { Vec::new() };
        let length = commit.len() as u32;
        self.bytes += HEAD_BYTES + commit.len();
        Some([&start[..], &length.to_be_bytes(), &(!length).to_be_bytes(), &commit].concat())
    }

    /// Decrypts the next frame. `all` is the whole file after the salt.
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

/// Returns the commits of a file up to the first one that does not decrypt, and whether the file is damaged.
///
/// An incomplete last frame does not count as damage, since nothing has been acknowledged for it.
pub(crate) fn read(key: &Keypair, file: &[u8]) -> (Vec<Vec<u8>>, bool) {
    let parts = file.strip_prefix(FIRST_LINE).and_then(<[u8]>::split_first_chunk);
    let Some((mut frames, all)) = parts.and_then(|(salt, all)| Some((Frames::new(key, *salt)?, all))) else {
        return (Vec::new(), file != FIRST_LINE);
    };
    let commits: Vec<_> = std::iter::from_fn(|| frames.open(all)).collect();
    let is_fully_written =
        |body: &[u8]| !body.is_empty() && !body.windows(HOLE.len()).any(|bytes| bytes == HOLE);
    // A completely written frame at or after the one that failed to decrypt shows that this is damage, and
    // not just an interrupted write.
    let is_damaged = commits.is_empty()
        || (frames.bytes..all.len()).filter_map(|at| body(&all[at..])).any(is_fully_written);
    (commits, is_damaged)
}

/// Returns the ciphertext of the frame at the start of `bytes`, if its header is valid and the frame is
/// complete.
fn body(bytes: &[u8]) -> Option<&[u8]> {
    let (head, rest) = bytes.split_first_chunk::<HEAD_BYTES>()?;
    let both = u64::from_be_bytes(*head);
    let length = (both >> 32) as u32;
    let inverted = both as u32;
    if length == !inverted { rest.get(..length as usize) } else { None }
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
