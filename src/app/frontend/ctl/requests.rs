//! Implements `warren serve`, which runs a command for each request of a peer.
//!
//! Each worker thread gets a lane from the node, and answers the requests that arrive on it. docs/reference/json.md
//! has their format.

use std::{
    fs::File,
    io::{self, IsTerminal, Seek, Write},
    net::Shutdown,
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
    pin::pin,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use futures::FutureExt;
use rustix::{
    event::{PollFd, PollFlags, Timespec},
    fs::MemfdFlags,
    io::Errno,
    net::SendFlags,
    process::{self, Pid, WaitOptions},
};
use smol::future::{block_on, or};
use warren_base::on_thread;
use warren_engine::requests;
use warren_model::{error_stream::print_error, grantee::Grantee};
use warren_rooms::limits::DELIVERY_LOOK;
use warren_runner::passing;
use warren_tunnels::{Service, limits::TUNNEL_CHANNELS};

use super::{
    CtlError, connect,
    forward::reconnect,
    print_progress,
    pubsub::{number, parse_timeout},
};
use crate::app::{
    cli::Serve,
    frontend::{
        json::{Reading, Upgrade, value::string},
        text::printable,
    },
    signals::Signals,
    spawn::Spawn,
};

/// Default number of processes that `warren serve` runs at once. Each needs memory for up to a request and a
/// response.
const REQUEST_JOBS: usize = 16;

/// Default time that `warren serve` waits for a request and for its command. `warren ask` waits twice as
/// long, since a request may be queued.
pub(super) const REQUEST_SECONDS: usize = 30;

/// The peers of `--from`. Names are resolved only once, so that a device which takes a name later gets no
/// permission.
#[derive(Default)]
struct Callers {
    /// The peers, or members of private rooms, that may call. The string is the name of a leaf.
    grantees: Vec<(Grantee, Option<String>)>,
    /// The names that the callers have in private rooms, each encoded as JSON. Their permissions depend on
    /// these names.
    namings: Vec<String>,
}

impl Callers {
    fn resolve(args: &Serve) -> Result<Self, CtlError> {
        let mut callers = Callers::default();
        for word in &args.from {
            let holder = match super::contacts::holder(args.control.clone(), word) {
                Ok(holder) => holder,
                // A peer ID works without the node's answer.
                Err(_) if word.parse::<Grantee>().is_ok() => None,
                Err(CtlError::Refused(refusal)) => {
                    let why = format!("--from '{word}' is neither a contact nor one device: {}", refusal.why);
                    return Err(CtlError::Usage(why));
                }
                Err(why) => {
                    let why = format!("--from '{word}': only a running node knows names, and {why}");
                    return Err(CtlError::Usage(why));
                }
            };
            let id = holder.as_ref().map_or(word.as_str(), |holder| holder.text("peerId"));
            let grantee = id.parse::<Grantee>().map_err(|e| CtlError::Usage(format!("--from {e}")))?;
            let leaf =
                holder.iter().find(|holder| holder.has("leaf")).map(|holder| holder.text("leaf").into());
            callers.grantees.push((grantee, leaf));
            callers.namings.extend(holder.iter().flat_map(|holder| holder.texts("namings")).map(string));
        }
        Ok(callers)
    }

    /// Returns the grantees, except for leaves that were renamed, replaced or removed. A restarted node does
    /// not remember that it had revoked their permissions.
    fn current_grantees(&self, args: &Serve) -> Result<Vec<Grantee>, CtlError> {
        let mut current_grantees = Vec::new();
        for (grantee, leaf) in &self.grantees {
            if let Some(leaf) = leaf {
                let holder = super::contacts::holder(args.control.clone(), &grantee.to_string())?;
                if holder.is_none_or(|holder| holder.text("leaf") != leaf) {
                    print_error(&printable(&format!(
                        "the leaf {leaf} was renamed or removed, and is not served"
                    )));
                    continue;
                }
            }
            current_grantees.push(grantee.clone());
        }
        Ok(current_grantees)
    }
}

/// Implements `warren serve`: answers requests until a signal arrives, and then finishes those that it has.
/// Running commands are killed at a second signal, and when the node stops.
pub(crate) fn answer_requests(args: Serve, spawn: Spawn) -> Result<(), CtlError> {
    let service = Service::named(&args.name).map_err(CtlError::Usage)?;
    if args.from.is_empty() || args.command.is_empty() {
        return Err(CtlError::Usage(format!(
            "a peer or the command is missing: warren serve {service} --from PEER -- COMMAND"
        )));
    }
    let callers = Callers::resolve(&args)?;
    let jobs = parse_positive("jobs", args.jobs.clone(), REQUEST_JOBS, TUNNEL_CHANNELS)?;
    let time = parse_timeout(args.timeout.clone(), REQUEST_SECONDS)?;
    let mut offer = || {
        let mut client = connect(args.control.clone())?;
        let upgrade = Upgrade::Answer(service.clone(), callers.current_grantees(&args)?);
        client.serve(&upgrade, &callers.namings).map(|_| client)
    };
    let mut next_client = Some(offer()?);
    let setup_error = |e: io::Error| CtlError::Failed(format!("cannot serve '{}': {e}", args.name));
    let signals = Signals::stop(io::stdin().is_terminal()).map_err(setup_error)?;
    print_progress(&format!("serving {}", args.name))?;
    while let Some(client) = next_client {
        let node = client.into_stream()?.into_inner();
        let server = Server {
            node,
            abort: io::pipe().map_err(setup_error)?,
            command: args.command.clone(),
            time,
            spawn,
        };
        let is_stopped = server.run_workers(jobs, &signals).map_err(setup_error)?;
        let has_signal = || signals.take();
        next_client = if is_stopped { None } else { reconnect(&mut offer, &has_signal) };
    }
    Ok(())
}

/// State shared by the worker threads of `warren serve`.
struct Server {
    /// The upgraded control connection, over which the node passes a lane to each worker.
    node: UnixStream,
    /// A pipe that gets a byte when the running commands are to be killed.
    abort: (io::PipeReader, io::PipeWriter),
    command: Vec<String>,
    /// The time limit for each step: reading the request, running the command, and writing the response.
    time: Duration,
    spawn: Spawn,
}

impl Server {
    /// Answers requests until the node has gone, or a signal has arrived. Returns whether it was a signal.
    fn run_workers(self, jobs: usize, signals: &Signals) -> io::Result<bool> {
        let server = Arc::new(self);
        let mut workers = Vec::new();
        for _ in 0..jobs {
            let server = server.clone();
            workers.push(on_thread::begin(move || server.answer_in_turn())?);
        }
        let mut all_ended = pin!(async {
            for worker in workers {
                drop(worker.await);
            }
            false
        });
        let mut wait = || block_on(or(signals.next().map(|()| true), all_ended.as_mut()));
        if !wait() {
            return Ok(false);
        }
        // The node then closes each lane as soon as that is idle. The socket may be closed already.
        let _ = server.node.shutdown(Shutdown::Write);
        if wait() {
            (&server.abort.1).write_all(b"!")?;
            let _ = server.node.shutdown(Shutdown::Both);
            block_on(all_ended);
        }
        Ok(true)
    }

    /// Answers requests one at a time, until the connection to the node closes.
    fn answer_in_turn(&self) -> io::Result<()> {
        loop {
            // One byte asks the node for a lane.
            (&self.node).write_all(b"\n")?;
            let mut lanes = Vec::new();
            // No socket arrives if this process has too many open files.
            if passing::take(self.node.as_fd(), &mut [0], &mut lanes)? == 0 {
                return Ok(());
            }
            while lanes.first().is_some_and(|lane| self.answer(lane.as_fd()).is_ok()) {}
        }
    }

    /// Waits for a request on a lane, and answers it. After an error, the lane cannot be used any more.
    fn answer(&self, lane: BorrowedFd<'_>) -> io::Result<()> {
        let deadline =
            |time| Deadline { at: Instant::now().checked_add(time), lane, abort: self.abort.0.as_fd() };
        deadline(Duration::MAX).wait(lane, PollFlags::IN)?;
        let (peer, request) = deadline(self.time).read_request()?;
        let response = match self.run(&peer, &request, &deadline(self.time)) {
            Ok(output) => [format!("{}\n", output.len()).as_bytes(), &output].concat(),
            Err(e) => {
                print_error(&format!("a request of {peer} has failed: {e}"));
                format!("error {e}\n").into_bytes()
            }
        };
        deadline(self.time).write(lane, &response)
    }

    /// Runs the command with the request as its input. Returns its output if it succeeds.
    fn run(&self, peer: &str, request: &[u8], deadline: &Deadline<'_>) -> io::Result<Vec<u8>> {
        // Use a file, since writing to a pipe could block if the command prints before it reads.
        let mut input = File::from(rustix::fs::memfd_create(c"request", MemfdFlags::CLOEXEC)?);
        input.write_all(request).and_then(|()| input.rewind())?;
        let (reader, writer) = io::pipe()?;
        let child =
            (self.spawn)(&self.command, &format!("WARREN_PEER={peer}"), [input.as_fd(), writer.as_fd()])
                .map_err(|e| io::Error::other(format!("the command cannot start: {e}")))?;
        drop(writer);
        let mut output = Vec::new();
        let why = match deadline.wait_for_exit(child, reader.as_fd(), &mut output) {
            Ok(status) => match (status.exit_status(), status.terminating_signal()) {
                (Some(0), _) => return Ok(output),
                (Some(code), _) => format!("the command has ended with status {code}"),
                (None, signal) => format!("the command has ended by signal {}", signal.unwrap_or_default()),
            },
            Err(e) => {
                // The process may have exited meanwhile.
                let _ = process::kill_process(child, process::Signal::KILL);
                process::waitpid(Some(child), WaitOptions::empty())?;
                format!("the command was killed: {e}")
            }
        };
        // Also kill any processes that the command has started. This fails if there are none.
        let _ = process::kill_process_group(child, process::Signal::KILL);
        Err(io::Error::other(why))
    }
}

/// Blocking I/O with an absolute deadline, however slowly the bytes arrive. An operation also fails if the node
/// closes the lane, or the commands are to be killed.
struct Deadline<'a> {
    at: Option<Instant>,
    lane: BorrowedFd<'a>,
    abort: BorrowedFd<'a>,
}

impl Deadline<'_> {
    /// Reads the output of a process, and waits for it to exit.
    fn wait_for_exit(
        &self,
        child: Pid,
        pipe: BorrowedFd<'_>,
        output: &mut Vec<u8>,
    ) -> io::Result<process::WaitStatus> {
        while self.read(pipe, output)? {
            requests::check_length(output.len()).map_err(io::Error::other)?;
        }
        // Poll, since the kernels of routers lack pidfd. A process exits within microseconds of the end of
        // its output, unless it closed the output itself.
        let began = Instant::now();
        loop {
            if let Some((_, status)) = process::waitpid(Some(child), WaitOptions::NOHANG)? {
                return Ok(status);
            }
            // The pipe is at its end, so this returns at once. It only checks the deadline and the watched
            // sockets. The pauses then double, up to `DELIVERY_LOOK`, which is 50 ms.
            self.wait(pipe, PollFlags::IN)?;
            thread::sleep(began.elapsed().min(DELIVERY_LOOK));
        }
    }

    /// Reads a request from the lane. Returns the caller's peer ID and the payload.
    fn read_request(&self) -> io::Result<(String, Vec<u8>)> {
        let mut bytes = Vec::new();
        while self.read(self.lane, &mut bytes)? {
            let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { continue };
            let head = String::from_utf8_lossy(&bytes[..end]);
            let (peer, length) = head.split_once(' ').unwrap_or_default();
            if let Some(payload) = bytes[end + 1..].get(..length.parse().map_err(io::Error::other)?) {
                return Ok((peer.into(), payload.to_vec()));
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    /// Reads some bytes, and appends them. Returns `false` at the end of the file.
    fn read(&self, file: BorrowedFd<'_>, bytes: &mut Vec<u8>) -> io::Result<bool> {
        self.wait(file, PollFlags::IN)?;
        bytes.reserve(4096);
        Ok(rustix::io::read(file, rustix::buffer::spare_capacity(bytes))? > 0)
    }

    fn write(&self, socket: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match rustix::net::send(socket, bytes, SendFlags::DONTWAIT) {
                Err(Errno::AGAIN) => self.wait(socket, PollFlags::OUT)?,
                sent => bytes = &bytes[sent?..],
            }
        }
        Ok(())
    }

    /// Waits until `file` is ready for `flags`.
    fn wait(&self, file: BorrowedFd<'_>, flags: PollFlags) -> io::Result<()> {
        while self.at.is_none_or(|at| Instant::now() <= at) {
            let rest =
                self.at.and_then(|at| Timespec::try_from(at.saturating_duration_since(Instant::now())).ok());
            let watched = [(file, flags), (self.lane, PollFlags::RDHUP), (self.abort, PollFlags::IN)];
            let mut files = watched.map(|(file, flags)| PollFd::from_borrowed_fd(file, flags));
            match rustix::event::poll(&mut files, rest.as_ref()) {
                Ok(0) | Err(Errno::INTR) => {}
                Ok(_) if files[1..].iter().any(|file| !file.revents().is_empty()) => {
                    return Err(io::Error::other("the caller has left, or the service ends"));
                }
                ready => return Ok(ready.map(drop)?),
            }
        }
        Err(io::Error::other("it takes longer than --timeout allows"))
    }
}

/// Parses an option's value as a number from 1 to `most`.
fn parse_positive(
    option: &'static str,
    value: Option<String>,
    default: usize,
    most: usize,
) -> Result<usize, CtlError> {
    let Some(value) = value else { return Ok(default) };
    let number = number(option, &value).ok().filter(|number| (1..=most).contains(number));
    number.ok_or_else(|| {
        CtlError::Usage(format!("--{option} '{value}' is not a whole number from 1 to {most}"))
    })
}
