//! Limits of file transfers between two peers.

use std::time::Duration;

use warren_net::internal::limits::YAMUX_STREAMS;

/// Size of a piece, which has one SHA-256. It is part of the protocol. A running transfer holds one piece in
/// memory.
pub const PIECE_BYTES: usize = 256 * 1024;

/// Maximum number of transfers in a node's list. Finished ones stay until their slot is needed, so that a
/// repeated offer gets the same verdict.
pub const TRANSFERS: usize = 64;

/// Maximum number of unfinished transfers in each direction.
pub(crate) const TRANSFERS_OPEN: usize = 24;

/// Maximum number of unfinished transfers in each direction with one peer. Each may hold a stream.
pub const TRANSFERS_PER_PEER: usize = 8;

/// Once a peer has this many inbound transfers in a full list, a new transfer first replaces a finished one
/// from that peer. So one peer cannot push the transfers of other peers out of the list.
pub(crate) const TRANSFERS_LISTED_PER_PEER: usize = 2 * TRANSFERS_PER_PEER;

/// Number of new offers that a peer without automatic acceptance may make in a burst. Each costs two writes
/// to flash, and the user's attention.
pub const FILE_OFFER_BURST: u32 = 32;

/// Interval at which such offers are admitted once the burst is spent.
pub(crate) const FILE_OFFER_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum number of threads of each kind: for sending, for receiving, and for short jobs on the disk. The
/// systemd units allow 32 threads in all.
pub(crate) const TRANSFER_THREADS: usize = 4;

/// How long a stream may carry no data before it counts as broken, and how long a client may pause in an
/// upload.
pub const TRANSFER_STALL: Duration = Duration::from_secs(60);

/// Minimum interval between two reports of a transfer's progress. It is short enough for a progress bar.
pub const TRANSFER_REPORT: Duration = Duration::from_millis(500);

// The unfinished transfers of both directions never fill the list, and those with one peer take at most half
// of a connection's streams.
const _: () = assert!(2 * TRANSFERS_OPEN < TRANSFERS && 4 * TRANSFERS_PER_PEER <= YAMUX_STREAMS);
