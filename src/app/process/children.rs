//! Starts other programs for commands such as `warren ssh` and `warren serve`. `main` passes these functions to
//! the library, which cannot start a process by itself.
//!
//! The words of a command are strings in which bytes that are not UTF-8 are escaped. `decode` restores them.

use std::{
    io,
    os::{fd::BorrowedFd, unix::process::CommandExt as _},
    process::Command,
};

use rustix::{
    process::{self, Gid, Pid, Signal, Uid},
    thread,
};
use warren::entry::Account;

use super::os_text::decode;

/// Replaces this process by a program such as ssh, and returns only if that fails. The first of `words` is the
/// program's name, and the others are its arguments.
pub(crate) fn ssh(words: &[String]) -> io::Error {
    let Some((program, args)) = words.split_first() else { return io::ErrorKind::InvalidInput.into() };
    Command::new(decode(program)).args(args.iter().map(decode)).exec()
}

/// Ends this process by SIGINT, as that signal has ended the program of its job.
pub(crate) fn raise_interrupt() {
    // SAFETY: these calls take no pointers, and the default action needs no handler.
    unsafe {
        libc::signal(libc::SIGINT, libc::SIG_DFL);
        libc::raise(libc::SIGINT);
    }
}

/// Starts the command `words` in its own process group, with the given standard input and output. `variable`
/// is a `NAME=VALUE` to add to its environment. This is the `Spawn` function of `base/spawn.rs`.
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

/// Starts the program of a job in a session of its own, and as the user of `account` if there is one. The program
/// is killed if the calling thread ends. This is the `StartJob` function of `app/frontend/jobs`.
pub(crate) fn start_job(mut command: Command, account: Option<&Account>) -> io::Result<Pid> {
    let ids = account.map(|account| {
        let groups: Vec<Gid> = account.groups.iter().map(|group| Gid::from_raw(*group)).collect();
        (Uid::from_raw(account.user), Gid::from_raw(account.group), groups)
    });
    let prepare = move || {
        process::setsid()?;
        // The child has only one thread, so these change the whole process.
        if let Some((user, group, groups)) = &ids {
            thread::set_thread_groups(groups)?;
            thread::set_thread_gid(*group)?;
            thread::set_thread_uid(*user)?;
        }
        // This comes last, because a change of the user clears it.
        process::set_parent_process_death_signal(Some(Signal::KILL))?;
        // A node under nohup, or in the background of a script, ignores these signals, and a job would inherit that.
        for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
            // SAFETY: this installs no handler.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        Ok(())
    };
    // SAFETY: `prepare` only makes system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(prepare) };
    Ok(Pid::from_child(&command.spawn()?))
}
