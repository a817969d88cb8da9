//! Frees retained payloads when memory is short.
//!
//! The broker's copy then keeps only the hash of a payload: it sheds the payload. The room still has
//! the payload, and `broker/restoring.rs` fetches it when a client needs it.

use std::sync::Arc;

use warren_base::hash::sha256;

use super::{Retained, RetainedEntry, Version};
use crate::{Uptime, limits, publication::Publication};

/// Retained payloads up to this size stay in the broker even when memory is short. Device states and
/// references to large payloads are smaller.
const MQTT_SHED_BYTES: usize = 2 * limits::MQTT_REFERENCE_BYTES;

/// Length of the SHA-256 that replaces a shed payload.
const HASH_BYTES: usize = 32;

/// Maximum number of shed payloads that are fetched from the room at once: 256 KiB at most.
const MAX_PAYLOADS_PER_FETCH: usize = 16;

/// The state of a retained message whose payload is replaced by its hash.
#[derive(Clone, Copy)]
pub(super) struct Shed {
    /// The bytes that shedding has saved.
    pub(super) bytes: usize,
    /// Whether the room has replaced or dropped the message, and the broker's copy has yet to follow.
    pub(super) is_gone: bool,
    /// Whether sessions that were restored after a restart are to get the message once its payload is back.
    is_owed: bool,
}

/// Returns how many bytes of a payload stay in memory when payloads are shed.
pub(super) fn kept_bytes(payload_bytes: usize) -> usize {
    if payload_bytes > MQTT_SHED_BYTES { HASH_BYTES } else { payload_bytes }
}

impl RetainedEntry {
    /// Whether the message has this payload. If the payload is shed, the hashes are compared.
    pub(crate) fn has_payload(&self, payload: &[u8]) -> bool {
        match self.shed {
            Some(_) => self.message.payload == sha256(payload),
            None => self.message.payload == payload,
        }
    }

    fn is_fetchable(&self) -> bool {
        self.shed.is_some_and(|shed| !shed.is_gone)
    }

    fn set_payload(&mut self, payload: &[u8]) {
        let topic = self.message.topic.clone();
        let properties = self.message.properties.clone();
        self.message = Arc::new(Publication { topic, properties, payload: payload.into(), ..*self.message });
    }
}

impl Retained {
    /// Sheds the larger payloads that the room has stored. A message that a client's queue also refers to is
    /// left alone, since shedding it would free nothing.
    pub(crate) fn shed(&mut self) {
        self.unshed_bytes = 0;
        for entry in &mut self.entries {
            let payload = &entry.message.payload;
            if payload.len() > MQTT_SHED_BYTES
                && matches!(entry.version, Version::Stored(..))
                && Arc::strong_count(&entry.message) == 1
            {
                let hash = sha256(payload);
                entry.shed = Some(Shed { bytes: payload.len() - hash.len(), is_gone: false, is_owed: false });
                entry.set_payload(&hash);
            }
        }
    }

    /// Sheds payloads if the room has more than the memory holds, and lets the payloads that the room has
    /// failed to return be requested again.
    pub(crate) fn begin_turn(&mut self, now: Uptime) {
        if self.total_cost().whole > self.budget && self.unshed_bytes > self.budget / 2 {
            self.shed();
        }
        if self.refetch_at.take_if(|due| *due <= now).is_some() {
            for shed in self.entries.iter_mut().filter_map(|entry| entry.shed.as_mut()) {
                shed.is_gone = false;
            }
        }
    }

    /// Schedules a topic's shed payload to be fetched for restored sessions. [`Self::restore`] then reports
    /// the message as owed. Returns `false` if the payload is not shed.
    pub(crate) fn schedule_for_restored_sessions(&mut self, topic: &str) -> bool {
        let Some(shed) = self.find(topic).ok().and_then(|at| self.entries[at].shed.as_mut()) else {
            return false;
        };
        if !shed.is_owed {
            shed.is_owed = true;
            self.owed.push(topic.into());
        }
        true
    }

    /// Returns the messages whose payloads to request from the room: that of `topic`, and the shed ones that
    /// follow it in `entries`, since a new subscription gets the retained messages in that order. Returns
    /// `None` unless the payload of `topic` is shed and the room is believed to have it still.
    pub(crate) fn messages_to_fetch(&self, topic: &str) -> Option<Vec<Arc<Publication>>> {
        let first = self.find(topic).ok().filter(|at| self.entries[*at].is_fetchable())?;
        let shed = self.entries[first..].iter().filter(|entry| entry.is_fetchable());
        Some(shed.take(MAX_PAYLOADS_PER_FETCH).map(|entry| entry.message.clone()).collect())
    }

    /// Puts back the payload that the room has returned for a message of [`Self::messages_to_fetch`]. Returns
    /// the complete message and whether it was owed, or `None` if the retained message has changed.
    pub fn restore(&mut self, wanted: &Arc<Publication>, payload: &[u8]) -> Option<(Arc<Publication>, bool)> {
        let at = self.find(&wanted.topic).ok()?;
        let entry = &mut self.entries[at];
        if !Arc::ptr_eq(&entry.message, wanted) {
            return None;
        }
        if !entry.has_payload(payload) {
            entry.shed.as_mut()?.is_gone = true;
            return None;
        }
        entry.set_payload(payload);
        self.unshed_bytes += payload.len();
        Some((entry.message.clone(), entry.shed.take()?.is_owed))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use warren_model::series::Value;

    use super::*;

    fn put(retained: &mut Retained, subject: &str, byte: u8, version: Version) {
        let value = Value { subject, bytes: &[byte; 1000], ..Value::default() };
        retained.insert(&Publication::new(&value, true, Duration::ZERO, Uptime(0)), version, false);
    }

    #[test]
    fn only_the_payload_that_was_shed_comes_back() {
        let mut retained = Retained::new(1 << 20);
        for topic in ["a", "b", "c"] {
            put(&mut retained, topic, 1, Version::Stored(1, 0));
        }
        put(&mut retained, "unsent", 1, Version::Pending(0));
        let costs = retained.costs;
        retained.shed();
        assert!(
            retained.schedule_for_restored_sessions("a")
                && !retained.schedule_for_restored_sessions("unsent")
        );
        let Some([a, b, c]) = retained.messages_to_fetch("a").and_then(|all| <[_; 3]>::try_from(all).ok())
        else {
            panic!("three are wanted");
        };

        let (message, is_owed) = retained.restore(&a, &[1; 1000]).expect("the same payload");
        assert!(message.payload == [1; 1000] && is_owed);
        assert!(
            retained.restore(&b, &[2; 1000]).is_none() && retained.messages_to_fetch("b").is_none(),
            "the room is ahead"
        );
        put(&mut retained, "c", 2, Version::Stored(3, 0));
        retained.shed();
        assert!(
            retained.restore(&c, &[1; 1000]).is_none() && retained.messages_to_fetch("c").is_some(),
            "the broker is"
        );
        assert_eq!(retained.costs, costs, "the room's budget counts whole values");
    }
}
