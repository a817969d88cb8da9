//! Limits of gossipsub: the mesh, its memory and its pace.

use std::time::Duration;

/// Default maximum number of topics that a router can join at once.
pub const TOPICS: usize = 64;

/// The largest maximum number of topics that can be configured. Topics are found by linear search.
pub(crate) const MAX_TOPICS: usize = 1024;

/// Bytes that the transport is expected to accept for a stream before the peer reads them: yamux's initial window.
pub const TRANSPORT_WINDOW: usize = 256 * 1024;

/// What a user can rely on: a link that was cut is noticed within this, and so is a peer whose machine is gone.
pub const DEAD_LINK: Duration = Duration::from_secs(30);

/// A publisher gives up when its peers' queues have been full for this long without a break.
pub const PUBLISH_PATIENCE: Duration = Duration::from_secs(20);

/// Peers in a room's mesh: about as many copies of a message arrive from peers without trees. Unit: peers. gossipsub's D, D_low and
/// D_high: a mesh below the second is filled up to the first, one above the third is pruned to the first.
///
/// libp2p has 6, 5 and 12: its meshes have 7 peers, and a message arrives 6.2 times; each copy costs CPU time and
/// uplink. When a third of the nodes leave at once, one node in 240 loses its whole mesh of 5 until the next heartbeat.
/// It gets the messages that it missed by IHAVE, or asks a peer for them.
pub const MESH: [usize; 3] = [5, 4, 8];

/// Peers of a large mesh that this node dialled and that stay when it is pruned: gossipsub's D_out.
pub const MESH_DIALLED: usize = 2;

const _: () = assert!(MESH_DIALLED < MESH[1]);

/// The least and the greatest D that a user may choose. Unit: peers. A node keeps twelve neighbours, and so has no use
/// for a larger mesh.
pub const MESH_DEGREES: [usize; 2] = [2, served(MESH[0]) - (MESH[2] - MESH[0])];

/// [`MESH`] for another D.
pub const fn mesh_sizes(degree: usize) -> [usize; 3] {
    [degree, degree - (MESH[0] - MESH[1]), degree + (MESH[2] - MESH[0])]
}

/// Peers of a mesh that should forward messages and be in different networks, if the room has such. Unit: peers.
pub(crate) const MESH_SOURCES: usize = 3;

/// A peer of a mesh is idle when so many messages have come from others only. A quiet room makes nobody idle.
pub(crate) const IDLE_MESSAGES: u8 = 32;

/// A peer that sends or announces one of so many messages is not idle. In a busy room an honest one has about every second.
pub(crate) const IDLE_SHARE: u8 = 8;

/// Neighbours to which an author with this D pushes its messages: all twelve by default. That saves them a hop, and
/// costs the room no copy.
pub const fn served(degree: usize) -> usize {
    2 * degree + 2
}

const _: () = assert!(MESH_SOURCES + MESH_DIALLED <= MESH[0]);

/// How long an author pushes to its mesh only, after all peers of it were slow: that is its own uplink.
pub(crate) const NARROW: Duration = Duration::from_secs(10 * 60);

/// Authors of all rooms for which a node remembers its parent, about 88 bytes each. A peer can choke [`PEER_IDS`] of them. The messages of
/// others go to the whole mesh.
pub(crate) const ROUTES: usize = 2 * PEER_IDS;

/// How long a parent stays at least. Longer than a message spreads, or two nodes could choose each other.
pub(crate) const PARENT_HELD: Duration = Duration::from_secs(1);

/// One of so many messages is pushed to a peer that has choked it, in case that its path has become the faster one. That costs 0.06
/// copies for each delivery.
pub(crate) const PROBED: u32 = 64;

/// How long notes wait for other bytes to ride along with: between half of this and all of it ...
pub(crate) const NOTE_DELAY: Duration = Duration::from_millis(500);

/// ... and until a peer of a mesh was sent nothing for this long, any other one for a heartbeat. A packet of its own costs as much
/// as 17 notes, and wakes both ends.
pub(crate) const NOTE_PACE: Duration = Duration::from_secs(1);

/// How long the announcement of a periodic message waits. Sensors that send every 10 s then need no packet for it.
pub(crate) const NOTE_DEFERRED: Duration = Duration::from_secs(12);

// The peer still knows that it has had the message.
const _: () = assert!(2 * NOTE_DEFERRED.as_secs() < SEEN_TIME.as_secs());

/// An author's messages within this time are one burst, and a period may vary as much: a script's start and a mobile line's jitter.
pub(crate) const BURST: Duration = Duration::from_millis(500);

/// The least pause between periodic bursts. A faster stream would fall many messages behind in [`NOTE_DEFERRED`].
pub(crate) const LEAST_PERIOD: Duration = Duration::from_secs(4);

/// Notes about so many bytes of messages wait no longer: in a flood, the store soon loses what they announce.
pub(crate) const NOTED_BYTES: usize = STORE_BYTES / 32;

/// How long an announced message is left to the parent before it is asked for: a lost packet is repeated within that.
pub(crate) const AWAITED: Duration = Duration::from_millis(400);

/// The same if another peer has been asked.
pub(crate) const AWAITED_AGAIN: Duration = Duration::from_secs(1);

/// Announced messages of one peer that are waited for, 32 bytes each. With more, the oldest are asked for at once.
pub(crate) const AWAITED_IDS: usize = 128;

/// A parent's copy that comes this long after another peer had the message was probably lost once. Jitter stays below this, and a
/// repetition on a line of 45 ms above: see `router/spares.rs`.
pub const LATE: Duration = Duration::from_millis(75);

/// A copy that is this late has waited in a full queue, which spare copies would fill further. A packet that was lost twice is faster.
pub(crate) const CONGESTED: Duration = Duration::from_millis(1500);

/// Messages that may come twice for each late one. Spares therefore stay while more than 0.4 % are late.
pub(crate) const SPARED: u16 = 256;

/// The most that can be saved up: losses come at random. Unit: messages.
pub(crate) const MOST_SPARED: u16 = 3 * SPARED;

/// Bytes of the largest message that may come twice: one packet.
pub(crate) const SPARED_BYTES: usize = 1200;

/// Bytes from one peer within a heartbeat above which traffic is bulk. There the next packets soon reveal a lost one.
pub(crate) const BULK_BYTES: usize = 32 * 1024;

/// How long there are no spares after bulk traffic or congestion.
pub(crate) const SPARES_SUSPENDED: Duration = Duration::from_secs(10);

/// An author gets a spare if its messages follow each other within this. Finding one costs a copy from each peer of the mesh, which
/// a member that only announces itself is not worth.
pub(crate) const BUSY_AUTHOR: Duration = Duration::from_secs(12);

/// Another spare is sought at this message in a row that came only once ...
pub(crate) const SPARE_MISSED: u8 = 4;

/// ... and again after so many, since there may be no second path. Unit: messages.
pub(crate) const SPARE_SOUGHT: u8 = 32;

/// Messages from a history for which it is noted whether a peer has them, too; 16 bytes each. With more, it counts as lacking some.
pub(crate) const UNCONFIRMED: usize = 32;

/// Interval of gossipsub's heartbeats, while there is something to do. They repair meshes and offer messages (IHAVE) to
/// peers outside of them, so a peer that missed a message gets it this much later. New members are grafted at once.
pub const GOSSIP_HEARTBEAT: Duration = Duration::from_secs(2);

/// Bytes of one RPC that is held whole: rust-libp2p's default. A longer one is read field by field, and a longer field is
/// skipped.
pub const GOSSIP_RPC_BYTES: usize = 64 * 1024;

/// Bytes of an RPC that is read at all. A peer that sends a longer one loses its connection.
///
/// go-libp2p sends up to 1 MiB. js-libp2p puts all messages that one RPC requests into one answer, and accepts 4 MiB itself.
pub(crate) const GOSSIP_LONG_RPC_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of recent messages, of all rooms, for peers that ask for them. A queue that holds one of them shares it.
pub const STORE_BYTES: usize = 1024 * 1024;

/// How long they are kept, at most. Peers are offered them for less, but an idle node wakes to drop them.
pub const STORE_TIME: Duration = Duration::from_secs(120);

/// Message IDs that are remembered in one of two sets, about 10 bytes each. At the 500 messages a second that a router can
/// verify they last 16 s. A message that returns later is caught by the caller, as warren does with its replay filter.
pub const SEEN_IDS: usize = 8192;

/// How long IDs enter the same set, and at least how long each is remembered: longer than a peer offers its message, which
/// would be sent again otherwise.
pub const SEEN_TIME: Duration = Duration::from_secs(40);

const _: () = assert!(SEEN_TIME.as_secs() > OFFER_AGAIN.as_secs() + OFFER_TIME.as_secs());

/// Message IDs that a peer is known to have, 8 bytes each: as many as are on their way.
pub const PEER_IDS: usize = 256;

/// Bytes for one write to a stream, unless a single message is longer: yamux splits larger ones.
pub const STREAM_WRITE: usize = 16 * 1024;

/// Bytes that wait for a stream outside of the queue. The rest can still be dropped when the peer gets it from another one.
pub const STREAM_WINDOW: usize = 2 * STREAM_WRITE;

/// Bytes of this node's own messages that wait for one peer. Publishers are slowed down while there are more.
pub const PUBLISH_BYTES: usize = 256 * 1024;

/// Bytes of one peer's messages that wait for another one. The first one is read no further while there are more, so its own
/// queue for this node fills up, and its publisher is slowed down.
pub const FORWARD_BYTES: usize = 256 * 1024;

/// Bytes that wait for one peer in all: those of a whole mesh, its own and answers. Only peers that come and go under new keys
/// can exceed that, and then the queue is dropped as if the peer had stalled.
pub const QUEUE_BYTES: usize = (MESH[2] + 2) * FORWARD_BYTES;

/// Bytes of messages that a peer asked for and that wait for it. Further requests are ignored.
pub const ANSWER_BYTES: usize = 256 * 1024;

/// A peer that takes nothing and sends nothing for this long while messages wait leaves all meshes, and its queue is dropped.
///
/// That is the time of two receipts and a repeated packet, and of the 32 KiB by which QUIC's window moves at 64 kbit/s.
pub const STALLED: Duration = Duration::from_secs(5);

/// The same for a peer that was still alive when it lagged. As long as TCP waits itself: the queue of a slow link can hold seconds
/// of data, and the acknowledgements of the peer's receipts wait in it. That queue fills before [`SLOW_HEARTBEATS`] have passed.
pub const STALLED_IF_SLOW: Duration = Duration::from_secs(14);

/// How long a fast peer can seem alive after it has stopped, because its last packets are still on their way.
pub(crate) const LAST_SIGNS: Duration = Duration::from_millis(250);

/// A peer is slow after so many heartbeats in which it was alive, was waited for, and took less than a window (1 Mbit/s). A
/// fast one that stops has two of them at most.
pub(crate) const SLOW_HEARTBEATS: u8 = 3;

/// The least average rate of a peer that is waited for: 32 kbit/s. Unit: bytes a second.
///
/// All members wait for the slowest peer of a mesh, which could otherwise hold a room up with a byte now and then.
pub(crate) const LEAST_RATE: usize = 4 * 1024;

/// Bytes that a peer has to take for each heartbeat that messages wait for it, on average.
pub const STALLED_BYTES: usize = LEAST_RATE * GOSSIP_HEARTBEAT.as_secs() as usize;

/// Bytes that a peer can have taken ahead of that average. A forwarder may read a whole window at once and then pause. So a peer
/// that claims to read and takes nothing is waited for 64 s.
pub(crate) const CREDIT_BYTES: usize = TRANSPORT_WINDOW;

/// Bytes from one peer within a heartbeat from which on it gets receipts. A chat stays below that, and wakes nobody for them.
pub(crate) const RECEIPT_BYTES: usize = STALLED_BYTES / 2;

/// Heartbeats with a receipt after that. Unit: receipts. While TCP repeated lost packets at 64 kbit/s, nothing could be read
/// for 11 s.
pub(crate) const RECEIPTS: u8 = 8;

/// The same for a peer that is not read because of a slower one, and so the forwarders that a receipt passes. Few: forwarders
/// that wait for each other in a circle do so until these are sent.
pub(crate) const FORWARDED_RECEIPTS: u8 = 4;

/// After so many heartbeats a publisher may add one message to a full queue, whose peer is slow and has not stalled. The stream
/// of such a peer can stand still for longer than [`PUBLISH_PATIENCE`].
pub const PUBLISH_HEARTBEATS: u8 = 4;

const _: () = assert!(STALLED_BYTES <= STREAM_WRITE && 2 * GOSSIP_HEARTBEAT.as_secs() < STALLED.as_secs());

const _: () =
    assert!(2 * PUBLISH_HEARTBEATS as u64 * GOSSIP_HEARTBEAT.as_secs() < PUBLISH_PATIENCE.as_secs());

/// How old the messages are that a peer is offered at a heartbeat: those of the last two, and some time on the way.
pub const OFFER_TIME: Duration = Duration::from_secs(5);

/// The same for a peer that lost a connection: it may have died this long ago, unnoticed.
pub const OFFER_AGAIN: Duration = DEAD_LINK;

/// Messages offered to a peer at once, of one room.
pub const OFFERED: usize = 2048;

/// Peers outside of a mesh that are offered its messages at a heartbeat, or a quarter of them if that is more.
pub const OFFERED_PEERS: usize = 5;

/// Offered IDs in one RPC. At 34 bytes each, they stay below [`CONTROL_RPC_BYTES`].
pub const IDS_PER_RPC: usize = 200;

/// Bytes of a message ID. The longest that an implementation makes by default has 75; warren's have 32.
pub const ID_BYTES: usize = 128;

/// Requested IDs in one RPC, which may be the longest.
pub const IDS_PER_REQUEST: usize = 50;

/// Bytes of control messages after which an RPC is closed. Others refuse RPCs with 16 KiB of them.
pub const CONTROL_RPC_BYTES: usize = 7 * 1024;

/// Bytes of control messages that wait for a peer. One that provokes responses and does not read them gets no more.
pub const CONTROL_BYTES: usize = 128 * 1024;

const _: () = assert!(34 * IDS_PER_RPC <= CONTROL_RPC_BYTES && 2 * CONTROL_RPC_BYTES < 16 * 1024);

const _: () = assert!((ID_BYTES + 3) * IDS_PER_REQUEST <= CONTROL_RPC_BYTES);

const _: () = assert!(34 * OFFERED < CONTROL_BYTES);

/// Message IDs that a peer may name within a heartbeat, to offer, request or refuse messages. Each costs a search.
pub const PEER_ID_BUDGET: usize = 4096;

/// Messages that one peer is asked for within a heartbeat: it may not have them at all.
pub const WANTED_OF_PEER: usize = 1024;

/// Messages that all peers are asked for within a heartbeat.
pub const WANTED: usize = 4 * WANTED_OF_PEER;

/// How long a peer may take to send the first of the messages that it offered. Later counts as a breach of the protocol.
pub const PROMISE: Duration = Duration::from_secs(10);

/// Bytes within a heartbeat that serve no room of this node, such as messages of other topics. A peer that sends more is not
/// read until the next one.
pub const USELESS_BYTES: usize = 128 * 1024;

/// How long a pruned peer must not graft again: libp2p's default.
pub const PRUNE_BACKOFF: Duration = Duration::from_secs(60);

/// The same after this node left a room: short, so that it can come back.
pub const LEAVE_BACKOFF: Duration = Duration::from_secs(2);

/// The longest such time that a peer can impose.
pub const MOST_BACKOFF: Duration = Duration::from_secs(600);

/// This is added to a peer's time, since its clock began earlier.
pub const BACKOFF_SLACK: Duration = Duration::from_secs(1);

/// A tenth of a peer's offences is forgiven after this.
pub const SCORE_DECAY: Duration = Duration::from_secs(10);

/// Subscriptions and mesh are confirmed after this.
pub const GREETING: Duration = Duration::from_secs(5 * 60);

/// On a stream that lasts, they are confirmed again only in one of so many rounds: nothing is lost there.
pub(crate) const GREETING_ROUNDS: u8 = 6;

/// Peers that are remembered after they disconnected, with their scores and subscriptions. About 500 bytes each.
pub const FORMER_PEERS: usize = 64;

/// How long they are remembered.
pub const FORMER_TIME: Duration = Duration::from_secs(120);

/// Bytes of a message from which on other peers are told not to send it (IDONTWANT): libp2p's default. For a shorter one that
/// would cost more than the copy.
pub const IDONTWANT_BYTES: usize = 1000;

/// Streams to a peer that may fail in a row before it counts as one without gossipsub.
pub const STREAM_TRIES: u8 = 5;

/// For a peer to notice that one of its connections has ended, and to open a stream on the other one. Unit: time.
pub const STREAM_EXPECTED: Duration = Duration::from_secs(1);

/// For a peer to replace a stream that was reset. Then its connection is closed: js-libp2p would stay silent on it. Unit: time.
pub(crate) const STREAM_REPLACED: Duration = Duration::from_secs(10);

/// Separate ranges of one author's lines that are noted for acknowledgements, at 8 bytes each. Each lost connection can add one,
/// until the history fills the hole.
pub const SPANS: usize = 16;

/// The same for lines that wait for their turn. A peer that compares by time sends the messages of one millisecond in any
/// order, so every second one of the 5,000 that it compares may be missing for a moment.
pub(crate) const WAITING_SPANS: usize = 2500 + SPANS;
