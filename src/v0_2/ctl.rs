//! The clients of a control socket, with the types of 0.2.

use std::os::unix::net::UnixStream;

use super::cli::Subscribe;
use crate::face::ctl::{CtlError, OwnNode, print_room};

/// Prints the messages of a room.
///
/// # Errors
/// Fewer messages than asked for came in time, or the node has ended.
pub fn subscribe(args: Subscribe, start: fn(OwnNode) -> Result<UnixStream, String>) -> Result<(), CtlError> {
    print_room(args.into(), start)
}
