//! `faults`: what goes wrong at home and on the Internet, done for real: does the conversation resume by itself?
//!
//! ```text
//!   room "trio"      a: port-restricted   b: port-restricted   c: public        a, b and c: direct to each other
//!   room "pair"      a: port-restricted   b: port-restricted                    punched, and nobody else to help
//!   room "relayed"   a: symmetric-random  b: symmetric-random                   through one of the relays for ever
//!                               │
//!                         the Internet            30 ms each way, through a TUN device (lab/src/impairment.rs)
//!                        │            │
//!                     relay 1      relay 2        known to all members by address
//! ```
//! Each fault has a lab of its own. Members say a numbered line five times a second. What is done to a home or to a
//! member is done to the `a` of each room at the same moment, so `b` and `c` are what must not notice.
//!
//! A room has resumed when, from then on, every member hears every other within 2 s. It must resume within 30 s. No
//! line may be doubled, and none may be lost between members that the fault does not touch. Members have no disk, so a
//! line that a speaker has taken may die with it, but then a hearer that survives has to report a gap. No other line
//! that was taken may be lost. Wrong clocks come from libfaketime, which needs a dynamically linked warren.

mod account;
mod fault;
mod report;
mod stage;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use argh::FromArgs;
use warren_lab::program::{self, Data, Profile};
use warren_lab::wait::at_once;
use warren_lab::{World, home, reflector, verdict};

use self::fault::{FAULTS, Fault, QUICK};
use self::stage::Setting;
use super::clock::Clocks;

/// Faults done for real: a relay dies or moves, NATs reboot, addresses change, cables are pulled, clocks jump by ten
/// years. Does the conversation resume by itself, and is nothing lost where nothing was touched?
#[derive(FromArgs)]
#[argh(subcommand, name = "faults")]
pub(crate) struct Args {
    /// faults to do (default: all); an unknown name lists them
    #[argh(positional)]
    names: Vec<Fault>,
    /// a few of them only
    #[argh(switch)]
    quick: bool,
    /// how often each is done (default 1)
    #[argh(option, default = "1")]
    trials: usize,
    /// faults at once, each in a lab of its own (default 4)
    #[argh(option, default = "4")]
    jobs: usize,
    /// one-way delay of the Internet in ms (default 30)
    #[argh(option, default = "30")]
    delay: u64,
    /// file to add one JSON object per room and fault to
    #[argh(option)]
    jsonl: Option<PathBuf>,
    /// directory for logs of all nodes, which then say what they do and why
    #[argh(option)]
    logs: Option<PathBuf>,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let mut faults = match args.names[..] {
        [] if args.quick => QUICK.to_vec(),
        [] => FAULTS.to_vec(),
        _ => args.names.clone(),
    };
    ensure!((1..=1000).contains(&args.trials), "--trials is 1 at least, and 1000 at most");
    verdict::require(home::obstacle())?;
    let clocks = Clocks::find();
    if clocks.is_none() && faults.iter().any(Fault::turns_clocks) {
        verdict::skip("faults of clocks, which need libfaketime (Debian: faketime)");
        faults.retain(|fault| !fault.turns_clocks());
    }
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    {
        let world = World::new(&warren, None)?;
        reflector::verify(&world.lab, &stage::kinds(), true)?;
        if let Some(clocks) = clocks.as_ref().filter(|_| faults.iter().any(Fault::turns_clocks)) {
            clocks.verify(&world)?;
        }
    }
    let setting = Setting {
        warren: &warren,
        clocks: clocks.as_ref(),
        logs: args.logs.as_deref(),
        delay: Duration::from_millis(args.delay),
    };
    let all: Vec<Fault> = (0..args.trials).flat_map(|_| faults.iter().copied()).collect();
    println!("faults: {} of them, {} at once, {} ms each way", all.len(), args.jobs, args.delay);
    let start = Instant::now();
    let strike = |fault: &Fault, number| {
        let records = setting.strike(*fault, number);
        records.iter().for_each(|record| eprintln!("  {}", report::line(record)));
        records
    };
    let records = at_once(&all, args.jobs, strike).concat();
    println!("done in {:.0} s\n", start.elapsed().as_secs_f64());
    verdict::record(args.jsonl.as_deref(), &records)?;
    let failures = report::print(&records);
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
