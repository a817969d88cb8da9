//! Members that are made up, and their envelopes.

use std::cell::Cell;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, anyhow};
use libp2p::identity::Keypair;
use warren::internal::Timestamp;
use warren::internal::envelope::{Body, seal};
use warren::internal::{Nick, Room};
use warren_lab::program::ROOM;

/// Somebody who is in the room, as far as others can tell.
pub(super) struct Author {
    pub(super) key: Keypair,
    nick: Nick,
    /// Messages so far: those of one millisecond need different times.
    count: Cell<u16>,
}

impl Author {
    pub(super) fn new(nick: &str) -> Result<Self> {
        Self::with(Keypair::generate_ed25519(), nick)
    }

    pub(super) fn with(key: Keypair, nick: &str) -> Result<Self> {
        let nick = nick.parse().map_err(|error| anyhow!("{nick}: {error}"))?;
        Ok(Author { key, nick, count: Cell::default() })
    }

    pub(super) fn peer(&self) -> String {
        self.key.public().to_peer_id().to_string()
    }

    /// A message of now, in hexadecimal digits.
    pub(super) fn seal(&self, body: &Body) -> Result<String> {
        self.seal_at(now()?, body)
    }

    pub(super) fn say(&self, text: &str) -> Result<String> {
        self.seal(&Body::text(text))
    }

    pub(super) fn seal_at(&self, time: Duration, body: &Body) -> Result<String> {
        Ok(hex(&self.seal_in(&room(ROOM)?, time, body)?))
    }

    /// The message itself.
    pub(super) fn seal_in(&self, room: &Room, time: Duration, body: &Body) -> Result<Vec<u8>> {
        self.count.set(self.count.get().wrapping_add(1));
        let time = Timestamp::from_bits((time.as_millis() as u64) << 16 | u64::from(self.count.get()));
        Ok(seal(&self.key, room, &self.nick, time, body)?)
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(digit).collect()
}

/// Since 1970.
pub(super) fn now() -> Result<Duration> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?)
}

pub(super) fn room(name: &str) -> Result<Room> {
    name.parse().map_err(|error| anyhow!("{name}: {error}"))
}
