//! Reads and writes the subset of DER (X.690) that a certificate needs. Reading copies nothing.
//!
//! It supports only one-byte tags, definite lengths in their shortest form, and at most 65,535 bytes.

pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const UTC_TIME: u8 = 0x17;
pub(super) const GENERALIZED_TIME: u8 = 0x18;
pub(super) const SEQUENCE: u8 = 0x30;

/// Returns the tag of a constructed, context-specific element, which ASN.1 writes as `[number]`.
pub(super) const fn context(number: u8) -> u8 {
    0xa0 | number
}

/// The data does not have the expected form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Malformed;

/// A parsed element.
#[derive(Clone, Copy, Debug)]
pub(super) struct Element<'a> {
    /// The element with its tag and length, which is the form that is signed.
    pub(super) whole: &'a [u8],
    pub(super) contents: &'a [u8],
}

/// Reads one element after the other.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Reader(bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the next element, which must have this tag.
    pub(super) fn element(&mut self, tag: u8) -> Result<Element<'a>, Malformed> {
        // A length below 128 is one byte. Otherwise `0x81` or `0x82` says that it follows in one or two
        // bytes. The ranges reject a length that has a shorter form.
        let (header, length) = match *self.0 {
            [found, ..] if found != tag => return Err(Malformed),
            [_, length @ 0..=0x7f, ..] => (2, usize::from(length)),
            [_, 0x81, length @ 0x80..=0xff, ..] => (3, usize::from(length)),
            [_, 0x82, high @ 1..=0xff, low, ..] => (4, usize::from(u16::from_be_bytes([high, low]))),
            _ => return Err(Malformed),
        };
        let (whole, rest) = self.0.split_at_checked(header + length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(Element { whole, contents: &whole[header..] })
    }

    /// Reads the next element, which must have this tag, and returns its contents.
    pub(super) fn contents(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        Ok(self.element(tag)?.contents)
    }

    /// Reads the next element and returns its contents, if there is one with this tag.
    pub(super) fn optional(&mut self, tag: u8) -> Result<Option<&'a [u8]>, Malformed> {
        if self.0.first() == Some(&tag) { self.contents(tag).map(Some) } else { Ok(None) }
    }

    /// Reads the next element, which must have this tag, and returns a reader for its contents.
    pub(super) fn inside(&mut self, tag: u8) -> Result<Reader<'a>, Malformed> {
        self.contents(tag).map(Reader)
    }

    /// Reads a bit string of whole bytes, such as a key or a signature. Its first byte counts the unused bits
    /// at the end, and must be 0.
    pub(super) fn bits(&mut self) -> Result<&'a [u8], Malformed> {
        match self.contents(BIT_STRING)? {
            [0, bytes @ ..] => Ok(bytes),
            _ => Err(Malformed),
        }
    }

    /// Checks that no data is left.
    pub(super) fn end(self) -> Result<(), Malformed> {
        if self.0.is_empty() { Ok(()) } else { Err(Malformed) }
    }
}

/// Encodes an element whose contents are the concatenated `parts`.
pub(super) fn write(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = Vec::with_capacity(length + 4);
    out.push(tag);
    // Big endian, without leading zeros. The elements written here are far shorter than 2^16.
    match length.to_be_bytes() {
        [.., 0, low] if low < 0x80 => out.push(low),
        [.., 0, low] => out.extend([0x81, low]),
        [.., high, low] => out.extend([0x82, high, low]),
    }
    for part in parts {
        out.extend_from_slice(part);
    }
    out
}
