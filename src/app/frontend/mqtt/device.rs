//! A client with a will, which other brokers of the room may know, too. Pure.

use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::{Uptime, mark::DeviceId, publication::Publication, subscriptions::SYSTEM};

/// What is known of a client with a will since its latest CONNECT.
#[derive(Default)]
pub(super) struct Device {
    /// `None`: other brokers cannot know it.
    pub(super) id: Option<DeviceId>,
    pub(super) connected: Uptime,
    /// When its latest packet arrived.
    pub(super) heard: Uptime,
    /// When a client with its ID last spoke at another broker. If it is heard later, they are two devices.
    pub(super) elsewhere: Option<Uptime>,
    /// The room has a message of it with a mark.
    pub(super) is_announced: bool,
    /// Its latest message on the topic of its will.
    pub(super) state: Option<Arc<Publication>>,
    /// Its will at another broker has followed that.
    pub(super) is_overwritten: bool,
}

impl Device {
    /// `name`: the client identifier, if it has given one.
    pub(super) fn new(name: &str, will: Option<&Publication>, now: Uptime) -> Self {
        let will = will.filter(|will| !name.is_empty() && !will.topic.starts_with(SYSTEM));
        Device { id: will.map(|will| device_id(name, will)), connected: now, heard: now, ..Device::default() }
    }
}

/// Devices in two homes may have one client identifier, so the will's topic counts, too. Many devices may share the topic of a
/// will that is not retained, and then its payload tells them apart.
fn device_id(name: &str, will: &Publication) -> DeviceId {
    let payload = if will.is_retained { &[][..] } else { &will.payload };
    let hash = Sha256::digest([name.as_bytes(), will.topic.as_bytes(), payload].join(&0));
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(hash[at] & 15)])
}
