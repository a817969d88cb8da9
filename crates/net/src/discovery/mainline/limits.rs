//! Limits that several modules of the mainline DHT client share.

use std::time::Duration;

/// Maximum size of a bencoded value (BEP 44).
pub(crate) const MAINLINE_VALUE_BYTES: usize = 1000;

/// Number of nodes per IP family that store a value, and that an answer names: `K` of BEP 5.
pub(crate) const MAINLINE_CLOSEST: usize = 8;

/// Number of nodes near a slot that is enough to rely on. A lookup that has found fewer waits for overdue
/// answers (see `MAINLINE_LATE`), and is repeated sooner.
///
/// It also limits the nodes whose ID does not match their address (BEP 42): if a lookup knows this many nodes
/// whose ID does match, it uses at most this many of the others.
pub(crate) const MAINLINE_QUORUM: usize = MAINLINE_CLOSEST / 2;

/// Number of nodes per IP family that an ordinary poll asks: one of the closest to the slot, and one a little
/// further away.
pub(crate) const MAINLINE_POLLED_HOLDERS: usize = 2;

/// Maximum number of nodes per IP family that a lookup has yet to ask.
pub(crate) const MAINLINE_CANDIDATES: usize = 24;

/// Maximum number of nodes per IP family that a lookup takes from earlier lookups. If they are all dead, the
/// lookup loses three rounds: it asks four at a time, and moves on when their answers are overdue.
pub(crate) const MAINLINE_SEEDS: usize = 12;

/// Limit on the entries that this client's queries occupy in a NAT's table. Above it, only urgent lookups
/// start. A carrier's NAT may allow a whole home as few as 1,000 entries.
pub(crate) const MAINLINE_FLOWS: usize = 340;

/// Maximum number of attempts of a get or put that does not reach its slot, or of a put that loses against
/// another writer.
pub(crate) const MAINLINE_TRIES: u8 = 3;

/// A query is late if it has no answer after twice the average round trip, and other nodes are then asked.
/// These are the lower and the upper bound on that time.
pub(crate) const MAINLINE_LATE: [Duration; 2] = [Duration::from_millis(300), Duration::from_millis(1500)];

const _: () = assert!(MAINLINE_SEEDS <= MAINLINE_CANDIDATES);
