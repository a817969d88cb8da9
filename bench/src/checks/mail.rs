//! `mail`: how long after its return a peer has a message that was written while it was away.
//!
//! ```text
//!   ada      bob      each behind a NAT
//!    └───┬────┘
//!   the Internet, 30 ms each way
//!        │
//!      relay          in no room; in the last case bob's mailbox
//! ```
//!
//! The recipient is killed, and the sender writes to it. The sender then stays, restarts, or ends once the mailbox has
//! the message. Time counts from the recipient's next start. The run fails if the message is lost or doubled.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::home::{self, Home};
use warren_lab::kind::Kind;
use warren_lab::node::Node;
use warren_lab::table::{Limit, Table, aim};
use warren_lab::{Lab, Scratch};

use crate::program::{self, Data, Profile, Program};

/// Aim: seconds from the start of the recipient's program to the message.
const ARRIVAL: f64 = 5.0;

/// A message that takes longer is lost.
const PATIENCE: Duration = Duration::from_secs(90);

const NAMES: [&str; 2] = ["ada", "bob"];
const ADA: usize = 0;
const BOB: usize = 1;

/// A message to a peer that is away: when does it arrive, and only once?
#[derive(FromArgs)]
#[argh(subcommand, name = "mail")]
pub(crate) struct Args {
    /// seconds for which the recipient is away (default 40)
    #[argh(option, default = "40")]
    away: u64,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

/// What the sender does while the recipient is away.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Sender {
    Stays,
    Restarts,
    /// The recipient has a mailbox.
    Goes,
}

struct World<'a> {
    warren: &'a Program,
    lab: &'a Lab,
    homes: [Home; 2],
    states: [PathBuf; 2],
    /// The addresses of the relay.
    relay: Vec<String>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if let Some(obstacle) = home::obstacle() {
        println!("skipped: {obstacle}");
        return Ok(());
    }
    let warren = program::warren(args.warren, Data::Envelope, Profile::Measured)?;
    let mut table = Table::new(&["homes", "sender", "first connection, s", "message, s"]);
    let mut longest = 0.0_f64;
    for kind in [Kind::PortRestricted, Kind::SymmetricRandom] {
        for sender in [Sender::Stays, Sender::Restarts, Sender::Goes] {
            let [connected, arrived] = trial(&warren, kind, sender, Duration::from_secs(args.away))?;
            table.row(&[
                kind.to_string(),
                format!("{sender:?}"),
                format!("{connected:.2}"),
                format!("{arrived:.2}"),
            ]);
            longest = longest.max(arrived);
        }
    }
    table.print();
    aim("from the return to the message", longest, " s", Limit::AtMost(ARRIVAL));
    Ok(())
}

/// Seconds from the recipient's start to its first connection, and to the message.
fn trial(warren: &Program, kind: Kind, sender: Sender, away: Duration) -> Result<[f64; 2]> {
    let (scratch, lab) = (Scratch::new()?, &Lab::new()?);
    lab.slow_down(Duration::from_millis(30))?;
    let homes = [Home::new(lab, kind, NAMES[ADA], 10)?, Home::new(lab, kind, NAMES[BOB], 11)?];
    let states = [scratch.state_dir(NAMES[ADA])?, scratch.state_dir(NAMES[BOB])?];
    let mut world = World { warren, lab, homes, states, relay: Vec::new() };
    let owner = world.start(BOB, Sender::Stays)?.wait_for("started")?.str("peerId").to_owned();
    let public = Home::new(lab, Kind::Public, "relay", 1)?;
    let mut command = lab.command(&public.host, &warren.path);
    warren.fixed_point(&mut command, 4001, 1000, &scratch.state_dir("relay")?, false);
    command.args(["--mailbox-for", &owner]);
    let mut relay = Node::start("relay", command, None)?;
    world.relay = program::public_addresses(&mut relay)?.into();

    let (mut ada, mut bob) = (world.start(ADA, sender)?, world.start(BOB, sender)?);
    ada.wait("bob's announcement", PATIENCE, |event| {
        event.str("peerId") == owner && !event.str("nick").is_empty()
    })?;
    bob.kill()?;
    ada.command(json!({"cmd": "direct", "peerId": owner, "text": "first"}))?;
    if sender == Sender::Goes {
        ada.wait("the mailbox's receipt", PATIENCE, |event| event.str("state") == "held")?;
    }
    if sender != Sender::Stays {
        ada.kill()?;
    }
    if sender == Sender::Restarts {
        ada = world.start(ADA, sender)?;
    }
    std::thread::sleep(away);
    bob = world.start(BOB, sender)?;
    let events =
        [bob.wait_for("peer_connected")?, bob.wait("the message", PATIENCE, |event| event.is("direct"))?];

    // A second copy would come before the next message.
    if sender == Sender::Goes {
        ada = world.start(ADA, sender)?;
    }
    ada.wait("bob's receipt", PATIENCE, |event| event.str("state") == "delivered")?;
    ada.command(json!({"cmd": "direct", "peerId": owner, "text": "second"}))?;
    let next = bob.wait("the next message", PATIENCE, |event| event.is("direct"))?;
    ensure!(next.str("text") == "second", "{kind}, {sender:?}: shown twice: {next}");
    Ok(events.map(|event| (event.at - bob.started_at()).as_secs_f64()))
}

impl World<'_> {
    fn start(&self, number: usize, sender: Sender) -> Result<Node> {
        let mut command = self.lab.command(&self.homes[number].host, &self.warren.path);
        self.warren.member(&mut command, "den", 1 + number as u64, &self.states[number], true);
        command.args(["--no-mdns", "--no-portmap"]);
        for addr in &self.relay {
            command.args(["--bootstrap", addr, "--relay", addr]);
        }
        if let Some(addr) = self.relay.first().filter(|_| number == BOB && sender == Sender::Goes) {
            command.args(["--mailbox", addr]);
        }
        Node::start(NAMES[number], command, None)
    }
}
