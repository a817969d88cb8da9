//! Three honest members of a room in a line, how long what they say takes, and the verdict of a siege on them.

use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use warren_lab::node::{Handled, Node, Tap};
use warren_lab::program::Carrier;
use warren_lab::table::{Limit, Table, bounded, number};
use warren_lab::tally::{Faults, Tally, text, wait_for_all, warm_up};
use warren_lab::wait::sleep_until;
use warren_lab::{Launch, process};

/// Between two lines, of one member after the other: 20 a second.
const PAUSE: Duration = Duration::from_millis(50);

/// Bytes of a line.
const LINE_BYTES: usize = 64;

/// Messages that take a longer line of output are not those of honest members.
const MESSAGE_BYTES: usize = 4096;

/// Before the first line: a few of gossipsub's heartbeats.
const SETTLE: Duration = Duration::from_secs(3);

/// A line that comes later than this after the last one was said is lost.
const PATIENCE: Duration = Duration::from_secs(5);

/// Lines that take longer without an attack show that the machine is too busy for a verdict.
const BUSY: Duration = Duration::from_millis(50);

/// Lines that an attack delays by more show that it blocks the node, which a busy machine does not explain.
const LATE_CEILING_MS: f64 = 1000.0;

const NAMES: [&str; 3] = ["the besieged node", "left", "right"];

pub(super) struct Honest {
    nodes: Vec<Node>,
    /// Where the node in the middle is.
    pub(super) addr: String,
    /// What each has shown, once they talk.
    tallies: Vec<Tally>,
    /// Lines of each.
    count: usize,
    /// Resident memory of the node in the middle before anything happens.
    idle_kb: u64,
}

/// How lines fared, on their way to each of the others.
pub(super) struct Talk {
    pub(super) median: Duration,
    pub(super) p99: Duration,
    pub(super) worst: Duration,
    pub(super) lost: usize,
    pub(super) doubled: usize,
}

impl Honest {
    /// `duration` is how long they will talk. `launch` makes the member of this number and name, which must
    /// look for no peers by itself.
    pub(super) fn start(duration: Duration, launch: impl Fn(usize, &str) -> Launch) -> Result<Self> {
        let count = (duration.as_millis() / PAUSE.as_millis()) as usize / NAMES.len();
        let (mut nodes, mut tallies) = (Vec::new(), Vec::new());
        let mut bootstrap = Vec::new();
        for (number, name) in NAMES.iter().enumerate() {
            let tally = Tally::beside(count * NAMES.len(), number * count..(number + 1) * count);
            let tap = without_long_messages(tally.tap());
            let mut node = launch(number, name).bootstrap(&bootstrap).tap(tap).start()?;
            let addr = node.address("", Carrier::Tcp)?;
            if bootstrap.is_empty() {
                bootstrap.push(addr);
            }
            nodes.push(node);
            tallies.push(tally);
        }
        for _ in NAMES {
            if let Some((speaker, others)) = nodes.split_first_mut() {
                warm_up(speaker, others)?;
            }
            nodes.rotate_left(1);
        }
        std::thread::sleep(SETTLE);
        process::reset_peak(nodes[0].pid())?;
        let idle_kb = process::peak_kb(nodes[0].pid())?;
        Ok(Honest { nodes, addr: bootstrap.remove(0), tallies, count, idle_kb })
    }

    pub(super) fn besieged(&self) -> &Node {
        &self.nodes[0]
    }

    /// By how much the node has grown, at its greatest.
    pub(super) fn growth_mb(&self) -> Result<f64> {
        let node = self.besieged();
        let peak =
            process::peak_kb(node.pid()).map_err(|error| anyhow!(node.complaint(&error.to_string())))?;
        Ok(peak.saturating_sub(self.idle_kb) as f64 / 1024.0)
    }

    /// The same, now.
    pub(super) fn surplus_mb(&self) -> Result<f64> {
        Ok(self.besieged().usage()?.rss_kb.saturating_sub(self.idle_kb) as f64 / 1024.0)
    }

    /// All of them, the besieged one first.
    pub(super) fn nodes(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// Has each say a line in turn until all are said, and waits for what is under way.
    pub(super) fn talk(&mut self) -> Result<Talk> {
        let start = Instant::now();
        let mut said = vec![start; self.count * NAMES.len()];
        for turn in 0..said.len() {
            sleep_until(start + PAUSE * turn as u32);
            let speaker = turn % NAMES.len();
            let number = speaker * self.count + turn / NAMES.len();
            said[number] = Instant::now();
            self.nodes[speaker].line(&format!("send {}", text(number, LINE_BYTES)))?;
        }
        let deadline = Instant::now() + PATIENCE;
        wait_for_all(&self.tallies.iter().collect::<Vec<_>>(), || Instant::now() > deadline);
        if let Some(dead) = self.nodes.iter_mut().position(Node::has_ended) {
            bail!(self.nodes[dead].complaint("died"));
        }
        let arrivals = self.tallies.iter().flat_map(Tally::arrivals);
        let mut took: Vec<Duration> =
            arrivals.map(|(number, at)| at.saturating_duration_since(said[number])).collect();
        took.sort_unstable();
        let part = |share: f64| took.get((share * took.len() as f64) as usize).copied().unwrap_or_default();
        let faults: Vec<Faults> = self.tallies.iter().map(Tally::faults).collect();
        Ok(Talk {
            median: part(0.5),
            p99: part(0.99),
            worst: took.last().copied().unwrap_or_default(),
            lost: faults.iter().map(|faults| faults.lost.len()).sum(),
            doubled: faults.iter().map(|faults| faults.doubled.len()).sum(),
        })
    }
}

/// The parts of a siege so far. The first one has no attack.
#[derive(Default)]
pub(super) struct Report {
    /// Of the present part.
    title: &'static str,
    /// The time of the slowest line without an attack.
    peace: Option<Duration>,
    table: Table,
    misses: Vec<String>,
}

impl Report {
    /// Plays a part. An error is noted, and the siege goes on.
    pub(super) fn part(&mut self, title: &'static str, play: impl FnOnce(&mut Self) -> Result<()>) {
        eprintln!("{title}");
        self.title = title;
        if let Err(error) = play(self) {
            self.table.row(&[title.to_owned(), "failed".to_owned()]);
            self.miss(format!("{error:#}"));
        }
    }

    pub(super) fn miss(&mut self, what: String) {
        self.misses.push(format!("{}: {what}", self.title));
    }

    /// Enters how the members have fared, and `more` columns. Their slowest line should be at most `latest` late.
    pub(super) fn judge(
        &mut self,
        honest: &Honest,
        talk: &Talk,
        latest: Duration,
        more: &[(&str, &dyn Display)],
    ) -> Result<()> {
        let late = self.peace.map_or(Duration::ZERO, |peace| talk.worst.saturating_sub(peace));
        let ms = |time: Duration| number(time.as_secs_f64() * 1e3, 1);
        let cells: &[(&str, &dyn Display)] = &[
            ("", &self.title),
            ("idle MB", &number(honest.idle_kb as f64 / 1024.0, 1)),
            ("growth MB", &number(honest.growth_mb()?, 1)),
            ("median ms", &ms(talk.median)),
            ("p99 ms", &ms(talk.p99)),
            ("worst ms", &ms(talk.worst)),
            ("late ms", &ms(late)),
            ("lost", &talk.lost),
            ("twice", &talk.doubled),
        ];
        self.table.add(&[cells, more].concat());
        if talk.lost + talk.doubled > 0 {
            self.miss(format!("{} lines were lost, {} came twice", talk.lost, talk.doubled));
        }
        let [late, latest] = [late, latest].map(|time| time.as_secs_f64() * 1e3);
        if let Err(error) = bounded("added delay", late, " ms", Limit::AtMost(latest), LATE_CEILING_MS) {
            self.miss(error.to_string());
        }
        // Then hostile peers have no CPU time either, and a node that stands has proved nothing.
        if self.peace.is_none() && talk.p99 > BUSY {
            self.miss(format!("lines take up to {:.0?}: this machine is too busy for a verdict", talk.p99));
        }
        self.peace.get_or_insert(talk.worst);
        Ok(())
    }

    pub(super) fn end(self) -> Result<()> {
        self.table.print();
        for miss in &self.misses {
            println!("FAIL  {miss}");
        }
        ensure!(self.misses.is_empty(), "{} checks failed", self.misses.len());
        Ok(())
    }
}

/// Drops the long messages of a hostile member, of which there are too many to keep.
fn without_long_messages(mut tap: Tap) -> Tap {
    let is_message = |line: &[u8]| line.starts_with(br#"{"event":"message""#);
    Box::new(
        move |line| if line.len() > MESSAGE_BYTES && is_message(line) { Handled::Yes } else { tap(line) },
    )
}
