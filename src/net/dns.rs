//! The format of DNS messages (RFC 1035, section 4.1), for the resolver and for mDNS. Pure.
//!
//! It knows no types of records: their data is bytes. simple-dns, with which the tests compare it, parses forty types,
//! and has 18 kB of code on armv7.

/// Types of records, and the type that asks for all.
pub(crate) mod kind {
    pub(crate) const A: u16 = 1;
    #[cfg(feature = "dns")]
    pub(crate) const CNAME: u16 = 5;
    #[cfg(feature = "mdns")]
    pub(crate) const PTR: u16 = 12;
    pub(crate) const TXT: u16 = 16;
    pub(crate) const AAAA: u16 = 28;
    #[cfg(feature = "mdns")]
    pub(crate) const SRV: u16 = 33;
    #[cfg(feature = "dns")]
    pub(crate) const OPT: u16 = 41;
    #[cfg(feature = "mdns")]
    pub(crate) const ANY: u16 = 255;
}

/// The class of the Internet.
pub(crate) const IN: u16 = 1;

/// Bytes of the header: ID, flags, and the number of entries in each section.
pub(crate) const HEADER: usize = 12;

/// Bytes of a name with the length of each label (section 2.3.4).
const NAME_BYTES: usize = 255;

/// The parts of a message, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    Question,
    Answer,
    Authority,
    Additional,
}

/// Labels in lower case, each after its length, without the empty one at the end.
pub(crate) type Name = Vec<u8>;

/// A record, or a question, which has neither lifetime nor data.
pub(crate) struct Entry<'a> {
    pub(crate) section: Section,
    pub(crate) name: Name,
    pub(crate) kind: u16,
    /// Without the highest bit, which has other meanings in mDNS.
    #[cfg_attr(not(feature = "dns"), expect(dead_code))]
    pub(crate) class: u16,
    /// In seconds.
    #[cfg_attr(not(feature = "mdns"), expect(dead_code))]
    pub(crate) ttl: u32,
    pub(crate) data: &'a [u8],
    /// A name in the data may point anywhere before it.
    message: &'a [u8],
}

/// The entries of a message, up to the end of the section `last`. `None`: they are malformed.
pub(crate) fn read(message: &[u8], last: Section) -> Option<Vec<Entry<'_>>> {
    let (mut entries, mut at) = (Vec::new(), HEADER);
    let number = |at: usize| Some(u16::from_be_bytes(*message.get(at..)?.first_chunk()?));
    for section in [Section::Question, Section::Answer, Section::Authority, Section::Additional] {
        for _ in 0..if section <= last { number(count_at(section))? } else { 0 } {
            let (name, end) = read_name(message, at)?;
            let (kind, class) = (number(end)?, number(end + 2)? & 0x7fff);
            let (mut ttl, mut start) = (0, end + 4);
            at = start;
            if section != Section::Question {
                ttl = u32::from(number(start)?) << 16 | u32::from(number(start + 2)?);
                start += 6;
                at = start + usize::from(number(start - 2)?);
            }
            entries.push(Entry {
                section,
                name,
                kind,
                class,
                ttl,
                data: message.get(start..at)?,
                message: &message[..at],
            });
        }
    }
    Some(entries)
}

impl<'a> Entry<'a> {
    /// The data of a CNAME or PTR record.
    pub(crate) fn target(&self) -> Option<Name> {
        read_name(self.message, self.message.len() - self.data.len()).map(|(name, _)| name)
    }

    /// The data of a TXT record, up to a string that is cut.
    pub(crate) fn strings(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        strings(self.data)
    }
}

/// Strings that each follow their length, as the labels of a name do.
pub(crate) fn strings(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first()?;
        let (string, rest) = rest.split_at_checked(usize::from(*length))?;
        bytes = rest;
        Some(string)
    })
}

/// The name at an offset, and the offset behind it.
fn read_name(message: &[u8], mut at: usize) -> Option<(Name, usize)> {
    let (mut name, mut end) = (Name::new(), None);
    // More steps than a name has bytes are a circle of pointers.
    for _ in 0..NAME_BYTES {
        match usize::from(*message.get(at)?) {
            0 => return Some((name, end.unwrap_or(at + 1))),
            length @ 1..64 if name.len() + length + 1 < NAME_BYTES => {
                name.extend(message.get(at..=at + length)?.iter().map(u8::to_ascii_lowercase));
                at += length + 1;
            }
            high @ 0xc0.. => {
                end.get_or_insert(at + 2);
                at = (high & 0x3f) << 8 | usize::from(*message.get(at + 1)?);
            }
            _ => break,
        }
    }
    None
}

/// A name that is written with dots. Its labels must have at most 63 bytes.
pub(crate) fn name(text: &str) -> Name {
    let mut name = Name::new();
    for label in text.as_bytes().split(|byte| *byte == b'.').filter(|label| !label.is_empty()) {
        name.push(label.len() as u8);
        name.extend(label.iter().map(u8::to_ascii_lowercase));
    }
    name
}

/// Writes a message. Sections must come in their order, each with fewer than 256 entries.
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn new(id: u16, flags: u16) -> Self {
        let mut bytes = [id.to_be_bytes(), flags.to_be_bytes()].concat();
        bytes.resize(HEADER, 0);
        Writer(bytes)
    }

    pub(crate) fn question(&mut self, name: &[u8], kind: u16) {
        self.begin(Section::Question, name, kind, IN);
    }

    /// What stands for `name` from now on, if the latest record ends with it (section 4.1.4).
    #[cfg(feature = "mdns")]
    pub(crate) fn pointer(&self, name: &[u8]) -> [u8; 2] {
        (0xc000 | (self.0.len() - name.len() - 1) as u16).to_be_bytes()
    }

    pub(crate) fn record(
        &mut self,
        section: Section,
        name: &[u8],
        kind: u16,
        class: u16,
        ttl: u32,
        data: &[u8],
    ) {
        self.begin(section, name, kind, class);
        for part in [&ttl.to_be_bytes()[..], &(data.len() as u16).to_be_bytes(), data] {
            self.0.extend_from_slice(part);
        }
    }

    fn begin(&mut self, section: Section, name: &[u8], kind: u16, class: u16) {
        self.0[count_at(section) + 1] += 1;
        let end: &[u8] = if let [0xc0..=0xff, _] = name { &[] } else { &[0] };
        for part in [name, end, &kind.to_be_bytes(), &class.to_be_bytes()] {
            self.0.extend_from_slice(part);
        }
    }
}

fn count_at(section: Section) -> usize {
    4 + 2 * section as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 1035, section 4.1.4, with the header's twelve bytes before it.
    #[test]
    fn pointers_are_followed() {
        let message = b"123456789012\x01F\x03ISI\x04ARPA\0\x03FOO\xc0\x0c\xc0\x12\0";
        assert_eq!(read_name(message, 12), Some((name("f.isi.arpa."), 24)));
        assert_eq!(read_name(message, 24), Some((name("foo.f.isi.arpa"), 30)));
        assert_eq!(read_name(message, 30), Some((name("arpa"), 32)));
        assert_eq!(read_name(message, 32), Some((name(""), 33)));
    }

    #[test]
    fn circles_cut_names_and_long_ones_are_malformed() {
        let of_labels = |count| [name(&vec!["a"; count].join(".")), vec![0]].concat();
        assert!(read_name(&of_labels(127), 0).is_some());
        for wrong in
            [&b"\xc0\0"[..], b"\x01a\xc0\0", b"\xc0", b"\xc0\x02", b"\x02a", b"\x40a\0", &of_labels(128)]
        {
            assert_eq!(read_name(wrong, 0), None, "{wrong:?}");
        }
    }
}
