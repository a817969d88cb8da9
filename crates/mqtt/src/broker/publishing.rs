//! Handles a client's PUBLISH (3.3 of MQTT 5), and acknowledges it with a receipt: a PUBACK or PUBREC.
//!
//! A receipt waits until the room has the message's envelope, and until the journal has finished a commit.
//!
//! A payload that is too large for an envelope is collected in memory, and then uploaded: the node stores it
//! separately, and returns a small reference. The message is published with that reference as its payload.

use std::{sync::Arc, task::Poll, time::Duration};

use warren_engine::api::Refusal;
use warren_model::{Data, series::Value};

use super::Broker;
use crate::{
    Uptime,
    connection::{Connection, Incoming, Receipt},
    large::Request,
    limits,
    losses::Loss,
    packet::{self, PUBACK, PUBREC, Properties, Reader, Reason},
    publication::Publication,
    subscriptions::{QOS, SYSTEM},
};

/// How long a large packet waits for memory before it is refused. The large packets of all connections
/// together may take the size of the largest allowed payload plus [`limits::MQTT_INPUT_BYTES`].
const MQTT_UPLOAD_WAIT: Duration = Duration::from_secs(10);

// Reason codes of a receipt (3.4.2.1). MQTT has none for a packet that is too large, so such a packet gets
// `QUOTA_EXCEEDED`.
const SUCCESS: u8 = 0;
const NOT_STORED: u8 = Reason::NotStored as u8;
const NOT_AUTHORIZED: u8 = 0x87;
const QUOTA_EXCEEDED: u8 = 0x97;

/// The flag of a PUBLISH that the client sends again (3.3.1.1).
const DUPLICATE: u8 = 0b1000;

/// The large payloads on their way from clients to the node.
#[derive(Default)]
pub(super) struct Uploads {
    /// Total size of the large payloads that are being read or are waiting for the node.
    bytes: usize,
    /// At most one for each connection, and one for each topic.
    waiting: Vec<Upload>,
    /// The uploads that have finished in this turn.
    finished_this_turn: Vec<FinishedUpload>,
}

/// The result of an upload, which completes the receipt for its message.
struct FinishedUpload {
    /// The number of the connection that has sent the payload.
    connection: u32,
    /// The number of the envelope that the receipt has to wait for.
    envelope: u32,
    /// The reason code for the receipt.
    code: u8,
}

/// A complete payload that the node has yet to store.
struct Upload {
    incoming: Incoming,
    /// The pending request to the node to store the payload.
    request: Request,
    slot: usize,
    /// The number of the connection that has sent the payload.
    connection: u32,
}

impl Uploads {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether a session's message with this packet identifier is yet to be published.
    pub(super) fn has(&self, slot: usize, id: u16) -> bool {
        self.waiting.iter().any(|upload| upload.slot == slot && upload.incoming.id == id)
    }

    /// Drops the incomplete payload of a connection that closes.
    pub(super) fn abandon(&mut self, connection: &mut Connection) {
        self.bytes -= connection.incoming.take().map_or(0, |incoming| incoming.reserved);
    }
}

impl Broker {
    /// Handles a PUBLISH. If the packet is large, `body` is only its beginning, and `missing` more bytes
    /// follow. Pauses the connection if the packet has to wait.
    pub(super) fn on_publish(
        &mut self,
        first_byte: u8,
        mut body: Reader<'_>,
        missing: usize,
        slot: usize,
        connection: &mut Connection,
    ) -> Result<(), Reason> {
        let qos = first_byte >> 1 & QOS;
        let subject = body.text()?;
        let id = if qos > 0 { body.id()? } else { 0 };
        let Properties(properties) = body.properties(connection.is_v5, packet::PUBLISH_PROPERTIES)?;
        // Wait for an upload on the same topic, which must not be overtaken. A large packet also waits for
        // the previous upload of its connection.
        let must_come_first = |other: &Upload| {
            other.incoming.message.topic == subject || missing > 0 && other.connection == connection.number
        };
        connection.is_paused = self.uploads.waiting.iter().any(must_come_first);
        if connection.is_paused {
            return Ok(());
        }
        let bytes = if missing > 0 { &[] } else { body.0 };
        let is_retained = first_byte & 1 != 0;
        let message = self.validate_message(&Value { subject, qos, properties, bytes }, is_retained)?;
        let is_duplicate = first_byte & DUPLICATE != 0;
        let mut incoming = Incoming { message, id, is_duplicate, missing, payload: None, reserved: 0 };
        if missing == 0 {
            return self.on_complete(incoming, false, slot, connection);
        }
        let size = body.0.len() + missing;
        let max_payload_bytes = self.payloads.max_payload_bytes();
        // If `incoming.payload` stays `None`, the payload is read and discarded, and the message is refused.
        // The payload's reference has to fit into the space that the beginning of the payload had.
        let has_space_for_reference = body.0.len() >= limits::MQTT_REFERENCE_BYTES;
        let can_upload = size <= max_payload_bytes && self.leaf.is_none() && has_space_for_reference;
        if can_upload && self.sessions[slot].queue.permissions.may_write(subject) {
            let mut payload = Vec::new();
            // While memory is short, only one large payload is held at a time.
            let max = if self.allowance.is_memory_short {
                size
            } else {
                max_payload_bytes + limits::MQTT_INPUT_BYTES
            };
            if self.uploads.bytes + size > max {
                let deadline =
                    *connection.upload_wait_deadline.get_or_insert(self.now.after(MQTT_UPLOAD_WAIT));
                connection.is_paused = self.now < deadline;
            } else if payload.try_reserve_exact(size).is_ok() {
                payload.extend_from_slice(body.0);
                incoming.payload = Some(payload);
                incoming.reserved = size;
                self.uploads.bytes += size;
            }
        }
        if !connection.is_paused {
            connection.incoming = Some(incoming);
            connection.upload_wait_deadline = None;
        }
        Ok(())
    }

    /// Consumes the bytes of `input` that belong to a large payload. Returns `false` if no such payload is
    /// being read.
    pub(super) fn on_payload(
        &mut self,
        input: &mut &[u8],
        connection: &mut Connection,
    ) -> Result<bool, Reason> {
        let Some(incoming) = &mut connection.incoming else { return Ok(false) };
        let Some(slot) = connection.slot else { return Ok(false) };
        let part = input.split_off(..incoming.missing.min(input.len())).unwrap_or_default();
        if let Some(payload) = &mut incoming.payload {
            payload.extend_from_slice(part);
        }
        incoming.missing -= part.len();
        connection.last_packet_at = self.now;
        if let Some(incoming) = connection.incoming.take_if(|incoming| incoming.missing == 0) {
            self.uploads.bytes -= incoming.reserved;
            self.on_complete(incoming, true, slot, connection)?;
        }
        Ok(true)
    }

    /// Publishes the messages whose large payloads the node has stored.
    pub(crate) fn poll_uploads(&mut self) {
        self.uploads.finished_this_turn.clear();
        for mut upload in std::mem::take(&mut self.uploads.waiting) {
            let Poll::Ready(result) = self.payloads.poll(&mut upload.request) else {
                self.uploads.waiting.push(upload);
                continue;
            };
            let Upload { incoming: Incoming { message, id, reserved, .. }, slot, .. } = upload;
            let code = match result {
                Ok((body, bytes)) => {
                    let value = Value { bytes: &bytes, ..message.value() };
                    let message = Publication::new(&value, message.is_retained, Duration::ZERO, self.now);
                    let code = self.publish_packet(&message, slot, &mut 0);
                    if code == SUCCESS {
                        self.outbox.hold_payload(body);
                    }
                    code
                }
                Err(Refusal::File(why)) => {
                    self.report(format_args!("a message to '{}' is refused: {why}", message.topic));
                    NOT_AUTHORIZED
                }
                Err(_) => self.refuse_too_large(&message),
            };
            self.release_if_refused(code, id, slot);
            let envelope = self.outbox.latest_number();
            self.uploads.finished_this_turn.push(FinishedUpload {
                connection: upload.connection,
                envelope,
                code,
            });
            self.uploads.bytes -= reserved;
            self.turn_work += 1;
        }
    }

    /// Writes the receipts that are due, in the order of their messages (4.6).
    pub(super) fn send_receipts(&mut self, connection: &mut Connection) {
        let mut finished_upload =
            self.uploads.finished_this_turn.iter().find(|upload| upload.connection == connection.number);
        // Once one receipt has to wait, this stays false, so that all later receipts wait too.
        let mut is_due = true;
        // A message that lingers, waiting briefly for others to share its envelope, is acknowledged at once.
        let lingers = self.outbox.lingers_until().is_some();
        for mut receipt in std::mem::take(&mut connection.receipts) {
            if receipt.envelope.is_none()
                && let Some(FinishedUpload { envelope, code, .. }) = finished_upload.take()
            {
                receipt.envelope = Some(*envelope);
                receipt.commit = self.commits.latest_requested;
                receipt.code = Some(*code);
            }
            let is_unstored = receipt.code == Some(SUCCESS)
                && receipt
                    .envelope
                    .is_some_and(|envelope| self.outbox.unstored_envelopes.contains(&envelope));
            // A message that the node has failed to store is neither safe nor refused, since subscribers have
            // it. And before MQTT 5, a receipt cannot report a refusal. In both cases the client gets no
            // receipt, and its disconnection is scheduled. Until then, its other messages get through.
            let code = match receipt.code {
                Some(code) if !is_unstored && (connection.is_v5 || code == SUCCESS) => code,
                _ => {
                    // An MQTT 5 client learns the reason when it is disconnected, so it need not wait.
                    let delay = if is_unstored && connection.is_v5 {
                        Duration::ZERO
                    } else {
                        limits::MQTT_STORE_FAILURE_TIMEOUT
                    };
                    let due = Some(self.now.after(delay));
                    connection.unanswered_disconnect_at =
                        Uptime::earliest(connection.unanswered_disconnect_at, due);
                    continue;
                }
            };
            // A refusal waits for the commit too, since the client may then use the identifier again, and the
            // journal should no longer have it. But unlike a success, it does not wait while writes fail.
            let finished_commit =
                if code == SUCCESS { self.commits.latest_stored } else { self.commits.latest_released() };
            is_due &= receipt.commit <= finished_commit;
            is_due &= receipt.envelope.is_some_and(|envelope| lingers || self.outbox.is_answered(envelope));
            if is_due {
                let code: &[u8] = if code == SUCCESS { &[] } else { &[code] };
                packet::write(&mut connection.output, receipt.kind, &[&receipt.id.to_be_bytes(), code]);
            } else {
                connection.receipts.push(receipt);
            }
        }
    }

    /// Publishes or refuses the message of a PUBLISH, and returns the reason code. For
    /// `added_retained_bytes`, see [`Retained::admits`](crate::retained::Retained::admits).
    fn publish_packet(
        &mut self,
        message: &Arc<Publication>,
        slot: usize,
        added_retained_bytes: &mut usize,
    ) -> u8 {
        if message.qos == 0 {
            let marked = self.mark_if_needed(message, slot);
            self.publish_unacknowledged(marked, slot, added_retained_bytes);
            return SUCCESS;
        }
        if !self.is_small_enough(message) || !self.has_space_for(message, added_retained_bytes) {
            return QUOTA_EXCEEDED;
        }
        // This adds the property by which other brokers recognise a client with a will (see `wills.rs`).
        let marked = self.mark_if_needed(message, slot);
        self.publish(&marked, slot);
        if message.qos == 2 && !message.topic.starts_with(SYSTEM) {
            let commit = self.request_commit(slot);
            self.outbox.note_qos2_exchange(commit);
        }
        SUCCESS
    }

    /// Handles a PUBLISH that has been read completely: publishes, uploads or refuses it, and queues its
    /// receipt.
    fn on_complete(
        &mut self,
        mut incoming: Incoming,
        is_large: bool,
        slot: usize,
        connection: &mut Connection,
    ) -> Result<(), Reason> {
        let message = incoming.message.clone();
        let id = incoming.id;
        let is_v5 = connection.is_v5;
        let is_allowed = self.may_publish(slot, &message.topic);
        let unreleased = &mut self.sessions[slot].unreleased;
        let is_repeated = message.qos == 2 && unreleased.contains(&id);
        if message.qos == 2 && !is_repeated {
            let limit = if is_v5 { limits::MQTT_IN_FLIGHT } else { limits::MQTT_UNRELEASED };
            if unreleased.len() >= limit {
                return Err(Reason::InFlight);
            }
            unreleased.push(id);
        }
        // While the disk fails, a message that asks for a receipt is refused before anybody gets it.
        let is_unstorable = self.has_disk_failed && message.qos > 0;
        let mut awaits_upload = false;
        let code = match (incoming.payload.take(), message.topic.parse()) {
            // Subscribers may have got an earlier copy, so a refusal could be false.
            _ if is_unstorable
                && is_allowed
                && (is_repeated || incoming.is_duplicate && message.qos == 1) =>
            {
                None
            }
            _ if is_repeated => Some(SUCCESS),
            // Before MQTT 5, a message that the ACL denies is acknowledged, as in mosquitto. The client would
            // otherwise repeat it for ever.
            _ if !is_allowed && !is_v5 && self.leaf_refusal(&message.topic).is_none() => Some(SUCCESS),
            _ if !is_allowed => Some(NOT_AUTHORIZED),
            _ if is_unstorable => {
                if self.may_warn() {
                    self.report(format_args!("messages are refused, because the history cannot be written"));
                }
                Some(NOT_STORED)
            }
            (Some(payload), Ok(subject)) => {
                let request = self.payloads.store(Data::new(subject, payload, message.is_retained));
                self.uploads.bytes += incoming.reserved;
                self.uploads.waiting.push(Upload { incoming, request, slot, connection: connection.number });
                awaits_upload = true;
                Some(SUCCESS)
            }
            _ if is_large => Some(self.refuse_too_large(&message)),
            _ => Some(self.publish_packet(&message, slot, &mut connection.retained_bytes)),
        };
        if message.qos > 0 {
            let kind = if message.qos == 1 { PUBACK } else { PUBREC };
            let envelope = if awaits_upload { None } else { Some(self.outbox.latest_number()) };
            if let Some(code) = code {
                self.release_if_refused(code, id, slot);
            }
            connection.receipts.push(Receipt {
                envelope,
                commit: self.commits.latest_requested,
                kind,
                id,
                code,
            });
        }
        Ok(())
    }

    /// Counts the loss of a message that is too large, and returns the reason code.
    fn refuse_too_large(&mut self, message: &Publication) -> u8 {
        self.losses.add(Loss::TooLarge, 1, &message.topic);
        QUOTA_EXCEEDED
    }

    /// Releases the packet identifier of a refused message. A refusal ends a QoS 2 exchange (4.3.3), and a
    /// repetition of the message counts as a new one.
    fn release_if_refused(&mut self, code: u8, id: u16, slot: usize) {
        if code != SUCCESS {
            self.sessions[slot].unreleased.retain(|other| *other != id);
        }
    }
}
