//! The history files of warren 0.3. A node imports them at its start, so a test can give it any choice of envelopes.

use std::fs;

use sha2::{Digest, Sha256};

use super::{MachineId, World};

impl World {
    /// Writes a file with envelopes of a room, such as `history/00000000.log`, on a machine whose node is not running.
    pub fn write_history_file(&mut self, machine: MachineId, path: &str, room: &str, envelopes: &[&[u8]]) {
        let mut content = b"warren history 1\n".to_vec();
        for envelope in envelopes {
            let record = [&[room.len() as u8], room.as_bytes(), envelope].concat();
            let checksum = &Sha256::digest(&record)[..8];
            content.extend(((checksum.len() + record.len()) as u32).to_be_bytes());
            content.extend(checksum);
            content.extend(record);
        }
        self.record(machine, &format!("gets the file {path} with {} envelopes", envelopes.len()));
        let path = self.directory(machine).join(path);
        fs::create_dir_all(path.parent().expect("the disk is a directory")).expect("a directory");
        fs::write(path, content).expect("a file");
    }
}
