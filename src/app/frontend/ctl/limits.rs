//! Limits of the commands that are clients of a node.
//!
//! The assertions check that a client waits longer for an answer than the node may take to give it.

use std::time::Duration;

use warren_gossip::internal::limits::PUBLISH_PATIENCE;
use warren_rooms::limits::{DELIVERY, SEND_MESSAGES_TIME};
use warren_tunnels::limits::TUNNEL_SEEK_TIMEOUT;

/// How long a client waits for the node's answer. It exceeds [`PUBLISH_PATIENCE`], the time for which the
/// node may hold up a publisher while the queues to its peers are full.
pub(crate) const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);

const _: () = assert!(CONTROL_TIMEOUT.as_secs() > PUBLISH_PATIENCE.as_secs());

// A node that stops after sending waits up to `DELIVERY` for its peers to receive the messages.
const _: () = assert!(DELIVERY.as_secs() < CONTROL_TIMEOUT.as_secs());

/// How long a client waits for the node to open a channel or report a failure.
pub(crate) const TUNNEL_ANSWER: Duration = Duration::from_secs(TUNNEL_SEEK_TIMEOUT.as_secs() + 10);

// A command with several messages sends for up to `SEND_MESSAGES_TIME`, and the last one may be held up.
const _: () = assert!(SEND_MESSAGES_TIME.as_secs() + PUBLISH_PATIENCE.as_secs() < CONTROL_TIMEOUT.as_secs());

/// Polling interval of a client that waits for its node to return, or for the node's state to change.
pub(crate) const NODE_RETRY: Duration = Duration::from_millis(250);

/// Maximum length of a line from a remote node with `warren ctl --peer`. With `--all` the limit is an eighth
/// of this. Hostile JSON takes 60 times its size when parsed.
pub(crate) const FLEET_LINE_BYTES: usize = 1024 * 1024;

/// Extra time after which the thread that queries a node gives up, once `--all` has reported it as absent.
pub(crate) const FLEET_GRACE: Duration = Duration::from_millis(100);

/// How long `warren up` waits for the node's socket. On a router, a node takes seconds to start.
pub(super) const UP_START: Duration = Duration::from_secs(60);

/// How long `warren up` waits for a member of the room. Two nodes may need that long to find each other in
/// BitTorrent's mainline DHT.
pub(super) const UP_MEETING: Duration = Duration::from_secs(45);
