//! Tracks a device: a client with a will, which may also connect to other brokers of the room.
//! `broker/wills.rs` uses this state to decide whether the will is still valid.

use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::{Uptime, mark::DeviceId, publication::Publication, subscriptions::SYSTEM};

/// The state of a client with a will, since its latest CONNECT.
#[derive(Default)]
pub(crate) struct Device {
    /// The ID by which other brokers recognise the device. `None` if it has no client identifier or no will,
    /// or if the will is on a `$SYS/` topic.
    pub id: Option<DeviceId>,
    /// When the device connected here.
    pub(crate) connected_at: Uptime,
    /// When the device's latest packet arrived.
    pub(crate) last_packet_at: Uptime,
    /// When a client with the same ID last published at another broker. If a packet arrives here after that,
    /// they are two different devices.
    pub(crate) published_elsewhere_at: Option<Uptime>,
    /// Whether the room has got a message with the device's mark, which carries `id`.
    pub(crate) has_sent_mark: bool,
    /// The device's latest message on the topic of its will.
    pub state: Option<Arc<Publication>>,
    /// Whether another broker has published the device's will after `state`.
    pub(crate) is_state_overwritten: bool,
}

impl Device {
    /// Creates the state for a new connection. `name` is the client identifier, or empty if the client gave
    /// none.
    pub(crate) fn new(name: &str, will: Option<&Publication>, now: Uptime) -> Self {
        let will = will.filter(|will| !name.is_empty() && !will.topic.starts_with(SYSTEM));
        Device {
            id: will.map(|will| device_id(name, will)),
            connected_at: now,
            last_packet_at: now,
            ..Device::default()
        }
    }
}

/// Derives the ID by which all brokers recognise a device.
///
/// Devices at different brokers may have the same client identifier, so the will's topic is hashed too. Many
/// devices may share the topic of a will that is not retained, and then its payload tells them apart.
fn device_id(name: &str, will: &Publication) -> DeviceId {
    let payload = if will.is_retained { &[][..] } else { &will.payload };
    let hash = Sha256::digest([name.as_bytes(), will.topic.as_bytes(), payload].join(&0));
    // Each character of the ID is one hexadecimal digit, from the low half of a byte of the hash.
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(hash[at] & 15)])
}
