//! Standard error, whose reader may stop reading.

use std::{
    io::{self, Write},
    sync::{Arc, OnceLock},
};

use crate::base::{errands::Errands, limits};

/// Writes standard error in the process of a node. A command waits for its reader instead, and loses no line.
static ERRORS: OnceLock<Arc<Errands>> = OnceLock::new();

/// Writes to standard error. Returns `false` if the text is dropped, because too many wait for the reader.
pub(crate) fn write_error(text: String) -> bool {
    // There is no other place to report a failure; the exit code remains.
    let write = move || drop(io::stderr().write_all(text.as_bytes()));
    let Some(errors) = ERRORS.get() else {
        write();
        return true;
    };
    errors.run(Box::new(write))
}

/// From now on, standard error cannot hold up this process.
pub(crate) fn detach_errors() {
    ERRORS.get_or_init(|| Errands::new(limits::ERRAND_PATIENCE));
}

pub(crate) fn are_errors_blocked() -> bool {
    ERRORS.get().is_some_and(|errors| errors.is_behind())
}

/// Gives the lines that wait a last moment before the process ends.
pub(crate) fn flush_errors() {
    ERRORS.get().inspect(|errors| errors.wait());
}
