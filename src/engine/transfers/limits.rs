//! Limits of files between two peers.

use std::time::Duration;

use crate::net::limits::YAMUX_STREAMS;

/// Bytes of a piece, which has one SHA-256. Part of the protocol. A running transfer holds one in memory.
pub const PIECE_BYTES: usize = 256 * 1024;

/// Pieces between two syncs of an incomplete file: 8 MiB. A power cut loses no more, and a resumption verifies no more again.
pub const PIECES_PER_SYNC: u64 = 32;

/// Bytes of the list of a folder's entries that are held in memory if the state directory cannot take it: a million files.
pub(crate) const FOLDER_LIST_MEMORY_BYTES: u64 = 64 * 1024 * 1024;

/// Inodes that a transfer leaves free, or a tenth of those of a smaller file system: more than one piece of a folder can take.
pub(crate) const FILE_SPARE_INODES: u64 = 20_000;

/// Bytes that a transfer leaves free on a file system, or a tenth of a smaller one: a router with full flash cannot save settings.
pub const FILE_SPARE_BYTES: u64 = 256 * 1024 * 1024;

/// Transfers that a node lists. Ended ones stay until their slot is needed, so that a repeated offer gets the same verdict.
pub const TRANSFERS: usize = 64;

/// Transfers of one direction that have not ended.
pub const TRANSFERS_OPEN: usize = 24;

/// The same with one peer. Each may hold a stream.
pub const TRANSFERS_PER_PEER: usize = 8;

/// Listed transfers from one peer at which its new ones replace its own in a full list, so that it cannot erase those of others.
pub const TRANSFERS_LISTED_PER_PEER: usize = 2 * TRANSFERS_PER_PEER;

/// New offers that a peer without automatic acceptance may make at once. Each costs two writes to flash, and the user's attention.
pub const FILE_OFFER_BURST: u32 = 32;

/// After these, the time for each further one.
pub const FILE_OFFER_INTERVAL: Duration = Duration::from_secs(30);

/// Threads that send, threads that receive, and threads for short jobs on the disk: at most so many of each. The units for
/// systemd allow 32 in all.
pub const TRANSFER_THREADS: usize = 4;

/// How long a stream may carry no byte before it counts as cut, and how long a client may pause in an upload.
pub const TRANSFER_STALL: Duration = Duration::from_secs(60);

/// How long a transfer waits for its peer, or for acceptance, before it fails. A restart begins this time anew.
pub const TRANSFER_PATIENCE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The pause before the offer after a cut. It doubles while no piece gets through.
pub const TRANSFER_RETRY_FIRST: Duration = Duration::from_millis(100);

/// The longest such pause.
pub const TRANSFER_RETRY_MOST: Duration = Duration::from_secs(60);

/// The least time between two reports of a transfer's progress: enough for a progress bar.
pub const TRANSFER_REPORT: Duration = Duration::from_millis(500);

const _: () = assert!(2 * TRANSFERS_OPEN < TRANSFERS && 4 * TRANSFERS_PER_PEER <= YAMUX_STREAMS);
