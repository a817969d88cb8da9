//! Limits of envelopes, members, authors, and the order in which messages are delivered.

use std::time::Duration;

use crate::{
    base::{
        limits::HISTORY_AGE,
        model::limits::{MEMBERS, MUTED, NICK_BYTES, PEER_ID_CHARS, ROOM_NAME_BYTES, TEXT_BYTES},
    },
    engine::{
        api::limits::EVENT_BYTES,
        limits::{CONTROL_EVENT_BYTES, DELIVERY},
    },
    net::{
        connections::limits::{BROWSER_ADDRESS_BYTES, IDENTIFY_ADDRESS_BYTES, IDENTIFY_BYTES},
        gossip::limits::{GOSSIP_RPC_BYTES, PUBLISH_HEARTBEATS, STALLED_BYTES},
        relay::limits::RELAY_SLOW_BURST,
    },
};

/// Bytes of the file of muted peers, at 53 bytes each.
pub const MUTED_FILE_BYTES: u64 = 64 * 1024;

/// The most messages a second that `--author-rate` can allow each author.
pub const AUTHOR_RATE_MOST: u64 = 1000;

/// What an author may send at once: as much as in this many seconds. A pasted text has some lines.
pub const AUTHOR_BURST_SECONDS: u32 = 10;

/// Authors whose pace is remembered, at 100 bytes each. An attacker that makes up more has a burst for each.
pub const PACED_AUTHORS: usize = 256;

/// The least time between two log lines about authors that send too much.
pub const AUTHOR_REPORT: Duration = Duration::from_secs(60);

const _: () = assert!(MUTED_FILE_BYTES as usize >= MUTED * (PEER_ID_CHARS + 2));

const _: () =
    assert!(IDENTIFY_ADDRESS_BYTES + BROWSER_ADDRESS_BYTES + 25 * 48 + KEY_BYTES + 256 < IDENTIFY_BYTES);

/// Bytes of the messages that one exchange brings in each direction. What is left comes with the next one, at once.
pub const HISTORY_SYNC_BYTES: usize = 1024 * 1024;

/// One more is allowed after this. Unit: time.
pub const HISTORY_PACE: Duration = Duration::from_secs(2);

/// Within this time a message has spread by gossip, and each neighbour has sent or announced it. An exchange in a busy room nearly
/// always brings such a message. If each led to exchanges with all other neighbours, they would never end.
pub(crate) const SPREADING: Duration = Duration::from_secs(3);

const _: () = assert!(GOSSIP_RPC_BYTES >= 3 * ENVELOPE_BYTES);

const _: () = assert!(ENVELOPE_BYTES < STALLED_BYTES * PUBLISH_HEARTBEATS as usize);

/// When an author's live messages have been this late ...
pub(crate) const AUTHOR_CLOCK_DELAY: Duration = Duration::from_secs(8);

/// ... for so long, its line is slow or its clock was set back. Together they stay below `MQTT_STALE`.
pub(crate) const AUTHOR_CLOCK_DOUBT: Duration = Duration::from_secs(3);

/// An author's clock may have fallen behind by one in so many seconds since its last message.
pub(crate) const AUTHOR_CLOCK_DECAY: u32 = 128;

/// Bytes of the file with the names of rooms that are read: 900 of the longest names.
pub(crate) const ROOM_NAMES_FILE_BYTES: u64 = 64 * 1024;

// ---- rooms and messages -------------------------------------------------------------------------

/// Bytes of a public key in libp2p's protobuf form: 36 for ed25519, 37 for secp256k1.
pub const KEY_BYTES: usize = 64;

/// Bytes of a signature: 64 for ed25519, up to 72 for secp256k1 (DER).
pub const SIGNATURE_BYTES: usize = 96;

/// Bytes of a whole envelope. A longer one is refused before it is parsed.
pub const ENVELOPE_BYTES: usize = TEXT_BYTES + 1024;

/// Bytes of a padded envelope in a frame of a private room. 160 are around it.
pub const FRAME_MESSAGE_BYTES: usize = ENVELOPE_BYTES - 160;

/// Bytes of padded messages of a private room. Each is padded to the next size: most lines of chat look the same.
pub const FRAME_SIZES: [usize; 5] = [512, 1024, 4096, 16 * 1024, FRAME_MESSAGE_BYTES];

/// The step in which a link pads the subject and value of a private room's data. Unit: bytes. A sensor pays for each of them.
pub(crate) const DATA_PADDING: usize = 32;

/// The same for all other messages: most lines of chat stay within the first step.
pub(crate) const TEXT_PADDING: usize = 64;

/// Bytes of an Ed25519 signature. A link abridges no envelope with a shorter one.
pub(crate) const LEAST_SIGNATURE_BYTES: u8 = 64;

/// Edits of one line. Its deletion carries a replacement for the line and for each edit, and has to fit into one envelope.
pub(crate) const EDITS: u8 = 12;

/// Edits that a search for stray edits holds until it reaches their lines, at some 100 bytes each. An edit usually follows its
/// line closely, so a search holds a few.
pub(crate) const SEARCHED_EDITS: usize = 4096;

const _: () = assert!((EDITS as usize + 1) * (FRAME_SIZES[1] + 160) < TEXT_BYTES);

/// Bytes of an edited text. Its replacement has to fit into the largest frame that another frame can carry beside that text.
pub(crate) const EDIT_BYTES: usize = 3000;

const _: () = assert!(EDIT_BYTES + 1024 < FRAME_SIZES[2]);

/// Characters of a quote: enough to recognise a message, within one line of a terminal.
pub(crate) const QUOTE_CHARS: usize = 50;

const _: () =
    assert!(ENVELOPE_BYTES >= TEXT_BYTES + NICK_BYTES + ROOM_NAME_BYTES + KEY_BYTES + SIGNATURE_BYTES + 64);

/// Messages that are validated before other events have their turn: each may cost a check of a signature.
pub const VALIDATED_PER_TURN: usize = 16;

/// Authors whose timestamps are remembered, to distinguish a replayed message from a new one. Of each that has to make room
/// the latest timestamp is kept, see [`TRACES`]. At most `AUTHORS * (REPLAY_WINDOW * 8 + 120)` bytes: 1.2 MB.
pub const AUTHORS: usize = 1024;

/// An author that has been silent for so long keeps only its latest timestamp. Its messages have left a default history.
pub(crate) const AUTHOR_SILENCE: Duration = HISTORY_AGE;

/// The least time between two searches for silent authors, since each looks at all of them.
pub(crate) const AUTHOR_SWEEP: Duration = Duration::from_secs(60 * 60);

/// Latest timestamps remembered per author. A message older than all of them is stale, so this is how far
/// gossip may reorder one author's messages.
pub const REPLAY_WINDOW: usize = 128;

/// Authors of which only the latest timestamp is remembered, at about 27 bytes: under 1 MB. An attacker fills that with as many
/// keys, each with a signature that this node verifies: a router verifies 500 a second.
pub const TRACES: usize = 32 * 1024;

/// Messages of plain rooms remembered by author and sequence number, 16 bytes each: half a megabyte.
pub const PLAIN_SEEN: usize = 32 * 1024;

/// How far the first message of an unknown author may be behind the time of the room. Beyond it, an old replay looks like a
/// new peer with a wrong clock, and the message counts as stale.
pub const STALE_AFTER: Duration = Duration::from_secs(10 * 60);

/// The same while the traces are full, and how far its message may be ahead then: clocks that NTP sets are less than a second
/// off. Within this time gossipsub remembers the message itself: `SEEN_IDS`.
pub const CLOCK_SLACK: Duration = Duration::from_secs(10);

/// How far a message may be ahead of this node's time for the next one of this node to be later still, so that a reply is ordered
/// behind what it answers.
pub const CLOCK_FOLLOWED: Duration = Duration::from_secs(60);

/// How far clocks of honest peers run ahead at most: those of [`CLOCK_RESERVE`], and of peers that followed them.
pub const CLOCK_AHEAD: Duration = Duration::from_secs(24 * 60 * 60);

/// Networks whose neighbours can overrule this node's system clock. Unit: networks.
pub const CLOCK_NETWORKS: usize = 3;

/// The longest time between two runs of a node after which its system clock is plausible without a neighbour that agrees.
pub const CLOCK_PAUSE: Duration = Duration::from_secs(2 * 365 * 24 * 60 * 60);

/// How far ahead of its clock a node persists the upper bound of its timestamps. After a power cut its messages are
/// at most this much ahead, if it sends one before it knows the time.
pub const CLOCK_RESERVE: Duration = Duration::from_secs(6 * 60 * 60);

/// How far ahead of the time a node continues after a crash: the first of these that its timestamps kept to before.
pub const CLOCK_LEADS: [Duration; 2] = [Duration::from_secs(1), CLOCK_FOLLOWED];

/// How long the first announcement after a power cut waits for a neighbour's, or for NTP: more than [`PRESENCE_INTERVAL`].
pub const CLOCK_WAIT: Duration = Duration::from_secs(12);

/// The next upper bound is persisted when this much of the last one is left.
pub const CLOCK_LEFT: Duration = Duration::from_secs(10 * 60);

/// How far ahead the upper bound is on a node that only counts up, because its wall clock is behind. Each millisecond
/// has 65,536 timestamps.
pub const CLOCK_COUNT: Duration = Duration::from_secs(1);

/// A wall clock that differs this much from its expected value has been set.
pub const CLOCK_STEP: Duration = Duration::from_secs(60);

/// Writes of the upper bound that may follow each other at once, besides those at the start and at a clean shutdown: a
/// clock that is set during boot takes two or three. Unit: writes.
pub const CLOCK_SAVES: u32 = 3;

/// One more write is allowed after this. Unit: time. So flash sees five small writes a day, and at most 15 whatever peers
/// send: timestamps that outgrow one of [`CLOCK_LEADS`] cost one more.
pub const CLOCK_SAVE_EVERY: Duration = Duration::from_secs(5 * 60 * 60);

/// The most that a run which cannot go by its system clock skips at random before its first timestamp. That timestamp names the
/// run, and a restored file would otherwise give the same one again. It leaves most of [`CLOCK_COUNT`].
pub(crate) const CLOCK_SCATTER: Duration = Duration::from_millis(256);

/// How long after NTP has set the system clock its note vouches for it. systemd-timesyncd polls at least every 2,048 s.
pub(crate) const NTP_NOTE_AGE: Duration = Duration::from_secs(40 * 60);

/// The least time between two looks at those notes.
pub(crate) const NTP_LOOK: Duration = Duration::from_secs(10);

/// Open questions whether an author is live, and answers to such questions, that a node holds. Each takes 8 bytes of an
/// announcement. The oldest makes way, and is asked again at its author's next message.
pub(crate) const ECHOES: usize = 128;

/// How long an answer to such a question counts: several times [`PRESENCE_INTERVAL`], for members on the way that ask first.
pub(crate) const ECHO_WAIT: Duration = Duration::from_secs(60);

/// How far the timestamps of an author that has answered may run ahead of the time since then: twice [`CLOCK_FOLLOWED`].
pub(crate) const ECHO_SLACK: Duration = Duration::from_secs(2 * 60);

/// Its latest timestamps from before the answer that stay known, among them those of its goodbyes. They take places of the
/// [`REPLAY_WINDOW`].
pub(crate) const ECHO_KEPT: usize = 32;

/// Bytes of the file that holds the upper bound.
pub const CLOCK_FILE_BYTES: u64 = 1024;

const _: () = assert!(CLOCK_SAVE_EVERY.as_secs() < CLOCK_RESERVE.as_secs() - CLOCK_LEFT.as_secs());

const _: () = assert!(CLOCK_RESERVE.as_secs() < CLOCK_AHEAD.as_secs());

/// The least time between two presence announcements of this node in one room.
pub const PRESENCE_INTERVAL: Duration = Duration::from_secs(10);

/// How often a member repeats its announcement: 30 quiet members cost a node about 5 kB a minute.
pub const PRESENCE_REPEAT: Duration = Duration::from_secs(10 * 60);

/// How soon a member that has announced a backlog announces itself again. Most backlogs are gone by then.
pub(crate) const BACKLOG_REPEAT: Duration = Duration::from_secs(60);

/// How long a member that is not a neighbour may be silent: two announcements may get lost.
pub const MEMBER_SILENCE: Duration = Duration::from_secs(32 * 60);

/// About how many members answer a new member, so that a large room does not answer with a storm.
pub const PRESENCE_ANSWERS: usize = 16;

/// The longest random delay before a member answers a new member.
pub const PRESENCE_DELAY: Duration = Duration::from_secs(2);

const _: () = assert!(MEMBER_SILENCE.as_secs() > 3 * PRESENCE_REPEAT.as_secs());

// Beside the addresses: some 25 protocols, a key, and how this node sees the peer.
const _: () = assert!(IDENTIFY_ADDRESS_BYTES + 25 * 48 + KEY_BYTES + 256 < IDENTIFY_BYTES);

const _: () = assert!(EVENT_BYTES > 16 * ENVELOPE_BYTES);

const _: () = assert!(CONTROL_EVENT_BYTES > 16 * ENVELOPE_BYTES);

// ---- delivery -----------------------------------------------------------------------------------

/// Authors of a room whose messages are put in order, at 250 bytes each. The one that was silent longest makes way.
pub(crate) const ORDER_AUTHORS: usize = MEMBERS;

/// Those of them that may have been silent for [`AUTHOR_SILENCE`]. If one of these returns, what it said meanwhile is a gap.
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

/// How long a new reader's node may take to reach an author, with a relay and a hole punch. If the author's first line comes
/// later, and no neighbour has the line before it, the reader is told that it may have missed some.
pub(crate) const ORDER_JOINING: Duration = Duration::from_secs(20);

/// How long a hole is waited for, unless all members have answered: a neighbour may yet get the messages from its own neighbours.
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

/// Members of a room that were left behind, and are remembered for that.
pub(crate) const LAGGING: usize = 16;

const _: () = assert!(CONFIRM_PATIENCE.as_secs() < DELIVERY.as_secs());

/// Lines that share an envelope at most. As events they take a quarter of a reader's queue.
pub(crate) const BATCH_LINES: usize = 512;

/// Clients whose next lines may be chained: more than the control socket has. One that is forgotten sends them again.
pub(crate) const CHAINS: usize = 32;

/// How long a neighbour that has not announced itself may be of 0.1 or 0.2, and so prevents batches. Other libp2p programs never do.
pub(crate) const BATCH_UNSURE: Duration = Duration::from_secs(3);

// ---- presence -----------------------------------------------------------------------------------

/// Members up to which a lost one is asked for. In a larger room members come and go all the time, and each would cost all
/// others several messages.
pub(crate) const WATCHED_MEMBERS: usize = 128;

/// The mean time between the answers to a newcomer, in a large room whose members have a pulse. A burst would delay their beats.
pub(crate) const LATER_ANSWERS: Duration = Duration::from_millis(400);

/// Members that have left and still get their names back: enough for a small room that restarts at once.
pub(crate) const DEPARTED_NAMES: usize = FEW_MEMBERS;

/// Members up to which a room counts as small: its members stay connected, and all may be asked at once.
pub(crate) const FEW_MEMBERS: usize = 16;

/// The least delay before a lost member is asked for, and half of the random one that is added. Meanwhile it may be back, or
/// another member may have asked.
pub(crate) const MISSING_DELAY: Duration = Duration::from_secs(1);

/// The least time between an announcement and the next one of a member that is asked for.
pub(crate) const MISSING_ANSWER: Duration = Duration::from_secs(5);

/// How long it has to answer. With the delay and [`DEAD_LINK`](crate::net::gossip::limits::DEAD_LINK), a dead member is gone after 45 s.
pub(crate) const MISSING_WAIT: Duration = Duration::from_secs(12);

/// How far the time of a question may be from this node's clock. An older one might not reach the member, as it is stale.
pub(crate) const MISSING_AGE: Duration = Duration::from_secs(60);

/// The least time between two typing marks that this node sends in a room.
pub(crate) const ROOM_TYPING_SENT: Duration = Duration::from_secs(3);

/// The same for those of a member that it shows and forwards. The path may move two closer together.
pub(crate) const ROOM_TYPING_SHOWN: Duration = Duration::from_secs(2);

const _: () = assert!(2 * MISSING_ANSWER.as_secs() < MISSING_WAIT.as_secs());

const _: () = assert!(RELAY_SLOW_BURST as usize * 1024 > ENVELOPE_BYTES);

/// Earlier runs in a room that an announcement names, at some 16 bytes each.
pub(crate) const ENDINGS: usize = 8;

/// Endings of all rooms together. Their file is written whole at the start of each run, so it has to stay small.
pub(crate) const ENDINGS_ALL: usize = 256;

/// Bytes of the file of endings. The five varints of an ending take less than 40.
pub(crate) const ENDINGS_FILE_BYTES: u64 = 40 * ENDINGS_ALL as u64;

/// For so much of its running time, a restored node tells each room that it joins of the restore. That leaves time to be invited
/// again to rooms that the backup lacks. A room that it joins later is taken for a new one.
pub(crate) const RESTORE_NEWS: Duration = Duration::from_secs(24 * 60 * 60);

/// An envelope says how old its run is if its timestamp is wrong about that by more than this.
pub(crate) const RUN_AGE_ERROR: Duration = Duration::from_secs(1);

// ---- hubs and leaves ----------------------------------------------------------------------------

/// Commands whose offsets a hub has in memory, at some 30 bytes each. A leaf that has missed older ones has the log searched.
pub(crate) const INDEXED_COMMANDS: usize = 32 * 1024;

/// How long an enrolment or a leaf's acknowledgement stays uncommitted, so that those of many leaves share a commit.
pub(crate) const CROSSINGS_SAVE: Duration = Duration::from_millis(250);

/// Bytes of the lines of leaves that share an envelope. With the envelope's own bytes, they fill a frame of 4 KiB.
pub(crate) const BRIDGED_BATCH_BYTES: usize = 3600;

/// Bytes of the largest record that fits an envelope beside the subject and the series of a batch.
pub(crate) const BRIDGED_RECORD_BYTES: usize = TEXT_BYTES - 7;

/// Bytes that an envelope needs for the time at which a line was taken.
pub(crate) const TAKEN_BYTES: usize = 6;
