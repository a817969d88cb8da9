//! Limits of the smaller parts of the engine, and those that several parts share.

use std::time::Duration;

use warren_net::internal::connections::limits::{DELIVERY_PING, SAVED_ADDRESSES};
use warren_rooms::limits::DELIVERY;

/// How long an embedded node waits for the lock on its key file. The node that holds it may be shutting down.
pub const KEY_LOCK: Duration = GOODBYE.saturating_mul(2);

/// Like `KEY_LOCK`, but for the `warren` program. It is longer, because the node of `warren ssh` holds the
/// lock for a little more than a second after ssh has exited.
pub const KEY_LOCK_OF_CLIENT: Duration = GOODBYE.saturating_mul(4);

const _: () = assert!(DELIVERY_PING.as_secs() < DELIVERY.as_secs());

/// How long a node may take to say goodbye to its rooms when it shuts down.
pub const GOODBYE: Duration = Duration::from_millis(500);

/// Maximum size of a large payload, such as a photograph or the description of a house's devices. A node's
/// budget may allow less.
pub const LARGE_BYTES: usize = 16 * 1024 * 1024;

/// Size of the pieces in which a large payload is sent and verified. A piece delays chat by 13 ms at
/// 10 Mbit/s. Peers depend on this number.
pub const PAYLOAD_PIECE_BYTES: usize = 16 * 1024;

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
pub const WEB_TOKEN_FILE_BYTES: u64 = 1024;

// ---- monitoring ---------------------------------------------------------------------------------

/// Maximum number of bytes read from the file that stores the nickname and the rooms: twice what the longest
/// names take.
pub(crate) const REMEMBERED_FILE_BYTES: u64 = 32 * 1024;

/// Maximum length of the text that lists a folder's omitted and renamed files: about 70 files. Each listed
/// transfer keeps this text in memory.
pub(crate) const EXCEPTIONS_BYTES: usize = 4096;

/// Maximum nesting depth inside a folder. The sender keeps a descriptor open for each level.
pub(crate) const FOLDER_DEPTH: usize = 100;

/// Maximum length of the path of a file to send: Linux's `PATH_MAX`.
pub(crate) const FILE_PATH_BYTES: usize = 4096;
