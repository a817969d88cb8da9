//! Implements `warren runner`, the process that runs a board's jobs, one at a time.
//!
//! The node checks the permissions and queues the callers (see `control::runners`). The runner gets the socket
//! of each job from it. It is a process of its own so that it can run as another user, can adopt the orphans of
//! a job, and can clean up after a node that was killed.

mod account;
mod cache;
mod processes;
mod report;
mod supervision;
mod workspace;

use std::{
    env,
    ffi::OsStr,
    fs,
    io::{self, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{ffi::OsStrExt, net::UnixStream},
    },
    path::{self, Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use prost::Message;
use rustix::{io::Errno, process::Pid};
use smol::future::block_on;

pub use self::account::Account;
use self::{
    processes::{JOB_VARIABLE, Processes},
    report::Report,
    supervision::Pipes,
    workspace::{JobDir, Workspace},
};
use super::{
    executable::Executable,
    wire::{self, FrameReader, FrameWriter, Job, Kind},
};
use crate::{
    app::{
        cli::Runner as Options,
        frontend::{
            control::{passing, runners::OWN_RUNNER_VARIABLE},
            ctl::{
                CtlError, any::explain_old_node, client::ControlClient, forward::reconnect, sockets::connect,
            },
            json::Object,
        },
    },
    base::{
        files::os_text,
        model::{limits::PEER_ID_CHARS, spelling},
        mutex::Mutex,
        on_thread,
        signals::Signals,
        standard_streams::print_error,
    },
};

/// A function that starts the program of a job in a session of its own, and as the account's user if there is
/// one. The binary supplies it.
pub type StartJob = fn(Command, Option<&Account>) -> io::Result<Pid>;

/// Default size of the cache. It holds the debug builds of the tests of a large workspace.
const CACHE_BYTES: u64 = 1 << 30;

/// Maximum length of a job's command in the log.
const LOGGED_COMMAND_BYTES: usize = 200;

/// The variables that a job inherits from the runner. Others may hold the node's secrets.
const INHERITED: [&str; 4] = ["PATH", "LANG", "TZ", "QEMU_LD_PREFIX"];

/// Held while a job is started or its end is recorded, and for ever once the runner has been told to stop. So no
/// process starts after the last cleanup, and a job that the stop has killed is not reported as complete.
static NOT_STOPPING: Mutex<()> = Mutex::new(());

struct Runner {
    dir: PathBuf,
    cache_bytes: u64,
    account: Option<Account>,
    start_job: StartJob,
    /// `None` until the directory could be opened. Each job tries again, and its caller learns of a failure.
    workspace: Option<Workspace>,
    processes: Processes,
}

/// A job whose program is running.
struct Started {
    job: Job,
    dir: JobDir,
    program: Pid,
    pipes: Pipes,
}

/// Runs jobs until a signal arrives or, for a node's own runner, until that node stops.
pub(crate) fn run_jobs(options: Options, start_job: StartJob) -> Result<(), CtlError> {
    let mut runner = Runner::new(&options, start_job)?;
    if env::var_os(OWN_RUNNER_VARIABLE).is_some() {
        let node = io::stdin().as_fd().try_clone_to_owned().map_err(CtlError::Stdio)?;
        // Opening the directory cleans up after a runner that was killed. A failure is reported with each job.
        let _ = runner.workspace();
        runner.serve(&node.into());
        return Ok(());
    }
    let user = runner.account.as_ref().map_or(rustix::process::geteuid().as_raw(), |account| account.user);
    let mut attach = || -> Result<ControlClient, CtlError> {
        let mut client = connect(options.control.clone())?;
        client
            .upgrade_to(Object::new().text("upgrade", "runner").number("user", user))
            .map_err(explain_old_node)?;
        Ok(client)
    };
    runner.workspace().map_err(|e| CtlError::Failed(e.to_string()))?;
    let mut next_client = Some(attach()?);
    print_error(&format!("running jobs in '{}'", os_text::encode(&runner.dir)));
    while let Some(client) = next_client {
        runner.serve(&client.into_stream()?.into_inner());
        next_client = reconnect(&mut attach, &|| false);
    }
    Ok(())
}

impl Runner {
    fn new(options: &Options, start_job: StartJob) -> Result<Self, CtlError> {
        let cache_bytes = match &options.cache {
            Some(value) => spelling::size(value, 0)
                .ok_or_else(|| CtlError::Usage(format!("--cache '{value}' is not a size, as 500M or 2G")))?,
            None => CACHE_BYTES,
        };
        let account = options.user.as_deref().map(Account::find).transpose().map_err(CtlError::Usage)?;
        let dir = options.dir.as_ref().map(os_text::decode).or_else(default_dir);
        let dir = dir.and_then(|dir| path::absolute(dir).ok());
        let dir = dir.ok_or_else(|| CtlError::Usage("there is no directory for jobs; give --dir".into()))?;
        let setup_error = |e: io::Error| CtlError::Failed(format!("cannot run jobs: {e}"));
        let processes = Processes::new().map_err(setup_error)?;
        clean_up_at_signal().map_err(setup_error)?;
        Ok(Runner { dir, cache_bytes, account, start_job, workspace: None, processes })
    }

    /// Runs jobs until the connection to the node closes.
    fn serve(&mut self, mut node: &UnixStream) {
        // One byte asks the node for one job.
        while node.write_all(b"\n").is_ok() {
            let mut peer = [0; PEER_ID_CHARS];
            let mut sockets = Vec::new();
            let length = loop {
                match passing::take(node.as_fd(), &mut peer, &mut sockets) {
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    length => break length.unwrap_or(0),
                }
            };
            let peer = String::from_utf8_lossy(&peer[..length]);
            if let Some(socket) = sockets.pop()
                && let Err(e) = self.run(&peer, OwnedFd::from(socket).into())
            {
                print_error(&format!("a job of {peer} has failed: {e}"));
            }
        }
        workspace::remove_job_dirs();
    }

    /// Runs one job. When this returns, the job has no process left. Its last output and its results may still
    /// be on their way while the next job runs.
    fn run(&mut self, peer: &str, socket: UnixStream) -> io::Result<()> {
        let (mut reader, writer) = wire::open(socket)?;
        let Started { job, dir, program, pipes } = match self.start(peer, &mut reader, &writer) {
            Ok(started) => started,
            Err(e) => {
                self.trim_cache();
                // The caller may be gone. If it is not, closing the socket now could discard the reason.
                let _ = writer.send(Kind::Declined, e.to_string().as_bytes());
                on_thread::detach(move || while reader.next().is_ok() {})?;
                return Err(e);
            }
        };
        let began = Instant::now();
        print_error(&format!("a job of {peer} has started: {}", describe(&job)));
        let limit = (job.timeout_ms > 0).then(|| Duration::from_millis(job.timeout_ms));
        let owner = self.account.as_ref().map(|account| account.user);
        let Pipes { input, outputs } = pipes;
        let work_dir = dir.work();
        // If the caller is gone, the supervision notices that.
        let _ = writer.send(Kind::Started, &[]);
        let supervised = Report::begin(writer.clone(), outputs, dir, job.results, owner).and_then(|report| {
            Ok((supervision::supervise(program, input, reader, writer, limit, &self.processes)?, report))
        });
        self.processes.kill_job(program, &work_dir);
        self.trim_cache();
        let _not_stopping = NOT_STOPPING.lock();
        let ((exit, _open_input), report) = supervised?;
        let ending = match exit.signal {
            _ if exit.is_timed_out => "was killed at its time limit".into(),
            _ if exit.is_abandoned => "was killed, because its caller is gone".into(),
            0 => format!("has ended with status {}", exit.code),
            signal => format!("was ended by signal {signal}"),
        };
        print_error(&format!("the job of {peer} {ending}, after {} ms", began.elapsed().as_millis()));
        report.finish(exit);
        Ok(())
    }

    /// Receives a job and its files, and starts its program.
    fn start(&mut self, peer: &str, reader: &mut FrameReader, writer: &FrameWriter) -> io::Result<Started> {
        let job = match reader.next()? {
            (Kind::Job, payload) => Job::decode(payload).map_err(|_| wire::violation())?,
            _ => return Err(wire::violation()),
        };
        let account = self.account.clone();
        let dir = self.workspace()?.prepare(&job, account.as_ref(), reader, writer)?;
        let path = dir.work().join(OsStr::from_bytes(&job.files[0].path));
        let mut command = command(&job, &path, &dir, peer);
        command.envs(account.as_ref().map(|account| ("USER", &account.name)));
        let pipes = Pipes::connect(&mut command)?;
        let _not_stopping = NOT_STOPPING.lock();
        let program =
            (self.start_job)(command, account.as_ref()).map_err(|e| explain_start_failure(e, &path))?;
        Ok(Started { job, dir, program, pipes })
    }

    fn workspace(&mut self) -> io::Result<&mut Workspace> {
        // A directory that was deleted meanwhile is created again.
        let workspace = match self.workspace.take().filter(Workspace::exists) {
            Some(workspace) => workspace,
            None => Workspace::open(&self.dir, self.cache_bytes).map_err(|e| {
                io::Error::other(format!(
                    "the directory for jobs, '{}', cannot be used: {e}",
                    os_text::encode(&self.dir)
                ))
            })?,
        };
        Ok(self.workspace.insert(workspace))
    }

    fn trim_cache(&mut self) {
        if let Some(workspace) = &mut self.workspace {
            workspace.trim_cache();
        }
    }
}

/// Builds the command of a job whose program is at `path`.
fn command(job: &Job, path: &Path, dir: &JobDir, peer: &str) -> Command {
    let mut command = Command::new(path);
    command.args(job.arguments.iter().map(|argument| OsStr::from_bytes(argument))).current_dir(dir.work());
    command.env_clear();
    for name in INHERITED {
        if let Some(value) = env::var_os(name) {
            command.env(name, value);
        }
    }
    command.env("HOME", dir.work()).env("TMPDIR", dir.temporary());
    for variable in &job.variables {
        match variable.iter().position(|byte| *byte == b'=') {
            Some(at) => {
                command.env(OsStr::from_bytes(&variable[..at]), OsStr::from_bytes(&variable[at + 1..]))
            }
            None => command.env(OsStr::from_bytes(variable), dir.work()),
        };
    }
    command.env("WARREN_PEER", peer).env(JOB_VARIABLE, dir.work());
    command
}

/// Explains why the kernel has refused to start a program that exists.
fn explain_start_failure(error: io::Error, program: &Path) -> io::Error {
    let executable = fs::File::open(program).and_then(|file| Executable::read(&file)).unwrap_or_default();
    io::Error::other(match (Errno::from_io_error(&error), executable.loader) {
        (Some(Errno::NOENT), Some(loader)) if executable.architecture.is_none() => {
            format!(
                "the board lacks '{loader}', which has to run it; check its first line, and that lines end without CR"
            )
        }
        (Some(Errno::NOENT), Some(loader)) => {
            format!(
                "the board lacks '{loader}', which has to load it; install that, or build for a musl target"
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

/// Returns a job's command line for the log.
fn describe(job: &Job) -> String {
    let mut words = job.files[0].path.clone();
    for argument in &job.arguments {
        words.push(b' ');
        words.extend(argument);
    }
    words.truncate(LOGGED_COMMAND_BYTES);
    String::from_utf8_lossy(&words).into()
}

/// Starts a thread that ends the running job and this process at SIGINT, SIGTERM or SIGHUP.
fn clean_up_at_signal() -> io::Result<()> {
    let signals = Signals::stop(true)?;
    on_thread::detach(move || {
        block_on(signals.next());
        let _stopping = NOT_STOPPING.lock();
        processes::kill_descendants();
        workspace::remove_job_dirs();
        std::process::exit(0);
    })
}

fn default_dir() -> Option<PathBuf> {
    let variable = |name| env::var_os(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
    let base = if rustix::process::geteuid().is_root() {
        Some("/var/cache".into())
    } else {
        variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")))
    };
    variable("CACHE_DIRECTORY").or_else(|| Some(base?.join("warren-runner")))
}
