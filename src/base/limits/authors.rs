//! Limits of what a node does about single authors: it mutes them, refuses them, and slows them down.

use std::time::Duration;

// ---- authors ------------------------------------------------------------------------------------

/// Public keys of authors that stay decoded: about 300 bytes each, and few members of a room speak at once.
pub(crate) const DECODED_KEYS: usize = 32;

/// Muted peers, at 80 bytes each.
pub const MUTED: usize = 256;

/// Bytes of the file that lists them, at 53 bytes each.
pub const MUTED_FILE_BYTES: u64 = 64 * 1024;

/// Characters of a peer ID: 52 for ed25519, 53 for secp256k1. It takes longer to decode a longer word than it is worth.
pub const PEER_ID_CHARS: usize = 64;

/// Characters of the end of a peer ID, by which faces tell peers apart.
pub const PEER_ID_END: usize = 6;

/// Peers whose peer IDs are listed if one nickname belongs to all of them.
pub const NAMESAKES: usize = 8;

/// Nicknames that a member has used, and that count as taken while it is in the room. One that could hold more would take
/// names in advance. Unit: names, of 16 bytes.
pub const NAMES_HELD: usize = 4;

/// Peers given with `--allow` or `--deny`, each. A configuration file has room for some more.
pub const LISTED_PEERS: usize = 1024;

/// The most messages a second that `--author-rate` can allow each author.
pub const AUTHOR_RATE_MOST: u64 = 1000;

/// What an author may send at once: as much as in this many seconds. A pasted text has some lines.
pub const AUTHOR_BURST_SECONDS: u32 = 10;

/// Authors whose pace is remembered, at 100 bytes each. An attacker that makes up more has a burst for each.
pub const PACED_AUTHORS: usize = 256;

/// The least time between two log lines about authors that send too much.
pub const AUTHOR_REPORT: Duration = Duration::from_secs(60);

const _: () = assert!(MUTED_FILE_BYTES as usize >= MUTED * (PEER_ID_CHARS + 2));
const _: () = assert!(super::NICK_BYTES < 46, "a nickname is no peer ID");
