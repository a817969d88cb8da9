//! Protobuf without a type for each message: fields are read in place, and written one by one.

/// The fields of a protobuf message, in the order of their bytes. Ends early at a malformed field.
#[derive(Clone, Copy)]
pub struct Fields<'a>(pub &'a [u8]);

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Fields<'a> {
    /// `None` if a field is malformed. Messages inside of fields are not looked at.
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = Fields(bytes);
        while rest.next().is_some() {}
        rest.0.is_empty().then_some(Fields(bytes))
    }

    /// The first field with this tag. An absent one is empty.
    pub fn bytes(mut self, wanted: u64) -> &'a [u8] {
        let value = self.find_map(|(tag, value)| (tag == wanted).then_some(value));
        if let Some(Value::Bytes(bytes)) = value { bytes } else { &[] }
    }

    pub fn number(mut self, wanted: u64) -> Option<u64> {
        let value = self.find_map(|(tag, value)| (tag == wanted).then_some(value));
        if let Some(Value::Number(number)) = value { Some(number) } else { None }
    }

    /// The well-formed messages in the fields with this tag.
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

/// Bytes of the longest varint.
pub const MOST_VARINT: usize = 10;

/// Reads a number. As other protobuf readers do, this accepts one that is longer than necessary.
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

/// The key of a field of bytes.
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

/// So many varints in a row.
pub fn varints<const N: usize>(bytes: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = varint(bytes)?;
    }
    Some(numbers)
}

pub fn write_varints(into: &mut Vec<u8>, numbers: &[u64]) {
    numbers.iter().for_each(|number| write_varint(into, *number));
}
