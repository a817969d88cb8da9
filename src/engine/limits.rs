//! Limits of the smaller parts of the engine, and those that several parts share.

use std::time::Duration;

use warren_net::internal::connections::limits::{DELIVERY_PING, SAVED_ADDRESSES};

/// Maximum size of the events queued for one client of the control socket, counted by their texts: about
/// 3,000 chat lines. The clients beyond the first eight may get less, depending on the memory budget.
pub const CONTROL_EVENT_BYTES: usize = 1024 * 1024;

/// Maximum number of clients of the control socket on any machine. Each message is offered to each client, and
/// for this many that takes about as long as verifying the message.
pub(crate) const MAX_CLIENTS: usize = 1024;

/// How long an embedded node waits for the lock on its key file. The node that holds it may be shutting down.
pub(crate) const KEY_LOCK: Duration = GOODBYE.saturating_mul(2);

/// Like `KEY_LOCK`, but for the `warren` program. It is longer, because the node of `warren ssh` holds the
/// lock for a little more than a second after ssh has exited.
pub const KEY_LOCK_OF_CLIENT: Duration = GOODBYE.saturating_mul(4);

/// How long a node that stops after sending messages waits until peers have received them. That is enough for
/// a full queue at 1 Mbit/s, and `CONTROL_TIMEOUT` is longer.
pub(crate) const DELIVERY: Duration = Duration::from_secs(20);

/// Interval at which a stopping node checks, during `DELIVERY`, whether its streams have accepted the
/// messages.
pub(crate) const DELIVERY_LOOK: Duration = Duration::from_millis(50);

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

/// Size in bytes up to which a reader's queue is filled with events from the history. Refilling starts when
/// half of them are read.
pub(crate) const FEED_BYTES: usize = 128 * 1024;

/// A recovered message that is younger than this counts as merely late, and is shown like any other. This
/// covers the time until a dead connection is noticed (`DEAD_LINK`), and the time to find another path.
pub(crate) const HISTORY_YOUNG: Duration = Duration::from_secs(120);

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
