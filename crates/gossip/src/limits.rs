//! The limits of the router that several modules share, or that warren needs: mesh sizes, memory and timing.
//!
//! [`Config`](crate::Config) overrides a few of them. Some concern our extensions of gossipsub:
//!
//! - `router/tree.rs` explains trees, parents and notes.
//! - `router/pace.rs` explains receipts, and when a peer is slow or has stalled.

use std::time::Duration;

/// Default maximum number of topics that a router can join at once.
pub const TOPICS: usize = 64;

/// The largest maximum number of topics that can be configured. Topics are found by linear search.
pub(crate) const MAX_TOPICS: usize = 1024;

/// Bytes that the transport is expected to accept for a stream before the peer reads them: yamux's initial
/// window.
pub const TRANSPORT_WINDOW: usize = 256 * 1024;

/// Time within which the transport is expected to notice a broken link, or a peer whose machine is gone.
pub const DEAD_LINK: Duration = Duration::from_secs(30);

/// Time after which a publisher gives up, if its peers' queues have been full without a break.
pub const PUBLISH_PATIENCE: Duration = Duration::from_secs(20);

/// Default number of peers in a topic's mesh, as gossipsub's D, D_low and D_high. A mesh below D_low is
/// filled up to D, and one above D_high is pruned to D. Without trees, each message arrives about D times.
///
/// libp2p uses 6, 5 and 12. Its meshes have 7 peers and a message arrives 6.2 times, and each copy costs CPU
/// time and uplink. When a third of the nodes leave at once, one node in 240 loses its whole mesh of 5 until
/// the next heartbeat. It gets the messages that it missed through IHAVE, or requests them from a peer.
pub const MESH: [usize; 3] = [5, 4, 8];

/// Number of peers that this node has dialled and that a mesh keeps when it is pruned: gossipsub's D_out.
pub const MESH_DIALLED: usize = 2;

const _: () = assert!(MESH_DIALLED < MESH[1]);

/// Minimum and maximum D that a user of warren may choose: 2 and 9. A warren node keeps connections to twelve
/// neighbours in a topic, so it has no use for a D_high above 12, which a D of 9 gives.
pub const MESH_DEGREES: [usize; 2] = [2, served(MESH[0]) - (MESH[2] - MESH[0])];

/// Returns D, D_low and D_high for another D, with the same distances as in [`MESH`].
pub const fn mesh_sizes(degree: usize) -> [usize; 3] {
    [degree, degree - (MESH[0] - MESH[1]), degree + (MESH[2] - MESH[0])]
}

/// Number of peers of a mesh that should forward messages and be in different networks, if the topic has such
/// peers.
pub(crate) const MESH_SOURCES: usize = 3;

/// Returns the number of neighbours to which an author with this D pushes its own messages: twelve by
/// default. That saves these neighbours a hop, and causes no additional copy.
pub const fn served(degree: usize) -> usize {
    2 * degree + 2
}

const _: () = assert!(MESH_SOURCES + MESH_DIALLED <= MESH[0]);

/// Maximum time for which the announcement of a periodic message is held back. With sensors that send every
/// 10 s, it can then share the packet of a later message, and needs none of its own.
pub(crate) const MAX_NOTE_DEFERRAL: Duration = Duration::from_secs(12);

// When a deferred announcement arrives, the peer must still remember that it has seen the message.
const _: () = assert!(2 * MAX_NOTE_DEFERRAL.as_secs() < SEEN_TIME.as_secs());

/// How long a node waits for its parent to deliver an announced message before requesting it. A lost packet
/// is retransmitted within that time.
pub(crate) const REQUEST_DELAY: Duration = Duration::from_millis(400);

/// A parent's copy of a message counts as late if it arrives this long after another peer's copy: its packet
/// was probably lost once. Jitter stays below this, and a retransmission on a link of 45 ms is above it. See
/// `router/spares.rs`.
pub const LATE: Duration = Duration::from_millis(75);

/// A copy that is this late must have waited in a full queue, since even a packet that was lost twice arrives
/// sooner. Spare copies, the second copies that guard against loss, would only fill that queue further.
pub(crate) const CONGESTED_DELAY: Duration = Duration::from_millis(1500);

/// Interval between heartbeats, which run only while there is work. A heartbeat repairs meshes and offers
/// messages (IHAVE) to peers outside them, so a peer that missed a message gets it this much later. New
/// subscribers are grafted at once.
pub const GOSSIP_HEARTBEAT: Duration = Duration::from_secs(2);

/// Default size of the largest RPC that is buffered whole, the same as in rust-libp2p. A longer RPC is read
/// field by field, and a longer field is skipped.
pub const GOSSIP_RPC_BYTES: usize = 64 * 1024;

/// Default size of the cache of recent messages, for all topics together. Queues share its copy of a message.
pub const STORE_BYTES: usize = 1024 * 1024;

/// How long a message stays in the cache. That is longer than messages are offered, because an idle node has
/// to wake up to drop them, and should do so rarely.
pub const STORE_TIME: Duration = Duration::from_secs(120);

/// Maximum number of message IDs in each of the two sets that detect duplicates, at about 10 bytes each. At
/// the 500 messages a second that a home router can verify, a set lasts 16 s. The caller has to catch a later
/// duplicate, as warren does with its replay filter.
pub const SEEN_IDS: usize = 8192;

/// How long new IDs enter the same set, and so how long an ID is remembered unless the sets fill up. It
/// exceeds the time for which peers offer a message, which would otherwise be requested again.
pub const SEEN_TIME: Duration = Duration::from_secs(40);

const _: () = assert!(SEEN_TIME.as_secs() > OFFER_AGAIN.as_secs() + OFFER_TIME.as_secs());

/// Number of message IDs that are remembered as known to one peer, at 8 bytes each. It covers the messages in
/// flight.
pub const PEER_IDS: usize = 256;

/// Target size of one write to a stream. yamux splits larger writes. The last message of a write may exceed
/// it.
pub const STREAM_WRITE: usize = 16 * 1024;

/// Bytes that are handed to a stream before it has to report progress. Further messages stay in the queue,
/// from which they can still be dropped if the peer gets them elsewhere.
pub const STREAM_WINDOW: usize = 2 * STREAM_WRITE;

/// Bytes of this node's own messages in one peer's queue at which publishers have to wait.
pub const PUBLISH_BYTES: usize = 256 * 1024;

/// Bytes of one peer's messages in another peer's queue at which the first peer is no longer read. Its own
/// queue for this node then fills up, which slows its publisher down.
pub const FORWARD_BYTES: usize = 256 * 1024;

/// Default limit of one peer's whole queue: messages forwarded from a full mesh, this node's own messages,
/// and answers. Only peers that keep reconnecting under new keys can exceed it. The queue is then dropped as
/// if its peer had stalled.
pub const QUEUE_BYTES: usize = (MESH[2] + 2) * FORWARD_BYTES;

/// Bytes of requested messages in one peer's queue at which further requests are ignored, by default.
pub const ANSWER_BYTES: usize = 256 * 1024;

/// How long a peer may neither read nor send while messages wait for it. Then it leaves all meshes, and its
/// queue is dropped.
///
/// This covers two receipts and a retransmission, and also the 32 KiB by which QUIC's window moves, at
/// 64 kbit/s.
pub const STALLED: Duration = Duration::from_secs(5);

/// Replaces [`STALLED`] for a peer that showed signs of life after it began to lag.
///
/// It is as long as TCP itself waits. The network queue of a slow link can hold seconds of data, and TCP's
/// acknowledgements of the peer's receipts wait in that queue. The queue fills up before the peer is
/// classified as slow, so this timeout has to apply earlier.
pub const STALLED_IF_SLOW: Duration = Duration::from_secs(14);

/// Minimum average rate, in bytes a second, of a peer that is waited for: 32 kbit/s.
///
/// All subscribers wait for the slowest peer of a mesh, which could otherwise hold up a topic by reading a
/// byte now and then.
pub(crate) const MIN_RATE: usize = 4 * 1024;

/// Bytes that a peer has to read, on average, for each heartbeat during which its stream is full.
pub const STALLED_BYTES: usize = MIN_RATE * GOSSIP_HEARTBEAT.as_secs() as usize;

/// Maximum credit, in bytes, that a peer can earn by reading faster than [`MIN_RATE`]. A forwarder needs it,
/// since it may read a whole window at once and then pause. As a result, a peer that sends receipts but reads
/// nothing is waited for 64 s (256 KiB at 4 KiB/s).
pub(crate) const CREDIT_BYTES: usize = TRANSPORT_WINDOW;

/// Maximum number of receipts for a peer that is not read because its messages wait for a slower peer. The
/// slower peer's receipts are passed on to it, so this is also the number of forwarders that a receipt can
/// pass. It is small, because forwarders that wait for each other in a cycle do so until the receipts are
/// used up.
pub(crate) const FORWARDED_RECEIPTS: u8 = 4;

/// Number of heartbeats after which a publisher may add one message to the full queue of a peer that is slow
/// but has not stalled. The stream of such a peer can stand still for longer than [`PUBLISH_PATIENCE`].
pub const PUBLISH_HEARTBEATS: u8 = 4;

const _: () = assert!(STALLED_BYTES <= STREAM_WRITE && 2 * GOSSIP_HEARTBEAT.as_secs() < STALLED.as_secs());

const _: () =
    assert!(2 * PUBLISH_HEARTBEATS as u64 * GOSSIP_HEARTBEAT.as_secs() < PUBLISH_PATIENCE.as_secs());

/// Maximum age of the messages that are offered at a heartbeat: two heartbeats, and some time in transit.
pub const OFFER_TIME: Duration = Duration::from_secs(5);

/// Maximum age of the messages that are offered to a peer after a lost connection, which may have died
/// unnoticed this long ago.
pub const OFFER_AGAIN: Duration = DEAD_LINK;

/// Maximum number of messages of one topic that are offered to a peer at once.
pub const OFFERED: usize = 2048;

/// Number of peers outside a mesh that are offered its messages at a heartbeat, unless a quarter of them is
/// more.
pub const OFFERED_PEERS: usize = 5;

/// Maximum number of IDs in one IHAVE. At 34 bytes each, they stay below [`CONTROL_RPC_BYTES`].
pub const IDS_PER_RPC: usize = 200;

/// Maximum length of a peer's message ID. The longest default of any implementation has 75 bytes; ours have
/// 32.
pub const ID_BYTES: usize = 128;

/// Maximum number of IDs in one IWANT. Each of them may have [`ID_BYTES`].
pub const IDS_PER_REQUEST: usize = 50;

/// Bytes of control messages after which a new RPC is begun. Other implementations reject an RPC with 16 KiB
/// of them.
pub const CONTROL_RPC_BYTES: usize = 7 * 1024;

/// Bytes of control messages that may wait for a peer, by default. A peer that provokes responses without
/// reading them gets no further ones.
pub const CONTROL_BYTES: usize = 128 * 1024;

const _: () = assert!(34 * IDS_PER_RPC <= CONTROL_RPC_BYTES && 2 * CONTROL_RPC_BYTES < 16 * 1024);

const _: () = assert!((ID_BYTES + 3) * IDS_PER_REQUEST <= CONTROL_RPC_BYTES);

const _: () = assert!(34 * OFFERED < CONTROL_BYTES);

/// Maximum number of message IDs that a peer may offer, request or refuse within a heartbeat. Each costs a
/// search.
pub const PEER_ID_BUDGET: usize = 4096;

/// Maximum number of messages that are requested from one peer within a heartbeat. The peer may not really
/// have them.
pub const WANTED_OF_PEER: usize = 1024;

/// Maximum number of messages that are requested from all peers within a heartbeat.
pub const WANTED: usize = 4 * WANTED_OF_PEER;

/// How long a peer may take to send any message after a request. Taking longer counts as a protocol
/// violation.
pub const PROMISE: Duration = Duration::from_secs(10);

/// Bytes that a peer may send within a heartbeat that serve no joined topic, such as messages of other
/// topics. A peer that sends more is not read for one heartbeat.
pub const USELESS_BYTES: usize = 128 * 1024;

/// How long a pruned peer must not graft again: libp2p's default.
pub const PRUNE_BACKOFF: Duration = Duration::from_secs(60);

/// The backoff that this node names when it leaves a topic. It is short, so that the node can come back.
pub const LEAVE_BACKOFF: Duration = Duration::from_secs(2);

/// The longest backoff that a peer can impose.
pub const MOST_BACKOFF: Duration = Duration::from_secs(600);

/// Margin that is added to a backoff before this node grafts again, since the two ends start timing at
/// different moments.
pub const BACKOFF_SLACK: Duration = Duration::from_secs(1);

/// Interval at which a tenth of a peer's offences is forgiven.
pub const SCORE_DECAY: Duration = Duration::from_secs(10);

/// Interval between the rounds in which subscriptions and GRAFTs are repeated to mesh peers.
pub const GREETING: Duration = Duration::from_secs(5 * 60);

/// Maximum number of disconnected peers whose scores and subscriptions are remembered, at about 500 bytes
/// each.
pub const FORMER_PEERS: usize = 64;

/// How long a disconnected peer is remembered.
pub const FORMER_TIME: Duration = Duration::from_secs(120);

/// Size of a message's data from which on other peers are told not to send it (IDONTWANT): libp2p's default.
/// For a shorter message, that would cost more than the copy.
pub const IDONTWANT_BYTES: usize = 1000;

/// Number of consecutive stream failures after which a connection counts as not supporting gossipsub.
pub const STREAM_TRIES: u8 = 5;

/// Time for a peer to notice that one of its connections has closed, and to open a stream on the remaining
/// one.
pub const STREAM_EXPECTED: Duration = Duration::from_secs(1);

/// Maximum number of separate ranges in a set of one author's message numbers, at 8 bytes each. Each lost
/// connection can add a range, until the missing messages are fetched from a peer's stored history.
pub const SPANS: usize = 16;
