//! A published message, which MQTT calls an application message. The queues of all sessions that get a
//! message share one copy of it.

use std::{sync::Arc, time::Duration};

use warren_model::{large::Large, series::Value};

use super::{
    Uptime, mark,
    packet::{self, MESSAGE_EXPIRY, Properties},
};
use crate::app::frontend::limits;

pub(super) struct Publication {
    pub(super) topic: String,
    /// The payload, or the reference to a large payload, which the node stores separately.
    pub(super) payload: Vec<u8>,
    /// Encoded properties that are valid for a PUBLISH.
    pub(super) properties: Vec<u8>,
    pub(super) qos: u8,
    pub(super) is_retained: bool,
    pub(super) expires: Option<Uptime>,
}

impl Publication {
    /// Creates a message from a validated `value` that was published `age` ago.
    pub(super) fn new(value: &Value<'_>, is_retained: bool, age: Duration, now: Uptime) -> Arc<Self> {
        let mut properties = Vec::new();
        // The message may be a client's will, whose Will Delay Interval is not valid in a PUBLISH.
        Properties(value.properties).write_without(packet::WILL_DELAY, &mut properties);
        let seconds = Properties(value.properties).number(MESSAGE_EXPIRY);
        let expires =
            seconds.map(|seconds| now.after(Duration::from_secs(seconds.into()).saturating_sub(age)));
        let topic = value.subject.into();
        let payload = value.bytes.to_vec();
        Arc::new(Publication { topic, payload, properties, qos: value.qos, is_retained, expires })
    }

    /// Returns the message as a `Value`, the form in which the room carries it. Its `subject` is the topic.
    pub(super) fn value(&self) -> Value<'_> {
        Value { subject: &self.topic, qos: self.qos, properties: &self.properties, bytes: &self.payload }
    }

    /// Returns the size of the payload. For a large payload, that is the full size, not that of the
    /// reference.
    pub(super) fn payload_bytes(&self) -> usize {
        Large::of(&self.payload).map_or(self.payload.len(), |large| large.size)
    }

    /// Returns the bytes that the message counts for in a queue.
    pub(super) fn size(&self) -> usize {
        self.topic.len() + self.properties.len() + self.payload.len() + limits::MQTT_ITEM_BYTES
    }

    pub(super) fn is_expired(&self, now: Uptime) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }

    /// Appends the properties for a client, with the expiry reduced to the time that is left. It omits any
    /// mark (see `mark.rs`).
    pub(super) fn write_properties(&self, out: &mut Vec<u8>, now: Uptime) {
        Properties(mark::strip(&self.properties)).write_without(MESSAGE_EXPIRY, out);
        if let Some(expires) = self.expires {
            // `Uptime` counts milliseconds. The property is a number of seconds in 4 bytes.
            let seconds = expires.0.saturating_sub(now.0).div_ceil(1000);
            packet::write_property(out, MESSAGE_EXPIRY, 4, seconds as u32);
        }
    }
}
