//! The bound on DNS messages that the resolver and mDNS give to simple-dns. Pure.

/// Offset of the number of entries in each of the four sections, with which the header ends (RFC 1035, section 4.1.1).
pub(crate) const COUNTS: usize = 4;

/// Bytes of the header.
pub(crate) const HEADER: usize = 12;

/// Questions and records that are read of one message. simple-dns makes up to 3 kB of a compressed name of two bytes, and a
/// datagram holds thousands of those. An honest list of addresses may have some hundred records.
const ENTRIES: u16 = 512;

/// A copy of a message whose header announces only the first [`ENTRIES`] entries.
pub(crate) fn bounded(message: &[u8]) -> Option<Vec<u8>> {
    let mut message = message.to_vec();
    let mut left = ENTRIES;
    for count in message.get_mut(COUNTS..HEADER)?.as_chunks_mut().0 {
        let kept = u16::from_be_bytes(*count).min(left);
        *count = kept.to_be_bytes();
        left = left - kept;
    }
    Some(message)
}

#[cfg(test)]
mod tests {
    use simple_dns::Packet;

    use super::*;

    /// The names that are read of a query with these questions.
    fn read(names: &[&[u8]]) -> Option<Vec<String>> {
        let mut message = [&[0; COUNTS][..], &(names.len() as u16).to_be_bytes(), &[0; 6]].concat();
        message.extend(names.iter().flat_map(|name| name.iter().chain(&[0, 1, 0, 1])));
        let message = bounded(&message)?;
        Some(
            Packet::parse(&message)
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
