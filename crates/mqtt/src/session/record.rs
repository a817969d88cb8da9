//! The format in which a whole session is stored at a clean stop (see `broker/lasting.rs`). The journal
//! encodes its fields and messages in the same way.
//!
//! ```text
//! session  = name, user, expiry, will delay, latest packet identifier, list(unreleased identifier), list(will: message),
//!            list(filter, options, subscription identifier), list(delivery)
//! delivery = message, subscription identifiers as properties, QoS, retain flag, packet identifier, whether it is released
//! message  = topic, properties, payload, QoS, flags: 1 retain, 2 the payload is the reference to a large one
//! ```
//! A number has four bytes, big-endian. Other fields are prefixed with their length, and lists with their
//! count.
//!
//! Two fields concern QoS 2. An identifier is *unreleased* if the client has published a message with it, and
//! has not sent the PUBREL yet. A delivery is *released* if the client has sent its PUBREC.

use std::{sync::Arc, time::Duration};

use warren_model::{
    large::{Large, reference_in},
    series::Value,
};

use super::{Delivery, DeliveryOptions, Session};
use crate::{
    Uptime,
    packet::{self, Properties, Reader, Reason},
    publication::Publication,
    subscriptions::Subscription,
};

/// Appends each of `fields` with its length, and then each of `numbers`.
pub(crate) fn put(out: &mut Vec<u8>, fields: &[&[u8]], numbers: &[u32]) {
    for field in fields {
        put(out, &[], &[field.len() as u32]);
        out.extend_from_slice(field);
    }
    for number in numbers {
        out.extend_from_slice(&number.to_be_bytes());
    }
}

impl<'a> Reader<'a> {
    /// Reads a number of four bytes.
    pub(crate) fn number_u32(&mut self) -> Result<u32, Reason> {
        self.number(4)
    }

    /// Reads a field that is prefixed with its length.
    fn field(&mut self) -> Result<&'a [u8], Reason> {
        let length = self.number_u32()?;
        self.take(length as usize)
    }

    pub(crate) fn string(&mut self) -> Result<&'a str, Reason> {
        str::from_utf8(self.field()?).map_err(|_| Reason::Malformed)
    }

    pub(super) fn delivery_options(&mut self) -> Result<DeliveryOptions, Reason> {
        let properties = self.field()?.to_vec();
        let qos = self.number_u32()?.min(2) as u8;
        Ok(DeliveryOptions {
            properties,
            qos,
            is_retained: self.number_u32()? != 0,
            ..DeliveryOptions::default()
        })
    }

    /// Reads and validates a message that was stored `age` ago.
    pub(crate) fn message(&mut self, age: Duration, now: Uptime) -> Result<Arc<Publication>, Reason> {
        let subject = self.string()?;
        let properties = self.field()?;
        let bytes = self.field()?;
        let qos = self.number_u32()?.min(2) as u8;
        let flags = self.number_u32()?;
        let is_retained = flags & 1 != 0;
        let is_reference = flags & 2 != 0;
        let large = if is_reference { Large::decode(bytes).map(|large| large.to_bytes()) } else { None };
        let value = Value { subject, properties, bytes: large.as_deref().unwrap_or(bytes), qos };
        Properties::new(properties, packet::PUBLISH_PROPERTIES)?;
        let message = Publication::new(&value, is_retained, age, now);
        packet::is_topic(subject).then_some(message).ok_or(Reason::Topic)
    }
}

impl Session {
    /// Returns the number of queued messages with a large payload, of which a record holds only the
    /// reference.
    pub(crate) fn count_large_payloads(&self) -> usize {
        self.queue.waiting.iter().filter(|next| reference_in(next.message.value().bytes).is_some()).count()
    }

    /// Makes the queued messages of a restored session expire earlier by `time`.
    pub(crate) fn age_messages(&mut self, time: Duration) {
        if time.is_zero() {
            return;
        }
        for delivery in &mut self.queue.waiting {
            let message = &delivery.message;
            if let Some(expires) = message.expires {
                delivery.message = Arc::new(Publication {
                    topic: message.topic.clone(),
                    payload: message.payload.clone(),
                    properties: message.properties.clone(),
                    expires: Some(Uptime(expires.0.saturating_sub(time.as_millis() as u64))),
                    ..**message
                });
            }
        }
    }

    /// Returns the seconds that are left of the session's expiry, and of its will's delay.
    pub(super) fn seconds_left(&self, now: Uptime) -> [u32; 2] {
        let offline_seconds = ((now.0 - self.offline_since.unwrap_or(now).0) / 1000) as u32;
        [self.expiry, self.will_delay].map(|seconds| seconds.saturating_sub(offline_seconds))
    }

    /// Appends the session's record, with the times that are left. The session must be offline, so that
    /// nothing is in flight.
    pub(crate) fn write(&self, out: &mut Vec<u8>, now: Uptime) {
        let Session { client_id, user, queue, subscriptions, .. } = self;
        let [expiry, delay] = self.seconds_left(now);
        put(out, &[client_id.as_bytes(), user.as_bytes()], &[expiry, delay, queue.latest_id.into()]);
        put(out, &[], &[self.unreleased.len() as u32]);
        for id in &self.unreleased {
            put(out, &[], &[(*id).into()]);
        }
        put(out, &[], &[self.will.is_some().into()]);
        if let Some(will) = &self.will {
            // A will's expiry counts only from its publication.
            put_value(out, &will.value(), will.is_retained);
        }
        put(out, &[], &[subscriptions.iter().count() as u32]);
        for Subscription { filter, options, id } in subscriptions.iter() {
            put(out, &[filter.as_str().as_bytes()], &[(*options).into(), *id]);
        }
        put(out, &[], &[queue.waiting.len() as u32]);
        for Delivery { message, options, id, is_released, .. } in &queue.waiting {
            put_queued(out, message, now);
            let numbers =
                [options.qos.into(), options.is_retained.into(), (*id).into(), (*is_released).into()];
            put(out, &[&options.properties], &numbers);
        }
    }

    /// Reads a record that was written `age` ago.
    pub(crate) fn read(from: &mut Reader<'_>, age: Duration, now: Uptime) -> Result<Self, Reason> {
        let mut session = Session { offline_since: Some(now), is_restored: true, ..Session::default() };
        session.client_id = from.string()?.into();
        session.user = from.string()?.into();
        let seconds = age.as_secs().min(u32::MAX.into()) as u32;
        session.expiry = from.number_u32()?.saturating_sub(seconds);
        session.will_delay = from.number_u32()?.saturating_sub(seconds);
        session.queue.latest_id = from.number_u32()? as u16;
        for _ in 0..from.number_u32()? {
            session.unreleased.push(from.number_u32()? as u16);
        }
        // The will is stored as a list of zero or one messages.
        for _ in 0..from.number_u32()? {
            session.will = Some(from.message(age, now)?);
        }
        for _ in 0..from.number_u32()? {
            let text = from.string()?;
            let filter = text.parse().map_err(|_| Reason::Malformed)?;
            let subscription =
                Subscription { filter, options: from.number_u32()? as u8, id: from.number_u32()? };
            session.subscriptions.set(text, Some(subscription));
        }
        for _ in 0..from.number_u32()? {
            let mut delivery = Delivery::new(from.message(age, now)?, from.delivery_options()?);
            delivery.id = from.number_u32()? as u16;
            delivery.is_released = from.number_u32()? != 0;
            session.queue.bytes += delivery.size();
            session.queue.waiting.push_back(delivery);
        }
        Ok(session)
    }
}

/// Appends a queued message, with its expiry reduced to the time that is left.
pub(super) fn put_queued(out: &mut Vec<u8>, message: &Publication, now: Uptime) {
    let mut properties = Vec::new();
    message.write_properties(&mut properties, now);
    put_value(out, &Value { properties: &properties, ..message.value() }, message.is_retained);
}

/// Appends a message as it was published.
pub(crate) fn put_value(out: &mut Vec<u8>, value: &Value<'_>, is_retained: bool) {
    let Value { subject, properties, bytes, qos } = *value;
    let reference = reference_in(bytes);
    let flags = u32::from(is_retained) | u32::from(reference.is_some()) << 1;
    put(out, &[subject.as_bytes(), properties, reference.unwrap_or(bytes)], &[qos.into(), flags]);
}
