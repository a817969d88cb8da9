//! The limits of the database that several of its modules share.

/// The lowest value that the database's size limit may have, in bytes. The empty tables, the write-ahead log
/// and a few of the largest messages fit into it.
pub(super) const MIN_DISK_BYTES: u64 = 512 * 1024;

/// Bytes of a page. Smaller pages cost more system calls for each large message.
pub(super) const PAGE_BYTES: u64 = 4096;

/// A file system below this size is assumed to be a router's flash.
pub(super) const SMALL_DISK_BYTES: u64 = 256 * 1024 * 1024;

/// Bytes of a page on such a small file system, and on a leaf. A commit then writes a quarter as much.
pub(super) const SMALL_PAGE_BYTES: u64 = 1024;

/// Maximum bytes of messages that one query returns, even if it asks for more. A member page, which gets all
/// in one window, keeps no more.
pub(super) const ANSWER_BYTES: usize = 4 * 1024 * 1024;
