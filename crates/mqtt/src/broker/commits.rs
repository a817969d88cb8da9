//! Encodes and decodes the commits of the journal, by which sessions survive a crash, and tracks what waits
//! for a commit. `journal.rs` writes the commits to disk.
//!
//! ```text
//! commit   = boot, seconds since then, room, cursor, entry*       fields as in `session/record.rs`
//! entry    = END slot | SESSION slot, changes | ENVELOPE series, number, list(message) | SETTLED series, number
//! ```
//! The first commit of a journal has all sessions, and later commits have their changes. In the cursor of a
//! later commit, `=` stands for the word at the same position of the previous cursor.
//!
//! A commit has the queues as they are at its cursor. Messages from the room therefore need not wait for a
//! commit: after a crash they are read from the room's log again. A client's message is acknowledged once the
//! queues that have it are committed. At QoS 2, one commit stores both its packet identifier and its envelope
//! before the room gets the envelope. Otherwise a crash between the two would lose the message or duplicate
//! it.

use std::time::Duration;

use warren_model::{Room, cursor::Cursor, series::Position};

use super::Broker;
use crate::{
    boot::BootTime,
    connection::Connection,
    limits,
    packet::{Reader, Reason},
    session::{MessageIndices, Session, put, put_value},
};

// The tags of a commit's entries.
/// The session in a slot has ended.
const END: u32 = 0;
/// The changes of the session in a slot.
const SESSION: u32 = 1;
/// An envelope that the room may not have yet, and that must be sent again after a crash.
const ENVELOPE: u32 = 2;
/// An envelope of an earlier entry is no longer needed.
const SETTLED: u32 = 3;

/// The series of a `SETTLED` entry whose number is the time of the commit, in seconds since 1970. A reader
/// that does not know this finds no such envelope, and ignores the entry.
const CLOCK_SERIES: u32 = u32::MAX;

/// The progress of the journal's commits, which are numbered from 1.
#[derive(Default)]
pub(crate) struct Commits {
    /// Whether a journal is being written.
    pub(crate) is_enabled: bool,
    /// The latest commit that something waits for.
    pub(super) latest_requested: u64,
    /// The latest commit that was encoded.
    latest_encoded: u64,
    /// The latest commit that is on disk.
    pub(super) latest_stored: u64,
    /// Whether the write of the latest commit has failed. Only acknowledgements to publishers wait for a
    /// commit then, so that messages still reach their subscribers.
    is_failing: bool,
    /// For each slot, whether the journal has a session in it.
    journaled_slots: Vec<bool>,
    /// The cursor of the latest commit.
    cursor: String,
}

impl Commits {
    /// Requests a commit of all changes so far, and returns its number.
    pub(super) fn request(&mut self) -> u64 {
        self.latest_requested = self.latest_encoded + u64::from(self.is_enabled);
        self.latest_requested
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.latest_requested > self.latest_encoded
    }

    /// Records the result of writing the latest commit.
    pub(crate) fn on_written(&mut self, is_stored: bool) {
        self.is_failing = !is_stored;
        if is_stored {
            self.latest_stored = self.latest_encoded;
        }
    }

    /// Returns the number of the latest commit that counts as done, so that the outputs and envelopes which
    /// wait for it may be sent. While writes fail, all commits count as done.
    pub(crate) fn latest_released(&self) -> u64 {
        if self.is_failing { u64::MAX } else { self.latest_stored }
    }

    pub(crate) fn has_sessions(&self) -> bool {
        self.journaled_slots.contains(&true)
    }

    /// Whether a connection waits for a commit that is already encoded. The connection must get no more
    /// output then, which could make it wait for the next commit, and so on for ever.
    pub(super) fn blocks_output_of(&self, connection: &Connection) -> bool {
        connection.awaited_commit.is_some_and(|commit| commit <= self.latest_encoded)
    }
}

impl Broker {
    /// Whether the session in `slot` is in the journal, or belongs there.
    pub(super) fn is_journaled(&self, slot: usize) -> bool {
        self.commits.is_enabled
            && (self.sessions[slot].is_persistent() || self.commits.journaled_slots.get(slot) == Some(&true))
    }

    /// Holds back a connection's output until the journal has the current state of its session.
    pub(super) fn hold_output(&mut self, slot: usize, connection: &mut Connection) {
        let commit = self.request_commit(slot);
        connection.awaited_commit = if self.commits.is_failing { None } else { commit };
    }

    /// Requests a commit with the current state of a session. Returns its number, or `None` if the session is
    /// not journaled.
    pub(super) fn request_commit(&mut self, slot: usize) -> Option<u64> {
        self.sessions[slot].queue.is_changed = true;
        self.is_journaled(slot).then(|| self.commits.request())
    }

    /// Whether the next commit would have more than a cursor.
    pub(crate) fn has_changes(&self) -> bool {
        let is_changed = |(slot, session): (usize, &Session)| {
            if session.is_persistent() { session.has_changes() } else { self.is_journaled(slot) }
        };
        !self.outbox.settled.is_empty() || self.sessions.iter().enumerate().any(is_changed)
    }

    /// Encodes the next commit. If `is_first`, the commit begins a new journal, and has all sessions in full.
    pub(crate) fn commit(&mut self, room: &Room, cursor: &Cursor, is_first: bool) -> Vec<u8> {
        let wall_seconds = self.wall_seconds();
        let commits = &mut self.commits;
        if is_first {
            commits.journaled_slots = Vec::new();
            commits.cursor = String::new();
            self.outbox.settled = Vec::new();
        }
        commits.latest_encoded += 1;
        commits.journaled_slots.resize(self.sessions.len(), false);
        let mut out = Vec::new();
        let mut message_indices = MessageIndices::new();
        let time = self.started_at.at(self.now);
        let previous = std::mem::replace(&mut commits.cursor, cursor.to_string());
        let cursor =
            map_words(&commits.cursor, &previous, |word, previous| if word == previous { "=" } else { word });
        put(&mut out, &[], &[time.boot, time.seconds]);
        put(&mut out, &[room.as_str().as_bytes(), cursor.as_bytes()], &[]);
        put(&mut out, &[], &[SETTLED, CLOCK_SERIES, wall_seconds]);
        for (slot, session) in self.sessions.iter_mut().enumerate() {
            let was_journaled =
                std::mem::replace(&mut commits.journaled_slots[slot], session.is_persistent());
            // If the journal has an earlier session in this slot, that one is ended first. `is_known` says
            // that the journal has the present one.
            session.journal_state.is_known &= was_journaled && session.is_persistent();
            if was_journaled && !session.journal_state.is_known {
                put(&mut out, &[], &[END, slot as u32]);
            }
            if session.is_persistent() && session.has_changes() {
                // `unreleased` has the packet identifiers of QoS 2 messages whose PUBREL has not come yet.
                // Leave out those of large messages that are not published yet.
                let published = session.unreleased.iter().filter(|id| !self.uploads.has(slot, **id));
                let unreleased: Vec<u32> = published.map(|id| (*id).into()).collect();
                put(&mut out, &[], &[SESSION, slot as u32]);
                session.write_changes(&mut out, &unreleased, &mut message_indices, self.now);
            }
        }
        let first_commit = if is_first { 0 } else { commits.latest_encoded };
        for data in self.outbox.for_journal(first_commit) {
            let Some(Position { series, number }) = data.position() else { continue };
            put(&mut out, &[], &[ENVELOPE, series, number, data.values().count() as u32]);
            for value in data.values() {
                put_value(&mut out, &value, data.is_retained);
            }
        }
        for Position { series, number } in std::mem::take(&mut self.outbox.settled) {
            put(&mut out, &[], &[SETTLED, series, number]);
        }
        out
    }

    /// Restores the sessions from a journal's commits, and returns their cursor. Returns `None` if the
    /// journal has neither sessions nor envelopes for this room.
    pub fn recover(&mut self, room: &Room, commits: &[Vec<u8>]) -> Result<Option<Cursor>, Reason> {
        let read_time =
            |from: &mut Reader<'_>| Ok(BootTime { boot: from.number_u32()?, seconds: from.number_u32()? });
        let Some(last_commit) = commits.last() else { return Ok(None) };
        let last_commit_at = read_time(&mut Reader(last_commit))?;
        let mut cursor = String::new();
        let mut sessions = Vec::new();
        let mut wall_seconds = 0;
        for commit in commits {
            let from = &mut Reader(commit);
            let seconds_before_last = last_commit_at.seconds.saturating_sub(read_time(from)?.seconds);
            if !self.is_same_room(room, from.string()?) {
                return Ok(None);
            }
            cursor = map_words(
                from.string()?,
                &cursor,
                |word, previous| if word == "=" { previous } else { word },
            );
            let since_last_commit = self.started_at.at(self.now).since(last_commit_at);
            let age = Duration::from_secs(seconds_before_last.into()) + since_last_commit;
            wall_seconds = self.read_entries(from, &mut sessions, age)?;
        }
        self.outbox.settled.clear();
        self.is_recovered = true;
        for mut session in sessions.into_iter().filter(|session| !session.is_free()) {
            session.queue.put_in_order();
            session.age_messages(self.time_off_since(last_commit_at, wall_seconds));
            self.adopt(session);
        }
        if self.sessions.is_empty() && self.outbox.is_empty() {
            return Ok(None);
        }
        cursor.parse().map(Some).map_err(|_| Reason::Malformed)
    }

    /// Applies the entries of one commit, which was written `age` ago, to `sessions` and to the outbox.
    /// Returns the time of the commit in seconds since 1970, or 0 if it has none.
    fn read_entries(
        &mut self,
        from: &mut Reader<'_>,
        sessions: &mut Vec<Session>,
        age: Duration,
    ) -> Result<u32, Reason> {
        let mut wall_seconds = 0;
        let mut messages = Vec::new();
        while !from.0.is_empty() {
            // Each entry begins with its tag, and then has a slot or a series.
            match (from.number_u32()?, from.number_u32()?) {
                (kind @ (END | SESSION), slot) if (slot as usize) < limits::MQTT_SESSIONS => {
                    let slot = slot as usize;
                    sessions.resize_with(sessions.len().max(slot + 1), Session::default);
                    match kind {
                        END => sessions[slot] = Session::default(),
                        _ => sessions[slot].read_changes(from, &mut messages, age, self.now)?,
                    }
                }
                (ENVELOPE, series) => {
                    let position = Position { series, number: from.number_u32()? };
                    let values: Result<Vec<_>, _> =
                        (0..from.number_u32()?).map(|_| from.message(age, self.now)).collect();
                    self.outbox.restore(position, &values?);
                }
                (SETTLED, CLOCK_SERIES) => wall_seconds = from.number_u32()?,
                (SETTLED, series) => {
                    self.outbox.on_found_in_room(Position { series, number: from.number_u32()? })
                }
                _ => return Err(Reason::Malformed),
            }
        }
        Ok(wall_seconds)
    }
}

/// Maps each word of `text` by `replace`, which also gets the word at the same position of `previous`.
fn map_words<'a>(text: &'a str, previous: &'a str, replace: fn(&'a str, &'a str) -> &'a str) -> String {
    let mut previous = previous.split(' ');
    text.split(' ')
        .map(|word| replace(word, previous.next().unwrap_or_default()))
        .collect::<Vec<_>>()
        .join(" ")
}
