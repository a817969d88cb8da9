//! Publishes wills (3.1.2.5 of MQTT 5), and suppresses the will of a device that has moved to another broker
//! of the room.
//!
//! Brokers recognise a device by a mark on its messages (see `mark.rs`). The former broker drops the will if
//! the device has published elsewhere since its last packet. If that broker cannot know this, as when the two
//! brokers cannot reach each other, it publishes the will. The device's current broker then publishes the
//! device's state again, which is the device's latest message on the will's topic.

use std::{sync::Arc, time::Duration};

use warren_model::series::Value;

use super::Broker;
use crate::{
    Uptime,
    device::Device,
    limits,
    mark::{self, DeviceId, MarkKind},
    publication::Publication,
};

impl Broker {
    /// Takes a session's will, and publishes it unless the device has moved. Returns whether the session had
    /// a will.
    pub(super) fn publish_will(&mut self, slot: usize) -> bool {
        let has_moved = self.has_moved(slot);
        let session = &mut self.sessions[slot];
        let Some(will) = session.will.take() else { return false };
        // The journal, which stores sessions on disk, has to record that the will is gone.
        session.journal_state.is_head_changed = true;
        let Device { id, last_packet_at, published_elsewhere_at, .. } = std::mem::take(&mut session.device);
        if !has_moved && self.may_publish(slot, &will.topic) {
            // If a packet has arrived here after the ID was seen elsewhere, two devices have this ID. The
            // will then gets no mark, or the other broker would take it for the will of its own device, which
            // is still connected, and suppress it.
            let is_id_shared = published_elsewhere_at
                .is_some_and(|published_elsewhere_at| published_elsewhere_at < last_packet_at);
            let id = if is_id_shared { None } else { id };
            // The will's expiry counts from now on.
            let plain = || Publication::new(&will.value(), will.is_retained, Duration::ZERO, self.now);
            let will = id.and_then(|id| self.marked(&will, MarkKind::Gone, &id)).unwrap_or_else(plain);
            // The last argument counts the bytes added to the retained messages, which is not needed here.
            self.publish_unacknowledged(will, slot, &mut 0);
        }
        true
    }

    /// Drops a will that is waiting for its delay if the device has moved, since a restart would forget the
    /// move. For such a device, `publish_will` only takes the will away.
    pub(super) fn drop_will_if_moved(&mut self, slot: usize) {
        if self.sessions[slot].offline_since.is_some() && self.has_moved(slot) {
            self.publish_will(slot);
        }
    }

    /// Notes that a packet of a session's client has arrived.
    pub(super) fn on_client_packet(&mut self, slot: usize) {
        self.sessions[slot].device.last_packet_at = self.now;
        self.republish_state(slot);
    }

    /// Returns a client's message as the room is to get it. If the client has a will, its first message gets
    /// a mark, and so does every message on the will's topic.
    pub(super) fn mark_if_needed(&mut self, message: &Arc<Publication>, slot: usize) -> Arc<Publication> {
        let session = &self.sessions[slot];
        let Some(will) = &session.will else { return message.clone() };
        let Some(id) = &session.device.id else { return message.clone() };
        let is_state = will.topic == message.topic;
        // No mark is needed if the device has sent one already and this is not its state.
        if !is_state && session.device.has_sent_mark {
            return message.clone();
        }
        // Nor is one needed if the will could never be published: because this node is a leaf that may not
        // use the topic, or by the ACL.
        if self.leaf_refusal(&will.topic).is_some() || !session.queue.permissions.may_write(&will.topic) {
            return message.clone();
        }
        let marked = self.marked(message, MarkKind::Alive, id);
        let device = &mut self.sessions[slot].device;
        device.has_sent_mark |= marked.is_some();
        let message = marked.unwrap_or_else(|| message.clone());
        if is_state {
            device.state = Some(message.clone());
        }
        message
    }

    /// Handles the mark on another broker's message: `Alive` on a device's own message, or `Gone` on its
    /// will. `is_superseded` is true if a later message is retained on the topic.
    ///
    /// Returns whether the message is a stale will: its device is connected here, and this call has published
    /// the device's state again. Subscribers do not get such a will.
    pub(super) fn update_device_and_check_will(
        &mut self,
        message: &Publication,
        age: Duration,
        is_superseded: bool,
    ) -> bool {
        let Some((kind, id, _)) = mark::split(&message.properties) else { return false };
        let Some(slot) = self.sessions.iter().position(|session| session.device.id == Some(*id)) else {
            return false;
        };
        let session = &mut self.sessions[slot];
        let device = &mut session.device;
        if kind == MarkKind::Alive {
            let published_at = self.now.0.checked_sub(age.as_millis() as u64).map(Uptime);
            // Only a message since the device connected here can show that it has moved.
            let since_connecting = published_at.filter(|published_at| *published_at >= device.connected_at);
            device.published_elsewhere_at = device.published_elsewhere_at.max(since_connecting);
            self.drop_will_if_moved(slot);
            return false;
        }
        // The message is a will. It matters only if the device is connected here, and has a state to restore.
        if session.offline_since.is_some()
            || device.state.as_ref().is_none_or(|state| state.is_expired(self.now))
        {
            return false;
        }
        device.is_state_overwritten |= !is_superseded;
        // If the device has also published elsewhere, the will may be right, and only the device's next
        // packet shows that it is still here.
        let is_stale_will = device.published_elsewhere_at.is_none() && !self.outbox.is_full();
        if is_stale_will {
            self.republish_state(slot);
        }
        is_stale_will
    }

    /// Whether a device has published at another broker since its last packet here.
    ///
    /// If the device has published at two brokers at about the same time, each may get the other's mark after
    /// its own last packet, and both would believe that it has moved. So the answer is no if the state that
    /// the device published here is the retained message.
    fn has_moved(&self, slot: usize) -> bool {
        let Device { last_packet_at, published_elsewhere_at, state, .. } = &self.sessions[slot].device;
        let is_retained = |state: &Arc<Publication>| {
            self.retained.get(&state.topic).is_some_and(|entry| Arc::ptr_eq(&entry.message, state))
        };
        let has_published_elsewhere = published_elsewhere_at.is_some_and(|at| at >= *last_packet_at);
        has_published_elsewhere && !state.as_ref().is_some_and(is_retained)
    }

    /// Publishes a device's state again, if a will has overwritten it.
    fn republish_state(&mut self, slot: usize) {
        let device = &mut self.sessions[slot].device;
        if std::mem::take(&mut device.is_state_overwritten)
            && let Some(state) = device.state.clone().filter(|state| !state.is_expired(self.now))
            && self.may_publish(slot, &state.topic)
        {
            self.publish_unacknowledged(state, slot, &mut 0);
        }
    }

    /// Returns a copy of a message with a mark, or `None` if the copy would be too large for the room.
    fn marked(&self, message: &Publication, kind: MarkKind, id: &DeviceId) -> Option<Arc<Publication>> {
        let value = Value { properties: &mark::add(kind, id, &message.properties), ..message.value() };
        (value.size() <= limits::MQTT_PACKET_BYTES && self.fits_envelope(&value))
            .then(|| Publication::new(&value, message.is_retained, Duration::ZERO, self.now))
    }
}
