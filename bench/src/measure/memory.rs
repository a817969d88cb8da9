//! `memory`: by how much nodes grow when there is a lot to say, warren beside the reference peer, and whether a node
//! lives on a small machine.
//!
//! Each case has new nodes, connected each to each. Their greatest resident memory counts, from the first line on.
//!
//! Idle is the resident memory 3 s after the room is complete. Growth is the peak since then (`VmHWM`) less idle, of
//! the node that grew most. Status is the slowest answer to `warren ctl status`, asked twice a second. A small machine
//! is a limit of 24 MB, by a control group or by `RLIMIT_DATA` as on OpenWrt.
//!
//! A program that is linked against glibc keeps more of what it has freed than a static one, so compare like with like.

mod load;
mod status;

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Result, ensure};
use argh::FromArgs;
use warren_lab::memory_limit::{Cgroup, MemoryLimit};
use warren_lab::program::{self, Data, Kind, Profile, Program};
use warren_lab::table::{Limit, Table, aim, number};
use warren_lab::{Scratch, relay_peers, verdict};

use self::load::{Growth, Outcome, Plan, SmallMachine};

/// Growth of resident memory under load, of warren beside upstream libp2p on tokio, and life in 24 MB.
#[derive(FromArgs)]
#[argh(subcommand, name = "memory")]
pub(crate) struct Args {
    /// a tenth of all messages
    #[argh(switch)]
    quick: bool,
    /// this case only: small, large, steady, flood, cgroup or rlimit (repeatable; default all)
    #[argh(option)]
    only: Vec<Case>,
    /// warren to measure (repeatable; default: built)
    #[argh(option)]
    warren: Vec<PathBuf>,
    /// reference peer to measure (default: built)
    #[argh(option)]
    reference: Option<PathBuf>,
    /// use these relay-peers instead of building them
    #[argh(option)]
    peers: Option<PathBuf>,
    /// leave the reference peer out
    #[argh(switch)]
    no_reference: bool,
}

/// What is done to the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    Small,
    Large,
    Steady,
    Flood,
    Cgroup,
    Rlimit,
}

const CASES: [Case; 6] = [Case::Small, Case::Large, Case::Steady, Case::Flood, Case::Cgroup, Case::Rlimit];

/// The small machine's memory. Unit: kB. What OpenWrt's service gives on a router of 64 MB (`read_memory` in
/// `openwrt/warren/files/warren.init`).
const SMALL_MACHINE_KB: u64 = 24 * 1024;

/// Unit: MB.
const MOST_GROWTH: f64 = 12.0;
const SLOWEST_STATUS: Duration = Duration::from_secs(1);

/// Nearly the longest text that warren takes.
const LONG: usize = 16_000;
const SHORT: usize = 128;

impl FromStr for Case {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        warren_lab::choice::named("case", word, CASES)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl Case {
    fn is_small_machine(self) -> bool {
        matches!(self, Case::Cgroup | Case::Rlimit)
    }

    /// `peers` is the program of those who only read.
    fn plan(self, is_quick: bool, peers: &Path) -> Result<Plan> {
        let part = if is_quick { 10 } else { 1 };
        let pair = |count, size| Plan {
            nodes: 2,
            publishers: 1,
            count: count / part,
            size,
            pace: None,
            small: None,
        };
        let six = |count, pace| Plan { nodes: 6, publishers: 6, pace, ..pair(count, LONG) };
        Ok(match self {
            Case::Small => pair(30_000, SHORT),
            Case::Large => pair(6_000, LONG),
            // 300 a second in all, for 30 s.
            Case::Steady => six(1_500, Some(Duration::from_millis(20))),
            Case::Flood => six(1_000, None),
            Case::Cgroup => {
                small_machine(MemoryLimit::Cgroup(Cgroup::new(SMALL_MACHINE_KB * 1024)?), part, peers)
            }
            Case::Rlimit => small_machine(MemoryLimit::Data(SMALL_MACHINE_KB), part, peers),
        })
    }
}

/// 100,000 messages, 1,000 a second, past a node with 30 peers: a publisher, a subscriber and readers.
fn small_machine(memory: MemoryLimit, part: usize, peers: &Path) -> Plan {
    let small = Some(SmallMachine { memory, readers: 28, program: peers.to_owned() });
    let pace = Some(Duration::from_millis(1));
    Plan { nodes: 3, publishers: 1, count: 100_000 / part, size: SHORT, pace, small }
}

pub(crate) fn run(args: Args) -> Result<()> {
    let mut programs = Vec::new();
    if !args.no_reference {
        programs.push(program::reference(args.reference.clone(), Profile::Measured)?);
    }
    let paths = match args.warren.is_empty() {
        true => vec![None],
        false => args.warren.iter().cloned().map(Some).collect(),
    };
    for path in paths {
        programs.push(program::warren(path, Data::Envelope, Profile::Measured)?);
    }
    let scratch = Scratch::new()?;
    let all = CASES.into_iter();
    let cases: Vec<Case> = all.filter(|case| args.only.is_empty() || args.only.contains(case)).collect();
    let peers = match cases.iter().any(|case| case.is_small_machine()) {
        true => relay_peers::program(args.peers.clone(), Profile::Measured)?,
        false => PathBuf::new(),
    };
    let mut report = Report::default();
    for case in cases {
        let mut reference = None;
        for program in &programs {
            let plan = match case.plan(args.quick, &peers) {
                Ok(plan) => plan,
                Err(obstacle) => {
                    verdict::skip(format!("{case}: {obstacle:#}"));
                    break;
                }
            };
            let name = name(program, &args.warren);
            eprintln!("{case}, {name}: {plan}");
            match load::run(program, &plan, &scratch) {
                Ok(outcome) => report.enter(case, &name, &plan, &outcome, &mut reference),
                Err(error) => report.fail(case, &name, &error),
            }
        }
    }
    report.print();
    ensure!(report.failures == 0, "{} runs failed: see above", report.failures);
    Ok(())
}

/// Several warrens are told apart by their numbers on the command line.
fn name(program: &Program, warrens: &[PathBuf]) -> String {
    match warrens.iter().position(|path| *path == program.path) {
        Some(at) if program.kind != Kind::Reference && warrens.len() > 1 => format!("warren {}", at + 1),
        _ => program.kind.to_string(),
    }
}

#[derive(Default)]
struct Report {
    table: Table,
    /// What is compared with an aim: what it is, the figure, its unit, and the aim.
    aims: Vec<(String, f64, &'static str, f64)>,
    failures: usize,
}

impl Report {
    /// `reference` is what the reference peer's nodes grew by in this case, once it has had its turn.
    fn enter(
        &mut self,
        case: Case,
        name: &str,
        plan: &Plan,
        outcome: &Outcome,
        reference: &mut Option<Vec<f64>>,
    ) {
        let growths = plan.growths(outcome);
        let megabytes: Vec<f64> = growths.iter().map(|(_, growth)| growth.megabytes()).collect();
        let base = reference.get_or_insert_with(|| megabytes.clone());
        for (at, (node, growth)) in growths.iter().enumerate() {
            self.table.add(&[
                ("case", &case),
                ("program", &name),
                ("node", node),
                ("idle MB", &number(growth.idle_kb as f64 / 1024.0, 1)),
                ("growth MB", &number(megabytes[at], 1)),
                ("ratio", &number(megabytes[at] / base[at], 2)),
                ("msg/s", &number(outcome.rate, 0)),
                ("shown %", &number(100.0 * outcome.shown, 2)),
                ("twice", &outcome.doubled()),
                ("status ms", &number(outcome.status.map(|slowest| slowest.as_secs_f64() * 1e3), 0)),
            ]);
            if name != Kind::Reference.to_string() {
                self.aims.push((format!("{case}, {name}, {node}"), megabytes[at], " MB", MOST_GROWTH));
            }
        }
        if let Some(slowest) = outcome.status {
            let (what, aim) = (format!("{case}, {name}, slowest status"), SLOWEST_STATUS.as_secs_f64());
            self.aims.push((what, slowest.as_secs_f64(), " s", aim));
        }
        let faults = outcome.describe_faults();
        if !faults.is_empty() {
            self.fault(case, name, &faults.join("; "));
        }
    }

    fn fail(&mut self, case: Case, name: &str, error: &anyhow::Error) {
        self.fault(case, name, &format!("{error:#}"));
        self.table.row(&[case.to_string(), name.to_owned(), "failed".to_owned()]);
    }

    /// That the reference peer does not live in a small machine is a result, and no failure of the run.
    fn fault(&mut self, case: Case, name: &str, what: &str) {
        let is_warren = name != Kind::Reference.to_string();
        println!("{}  {case}, {name}: {what}", if is_warren { "FAIL" } else { "note" });
        self.failures += usize::from(is_warren);
    }

    fn print(&self) {
        println!("\ngreatest resident memory, over idle; ratios are to the first program of the case");
        self.table.print();
        for (what, measured, unit, most) in &self.aims {
            aim(what, *measured, unit, Limit::AtMost(*most));
        }
    }
}

impl Plan {
    /// The nodes that a table has, of all of a case.
    fn growths(&self, outcome: &Outcome) -> Vec<(&'static str, Growth)> {
        let greatest = |nodes: &[Growth]| nodes.iter().copied().max_by_key(Growth::kb).unwrap_or_default();
        let (subscribers, publishers) = outcome.growths.split_at(self.nodes - self.publishers);
        match (&self.small, subscribers) {
            (Some(_), [small, ..]) => vec![("the small one", *small)],
            (_, []) => vec![("greatest", greatest(publishers))],
            _ => vec![("publisher", greatest(publishers)), ("subscriber", greatest(subscribers))],
        }
    }
}
