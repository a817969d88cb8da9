//! `older`: version 0.1 of warren and today's in the same rooms, as they are wherever somebody has not updated yet.
//!
//! ```text
//!   line      end 0 ──▶ middle ◀── end 1      the ends are of one version, the middle is of the other
//!   mesh      three of each version, which find each other
//!   restart   one dials the other; each in turn is killed and starts again
//!   move      a home behind a NAT gets another public address: the connection dies without a word
//!   nat       the older one behind a NAT learns its kind from a relay of today
//! ```
//! All but the last two are on loopback.

mod moving;
mod nats;
mod presence;
mod scenes;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use argh::FromArgs;
use warren_lab::program::{self, Carrier, Data, Key, Kind, Profile, Program};
use warren_lab::{Launch, home, verdict};

use super::talk::{self, Lines, Member};

/// Trials at once.
const JOBS: usize = 3;

/// What is said where all is well.
const SHORT: Lines = Lines { count: 100, bytes: 20, pace: Duration::from_millis(40) };
const LONG: Lines = Lines { bytes: 16 * 1024, ..SHORT };

/// Checks that version 0.1 and today's warren get along: lines of three, meshes, restarts and changes of address.
#[derive(FromArgs)]
#[argh(subcommand, name = "older")]
pub(crate) struct Args {
    /// the program of version 0.1
    #[argh(option)]
    older: PathBuf,
    /// today's program (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// how often each address changes, with other keys each time (default 1)
    #[argh(option, default = "1")]
    moves: usize,
    /// only trials whose line of output has this in it
    #[argh(option)]
    only: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    Older,
    Today,
}

impl Version {
    fn other(self) -> Self {
        match self {
            Version::Older => Version::Today,
            Version::Today => Version::Older,
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Version::Older => "0.1",
            Version::Today => "today's",
        })
    }
}

#[derive(Clone, Copy)]
enum Scene {
    Line { middle: Version },
    Mesh,
    Restart { dialler: Version },
    Move { mover: Version },
    Nat(nats::Case),
}

#[derive(Clone, Copy)]
struct Trial {
    scene: Scene,
    data: Data,
    carrier: Carrier,
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.scene {
            Scene::Line { middle } => write!(f, "line: {0} - {middle} - {0}", middle.other()),
            Scene::Mesh => write!(f, "mesh: three of each"),
            Scene::Restart { dialler } => write!(f, "restart: {dialler} dials {}", dialler.other()),
            Scene::Move { mover } => write!(f, "move: {mover} gets another address"),
            Scene::Nat(case) => return write!(f, "nat: {}", case.kind),
        }?;
        write!(f, " over {}, {}", self.carrier, Kind::Warren(self.data))
    }
}

/// The programs of both versions.
struct Versions {
    older: PathBuf,
    today: PathBuf,
}

pub(crate) fn run(args: Args) -> Result<()> {
    ensure!(args.older.is_file(), "there is no program at {}", args.older.display());
    let today = program::warren(args.warren, Data::Envelope, Profile::Dev)?.path;
    let versions = Versions { older: args.older, today };
    let mut trials = trials(args.moves);
    if let Some(obstacle) = home::obstacle() {
        verdict::skip(format!("changes of address, and NATs: {obstacle}"));
        trials.retain(|trial| !matches!(trial.scene, Scene::Move { .. } | Scene::Nat(_)));
    }
    if let Some(part) = &args.only {
        trials.retain(|trial| trial.to_string().contains(part));
        ensure!(!trials.is_empty(), "no trial has `{part}` in its line");
    }
    let failures =
        verdict::trials(&trials, JOBS, ToString::to_string, |trial, number| versions.hold(trial, number));
    ensure!(failures == 0, "{failures} of {} trials failed", trials.len());
    Ok(())
}

fn trials(moves: usize) -> Vec<Trial> {
    let mut trials = Vec::new();
    for carrier in [Carrier::Tcp, Carrier::Quic] {
        for data in [Data::Envelope, Data::Plain] {
            let trial = |scene| Trial { scene, data, carrier };
            for version in [Version::Older, Version::Today] {
                trials.push(trial(Scene::Line { middle: version }));
                trials.push(trial(Scene::Restart { dialler: version }));
                trials.extend((0..moves).map(|_| trial(Scene::Move { mover: version })));
            }
            trials.push(trial(Scene::Mesh));
        }
    }
    let of_nat = |case| Trial { scene: Scene::Nat(case), data: Data::Envelope, carrier: Carrier::Quic };
    trials.extend(nats::CASES.map(of_nat));
    trials
}

impl Versions {
    fn program(&self, version: Version, data: Data) -> Program {
        let path = match version {
            Version::Older => &self.older,
            Version::Today => &self.today,
        };
        Program { kind: Kind::Warren(data), path: path.clone() }
    }

    fn hold(&self, trial: &Trial, number: usize) -> Result<String> {
        match trial.scene {
            Scene::Line { middle } => scenes::line(self, trial, middle),
            Scene::Mesh => scenes::mesh(self, trial),
            Scene::Restart { dialler } => scenes::restart(self, trial, dialler),
            Scene::Move { mover } => moving::hold(self, trial, mover, number),
            Scene::Nat(case) => nats::hold(self, case),
        }
    }

    /// A node of this version at this address. Its number is that of its key and its nickname.
    fn launch(&self, trial: &Trial, number: usize, version: Version, addr: &str) -> Launch {
        let (nick, key) = (nick(number), Key::Seed(number as u64 + 1));
        self.program(version, trial.data).at(&format!("{version} {nick}"), addr, key).option("--nick", nick)
    }
}

fn nick(number: usize) -> String {
    format!("n{number}")
}

/// Has all say short and long lines, which must come once to each other.
fn say_all(members: &mut [Member], is_line: bool) -> Result<()> {
    for lines in [SHORT, LONG] {
        let outcome = talk::talk(members, lines)?;
        // In a mesh a message may overtake another one.
        let is_in_order = outcome.late == 0 || !is_line;
        ensure!(outcome.is_complete() && is_in_order, "{} bytes each: {outcome}", lines.bytes);
    }
    Ok(())
}
