//! The messages of a SOCKS5 proxy (RFC 1928) that offers CONNECT without authentication. This module does no
//! I/O. `control/proxy.rs` is the server.

pub(super) mod autoconfig;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};

use crate::engine::{
    api::Reason,
    settings::{Port, Service, lan_service::LanService},
};

pub(super) const VERSION: u8 = 5;

const NO_AUTHENTICATION: u8 = 0;
const NO_ACCEPTABLE_METHOD: u8 = 0xff;
const CONNECT: u8 = 1;
const IPV4: u8 = 1;
const NAME: u8 = 3;
const IPV6: u8 = 4;

/// The answer to a greeting that offers to do without authentication.
pub(super) const WELCOME: [u8; 2] = [VERSION, NO_AUTHENTICATION];

/// The reply code to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    Succeeded = 0,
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

/// The bytes to send to a client before its connection is closed, and the explanation for the user.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    pub(super) reply: Vec<u8>,
    pub(super) why: String,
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

    /// Returns the reply. Its address is 0.0.0.0:0, which clients of CONNECT ignore.
    pub(super) fn reply(self) -> [u8; 10] {
        [VERSION, self as u8, 0, IPV4, 0, 0, 0, 0, 0, 0]
    }

    pub(super) fn rejection(self, why: String) -> Rejection {
        Rejection { reply: self.reply().into(), why }
    }
}

/// Checks the address at which a proxy is to listen. It asks for no password, so other machines must not reach it.
pub(super) fn check_address(listen: &Port) -> Result<(), String> {
    if listen.addr.ip().is_loopback() && !listen.is_udp {
        Ok(())
    } else {
        Err(format!("a SOCKS proxy listens only at a TCP port of loopback, and not at '{listen}'; give 1080"))
    }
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
        _ => reject("a client does not speak SOCKS5; set the type of its proxy to that"),
    }
}

/// Parses a request: the version, the command, a reserved byte, the type of the address, the address and the
/// port. Returns the service to which it leads.
pub(super) fn request(bytes: &[u8]) -> Parsed<Service> {
    let reject = |code: Code, why: &str| Parsed::Rejected(code.rejection(why.into()));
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
    service.map_or_else(|why| reject(Code::NotAllowed, &why), Parsed::Done)
}

/// Returns the service for a host's name. Browsers also send IP addresses as names.
fn named_service(name: &str, port: u16) -> Result<Service, String> {
    match name.trim_matches(['[', ']']).parse() {
        Ok(ip) => Ok(tcp_port(ip, port)),
        Err(_) => LanService::host(name, port).map(Service::Lan),
    }
}

fn tcp_port(ip: IpAddr, port: u16) -> Service {
    Service::Port(Port { addr: SocketAddr::new(ip.to_canonical(), port), is_udp: false })
}
