//! The list of muted peers, whose messages no frontend shows, and its file with one peer ID per line. Other
//! members may want these messages, so the node still stores and forwards them.

use std::path::Path;

use libp2p::PeerId;
use warren_base::{faults::FaultList, flat::FlatSet, logs, store::StateFile, text_input};
use warren_model::{
    MuteError, features,
    limits::{MUTED, PEER_ID_CHARS},
};

/// Maximum size of the file of muted peers, in bytes. Each peer takes 53.
const MUTED_FILE_BYTES: u64 = 64 * 1024;

const _: () = assert!(MUTED_FILE_BYTES as usize >= MUTED * (PEER_ID_CHARS + 2));

/// The muted peers, and the file that stores them.
#[derive(Default)]
pub(crate) struct Muted {
    peers: FlatSet<PeerId>,
    pub file: StateFile,
}

impl Muted {
    /// Loads the list from its file. Invalid lines are logged and skipped.
    pub(crate) fn open(path: Option<&Path>, faults: &FaultList) -> Self {
        if !features::MODERATION.is_built {
            return Muted::default();
        }
        let Some(path) = path else { return Muted::default() };
        let (file, bytes) = StateFile::open(Some(path), MUTED_FILE_BYTES, faults);
        let (peers, damaged) = parse(&text_input::decode(&bytes.unwrap_or_default()));
        for (number, line) in damaged {
            file.set_damaged();
            logs::warn!(
                "'{}' has a damaged line, which is left out: '{line}' in line {number} is no peer ID, or one too many",
                path.display()
            );
        }
        Muted { peers, file }
    }

    /// Merges in the peers of the file, if it was unreadable at the start and has become readable.
    pub(crate) fn take_recovered(&mut self) {
        let Some(bytes) = self.file.take_recovered() else { return };
        let (stored, damaged) = parse(&text_input::decode(&bytes.unwrap_or_default()));
        if !damaged.is_empty() {
            self.file.set_damaged();
        }
        for peer in std::mem::replace(&mut self.peers, stored).iter() {
            // `insert` fails only if the list is full. The peer was muted while the file was unreadable, so
            // the user already knows that the change was not stored.
            let _ = self.insert(*peer);
        }
    }

    pub(crate) fn has(&self, peer: &PeerId) -> bool {
        features::MODERATION.is_built && self.peers.contains(peer)
    }

    /// Returns the muted peers, sorted by peer ID.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &PeerId> {
        self.peers.iter()
    }

    /// Mutes a peer, and saves the list.
    ///
    /// # Errors
    /// [`MuteError::Full`].
    pub(crate) fn insert(&mut self, peer: PeerId) -> Result<(), MuteError> {
        if !self.has(&peer) && self.peers.len() >= MUTED {
            return Err(MuteError::Full);
        }
        if self.peers.insert(peer) {
            self.save();
        }
        Ok(())
    }

    /// Unmutes a peer, and returns whether it was muted.
    pub(crate) fn remove(&mut self, peer: &PeerId) -> bool {
        let was_muted = self.peers.remove(peer);
        if was_muted {
            self.save();
        }
        was_muted
    }

    fn save(&self) {
        let text: String = self.peers.iter().map(|peer| format!("{peer}\n")).collect();
        self.file.write(text.into_bytes());
    }
}

/// Parses the file. Returns the peers, and the line number and beginning of each line that is no peer ID or
/// exceeds the limit.
pub(crate) fn parse(text: &str) -> (FlatSet<PeerId>, Vec<(usize, String)>) {
    let mut peers = FlatSet::default();
    let mut damaged = Vec::new();
    for (number, line) in text_input::entries(text) {
        let line = text_input::without_comment(line);
        // The time to decode base58 grows with the square of the length.
        let peer = if line.len() <= PEER_ID_CHARS { line.parse().ok() } else { None };
        if let Some(peer) = peer
            && peers.len() < MUTED
        {
            peers.insert(peer);
        } else {
            damaged.push((number, line.chars().take(PEER_ID_CHARS).collect()));
        }
    }
    (peers, damaged)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use warren_base::testing::TestDir;

    use super::*;

    fn listed(muted: &Muted) -> Vec<PeerId> {
        muted.iter().copied().collect()
    }

    #[test]
    fn the_list_outlasts_a_restart_and_is_for_the_owner_only() {
        let dir = TestDir::new();
        let file = dir.0.join("muted");
        let peers = [(); 3].map(|()| PeerId::random());
        let mut muted = Muted::open(Some(&file), &FaultList::default());
        assert!(listed(&muted).is_empty() && !file.exists());
        // All but the first change while a write is under way.
        peers.iter().for_each(|peer| assert_eq!(muted.insert(*peer), Ok(())));
        assert!(muted.remove(&peers[1]) && !muted.remove(&peers[1]));
        smol::block_on(muted.file.flush());
        assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
        let again = Muted::open(Some(&file), &FaultList::default());
        assert_eq!(listed(&again), listed(&muted));
        assert!(again.has(&peers[0]) && !again.has(&peers[1]) && again.has(&peers[2]));
    }

    #[test]
    fn a_damaged_line_costs_only_itself() {
        let (ada, bob) = (PeerId::random(), PeerId::random());
        let text = format!("{ada}\n\n16Uiu2HAm\u{fffd}\n{}\n  {bob}\r\n{ada}\n", "1".repeat(9000));
        let (peers, damaged) = parse(&text_input::decode(text.as_bytes()));
        assert!(peers.len() == 2 && peers.contains(&ada) && peers.contains(&bob));
        assert_eq!((damaged.len(), damaged[0].0, damaged[0].1.as_str()), (2, 3, "16Uiu2HAm\u{fffd}"));
        assert_eq!(damaged[1].1.len(), PEER_ID_CHARS, "it is quoted in part");
    }

    #[test]
    fn the_list_has_a_limit() {
        let mut muted = Muted::default();
        let first = PeerId::random();
        assert_eq!(muted.insert(first), Ok(()));
        (1..MUTED).for_each(|_| assert_eq!(muted.insert(PeerId::random()), Ok(())));
        assert_eq!(muted.insert(PeerId::random()), Err(MuteError::Full));
        assert_eq!(muted.insert(first), Ok(()), "it is muted already");
        assert!(muted.remove(&first));
        assert_eq!(muted.insert(PeerId::random()), Ok(()));
    }

    #[test]
    fn a_list_that_cannot_be_written_holds_for_this_run() {
        let dir = TestDir::new();
        let mut muted = Muted::open(Some(&dir.0.join("muted")), &FaultList::default());
        fs::create_dir(dir.0.join("muted")).expect("in the way");
        let peer = PeerId::random();
        assert_eq!(muted.insert(peer), Ok(()));
        let result = smol::block_on(muted.file.written()).expect("a result");
        let problem = result.expect_err("a problem").to_string();
        assert!(problem.contains(&dir.0.display().to_string()) && muted.has(&peer), "{problem}");
    }
}
