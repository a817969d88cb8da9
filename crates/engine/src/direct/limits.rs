//! Limits of direct messages, which the code calls direct messages.

use std::time::Duration;

use warren_model::limits::ENVELOPE_BYTES;

use crate::limits::MAILBOX_OWNERS;

/// Maximum size of each box. The boxes are the unread direct messages, the outbox, and at a mailbox the
/// direct messages that it holds for one peer.
pub(crate) const MAIL_BOX_BYTES: usize = 256 * 1024;

/// Maximum part of a box that one sender may use, or in the outbox one recipient: 64 short direct messages,
/// or 3 of the longest.
pub(crate) const MAIL_SHARE_BYTES: usize = MAIL_BOX_BYTES / 4;

/// Minimum size that a direct message counts as, so that the limits in bytes also bound the number of direct
/// messages.
pub(crate) const MAIL_LEAST_BYTES: usize = 1024;

/// Maximum total size of the read and delivered direct messages, which frontends show as the conversation so
/// far.
pub(crate) const MAIL_ARCHIVE_BYTES: usize = 128 * 1024;

/// Maximum number of received direct messages whose ID is kept after their text is dropped, so that a second
/// copy is not shown. Each takes 250 bytes.
pub(crate) const MAIL_IDS: usize = 1024;

/// Maximum size of a request: an encrypted direct message, a peer ID, and the token that the mailbox demands.
pub(crate) const MAIL_REQUEST_BYTES: usize = ENVELOPE_BYTES + 256;

/// Maximum number of concurrent exchanges (a request with its answer) that this node starts, and of those
/// that it serves. Each holds one request in memory.
pub(crate) const MAIL_EXCHANGES: usize = 8;

/// Timeout of an exchange. It allows for 17 kB through a slow relay, and a write to flash.
pub(crate) const MAIL_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after the first failed attempt, which then doubles. It is short, because a peer that has just
/// returned may not know its rooms' members yet.
pub(crate) const MAIL_RETRY: Duration = Duration::from_millis(250);

/// Interval at which a peer's direct messages are accepted once the burst is spent. A direct message costs a
/// signature check and a write.
pub(crate) const MAIL_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum interval between two typing notifications to one peer.
pub const TYPING_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum number of bytes of the journal that are read.
pub(crate) const MAIL_JOURNAL_BYTES: u64 = 4 * 1024 * 1024;

const _: () = assert!(MAIL_SHARE_BYTES >= MAIL_REQUEST_BYTES);

// The journal must have space for one box per peer that uses this node as its mailbox, and for the size of
// six more boxes for everything else.
const _: () = assert!(MAIL_JOURNAL_BYTES as usize >= (MAILBOX_OWNERS + 6) * MAIL_BOX_BYTES);
