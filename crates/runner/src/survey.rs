//! Finds the private entries in folders of the board, and the folders in which the job's user can create more.
//!
//! A system has some hundred thousand files, and reading them takes seconds. So a survey is kept between jobs, and
//! inotify(7) tells it which folders to read again.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs::{self, Metadata},
    io,
    mem::{self, MaybeUninit},
    os::{fd::OwnedFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use rustix::{
    fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags},
    io::Errno,
};
use warren_base::files;

use crate::{
    mounts::{self, Mount},
    privacy::{Visitor, is_public},
};

/// A survey takes at most half of its user's inotify watches, since jobs and other programs need some too.
const WATCHES_DIVISOR: usize = 2;

/// Size of the buffer for inotify's events. One with the longest name takes 272 bytes.
pub(crate) const EVENT_BYTES: usize = 4096;

/// The events by which a folder's entries or their permissions change.
pub(crate) const CHANGES: WatchFlags =
    WatchFlags::ATTRIB.union(WatchFlags::CREATE).union(WatchFlags::DELETE).union(WatchFlags::MOVE);

/// The coarsest clock of a file system, which is FAT's. Within this time, a second change may leave no trace.
const CLOCK_STEP: Duration = Duration::from_secs(2);

/// The private entries of some folders, as of the last [update](Self::update).
#[derive(Default)]
pub(crate) struct Survey {
    scope: Option<Scope>,
    /// Without it, no folder is watched.
    inotify: Option<OwnedFd>,
    roots: Vec<Folder>,
    findings: Findings,
}

/// What a survey covers. If any of it changes, the survey starts afresh.
#[derive(PartialEq, Eq)]
struct Scope {
    visitor: Visitor,
    /// The folders, each with its inode.
    roots: Vec<(PathBuf, u64)>,
    /// The mounts in those folders.
    mounts: Vec<Mount>,
    skipped: Vec<PathBuf>,
}

#[derive(Default)]
pub(crate) struct Findings {
    pub private: Vec<PathBuf>,
    /// The public folders in which the job's user can create entries.
    pub(crate) changeable: Vec<PathBuf>,
    /// Whether the last update had to read one of the changeable folders.
    pub(crate) has_new_listing: bool,
    watched_count: usize,
    has_unwatched: bool,
}

/// A public folder.
#[derive(Default)]
struct Folder {
    /// The name in its parent, or the whole path of a root.
    name: OsString,
    inode: u64,
    freshness: Freshness,
    is_changeable: bool,
    /// The names of its private entries.
    private: Vec<OsString>,
    /// Its public folders, sorted by name.
    children: Vec<Folder>,
}

/// How a change of a [`Folder`] shows.
#[derive(Clone, Copy, Default)]
enum Freshness {
    /// The folder has to be read.
    #[default]
    Unknown,
    /// By an event of this watch.
    Watched(i32),
    /// By another `ctime` than this one. That misses a new mode or owner of an entry, so it does not suffice for a
    /// folder in which the job's user owns something.
    ChangedAt(i64, i64),
}

/// One pass over the folders.
struct Walk<'a> {
    scope: &'a Scope,
    inotify: Option<&'a OwnedFd>,
    /// The watches that have reported a change.
    changed: BTreeSet<i32>,
    spare_watches: usize,
    findings: Findings,
}

impl Survey {
    /// Surveys `roots`, except what is in `skipped`. All paths are canonical.
    pub(crate) fn update(
        &mut self,
        visitor: &Visitor,
        roots: &[PathBuf],
        skipped: &[PathBuf],
    ) -> io::Result<&Findings> {
        let scope = Scope::new(visitor, roots, skipped)?;
        let changed = match self.changed_watches() {
            Some(changed) if self.scope.as_ref() == Some(&scope) => changed,
            _ => {
                *self = Survey { roots: scope.unread_roots(), ..Survey::default() };
                self.inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
                self.findings.has_unwatched = true;
                BTreeSet::new()
            }
        };
        self.findings.has_new_listing = false;
        if self.findings.has_unwatched || !changed.is_empty() {
            let limit = files::system_text("/proc/sys/fs/inotify/max_user_watches").trim().parse();
            let spare_watches =
                (limit.unwrap_or(0usize) / WATCHES_DIVISOR).saturating_sub(self.findings.watched_count);
            let inotify = self.inotify.as_ref();
            let walk = Walk { scope: &scope, inotify, changed, spare_watches, findings: Findings::default() };
            self.findings = walk.run(&mut self.roots);
        }
        self.scope = Some(scope);
        Ok(&self.findings)
    }

    /// Whether a watched folder has changed since the last update.
    pub(crate) fn is_outdated(&self) -> bool {
        self.inotify.as_ref().is_some_and(|inotify| rustix::io::ioctl_fionread(inotify) != Ok(0))
    }

    /// Returns the watches with new events, or `None` if events were lost.
    fn changed_watches(&self) -> Option<BTreeSet<i32>> {
        let mut changed = BTreeSet::new();
        let Some(inotify) = &self.inotify else { return Some(changed) };
        let mut buffer = [MaybeUninit::uninit(); EVENT_BYTES];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        loop {
            match events.next() {
                Ok(event) if !event.events().contains(ReadFlags::QUEUE_OVERFLOW) => {
                    changed.insert(event.wd())
                }
                Err(Errno::AGAIN) => return Some(changed),
                _ => return None,
            };
        }
    }
}

impl Scope {
    fn new(visitor: &Visitor, roots: &[PathBuf], skipped: &[PathBuf]) -> io::Result<Self> {
        let mut mounts = mounts::table()?;
        mounts.retain(|mount| roots.iter().any(|root| mount.path.starts_with(root)));
        let mut paths = roots.to_vec();
        // No walk enters the kernel's file systems, but one that stores files can be mounted in them.
        for mount in mounts.iter().filter(|mount| mount.stores_files) {
            if mount.path.ancestors().skip(1).any(|outer| mounts::is_of_kernel(&mounts, outer)) {
                paths.push(mount.path.clone());
            }
        }
        let with_inode = |path: PathBuf| fs::metadata(&path).ok().map(|metadata| (path, metadata.ino()));
        let roots = paths.into_iter().filter_map(with_inode).collect();
        Ok(Scope { visitor: visitor.clone(), roots, mounts, skipped: skipped.to_vec() })
    }

    fn unread_roots(&self) -> Vec<Folder> {
        self.roots.iter().map(|(path, _)| Folder { name: path.into(), ..Folder::default() }).collect()
    }

    fn leaves_out(&self, path: &Path) -> bool {
        self.skipped.iter().any(|skipped| skipped.as_os_str() == path)
            || mounts::is_of_kernel(&self.mounts, path)
    }
}

impl Walk<'_> {
    fn run(mut self, roots: &mut [Folder]) -> Findings {
        for root in roots {
            let path = PathBuf::from(&root.name);
            match fs::metadata(&path) {
                _ if self.scope.leaves_out(&path) => {}
                Ok(metadata) if metadata.is_dir() && is_public(&metadata) => self.visit(&path, root),
                found => {
                    // No watch reports the root's next change.
                    root.freshness = Freshness::Unknown;
                    self.findings.has_unwatched = true;
                    if found.is_ok_and(|metadata| self.scope.visitor.is_private(&path, &metadata)) {
                        self.findings.private.push(path);
                    }
                }
            }
        }
        self.findings
    }

    fn visit(&mut self, path: &Path, folder: &mut Folder) {
        let is_fresh = match folder.freshness {
            Freshness::Unknown => false,
            Freshness::Watched(watch) => !self.changed.contains(&watch),
            Freshness::ChangedAt(seconds, nanoseconds) => fs::symlink_metadata(path)
                .is_ok_and(|metadata| (metadata.ctime(), metadata.ctime_nsec()) == (seconds, nanoseconds)),
        };
        // A folder that cannot be checked is not shown.
        if !is_fresh && self.read(path, folder).is_err() {
            folder.freshness = Freshness::Unknown;
            folder.children.clear();
            self.findings.has_unwatched = true;
            return self.findings.private.push(path.into());
        }
        match folder.freshness {
            Freshness::Watched(_) => self.findings.watched_count += 1,
            _ => self.findings.has_unwatched = true,
        }
        if folder.is_changeable {
            self.findings.changeable.push(path.into());
            self.findings.has_new_listing |= !is_fresh;
        }
        self.findings.private.extend(folder.private.iter().map(|name| path.join(name)));
        for child in &mut folder.children {
            self.visit(&path.join(&child.name), child);
        }
    }

    /// Reads the entries of a folder. What is known of its unchanged folders is kept.
    fn read(&mut self, path: &Path, folder: &mut Folder) -> io::Result<()> {
        // The watch comes first, so that it reports a change during the reading.
        folder.freshness = match self.watch(path, folder.freshness) {
            Some(watch) => Freshness::Watched(watch),
            None => freshness_by_time(&fs::symlink_metadata(path)?),
        };
        folder.is_changeable = self.scope.visitor.can_change(path, &fs::symlink_metadata(path)?);
        let known = mem::take(&mut folder.children);
        let mut children = Vec::new();
        folder.private.clear();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            // A link leads only to what the job sees anyway.
            if entry.file_type().is_ok_and(|kind| kind.is_symlink()) {
                continue;
            }
            let metadata = match entry.metadata() {
                Ok(metadata) => metadata,
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                Err(_) => {
                    folder.private.push(entry.file_name());
                    continue;
                }
            };
            if metadata.uid() == self.scope.visitor.user
                && matches!(folder.freshness, Freshness::ChangedAt(..))
            {
                folder.freshness = Freshness::Unknown;
            }
            if metadata.is_file() && is_public(&metadata) {
                continue;
            }
            let inner = entry.path();
            if self.scope.leaves_out(&inner) {
                continue;
            }
            if self.scope.visitor.is_private(&inner, &metadata) {
                folder.private.push(entry.file_name());
            } else if metadata.is_dir() && is_public(&metadata) {
                children.push(Folder { name: entry.file_name(), inode: metadata.ino(), ..Folder::default() });
            }
        }
        children.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        for old in known {
            if let Ok(at) = children.binary_search_by(|child| child.name.cmp(&old.name))
                && children[at].inode == old.inode
            {
                children[at] = old;
            }
        }
        children.shrink_to_fit();
        folder.children = children;
        Ok(())
    }

    /// Watches a folder, unless the watches are used up. Renewing a watch costs none.
    fn watch(&mut self, path: &Path, before: Freshness) -> Option<i32> {
        if !matches!(before, Freshness::Watched(_)) {
            self.spare_watches = self.spare_watches.checked_sub(1)?;
        }
        inotify::add_watch(self.inotify?, path, CHANGES | WatchFlags::DONT_FOLLOW).ok()
    }
}

fn freshness_by_time(metadata: &Metadata) -> Freshness {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
    if now.abs_diff(metadata.ctime()) > CLOCK_STEP.as_secs() {
        Freshness::ChangedAt(metadata.ctime(), metadata.ctime_nsec())
    } else {
        Freshness::Unknown
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use warren_base::testing::TestDir;

    use super::*;

    /// Lists the entries below `dir`, and among them the outermost ones that other users may not read.
    fn list(dir: &Path, is_open: bool, all: &mut Vec<PathBuf>, closed: &mut BTreeSet<PathBuf>) {
        for entry in fs::read_dir(dir).expect("a folder") {
            let path = entry.expect("an entry").path();
            let is_readable = path.metadata().expect("it exists").mode() & 0o4 != 0;
            if is_open && !is_readable {
                closed.insert(path.clone());
            }
            if path.is_dir() {
                list(&path, is_open && is_readable, all, closed);
            }
            all.push(path);
        }
    }

    #[test]
    fn a_kept_survey_agrees_with_a_fresh_listing_after_any_changes() {
        for seed in 0..20 {
            let mut random = fastrand::Rng::with_seed(seed);
            let dir = TestDir::new();
            let root = dir.0.canonicalize().expect("a folder");
            fs::set_permissions(&root, fs::Permissions::from_mode(0o755)).expect("a mode");
            let mut survey = Survey::default();
            for step in 0..150 {
                let mut all = Vec::new();
                let mut closed = BTreeSet::new();
                list(&root, true, &mut all, &mut closed);
                if random.u8(..3) == 0 {
                    let found = survey.update(&Visitor::new(None), std::slice::from_ref(&root), &[]);
                    assert_eq!(
                        BTreeSet::from_iter(found.expect("a survey").private.clone()),
                        closed,
                        "{seed}, {step}"
                    );
                }
                all.sort();
                let folders = Vec::from_iter(all.iter().filter(|path| path.is_dir()).chain([&root]));
                let new = folders[random.usize(..folders.len())].join(random.u8(..4).to_string());
                let old = random.choice(&all).unwrap_or(&new);
                let mode = fs::Permissions::from_mode(if random.u8(..4) == 0 { 0o700 } else { 0o755 });
                // A change that the file system refuses is as good as any other.
                let _ = match random.u8(..10) {
                    0..3 => fs::create_dir(&new).and_then(|()| fs::set_permissions(&new, mode)),
                    3..5 => fs::write(&new, "").and_then(|()| fs::set_permissions(&new, mode)),
                    5..7 => fs::set_permissions(old, mode),
                    7..9 => fs::rename(old, &new),
                    _ => fs::remove_dir_all(old).or_else(|_| fs::remove_file(old)),
                };
            }
        }
    }
}
