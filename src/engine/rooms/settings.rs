//! What the operator sets for the rooms of a node.

use std::path::Path;

use libp2p::PeerId;

use crate::{
    base::{
        faults::FaultList,
        model::{Keep, OfflineAfter, Room},
    },
    engine::settings::name_notes::NameNotes,
};

pub(crate) struct Settings<'a> {
    /// Send bare text instead of envelopes.
    pub(crate) plain: bool,
    pub(crate) keep: Keep,
    /// Where the history is written. `None`: it is in memory only.
    pub(crate) history_dir: Option<&'a Path>,
    pub(crate) disk: crate::base::model::DiskKeep,
    /// Notes where the history's disk is mounted.
    pub(crate) disk_file: Option<std::path::PathBuf>,
    /// The upper bound of the clock.
    pub(crate) clock_file: Option<&'a Path>,
    /// How this node's runs have ended.
    pub(crate) runs_file: Option<std::path::PathBuf>,
    pub(crate) outbox_file: Option<std::path::PathBuf>,
    pub(crate) muted_file: Option<&'a Path>,
    /// The private rooms of this user. A node reads it even if another node owns it.
    pub(crate) private_file: Option<&'a Path>,
    /// Where the names of those rooms are noted for commands.
    pub(crate) name_notes: NameNotes,
    /// This node has the identity that the files belong to, and may write them.
    pub(crate) owns_files: bool,
    /// The file of the key, if that is meant to be in the state directory.
    pub(crate) state_key: Option<&'a Path>,
    /// Authors whose messages are ignored.
    pub(crate) deny: &'a [PeerId],
    /// Messages a second that are accepted from each author.
    pub(crate) author_rate: Option<u32>,
    pub(crate) offline_after: Option<OfflineAfter>,
    /// Typing marks are sent and shown.
    pub(crate) has_typing: bool,
    /// No person reads the events, so warnings go to the log, too.
    pub(crate) logs_problems: bool,
    /// No public room is ever joined.
    pub(crate) forbids_public: bool,
    /// No public room of this name is ever joined.
    pub(crate) never_public: Option<&'a Room>,
    /// The room whose MQTT broker this node is.
    pub(crate) mqtt_room: Option<&'a Room>,
    /// Texts to send to the first room as soon as another member is there.
    pub(crate) publish: &'a [String],
    /// The rooms in which texts share envelopes.
    pub(crate) batch_texts: &'a [Room],
    pub(crate) faults: FaultList,
}

#[cfg(test)]
impl Settings<'_> {
    /// Of a node without files or restrictions.
    pub(crate) fn in_memory(keep_bytes: usize) -> Self {
        Settings {
            plain: false,
            keep: Keep { age: crate::base::limits::HISTORY_AGE, bytes: keep_bytes },
            history_dir: None,
            disk: Default::default(),
            disk_file: None,
            clock_file: None,
            runs_file: None,
            outbox_file: None,
            muted_file: None,
            private_file: None,
            name_notes: NameNotes::default(),
            owns_files: false,
            state_key: None,
            deny: &[],
            author_rate: None,
            offline_after: None,
            has_typing: true,
            logs_problems: false,
            forbids_public: false,
            never_public: None,
            mqtt_room: None,
            publish: &[],
            batch_texts: &[],
            faults: crate::base::fault_list(),
        }
    }
}
