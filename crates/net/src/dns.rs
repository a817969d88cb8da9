//! Limits the work of parsing a DNS message. The resolver and mDNS apply it before they pass a message to
//! simple-dns.

/// Offset of the entry counts of the four sections, which end the header (RFC 1035, section 4.1.1).
pub(crate) const COUNTS: usize = 4;

/// Length of the header in bytes.
pub(crate) const HEADER: usize = 12;

/// Maximum number of questions and records parsed from one message. simple-dns expands a compressed name of
/// two bytes to up to 3 kB, and a datagram can hold thousands of them. A legitimate address list may have a
/// few hundred records.
const ENTRIES: u16 = 512;

/// Returns a copy of `message` whose header announces only the first [`ENTRIES`] entries, or `None` if the
/// header is incomplete.
pub(crate) fn bounded(message: &[u8]) -> Option<Vec<u8>> {
    let mut message = message.to_vec();
    let mut left = ENTRIES;
    for count in message.get_mut(COUNTS..HEADER)?.as_chunks_mut().0 {
        let kept = u16::from_be_bytes(*count).min(left);
        *count = kept.to_be_bytes();
        left -= kept;
    }
    Some(message)
}

#[cfg(test)]
mod tests {
    use simple_dns::{Packet, ParsingOptions};

    use super::*;

    /// The names that are read of a query with these questions.
    fn read(names: &[&[u8]]) -> Option<Vec<String>> {
        let mut message = [&[0; COUNTS][..], &(names.len() as u16).to_be_bytes(), &[0; 6]].concat();
        message.extend(names.iter().flat_map(|name| name.iter().chain(&[0, 1, 0, 1])));
        let message = bounded(&message)?;
        Some(
            Packet::parse_with(&message, ParsingOptions::new().mdns(true))
                .ok()?
                .questions
                .iter()
                .map(|question| question.qname.to_string())
                .collect(),
        )
    }

    /// RFC 1035, section 4.1.4.
    #[test]
    fn pointers_are_followed() {
        let names = read(&[b"\x01f\x03isi\x04arpa\0", b"\x03foo\xc0\x0c", b"\xc0\x12", b"\0"]);
        assert_eq!(names.expect("valid"), ["f.isi.arpa", "foo.f.isi.arpa", "arpa", ""]);
    }

    #[test]
    fn circles_cut_names_and_long_ones_are_malformed() {
        let of_labels = |count| [b"\x01a".repeat(count), vec![0]].concat();
        assert!(read(&[&of_labels(127)]).is_some());
        for wrong in
            [&b"\xc0\x0c"[..], b"\x01a\xc0\x0c", b"\xc0", b"\xc0\x0e", b"\x02a", b"\x40a\0", &of_labels(128)]
        {
            assert_eq!(read(&[wrong]), None, "{wrong:?}");
        }
    }

    #[test]
    fn only_the_first_entries_are_read() {
        assert_eq!(read(&[&b"\0"[..]; 5000]).expect("valid").len(), usize::from(ENTRIES));
        assert_eq!(bounded(&[0xff; HEADER]).expect("a header")[COUNTS + 2..], [0; 6]);
    }
}
