//! Limits of the smaller parts of the engine, and those that several parts share.
//!
//! "The DHT" alone is the Kademlia DHT in which nodes announce and look up their rooms, not the mainline DHT.

use std::time::Duration;

use warren_net::internal::{
    connections::limits::{DELIVERY_PING, SAVED_ADDRESSES},
    discovery::kademlia::limits::DHT_RECORD_TTL,
};

/// First pause before retrying something that the configuration names but that does not work yet, such as an
/// address that DHCP assigns later. The pause doubles up to [`NAMED_RETRY_MOST`].
pub(crate) const NAMED_RETRY_FIRST: Duration = Duration::from_secs(1);

/// Maximum pause between those retries. An attempt costs a few system calls, and a user waits no longer than
/// this after the address has appeared.
pub(crate) const NAMED_RETRY_MOST: Duration = Duration::from_secs(5);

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

/// Size of the read buffer of a tunnel, which holds the largest datagram and its length.
pub(crate) const TUNNEL_READ_BYTES: usize = 64 * 1024 + 2;

/// Maximum number of reads or writes on one socket before the next socket has its turn.
pub(crate) const TUNNEL_CALLS: usize = 16;

/// Maximum length of the name of a service. An IPv6 address with port and protocol has 51 bytes.
pub(crate) const SERVICE_NAME_BYTES: usize = 64;

/// Maximum length of the name of a channel. It fits a host's name of 253 bytes, with a prefix and a port.
pub(crate) const CHANNEL_NAME_BYTES: usize = 264;

/// Maximum number of values of each option that grants a permission, and of grantees of a service. A grant
/// takes about 150 bytes.
pub(crate) const GRANTS: usize = 256;

/// Maximum size of the file with the web page's token, to which an editor may have added a comment.
pub(crate) const WEB_TOKEN_FILE_BYTES: u64 = 1024;

// ---- the DHT ------------------------------------------------------------------------------------

/// Delay between the first two announcements of a room. It doubles each time, up to [`DHT_PROVIDE_MOST`].
///
/// An announcement goes to `DHT_REPLICATION` nodes, and dials those that are not neighbours, which costs
/// 60 kB. While the node still discovers the DHT, it announces again anyway whenever the number of known
/// nodes has doubled.
pub const DHT_PROVIDE_FIRST: Duration = Duration::from_secs(5 * 60);

/// Maximum delay between two announcements of a room. Two renewals may be lost before the record expires.
pub const DHT_PROVIDE_MOST: Duration = Duration::from_secs(20 * 60);

/// Delay between the first two lookups of a room that has too few neighbours. It doubles each time, up to
/// [`DHT_LOOKUP_MOST`].
pub const DHT_LOOKUP_FIRST: Duration = Duration::from_secs(2);

/// Maximum delay between two lookups of a room that has too few neighbours. A lookup asks about ten nodes,
/// most of which have to be dialled for it, and costs 60 kB.
pub const DHT_LOOKUP_MOST: Duration = Duration::from_secs(10 * 60);

/// Minimum interval between the queries of a room that has enough neighbours, even if the number of known
/// nodes has doubled or this node has new addresses. Each interval is 0.5 to 1.5 times this, at random.
///
/// Each repetition dials up to 24 nodes. When 67 nodes start together, the DHT that each knows doubles six
/// times in half a minute, and the addresses of each change twice. The room's members learn new addresses by
/// gossip.
pub(crate) const DHT_STEADY: Duration = Duration::from_secs(120);

/// Delay between two lookups of a room that has enough neighbours.
///
/// This is how long a room may stay split in two parts that do not know of each other.
pub const DHT_LOOKUP_SATISFIED: Duration = Duration::from_secs(20 * 60);

const _: () = assert!(DHT_PROVIDE_MOST.as_secs() * 3 <= DHT_RECORD_TTL.as_secs());

const _: () = assert!(DHT_LOOKUP_FIRST.as_secs() < DHT_LOOKUP_MOST.as_secs());

const _: () = assert!(3 * DHT_STEADY.as_secs() / 2 < DHT_PROVIDE_FIRST.as_secs());

// ---- ports --------------------------------------------------------------------------------------

/// Maximum number of channels in a tunnel. Each channel needs a file descriptor. One service gets up to 1,205
/// of them, so that a busy port leaves channels for the others.
pub(crate) const TUNNEL_PLACES: usize = 1280;

/// Number of channels of a service that get the full initial window, and are served even while file
/// descriptors are scarce.
pub(crate) const SERVICE_CHANNELS: usize = 32;

/// Maximum number of senders to one forwarded UDP port. `ports/senders.rs` decides which one is evicted.
pub(crate) const PORT_SENDERS: usize = 1024;

// ---- monitoring ---------------------------------------------------------------------------------
