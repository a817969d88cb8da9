//! Directs a command of `warren ctl` to the local node, to one remote node (`--peer`), or to the fleet
//! (`--all`).
//!
//! The local node opens a tunnel to a remote node's control service. It also supplies the list of the fleet's
//! nodes, with itself first.

use std::{
    collections::VecDeque,
    os::unix::net::UnixStream,
    time::{Duration, Instant},
};

use tinyjson::JsonValue;
use warren_base::{
    on_thread::{self, start_reactor},
    timeout::timeout,
};
use warren_engine::api::Command;
use warren_model::{error_stream::print_error, features};
use warren_tunnels::{Service, limits::FLEET_NODES};

use super::{
    CtlError, RefusedCommand,
    client::{ControlClient, ReceivedLine, ThrottlingWatch, limit_first_answer},
    connect, contacts, is_node_absent, limits,
    own_node::started_or_running,
    print_progress,
    pubsub::parse_timeout,
};
use crate::app::{
    cli::Ctl,
    frontend::{
        commands::AnswerContext,
        display,
        json::{self, Object, Reading},
        text,
    },
    standard_streams::waiting,
};

/// Default time that `warren ctl --all` waits for the nodes of a fleet. A dial through a relay takes ten
/// round trips.
const FLEET_TIMEOUT: Duration = Duration::from_millis(2500);

/// Number of nodes that `--all` queries at once. It is half the number of tunnels that the node allows for a
/// fleet, since the tunnels to absent nodes stay open a little longer than this client waits for them.
const FLEET_AT_ONCE: usize = FLEET_NODES / 2;

/// A function that starts a temporary node with the user's identity and contacts, and returns a control
/// connection to it. If the argument is `true`, the node stays off the network.
pub(crate) type StartUserNode = fn(bool) -> Result<UnixStream, String>;

/// The node or nodes that a command addresses.
#[derive(Clone)]
pub(super) struct Addressee {
    /// The path of the local node's socket, from `--control`.
    control: Option<String>,
    /// The remote node of `--peer`.
    peer: Option<String>,
    /// Whether `--all` was given.
    is_all: bool,
    /// The value of `--timeout`.
    answer_timeout: Option<Duration>,
    start_node: StartUserNode,
}

/// The requirement that a command has of the local node. It decides whether a temporary node is enough.
#[derive(Clone, Copy)]
pub(super) enum Need<'a> {
    /// A node that keeps running after the command.
    Running,
    /// Only the node's stored state.
    Files,
    /// A connection to this peer. A temporary node can find the peer if it is a contact.
    Contact(&'a str),
}

impl Addressee {
    pub(super) fn new(args: &Ctl, start: StartUserNode) -> Result<Self, CtlError> {
        if args.all && args.peer.is_some() {
            return Err(CtlError::Usage("--peer and --all cannot be used together; give one of them".into()));
        }
        if !features::FLEET.is_built && (args.all || args.peer.is_some()) {
            return Err(CtlError::Usage(format!("this warren was built without {}", features::FLEET.noun)));
        }
        let time = args.timeout.is_some().then(|| parse_timeout(args.timeout.clone(), 0)).transpose()?;
        if args.all {
            limit_first_answer(time);
        }
        Ok(Addressee {
            control: args.control.clone(),
            peer: args.peer.clone(),
            is_all: args.all,
            answer_timeout: time,
            start_node: start,
        })
    }

    pub(super) fn is_all(&self) -> bool {
        features::FLEET.is_built && self.is_all
    }

    /// Returns the value of `--timeout`.
    pub(super) fn timeout(&self) -> Option<Duration> {
        self.answer_timeout
    }

    /// Whether `--peer` was not given.
    pub(super) fn is_local(&self) -> bool {
        self.peer.is_none()
    }

    /// Connects to the addressed node. Fails with `--all`, or if no local node is running.
    pub(super) fn connect(&self) -> Result<ControlClient, CtlError> {
        self.connect_for(Need::Running).map(|(client, _)| client)
    }

    /// Like [`Self::connect`], but starts a temporary node if none is running and that satisfies `need`. Also
    /// returns whether the commands go to a temporary node.
    pub(super) fn connect_for(&self, need: Need<'_>) -> Result<(ControlClient, bool), CtlError> {
        if self.is_all() && self.peer.is_none() {
            return Err(CtlError::Usage("this command is for one node; use --peer instead of --all".into()));
        }
        let need = self.peer.as_deref().map_or(need, Need::Contact);
        let is_temporary_enough = || match need {
            Need::Running => false,
            Need::Files => true,
            Need::Contact(name) => name.parse().ok().and_then(|name| contacts::stored(&name)).is_some(),
        };
        let (mut client, is_temporary) = match connect(self.control.clone()) {
            Err(e) if is_node_absent(&e, &self.control) && is_temporary_enough() => {
                let stays_offline = matches!(need, Need::Files);
                started_or_running((self.start_node)(stays_offline), || {
                    Ok(connect(self.control.clone()).ok())
                })?
            }
            client => (client?, false),
        };
        if features::FLEET.is_built
            && let Some(peer) = &self.peer
        {
            let open_timeout = self.answer_timeout.unwrap_or(limits::TUNNEL_ANSWER);
            // With `--all`, each absent node would have a thread that keeps asking.
            if !self.is_all {
                let watch = ThrottlingWatch::begin(client.socket_path(), peer.parse()?, peer, print_error);
                client.throttling_watch = Some(watch);
            }
            client.open(peer.parse()?, Service::Control, open_timeout)?;
            // `--all` reads from many nodes at once, so each gets an eighth of the limit.
            client.line_bytes = limits::FLEET_LINE_BYTES / if self.is_all { 8 } else { 1 };
        }
        client.answer_timeout = self.answer_timeout.unwrap_or(limits::CONTROL_TIMEOUT);
        Ok((client, is_temporary && self.peer.is_none()))
    }

    /// Asks all nodes of the fleet, prints their answers, and fails with the names of those that gave none.
    /// `command_json` is `command` as the JSON object that is sent, and `answer_context` formats the answers
    /// as text.
    pub(super) fn ask_all(
        &self,
        command: &Command,
        command_json: &Object,
        answer_context: &AnswerContext,
        json: bool,
    ) -> Result<(), CtlError> {
        if matches!(command, Command::Quit) {
            return Err(CtlError::Usage("--all quit would leave no node to ask; use --peer".into()));
        }
        // With `or_members`, the local node may list the members of a room in place of a fleet. Only commands
        // without arguments allow that: any member can pretend to obey, and would then learn an argument such
        // as an invitation.
        let or_members = matches!(
            command,
            Command::Status | Command::Nat | Command::Peers | Command::Rooms | Command::Reload
        );
        let fleet = connect(self.control.clone())?.fleet(or_members)?;
        let nodes = fleet.list("nodes");
        let this = self.clone();
        let command_json = command_json.clone();
        let local_peer = nodes.first().map(|node| node.text("peerId").to_owned());
        let time = self.answer_timeout.unwrap_or(FLEET_TIMEOUT);
        let ask = move |peer: String| {
            // The local node is asked without a tunnel. For the others, `is_all` only lowers the line limit.
            let is_remote = Some(&peer) != local_peer.as_ref();
            let one_node = Addressee {
                is_all: is_remote,
                peer: is_remote.then_some(peer),
                answer_timeout: Some(time + limits::FLEET_GRACE),
                ..this
            };
            one_node.connect()?.ask(&command_json)
        };
        ask_each(nodes, time, ask, &|node, name, answer| {
            if json {
                let peer = node.text("peerId");
                return match answer {
                    Ok(ReceivedLine { line, .. })
                    | Err(CtlError::Refused(RefusedCommand { line: Some(line), .. })) => {
                        json::fleet_answer(peer, line)
                    }
                    Err(e) => json::fleet_answer(peer, &json::error(None, None, "tunnel", &e.to_string())),
                };
            }
            let shown = match answer {
                Ok(answer) => answer_context.in_shell(&answer.value, super::is_terminal()),
                Err(e) => e.to_string(),
            };
            format!("{name}\n    {}", text::printable(&shown))
        })
    }
}

/// Runs `ask` for each node, on a limited number of threads, and prints the answers in order. Fails with the
/// names of the nodes that refused, or did not answer within `time`.
pub(super) fn ask_each<T: Send + 'static>(
    nodes: &[JsonValue],
    time: Duration,
    ask: impl FnOnce(String) -> Result<T, CtlError> + Clone + Send + 'static,
    show: Show<'_, T>,
) -> Result<(), CtlError> {
    let no_thread = |e| CtlError::Failed(format!("the system refuses a thread ({e})"));
    start_reactor().map_err(no_thread)?;
    let _waiting = waiting(&"the other nodes of the fleet");
    let mut unasked = nodes.iter();
    let mut in_flight = VecDeque::new();
    let mut failed = Vec::new();
    loop {
        for node in unasked.by_ref().take(FLEET_AT_ONCE - in_flight.len()) {
            let ask = ask.clone();
            let peer = node.text("peerId").to_owned();
            in_flight.push_back((
                node,
                Instant::now() + time,
                on_thread::begin(move || ask(peer)).map_err(no_thread)?,
            ));
        }
        let Some((node, deadline, answer)) = in_flight.pop_front() else { break };
        let remaining = deadline.saturating_duration_since(Instant::now());
        let answer = smol::future::block_on(timeout(remaining, answer)).and_then(Result::ok);
        let answer = answer
            .unwrap_or_else(|| Err(CtlError::Failed("no answer in time; --timeout waits longer".into())));
        let name = display::peer(node).trim_end().to_owned();
        print_progress(&show(node, &name, &answer))?;
        if answer.is_err() {
            failed.push(name);
        }
    }
    match failed.len() {
        0 => Ok(()),
        count => Err(CtlError::Failed(format!(
            "{count} of {} nodes did not answer, or refused: {}",
            nodes.len(),
            failed.join(", ")
        ))),
    }
}

/// A function that formats a node's answer, given the node's entry in the fleet and its name.
type Show<'a, T> = &'a dyn Fn(&JsonValue, &str, &Result<T, CtlError>) -> String;
