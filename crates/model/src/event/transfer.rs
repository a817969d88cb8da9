//! The state of a file transfer, as events and answers show it.

use libp2p::PeerId;

use crate::{Nick, event::route::Route};

/// A file on its way to or from a peer.
#[derive(Clone, Debug)]
pub struct Transfer {
    /// Identifies the transfer at this node, also after a restart.
    pub number: u64,
    pub peer: PeerId,
    pub nick: Option<Nick>,
    /// Whether this node is the receiver.
    pub is_inbound: bool,
    /// The file's name, without directories and unprintable characters.
    pub name: String,
    /// The file's size in bytes.
    pub size: u64,
    /// The number of bytes that are uploaded, sent, or received and verified.
    pub offset: u64,
    pub state: TransferState,
    /// Where the file is, or will be. Empty for an upload.
    pub path: String,
    /// Why the transfer has failed or is waiting. Empty if there is no reason to report.
    pub cause: String,
}

impl Transfer {
    /// The prefix of [`Self::cause`] for a folder that has arrived with missing or renamed entries.
    pub const PARTIAL: &str = "arrived with exceptions: ";

    /// Describes the entries that are missing or renamed in a folder that has arrived.
    ///
    /// Such a transfer counts as failed, because programs rely on [`TransferState::Done`] meaning complete.
    pub fn exceptions(&self) -> Option<&str> {
        if self.state == TransferState::Failed { self.cause.strip_prefix(Self::PARTIAL) } else { None }
    }
}

/// How fast a transfer runs, and by which path. Only a running transfer has these values.
#[derive(Clone, Debug, Default)]
pub struct Pace {
    /// The rate of the last few seconds. `None` until that is known.
    pub bytes_per_second: Option<u64>,
    /// The best connection to the peer, to which a transfer moves within seconds.
    pub route: Option<Route>,
}

impl Pace {
    /// Returns the time that the rest of `transfer` takes at this rate, rounded up. `None` if it does not move.
    pub fn seconds_left(&self, transfer: &Transfer) -> Option<u64> {
        let rate = self.bytes_per_second.filter(|rate| *rate > 0)?;
        Some(transfer.size.saturating_sub(transfer.offset).div_ceil(rate))
    }
}

/// The state of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferState {
    /// The node does not have the whole file to send yet.
    Preparing,
    /// The receiver has not accepted the offer yet.
    Offered,
    /// The transfer waits for the peer.
    Waiting,
    Running,
    /// The whole file is on the receiver's disk.
    Done,
    /// A user at either end has declined or cancelled the transfer.
    Cancelled,
    Failed,
}

impl TransferState {
    pub const ALL: [Self; 7] = [
        Self::Preparing,
        Self::Offered,
        Self::Waiting,
        Self::Running,
        Self::Done,
        Self::Cancelled,
        Self::Failed,
    ];

    /// Returns the state's name in JSON and on disk.
    pub fn word(self) -> &'static str {
        match self {
            Self::Preparing => "preparing",
            Self::Offered => "offered",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Done => "done",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
        }
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Cancelled | Self::Failed)
    }
}
