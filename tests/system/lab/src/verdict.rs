//! How `warren-check` and `warren-bench` report and end.

use std::fmt::{self, Display};
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use serde::Serialize;

use crate::wait::at_once;

/// Makes the `main` of a program. Each subcommand is a module with `Args` and `run`.
#[macro_export]
macro_rules! subcommands {
    (#[doc = $about:tt] $($name:ident => $($module:ident)::+,)*) => {
        #[doc = $about]
        #[derive(argh::FromArgs)]
        struct Args {
            #[argh(subcommand)]
            subcommand: Subcommand,
        }

        #[derive(argh::FromArgs)]
        #[argh(subcommand)]
        enum Subcommand {
            $($name($($module)::+::Args),)*
        }

        fn main() -> std::process::ExitCode {
            $crate::verdict::exit_code(match argh::from_env::<Args>().subcommand {
                $(Subcommand::$name(args) => $($module)::+::run(args),)*
            })
        }
    };
}

/// The error of a machine that lacks something. A subcommand that ends with it is skipped, and a test fails.
#[derive(Debug)]
pub struct Obstacle(pub String);

impl Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Obstacle {}

/// Fails with the obstacle, if there is one.
pub fn require(obstacle: Option<String>) -> Result<()> {
    obstacle.map_or(Ok(()), |why| Err(Obstacle(why).into()))
}

/// Prints why a subcommand has ended early, if it has.
pub fn exit_code(done: Result<()>) -> ExitCode {
    match done {
        Ok(()) => {}
        Err(error) if error.is::<Obstacle>() => skip(error),
        Err(error) => {
            eprintln!("{error:#}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

/// Tells `.ci/run` what a subcommand leaves out, and why. It is not for tests, which may leave nothing out.
pub fn skip(what: impl Display) {
    print("skipped:", what);
}

/// Prints what came of a trial. Returns the number of failures, 0 or 1.
pub fn tell(title: &str, done: Result<impl Display>) -> usize {
    match &done {
        Ok(report) => print("ok", format!("{title}: {report}")),
        Err(error) => print("FAIL", format!("{title}: {error:#}")),
    }
    usize::from(done.is_err())
}

/// Holds trials, `jobs` at once, and tells what came of each. `hold` also gets the trial's number. Returns how many failed.
pub fn trials<T: Sync>(
    trials: &[T],
    jobs: usize,
    title: impl Fn(&T) -> String + Sync,
    hold: impl Fn(&T, usize) -> Result<String> + Sync,
) -> usize {
    at_once(trials, jobs, |trial, number| tell(&title(trial), hold(trial, number))).iter().sum()
}

/// Adds a line of JSON for each record to a file, if one is named.
pub fn record(path: Option<&Path>, records: &[impl Serialize]) -> Result<()> {
    let Some(path) = path else { return Ok(()) };
    let mut file = crate::scratch::append_to(path)?;
    records.iter().try_for_each(|record| Ok(writeln!(file, "{}", serde_json::to_string(record)?)?))
}

fn print(verdict: &str, text: impl Display) {
    println!("{verdict:<5} {text}");
}
