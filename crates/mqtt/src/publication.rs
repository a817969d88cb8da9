//! A published message, which MQTT calls an application message. The queues of all sessions that get a
//! message share one copy of it.

use std::{sync::Arc, time::Duration};

use warren_model::{large::Large, series::Value};

use crate::{
    Uptime, limits, mark,
    packet::{self, MESSAGE_EXPIRY, Properties},
};

pub struct Publication {
    pub(crate) topic: String,
    /// The payload, or the reference to a large payload, which the node stores separately.
    pub payload: Vec<u8>,
    /// Encoded properties that are valid for a PUBLISH.
    pub(crate) properties: Vec<u8>,
    pub(crate) qos: u8,
    pub is_retained: bool,
    pub expires: Option<Uptime>,
}

impl Publication {
    /// Creates a message from a validated `value` that was published `age` ago.
    pub fn new(value: &Value<'_>, is_retained: bool, age: Duration, now: Uptime) -> Arc<Self> {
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
    pub fn value(&self) -> Value<'_> {
        Value { subject: &self.topic, qos: self.qos, properties: &self.properties, bytes: &self.payload }
    }

    /// Returns the size of the payload. For a large payload, that is the full size, not that of the
    /// reference.
    pub(crate) fn payload_bytes(&self) -> usize {
        Large::of(&self.payload).map_or(self.payload.len(), |large| large.size)
    }

    /// Returns the bytes that the message counts for in a queue.
    pub fn size(&self) -> usize {
        self.topic.len() + self.properties.len() + self.payload.len() + limits::MQTT_ITEM_BYTES
    }

    pub(crate) fn is_expired(&self, now: Uptime) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }

    /// Appends the properties for a client, with the expiry reduced to the time that is left. It omits any
    /// mark (see `mark.rs`).
    pub(crate) fn write_properties(&self, out: &mut Vec<u8>, now: Uptime) {
        Properties(mark::strip(&self.properties)).write_without(MESSAGE_EXPIRY, out);
        if let Some(expires) = self.expires {
            // `Uptime` counts milliseconds. The property is a number of seconds in 4 bytes.
            let seconds = expires.0.saturating_sub(now.0).div_ceil(1000);
            packet::write_property(out, MESSAGE_EXPIRY, 4, seconds as u32);
        }
    }
}
