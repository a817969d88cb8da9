//! The fuzz target for everything that a client sends to the SOCKS port, and its seeds.

use crate::{
    app::frontend::socks::{Parsed, VERSION, autoconfig, greeting, request},
    engine::{limits::CHANNEL_NAME_BYTES, settings::Service},
};

/// Passes the input to a parser as the server does: never more bytes than it asks for. Returns its result and
/// the rest of the input, or `None` if the input ends too early.
pub(in crate::app::frontend) fn feed<T>(
    input: &[u8],
    parse: fn(&[u8]) -> Parsed<T>,
) -> Option<(Parsed<T>, &[u8])> {
    let mut length = 0;
    loop {
        let (message, rest) = input.split_at_checked(length)?;
        match parse(message) {
            Parsed::Needs(0) => panic!("the parser asks for nothing"),
            Parsed::Needs(more) => length += more,
            result => return Some((result, rest)),
        }
    }
}

/// Parses a client's bytes. Asserts that a destination fits in a tunnel, and means the same at its other end.
pub(crate) fn client(input: &[u8]) -> bool {
    if input.first() != Some(&VERSION) {
        return matches!(feed(input, autoconfig::request), Some((Parsed::Done(()), _)));
    }
    let Some((Parsed::Done(()), rest)) = feed(input, greeting) else { return false };
    let Some((Parsed::Done(service), _)) = feed(rest, request) else { return false };
    let name = service.to_string();
    assert!(name.len() <= CHANNEL_NAME_BYTES, "{name}");
    assert!(matches!(service, Service::Port(_)) || name.starts_with("/lan/"), "{name}");
    assert_eq!(name.parse(), Ok(service));
    true
}

pub(crate) fn clients() -> Vec<Vec<u8>> {
    vec![
        b"\x05\x01\x00\x05\x01\x00\x01\xc0\xa8\x01\x14\x00\x50".into(),
        b"\x05\x02\x02\x00\x05\x01\x00\x03\x07nas.lan\x13\x88GET /".into(),
        [&b"\x05\x01\x00\x05\x01\x00\x04"[..], &[0xfd; 16], b"\x01\xbb"].concat(),
        b"GET /proxy.pac HTTP/1.1\r\nHost: 127.0.0.1:1080\r\n\r\n".into(),
    ]
}
