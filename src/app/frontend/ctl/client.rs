//! A blocking client for a node's control socket, used by all subcommands in `ctl`.
//!
//! The protocol has one JSON object per line. Each command carries an ID, which its answer repeats, and
//! events may arrive between the answers. The answers to an [`Upgrade`] have the ID 0.

mod throttling;

use std::{
    io::{self, BufRead, BufReader, Write},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::PathBuf,
    sync::OnceLock,
    thread,
    time::{Duration, Instant},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec},
    io::Errno,
};
use socket2::{Domain, SockAddr, Socket, Type};
use tinyjson::JsonValue;
use warren_base::limits::CONTROL_LOCK;
use warren_model::{
    PeerName, Room,
    error_stream::print_error,
    limits::{MEMBERS, ROOMS},
    release::Release,
    spelling,
};
use warren_runner::passing;
use warren_tunnels::{Service, limits::TUNNEL_READ_BYTES};

pub(in crate::app::frontend) use self::throttling::ThrottlingWatch;
use super::{CtlError, RefusedCommand, limits, version};
use crate::app::{
    frontend::{
        json::{self, Object, Reading, Upgrade},
        limits::CONTROL_PAUSE,
    },
    signals::Signals,
    standard_streams::waiting,
};

/// Maximum length of a line from the node: enough for all rooms with all members, at 300 bytes per member.
const CONTROL_LINE_BYTES: usize = ROOMS * MEMBERS * 300;

/// Minimum time that a running node gets for its first answer, since a busy router may need a few seconds.
const MIN_FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for a probe of the local node, after a request to a peer has timed out.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Time limit for the first answer of a running node. It is global, since a process runs only one command.
static FIRST_ANSWER_TIMEOUT: OnceLock<Duration> = OnceLock::new();

/// Applies a command's `--wait` or `--timeout` to the node's first answer, in case the node hangs. Zero means
/// "do not wait for peers", and sets no limit for the node.
pub(super) fn limit_first_answer(time: Option<Duration>) {
    if let Some(time) = time.filter(|time| !time.is_zero()) {
        FIRST_ANSWER_TIMEOUT.get_or_init(|| time.max(MIN_FIRST_ANSWER_TIMEOUT));
    }
}

/// A control connection to a node.
pub(in crate::app::frontend) struct ControlClient {
    stream: BufReader<UnixStream>,
    /// The number of commands sent so far, which is also the ID of the latest one.
    pub(super) sent_commands: u32,
    /// Whether the node may have received a whole message in the latest exchange. If that exchange has
    /// failed without an answer, the node may then have sent the message.
    pub(super) may_have_delivered_message: bool,
    /// The path of the node's socket, for reconnecting during the first exchange (a command and its answer).
    /// It is `None` after that exchange, and for a node in this process.
    reconnect_path: Option<PathBuf>,
    /// Whether the node seems to be a system service, since its socket is where the packages for Debian and
    /// OpenWrt put it.
    is_service: bool,
    /// The room that this client has joined, in quotes. The node's warnings about it go to standard error.
    quoted_room: Option<String>,
    /// Time limit for an answer.
    pub(super) answer_timeout: Duration,
    /// The remote peer that answers, after [`Self::open`] has connected this client to it.
    remote_peer: Option<String>,
    /// Whether the node that answers has passed [`Self::check_release`], or need not pass it.
    is_release_checked: bool,
    /// Maximum length of a received line.
    pub(super) line_bytes: usize,
    /// If set, these signals interrupt [`Self::wait`] instead of terminating the process.
    pub(super) signals: Option<Signals>,
    /// Reports a relay's quota for as long as this client gives commands to a remote peer.
    pub(super) throttling_watch: Option<ThrottlingWatch>,
}

/// A line from the node, and its JSON value.
pub(in crate::app::frontend) struct ReceivedLine {
    pub(in crate::app::frontend) line: String,
    pub(super) value: JsonValue,
}

/// The condition that [`ControlClient::wait`] waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    /// The node's socket is readable.
    Node,
    /// The output is writable.
    Output,
    /// The output is writable. Signals do not interrupt this wait.
    OutputDespiteSignals,
}

impl ControlClient {
    /// Wraps an established connection.
    pub(super) fn new(stream: UnixStream) -> Self {
        let path = stream.peer_addr().ok().and_then(|addr| addr.as_pathname().map(PathBuf::from));
        let stream = BufReader::with_capacity(TUNNEL_READ_BYTES, stream);
        ControlClient {
            stream,
            sent_commands: 0,
            may_have_delivered_message: false,
            is_service: path
                .as_ref()
                .and_then(|path| path.to_str())
                .is_some_and(|path| path.contains("/run/warren")),
            reconnect_path: path,
            quoted_room: None,
            answer_timeout: limits::CONTROL_TIMEOUT,
            remote_peer: None,
            is_release_checked: false,
            line_bytes: CONTROL_LINE_BYTES,
            signals: None,
            throttling_watch: None,
        }
    }

    pub(super) fn connect(path: PathBuf) -> Result<Self, CtlError> {
        let connect = || -> io::Result<UnixStream> {
            let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
            // This also limits the time to connect: a node that hangs accepts no connections from its queue.
            socket.set_write_timeout(Some(limits::CONTROL_TIMEOUT))?;
            socket.connect(&SockAddr::unix(&path)?)?;
            Ok(UnixStream::from(OwnedFd::from(socket)))
        };
        match connect() {
            Ok(stream) => Ok(ControlClient { reconnect_path: Some(path), ..ControlClient::new(stream) }),
            Err(why) if why.kind() == io::ErrorKind::PermissionDenied => Err(CtlError::not_allowed(&path)),
            Err(why) => Err(CtlError::NoNode { path, why }),
        }
    }

    /// Returns the path of the node's socket, or `None` for a node in this process.
    pub(super) fn socket_path(&self) -> Option<PathBuf> {
        self.stream.get_ref().peer_addr().ok()?.as_pathname().map(PathBuf::from)
    }

    /// Enables warnings about a room that the client is about to enter, and warns if its name looks mistyped.
    pub(super) fn enable_room_warnings(&mut self, room: &Room) {
        self.quoted_room = Some(format!("'{room}'"));
        // A node in this process logs this warning itself.
        if self.reconnect_path.is_some()
            && let Some(warning) = spelling::misspelling_warning("room", room.as_str())
        {
            print_error(&warning);
        }
    }

    /// Warns, after joining a public room, that a node which is a system service will not rejoin it after a
    /// restart.
    pub(super) fn warn_of_restart(&self, room: &str) {
        if self.is_service && super::is_terminal() {
            print_error(&format!(
                "to return there after a restart, the service needs room '{room}' in its configuration"
            ));
        }
    }

    /// Sends a command and waits for its answer. Events that arrive in the meantime are dropped.
    pub(super) fn ask(&mut self, command: &Object) -> Result<ReceivedLine, CtlError> {
        self.ask_together(std::slice::from_ref(command))
    }

    /// Fails if the node is older than the previous release, or does not answer. A node that has passed is
    /// not asked again.
    ///
    /// The question does not count as the first exchange, and uses up no ID, since `--json` prints the IDs of
    /// the user's commands.
    pub(super) fn check_release(&mut self) -> Result<(), CtlError> {
        if self.is_release_checked {
            return Ok(());
        }
        let path = self.reconnect_path.clone();
        let id = self.sent_commands + 1;
        let answer = self.exchange(&(Object::command("whoami").number("id", id).line() + "\n"), id);
        self.reconnect_path = path;
        self.may_have_delivered_message = false;
        self.check_stated_release(&answer?.value)
    }

    /// Fails unless an answer to `whoami` or `status` states the previous release or a later one.
    pub(super) fn check_stated_release(&mut self, answer: &JsonValue) -> Result<(), CtlError> {
        if Release::of_version(answer.text("version")).is_none_or(|release| release < Release::PREVIOUS) {
            return Err(self.remote_peer.clone().map_or(CtlError::OldNode, CtlError::OldPeer));
        }
        self.is_release_checked = true;
        Ok(())
    }

    /// Lets a node of any release have the following commands.
    pub(super) fn skip_release_check(&mut self) {
        self.is_release_checked = true;
    }

    /// Sends commands in one write, so that the node handles them without a pause, and waits for the answer
    /// to the first.
    pub(super) fn ask_together(&mut self, commands: &[Object]) -> Result<ReceivedLine, CtlError> {
        // A node that hangs would send a message when it recovers, long after the command has given up. The
        // check also keeps messages from such a node.
        if commands.iter().any(version::needs_check) {
            self.check_release()?;
        }
        let mut lines = String::new();
        let first = self.sent_commands + 1;
        for command in commands {
            self.sent_commands += 1;
            lines += &command.clone().number("id", self.sent_commands).line();
            lines.push('\n');
        }
        self.exchange(&lines, first)
    }

    /// Waits for the answer to a further command of [`Self::ask_together`]. `later_commands` is the number of
    /// commands that were sent after that command, so 0 means the last one.
    pub(super) fn answer_before(&mut self, later_commands: u32) -> Result<ReceivedLine, CtlError> {
        self.answer(self.sent_commands - later_commands, Instant::now())
    }

    /// Sends a command without waiting for its answer.
    pub(super) fn send_without_waiting(&mut self, command: Object) -> Result<(), CtlError> {
        self.stream
            .get_mut()
            .write_all((command.line() + "\n").as_bytes())
            .map_err(|e| connection_error(e, self.answer_timeout))
    }

    /// Waits for the next answer with the ID 0: to an upgrade, or to a command that was sent with that ID.
    pub(super) fn next_answer(&mut self) -> Result<ReceivedLine, CtlError> {
        self.answer(0, Instant::now())
    }

    /// Sends an upgrade and waits for its answer.
    pub(super) fn upgrade(&mut self, upgrade: &Upgrade) -> Result<ReceivedLine, CtlError> {
        self.upgrade_with(upgrade, &[], false)
    }

    /// Returns the nodes of the fleet. With `or_members`, the members of all rooms are listed if no fleet is
    /// configured.
    pub(super) fn fleet(mut self, or_members: bool) -> Result<JsonValue, CtlError> {
        self.answer_timeout =
            FIRST_ANSWER_TIMEOUT.get().map_or(self.answer_timeout, |limit| self.answer_timeout.min(*limit));
        Ok(self.upgrade(&Upgrade::Fleet { or_members })?.value)
    }

    /// Opens a channel to a service of a peer. The node only answers once the peer has, so a timeout is
    /// blamed on the peer, unless the node also fails to answer a probe on a second connection.
    pub(super) fn open(&mut self, peer: PeerName, service: Service, time: Duration) -> Result<(), CtlError> {
        let name = peer.to_string();
        let socket = self.socket_path();
        self.answer_timeout = time;
        // The local node only carries the bytes. Commands on the channel go to the peer, whose release counts.
        self.skip_release_check();
        match self.upgrade(&Upgrade::Open(peer, service)) {
            Err(CtlError::Broken(e))
                if e.kind() == io::ErrorKind::TimedOut && socket.is_none_or(is_answering) =>
            {
                Err(CtlError::PeerSilent { peer: name, time })
            }
            Err(e) => Err(e),
            Ok(_) => {
                self.remote_peer = Some(name);
                self.is_release_checked = false;
                Ok(())
            }
        }
    }

    /// Sends an upgrade, and passes `sockets` to the node after its answer.
    pub(super) fn upgrade_with(
        &mut self,
        upgrade: &Upgrade,
        sockets: &[Socket],
        is_for_all_users: bool,
    ) -> Result<ReceivedLine, CtlError> {
        // While this value lives, a long wait is reported at the terminal.
        let _waiting = waiting(&match upgrade {
            Upgrade::Open(peer, _) | Upgrade::Forward(peer, ..) => format!("a connection to {peer}"),
            _ => "the node".into(),
        });
        let request = upgrade.object().flag_if("sockets", !sockets.is_empty());
        let answer = self.upgrade_to(request.flag_if("allUsers", is_for_all_users))?;
        if !sockets.is_empty() {
            passing::pass(self.stream.get_ref().as_fd(), b"\n", sockets)
                .map_err(|e| connection_error(e, self.answer_timeout))?;
            if let Upgrade::Open(..) = upgrade {
                self.next_answer()?;
            }
        }
        Ok(answer)
    }

    /// Sends the upgrade that offers a service. `namings` are the names that the permitted callers have in
    /// private rooms, each encoded as JSON. The permissions of those callers depend on these names.
    pub(super) fn serve(&mut self, upgrade: &Upgrade, namings: &[String]) -> Result<ReceivedLine, CtlError> {
        let _waiting = waiting(&"the node");
        self.upgrade_to(upgrade.object().array("namings", namings.iter().cloned()))
    }

    /// Sends an upgrade in its JSON form, and waits for its answer.
    pub(in crate::app::frontend) fn upgrade_to(&mut self, upgrade: Object) -> Result<ReceivedLine, CtlError> {
        self.check_release()?;
        self.exchange(&(upgrade.line() + "\n"), 0)
    }

    /// Sends the upgrade of a call, and checks the node's release only if the node refuses the upgrade. Calls
    /// come in bursts, and a check would hold one of the node's slots for clients.
    pub(super) fn upgrade_to_call(&mut self, upgrade: Object) -> Result<ReceivedLine, CtlError> {
        let socket = self.socket_path();
        let answer = self.exchange(&(upgrade.line() + "\n"), 0);
        if let Err(CtlError::Refused(refusal)) = &answer
            && (refusal.is("bad_value") || refusal.is("bad_command"))
            && let Some(socket) = socket
        {
            Self::connect(socket)?.check_release()?;
        }
        answer
    }

    /// Returns the connection after an upgrade, with its timeouts removed.
    pub(in crate::app::frontend) fn into_stream(self) -> Result<BufReader<UnixStream>, CtlError> {
        let socket = self.stream.get_ref();
        socket.set_read_timeout(None).and(socket.set_write_timeout(None)).map_err(CtlError::Broken)?;
        Ok(self.stream)
    }

    /// Sends `line`, and waits for the answer with this ID.
    ///
    /// The first exchange is retried if the node has too many clients, since clients that upgrade come in
    /// bursts and soon free their slots.
    fn exchange(&mut self, line: &str, id: u32) -> Result<ReceivedLine, CtlError> {
        let path = self.reconnect_path.take();
        let answer_timeout = self.answer_timeout;
        // `path` is set only in the first exchange. Upgrades (ID 0) are exempt from the limit, since their
        // answer may have to wait for a peer.
        if let Some(limit) = FIRST_ANSWER_TIMEOUT.get()
            && path.is_some()
            && id != 0
        {
            self.answer_timeout = answer_timeout.min(*limit);
        }
        let answer = self.exchange_with_retries(path, line, id);
        self.answer_timeout = answer_timeout;
        match (answer, &self.remote_peer) {
            (Err(CtlError::Broken(e)), Some(peer)) if e.kind() == io::ErrorKind::TimedOut => {
                Err(CtlError::PeerSilent { peer: peer.clone(), time: answer_timeout })
            }
            (answer, _) => answer,
        }
    }

    /// Sends `line` and waits for its answer. If the node has too many clients, reconnects to `path` for up
    /// to `CONTROL_PAUSE` (1 s), with growing pauses of at most `CONTROL_LOCK` (50 ms). Only the values of
    /// these constants matter here: no lock is involved.
    fn exchange_with_retries(
        &mut self,
        path: Option<PathBuf>,
        line: &str,
        id: u32,
    ) -> Result<ReceivedLine, CtlError> {
        let began = Instant::now();
        loop {
            match (self.exchange_once(line, id), &path) {
                (Err(CtlError::Full(_)), Some(path)) if began.elapsed() < CONTROL_PAUSE => {
                    thread::sleep(began.elapsed().min(CONTROL_LOCK));
                    self.stream = Self::connect(path.clone())?.stream;
                }
                (answer, _) => return answer,
            }
        }
    }

    fn exchange_once(&mut self, line: &str, id: u32) -> Result<ReceivedLine, CtlError> {
        let began = Instant::now();
        let written = self.stream.get_mut().write_all(line.as_bytes());
        self.may_have_delivered_message = written.is_ok();
        if let Err(e) = written {
            return Err(self.read_refusal().unwrap_or_else(|| connection_error(e, self.answer_timeout)));
        }
        self.answer(id, began)
    }

    fn answer(&mut self, id: u32, began: Instant) -> Result<ReceivedLine, CtlError> {
        loop {
            let received = self.read(began)?.ok_or(CtlError::Gone)?;
            let is_answer = received.value.number("id") == Some(id.into());
            match received.value.text("event") {
                "ok" if is_answer => return Ok(received),
                "error" if is_answer => {
                    let why = received.value.text("message").into();
                    return Err(CtlError::Refused(RefusedCommand { why, line: Some(received.line) }));
                }
                _ => {}
            }
        }
    }

    /// Reads why the node closed the connection, if it sent a reason.
    fn read_refusal(&mut self) -> Option<CtlError> {
        self.read(Instant::now()).err().filter(|error| matches!(error, CtlError::Full(_)))
    }

    /// Waits for the next line. Returns `None` if the reader of `output` closes it, at a signal, or at the
    /// deadline.
    pub(super) fn next_event(
        &mut self,
        output: BorrowedFd<'_>,
        deadline: Option<Instant>,
    ) -> Result<Option<ReceivedLine>, CtlError> {
        // Check the deadline first, so that it also applies while messages arrive without a pause.
        if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Ok(None);
        }
        if self.stream.buffer().is_empty() && !self.wait(Awaited::Node, output, deadline)? {
            return Ok(None);
        }
        self.read(Instant::now())?.map(Some).ok_or(CtlError::Gone)
    }

    /// Waits for a condition. Returns `false` if the reader of `output` closes it, at a signal, or at the
    /// deadline.
    pub(super) fn wait(
        &self,
        awaited: Awaited,
        output: BorrowedFd<'_>,
        deadline: Option<Instant>,
    ) -> Result<bool, CtlError> {
        // The entries watch for a closed output, for the awaited condition, and for a signal. If no signal is
        // to interrupt the wait, the third entry just repeats the first.
        let mut fds = [
            // poll(2) always reports a closed reader.
            PollFd::from_borrowed_fd(output, PollFlags::empty()),
            match awaited {
                Awaited::Node => PollFd::new(self.stream.get_ref(), PollFlags::IN),
                Awaited::Output | Awaited::OutputDespiteSignals => {
                    PollFd::from_borrowed_fd(output, PollFlags::OUT)
                }
            },
            match &self.signals {
                Some(signals) if awaited != Awaited::OutputDespiteSignals => {
                    PollFd::from_borrowed_fd(signals.as_fd(), PollFlags::IN)
                }
                _ => PollFd::from_borrowed_fd(output, PollFlags::empty()),
            },
        ];
        loop {
            let remaining = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            // The remaining time always fits into a `Timespec`.
            let remaining = remaining.and_then(|remaining| Timespec::try_from(remaining).ok());
            match rustix::event::poll(&mut fds, remaining.as_ref()) {
                Err(Errno::INTR) => {}
                Err(e) => return Err(CtlError::Broken(e.into())),
                Ok(ready) => {
                    let is_closed = fds[0].revents().contains(PollFlags::ERR);
                    let has_signal = fds[2].revents().contains(PollFlags::IN);
                    return Ok(ready > 0 && !is_closed && !has_signal);
                }
            }
        }
    }

    /// Reads a JSON line, which must be complete within the time limit counted from `began`. Returns `None`
    /// at the end of the stream.
    fn read(&mut self, began: Instant) -> Result<Option<ReceivedLine>, CtlError> {
        let mut line = Vec::new();
        let answer_timeout = self.answer_timeout;
        loop {
            if self.stream.buffer().is_empty() {
                // Setting a timeout of zero fails, which means that the time is up.
                let remaining = answer_timeout.saturating_sub(began.elapsed());
                if self.stream.get_ref().set_read_timeout(Some(remaining)).is_err() {
                    return Err(connection_error(io::ErrorKind::TimedOut.into(), answer_timeout));
                }
            }
            // Copy only from the buffer, so that the time limit and the length are checked after each read.
            let length = match self.stream.fill_buf().and_then(|mut bytes| bytes.read_until(b'\n', &mut line))
            {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                length => length.map_err(|e| connection_error(e, answer_timeout))?,
            };
            self.stream.consume(length);
            if line.is_empty() {
                return Ok(None);
            }
            if length == 0 || line.len() > self.line_bytes {
                let why = format!("a line has more than {} bytes, or no end", self.line_bytes);
                return Err(CtlError::Broken(io::Error::new(io::ErrorKind::InvalidData, why)));
            }
            // Skip lines that are not JSON, which another version of the node may send.
            if line.pop_if(|byte| *byte == b'\n').is_some()
                && let Ok(line) = String::from_utf8(std::mem::take(&mut line))
                && let Some(value) = json::read(&line)
            {
                let message = || value.text("message");
                // The node closes the connection after this error, which may come at any time.
                if value.text("error") == "too_many_clients" {
                    return Err(CtlError::Full(message().into()));
                }
                // The error `trouble` is a warning of the node (`Event::Problem`), not a refusal.
                if let Some(room) = &self.quoted_room
                    && value.text("error") == "trouble"
                    && message().contains(room.as_str())
                {
                    print_error(message());
                }
                return Ok(Some(ReceivedLine { line, value }));
            }
        }
    }
}

/// Whether the node at a socket answers at all, even with a refusal.
fn is_answering(socket: PathBuf) -> bool {
    ControlClient::connect(socket).is_ok_and(|mut client| {
        client.answer_timeout = PROBE_TIMEOUT;
        !matches!(client.exchange_once("{\"cmd\":\"whoami\",\"id\":1}\n", 1), Err(CtlError::Broken(_)))
    })
}

/// Converts an I/O error of the control connection. The error for a timeout quotes `answer_timeout`.
fn connection_error(e: io::Error, answer_timeout: Duration) -> CtlError {
    match e.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            let why = format!("no answer for {} s", answer_timeout.as_secs());
            CtlError::Broken(io::Error::new(io::ErrorKind::TimedOut, why))
        }
        io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => CtlError::Gone,
        _ => CtlError::Broken(e),
    }
}
