//! The means by which the library starts another program. It cannot do that by itself, so that an embedded node
//! never does.

use std::{io, os::fd::BorrowedFd};

use rustix::process::Pid;

/// A function that starts a command in its own process group, with one extra `NAME=VALUE` in its environment,
/// and with the two files as standard input and output.
///
/// The binary supplies it. A node gets it only to start the runner of `warren exec`.
pub(crate) type Spawn = fn(&[String], &str, [BorrowedFd<'_>; 2]) -> io::Result<Pid>;
