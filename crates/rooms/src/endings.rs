//! Records how this node's latest runs have ended. The node sends these endings to the other members, so that
//! they notice if the last messages of a run never reached them.
//!
//! Each start of the node begins a new run, so not even a restored backup uses a number twice. A run is *cut*
//! if its author cannot know how many messages it had, as after a crash.
//!
//! ```text
//! Header::endings = ending*                          the earliest run first
//! the file `runs` = "warren runs 1\n", (room, ending)*    the room is 8 bytes of its name's SHA-256
//! ending          = run, messages, flags, age           varints; milliseconds for which the node has run since the first message
//! ```
//! The upper bits of `flags` hold a number: see [`IDLE_SHIFT`] for a header, and [`IDENTITY_SHIFT`] for the file.
//! The file is written at the first message of a run, and at its end.
//!
//! A restored node cannot know what it has sent since its backup. It reports an empty, cut run to each room,
//! which members show as a gap of unknown size.

use std::{path::Path, time::Duration};

use warren_base::{
    faults::FaultList,
    hash::sha256,
    protobuf::{varints, write_varints},
    store::StateFile,
};
use warren_gossip::internal::spans::SequenceNumber;
use warren_history::Run;
use warren_model::{
    Room, Timestamp,
    batch::Batch,
    dating::{Dating, Steady, age, millis, time_of},
    features,
    invitation::secret::RoomId,
};

/// Number of earlier runs in a room that a message's `Header::endings` lists, at about 16 bytes each.
const ENDINGS_PER_ROOM: usize = 8;

/// Maximum number of endings in all rooms together. Their file is rewritten at the start of each run, so it
/// has to stay small.
const MAX_ENDINGS: usize = 256;

/// Maximum size of the file of endings, in bytes. The five varints of an ending take less than 48.
const ENDINGS_FILE_BYTES: u64 = 48 * MAX_ENDINGS as u64;

/// The running time during which a restored node reports its restore to each room that it joins. That leaves
/// time to be invited again to rooms that the backup lacks. A room that is joined later counts as new.
const RESTORE_REPORT_PERIOD: Duration = Duration::from_secs(24 * 60 * 60);

const FIRST_LINE: &[u8] = b"warren runs 1\n";

/// Flag: the run may have had more messages than recorded.
const CUT: u64 = 1;
/// Flag: another clock has confirmed the time at which the run began.
const DATED: u64 = 2;
/// Flag: the run has not ended, unless the node has crashed.
const OPEN: u64 = 4;
/// Flag: the history on disk has every acknowledged message of the run.
const STORED: u64 = 8;

/// In a header, the 32 bits of `flags` from this one on are 1 plus the whole seconds for which the author has
/// run since the run's last message, or 0 if that is unknown.
const IDLE_SHIFT: u32 = 8;

/// In the file, the 24 bits of `flags` from this one on are the room's [`Identity`], or 0 if that is unknown.
const IDENTITY_SHIFT: u32 = 40;

/// The value of `room` in the entry that marks a restore. The entry's age is the time since the restore.
const RESTORED: u64 = 0;

/// This node's latest runs in all rooms, and the file that stores them.
pub(crate) struct Endings {
    pub file: StateFile,
    /// Earliest first.
    runs: Vec<Ending>,
}

/// Tells apart the rooms that have had one name at this node, such as a deleted private room and its public
/// namesake.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Identity(u64);

impl Identity {
    pub(crate) const PUBLIC: Self = Identity(1);
    const UNKNOWN: Self = Identity(0);

    pub(crate) fn of_private(&[first, second, third, ..]: &RoomId) -> Self {
        Identity(u64::from(u32::from_be_bytes([0, first, second, third])).max(Self::PUBLIC.0 + 1))
    }
}

/// The record of one run.
#[derive(Default)]
struct Ending {
    /// The hash of the room's name, see [`room_hash`].
    room: u64,
    identity: Identity,
    /// The run's ID, which is the timestamp of its beginning.
    run: u64,
    /// Number of messages that the run is known to have had.
    messages: u64,
    flags: u64,
    /// When the first message was written. A `Steady` time counts the milliseconds for which this node has
    /// run.
    began: Steady,
    /// When the last message was written, if the history shows that. It is not in the file.
    last_written_at: Option<Steady>,
}

impl Endings {
    pub(crate) fn open(path: Option<&Path>, now: Steady, faults: &FaultList) -> Self {
        let (file, bytes) = StateFile::open_cache(path, ENDINGS_FILE_BYTES, faults);
        Self::decode(file, &bytes.unwrap_or_default(), now)
    }

    pub(crate) fn decode(file: StateFile, bytes: &[u8], now: Steady) -> Self {
        let mut rest = bytes.strip_prefix(FIRST_LINE).unwrap_or_default();
        let mut runs = Vec::new();
        let mut is_intact = bytes.is_empty() || bytes == FIRST_LINE;
        while let Some([room, run, messages, flags, age]) = varints(&mut rest) {
            runs.push(Ending {
                room,
                identity: Identity(flags >> IDENTITY_SHIFT),
                run,
                messages,
                flags: flags % (1 << IDLE_SHIFT),
                began: time_of(age, now),
                last_written_at: None,
            });
            is_intact = rest.is_empty();
        }
        if !is_intact {
            file.set_damaged();
        }
        Endings { file, runs }
    }

    /// Handles the opening of the history on disk. If the history `has_lost_commits`, it no longer shows how
    /// many messages a crashed run had. A later start could not tell that any more, so all runs lose their
    /// flag `STORED` in the file.
    pub(crate) fn on_history_opened(&mut self, has_lost_commits: bool, now: Steady) {
        if has_lost_commits {
            for ending in &mut self.runs {
                ending.flags &= !STORED;
            }
            self.save(now);
        }
    }

    /// Returns the ID of the latest run in a room whose last messages may be lost, or 0 if there is none.
    pub(crate) fn latest_cut(&self, room: &Room) -> u64 {
        let room = room_hash(room);
        let latest = self.runs.iter().rfind(|ending| ending.room == room && ending.flags & CUT != 0);
        latest.map_or(0, |ending| ending.run)
    }

    /// Returns the ID of the empty run that represents this node's restore in a room, or 0 if there is none.
    pub(crate) fn restore_run(&self, room: &Room) -> u64 {
        let was_restored = self.runs.first().is_some_and(|ending| ending.room == RESTORED);
        let first_in_room = self.runs.iter().find(|ending| ending.room == room_hash(room));
        match first_in_room {
            Some(Ending { run, messages: 0, flags: CUT, .. }) if was_restored => *run,
            _ => 0,
        }
    }

    /// Records which room has a name now, and drops the runs of any other room of that name. Members would
    /// wait for the messages of those runs, and strangers would learn of them.
    pub(crate) fn identify(&mut self, room: &Room, identity: Identity, now: Steady) {
        let room = room_hash(room);
        let is_of_namesake = |ending: &Ending| {
            ending.room == room && ![Identity::UNKNOWN, identity].contains(&ending.identity)
        };
        let has_namesake = self.runs.iter().any(is_of_namesake);
        if has_namesake {
            self.runs.retain(|ending| ending.room != room);
            self.save(now);
        }
        for ending in self.runs.iter_mut().filter(|ending| ending.room == room) {
            ending.identity = identity;
        }
    }

    /// Handles this node joining a room. Any run that is still open there has crashed, and is closed.
    /// `stored` looks up what the history on disk has of a run.
    pub(crate) fn on_joined<'a>(&mut self, room: &Room, stored: &dyn Fn(u64) -> Option<&'a Run>) {
        // The disk shows the length of a crashed run that was `STORED`, unless the disk has been replaced.
        // `disk_has_previous_run` rules that out: the disk has the previous run that had messages or was cut.
        // If such a disk lacks the crashed run, that run had no acknowledged message.
        let mut disk_has_previous_run = false;
        for ending in self.runs.iter_mut().filter(|ending| ending.room == room_hash(room)) {
            let stored = if features::HISTORY.is_built { stored(ending.run) } else { None };
            ending.began = stored.map_or(ending.began, |run| run.began.min(ending.began));
            let last_span = stored.and_then(|run| run.received_messages.iter().last());
            let stored_messages = last_span.map_or(0, |span| span.numbers().end.into());
            if ending.flags & OPEN != 0 {
                let is_message_count_known =
                    ending.flags & STORED != 0 && (stored.is_some() || disk_has_previous_run);
                // Closing the run clears `OPEN` and `STORED`.
                ending.flags &= DATED;
                if !is_message_count_known {
                    ending.flags |= CUT;
                }
                ending.messages = stored_messages;
            }
            if ending.flags & CUT == 0 && ending.messages == stored_messages {
                ending.last_written_at = stored.map(|run| run.last_written_at);
            }
            if ending.messages > 0 || ending.flags & CUT != 0 {
                disk_has_previous_run = stored.is_some();
            }
        }
    }

    /// Adds the empty, cut run that reports a recent restore, unless the room has runs already. Called when
    /// this node joins the room, where its next run will begin at `time` or later.
    pub(crate) fn add_restore_run(&mut self, room: &Room, time: Timestamp, now: Steady) {
        let room = room_hash(room);
        if let Some(&Ending { room: RESTORED, began, .. }) = self.runs.first()
            && now - began < millis(RESTORE_REPORT_PERIOD)
            && self.runs.iter().all(|other| other.room != room)
        {
            // A cursor uses the ID just after a cut run, so the next run must not have that ID. Hence two
            // steps back from `time`, and not one.
            let run = time.previous().previous().bits();
            self.add(Ending { room, run, flags: CUT, began, ..Ending::default() }, now);
        }
    }

    /// Records the beginning of a run. `batch` is its first message. `is_stored` says that the run's messages
    /// are acknowledged only once they are on disk.
    pub(crate) fn begin(&mut self, room: &Room, batch: &Batch, is_stored: bool) {
        let mut flags = OPEN;
        if is_stored {
            flags |= STORED;
        }
        if batch.written.is_shown_time_trusted {
            flags |= DATED;
        }
        let began = batch.written.at;
        self.add(
            Ending { room: room_hash(room), run: batch.place.run, flags, began, ..Ending::default() },
            began,
        );
    }

    /// Adds a run and saves the file. At a limit, the earliest run of the room or of all rooms is dropped.
    fn add(&mut self, ending: Ending, now: Steady) {
        let in_room = Vec::from_iter((0..self.runs.len()).filter(|at| self.runs[*at].room == ending.room));
        if let [earliest, second, ..] = in_room[..]
            && in_room.len() > ENDINGS_PER_ROOM
        {
            // A row of crashes must not push out the last run with messages, by which `on_joined` knows the
            // disk.
            let is_empty = |at: &usize| self.runs[*at].messages == 0 && self.runs[*at].flags & CUT == 0;
            let keeps_earliest = !is_empty(&earliest) && in_room[1..].iter().all(is_empty);
            self.runs.remove(if keeps_earliest { second } else { earliest });
        } else if self.runs.len() >= MAX_ENDINGS {
            self.runs.remove(0);
        }
        self.runs.push(ending);
        self.save(now);
    }

    /// Records the orderly end of a run. `next_line` has the run's ID and its next unused message number.
    pub(crate) fn end(&mut self, next_message: SequenceNumber, now: Steady) {
        if let Some(ending) = self.runs.iter_mut().find(|ending| ending.run == next_message.run) {
            ending.messages = next_message.number.into();
            // The run is no longer `OPEN`, and its length is known.
            ending.flags &= DATED;
            self.save(now);
        }
    }

    /// Records that a crashed run had messages up to `next_line`, although the history lacked them.
    pub(crate) fn extend(&mut self, next_message: SequenceNumber) {
        if let Some(ending) = self.runs.iter_mut().find(|ending| ending.run == next_message.run) {
            ending.messages = ending.messages.max(next_message.number.into());
            ending.last_written_at = None;
        }
    }

    /// Encodes the ended runs of a room for `Header::endings`.
    pub(crate) fn encode(&self, room: &Room, now: Steady) -> Vec<u8> {
        let room = room_hash(room);
        let mut bytes = Vec::new();
        for ending in self.runs.iter().filter(|ending| ending.room == room && ending.flags & OPEN == 0) {
            let idle = ending.last_written_at.map_or(0, |at| (age(at, now) / 1000 + 1).min(u32::MAX.into()));
            let flags = ending.flags | idle << IDLE_SHIFT;
            write_varints(&mut bytes, &[ending.run, ending.messages, flags, age(ending.began, now)]);
        }
        bytes
    }

    fn save(&mut self, now: Steady) {
        let mut bytes = FIRST_LINE.to_vec();
        for ending in &self.runs {
            write_varints(&mut bytes, &ending.to_varints(now));
        }
        self.file.write(bytes);
    }
}

impl Ending {
    fn to_varints(&self, now: Steady) -> [u64; 5] {
        [
            self.room,
            self.run,
            self.messages,
            self.flags | self.identity.0 << IDENTITY_SHIFT,
            age(self.began, now),
        ]
    }
}

/// Decodes the `endings` that came with `batch`, and returns a goodbye for each ended run. A goodbye is a
/// batch without messages that marks the end of a run. It is dated like the run's first message.
pub(crate) fn goodbyes(batch: &Batch, mut endings: &[u8]) -> Vec<Batch> {
    let mut goodbyes = Vec::new();
    while goodbyes.len() <= ENDINGS_PER_ROOM
        && let Some([run, messages, flags, age]) = varints(&mut endings)
    {
        let began = Timestamp::from_bits(run);
        let is_shown_time_trusted = flags & DATED != 0 && batch.written.is_shown_time_trusted;
        // `age` leaves out the time for which the author was off. If the author's clock was confirmed both
        // then and now, the difference of its readings includes that time, so the greater age is used.
        let wall_age_ms = if is_shown_time_trusted {
            batch.time.shown_ms(batch.lead).saturating_sub(began.ms())
        } else {
            0
        };
        let at = time_of(age.max(wall_age_ms), batch.written.at);
        // The last message is dated by running time alone, since a jump of the clocks must not hide its loss.
        let idle_seconds = ((flags >> IDLE_SHIFT) as u32).checked_sub(1);
        let last_written_at =
            idle_seconds.map(|seconds| time_of(u64::from(seconds) * 1000, batch.written.at));
        goodbyes.push(Batch {
            written: Dating { at, is_exact: false, is_shown_time_trusted },
            pause: last_written_at.map(|last_written_at| at - last_written_at),
            is_goodbye: true,
            is_cut: flags & CUT != 0,
            ..Batch::head(
                batch.author,
                batch.nick.clone(),
                began,
                SequenceNumber { run, number: messages as u32 },
            )
        });
    }
    goodbyes
}

/// Returns the content of the file `runs` for a node that is restored from a backup.
pub fn file_after_restore() -> Vec<u8> {
    let mut bytes = FIRST_LINE.to_vec();
    write_varints(&mut bytes, &Ending { room: RESTORED, ..Ending::default() }.to_varints(0));
    bytes
}

/// Returns the first 8 bytes of the SHA-256 of a room's name.
fn room_hash(room: &Room) -> u64 {
    sha256(room.as_str().as_bytes()).first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
