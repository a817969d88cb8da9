//! Encodes and parses netlink messages, without any I/O.
//!
//! A message is a `struct nlmsghdr` and its payload, which is often another header followed by attributes.
//! Numbers are in the byte order of this machine. A dump is the kernel's list of all objects of a kind, which
//! may arrive in several parts.

use std::io;

/// `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
pub(super) const ADDRESS_GROUPS: u32 = 0x010 | 0x100;

// linux/netlink.h.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
pub(super) const NLM_F_REQUEST: u16 = 0x001;
const NLM_F_DUMP_INTR: u16 = 0x010;
const NLM_F_DUMP: u16 = 0x300;

pub(super) struct Message<'a> {
    pub(super) kind: u16,
    flags: u16,
    pub(super) payload: &'a [u8],
}

/// Iterates over the complete messages in a buffer. Each is aligned to 4 bytes.
pub(super) fn messages(mut rest: &[u8]) -> impl Iterator<Item = Message<'_>> {
    std::iter::from_fn(move || {
        // `struct nlmsghdr` has 16 bytes: total length (4), kind (2), flags (2), sequence number (4), port
        // (4).
        let len = u32_at(rest, 0)? as usize;
        let kind = u16_at(rest, 4)?;
        let flags = u16_at(rest, 6)?;
        let payload = rest.get(16..len)?;
        rest = rest.get(len.next_multiple_of(4)..).unwrap_or_default();
        Some(Message { kind, flags, payload })
    })
}

/// Returns the data of the first attribute of the kind `wanted`. Each attribute is a `struct rtattr` and its
/// data, aligned to 4 bytes.
pub(super) fn attribute(mut rest: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        // `struct rtattr` has 4 bytes: total length (2) and kind (2).
        let len = usize::from(u16_at(rest, 0)?);
        let kind = u16_at(rest, 2)?;
        let data = rest.get(4..len)?;
        if kind == wanted {
            return Some(data);
        }
        rest = rest.get(len.next_multiple_of(4)..)?;
    }
}

pub(super) fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..)?.first_chunk().map(|number| u16::from_ne_bytes(*number))
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().map(|number| u32::from_ne_bytes(*number))
}

/// Encodes a message whose sequence number and port are zero.
pub(super) fn message(kind: u16, flags: u16, payload: &[u8]) -> Vec<u8> {
    let len = 16 + payload.len() as u32;
    [&len.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], payload].concat()
}

/// Encodes the request for a dump of all objects of a kind. `family` is an address family, or 0 for all.
pub(super) fn dump_request(kind: u16, family: u8) -> Vec<u8> {
    // The payload is a `struct rtgenmsg`.
    message(kind, NLM_F_REQUEST | NLM_F_DUMP, &[family, 0, 0, 0])
}

/// The state of a dump, as reported by one of its parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// Whether this is the last part.
    pub(super) is_done: bool,
    /// Whether objects have changed since the dump began, so that it may lack some.
    pub(super) is_inconsistent: bool,
}

/// Reads the state of a dump from the messages of one part. Fails if the kernel reports an error.
pub(super) fn progress(part: &[u8]) -> io::Result<Progress> {
    let mut progress = Progress::default();
    for Message { kind, flags, payload } in messages(part) {
        progress.is_inconsistent |= flags & NLM_F_DUMP_INTR != 0;
        // An error code of 0 is an acknowledgement.
        let code = u32_at(payload, 0).map_or(0, u32::cast_signed);
        match kind {
            NLMSG_DONE => progress.is_done = true,
            NLMSG_ERROR if code < 0 => return Err(io::Error::from_raw_os_error(code.saturating_neg())),
            _ => {}
        }
    }
    Ok(progress)
}

/// Encodes an attribute as the kernel does.
pub(super) fn encoded_attribute(kind: u16, data: &[u8]) -> Vec<u8> {
    let mut bytes = (4 + data.len() as u16).to_ne_bytes().to_vec();
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(data);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OBJECT: u16 = 20;

    #[test]
    fn messages_are_read_up_to_the_first_incomplete_one() {
        let sizes = |bytes: &[u8]| messages(bytes).map(|message| message.payload.len()).collect::<Vec<_>>();
        let bytes = [8, 0, 4].map(|len| message(OBJECT, 0, &vec![1; len])).concat();
        assert_eq!(sizes(&bytes), [8, 0, 4]);
        assert_eq!(sizes(&bytes[..bytes.len() - 1]), [8, 0]);
        assert_eq!(messages(&[0; 32]).count(), 0, "a message is not shorter than its header");
    }

    #[test]
    fn attributes_are_found_by_their_kind() {
        let bytes = [encoded_attribute(1, &[7]), encoded_attribute(2, &[1, 2, 3, 4])].concat();
        assert_eq!(attribute(&bytes, 1), Some(&[7][..]));
        assert_eq!(attribute(&bytes, 2), Some(&[1, 2, 3, 4][..]));
        assert_eq!(attribute(&bytes, 3), None);
        assert_eq!(attribute(&bytes[..bytes.len() - 1], 2), None, "it is not complete");
        assert_eq!(attribute(&[0; 8], 0), None, "an attribute is not shorter than its header");
    }

    #[test]
    fn an_inconsistent_dump_and_its_end_are_recognised() {
        let [object, changed] = [0, NLM_F_DUMP_INTR].map(|flags| message(OBJECT, flags, &[0; 8]));
        let [done, done_changed] = [0, NLM_F_DUMP_INTR].map(|flags| message(NLMSG_DONE, flags, &[0; 4]));
        for (part, is_done, is_inconsistent) in [
            (vec![], false, false),
            (vec![&object, &changed], false, true),
            (vec![&object, &done], true, false),
            (vec![&object, &done_changed], true, true),
        ] {
            let part: Vec<u8> = part.into_iter().flatten().copied().collect();
            let expected = Progress { is_done, is_inconsistent };
            assert_eq!(progress(&part).expect("no error was sent"), expected);
        }
    }

    #[test]
    fn an_error_is_returned() {
        let refused = message(NLMSG_ERROR, 0, &(-1i32).to_ne_bytes());
        assert_eq!(progress(&refused).expect_err("EPERM").kind(), io::ErrorKind::PermissionDenied);
        assert!(progress(&message(NLMSG_ERROR, 0, &[0; 4])).is_ok(), "0 is an acknowledgement");
    }

    proptest! {
        #[test]
        fn any_bytes_are_read(bytes: Vec<u8>, kind: u16) {
            let _ = (progress(&bytes), attribute(&bytes, kind));
            let _ = progress(&message(kind % 4, 0, &bytes));
        }
    }
}
