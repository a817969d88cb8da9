//! The file in which sessions outlast a clean restart: a first line, and then the record of `broker/lasting.rs`, sealed to the
//! node's identity.
//!
//! To spare flash, it is written at the stop alone, and only if there is a session. The start empties it: after a crash it would
//! repeat what clients have acknowledged since.

use std::path::PathBuf;

use libp2p::identity::Keypair;

use super::{broker::Broker, room::RoomLink};
use crate::{
    app::frontend::limits,
    base::{features, files, logs, store::StateFile},
    engine::{rooms::private::sealed, settings::Config},
};

const FIRST_LINE: &[u8] = b"warren mqtt sessions 1\n";

pub(crate) struct SessionFile {
    /// Until the file is read.
    path: Option<PathBuf>,
    file: StateFile,
    pub(super) key: Keypair,
    /// Bytes of messages that it may hold.
    budget: usize,
    /// Large payloads are on disk only beside a history.
    has_bodies: bool,
}

impl SessionFile {
    /// In the state directory, or beside the history of a node that has none.
    pub(crate) fn new(config: &Config, key: &Keypair) -> Self {
        let name = "mqtt-sessions";
        let path = config
            .kept
            .as_ref()
            .map(|kept| kept.named(name))
            .or_else(|| Some(config.history.as_ref()?.join(name)));
        let budget = (config.keep.bytes / limits::MQTT_STORED_SHARE)
            .clamp(limits::MQTT_STORED_BYTES[0], limits::MQTT_STORED_BYTES[1]);
        SessionFile {
            path,
            file: StateFile::default(),
            key: key.clone(),
            budget,
            has_bodies: config.history.is_some(),
        }
    }

    pub(super) fn is_on_disk(&self) -> bool {
        self.file.is_on_disk()
    }

    /// The first call restores the sessions.
    pub(super) fn load(&mut self, broker: &mut Broker, room: &mut RoomLink) {
        let Some(path) = self.path.take() else { return };
        files::remove_leftovers(&path);
        let bytes;
        (self.file, bytes) = StateFile::open(Some(&path), limits::MQTT_STORED_FILE_BYTES);
        let Some(bytes) = bytes.filter(|bytes| bytes != FIRST_LINE) else { return };
        let record = bytes.strip_prefix(FIRST_LINE).and_then(|rest| self.unseal(rest));
        match record.map(|record| broker.restore(&room.client.room, &record)) {
            Some(Ok(cursor)) => room.cursor = cursor,
            _ => self.file.set_damaged(),
        }
        self.file.write_now(FIRST_LINE.to_vec());
    }

    pub(super) fn save(&self, broker: &mut Broker, room: &RoomLink) {
        if self.is_on_disk()
            && let Some(cursor) = &room.cursor
            && let Some(record) = broker.sessions_record(&room.client.room, cursor, self.budget)
            && let Some(sealed) = self.seal(&record)
        {
            self.file.write_now([FIRST_LINE, &sealed].concat());
            if let (false, count @ 1..) = (self.has_bodies, broker.queued_references()) {
                logs::warn!(
                    "MQTT: {count} queued large payloads are lost unless another member has them; give --history"
                );
            }
        }
    }

    /// A build without private rooms does not encrypt the file, as it does not encrypt the history.
    fn seal(&self, record: &[u8]) -> Option<Vec<u8>> {
        match features::PRIVATE.is_built {
            true => sealed::seal(&self.key, &sealed::public_key(&self.key)?, record),
            false => Some(record.to_vec()),
        }
    }

    fn unseal(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        if features::PRIVATE.is_built { sealed::open(&self.key, bytes) } else { Some(bytes.to_vec()) }
    }
}
