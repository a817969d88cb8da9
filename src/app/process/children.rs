//! Starts other programs for commands such as `warren ssh` and `warren serve`. `main` passes these functions to
//! the library, which cannot start a process by itself.
//!
//! The words of a command are strings in which bytes that are not UTF-8 are escaped. `decode` restores them.

use std::{
    ffi::{CString, OsStr},
    fs, io,
    os::{
        fd::BorrowedFd,
        unix::{ffi::OsStrExt, process::CommandExt as _},
    },
    process::Command,
    ptr,
};

use rustix::{
    io::Errno,
    process::{self, Pid},
    thread::{self, UnshareFlags},
};
use warren::entry::InitCalls;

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
/// is a `NAME=VALUE` to add to its environment. This is the `Spawn` function of `src/app/spawn.rs`.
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

/// The operations of a job's init, which has a single thread while it calls them.
pub(crate) const INIT_CALLS: InitCalls = InitCalls { unshare, fork, start: start_job };

fn unshare(namespaces: UnshareFlags) -> io::Result<()> {
    // SAFETY: the process has no other thread, which could use its files.
    Ok(unsafe { thread::unshare_unsafe(namespaces) }?)
}

fn fork() -> io::Result<Option<Pid>> {
    close_descriptors_at_exec()?;
    // SAFETY: the process has no other thread, which could hold a lock in the child.
    let child = unsafe { libc::fork() };
    match child {
        ..0 => Err(io::Error::last_os_error()),
        0 => leave_session_keyring().map(|()| None),
        _ => Ok(Pid::from_raw(child)),
    }
}

/// Keeps the descriptors that the node has inherited, as from a start script, from the programs of this process.
fn close_descriptors_at_exec() -> io::Result<()> {
    for entry in fs::read_dir("/proc/self/fd")? {
        if let Some(number) = entry?.file_name().to_str().and_then(|name| name.parse().ok())
            && number > libc::STDERR_FILENO
        {
            // SAFETY: this takes no pointer, and closes nothing in this process.
            unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
    Ok(())
}

/// Replaces the session keyring, which has the keys of the login that has started the node, by an empty one.
fn leave_session_keyring() -> io::Result<()> {
    let operation = libc::c_ulong::from(libc::KEYCTL_JOIN_SESSION_KEYRING);
    // SAFETY: a null pointer asks for a keyring without a name.
    if unsafe { libc::syscall(libc::SYS_keyctl, operation, ptr::null::<libc::c_char>()) } >= 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    // The kernel has no keyrings, or a container forbids them to the job too.
    if matches!(Errno::from_io_error(&error), Some(Errno::NOSYS | Errno::PERM)) { Ok(()) } else { Err(error) }
}

/// Starts the program of a job in a session of its own, with only the variables that `command` sets.
fn start_job(mut command: Command, has_terminal: bool) -> io::Result<Pid> {
    let mut words = vec![CString::new(command.get_program().as_bytes())?];
    for argument in command.get_args() {
        words.push(CString::new(argument.as_bytes())?);
    }
    let mut variables = Vec::new();
    for (name, value) in command.get_envs() {
        variables.push(CString::new([name, value.unwrap_or_default()].map(OsStr::as_bytes).join(&b'='))?);
    }
    let execute = move || {
        process::setsid()?;
        if has_terminal {
            process::ioctl_tiocsctty(rustix::stdio::stdout())?;
        }
        // A node under nohup, or in the background of a script, ignores these signals, and a job would inherit that.
        for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
            // SAFETY: this installs no handler.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        let [words, variables] = [&words, &variables]
            .map(|texts| texts.iter().map(|text| text.as_ptr()).chain([ptr::null()]).collect::<Vec<_>>());
        // std would call execvp(3), which in glibc gives a file that the kernel refuses to /bin/sh.
        // SAFETY: both lists end with a null pointer, and their strings outlive the call.
        unsafe { libc::execve(words[0], words.as_ptr(), variables.as_ptr()) };
        Err(io::Error::last_os_error())
    };
    // SAFETY: the parent has no other thread, so the child may allocate.
    unsafe { command.pre_exec(execute) };
    Ok(Pid::from_child(&command.spawn()?))
}
