//! Limits of direct messages.

use std::time::Duration;

use crate::engine::{limits::MAILBOX_OWNERS, rooms::limits::ENVELOPE_BYTES};

/// Bytes of the unread letters, of the outbox, and of the letters that a mailbox holds for one peer, each.
pub const MAIL_BOX_BYTES: usize = 256 * 1024;

/// Bytes of these that one sender may use, and in the outbox one recipient: 64 short letters, or 3 of the longest.
pub const MAIL_SHARE_BYTES: usize = MAIL_BOX_BYTES / 4;

/// Bytes that all senders in one network may use, since peer IDs cost nothing.
pub const MAIL_NETWORK_BYTES: usize = MAIL_BOX_BYTES / 2;

/// Bytes that a letter counts as at least, so that the limits in bytes also bound the number of letters.
pub const MAIL_LEAST_BYTES: usize = 1024;

/// Bytes of read and delivered letters, which frontends show as the conversation so far.
pub const MAIL_ARCHIVE_BYTES: usize = 128 * 1024;

/// Received letters whose ID outlives their text, so that a second copy is not shown. Each takes 250 bytes.
pub const MAIL_IDS: usize = 1024;

/// Bytes of the card in an announcement: a key, a signature and an address.
pub const MAIL_CARD_BYTES: usize = 512;

/// Bytes of a request: a sealed envelope, a peer ID and a token.
pub const MAIL_REQUEST_BYTES: usize = ENVELOPE_BYTES + 256;

/// Exchanges that this node begins at once, and that it serves at once. Each holds one request.
pub const MAIL_EXCHANGES: usize = 8;

/// Events and acknowledgements that wait for a slow disk before peers have to wait, too. Each holds a text or a stream.
pub const MAIL_EFFECTS: usize = 64;

/// How long an exchange may take: 17 kB through a slow relay, and a write to flash.
pub const MAIL_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after the first failed attempt; it doubles. A peer that has just returned may not know its members yet.
pub const MAIL_RETRY: Duration = Duration::from_millis(250);

/// How often that pause doubles: up to 256 s.
pub const MAIL_RETRY_DOUBLINGS: u32 = 10;

/// Failed attempts in a row after which the user is informed. They take 1.75 s, longer than [`MAIL_INTERVAL`].
pub const MAIL_QUIET_FAILURES: u32 = 4;

/// How long a recipient is dialled after a letter to it, a start, or its announcement. Then the node is idle until it sees it.
pub const MAIL_SEARCH: Duration = Duration::from_secs(60 * 60);

/// The age at which an undelivered letter makes way for a new one in a full outbox.
pub const MAIL_PATIENCE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Letters that are accepted from a peer at once: all that its outbox can hold for this node.
pub const MAIL_BURST: u32 = (MAIL_SHARE_BYTES / MAIL_LEAST_BYTES) as u32;

/// After these, the time for each further one. A letter costs a signature check and a write.
pub const MAIL_INTERVAL: Duration = Duration::from_secs(1);

/// The least time between two typing marks to one peer.
pub const TYPING_INTERVAL: Duration = Duration::from_secs(5);

/// Bytes that are appended to the journal before it is written anew, without what is obsolete.
pub const MAIL_JOURNAL_SLACK_BYTES: usize = 128 * 1024;

/// Bytes of the journal that are read.
pub const MAIL_JOURNAL_BYTES: u64 = 4 * 1024 * 1024;

/// The least time between two writes that only announcements cause, since any member can make them up.
pub const MAIL_CARD_WRITE: Duration = Duration::from_secs(60 * 60);

const _: () = assert!(MAIL_SHARE_BYTES >= MAIL_REQUEST_BYTES);

const _: () = assert!(MAIL_JOURNAL_BYTES as usize >= (MAILBOX_OWNERS + 6) * MAIL_BOX_BYTES);
