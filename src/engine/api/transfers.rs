//! The commands and states of file transfers between two peers, as frontends see them.

use libp2p::PeerId;
use warren_model::{Nick, PeerName};

use super::route::Route;
use crate::base::files::traits::FileMetadata;

/// A command about files. The answer is `Answer::Transfers`.
#[derive(Clone, Debug)]
pub(crate) enum FileCommand {
    /// Offer the regular file or the folder at a path of the node's machine. This is only for frontends that
    /// have the permissions of the node's user.
    Send { peer: PeerName, path: String },
    /// Offer a file of `size` bytes, once the client has uploaded them.
    SendCopy { peer: PeerName, name: String, size: u64 },
    /// Upload the next bytes of the transfer with this number. The client waits for each answer.
    Upload(u64, Vec<u8>),
    /// Accept the offer with this number.
    Accept(u64),
    /// Decline an offer, or cancel a transfer in either direction. The incomplete file is removed.
    Cancel(u64),
    /// List the transfers.
    List,
}

/// Additional parameters of [`FileCommand::SendCopy`] and [`FileCommand::Upload`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UploadDetails {
    /// The metadata of the file, such as its kind and its modification time.
    pub(crate) traits: FileMetadata,
    /// Whether more bytes follow in an upload of unknown size. The first command without this flag is the last.
    pub(crate) has_more: bool,
}

/// The error texts that `send-file` recognizes, in order to continue in another way.
pub(crate) mod obstacle {
    pub(crate) const TOO_LARGE: &str = "the peer allows only smaller files";
    pub(crate) const TOO_MANY: &str = "too many transfers are open; wait for one, or cancel it";
    /// The prefix of `Transfer::cause` for a folder that has arrived with missing or renamed entries.
    pub(crate) const PARTIAL: &str = "arrived with exceptions: ";
    /// The prefix of `Transfer::cause` for a folder that already has exceptions when it is offered.
    pub(crate) const OFFERED_PARTLY: &str = "offered with exceptions: ";
}

/// A file on its way to or from a peer.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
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
    /// Describes the entries that are missing or renamed in a folder that has arrived.
    ///
    /// Such a transfer counts as failed, because programs rely on [`TransferState::Done`] meaning complete.
    pub(crate) fn exceptions(&self) -> Option<&str> {
        if self.state == TransferState::Failed { self.cause.strip_prefix(obstacle::PARTIAL) } else { None }
    }
}

/// How fast a transfer runs, and by which path. Only a running transfer has these values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pace {
    /// The rate of the last few seconds. `None` until that is known.
    pub(crate) bytes_per_second: Option<u64>,
    /// The best connection to the peer, to which a transfer moves within seconds.
    pub(crate) route: Option<Route>,
}

impl Pace {
    /// Returns the time that the rest of `transfer` takes at this rate, rounded up. `None` if it does not move.
    pub(crate) fn seconds_left(&self, transfer: &Transfer) -> Option<u64> {
        let rate = self.bytes_per_second.filter(|rate| *rate > 0)?;
        Some(transfer.size.saturating_sub(transfer.offset).div_ceil(rate))
    }
}

/// The state of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransferState {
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
    pub(crate) const ALL: [Self; 7] = [
        Self::Preparing,
        Self::Offered,
        Self::Waiting,
        Self::Running,
        Self::Done,
        Self::Cancelled,
        Self::Failed,
    ];

    /// Returns the state's name in JSON and on disk.
    pub(crate) fn word(self) -> &'static str {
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

    pub(crate) fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Cancelled | Self::Failed)
    }
}
