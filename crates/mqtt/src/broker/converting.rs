//! Converts between the MQTT messages of clients and the values in the room's envelopes.
//!
//! An MQTT topic is the same as a subject of the room, except at a leaf with `--mqtt-site`, where `site.rs`
//! translates between the two. A leaf may publish only under its own name.

use std::{sync::Arc, time::Duration};

use warren_model::{Message, features, leaf, limits::SUBJECT_BYTES, series::Value};

use super::Broker;
use crate::{
    limits,
    packet::{self, Properties},
    publication::Publication,
    site::{self, Site},
    subscriptions::SYSTEM,
};

/// The user property with the time at which a leaf first published a message, in milliseconds since 1970.
/// JSON has the same name for it.
const TAKEN_MS_PROPERTY: &str = "takenMs";

impl Broker {
    /// Returns the translation of topics, if this node is a leaf with `--mqtt-site`.
    pub(super) fn site(&self) -> Option<Site<'_>> {
        let leaf = self.leaf.as_ref()?;
        (features::LEAVES.is_built && self.is_site).then(|| Site(leaf.name.as_str()))
    }

    /// Returns the topic under which clients get a subject of the room.
    pub(super) fn topic_of<'a>(&self, subject: &'a str) -> &'a str {
        if self.site().is_some() { site::topic(subject) } else { subject }
    }

    /// Returns the reason if this node is a leaf that may not publish to `topic`.
    pub(super) fn leaf_refusal(&self, topic: &str) -> Option<String> {
        let leaf = self.leaf.as_ref()?;
        // Topics under `$SYS/` are the broker's own, so the rules for leaves do not apply.
        if topic.starts_with(SYSTEM) {
            return None;
        }
        let Some(site) = self.site() else {
            let why = leaf.check_subject(topic).err()?;
            let would_help = leaf.check_subject(&Site(leaf.name.as_str()).subject(topic)).is_ok();
            return Some(if would_help { format!("{why}; --mqtt-site puts all topics there") } else { why });
        };
        let subject = site.subject(topic);
        if subject.len() > SUBJECT_BYTES {
            return Some(format!(
                "with the leaf's name it has more than {SUBJECT_BYTES} bytes; choose a shorter topic"
            ));
        }
        leaf.check_subject(&subject).err()
    }

    /// Whether a client's message still fits into an envelope after `--mqtt-site` has made its topics longer.
    pub(super) fn fits_envelope(&self, value: &Value<'_>) -> bool {
        let Some(site) = self.site() else { return true };
        let subject = &site.subject(value.subject);
        let properties = &site.properties_for_room(value.properties);
        subject.len() <= SUBJECT_BYTES
            && Value { subject, properties, ..*value }.size() <= limits::MQTT_PACKET_BYTES
    }

    /// Adds a client's message to the outbox, from which it goes to the room. The message has to pass
    /// `fits_envelope`.
    pub(super) fn send_to_room(&mut self, message: &Publication) {
        let value = message.value();
        let Some(site) = self.site() else { return self.outbox.push(&value, message.is_retained) };
        let subject = &site.subject(value.subject);
        let properties = &site.properties_for_room(value.properties);
        self.outbox.push(&Value { subject, properties, ..value }, message.is_retained);
    }

    /// Converts the value at `index` of an envelope to a message for clients. Returns `None` if the value is
    /// not valid in MQTT.
    pub(super) fn publication_of(
        &self,
        envelope: &Message,
        index: usize,
        value: &Value<'_>,
        age: Duration,
    ) -> Option<Arc<Publication>> {
        let has_properties = Properties::new(value.properties, packet::PUBLISH_PROPERTIES).is_ok();
        if !has_properties || value.qos > 2 || !packet::is_topic(value.subject) {
            return None;
        }
        let mut properties = match self.site() {
            Some(site) => site.properties_for_clients(value),
            None => value.properties.to_vec(),
        };
        // `taken_ms` is when the message was first published. It is set if the message has crossed between a
        // hub and a leaf, in either direction. Clients get it only for messages from leaves, and not for
        // downward ones, which are addressed to leaves.
        let taken_ms = envelope.taken_ms.as_deref().and_then(|all| all.get(index));
        if let Some(ms) = taken_ms
            && !leaf::is_downward(value.subject)
        {
            packet::write_text_property(
                &mut properties,
                packet::USER_PROPERTY,
                &[TAKEN_MS_PROPERTY, &ms.to_string()],
            );
        }
        // A message has also aged while it waited at a leaf or at its hub.
        let waited = Duration::from_millis(taken_ms.map_or(0, |ms| envelope.time_ms.saturating_sub(*ms)));
        let value = Value { subject: self.topic_of(value.subject), properties: &properties, ..*value };
        let is_retained = envelope.content.data()?.is_retained;
        Some(Publication::new(&value, is_retained, age.saturating_add(waited), self.now))
    }
}
