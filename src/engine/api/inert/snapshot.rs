//! Replaces snapshots in a build without metrics: nothing requests them.

pub enum SnapshotRequest {}

pub(super) type SnapshotSender = ();
pub(super) type SnapshotReceiver = ();

pub(super) fn snapshot_channel() -> (SnapshotSender, SnapshotReceiver) {
    ((), ())
}

pub async fn next_snapshot_request(_: &SnapshotReceiver) -> SnapshotRequest {
    std::future::pending().await
}
