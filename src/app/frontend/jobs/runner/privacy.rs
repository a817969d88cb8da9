//! Decides which entries of the board's system and devices are [private](Visitor::is_private).
//!
//! The kernel cannot tell a job from its user, who may be the node's. So what that user may open, and others may
//! not, has to be left out of the job's view.

use std::{
    fs::{self, Metadata},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use rustix::fs::{Access, major, minor};

use super::Account;

const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const ENTER: u32 = 0o1;

/// The major numbers of the character devices that reach a disk or a flash chip as a whole: SCSI generic and MTD.
const STORAGE_MAJORS: [u32; 2] = [21, 90];

/// The major number of the terminals in `/dev/pts`.
const PSEUDO_TERMINAL_MAJOR: u32 = 136;

/// The user that a job runs as.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Visitor {
    pub(super) user: u32,
    /// `None` if the user is the runner's own.
    account: Option<Account>,
}

impl Visitor {
    pub(super) fn new(account: Option<&Account>) -> Self {
        let user = account.map_or(rustix::process::geteuid().as_raw(), |account| account.user);
        Visitor { user, account: account.cloned() }
    }

    /// Whether the job could open an entry that is not open to every user, or a device with a whole disk on it.
    /// All other devices are meant for the job, whoever owns them.
    pub(super) fn is_private(&self, path: &Path, metadata: &Metadata) -> bool {
        let kind = metadata.file_type();
        if kind.is_block_device() || kind.is_char_device() {
            let is_storage = kind.is_block_device() || STORAGE_MAJORS.contains(&major(metadata.rdev()));
            return is_storage && self.has_any(READ | WRITE, path, metadata);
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

    /// Returns the terminals at which the user is logged in. A job could read what is typed there.
    pub(super) fn login_terminals(&self) -> Vec<PathBuf> {
        let is_own = |path: &Path| fs::metadata(path).is_ok_and(|metadata| metadata.uid() == self.user);
        let mut terminals = Vec::new();
        for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
            if process.file_name().to_str().is_some_and(|name| name.parse::<u32>().is_ok())
                && is_own(&process.path())
                && let Some(terminal) = terminal_of(&process.path())
                && is_own(&terminal)
            {
                terminals.push(terminal);
            }
        }
        terminals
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
pub(super) fn is_public(metadata: &Metadata) -> bool {
    let needed = if metadata.is_dir() {
        READ | ENTER
    } else if metadata.is_file() {
        READ
    } else {
        READ | WRITE
    };
    metadata.mode() & needed == needed
}

/// Returns the controlling terminal of the process with this folder in `/proc`.
fn terminal_of(process: &Path) -> Option<PathBuf> {
    let stat = fs::read(process.join("stat")).ok()?;
    // The fields after the program's name are the state, the parent, the group, the session and the terminal.
    let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    let device = after_name.split_whitespace().nth(4)?.parse().ok()?;
    match major(device) {
        0 => None,
        PSEUDO_TERMINAL_MAJOR => Some(format!("/dev/pts/{}", minor(device)).into()),
        major => {
            let described = fs::read_link(format!("/sys/dev/char/{major}:{}", minor(device))).ok()?;
            Some(Path::new("/dev").join(described.file_name()?))
        }
    }
}
