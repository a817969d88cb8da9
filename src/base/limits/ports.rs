//! Limits of forwarded ports, and of the channels that many clients of them need.

use std::time::Duration;

/// Channels of a tunnel between two nodes that announce their places. Unit: channels, each a file descriptor. One service gets
/// 1,205 of them.
pub(crate) const TUNNEL_PLACES: usize = 1280;

/// Channels of a service that have the full first window, and are served while files are scarce. Unit: channels. Further ones
/// are called extra.
pub(crate) const SERVICE_CHANNELS: usize = 32;

/// The first and the smallest window of an extra channel. Unit: bytes. Part of the protocol. A thousand take 2 MB.
pub(crate) const EXTRA_WINDOW: usize = 2048;

/// The windows of extra channels grow only while the memory that is left gives others this much. Unit: bytes.
pub(crate) const EXTRA_SHARE: usize = 512 * 1024;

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

/// Datagrams are dropped when they have waited this long for the line. Unit: time. A first window takes a round trip to grow.
pub(crate) const UDP_QUEUE: Duration = Duration::from_millis(200);

/// While channels wait for places, an extra flow of datagrams ends this long after an answer ... Unit: time.
pub(crate) const UDP_ANSWERED: Duration = Duration::from_millis(100);

/// ... and this long after a datagram that may still get one. Unit: time.
pub(crate) const UDP_UNANSWERED: Duration = Duration::from_secs(2);

/// A flow to port 53 ends after this without a datagram. Unit: time. Resolvers give up after 5 s; RFC 4787, REQ-5a.
pub(crate) const DNS_FLOW_IDLE: Duration = Duration::from_secs(10);

/// QUIC datagrams that a flow may still send while its connection is full, so that a flood starves no other flow. Unit: datagrams.
pub(crate) const UDP_ALLOWANCE: u8 = 4;

/// QUIC datagrams at which a connection is full until it has sent them all. Unit: bytes. Streams have their turn only then.
pub(crate) const CARRIER_BATCH_BYTES: usize = 16 * 1024;

/// QUIC datagrams that wait for a connection, or for a tunnel. Unit: bytes. The oldest are dropped.
pub(crate) const CARRIER_QUEUE_BYTES: usize = 256 * 1024;

/// What quinn-proto may hold of the datagrams of one packet, which are taken at once. Unit: bytes.
pub(crate) const CARRIER_PACKET_BYTES: usize = 8 * 1024;
