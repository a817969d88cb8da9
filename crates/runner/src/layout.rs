//! Decides what a confined job sees of the board: its system, its devices, a few of its services, and what its
//! owner has shared. `view` builds that from an empty root, so whatever is not listed here does not exist for a job.

use std::{
    collections::BTreeSet,
    env, fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use crate::{
    places::is_system_path,
    privacy::{Visitor, is_public},
    settings::RunnerSettings,
    wire::{bytes_of, path_of},
    workspace::Workspace,
};

/// The folders of the board's system. Those in which people put files come first, so that a survey watches them.
const SYSTEM: [&str; 16] = [
    "/etc",
    "/opt",
    "/usr",
    "/usr/local",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/libx32",
    "/sys",
    "/run/udev/data",
    "/run/udev/tags",
    "/gnu/store",
    "/nix/store",
    "/run/current-system",
];

/// The folders in which root makes room for a user's files. They gain no entry while a job of the node's user runs.
const FIXED: [&str; 3] = ["/etc", "/opt", "/usr/local"];

pub(crate) const DEVICES: &str = "/dev";

/// The parts of sysfs through which a test drives hardware, such as a GPIO pin or an LED.
const DEVICE_CONTROLS: [&str; 2] = ["/sys/class", "/sys/devices"];

/// The folders among the devices that each job gets anew.
pub(crate) const SHARED_MEMORY: &str = "/dev/shm";
pub(crate) const MESSAGE_QUEUES: &str = "/dev/mqueue";

/// The sockets of the services that tests need, and the settings that are often links out of the system's folders.
const SERVICES: [&str; 13] = [
    "/dev/log",
    "/etc/TZ",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/resolv.conf",
    "/run/avahi-daemon/socket",
    "/run/dbus/system_bus_socket",
    "/run/gpsd.sock",
    "/run/nscd/socket",
    "/run/pcscd/pcscd.comm",
    "/run/systemd/resolve/io.systemd.Resolve",
    "/run/udev/control",
    "/run/usbmuxd",
];

/// The configuration of warren's system services, which every user may be allowed to read.
const OWN_SETTINGS: [&str; 2] = ["/etc/warren", "/etc/config/warren"];

/// What a job sees of the board. All paths are canonical, except the names of aliases.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(crate) struct Layout {
    /// The folders of the system, none of which is in another.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub system: Vec<Vec<u8>>,
    /// Further folders and files. Each follows those that contain it.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub added: Vec<Vec<u8>>,
    /// Those of `added` that the job may change, as far as its user may.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub writable: Vec<Vec<u8>>,
    /// The entries that the job does not see. They need not exist yet.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub hidden: Vec<Vec<u8>>,
    /// The links by which the board's programs know some of these folders.
    #[prost(message, repeated, tag = "5")]
    pub links: Vec<Alias>,
    /// Single files and sockets, which the job finds by their names.
    #[prost(message, repeated, tag = "6")]
    pub services: Vec<Alias>,
    /// Whether the job runs as the node's user. The kernel keeps any other user from that user's private files.
    #[prost(bool, tag = "7")]
    pub(crate) is_user_of_node: bool,
    /// The folders whose entries are bound one by one, so that the job sees no later entry.
    #[prost(bytes = "vec", repeated, tag = "8")]
    pub(crate) rebuilt: Vec<Vec<u8>>,
    /// The root of the mirror.
    #[prost(bytes = "vec", tag = "9")]
    pub(crate) mirror: Vec<u8>,
    /// The outermost folders that come from the mirror.
    #[prost(bytes = "vec", repeated, tag = "10")]
    pub(crate) mirrored: Vec<Vec<u8>>,
    /// The folders in those that come from the board again.
    #[prost(bytes = "vec", repeated, tag = "11")]
    pub(crate) unmirrored: Vec<Vec<u8>>,
}

/// A path of the board, with the canonical path that it leads to.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(crate) struct Alias {
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub path: Vec<u8>,
}

impl Layout {
    /// Lays out the next job. What is shared from `short_device` is read-only.
    pub(crate) fn new(
        settings: &RunnerSettings,
        workspace: &mut Workspace,
        short_device: Option<u64>,
        visitor: &Visitor,
    ) -> io::Result<Self> {
        let mut links = Vec::new();
        let all_system = resolve(SYSTEM.iter().map(Path::new), &mut links);
        let is_inner =
            |path: &PathBuf| all_system.iter().any(|outer| outer != path && path.starts_with(outer));
        let system = Vec::from_iter(all_system.iter().filter(|path| !is_inner(path)).cloned());
        let mut added = resolve(settings.shared.iter().map(PathBuf::as_path), &mut links);

        let mut hidden = own_files(settings, workspace.dir(), &added);
        // A node can keep its files directly in a folder of the system. Their modes protect them there.
        hidden.retain(|path| !all_system.contains(path) && path.parent().is_some());
        let mut layout = Layout { is_user_of_node: is_user_of_node(visitor, settings), ..Layout::default() };
        if layout.is_user_of_node {
            let is_unshared = |path: &&PathBuf| !added.iter().any(|outer| path.starts_with(outer));
            let surveyed = Vec::from_iter(system.iter().filter(is_unshared).cloned());
            let findings = workspace.survey.update(visitor, &surveyed, &[&added[..], &hidden].concat())?;
            layout.mirror = bytes_of(workspace.mirror.root());
            let contents = workspace.mirror.update(findings, &BTreeSet::from_iter(hidden.clone()), visitor);
            layout.mirrored = all_bytes(&contents.mirrored);
            layout.unmirrored = all_bytes(&contents.unmirrored);
            layout.rebuilt = all_bytes(&contents.rebuilt);
            let fixed = resolve(FIXED.iter().map(Path::new), &mut Vec::new());
            layout.rebuilt.extend(fixed.iter().filter(is_unshared).map(|path| bytes_of(path)));
            hidden.extend(findings.private.iter().chain(&contents.left_out).cloned());
        }

        added.extend(resolve(DEVICE_CONTROLS.iter().map(Path::new), &mut links));
        added.sort_unstable();
        let is_writable = |path: &&PathBuf| {
            // A job could rename the folder around a hidden entry, and the next job would find that entry.
            let has_hidden = hidden.iter().any(|inner| inner.starts_with(path));
            !has_hidden && !path.metadata().is_ok_and(|metadata| Some(metadata.dev()) == short_device)
        };
        Ok(Layout {
            system: all_bytes(&system),
            added: all_bytes(&added),
            writable: added.iter().filter(is_writable).map(|path| bytes_of(path)).collect(),
            hidden: all_bytes(&hidden),
            links,
            services: SERVICES.iter().filter_map(|name| service(Path::new(name))).collect(),
            ..layout
        })
    }

    /// Whether a path is in `added`, or in one of its folders.
    pub(crate) fn is_added(&self, path: &Path) -> bool {
        self.added.iter().any(|outer| path.starts_with(path_of(outer)))
    }
}

fn all_bytes(paths: &[PathBuf]) -> Vec<Vec<u8>> {
    paths.iter().map(|path| bytes_of(path)).collect()
}

/// Returns the canonical paths of those `names` that exist, and adds the names that differ from them to `links`.
fn resolve<'a>(names: impl Iterator<Item = &'a Path>, links: &mut Vec<Alias>) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for name in names {
        let Ok(path) = name.canonicalize() else { continue };
        if path != name {
            links.push(Alias { name: bytes_of(name), path: bytes_of(&path) });
        }
        if !paths.contains(&path) {
            paths.push(path);
        }
    }
    paths
}

/// Returns the files and folders of the node and the runner, which are hidden whatever their modes are.
fn own_files(settings: &RunnerSettings, workspace: &Path, added: &[PathBuf]) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(settings.secrets.iter().filter_map(|path| existing_or_next(path)));
    paths.extend(workspace.canonicalize());
    paths.extend(OWN_SETTINGS.iter().filter_map(|path| fs::canonicalize(path).ok()));
    // The home of a service's user can be `/` or `/usr/sbin`.
    let home = settings.home.iter().filter(|home| !is_system_path(home));
    let personal = home.chain(&settings.inboxes).filter_map(|path| existing_or_next(path));
    paths.extend(personal.filter(|path| !added.contains(path)));
    // A job that can replace warren gets the key at the node's next start.
    paths.extend(env::current_exe().ok().filter(|program| added.iter().any(|dir| program.starts_with(dir))));
    paths
}

/// Returns the canonical form of a path or, if it does not exist, of the first entry that creating it would add.
fn existing_or_next(path: &Path) -> Option<PathBuf> {
    let (outer, canonical) = path.ancestors().find_map(|outer| Some((outer, outer.canonicalize().ok()?)))?;
    Some(match path.strip_prefix(outer).ok()?.iter().next() {
        Some(name) => canonical.join(name),
        None => canonical,
    })
}

/// Whether a job runs as the node's user. A runner that is not root reaches only the node of its own user.
fn is_user_of_node(visitor: &Visitor, settings: &RunnerSettings) -> bool {
    let is_owner = |path: &PathBuf| path.metadata().is_ok_and(|metadata| metadata.uid() == visitor.user);
    visitor.user == rustix::process::geteuid().as_raw() || settings.secrets.iter().any(is_owner)
}

fn service(name: &Path) -> Option<Alias> {
    let path = name.canonicalize().ok()?;
    let metadata = path.metadata().ok()?;
    let is_allowed = metadata.file_type().is_socket() || (metadata.is_file() && is_public(&metadata));
    is_allowed.then(|| Alias { name: bytes_of(name), path: bytes_of(&path) })
}
