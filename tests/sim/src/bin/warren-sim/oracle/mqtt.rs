//! A persistent MQTT session with QoS 1 gets each message at least once, and never one after a later one of the same
//! author and topic.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{Oracle, Promise, Verdict};
use crate::{
    plan::{FaultKind, Storage},
    record::{MessageId, Outcome},
};

/// The time for which a broker keeps a session without its client.
const SESSION_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

impl Oracle<'_> {
    /// Compares the session with the reader that has a cursor at the same node.
    pub(super) fn check_mqtt(&self, reader: usize) -> Verdict {
        let record = self.record;
        let Some(subscribed) = record.devices[reader].mqtt_subscribed else { return Ok(()) };
        if !self.is_in_room(reader) || self.may_forget_session(reader) {
            return Ok(());
        }
        let received = self.mqtt_receipts(reader);
        self.check_mqtt_order(reader, &received)?;
        for delivery in &self.deliveries[reader] {
            let id = delivery.id;
            let message = record.message(id);
            // A client publishes again what its broker has not acknowledged.
            let is_unacknowledged = id.author == reader && message.outcome != Outcome::Accepted;
            if message.time <= subscribed
                || message.is_retained
                || is_unacknowledged
                || received.contains(&id)
            {
                continue;
            }
            let time = delivery.event.time;
            if !delivery.event.flag("unordered") {
                return self.fail(Promise::DeliveredOrReported, time, reader, "never gets by MQTT", &[id]);
            }
            let is_overtaken = received.iter().any(|later| {
                later.author == id.author
                    && *later > id
                    && record.message(*later).subject == message.subject
                    && record.message(*later).time < time
            });
            if !is_overtaken {
                return self.fail(Promise::LateByMqtt, time, reader, "never gets by MQTT the late", &[id]);
            }
        }
        Ok(())
    }

    /// Lists the retained messages that a broker's client has got last, although the broker retains others.
    pub(super) fn stale_in_mqtt(&self, broker: usize) -> Vec<MessageId> {
        let record = self.record;
        let device = &record.devices[broker];
        if !self.is_in_room(broker) || self.has_small_bound(broker) {
            return Vec::new();
        }
        let last: BTreeMap<_, _> =
            device.mqtt_messages.iter().map(|message| (&message.topic, &message.payload)).collect();
        let stale = device.retained.iter().filter_map(|(subject, text)| {
            let shown = record.identify(last.get(subject)?)?;
            // Subscribers get a client's message before it is stored, and the client repeats one without an acknowledgement.
            let is_unacknowledged =
                shown.author == broker && record.message(shown).outcome == Outcome::Unknown;
            let is_lost = is_unacknowledged && !record.is_in_history(broker, shown);
            (record.identify(text) != Some(shown) && !is_lost).then_some(shown)
        });
        stale.collect()
    }

    /// Checks the order within each author's topic, and across its topics for the messages that were not late.
    fn check_mqtt_order(&self, reader: usize, received: &[MessageId]) -> Verdict {
        let record = self.record;
        let mut latest = BTreeMap::new();
        for &id in received {
            let topic = Some(&record.message(id).subject);
            let scopes = if self.has_in_order(reader, id) { &[topic, None][..] } else { &[topic] };
            for &scope in scopes {
                // An ephemeral member is a new author at each start.
                let latest = latest.entry((self.publishing_peer(id, reader), id.author, scope)).or_insert(id);
                if id < *latest {
                    return self.fail(Promise::InOrder, record.end, reader, "gets by MQTT", &[*latest, id]);
                }
                *latest = id;
            }
        }
        Ok(())
    }

    /// Lists the messages that are not retained, in the order in which a session has first got them.
    fn mqtt_receipts(&self, reader: usize) -> Vec<MessageId> {
        let record = self.record;
        let mut seen = BTreeSet::new();
        let messages = record.devices[reader].mqtt_messages.iter();
        let ids = messages.filter_map(|message| record.identify(&message.payload));
        ids.filter(|id| !record.message(*id).is_retained && seen.insert(*id)).collect()
    }

    /// A restore takes a session back in time, and only a sound disk that is synced keeps it and its backlog.
    fn may_forget_session(&self, broker: usize) -> bool {
        use FaultKind::{Damage, FailingDisk, FullDisk, Restore};
        let record = self.record;
        let has_restarted = record.devices[broker].runs.len() > 1;
        let is_synced = record.plan.devices[broker].storage == Storage::Synced;
        let may_expire = record.true_length(Duration::ZERO..record.end) > SESSION_LIFETIME;
        record.has_had(broker, |kind| {
            matches!(kind, Restore { .. } | Damage { .. } | FailingDisk(_) | FullDisk { .. })
        }) || (has_restarted && (!is_synced || may_expire))
    }
}
