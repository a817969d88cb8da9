//! Limits of clocks, members, authors, readers, and the order in which messages are delivered.

use std::time::Duration;

use warren_base::limits::HISTORY_AGE;
use warren_gossip::internal::limits::{GOSSIP_RPC_BYTES, PUBLISH_HEARTBEATS, STALLED_BYTES};
use warren_model::limits::{
    CLOCK_AHEAD, CLOCK_RESERVE, EDITS, ENVELOPE_BYTES, FRAME_SIZES, KEY_BYTES, NICK_BYTES, ROOM_NAME_BYTES,
    SIGNATURE_BYTES, TEXT_BYTES,
};
use warren_net::internal::{
    connections::limits::{BROWSER_ADDRESS_BYTES, IDENTIFY_ADDRESS_BYTES, IDENTIFY_BYTES},
    relay::limits::RELAY_SLOW_BURST,
};

/// Maximum value of `--author-rate`, in messages per second.
pub const AUTHOR_RATE_MOST: u64 = 1000;

// An identify message has to fit even with the addresses for browsers. `25 * 48` is for its protocol names.
const _: () =
    assert!(IDENTIFY_ADDRESS_BYTES + BROWSER_ADDRESS_BYTES + 25 * 48 + KEY_BYTES + 256 < IDENTIFY_BYTES);

const _: () = assert!(GOSSIP_RPC_BYTES >= 3 * ENVELOPE_BYTES);

// A peer that reads just fast enough not to count as stalled reads a whole envelope in `PUBLISH_HEARTBEATS`.
const _: () = assert!(ENVELOPE_BYTES < STALLED_BYTES * PUBLISH_HEARTBEATS as usize);

/// Maximum size of a file of room names, in bytes: enough for 900 of the longest names.
pub const ROOM_NAMES_FILE_BYTES: u64 = 64 * 1024;

// ---- rooms and messages -------------------------------------------------------------------------

const _: () = assert!((EDITS as usize + 1) * (FRAME_SIZES[1] + 160) < TEXT_BYTES);

/// Maximum bytes of an edited text. The correction for an edit carries both this text and the message's
/// replacement. In a private room the replacement is a frame itself, and 4 KiB is the largest of
/// `FRAME_SIZES` that fits.
pub(crate) const EDIT_BYTES: usize = 3000;

const _: () = assert!(EDIT_BYTES + 1024 < FRAME_SIZES[2]);

const _: () =
    assert!(ENVELOPE_BYTES >= TEXT_BYTES + NICK_BYTES + ROOM_NAME_BYTES + KEY_BYTES + SIGNATURE_BYTES + 64);

/// Maximum number of messages validated before other events get a turn. Each may cost a signature check.
pub(crate) const VALIDATED_PER_TURN: usize = 16;

/// Maximum number of authors whose recent timestamps the replay filter remembers. Of an evicted author only
/// the latest timestamp is kept, see `TRACES` in `replay.rs`. This takes at most `AUTHORS * (REPLAY_WINDOW *
/// 8 + 120)` bytes: 1.2 MB.
pub(crate) const AUTHORS: usize = 1024;

/// Silence after which the replay filter keeps only an author's latest timestamp. By then, the author's
/// messages have left a history with the default settings.
pub(crate) const AUTHOR_SILENCE: Duration = HISTORY_AGE;

/// How far the first message of an unknown author may be behind this node's time. An older message counts as
/// stale, since a replay cannot be distinguished from a new peer with a wrong clock.
pub const STALE_AFTER: Duration = Duration::from_secs(10 * 60);

/// Replaces [`STALE_AFTER`] while the table of `TRACES` is full, and then also limits how far the message may
/// be ahead. Clocks that NTP sets are less than a second off. Within this time, gossipsub remembers the
/// message itself: see `SEEN_IDS`.
pub(crate) const CLOCK_SLACK: Duration = Duration::from_secs(10);

/// Replaces `CLOCK_RESERVE` on a node whose wall clock is behind its timestamps, so that each timestamp is
/// just the previous one plus 1. That lasts long, since each millisecond has 65,536 timestamps.
pub(crate) const CLOCK_COUNT: Duration = Duration::from_secs(1);

/// Maximum burst of writes of the upper bound, besides the writes at the start and at a clean shutdown. A
/// clock that is set during boot needs two or three.
pub(crate) const CLOCK_SAVES: u32 = 3;

const _: () = assert!(CLOCK_RESERVE.as_secs() < CLOCK_AHEAD.as_secs());

/// Minimum time between two presence announcements of this node in one room.
pub const PRESENCE_INTERVAL: Duration = Duration::from_secs(10);

/// How often a member repeats its announcement: 30 quiet members cost a node about 5 kB a minute.
pub const PRESENCE_REPEAT: Duration = Duration::from_secs(10 * 60);

/// How long a member that is not a neighbour may be silent before it expires. Two announcements may get lost.
pub(crate) const MEMBER_SILENCE: Duration = Duration::from_secs(32 * 60);

/// Maximum random delay before a member answers a new member.
pub const PRESENCE_DELAY: Duration = Duration::from_secs(2);

const _: () = assert!(MEMBER_SILENCE.as_secs() > 3 * PRESENCE_REPEAT.as_secs());

const _: () = assert!(EVENT_BYTES > 16 * ENVELOPE_BYTES);

const _: () = assert!(CONTROL_EVENT_BYTES > 16 * ENVELOPE_BYTES);

// ---- delivery -----------------------------------------------------------------------------------

/// How long the first messages of a run wait for further answers, in case earlier messages exist.
pub(crate) const ORDER_SETTLE: Duration = Duration::from_secs(4);

/// How long the node waits for the messages of a hole, unless all members have answered. A neighbour may yet
/// get the messages from its own neighbours. After this time, the neighbours are asked once more.
pub(crate) const ORDER_PATIENCE: Duration = Duration::from_secs(20);

/// Maximum wait for the messages of a hole. It applies while this node has no neighbour, while exchanges keep
/// going, or while neighbours are still fetching.
pub(crate) const ORDER_MAX_WAIT: Duration = Duration::from_secs(10 * 60);

/// How long a publisher that wants a confirmation waits for a member that makes no progress.
pub const CONFIRM_PATIENCE: Duration = Duration::from_secs(10);

/// Maximum wait for a confirmation while messages are being acknowledged. 1 MB in the buffers of a 32 kbit/s
/// link takes 4 minutes.
pub const CONFIRM_PATIENCE_MOST: Duration = Duration::from_secs(5 * 60);

const _: () = assert!(CONFIRM_PATIENCE.as_secs() < DELIVERY.as_secs());

/// Maximum number of messages in one envelope. As events, they take a quarter of a reader's queue.
pub const BATCH_MESSAGES: usize = 512;

/// Maximum number of clients whose next messages may be chained to their earlier ones. Chained messages are
/// dropped unless the earlier ones were all sent, so that they cannot overtake those. The number is more than
/// the control socket accepts. A client that is forgotten sends its messages again.
pub(crate) const CHAINED_CLIENTS: usize = MAX_CLIENTS + 32;

// ---- presence -----------------------------------------------------------------------------------

/// Maximum size of a room in which the node asks the others about a lost member. In a larger room, members
/// come and go all the time, and each would cost all others several messages.
pub(crate) const WATCHED_MEMBERS: usize = 128;

/// Maximum number of members of a small room. They all stay connected, so when one connection is lost, the
/// node can afford to ask about every member that is not a neighbour.
pub(crate) const FEW_MEMBERS: usize = 16;

/// Minimum time between a member's last announcement and the one with which it answers a question about it.
pub(crate) const MISSING_ANSWER_INTERVAL: Duration = Duration::from_secs(5);

/// How long a member has to answer a question about it. With the delay before the question, and the time to notice a
/// dead link, a dead member is removed after 45 s.
pub(crate) const MISSING_ANSWER_TIMEOUT: Duration = Duration::from_secs(12);

const _: () = assert!(2 * MISSING_ANSWER_INTERVAL.as_secs() < MISSING_ANSWER_TIMEOUT.as_secs());

/// How far the time of a question about a missing member may differ from this node's clock. An older question
/// is stale, and so might not reach the member.
pub(crate) const MISSING_QUESTION_MAX_AGE: Duration = Duration::from_secs(60);

const _: () = assert!(RELAY_SLOW_BURST as usize * 1024 > ENVELOPE_BYTES);

// ---- hubs and leaves ----------------------------------------------------------------------------

/// How long an enrolment or a leaf's acknowledgement stays uncommitted, so that those of many leaves share a
/// commit.
pub(crate) const BRIDGE_COMMIT_DELAY: Duration = Duration::from_millis(250);

// ---- clients and their readers ------------------------------------------------------------------

/// Maximum number of events queued for one slow reader. Further events are dropped and counted.
pub const EVENTS: usize = 8192;

/// Maximum size of the events queued for one slow reader, in bytes, estimated from their texts.
pub const EVENT_BYTES: usize = 4 * 1024 * 1024;

/// Default number of messages in the answer to a request for history.
pub const HISTORY_SHOWN: usize = 50;

/// Time after which a command that sends several messages is answered even if it has sent only some of them,
/// so that its client knows that the node is alive.
pub const SEND_MESSAGES_TIME: Duration = Duration::from_secs(5);

/// Maximum size of the events queued for one client of the control socket, counted by their texts: about
/// 3,000 chat lines. The clients beyond the first eight may get less, depending on the memory budget.
pub const CONTROL_EVENT_BYTES: usize = 1024 * 1024;

/// How long a node that stops after sending messages waits until peers have received them. That is enough for
/// a full queue at 1 Mbit/s, and `CONTROL_TIMEOUT` is longer.
pub const DELIVERY: Duration = Duration::from_secs(20);

/// Interval at which a stopping node checks, during `DELIVERY`, whether its streams have accepted the
/// messages.
pub const DELIVERY_LOOK: Duration = Duration::from_millis(50);

/// Size in bytes up to which a reader's queue is filled with events from the history. Refilling starts when
/// half of them are read.
pub const FEED_BYTES: usize = 128 * 1024;

/// A recovered message that is younger than this counts as merely late, and is shown like any other. This
/// covers the time until a dead connection is noticed (`DEAD_LINK`), and the time to find another path.
pub const HISTORY_YOUNG: Duration = Duration::from_secs(120);

/// Maximum number of clients of the control socket on any machine. Each message is offered to each client, and
/// for this many that takes about as long as verifying the message.
pub const MAX_CLIENTS: usize = 1024;

/// Age at which a message from another node is dropped if it has QoS 0 and is not retained. It is long enough
/// to replace a connection.
pub const MQTT_STALE_AGE: Duration = Duration::from_secs(15);
