//! Nodes that say numbered messages to each other: what they weigh, and what arrives.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use warren_lab::memory_limit::MemoryLimit;
use warren_lab::node::{Feed, Node};
use warren_lab::process::{peak_kb, reset_peak};
use warren_lab::program::{Carrier, Program, ROOM};
use warren_lab::tally::{Faults, Tally, clique, text, wait_for_all, warm_up};
use warren_lab::wait::beside;
use warren_lab::{Launch, Scratch};

use super::status;

/// Before the first message: a few of gossipsub's heartbeats, in which grafts and prunes come to rest.
const SETTLE: Duration = Duration::from_secs(3);

/// After the last message: what arrives twice comes within this time.
const REST: Duration = Duration::from_secs(1);

/// The longest that a load takes, beyond the time that its pace takes.
const PATIENCE: Duration = Duration::from_secs(180);

/// Between two looks whether all nodes live.
const ROUND: Duration = Duration::from_millis(200);

/// Numbers of messages named in a complaint.
const NAMED: usize = 8;

pub(super) struct Plan {
    pub(super) nodes: usize,
    /// How many of them publish: the last ones.
    pub(super) publishers: usize,
    /// Messages of each publisher.
    pub(super) count: usize,
    /// Bytes of text per message.
    pub(super) size: usize,
    /// Time between two messages of a publisher; without it, it has each as soon as it takes it.
    pub(super) pace: Option<Duration>,
    /// The small machine that the first node runs on.
    pub(super) small: Option<SmallMachine>,
}

pub(super) struct SmallMachine {
    pub(super) memory: MemoryLimit,
    /// Peers that are in the room of this node alone and only read, and the program that they are.
    pub(super) readers: usize,
    pub(super) program: PathBuf,
}

impl SmallMachine {
    fn add_readers(&self, addr: &str) -> Result<Node> {
        let words = ["readers", "--node", addr, "--room", ROOM, "--count", &self.readers.to_string()];
        let mut readers = Launch::new("the readers", &self.program).args(words).start()?;
        readers.wait_for("joined")?;
        Ok(readers)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Plan { nodes, publishers, size, .. } = self;
        write!(f, "{} messages of {size} bytes from {publishers} of {nodes} nodes", self.messages())
    }
}

impl Plan {
    fn messages(&self) -> usize {
        self.publishers * self.count
    }

    /// Whether the small machine is asked for its status, which only warren tells.
    fn is_watched(&self, program: &Program) -> bool {
        self.small.is_some() && program.is_warren()
    }

    /// The numbers that a node says.
    fn own(&self, node: usize) -> std::ops::Range<usize> {
        match node.checked_sub(self.nodes - self.publishers) {
            Some(publisher) => publisher * self.count..(publisher + 1) * self.count,
            None => 0..0,
        }
    }
}

/// A node's resident memory before the load, and the greatest since.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Growth {
    pub(super) idle_kb: u64,
    peak_kb: u64,
}

impl Growth {
    pub(super) fn kb(&self) -> u64 {
        self.peak_kb.saturating_sub(self.idle_kb)
    }

    pub(super) fn megabytes(&self) -> f64 {
        self.kb() as f64 / 1024.0
    }
}

pub(super) struct Outcome {
    pub(super) growths: Vec<Growth>,
    /// Messages per second that were shown, from the first line written to the last message read.
    pub(super) rate: f64,
    /// The slowest answer to `warren ctl status` of a node whose memory is limited.
    pub(super) status: Option<Duration>,
    /// The part of the messages that was shown, by all nodes together.
    pub(super) shown: f64,
    faults: Vec<(String, Faults)>,
}

impl Outcome {
    pub(super) fn doubled(&self) -> usize {
        self.faults.iter().map(|(_, faults)| faults.doubled.len()).sum()
    }

    /// One line for each node at which something is wrong.
    pub(super) fn describe_faults(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (node, faults) in &self.faults {
            let mut words = Vec::new();
            if !faults.lost.is_empty() {
                words.push(format!("lost {}", numbers(&faults.lost)));
            }
            if !faults.doubled.is_empty() {
                words.push(format!("showed twice {}", numbers(&faults.doubled)));
            }
            if faults.lagged > 0 {
                words.push(format!("left out {} events", faults.lagged));
            }
            if faults.refusals > 0 {
                words.push(format!("refused {} messages", faults.refusals));
            }
            if !words.is_empty() {
                lines.push(format!("{node} {}", words.join(", ")));
            }
        }
        lines
    }
}

/// How many there are, and the first of them.
fn numbers(all: &[usize]) -> String {
    let first: Vec<String> = all.iter().take(NAMED).map(|number| format!("#{number}")).collect();
    let more = if all.len() > NAMED { ", ..." } else { "" };
    format!("{} ({}{more})", all.len(), first.join(", "))
}

pub(super) fn run(program: &Program, plan: &Plan, scratch: &Scratch) -> Result<Outcome> {
    let control = scratch.path("control");
    let (mut nodes, tallies, readers) = start(program, plan, &control)?;
    std::thread::sleep(SETTLE);
    let mut growths = Vec::new();
    for node in &nodes {
        reset_peak(node.pid())?;
        growths.push(Growth { idle_kb: peak_kb(node.pid())?, peak_kb: 0 });
    }
    let watch =
        |is_over: &_| plan.is_watched(program).then(|| status::watch(&program.path, &control, is_over));
    let start = Instant::now();
    let (status, talked) = beside(watch, || talk(&mut nodes, &tallies, plan));
    let ((end, feeds), status) = (talked?, status.transpose()?);
    for (growth, node) in growths.iter_mut().zip(&nodes) {
        growth.peak_kb = peak_kb(node.pid())?;
    }
    // What a node has not taken by now it has lost, too: the thread that feeds it ends with it.
    drop((readers, feeds));
    let faults: Vec<(String, Faults)> =
        nodes.iter().zip(&tallies).map(|(node, tally)| (node.name().to_owned(), tally.faults())).collect();
    let lost: usize = faults.iter().map(|(_, faults)| faults.lost.len()).sum();
    let deliveries = plan.messages() * (plan.nodes - 1);
    let shown = 1.0 - lost as f64 / deliveries as f64;
    let rate = shown * plan.messages() as f64 / end.duration_since(start).as_secs_f64();
    Ok(Outcome { growths, rate, status, shown, faults })
}

/// Starts the nodes, connected each to each; and the readers of a small machine.
fn start(program: &Program, plan: &Plan, control: &Path) -> Result<(Vec<Node>, Vec<Tally>, Option<Node>)> {
    let tallies: Vec<Tally> =
        (0..plan.nodes).map(|number| Tally::beside(plan.messages(), plan.own(number))).collect();
    let (mut nodes, addrs) = clique((0..).zip(&tallies).map(|(number, tally)| {
        let launch = program.local(&format!("node {number}"), Carrier::Tcp, number + 1).tap(tally.tap());
        match &plan.small {
            // Growth is measured with a router's history. The small machine has to find that by itself.
            None if program.is_warren() => launch.option("--keep-bytes", "4M"),
            Some(small) if number == 0 => launch
                .each("--control", plan.is_watched(program).then_some(control))
                .change(|command| *command = small.memory.hold(command)),
            _ => launch,
        }
    }))?;
    let (publisher, others) = nodes.split_last_mut().context("no nodes")?;
    warm_up(publisher, others)?;
    let readers = plan.small.as_ref().map(|small| small.add_readers(&addrs[0])).transpose()?;
    Ok((nodes, tallies, readers))
}

/// Has the publishers say everything, and waits until all is shown or nothing more comes. When the last message came, and
/// the publishers' inputs: without them they end.
fn talk(nodes: &mut [Node], tallies: &[Tally], plan: &Plan) -> Result<(Instant, Vec<Feed>)> {
    let deadline = Instant::now() + PATIENCE + plan.pace.unwrap_or_default() * plan.count as u32;
    let mut feeds = Vec::new();
    for (number, node) in nodes.iter_mut().enumerate() {
        let (own, size) = (plan.own(number), plan.size);
        if !own.is_empty() {
            feeds.push(node.feed(own.map(move |number| format!("send {}", text(number, size))), plan.pace)?);
        }
    }
    let mut next_round = Instant::now();
    let mut dead = None;
    let end = wait_for_all(&tallies.iter().collect::<Vec<_>>(), || {
        if Instant::now() >= next_round {
            next_round = Instant::now() + ROUND;
            dead = nodes.iter_mut().position(Node::has_ended);
        }
        dead.is_some() || Instant::now() > deadline
    });
    if let Some(dead) = dead {
        let shown = plan.messages() - tallies[dead].faults().lost.len();
        bail!(nodes[dead].complaint(&format!("died after {shown} of {} messages", plan.messages())));
    }
    std::thread::sleep(REST);
    let last = || tallies.iter().flat_map(|tally| tally.arrivals().pop()).map(|(_, at)| at).max();
    Ok((end.or_else(last).context("no message was shown")?, feeds))
}
