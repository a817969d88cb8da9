//! The loop of a hold's guard, which decides when the command must stop.
//!
//! The guard counts the lease itself, because the node may hang or be stopped. It asks the node how much time is left,
//! and counts that time from its question, so a late answer grants nothing more.

use std::{
    io::{self, BufRead, BufReader, PipeWriter, Write},
    net::Shutdown,
    os::unix::net::UnixStream,
    sync::mpsc::{self, Receiver, SyncSender},
    time::{Duration, Instant},
};

use rustix::{
    io::Errno,
    process::{self, Pid, Signal, WaitOptions, WaitStatus},
};
use warren_base::on_thread;
use warren_engine::settings::jobs::STOP_TIME;
use warren_model::clocks::Stopwatch;

use crate::app::frontend::{
    jobs::{
        caller::{FAILED, SIGNALLED, TIMED_OUT},
        hold::descendants,
    },
    json::{self, Object, Reading},
};

/// Interval at which the guard reads its clock. After a suspension of the machine, the command may run this long.
const TICK: Duration = Duration::from_millis(100);

/// Interval between two questions to the node.
const QUESTION_INTERVAL: Duration = Duration::from_secs(1);

/// How long the node may take for its first answer, and for closing the connection.
const NODE_PATIENCE: Duration = Duration::from_secs(10);

/// How long after the end of the lease the guard acts by itself. A node that works reports the loss before, with
/// its cause.
const LEASE_SLACK: Duration = Duration::from_secs(3);

/// How long the descendants of a command that has exited may finish by themselves, as a `tee` of its output does.
const SETTLE_TIME: Duration = Duration::from_millis(200);

/// Time between SIGTERM and SIGKILL, in which a tool can leave its hardware in a safe state.
const GRACE: Duration = Duration::from_secs(5);

const _: () = assert!(2 * (LEASE_SLACK.as_secs() + GRACE.as_secs()) < STOP_TIME.as_secs());

/// The connection to the node that keeps the hold.
pub(super) struct Node {
    pub(super) socket: UnixStream,
    /// The name of the held board.
    pub(super) board: String,
    /// Whether the node answers questions.
    pub(super) has_lease: bool,
}

pub(super) struct Ending {
    /// The exit code for `warren hold`.
    pub(super) code: u8,
    /// Whether the node has stopped before it could release the board.
    pub(super) has_node_stopped: bool,
}

/// The state of a guard. All its times count from the guard's start.
pub(super) struct Supervisor<'a> {
    /// The command's own process, until it has exited.
    command: Option<Pid>,
    /// A byte in this pipe starts the command.
    gate: Option<PipeWriter>,
    /// The connection to `warren hold`.
    link: &'a UnixStream,
    /// `None` inside another hold, and after the node has closed the connection.
    node: Option<Node>,
    clock: Stopwatch,
    question: Question,
    /// When the command must stop unless the node grants more time.
    deadline: Option<Duration>,
    stage: Stage,
    code_of_command: u8,
    code_of_loss: Option<u8>,
}

#[derive(Clone, Copy)]
enum Question {
    DueAt(Duration),
    AskedAt(Duration),
}

/// How far the stopping of the processes has come.
#[derive(Clone, Copy)]
enum Stage {
    Running,
    Settling {
        until: Duration,
    },
    /// The processes have got SIGTERM.
    Terminating {
        until: Duration,
    },
    /// `notice_at` is when the user is notified of the processes that are still there.
    Killing {
        notice_at: Option<Duration>,
    },
}

enum Event {
    Exited(WaitStatus),
    NoProcessLeft,
    /// `warren hold` passes a signal on.
    Signal(Signal),
    /// `warren hold` is dead.
    Abandoned,
    TimeLeft(Duration),
    Lost(Loss),
    NodeClosed,
}

/// The end of a hold before that of its command.
struct Loss {
    /// Completes the sentence "the hold has ended, because ...".
    why: String,
    code: u8,
    /// Whether somebody else may have the board already.
    is_board_free: bool,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(command: Pid, gate: PipeWriter, link: &'a UnixStream, node: Option<Node>) -> Self {
        let has_lease = node.as_ref().is_some_and(|node| node.has_lease);
        Supervisor {
            command: Some(command),
            gate: Some(gate),
            link,
            node,
            clock: Stopwatch::start(Instant::now()),
            question: Question::DueAt(Duration::ZERO),
            deadline: has_lease.then_some(NODE_PATIENCE),
            stage: Stage::Running,
            code_of_command: FAILED,
            code_of_loss: None,
        }
    }

    /// Runs the command until none of its processes is left, and then has the board released. An error means that
    /// the command has not started.
    pub(super) fn run(mut self, signals: BufReader<UnixStream>) -> io::Result<Ending> {
        let events = self.watch(signals)?;
        if self.deadline.is_none() {
            self.open_gate();
        }
        let had_node = self.node.is_some();
        let mut event = None;
        loop {
            let now = self.clock.elapsed(Instant::now());
            self.check_deadline(now);
            match event {
                Some(Event::NoProcessLeft) => break,
                Some(event) => self.on_event(event, now),
                None => {}
            }
            self.ask_node(now);
            self.advance_stage(now);
            event = events.recv_timeout(TICK).ok();
        }
        let has_node_stopped = had_node && self.node.is_none();
        self.release(&events);
        Ok(Ending { code: self.code_of_loss.unwrap_or(self.code_of_command), has_node_stopped })
    }

    /// Starts a thread for each source of events.
    fn watch(&self, signals: BufReader<UnixStream>) -> io::Result<Receiver<Event>> {
        let (sender, events) = mpsc::sync_channel(1);
        if let Some(node) = &self.node {
            let answers = BufReader::new(node.socket.try_clone()?);
            let sender = sender.clone();
            on_thread::detach(move || _ = read_node(answers, &sender))?;
        }
        let command = self.command;
        let exits = sender.clone();
        on_thread::detach(move || _ = reap(command, &exits))?;
        on_thread::detach(move || _ = read_signals(signals, &sender))?;
        Ok(events)
    }

    fn on_event(&mut self, event: Event, now: Duration) {
        match event {
            Event::Exited(status) => {
                self.command = None;
                self.code_of_command = exit_code(status);
                if matches!(self.stage, Stage::Running) {
                    self.stage = Stage::Settling { until: now + SETTLE_TIME };
                }
            }
            Event::NoProcessLeft => {}
            Event::Signal(signal) => descendants::signal(self.command.as_slice(), signal),
            Event::Abandoned => self.terminate(now),
            Event::TimeLeft(left) => {
                if let Question::AskedAt(asked_at) = self.question
                    && self.code_of_loss.is_none()
                {
                    self.deadline = Some(asked_at + left + LEASE_SLACK);
                    self.question = Question::DueAt(asked_at + QUESTION_INTERVAL);
                    if !left.is_zero() {
                        self.open_gate();
                    }
                }
            }
            Event::Lost(loss) => self.on_loss(&loss, now),
            Event::NodeClosed => {
                let why = "the local node has stopped".into();
                self.on_loss(&Loss { why, code: FAILED, is_board_free: false }, now);
                self.node = None;
            }
        }
    }

    fn open_gate(&mut self) {
        if let Some(mut gate) = self.gate.take() {
            // The command's process may have been killed.
            let _ = gate.write_all(b"\n");
        }
    }

    fn ask_node(&mut self, now: Duration) {
        if let Some(node) = &mut self.node
            && node.has_lease
            && matches!(self.question, Question::DueAt(due) if due <= now)
        {
            // If the node has stopped, reading reports that.
            let _ = node.socket.write_all(b"?");
            self.question = Question::AskedAt(now);
        }
    }

    fn check_deadline(&mut self, now: Duration) {
        if let Some(deadline) = self.deadline
            && deadline <= now
        {
            let why = "it was not renewed in time; this machine was suspended, or its node hangs".into();
            self.on_loss(&Loss { why, code: FAILED, is_board_free: deadline + GRACE <= now }, now);
        }
    }

    fn on_loss(&mut self, loss: &Loss, now: Duration) {
        if !loss.is_board_free {
            self.terminate(now);
        } else if !matches!(self.stage, Stage::Killing { .. }) {
            // Even the command's cleaning up could disturb the next user.
            self.stage = Stage::Killing { notice_at: Some(now + GRACE) };
        }
        self.record_loss(loss);
    }

    /// Notifies the user of the first loss, which decides the exit code.
    fn record_loss(&mut self, loss: &Loss) {
        if let Some(node) = &self.node
            && self.code_of_loss.is_none()
        {
            self.code_of_loss = Some(loss.code);
            self.notify(&format!("the hold on {} has ended, because {}", node.board, loss.why));
        }
    }

    /// Asks all processes to exit, unless they have been asked.
    fn terminate(&mut self, now: Duration) {
        if matches!(self.stage, Stage::Running | Stage::Settling { .. }) {
            self.gate = None;
            let processes = self.processes();
            descendants::signal(&processes, Signal::TERM);
            // A stopped process handles no signal.
            descendants::signal(&processes, Signal::CONT);
            self.stage = Stage::Terminating { until: now + GRACE };
        }
    }

    fn advance_stage(&mut self, now: Duration) {
        match self.stage {
            Stage::Settling { until } if until <= now => self.terminate(now),
            Stage::Terminating { until } if until <= now => {
                self.stage = Stage::Killing { notice_at: Some(now + GRACE) };
            }
            _ => {}
        }
        let Stage::Killing { notice_at } = self.stage else { return };
        let processes = self.processes();
        descendants::signal(&processes, Signal::KILL);
        if notice_at.is_some_and(|at| at <= now) {
            self.stage = Stage::Killing { notice_at: None };
            let numbers: Vec<String> = processes.iter().map(Pid::to_string).collect();
            self.notify(&format!("waiting for processes that cannot be killed: {}", numbers.join(" ")));
        }
    }

    /// Lists the command's processes. Without `/proc`, that is only its own.
    fn processes(&self) -> Vec<Pid> {
        let processes = descendants::list();
        if processes.is_empty() { Vec::from_iter(self.command) } else { processes }
    }

    /// Has the node release the board, and waits until it closes the connection. It may report a loss before.
    fn release(&mut self, events: &Receiver<Event>) {
        let Some(node) = &self.node else { return };
        // If the node has stopped, reading reports that.
        let _ = node.socket.shutdown(Shutdown::Write);
        loop {
            match events.recv_timeout(NODE_PATIENCE) {
                Ok(Event::Lost(loss)) => self.record_loss(&loss),
                Ok(Event::NodeClosed) | Err(_) => return,
                Ok(_) => {}
            }
        }
    }

    fn notify(&self, notice: &str) {
        send_report(self.link, Object::new().text("notice", notice));
    }
}

/// Sends a line to `warren hold`. The socket has space for the few lines of a guard, even if that process is stopped.
pub(super) fn send_report(mut link: &UnixStream, report: Object) {
    // `warren hold` may be dead.
    let _ = link.write_all((report.line() + "\n").as_bytes());
}

/// Reaps the command and its orphans. Like the other sources of events, it returns `None` if the loop has ended.
fn reap(mut command: Option<Pid>, events: &SyncSender<Event>) -> Option<()> {
    loop {
        match process::wait(WaitOptions::empty()) {
            Ok(Some((child, status))) if command == Some(child) => {
                command = None;
                events.send(Event::Exited(status)).ok()?;
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(_) => return events.send(Event::NoProcessLeft).ok(),
        }
    }
}

fn read_signals(link: impl BufRead, events: &SyncSender<Event>) -> Option<()> {
    for number in link.bytes().map_while(Result::ok) {
        if let Some(signal) = Signal::from_named_raw(number.into()) {
            events.send(Event::Signal(signal)).ok()?;
        }
    }
    events.send(Event::Abandoned).ok()
}

fn read_node(answers: impl BufRead, events: &SyncSender<Event>) -> Option<()> {
    for answer in answers.lines().map_while(|line| json::read(&line.ok()?)) {
        let event = match answer.number("leftMs") {
            Some(left_ms) => Event::TimeLeft(Duration::from_millis(left_ms as u64)),
            None => Event::Lost(Loss {
                why: answer.text("lost").into(),
                code: if answer.has("timedOut") { TIMED_OUT } else { FAILED },
                is_board_free: answer.has("free"),
            }),
        };
        events.send(event).ok()?;
    }
    events.send(Event::NodeClosed).ok()
}

fn exit_code(status: WaitStatus) -> u8 {
    match status.terminating_signal() {
        Some(signal) => SIGNALLED | signal as u8,
        None => status.exit_status().map_or(FAILED, |code| code as u8),
    }
}
