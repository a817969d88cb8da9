//! Collects the files, folders and links of a job.

use std::{
    collections::BTreeSet,
    env,
    fs::{self, Metadata},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use prost::Message;
use ring::digest::{SHA256, digest};
use warren_base::files::os_text;
use warren_engine::files;
use warren_runner::{
    places::{place_of, under},
    wire::{FileEntry, JOB_FILES, Job, Listing, PAYLOAD_BYTES, bytes_of},
};

use super::{hashes::Hashes, resolve};
use crate::app::frontend::jobs::caller::notices;

/// Maximum size of all files of a job. More is most likely a mistake, such as `--send` of a whole `target`.
const JOB_BYTES: u64 = 4 << 30;

/// The origin of an entry's content.
#[derive(Clone)]
pub(crate) enum Source {
    File {
        path: PathBuf,
        size: u64,
    },
    Memory(Arc<[u8]>),
    /// The entry is a folder or a link.
    None,
}

/// The sources of the entries that a runner can ask for, in their order.
#[derive(Default)]
pub(crate) struct Uploads {
    pub(crate) of_job: Vec<Source>,
    pub(crate) of_project: Vec<Source>,
}

pub(super) struct Contents {
    current_dir: PathBuf,
    files: Vec<FileEntry>,
    links: Vec<FileEntry>,
    uploads: Uploads,
    /// The paths in the working directory that are in use.
    names: BTreeSet<PathBuf>,
    /// The local paths of `files`.
    added: BTreeSet<PathBuf>,
    hashes: Hashes,
    count: usize,
    bytes: u64,
}

impl Source {
    pub(crate) fn size(&self) -> u64 {
        match self {
            Source::File { size, .. } => *size,
            Source::Memory(bytes) => bytes.len() as u64,
            Source::None => 0,
        }
    }
}

impl Contents {
    pub(super) fn new() -> io::Result<Self> {
        let current_dir = env::current_dir()?;
        Ok(Contents {
            hashes: Hashes::load(&current_dir),
            current_dir,
            files: Vec::new(),
            links: Vec::new(),
            uploads: Uploads::default(),
            names: BTreeSet::new(),
            added: BTreeSet::new(),
            count: 0,
            bytes: 0,
        })
    }

    pub(super) fn current_dir(&self) -> &Path {
        &self.current_dir
    }

    pub(super) fn absolute(&self, path: &Path) -> PathBuf {
        resolve(&self.current_dir, path)
    }

    /// Adds a program with the links that lead to it, and returns the path of the file itself.
    pub(super) fn add_program(&mut self, path: &Path) -> io::Result<PathBuf> {
        let file = self.follow_links(path)?;
        self.add(&file, path.file_name().map(Path::new))?;
        Ok(file)
    }

    /// Adds a shared library with the links that lead to it.
    pub(super) fn add_library(&mut self, path: &Path) -> io::Result<()> {
        let file = self.follow_links(path)?;
        self.add(&file, None)
    }

    /// Adds a folder without its contents.
    pub(super) fn add_empty_folder(&mut self, path: &Path) {
        self.links.push(FileEntry { place: bytes_of(&place_of(path)), ..FileEntry::default() });
    }

    /// Adds a file or folder of `--send`. If it is outside the current directory, a link there has its last name.
    /// An error comes with the path that has caused it.
    pub(super) fn add_data(&mut self, top: &Path) -> Result<(), (PathBuf, io::Error)> {
        let name = match top.strip_prefix(&self.current_dir) {
            Ok(name) => name.to_owned(),
            Err(_) => top.file_name().unwrap_or_default().into(),
        };
        let parents: Vec<&Path> = name.ancestors().skip(1).collect();
        for parent in parents.into_iter().rev() {
            self.add(&self.current_dir.join(parent), Some(parent)).map_err(|e| (top.to_owned(), e))?;
        }
        let alias = place_of(&self.current_dir).join(&name);
        if alias != place_of(top) && !self.current_dir.starts_with(top) {
            self.links.push(link_between(&alias, &place_of(top)));
        }
        let mut pending = vec![(top.to_owned(), name)];
        while let Some((path, name)) = pending.pop() {
            self.add_with_entries(&path, &name, top, &mut pending).map_err(|e| (path, e))?;
        }
        Ok(())
    }

    /// Adds the files of `--project`, in a listing that the job names by its hash.
    pub(super) fn add_project(&mut self, paths: Vec<PathBuf>) -> io::Result<()> {
        let mut listing = Listing::default();
        for path in paths {
            let entry = match fs::symlink_metadata(&path) {
                // git lists a file until its deletion is staged.
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                Ok(metadata) if metadata.is_symlink() => link_at(&path).map(|link| (link, Source::None)),
                metadata => metadata.and_then(|metadata| self.describe(&path, &metadata)),
            };
            let (entry, source) =
                entry.map_err(|e| io::Error::other(format!("'{}': {e}", os_text::encode(&path))))?;
            listing.entries.push(entry);
            self.uploads.of_project.push(source);
        }
        let bytes = listing.encode_to_vec();
        if bytes.len() > PAYLOAD_BYTES {
            return Err(io::Error::other("its paths are too long; name the data with --send instead"));
        }
        let hash = digest(&SHA256, &bytes).as_ref().to_vec();
        self.files.push(FileEntry {
            hash,
            size: bytes.len() as u64,
            is_listing: true,
            ..FileEntry::default()
        });
        self.uploads.of_job.push(Source::Memory(bytes.into()));
        Ok(())
    }

    /// Moves the entries into the job.
    pub(super) fn finish(self, job: &mut Job) -> Uploads {
        self.hashes.save();
        job.work_dir = bytes_of(&place_of(&self.current_dir));
        job.files = self.files;
        job.links = self.links;
        self.uploads
    }

    /// Adds the links from `path` to a file, and returns that file.
    fn follow_links(&mut self, path: &Path) -> io::Result<PathBuf> {
        // This also fails if the links form a loop.
        let canonical = path.canonicalize()?;
        let mut path = path.to_owned();
        while let Ok(target) = fs::read_link(&path) {
            if target.iter().count() > 1 {
                self.links.push(link_between(&place_of(&path), &place_of(&canonical)));
                return Ok(canonical);
            }
            self.links.push(link_at(&path)?);
            path.set_file_name(target);
        }
        Ok(path)
    }

    /// Adds a file, or adds a folder and appends its entries to `pending`. `top` is the path of `--send`.
    fn add_with_entries(
        &mut self,
        path: &Path,
        name: &Path,
        top: &Path,
        pending: &mut Vec<(PathBuf, PathBuf)>,
    ) -> io::Result<()> {
        self.add(path, Some(name))?;
        if !path.is_dir() {
            return Ok(());
        }
        files::secrets::check(path)?;
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            let inner = entry.path();
            if kind.is_file() || kind.is_dir() {
                pending.push((inner, name.join(entry.file_name())));
            } else if fs::read_link(&inner).is_ok_and(|target| resolve(path, &target).starts_with(top)) {
                self.links.push(link_at(&inner)?);
            } else {
                // Following a link could give the board a file that the user did not mean to send.
                notices::print(&format!(
                    "'{}' is a link or a special file, and is sent only if --send names it",
                    os_text::encode(name.join(entry.file_name()))
                ));
            }
        }
        Ok(())
    }

    /// Adds a file or a folder, unless the job has it already. `name` is its path in the working directory.
    fn add(&mut self, path: &Path, name: Option<&Path>) -> io::Result<()> {
        let new_name = name.filter(|name| !self.names.contains(*name));
        let is_work_dir = path == self.current_dir;
        if is_work_dir || (!self.added.insert(path.into()) && new_name.is_none()) {
            return Ok(());
        }
        let (mut entry, source) = self.describe(path, &fs::metadata(path)?)?;
        if let Some(name) = new_name {
            self.names.insert(name.into());
            entry.path = bytes_of(name);
            if place_of(&self.current_dir).join(name) == place_of(path) {
                entry.place.clear();
            }
        }
        self.files.push(entry);
        self.uploads.of_job.push(source);
        Ok(())
    }

    /// Returns the entry of a file or a folder, and counts it towards the job's limits.
    fn describe(&mut self, path: &Path, metadata: &Metadata) -> io::Result<(FileEntry, Source)> {
        let mut entry = FileEntry { place: bytes_of(&place_of(path)), ..FileEntry::default() };
        self.count += 1;
        if self.count > JOB_FILES {
            return Err(io::Error::other(format!(
                "a job has at most {JOB_FILES} files; send fewer, or an archive"
            )));
        }
        if metadata.is_dir() {
            return Ok((entry, Source::None));
        }
        self.bytes = self.bytes.saturating_add(metadata.len());
        if self.bytes > JOB_BYTES {
            return Err(io::Error::other(format!("a job's files have at most {} GiB", JOB_BYTES >> 30)));
        }
        (entry.hash, entry.size) = self.hashes.of(path, metadata)?;
        entry.is_executable = metadata.permissions().mode() & 0o100 != 0;
        let source = Source::File { path: path.into(), size: entry.size };
        Ok((entry, source))
    }
}

/// Returns the entry of a local link, with its target unchanged.
fn link_at(path: &Path) -> io::Result<FileEntry> {
    let target = bytes_of(&fs::read_link(path)?);
    Ok(FileEntry { place: bytes_of(&place_of(path)), target, ..FileEntry::default() })
}

/// Returns the entry of a link from one place to another. It is relative, so that it also works in a job that is
/// not confined.
fn link_between(place: &Path, target: &Path) -> FileEntry {
    let to_root: PathBuf = place.iter().skip(2).map(|_| "..").collect();
    FileEntry { place: bytes_of(place), target: bytes_of(&under(&to_root, target)), ..FileEntry::default() }
}
