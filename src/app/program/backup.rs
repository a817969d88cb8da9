//! Implements `warren backup` and `warren restore`.
//!
//! This module finds the node's files from the options, opens the backup file or stream, and prints a
//! summary. `warren_engine::backup` reads and writes the backup itself.

use std::{
    fs::{self, File},
    io::{self, BufReader, IsTerminal},
    os::fd::AsFd,
    path::{Path, PathBuf},
};

use rustix::fs::{Advice, Mode};
use warren_base::{
    files::{durable, os_text},
    store,
};
use warren_engine::{
    Registry, Uplink,
    backup::{self, Contents, Destination, Source, cannot},
    files,
    logs::{self, LogConfig},
    node::{Remembered, paired_rooms},
    settings::{self, ConfigError, Kept, name_notes::SERVICE_STATE_DIRS, path},
};
use warren_model::{error_stream::print_error, features, identity};
use warren_tunnels::ForwardRule;

use super::Fault;
use crate::app::{
    cli::{self, NodeOptions},
    config::{config_of, file, reload::ReadOptions},
    frontend::{
        backup::{SECRET, json, text},
        ctl,
        mqtt::SessionFile,
    },
    standard_streams::print,
};

/// Implements `warren backup`.
pub(crate) fn take(mut args: cli::Backup) -> Result<(), Fault> {
    check_history(args.history.is_some(), args.no_history)?;
    let uses_default_paths = args.identity.is_none() && args.state_dir.is_none();
    if uses_default_paths {
        let ConfiguredPaths { identity, state_dir, history } = configured_paths()?;
        args.identity = identity;
        args.state_dir = state_dir;
        args.history = args.history.or(history);
    }
    logs::set(LogConfig::default());
    let key = path("identity", args.identity)?;
    let kept = match &key {
        Some(key) if args.state_dir.is_none() => {
            backup::state_of_key(key, &usual_state_dirs()).map_err(failure)?
        }
        _ => Kept::in_dir(&state_dir(args.state_dir)?),
    };
    if uses_default_paths {
        check_is_meant(&kept, key.as_deref())?;
    }
    let source = Source {
        kept,
        key,
        history: path("history", args.history)?,
        default_config: if uses_default_paths { settings::user_file().map(os_text::decode) } else { None },
        files_named_in: file::files_named_in,
        with_history: !args.no_history,
        with_received: !args.no_files,
        // For each of these state files, a function that returns whether its bytes are undamaged.
        checks: &[
            ("leaves", |_, bytes| !features::LEAVES.is_built || Registry::default().read(bytes)),
            ("hub", |_, bytes| !features::LEAVES.is_built || Uplink::default().read(bytes)),
            ("forwards", |_, bytes| ForwardRule::parse_file(bytes).1),
            ("remembered", |_, bytes| Remembered::parse(Some(bytes)).1),
            ("paired-rooms", |_, bytes| paired_rooms::parse(bytes, &mut Vec::new())),
            ("mqtt-sessions", SessionFile::is_intact),
            ("mqtt-journal", SessionFile::is_journal_intact),
        ],
    };
    let file = file_argument(args.file.filter(|file| file != "/dev/stdout"));
    let contents = match &file {
        None => to_stream(&source, io::stdout().as_fd().try_clone_to_owned().map_err(Fault::Stdio)?.into())?,
        Some(path) if path.metadata().is_ok_and(|metadata| !metadata.is_file()) => {
            let stream = fs::OpenOptions::new().write(true).open(path);
            to_stream(&source, stream.map_err(|e| failure(cannot("write", path, e)))?)?
        }
        Some(path) => to_file(&source, path, args.replace).map_err(failure)?,
    };
    if let Some(damage) = damage(&contents) {
        print_error(&format!("{damage}; keep your earlier backups"));
    }
    if file.is_none() {
        // Standard output has the backup itself, so there is no summary.
        print_error(&format!("the backup is a secret. It {SECRET}"));
        print_error(&format!("the backup lacks {}", contents.lacks().join(", ")));
        return Ok(());
    }
    let summary = if args.json { json } else { text };
    print(&summary(&contents, None, &[])).map_err(Fault::Stdio)
}

/// Returns the state directories that a node may use without an option on its command line.
fn usual_state_dirs() -> Vec<PathBuf> {
    // A configuration with an error belongs to no running node.
    let configured = configured_paths().ok().and_then(|paths| paths.state_dir).map(os_text::decode);
    configured
        .into_iter()
        .chain(settings::usual_state_dir())
        .chain(SERVICE_STATE_DIRS.map(PathBuf::from))
        .collect()
}

/// Fails if the user has named no node, and seems to have another one than that with the files `kept`.
fn check_is_meant(kept: &Kept, key: Option<&Path>) -> Result<(), Fault> {
    let key = key.map_or_else(|| backup::key_of(kept), PathBuf::from);
    // The backup itself reports a missing key.
    let Ok(key) = identity::load(&key) else { return Ok(()) };
    if let Some(running) = ctl::running_node_status_field("peerId")
        && running != key.public().to_peer_id().to_base58()
    {
        return Err(failure(format!(
            "the node that runs here, {running}, has another key than the default one; give --state-dir or --identity"
        )));
    }
    if !backup::has_state(kept) {
        return Err(failure(
            "no node has run in the default state directory; give the node's --state-dir or --identity"
                .into(),
        ));
    }
    Ok(())
}

/// Implements `warren restore`.
pub(crate) fn restore(mut args: cli::Restore) -> Result<(), Fault> {
    check_history(args.history.is_some(), args.no_history)?;
    logs::set(LogConfig::default());
    let input: File = match file_argument(args.file) {
        Some(path) => File::open(&path).map_err(|e| failure(cannot("read", &path, e)))?,
        None => io::stdin().as_fd().try_clone_to_owned().map_err(Fault::Stdio)?.into(),
    };
    if input.is_terminal() {
        return Err(usage("a backup cannot be read from a terminal; name its file, or use a pipe"));
    }
    let mut input = BufReader::new(input);
    let summary = if args.json { json } else { text };
    if args.show {
        return print(&summary(&backup::examine(&mut input).map_err(failure)?, None, &[]))
            .map_err(Fault::Stdio);
    }
    if args.state_dir.is_none() {
        if let Err(other) = ctl::sockets::other_node::check_user() {
            print_error(&format!("this makes a second node; {other}"));
        }
        let ConfiguredPaths { identity: None, state_dir, history } = configured_paths()? else {
            return Err(usage(
                "the configuration file has 'identity', but a restore puts the key into a state directory; remove that line, or give --state-dir",
            ));
        };
        args.state_dir = state_dir;
        args.history = args.history.or(history);
    }
    let to = Destination {
        dir: state_dir(args.state_dir)?,
        history: path("history", args.history)?,
        with_history: !args.no_history,
        may_replace: args.replace,
        public_rooms_in: file::public_rooms_in,
    };
    let (contents, replaced) = backup::restore(&mut input, &to).map_err(failure)?;
    print(&summary(&contents, Some(&to.dir), &replaced)).map_err(Fault::Stdio)
}

/// Writes a backup to standard output, a pipe or a device.
fn to_stream(source: &Source, mut output: File) -> Result<Contents, Fault> {
    if output.is_terminal() {
        return Err(usage(
            "a backup has secret keys, and is not written to a terminal; name a file, or use a pipe",
        ));
    }
    if output.metadata().is_ok_and(|about| about.is_file()) {
        // The shell created this file, so restrict its mode. Some file systems do not store modes.
        let _ = rustix::fs::fchmod(&output, Mode::RUSR | Mode::WUSR);
    }
    let contents = backup::take(source, &mut output).map_err(failure)?;
    durable::sync(&output).map_err(Fault::Stdio)?;
    Ok(contents)
}

/// Writes a backup to a regular file. An earlier backup at `path` stays until the new one is complete and
/// verified. Unless `may_lose_data` is set, it also stays if it may have data that the new one lacks.
fn to_file(source: &Source, path: &Path, may_lose_data: bool) -> Result<Contents, String> {
    let earlier = files::open(path).ok().filter(files::backup_mark::is_backup_file);
    let is_empty = || path.metadata().is_ok_and(|metadata| metadata.len() == 0);
    if earlier.is_none() && store::exists(path) && !is_empty() {
        return Err(format!(
            "'{}' exists and is no backup; remove it, or choose another name",
            path.display()
        ));
    }
    // A missing directory may be a disk that is not mounted.
    let dir = durable::dir_of(path).canonicalize().map_err(|e| cannot("write", path, e))?;
    let target = path.canonicalize().unwrap_or_else(|_| dir.join(path.file_name().unwrap_or_default()));
    // If another backup to the same file is in progress, this makes it fail at its end.
    files::remove_leftovers(&target);
    // `replace_with` passes on only I/O errors. So `write` leaves its real result in `backup_result`, and
    // returns a dummy error to prevent the replacement.
    let mut backup_result = Ok(Contents::default());
    let mut write = |file: &mut File, temporary: &Path| {
        backup_result = backup::take(source, file).and_then(|contents| {
            verify(file, temporary).map_err(|e| cannot("write", path, e))?;
            if !may_lose_data
                && let Some(earlier) = &earlier
                && let Some(why) = possible_loss(earlier, &contents, source)
            {
                return Err(format!(
                    "{why}, so '{}' stays as it is; choose another name, or give --replace",
                    path.display()
                ));
            }
            Ok(contents)
        });
        if backup_result.is_ok() { Ok(()) } else { Err(io::ErrorKind::Other.into()) }
    };
    let written = files::replace_with(&target, &mut write, None).map_err(|e| cannot("write", path, e));
    backup_result.and_then(|contents| written.map(|()| contents))
}

/// Verifies a new backup by reading it back from the disk.
fn verify(file: &File, path: &Path) -> io::Result<()> {
    durable::sync(file)?;
    // Drop the file from the page cache. If this fails, the check reads the cache instead of the disk.
    let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
    let read = backup::examine(&mut BufReader::new(files::open(path)?));
    read.map(drop)
        .map_err(|_| io::Error::other("its disk does not return what was written; use another disk"))
}

/// Returns why the earlier backup may hold the only copy of something, or `None` if it can be replaced.
fn possible_loss(earlier: &File, new: &Contents, source: &Source) -> Option<String> {
    if let Some(damage) = damage(new) {
        return Some(damage);
    }
    // An earlier backup that cannot be read may be replaced.
    let old = backup::examine(&mut BufReader::new(earlier)).ok()?;
    if old.peer != new.peer {
        return Some("the earlier backup has another key than the node".into());
    }
    if source.with_history && old.has_history && !new.has_history {
        return Some("the earlier backup has a history, and the node has none".into());
    }
    if source.with_received && old.has_received && !source.kept.files.exists() {
        return Some("the earlier backup has received files, and the node has lost their folder".into());
    }
    if let Some(option) = old.option_files.iter().find(|option| !new.option_files.contains(option)) {
        return Some(format!("the earlier backup has the file of --{option}, and the node has lost it"));
    }
    let is_lost = |name: &&str| {
        let is_left_out_on_purpose = !source.with_history && *name == "history.db";
        !new.permanent_files.contains(name) && !is_left_out_on_purpose
    };
    let name = old.permanent_files.into_iter().find(is_lost)?;
    Some(format!("the earlier backup has '{name}', and the node has lost it"))
}

/// Returns a message that lists the node's damaged files, if there are any.
fn damage(contents: &Contents) -> Option<String> {
    (!contents.damaged.is_empty())
        .then(|| format!("the node has damaged files ({})", contents.damaged.join(", ")))
}

/// Returns the path in a file argument, or `None` for standard input or output.
fn file_argument(file: Option<String>) -> Option<PathBuf> {
    file.filter(|file| file != "-").map(os_text::decode)
}

/// The options of the user's configuration file that say where the node's files are.
#[derive(Default)]
struct ConfiguredPaths {
    identity: Option<String>,
    state_dir: Option<String>,
    history: Option<String>,
}

fn configured_paths() -> Result<ConfiguredPaths, Fault> {
    let Some(file) = settings::user_file() else { return Ok(ConfiguredPaths::default()) };
    let file_config = config_of(NodeOptions { config: Some(file), ..NodeOptions::default() })?;
    let options = &ReadOptions::of(&file_config.source).all;
    Ok(ConfiguredPaths {
        identity: options.identity.clone(),
        state_dir: options.state_dir.clone(),
        history: options.history.clone(),
    })
}

fn state_dir(given: Option<String>) -> Result<PathBuf, Fault> {
    let dir = path("state-dir", given)?.or_else(settings::usual_state_dir);
    dir.ok_or_else(|| usage("there is no home directory; give --state-dir"))
}

/// Fails if both `--history` and `--no-history` are given.
fn check_history(is_named: bool, is_left_out: bool) -> Result<(), ConfigError> {
    if is_named && is_left_out { Err(ConfigError::Conflict("history", "no-history")) } else { Ok(()) }
}

/// Returns an error that ends the program with exit code 1.
fn failure(why: String) -> Fault {
    Fault::Ctl { code: 1, why }
}

/// Returns an error for a wrong command line, which ends the program with exit code 2.
fn usage(why: &str) -> Fault {
    Fault::Ctl { code: 2, why: why.into() }
}
