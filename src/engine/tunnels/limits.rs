//! Limits of tunnels between two peers, and of their channels.

use std::time::Duration;

use crate::net::connections::limits::CONNECTIONS_LOW;

/// How long a channel may take to open while its peer is sought in the mainline DHT. Unit: time. A node that waits there
/// is found within a minute.
pub(crate) const TUNNEL_SEEK: Duration = Duration::from_secs(60);

// ---- ports --------------------------------------------------------------------------------------

/// The first and the smallest window of an extra channel. Unit: bytes. Part of the protocol. A thousand take 2 MB.
pub(crate) const EXTRA_WINDOW: usize = 2048;

/// The windows of extra channels grow only while the memory that is left gives others this much. Unit: bytes.
pub(crate) const EXTRA_SHARE: usize = 512 * 1024;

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

// ---- tunnels ------------------------------------------------------------------------------------

/// Tunnels that this node begins, and as many that peers begin. Unit: tunnels. Each keeps a connection from being pruned.
pub const TUNNELS: usize = FLEET_NODES + 8;

/// Those of them that control and metrics may begin. Unit: tunnels. The others are left for ports and requests.
pub const FLEET_NODES: usize = CONNECTIONS_LOW;

/// Channels of a tunnel with a node that announces no number of its own, and calls that wait for a service. Unit: channels.
pub const TUNNEL_CHANNELS: usize = 128;

/// What all tunnels may hold: unacknowledged and unread data, and credit that peers have not used yet. Unit: bytes. Windows shrink
/// as this fills, and at last new channels are refused.
pub const TUNNEL_BYTES: usize = 8 * 1024 * 1024;

/// Channels of one peer to one service that never wait for memory. A browser opens six for a page.
pub(crate) const SURE_CHANNELS: usize = 6;

/// The first and the smallest window of a channel. Unit: bytes. Part of the protocol: both ends assume it.
pub const TUNNEL_WINDOW: usize = 16 * 1024;

/// The greatest window of a channel, and the most unacknowledged data of a tunnel. Unit: bytes. 150 Mbit/s at 100 ms.
pub const TUNNEL_WINDOW_MOST: usize = 2 * 1024 * 1024;

/// Credit and acknowledgements return in quarters of a window, or in steps of this if that is less. Unit: bytes.
pub(crate) const TUNNEL_STEP_BYTES: usize = 128 * 1024;

/// Data that waits for a tunnel's stream, or a quarter of what is in flight. Unit: bytes. 26 ms at 10 Mbit/s.
pub(crate) const TUNNEL_QUEUE_BYTES: usize = 32 * 1024;

/// What a channel may send at once, and still overtake bulk data. Unit: bytes. A screen of text.
pub(crate) const TUNNEL_SPARSE_BYTES: usize = 8 * 1024;

/// The most that overtakes in one piece. Unit: bytes. Part of the protocol.
pub(crate) const TUNNEL_COPY_BYTES: usize = 2048;

/// Unacknowledged bytes at which a tunnel ends. Unit: bytes. Only a peer that asks and never acknowledges gets there.
pub const TUNNEL_LOG_BYTES: usize = TUNNEL_WINDOW_MOST + TUNNEL_WINDOW_MOST / 4;

/// A tunnel frees its buffers after this without data. Unit: time.
pub const TUNNEL_TRIM: Duration = Duration::from_secs(2);

/// A tunnel ends after this without a stream or without a channel, and a half-closed channel after this without data. Unit: time.
/// A router restarts in less, and Prometheus scrapes more often.
pub const TUNNEL_PATIENCE: Duration = Duration::from_secs(5 * 60);

/// How long a channel may take to open. Unit: time. Two dials that time out.
pub const TUNNEL_OPEN: Duration = Duration::from_secs(20);

/// The least time between two streams of a tunnel on the same connection. Unit: time.
pub const TUNNEL_REOPEN: Duration = Duration::from_millis(250);

/// Peers without a right that receive their refusal at once. Unit: streams. Those of others are reset.
pub const TUNNEL_REFUSALS: usize = 8;

/// A peer that has lost a right loses its channels after this at the latest. Unit: time.
pub const TUNNEL_REVIEW: Duration = Duration::from_secs(1);

/// Senders to one UDP port that a node of 0.2 forwards. Unit: channels.
pub const UDP_FLOWS: usize = 48;

/// A flow of datagrams ends after this without one. Unit: time. Source: RFC 4787, REQ-5.
pub const UDP_FLOW_IDLE: Duration = Duration::from_secs(2 * 60);

const _: () = assert!(2 * TUNNEL_CHANNELS * TUNNEL_WINDOW < TUNNEL_BYTES);
