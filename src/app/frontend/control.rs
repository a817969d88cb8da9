//! The server side of the control socket, through which local programs such as `warren ctl` use a node.
//!
//! It is a Unix stream socket that only its owner can ever connect to. Each client speaks the protocol of
//! `json_lines`, and has bounded queues for events and answers. A client that does not read loses events and
//! is notified of their number; it does not block the others. `clients` serves the connections, and `slots`
//! limits their number.
//!
//! A client can upgrade its connection, which then stops carrying commands. It serves a tunnel instead (see
//! `upgraded`), or the chat of a terminal that attaches to this node.

mod clients;
mod slots;
mod upgraded;

use std::{
    fs, io,
    os::{
        fd::OwnedFd,
        unix::{
            fs::{FileTypeExt, MetadataExt},
            net::{UnixListener, UnixStream},
        },
    },
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::fs::Mode;
use smol::future;
use socket2::{Domain, SockAddr, Socket, Type};
use warren_base::{
    delay::Delay,
    descriptors::Caller,
    faults::{FaultList, Kind, faults},
    files,
    limits::CONTROL_LOCK,
    logs, on_thread, store,
    timeout::timeout,
};
use warren_engine::api::Handle;
use warren_net::internal::transport::readiness::Polled;
use warren_rooms::limits::MAX_CLIENTS;

pub(crate) use self::clients::serve_client;
pub(super) use self::clients::{refuse, serve_operator};
use self::{clients::Clients, slots::Capacity};
use super::limits;
use crate::app::limits::CONTROL_LOCK_TRIES;

/// Interval between checks that the control socket's path still leads to the socket. Each check wakes an idle
/// node.
const CONTROL_PATH_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Length of the kernel's queue of connections that are not yet accepted. It lets all clients reconnect at
/// once after a restart, with some to spare. A non-blocking `connect` fails if the queue is full.
const BACKLOG: i32 = MAX_CLIENTS as i32 + 64;

/// A listening control socket. Dropping it removes its file.
pub(crate) struct Control {
    listener: Polled<UnixListener>,
    path: PathBuf,
    /// Identifies the socket file, to detect that it was removed or that another node replaced it.
    file_id: FileId,
    /// Whether the socket is recreated if its file is removed.
    recreates_socket: bool,
}

/// The identity of a file, whatever its path.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FileId {
    device: u64,
    inode: u64,
}

impl FileId {
    fn of(metadata: &fs::Metadata) -> Self {
        FileId { device: metadata.dev(), inode: metadata.ino() }
    }

    /// Whether `path` refers to this file.
    fn is_at(self, path: &Path) -> bool {
        fs::symlink_metadata(path).is_ok_and(|metadata| FileId::of(&metadata) == self)
    }
}

/// An error from creating the control socket.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ControlError {
    #[error("another warren listens at the control socket '{}'; give this one its own with --control", .0.display())]
    InUse(PathBuf),
    #[error("'{}' exists and is not a socket; name another path with --control", .0.display())]
    NoSocket(PathBuf),
    #[error("cannot create the control socket '{}': {why}", .path.display())]
    Io { path: PathBuf, why: io::Error },
}

impl ControlError {
    /// Whether retrying at the same path is pointless. Other errors may go away: a node that listens there
    /// may exit, and a file system may be mounted later.
    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            ControlError::InUse(_) => false,
            ControlError::NoSocket(_) => true,
            ControlError::Io { why, .. } => {
                matches!(why.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::PermissionDenied)
            }
        }
    }
}

impl Control {
    /// Listens at `path`, and creates the directory if it is missing. The socket of a dead node is replaced.
    ///
    /// # Errors
    /// Fails if another node listens there, if the path is another kind of file, or on an I/O error.
    pub(crate) fn new(path: &Path) -> Result<Self, ControlError> {
        let error = |why: io::Error| ControlError::Io { path: path.into(), why };
        let dir = match path.parent() {
            Some(dir) if !dir.as_os_str().is_empty() => dir,
            _ => Path::new("."),
        };
        if !dir.exists() {
            files::make_private_dir(dir).map_err(error)?;
        }
        // Held until this function returns, so that two nodes do not mistake each other's new socket for that
        // of a dead node.
        let _lock = lock(dir);
        remove_dead_socket(path)?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(error)?;
        // On Linux the file gets the mode of the socket, so it never exists with another mode.
        rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR).map_err(|e| error(e.into()))?;
        socket.bind(&SockAddr::unix(path).map_err(error)?).map_err(error)?;
        let file_id = FileId::of(&fs::symlink_metadata(path).map_err(error)?);
        socket.listen(BACKLOG).map_err(error)?;
        let listener = Polled::new(UnixListener::from(OwnedFd::from(socket))).map_err(error)?;
        Ok(Self { listener, path: path.into(), file_id, recreates_socket: true })
    }

    /// Disables recreating the socket. This is for a socket in a state directory: if that directory's disk
    /// disappears, no new directory must be created in its place.
    pub(crate) fn without_renewal(mut self) -> Self {
        self.recreates_socket = false;
        self
    }

    /// Serves clients until the node has stopped and they have received the last events.
    pub(crate) async fn serve(mut self, handle: Handle) {
        let mut clients = Clients::new(Capacity::of_this_process());
        let mut renewal = Box::pin(renew(self.path.clone(), self.file_id, &handle.faults));
        loop {
            let accepted =
                future::poll_fn(|cx| self.listener.poll_read(cx, accept).map(ServerEvent::Accepted));
            let renewed = async {
                if self.recreates_socket {
                    ServerEvent::Renewed((&mut renewal).await)
                } else {
                    future::pending().await
                }
            };
            let ended = async {
                handle.ended().await;
                ServerEvent::Ended
            };
            // `clients.serve` never completes. It drives the clients while the other futures are pending.
            match future::or(future::or(ended, renewed), future::race(accepted, clients.serve())).await {
                ServerEvent::Accepted(Ok(stream)) => clients.admit(stream, &handle).await,
                ServerEvent::Accepted(Err(e)) => {
                    logs::warn!("the control socket accepts no clients for a while: {e}");
                    timeout(limits::CONTROL_PAUSE, clients.serve::<()>()).await;
                }
                ServerEvent::Renewed(control) => {
                    self = control;
                    renewal.set(renew(self.path.clone(), self.file_id, &handle.faults));
                }
                ServerEvent::Ended => break,
            }
            // A stream of new clients must not starve the node.
            future::yield_now().await;
        }
        clients.finish().await;
    }
}

/// An event that wakes the loop of [`Control::serve`].
enum ServerEvent {
    Accepted(io::Result<UnixStream>),
    /// The socket file was removed, and this is its replacement.
    Renewed(Control),
    /// The node has stopped.
    Ended,
}

/// Waits until the socket file is gone, as when a logout removes the runtime directory, and returns a new
/// socket.
async fn renew(path: PathBuf, file_id: FileId, faults: &FaultList) -> Control {
    loop {
        Delay::new(CONTROL_PATH_CHECK_INTERVAL).await;
        let thread_path = path.clone();
        let recreate_if_gone = move || {
            if file_id.is_at(&thread_path) { Ok(None) } else { Control::new(&thread_path).map(Some) }
        };
        // Use a thread, since the socket may be on a disk that hangs. If no thread starts, try again later.
        let Ok(result) = on_thread::run(recreate_if_gone).await else { continue };
        report_missing_socket(&path, result.as_ref().err(), faults);
        if let Ok(Some(control)) = result {
            logs::warn!("the control socket '{}' was removed, and is made again", path.display());
            return control;
        }
    }
}

/// Raises the fault that the node has no control socket, or clears the fault if `why` is `None`.
pub(crate) fn report_missing_socket(path: &Path, why: Option<&ControlError>, faults: &FaultList) {
    let message = why.map(|why| format!("{why}; this node runs without a control socket"));
    faults!(faults, Kind::Unavailable).set(&path.display(), message);
}

fn accept(listener: &UnixListener) -> io::Result<UnixStream> {
    let (stream, _) = listener.accept()?;
    stream.set_nonblocking(true)?;
    if let Err(e) = Caller::Control.admit(&stream) {
        refuse(&stream, "the node has too few file descriptors left; raise its limit of open files");
        return Err(e);
    }
    Ok(stream)
}

impl Drop for Control {
    fn drop(&mut self) {
        if self.file_id.is_at(&self.path) {
            // If this fails, the next node replaces the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Removes the socket at `path` if no node listens there. Fails if the path is in use.
fn remove_dead_socket(path: &Path) -> Result<(), ControlError> {
    let error = |why: io::Error| ControlError::Io { path: path.into(), why };
    match fs::symlink_metadata(path) {
        Ok(file) if !file.file_type().is_socket() => return Err(ControlError::NoSocket(path.into())),
        Ok(_) => {}
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(error(e)),
    }
    // Only a refused connection proves that the node is dead. A full backlog does not.
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(error)?;
    probe.set_nonblocking(true).map_err(error)?;
    match probe.connect(&SockAddr::unix(path).map_err(error)?) {
        Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path).map_err(error),
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
            if is_left_by_root(path) {
                fs::remove_file(path).map_err(error)
            } else {
                Err(error(e))
            }
        }
        _ => Err(ControlError::InUse(path.into())),
    }
}

/// Whether a socket file belongs to root, and `/proc/net/unix` lists no socket that may be bound to it. Other
/// users cannot test such a socket by connecting.
fn is_left_by_root(path: &Path) -> bool {
    let (Ok(file), Ok(sockets)) = (fs::symlink_metadata(path), fs::read("/proc/net/unix")) else {
        return false;
    };
    let sockets = String::from_utf8_lossy(&sockets);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // A line ends with the path to which its socket was bound. A relative path cannot be checked, so it may
    // be this file.
    let may_be_this_socket =
        |line: &str| line.find(" /").is_none_or(|at| FileId::of(&file).is_at(line[at + 1..].as_ref()));
    file.uid() == 0 && !sockets.lines().filter(|line| line.ends_with(&*name)).any(may_be_this_socket)
}

/// Locks a directory, so that no other node examines its sockets meanwhile. Returns `None` if the lock is not
/// released in time or the file system has no locks. The node then continues without the lock.
fn lock(dir: &Path) -> Option<fs::File> {
    store::lock(dir, CONTROL_LOCK * CONTROL_LOCK_TRIES as u32).ok().flatten()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use warren_base::testing::TestDir;

    use super::*;

    #[test]
    fn it_is_private_and_is_removed_with_its_node() {
        let dir = TestDir::new();
        let path = dir.0.join("deep/er/control");
        let control = Control::new(&path).expect("a socket");
        let mode = fs::metadata(&path).expect("there").permissions().mode();
        assert_eq!(mode & 0o7777, 0o600, "{mode:o}");
        drop(control);
        assert!(!path.exists());
    }

    #[test]
    fn a_live_socket_stays_and_a_dead_one_is_replaced() {
        let dir = TestDir::new();
        let path = dir.0.join("control");
        let living = Control::new(&path).expect("a socket");
        assert!(matches!(Control::new(&path), Err(ControlError::InUse(_))));
        assert!(path.exists(), "the second node did not remove it");
        drop(living);
        // A listener that is closed without its file being removed is what a killed node leaves behind.
        drop(UnixListener::bind(&path).expect("binds"));
        assert!(path.exists());
        let next = Control::new(&path).expect("the dead one is replaced");
        fs::remove_file(&path).expect("removes");
        let other = Control::new(&path).expect("a socket");
        drop(next);
        assert!(path.exists(), "it belongs to another node now");
        drop(other);
    }

    #[test]
    fn another_file_is_not_replaced() {
        let dir = TestDir::new();
        let path = dir.0.join("control");
        fs::write(&path, "precious").expect("writes");
        assert!(matches!(Control::new(&path), Err(ControlError::NoSocket(_))));
        assert_eq!(fs::read(&path).expect("reads"), b"precious");
        let long = dir.0.join("x".repeat(120));
        let refused = Control::new(&long).err().expect("a path that is too long");
        assert!(refused.to_string().contains("xxx"), "{refused}");
    }
}
