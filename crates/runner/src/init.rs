//! The first process of a job, which confines the job, starts its program, and ends all that is left of it.
//!
//! The runner starts it as `warren job-init`, with the job's outputs as its own, and with a socket as its input:
//!
//! ```text
//! runner                                    init
//! the program's input, and a Launch    ->
//!                                      <-   Start, with the reason if it has failed
//! the number of a signal ...           ->
//!                                      <-   Exit, when no process is left
//! ```
//!
//! If the socket closes, the runner is dead, and init kills the job. In a confined job, init is the first process of
//! a PID namespace, so the kernel kills the job even if init is killed too. Its parent stays outside, and passes on
//! the devices that are plugged in.

use std::{
    env,
    ffi::OsStr,
    fs,
    io::{self, Read, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{ffi::OsStrExt, net::UnixStream, process::CommandExt},
    },
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use prost::Message;
use rustix::{
    io::Errno,
    process::{self, DumpableBehavior, Gid, Pid, Signal, Uid, WaitOptions},
    thread::{self, CapabilitySet, CapabilitySets, UnshareFlags},
};
use socket2::Socket;
use warren_base::on_thread;

use crate::{
    Account,
    devices::Devices,
    executable::Executable,
    layout::Layout,
    passing,
    places::SHARING_HINT,
    privacy::Visitor,
    processes,
    streams::ProgramStreams,
    view,
    wire::{Exit, path_of},
};

/// The only argument with which `warren` is the init of a job.
pub const INIT_ARGUMENT: &str = "job-init";

const REMEDIES: &str = "its owner can allow user namespaces, run 'warren runner --user NAME' as root, or let jobs \
    see everything with the node's option --unconfined-jobs";

/// The operations that need unsafe code. The binary supplies them.
pub struct InitCalls {
    /// Enters new namespaces.
    pub unshare: fn(UnshareFlags) -> io::Result<()>,
    /// Forks. Returns the child's ID in the parent, and `None` in the child. The child's programs inherit neither the
    /// session keyring nor any descriptor but the standard ones.
    pub fork: fn() -> io::Result<Option<Pid>>,
    /// Starts a program in a session of its own. The flag makes its output the session's terminal.
    pub start: fn(Command, bool) -> io::Result<Pid>,
}

/// Describes how to start a program. Its paths are those that the job sees.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(crate) struct Launch {
    #[prost(bytes = "vec", tag = "1")]
    pub program: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub arguments: Vec<Vec<u8>>,
    /// The whole environment, as `NAME=VALUE`.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub variables: Vec<Vec<u8>>,
    #[prost(bytes = "vec", tag = "4")]
    pub work_dir: Vec<u8>,
    /// The user of the job, if that is not the runner's.
    #[prost(message, optional, tag = "5")]
    pub account: Option<Account>,
    #[prost(bool, tag = "6")]
    pub has_terminal: bool,
    /// What the job sees of the board. `None` if the job is not confined.
    #[prost(message, optional, tag = "7")]
    pub(crate) layout: Option<Layout>,
}

#[derive(prost::Message)]
#[prost(skip_debug)]
struct Start {
    #[prost(string, optional, tag = "1")]
    failure: Option<String>,
}

/// The runner's handle to an init.
pub(crate) struct Init {
    pub pid: Pid,
    socket: UnixStream,
}

impl Init {
    /// Starts an init in a job's folder. With `inotify`, it watches the devices.
    pub(crate) fn spawn(dir: &Path, streams: ProgramStreams, inotify: Option<&OwnedFd>) -> io::Result<Self> {
        let ProgramStreams { input, output, errors } = streams;
        let (socket, theirs) = UnixStream::pair()?;
        let mut files = vec![Socket::from(input)];
        files.extend(inotify.map(OwnedFd::try_clone).transpose()?.map(Socket::from));
        passing::pass(socket.as_fd(), b"\n", &files)?;
        let mut command = Command::new(own_program());
        command.arg(INIT_ARGUMENT).env_clear().current_dir(dir).process_group(0);
        let child = command.stdin(OwnedFd::from(theirs)).stdout(output).stderr(errors).spawn()?;
        Ok(Init { pid: Pid::from_child(&child), socket })
    }

    /// Has the init start the program.
    pub(crate) fn launch(&self, launch: &Launch) -> io::Result<()> {
        send(&self.socket, launch)?;
        receive::<Start>(&self.socket)?.failure.map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    /// Sends a signal to the program's process group, as a terminal does.
    pub(crate) fn signal(&self, signal: Signal) {
        // The job may have just ended.
        let _ = (&self.socket).write_all(&[signal.as_raw() as u8]);
    }

    /// Waits until the job has no process left. Returns `None` if the init was killed.
    pub(crate) async fn exit(&self) -> Option<Exit> {
        let socket = self.socket.try_clone().ok()?;
        on_thread::run(move || receive(&socket).ok()).await.ok()?
    }
}

/// Runs this process as the init of a job. It must have no other thread.
pub fn run_init(calls: &InitCalls) -> ExitCode {
    // The runner notices a failure, as the end of the socket.
    if serve(calls).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn serve(calls: &InitCalls) -> io::Result<()> {
    let runner = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut passed = Vec::new();
    passing::take(runner.as_fd(), &mut [0], &mut passed)?;
    let mut passed = passed.into_iter().map(OwnedFd::from);
    let input = passed.next().ok_or(io::ErrorKind::InvalidInput)?;
    let launch: Launch = receive(&runner)?;
    let fail = |why| send(&runner, &Start { failure: Some(why) });
    // The pipe closes when the real init ends.
    let (ended, running) = io::pipe()?;
    if let Some(layout) = &launch.layout {
        let visitor = Visitor::new(launch.account.as_ref());
        match confine(layout, &visitor, passed.next(), calls) {
            Ok(None) => {}
            Ok(Some((init, devices))) => {
                drop(input);
                drop(running);
                devices.follow_until(ended);
                return Ok(process::waitpid(Some(init), WaitOptions::empty()).map(drop)?);
            }
            Err(e) => {
                return fail(format!(
                    "the board cannot confine jobs, since it refuses namespaces ({e}); {REMEDIES}"
                ));
            }
        }
    }
    let program = match drop_privileges(&launch).and_then(|()| start(&launch, input, calls)) {
        Ok(program) => program,
        Err(e) => return fail(e.to_string()),
    };
    let exit = supervise(program, &runner);
    end_job(program);
    send(&runner, &exit?)
}

/// Forks the real init, in new namespaces and in the job's view of the files. The parent gets the child's ID, and the
/// devices to follow.
fn confine<'a>(
    layout: &'a Layout,
    visitor: &'a Visitor,
    inotify: Option<OwnedFd>,
    calls: &InitCalls,
) -> io::Result<Option<(Pid, Devices<'a>)>> {
    let user = process::geteuid();
    let group = process::getegid();
    let mut namespaces = UnshareFlags::NEWNS | UnshareFlags::NEWPID | UnshareFlags::NEWIPC;
    namespaces.set(UnshareFlags::NEWUSER, !user.is_root());
    (calls.unshare)(namespaces)?;
    if !user.is_root() {
        // The job keeps the user's IDs, and its groups still give access to devices.
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{0} {0} 1", user.as_raw()))?;
        fs::write("/proc/self/gid_map", format!("{0} {0} 1", group.as_raw()))?;
    }
    view::prepare()?;
    let devices = Devices::new(layout, visitor, inotify)?;
    if let Some(init) = (calls.fork)()? {
        return Ok(Some((init, devices)));
    }
    (calls.unshare)(UnshareFlags::NEWNS)?;
    view::enter(layout, visitor)?;
    Ok(None)
}

/// Becomes the user of the job. The calls are for one thread, which is the only one so far.
fn drop_privileges(launch: &Launch) -> io::Result<()> {
    if let Some(account) = &launch.account {
        thread::set_thread_groups(
            &account.groups.iter().map(|group| Gid::from_raw(*group)).collect::<Vec<_>>(),
        )?;
        thread::set_thread_gid(Gid::from_raw(account.group))?;
        thread::set_thread_uid(Uid::from_raw(account.user))?;
    }
    if launch.layout.is_some() {
        let none = CapabilitySet::empty();
        thread::set_capabilities(
            None,
            CapabilitySets { effective: none, permitted: none, inheritable: none },
        )?;
        thread::set_no_new_privs(true)?;
        // The job must not reach this process's socket and program through /proc.
        process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    }
    Ok(())
}

fn start(launch: &Launch, input: OwnedFd, calls: &InitCalls) -> io::Result<Pid> {
    processes::adopt_orphans();
    let program = path_of(&launch.program);
    let mut command = Command::new(program);
    command.args(launch.arguments.iter().map(|argument| OsStr::from_bytes(argument))).stdin(input);
    for variable in &launch.variables {
        let mut parts = variable.splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
        command.env(parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    }
    env::set_current_dir(path_of(&launch.work_dir))
        .and_then(|()| (calls.start)(command, launch.has_terminal))
        .map_err(|e| explain_start_failure(e, program, launch.layout.is_some()))
}

/// Reports the program's start, passes signals on to it, and waits for its end. Orphans are reaped meanwhile.
fn supervise(program: Pid, runner: &UnixStream) -> io::Result<Exit> {
    let mut signals = runner.try_clone()?;
    on_thread::detach(move || {
        let mut number = [0];
        while signals.read_exact(&mut number).is_ok() {
            // The group may have just exited.
            let _ = Signal::from_named_raw(number[0].into())
                .map(|signal| process::kill_process_group(program, signal));
        }
        end_job(program);
    })?;
    send(runner, &Start::default())?;
    loop {
        match process::wait(WaitOptions::empty()) {
            Ok(Some((child, status))) if child == program => {
                let code = status.exit_status().unwrap_or(0) as u32;
                return Ok(Exit {
                    code,
                    signal: status.terminating_signal().unwrap_or(0) as u32,
                    ..Exit::default()
                });
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(e) => return Err(e.into()),
        }
    }
}

/// Kills and reaps all other processes of the job.
fn end_job(program: Pid) {
    // For the first process of a PID namespace, its own ID as a group means all other processes of the namespace.
    let own_id = process::getpid();
    processes::kill_all(if own_id.is_init() { own_id } else { program });
}

/// Explains why the kernel has refused to start a program that exists.
fn explain_start_failure(error: io::Error, program: &Path, is_confined: bool) -> io::Error {
    let executable = fs::File::open(program).and_then(|file| Executable::read(&file)).unwrap_or_default();
    let hint = if is_confined { format!(" ({SHARING_HINT})") } else { String::new() };
    io::Error::other(match (Errno::from_io_error(&error), executable.loader) {
        (Some(Errno::NOENT), Some(loader)) if executable.architecture.is_none() => {
            format!(
                "the board lacks '{loader}', which has to run it; check its first line, and that lines end without CR{hint}"
            )
        }
        (Some(Errno::NOENT), Some(loader)) => {
            format!(
                "the board lacks '{loader}', which has to load it; install that, or build for a musl target{hint}"
            )
        }
        (Some(Errno::NOEXEC), _) => {
            format!(
                "the board does not run programs for {}",
                executable.architecture.unwrap_or("that processor")
            )
        }
        (Some(Errno::ACCESS), _) => {
            format!(
                "{error}; the directory for jobs may be mounted with noexec, or closed to the user of jobs"
            )
        }
        _ => error.to_string(),
    })
}

fn send(mut socket: &UnixStream, message: &impl Message) -> io::Result<()> {
    let bytes = message.encode_to_vec();
    socket.write_all(&[&(bytes.len() as u32).to_ne_bytes()[..], &bytes].concat())
}

fn receive<M: Message + Default>(mut socket: &UnixStream) -> io::Result<M> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut bytes = Vec::new();
    socket.take(u32::from_ne_bytes(length).into()).read_to_end(&mut bytes)?;
    M::decode(&bytes[..]).map_err(io::Error::other)
}

/// Returns the path by which this program can start itself.
pub fn own_program() -> PathBuf {
    // The program's file may have been replaced or removed by an upgrade.
    env::current_exe().ok().filter(|path| path.exists()).unwrap_or("/proc/self/exe".into())
}
