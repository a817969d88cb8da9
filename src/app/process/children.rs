//! Starts other programs for `warren ssh` and `warren serve`. `main` passes these functions to the library,
//! which cannot start a process by itself.
//!
//! The words of a command are strings in which bytes that are not UTF-8 are escaped. `decode` restores them.

use std::{
    io,
    os::{fd::BorrowedFd, unix::process::CommandExt as _},
    process::Command,
};

use rustix::process::Pid;

use super::os_text::decode;

/// Replaces this process by ssh, and returns only if that fails. The first of `words` is the program's name,
/// and the others are its arguments.
pub(crate) fn ssh(words: &[String]) -> io::Error {
    Command::new("ssh").args(words.iter().skip(1).map(decode)).exec()
}

/// Starts the command `words` in its own process group, with the given standard input and output. `variable`
/// is a `NAME=VALUE` to add to its environment. This is the `Spawn` function of `app/frontend/ctl`.
pub(crate) fn spawn(
    words: &[String],
    variable: &str,
    [input, output]: [BorrowedFd<'_>; 2],
) -> io::Result<Pid> {
    let (program, args) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let child = Command::new(decode(program))
        .args(args.iter().map(decode))
        .envs(variable.split_once('='))
        .stdin(input.try_clone_to_owned()?)
        .stdout(output.try_clone_to_owned()?)
        .process_group(0)
        .spawn()?;
    Ok(Pid::from_child(&child))
}
