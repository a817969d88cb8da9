//! The file metadata that a transfer preserves: the kind of file and its modification time.

use std::{fs::Metadata, os::unix::fs::MetadataExt};

/// The kind of content in a transfer or an archive entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    #[default]
    File = 0,
    Executable = 1,
    /// An [archive](super::archive) of a folder's contents.
    Folder = 2,
    /// An archive of separate files, which the receiver stores side by side.
    Bundle = 3,
}

/// The metadata of a transferred file or folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileMetadata {
    pub kind: Kind,
    /// Modification time, in nanoseconds since 1970.
    pub modified: Option<i64>,
}

impl Kind {
    /// All kinds, indexed by their numbers.
    pub const ALL: [Self; 4] = [Self::File, Self::Executable, Self::Folder, Self::Bundle];

    /// Returns the kind's name in JSON.
    pub fn word(self) -> &'static str {
        ["file", "executable", "folder", "bundle"][self as usize]
    }

    pub(crate) fn is_archive(self) -> bool {
        matches!(self, Self::Folder | Self::Bundle)
    }
}

impl FileMetadata {
    pub fn of(metadata: &Metadata) -> Self {
        // `0o100` is the owner's permission to execute.
        let kind = match (metadata.is_dir(), metadata.mode() & 0o100) {
            (true, _) => Kind::Folder,
            (false, 0) => Kind::File,
            (false, _) => Kind::Executable,
        };
        let modified = metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec());
        FileMetadata { kind, modified: Some(modified) }
    }

    /// Encodes the kind, followed by the big-endian time. `i64::MIN` means that there is no time.
    pub fn encode(self) -> [u8; 9] {
        let mut bytes = [self.kind as u8; 9];
        bytes[1..].copy_from_slice(&self.modified.unwrap_or(i64::MIN).to_be_bytes());
        bytes
    }

    pub fn decode([kind, time @ ..]: [u8; 9]) -> Option<Self> {
        let modified = Some(i64::from_be_bytes(time)).filter(|time| *time != i64::MIN);
        Some(FileMetadata { kind: *Kind::ALL.get(usize::from(kind))?, modified })
    }
}
