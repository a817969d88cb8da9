//! `warren ctl --peer` and `--all`: the same commands for other nodes, through the one on this machine.

use std::time::{Duration, Instant};

use super::{
    CtlError, RefusedCommand,
    client::{ControlClient, ReceivedLine},
    connect, print,
    requests::seconds,
};
use crate::{
    api::current::Command,
    cli::current::Ctl,
    config::Service,
    face::{
        commands::Asked,
        display,
        json::{self, Object, Reading, Upgrade},
        text,
    },
    features, limits,
    on_thread::on_thread,
    standard_streams::waiting,
    timeout::timeout,
};

/// The nodes that a command is for.
#[derive(Clone)]
pub(super) struct Addressee {
    control: Option<String>,
    peer: Option<String>,
    is_all: bool,
    time: Option<Duration>,
}

impl Addressee {
    pub(super) fn new(args: &Ctl) -> Result<Self, CtlError> {
        if args.all && args.peer.is_some() {
            return Err(CtlError::Usage("--peer and --all cannot be used together; give one of them".into()));
        }
        if !features::FLEET.is_built && (args.all || args.peer.is_some()) {
            return Err(CtlError::Usage(format!("this warren was built without {}", features::FLEET.noun)));
        }
        let time = args.timeout.is_some().then(|| seconds(args.timeout.clone(), 0)).transpose()?;
        Ok(Addressee { control: args.control.clone(), peer: args.peer.clone(), is_all: args.all, time })
    }

    pub(super) fn is_all(&self) -> bool {
        features::FLEET.is_built && self.is_all
    }

    /// Whether it is the node on this machine.
    pub(super) fn is_local(&self) -> bool {
        self.peer.is_none()
    }

    /// Connects with the one node that is meant.
    pub(super) fn connect(&self) -> Result<ControlClient, CtlError> {
        if self.is_all() && self.peer.is_none() {
            return Err(CtlError::Usage("this command is for one node; use --peer instead of --all".into()));
        }
        let mut client = connect(self.control.clone())?;
        client.patience = self.time.unwrap_or(client.patience);
        if let Some(peer) = self.peer.as_ref().filter(|_| features::FLEET.is_built) {
            client.upgrade(&Upgrade::Open(peer.parse()?, Service::Control))?;
            client.line_bytes = limits::FLEET_LINE_BYTES / if self.is_all { 8 } else { 1 };
        }
        Ok(client)
    }

    /// Asks all nodes of the fleet at once, prints their answers, and fails with the names of those that gave none.
    pub(super) fn ask_all(
        &self,
        command: &Command,
        call: &Object,
        asked: &Asked,
        json: bool,
    ) -> Result<(), CtlError> {
        let deadline = Instant::now() + self.time.unwrap_or(limits::FLEET_TIMEOUT);
        if matches!(command, Command::Quit) {
            return Err(CtlError::Usage("--all quit would leave no node to ask; use --peer".into()));
        }
        // Any member of a room can pretend to obey, and other commands have arguments, such as an invitation.
        let or_members = matches!(
            command,
            Command::Status | Command::Nat | Command::Peers | Command::Rooms | Command::Reload
        );
        let fleet = connect(self.control.clone())?.upgrade(&Upgrade::Fleet { or_members })?.value;
        let (nodes, mut answers, mut failed) = (fleet.list("nodes"), Vec::new(), Vec::new());
        for node in nodes {
            let peer = (!answers.is_empty()).then(|| node.text("peerId").into());
            let (one, call) = (Addressee { is_all: !answers.is_empty(), peer, ..self.clone() }, call.clone());
            let answer = on_thread(move || one.connect()?.ask(&call));
            answers.push(answer.map_err(|e| CtlError::Failed(format!("the system refuses a thread ({e})")))?);
        }
        let _waiting = waiting(&"the other nodes of the fleet");
        for (node, answer) in nodes.iter().zip(answers) {
            let rest = deadline.saturating_duration_since(Instant::now());
            let answer = warren_timer::block_on(timeout(rest, answer.recv())).and_then(Result::ok);
            let answer = answer
                .unwrap_or_else(|| Err(CtlError::Failed("no answer in time; --timeout waits longer".into())));
            let name = display::peer(node).trim_end().to_owned();
            print(&match (&answer, json) {
                (Ok(answer), false) => {
                    format!(
                        "{name}\n    {}",
                        text::printable(&asked.in_shell(&answer.value, super::is_terminal()))
                    )
                }
                (Err(e), false) => format!("{name}\n    {}", text::printable(&e.to_string())),
                (
                    Ok(ReceivedLine { line, .. })
                    | Err(CtlError::Refused(RefusedCommand { line: Some(line), .. })),
                    true,
                ) => json::fleet_answer(node.text("peerId"), line),
                (Err(e), true) => json::fleet_answer(
                    node.text("peerId"),
                    &json::error(None, None, "tunnel", &e.to_string()),
                ),
            })?;
            failed.extend(answer.is_err().then_some(name));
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
}
