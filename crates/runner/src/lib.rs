//! The process that runs a board's jobs, one at a time, and the [`wire`] protocol between it and a job's caller.
//!
//! A confined job sees only what it was given, and none of its processes outlasts it. This crate knows no peers, rooms or
//! commands.
//!
//! The node checks the permissions and queues the callers. The runner gets the socket
//! of each job from it. It is a process of its own so that it can run as another user, can adopt the orphans of
//! a job, and can clean up after a node that was killed. A job passes through these modules:
//!
//! 1. `plan` checks where its files belong.
//! 2. `download` receives those that the `cache` lacks.
//! 3. `folder` copies them into the job's folder, in the `workspace`.
//! 4. `layout` lists what it sees of the board, without the entries that a `survey` finds and `privacy` rules out.
//!    The folders in which such entries can appear are replaced by a `mirror`.
//! 5. `launch` and `streams` prepare the start, and `init` starts the program, in the job's own `view` of the files
//!    and the `devices`.
//! 6. `supervision` passes input and signals and watches the disk's `space`, and `report` returns outputs and results.
//! 7. `processes` kills what is left.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]

mod account;
mod cache;
mod devices;
mod download;
mod executable;
mod folder;
mod init;
mod launch;
mod layout;
mod mirror;
mod mounts;
pub mod passing;
pub mod places;
mod plan;
mod privacy;
mod processes;
mod report;
mod settings;
mod space;
mod streams;
mod supervision;
mod survey;
mod users;
mod view;
pub mod wire;
mod workspace;

use std::{
    io::{self, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use async_signal::{Signal as Caught, Signals};
use futures::StreamExt;
use prost::Message;
use rustix::{
    fs::inotify::{self, CreateFlags},
    process::Signal,
};
use smol::future::block_on;
use warren_base::{files::os_text, mutex::Mutex, on_thread};
use warren_model::{error_stream::print_error, limits::PEER_ID_CHARS, redaction::excerpt};

pub use self::{
    account::{Account, NOBODY, default_confined_user},
    executable::Executable,
    init::{INIT_ARGUMENT, InitCalls, own_program, run_init},
    settings::RunnerSettings,
    users::User,
};
use self::{
    download::Download,
    init::Init,
    layout::Layout,
    privacy::Visitor,
    report::{Report, Reporter},
    space::{HistoryLock, Reserve},
    streams::Streams,
    wire::{Exit, FrameReader, FrameWriter, Job, Kind},
    workspace::Workspace,
};

/// Maximum length of a job's program in the log.
const LOGGED_PROGRAM_CHARS: usize = 200;

/// How long the last job's folder is kept without a further job. The tests of one run follow each other closely.
const SPARE_TIME: Duration = Duration::from_secs(30);

/// Held while a job is started or its end is recorded, and for ever once the runner has been told to stop. So no
/// process starts after the last cleanup, and a job that the stop has killed is not reported as complete.
static NOT_STOPPING: Mutex<()> = Mutex::new(());

/// Runs the jobs that a node passes to it.
pub struct Runner {
    dir: PathBuf,
    cache_bytes: u64,
    /// The user of `--user`.
    account: Option<Account>,
    /// `None` until the directory could be opened. Each job tries again, and its caller learns of a failure.
    workspace: Option<Workspace>,
    is_subreaper: bool,
    /// Each job's init watches the devices with it. Closing one would delay each job by milliseconds.
    inotify: Option<OwnedFd>,
}

/// A job whose program is running.
struct Started {
    job: Job,
    init: Init,
    streams: Streams,
    reporter: Reporter,
    /// `None` if the node has no history on a disk.
    reserve: Option<Reserve>,
}

impl Runner {
    /// Prepares this process for jobs, which have their files in `dir` and run as `account`. From now on, SIGINT, SIGTERM
    /// and SIGHUP end the running job and the process.
    pub fn new(dir: PathBuf, cache_bytes: u64, account: Option<Account>) -> io::Result<Self> {
        on_thread::start_reactor()?;
        clean_up_at_signal()?;
        let is_subreaper = processes::adopt_orphans();
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        Ok(Runner { dir, cache_bytes, account, workspace: None, is_subreaper, inotify })
    }

    /// Returns the directory of the jobs.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the user ID of the account for jobs, if there is one.
    pub fn user(&self) -> Option<u32> {
        self.account.as_ref().map(|account| account.user)
    }

    /// Opens the directory of the jobs, and cleans up after a runner that was killed.
    pub fn open(&mut self) -> io::Result<()> {
        self.workspace().map(drop)
    }

    /// Runs jobs until the connection to the node closes.
    pub fn serve(&mut self, mut node: &UnixStream, settings: &RunnerSettings) {
        // Without the time limit, the last job's folder is only kept for longer.
        let _ = node.set_read_timeout(Some(SPARE_TIME));
        // One byte asks the node for one job.
        while node.write_all(b"\n").is_ok() {
            let mut peer = [0; PEER_ID_CHARS];
            let mut sockets = Vec::new();
            let length = loop {
                match passing::take(node.as_fd(), &mut peer, &mut sockets) {
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.drop_spares(),
                    length => break length.unwrap_or(0),
                }
            };
            let peer = String::from_utf8_lossy(&peer[..length]);
            if let Some(socket) = sockets.pop()
                && let Err(e) = self.run(&peer, OwnedFd::from(socket).into(), settings)
            {
                print_error(&format!("a job of {peer} has failed: {e}"));
            }
        }
        self.drop_spares();
        folder::remove_job_dirs();
    }

    /// Runs one job. When this returns, the job has no process left. Its last output and its results may still
    /// be on their way while the next job runs.
    fn run(&mut self, peer: &str, socket: UnixStream, settings: &RunnerSettings) -> io::Result<()> {
        let (mut reader, writer) = wire::open(socket)?;
        let started = self.start(peer, &mut reader, &writer, settings);
        let Started { job, init, streams, reporter, reserve } = match started {
            Ok(started) => started,
            Err(e) => {
                self.trim_cache();
                // The caller may be gone. If it is not, closing the socket now could discard the reason.
                let _ = writer.send(Kind::Declined, e.to_string().as_bytes());
                on_thread::detach(move || while reader.next_frame().is_ok() {})?;
                return Err(e);
            }
        };
        let began = Instant::now();
        print_error(&format!("a job of {peer} has started: {}", describe(&job)));
        let limit = (job.timeout_ms > 0).then(|| Duration::from_millis(job.timeout_ms));
        let dir = reporter.dir.path().to_owned();
        let Streams { input, outputs, terminal } = streams;
        // If the caller is gone, the supervision notices that.
        let _ = writer
            .send(Kind::Started, &job.terminal.as_ref().map(Message::encode_to_vec).unwrap_or_default());
        let supervised = Report::begin(reporter, outputs, job.results).and_then(|report| {
            let connection = (reader, writer);
            Ok((supervision::supervise(&init, input, terminal, connection, limit, reserve.as_ref())?, report))
        });
        // Only the init of a confined job is sure to have killed everything. Its own end takes the kernel some
        // milliseconds, for which the caller need not wait.
        let is_complete =
            !settings.is_unconfined && supervised.as_ref().is_ok_and(|(ending, _)| ending.is_complete);
        if !is_complete {
            self.kill_job(&init, &dir);
        }
        // The history cannot wait until a slow caller has fetched the results.
        if supervised.as_ref().is_ok_and(|(ending, _)| ending.exit.is_out_of_space) {
            folder::remove(&dir.join(folder::ROOT));
        }
        self.trim_cache();
        let not_stopping = NOT_STOPPING.lock();
        let (ending, report) = supervised?;
        print_error(&format!(
            "the job of {peer} {}, after {} ms",
            describe_exit(&ending.exit),
            began.elapsed().as_millis()
        ));
        report.finish(Exit { was_confined: !settings.is_unconfined, ..ending.exit });
        drop(not_stopping);
        if is_complete {
            processes::kill_all(init.pid);
        }
        Ok(())
    }

    /// Receives a job and its files, and starts its program.
    fn start(
        &mut self,
        peer: &str,
        reader: &mut FrameReader,
        writer: &FrameWriter,
        settings: &RunnerSettings,
    ) -> io::Result<Started> {
        let mut job = match reader.next_frame()? {
            (Kind::Job, payload) => Job::decode(payload).map_err(|_| wire::violation())?,
            _ => return Err(wire::violation()),
        };
        if !job.is_shell
            && let Some(program) = job.files.first_mut()
        {
            program.is_executable = true;
        }
        let account = match self.account.clone() {
            None if !settings.is_unconfined => Account::in_place_of_root(),
            account => account,
        };
        let history_lock = settings.history.as_deref().and_then(HistoryLock::take);
        let workspace = self.workspace()?;
        let (plan, dir) = workspace.prepare(&job, account.as_ref(), Download::new(reader, writer))?;
        // A process of a job that is not confined might outlast it, and change the folder later.
        let spare = if settings.is_unconfined { None } else { workspace.slot_for(&job, &plan, &dir) };
        let layout = if settings.is_unconfined {
            None
        } else {
            let short_device = history_lock.as_ref().and_then(HistoryLock::short_device);
            Some(Layout::new(settings, workspace, short_device, &Visitor::new(account.as_ref()))?)
        };
        let launch = launch::describe(&job, &plan, &dir, peer, account.as_ref(), layout);
        let reserve = history_lock.as_ref().map(HistoryLock::reserve);
        let (streams, program_streams) = streams::open(&job, account.as_ref())?;
        let init = {
            let _not_stopping = NOT_STOPPING.lock();
            Init::spawn(dir.path(), program_streams, self.inotify.as_ref())?
        };
        init.launch(&launch).inspect_err(|_| self.kill_job(&init, dir.path()))?;
        let owner = account.map(|account| account.user);
        let work_dir = plan.work_dir().into();
        let reporter =
            Reporter { writer: writer.clone(), dir, work_dir, owner, spare, _history_lock: history_lock };
        Ok(Started { job, init, streams, reporter, reserve })
    }

    /// Kills all processes of the job with this init and this folder.
    fn kill_job(&self, init: &Init, dir: &Path) {
        init.signal(Signal::KILL);
        processes::kill_all(init.pid);
        if !self.is_subreaper {
            processes::kill_left_over(dir);
        }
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

    fn drop_spares(&mut self) {
        if let Some(workspace) = &mut self.workspace {
            workspace.drop_spares();
            if workspace.survey.is_outdated() {
                workspace.mirror.clear();
            }
        }
    }
}

/// Completes "the job ..." for the log.
fn describe_exit(exit: &Exit) -> String {
    match exit.signal {
        _ if exit.is_timed_out => "was killed at its time limit".into(),
        _ if exit.is_abandoned => "was killed, because its caller is gone".into(),
        _ if exit.is_out_of_space => {
            "was stopped, because the history needs the disk's last free space".into()
        }
        0 => format!("has ended with status {}", exit.code),
        signal => format!("was ended by signal {signal}"),
    }
}

/// Returns the name of a job's program for the log. Its arguments may have passwords, so they are left out.
fn describe(job: &Job) -> String {
    match job.files.first() {
        Some(program) if !job.is_shell => {
            excerpt(&String::from_utf8_lossy(&program.path), LOGGED_PROGRAM_CHARS)
        }
        _ => "sh".into(),
    }
}

/// Starts a thread that ends the running job and this process at SIGINT, SIGTERM or SIGHUP.
fn clean_up_at_signal() -> io::Result<()> {
    let mut signals = Signals::new([Caught::Int, Caught::Term, Caught::Hup])?;
    on_thread::detach(move || {
        block_on(signals.next());
        let _stopping = NOT_STOPPING.lock();
        processes::kill_descendants();
        folder::remove_job_dirs();
        std::process::exit(0);
    })
}
