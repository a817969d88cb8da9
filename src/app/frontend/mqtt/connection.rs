//! What the server knows of one connection of a client, without its socket. Pure.

use std::{net::IpAddr, sync::Arc};

use super::{Uptime, gathering::Gathering, large::Download, packet, publication::Publication};
use crate::app::frontend::limits;

#[derive(Default)]
pub(super) struct Connection {
    pub(super) from: Option<IpAddr>,
    /// Tells it from other connections of its session.
    pub(super) number: u32,
    /// The slot of its session, from its CONNECT on.
    pub(super) session: Option<usize>,
    pub(super) is_v5: bool,
    /// It speaks MQTT 3.1.
    pub(super) is_v31: bool,
    /// It is a bridge of mosquitto, which says so in its protocol level.
    pub(super) is_bridge: bool,
    /// The right password that it gave, to check it again if a reload changes the hash.
    pub(super) password: Vec<u8>,
    /// Received, and not handled yet.
    pub(super) input: Vec<u8>,
    /// The large packet of which `input` is the next part.
    pub(super) incoming: Option<Incoming>,
    /// Its large packet waits for those of other connections, at most until then.
    pub(super) waits_until: Option<Uptime>,
    /// Not written yet.
    pub(super) output: Vec<u8>,
    /// The commit of the journal before which nothing is written.
    pub(super) commit: Option<u64>,
    /// A message of it was not stored, which it cannot be told. It is disconnected then.
    pub(super) unstored: Option<Uptime>,
    pub(super) gathering: Gathering,
    /// It comes before `output`.
    pub(super) download: Option<Download>,
    /// The first packet of `input` is complete, and has to wait.
    pub(super) is_paused: bool,
    /// When its latest packet arrived.
    pub(super) heard: Uptime,
    /// For how long it may be silent. 0: for ever.
    pub(super) patience_ms: u32,
    /// The client's Receive Maximum and Maximum Packet Size.
    pub(super) most_in_flight: usize,
    pub(super) most_bytes: usize,
    /// In the order of the client's messages.
    pub(super) receipts: Vec<Receipt>,
    /// Publishers wait for it until then.
    pub(super) congested: Option<Uptime>,
    /// Publishers do not wait for it.
    pub(super) is_slow: bool,
    /// What it has added to the retained messages.
    pub(super) retained_bytes: usize,
}

/// A PUBLISH whose large payload is being read.
pub(super) struct Incoming {
    /// Without its payload.
    pub(super) message: Arc<Publication>,
    pub(super) id: u16,
    pub(super) missing: usize,
    /// `None`: it is skipped. A client that is disconnected instead would send it again for ever.
    pub(super) payload: Option<Vec<u8>>,
    /// What it takes of the bytes for all large packets.
    pub(super) reserved: usize,
}

/// A PUBACK or PUBREC that is due when the room has an envelope, and the journal a commit.
pub(super) struct Receipt {
    /// The envelope's number. `None`: the node has yet to take its large payload.
    pub(super) envelope: Option<u32>,
    pub(super) commit: u64,
    pub(super) kind: u8,
    pub(super) id: u16,
    /// The reason code of MQTT 5. 0: success.
    pub(super) code: u8,
}

impl Connection {
    pub(super) fn new(from: Option<IpAddr>, now: Uptime) -> Self {
        let patience_ms = limits::MQTT_CONNECT.as_millis() as u32;
        Connection { from, heard: now, patience_ms, ..Connection::default() }
    }

    /// Writes a packet that is only a packet identifier.
    pub(super) fn reply(&mut self, kind: u8, id: u16) {
        packet::write(&mut self.output, kind, &[&id.to_be_bytes()]);
    }

    /// What is to be written next.
    pub(super) fn unwritten(&mut self) -> &mut Vec<u8> {
        self.download.as_mut().map_or(&mut self.output, |download| &mut download.piece)
    }

    /// A client that does not read gets no more answers, and counts as silent.
    pub(super) fn is_deaf(&self) -> bool {
        self.output.len() > 3 * limits::MQTT_CHUNK_BYTES
    }

    /// When it has been silent for too long, or has stalled within a large packet.
    pub(super) fn deadline(&self) -> Option<Uptime> {
        let silent = (self.patience_ms > 0).then(|| Uptime(self.heard.0 + u64::from(self.patience_ms)));
        let stalled = self.incoming.as_ref().map(|_| self.heard.after(limits::MQTT_STALLED));
        Uptime::first(
            Uptime::first(silent, stalled),
            self.download.as_ref().map(|download| download.deadline),
        )
    }
}
