//! Limits of names, messages and invitations.

use std::time::Duration;

pub use warren_base::limits::COMMAND_WORD_BYTES;
pub(crate) use warren_gossip::internal::limits::SPANS;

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

/// Members remembered per room.
pub const MEMBERS: usize = 512;

/// Addresses in an invitation: the best ones.
pub const INVITATION_ADDRESSES: usize = 4;

/// Bytes of an invitation that is wrapped or among other text: the longest name, a secret, and 400 for each address.
pub(crate) const INVITATION_BYTES: usize = 2048;

/// How long after the first line of a wrapped invitation a word of its letters is taken for the next line, and not sent.
/// That is enough to paste the lines one by one. The same holds for a recovery code.
pub(crate) const INVITATION_REST: Duration = Duration::from_secs(60);

/// Muted peers, at 80 bytes each.
pub const MUTED: usize = 256;

/// Characters of a peer ID: 52 for ed25519, 53 for secp256k1. It takes longer to decode a longer word than it is worth.
pub const PEER_ID_CHARS: usize = 64;

/// Characters of the end of a peer ID, by which frontends tell peers apart.
pub const PEER_ID_END: usize = 6;

/// Peers whose peer IDs are listed if one nickname belongs to all of them.
pub const NAMESAKES: usize = 8;

/// Nicknames that a member has used, and that count as taken while it is in the room. One that could hold more would take
/// names in advance. Unit: names, of 16 bytes.
pub const NAMES_HELD: usize = 4;

const _: () = assert!(NICK_BYTES < 46, "a nickname is no peer ID");

/// Authors of a room of which a cursor has a position, at 40 bytes each.
pub(crate) const CURSOR_AUTHORS: usize = MEMBERS;

/// Characters of a position as text, with the space before it.
pub(crate) const CURSOR_WORD_CHARS: usize = 60;

/// Retained values may take `--keep-bytes` less a quarter, or less these bytes. A router then has 3 MB for them, of which an MQTT
/// server holds a copy. A machine with 512 MB has 12 MB or more: 2,800 values that a private room pads to 4 kB.
pub(crate) const RETAINED_SPARED_BYTES: usize = 1024 * 1024;

/// How long an invitation admits. Unit: time. After that the room has a new key, which the invitation does not open.
pub const INVITATION_AGE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The longest lifetime that an owner can choose for an invitation. Unit: years of 365 days. It outlasts a device's image,
/// and keeps the invitation's end within the 32 bits of seconds that a notice has for it.
pub(crate) const INVITATION_YEARS: u64 = 20;

/// Runs of one author of which a cursor has positions. The last lines of an earlier run may come after a later one has begun.
pub(crate) const CURSOR_RUNS: usize = 8;

/// While a cursor has fewer positions, an author may have more than [`CURSOR_RUNS`]. The rest stay free for other authors.
pub(crate) const CURSOR_SPARE: usize = CURSOR_AUTHORS / 4;

/// Ranges of skipped lines that a cursor lists for one author. A node asks its neighbours for as many holes of a run.
pub(crate) const CURSOR_AUTHOR_RANGES: usize = SPANS;

/// The same for all authors together. With these, a cursor's text still fits the 64 KiB of a string in the broker's journal.
pub(crate) const CURSOR_RANGES: usize = 512;

/// Characters of a cursor as text. Its start and its beginning are two more words.
pub(crate) const CURSOR_CHARS: usize =
    (CURSOR_AUTHORS + CURSOR_RANGES + CURSOR_MARKS + 2) * CURSOR_WORD_CHARS;

/// Starts of nodes of which a cursor has marks. A client that keeps a position for each author gives them in any order.
pub(crate) const CURSOR_MARKS: usize = 64;

/// Two clocks that differ by less agree.
pub(crate) const CLOCKS_AGREE: Duration = Duration::from_secs(60);

/// A timestamp that is this far before an earlier one of its author is taken for a clock that was set back.
pub(crate) const SET_BACK: Duration = Duration::from_secs(24 * 60 * 60);

/// Characters of a version that are kept.
pub(super) const VERSION_CHARS: usize = 24;
