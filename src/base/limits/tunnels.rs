//! Limits of tunnels between two peers, and of what they carry: ports, requests and the control of a fleet.

use std::time::Duration;

use super::*;

/// Tunnels that this node begins, and as many that peers begin. Unit: tunnels. Each keeps a connection from being pruned.
pub const TUNNELS: usize = FLEET_NODES + 8;

/// Those of them that control and metrics may begin. Unit: tunnels. The others are left for ports and requests.
pub const FLEET_NODES: usize = CONNECTIONS_LOW;

/// Channels of a tunnel with a node that announces no number of its own, and calls that wait for a service. Unit: channels.
pub const TUNNEL_CHANNELS: usize = 128;

/// What all tunnels may hold: unacknowledged and unread data, and credit that peers have not used yet. Unit: bytes. Windows shrink
/// as this fills, and at last new channels are refused.
pub const TUNNEL_BYTES: usize = 8 * 1024 * 1024;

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

/// Bytes that are read at once: the greatest datagram and its length.
pub const TUNNEL_READ_BYTES: usize = 64 * 1024 + 2;

/// Reads or writes of one socket before the next one has its turn. Unit: calls.
pub const TUNNEL_CALLS: usize = 16;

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

/// Bytes of the name of a service. An IPv6 address with port and protocol has 51.
pub const SERVICE_NAME_BYTES: usize = 64;

/// Values of each option that grants a right, and grantees of a service. Unit: grants, of about 150 bytes.
pub const GRANTS: usize = 256;

/// Senders to one UDP port that a node of 0.2 forwards. Unit: channels.
pub const UDP_FLOWS: usize = 48;

/// A flow of datagrams ends after this without one. Unit: time. Source: RFC 4787, REQ-5.
pub const UDP_FLOW_IDLE: Duration = Duration::from_secs(2 * 60);

/// Clients of the control socket that forward, serve, or wait for a channel. Unit: clients, each a file descriptor.
pub const CONTROL_UPGRADES: usize = 2 * TUNNEL_CHANNELS;

/// The body of a request or a response. Unit: bytes. More is a file.
pub const REQUEST_BYTES: usize = 1024 * 1024;

/// Commands that `warren serve` runs at once, by default. Unit: processes, each with up to two bodies.
pub const REQUEST_JOBS: usize = 16;

/// How long `warren serve` waits for a request and its command, by default. Unit: seconds. `warren ask` waits
/// twice as long, since a request may wait for its turn.
pub const REQUEST_SECONDS: usize = 30;

/// How long `warren ctl --all` waits for the nodes of a fleet, by default. Unit: time. A dial through a relay
/// takes ten round trips.
pub const FLEET_TIMEOUT: Duration = Duration::from_millis(2500);

/// How long a scrape waits for a node of the fleet. Unit: time. Prometheus gives up after 10 s, and should learn the reason.
pub const FLEET_SCRAPE: Duration = Duration::from_secs(8);

/// The metrics of one node of a fleet. Unit: bytes. One with all its rooms has less than half.
pub const FLEET_METRICS_BYTES: usize = 512 * 1024;

/// A line of another node for `warren ctl --peer`; with `--all` an eighth. Unit: bytes. Hostile JSON takes 60 times as many when
/// it is parsed.
pub const FLEET_LINE_BYTES: usize = 1024 * 1024;

/// Operators' connections that a node serves at once. Unit: clients, each as costly as one of the control socket.
pub const FLEET_CLIENTS: usize = 8;

const _: () = assert!(FLEET_SCRAPE.as_secs() < HTTP_ANSWER_TIME.as_secs() && UDP_FLOWS < TUNNEL_CHANNELS);
const _: () = assert!(2 * TUNNEL_CHANNELS * TUNNEL_WINDOW < TUNNEL_BYTES);
