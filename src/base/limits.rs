//! Every limit of the program, with its unit and its reason.
//!
//! The limits suit a home router with 64 MB of RAM, of which warren may use a quarter. Where two limits depend on
//! each other, a `const` assertion below says how.

mod approach;
mod authors;
mod blocks;
mod bodies;
mod browsers;
mod clients;
mod comebacks;
mod contacts;
mod delivery;
mod discovery;
mod embed;
mod faults;
mod history;
mod kademlia;
mod mail;
mod mainline;
mod meeting;
mod mesh;
mod mqtt;
mod nat;
mod pairing;
mod ports;
mod presence;
mod private;
mod relay;
mod store;
mod transfers;
mod transport;
mod tunnels;
mod upkeep;
mod web;

use std::time::Duration;

pub(crate) use self::{
    approach::*, bodies::*, clients::*, comebacks::*, contacts::*, delivery::*, embed::*, faults::*,
    kademlia::*, mainline::*, meeting::*, pairing::*, ports::*, presence::*, store::*, upkeep::*,
};
pub use self::{
    authors::*, blocks::*, browsers::*, discovery::*, history::*, mail::*, mesh::*, mqtt::*, nat::*,
    private::*, relay::*, transfers::*, transport::*, tunnels::*, web::*,
};

// ---- rooms and messages -------------------------------------------------------------------------

/// Rooms a node may be in at once. Each costs a mesh, so a heartbeat's work grows with it.
pub const ROOMS: usize = 64;

/// Bytes of a room name. A room is a gossipsub topic and its name travels with every message.
pub const ROOM_NAME_BYTES: usize = 64;

/// Bytes of a nickname, UTF-8.
pub const NICK_BYTES: usize = 32;

/// Bytes of a message's text, UTF-8: some pages; a file belongs elsewhere.
pub const TEXT_BYTES: usize = 16 * 1024;

/// Bytes of the subject of data, UTF-8. It counts as a part of the text.
pub const SUBJECT_BYTES: usize = 256;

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

const _: () =
    assert!(ENVELOPE_BYTES >= TEXT_BYTES + NICK_BYTES + ROOM_NAME_BYTES + KEY_BYTES + SIGNATURE_BYTES + 64);
/// Messages that are validated before other events have their turn: each may cost a check of a signature.
pub const VALIDATED_PER_TURN: usize = 16;

/// Authors whose timestamps are remembered, to distinguish a replayed message from a new one. Of each that has to make room
/// the latest timestamp is kept, see [`TRACES`]. At most `AUTHORS * (REPLAY_WINDOW * 8 + 120)` bytes: 1.2 MB.
pub const AUTHORS: usize = 1024;

/// An author that has been silent for so long keeps only its latest timestamp. Its messages have left a default history.
pub(crate) const AUTHOR_SILENCE: Duration = HISTORY_AGE;

/// How long a table of rate limits keeps a key that uses nothing. No bucket takes more than hours to fill.
pub(crate) const BUCKET_AGE: Duration = HISTORY_AGE;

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
/// off. Within this time gossipsub remembers the message itself: [`SEEN_IDS`].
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

/// Bytes of the file that holds the upper bound.
pub const CLOCK_FILE_BYTES: u64 = 1024;

const _: () = assert!(CLOCK_SAVE_EVERY.as_secs() < CLOCK_RESERVE.as_secs() - CLOCK_LEFT.as_secs());
const _: () = assert!(CLOCK_RESERVE.as_secs() < CLOCK_AHEAD.as_secs());

/// The least time between two presence announcements of this node in one room.
pub const PRESENCE_INTERVAL: Duration = Duration::from_secs(10);

/// How often a member repeats its announcement: 30 quiet members cost a node about 5 kB a minute.
pub const PRESENCE_REPEAT: Duration = Duration::from_secs(10 * 60);

/// How long a member that is not a neighbour may be silent: two announcements may get lost.
pub const MEMBER_SILENCE: Duration = Duration::from_secs(32 * 60);

/// About how many members answer a new member, so that a large room does not answer with a storm.
pub const PRESENCE_ANSWERS: usize = 16;

/// The longest random delay before a member answers a new member.
pub const PRESENCE_DELAY: Duration = Duration::from_secs(2);

/// Members remembered per room.
pub const MEMBERS: usize = 512;

const _: () = assert!(MEMBER_SILENCE.as_secs() > 3 * PRESENCE_REPEAT.as_secs());

// ---- connections --------------------------------------------------------------------------------

/// Established connections, in both directions. At about 80 kB each: 8 MB. For one more, the youngest of the network with
/// most makes way.
pub const CONNECTIONS: u32 = 100;

/// Connections to one peer: simultaneous dials make two, as many through relays, and the direct connection that
/// replaces those may be two as well.
pub const CONNECTIONS_PER_PEER: u32 = 5;

/// How long two connections to one peer are both kept: identify and the exchange of subscriptions are done by then.
pub const SURPLUS_GRACE: Duration = Duration::from_secs(5);

/// How long no message must have been sent or received before the worse of two connections is closed, where the peer
/// cannot be asked for the messages lost by that: longer than any message is in flight.
pub const SURPLUS_QUIET: Duration = Duration::from_secs(2);

/// A second connection that carries circuits stays. This is how often a node looks whether they have ended.
pub const SURPLUS_CIRCUIT: Duration = Duration::from_secs(30);

/// Inbound connections still in their handshake. For one more, the youngest of the network with most makes way.
pub const PENDING_INBOUND: u32 = 32;

/// Inbound handshakes that may begin at once, wherever they come from: a room that starts together, or the clients of a
/// relay that has restarted. Each costs about a millisecond of a PC, and 20 of a router.
pub const HANDSHAKE_BURST: u32 = 128;

/// One more may begin after this: 16 a second, a third of a router's time.
pub const HANDSHAKE_PACE: Duration = Duration::from_micros(62_500);

/// Above that pace, so many may begin at once from one IPv4 /24 or IPv6 /48: the nodes of a home, each with a few tries ...
pub const HANDSHAKE_BURST_PER_OWNER: u32 = 8;

/// ... and one more after this.
pub const HANDSHAKE_PACE_PER_OWNER: Duration = Duration::from_secs(2);

/// Networks whose pace is remembered, of 40 bytes each. An attacker with more networks has no limit per network.
pub const HANDSHAKE_OWNERS: usize = 512;

/// Connections above the limit that are being closed, since another network has a better right to their place. A peer that
/// does not read can delay that until [`TCP_UNACKED`].
pub const CLOSING_CONNECTIONS: usize = 32;

/// Outbound connections still in their handshake.
pub const PENDING_OUTBOUND: u32 = 32;

/// Streams on one yamux connection: gossipsub, identify and ping use 5. [`UNREAD_BYTES`] limits what they hold together.
pub const YAMUX_STREAMS: usize = 32;

/// Inbound streams of one connection still negotiating their protocol.
pub const NEGOTIATING_STREAMS: usize = 16;

const _: () = assert!(NEGOTIATING_STREAMS < YAMUX_STREAMS);

/// How long a dial with its handshakes (TCP, Noise, yamux) may take, and the handshakes of an inbound connection. Each
/// is one or two round trips, so this is for the slowest links.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// A connection that no protocol uses is closed after this. Long: a bootstrap peer without a common room is idle and
/// wanted, and [`CONNECTIONS`] limits what peers can make us keep.
pub const IDLE_CONNECTION: Duration = Duration::from_secs(24 * 60 * 60);

/// Interval of pings on a connection. The first one is sent at once and measures the round-trip time. The transports
/// detect dead links, see [`DEAD_LINK`]; later pings detect a peer whose program hangs while its machine still
/// acknowledges what TCP sends. With the pong and what QUIC adds, a ping wakes each end three times, so they are rare.
pub const PING_INTERVAL: Duration = Duration::from_secs(120);

/// How long a ping may take.
pub const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// How long opening a stream may take; libp2p-swarm's default, which the ping protocol does not change.
pub const PING_STREAM: Duration = Duration::from_secs(10);

/// What a user can rely on: a link that was cut is noticed within this, and so is a peer whose machine is gone.
pub const DEAD_LINK: Duration = Duration::from_secs(30);

/// Likewise: a peer that hangs behind a working link is noticed within this, with QUIC within [`DEAD_LINK`]. libp2p's
/// ping does not report the first failure, waits for [`PING_INTERVAL`] again, and then opens a new stream, for which
/// the swarm gives it [`PING_STREAM`].
pub const HUNG_PEER: Duration = Duration::from_secs(260);

const _: () = assert!(
    2 * PING_INTERVAL.as_secs() + PING_TIMEOUT.as_secs() + PING_STREAM.as_secs() < HUNG_PEER.as_secs()
);

/// How long a connection that may have died has to answer a ping, beside four round trips: TCP repeats a lost packet three
/// times within this. Unit: time. One that is closed wrongly costs another one.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The least time between two checks of all connections, each a ping of some 200 bytes. Unit: time. Container hosts add
/// and remove interfaces all the time.
pub const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// Delay of such a check after a change: addresses and routes change one after the other. Unit: time.
pub const CHECK_SETTLE: Duration = Duration::from_millis(250);

/// A timer that fires so much too late, or a wall clock that is so much further, shows that the machine slept. Unit: time. A busy
/// router is late, too, but not by this much.
pub const SLEPT: Duration = Duration::from_secs(3);

/// The least time between two checks of the connections that carry this node's messages, while it sends some. Unit: time. The
/// transports may take [`DEAD_LINK`] to notice that nothing arrives any more; with this it is half as long.
pub const TALK_CHECK: Duration = Duration::from_secs(12);

/// The least time between two checks of bootstrap peers and relays while a user asks for their state. Unit: time.
pub const NAMED_CHECK: Duration = Duration::from_secs(2);

/// Checks in progress. Unit: streams, each with a task.
pub const CHECKS_AT_ONCE: usize = 32;

/// Inbound streams of one protocol that wait for its subsystem. Unit: streams. Networks share them.
pub const INBOUND_STREAMS: usize = 4;

/// Streams of one protocol that are served, or wait, for one peer. Unit: streams. For one more, its oldest one ends: that is
/// often one of a connection that has died.
pub const STREAMS_PER_PEER: usize = 2;

/// A stream that takes longer than this makes way for another one when no slot is free. Unit: time. Most exchanges are two
/// round trips.
pub const STREAM_PATIENCE: Duration = Duration::from_secs(2);

const _: () = assert!(STREAMS_PER_PEER < INBOUND_STREAMS);

/// Peer IDs that two nodes share, of which the log was told. Unit: peers, of 40 bytes.
pub const SAME_KEY_PEERS: usize = 16;

/// Reports of such peer IDs in progress. Unit: streams, each with a task.
pub const SAME_KEY_REPORTS: usize = 4;

const _: () = assert!(2 * CHECK_TIMEOUT.as_millis() < SURPLUS_GRACE.as_millis());

/// Interval of identify exchanges on a long-lived connection; changes of address are pushed at once.
pub const IDENTIFY_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// Bytes of this node's addresses in an identify message, the best ones: some 150 of IPv4. Peers keep [`BOOK_ADDRESSES`].
pub const IDENTIFY_ADDRESS_BYTES: usize = 2048;

/// Bytes of an identify message that rust-libp2p and warren 0.2 read. A longer one is dropped as a whole.
pub const IDENTIFY_BYTES: usize = 4096;

// Beside the addresses: some 25 protocols, a key, and how this node sees the peer.
const _: () = assert!(IDENTIFY_ADDRESS_BYTES + 25 * 48 + KEY_BYTES + 256 < IDENTIFY_BYTES);
const _: () = assert!(IDENTIFY_ADDRESS_BYTES >= BOOK_ADDRESSES * (ADDRESS_BYTES + 3));

/// Addresses given with `--bootstrap`, `--listen` or `--external`, each.
pub const ADDRESSES: usize = 64;

/// Reconnecting to a bootstrap peer starts with this delay and doubles ...
pub const REDIAL_FIRST: Duration = Duration::from_secs(1);

/// ... up to this one, less a random part of up to a half, for ever.
pub const REDIAL_MOST: Duration = Duration::from_secs(60);

/// A connection must have lasted this long for the delay to start over after its loss.
pub const REDIAL_SETTLED: Duration = Duration::from_secs(30);

/// What the operator named and what does not work yet, such as an address that DHCP assigns later, is tried again after
/// this time, which doubles ...
pub const NAMED_RETRY_FIRST: Duration = Duration::from_secs(1);

/// ... up to this. An attempt costs some system calls, and a user waits no longer after the address has come.
pub const NAMED_RETRY_MOST: Duration = Duration::from_secs(5);

// ---- faces --------------------------------------------------------------------------------------

/// Bytes of one line of input: a command with the longest text, every byte escaped as `\u00xx`.
pub const LINE_BYTES: usize = 6 * TEXT_BYTES + 4096;

/// Bytes of a longer line that are dropped in search of its end. Then the input is given up, since `/dev/zero` has none.
pub(crate) const LINE_SKIP_BYTES: usize = 1 << 31;

/// Bytes of such a line between two pauses, if it comes from the node's own standard input: some milliseconds of work.
pub(crate) const LINE_SKIP_BURST_BYTES: usize = 8 * 1024 * 1024;

/// Bytes of lines that are read at once, at most: what a pipe holds.
pub(crate) const LINES_READ_BYTES: usize = 64 * 1024;

/// Nesting of arrays and objects in a JSON line: commands are flat, and the parser recurses.
pub const JSON_DEPTH: usize = 16;

/// Commas between the fields of a JSON command, which has six fields at most; programs may add their own. Arrays and
/// objects in a command are kept only up to as many values, and are merely checked beyond. A static binary takes some
/// 17 µs to parse a number of 17 digits, four times that with an exponent, and a router 20 times as long (`cross/build`
/// says why); a line has room for 5,000 of them.
pub const COMMAND_COMMAS: usize = 256;
const _: () = assert!(GRANTS <= COMMAND_COMMAS, "the peers of an upgrade are kept");

/// Bytes of a room, a nickname, a peer ID or an address in a JSON command. An address through a relay has some 300.
pub const COMMAND_WORD_BYTES: usize = 1024;

/// Bytes of the value of an option, except a text to send: the longest path of Linux.
pub(crate) const OPTION_BYTES: usize = 4096;

/// Bytes of a DNS name, RFC 1035, section 2.3.4.
pub(crate) const HOST_NAME_BYTES: usize = 253;

/// A count, a size or a time in a command is below this. Numbers are parsed as `f64`, which lacks some integers from
/// 2^53 on.
pub const ID_NUMBER: f64 = (1_u64 << 53) as f64;

/// Commands of a face, other than short messages, that wait for the node. The face waits when there are more.
pub const COMMANDS: usize = 32;

/// How long after its start a terminal says why no peer is there. Peers need a few seconds to find each other.
pub const SOLITUDE: Duration = Duration::from_secs(15);

/// Addresses in an invitation: the best ones.
pub const INVITATION_ADDRESSES: usize = 4;

/// Bytes of an invitation that is wrapped or among other text: the longest name, a secret, and 400 for each address.
pub(crate) const INVITATION_BYTES: usize = 2048;

/// How long after the first line of a wrapped invitation a word of its letters is taken for the next line, and not sent.
/// That is enough to paste the lines one by one.
pub(crate) const INVITATION_REST: Duration = Duration::from_secs(60);

/// Lines that a terminal delivers with shorter pauses were pasted together. Each typed line is sent so much later.
pub(crate) const PASTE_PAUSE: Duration = Duration::from_millis(50);

/// The longest time that a line waits for those pasted with it: a program at a terminal may write without a pause.
pub(crate) const PASTE_TIME: Duration = Duration::from_secs(1);

/// How long `warren pub` waits until another member is in the room.
pub const PUBLISH_WAIT: Duration = Duration::from_secs(30);

/// How often it tries again meanwhile.
pub const PUBLISH_RETRY: Duration = Duration::from_millis(100);

/// How long it then counts the lines that it did not send.
pub const PUBLISH_COUNT: Duration = Duration::from_secs(1);

/// Lines that the line editor remembers.
pub const EDITOR_LINES: usize = 500;

/// Bytes of the file that keeps them.
pub const EDITOR_BYTES: usize = 64 * 1024;

/// Nicknames to which the line editor completes a word, the latest ones.
pub const COMPLETED_NICKS: usize = 64;

/// Events that the node handles before it lets the connections' tasks run.
pub const EVENTS_BEFORE_YIELD: usize = 16;

/// Events queued for one slow reader; later ones are lost and counted.
pub const EVENTS: usize = 8192;

/// Bytes of events queued for one slow reader, by the size of their texts.
pub const EVENT_BYTES: usize = 4 * 1024 * 1024;

const _: () = assert!(EVENT_BYTES > 16 * ENVELOPE_BYTES);

/// Clients of the control socket. One more gets an error.
pub const CONTROL_CLIENTS: usize = 8;

/// Further clients, which are served for [`CONTROL_VISIT`] only: a question is answered although all places are taken.
pub const CONTROL_VISITORS: usize = 4;

/// See [`CONTROL_VISITORS`].
pub const CONTROL_VISIT: Duration = Duration::from_secs(10);

/// Bytes of events queued for one client of the control socket, by the size of their texts: about 3,000 chat lines. All
/// clients together may hold 8 MB.
pub const CONTROL_EVENT_BYTES: usize = 1024 * 1024;

/// Responses queued for one client of the control socket; while the queue is full, nothing is read from the client. The
/// longest response, of [`ROOMS`] with [`MEMBERS`] each, has some MB.
pub const CONTROL_ANSWERS: usize = 4;

const _: () = assert!(CONTROL_EVENT_BYTES > 16 * ENVELOPE_BYTES);

/// Pause after some kB read from one client, so that the node and the other clients are served: each client may send 16
/// MB/s. A line that does not end is paced in the same way.
pub const READ_PAUSE: Duration = Duration::from_millis(1);

/// Connections to the control socket that the kernel queues until they are accepted.
pub const CONTROL_BACKLOG: i32 = 64;

/// Pause after the control socket failed to accept, as when there are no more file descriptors.
pub const CONTROL_PAUSE: Duration = Duration::from_secs(1);

/// Another node that starts may be checking the same path; this one waits this long for the lock ...
pub const CONTROL_LOCK: Duration = Duration::from_millis(50);

/// ... this many times.
pub const CONTROL_LOCK_TRIES: usize = 20;

/// How long an embedded node waits for the lock of its key. The holder may be saying goodbye.
pub const KEY_LOCK: Duration = GOODBYE.saturating_mul(2);

/// The same for the program. The node of `warren ssh` holds the key for a little more than a second after ssh has ended.
pub const KEY_LOCK_OF_CLIENT: Duration = GOODBYE.saturating_mul(4);

/// How often a node that is built with glibc gives freed memory back to the system.
pub const HEAP_TRIM: Duration = Duration::from_secs(30);

/// The machine's memory divided by this is the default of `--keep-bytes`: a router with 128 MB gives the least, 4 MB.
pub(crate) const HISTORY_MEMORY_SHARE: u64 = 32;

/// `warren ctl` gives up on a node that is silent for this long. A publisher may wait for [`PUBLISH_PATIENCE`].
pub const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes of the longest line that `warren ctl` accepts: all rooms with all members at 300 bytes each.
pub const CONTROL_LINE_BYTES: usize = ROOMS * MEMBERS * 300;

const _: () = assert!(CONTROL_TIMEOUT.as_secs() > PUBLISH_PATIENCE.as_secs());

/// A publisher gives up when its peers' queues have been full for this long without a break.
pub const PUBLISH_PATIENCE: Duration = Duration::from_secs(20);

/// How long a node that stops after it has sent messages waits until peers have received them. Unit: time. That is
/// enough for a full queue at 1 Mbit/s, and [`CONTROL_TIMEOUT`] is longer.
pub const DELIVERY: Duration = Duration::from_secs(20);

/// How often the node looks whether streams have taken them.
pub const DELIVERY_LOOK: Duration = Duration::from_millis(50);

/// How long one of them may be silent. Unit: time. At 1 Mbit/s, a window of yamux takes 2 s, and the system's buffer more.
pub const DELIVERY_PING: Duration = Duration::from_secs(10);

const _: () = assert!(DELIVERY_PING.as_secs() < DELIVERY.as_secs());
const _: () = assert!(DELIVERY.as_secs() < CONTROL_TIMEOUT.as_secs());

/// Messages given to `--publish`.
pub const PUBLISH_AT_START: usize = 16;

/// How long the node may take to say goodbye to its rooms when it ends.
pub const GOODBYE: Duration = Duration::from_millis(500);

// ---- HTTP ----------------------------------------------------------------------------------------

/// HTTP connections. For one more, another is closed, an idle one if possible: a scraper opens another, and idle clients
/// block no others. So many begin within some milliseconds even in a flood, time enough for an honest client to send its
/// request. At [`HTTP_HEAD_BYTES`] and a response of some 20 kB each: 1.3 MB.
pub const HTTP_CONNECTIONS: usize = 48;

/// Bytes of a request's head: scrapers and browsers send about 500.
pub const HTTP_HEAD_BYTES: usize = 8 * 1024;

/// Header fields of a request.
pub const HTTP_HEADERS: usize = 64;

/// How long a request's head may take from its first byte to its last.
pub const HTTP_HEAD_TIME: Duration = Duration::from_secs(5);

/// How long a connection may be idle before its first request, and between two: longer than a scraper's interval.
pub const HTTP_IDLE: Duration = Duration::from_secs(90);

/// How long a response may take, from the request to its last byte.
pub const HTTP_ANSWER_TIME: Duration = Duration::from_secs(10);

/// How long the node may take to return a snapshot before it counts as hung. Shorter than [`HTTP_ANSWER_TIME`], so that
/// the response can report it.
pub const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(SNAPSHOT_TIMEOUT.as_secs() < HTTP_ANSWER_TIME.as_secs());

/// Pause after a failed accept, as when there are no file descriptors left.
pub const HTTP_ACCEPT_PAUSE: Duration = Duration::from_secs(1);

const _: () = assert!(HTTP_IDLE.as_secs() > 60 && HTTP_HEAD_TIME.as_secs() < HTTP_IDLE.as_secs());

// ---- files --------------------------------------------------------------------------------------

/// Bytes of a key file: a protobuf key of 68 bytes, RSA keys of other programs up to some kB.
pub const KEY_FILE_BYTES: u64 = 16 * 1024;

/// Bytes of a configuration file.
pub const CONFIG_FILE_BYTES: u64 = 256 * 1024;

/// How long a configuration file that is a pipe may be silent. Unit: time. A program that fetches a secret may write to it.
pub const PIPE_WAIT: Duration = Duration::from_secs(10);
