//! `gossip`: what a message costs, warren beside the reference peer.
//!
//! ```text
//!   driver ──"send 00000017xxx…"──▶ publisher ══ loopback TCP ══▶ subscriber ──{"event":"message",…}──▶ driver
//! ```
//! The driver writes a line when the subscriber has shown the one before, so no two messages share a signature, a packet or a
//! wake-up. With `--flood` it writes as fast as the publisher reads. Runs of the programs alternate, so that whatever else the
//! machine does hits all of them alike.
//!
//! - Messages a second count from the first line written to the last message read. Each must be shown exactly once.
//! - CPU is the user and system time of both nodes, without the driver's. RSS is that of the larger node at the end.
//! - A ratio divides medians. `warren --plain` puts the same bytes on the wire as the reference peer.
//! - In the mesh, every node is connected to every other and one publishes at a steady pace. It shows what duplicates
//!   cost: CPU per delivery is the time of all nodes, divided by messages times receivers.

mod mesh;

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use warren_lab::Scratch;
use warren_lab::node::{Handled, Tap};
use warren_lab::program::{self, Carrier, Data, Key, KeyType, Profile, Program};
use warren_lab::table::{Limit, Table, aim, median, range};
use warren_lab::tally::{DIGITS, Tally, WARM_UP, fence, text, warm_up};

/// CPU time is quoted per this many messages.
pub(super) const QUOTA: f64 = 100_000.0;

/// Messages per second and CPU seconds per 100,000 of them, of warren beside upstream libp2p on tokio.
#[derive(FromArgs)]
#[argh(subcommand, name = "gossip")]
pub(crate) struct Args {
    /// messages per run (default 100000)
    #[argh(option, default = "100_000")]
    count: usize,
    /// bytes of text per message, 8 at least (default 128)
    #[argh(option, default = "128")]
    size: usize,
    /// send as fast as the publisher reads, not one message at a time
    #[argh(switch)]
    flood: bool,
    /// runs of each program and kind of key (default 3)
    #[argh(option, default = "3")]
    runs: usize,
    /// measure this kind of key only: secp256k1 or ed25519 (default both)
    #[argh(option)]
    key_type: Option<KeyType>,
    /// measure warren in plain rooms only, not with its own envelope
    #[argh(switch)]
    plain_only: bool,
    /// nodes of the fully connected mesh, 0 for none (default 8)
    #[argh(option, default = "8")]
    mesh: usize,
    /// messages per second into the mesh (default 200)
    #[argh(option, default = "200")]
    mesh_rate: u32,
    /// seconds of messages into the mesh (default 10)
    #[argh(option, default = "10")]
    mesh_seconds: u32,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// reference peer to measure (default: built)
    #[argh(option)]
    reference: Option<PathBuf>,
    /// measure the reference peer only, to try the bench itself
    #[argh(switch)]
    reference_only: bool,
}

/// What one run of one program gave.
pub(super) struct Run {
    rate: f64,
    /// Seconds of both nodes for [`QUOTA`] messages.
    pub(super) cpu: f64,
    rss_mb: f64,
}

pub(crate) fn run(args: Args) -> Result<()> {
    ensure!(
        args.size >= DIGITS,
        "--size {} is too short to number the messages: {DIGITS} at least",
        args.size
    );
    ensure!(args.count >= 1 && args.runs >= 1, "--count and --runs must be 1 at least");
    ensure!(args.mesh != 1, "--mesh 1 connects nobody: 0 or 2 at least");
    let reference = program::reference(args.reference.clone(), Profile::Measured)?;
    let mut programs = vec![reference.clone()];
    if !args.reference_only {
        let plain = program::warren(args.warren.clone(), Data::Plain, Profile::Measured)?;
        let envelope = Program::warren(&plain.path);
        programs.push(plain);
        programs.extend((!args.plain_only).then_some(envelope));
    }
    let scratch = Scratch::new()?;
    let key_types =
        args.key_type.map_or(vec![KeyType::Secp256k1, KeyType::Ed25519], |key_type| vec![key_type]);
    println!(
        "gossip: {} messages of {} bytes, {}, 1 publisher to 1 subscriber, {} runs",
        args.count,
        args.size,
        if args.flood { "as a flood" } else { "one at a time" },
        args.runs
    );
    let mut failures = 0;
    for key_type in key_types {
        // In files, as no program but the reference takes an Ed25519 seed.
        let files = [1, 2].map(|seed| (seed, scratch.path(&format!("{key_type}-{seed}.key"))));
        files.iter().try_for_each(|(seed, path)| write_key(&reference, key_type, *seed, path))?;
        let keys = files.each_ref().map(|(seed, path)| Key::File(path, key_type, *seed));
        let (runs, failed) = alternate(&programs, args.runs, &key_type.to_string(), |program| {
            let run = pair(program, keys, args.count, args.size, args.flood)?;
            Ok((format!("{:.0} msg/s, {:.2} CPU s per {QUOTA}", run.rate, run.cpu), run))
        });
        failures += failed;
        report(key_type, &programs, &runs);
    }
    if args.mesh > 0 {
        failures += mesh::run(&programs, &args);
    }
    ensure!(failures == 0, "{failures} runs failed: see above");
    Ok(())
}

/// Has the reference peer write the key file of this seed.
fn write_key(reference: &Program, key_type: KeyType, seed: u64, path: &Path) -> Result<()> {
    let launch = reference.at("writing a key", &Carrier::Tcp.any_port(), Key::File(path, key_type, seed));
    let mut node = launch.option("--identity-out", path).start()?;
    node.peer()?;
    node.stop()?;
    // A careful program refuses or reports a key that others can read.
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    std::fs::set_permissions(path, private).with_context(|| format!("cannot protect {}", path.display()))
}

/// Runs each program in turn, `rounds` times over. A run that fails (messages lost, or shown twice) is reported
/// and counted, and the others go on: their figures are worth having. `once` also says what to note of a run.
pub(crate) fn alternate<T>(
    programs: &[Program],
    rounds: usize,
    title: &str,
    mut once: impl FnMut(&Program) -> Result<(String, T)>,
) -> (Vec<Vec<T>>, usize) {
    let mut runs: Vec<Vec<T>> = programs.iter().map(|_| Vec::new()).collect();
    let mut failures = 0;
    for round in 1..=rounds {
        for (program, runs) in programs.iter().zip(&mut runs) {
            let name = format!("{title}, {}, run {round}", program.kind);
            match once(program) {
                Ok((note, run)) => {
                    eprintln!("  {name}: {note}");
                    runs.push(run);
                }
                Err(error) => {
                    println!("FAIL  {name}: {error:#}");
                    failures += 1;
                }
            }
        }
    }
    (runs, failures)
}

/// One node sends another `count` messages of `size` bytes: one at a time, or as fast as it can.
pub(super) fn pair(
    program: &Program,
    keys: [Key<'_>; 2],
    count: usize,
    size: usize,
    is_flood: bool,
) -> Result<Run> {
    let tally = Tally::new(count);
    let (shown, turns) = mpsc::channel();
    let launch = |name, key| program.at(name, &Carrier::Tcp.any_port(), key);
    let mut subscriber = launch("subscriber", keys[0]).tap(telling(tally.tap(), shown)).start()?;
    let mut publisher =
        launch("publisher", keys[1]).bootstrap([subscriber.listening()?]).tap(tally.tap()).start()?;
    publisher.members(1)?;
    subscriber.members(1)?;
    warm_up(&mut publisher, std::slice::from_mut(&mut subscriber))?;

    let before = publisher.usage()?.cpu + subscriber.usage()?.cpu;
    let start = Instant::now();
    // After a lost message the lines end, and the tally tells of it.
    let numbers =
        (0..count).take_while(move |number| is_flood || *number == 0 || turns.recv_timeout(WARM_UP).is_ok());
    let feed = publisher.feed(
        numbers.map(move |number| format!("send {}", text(number, size))),
        (!is_flood).then_some(Duration::ZERO),
    )?;
    let end = tally.complete(&subscriber, &tally)?;
    let (left, right) = (publisher.usage()?, subscriber.usage()?);
    publisher.fed(feed)?;
    fence(&mut publisher, &mut subscriber)?;
    tally.verify(&subscriber)?;
    publisher.stop()?;
    subscriber.stop()?;
    Ok(Run {
        rate: count as f64 / end.duration_since(start).as_secs_f64(),
        cpu: (left.cpu + right.cpu - before).as_secs_f64() * QUOTA / count as f64,
        rss_mb: left.rss_kb.max(right.rss_kb) as f64 / 1024.0,
    })
}

/// The same tap, which also tells of each numbered message that it has counted.
fn telling(mut tap: Tap, shown: mpsc::Sender<()>) -> Tap {
    Box::new(move |line| {
        let handled = tap(line);
        if matches!(handled, Handled::Yes) {
            // Nobody waits for the last one.
            let _ = shown.send(());
        }
        handled
    })
}

fn report(key_type: KeyType, programs: &[Program], runs: &[Vec<Run>]) {
    let column = |index: usize, of: fn(&Run) -> f64| runs[index].iter().map(of).collect::<Vec<f64>>();
    println!("\n{key_type}: medians (least to greatest); ratios are to the reference");
    let mut table =
        Table::new(&["program", "msg/s", "", "ratio", "CPU s / 100,000", "", "ratio", "RSS after, MB"]);
    let base = (median(&column(0, |run| run.rate)), median(&column(0, |run| run.cpu)));
    for (index, program) in programs.iter().enumerate() {
        if runs[index].is_empty() {
            table.row(&[program.kind.to_string(), "failed".to_owned()]);
            continue;
        }
        let (rates, cpus) = (column(index, |run| run.rate), column(index, |run| run.cpu));
        let (slowest, fastest) = range(&rates);
        let (least, most) = range(&cpus);
        table.row(&[
            program.kind.to_string(),
            format!("{:.0}", median(&rates)),
            format!("({slowest:.0} to {fastest:.0})"),
            format!("{:.2}", median(&rates) / base.0),
            format!("{:.2}", median(&cpus)),
            format!("({least:.2} to {most:.2})"),
            format!("{:.2}", median(&cpus) / base.1),
            format!("{:.1}", median(&column(index, |run| run.rss_mb))),
        ]);
    }
    table.print();
    for (index, program) in programs.iter().enumerate().skip(1).filter(|(index, _)| !runs[*index].is_empty())
    {
        let what = |figure: &str| format!("{} {figure}, {key_type}", program.kind);
        aim(&what("throughput"), median(&column(index, |run| run.rate)) / base.0, "x", Limit::AtLeast(1.0));
        aim(&what("CPU"), median(&column(index, |run| run.cpu)) / base.1, "x", Limit::AtMost(0.6));
    }
}
