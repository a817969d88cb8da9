//! The settings of a node's rooms. `crates/engine/src/node/rooms/settings.rs` derives them from the node's configuration.

use std::path::Path;

use libp2p::PeerId;
use warren_base::faults::FaultList;
use warren_model::{Keep, OfflineAfter, Room};
use warren_private::PrivateSettings;

use crate::noted_names::NameNotes;

/// The settings from which [`Rooms`](super::Rooms) is created.
pub struct Settings<'a> {
    /// Whether to send bare text instead of envelopes.
    pub plain: bool,
    /// The maximum age and size of the history.
    pub keep: Keep,
    /// The directory of the history. `None` keeps the history in memory only.
    pub history_dir: Option<&'a Path>,
    /// The settings of the history on disk.
    pub disk: warren_model::DiskKeep,
    /// The file that records where the history's disk is mounted.
    pub disk_file: Option<std::path::PathBuf>,
    /// The directory of the node's jobs, whose files give way to the history.
    pub jobs_dir: Option<std::path::PathBuf>,
    /// The file with the upper bound of this node's timestamps.
    pub clock_file: Option<&'a Path>,
    /// The file that records how this node's runs have ended.
    pub runs_file: Option<std::path::PathBuf>,
    /// The file of the chat messages that no other member has yet.
    pub outbox_file: Option<std::path::PathBuf>,
    /// The file of the peers that the user has muted.
    pub muted_file: Option<&'a Path>,
    /// The file of this user's private rooms. A node reads it even if another node owns it.
    pub private_file: Option<&'a Path>,
    /// The files that list the names of the private rooms for commands such as `pub` and `sub`.
    pub name_notes: NameNotes,
    /// Whether this node has the identity that the files belong to, and so may write them.
    pub owns_files: bool,
    /// See [`PrivateSettings::state_key`].
    pub state_key: Option<&'a Path>,
    /// Authors whose messages are ignored.
    pub deny: &'a [PeerId],
    /// Maximum number of messages per second that are accepted from each author.
    pub author_rate: Option<u32>,
    /// The time after which a silent member counts as offline, if heartbeats are used.
    pub offline_after: Option<OfflineAfter>,
    /// Whether typing indicators are sent and shown.
    pub has_typing: bool,
    /// Whether warnings also go to the log, because no person reads the events.
    pub logs_problems: bool,
    /// Whether the node refuses to join any public room.
    pub forbids_public: bool,
    /// The file of options that is blank, if there is one.
    pub blank_file: Option<&'a str>,
    /// The room of the MQTT server, unless `--mqtt-public` is given. It is never joined as a public room.
    pub never_public: Option<&'a Room>,
    /// The room for which this node is an MQTT broker.
    pub mqtt_room: Option<&'a Room>,
    /// Texts to send to the first room as soon as another member is there.
    pub publish: &'a [String],
    /// The rooms in which several text messages may share one envelope.
    pub batch_texts: &'a [Room],
    /// The list in which the node reports its current problems.
    pub faults: FaultList,
}

impl Settings<'_> {
    /// Returns the part that concerns private rooms.
    pub fn private(&self) -> PrivateSettings<'_> {
        PrivateSettings {
            is_plain: self.plain,
            file: self.private_file,
            owns_file: self.owns_files,
            state_key: self.state_key,
            faults: self.faults.clone(),
        }
    }
}

#[cfg(any(test, feature = "testing"))]
impl Settings<'_> {
    /// Returns the settings of a node without files or restrictions.
    pub fn in_memory(keep_bytes: usize) -> Self {
        Settings {
            plain: false,
            keep: Keep { age: warren_base::limits::HISTORY_AGE, bytes: keep_bytes },
            history_dir: None,
            disk: Default::default(),
            disk_file: None,
            jobs_dir: None,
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
            blank_file: None,
            never_public: None,
            mqtt_room: None,
            publish: &[],
            batch_texts: &[],
            faults: warren_model::redaction::fault_list(),
        }
    }
}
