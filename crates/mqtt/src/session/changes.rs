//! Encodes and decodes the changes of a session since the journal's previous commit, for `broker/commits.rs`.
//! A message that the client acknowledges before the next commit is never written.
//!
//! A delivery's *serial* identifies it from one commit to the next.
//!
//! ```text
//! changes  = list(head), latest packet identifier, list(unreleased identifier), list(filter, list(options, identifier)),
//!            list(serial of a delivery that has ended), list(delivery)
//! head     = name, user, expiry, will delay, whether the client is away, list(will: message)
//! delivery = serial, packet identifier, whether it is released, and if the serial is new:
//!            subscription identifiers, QoS, retain flag, index among the commit's messages, and if that is new: message
//! ```
//! Fields are encoded as in `record.rs`. If the session has deferred messages, a head without a name comes
//! first, and has the record of `deferred.rs` in its user field.

use std::{collections::HashMap, sync::Arc, time::Duration};

use super::{
    Deferred, Delivery, DeliveryOptions, Queue, Session, put,
    record::{put_queued, put_value},
};
use crate::{
    Uptime,
    packet::{Reader, Reason},
    publication::Publication,
    subscriptions::Subscription,
};

/// Maximum number of changed subscriptions that are tracked for a commit: two full packets. With more, the
/// commit contains the whole session.
const MAX_CHANGED_FILTERS: usize = 1024;

/// How a session differs from what the journal has.
#[derive(Default)]
pub(crate) struct JournalState {
    /// Whether the journal has the session. If not, the next commit has the whole session.
    pub is_known: bool,
    /// Whether a field of the head (see the format above) has changed.
    pub(crate) is_head_changed: bool,
    /// The filters that the client has subscribed to or unsubscribed from since the previous commit.
    filters: Vec<String>,
}

/// The index of each message that the current commit has already, so that a message in several queues is
/// written once.
pub(crate) type MessageIndices = HashMap<*const Publication, u32>;

impl JournalState {
    /// Notes that the subscription for a filter has changed. After too many changes, the whole session is
    /// written instead.
    pub(crate) fn on_filter(&mut self, filter: &str) {
        self.is_known &= self.filters.len() < MAX_CHANGED_FILTERS;
        if self.is_known {
            self.filters.push(filter.into());
        }
    }
}

impl Session {
    /// Whether the session is persistent, that is, outlives its connection.
    pub(crate) fn is_persistent(&self) -> bool {
        self.expiry > 0
    }

    pub(crate) fn has_changes(&self) -> bool {
        let JournalState { is_known, is_head_changed, filters } = &self.journal_state;
        !is_known
            || *is_head_changed
            || !filters.is_empty()
            || self.queue.is_changed
            || self.queue.deferred.is_changed()
    }

    /// Appends the session's changes. `unreleased` are the packet identifiers of the client's messages at
    /// QoS 2 that have been published, and for which the client has not sent its PUBREL yet.
    pub(crate) fn write_changes(
        &mut self,
        out: &mut Vec<u8>,
        unreleased: &[u32],
        message_indices: &mut MessageIndices,
        now: Uptime,
    ) {
        let JournalState { is_known, is_head_changed, mut filters } = std::mem::take(&mut self.journal_state);
        self.journal_state.is_known = true;
        let has_head = is_head_changed || !is_known || self.queue.deferred.is_changed();
        let deferred = if has_head { self.queue.deferred.to_string() } else { String::new() };
        self.queue.deferred.on_saved();
        // `put` appends byte strings, each after its length, and then numbers. The first number is the count
        // of heads. The head for deferred messages has 0 in each of its four numeric fields.
        put(out, &[], &[u32::from(has_head) + u32::from(!deferred.is_empty())]);
        if !deferred.is_empty() {
            put(out, &[b"", deferred.as_bytes()], &[0; 4]);
        }
        if has_head {
            // The will of a connected client is not stored. After a crash, it would be published at an
            // arbitrary later time.
            let will = if self.offline_since.is_some() { self.will.as_ref() } else { None };
            let [expiry, delay] = self.seconds_left(now);
            let numbers = [expiry, delay, self.offline_since.is_some().into(), will.is_some().into()];
            put(out, &[self.client_id.as_bytes(), self.user.as_bytes()], &numbers);
            if let Some(will) = will {
                put_value(out, &will.value(), will.is_retained);
            }
        }
        put(out, &[], &[self.queue.latest_id.into(), unreleased.len() as u32]);
        put(out, &[], unreleased);
        if !is_known {
            filters = self.subscriptions.iter().map(|each| each.filter.as_str().into()).collect();
        }
        put(out, &[], &[filters.len() as u32]);
        for filter in filters {
            // The list has one item for a subscription, and none for a filter that was unsubscribed.
            match self.subscriptions.get(&filter) {
                Some(each) => put(out, &[filter.as_bytes()], &[1, each.options.into(), each.id]),
                None => put(out, &[filter.as_bytes()], &[0]),
            }
        }
        self.queue.write_changes(out, is_known, message_indices, now);
    }

    /// Applies changes that were written `age` ago. `messages` are the messages that were read from this
    /// commit so far.
    pub(crate) fn read_changes(
        &mut self,
        from: &mut Reader<'_>,
        messages: &mut Vec<Arc<Publication>>,
        age: Duration,
        now: Uptime,
    ) -> Result<(), Reason> {
        self.offline_since = Some(now);
        self.is_restored = true;
        for head in 0..from.number_u32()? {
            self.client_id = from.string()?.into();
            self.user = from.string()?.into();
            if head == 0 {
                let record = if self.client_id.is_empty() { self.user.as_str() } else { "" };
                self.queue.deferred = Deferred::from_record(record).ok_or(Reason::Malformed)?;
            }
            let expiry = from.number_u32()?;
            let will_delay = from.number_u32()?;
            let was_offline = from.number_u32()? != 0;
            // A client that was connected may have stayed connected until a moment ago.
            let offline_seconds = if was_offline { age.as_secs() as u32 } else { 0 };
            self.expiry = expiry.saturating_sub(offline_seconds);
            self.will_delay = will_delay.saturating_sub(offline_seconds);
            let has_will = from.number_u32()? != 0;
            self.will = if has_will { Some(from.message(age, now)?) } else { None };
        }
        self.queue.latest_id = from.number_u32()? as u16;
        self.unreleased =
            (0..from.number_u32()?).map(|_| Ok(from.number_u32()? as u16)).collect::<Result<_, _>>()?;
        // The changed filters. Each is removed, and added again if its list has a subscription.
        for _ in 0..from.number_u32()? {
            let text = from.string()?;
            self.subscriptions.set(text, None);
            for _ in 0..from.number_u32()? {
                let filter = text.parse().map_err(|_| Reason::Malformed)?;
                let subscription =
                    Subscription { filter, options: from.number_u32()? as u8, id: from.number_u32()? };
                self.subscriptions.set(text, Some(subscription));
            }
        }
        self.queue.read_changes(from, messages, age, now)
    }
}

impl Queue {
    /// Sorts the queue after all changes are read. Messages that were sent are sent again first, and in the
    /// same order (4.6 of MQTT 5).
    pub(crate) fn put_in_order(&mut self) {
        // Packet identifiers wrap around, so the one after the latest is the oldest possible. A message that
        // was never sent has the identifier 0.
        let oldest = self.latest_id.wrapping_add(1);
        let order = |each: &Delivery| (each.id == 0, each.id.wrapping_sub(oldest), each.serial);
        self.waiting.make_contiguous().sort_unstable_by_key(order);
        // Serial 0 means that the journal does not have the delivery.
        for delivery in &mut self.waiting {
            delivery.serial = 0;
        }
    }

    /// Appends the changes of the queue, or all of it unless the journal has the session (`is_known`).
    fn write_changes(
        &mut self,
        out: &mut Vec<u8>,
        is_known: bool,
        message_indices: &mut MessageIndices,
        now: Uptime,
    ) {
        if !is_known {
            self.ended_serials = Vec::new();
            self.latest_serial = 0;
        }
        put(out, &[], &[self.ended_serials.len() as u32]);
        put(out, &[], &std::mem::take(&mut self.ended_serials));
        let all = self.in_flight.iter_mut().chain(&mut self.waiting);
        let is_in_journal = |delivery: &Delivery| is_known && delivery.is_saved;
        let changed: Vec<_> =
            all.filter(|delivery| delivery.options.qos > 0 && !is_in_journal(delivery)).collect();
        put(out, &[], &[changed.len() as u32]);
        for Delivery { message, options, id, is_released, serial, is_saved } in changed {
            let is_new = !is_known || *serial == 0;
            if is_new {
                self.latest_serial += 1;
                *serial = self.latest_serial;
            }
            *is_saved = true;
            put(out, &[], &[*serial, (*id).into(), (*is_released).into()]);
            if is_new {
                let next_index = message_indices.len() as u32;
                let index = *message_indices.entry(Arc::as_ptr(message)).or_insert(next_index);
                put(out, &[&options.properties], &[options.qos.into(), options.is_retained.into(), index]);
                if index == next_index {
                    // This is the first queue of the commit that has the message.
                    put_queued(out, message, now);
                }
            }
        }
        self.is_changed = false;
    }

    /// Applies the changes of the queue. Until [`Self::put_in_order`], all deliveries are in `waiting`,
    /// sorted by serial.
    fn read_changes(
        &mut self,
        from: &mut Reader<'_>,
        messages: &mut Vec<Arc<Publication>>,
        age: Duration,
        now: Uptime,
    ) -> Result<(), Reason> {
        // The deliveries that have ended.
        for _ in 0..from.number_u32()? {
            let at = self.find(from.number_u32()?)?;
            self.bytes -= self.waiting.remove(at).map_or(0, |ended| ended.size());
        }
        // The deliveries that are new or have changed.
        for _ in 0..from.number_u32()? {
            let serial = from.number_u32()?;
            let id = from.number_u32()? as u16;
            let is_released = from.number_u32()? != 0;
            if serial > self.latest_serial {
                let options = from.delivery_options()?;
                let index = from.number_u32()? as usize;
                if index == messages.len() {
                    messages.push(from.message(age, now)?);
                }
                self.restore(messages.get(index).ok_or(Reason::Malformed)?, options, serial);
            }
            let at = self.find(serial)?;
            let delivery = &mut self.waiting[at];
            delivery.id = id;
            delivery.is_released = is_released;
        }
        Ok(())
    }

    fn restore(&mut self, message: &Arc<Publication>, options: DeliveryOptions, serial: u32) {
        let delivery = Delivery { serial, ..Delivery::new(message.clone(), options) };
        self.bytes += delivery.size();
        self.latest_serial = serial;
        self.waiting.push_back(delivery);
    }

    fn find(&self, serial: u32) -> Result<usize, Reason> {
        self.waiting.binary_search_by_key(&serial, |each| each.serial).map_err(|_| Reason::Malformed)
    }
}
