//! How this node's latest runs have ended. It tells the members, so that they notice if the last lines of one never reached them.
//!
//! Each start begins a new run, so not even a restored backup uses a number twice.
//!
//! ```text
//! Header::endings = (run, lines * 2 + 1 if more may have followed)*       varints, the earliest run first
//! the file `runs` = "warren runs 1\n", (room, run, lines, state)*         varints; the room is 8 bytes of its name's SHA-256
//! ```
//! The file is written at the first line of a run, and at its end.

use std::path::Path;

use super::limits;
use crate::base::{
    hash::sha256,
    model::{
        Room, Timestamp,
        cursor::Place,
        dating::{Dating, LONGEST},
        post::Post,
    },
    protobuf::{varints, write_varints},
    store::StateFile,
};

const FIRST_LINE: &[u8] = b"warren runs 1\n";

/// The run has ended with so many lines.
const ENDED: u64 = 0;
/// It had at least so many.
const CUT: u64 = 1;
/// It has not ended, unless the node has crashed.
const OPEN: u64 = 2;
/// The same, and the history on disk has each line that was acknowledged.
const STORED: u64 = 3;

#[derive(Default)]
pub(super) struct Endings {
    pub(super) file: StateFile,
    /// As in the file, the earliest first.
    runs: Vec<[u64; 4]>,
}

impl Endings {
    pub(super) fn open(path: Option<&Path>) -> Self {
        let (file, bytes) = StateFile::open_cache(path, limits::ENDINGS_FILE_BYTES);
        let bytes = bytes.as_deref().unwrap_or(FIRST_LINE);
        let mut rest = bytes.strip_prefix(FIRST_LINE).unwrap_or_default();
        let mut runs = Vec::new();
        let mut is_whole = bytes.is_empty() || bytes.starts_with(FIRST_LINE);
        while is_whole && !rest.is_empty() {
            let run = varints(&mut rest);
            is_whole = run.is_some();
            runs.extend(run);
        }
        if !is_whole {
            file.set_damaged();
        }
        Endings { runs, file }
    }

    /// This node joins a room, so a run that is open there has crashed. `stored`: how many of a run's lines the disk has.
    pub(super) fn on_joined(&mut self, room: &Room, stored: &dyn Fn(u64) -> Option<u32>) {
        for [_, run, lines, state] in
            self.runs.iter_mut().filter(|run| run[0] == key_of(room) && run[3] >= OPEN)
        {
            *state = if *state == STORED && stored(*run).is_some() { ENDED } else { CUT };
            *lines = stored(*run).unwrap_or(0).into();
        }
    }

    /// A run has got its first line. `is_stored`: its lines are acknowledged only when they are on the disk.
    pub(super) fn begin(&mut self, room: &Room, run: u64, is_stored: bool) {
        let key = key_of(room);
        if let Some(earliest) = self.runs.iter().position(|other| other[0] == key)
            && self.runs.iter().filter(|other| other[0] == key).count() > limits::ENDINGS
        {
            self.runs.remove(earliest);
        } else if self.runs.len() >= limits::ENDINGS_ALL {
            self.runs.remove(0);
        }
        self.runs.push([key, run, 0, if is_stored { STORED } else { OPEN }]);
        self.save();
    }

    /// A run ends before a place.
    pub(super) fn end(&mut self, place: Place) {
        if let Some([_, _, lines, state]) = self.runs.iter_mut().find(|run| run[1] == place.run) {
            (*lines, *state) = (place.number.into(), ENDED);
            self.save();
        }
    }

    pub(super) fn encode(&self, room: &Room) -> Vec<u8> {
        let (key, mut bytes) = (key_of(room), Vec::new());
        for [_, run, lines, state] in self.runs.iter().filter(|run| run[0] == key && run[3] < OPEN) {
            write_varints(&mut bytes, &[*run, lines << 1 | state]);
        }
        bytes
    }

    fn save(&self) {
        let mut bytes = FIRST_LINE.to_vec();
        write_varints(&mut bytes, self.runs.as_flattened());
        self.file.write(bytes);
    }
}

/// A goodbye for each run that a post names as ended.
pub(super) fn goodbyes(post: &Post, mut endings: &[u8]) -> Vec<Post> {
    let mut goodbyes = Vec::new();
    while let Some([run, lines]) = varints(&mut endings).filter(|_| goodbyes.len() <= limits::ENDINGS) {
        let (began, next) = (Timestamp::from_bits(run), Timestamp::from_bits(post.place.run));
        // A run whose clock was ahead has no age that anybody could tell.
        let earlier = next.ms().checked_sub(began.ms()).map_or(LONGEST, u64::cast_signed);
        goodbyes.push(Post {
            said: Dating { at: post.began() - earlier, ..post.said },
            lead: post.lead,
            is_goodbye: true,
            is_cut: lines & 1 == CUT,
            ..Post::head(post.author, post.nick.clone(), began, Place { run, number: (lines >> 1) as u32 })
        });
    }
    goodbyes
}

fn key_of(room: &Room) -> u64 {
    sha256(room.as_str().as_bytes()).first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
