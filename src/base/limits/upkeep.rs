//! Identify and ping.

use std::time::Duration;

/// One message of identify that this node reads. Unit: bytes. go-libp2p has the same limit.
pub(crate) const IDENTIFY_READ_BYTES: usize = 8 * 1024;

/// Messages on one stream of identify, as in go-libp2p.
pub(crate) const IDENTIFY_MESSAGES: usize = 10;

/// What is kept of a peer's addresses, and also of its protocols. Unit: bytes. Some 340 addresses of IPv4.
pub(crate) const IDENTIFY_LIST_BYTES: usize = 8 * 1024;

/// What each item counts for there beside its length. Unit: bytes.
pub(crate) const IDENTIFY_ITEM_BYTES: usize = 16;

/// How long sending or receiving one message of identify may take. Unit: time.
pub(crate) const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(60);

/// Streams of one connection that this node answers pings on, and also reads pushes from, and identifies itself on.
/// libp2p's specification of ping has this number.
pub(crate) const UPKEEP_STREAMS: usize = 2;
