//! A node that is besieged through gossipsub, by a stranger or by a member: those who talk must not notice.
//!
//! ```text
//!   left ══ middle ══ right        left and right know only the middle; each of the three says a line in turn
//!             ║
//!          hostile                 does one thing, as much of it as the middle takes
//! ```
//!
//! The hostile peer (`tests/system/peers/relay-peers/src/meshsub.rs`) writes its RPCs itself, and returns under a new identity when
//! it gets no more streams. Each attack has new nodes. The run fails if the middle node dies or grows by more than 12
//! MB, if a line is lost or doubled, or if the slowest line is 50 ms later than without an attack. It also fails if the
//! machine is too busy for a verdict: when lines take more than 50 ms (p99) without an attack.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, ensure};
use argh::FromArgs;
use libp2p::identity::Keypair;
use warren::rooms::clock::Timestamp;
use warren::rooms::envelope::{Body, seal};
use warren::rooms::{Nick, Room};
use warren_lab::Scratch;
use warren_lab::node::{Event, Node};
use warren_lab::process::{peak_kb, reset_peak};
use warren_lab::table::Table;

use super::honest::{Honest, Talk};
use crate::program::{Carrier, Data, Key, Profile, Program, ROOM, Setup, warren};
use crate::relay_peers;

/// Besiege a node through gossipsub, in each way for a while; fails if it grows, or if honest members suffer.
#[derive(FromArgs)]
#[argh(subcommand, name = "gossip-siege")]
pub(crate) struct Args {
    /// length of each attack (default 30)
    #[argh(option, default = "30")]
    seconds: u64,
    /// this attack only: topics, subscriptions, graft, ihave, iwant, idontwant, halves, nonsense or member (repeatable;
    /// default all)
    #[argh(option)]
    only: Vec<String>,
    /// use this warren instead of building it
    #[argh(option)]
    warren: Option<PathBuf>,
    /// use these relay-peers instead of building them
    #[argh(option)]
    peers: Option<PathBuf>,
}

/// What the hostile peer can do, as `tests/system/peers/relay-peers` calls it, and as people do.
const ATTACKS: [(&str, &str); 9] = [
    ("topics", "garbage on foreign topics"),
    ("subscriptions", "endless subscriptions"),
    ("graft", "GRAFT without end"),
    ("ihave", "IHAVE with made-up IDs"),
    ("iwant", "IWANT of made-up IDs"),
    ("idontwant", "IDONTWANT, IDs of 16 kB"),
    ("halves", "half messages"),
    ("nonsense", "no protobuf"),
    (MEMBER, "a member with 1,000 keys"),
];

/// A valid envelope of 16 kB from each of many authors in turn, 600 times a second.
const MEMBER: &str = "member";
const KEYS: usize = 1000;
const PER_SECOND: u32 = 600;
const TEXT_BYTES: usize = 16_000;

/// Unit: MB. A node that besieged may not grow by more.
const MOST_GROWTH: f64 = 12.0;

/// A line may not be later than this, compared with the time that lines take without an attack.
const LATEST: Duration = Duration::from_millis(50);

/// The hostile peer's time to connect and to send something.
const BEGINNING: Duration = Duration::from_secs(20);

pub(crate) fn run(args: Args) -> Result<()> {
    for word in &args.only {
        let names = ATTACKS.map(|(name, _)| name).join(", ");
        ensure!(ATTACKS.iter().any(|(name, _)| name == word), "`{word}` is no attack: there are {names}");
    }
    let warren = warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let peers = relay_peers::program(args.peers.clone(), Profile::Measured)?;
    let scratch = Scratch::new()?;
    let mut siege = Siege::new(&warren, &peers, args.seconds, &scratch);
    siege.part("no attack", None)?;
    for (attack, title) in ATTACKS {
        if args.only.is_empty() || args.only.iter().any(|word| word == attack) {
            let outcome = siege.part(title, Some(attack));
            outcome.unwrap_or_else(|error| siege.fail(title, &error));
        }
    }
    siege.table.print();
    for miss in &siege.misses {
        println!("FAIL  {miss}");
    }
    ensure!(siege.misses.is_empty(), "{} aims are missed", siege.misses.len());
    Ok(())
}

struct Siege<'a> {
    warren: &'a Program,
    peers: &'a Path,
    seconds: u64,
    scratch: &'a Scratch,
    /// How long lines take without an attack.
    peace: Option<Talk>,
    table: Table,
    misses: Vec<String>,
}

impl<'a> Siege<'a> {
    fn new(warren: &'a Program, peers: &'a Path, seconds: u64, scratch: &'a Scratch) -> Self {
        let heading = [
            "",
            "idle MB",
            "growth MB",
            "median ms",
            "p99 ms",
            "worst ms",
            "lost",
            "twice",
            "MB taken",
            "streams",
            "identities",
        ];
        let table = Table::new(&heading);
        Siege { warren, peers, seconds, scratch, peace: None, table, misses: Vec::new() }
    }

    /// New nodes talk for a while, under an attack if there is one.
    fn part(&mut self, title: &str, attack: Option<&str>) -> Result<()> {
        eprintln!("{title}");
        let mut honest = Honest::start(Duration::from_secs(self.seconds), |number, bootstrap| {
            let key = Key::Seed(number as u64 + 1);
            let setup = Setup { carrier: Carrier::Tcp, key, bootstrap, scratch: self.scratch };
            let mut command = self.warren.command(&format!("member-{number}"), &setup)?;
            // The aim for memory is that of a router.
            command.args(["--keep-bytes", "4M"]);
            // Or left and right would soon be connected.
            command.arg("--no-discovery");
            Ok(command)
        })?;
        let besieged = honest.besieged().pid();
        reset_peak(besieged)?;
        let idle = peak_kb(besieged)?;
        let mut hostile = attack.map(|attack| self.hostile(&honest.addr, attack)).transpose()?;
        let talk = honest.talk()?;
        let grown =
            peak_kb(besieged).map_err(|error| anyhow!(honest.besieged().complaint(&error.to_string())))?;
        let growth = grown.saturating_sub(idle) as f64 / 1024.0;
        let done = hostile.as_mut().map(done).transpose()?.unwrap_or_default();
        let ms = |time: Duration| format!("{:.1}", time.as_secs_f64() * 1e3);
        let mut row = vec![title.to_owned(), format!("{:.1}", idle as f64 / 1024.0), format!("{growth:.1}")];
        row.extend([talk.median, talk.p99, talk.worst].map(ms));
        row.extend([talk.lost, talk.doubled].map(|count| count.to_string()));
        row.extend(done.map(|count| count.to_string()));
        self.table.row(&row);
        self.judge(title, growth, &talk);
        self.peace.get_or_insert(talk);
        Ok(())
    }

    fn judge(&mut self, title: &str, growth: f64, talk: &Talk) {
        let mut miss = |what: String| self.misses.push(format!("{title}: {what}"));
        if growth > MOST_GROWTH {
            miss(format!("the node grew by {growth:.1} MB, aim <= {MOST_GROWTH} MB"));
        }
        // Then the hostile peer has no CPU time either, and a node that stands has proved nothing.
        if self.peace.is_none() && talk.p99 > LATEST {
            miss(format!("lines take up to {:.0?}: this machine is too busy for a verdict", talk.p99));
        }
        let late = self.peace.as_ref().map_or(Duration::ZERO, |peace| talk.worst.saturating_sub(peace.worst));
        if late > LATEST {
            miss(format!("lines were up to {late:.0?} late, aim <= {LATEST:?}"));
        }
        if talk.lost + talk.doubled > 0 {
            miss(format!("{} lines were lost, {} came twice", talk.lost, talk.doubled));
        }
    }

    fn fail(&mut self, title: &str, error: &anyhow::Error) {
        self.table.row(&[title.to_owned(), "failed".to_owned()]);
        self.misses.push(format!("{title}: {error:#}"));
    }

    /// The hostile peer, at work. It has a machine of its own elsewhere, so here it gets only the CPU time that the
    /// others leave.
    fn hostile(&self, node: &str, attack: &str) -> Result<Node> {
        let mut command = Command::new("nice");
        command.args(["-n", "10"]).arg(self.peers);
        command.args(["meshsub", "--node", node, "--room", ROOM, "--attack", attack]);
        let mut hostile = Node::start("the hostile peer", command, None)?;
        if attack == MEMBER {
            // The thread that feeds it ends with it.
            drop(hostile.feed(envelopes()?, Some(Duration::from_secs(1) / PER_SECOND))?);
        }
        // Otherwise this is no siege.
        let begun = |event: &Event| event.is("done") && event.body["bytes"] != 0;
        hostile.wait("that it has begun", BEGINNING, begun)?;
        Ok(hostile)
    }
}

/// What the hostile peer did: megabytes that the node took, streams and identities.
fn done(hostile: &mut Node) -> Result<[u64; 3]> {
    let mut done = None;
    while let Some(news) = hostile.said(|event| event.is("done")) {
        done = Some(["bytes", "streams", "identities"].map(|field| news.body[field].as_u64().unwrap_or(0)));
    }
    let [bytes, streams, identities] = done.context("the hostile peer says nothing")?;
    Ok([bytes / 1_000_000, streams, identities])
}

/// What a member publishes, without end, in hexadecimal digits; each is sealed when it is due.
fn envelopes() -> Result<impl Iterator<Item = String> + Send + 'static> {
    let room: Room = ROOM.parse().map_err(|error| anyhow!("{ROOM}: {error}"))?;
    let nick: Nick = "mallory".parse().map_err(|error| anyhow!("mallory: {error}"))?;
    let keys: Vec<Keypair> = (0..KEYS).map(|_| Keypair::generate_secp256k1()).collect();
    Ok((0..).filter_map(move |number: usize| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        let time = Timestamp::from_ms(now.as_millis() as u64);
        let body = Body::text(format!("{number:x<TEXT_BYTES$}"));
        let sealed = seal(&keys[number % KEYS], &room, &nick, time, &body).ok()?;
        Some(sealed.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(digit).collect())
    }))
}

fn digit(value: u8) -> char {
    char::from(b"0123456789abcdef"[usize::from(value)])
}
