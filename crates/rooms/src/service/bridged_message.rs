//! The wire format of one message between a hub and a leaf. `bridge.rs` reads such messages from the log, and
//! `sending/staging.rs` publishes them at the other end. A message has no signature, since the connection
//! proves its sender.

use warren_model::{
    Data,
    large::reference_in,
    leaf,
    provenance::{Source, Voucher},
    series::Value,
};

/// Bytes that a message costs besides its subject and payload: about what it takes in memory.
const MESSAGE_OVERHEAD_BYTES: usize = 32;

/// Bytes that a message costs instead if it is published in a signed envelope of its own: the size of the
/// smallest encrypted message of a private room.
const ENVELOPE_OVERHEAD_BYTES: usize = 512;

/// A message, or a gap, on the link between a hub and a leaf.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BridgedMessage {
    /// The subject. On the way to the hub it lacks the leaf's name, so a leaf cannot even spell another
    /// leaf's subject.
    #[prost(string, tag = "1")]
    pub subject: String,
    #[prost(bytes = "vec", tag = "2")]
    pub bytes: Vec<u8>,
    /// The position in the sender's log at which to continue after this message.
    #[prost(uint64, tag = "3")]
    pub end: u64,
    /// How long ago the message was written.
    #[prost(uint64, tag = "4")]
    pub age_ms: u64,
    #[prost(bool, tag = "5")]
    pub is_retained: bool,
    /// MQTT's quality of service, or `None` for 1.
    #[prost(uint32, optional, tag = "6")]
    pub qos: Option<u32>,
    /// MQTT's properties.
    #[prost(bytes = "vec", tag = "7")]
    pub properties: Vec<u8>,
    /// If set, the message is a gap that stands for this many lost messages, or for an unknown number if this
    /// is 0.
    #[prost(uint32, optional, tag = "8")]
    pub lost: Option<u32>,
    /// The reference to a large payload, in place of the bytes.
    #[prost(bytes = "vec", tag = "9")]
    pub large: Vec<u8>,
    /// Set if the hub sends a large payload again, for which the leaf got a gap earlier: the message's
    /// original `end`, by which the leaf recognises the value. `end` itself is then the hub's current
    /// position.
    #[prost(uint64, optional, tag = "10")]
    pub first_end: Option<u64>,
    /// The identity of a command or a reading, by which the receiver recognises a repeat. A leaf leaves out
    /// those that the hub can infer: see `leaves/numbering.rs`.
    #[prost(message, optional, tag = "11")]
    pub source: Option<Source>,
    /// Set for a setting, also when a leaf returns it to its hub. The subject is then complete.
    #[prost(message, optional, tag = "12")]
    pub voucher: Option<Voucher>,
    /// Whether a leaf has since retained a later reading under the same subject.
    #[prost(bool, tag = "13")]
    pub is_replaced: bool,
    /// Whether a restore may have made the hub forget that the leaf is not owed this command: the leaf has no disk
    /// and may have had it before its start, or was enrolled later.
    #[prost(bool, tag = "14")]
    pub may_be_forgotten: bool,
    /// Whether the large payload of a returned setting follows the frame, because the hub has asked for it.
    #[prost(bool, tag = "15")]
    pub has_payload: bool,
}

impl BridgedMessage {
    /// Creates the message that stands for `lost` lost messages before the offset `end`.
    pub fn gap(lost: u32, end: u64) -> Self {
        BridgedMessage { lost: Some(lost), end, ..Self::default() }
    }

    /// Creates the message for one of the values of `data`.
    pub(super) fn from_value(value: Value<'_>, data: &Data) -> Self {
        let (bytes, large) = match reference_in(value.bytes) {
            Some(large) => (Vec::new(), large.into()),
            None => (value.bytes.into(), Vec::new()),
        };
        BridgedMessage {
            subject: value.subject.into(),
            bytes,
            large,
            is_retained: data.is_retained,
            qos: (value.qos != 1).then_some(value.qos.into()),
            properties: value.properties.into(),
            ..Self::default()
        }
    }

    pub fn value(&self) -> Value<'_> {
        Value {
            subject: &self.subject,
            qos: self.qos.unwrap_or(1).min(2) as u8,
            properties: &self.properties,
            bytes: &self.bytes,
        }
    }

    /// Whether a message from a leaf is one that the leaf has published, and not a gap or a returned setting.
    pub fn is_reading(&self) -> bool {
        self.lost.is_none() && self.voucher.is_none()
    }

    /// Whether the message has QoS 0 and is not retained. Such a command must not be carried out late.
    pub fn is_perishable(&self) -> bool {
        self.qos == Some(0) && !self.is_retained && self.lost.is_none()
    }

    /// Whether the message is an unretained message with QoS 1 or 2, which waits until its leaf is connected.
    /// A device that replaces the leaf would not get it, unlike a retained message.
    pub fn is_queued_command(&self) -> bool {
        self.qos != Some(0) && !self.is_retained && self.lost.is_none()
    }

    /// Whether the message is too old to be sent to a leaf.
    pub fn is_stale(&self) -> bool {
        self.is_perishable() && u128::from(self.age_ms) >= leaf::COMMAND_LIFETIME.as_millis()
    }

    /// Whether the message is published in an envelope of its own, rather than in a batch with other
    /// messages.
    pub(crate) fn is_single(&self) -> bool {
        self.is_retained || self.lost.is_some() || !self.large.is_empty()
    }

    /// Returns the bytes that the message counts against windows and rate limits.
    pub fn cost(&self) -> usize {
        self.value().size()
            + self.large.len()
            + if self.is_single() { ENVELOPE_OVERHEAD_BYTES } else { MESSAGE_OVERHEAD_BYTES }
    }
}
