//! What the metrics need beside a snapshot, whose types are those of 0.2 and cannot grow.

use crate::{base::model::Room, engine::relay_services::Refusals};

#[derive(Clone, Debug, Default)]
pub(crate) struct Monitoring {
    /// This node's leaves, and the other members of the rooms that `--fleet` names.
    pub(crate) devices: Vec<MonitoredDevice>,
    /// The boards that wait for approval.
    pub(crate) waiting: usize,
    /// The registrations at this relay's rendezvous point.
    pub(crate) registrations: usize,
    pub(crate) refusals: Refusals,
}

#[derive(Clone, Debug)]
pub(crate) struct MonitoredDevice {
    pub(crate) room: Room,
    pub(crate) peer: String,
    pub(crate) name: String,
    pub(crate) version: Option<String>,
    /// In seconds since 1970. 0: there was no contact.
    pub(crate) last_seen: u32,
    pub(crate) backlog: Option<u64>,
    /// Only known for a leaf.
    pub(crate) awaits_commands: Option<bool>,
}
