//! The boards that this node has heard from, with their tags. They are stored, so that `warren exec` can wait for
//! a board that is offline, or report it as missing, also after this node's restart.
//!
//! After its header, the file has a line `PEER TAG...` for each board.

use std::path::Path;

use libp2p::PeerId;
use warren_base::{faults::FaultList, store::StateFile, text_input};
use warren_model::{
    limits::{MEMBERS, PEER_ID_CHARS},
    profile::{self, Profile},
};

const HEADER: &str = "warren known boards 1";

/// Maximum number of known boards: those of two full rooms.
const KNOWN_BOARDS: usize = 2 * MEMBERS;

/// Maximum size of the file: the header, and the longest line for each board.
const FILE_BYTES: usize = (KNOWN_BOARDS + 1) * (PEER_ID_CHARS + profile::ALL_TAGS_BYTES + 2);

pub(crate) struct KnownBoards {
    /// Each board with its tags, separated by spaces. A full list forgets its first entry.
    boards: Vec<(PeerId, String)>,
    file: StateFile,
}

impl KnownBoards {
    pub(super) fn open(path: Option<&Path>, faults: &FaultList) -> Self {
        let (file, bytes) = StateFile::open_cache(path, FILE_BYTES as u64, faults);
        let mut boards = Vec::new();
        for (_, line) in text_input::entries(&text_input::decode(&bytes.unwrap_or_default())) {
            let (word, tags) = line.split_once(' ').unwrap_or((line, ""));
            // This skips the header. A board with a damaged line is added again when it announces itself.
            if word.len() <= PEER_ID_CHARS
                && boards.len() < KNOWN_BOARDS
                && let Ok(peer) = word.parse()
            {
                boards.push((peer, profile::split_tags(tags).join(" ")));
            }
        }
        KnownBoards { boards, file }
    }

    /// Records a device's profile. A device that permits no jobs is forgotten.
    pub(crate) fn note(&mut self, peer: PeerId, profile: &Profile) {
        let tags = profile.permits_jobs().then(|| profile.tags.join(" "));
        if self.tags_of(&peer) == tags.as_deref() {
            return;
        }
        self.boards.retain(|(known, _)| *known != peer);
        self.boards.extend(tags.map(|tags| (peer, tags)));
        if self.boards.len() > KNOWN_BOARDS {
            self.boards.remove(0);
        }
        let mut text = format!("{HEADER}\n");
        for (peer, tags) in &self.boards {
            text += &format!("{peer} {tags}\n");
        }
        self.file.write(text.into_bytes());
    }

    pub(crate) fn profile_of(&self, peer: &PeerId) -> Option<Profile> {
        Some(Profile { tags: profile::split_tags(self.tags_of(peer)?), is_board: true, ..Profile::default() })
    }

    pub(super) fn file(&self) -> &StateFile {
        &self.file
    }

    fn tags_of(&self, peer: &PeerId) -> Option<&str> {
        self.boards.iter().find(|(known, _)| known == peer).map(|(_, tags)| tags.as_str())
    }
}
