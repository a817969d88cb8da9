//! The sessions that outlast a restart. Pure.
//!
//! ```text
//! sessions = room, cursor, seconds since 1970, session*        fields as in `session/record.rs`
//! ```

use std::time::Duration;

use super::Broker;
use crate::{
    app::frontend::{
        limits,
        mqtt::{
            packet::{Reader, Reason},
            session::{Session, put},
        },
    },
    base::model::{Room, cursor::Cursor},
    net::transport::limits::CLOCK_FLOOR,
};

impl Broker {
    /// All sessions, when no client is connected any more, with at most `most` bytes of messages. `cursor`: how far they have got
    /// the messages of the room. `None`: there are none.
    pub(in crate::app::frontend::mqtt) fn sessions_record(
        &mut self,
        room: &Room,
        cursor: &Cursor,
        most: usize,
    ) -> Option<Vec<u8>> {
        self.trim_to(most);
        let mut out = Vec::new();
        put(&mut out, &[room.as_str().as_bytes(), cursor.to_string().as_bytes()], &[self.wall_seconds()]);
        let head = out.len();
        for slot in 0..self.sessions.len() {
            self.report_dropped(slot);
            if !self.sessions[slot].name.is_empty() {
                self.sessions[slot].write(&mut out, self.now);
            }
        }
        (out.len() > head).then_some(out)
    }

    /// The queued messages of all sessions that have a large payload.
    pub(in crate::app::frontend::mqtt) fn queued_references(&self) -> usize {
        self.sessions.iter().filter(|session| !session.name.is_empty()).map(Session::references).sum()
    }

    /// Takes the sessions of a record, and returns their cursor. `None`: they belong to another room.
    pub(in crate::app::frontend::mqtt) fn restore(
        &mut self,
        room: &Room,
        record: &[u8],
    ) -> Result<Option<Cursor>, Reason> {
        let from = &mut Reader(record);
        let (former, cursor, stopped) = (from.string()?, from.string()?, from.word()?);
        let cursor = cursor.parse().map_err(|_| Reason::Malformed)?;
        if former != room.as_str() {
            self.report(format_args!("the stored sessions are dropped: they belong to the room '{former}'"));
            return Ok(None);
        }
        // A clock that was not set tells nothing.
        let is_dated = u64::from(stopped) >= CLOCK_FLOOR;
        let age = Duration::from_secs(if is_dated {
            self.wall_seconds().saturating_sub(stopped).into()
        } else {
            0
        });
        while !from.0.is_empty() && self.sessions.len() < limits::MQTT_SESSIONS {
            let mut session = Session::read(from, age, self.now)?;
            session.queue.rights = self.users.rights(&session.user, &session.name);
            self.sessions.push(session);
        }
        self.work += 1;
        Ok(Some(cursor))
    }

    fn wall_seconds(&self) -> u32 {
        (self.wall_ms / 1000) as u32
    }
}
