//! Limits of the commands that are clients of a node.
//!
//! The assertions check that a client waits longer for an answer than the node may take to give it.

use std::time::Duration;

use crate::{
    app::frontend::limits::LINE_BYTES,
    base::{
        limits::FILE_NAME_BYTES,
        model::limits::{MEMBERS, ROOMS},
    },
    engine::{api::limits::SEND_MESSAGES_TIME, limits::DELIVERY, tunnels::limits::TUNNEL_SEEK_TIMEOUT},
    net::gossip::limits::PUBLISH_PATIENCE,
};

/// How long `warren pub` spends counting the unsent lines of its input, after it has found no receiver.
pub(crate) const PUBLISH_COUNT: Duration = Duration::from_secs(1);

/// How long a client waits for the node's answer. It exceeds [`PUBLISH_PATIENCE`], the time for which the
/// node may hold up a publisher while the queues to its peers are full.
pub(crate) const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum length of a line from the node: enough for all rooms with all members, at 300 bytes per member.
pub(crate) const CONTROL_LINE_BYTES: usize = ROOMS * MEMBERS * 300;

const _: () = assert!(CONTROL_TIMEOUT.as_secs() > PUBLISH_PATIENCE.as_secs());

// A node that stops after sending waits up to `DELIVERY` for its peers to receive the messages.
const _: () = assert!(DELIVERY.as_secs() < CONTROL_TIMEOUT.as_secs());

/// How long a client waits for the node to open a channel or report a failure.
pub(crate) const TUNNEL_ANSWER: Duration = Duration::from_secs(TUNNEL_SEEK_TIMEOUT.as_secs() + 10);

// A command with several messages sends for up to `SEND_MESSAGES_TIME`, and the last one may be held up.
const _: () = assert!(SEND_MESSAGES_TIME.as_secs() + PUBLISH_PATIENCE.as_secs() < CONTROL_TIMEOUT.as_secs());

/// Polling interval of a client that waits for its node to return, or for the node's state to change.
pub(crate) const NODE_RETRY: Duration = Duration::from_millis(250);

/// Number of a file's bytes in one `upload` command. In base64 they still fit into a line.
pub(crate) const UPLOAD_BYTES: usize = 72 * 1024;

// Base64 turns 3 bytes into 4, and 256 bytes are left for the rest of the command.
const _: () = assert!(UPLOAD_BYTES / 3 * 4 + 256 < LINE_BYTES && FILE_NAME_BYTES <= u8::MAX as usize);

/// Maximum size of the body of a request or a response. Larger data should be sent as a file.
pub(crate) const REQUEST_BYTES: usize = 1024 * 1024;

/// Default number of processes that `warren serve` runs at once. Each needs memory for up to a request and a
/// response.
pub(crate) const REQUEST_JOBS: usize = 16;

/// Default time that `warren serve` waits for a request and for its command. `warren ask` waits twice as
/// long, since a request may be queued.
pub(crate) const REQUEST_SECONDS: usize = 30;

/// Default time that `warren ctl --all` waits for the nodes of a fleet. A dial through a relay takes ten
/// round trips.
pub(crate) const FLEET_TIMEOUT: Duration = Duration::from_millis(2500);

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
