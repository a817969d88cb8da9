//! A minimal protobuf codec that needs no type for each message. Fields are read in place and written one by
//! one.

/// An iterator over the tags and values of a message's fields, in wire order. It stops at a malformed field.
#[derive(Clone, Copy)]
pub struct Fields<'a>(pub &'a [u8]);

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Fields<'a> {
    /// Validates a message, and returns `None` if a field is malformed. Nested messages are not checked.
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = Fields(bytes);
        while rest.next().is_some() {}
        rest.0.is_empty().then_some(Fields(bytes))
    }

    /// Returns the bytes of the first field with this tag, or an empty slice if it is absent or a number.
    pub fn bytes(mut self, wanted: u64) -> &'a [u8] {
        let value = self.find_map(|(tag, value)| (tag == wanted).then_some(value));
        if let Some(Value::Bytes(bytes)) = value { bytes } else { &[] }
    }

    /// Returns the first field with this tag, if it is a varint.
    pub fn number(mut self, wanted: u64) -> Option<u64> {
        let value = self.find_map(|(tag, value)| (tag == wanted).then_some(value));
        if let Some(Value::Number(number)) = value { Some(number) } else { None }
    }

    /// Returns the well-formed nested messages with this tag.
    pub fn messages(self, wanted: u64) -> impl Iterator<Item = Fields<'a>> {
        self.filter_map(move |(tag, value)| match value {
            Value::Bytes(bytes) if tag == wanted => Fields::read(bytes),
            _ => None,
        })
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = (u64, Value<'a>);

    fn next(&mut self) -> Option<(u64, Value<'a>)> {
        let mut rest = self.0;
        let key = varint(&mut rest)?;
        // A key is `tag << 3 | wire_type`. The wire types are 0 for a varint, 1 for 64 bits, 2 for bytes with
        // a length, and 5 for 32 bits.
        let value = match key & 7 {
            0 => Value::Number(varint(&mut rest)?),
            1 => Value::Bytes(take(&mut rest, 8)?),
            2 => {
                let length = varint(&mut rest)?;
                Value::Bytes(take(&mut rest, usize::try_from(length).ok()?)?)
            }
            5 => Value::Bytes(take(&mut rest, 4)?),
            _ => return None,
        };
        self.0 = rest;
        Some((key >> 3, value))
    }
}

/// Maximum length of a varint in bytes.
pub const MOST_VARINT: usize = 10;

/// Reads a varint and advances `bytes`. Like other protobuf readers, it accepts an overlong encoding.
pub fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for (at, byte) in bytes.iter().take(MOST_VARINT).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            *bytes = &bytes[at + 1..];
            return Some(number);
        }
    }
    None
}

/// Splits `length` bytes off the start of `bytes`.
pub fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(taken)
}

pub fn write_varint(into: &mut Vec<u8>, mut number: u64) {
    while number > 0x7f {
        into.push(number as u8 | 0x80);
        number >>= 7;
    }
    into.push(number as u8);
}

/// Writes the key of a length-delimited field.
pub fn write_key(into: &mut Vec<u8>, tag: u64) {
    write_varint(into, tag << 3 | 2);
}

pub fn write_bytes(into: &mut Vec<u8>, tag: u64, bytes: &[u8]) {
    write_key(into, tag);
    write_varint(into, bytes.len() as u64);
    into.extend_from_slice(bytes);
}

pub fn write_number(into: &mut Vec<u8>, tag: u64, number: u64) {
    write_varints(into, &[tag << 3, number]);
}

/// Reads `N` consecutive varints.
pub fn varints<const N: usize>(bytes: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = varint(bytes)?;
    }
    Some(numbers)
}

pub fn write_varints(into: &mut Vec<u8>, numbers: &[u64]) {
    for number in numbers {
        write_varint(into, *number);
    }
}
