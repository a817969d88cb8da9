//! The error types of the DNS transport: for a whole dial, for one lookup, and for one name server.

use std::{fmt, io};

use libp2p::Multiaddr;

use crate::debug_as_display;

/// Why an address that contains a name could not be dialled. `E` is the error of the wrapped transport.
#[derive(Debug)]
pub enum Error<E> {
    /// An error of the wrapped transport, whose text includes the address.
    Transport(E),
    /// A name could not be resolved.
    Lookup(LookupError),
    /// No transport can dial the address that the name resolved to.
    NotSupported(Multiaddr),
    /// None of the TXT records of a `/dnsaddr` is an address that ends like the dialled one.
    NoMatch { addr: Multiaddr },
    /// The address leads to more names than the limit allows, perhaps in a cycle.
    TooManyLookups { addr: Multiaddr },
    /// No connection was made. `causes` lists the errors of all lookups and dials.
    Unreachable { addr: Multiaddr, causes: Vec<Error<E>> },
}

/// Why a name could not be resolved.
pub enum LookupError {
    /// The name is not valid for a host.
    BadName { name: String },
    /// The name does not exist.
    NoSuchName { name: String },
    /// The name exists, but has no records of the required kind.
    NoRecords { name: String, kind: &'static str },
    /// No server answered. `server` is the last one that was asked.
    NoAnswer { name: String, server: String, cause: ServerError },
    /// The lookup took too long.
    TimedOut { name: String },
}

debug_as_display!(LookupError);

/// Why a name server gave no usable answer.
#[derive(Debug)]
pub enum ServerError {
    /// The server could not be reached.
    Io(io::Error),
    /// The server did not answer.
    TimedOut,
    /// The server answered with this response code (RFC 1035, section 4.1.1).
    Code(u8),
    /// The response is malformed.
    Malformed,
}

impl<E: fmt::Display> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Transport(error) => error.fmt(f),
            Error::Lookup(error) => error.fmt(f),
            Error::NotSupported(addr) => write!(f, "the name resolves to {addr}, which cannot be dialled"),
            Error::NoMatch { addr } => write!(f, "no TXT record of {addr} holds a matching address"),
            Error::TooManyLookups { addr } => {
                write!(f, "{addr} is not looked up: too many names lead there, perhaps in a cycle")
            }
            Error::Unreachable { addr, causes } => {
                write!(f, "cannot reach {addr}")?;
                causes.iter().enumerate().try_for_each(|(index, cause)| {
                    write!(f, "{} {cause}", if index == 0 { ":" } else { ";" })
                })
            }
        }
    }
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LookupError::BadName { name } => write!(f, "{name:?} is not a host name"),
            LookupError::NoSuchName { name } => write!(f, "there is no host {name:?}"),
            LookupError::NoRecords { name, kind } => write!(f, "{name:?} has no {kind} record"),
            LookupError::NoAnswer { name, server, cause } => {
                write!(f, "cannot look up {name:?}: name server {server} {cause}")
            }
            LookupError::TimedOut { name } => write!(f, "cannot look up {name:?}: it took too long"),
        }
    }
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServerError::Io(error) => write!(f, "cannot be reached: {error}"),
            ServerError::TimedOut => f.write_str("does not answer"),
            ServerError::Code(2) => f.write_str("failed (SERVFAIL)"),
            ServerError::Code(5) => f.write_str("refused to answer"),
            ServerError::Code(code) => write!(f, "answered with code {code}"),
            ServerError::Malformed => f.write_str("sent a malformed answer"),
        }
    }
}

impl<E: std::error::Error + 'static> std::error::Error for Error<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Transport(error) => error.source(),
            Error::Lookup(error) => Some(error),
            // An address without a route fails at once, so the last cause is the one that came closest to a
            // connection.
            Error::Unreachable { causes, .. } => causes.last()?.source(),
            _ => None,
        }
    }
}

/// Has no `source`, because an I/O error in reaching the name server must not be mistaken for an error in
/// reaching the dialled host.
impl std::error::Error for LookupError {}

impl From<io::Error> for ServerError {
    fn from(error: io::Error) -> Self {
        ServerError::Io(error)
    }
}
