//! The commands of file transfers between two peers.

use warren_model::PeerName;

use crate::files::traits::FileMetadata;

/// A command about files. The answer is `Answer::Transfers`.
#[derive(Clone, Debug)]
pub enum FileCommand {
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
pub struct UploadDetails {
    /// The metadata of the file, such as its kind and its modification time.
    pub traits: FileMetadata,
    /// Whether more bytes follow in an upload of unknown size. The first command without this flag is the last.
    pub has_more: bool,
}

/// The error texts that `send-file` recognizes, in order to continue in another way.
pub mod obstacle {
    pub const TOO_LARGE: &str = "the peer allows only smaller files";
    pub const TOO_MANY: &str = "too many transfers are open; wait for one, or cancel it";
    /// The prefix of `Transfer::cause` for a folder that already has exceptions when it is offered.
    pub const OFFERED_PARTLY: &str = "offered with exceptions: ";
}
