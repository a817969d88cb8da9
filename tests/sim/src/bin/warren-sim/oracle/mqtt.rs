//! A persistent MQTT session with QoS 1 gets each message at least once, in order.

use std::collections::{BTreeMap, BTreeSet};

use super::{Oracle, Promise, Verdict};
use crate::{plan::FaultKind, record::Outcome};

impl Oracle<'_> {
    /// Compares the session with the reader that has a cursor at the same node.
    pub(super) fn check_mqtt(&self, reader: usize) -> Verdict {
        let record = self.record;
        let device = &record.devices[reader];
        let Some(subscribed) = device.mqtt_subscribed else { return Ok(()) };
        // A restore takes the session back in time, and a failing disk cannot keep it.
        let may_forget = |kind: &FaultKind| {
            matches!(kind, FaultKind::Restore | FaultKind::FailingDisk(_) | FaultKind::FullDisk { .. })
        };
        if !self.is_in_room(reader) || record.has_had(reader, may_forget) {
            return Ok(());
        }
        let mut received = BTreeSet::new();
        let mut latest = BTreeMap::new();
        for id in device.mqtt_messages.iter().filter_map(|message| record.identify(&message.payload)) {
            if received.insert(id)
                && !record.message(id).is_retained
                && !self.may_come_again(id.author, reader)
            {
                // An ephemeral member is a new author at each start.
                let latest = latest.entry((self.publishing_peer(id, reader), id.author)).or_insert(id);
                if id < *latest {
                    return self.fail(Promise::InOrder, record.end, reader, "gets by MQTT", &[*latest, id]);
                }
                *latest = id;
            }
        }
        for delivery in &self.deliveries[reader] {
            let message = record.message(delivery.id);
            let is_owed =
                message.time > subscribed && !message.is_retained && !delivery.event.flag("unordered");
            // A client publishes again what its broker has not acknowledged.
            let is_unacknowledged = delivery.id.author == reader && message.outcome != Outcome::Accepted;
            if is_owed && !is_unacknowledged && !received.contains(&delivery.id) {
                let time = delivery.event.time;
                return self.fail(
                    Promise::DeliveredOrReported,
                    time,
                    reader,
                    "never gets by MQTT",
                    &[delivery.id],
                );
            }
        }
        Ok(())
    }
}
