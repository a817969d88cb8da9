//! Prints the messages of `warren exec` itself, as opposed to the output of its program.
//!
//! They go to standard error, or with `--report` to a file of JSON lines. That file also has the program's exit
//! code, so that another program can tell it from the codes of warren.

use std::{fs::File, io::Write, sync::OnceLock};

use warren_base::{files::os_text, mutex::Mutex};
use warren_model::{error_stream::print_error, redaction::hide_secrets};

use crate::app::frontend::{ctl::CtlError, json::Object};

/// The file of `--report`. It is global, since a process runs only one command.
static REPORT: OnceLock<Mutex<File>> = OnceLock::new();

/// Sends all further messages to a file.
pub(super) fn report_to(path: &str) -> Result<(), CtlError> {
    let file = File::create(os_text::decode(path))
        .map_err(|e| CtlError::Usage(format!("--report '{path}' cannot be written: {e}")))?;
    REPORT.get_or_init(|| Mutex::new(file));
    Ok(())
}

/// Prints one message.
pub(in crate::app::frontend::jobs) fn print(message: &str) {
    let text = hide_secrets(&os_text::shown(message));
    if !report(Object::event("notice").text("message", &text)) {
        print_error(message);
    }
}

/// Records that `code` is the exit code of the program, or stands for the signal that has ended it.
pub(super) fn record_exit(peer: &str, name: &str, code: u8) {
    report(Object::event("exited").text("peerId", peer).text("name", name).number("code", code));
}

/// Returns whether the line was written to a report.
fn report(line: Object) -> bool {
    REPORT.get().is_some_and(|file| file.lock().write_all((line.line() + "\n").as_bytes()).is_ok())
}
