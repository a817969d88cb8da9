//! Gives a job a `/dev` of its own, and keeps that up to date while the job runs.
//!
//! The board's own folder would also show a disk that is plugged in, and the terminal of a new login. So each entry is
//! checked and bound by itself. The parent of the job's init does that, in a mount namespace that still has the board's
//! files. Its mounts propagate to the job.

use std::{
    collections::BTreeMap,
    fs::{self, Metadata},
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::fs::{FileTypeExt, MetadataExt, symlink},
    },
    path::{Path, PathBuf},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{Mode, OFlags, inotify},
    mount::{self, MountFlags, MountPropagationFlags, UnmountFlags},
};

use crate::{
    folder::FOLDER_MODE,
    layout::{DEVICES, Layout, MESSAGE_QUEUES, SHARED_MEMORY},
    mounts::{self, Entry, inside, make_folder, make_mount_point, mount_empty},
    privacy::{Logins, Visitor, is_public, is_storage},
    survey::{CHANGES, EVENT_BYTES},
    wire::path_of,
};

pub(crate) const PSEUDO_TERMINALS: &str = "/dev/pts";

/// The device that creates a pseudo-terminal.
const MULTIPLEXER: &str = "/dev/ptmx";

/// The folders of which a job gets empty ones.
const OWN_FOLDERS: [&str; 3] = [PSEUDO_TERMINALS, SHARED_MEMORY, MESSAGE_QUEUES];

/// Interval between two looks at the devices, if inotify(7) is not available.
const UNWATCHED_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

pub(crate) struct Devices<'a> {
    layout: &'a Layout,
    visitor: &'a Visitor,
    logins: Logins,
    /// Reports changes of the board's devices. `None` if a folder cannot be watched.
    inotify: Option<OwnedFd>,
    /// The entries that the job has, with their inodes.
    shown: BTreeMap<PathBuf, u64>,
    /// Keep the numbers of the board's pseudo-terminals taken among the job's own.
    masters: Vec<OwnedFd>,
}

impl<'a> Devices<'a> {
    /// Creates the folder in the job's root.
    pub(crate) fn new(
        layout: &'a Layout,
        visitor: &'a Visitor,
        inotify: Option<OwnedFd>,
    ) -> io::Result<Self> {
        let devices = Path::new(DEVICES);
        // A bound entry inherits the flags of its source. Unlike a later change of them, those reach the job.
        for mounts::Mount { path, .. } in mounts::table()? {
            if path.starts_with(devices) && !path.starts_with(SHARED_MEMORY) && !layout.is_added(&path) {
                mounts::seal(&path)?;
            }
        }
        if !make_folder(devices)? {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        mount_empty(devices, FOLDER_MODE)?;
        mount::mount_change(inside(devices), MountPropagationFlags::SHARED)?;
        let logins = if layout.is_user_of_node { visitor.logins() } else { Logins::default() };
        let mut devices =
            Devices { layout, visitor, logins, inotify, shown: BTreeMap::new(), masters: Vec::new() };
        devices.update();
        // The job does without if the kernel has none, or has no more.
        let _ = devices.add_pseudo_terminals();
        devices.logins.forget_pseudo_terminals();
        Ok(devices)
    }

    /// Passes on what is plugged in and out, until the other end of this pipe is closed.
    pub(crate) fn follow_until(mut self, ended: impl AsFd) {
        loop {
            let mut files = vec![PollFd::new(&ended, PollFlags::IN)];
            files.extend(self.inotify.iter().map(|inotify| PollFd::new(inotify, PollFlags::IN)));
            let timeout = if self.inotify.is_some() { None } else { Some(&UNWATCHED_INTERVAL) };
            if poll(&mut files, timeout).is_ok() && !files[0].revents().is_empty() {
                return;
            }
            self.update();
        }
    }

    fn update(&mut self) {
        if let Some(inotify) = &self.inotify {
            while rustix::io::read(inotify, &mut [0; EVENT_BYTES]).is_ok() {}
        }
        let mut found = BTreeMap::new();
        self.list(Path::new(DEVICES), &mut found);
        for (path, inode) in self.shown.iter().rev() {
            if found.get(path) != Some(inode) {
                let place = inside(path);
                // Only some entries are mounts, and only some are folders.
                let _ = mount::unmount(&place, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
                let _ = fs::remove_file(&place).or_else(|_| fs::remove_dir(&place));
            }
        }
        for (path, inode) in &found {
            if self.shown.get(path) != Some(inode) {
                // The entry may be gone already.
                let _ = self.add(path);
            }
        }
        self.shown = found;
    }

    /// Adds the entries in a folder that the job may see to `found`.
    fn list(&mut self, dir: &Path, found: &mut BTreeMap<PathBuf, u64>) {
        self.inotify.take_if(|inotify| inotify::add_watch(&*inotify, dir, CHANGES).is_err() && dir.exists());
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if let Ok(metadata) = entry.metadata()
                && self.is_allowed(&path, &metadata)
            {
                if metadata.is_dir() && !OWN_FOLDERS.iter().any(|own| path.as_os_str() == *own) {
                    self.list(&path, found);
                }
                found.insert(path, metadata.ino());
            }
        }
    }

    fn add(&self, path: &Path) -> io::Result<()> {
        if path.as_os_str() == MULTIPLEXER {
            return symlink("pts/ptmx", inside(path));
        }
        let mut entry = Entry::open(path)?;
        if !self.is_allowed(path, &entry.metadata) {
            return Ok(());
        }
        if entry.metadata.is_dir() {
            return make_folder(path).map(drop);
        }
        if entry.metadata.is_symlink() {
            let target = fs::read_link(path)?;
            // A link among the devices makes a pseudo-terminal a serial line, also a new one.
            match self.pseudo_terminal(&path.with_file_name(&target)) {
                Some(terminal) => entry = terminal,
                None => return symlink(target, inside(path)),
            }
        }
        make_mount_point(path, &entry.metadata)?;
        entry.bind(path)
    }

    fn is_allowed(&self, path: &Path, metadata: &Metadata) -> bool {
        if self.layout.hidden.iter().any(|hidden| path_of(hidden).as_os_str() == path) {
            return false;
        }
        let kind = metadata.file_type();
        let is_for_jobs = if kind.is_block_device() || kind.is_char_device() {
            !is_storage(metadata) && !self.logins.has(path, metadata, self.visitor)
        } else {
            is_public(metadata)
        };
        is_for_jobs || self.layout.is_added(path)
    }

    /// Opens a path if it is a pseudo-terminal of the board that the job may use.
    fn pseudo_terminal(&self, path: &Path) -> Option<Entry> {
        number_of(path)?;
        if path.parent()?.canonicalize().ok()? != Path::new(PSEUDO_TERMINALS) {
            return None;
        }
        let entry = Entry::open(path).ok()?;
        (self.is_allowed(path, &entry.metadata) && self.visitor.can_open(path, &entry.metadata))
            .then_some(entry)
    }

    /// Gives the job its own pseudo-terminals, and puts those that the board has now among them.
    fn add_pseudo_terminals(&mut self) -> io::Result<()> {
        let dir = Path::new(PSEUDO_TERMINALS);
        let flags = MountFlags::NOSUID | MountFlags::NOEXEC;
        mount::mount("devpts", inside(dir), "devpts", flags, c"newinstance,ptmxmode=666,mode=620")?;
        let mut terminals = BTreeMap::new();
        for path in fs::read_dir(dir)?.flatten().map(|entry| entry.path()) {
            terminals.extend(number_of(&path).zip(self.pseudo_terminal(&path)));
        }
        // An entry of devpts can only be created by opening a terminal, which gets the lowest free number.
        let mut unneeded = Vec::new();
        for number in 0..terminals.last_key_value().map_or(0, |(last, _)| last + 1) {
            let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
            let master = rustix::fs::open(inside(&dir.join("ptmx")), flags, Mode::empty())?;
            if let Some(terminal) = terminals.get(&number) {
                terminal.bind(&dir.join(number.to_string()))?;
                self.masters.push(master);
            } else {
                unneeded.push(master);
            }
        }
        Ok(())
    }
}

fn number_of(terminal: &Path) -> Option<u32> {
    terminal.file_name()?.to_str()?.parse().ok()
}
