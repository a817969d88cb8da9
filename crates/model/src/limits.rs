//! Limits of names, messages, invitations and cursors, and those that several crates share.

use std::time::Duration;

pub(crate) use warren_base::limits::COMMAND_WORD_BYTES;
pub(crate) use warren_gossip::internal::limits::SPANS;

/// Maximum number of rooms that a node is in. Each room has a gossip mesh, which adds work to every
/// heartbeat.
pub const ROOMS: usize = 64;

/// Maximum length of a room name in bytes. The name is a gossipsub topic, and is sent with every message.
pub const ROOM_NAME_BYTES: usize = 64;

/// Maximum length of a nickname in UTF-8 bytes.
pub const NICK_BYTES: usize = 32;

/// Maximum length of a message's text in UTF-8 bytes. This allows a few pages; files are sent by other means.
pub const TEXT_BYTES: usize = 16 * 1024;

/// Maximum length of a subject in UTF-8 bytes. The subject counts towards [`TEXT_BYTES`].
pub const SUBJECT_BYTES: usize = 256;

/// Maximum number of members that are tracked for each room.
pub const MEMBERS: usize = 512;

/// Maximum number of addresses in an invitation. The best addresses are chosen.
pub const INVITATION_ADDRESSES: usize = 4;

/// Maximum length of an invitation that is wrapped or among other text: enough for the longest name, a
/// secret, and 400 bytes for each address.
pub const INVITATION_BYTES: usize = 2048;

/// An invitation or a recovery code may be pasted wrapped into several lines. For this long after its first
/// line, similar text is treated as its next line, and is not sent as a message. This is enough to paste the
/// lines one by one.
pub(crate) const INVITATION_REST: Duration = Duration::from_secs(60);

/// Maximum number of muted peers, at 80 bytes each.
pub const MUTED: usize = 256;

/// Maximum length of a peer ID as text: ed25519 needs 52 characters, and secp256k1 needs 53. Longer words are
/// not worth the time to decode them.
pub const PEER_ID_CHARS: usize = 64;

/// Number of trailing characters of a peer ID that frontends show to tell peers apart.
pub const PEER_ID_END: usize = 6;

// The shortest text form of a peer ID has 46 characters.
const _: () = assert!(NICK_BYTES < 46, "a nickname is no peer ID");

/// Maximum number of positions in a cursor, at 48 bytes each: one for each member of a full room.
pub(crate) const CURSOR_AUTHORS: usize = MEMBERS;

/// Maximum length of a position as text, including the leading space.
pub const CURSOR_WORD_CHARS: usize = 60;

/// Default lifetime of an invitation. After that the room has a new key, which the invitation does not
/// unlock.
pub const INVITATION_AGE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Number of runs (one for each start of an author) for which a cursor keeps an author's positions. The last
/// messages of an earlier run may arrive after a later run has begun.
pub(crate) const CURSOR_RUNS: usize = 8;

/// Maximum number of skipped ranges for all authors together. With this many, a cursor's text still fits the
/// 64 KiB of a string in the MQTT broker's journal.
pub(crate) const CURSOR_RANGES: usize = 512;

/// Maximum length of a cursor as text. Besides positions, ranges and marks, the text has two more words: the
/// time from which the reader wants messages, and the moment at which it first read from a node.
pub const CURSOR_CHARS: usize = (CURSOR_AUTHORS + CURSOR_RANGES + CURSOR_MARKS + 2) * CURSOR_WORD_CHARS;

/// Maximum number of marks in a cursor, one for each start of a node. A client that keeps a position for each
/// author supplies the marks in any order, so the latest mark need not be the last.
pub(crate) const CURSOR_MARKS: usize = 64;

/// Two clocks are considered to agree if they differ by less than this.
pub const CLOCKS_AGREE: Duration = Duration::from_secs(60);

/// If an author's timestamps go back by this much, its clock is assumed to have been set back.
pub const CLOCK_SET_BACK: Duration = Duration::from_secs(24 * 60 * 60);

/// Maximum bytes of a public key in libp2p's protobuf form. It takes 36 for ed25519, and 37 for secp256k1.
pub const KEY_BYTES: usize = 64;

/// Maximum bytes of a signature. It takes 64 for ed25519, and up to 72 for secp256k1 (DER).
pub const SIGNATURE_BYTES: usize = 96;

/// Maximum bytes of a whole envelope. A longer one is rejected before it is parsed.
pub const ENVELOPE_BYTES: usize = TEXT_BYTES + 1024;

/// Maximum bytes of the padded envelope in a frame of a private room. The rest of the frame takes 160.
pub const FRAME_MESSAGE_BYTES: usize = ENVELOPE_BYTES - 160;

/// The sizes in bytes to which messages of a private room are padded, so that most chat messages look the
/// same.
pub const FRAME_SIZES: [usize; 5] = [512, 1024, 4096, 16 * 1024, FRAME_MESSAGE_BYTES];

/// Maximum number of edits of one message. The correction that deletes the message carries a replacement for
/// the message and for each edit, and has to fit into one envelope.
pub const EDITS: u8 = 12;

/// How far a received timestamp may be ahead of this node's time and still advance this node's clock, so that
/// a reply is ordered after the message that it answers.
pub const CLOCK_FOLLOWED: Duration = Duration::from_secs(60);

/// How far the timestamps of honest peers can be ahead. It covers peers that continue from their
/// [`CLOCK_RESERVE`], and peers that have followed those.
pub const CLOCK_AHEAD: Duration = Duration::from_secs(24 * 60 * 60);

/// A node stores an upper bound of its timestamps on disk, so that they still increase after a restart. This
/// is how far ahead of its clock it sets that bound. After a power cut its messages are at most this much
/// ahead, if it sends one before it knows the time.
pub const CLOCK_RESERVE: Duration = Duration::from_secs(6 * 60 * 60);

/// Maximum number of addresses in a member's presence announcement.
pub const PRESENCE_ADDRESSES: usize = 8;

/// Maximum number of members and invitations of one room for which a node publishes address records in the
/// mainline DHT, and of peers that it looks up there by their IDs. Each record is written once an hour, which
/// costs 0.6 MB a day.
pub const RELATIONS: usize = 12;

/// Minimum number of other members from which a private room has a shared slot in the mainline DHT: one item
/// into which all members write their address records. With fewer members, reading the record of each is just
/// as quick.
pub const SHARED_SLOT_MIN_MEMBERS: usize = 2;

/// Maximum number of queries for rooms that start in a burst. Each opens up to two streams to a peer. In a
/// small DHT they all go to one peer and finish at once, and that peer closes the connection beyond
/// `STREAM_BURST` streams.
pub const DHT_QUERY_BURST: u32 = 12;

/// Maximum number of values of each option that grants a permission, and of grantees of a service. A grant
/// takes about 150 bytes.
pub const GRANTS: usize = 256;

/// First pause before retrying something that the configuration names but that does not work yet, such as an
/// address that DHCP assigns later. The pause doubles up to [`NAMED_RETRY_MOST`].
pub const NAMED_RETRY_FIRST: Duration = Duration::from_secs(1);

/// Maximum pause between those retries. An attempt costs a few system calls, and a user waits no longer than
/// this after the address has appeared.
pub const NAMED_RETRY_MOST: Duration = Duration::from_secs(5);

/// Maximum length of a file name in UTF-8 bytes. File systems allow 255, and a number is added if the name is
/// taken.
pub const FILE_NAME_BYTES: usize = 240;
