//! Data for the metrics that a *snapshot*, the main set of a node's counters, lacks. The types of a snapshot
//! were released in version 0.2, and cannot get new fields.

use crate::{base::model::Room, engine::relay_services::Refusals};

#[derive(Clone, Debug, Default)]
pub(crate) struct Monitoring {
    /// This node's leaves, and the other members of the rooms that `--fleet` names.
    pub(crate) devices: Vec<MonitoredDevice>,
    /// The number of devices that wait for approval as leaves.
    pub(crate) waiting: usize,
    /// The number of registrations at this relay's rendezvous point.
    pub(crate) registrations: usize,
    /// How often this relay has refused each kind of request.
    pub(crate) refusals: Refusals,
}

#[derive(Clone, Debug)]
pub(crate) struct MonitoredDevice {
    pub(crate) room: Room,
    pub(crate) peer: String,
    pub(crate) name: String,
    /// The device's version of warren, if it is known.
    pub(crate) version: Option<String>,
    /// The time of the latest contact, in seconds since 1970, or 0 if there was none.
    pub(crate) last_seen: u32,
    /// The number of messages that the device had yet to send when it last reported.
    pub(crate) backlog: Option<u64>,
    /// Whether the hub has unacknowledged messages for the device. `None` unless the device is a leaf.
    pub(crate) awaits_commands: Option<bool>,
}
