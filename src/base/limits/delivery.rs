//! Limits of the order in which messages are delivered, and of the readers that follow it.

use std::time::Duration;

use super::{
    CONTROL_EVENT_BYTES, CONTROL_TIMEOUT, DELIVERY, HISTORY_PACE, HISTORY_SYNC_BYTES, LINE_BYTES, MEMBERS,
    PUBLISH_PATIENCE,
};

/// Authors of a room of which a cursor has a position, at 40 bytes each.
pub(crate) const CURSOR_AUTHORS: usize = MEMBERS;

/// Characters of a position as text, with the space before it.
pub(crate) const CURSOR_WORD_CHARS: usize = 60;

const _: () = assert!((CURSOR_AUTHORS + 1) * CURSOR_WORD_CHARS < LINE_BYTES);

/// Authors of a room whose messages are put in order, at 250 bytes each. The one that was silent longest makes way.
pub(crate) const ORDER_AUTHORS: usize = MEMBERS;

/// Those of them that may have been silent for [`super::AUTHOR_SILENCE`]. If one of these returns, what it said meanwhile is a gap.
pub(crate) const ORDER_SILENT_AUTHORS: usize = 64;

/// Readers of a room whose cursors tell which messages from before are worth waiting for.
pub(crate) const ORDER_READERS: usize = 4;

/// The messages that wait for earlier ones may take this part of `--keep-bytes`, in all rooms together ...
pub(crate) const ORDER_SHARE: usize = 4;

/// ... and at least so many bytes: what one exchange brings in any order. Beyond that, the author with the most gives up a hole.
pub(crate) const ORDER_BYTES: usize = 3 * HISTORY_SYNC_BYTES / 2;

/// Bytes that a waiting message costs beside its content.
pub(crate) const ORDER_ITEM_BYTES: usize = 448;

/// How long a hole is left to gossip before neighbours are asked, and how often waiting messages are looked at. Copies that take
/// different paths overtake each other by less.
pub(crate) const ORDER_TICK: Duration = Duration::from_millis(100);

/// Neighbours that are asked for missing messages in one round.
pub(crate) const ORDER_ASKED: usize = 4;

/// The least time between two rounds: neighbours allow one exchange in [`HISTORY_PACE`], beside a burst.
pub(crate) const ORDER_PACE: Duration = HISTORY_PACE;

/// How long the first messages of a run wait for further answers, in case something came before them.
pub(crate) const ORDER_SETTLE: Duration = Duration::from_secs(4);

/// How long a hole is waited for, unless its author has answered: a neighbour may yet get the messages from its own neighbours.
/// Then they are asked once more.
pub(crate) const ORDER_PATIENCE: Duration = Duration::from_secs(20);

/// The same if a neighbour that was asked does not answer. After an outage it is busy with its own recovery, and refuses.
pub(crate) const ORDER_SILENCE: Duration = Duration::from_secs(60);

/// The same while this node has no neighbour, while exchanges go on and on, or while neighbours are still fetching.
pub(crate) const ORDER_PATIENCE_MOST: Duration = Duration::from_secs(10 * 60);

/// Entries of the history that are passed over for one reader before other events have their turn.
pub(crate) const FEED_PASSED: usize = 4096;

/// One that is decoded counts as so many.
pub(crate) const FEED_DECODED: usize = 32;

/// Bytes of events up to which a reader's queue is filled from the history. That begins when half of them are read.
pub(crate) const FEED_BYTES: usize = 128 * 1024;

/// Bytes of the latest messages from before that a terminal or a page gets at once, beside retained values.
pub(crate) const EARLIER_BYTES: usize = CONTROL_EVENT_BYTES / 4;

/// How long a publisher that wants a confirmation waits for a member that makes no progress.
pub(crate) const CONFIRM_PATIENCE: Duration = Duration::from_secs(10);

/// The longest that it waits while lines are being acknowledged: 1 MB in the buffers of a link of 32 kbit/s takes 4 minutes.
pub(crate) const CONFIRM_PATIENCE_MOST: Duration = Duration::from_secs(5 * 60);

/// How often it compares histories with the members that have not acknowledged its lines.
pub(crate) const CONFIRM_AGAIN: Duration = HISTORY_PACE;

/// How long a neighbour of an older version has to stay if it may be a `warren pub`, which leaves within half a second.
pub(crate) const CONFIRM_STAY: Duration = Duration::from_secs(1);

/// Separate ranges of one author's lines that are noted for acknowledgements, at 8 bytes each. Each lost connection can add one,
/// until the history fills the hole.
pub(crate) const SPANS: usize = 16;

/// Members of a room that were left behind, and are remembered for that.
pub(crate) const LAGGING: usize = 16;

const _: () = assert!(CONFIRM_PATIENCE.as_secs() < DELIVERY.as_secs());

/// Lines that share an envelope at most. As events they take a quarter of a reader's queue.
pub(crate) const BATCH_LINES: usize = 512;

/// How long a neighbour that has not announced itself may be of 0.1 or 0.2, and so prevents batches. Other libp2p programs never do.
pub(crate) const BATCH_UNSURE: Duration = Duration::from_secs(3);

/// Messages that a face gives the node before it waits for an answer, and commands that are queued for the node.
pub(crate) const SENDS: usize = 128;

/// Bytes of the longest line that counts among them. A few longer ones fill an envelope.
pub(crate) const SEND_BYTES: usize = 1024;

/// After so long, a command with several lines is answered with those that are sent, so that its client hears of the node.
pub(crate) const SEND_LINES_TIME: Duration = Duration::from_secs(5);

const _: () = assert!(SEND_LINES_TIME.as_secs() + PUBLISH_PATIENCE.as_secs() < CONTROL_TIMEOUT.as_secs());
