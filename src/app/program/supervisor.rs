//! Cooperation with a service manager such as systemd or Docker.
//!
//! The node exits within a fixed time after a signal, and sends systemd readiness and watchdog notifications.

use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::ffi::{OsStrExt, OsStringExt},
    process,
    sync::Arc,
    thread,
    time::Duration,
};

use socket2::{Domain, SockAddr, Socket, Type};
use warren_base::{delay::Delay, faults::FaultList, logs, on_thread};
use warren_engine::api::{Command, Handle};
use warren_model::error_stream::{flush_errors, print_error};

use super::Fault;

/// How long a node may take to exit after a signal. Even with the time for a last error message, this is
/// within the 10 s that `docker stop` allows.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);

/// Number of messages sent to systemd's watchdog per watchdog period. systemd asks for two, and a busy
/// machine may delay one.
const WATCHDOG_FEEDS_PER_PERIOD: u64 = 3;

/// Delay before retrying a message that systemd did not accept, as when its queue is full during a boot.
const NOTIFY_RETRY: Duration = Duration::from_secs(5);

/// Exits the process if a stopping node hangs, for example on a disk. Dropping it cancels the deadline.
#[derive(Default)]
pub(super) struct Deadline(Arc<()>);

impl Deadline {
    /// Starts the countdown of [`STOP_TIMEOUT`]. `faults`, the node's current problems, may explain why it
    /// hangs.
    pub(super) fn begin(&self, faults: FaultList) {
        // Once the `Deadline` is dropped, this has no strong reference left.
        let pending = Arc::downgrade(&self.0);
        // If the thread cannot be spawned, there is no deadline, and the service manager has to kill a node
        // that hangs.
        let _ = on_thread::detach(move || {
            thread::sleep(STOP_TIMEOUT);
            if pending.strong_count() > 0 {
                let why = faults.why_unsaved().unwrap_or_else(|| "a disk has not answered in time".into());
                print_error(&Fault::Unsaved(why).to_string());
                flush_errors();
                process::exit(1);
            }
        });
    }
}

/// Notifies systemd that the node is ready, and feeds the watchdog while the node's event loop responds. See
/// sd_notify(3).
pub(super) async fn notify(node: Handle) {
    let Some(name) = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return };
    let (socket, addr) = match open(name.into_vec()) {
        Ok(opened) => opened,
        Err(e) => return logs::warn!("cannot use $NOTIFY_SOCKET: {e}"),
    };
    let number = |name| env::var(name).ok()?.parse::<u64>().ok();
    let interval = match number("WATCHDOG_USEC") {
        Some(time @ 1..) if number("WATCHDOG_PID").is_none_or(|id| id == u64::from(process::id())) => {
            Duration::from_micros(time / WATCHDOG_FEEDS_PER_PERIOD)
        }
        _ => Duration::MAX,
    };
    let mut message = "READY=1";
    // `WhoAmI` serves as a ping: its answer shows that the event loop runs.
    while node.request(Command::WhoAmI).await.is_ok() {
        let is_sent = socket.send_to(message.as_bytes(), &addr).is_ok();
        if is_sent {
            message = "WATCHDOG=1";
        }
        Delay::new(if is_sent { interval } else { interval.min(NOTIFY_RETRY) }).await;
    }
}

fn open(mut name: Vec<u8>) -> io::Result<(Socket, SockAddr)> {
    // A leading `@` denotes a name in the abstract namespace.
    if let [first @ b'@', ..] = &mut name[..] {
        *first = 0;
    }
    let socket = Socket::new(Domain::UNIX, Type::DGRAM, None)?;
    socket.set_nonblocking(true)?;
    Ok((socket, SockAddr::unix(OsStr::from_bytes(&name))?))
}
