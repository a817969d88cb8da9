//! Limits of files between two peers.

use std::time::Duration;

use super::*;

/// Bytes of a piece, which has one SHA-256. Part of the protocol. A running transfer holds one in memory.
pub const PIECE_BYTES: usize = 256 * 1024;

/// Pieces between two syncs of an incomplete file: 8 MiB. A power cut loses no more, and a resumption verifies no more again.
pub const PIECES_PER_SYNC: u64 = 32;

/// Bytes of a file: 1 PiB, which JSON counts exactly.
pub const FILE_BYTES: u64 = 1 << 50;

/// Bytes of a file's name, UTF-8. File systems allow 255, and a name that is taken gets a number.
pub const FILE_NAME_BYTES: usize = 240;

/// Bytes of an extension with its dot, which a name keeps when it is shortened or numbered.
pub(crate) const FILE_EXTENSION_BYTES: usize = 24;

/// Bytes before the extension in the plainest form of a name. With all additions it fits in the 143 bytes of eCryptfs.
pub(crate) const PLAIN_STEM_BYTES: usize = 80;

/// Bytes of text that name the exceptions of a folder: about 70 of them. Each listed transfer holds its text in memory.
pub(crate) const EXCEPTIONS_BYTES: usize = 4096;

/// Bytes of the list of a folder's entries that are held in memory if the state directory cannot take it: a million files.
pub(crate) const FOLDER_LIST_MEMORY_BYTES: u64 = 64 * 1024 * 1024;

/// Names in a path inside a folder. The sender has a descriptor open for each.
pub(crate) const FOLDER_DEPTH: usize = 100;

/// Inodes that a transfer leaves free, or a tenth of those of a smaller file system: more than one piece of a folder can take.
pub(crate) const FILE_SPARE_INODES: u64 = 20_000;

/// Bytes of a file that `send-file` may bundle with others. A larger one takes the line longer than its round trips do.
pub(crate) const BUNDLED_FILE_BYTES: u64 = 512 * 1024;

/// How long `send-file` waits for the node to look at each file of a folder: a million on a slow disk.
pub(crate) const FOLDER_SURVEY: Duration = Duration::from_secs(1800);

/// Numbers that are tried for a name that is taken. Each costs a system call.
pub const FILE_NAME_TRIES: u32 = 10_000;

/// Bytes of the path of a file to send: Linux's `PATH_MAX`.
pub const FILE_PATH_BYTES: usize = 4096;

/// Bytes that a transfer leaves free on a file system, or a tenth of a smaller one: a router with full flash cannot save settings.
pub const FILE_SPARE_BYTES: u64 = 256 * 1024 * 1024;

/// Rules about files. Each offer is compared with all of them.
pub const FILE_RULES: usize = 256;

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

/// How long `send-file` waits for the peer before it says so in a pipe or a log. A dial through a relay takes less.
pub(crate) const TRANSFER_SILENT_WAIT: Duration = Duration::from_secs(5);

/// The least time between two reports of a transfer's progress: enough for a progress bar.
pub const TRANSFER_REPORT: Duration = Duration::from_millis(500);

/// Bytes of a file that `warren ctl` puts into one `upload`: in base64 they fit in a line.
pub const UPLOAD_BYTES: usize = 72 * 1024;

const _: () = assert!(2 * TRANSFERS_OPEN < TRANSFERS && 4 * TRANSFERS_PER_PEER <= YAMUX_STREAMS);
const _: () = assert!(UPLOAD_BYTES / 3 * 4 + 256 < LINE_BYTES && FILE_NAME_BYTES <= u8::MAX as usize);
