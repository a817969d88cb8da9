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
//! fails if a row misses its own aim, if a line is lost or doubled, or if the slowest line is 100 ms later than without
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

use anyhow::{Result, ensure};
use argh::FromArgs;
use warren_lab::table::Table;
use warren_lab::{Lab, Scratch};

use self::scene::Scene;
use self::site::Site;
use super::honest::Talk;
use crate::program::{Data, Profile, warren};
use crate::relay_peers;

/// Besiege a node in each known way for a while; fails if an aim is missed or honest peers suffer (needs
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

/// A line may not be later than this, compared with the latest one without an attack.
const LATEST: Duration = Duration::from_millis(100);

/// Lines that take longer without an attack show that the machine is too busy for a verdict.
const BUSY: Duration = Duration::from_millis(50);

pub(crate) fn run(args: Args) -> Result<()> {
    let rows: Vec<&Row> = rows::ROWS.iter().chain(&members::ROWS).chain([&history::ROW]).collect();
    for word in &args.only {
        let names: Vec<&str> = rows.iter().map(|row| row.name).collect();
        ensure!(names.contains(&word.as_str()), "`{word}` is no row: there are {}", names.join(", "));
    }
    ensure!(args.seconds >= 1, "--seconds must be 1 at least");
    if let Some(obstacle) = Lab::obstacle() {
        println!("skipped: {obstacle}");
        return Ok(());
    }
    let warren = warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let peers = relay_peers::program(args.peers.clone(), Profile::Measured)?;
    let scratch = Scratch::new()?;
    let site = Site::new(&warren, &peers, &scratch, Duration::from_secs(args.seconds))?;
    let mut report = Report::new();
    let peace = Row { name: "", title: "no attack", play: |scene| scene.talk().map(|()| Finding::none()) };
    report.play(&peace, &site);
    for row in rows {
        if args.only.is_empty() || args.only.iter().any(|word| word == row.name) {
            report.play(row, &site);
        }
    }
    report.table.print();
    for miss in &report.misses {
        println!("FAIL  {miss}");
    }
    ensure!(report.misses.is_empty(), "{} aims are missed", report.misses.len());
    Ok(())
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

struct Report {
    /// How lines fare without an attack.
    peace: Option<Talk>,
    table: Table,
    misses: Vec<String>,
}

impl Report {
    fn new() -> Self {
        let heading =
            ["", "idle MB", "growth MB", "lost", "twice", "p99 ms", "late ms", "newcomers", "figure", "aim"];
        Report { peace: None, table: Table::new(&heading), misses: Vec::new() }
    }

    /// Plays a row with new nodes.
    fn play(&mut self, row: &Row, site: &Site<'_>) {
        eprintln!("{}", row.title);
        if let Err(error) = self.try_to_play(row, site) {
            self.table.row(&[row.title.to_owned(), "failed".to_owned()]);
            self.misses.push(format!("{}: {error:#}", row.title));
        }
    }

    fn try_to_play(&mut self, row: &Row, site: &Site<'_>) -> Result<()> {
        let mut scene = Scene::start(site)?;
        let finding = (row.play)(&mut scene)?;
        let (growth, newcomers) = (scene.growth_mb()?, scene.newcomers.to_string());
        let Some(talk) = scene.talk.take() else { anyhow::bail!("nobody talked") };
        let late = self.peace.as_ref().map_or(Duration::ZERO, |peace| talk.worst.saturating_sub(peace.worst));
        let ms = |time: Duration| format!("{:.0}", time.as_secs_f64() * 1e3);
        self.table.row(&[
            row.title.to_owned(),
            format!("{:.1}", scene.idle_mb()),
            format!("{growth:.1}"),
            talk.lost.to_string(),
            talk.doubled.to_string(),
            ms(talk.p99),
            ms(late),
            newcomers,
            finding.figure.clone(),
            finding.aim.clone(),
        ]);
        let mut miss = |what: String| self.misses.push(format!("{}: {what}", row.title));
        if !finding.is_met {
            miss(format!("{}, aim {}", finding.figure, finding.aim));
        }
        if talk.lost + talk.doubled > 0 {
            miss(format!("{} lines were lost, {} came twice", talk.lost, talk.doubled));
        }
        for cause in scene.disconnections() {
            miss(format!("a neighbour was disconnected, {cause}"));
        }
        if late > LATEST {
            miss(format!("lines were up to {late:.0?} late, aim <= {LATEST:?}"));
        }
        // Then hostile peers have no CPU time either, and a node that stands has proved nothing.
        if self.peace.is_none() && talk.p99 > BUSY {
            miss(format!("lines take up to {:.0?}: this machine is too busy for a verdict", talk.p99));
        }
        self.peace.get_or_insert(talk);
        Ok(())
    }
}
