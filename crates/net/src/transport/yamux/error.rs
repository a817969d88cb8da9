//! The error type of a yamux connection.

use std::io;

use crate::debug_as_display;

/// Why a connection has ended.
#[derive(thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the connection is closed")]
    Closed,
    #[error("the peer ended the connection, with yamux error code {0}")]
    GoAway(u32),
    #[error("the peer speaks version {0} of yamux, not 0")]
    Version(u8),
    #[error("the peer sent a yamux frame of the unknown type {0}")]
    Kind(u8),
    #[error("the peer opened stream {0}, which is open or is not its to open")]
    Stream(u32),
    #[error("the peer sent {length} bytes to stream {stream}, which accepts {promised}")]
    Window { stream: u32, length: u32, promised: u32 },
    #[error("the peer opens streams too fast")]
    Pace,
}

debug_as_display!(Error);

impl Error {
    /// Whether the peer has violated the protocol, which is reported to it with a GoAway frame.
    pub(super) fn is_violation(&self) -> bool {
        !matches!(self, Error::Io(_) | Error::Closed | Error::GoAway(_))
    }
}
