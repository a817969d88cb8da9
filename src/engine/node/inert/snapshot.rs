//! Replaces snapshots in a build without metrics.

use super::Node;
use crate::engine::api::SnapshotRequest;

pub(super) fn answer(_: &Node, request: SnapshotRequest) {
    match request {}
}
