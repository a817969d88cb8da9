//! A series: data whose envelopes are numbered, so that a receiver can restore their order, and of which one envelope may have
//! many values, so that they share its signature. Pure.
//!
//! ```text
//! Data::series = id u32, number u32, qos u8, properties      (big-endian; the last two are those of a single value)
//! record       = qos u8, three lengths u16, subject, properties, bytes
//! ```
//! A single value is ordinary data under its subject, and a retained or large one is always single. Several values are records in the bytes
//! of the subject [`BATCH`]. A node that knows no series forwards, remembers and shows both as any data.

use crate::model::Data;

/// The subject of an envelope with several values.
pub const BATCH: &str = "$batch";

/// Bytes of [`Data::series`] without properties.
pub const HEADER_BYTES: usize = 9;

/// The place of an envelope in its series.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Random, and new at each start of the author.
    pub series: u32,
    /// From 0 on; it wraps around.
    pub number: u32,
}

/// One value.
#[derive(Clone, Copy, Default)]
pub struct Value<'a> {
    /// Not validated.
    pub subject: &'a str,
    /// MQTT's quality of service. Not validated.
    pub qos: u8,
    /// As MQTT 5 encodes them, without their length. Not validated.
    pub properties: &'a [u8],
    pub bytes: &'a [u8],
}

/// The values of an envelope, up to the first malformed one.
pub struct Values<'a> {
    single: Option<Value<'a>>,
    records: &'a [u8],
}

impl<'a> Value<'a> {
    /// Bytes of its record.
    pub fn size(&self) -> usize {
        7 + self.subject.len() + self.properties.len() + self.bytes.len()
    }

    /// Appends its record. It must fit into an envelope.
    pub fn write(&self, records: &mut Vec<u8>) {
        let parts = [self.subject.as_bytes(), self.properties, self.bytes];
        records.push(self.qos);
        parts.iter().for_each(|part| records.extend_from_slice(&(part.len() as u16).to_be_bytes()));
        parts.iter().for_each(|part| records.extend_from_slice(part));
    }

    /// The first record, and the rest.
    fn read(records: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (head, rest) = records.split_first_chunk::<7>()?;
        let length = |at: usize| usize::from(u16::from_be_bytes([head[at], head[at + 1]]));
        let (subject, rest) = rest.split_at_checked(length(1))?;
        let (properties, rest) = rest.split_at_checked(length(3))?;
        let (bytes, rest) = rest.split_at_checked(length(5))?;
        Some((Value { subject: str::from_utf8(subject).ok()?, qos: head[0], properties, bytes }, rest))
    }
}

impl<'a> Iterator for Values<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Value<'a>> {
        self.single.take().or_else(|| {
            let (value, rest) = Value::read(self.records)?;
            self.records = rest;
            Some(value)
        })
    }
}

impl Data {
    /// The envelope for some records. `None`: there are none, or a single one has no valid subject.
    pub fn of_records(position: Position, records: &[u8], is_retained: bool) -> Option<Self> {
        let value = match Value::read(records)? {
            (single, []) => single,
            _ => Value { subject: BATCH, bytes: records, ..Value::default() },
        };
        let (id, number) = (position.series.to_be_bytes(), position.number.to_be_bytes());
        let series = [&id[..], &number, &[value.qos], value.properties].concat();
        Some(Data { subject: value.subject.parse().ok()?, bytes: value.bytes.to_vec(), is_retained, series })
    }

    /// `None`: it is not of a series.
    pub fn position(&self) -> Option<Position> {
        let both = u64::from_be_bytes(*self.series.first_chunk()?);
        Some(Position { series: (both >> 32) as u32, number: both as u32 })
    }

    /// Whether its bytes are records.
    pub fn is_batch(&self) -> bool {
        !self.series.is_empty() && !self.is_retained && self.subject.as_str() == BATCH && !self.is_large()
    }

    /// Data that is not of a series is one value with QoS 1.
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
        batch.bytes.pop();
        assert_eq!(batch.values().count(), 1);
    }
}
