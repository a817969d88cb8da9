//! The errors of the database, and their messages for users. SQLite's errors and those of the disk are
//! converted to a [`Failure`], which the public methods of the database turn into an `io::Error`.

use std::{io, path::Path};

use rusqlite::{Error, ErrorCode};

pub(super) type Result<T> = std::result::Result<T, Failure>;

#[derive(Debug)]
pub(super) enum Failure {
    Damaged,
    /// Damage has destroyed the name of a room. A rebuild could recover it from the room's messages, but the
    /// caller has passed no function that decodes them.
    Nameless,
    /// The file is another program's, or is too damaged to be recognised.
    Foreign,
    /// A later version of warren has written the file.
    NewerVersion,
    /// Another process has the database open.
    InUse,
    /// The path no longer leads to the open file.
    Gone,
    DiskFull,
    /// `--keep-disk` is reached, and no message is left to evict.
    BoundReached,
    Io(io::Error),
}

impl Failure {
    pub(super) fn is_damage(&self) -> bool {
        matches!(self, Failure::Damaged | Failure::Foreign)
    }

    /// Returns an error with a message that names the file, and a remedy where there is one.
    pub(super) fn explain(&self, path: &Path) -> io::Error {
        use io::ErrorKind::{InvalidData, ResourceBusy, StorageFull};
        let name = path.display();
        let (kind, reason) = match self {
            Failure::Damaged => {
                (InvalidData, "is damaged; the node rebuilds it when its disk has room for a copy")
            }
            Failure::Nameless => {
                (InvalidData, "is damaged in the list of its rooms; restart the node to rebuild it")
            }
            Failure::Foreign => (
                InvalidData,
                "is damaged or another program's file, and is left as it is; move it away, or give --history another directory",
            ),
            Failure::NewerVersion => (
                InvalidData,
                "was written by a later warren, and is left as it is; upgrade, or give --history another directory",
            ),
            Failure::InUse => (
                ResourceBusy,
                "is in use by another node or program; stop that, or give --history another directory",
            ),
            Failure::Gone => {
                (io::ErrorKind::NotFound, "was removed or replaced while the node ran; check its disk")
            }
            Failure::DiskFull => (
                StorageFull,
                "cannot grow: No space left on its disk, of which a tenth stays free; make room there",
            ),
            Failure::BoundReached => (StorageFull, "is full of retained values; raise --keep-disk"),
            Failure::Io(e) => {
                return io::Error::new(e.kind(), format!("cannot use the history '{name}': {e}"));
            }
        };
        io::Error::new(kind, format!("the history '{name}' {reason}"))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::StorageFull { Failure::DiskFull } else { Failure::Io(error) }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::SqliteFailure(failure, _) => failure.code,
            _ => ErrorCode::Unknown,
        };
        match code {
            // The statements are fixed, so SQLite refuses one only if the schema in the file has changed.
            ErrorCode::DatabaseCorrupt | ErrorCode::ConstraintViolation | ErrorCode::Unknown => {
                warren_base::logs::debug!("SQLite reports: {error}");
                Failure::Damaged
            }
            ErrorCode::NotADatabase => Failure::Foreign,
            ErrorCode::DatabaseBusy => Failure::InUse,
            ErrorCode::DiskFull => Failure::DiskFull,
            _ => Failure::Io(io::Error::other(error.to_string())),
        }
    }
}
