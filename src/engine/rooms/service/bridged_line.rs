//! A line between a hub and a leaf. It has no signature, since the connection proves its sender. Pure.

use crate::{
    base::model::{Data, large::reference_in, leaf},
    engine::rooms::series::Value,
};

/// Bytes that a line costs beside its subject and value: about what it takes in memory.
const LINE_BYTES: usize = 32;

/// Bytes that a line with an envelope of its own costs beside them: the smallest frame of a private room.
const SINGLE_BYTES: usize = 512;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct BridgedLine {
    /// On its way up, the subject lacks the leaf's name, so a leaf cannot even spell the subject of another.
    #[prost(string, tag = "1")]
    pub(crate) subject: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) bytes: Vec<u8>,
    /// The offset in the sender's log from which to go on after this line.
    #[prost(uint64, tag = "3")]
    pub(crate) end: u64,
    /// How long ago the line was said.
    #[prost(uint64, tag = "4")]
    pub(crate) age_ms: u64,
    #[prost(bool, tag = "5")]
    pub(crate) is_retained: bool,
    /// MQTT's quality of service, unless it is 1, and MQTT's properties.
    #[prost(uint32, optional, tag = "6")]
    pub(crate) qos: Option<u32>,
    #[prost(bytes = "vec", tag = "7")]
    pub(crate) properties: Vec<u8>,
    /// The line stands for so many lost ones, or for an unknown number if that is 0.
    #[prost(uint32, optional, tag = "8")]
    pub(crate) lost: Option<u32>,
    /// The reference to a large value, in place of the bytes.
    #[prost(bytes = "vec", tag = "9")]
    pub(crate) large: Vec<u8>,
    /// The `end` that a large value had when the leaf got a gap for it.
    #[prost(uint64, optional, tag = "10")]
    pub(crate) first_end: Option<u64>,
}

impl BridgedLine {
    pub(crate) fn gap(lost: u32, end: u64) -> Self {
        BridgedLine { lost: Some(lost), end, ..Self::default() }
    }

    /// One of the values of `data`.
    pub(super) fn of(value: Value<'_>, data: &Data) -> Self {
        let (bytes, large) = match reference_in(value.bytes) {
            Some(large) => (Vec::new(), large.into()),
            None => (value.bytes.into(), Vec::new()),
        };
        BridgedLine {
            subject: value.subject.into(),
            bytes,
            large,
            is_retained: data.is_retained,
            qos: (value.qos != 1).then_some(value.qos.into()),
            properties: value.properties.into(),
            ..Self::default()
        }
    }

    pub(crate) fn value(&self) -> Value<'_> {
        Value {
            subject: &self.subject,
            qos: self.qos.unwrap_or(1).min(2) as u8,
            properties: &self.properties,
            bytes: &self.bytes,
        }
    }

    /// Whether the line has QoS 0 and is not retained. Such a command must not be carried out late.
    pub(crate) fn is_perishable(&self) -> bool {
        self.qos == Some(0) && !self.is_retained && self.lost.is_none()
    }

    /// Returns whether the line is a message that waits for a leaf, and that a board which replaces the leaf would not get.
    pub(crate) fn is_queued_command(&self) -> bool {
        self.qos != Some(0) && !self.is_retained && self.lost.is_none()
    }

    /// Whether the line is too old to go down to a leaf.
    pub(crate) fn is_stale(&self) -> bool {
        self.is_perishable() && u128::from(self.age_ms) >= leaf::COMMAND_LIFETIME.as_millis()
    }

    /// Whether the line cannot share an envelope.
    pub(crate) fn is_single(&self) -> bool {
        self.is_retained || self.lost.is_some() || !self.large.is_empty()
    }

    /// What the line counts against windows and rates. Unit: bytes.
    pub(crate) fn cost(&self) -> usize {
        self.value().size() + self.large.len() + if self.is_single() { SINGLE_BYTES } else { LINE_BYTES }
    }
}
