//! Fuzz targets for all that the proxy reads from clients, servers and routers, and their seeds.

use std::{
    io::Read,
    net::{IpAddr, Ipv4Addr},
};

use super::{
    Request, autoconfig, http, relay,
    socks::{self, Parsed},
};
use crate::{limits::CHANNEL_NAME_BYTES, settings::Service};

pub(super) const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Passes the input to a parser as the server does: never more bytes than it asks for. Returns its result and
/// the rest of the input, or `None` if the input ends too early.
pub(super) fn feed<T>(input: &[u8], parse: fn(&[u8]) -> Parsed<T>) -> Option<(Parsed<T>, &[u8])> {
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

/// Returns the head with which the input begins.
fn head(input: &[u8]) -> Option<&[u8]> {
    (1..=input.len()).map(|length| &input[..length]).find(|head| http::is_whole_head(head))
}

/// Asserts that bytes are exactly one head, which closes its connection.
fn assert_is_closing_head(bytes: &[u8]) {
    assert_eq!(head(bytes), Some(bytes));
    assert!(bytes.ends_with(b"\nConnection: close\r\n\r\n"));
}

/// Parses a client's bytes. Asserts that a destination fits in a tunnel, and means the same at its other end.
pub fn client(input: &[u8]) -> bool {
    let service = if input.first() == Some(&socks::VERSION) {
        let Some((Parsed::Done(()), rest)) = feed(input, socks::greeting) else { return false };
        let Some((Parsed::Done(service), _)) = feed(rest, socks::request) else { return false };
        service
    } else {
        match http::request(head(input).unwrap_or(input), LOOPBACK) {
            Ok(Request::Socks(service) | Request::Connect(service)) => service,
            Ok(Request::Plain(service, outgoing)) => {
                assert_is_closing_head(&outgoing.head);
                service
            }
            Ok(Request::Autoconfig) => return true,
            Err(_) => return false,
        }
    };
    let name = service.to_string();
    assert!(name.len() <= CHANNEL_NAME_BYTES, "{name}");
    assert!(matches!(service, Service::Port(_)) || name.starts_with("/lan/"), "{name}");
    assert_eq!(name.parse(), Ok(service));
    true
}

pub fn clients() -> Vec<Vec<u8>> {
    vec![
        b"\x05\x01\x00\x05\x01\x00\x01\xc0\xa8\x01\x14\x00\x50".into(),
        b"\x05\x02\x02\x00\x05\x01\x00\x03\x07nas.lan\x13\x88GET /".into(),
        [&b"\x05\x01\x00\x05\x01\x00\x04"[..], &[0xfd; 16], b"\x01\xbb"].concat(),
        b"GET /proxy.pac HTTP/1.1\r\nHost: 127.0.0.1:1080\r\n\r\n".into(),
        b"CONNECT [fd00::1]:443 HTTP/1.1\r\n\r\n".into(),
        b"PUT http://nas.lan:5000/a?b HTTP/1.1\r\nContent-Length: 1\r\nProxy-Connection: keep-alive\r\n\r\n."
            .into(),
    ]
}

/// Passes on the input as a chunked body. Returns the bytes that the server gets, if the body is valid.
pub(super) fn chunked_body(input: &[u8]) -> Option<Vec<u8>> {
    let (client, sender) = relay::socket_pair().ok()?;
    let (server, mut receiver) = relay::socket_pair().ok()?;
    assert_eq!(sender.send(input).ok(), Some(input.len()));
    drop(sender);
    let request = http::Outgoing { head: Vec::new(), body: http::Body::Chunked };
    let sending = async move { relay::send_request(&client, &server, request).await };
    std::thread::scope(|scope| {
        let result = scope.spawn(|| smol::block_on(sending));
        let mut received = Vec::new();
        receiver.read_to_end(&mut received).ok()?;
        result.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map(|()| received)
    })
}

/// Asserts that a server gets a chunked body unchanged, and up to an empty line at most.
pub fn chunks(input: &[u8]) -> bool {
    // A socket pair takes this much at once.
    let input = &input[..input.len().min(4096)];
    let Some(received) = chunked_body(input) else { return false };
    assert!(input.starts_with(&received) && http::is_whole_head(&received));
    true
}

pub fn chunked_bodies() -> Vec<Vec<u8>> {
    vec![b"2;a=b\r\nhi\r\n0\r\nExpires: 0\r\n\r\nGET http://other.lan/".into()]
}

/// Rewrites the head of a server's response.
pub fn response(input: &[u8]) -> bool {
    let Some(head) = head(input).filter(|head| head.starts_with(b"HTTP/")) else { return false };
    if !http::is_interim(head) {
        assert_is_closing_head(&http::incoming(head));
    }
    true
}

pub fn responses() -> Vec<Vec<u8>> {
    vec![b"HTTP/1.1 200 OK\r\nConnection: keep-alive\r\n\r\n".into(), b"HTTP/1.1 100 Continue\n\n".into()]
}

/// Checks a router's list. Asserts that nothing in the result can end a string of the script, or a line of a file.
pub fn networks(input: &[u8]) -> bool {
    let valid = autoconfig::valid_networks(&String::from_utf8_lossy(input));
    assert!(valid.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" -_.:/".contains(&byte)), "{valid}");
    assert_eq!(autoconfig::valid_networks(&valid), valid);
    !valid.is_empty()
}

pub fn network_lists() -> Vec<Vec<u8>> {
    vec![b"192.168.1.0/24 fd00::1 .fritz.box ".into()]
}
