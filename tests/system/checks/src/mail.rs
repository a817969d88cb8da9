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
use warren_lab::kind::Kind;
use warren_lab::program::{self, Data, Profile, Program};
use warren_lab::table::{Limit, Table, aim};
use warren_lab::{World, home, verdict};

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

pub(crate) fn run(args: Args) -> Result<()> {
    verdict::require(home::obstacle())?;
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
    let mut world = World::new(warren, None)?;
    world.lab.slow_down(Duration::from_millis(30))?;
    let homes = [world.home(kind, NAMES[ADA], 10)?, world.home(kind, NAMES[BOB], 11)?];
    let start = |world: &World, number: usize| {
        let mailbox = world.known.first().filter(|_| number == BOB && sender == Sender::Goes);
        let member = world.member(&homes[number].host, NAMES[number], "den", 1 + number as u64);
        member.arg("-vv").each("--relay", &world.known).each("--mailbox", mailbox).start()
    };
    let owner = start(&world, BOB)?.peer()?;
    let _relay = world.add_relay(1, &["--mailbox-for", &owner])?;

    let (mut ada, mut bob) = (start(&world, ADA)?, start(&world, BOB)?);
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
        ada = start(&world, ADA)?;
    }
    std::thread::sleep(away);
    bob = start(&world, BOB)?;
    let events =
        [bob.wait_for("peer_connected")?, bob.wait("the message", PATIENCE, |event| event.is("direct"))?];

    // A second copy would come before the next message.
    if sender == Sender::Goes {
        ada = start(&world, ADA)?;
    }
    ada.wait("bob's receipt", PATIENCE, |event| event.str("state") == "delivered")?;
    ada.command(json!({"cmd": "direct", "peerId": owner, "text": "second"}))?;
    let next = bob.wait("the next message", PATIENCE, |event| event.is("direct"))?;
    ensure!(next.str("text") == "second", "{kind}, {sender:?}: shown twice: {next}");
    Ok(events.map(|event| (event.at - bob.started_at()).as_secs_f64()))
}
