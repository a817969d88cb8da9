//! Writes to standard error, for the logger and for error messages.
//!
//! A write blocks if the reader stops reading. A node must not hang for that reason, so it calls
//! [`detach_errors`] to move the writes to a background thread.

use std::{
    io::{self, Write},
    sync::{Arc, OnceLock},
};

use warren_base::{errands::Errands, files::os_text, limits::ERRAND_PATIENCE, spelling::unprintable};

use crate::redaction::hide_secrets;

/// The background writer, a queue of closures with a thread that runs them. It is set only in a process that
/// runs a node. Other commands block on the reader instead, and lose no lines.
static ERRORS: OnceLock<Arc<Errands>> = OnceLock::new();

/// Writes to standard error. Returns `false` if the text was dropped because the queue is full.
pub fn write_error(text: String) -> bool {
    // There is no other place to report a failure; the exit code remains.
    let write = move || drop(io::stderr().write_all(text.as_bytes()));
    let Some(errors) = ERRORS.get() else {
        write();
        return true;
    };
    errors.run(Box::new(write))
}

/// Moves all further writes to a background thread, so that standard error cannot block this process.
pub fn detach_errors() {
    ERRORS.get_or_init(|| Errands::new(ERRAND_PATIENCE));
}

/// Whether the background writer has fallen behind.
pub fn are_errors_blocked() -> bool {
    ERRORS.get().is_some_and(|errors| errors.is_behind())
}

/// Waits briefly for queued lines to be written. Called before the process exits.
pub fn flush_errors() {
    if let Some(errors) = ERRORS.get() {
        errors.wait();
    }
}

/// Prints one line to standard error. The message may quote any input, so characters that would start a new line or
/// control the terminal are escaped, and secrets are hidden.
pub fn print_error(message: &str) {
    let mut line = String::from("warren: ");
    for c in hide_secrets(&os_text::shown(message)).chars() {
        if unprintable(c) {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line.push('\n');
    write_error(line);
}
