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

/// How long it then counts the lines that it did not send.
pub const PUBLISH_COUNT: Duration = Duration::from_secs(1);

/// `warren ctl` gives up on a node that is silent for this long. A publisher may wait for [`PUBLISH_PATIENCE`].
pub const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes of the longest line that `warren ctl` accepts: all rooms with all members at 300 bytes each.
pub const CONTROL_LINE_BYTES: usize = ROOMS * MEMBERS * 300;

const _: () = assert!(CONTROL_TIMEOUT.as_secs() > PUBLISH_PATIENCE.as_secs());

const _: () = assert!(DELIVERY.as_secs() < CONTROL_TIMEOUT.as_secs());

/// Bytes at which a cursor file is rewritten. That waits for the disk, so it is done once in some 5,000 lines.
pub(crate) const CURSOR_FILE_BYTES: usize = 256 * 1024;

const _: () = assert!(4 * CURSOR_CHARS < CURSOR_FILE_BYTES);

/// Bytes that a pipe takes without blocking once poll(2) has said that it has room: `PIPE_BUF`.
pub(crate) const OUTPUT_PIECE_BYTES: usize = 4096;

/// How long a signal waits for a reader that has got only a part of a line. Service managers kill after 5 s or more.
pub(crate) const OUTPUT_GRACE: Duration = Duration::from_secs(3);

/// How long `warren sub` waits for the next part of a value beyond its `--timeout`. A node that has it takes milliseconds.
pub(crate) const PART_GRACE: Duration = Duration::from_secs(2);

/// How long a client waits for the node to open a channel, or to say why it cannot. Unit: time.
pub(crate) const TUNNEL_ANSWER: Duration = Duration::from_secs(TUNNEL_SEEK.as_secs() + 10);

const _: () = assert!(SEND_LINES_TIME.as_secs() + PUBLISH_PATIENCE.as_secs() < CONTROL_TIMEOUT.as_secs());

/// Between the attempts of `warren forward` and `warren serve` to find their node again. Unit: time.
pub(crate) const NODE_RETRY: Duration = Duration::from_millis(250);

/// Bytes of a file that `send-file` may bundle with others. A larger one takes the line longer than its round trips do.
pub(crate) const BUNDLED_FILE_BYTES: u64 = 512 * 1024;

/// How long `send-file` waits for the node to look at each file of a folder: a million on a slow disk.
pub(crate) const FOLDER_SURVEY: Duration = Duration::from_secs(1800);

/// How long `send-file` waits for the peer before it says so in a pipe or a log. A dial through a relay takes less.
pub(crate) const TRANSFER_SILENT_WAIT: Duration = Duration::from_secs(5);

/// Bytes of a file that `warren ctl` puts into one `upload`: in base64 they fit in a line.
pub const UPLOAD_BYTES: usize = 72 * 1024;

const _: () = assert!(UPLOAD_BYTES / 3 * 4 + 256 < LINE_BYTES && FILE_NAME_BYTES <= u8::MAX as usize);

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

/// A line of another node for `warren ctl --peer`; with `--all` an eighth. Unit: bytes. Hostile JSON takes 60 times as many when
/// it is parsed.
pub const FLEET_LINE_BYTES: usize = 1024 * 1024;

/// Bytes of another node's answer to `warren devices --peer`: 4,096 leaves with the longest names, and their faults.
pub(super) const DEVICES_LINE_BYTES: usize = 2 * FLEET_LINE_BYTES;

/// Commands with lines that `warren pub` has in flight, so that the node need not wait for the next one, and they share a sync
/// of the disk. The node reads so many even while nobody reads its answers.
pub(crate) const PUBLISH_FLIGHTS: usize = crate::app::frontend::limits::CONTROL_ANSWERS + 1;

/// After an answer that took longer, a slow member sets the pace, and more commands would only keep other clients waiting.
pub(crate) const PUBLISH_BRISK: Duration = Duration::from_millis(250);

/// How long `warren join` waits for an invitation to end the fault of a room, which takes one question to a member.
pub(super) const ADMISSION_WAIT: Duration = Duration::from_secs(5);

/// How long `warren recover` waits for a member: time for the user to look up an address, and dial it from another terminal.
pub(super) const RECOVERY_WAIT: Duration = Duration::from_secs(120);

/// Messages that `warren export` asks for at once. The node reads so many in one slice of a search.
pub(crate) const EXPORT_MESSAGES: usize = 250;

/// Nodes that `--all` asks at once: half of the tunnels for a fleet, since those to absent nodes end a little later.
pub(crate) const FLEET_AT_ONCE: usize = FLEET_NODES / 2;

/// The thread that asks a node gives up so long after `--all` has reported the node as absent.
pub(crate) const FLEET_GRACE: Duration = Duration::from_millis(100);

/// How long `warren up` waits for the node's socket. A router takes seconds to start one.
pub(super) const UP_START: Duration = Duration::from_secs(60);

/// How long `warren up` waits for a reservation at a relay, without which the next invitation would not lead there.
pub(super) const UP_RELAY: Duration = Duration::from_secs(5);

/// How long `warren up` waits for a member of the room. A meeting in the mainline DHT may take that long.
pub(super) const UP_MEETING: Duration = Duration::from_secs(45);
