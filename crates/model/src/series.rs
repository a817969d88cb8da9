//! Encodes series and batches. In a *series*, which the MQTT server sends, envelopes are numbered so that a
//! receiver can restore their order. A batch is one envelope with several values, which share its signature.
//!
//! ```text
//! Data::series = id u32, number u32, qos u8, properties      (big-endian; the last two are those of a single value)
//! record       = qos u8, three lengths u16, subject, properties, bytes
//! ```
//! A single value is ordinary data under its own subject. Retained and large values are always single.
//! Several values are encoded as records in the payload of the subject [`BATCH`].
//!
//! Messages from frontends other than MQTT form batches without a position. `Data::series` is then one byte:
//! 0 for values, and 1 for texts, whose records have no subject.

use crate::{Content, Data, limits};

/// The subject of an envelope with several values.
pub const BATCH: &str = "$batch";

/// Bytes of [`Data::series`] without properties: 4 of `id`, 4 of `number` and 1 of `qos`.
pub const HEADER_BYTES: usize = 9;

/// A [`Data::series`] has no position if its first 8 bytes (`id` and `number`), read as one `u64`, are at
/// least this. It then only carries the QoS and the properties of a single value. The lower 31 bits are
/// random, since a reader that takes them for a position drops repeated ones.
const UNNUMBERED: u64 = u64::MAX << 31;

/// Bytes of a record before its subject: 1 of `qos`, and 2 of each of the three lengths.
const RECORD_HEADER_BYTES: usize = 7;

/// The position of an envelope in its series.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The ID of the series. It is random, and new at each start of the author.
    pub series: u32,
    /// Counts the envelopes from 0, and wraps around.
    pub number: u32,
}

/// One value of an envelope, borrowed from the envelope.
#[derive(Clone, Copy, Default)]
pub struct Value<'a> {
    /// Not validated.
    pub subject: &'a str,
    /// MQTT's quality of service. Not validated.
    pub qos: u8,
    /// The MQTT 5 properties in their wire encoding, without the length prefix. Not validated.
    pub properties: &'a [u8],
    pub bytes: &'a [u8],
}

/// An iterator over the values of an envelope. It stops at the first malformed record.
pub struct Values<'a> {
    /// The only value of an envelope that is no batch, until it is returned.
    single: Option<Value<'a>>,
    /// The records of a batch that are yet to be returned.
    records: &'a [u8],
}

impl<'a> Value<'a> {
    /// Returns the length of the value's record in bytes.
    pub fn size(&self) -> usize {
        RECORD_HEADER_BYTES + self.subject.len() + self.properties.len() + self.bytes.len()
    }

    /// Returns a [`Data::series`] with the value's quality of service and properties, but no position.
    pub fn unnumbered_series(&self) -> Vec<u8> {
        [&fastrand::u64(UNNUMBERED..).to_be_bytes()[..], &[self.qos], self.properties].concat()
    }

    /// Appends the value's record to `records`. The value must fit into an envelope.
    pub fn write(&self, records: &mut Vec<u8>) {
        let parts = [self.subject.as_bytes(), self.properties, self.bytes];
        // The letters are the two bytes of each of the three lengths.
        let [[a, b], [c, d], [e, f]] = parts.map(|part| (part.len() as u16).to_be_bytes());
        records.extend_from_slice(&[self.qos, a, b, c, d, e, f]);
        for part in parts {
            records.extend_from_slice(part);
        }
    }

    /// Decodes the first record, and returns it with the remaining bytes.
    #[inline(always)]
    fn read(records: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&[qos, a, b, c, d, e, f], rest) = records.split_first_chunk()?;
        let (subject, rest) = rest.split_at_checked(u16::from_be_bytes([a, b]).into())?;
        let (properties, rest) = rest.split_at_checked(u16::from_be_bytes([c, d]).into())?;
        let (bytes, rest) = rest.split_at_checked(u16::from_be_bytes([e, f]).into())?;
        Some((Value { subject: str::from_utf8(subject).ok()?, qos, properties, bytes }, rest))
    }
}

impl<'a> Iterator for Values<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Value<'a>> {
        let Some((value, rest)) = Value::read(self.records) else { return self.single.take() };
        self.records = rest;
        Some(value)
    }
}

impl Content {
    /// Packs up to `max_messages` of the first `messages` into a batch, and returns it with the number of
    /// messages packed. Returns `None` if the first message has to be sent alone.
    pub fn batch_of(
        messages: &mut dyn Iterator<Item = &Content>,
        max_messages: usize,
    ) -> Option<(Self, usize)> {
        let mut values = Vec::new();
        let mut size = 0;
        let mut has_texts = None;
        for message in messages {
            let (subject, payload) = match message {
                Content::Text(text) => ("", text.as_bytes()),
                Content::Data(data) if !data.is_retained && data.series.is_empty() && !data.is_large() => {
                    (data.subject.as_str(), &data.bytes[..])
                }
                _ => break,
            };
            let value = Value { subject, qos: 1, properties: &[], bytes: payload };
            let is_text = subject.is_empty();
            let fits = BATCH.len() + size + value.size() < limits::TEXT_BYTES;
            // A batch has only texts or only values, and its first message decides which.
            let is_same_kind = has_texts.is_none_or(|has_texts| has_texts == is_text);
            if values.len() == max_messages || !fits || !is_same_kind {
                break;
            }
            has_texts = Some(is_text);
            size += value.size();
            values.push(value);
        }
        let count = values.len();
        if count < 2 {
            return None;
        }
        let mut bytes = Vec::with_capacity(size);
        for value in &values {
            value.write(&mut bytes);
        }
        let series = vec![has_texts?.into()];
        let subject = BATCH.parse().ok()?;
        Some((Content::Data(Data { subject, bytes, is_retained: false, series }), count))
    }

    /// Returns the data with the records, if the content is a batch.
    pub fn batch(&self) -> Option<&Data> {
        self.data().filter(|data| data.is_batch())
    }

    /// Whether the content is for people: a text, an action, or a batch of texts.
    pub fn is_chat(&self) -> bool {
        // A `series` of the single byte 1 marks a batch of texts.
        self.data().is_none_or(|data| data.series == [1] && data.is_batch())
    }

    /// Whether the content is chat or an attachment. The history keeps both equally long.
    pub fn is_conversation(&self) -> bool {
        self.is_chat() || self.attachment().is_some()
    }

    /// Returns how many message numbers the content uses: one for each record of a batch, and otherwise one.
    pub fn messages(&self) -> u32 {
        self.batch().map_or(1, |data| data.values().count().max(1) as u32)
    }
}

impl Data {
    /// Builds the data of one envelope from encoded records. Returns `None` if there is no record, or if the
    /// only record has an invalid subject.
    pub fn of_records(position: Position, records: &[u8], is_retained: bool) -> Option<Self> {
        let value = match Value::read(records)? {
            (single, []) => single,
            _ => Value { subject: BATCH, bytes: records, ..Value::default() },
        };
        let id = position.series.to_be_bytes();
        let number = position.number.to_be_bytes();
        let series = [&id[..], &number, &[value.qos], value.properties].concat();
        Some(Data { subject: value.subject.parse().ok()?, bytes: value.bytes.to_vec(), is_retained, series })
    }

    /// Returns the position in the series, or `None` if the data is not part of a series.
    pub fn position(&self) -> Option<Position> {
        let id_and_number = u64::from_be_bytes(*self.series.first_chunk()?);
        (id_and_number < UNNUMBERED)
            .then_some(Position { series: (id_and_number >> 32) as u32, number: id_and_number as u32 })
    }

    /// Whether the payload consists of records.
    pub fn is_batch(&self) -> bool {
        !self.series.is_empty() && !self.is_retained && self.subject.as_str() == BATCH && !self.is_large()
    }

    /// Returns the values. Data that is not part of a series is one value with QoS 1.
    pub fn values(&self) -> Values<'_> {
        if self.is_batch() {
            return Values { single: None, records: &self.bytes };
        }
        let qos = self.series.get(HEADER_BYTES - 1).copied().unwrap_or(1);
        let properties = self.series.get(HEADER_BYTES..).unwrap_or_default();
        let single = Value { subject: self.subject.as_str(), qos, properties, bytes: &self.bytes };
        Values { single: Some(single), records: &[] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_messages_of_one_kind_that_fit_share_an_envelope() {
        let value = |size, is_retained| {
            Content::Data(Data::new("a".parse().expect("valid"), vec![7; size], is_retained))
        };
        let (small, text) = (value(1, false), Content::Text("hi".into()));
        let batch = |messages: &[&Content], max_messages| {
            Content::batch_of(&mut messages.iter().copied(), max_messages)
        };
        let (values, count) = batch(&[&small, &small, &text, &small], 9).expect("a batch");
        assert_eq!((count, values.messages(), values.is_chat(), values.is_of_series()), (2, 2, false, false));
        assert_eq!(values.data().expect("data").bytes, b"\x01\0\x01\0\0\0\x01a\x07".repeat(2));
        let (texts, count) = batch(&[&text; 5], 3).expect("a batch");
        assert_eq!((count, texts.messages(), texts.is_chat()), (3, 3, true));
        for alone in
            [value(1, true), value(limits::TEXT_BYTES - 20, false), Content::Action("waves".into()), values]
        {
            assert!(batch(&[&small, &alone], 9).is_none() && batch(&[&alone, &small], 9).is_none());
        }
        let (full, _) = batch(&[&value(100, false); 500], 500).expect("a batch");
        assert!((limits::TEXT_BYTES - 108..=limits::TEXT_BYTES).contains(&full.size()));
    }

    #[test]
    fn one_value_is_ordinary_data_and_two_are_a_batch() {
        let (position, mut records) = (Position { series: 1, number: 2 }, Vec::new());
        Value { subject: "a", qos: 2, properties: &[1, 1], bytes: b"on" }.write(&mut records);
        let single = Data::of_records(position, &records, true).expect("data");
        assert_eq!((single.subject.as_str(), &*single.bytes), ("a", &b"on"[..]));
        assert_eq!(single.series, [0, 0, 0, 1, 0, 0, 0, 2, 2, 1, 1]);
        Value { subject: "b", ..Value::default() }.write(&mut records);
        let mut batch = Data::of_records(position, &records, false).expect("data");
        assert_eq!(batch.bytes, b"\x02\0\x01\0\x02\0\x02a\x01\x01on\0\0\x01\0\0\0\0b");
        assert!(batch.position() == Some(position));
        assert!(batch.values().map(|value| value.subject).eq(["a", "b"]));
        assert_eq!(
            crate::envelope::Body::Said(Content::Data(batch.clone())).messages(),
            1,
            "a series counts as one message"
        );
        batch.bytes.pop();
        assert_eq!(batch.values().count(), 1);
    }
}
