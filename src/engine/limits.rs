//! Limits of the smaller parts of the engine, and those that several parts share.

use std::time::Duration;

use warren_net::internal::connections::limits::{DELIVERY_PING, SAVED_ADDRESSES};
use warren_rooms::limits::DELIVERY;

/// How long an embedded node waits for the lock on its key file. The node that holds it may be shutting down.
pub(crate) const KEY_LOCK: Duration = GOODBYE.saturating_mul(2);

/// Like `KEY_LOCK`, but for the `warren` program. It is longer, because the node of `warren ssh` holds the
/// lock for a little more than a second after ssh has exited.
pub const KEY_LOCK_OF_CLIENT: Duration = GOODBYE.saturating_mul(4);

const _: () = assert!(DELIVERY_PING.as_secs() < DELIVERY.as_secs());

/// How long a node may take to say goodbye to its rooms when it shuts down.
pub(crate) const GOODBYE: Duration = Duration::from_millis(500);

/// Maximum size of a large payload, such as a photograph or the description of a house's devices. A node's
/// budget may allow less.
pub(crate) const LARGE_BYTES: usize = 16 * 1024 * 1024;

/// Size of the pieces in which a large payload is sent and verified. A piece delays chat by 13 ms at
/// 10 Mbit/s. Peers depend on this number.
pub(crate) const PAYLOAD_PIECE_BYTES: usize = 16 * 1024;

// The hashes of all pieces, of 32 bytes each, must fit into one message.
const _: () = assert!(LARGE_BYTES / PAYLOAD_PIECE_BYTES * 32 < u16::MAX as usize);

/// Maximum number of contacts of a node, and of former names of contacts.
pub(crate) const CONTACTS: usize = 64;

/// Maximum number of stored addresses of one contact. The address book must have room for new ones besides
/// these.
pub(crate) const CONTACT_ADDRESSES: usize = SAVED_ADDRESSES;

/// Maximum number of peers whose nickname and mailbox are remembered for when they are away, at up to 700
/// bytes each.
pub(crate) const MAIL_CONTACTS: usize = 256;

/// Maximum number of peers given with `--mailbox-for`, enough for a household. Their messages may take 2 MiB.
pub(crate) const MAILBOX_OWNERS: usize = 8;

/// Maximum size of a transferred file: 1 PiB, which a JSON number still represents exactly.
pub const FILE_BYTES: u64 = 1 << 50;

/// Maximum number of numbered variants that are tried if a file name is taken. Each costs a system call.
pub(crate) const FILE_NAME_TRIES: u32 = 10_000;

/// Maximum size of the file with the web page's token, to which an editor may have added a comment.
pub(crate) const WEB_TOKEN_FILE_BYTES: u64 = 1024;

// ---- monitoring ---------------------------------------------------------------------------------
