//! Replaces `node/rooms/snapshot.rs` in a build without metrics, in which no request for a snapshot can exist.
//!
//! The type of the request has no values in this build.

use crate::{api::SnapshotRequest, node::Node};

pub(crate) fn answer(_: &Node, request: SnapshotRequest) {
    match request {}
}
