//! What a transfer keeps of a file beside its name and its bytes.

use std::{fs::Metadata, os::unix::fs::MetadataExt};

/// What the bytes of a transfer are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    File = 0,
    Executable = 1,
    /// An [archive](super::archive) of what is in a folder.
    Folder = 2,
    /// An archive of files that arrive one beside the other.
    Bundle = 3,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traits {
    pub(crate) kind: Kind,
    /// Nanoseconds since 1970.
    pub(crate) modified: Option<i64>,
}

impl Kind {
    /// In the order of their numbers.
    pub(crate) const ALL: [Self; 4] = [Self::File, Self::Executable, Self::Folder, Self::Bundle];

    /// Its name in JSON.
    pub(crate) fn word(self) -> &'static str {
        ["file", "executable", "folder", "bundle"][self as usize]
    }

    pub(crate) fn is_archive(self) -> bool {
        matches!(self, Self::Folder | Self::Bundle)
    }
}

impl Traits {
    pub(crate) fn of(about: &Metadata) -> Self {
        let kind = match (about.is_dir(), about.mode() & 0o100) {
            (true, _) => Kind::Folder,
            (false, 0) => Kind::File,
            (false, _) => Kind::Executable,
        };
        let modified = about.mtime().saturating_mul(1_000_000_000).saturating_add(about.mtime_nsec());
        Traits { kind, modified: Some(modified) }
    }

    /// The kind, and the time in big-endian. The least number stands for no time.
    pub(crate) fn encode(self) -> [u8; 9] {
        let mut bytes = [self.kind as u8; 9];
        bytes[1..].copy_from_slice(&self.modified.unwrap_or(i64::MIN).to_be_bytes());
        bytes
    }

    pub(crate) fn decode([kind, time @ ..]: [u8; 9]) -> Option<Self> {
        let modified = Some(i64::from_be_bytes(time)).filter(|time| *time != i64::MIN);
        Some(Traits { kind: *Kind::ALL.get(usize::from(kind))?, modified })
    }
}
