//! All counters of a node at one moment, for Prometheus. They are collected when a frontend requests them.

use async_channel::{Receiver, Sender};
use futures::future::BoxFuture;
use warren_model::{
    HistoryExtent, Room,
    metrics::{Histogram, RoomCounts, Stats},
};
use warren_net::internal::{
    named_hosts::NamedHost,
    nat::report::{NatSummary, StunCounts},
};
use warren_peers::relay_services::Refusals;

use super::{Handle, MainlineStatus};

/// A request for a snapshot: the channel for the answer.
pub(crate) type SnapshotRequest = Sender<SnapshotAnswer>;

pub(super) type SnapshotSender = Sender<SnapshotRequest>;
pub(super) type SnapshotReceiver = Receiver<SnapshotRequest>;

/// A snapshot, and a future for its STUN counters, which come from a task other than the node's.
pub struct SnapshotAnswer {
    pub snapshot: Box<Snapshot>,
    pub stun: BoxFuture<'static, Option<StunCounts>>,
}

/// A list of counts, each with the values of its `N` Prometheus labels.
pub(crate) type By<const N: usize> = Vec<([&'static str; N], u64)>;

/// All counters. Those without "since the start" are current values.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// In the order of joining, at most [`warren_model::limits::ROOMS`].
    pub rooms: Vec<RoomSnapshot>,
    /// The open connections, by transport and path.
    pub connections: By<2>,
    /// The connected peers, by transport and path of the best connection, and by the direction of the first
    /// dial.
    pub peers: By<3>,
    /// Round-trip times of all pings since the start.
    pub rtt: Histogram,
    /// Dials since the start, by outcome.
    pub dials: By<1>,
    /// Attempts at a direct connection since the start, by method and outcome.
    pub punches: By<2>,
    /// Comparisons of this node's history with those of peers, and their results, since the start, by kind.
    pub recalls: By<1>,
    /// DHT queries since the start, by kind and outcome.
    pub queries: By<2>,
    /// Reservations that this node has at relays.
    pub reservations_held: u64,
    /// Events that were dropped because of slow readers, since the start.
    pub missed_events: u64,
    /// The counters of the command `stats`.
    pub stats: Stats,
    /// Whether peers can dial this node, by verdict: 1 for the current one, 0 for the others.
    pub reachability: By<1>,
    /// The known NATs, one per IP family.
    pub nats: Vec<NatSummary>,
    /// The bootstrap peers, relays and STUN servers that the configuration sets explicitly.
    pub named: Vec<NamedHost>,
    /// STUN requests and responses since the start; `None` without STUN.
    pub stun: Option<StunCounts>,
    /// The number of messages that were reported as lost in each room.
    pub lost: Vec<(Room, u64)>,
    pub history_extents: Vec<(Room, HistoryExtent)>,
    /// `None` while the mainline DHT is off.
    pub mainline: Option<Box<MainlineStatus>>,
    /// This node's leaves, and the other members of the rooms that `--fleet` names.
    pub devices: Vec<MonitoredDevice>,
    /// The number of devices that wait for approval as leaves.
    pub waiting_leaves: usize,
    /// The number of registrations at this relay's rendezvous point.
    pub registrations: usize,
    /// How often this relay has refused each kind of request.
    pub refusals: Refusals,
}

#[derive(Clone, Debug)]
pub struct MonitoredDevice {
    pub room: Room,
    pub peer: String,
    pub name: String,
    /// The device's version of warren, if it is known.
    pub version: Option<String>,
    /// The time of the latest contact, in seconds since 1970, or 0 if there was none.
    pub last_seen: u32,
    /// The number of messages that the device had yet to send when it last reported.
    pub backlog: Option<u64>,
    /// Whether the hub has unacknowledged messages for the device. `None` unless the device is a leaf.
    pub awaits_commands: Option<bool>,
}

/// The counters of a room.
#[derive(Clone, Debug)]
pub struct RoomSnapshot {
    pub room: Room,
    /// Other members.
    pub members: u64,
    /// Peers in the gossipsub mesh.
    pub mesh: u64,
    pub counts: RoomCounts,
}

pub(super) fn snapshot_channel() -> (SnapshotSender, SnapshotReceiver) {
    async_channel::bounded(1)
}

impl Handle {
    /// Returns all counters of the node; `None` when it has ended.
    pub async fn snapshot(&self) -> Option<Box<Snapshot>> {
        let (request, answer) = async_channel::bounded(1);
        self.snapshots.send(request).await.ok()?;
        let SnapshotAnswer { mut snapshot, stun } = answer.recv().await.ok()?;
        snapshot.stun = stun.await;
        Some(snapshot)
    }
}

/// Waits for the next request for a snapshot; for ever if all handles are gone.
pub(crate) async fn next_snapshot_request(requests: &SnapshotReceiver) -> SnapshotRequest {
    match requests.recv().await {
        Ok(request) => request,
        Err(_) => std::future::pending().await,
    }
}
