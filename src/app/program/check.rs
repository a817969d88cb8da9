//! Implements the file checks of `--check`.
//!
//! It tests whether this user can use the files and directories that the node needs in order to start.
//! Nothing is created or changed.
//!
//! The history is the database in the directory of `--history`. Confusingly, `Kept::history` is something
//! else: the former path of the file of lines that were typed at the terminal.

use std::{
    fs, io,
    os::unix::{fs::FileTypeExt, net::SocketAddr},
    path::Path,
    time::SystemTime,
};

use rustix::{fs::Access, io::Errno};
use warren_base::{
    errands,
    files::{durable::dir_of, mounts::Mount, os_text},
    limits::DISK_SILENCE,
    store,
};
use warren_engine::{
    settings::{Config, ControlSocket, IdentitySource, Kept},
    state_dir,
};
use warren_history::check_keep;
use warren_model::{
    Timestamp,
    error_stream::print_error,
    features,
    identity::{self, IdentityError},
};

use super::Fault;
use crate::app::config::reload::ReadOptions;

/// How messages refer to a directory for received files.
const INBOX: &str = "the directory for received files";

/// The problems found so far that make the check fail. Warnings are printed at once instead.
#[derive(Default)]
struct Findings {
    failures: Vec<String>,
}

/// Checks all paths, and reports every problem. A default path that the node can run without only causes a
/// warning.
pub(super) fn paths(config: &Config) -> Result<(), Fault> {
    let mut findings = Findings::default();
    if let Some(file) = &config.source.blank_file {
        print_error(&format!("'{file}' is empty, so the node would run without its options and permissions"));
    }
    findings.key(config);
    if let Some(kept) = &config.kept {
        let is_named = ReadOptions::of(&config.source).all.state_dir.is_some();
        findings.state(kept, is_named || config.remembers);
    }
    if features::HISTORY.is_built {
        findings.history(config);
    }
    if let Some(path) = &config.identity_out {
        findings.record("--identity-out", path, check_replaceable(path, fs::FileType::is_file), true);
    }
    if let ControlSocket::At(path) | ControlSocket::Usual(path) = &config.control {
        let usable =
            SocketAddr::from_pathname(path).and_then(|_| check_replaceable(path, fs::FileType::is_socket));
        findings.record("--control", path, usable, matches!(config.control, ControlSocket::At(_)));
    }
    for dir in config.file_rules.iter().filter_map(|rule| rule.dir.as_ref()).map(os_text::decode) {
        findings.on_optional_disk(INBOX, &dir, Findings::inbox);
    }
    if features::EXEC.is_built {
        for path in &ReadOptions::of(&config.source).all.share_with_jobs {
            if !store::exists(&os_text::decode(path)) {
                print_error(&format!(
                    "--share-with-jobs: '{path}' does not exist, so jobs do not see it yet"
                ));
            }
        }
    }
    let Some(last_failure) = findings.failures.pop() else { return Ok(()) };
    for earlier in &findings.failures {
        print_error(earlier);
    }
    // Not exit code 2, which means invalid options: scripts drop those, but a disk may still be mounted
    // later.
    Err(Fault::Ctl { code: 1, why: last_failure })
}

impl Findings {
    /// Checks that the key file can be read, or can be created if it is missing.
    fn key(&mut self, config: &Config) {
        let (path, is_needed) = match &config.identity {
            IdentitySource::File(path) => (path, true),
            IdentitySource::State(path) => (path, config.needs_key_file),
            IdentitySource::Seed(_) | IdentitySource::Temporary => return,
        };
        if let Err(e) = state_dir::check_disk(path, config) {
            return self.failures.push(e.to_string());
        }
        let usable = match identity::load(path) {
            Ok(_) => return,
            Err(IdentityError::Read(_, e)) if e.kind() == io::ErrorKind::NotFound => {
                check_directory(dir_of(path))
            }
            Err(IdentityError::Read(_, e)) => Err(e),
            Err(e) => return self.failures.push(e.to_string()),
        };
        self.record("the identity file", path, usable, is_needed);
    }

    /// Checks the state directory and its files. Unless `is_needed`, a problem only causes a warning.
    fn state(&mut self, kept: &Kept, is_needed: bool) {
        let dir = dir_of(&kept.peers);
        if !self.record("the state directory", dir, check_directory(dir), is_needed) {
            return;
        }
        let names = [
            "contacts",
            "forwards",
            "paired-rooms",
            "private-rooms.names",
            "remembered",
            "removed",
            "runs",
            "mqtt-sessions",
        ];
        // State files that have no field in `Kept`, and so are not in `Kept::all`.
        let other_files = names.map(|name| kept.named(name));
        // These files are replaced, not modified, so read access is enough. `kept.history` is skipped, since
        // the same path may be the directory of `--history`.
        for path in kept.all().into_iter().chain(&other_files).filter(|path| **path != kept.history) {
            self.record("the state file", path, check_file(path, Access::READ_OK), is_needed);
        }
        if features::TRANSFERS.is_built {
            for dir in [&kept.transfers, &kept.files] {
                self.record("the directory", dir, check_directory(dir), is_needed);
            }
        }
    }

    /// Checks the history's directory, and warns if a start would delete messages because of `--keep`.
    fn history(&mut self, config: &Config) {
        let kept = config.kept.as_ref();
        let conversation = config.default_history();
        let Some(dir) = config.history.as_ref().or(conversation.as_ref()) else { return };
        let may_be_input_history = kept.is_some_and(|kept| kept.history == *dir);
        let has_journal = config.mqtt.is_some();
        let has_answered = self.on_optional_disk("--history", dir, move |findings, dir| {
            // The file of typed lines may still have this name. The node moves that file away when it starts.
            if !may_be_input_history || !dir.is_file() {
                findings.history_files(dir, has_journal);
            }
        });
        if !has_answered || !self.failures.is_empty() {
            return;
        }
        let now = Timestamp::from_wall(SystemTime::now());
        let keep = config.disk;
        let owned = dir.clone();
        match errands::within(DISK_SILENCE, move || check_keep(&owned, keep, now)) {
            Some(Some(warning)) => print_error(&warning),
            Some(None) => {}
            None => print_error(&format!(
                "the history in '{}' was not read in time, so it is not known how much --keep would delete",
                dir.display()
            )),
        }
    }

    /// Checks the files of the history. `has_journal` is whether the MQTT server stores its sessions there.
    fn history_files(&mut self, dir: &Path, has_journal: bool) {
        if !self.record("--history", dir, check_directory(dir), true) {
            return;
        }
        let journal = has_journal.then_some("mqtt-journal");
        for path in ["history.db", "history.db-wal"].into_iter().chain(journal).map(|name| dir.join(name)) {
            self.record(
                "the history's file",
                &path,
                check_file(&path, Access::READ_OK | Access::WRITE_OK),
                true,
            );
        }
        let payloads = dir.join("bodies");
        self.record("the history's directory", &payloads, check_directory(&payloads), true);
    }

    /// Checks a directory for received files.
    fn inbox(&mut self, dir: &Path) {
        let usable = check_directory(dir);
        // Root may still create the directory before a file arrives, as Debian's service does.
        let may_be_created_later = !store::exists(dir) && usable.as_ref().is_err_and(is_denied);
        self.record(INBOX, dir, usable, !may_be_created_later);
    }

    /// Runs `examine` on a thread with a time limit, and returns whether the disk responded.
    ///
    /// A service checks its options before it starts, so the check must not hang with a disk that the node
    /// can start without. A disk that does not respond is recorded as a problem.
    fn on_optional_disk(
        &mut self,
        what: &str,
        dir: &Path,
        examine: impl FnOnce(&mut Findings, &Path) + Send + 'static,
    ) -> bool {
        let owned = dir.to_owned();
        let found = errands::within(DISK_SILENCE, move || {
            let mut findings = Findings::default();
            examine(&mut findings, &owned);
            findings.failures
        });
        let has_answered = found.is_some();
        match found {
            Some(failures) => self.failures.extend(failures),
            None => self.failures.push(format!(
                "{what} '{}' cannot be used: its disk does not answer; check that disk",
                dir.display()
            )),
        }
        has_answered
    }

    /// Records a failure if the path `is_needed`, and otherwise prints a warning. Returns whether it is
    /// usable.
    fn record(&mut self, what: &str, path: &Path, usable: io::Result<()>, is_needed: bool) -> bool {
        let Err(e) = usable else { return true };
        let remedy = if is_denied(&e) {
            Mount::of(path).and_then(Mount::advice).unwrap_or_else(|| {
                format!("give user {} access, or name another path", rustix::process::getuid().as_raw())
            })
        } else {
            "correct that, or name another path".into()
        };
        let finding = format!("{what} '{}' cannot be used: {e}; {remedy}", path.display());
        if is_needed {
            self.failures.push(finding);
        } else {
            print_error(&format!("{finding}. The node starts without it"));
        }
        false
    }
}

fn is_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Checks that files can be created in a directory, or that a missing directory can be created.
fn check_directory(dir: &Path) -> io::Result<()> {
    let is_missing =
        |path: &Path| fs::symlink_metadata(path).is_err_and(|e| e.kind() == io::ErrorKind::NotFound);
    let nearest = dir.ancestors().find(|path| !is_missing(path)).unwrap_or(Path::new("."));
    if !fs::metadata(nearest)?.is_dir() {
        return Err(Errno::NOTDIR.into());
    }
    rustix::fs::access(nearest, Access::WRITE_OK | Access::EXEC_OK)?;
    // In these file systems root has write access, but still cannot create anything.
    if Mount::of(nearest).is_some_and(|mount| matches!(mount.kind.as_str(), "proc" | "sysfs" | "devpts")) {
        return Err(Errno::ROFS.into());
    }
    Ok(())
}

/// Checks that a path is missing, or is a regular file that allows `access`.
fn check_file(path: &Path, access: Access) -> io::Result<()> {
    if store::exists(path) {
        rustix::fs::access(path, access)?;
    }
    check_kind(path, fs::FileType::is_file)
}

/// Checks that a file of a given kind can be created at `path`, or can replace the one that is there.
fn check_replaceable(path: &Path, is_of_kind: fn(&fs::FileType) -> bool) -> io::Result<()> {
    check_kind(path, is_of_kind)?;
    check_directory(dir_of(path))
}

/// Checks that a path is missing, or is a file of a given kind.
fn check_kind(path: &Path, is_of_kind: fn(&fs::FileType) -> bool) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(metadata) if !is_of_kind(&metadata.file_type()) => {
            Err(io::Error::other("another kind of file has that name"))
        }
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
