//! The protocol state of one client connection, without its socket.
//!
//! The server appends received bytes to `input`, and writes `output` to the socket. The broker consumes
//! `input` and fills `output`. State that outlives the connection is in `session.rs`.
//!
//! Some output waits for a commit of the journal.

use std::{net::IpAddr, sync::Arc, time::Duration};

use crate::{Uptime, gathering::Gathering, large::Download, limits, packet, publication::Publication};

/// How long a new connection may take to send its CONNECT.
const MQTT_CONNECT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Connection {
    /// The client's IP address.
    pub ip: Option<IpAddr>,
    /// Distinguishes this connection from other connections of the same session.
    pub number: u32,
    /// The slot (the broker's index) of the session. `None` until the CONNECT is accepted.
    pub slot: Option<usize>,
    pub(crate) is_v5: bool,
    /// Whether the client speaks MQTT 3.1.
    pub(crate) is_v31: bool,
    /// Whether the client is a mosquitto bridge, as its protocol level indicates.
    pub(crate) is_bridge: bool,
    /// The client's verified password, to check it again if a reload changes the hash.
    pub(crate) password: Vec<u8>,
    /// Bytes that are received, but not handled yet.
    pub input: Vec<u8>,
    /// The large PUBLISH whose payload continues in `input`.
    pub incoming: Option<Incoming>,
    /// Set while a large PUBLISH waits for memory, which the large packets of other connections occupy. At
    /// this time the PUBLISH is refused.
    pub(crate) upload_wait_deadline: Option<Uptime>,
    /// Bytes that are not written yet.
    pub output: Vec<u8>,
    /// The journal commit that has to finish before any output is written.
    pub(crate) awaited_commit: Option<u64>,
    /// When to disconnect a client with a message that gets no receipt, because none would be true.
    pub(crate) unanswered_disconnect_at: Option<Uptime>,
    /// Decides whether the output waits a moment, so that more messages can share one write.
    pub(crate) gathering: Gathering,
    /// A large payload that is being sent. It is written before `output`.
    pub download: Option<Download>,
    /// Whether the first packet of `input` is complete, but the broker cannot handle it yet.
    pub is_paused: bool,
    /// When the client's latest packet arrived.
    pub(crate) last_packet_at: Uptime,
    /// How long the client may be silent, or 0 for no limit.
    pub(crate) max_silence_ms: u32,
    /// The client's Receive Maximum, capped by the server's own limit.
    pub max_in_flight: usize,
    /// The client's Maximum Packet Size.
    pub(crate) max_packet_bytes: usize,
    /// Acknowledgements that are not written yet, in the order of the client's messages.
    pub(crate) receipts: Vec<Receipt>,
    /// While publishers wait for this subscriber, the time at which they stop waiting.
    pub(crate) congested_until: Option<Uptime>,
    /// Whether publishers have given up waiting for this subscriber.
    pub(crate) is_slow: bool,
    /// Bytes that this connection has added to the retained messages.
    pub retained_bytes: usize,
}

/// A PUBLISH whose large payload is being read.
pub struct Incoming {
    /// The message without its payload.
    pub message: Arc<Publication>,
    /// The packet identifier.
    pub id: u16,
    /// Whether the client may have sent the message before.
    pub(crate) is_duplicate: bool,
    /// Bytes of the payload that have yet to arrive.
    pub missing: usize,
    /// The payload so far, or `None` if it is being read and discarded. Disconnecting the client at once
    /// would keep its later messages from ever getting through.
    pub payload: Option<Vec<u8>>,
    /// Bytes reserved for the payload, out of the budget for all large packets.
    pub reserved: usize,
}

/// A PUBACK or PUBREC that is sent once the room has the message's envelope, and the journal has finished a
/// commit.
pub(crate) struct Receipt {
    /// The envelope's number, or `None` while the node has yet to store the message's large payload.
    pub envelope: Option<u32>,
    /// The number of the commit that has to finish first.
    pub(crate) commit: u64,
    /// PUBACK or PUBREC.
    pub kind: u8,
    /// The packet identifier.
    pub id: u16,
    /// The reason code of MQTT 5, which is 0 for success. `None` if the client is to get no receipt.
    pub code: Option<u8>,
}

impl Connection {
    pub fn new(ip: Option<IpAddr>, now: Uptime) -> Self {
        let max_silence_ms = MQTT_CONNECT.as_millis() as u32;
        Connection { ip, last_packet_at: now, max_silence_ms, ..Connection::default() }
    }

    /// Writes a packet whose body is only a packet identifier.
    pub fn reply(&mut self, kind: u8, id: u16) {
        packet::write(&mut self.output, kind, &[&id.to_be_bytes()]);
    }

    /// Returns the buffer to write next: the current piece of a large payload, or else `output`.
    pub(crate) fn unwritten(&mut self) -> &mut Vec<u8> {
        self.download.as_mut().map_or(&mut self.output, |download| &mut download.piece)
    }

    /// Whether so much output has piled up that the client seems not to read. Such a client gets no more
    /// answers, and counts as silent.
    pub(crate) fn is_not_reading(&self) -> bool {
        self.output.len() > 3 * limits::MQTT_CHUNK_BYTES
    }

    /// Returns when the connection times out, because the client is silent or has stalled within a large
    /// packet.
    pub fn deadline(&self) -> Option<Uptime> {
        let silent =
            (self.max_silence_ms > 0).then(|| Uptime(self.last_packet_at.0 + u64::from(self.max_silence_ms)));
        let stalled = self.incoming.as_ref().map(|_| self.last_packet_at.after(limits::MQTT_STALL_TIMEOUT));
        Uptime::earliest(
            Uptime::earliest(silent, stalled),
            self.download.as_ref().map(|download| download.deadline),
        )
    }
}
