//! Handles the packets of a connected client other than PUBLISH: acknowledgements, subscriptions and pings
//! (3.4 to 3.13 of MQTT 5). It also has the checks that a client's messages and wills must pass.
//!
//! `hold_output` delays an answer until the session's new state is on disk, if the session is one that
//! survives a crash.

use std::{sync::Arc, time::Duration};

use warren_model::series::{BATCH, Value};

use super::Broker;
use crate::{
    connection::Connection,
    limits, mark,
    packet::{
        self, DISCONNECT, PINGREQ, PINGRESP, PUBACK, PUBCOMP, PUBREC, PUBREL, Properties, Reader, Reason,
        SUBACK, SUBSCRIBE, UNSUBACK, UNSUBSCRIBE,
    },
    publication::Publication,
    retained::Replay,
    subscriptions::{NO_LOCAL, QOS, RETAIN_AS_PUBLISHED, Subscription},
};

/// Size limit of one session's subscriptions. It allows some 3,000, since a large Home Assistant has one for
/// each entity.
const MQTT_SUBSCRIPTION_BYTES: usize = 384 * 1024;

/// Size limit of the subscriptions of all sessions. Beyond it, a session may still use its equal share.
const MQTT_SUBSCRIPTION_BYTES_ALL: usize = 1024 * 1024;

/// Maximum number of filters with a wildcard in one session, and in one packet. Every message is compared
/// with each of them.
const MQTT_WILDCARDS: usize = 256;

/// Lets the limits on subscriptions grow with the memory budget for retained messages. One session may use
/// `max(MQTT_SUBSCRIPTION_BYTES, budget / 8)` bytes, and all sessions together
/// `max(MQTT_SUBSCRIPTION_BYTES_ALL, 2 * budget / 8)`.
const SUBSCRIPTION_BUDGET_DIVISOR: usize = 8;

// Reason codes that do not end a connection (2.4).
const NO_SUBSCRIPTION: u8 = 0x11;
const FAILURE: u8 = 0x80;
const INVALID_FILTER: u8 = 0x8f;
const NOT_SHARED: u8 = 0x9e;

/// The DUP flag in the first byte of a packet.
const DUPLICATE: u8 = 0x08;

impl Broker {
    /// Handles any packet but CONNECT and PUBLISH.
    pub(super) fn on_packet(
        &mut self,
        first_byte: u8,
        mut body: Reader<'_>,
        slot: usize,
        connection: &mut Connection,
    ) -> Result<(), Reason> {
        // MQTT 3.1 sets the DUP flag on every packet that it repeats, not only on a PUBLISH.
        let first_byte = if connection.is_v31 { first_byte & !DUPLICATE } else { first_byte };
        let session = &mut self.sessions[slot];
        match first_byte {
            PUBACK | PUBREC | PUBCOMP => {
                let id = body.id()?;
                // A PUBREC that refuses the message ends the exchange (4.3.3).
                let kind = if body.byte().is_ok_and(|code| code >= FAILURE) { PUBCOMP } else { first_byte };
                session.queue.acknowledge(kind, id);
                if kind == PUBREC {
                    connection.reply(PUBREL, id);
                    self.hold_output(slot, connection);
                }
            }
            PUBREL => {
                let id = body.id()?;
                session.unreleased.retain(|other| *other != id);
                connection.reply(PUBCOMP, id);
                self.hold_output(slot, connection);
            }
            PINGREQ if body.0.is_empty() => packet::write(&mut connection.output, PINGRESP, &[]),
            SUBSCRIBE | UNSUBSCRIBE => self.on_filters(first_byte == SUBSCRIBE, body, slot, connection)?,
            DISCONNECT => self.on_disconnect(body, slot, connection.is_v5)?,
            _ => return Err(Reason::Protocol),
        }
        Ok(())
    }

    /// Validates a client's message or will, and converts it to a [`Publication`].
    pub(super) fn validate_message(
        &self,
        value: &Value<'_>,
        is_retained: bool,
    ) -> Result<Arc<Publication>, Reason> {
        // As in mosquitto, an expiry of 0 means that the message does not expire, so that property is
        // removed. No property has the identifier 0, so `write_without(0, ..)` copies them all.
        let mut properties = Vec::new();
        let has_no_expiry = Properties(value.properties).number(packet::MESSAGE_EXPIRY) == Some(0);
        Properties(value.properties)
            .write_without(if has_no_expiry { packet::MESSAGE_EXPIRY } else { 0 }, &mut properties);
        // Clients must not set a mark (see `mark.rs`), so leading marks are stripped. The will delay is
        // removed first: otherwise a forged mark could hide behind it, and move to the front when the delay
        // is removed later.
        Properties(&std::mem::take(&mut properties)).write_without(packet::WILL_DELAY, &mut properties);
        let value = &Value { properties: mark::strip(&properties), ..*value };
        // The subject `BATCH` is reserved for the room's messages that hold several values.
        match value.qos {
            3.. => Err(Reason::Malformed),
            _ if !packet::is_topic(value.subject) || value.subject == BATCH => Err(Reason::Topic),
            _ => Ok(Publication::new(value, is_retained, Duration::ZERO, self.now)),
        }
    }

    /// Whether a client may publish to a topic. A refusal is logged.
    pub(super) fn may_publish(&mut self, slot: usize, topic: &str) -> bool {
        // A leaf, which takes part in the room through one member, may publish only under its own name.
        if let Some(why) = self.leaf_refusal(topic) {
            self.report(format_args!("no client may publish to '{topic}': {why}"));
            return false;
        }
        let session = &self.sessions[slot];
        let is_allowed = session.queue.permissions.may_write(topic) && self.system.admits(topic);
        if !is_allowed {
            let name = session.client_id.clone();
            self.report(format_args!(
                "client {name:?} may not publish to '{topic}': it is under $SYS, or --mqtt-acl forbids it"
            ));
        }
        is_allowed
    }

    /// Handles a SUBSCRIBE or an UNSUBSCRIBE.
    fn on_filters(
        &mut self,
        is_subscribe: bool,
        mut body: Reader<'_>,
        slot: usize,
        connection: &mut Connection,
    ) -> Result<(), Reason> {
        let mut answer = body.id()?.to_be_bytes().to_vec();
        let properties =
            body.properties(connection.is_v5, if is_subscribe { &[packet::SUBSCRIPTION_ID] } else { &[] })?;
        let id = properties.number(packet::SUBSCRIPTION_ID).unwrap_or(0);
        if connection.is_v5 {
            // The answer has no properties.
            answer.push(0);
        }
        let mut wildcards = 0;
        loop {
            let filter = body.text()?;
            if is_subscribe {
                let options = read_subscription_options(&mut body, connection)?;
                wildcards += usize::from(packet::has_wildcard(filter));
                let code = match filter.parse() {
                    _ if wildcards > MQTT_WILDCARDS => return Err(Reason::Quota),
                    _ if filter.starts_with("$share/") => NOT_SHARED,
                    _ if !self.sessions[slot].queue.permissions.may_subscribe(filter) => FAILURE,
                    Ok(filter) => self.subscribe(Subscription { filter, options, id }, slot)?,
                    Err(_) => INVALID_FILTER,
                };
                // Before MQTT 5, `FAILURE` is the only error code.
                answer.push(if connection.is_v5 { code } else { code.min(FAILURE) });
            } else {
                let existed = self.unsubscribe(filter, slot);
                if connection.is_v5 {
                    answer.push(if existed { 0 } else { NO_SUBSCRIPTION });
                }
            }
            if body.0.is_empty() {
                packet::write(
                    &mut connection.output,
                    if is_subscribe { SUBACK } else { UNSUBACK },
                    &[&answer],
                );
                self.hold_output(slot, connection);
                return Ok(());
            }
        }
    }

    /// Removes the subscription of a filter. Returns whether there was one.
    fn unsubscribe(&mut self, filter: &str, slot: usize) -> bool {
        let session = &mut self.sessions[slot];
        let existed = session.subscriptions.set(filter, None);
        if existed {
            session.journal_state.on_filter(filter);
            session.queue.deferred.on_unsubscribe(filter);
        }
        // Stop sending the retained messages that this filter was still to get.
        session.queue.replays.cancel(filter);
        existed
    }

    /// Adds a subscription, and schedules the retained messages that match it. Returns the granted QoS.
    fn subscribe(&mut self, mut new: Subscription, slot: usize) -> Result<u8, Reason> {
        let total_bytes: usize = self.sessions.iter().map(|session| session.subscriptions.bytes).sum();
        let share = self.retained.budget / SUBSCRIPTION_BUDGET_DIVISOR;
        // Once all sessions together have reached their limit, each may use only an equal part of the fixed
        // total.
        let max_session_bytes = if total_bytes < MQTT_SUBSCRIPTION_BYTES_ALL.max(2 * share) {
            MQTT_SUBSCRIPTION_BYTES.max(share)
        } else {
            MQTT_SUBSCRIPTION_BYTES_ALL / limits::MQTT_SESSIONS
        };
        if new.matches_statistics() {
            self.update_statistics();
        }
        let elapsed = self.elapsed();
        let session = &mut self.sessions[slot];
        session.first_subscribed_at.get_or_insert(elapsed);
        session.journal_state.on_filter(new.filter.as_str());
        let is_new = !session.subscriptions.set(new.filter.as_str(), Some(new.clone()));
        let exceeds_quota = session.subscriptions.bytes > max_session_bytes
            || session.subscriptions.wildcards() > MQTT_WILDCARDS;
        if is_new && exceeds_quota {
            return Err(Reason::Quota);
        }
        // A session that lags behind reads its messages from the room's log later. A new filter must not
        // apply to those that are already in the log.
        session.queue.deferred.on_subscribe(new.filter.as_str(), is_new, self.log.end());
        if new.wants_retained(is_new) {
            new.options |= RETAIN_AS_PUBLISHED;
            self.system.offer(&new, &mut |value, options| session.queue.push(value, options));
            if !is_new {
                session.queue.replays.cancel(new.filter.as_str());
            }
            session.queue.replay(Replay::new(new.clone(), &self.retained));
            self.trim();
        }
        Ok(new.options & QOS)
    }
}

/// Reads and validates the byte of options that follows each filter of a SUBSCRIBE.
fn read_subscription_options(body: &mut Reader<'_>, connection: &Connection) -> Result<u8, Reason> {
    let mut options = body.byte()?;
    // Higher values have reserved bits, or a Retain Handling of 3. Before MQTT 5, QoS is the only option.
    let first_invalid = if connection.is_v5 { 0x30 } else { 3 };
    if options & QOS == 3 || options >= first_invalid {
        return Err(Reason::Malformed);
    }
    if connection.is_bridge {
        // The client is a mosquitto bridge: another broker, which must not get its own messages back, and
        // needs the retain flag unchanged.
        options |= NO_LOCAL | RETAIN_AS_PUBLISHED;
    }
    Ok(options)
}
