//! Limits of the smaller parts of the engine, and those that several parts share.

use std::time::Duration;

use crate::{
    base::rate_limit::Rate,
    net::{
        connections::limits::{DELIVERY_PING, SAVED_ADDRESSES},
        discovery::kademlia::limits::DHT_RECORD_TTL,
        transport::limits::STREAM_INTERVAL,
    },
};

/// What the operator named and what does not work yet, such as an address that DHCP assigns later, is tried again after
/// this time, which doubles ...
pub const NAMED_RETRY_FIRST: Duration = Duration::from_secs(1);

/// ... up to this. An attempt costs some system calls, and a user waits no longer after the address has come.
pub const NAMED_RETRY_MOST: Duration = Duration::from_secs(5);

/// Bytes of events queued for one client of the control socket, by the size of their texts: about 3,000 chat lines. All
/// clients together may hold 8 MB.
pub const CONTROL_EVENT_BYTES: usize = 1024 * 1024;

/// How long an embedded node waits for the lock of its key. The holder may be saying goodbye.
pub const KEY_LOCK: Duration = GOODBYE.saturating_mul(2);

/// The same for the program. The node of `warren ssh` holds the key for a little more than a second after ssh has ended.
pub const KEY_LOCK_OF_CLIENT: Duration = GOODBYE.saturating_mul(4);

/// How long a node that stops after it has sent messages waits until peers have received them. Unit: time. That is
/// enough for a full queue at 1 Mbit/s, and `CONTROL_TIMEOUT` is longer.
pub const DELIVERY: Duration = Duration::from_secs(20);

/// How often the node looks whether streams have taken them.
pub const DELIVERY_LOOK: Duration = Duration::from_millis(50);

const _: () = assert!(DELIVERY_PING.as_secs() < DELIVERY.as_secs());

/// How long the node may take to say goodbye to its rooms when it ends.
pub const GOODBYE: Duration = Duration::from_millis(500);

/// Bytes of a large value: a photograph, or the description of a house's devices. A node's budget may allow fewer.
pub(crate) const LARGE_BYTES: usize = 16 * 1024 * 1024;

/// Bytes of a piece of a body, which is verified by itself. It delays chat by 13 ms at 10 Mbit/s. Peers depend on this number.
pub(crate) const BODY_PIECE_BYTES: usize = 16 * 1024;

// Their hashes are one message.
const _: () = assert!(LARGE_BYTES / BODY_PIECE_BYTES * 32 < u16::MAX as usize);

/// Contacts of a node, and as many names that contacts once had. Unit: names.
pub(crate) const CONTACTS: usize = 64;

/// The last known addresses of one contact. Unit: addresses. The address book has to have room for new ones beside them.
pub(crate) const CONTACT_ADDRESSES: usize = SAVED_ADDRESSES;

/// Bytes of events up to which a reader's queue is filled from the history. That begins when half of them are read.
pub(crate) const FEED_BYTES: usize = 128 * 1024;

/// Addresses in a member's presence announcement. Unit: addresses.
pub const PRESENCE_ADDRESSES: usize = 8;

/// The same. Unit: bytes.
pub const HISTORY_BYTES_MOST: u64 = 256 * 1024 * 1024;

/// A message that is younger than this was only late, and is shown like others: until a dead connection is noticed
/// (`DEAD_LINK`), and time to find another path.
pub const HISTORY_YOUNG: Duration = Duration::from_secs(120);

/// Peers whose nickname and mailbox are remembered for when they are away, at up to 700 bytes each.
pub const MAIL_CONTACTS: usize = 256;

/// Peers given with `--mailbox-for`: a household. Their letters may take 2 MiB.
pub const MAILBOX_OWNERS: usize = 8;

/// Members and invitations of one room for which a node keeps cards, and peers that it looks up by their IDs. A card costs
/// a put an hour, so 0.6 MB a day. Unit: relations.
pub(crate) const RELATIONS: usize = 12;

/// A private room has a board from so many other members on. The cards of fewer are read as quickly. Unit: members.
pub(crate) const BOARD_MEMBERS: usize = 2;

/// Open invitations and keepers of a private room.
pub const PRIVATE_INVITATIONS: usize = 64;

/// Bytes of a file: 1 PiB, which JSON counts exactly.
pub const FILE_BYTES: u64 = 1 << 50;

/// Numbers that are tried for a name that is taken. Each costs a system call.
pub const FILE_NAME_TRIES: u32 = 10_000;

/// Bytes that are read at once: the greatest datagram and its length.
pub const TUNNEL_READ_BYTES: usize = 64 * 1024 + 2;

/// Reads or writes of one socket before the next one has its turn. Unit: calls.
pub const TUNNEL_CALLS: usize = 16;

/// Bytes of the name of a service. An IPv6 address with port and protocol has 51.
pub const SERVICE_NAME_BYTES: usize = 64;

/// Values of each option that grants a right, and grantees of a service. Unit: grants, of about 150 bytes.
pub const GRANTS: usize = 256;

/// Bytes of its file, to which an editor may have added a comment.
pub(crate) const WEB_TOKEN_FILE_BYTES: u64 = 1024;

// ---- the DHT ------------------------------------------------------------------------------------

/// Delay between the first two announcements of a room; it doubles each time ... Unit: time.
///
/// An announcement dials those of the `DHT_REPLICATION` nodes that are not neighbours: 60 kB. While the node still
/// discovers the DHT, it announces again anyway whenever the number of known nodes has doubled.
pub const DHT_PROVIDE_FIRST: Duration = Duration::from_secs(5 * 60);

/// ... up to this. Unit: time. Two renewals may be lost before the record expires.
pub const DHT_PROVIDE_MOST: Duration = Duration::from_secs(20 * 60);

/// Delay between the first two lookups of a room that has too few neighbours; it doubles each time ... Unit: time.
pub const DHT_LOOKUP_FIRST: Duration = Duration::from_secs(2);

/// ... up to this. Unit: time. A lookup asks about ten nodes, most of which have to be dialled for it: 60 kB.
pub const DHT_LOOKUP_MOST: Duration = Duration::from_secs(10 * 60);

/// The same on a metered line, and if the DHT is one relay at which this node can be reached. Unit: time.
///
/// A member that comes later finds this node by its own lookup.
pub(crate) const DHT_LOOKUP_RARE: Duration = Duration::from_secs(60 * 60);

/// A room that has enough neighbours is announced and looked up again no sooner than this, even if the number of known
/// nodes has doubled or this node has new addresses. Unit: time; a random part of up to a half is added or taken off.
///
/// Each time dials up to 24 nodes. When 67 nodes start together, the DHT that each knows doubles six times in half a
/// minute, and the addresses of each change twice. Its members learn new addresses by gossip.
pub const DHT_STEADY: Duration = Duration::from_secs(120);

/// Delay between two lookups of a room that has enough neighbours. Unit: time.
///
/// How long a room may stay split in two parts that do not know of each other.
pub const DHT_LOOKUP_SATISFIED: Duration = Duration::from_secs(20 * 60);

/// Queries for rooms that start in a row. Unit: queries, each of which opens up to two streams to a peer. In a small DHT they
/// all go to one peer and end at once, and that peer ends the connection beyond `STREAM_BURST`.
pub(crate) const DHT_QUERY_BURST: u32 = 12;

/// The time after which one more starts. That is a fifth of the streams that a peer accepts.
pub(crate) const DHT_QUERY_PACE: Duration = STREAM_INTERVAL.saturating_mul(10);

/// A node whose addresses have changed announces itself again, but not more often than this. Unit: time.
///
/// The addresses of a relay or an interface change within milliseconds of each other.
pub const DHT_PROVIDE_LEAST: Duration = Duration::from_millis(500);

const _: () = assert!(DHT_PROVIDE_MOST.as_secs() * 3 <= DHT_RECORD_TTL.as_secs());

const _: () = assert!(DHT_LOOKUP_FIRST.as_secs() < DHT_LOOKUP_MOST.as_secs());

const _: () = assert!(3 * DHT_STEADY.as_secs() / 2 < DHT_PROVIDE_FIRST.as_secs());

// ---- ports --------------------------------------------------------------------------------------

/// Channels of a tunnel between two nodes that announce their places. Unit: channels, each a file descriptor. One service gets
/// 1,205 of them.
pub(crate) const TUNNEL_PLACES: usize = 1280;

/// Channels of a service that have the full first window, and are served while files are scarce. Unit: channels. Further ones
/// are called extra.
pub(crate) const SERVICE_CHANNELS: usize = 32;

/// The limit of open files to which a node raises its own. Unit: file descriptors. A few full tunnels, and two for each
/// sender of datagrams.
pub(crate) const FILES_WANTED: u64 = 8192;

/// What extra channels leave to the rest of the node. Unit: file descriptors.
pub(crate) const FILES_RESERVED: u64 = 160;

/// Clients that wait at a forwarded TCP port, also while its node restarts. Unit: connections. The kernel caps it at
/// `net.core.somaxconn`.
pub(crate) const PORT_BACKLOG: i32 = 4096;

/// Senders to one forwarded UDP port. Unit: channels. The one that was silent longest makes way.
pub(crate) const PORT_SENDERS: usize = 1024;

/// What the kernel is asked to queue at a forwarded UDP port. Unit: bytes. A thousand queries in one burst.
pub(crate) const PORT_QUEUE_BYTES: usize = 512 * 1024;

/// The neighbours in each room that get this node's beats. The second one covers the seconds in which the first is replaced.
pub(crate) const WATCHERS: usize = 2;

/// How often `--offline-after` doubles while nodes are late. Then 5 s are about as slow as the default.
pub(crate) const PATIENCE_DOUBLINGS: u32 = 3;

/// The questions for living members that a calm room has. A newcomer causes a few, when it closes surplus connections.
pub(crate) const NEEDLESS_DOUBTS: Rate = Rate { burst: 3, interval: Duration::from_secs(5) };

/// The peers whose beats a node watches. The centre of a star has those of all its connections.
pub(crate) const WATCHED: usize = 128;

/// How long a node that meets nobody looks for members before it is ready. A cluster's DNS caches a missing name for 5 s.
pub(crate) const READY_ALONE: Duration = Duration::from_secs(10);
