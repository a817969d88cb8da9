//! Runs seeded scenarios of whole rooms in the simulation, and checks the promises of the manual.

mod damage;
mod device;
mod director;
mod oracle;
mod plan;
mod record;
mod shrink;

use std::{
    collections::BTreeMap,
    env,
    ops::Range,
    panic::{self, AssertUnwindSafe},
    path::PathBuf,
    process::ExitCode,
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use argh::FromArgs;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::{
    director::Director,
    oracle::{Promise, Violation},
    plan::Plan,
};

/// The lines of the trace that are printed for a failure.
const REPORTED_LINES: usize = 40;

/// Runs the scenarios of some seeds in virtual time. Exits with 1 if one of them breaks a promise.
#[derive(FromArgs)]
struct Options {
    /// a seed, or a range such as 0..100
    #[argh(positional, from_str_fn(parse_seeds))]
    seeds: Range<u64>,
    /// the warren to run (default: the one beside this program)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// the numbers of the faults to keep, such as 0,3 or none (default: all)
    #[argh(option, from_str_fn(parse_faults))]
    faults: Option<Vec<usize>>,
    /// give each room a hub and leaves; some seeds then restart one of them 200 times in an outage
    #[argh(switch)]
    leaves: bool,
    /// print the plan and all events of each seed
    #[argh(switch)]
    trace: bool,
    /// do not search for the fewest faults with which a seed fails
    #[argh(switch)]
    no_shrink: bool,
    /// stop at the first seed that fails
    #[argh(switch)]
    fail_fast: bool,
    /// the number of seeds to run at once (default: one for each processor)
    #[argh(option)]
    jobs: Option<usize>,
}

/// The result of one run.
struct Report {
    /// At most one for each promise.
    violations: Vec<Violation>,
    hash: u64,
    virtual_time: Duration,
    trace: String,
}

#[derive(Default)]
struct Totals {
    passed: usize,
    failed: usize,
    /// The seeds that have broken each promise.
    breaches: BTreeMap<Promise, Vec<u64>>,
    virtual_time: Duration,
    real_time: Duration,
}

impl Options {
    fn program(&self) -> PathBuf {
        let beside = || env::current_exe().expect("this program exists").with_file_name("warren");
        self.warren.clone().unwrap_or_else(beside)
    }

    fn check(&self) -> Result<(), String> {
        if self.seeds.is_empty() {
            return Err(format!(
                "'{:?}' has no seed; the end of a range is not included, so 0..3 has three",
                self.seeds
            ));
        }
        if !self.program().is_file() {
            return Err(format!(
                "'{}' is no program; build warren first, or give --warren",
                self.program().display()
            ));
        }
        for &fault in self.faults.iter().flatten() {
            let has_fault = |seed| fault < Plan::draw(seed, self.leaves).faults.len();
            if !self.seeds.clone().any(has_fault) {
                return Err(format!("there is no fault {fault}; --trace lists the faults of a seed"));
            }
        }
        Ok(())
    }
}

fn main() -> ExitCode {
    let options: &Options = &argh::from_env();
    if let Err(why) = options.check() {
        eprintln!("{why}");
        return ExitCode::from(2);
    }
    let jobs = options.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
    let seeds = &Mutex::new(options.seeds.clone());
    let totals = &Mutex::new(Totals::default());
    thread::scope(|scope| {
        for job in 0..jobs {
            scope.spawn(move || {
                if jobs > 1 {
                    stay_on_processor(job);
                }
                run_seeds(options, seeds, totals);
            });
        }
    });
    let totals = totals.lock().expect("no thread has panicked");
    let speed = totals.virtual_time.div_duration_f64(totals.real_time);
    for (promise, seeds) in &totals.breaches {
        println!("{promise}: broken by {} of the seeds, first by {}", seeds.len(), seeds[0]);
    }
    println!("Each job ran {speed:.0} virtual seconds in a real one.");
    println!("simulation: {} passed, {} failed", totals.passed, totals.failed);
    if totals.failed == 0 && totals.passed > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Binds this thread and its descendants to one processor. They take turns anyway, and moving between processors is slow.
fn stay_on_processor(job: usize) {
    let Ok(allowed) = sched_getaffinity(None) else { return };
    let processors: Vec<_> = (0..CpuSet::MAX_CPU).filter(|processor| allowed.is_set(*processor)).collect();
    let mut chosen = CpuSet::new();
    chosen.set(processors[job % processors.len()]);
    // A failure only makes the job slower.
    let _ = sched_setaffinity(None, &chosen);
}

/// Takes seeds from a range that all jobs share, until it is empty.
fn run_seeds(options: &Options, seeds: &Mutex<Range<u64>>, totals: &Mutex<Totals>) {
    let next_seed = || seeds.lock().expect("no thread has panicked").next();
    while let Some(seed) = next_seed() {
        let mut plan = Plan::draw(seed, options.leaves);
        if let Some(faults) = &options.faults {
            plan = plan.with_faults(faults);
        }
        let start = Instant::now();
        let report = run(options, &plan);
        let real_time = start.elapsed();
        if options.trace {
            print!("{plan}{}", report.trace);
        }
        let has_passed = report.violations.is_empty();
        let result = if has_passed { "passed" } else { "FAILED" };
        println!(
            "seed {seed}: {result}, {} nodes, hash {:016x}, {real_time:.1?}",
            plan.devices.len(),
            report.hash
        );
        {
            let mut totals = totals.lock().expect("no thread has panicked");
            totals.virtual_time += report.virtual_time;
            totals.real_time += real_time;
            totals.passed += usize::from(has_passed);
            totals.failed += usize::from(!has_passed);
            for violation in &report.violations {
                totals.breaches.entry(violation.promise).or_default().push(seed);
            }
        }
        if !has_passed {
            if options.fail_fast {
                *seeds.lock().expect("no thread has panicked") = 0..0;
            }
            print!("{}", explain_failure(options, plan, report));
        }
    }
}

fn run(options: &Options, plan: &Plan) -> Report {
    warren_sim::simulate(options.program(), plan.seed, |world| {
        // The world panics if a node ends by itself or does not answer.
        let played = panic::catch_unwind(AssertUnwindSafe(|| Director::play(world, plan)));
        let violations = played.unwrap_or_else(|cause| {
            let text = cause.downcast_ref::<String>().map_or("the simulation has panicked", String::as_str);
            vec![Violation { promise: Promise::Ends, time: world.now(), text: text.into() }]
        });
        let trace =
            if options.trace || !violations.is_empty() { world.trace(usize::MAX) } else { String::new() };
        Report { violations, hash: world.hash(), virtual_time: world.now(), trace }
    })
}

/// Shrinks the faults of a failed seed, and describes the failure with the command that repeats it.
fn explain_failure(options: &Options, mut plan: Plan, mut report: Report) -> String {
    let mut faults: Vec<usize> = plan.faults.iter().map(|fault| fault.number).collect();
    if !options.no_shrink && options.faults.is_none() {
        let promise = |report: &Report| report.violations.first().map(|violation| violation.promise);
        faults = shrink::shrink(faults, |faults| {
            let attempt = run(options, &plan.with_faults(faults));
            let still_fails = promise(&attempt) == promise(&report);
            if still_fails {
                report = attempt;
            }
            still_fails
        });
        plan = plan.with_faults(&faults);
    }
    let Some(&Violation { time, .. }) = report.violations.first() else { return String::new() };
    let time_of = |line: &&str| line.split_whitespace().next().and_then(|word| word.parse::<f64>().ok());
    let before: Vec<_> =
        report.trace.lines().take_while(|line| time_of(line) <= Some(time.as_secs_f64() + 0.001)).collect();
    let events = before[before.len().saturating_sub(REPORTED_LINES)..].join("\n");
    let numbers: Vec<_> = faults.iter().map(usize::to_string).collect();
    let numbers = if numbers.is_empty() { "none".into() } else { numbers.join(",") };
    let seed = plan.seed;
    let leaves = if plan.is_about_leaves { " --leaves" } else { "" };
    let warren =
        options.warren.as_ref().map(|path| format!(" --warren {}", path.display())).unwrap_or_default();
    let describe =
        |Violation { promise, time, text }| format!("seed {seed} breaks {promise} at {time:.3?}: {text}\n");
    let breaches: String = report.violations.into_iter().map(describe).collect();
    format!(
        "{events}\n{plan}{breaches}\
         To see all events: tests/sim/run {seed}{leaves}{warren} --faults {numbers} --trace\n\n"
    )
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    warren_sim::parse_seeds(text).ok_or_else(|| "give a number, or a range such as 0..100".into())
}

fn parse_faults(text: &str) -> Result<Vec<usize>, String> {
    if text == "none" {
        return Ok(Vec::new());
    }
    let numbers: Result<_, _> = text.split(',').map(str::parse).collect();
    numbers.map_err(|_| "give numbers with commas, such as 0,3, or the word none".into())
}
