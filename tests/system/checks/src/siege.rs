//! A node that is besieged in every way that is known to have hurt one: honest peers must not notice.
//!
//! ```text
//!   left ══ node ══ right     the node is `warren relay`, a member of their room; each says a line in turn
//!            ║  ╚══ newcomers ten in each row, each from a network of its own
//!         hostile             one row of the table, from as many networks as it takes
//! ```
//! `siege/site.rs` draws their networks, `siege/rows.rs` has the attacks on connections and services, and
//! `siege/members.rs` and `siege/history.rs` those by members of the room.
//!
//! Each row has new nodes, and each machine a public /24 of its own, so that none is exempt as a neighbour. The run
//! fails if a row passes its own limit, if a line is lost or doubled, or if the slowest line is 1 s later than without
//! an attack. It also fails if the machine is too busy for a verdict: when lines take more than 50 ms (p99) without an
//! attack.

mod history;
mod members;
mod rows;
mod scene;
mod site;
mod victim;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use warren_lab::choice::chosen;
use warren_lab::program::{Data, Profile, warren};
use warren_lab::{Lab, relay_peers, verdict};

use self::scene::Scene;
use self::site::Site;
use super::honest::Report;

/// Besiege a node in each known way for a while; fails if a limit is passed or honest peers suffer (needs
/// root).
#[derive(FromArgs)]
#[argh(subcommand, name = "siege")]
pub(crate) struct Args {
    /// length of each attack (default 30)
    #[argh(option, default = "30")]
    seconds: u64,
    /// this row only (repeatable; default all); an unknown name lists them
    #[argh(option)]
    only: Vec<String>,
    /// use this warren instead of building it
    #[argh(option)]
    warren: Option<PathBuf>,
    /// use these relay-peers instead of building them
    #[argh(option)]
    peers: Option<PathBuf>,
}

/// An attack, and what is measured of it.
struct Row {
    name: &'static str,
    title: &'static str,
    play: fn(&mut Scene<'_>) -> Result<Finding>,
}

/// A row's own figure.
struct Finding {
    figure: String,
    aim: String,
    is_met: bool,
}

/// A line should not be later than this, compared with the latest one without an attack.
const LATEST: Duration = Duration::from_millis(100);

pub(crate) fn run(args: Args) -> Result<()> {
    let rows = rows::ROWS.iter().chain(&members::ROWS).chain([&history::ROW]);
    let rows = chosen("row", &args.only, &rows.map(|row| (row.name, row)).collect::<Vec<_>>())?;
    ensure!(args.seconds >= 1, "--seconds must be 1 at least");
    verdict::require(Lab::obstacle())?;
    let warren = warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let peers = relay_peers::program(args.peers.clone(), Profile::Measured)?;
    let site = Site::new(&warren, peers, Duration::from_secs(args.seconds))?;
    let mut report = Report::default();
    let peace = Row { name: "", title: "no attack", play: |scene| scene.talk().map(|()| Finding::none()) };
    for (_, row) in [("", &peace)].into_iter().chain(rows) {
        report.part(row.title, |report| play(row, &site, report));
    }
    report.end()
}

/// Plays a row with new nodes.
fn play(row: &Row, site: &Site, report: &mut Report) -> Result<()> {
    let mut scene = Scene::start(site)?;
    let Finding { figure, aim, is_met } = (row.play)(&mut scene)?;
    let talk = scene.talk.take().context("nobody talked")?;
    if !is_met {
        report.miss(format!("{figure}, limit {aim}"));
    }
    for cause in scene.disconnections() {
        report.miss(format!("a neighbour was disconnected, {cause}"));
    }
    report.judge(
        &scene.honest,
        &talk,
        LATEST,
        &[("newcomers", &scene.newcomers), ("figure", &figure), ("limit", &aim)],
    )
}

impl Finding {
    fn none() -> Self {
        Finding { figure: String::new(), aim: String::new(), is_met: true }
    }

    /// A figure in this unit that may not be greater.
    fn at_most(value: f64, most: f64, unit: &str) -> Self {
        let digits = usize::from(value.fract() != 0.0);
        let figure = format!("{value:.digits$} {unit}");
        Finding { figure, aim: format!("<= {most} {unit}"), is_met: value <= most }
    }

    /// So many of all, and how many there should be.
    fn of(count: usize, all: usize, least: usize, what: &str) -> Self {
        Finding {
            figure: format!("{count} of {all} {what}"),
            aim: format!(">= {least}"),
            is_met: count >= least,
        }
    }
}
