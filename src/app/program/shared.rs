//! The node that a user's commands share while no other one runs. It is a process of its own, so that it outlasts the command
//! that has started it, and it ends with the last one.
//!
//! Its control socket is `commands` in the state directory, where no other client looks. Each command holds a shared lock of
//! `commands-lock`. The node waits for the exclusive lock, and keeps it until its end: so a command that comes too late for this
//! node waits, and starts the next one.

use std::{
    env,
    fs::File,
    io::{self, Read},
    os::{fd::AsFd, unix::net::UnixStream},
    path::{Path, PathBuf},
    sync::OnceLock,
};

use rustix::fs::{FlockOperation, Mode, OFlags, flock};

use crate::{
    app::frontend::ctl::Spawn,
    base::{files, mutex::Mutex, store},
    engine::{
        limits,
        settings::{Config, IdentitySource},
    },
};

/// Makes `warren forward` the shared node. Its standard input and output are a socket of the command that starts it.
pub(super) const VARIABLE: &str = "WARREN_SHARED_NODE";

/// Set only for the commands that may start the node.
pub(crate) static SPAWN: OnceLock<Spawn> = OnceLock::new();

/// What this command holds while it uses the node.
static USE: Mutex<Option<(Place, Option<UnixStream>)>> = Mutex::new(None);

/// The files by which commands and their node find each other.
pub(super) struct Place {
    pub(super) socket: PathBuf,
    lock: File,
    key: PathBuf,
}

impl Place {
    /// `None`: the identity has no directory, or that is of no use for this.
    pub(super) fn of(config: &Config) -> Option<Self> {
        let (Some(kept), IdentitySource::File(key)) = (&config.kept, &config.identity) else { return None };
        let socket = kept.named("commands");
        socket2::SockAddr::unix(&socket).ok()?;
        // It usually exists.
        let _ = files::make_private_dir(socket.parent().unwrap_or(Path::new(".")));
        let flags = OFlags::CREATE | OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let lock = rustix::fs::open(kept.named("commands-lock"), flags, Mode::RUSR | Mode::WUSR).ok()?;
        files::owner::inherit(&kept.named("commands-lock"));
        Some(Place { socket, lock: lock.into(), key: key.clone() })
    }

    /// Connects with the node. If there is none, `options` are those with which to start it. `None`: this process has to run
    /// a node itself.
    pub(super) fn join(self, options: Option<Vec<String>>) -> Option<Result<UnixStream, String>> {
        let spawn = SPAWN.get()?;
        flock(&self.lock, FlockOperation::LockShared).ok()?;
        let mut node = UnixStream::connect(&self.socket);
        let mut child = None;
        let mut why = String::new();
        if node.is_err() {
            let (mut ours, theirs) = UnixStream::pair().ok()?;
            let program = files::os_text::encode(env::current_exe().ok()?);
            let command = [vec![program, "forward".into()], options?].concat();
            spawn(&command, &format!("{VARIABLE}=1"), [theirs.as_fd(); 2]).ok()?;
            drop(theirs);
            // It ends its output when it listens, or has said why not. The node of another command may have been faster.
            let _ = ours.read_to_string(&mut why);
            node = UnixStream::connect(&self.socket);
            child = Some(ours);
        }
        if node.is_ok() {
            *USE.lock() = Some((self, child));
        } else if why.is_empty() {
            return None;
        }
        Some(node.map_err(|_| why))
    }

    /// In the node: blocks until no command uses it any more.
    pub(super) fn wait_until_unused(self) {
        // The command that has started the node shows its warnings. Whoever reads that output waits for its end.
        let _ = io::stdin().read(&mut [0]);
        let _ = File::create("/dev/null").map(rustix::stdio::dup2_stderr);
        while flock(&self.lock, FlockOperation::LockExclusive) == Err(rustix::io::Errno::INTR) {}
        std::mem::forget(self.lock);
    }
}

/// This command is done. The last one waits until the node has stored its state and released the key.
pub(super) fn leave() {
    let Some((Place { lock, key, .. }, child)) = USE.lock().take() else {
        return;
    };
    let is_last = flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok();
    drop((lock, child));
    if is_last {
        // A later command may keep the node.
        let _ = store::lock(&key, limits::KEY_LOCK);
    }
}
