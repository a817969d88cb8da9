//! Decides which entries of the board's system and devices are [private](Visitor::is_private).
//!
//! The kernel cannot tell a job from its user, who may be the node's. So what that user may open, and others may
//! not, has to be left out of the job's view.

use std::{
    fs::{self, Metadata},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

use rustix::fs::{Access, major, minor};

use crate::Account;

const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const ENTER: u32 = 0o1;

/// The major numbers of the character devices that reach a disk or a flash chip as a whole: SCSI generic and MTD.
const STORAGE_MAJORS: [u32; 2] = [21, 90];

/// The major number of the terminals in `/dev/pts`.
const PSEUDO_TERMINAL_MAJOR: u32 = 136;

/// The major number of the virtual consoles and some serial lines, and the first minor number of those lines.
const CONSOLE_MAJOR: u32 = 4;
const FIRST_SERIAL_MINOR: u32 = 64;

/// The major number of the devices that show what is on a virtual console.
const SCREEN_MAJOR: u32 = 7;

/// The terminals at which the node's user is logged in, or can log in. A job could read what is typed there.
#[derive(Default)]
pub(crate) struct Logins {
    /// The device numbers of the terminals that control a process. `None` for a job of another user.
    controlling: Option<Vec<u64>>,
}

impl Logins {
    /// Whether a device is such a terminal. One that the user may open without owning it is meant for the job.
    pub(crate) fn has(&self, path: &Path, metadata: &Metadata, visitor: &Visitor) -> bool {
        let Some(controlling) = &self.controlling else { return false };
        let device = metadata.rdev();
        let is_console = major(device) == SCREEN_MAJOR
            || (major(device) == CONSOLE_MAJOR && minor(device) < FIRST_SERIAL_MINOR);
        (is_console || controlling.contains(&device))
            && (metadata.uid() == visitor.user || !visitor.can_open(path, metadata))
    }

    /// Call this once the job has its first devices, since the numbers of pseudo-terminals are used again.
    pub(crate) fn forget_pseudo_terminals(&mut self) {
        if let Some(controlling) = &mut self.controlling {
            controlling.retain(|device| major(*device) != PSEUDO_TERMINAL_MAJOR);
        }
    }
}

/// The user that a job runs as.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Visitor {
    pub user: u32,
    /// `None` if the user is the runner's own.
    account: Option<Account>,
}

impl Visitor {
    pub(crate) fn new(account: Option<&Account>) -> Self {
        let user = account.map_or(rustix::process::geteuid().as_raw(), |account| account.user);
        Visitor { user, account: account.cloned() }
    }

    /// Whether the job could open an entry that is not open to every user, or a device with a whole disk on it.
    /// All other devices are meant for the job, whoever owns them.
    pub(crate) fn is_private(&self, path: &Path, metadata: &Metadata) -> bool {
        let kind = metadata.file_type();
        if kind.is_block_device() || kind.is_char_device() {
            return is_storage(metadata) && self.can_open(path, metadata);
        }
        let usage = if kind.is_dir() {
            ENTER
        } else if kind.is_file() {
            READ
        } else if kind.is_socket() {
            WRITE
        } else {
            READ | WRITE
        };
        !is_public(metadata) && self.has_any(usage, path, metadata)
    }

    /// Whether the user can read or write a device.
    pub(crate) fn can_open(&self, path: &Path, metadata: &Metadata) -> bool {
        self.has_any(READ | WRITE, path, metadata)
    }

    /// Whether an entry is a folder in which the user can create entries. That would hold for the whole system if the
    /// user is root, as in a container without other users, so root does not count.
    pub(crate) fn can_change(&self, path: &Path, metadata: &Metadata) -> bool {
        metadata.is_dir() && self.user != 0 && self.has_any(WRITE, path, metadata)
    }

    /// Finds the terminals of the user's processes, and those at which a process such as getty waits.
    pub(crate) fn logins(&self) -> Logins {
        let mut controlling = Vec::new();
        for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
            let is_own = || process.metadata().is_ok_and(|metadata| metadata.uid() == self.user);
            if process.file_name().to_str().is_some_and(|name| name.parse::<u32>().is_ok())
                && let Some(device) = terminal_of(&process.path())
                // A container has other pseudo-terminals with the same numbers.
                && (major(device) != PSEUDO_TERMINAL_MAJOR || is_own())
            {
                controlling.push(device);
            }
        }
        Logins { controlling: Some(controlling) }
    }

    /// Whether the user has one of these permissions for an entry, or could get it as the entry's owner.
    fn has_any(&self, permissions: u32, path: &Path, metadata: &Metadata) -> bool {
        if metadata.uid() == self.user {
            return true;
        }
        let Some(account) = &self.account else {
            // The kernel also knows the access control lists.
            let checks = [(READ, Access::READ_OK), (WRITE, Access::WRITE_OK), (ENTER, Access::EXEC_OK)];
            return checks
                .into_iter()
                .any(|(bit, access)| permissions & bit != 0 && rustix::fs::access(path, access).is_ok());
        };
        let is_member = account.group == metadata.gid() || account.groups.contains(&metadata.gid());
        let granted = if is_member { metadata.mode() >> 3 } else { metadata.mode() };
        granted & permissions != 0
    }
}

/// Whether every user of the board may use an entry.
pub(crate) fn is_public(metadata: &Metadata) -> bool {
    let needed = if metadata.is_dir() {
        READ | ENTER
    } else if metadata.is_file() {
        READ
    } else {
        READ | WRITE
    };
    metadata.mode() & needed == needed
}

/// Whether a device reaches a disk or a flash chip as a whole.
pub(crate) fn is_storage(metadata: &Metadata) -> bool {
    metadata.file_type().is_block_device() || STORAGE_MAJORS.contains(&major(metadata.rdev()))
}

/// Returns the device number of the controlling terminal of the process with this folder in `/proc`.
fn terminal_of(process: &Path) -> Option<u64> {
    let stat = fs::read(process.join("stat")).ok()?;
    // The fields after the program's name are the state, the parent, the group, the session and the terminal.
    let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    after_name.split_whitespace().nth(4)?.parse().ok().filter(|device| *device != 0)
}
