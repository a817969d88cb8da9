//! Limits of the commands that are clients of a node.

use std::time::Duration;

use crate::{
    app::frontend::limits::LINE_BYTES,
    base::{
        limits::FILE_NAME_BYTES,
        model::limits::{CURSOR_CHARS, MEMBERS, ROOMS},
    },
    engine::{
        api::limits::SEND_LINES_TIME,
        limits::DELIVERY,
        tunnels::limits::{FLEET_NODES, TUNNEL_SEEK},
    },
    net::gossip::limits::PUBLISH_PATIENCE,
};

/// How long `warren pub` spends counting the unsent lines of its input, after it has found no receiver.
pub const PUBLISH_COUNT: Duration = Duration::from_secs(1);

/// How long a client waits for the node's answer. It exceeds [`PUBLISH_PATIENCE`], for which the node may
/// hold up a publisher.
pub const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum length of a line from the node: enough for all rooms with all members, at 300 bytes each.
pub const CONTROL_LINE_BYTES: usize = ROOMS * MEMBERS * 300;

const _: () = assert!(CONTROL_TIMEOUT.as_secs() > PUBLISH_PATIENCE.as_secs());

const _: () = assert!(DELIVERY.as_secs() < CONTROL_TIMEOUT.as_secs());

/// Size at which a cursor file is compacted. That waits for the disk, so it happens only about every 5,000
/// lines.
pub(crate) const CURSOR_FILE_BYTES: usize = 256 * 1024;

const _: () = assert!(4 * CURSOR_CHARS < CURSOR_FILE_BYTES);

/// Number of bytes that a pipe accepts without blocking once poll(2) reports it writable (`PIPE_BUF`).
pub(crate) const OUTPUT_PIECE_BYTES: usize = 4096;

/// How long `warren sub` keeps trying to finish a partly written line after a signal. Service managers kill a
/// process after 5 s or more.
pub(crate) const OUTPUT_GRACE: Duration = Duration::from_secs(3);

/// How long `warren sub` waits for the next part of a large payload, even beyond its `--timeout`. A node that
/// has the payload answers within milliseconds.
pub(crate) const PART_GRACE: Duration = Duration::from_secs(2);

/// How long a client waits for the node to open a channel or report a failure.
pub(crate) const TUNNEL_ANSWER: Duration = Duration::from_secs(TUNNEL_SEEK.as_secs() + 10);

const _: () = assert!(SEND_LINES_TIME.as_secs() + PUBLISH_PATIENCE.as_secs() < CONTROL_TIMEOUT.as_secs());

/// Polling interval of a client that waits for its node to return, or for the node's state to change.
pub(crate) const NODE_RETRY: Duration = Duration::from_millis(250);

/// Maximum size of a file that `send-file` bundles with others. For a larger file, transmission takes longer
/// than the round trips.
pub(crate) const BUNDLED_FILE_BYTES: u64 = 512 * 1024;

/// How long `send-file` waits for the node to scan a folder: enough for a million files on a slow disk.
pub(crate) const FOLDER_SCAN_TIMEOUT: Duration = Duration::from_secs(1800);

/// How long `send-file` waits for the peer before it reports the wait to a pipe or a log. A dial through a
/// relay takes less.
pub(crate) const TRANSFER_SILENT_WAIT: Duration = Duration::from_secs(5);

/// Number of a file's bytes in one `upload` command. In base64 they still fit into a line.
pub const UPLOAD_BYTES: usize = 72 * 1024;

const _: () = assert!(UPLOAD_BYTES / 3 * 4 + 256 < LINE_BYTES && FILE_NAME_BYTES <= u8::MAX as usize);

/// Maximum size of the body of a request or a response. Larger data should be sent as a file.
pub const REQUEST_BYTES: usize = 1024 * 1024;

/// Default number of processes that `warren serve` runs at once. Each needs memory for up to two bodies.
pub const REQUEST_JOBS: usize = 16;

/// Default time that `warren serve` waits for a request and for its command. `warren ask` waits twice as
/// long, since a request may be queued.
pub const REQUEST_SECONDS: usize = 30;

/// Default time that `warren ctl --all` waits for the nodes of a fleet. A dial through a relay takes ten
/// round trips.
pub const FLEET_TIMEOUT: Duration = Duration::from_millis(2500);

/// Maximum length of a line from a remote node with `warren ctl --peer`. With `--all` the limit is an eighth
/// of this. Hostile JSON takes 60 times its size when parsed.
pub const FLEET_LINE_BYTES: usize = 1024 * 1024;

/// Maximum length of the answer to `warren devices --peer`: enough for 4,096 leaves with the longest names,
/// and their faults.
pub(super) const DEVICES_LINE_BYTES: usize = 2 * FLEET_LINE_BYTES;

/// Maximum number of unanswered `send_lines` commands. With several in flight, the node need not wait for the
/// next one, and they share a disk sync. The node reads this many even while nobody reads its answers.
pub(crate) const MAX_COMMANDS_IN_FLIGHT: usize = crate::app::frontend::limits::CONTROL_ANSWERS + 1;

/// Maximum answer time at which `warren pub` still pipelines commands. Beyond it, a slow member sets the
/// pace, and more commands would only keep other clients waiting.
pub(crate) const FAST_ANSWER: Duration = Duration::from_millis(250);

/// How long `warren join` waits for an invitation to clear the fault of a closed room. That takes one request
/// to a member.
pub(super) const ADMISSION_WAIT: Duration = Duration::from_secs(5);

/// How long `warren recover` waits for a member: time for the user to look up an address, and dial it from another terminal.
pub(super) const RECOVERY_WAIT: Duration = Duration::from_secs(120);

/// Number of messages per page of `warren export`. The node reads this many in one slice of a search.
pub(crate) const EXPORT_MESSAGES: usize = 250;

/// Number of nodes that `--all` queries at once. It is half of the tunnels for a fleet, since tunnels to
/// absent nodes close a little later.
pub(crate) const FLEET_AT_ONCE: usize = FLEET_NODES / 2;

/// Extra time after which the thread that queries a node gives up, once `--all` has reported it as absent.
pub(crate) const FLEET_GRACE: Duration = Duration::from_millis(100);

/// How long `warren up` waits for the node's socket. A router takes seconds to start one.
pub(super) const UP_START: Duration = Duration::from_secs(60);

/// How long `warren up` waits for a relay reservation, without which the next invitation would lack the
/// relay.
pub(super) const UP_RELAY: Duration = Duration::from_secs(5);

/// How long `warren up` waits for a member of the room. A meeting in the mainline DHT may take that long.
pub(super) const UP_MEETING: Duration = Duration::from_secs(45);
