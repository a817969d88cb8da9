//! `compare`: warren beside an older version and what its users could pick instead, in one run.
//!
//! All programs are ordinary release builds. CPU is that of sender and receiver together, with secp256k1 keys and one
//! message at a time. A connection of libp2p is direct when both ends say so, and one of Nebula when the first datagram has
//! crossed its tunnel. Nebula is an overlay network, so it has no messages to compare.

mod direct;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use argh::FromArgs;
use warren_lab::kind::Kind::{self, PortRestricted, SymmetricRandom, SymmetricSequential};
use warren_lab::process::Usage;
use warren_lab::program::{self, Data, Key, Profile, Program};
use warren_lab::table::{Table, median};
use warren_lab::wait::at_once;
use warren_lab::{Scratch, home, verdict};

use self::direct::Site;
use super::{footprint, gossip};

const HOMES: [[Kind; 2]; 3] =
    [[PortRestricted; 2], [PortRestricted, SymmetricRandom], [SymmetricSequential; 2]];

/// Of a message. Unit: bytes.
const SIZE: usize = 128;

/// Size, idle memory, CPU per message and time to a direct connection, beside an older warren, rust-libp2p and Nebula.
#[derive(FromArgs)]
#[argh(subcommand, name = "compare")]
pub(crate) struct Args {
    /// an older warren: `tests/system/interop/older` builds the previous release (default: no other
    /// programs, and only the times to a direct connection)
    #[argh(option)]
    older: Option<PathBuf>,
    /// the program nebula, with nebula-cert beside it (default /usr/bin/nebula)
    #[argh(option, default = "\"/usr/bin/nebula\".into()")]
    nebula: PathBuf,
    /// runs of each program (default 7)
    #[argh(option, default = "7")]
    runs: usize,
    /// messages of a run (default 20000)
    #[argh(option, default = "20_000")]
    count: usize,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// reference peer to measure (default: built)
    #[argh(option)]
    reference: Option<PathBuf>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    verdict::require(home::obstacle())?;
    ensure!(args.runs >= 1 && args.count >= 1, "--runs and --count must be 1 at least");
    let warren = program::warren(args.warren, Data::Envelope, Profile::Measured)?;
    let Some(older) = args.older else { return print_times_alone(&warren, args.runs) };
    ensure!(
        args.nebula.is_file(),
        "there is no {}; Debian's package is called nebula",
        args.nebula.display()
    );
    let programs = [
        warren,
        program::warren(Some(older), Data::Envelope, Profile::Measured)?,
        program::reference(args.reference, Profile::Measured)?,
    ];
    let scratch = Scratch::new()?;
    let mut table = Table::new(&["in brackets: warren / this", "warren", "older", "rust-libp2p", "Nebula"]);

    let paths = programs.iter().map(|program| &program.path).chain([&args.nebula]);
    let sizes = paths.map(|path| footprint::sizes(path, &scratch)).collect::<Result<Vec<_>>>()?;
    table.row(&row("stripped, kB", sizes.iter().map(|(bytes, _)| bytes / 1e3)));
    table.row(&row("xz -9e, kB", sizes.iter().map(|(_, packed)| packed / 1e3)));

    let mut idle: Vec<Usage> =
        footprint::idle(&programs, 5)?.iter().map(|[_, with_peer]| with_peer.after).collect();
    idle.push(Site::new(HOMES[0])?.idle_nebula(&args.nebula)?);
    table.row(&row("idle, resident KiB", idle.iter().map(|usage| usage.rss_kb as f64)));
    table.row(&row("idle, anonymous KiB", idle.iter().map(|usage| usage.anonymous_kb as f64)));

    let (runs, failures) = gossip::alternate(&programs, args.runs, "messages", |program| {
        let run = gossip::pair(program, [1, 2].map(Key::Seed), args.count, SIZE, false)?;
        let micros = run.cpu * 1e6 / gossip::QUOTA;
        Ok((format!("{micros:.0} us each"), micros))
    });
    table.row(&row("CPU per message, us", runs.iter().map(|micros| median(micros))));

    for homes in HOMES {
        let times = times_to_direct(&programs, &args.nebula, homes, args.runs)?;
        let title = format!("direct, ms: {} to {}", homes[0], homes[1]);
        let mut cells = row(&title, times.iter().map(|times| median(times)));
        for (cell, times) in cells[1..].iter_mut().zip(&times) {
            cell.push_str(&format!(", {} of {}", times.len(), args.runs));
        }
        table.row(&cells);
    }
    table.print();
    ensure!(failures == 0, "{failures} runs failed: see above");
    Ok(())
}

/// Prints warren's median times to a direct connection.
fn print_times_alone(warren: &Program, runs: usize) -> Result<()> {
    let mut table = Table::new(&["homes", "direct", "ms"]);
    for homes in HOMES {
        let mut times = Vec::new();
        for _ in 0..runs {
            times.extend(Site::new(homes)?.connect_libp2p(warren)?.map(|time| time.as_secs_f64() * 1e3));
        }
        let title = format!("{} to {}", homes[0], homes[1]);
        table.row(&[title, format!("{} of {runs}", times.len()), format!("{:.0}", median(&times))]);
    }
    table.print();
    Ok(())
}

/// For each program, and then Nebula, the milliseconds of the runs that became direct. The programs run side by side.
fn times_to_direct(
    programs: &[Program],
    nebula: &Path,
    homes: [Kind; 2],
    runs: usize,
) -> Result<Vec<Vec<f64>>> {
    let once = |index: usize| match programs.get(index) {
        Some(program) => Site::new(homes)?.connect_libp2p(program),
        None => Site::new(homes)?.connect_nebula(nebula),
    };
    let all = |index| -> Result<Vec<f64>> {
        (0..runs).filter_map(|_| once(index).transpose()).map(|time| Ok(time?.as_secs_f64() * 1e3)).collect()
    };
    let indices: Vec<usize> = (0..=programs.len()).collect();
    at_once(&indices, indices.len(), |index, _| all(*index)).into_iter().collect()
}

/// The values, each but the first with the ratio of the first one to it.
fn row(title: &str, values: impl Iterator<Item = f64>) -> Vec<String> {
    let values: Vec<f64> = values.collect();
    let cell = |(index, value): (usize, &f64)| match index {
        _ if value.is_nan() => "-".to_owned(),
        0 => format!("{value:.0}"),
        _ => format!("{value:.0} ({:.2})", values[0] / value),
    };
    [title.to_owned()].into_iter().chain(values.iter().enumerate().map(cell)).collect()
}
