//! Prints the messages of `warren exec` itself, as opposed to the output of its program.

use crate::base::standard_streams::print_error;

/// Prints one message.
pub(super) fn print(message: &str) {
    print_error(message);
}
