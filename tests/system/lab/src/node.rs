//! One program in the lab: started, spoken to in JSON lines, watched in `/proc`, and ended.
//!
//! A [`Node`] owns its process. Three threads serve it, so that neither side can block the other: one reads its
//! standard output, one its standard error (its tail goes into error messages), and one writes what
//! [`Node::feed`] hands over. Whatever becomes of the driver, the process ends: on drop it is killed by its own
//! handle, and if the driver itself dies, it reads the end of its input.

use std::collections::VecDeque;
use std::fmt;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::PathBuf;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use serde_json::{Value, json};

use crate::Scratch;
use crate::observer::lock;
use crate::process::{self, Usage};
use crate::program::Carrier;
use crate::running::{Output, Running};
use crate::wait::{sleep_until, until};

/// How long a node may take for anything it does at once: start, listen, answer.
pub const PROMPTLY: Duration = Duration::from_secs(10);

/// How long a node may take to say who it is: Node.js reads a thousand files first, on a machine that may be busy.
const TO_START: Duration = Duration::from_secs(60);

/// How long a node may take to end after the end of its input. It waits until peers have its last messages, and for a dead
/// one up to 8 s.
const FAREWELL: Duration = Duration::from_secs(12);

/// Lines of standard error in an error message.
const STDERR_TAIL: usize = 12;

/// Sees every line of output before it is parsed and says whether it has dealt with it. This is how 100,000
/// messages are counted without queueing them as events. It runs on the reading thread.
pub type Tap = Box<dyn FnMut(&[u8]) -> Handled + Send>;

/// What a [`Tap`] did with a line.
pub enum Handled {
    /// The line is dealt with.
    Yes,
    /// The line goes on to be an [`Event`].
    No,
}

/// One line of output, and when it was read.
pub struct Event {
    pub at: Instant,
    pub body: Value,
}

impl Event {
    pub fn is(&self, name: &str) -> bool {
        self.str("event") == name
    }

    /// A field that is a string; empty if there is none.
    pub fn str(&self, field: &str) -> &str {
        self.body[field].as_str().unwrap_or_default()
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.body.fmt(f)
    }
}

pub struct Node {
    /// What error messages call it.
    name: String,
    process: Running,
    /// When the process was about to be executed.
    started_at: Instant,
    /// Closed by [`Node::stop`], lent out by [`Node::feed`].
    stdin: Option<ChildStdin>,
    events: Output<Event>,
    stderr: Arc<Mutex<VecDeque<String>>>,
    next_id: u64,
    /// Its peer ID, once somebody has asked for it.
    peer: Option<String>,
    /// The file of its log. Without one, all of the log is in `stderr`.
    log: Option<PathBuf>,
    /// Removed after the process has ended.
    _files: Scratch,
}

impl Node {
    /// All of its standard error is added to `log`, each line with its time in seconds.
    pub(crate) fn spawn(
        name: String,
        mut command: Command,
        mut tap: Option<Tap>,
        log: Option<PathBuf>,
        files: Scratch,
    ) -> Result<Self> {
        let file = log.as_deref().map(crate::scratch::append_to).transpose()?;
        let started_at = Instant::now();
        let mut process = Running::start(command.stderr(Stdio::piped()))?;
        let child = &mut process.0;
        let stdout = child.stdout.take().context("no standard output")?;
        let stderr = child.stderr.take().context("no standard error")?;
        let stdin = child.stdin.take();
        let events = Output::read(stdout, move |line| parse_event(line, &mut tap));
        let tail = Arc::new(Mutex::new(VecDeque::new()));
        let kept = Arc::clone(&tail);
        std::thread::spawn(move || keep_log(BufReader::new(stderr), &kept, started_at, file));
        Ok(Node {
            name,
            process,
            started_at,
            stdin,
            events,
            stderr: tail,
            next_id: 1,
            peer: None,
            log,
            _files: files,
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn pid(&self) -> u32 {
        self.process.0.id()
    }

    pub fn started_at(&self) -> Instant {
        self.started_at
    }

    /// CPU time and context switches so far, memory and threads now.
    pub fn usage(&self) -> Result<Usage> {
        process::usage(self.pid()).with_context(|| self.complaint("cannot be measured"))
    }

    /// The next event that `wanted` accepts, among those passed over before and those still to come.
    ///
    /// Fails when `limit` has gone by, or the node has ended; `what` names the event for the message.
    pub fn wait(&mut self, what: &str, limit: Duration, wanted: impl FnMut(&Event) -> bool) -> Result<Event> {
        let deadline = Instant::now() + limit;
        match self.events.wait(deadline, wanted) {
            Ok(event) => Ok(event),
            Err(RecvTimeoutError::Timeout) => {
                bail!(self.complaint(&format!("did not say {what} within {limit:?}")))
            }
            Err(RecvTimeoutError::Disconnected) => {
                // The thread that reads its last words holds the other reference.
                while Arc::strong_count(&self.stderr) > 1 && Instant::now() < deadline {
                    std::thread::sleep(Duration::from_millis(5));
                }
                bail!(self.complaint(&format!("ended before it said {what}")))
            }
        }
    }

    /// Waits for an event of this name.
    pub fn wait_for(&mut self, name: &str) -> Result<Event> {
        self.wait(name, PROMPTLY, |event| event.is(name))
    }

    /// The first address it listens on, with its `/p2p/` part.
    pub fn listening(&mut self) -> Result<String> {
        Ok(self.wait_for("listening")?.str("addr").to_owned())
    }

    /// The next address at which it listens by this carrier, and whose IPv4 address begins with `ip`.
    pub fn address(&mut self, ip: &str, carrier: Carrier) -> Result<String> {
        let start = format!("/ip4/{ip}");
        let fits = |addr: &str| addr.starts_with(&start) && carrier.carries(addr);
        Ok(self.listens(&format!("{start} by {carrier}"), PROMPTLY, fits)?.str("addr").to_owned())
    }

    /// Waits for its address at a relay.
    pub fn reservation(&mut self, limit: Duration) -> Result<String> {
        Ok(self.listens("a relay", limit, |addr| addr.contains("/p2p-circuit"))?.str("addr").to_owned())
    }

    /// Waits until it listens at an address that fits; `place` names that for the message.
    pub fn listens(&mut self, place: &str, limit: Duration, fits: impl Fn(&str) -> bool) -> Result<Event> {
        let what = format!("that it listens at {place}");
        self.wait(&what, limit, |event| event.is("listening") && fits(event.str("addr")))
    }

    /// Its peer ID, as soon as it has started.
    pub fn peer(&mut self) -> Result<String> {
        let peer = match self.peer.take() {
            Some(peer) => peer,
            None => self.wait("started", TO_START, |event| event.is("started"))?.str("peerId").to_owned(),
        };
        Ok(self.peer.insert(peer).clone())
    }

    /// Waits for an event of this name about a peer.
    pub fn about(&mut self, name: &str, peer: &str, limit: Duration) -> Result<Event> {
        self.wait(&format!("{name} {peer}"), limit, |event| event.is(name) && event.str("peerId") == peer)
    }

    /// Waits for a message with this text.
    pub fn hear(&mut self, text: &str, limit: Duration) -> Result<Event> {
        self.wait(&format!("'{text:.60}'"), limit, |event| event.is("message") && event.str("text") == text)
    }

    /// What it has logged so far.
    pub fn log(&self) -> Result<String> {
        match &self.log {
            Some(path) => fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display())),
            None => Ok(lock(&self.stderr).iter().map(|line| format!("{line}\n")).collect()),
        }
    }

    /// Waits until it has logged this.
    pub fn logs(&self, part: &str, limit: Duration) -> Result<()> {
        let logged =
            until(&format!("{} has logged '{part}'", self.name), limit, || Ok(self.log()?.contains(part)));
        logged.with_context(|| self.log().unwrap_or_default())
    }

    /// Waits until this many others have been seen to join the room.
    pub fn members(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            self.wait_for("member_joined")?;
        }
        Ok(())
    }

    /// All messages of this text that have been read up to now. Takes them out.
    pub fn messages(&mut self, text: &str) -> Vec<Event> {
        self.events.pass_over_all();
        self.events.take_all(|event| event.is("message") && event.str("text") == text)
    }

    /// The first event that `wanted` accepts among those read up to now that nobody has waited for. Takes it out.
    pub fn said(&mut self, wanted: impl FnMut(&Event) -> bool) -> Option<Event> {
        self.events.pass_over_all();
        self.events.take(wanted)
    }

    /// Sends a JSON command and waits for its reply; an `error` reply is an error.
    pub fn command(&mut self, mut command: Value) -> Result<Event> {
        let id = self.next_id;
        self.next_id += 1;
        command["id"] = json!(id);
        self.line(&command.to_string())?;
        let reply = self.wait(&format!("a reply to {command}"), PROMPTLY, |event| {
            (event.is("ok") || event.is("error")) && event.body["id"] == json!(id)
        })?;
        if reply.is("error") {
            bail!(self.complaint(&format!("answered {reply}")));
        }
        Ok(reply)
    }

    /// The reply to a command without fields.
    pub fn ask(&mut self, cmd: &str) -> Result<Value> {
        Ok(self.command(json!({ "cmd": cmd }))?.body)
    }

    pub fn send(&mut self, text: &str) -> Result<Event> {
        self.command(json!({"cmd": "send", "text": text}))
    }

    /// Writes one line of input.
    pub fn line(&mut self, line: &str) -> Result<()> {
        let stdin = self.stdin.as_mut().context("its input is closed or being fed")?;
        writeln!(stdin, "{line}").with_context(|| format!("{} takes no input", self.name))
    }

    /// Writes lines as fast as the node takes them, from a thread of its own. `pace`, if any, is the time
    /// between two lines; the n-th is due at n times that, so that a late one does not delay the rest.
    pub fn feed(
        &mut self,
        lines: impl Iterator<Item = String> + Send + 'static,
        pace: Option<Duration>,
    ) -> Result<Feed> {
        let stdin = self.stdin.take().context("its input is closed or being fed")?;
        Ok(Feed(std::thread::spawn(move || write_lines(stdin, lines, pace))))
    }

    /// Takes the input back once everything is written. Fails if the node stopped reading.
    pub fn fed(&mut self, feed: Feed) -> Result<()> {
        let written = feed.0.join().map_err(|_| anyhow!("the feeding thread panicked"))?;
        self.stdin = Some(written.with_context(|| self.complaint("stopped taking input"))?);
        Ok(())
    }

    /// Whether the process has ended by itself.
    pub fn has_ended(&mut self) -> bool {
        // A process that cannot be waited for is none.
        !matches!(self.process.0.try_wait(), Ok(None))
    }

    /// Ends it by the end of its input, as a person would.
    pub fn stop(self) -> Result<()> {
        self.stop_within(FAREWELL)
    }

    /// As [`Node::stop`], for one that may have dead peers to wait for.
    pub fn stop_within(mut self, limit: Duration) -> Result<()> {
        self.end(limit)
    }

    /// As [`Node::stop`]. Returns its log, which is complete only now.
    pub fn stop_with_log(mut self) -> Result<String> {
        self.end(FAREWELL)?;
        // The thread that reads it holds the other reference.
        until("all of the log is read", PROMPTLY, || Ok(Arc::strong_count(&self.stderr) == 1))?;
        self.log()
    }

    fn end(&mut self, limit: Duration) -> Result<()> {
        self.stdin = None;
        match self.process.ends_within(limit)? {
            Some(status) if status.success() => Ok(()),
            Some(status) => bail!(self.complaint(&format!("ended with {status}"))),
            None => bail!(self.complaint(&format!("still ran {limit:?} after the end of its input"))),
        }
    }

    /// Ends it at once, without a word to anybody.
    pub fn kill(&mut self) -> Result<()> {
        self.process.0.kill().with_context(|| format!("cannot end {}", self.name))?;
        self.process.0.wait()?;
        Ok(())
    }

    /// An error message with what the node itself had to say.
    pub fn complaint(&self, what: &str) -> String {
        let mut text = format!("{} (process {}) {what}", self.name, self.pid());
        for line in lock(&self.stderr).iter().rev().take(STDERR_TAIL).rev() {
            text.push_str(&format!("\n    {line}"));
        }
        for event in self.events.passed_over().iter().filter(|event| event.is("error")).take(STDERR_TAIL) {
            text.push_str(&format!("\n    {event}"));
        }
        text
    }
}

/// Lines being written; see [`Node::fed`]. Without it, the input ends behind the last one.
pub struct Feed(JoinHandle<std::io::Result<ChildStdin>>);

/// Returns the event in a line, unless the tap has dealt with it.
fn parse_event(line: &[u8], tap: &mut Option<Tap>) -> Option<Event> {
    if tap.as_mut().is_some_and(|tap| matches!(tap(line), Handled::Yes)) {
        return None;
    }
    let at = Instant::now();
    // What is no JSON stays visible, as an event of no name.
    let body = serde_json::from_slice(line)
        .unwrap_or_else(|_| json!({"event": "", "line": String::from_utf8_lossy(line)}));
    Some(Event { at, body })
}

fn keep_log(stderr: impl BufRead, lines: &Mutex<VecDeque<String>>, start: Instant, mut file: Option<File>) {
    for line in stderr.lines().map_while(Result::ok) {
        if let Some(file) = &mut file {
            // Without a log the experiment is as good as with one.
            let _ = writeln!(file, "{:8.3} {line}", start.elapsed().as_secs_f64());
        }
        let mut lines = lock(lines);
        if file.is_some() && lines.len() == STDERR_TAIL {
            lines.pop_front();
        }
        lines.push_back(line);
    }
}

fn write_lines(
    stdin: ChildStdin,
    lines: impl Iterator<Item = String>,
    pace: Option<Duration>,
) -> std::io::Result<ChildStdin> {
    let start = Instant::now();
    let mut due = start;
    let mut out = BufWriter::with_capacity(16 * 1024, stdin);
    for line in lines {
        if let Some(pace) = pace {
            sleep_until(due);
            due += pace;
        }
        writeln!(out, "{line}")?;
        if pace.is_some() {
            out.flush()?;
        }
    }
    out.into_inner().map_err(std::io::IntoInnerError::into_error)
}
