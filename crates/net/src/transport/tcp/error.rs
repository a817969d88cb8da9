//! The error type of the TCP transport.

use std::{fmt, io, net::SocketAddr, time::Duration};

use crate::debug_as_display;

/// Errors of TCP listeners and connections.
pub enum Error {
    /// The listening socket could not be opened: the port is in use, or the address does not belong to this machine.
    Listen { addr: String, source: io::Error },
    /// A connection could not be accepted. The listener continues.
    Accept { addr: SocketAddr, source: io::Error },
    /// Interfaces can no longer be watched. Wildcard listeners continue, but announce no addresses until
    /// watching works again.
    Watch(io::Error),
    /// The connection could not be made.
    Dial { addr: String, source: io::Error },
    /// The peer did not answer in time.
    DialTimeout { addr: String, after: Duration },
    /// The kernel connected the socket to itself, because source and destination were the same.
    DialSelf { addr: String },
}

debug_as_display!(Error);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Listen { addr, source } => write!(f, "cannot listen on TCP {addr}: {source}"),
            Error::Accept { addr, source } => write!(f, "cannot accept on TCP {addr}: {source}"),
            Error::Watch(source) => write!(f, "cannot watch network interfaces: {source}"),
            Error::Dial { addr, source } => write!(f, "cannot connect to TCP {addr}: {source}"),
            Error::DialTimeout { addr, after } => {
                write!(f, "cannot connect to TCP {addr}: no answer within {} s", after.as_secs_f64())
            }
            Error::DialSelf { addr } => {
                write!(f, "cannot connect to TCP {addr}: no listener there, the socket connected to itself")
            }
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Listen { source, .. }
            | Error::Accept { source, .. }
            | Error::Watch(source)
            | Error::Dial { source, .. } => Some(source),
            Error::DialTimeout { .. } | Error::DialSelf { .. } => None,
        }
    }
}
