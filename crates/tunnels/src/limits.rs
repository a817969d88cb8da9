//! Limits of tunnels between two peers, and of their channels.
//!
//! A channel's window limits the bytes that may be on their way or unread, and its *credit* is the part of
//! the window that the sender may still use.

use std::time::Duration;

use warren_net::internal::connections::limits::CONNECTIONS_LOW;

/// Timeout for opening a channel while its peer is being searched for in the mainline DHT. A node that waits
/// to be found there is found within a minute.
pub const TUNNEL_SEEK_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of tunnels that this node initiates, and of those that peers initiate. Each keeps a
/// connection from being pruned.
pub(crate) const TUNNELS: usize = FLEET_NODES + 8;

/// The part of [`TUNNELS`] that remote control and metrics may use. It is therefore the maximum size of a
/// fleet. The other tunnels are left for ports and requests.
pub const FLEET_NODES: usize = CONNECTIONS_LOW;

/// Number of channels that every node accepts in a tunnel. It is also the maximum number of new channels that
/// wait for the program that serves them.
pub const TUNNEL_CHANNELS: usize = 128;

/// Maximum number of bytes that all tunnels hold: unacknowledged and unread data, and credit that peers have
/// not used yet. Windows shrink as this fills, and finally new channels are refused.
pub(crate) const TUNNEL_BYTES: usize = 8 * 1024 * 1024;

/// The initial and minimum window of a channel, in bytes. It is part of the protocol: both ends assume it.
pub(crate) const TUNNEL_WINDOW: usize = 16 * 1024;

/// Maximum window of a channel, and maximum unacknowledged data of a tunnel, in bytes. It allows 150 Mbit/s
/// at 100 ms.
pub(crate) const TUNNEL_WINDOW_MOST: usize = 2 * 1024 * 1024;

/// Maximum number of bytes in one copy on the express stream. The limit is part of the protocol.
pub(crate) const TUNNEL_COPY_BYTES: usize = 2048;

/// Number of unacknowledged bytes at which a tunnel is closed. Only a peer that sends requests and never
/// acknowledges reaches it.
pub(crate) const TUNNEL_LOG_BYTES: usize = TUNNEL_WINDOW_MOST + TUNNEL_WINDOW_MOST / 4;

/// Time without a stream or without a channel after which a tunnel is closed. It is also the time without
/// data after which a half-closed channel is closed. A router restarts in less time, and Prometheus scrapes
/// more often, so neither loses its tunnel.
pub const TUNNEL_PATIENCE: Duration = Duration::from_secs(5 * 60);

/// Timeout for opening a channel. It allows for two dials that time out.
pub const TUNNEL_OPEN: Duration = Duration::from_secs(20);

/// Minimum interval between two streams of a tunnel on the same connection.
pub(crate) const TUNNEL_REOPEN: Duration = Duration::from_millis(250);

const _: () = assert!(2 * TUNNEL_CHANNELS * TUNNEL_WINDOW < TUNNEL_BYTES);

/// Size of the read buffer of a tunnel, which holds the largest datagram and its length.
pub const TUNNEL_READ_BYTES: usize = 64 * 1024 + 2;

/// Maximum number of reads or writes on one socket before the next socket has its turn.
pub const TUNNEL_CALLS: usize = 16;

/// Maximum length of the name of a service. An IPv6 address with port and protocol has 51 bytes.
pub const SERVICE_NAME_BYTES: usize = 64;

/// Maximum length of the name of a channel. It fits a host's name of 253 bytes, with a prefix and a port.
pub const CHANNEL_NAME_BYTES: usize = 264;

/// Maximum number of channels in a tunnel. Each channel needs a file descriptor. One service gets up to 1,205
/// of them, so that a busy port leaves channels for the others.
pub const TUNNEL_PLACES: usize = 1280;

/// Number of channels of a service that get the full initial window, and are served even while file
/// descriptors are scarce.
pub const SERVICE_CHANNELS: usize = 32;

/// Maximum number of senders to one forwarded UDP port. `ports/senders.rs` decides which one is evicted.
pub const PORT_SENDERS: usize = 1024;
