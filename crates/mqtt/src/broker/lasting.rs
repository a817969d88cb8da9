//! Encodes and decodes the record in which sessions survive a clean restart. `stored.rs` keeps the record in
//! a file.
//!
//! The record includes the broker's cursor, up to which the room's messages have been passed to the sessions.
//!
//! ```text
//! sessions = room, cursor, seconds since 1970, session*        fields as in `session/record.rs`
//! ```
//! The first session is a placeholder without a name. Its expiry and will delay fields hold the `seconds` and
//! the `boot` of a [`BootTime`]: when the record was written, from which `restore` computes its age. After a
//! reboot, queued messages age by the seconds since 1970.
//!
//! Another such placeholder precedes each session that has deferred messages. Its user field holds the record
//! of `session/deferred.rs`. Two more kinds are optional: `keys` with the broker's `early_keys`, and before a session
//! `early` with how many of those it has got.

use std::time::Duration;

use warren_model::{Room, Timestamp, cursor::Cursor};

use super::Broker;
use crate::{
    boot::BootTime,
    device::Device,
    limits,
    packet::{Reader, Reason},
    session::{Deferred, Session, put},
};

impl Broker {
    /// Encodes all sessions, after trimming their queues to `max` bytes in all. No client may be connected.
    /// `cursor` is the position in the room up to which messages have been passed to the sessions. Returns
    /// `None` if there are no sessions.
    pub(crate) fn sessions_record(&mut self, room: &Room, cursor: &Cursor, max: usize) -> Option<Vec<u8>> {
        self.trim_to(max);
        let mut out = Vec::new();
        put(&mut out, &[room.as_str().as_bytes(), cursor.to_string().as_bytes()], &[self.wall_seconds()]);
        let BootTime { boot, seconds } = self.started_at.at(self.now);
        // The header of this file explains what the fields of a placeholder hold.
        let placeholder = |user| Session { user, expiry: seconds, will_delay: boot, ..Session::default() };
        placeholder(String::new()).write(&mut out, self.now);
        if !self.early_keys.is_empty() {
            let keys = String::from_iter(self.early_keys.iter().map(|key| format!(" {key}")));
            placeholder(format!("keys{keys}")).write(&mut out, self.now);
        }
        let header_bytes = out.len();
        for slot in 0..self.sessions.len() {
            self.report_dropped(slot);
            if !self.sessions[slot].is_free() {
                let deferred = self.sessions[slot].queue.deferred.to_string();
                if !deferred.is_empty() {
                    placeholder(deferred).write(&mut out, self.now);
                }
                // Only a session that is not restored gets the early messages.
                let Session { is_restored, early_count, ref queue, .. } = self.sessions[slot];
                let count = if is_restored || !queue.replays.is_empty() {
                    early_count
                } else {
                    self.early_keys.len()
                };
                if count > 0 {
                    placeholder(format!("early {count}")).write(&mut out, self.now);
                }
                self.sessions[slot].write(&mut out, self.now);
            }
        }
        (out.len() > header_bytes).then_some(out)
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.sessions.iter().map(|session| session.queue.bytes).sum()
    }

    /// Returns the number of queued messages, in all sessions, that refer to a large payload.
    pub(crate) fn queued_large_payloads(&self) -> usize {
        self.sessions.iter().filter(|session| !session.is_free()).map(Session::count_large_payloads).sum()
    }

    /// Restores the sessions of a record, and returns their cursor. Returns `None` if they belong to another
    /// room.
    pub fn restore(&mut self, room: &Room, record: &[u8]) -> Result<Option<Cursor>, Reason> {
        let from = &mut Reader(record);
        let stored_room = from.string()?;
        let cursor = from.string()?;
        let wall_seconds = from.number_u32()?;
        let cursor = cursor.parse().map_err(|_| Reason::Malformed)?;
        if !self.is_same_room(room, stored_room) {
            return Ok(None);
        }
        let mut age = Duration::ZERO;
        let mut time_off = Duration::ZERO;
        let mut deferred = Deferred::default();
        let mut early_count = 0;
        while !from.0.is_empty() && self.sessions.len() < limits::MQTT_SESSIONS {
            let mut session = Session::read(from, age, self.now)?;
            if session.is_free() {
                // This is a placeholder. It has the time of the record, and the deferred messages of the next
                // session.
                let written_at = BootTime { boot: session.will_delay, seconds: session.expiry };
                age = self.started_at.at(self.now).since(written_at);
                time_off = self.time_off_since(written_at, wall_seconds);
                match session.user.split_once(' ') {
                    Some(("keys", keys)) => {
                        self.early_keys = Vec::from_iter(keys.split(' ').flat_map(str::parse::<u64>))
                    }
                    Some(("early", count)) => early_count = count.parse().unwrap_or(0),
                    _ => deferred = Deferred::from_record(&session.user).ok_or(Reason::Malformed)?,
                }
            } else {
                session.queue.deferred = std::mem::take(&mut deferred);
                session.early_count = std::mem::take(&mut early_count);
                session.age_messages(time_off);
                self.adopt(session);
            }
        }
        Ok(Some(cursor))
    }

    /// Whether sessions that were stored for `stored_room` belong to `room`. Logs that they are dropped
    /// otherwise.
    pub(super) fn is_same_room(&mut self, room: &Room, stored_room: &str) -> bool {
        if stored_room != room.as_str() {
            self.report(format_args!(
                "the stored sessions are dropped: they belong to the room '{stored_room}'"
            ));
        }
        stored_room == room.as_str()
    }

    /// Marks the sessions that were just read as those of a backup.
    pub(crate) fn on_backup_restored(&mut self) {
        for session in &mut self.sessions {
            session.queue.deferred.replace_is_from_backup(true);
        }
    }

    /// Adds a session that was read from disk.
    pub(super) fn adopt(&mut self, mut session: Session) {
        session.queue.permissions = self.users.permissions(&session.user, &session.client_id);
        session.device = Device::new(&session.client_id, session.will.as_deref(), self.now);
        self.sessions.push(session);
        // Any counted work makes the server run another turn.
        self.turn_work += 1;
    }

    /// Returns how much time a reboot has hidden since sessions were stored. It counts only towards the expiry
    /// of messages: a stale command can do harm, whereas a wrong clock must not end a session.
    pub(super) fn time_off_since(&self, written_at: BootTime, wall_seconds: u32) -> Duration {
        let written_wall = Timestamp::from_ms(u64::from(wall_seconds) * 1000);
        self.started_at.at(self.now).unmeasured_since(
            written_at,
            written_wall,
            Timestamp::from_ms(self.wall_ms),
        )
    }

    pub(super) fn wall_seconds(&self) -> u32 {
        (self.wall_ms / 1000) as u32
    }
}
