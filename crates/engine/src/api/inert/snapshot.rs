//! Replaces the module `snapshot`, which collects a node's counters for Prometheus, in a build without
//! metrics. Nothing requests the counters in such a build.

pub enum SnapshotRequest {}

pub(super) type SnapshotSender = ();
pub(super) type SnapshotReceiver = ();

pub(super) fn snapshot_channel() -> (SnapshotSender, SnapshotReceiver) {
    ((), ())
}

pub(crate) async fn next_snapshot_request(_: &SnapshotReceiver) -> SnapshotRequest {
    std::future::pending().await
}
