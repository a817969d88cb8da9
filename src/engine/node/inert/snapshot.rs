//! Replaces `node/snapshot.rs` in a build without metrics, in which no request for a snapshot can exist.
//!
//! The type of the request has no values in this build.

use super::Node;
use crate::engine::api::SnapshotRequest;

pub(super) fn answer(_: &Node, request: SnapshotRequest) {
    match request {}
}
