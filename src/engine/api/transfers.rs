//! Files between two peers, as frontends see them.

use libp2p::PeerId;

use crate::base::{
    files::traits::Traits,
    model::{Nick, PeerName},
};

/// A command about files. The answer is `Answer::Transfers`.
#[derive(Clone, Debug)]
pub enum FileCommand {
    /// Offer the regular file or the folder at a path of the node's machine. Only for frontends that have the rights of the node's user.
    Send { peer: PeerName, path: String },
    /// Offer a file of `size` bytes, once the client has uploaded them.
    SendCopy { peer: PeerName, name: String, size: u64 },
    /// The next bytes of that file. The client waits for each answer.
    Upload(u64, Vec<u8>),
    /// Accept the offer with this number.
    Accept(u64),
    /// Decline an offer, or end a transfer of either direction. The incomplete file is removed.
    Cancel(u64),
    /// List the transfers.
    List,
}

/// What a client says beside [`FileCommand::SendCopy`] or [`FileCommand::Upload`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UploadDetails {
    pub(crate) traits: Traits,
    /// The size is not known: the upload ends with the first command that lacks this.
    pub(crate) has_more: bool,
}

/// Causes and refusals after which `send-file` goes on in another way.
pub(crate) mod obstacle {
    pub(crate) const TOO_LARGE: &str = "the peer allows only smaller files";
    pub(crate) const TOO_OLD: &str =
        "the peer's warren is too old for folders and bundles; upgrade it, or send single files";
    pub(crate) const TOO_MANY: &str = "too many transfers are open; wait for one, or cancel it";
    /// The beginning of the cause of a folder that is on the receiver's disk, but not all of it as it was offered.
    pub(crate) const PARTIAL: &str = "arrived with exceptions: ";
    /// The beginning of the cause of a folder that has such exceptions when it is offered.
    pub(crate) const OFFERED_PARTLY: &str = "offered with exceptions: ";
}

/// A file on its way to or from a peer.
#[derive(Clone, Debug)]
pub struct Transfer {
    /// Names it at this node, also after a restart.
    pub number: u64,
    pub peer: PeerId,
    pub nick: Option<Nick>,
    /// This node receives it.
    pub is_inbound: bool,
    /// Without directories and unprintable characters.
    pub name: String,
    /// In bytes.
    pub size: u64,
    /// Bytes that are uploaded, sent, or received and verified.
    pub offset: u64,
    pub state: TransferState,
    /// Where the file is, or will be. Empty for an upload.
    pub path: String,
    /// Why it has failed, or waits. Empty if there is nothing to say.
    pub cause: String,
}

impl Transfer {
    /// What a folder that has arrived lacks, or has under another name. Such a transfer counts as failed, because programs rely
    /// on [`TransferState::Done`] for all of it.
    pub(crate) fn exceptions(&self) -> Option<&str> {
        self.cause.strip_prefix(obstacle::PARTIAL).filter(|_| self.state == TransferState::Failed)
    }
}

/// How far a transfer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferState {
    /// The node does not have the whole file to send yet.
    Preparing,
    /// The receiver has not accepted it yet.
    Offered,
    /// It waits for the peer.
    Waiting,
    Running,
    /// The whole file is on the receiver's disk.
    Done,
    /// A user at either end has declined or ended it.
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

    /// Its name in JSON and on disk.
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
