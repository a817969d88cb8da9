//! Limits of forwarded ports, and of the channels that many clients of them need.

use std::time::Duration;

/// Channels of a tunnel between two nodes that announce their places. Unit: channels, each a file descriptor. One service gets
/// 1,204 of them.
pub(crate) const TUNNEL_PLACES: usize = 1280;

/// Channels of a service that have the full first window, and are served while files are scarce. Unit: channels. Further ones
/// are called extra.
pub(crate) const SERVICE_CHANNELS: usize = 64;

/// The limit of open files to which a node raises its own. Unit: file descriptors. A few full tunnels, and two for each
/// sender of datagrams.
pub(crate) const FILES_WANTED: u64 = 8192;

/// What extra channels leave to the rest of the node. Unit: file descriptors.
pub(crate) const FILES_RESERVED: u64 = 160;

/// Clients that wait at a forwarded TCP port, also while its node restarts. Unit: connections. The kernel caps it at
/// `net.core.somaxconn`.
pub(crate) const PORT_BACKLOG: i32 = 4096;

/// Senders to one forwarded UDP port. Unit: channels. The one that was silent longest makes way.
pub(crate) const PORT_SENDERS: usize = 1024;

/// What the kernel is asked to queue at a forwarded UDP port. Unit: bytes. A thousand queries in one burst.
pub(crate) const PORT_QUEUE_BYTES: usize = 512 * 1024;

/// Between the attempts of `warren forward` and `warren serve` to find their node again. Unit: time.
pub(crate) const NODE_RETRY: Duration = Duration::from_millis(250);

/// A forward of the configuration logs its failures at most this often. Unit: time.
pub(crate) const FORWARD_REPORT: Duration = Duration::from_secs(60);
