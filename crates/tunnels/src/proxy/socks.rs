//! The messages of a SOCKS5 proxy (RFC 1928) that offers CONNECT without authentication. This module does no I/O.

use super::{Rejection, named_service, tcp_port};
use crate::{channel::Reason, settings::Service};

pub(super) const VERSION: u8 = 5;

pub(super) const NO_AUTHENTICATION: u8 = 0;
const NO_ACCEPTABLE_METHOD: u8 = 0xff;
pub(super) const CONNECT: u8 = 1;
pub(super) const IPV4: u8 = 1;
pub(super) const NAME: u8 = 3;
pub(super) const IPV6: u8 = 4;

/// The answer to a greeting that offers to do without authentication.
pub(super) const WELCOME: [u8; 2] = [VERSION, NO_AUTHENTICATION];

/// The reply to a request that has succeeded. Its address is 0.0.0.0:0, which clients of CONNECT ignore.
pub(super) const SUCCEEDED: &str = "\x05\0\0\x01\0\0\0\0\0\0";

/// The reply code to a request that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    Failure = 1,
    NotAllowed = 2,
    NetworkUnreachable = 3,
    HostUnreachable = 4,
    Refused = 5,
    UnknownCommand = 7,
    UnknownAddressType = 8,
}

/// The result of parsing the start of a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Parsed<T> {
    /// The message has at least this many more bytes. Reading only those leaves the client's data in the socket.
    Needs(usize),
    Done(T),
    Rejected(Rejection),
}

impl Code {
    /// Returns the code for a channel that could not be opened.
    pub(super) fn of(reason: Reason) -> Self {
        match reason {
            Reason::Denied
            | Reason::Expired
            | Reason::ForeignName
            | Reason::ThisMachine
            | Reason::Broadcast => Code::NotAllowed,
            Reason::Refused => Code::Refused,
            Reason::Unreachable | Reason::UnknownName => Code::HostUnreachable,
            Reason::TimedOut | Reason::Lost => Code::NetworkUnreachable,
            Reason::Busy | Reason::Unsupported => Code::Failure,
        }
    }
}

/// Returns the reply to a request that has failed.
pub(super) fn rejection(code: Code, why: &str) -> Rejection {
    Rejection { reply: vec![VERSION, code as u8, 0, IPV4, 0, 0, 0, 0, 0, 0], why: why.into() }
}

/// Parses a greeting: the version, the number of authentication methods, and those methods.
pub(super) fn greeting(bytes: &[u8]) -> Parsed<()> {
    let reject = |why: &str| {
        Parsed::Rejected(Rejection { reply: vec![VERSION, NO_ACCEPTABLE_METHOD], why: why.into() })
    };
    match bytes {
        [] | [VERSION] => Parsed::Needs(2 - bytes.len()),
        [VERSION, count, methods @ ..] => match methods.get(..usize::from(*count)) {
            None => Parsed::Needs(usize::from(*count) - methods.len()),
            Some(methods) if methods.contains(&NO_AUTHENTICATION) => Parsed::Done(()),
            Some(_) => reject("a client insists on a password; set up its proxy without one"),
        },
        _ => reject("a client speaks neither SOCKS5 nor HTTP; set the type of its proxy to one of these"),
    }
}

/// Parses a request: the version, the command, a reserved byte, the type of the address, the address and the
/// port. Returns the service to which it leads.
pub(super) fn request(bytes: &[u8]) -> Parsed<Service> {
    let reject = |code: Code, why: &str| Parsed::Rejected(rejection(code, why));
    // Every request is longer than this header, whose last byte is the length of a name.
    let Some(&[version, command, _, kind, name_length]) = bytes.first_chunk() else {
        return Parsed::Needs(5 - bytes.len());
    };
    let address_range = match (version, kind) {
        (VERSION, IPV4) => 4..8,
        (VERSION, IPV6) => 4..20,
        (VERSION, NAME) => 5..5 + usize::from(name_length),
        (VERSION, _) => {
            return reject(Code::UnknownAddressType, "a client has sent an unknown type of address");
        }
        _ => return reject(Code::Failure, "a client has sent a request that is not SOCKS5"),
    };
    let Some(&[high, low]) = bytes.get(address_range.end..).and_then(<[u8]>::first_chunk) else {
        return Parsed::Needs(address_range.end + 2 - bytes.len());
    };
    if command != CONNECT {
        return reject(
            Code::UnknownCommand,
            "this proxy only makes TCP connections; forward a UDP port by itself",
        );
    }
    let port = u16::from_be_bytes([high, low]);
    let address = &bytes[address_range];
    let service = match (kind, <[u8; 4]>::try_from(address), <[u8; 16]>::try_from(address)) {
        (IPV4, Ok(ip), _) => Ok(tcp_port(ip.into(), port)),
        (IPV6, _, Ok(ip)) => Ok(tcp_port(ip.into(), port)),
        _ => named_service(&String::from_utf8_lossy(address), port),
    };
    service.map_or_else(|why| reject(Code::NotAllowed, why), Parsed::Done)
}
