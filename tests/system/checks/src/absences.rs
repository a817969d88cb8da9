//! `absences`: members of one room are away half of the time. In the end all remember the same, and everything.
//!
//! ```text
//!   m0   m1   m2   m3 ...       each behind a NAT, every other one with --history
//!    └────┴─┬──┴────┘
//!      the Internet, 30 ms each way
//!        │       │
//!     relay 1  relay 2          in no room, always there
//! ```
//! Some are killed, some are cut off, some leave. Two come back to an empty disk the last time.
//!
//! The run fails if a member lacks a message that another one remembers, or if one run of a program shows a message
//! twice. A message that existed only in the memory of programs that ended is named, and fails nothing. `--seed`
//! repeats a run.

mod account;
mod plan;
mod room;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use argh::FromArgs;
use warren_lab::memory_of::Comparison;
use warren_lab::program::{self, Data, Profile};
use warren_lab::table::{Limit, Table, aim};
use warren_lab::{World, home, verdict};

use self::account::Ids;
use self::plan::{Absence, WIPED, Way};
use self::room::{Member, Room};

/// Aim: what comparing costs, in bytes of the messages that were missing.
const OVERHEAD: f64 = 2.0;

/// So many messages are named, and the rest is counted.
const NAMED: usize = 5;

/// Members of a room come and go at random: does everybody get everything, once?
#[derive(FromArgs)]
#[argh(subcommand, name = "absences")]
pub(crate) struct Args {
    /// members (default 20)
    #[argh(option, default = "20")]
    members: usize,
    /// how long they come and go (default 10)
    #[argh(option, default = "10")]
    minutes: u64,
    /// seconds from the last return to the account (default 60)
    #[argh(option, default = "60")]
    settle: u64,
    /// decides who is away when (default: drawn)
    #[argh(option)]
    seed: Option<u64>,
    /// one-way delay of the Internet in ms (default 30)
    #[argh(option, default = "30")]
    delay: u64,
    /// directory for logs of all members; RUST_LOG chooses what they say
    #[argh(option)]
    logs: Option<PathBuf>,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    ensure!((2 + WIPED..=60).contains(&args.members), "--members is {} to 60", 2 + WIPED);
    ensure!((1..=600).contains(&args.minutes), "--minutes is 1 to 600");
    verdict::require(home::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..1_000_000));
    println!("absences: {} members, {} min, --seed {seed}", args.members, args.minutes);
    let total = Duration::from_secs(60 * args.minutes);
    let plan = plan::draw(seed, args.members, total);
    let world = World::new(&warren, args.logs.as_deref())?;
    world.lab.slow_down(Duration::from_millis(args.delay))?;
    let mut room = Room::new(args.members, world)?;
    come_and_go(&mut room, &plan, total)?;
    eprintln!("  all are back; the account follows in {} s", args.settle);
    std::thread::sleep(Duration::from_secs(args.settle));
    let mut failures = judge(&mut room, &plan)?;
    let comparison = room.comparison()?;
    if comparison.steps > 0 {
        let Comparison { bytes, missed, .. } = comparison;
        println!("to compare: {bytes} bytes sent; the messages that were missing have {missed}");
        aim(
            "sent to compare",
            bytes as f64 / missed as f64,
            " times what was missing",
            Limit::AtMost(OVERHEAD),
        );
    }
    failures.extend(room.end());
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Does what the plan says, while all who are there talk.
fn come_and_go(room: &mut Room, plan: &[Vec<Absence>], total: Duration) -> Result<()> {
    let absences = || (0..).zip(plan).flat_map(|(member, plan)| plan.iter().map(move |one| (member, one)));
    let goes = absences().map(|(member, absence)| (absence.from, member, absence, false));
    let returns = absences().map(|(member, absence)| (absence.to, member, absence, true));
    let mut moves: Vec<_> = goes.chain(returns).collect();
    moves.sort_by_key(|(at, member, ..)| (*at, *member));
    for (member, plan) in plan.iter().enumerate() {
        if plan.first().is_none_or(|first| !first.from.is_zero()) {
            room.start(member)?;
        }
    }
    let (start, mut turn) = (Instant::now(), 0);
    for (at, member, absence, is_return) in moves {
        room.talk(&mut turn, start + at)?;
        let what = if is_return { "is back" } else { "goes" };
        eprintln!("  {:5.1} s: m{member} {what} ({:?})", at.as_secs_f64(), absence.way);
        match is_return {
            true => room.come_back(member, absence)?,
            false => room.go(member, absence)?,
        }
    }
    room.talk(&mut turn, start + total)
}

/// Prints the account, and returns what is wrong.
fn judge(room: &mut Room, plan: &[Vec<Absence>]) -> Result<Vec<String>> {
    let remembered = (0..plan.len()).map(|member| room.history(member)).collect::<Result<Vec<Ids>>>()?;
    let held = room.members.iter().flat_map(|member| member.runs.held());
    let expected: Ids = remembered.iter().flatten().cloned().chain(held).collect();
    let (mut failures, mut known) = (Vec::new(), Ids::new());
    let mut table = Table::default();
    for ((member, remembered), plan) in room.members.iter().zip(&remembered).zip(plan) {
        known.extend(member.runs.known());
        let lost: Ids = expected.difference(remembered).cloned().collect();
        let (repeated, held) = (member.runs.repeated(), member.runs.held());
        let unseen = remembered.difference(&held).count();
        for (what, ids) in [("lost", &lost), ("showed twice", &repeated)] {
            if !ids.is_empty() {
                let some: Vec<&str> = ids.iter().take(NAMED).map(String::as_str).collect();
                failures.push(format!("{} {what} {}: {}", member.name, ids.len(), some.join(", ")));
            }
        }
        let lagged = member.runs.count(|receipts| receipts.lagged as usize);
        if lagged > 0 {
            failures.push(format!("{}: {lagged} events were not read in time", member.name));
        }
        let went = |way: Way| plan.iter().filter(|one| one.way == way).count();
        let wiped = if plan.iter().any(|one| one.is_wiped) { " (wiped)" } else { "" };
        table.add(&[
            ("member", &format!("{}{wiped}", member.name)),
            ("home", &member.home.kind),
            ("killed", &went(Way::Killed)),
            ("cut off", &went(Way::CutOff)),
            ("left", &went(Way::Left)),
            ("said", &member.said),
            ("refused", &member.runs.count(|receipts| receipts.refused.len())),
            ("remembers", &remembered.len()),
            ("lost", &lost.len()),
            ("twice", &repeated.len()),
            ("unseen", &unseen),
        ]);
    }
    table.print();
    let gone: Ids = known.difference(&expected).cloned().collect();
    println!("{} messages; {} more were in the memory of ended members only", expected.len(), gone.len());
    for id in gone {
        let knew = |member: &&Member| member.runs.known().contains(&id);
        let names: Vec<&str> = room.members.iter().filter(knew).map(|member| &*member.name).collect();
        println!("  {id}: {}", names.join(", "));
    }
    Ok(failures)
}
