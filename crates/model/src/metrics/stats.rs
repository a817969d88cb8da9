//! The counters that `warren status` shows. Unlike the metrics, every build has them.

use std::time::Duration;

/// Counters since the node's start. They have 32 bits, which every target supports, and wrap around.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Messages of this node that gossipsub accepted.
    pub sent: u32,
    /// Messages that were delivered to the frontends.
    pub delivered: u32,
    /// Duplicates that gossipsub let through, since it had forgotten the first copy, but that warren's own
    /// replay filter caught.
    pub duplicate: u32,
    /// Messages older than the replay window.
    pub stale: u32,
    /// Messages with an invalid signature.
    pub forged: u32,
    /// Messages that are not an envelope, warren's signed format. In plain rooms, which carry bare text,
    /// these are the messages that are not UTF-8.
    pub malformed: u32,
    /// Messages longer than an envelope may be.
    pub oversized: u32,
    /// Messages of an unknown version or kind.
    pub unknown: u32,
    /// Valid messages of authors that the configuration denies or slows down.
    pub ignored: u32,
    /// Messages of this node that gossipsub dropped because a peer was too slow.
    pub dropped: u32,
    /// Dials that ended in a connection.
    pub dials: u32,
    /// Dials that failed.
    pub dial_failures: u32,
    /// Inbound connections that failed before they were established.
    pub inbound_failures: u32,
    /// Connections now.
    pub connections: u32,
    /// Peers in the address book now.
    pub known: u32,
    /// Peers in the routing table of the DHT now.
    pub routes: u32,
    /// Bytes of memory that the history of all rooms takes now.
    pub history_bytes: u32,
    /// Reservations that this relay holds now.
    pub reservations: u32,
    /// Circuits through this relay now.
    pub circuits: u32,
    /// The time since the start.
    pub uptime: Duration,
}
