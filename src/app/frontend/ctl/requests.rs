//! Implements `warren serve`, which runs a command for each request of a peer, and its client `warren ask`.
//!
//! A channel carries one request and one response. Each consists of a line with the length of the payload in
//! decimal, followed by the payload. A response can be a line `error TEXT` instead. So a command never sees
//! half a request, and a caller never sees half a response.

use std::{
    fs::File,
    io::{self, IsTerminal, Read, Seek, Write},
    net::Shutdown,
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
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

use super::{
    CtlError,
    any::{self, Query},
    client::{ControlClient, ThrottlingWatch, limit_first_answer},
    connect,
    fleet::ask_each,
    forward::{node, reconnect},
    limits,
    own_node::Start,
    print_progress,
    pubsub::{number, parse_timeout},
};
use crate::{
    app::{
        cli::{Ask, Serve},
        frontend::{
            json::{self, Object, Reading, Upgrade, value::string},
            passing,
            text::printable,
        },
    },
    base::{
        features,
        model::{
            PeerName,
            limits::{COMMAND_WORD_BYTES, PEER_ID_CHARS},
        },
        on_thread,
        signals::Signals,
        spawn::Spawn,
        standard_streams::{print_error, waiting, write},
    },
    engine::{
        limits::DELIVERY_LOOK,
        settings::{Grantee, Service},
        tunnels::limits::TUNNEL_CHANNELS,
    },
};

/// Default number of processes that `warren serve` runs at once. Each needs memory for up to a request and a
/// response.
const REQUEST_JOBS: usize = 16;

/// Default time that `warren serve` waits for a request and for its command. `warren ask` waits twice as
/// long, since a request may be queued.
const REQUEST_SECONDS: usize = 30;

/// Sends one request, and prints the response.
pub(crate) fn ask_peer(args: Ask, start: Start<'_>) -> Result<(), CtlError> {
    let is_any = args.any || !args.tag.is_empty() || args.room.is_some();
    if is_any && !features::EXEC.is_built {
        return Err(CtlError::Usage(format!("this warren was built without {}", features::EXEC.noun)));
    }
    // With `--all` or `--any`, the only operand is the name of the service, although it was parsed as `peer`.
    let (peer, name): (Option<PeerName>, _) = match (args.all, args.any, &args.name) {
        _ if is_any && !args.any => return Err(CtlError::Usage("--tag and --room need --any".into())),
        (true, false, None) | (false, true, None) => (None, &args.peer),
        (false, false, Some(name)) => (Some(args.peer.parse()?), name),
        _ => {
            return Err(CtlError::Usage(
                "give a peer and the name of a service, or --all and the name, or --any and the name".into(),
            ));
        }
    };
    let service = Service::named(name).map_err(CtlError::Usage)?;
    let time = parse_timeout(args.timeout, 2 * REQUEST_SECONDS)?;
    limit_first_answer(Some(time));
    let mut request = Vec::new();
    if !io::stdin().is_terminal() {
        let input = io::stdin().take(limits::REQUEST_BYTES as u64 + 1).read_to_end(&mut request);
        input
            .and_then(check_length)
            .map_err(|e| CtlError::Failed(format!("cannot send standard input: {e}")))?;
    }
    if features::EXEC.is_built && is_any {
        let query = Query::new(name, args.control.clone(), args.room.as_deref(), &args.tag)?;
        return ask_any(&query, &request, time, args.json);
    }
    let Some(peer) = peer else { return ask_all(args.control, service, request.into(), time, args.json) };
    let client = node(args.control, &args.bootstrap, start)?.0;
    let _waiting = waiting(&format_args!("the response of {}", args.peer));
    let response = exchange(client, peer, service, &request, time);
    if args.json {
        return print_progress(&in_json(&response)).and(response.map(drop));
    }
    write(response?).map_err(CtlError::Stdio)
}

fn in_json(response: &Result<Vec<u8>, CtlError>) -> String {
    match response {
        Ok(bytes) => json::payload(Object::event("ok"), bytes).line(),
        Err(e) => json::error(None, None, "tunnel", &e.to_string()),
    }
}

/// Sends a request to the first device that is free to serve it, and prints the response. The request is never
/// repeated, because the device may have acted on it.
fn ask_any(query: &Query, request: &[u8], time: Duration, is_json: bool) -> Result<(), CtlError> {
    let deadline = Deadline { at: Instant::now() + time, watched: None };
    let mut peer = None;
    let response = query.claim(Some(time), &mut |_| {}).and_then(|device| {
        let _watch =
            ThrottlingWatch::begin(device.node_socket, device.peer.parse()?, &device.name, print_error);
        peer = Some(device.peer);
        let socket = device.socket.as_fd();
        // If the write fails, the response explains why the request was not accepted.
        let _ = deadline.write(socket, &encode_message(request));
        let response = deadline.read_message(socket, Vec::new());
        if response.is_err() {
            device.work.report_failure();
        }
        response.map_err(|e| CtlError::Failed(format!("'{}' at {}: {e}", query.service, device.name)))
    });
    if is_json {
        let line = Object::continued(in_json(&response)).maybe("peerId", peer.as_ref()).line();
        return print_progress(&line).and(response.map(drop));
    }
    write(response.map_err(|e| any::print_details(e, print_error))?).map_err(CtlError::Stdio)
}

/// Sends a request to each other node of the fleet, and prints each response below the node's name.
fn ask_all(
    control: Option<String>,
    service: Service,
    request: Arc<[u8]>,
    time: Duration,
    is_json: bool,
) -> Result<(), CtlError> {
    // `false`: if no fleet is configured, do not fall back on the members of all rooms.
    let fleet = connect(control.clone())?.fleet(false)?;
    // The first node of the list is the local one.
    let others = fleet.list("nodes").get(1..).unwrap_or_default();
    if others.is_empty() {
        return Err(CtlError::Failed(
            "the fleet has no other device; check --fleet and 'warren members'".into(),
        ));
    }
    let ask = move |peer: String| {
        exchange(connect(control)?, peer.parse()?, service, &request, time + limits::FLEET_GRACE)
    };
    ask_each(others, time, ask, &|node, name, response| {
        if is_json {
            return json::fleet_answer(node.text("peerId"), &in_json(response));
        }
        let words = response
            .as_ref()
            .map_or_else(CtlError::to_string, |bytes| String::from_utf8_lossy(bytes).trim_end().into());
        format!("{name}\n    {}", printable(&words))
    })
}

/// Opens a channel to the peer's service, sends the request, and returns the response.
fn exchange(
    mut client: ControlClient,
    peer: PeerName,
    service: Service,
    request: &[u8],
    time: Duration,
) -> Result<Vec<u8>, CtlError> {
    let deadline = Deadline { at: Instant::now() + time, watched: None };
    let service_label = format!("'{service}' at {peer}");
    let _watch = ThrottlingWatch::begin(client.socket_path(), peer.clone(), &peer.to_string(), print_error);
    client.open(peer, service, time).map_err(|e| match e {
        // Use exit code 1, as for a late response, since the local node works.
        CtlError::PeerSilent { .. } => CtlError::Failed(e.to_string()),
        e => e,
    })?;
    let channel = client.into_stream()?;
    let socket = channel.get_ref().as_fd();
    // If the write fails, the response explains why the request was not accepted.
    let _ = deadline.write(socket, &encode_message(request));
    deadline
        .read_message(socket, channel.buffer().to_vec())
        .map_err(|e| CtlError::Failed(format!("{service_label}: {e}")))
}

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

/// Implements `warren serve`: answers requests until a signal arrives. Running commands are killed at that
/// signal, and when the node stops.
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
        let upgrade = Upgrade::Serve(service.clone(), callers.current_grantees(&args)?);
        client.serve(&upgrade, &callers.namings).map(|_| client)
    };
    let mut next_client = Some(offer()?);
    let setup_error = |e: io::Error| CtlError::Failed(format!("cannot serve '{}': {e}", args.name));
    let signals = Signals::stop(io::stdin().is_terminal()).map_err(setup_error)?;
    print_progress(&format!("serving {}", args.name))?;
    while let Some(client) = next_client {
        let node = client.into_stream()?.into_inner();
        let server = Arc::new(Server { node, command: args.command.clone(), time, spawn });
        let mut workers = Vec::new();
        for _ in 0..jobs {
            let server = server.clone();
            workers.push(on_thread::begin(move || server.answer_in_turn()).map_err(setup_error)?);
        }
        // Wait for a signal, or for the first worker to end because the node has gone.
        let node_has_gone = async {
            drop((&mut workers[0]).await);
            false
        };
        let is_stopped =
            smol::future::block_on(smol::future::or(signals.next().map(|()| true), node_has_gone));
        // The socket may be closed already. Each worker notices the shutdown, and returns an error.
        let _ = server.node.shutdown(Shutdown::Both);
        for worker in workers {
            drop(smol::future::block_on(worker));
        }
        let has_signal = || signals.take();
        next_client = if is_stopped { None } else { reconnect(&mut offer, &has_signal) };
    }
    Ok(())
}

/// State shared by the worker threads of `warren serve`.
struct Server {
    /// The upgraded control connection, over which the node passes a socket for each request.
    node: UnixStream,
    command: Vec<String>,
    /// The time limit for each step: reading the request, running the command, and writing the response.
    time: Duration,
    spawn: Spawn,
}

impl Server {
    /// Answers requests one at a time, until the connection to the node closes.
    fn answer_in_turn(&self) -> io::Result<()> {
        loop {
            // One byte asks the node for one request.
            (&self.node).write_all(b"\n")?;
            let mut peer = [0; PEER_ID_CHARS];
            let mut sockets = Vec::new();
            let length = passing::take(self.node.as_fd(), &mut peer, &mut sockets)?;
            // No socket arrives if the node has stopped, in which case the next write fails, or if this
            // process has too many open files.
            if let Some(socket) = sockets.first() {
                self.answer(&String::from_utf8_lossy(&peer[..length]), socket.as_fd());
            }
        }
    }

    fn answer(&self, peer: &str, socket: BorrowedFd<'_>) {
        let deadline =
            || Deadline { at: Instant::now() + self.time, watched: Some([self.node.as_fd(), socket]) };
        let request = deadline().read_message(socket, Vec::new());
        let response = match request.and_then(|request| self.run(peer, &request, &deadline())) {
            Ok(output) => encode_message(&output),
            Err(e) => {
                print_error(&format!("a request of {peer} has failed: {e}"));
                format!("error {e}\n").into_bytes()
            }
        };
        // The caller may have stopped waiting.
        let _ = deadline().write(socket, &response);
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

/// Blocking I/O with an absolute deadline, however slowly the bytes arrive. An operation also fails if the
/// other end of a watched socket closes.
struct Deadline<'a> {
    at: Instant,
    /// The server's connection to the node, and the caller's socket. `None` in the client.
    watched: Option<[BorrowedFd<'a>; 2]>,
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
            check_length(output.len())?;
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

    /// Reads a request or a response, and returns its payload. `bytes` holds what was read already.
    fn read_message(&self, socket: BorrowedFd<'_>, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        loop {
            // The first line, a length or an error, has to end within `COMMAND_WORD_BYTES`.
            let head = &bytes[..bytes.len().min(COMMAND_WORD_BYTES)];
            if let Some(end) = head.iter().position(|byte| *byte == b'\n') {
                let line = String::from_utf8_lossy(&head[..end]);
                // A line that is not a number is an error, normally one that the other end reports.
                let why = line.strip_prefix("error ").unwrap_or("the first line is not a length");
                let length =
                    line.parse().map_err(|_| io::Error::other(why.to_owned())).and_then(check_length)?;
                if let Some(payload) = bytes[end + 1..].get(..length) {
                    return Ok(payload.to_vec());
                }
            } else {
                check_length(bytes.len())?;
            }
            if !self.read(socket, &mut bytes)? {
                return Err(io::Error::other("the connection was lost"));
            }
        }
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

    /// Waits until `file` is ready for `flags`. Fails at the deadline, or if a watched socket's peer closes.
    fn wait(&self, file: BorrowedFd<'_>, flags: PollFlags) -> io::Result<()> {
        while let Some(rest) = self.at.checked_duration_since(Instant::now()) {
            // Without watched sockets, these two entries are placeholders, and are cut off below.
            let [node, caller] =
                self.watched.unwrap_or([file; 2]).map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::RDHUP));
            let mut files = [PollFd::from_borrowed_fd(file, flags), node, caller];
            let files = &mut files[..if self.watched.is_some() { 3 } else { 1 }];
            match rustix::event::poll(files, Timespec::try_from(rest).ok().as_ref()) {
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

/// Encodes a request or a response.
fn encode_message(payload: &[u8]) -> Vec<u8> {
    [format!("{}\n", payload.len()).as_bytes(), payload].concat()
}

fn check_length(length: usize) -> io::Result<usize> {
    if length > limits::REQUEST_BYTES {
        return Err(io::Error::other(format!(
            "a request or response has at most {} bytes",
            limits::REQUEST_BYTES
        )));
    }
    Ok(length)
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
