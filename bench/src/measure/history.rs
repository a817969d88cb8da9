//! `history`: what it costs to find out what one has missed, beside "send me all IDs".
//!
//! ```text
//!   full ── uplink, counted ── the Internet, 45 ms each way ── uplink ── behind
//! ```
//! Both are connected when `behind` joins the room. Its disk lacks the last message, or all of them.
//!
//! Time counts from the `join` command to the last line shown, and includes a node's random wait of up to 1 s. Bytes on
//! the wire are the IP packets of one uplink in both directions, until 3 s after the last line. Round trips and the
//! protocol's own bytes come from the nodes' logs. "Send me all IDs" (`history/naive.rs`) checks and stores nothing.

mod naive;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::home::Home;
use warren_lab::kind::Kind;
use warren_lab::memory_of::{self, Comparison};
use warren_lab::node::Node;
use warren_lab::program::{self, Data, Profile};
use warren_lab::table::{Limit, Table, aim, median, number};
use warren_lab::{Counters, Lab, World, verdict};

use self::naive::Sets;

const ROOM: &str = "den";

/// Aims. Units: round trips, kB, seconds.
const TRIPS: f64 = 5.0;
const KB: f64 = 10.0;
const SECONDS: f64 = 3.0;

/// Greetings and announcements are over after this, and after the exchange.
const REST: Duration = Duration::from_secs(3);

/// What has not come by then does not come.
const PATIENCE: Duration = Duration::from_secs(60);

/// What it costs to find one missing message among thousands, and to get them all, beside "send me all IDs".
#[derive(FromArgs)]
#[argh(subcommand, name = "history")]
pub(crate) struct Args {
    /// messages in the room (default 5000, which is the most that a node remembers)
    #[argh(option, default = "5000")]
    entries: usize,
    /// delay of the link, each way, ms (default 45)
    #[argh(option, default = "45")]
    delay: u64,
    /// runs of each case (default 5)
    #[argh(option, default = "5")]
    runs: usize,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

/// Where it all happens.
struct Stage<'a> {
    world: &'a World,
    /// Those of `full` and `behind`.
    homes: [Home; 2],
    /// A directory with all messages, and one that lacks the last.
    full: PathBuf,
    nearly_full: PathBuf,
    last: String,
}

/// What one case gave.
#[derive(Default)]
struct Figures {
    /// From joining the room, or from the question, to the last missing message.
    seconds: Vec<f64>,
    /// On the wire, both ways, with IP headers.
    kb: Vec<f64>,
    /// Of the protocol alone, as the log has it; empty for "send me all IDs".
    trips: Vec<f64>,
    protocol_kb: Vec<f64>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    ensure!(
        (10..=5000).contains(&args.entries) && args.runs >= 1,
        "--entries is 10 to 5000, --runs 1 at least"
    );
    verdict::require(Lab::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let world = World::new(&warren, None)?;
    let homes = [world.home(Kind::Public, "full", 1)?, world.home(Kind::Public, "behind", 2)?];
    let [full, nearly_full] = ["full", "nearly-full"].map(|name| world.scratch.path(name));
    let stage = Stage { world: &world, homes, full, nearly_full, last: line(args.entries) };
    stage.fill(args.entries)?;
    world.lab.slow_down(Duration::from_millis(args.delay))?;
    println!("history: {} messages, {} ms each way, medians of {} runs", args.entries, args.delay, args.runs);
    let mut table =
        Table::new(&["missing", "way", "seconds", "kB on the wire", "round trips", "kB of the protocol"]);
    for missing in [1, args.entries] {
        let (mut ours, mut naive) = (Figures::default(), Figures::default());
        for run in 0..args.runs {
            let envelope = stage.catch_up(missing, run, &mut ours)?;
            stage.ask_for_all(Sets { entries: args.entries, missing, envelope }, &mut naive)?;
            eprintln!("  {missing} missing, run {}", run + 1);
        }
        for (way, figures) in [("warren", &ours), ("send me all IDs", &naive)] {
            table.row(&figures.row(missing, way));
        }
        table.row(&ours.ratios(&naive));
        match missing {
            1 => {
                aim("one missing", median(&ours.trips), " round trips", Limit::AtMost(TRIPS));
                aim("one missing", median(&ours.protocol_kb), " kB", Limit::AtMost(KB));
            }
            _ => aim("all missing", median(&ours.seconds), " s", Limit::AtMost(SECONDS)),
        }
    }
    table.print();
    Ok(())
}

impl Stage<'_> {
    /// A node with the history in this directory. Its log is there, too.
    fn start(&self, index: usize, room: &str, dir: &Path) -> Result<Node> {
        let member =
            self.world.member(&self.homes[index].host, ["full", "behind"][index], room, 1 + index as u64);
        let member = member.state(dir).logs(Some(dir)).log_filter(memory_of::LOG);
        member.arg("--no-discovery").option("--history", dir.join("history")).start()
    }

    fn fill(&self, entries: usize) -> Result<()> {
        let listener = self.world.scratch.state_dir("listener")?;
        self.say(1, entries - 1, &listener)?;
        copy_history(&listener, &self.nearly_full)?;
        self.say(entries, entries, &listener)
    }

    /// `full` says the lines with these numbers to a node in the directory `listener`. Then both stop.
    fn say(&self, first: usize, last: usize, listener: &Path) -> Result<()> {
        let mut author = self.start(0, ROOM, &self.full)?;
        let mut listener = self.start(1, ROOM, listener)?;
        connect(&mut listener, &mut author)?;
        author.members(1)?;
        let feed = author.feed((first..=last).map(|number| format!("send {}", line(number))), None)?;
        author.fed(feed)?;
        listener.hear(&line(last), PATIENCE)?;
        let known = memory_of::texts(&mut author, ROOM)?.len();
        ensure!(known == last, "the author remembers {known} messages of {last}");
        [author, listener].into_iter().try_for_each(Node::stop)
    }

    /// One lacks so many messages, and joins the room. Returns the mean size of their envelopes.
    fn catch_up(&self, missing: usize, run: usize, figures: &mut Figures) -> Result<usize> {
        let dirs = ["full", "behind"].map(|name| self.world.scratch.path(&format!("{name}-{missing}-{run}")));
        copy_history(&self.full, &dirs[0])?;
        fs::create_dir_all(&dirs[1])?;
        if missing == 1 {
            copy_history(&self.nearly_full, &dirs[1])?;
        }
        let mut full = self.start(0, ROOM, &dirs[0])?;
        let mut behind = self.start(1, "elsewhere", &dirs[1])?;
        connect(&mut behind, &mut full)?;
        std::thread::sleep(REST);
        let before = self.traffic()?;
        let start = Instant::now();
        behind.command(json!({"cmd": "join", "room": ROOM}))?;
        let seen = behind.hear(&self.last, PATIENCE)?;
        ensure!(seen.body["history"] == true, "it is no history: {seen}");
        figures.seconds.push((seen.at - start).as_secs_f64());
        std::thread::sleep(REST);
        figures.kb.push(self.traffic()?.since(before).ip_bytes() as f64 / 1000.0);
        let sets = [memory_of::texts(&mut full, ROOM)?, memory_of::texts(&mut behind, ROOM)?];
        ensure!(sets[0] == sets[1], "one remembers {}, the other {} messages", sets[0].len(), sets[1].len());
        [full, behind].into_iter().try_for_each(Node::stop)?;
        let sum = Comparison::read([dirs[0].join("full.log"), dirs[1].join("behind.log")])?;
        ensure!(sum.steps > 0 && sum.missed > 0, "the logs name no comparison that fetched a message");
        // Each step of one side is answered by the other.
        figures.trips.push(sum.steps as f64 / 2.0);
        figures.protocol_kb.push(sum.bytes as f64 / 1000.0);
        Ok(sum.missed / missing)
    }

    fn ask_for_all(&self, sets: Sets, figures: &mut Figures) -> Result<()> {
        let mut before = Counters::default();
        let server = (&self.homes[0].host, self.homes[0].public[0]);
        let begin = || {
            before = self.traffic()?;
            Ok(())
        };
        let took = naive::compare(server, &self.homes[1].host, &sets, begin)?;
        figures.seconds.push(took.as_secs_f64());
        figures.kb.push(self.traffic()?.since(before).ip_bytes() as f64 / 1000.0);
        Ok(())
    }

    fn traffic(&self) -> Result<Counters> {
        Ok(self.world.lab.counters(&[&self.homes[0].uplink])?[0])
    }
}

impl Figures {
    fn row(&self, missing: usize, way: &str) -> Vec<String> {
        let figure = |values: &[f64], digits: usize| number(median(values), digits);
        vec![
            missing.to_string(),
            way.to_owned(),
            figure(&self.seconds, 2),
            figure(&self.kb, 1),
            figure(&self.trips, 0),
            figure(&self.protocol_kb, 1),
        ]
    }

    fn ratios(&self, other: &Figures) -> Vec<String> {
        let ratio = |ours: &[f64], others: &[f64]| format!("{:.2}", median(ours) / median(others));
        let (seconds, kb) = (ratio(&self.seconds, &other.seconds), ratio(&self.kb, &other.kb));
        vec![String::new(), "ratio".to_owned(), seconds, kb]
    }
}

/// Connects one node to the other.
fn connect(from: &mut Node, to: &mut Node) -> Result<()> {
    let addr =
        to.listens("its address", PATIENCE, |addr| addr.starts_with("/ip4/11.") && addr.contains("/udp/"))?;
    from.command(json!({"cmd": "connect", "addr": addr.str("addr")}))?;
    from.wait_for("peer_connected").map(drop)
}

fn line(number: usize) -> String {
    format!("line {number:04}")
}

/// Copies the history of a node that has stopped into another node's directory.
fn copy_history(from: &Path, to: &Path) -> Result<()> {
    let (from, to) = (from.join("history"), to.join("history"));
    fs::create_dir_all(&to)?;
    for entry in fs::read_dir(&from).with_context(|| format!("cannot read {}", from.display()))? {
        let name = entry?.file_name();
        fs::copy(from.join(&name), to.join(name))?;
    }
    Ok(())
}
