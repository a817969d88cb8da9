//! Limits that several modules of the mainline DHT client share.
//!
//! A *slot* is a location in the DHT that holds one signed value, and a *lookup* searches for the nodes
//! closest to a slot.

use std::time::Duration;

/// Maximum size of a bencoded value (BEP 44).
pub(crate) const MAINLINE_VALUE_BYTES: usize = 1000;

/// Number of nodes per IP family that store a value, and that an answer names: `K` of BEP 5.
pub(crate) const MAINLINE_CLOSEST: usize = 8;

/// Number of nodes that is enough to rely on. A lookup with fewer waits for late nodes, and is repeated
/// sooner. If this many nodes have an ID that matches their address (BEP 42), at most this many others are
/// used.
pub(crate) const MAINLINE_ENOUGH: usize = MAINLINE_CLOSEST / 2;

/// Maximum number of nodes per IP family that a lookup has yet to ask.
pub(crate) const MAINLINE_CANDIDATES: usize = 24;

/// Maximum number of nodes per IP family that a lookup takes from earlier lookups. They may all be dead,
/// which delays it by three rounds of late queries.
pub(crate) const MAINLINE_SEEDS: usize = 12;

/// Maximum number of NAT entries up to which a lookup that is not urgent may start. A carrier's NAT may allow
/// a whole home as few as 1,000.
pub(crate) const MAINLINE_FLOWS: usize = 340;

/// Maximum number of attempts of a get or put that does not get near its slot, or of a put that loses against
/// another writer.
pub(crate) const MAINLINE_TRIES: u8 = 3;

/// Bounds on the time after which a query is late, which is twice the average round trip. Other nodes are
/// then asked.
pub(crate) const MAINLINE_LATE: [Duration; 2] = [Duration::from_millis(300), Duration::from_millis(1500)];

const _: () = assert!(MAINLINE_SEEDS <= MAINLINE_CANDIDATES);
