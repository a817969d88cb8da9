//! The temporary node that a user's commands share while no other node is running.
//!
//! It is a separate process, so it outlives the command that started it, and exits with the last command. Its
//! control socket is `commands` in the state directory, where no other client looks.
//!
//! Each command holds a shared lock on `commands-lock`. The node waits for the exclusive lock, and holds it
//! until it exits. A command that comes too late for this node therefore waits, and then starts a new one.

use std::{
    env,
    fs::File,
    io::{self, Read},
    os::{fd::AsFd, unix::net::UnixStream},
    path::{Path, PathBuf},
    sync::OnceLock,
};

use rustix::fs::{FlockOperation, Mode, OFlags, flock};
use warren_base::{files, mutex::Mutex, store};
use warren_engine::{
    limits,
    settings::{Config, IdentitySource},
};

use crate::app::frontend::ctl::Spawn;

/// The environment variable that makes `warren forward` run the shared node. The node's standard input and
/// output are a socket whose other end belongs to the command that started it.
pub(super) const VARIABLE: &str = "WARREN_SHARED_NODE";

/// The function that starts a child process. It is only set for commands that may start the shared node.
pub(crate) static SPAWN: OnceLock<Spawn> = OnceLock::new();

/// The locked files that this command holds while it uses the shared node and, if it started the node, its
/// end of the node's standard input and output.
static SHARED_NODE_IN_USE: Mutex<Option<(SharedNodeFiles, Option<UnixStream>)>> = Mutex::new(None);

/// The files through which commands and the shared node coordinate: the control socket, the lock file and the
/// node's key.
pub(super) struct SharedNodeFiles {
    pub(super) socket: PathBuf,
    lock: File,
    key: PathBuf,
}

impl SharedNodeFiles {
    /// Opens the lock file. Returns `None` if the node has no key file or state directory, if the socket's
    /// path is too long, or if the lock file cannot be opened.
    pub(super) fn of(config: &Config) -> Option<Self> {
        let (Some(kept), IdentitySource::File(key)) = (&config.kept, &config.identity) else { return None };
        let socket = kept.named("commands");
        socket2::SockAddr::unix(&socket).ok()?;
        // The directory usually exists. If it cannot be created, opening the lock file fails below.
        let _ = files::make_private_dir(socket.parent().unwrap_or(Path::new(".")));
        let flags = OFlags::CREATE | OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let lock = rustix::fs::open(kept.named("commands-lock"), flags, Mode::RUSR | Mode::WUSR).ok()?;
        files::owner::inherit(&kept.named("commands-lock"));
        Some(SharedNodeFiles { socket, lock: lock.into(), key: key.clone() })
    }

    /// Connects to the shared node. If it is not running and `options` is given, starts it with those
    /// options. Returns `None` if this process has to run a node itself.
    pub(super) fn join(self, options: Option<Vec<String>>) -> Option<Result<UnixStream, String>> {
        let spawn = SPAWN.get()?;
        flock(&self.lock, FlockOperation::LockShared).ok()?;
        let mut connection = UnixStream::connect(&self.socket);
        let mut child_stdio = None;
        let mut child_error = String::new();
        if connection.is_err() {
            let (mut ours, theirs) = UnixStream::pair().ok()?;
            let program = files::os_text::encode(env::current_exe().ok()?);
            let command = [vec![program, "forward".into()], options?].concat();
            spawn(&command, &format!("{VARIABLE}=1"), [theirs.as_fd(); 2]).ok()?;
            drop(theirs);
            // The child closes its output once it listens or has printed an error. Connect in either case,
            // since another command's node may have been faster.
            let _ = ours.read_to_string(&mut child_error);
            connection = UnixStream::connect(&self.socket);
            child_stdio = Some(ours);
        }
        if connection.is_ok() {
            *SHARED_NODE_IN_USE.lock() = Some((self, child_stdio));
        } else if child_error.is_empty() {
            return None;
        }
        Some(connection.map_err(|_| child_error))
    }

    /// Blocks until no command uses the shared node any more. Called in the node's process.
    pub(super) fn wait_until_unused(self) {
        // The node shares standard error with the command that started it. Release it when that command is
        // done, since a reader of the stream waits for all writers to close it. The read returns when that
        // command closes its end of the node's standard input.
        let _ = io::stdin().read(&mut [0]);
        let _ = File::create("/dev/null").map(rustix::stdio::dup2_stderr);
        while flock(&self.lock, FlockOperation::LockExclusive) == Err(rustix::io::Errno::INTR) {}
        // Keep the exclusive lock until the process exits.
        std::mem::forget(self.lock);
    }
}

/// Releases this command's use of the shared node. The last command waits until the node has saved its state
/// and unlocked the key.
pub(super) fn leave() {
    let Some((SharedNodeFiles { lock, key, .. }, child)) = SHARED_NODE_IN_USE.lock().take() else {
        return;
    };
    let is_last = flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok();
    drop((lock, child));
    if is_last {
        // The node holds the key's lock until it exits, so taking that lock waits for the node. This may time
        // out, if a later command keeps the node running.
        let _ = store::lock(&key, limits::KEY_LOCK);
    }
}
