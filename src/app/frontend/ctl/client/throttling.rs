//! Tells the user of a running command when a relay's quota slows its connection to a peer.
//!
//! A command's own control connection may have become a byte stream, so a thread asks the node on further
//! connections. These are short, because the node serves only a limited number of lasting ones.

use std::{
    path::PathBuf,
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use warren_base::{backoff::Backoff, on_thread};
use warren_model::PeerName;

use super::{ControlClient, CtlError};
use crate::app::frontend::json::{Object, Reading, Upgrade};

/// The pauses before each question. Most commands have ended before the first.
const PAUSES: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(5) };

/// Pause after a report. A download can be throttled for hours, and the report may land in an ssh session.
const REPEAT_PAUSE: Duration = Duration::from_secs(30 * 60);

/// Reports throttling until it is dropped.
pub(in crate::app::frontend) struct ThrottlingWatch {
    /// The thread stops after its pause once this is dropped.
    _running: Arc<()>,
}

/// The state of the thread.
struct Watcher {
    socket: PathBuf,
    peer: PeerName,
    /// The name by which the user knows the peer.
    name: String,
    print: fn(&str),
}

impl ThrottlingWatch {
    /// Watches the connection to `peer` at the node that listens at `socket`, and reports with `print`.
    pub(in crate::app::frontend) fn begin(
        socket: Option<PathBuf>,
        peer: PeerName,
        name: &str,
        print: fn(&str),
    ) -> Self {
        let running = Arc::new(());
        // A node in this process has no socket, and logs its fault to the same terminal.
        if let Some(socket) = socket {
            let watcher = Watcher { socket, peer, name: name.into(), print };
            let running = Arc::downgrade(&running);
            // Without a thread, the command runs without the report.
            let _ = on_thread::detach(move || watcher.run(&running));
        }
        ThrottlingWatch { _running: running }
    }
}

impl Watcher {
    fn run(mut self, running: &Weak<()>) {
        let mut pause = PAUSES.first;
        thread::sleep(pause);
        while running.strong_count() > 0 {
            pause = PAUSES.after(pause);
            // The node may be restarting, or have too many clients.
            if let Ok(Some(why)) = self.ask() {
                (self.print)(&format!("the connection to {} is slow: {why}", self.name));
                pause = REPEAT_PAUSE;
            }
            thread::sleep(pause);
        }
    }

    /// Returns the cause and the remedy, if the connection is throttled.
    fn ask(&mut self) -> Result<Option<String>, CtlError> {
        let connect = || ControlClient::connect(self.socket.clone());
        if !matches!(self.peer, PeerName::Id(_)) {
            let resolved = connect()?.upgrade(&Upgrade::Resolve(self.peer.clone()))?;
            self.peer = resolved.value.text("peerId").parse()?;
        }
        let id = self.peer.to_string();
        let answer = connect()?.ask(&Object::command("peers"))?.value;
        let entry = answer.list("peers").iter().find(|entry| entry.text("peerId") == id);
        Ok(entry.filter(|entry| entry.has("throttled")).map(|entry| entry.text("throttled").into()))
    }
}
