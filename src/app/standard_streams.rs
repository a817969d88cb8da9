//! Output functions for the subcommands. Unlike `println!` and `eprintln!`, they do not panic when a write
//! fails, as on a full disk.

use std::{
    fmt::Display,
    io::{self, IsTerminal, Write},
    sync::Arc,
    thread,
};

use warren_base::on_thread;
use warren_model::{error_stream::print_error, features};

use crate::app::limits::SILENT_WAIT;

/// Prints a text to standard output. A closed pipe is not an error, since a reader such as `head` has then
/// read enough.
///
/// # Errors
/// The text was not written, or not all of it.
pub(crate) fn print(text: &str) -> io::Result<()> {
    match write(text) {
        Err(e) if e.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Writes to standard output, for callers that exit when the reader has closed the pipe.
///
/// # Errors
/// Any error of the write, including `BrokenPipe`.
pub(crate) fn write(bytes: impl AsRef<[u8]>) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(bytes.as_ref()).and_then(|()| output.flush())
}

/// A guard that a command holds while it waits. Dropping it cancels the message of [`waiting`].
pub(crate) struct Waiting {
    _alive: Option<Arc<()>>,
}

/// Prints what a command is waiting for, if the wait takes long and standard error is a terminal.
pub(crate) fn waiting(what: &dyn Display) -> Waiting {
    // The commands that wait are almost all clients of the control socket, so other builds omit the message.
    let alive = (features::CONTROL.is_built && io::stderr().is_terminal()).then(|| Arc::new(()));
    if let Some(alive) = alive.clone() {
        let line = format!("waiting for {what}");
        // If no thread can be started, the command waits without the message.
        let _ = on_thread::detach(move || {
            thread::sleep(SILENT_WAIT);
            // The other reference is the guard's, so the command is still waiting.
            if Arc::strong_count(&alive) > 1 {
                print_error(&line);
            }
        });
    }
    Waiting { _alive: alive }
}
