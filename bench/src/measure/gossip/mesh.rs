//! The mesh case of `gossip`: every node connected to every other, one of them publishing at a steady pace.
//! Copies of a message that a node has already seen cost CPU time too, and here it shows.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use warren_lab::node::Node;
use warren_lab::process;
use warren_lab::program::{Carrier, Program};
use warren_lab::table::{Table, median};
use warren_lab::tally::{Tally, clique, fence, text, warm_up};

use super::{Args, alternate};

/// Before the first message: a few of gossipsub's heartbeats, in which grafts and prunes come to rest. The
/// warm-up has shown that messages get through; this keeps the cost of joining out of the figures.
const SETTLE: Duration = Duration::from_secs(3);

/// Prints the figures and returns how many runs failed.
pub(super) fn run(programs: &[Program], args: &Args) -> usize {
    println!(
        "\nmesh: {} nodes, each connected to each, 1 publisher, {} msg/s for {} s, secp256k1, {} runs",
        args.mesh, args.mesh_rate, args.mesh_seconds, args.runs
    );
    let count = args.mesh_rate as usize * args.mesh_seconds as usize;
    let (runs, failures) = alternate(programs, args.runs, "mesh", |program| once(program, args, count));
    let base = median(&runs[0]);
    let mut table = Table::new(&["program", "CPU s, all nodes", "CPU µs per delivery", "ratio"]);
    for (program, cpus) in programs.iter().zip(&runs) {
        let cpu = median(cpus);
        table.row(&match cpus.len() {
            0 => vec![program.kind.to_string(), "failed".to_owned()],
            _ => vec![
                program.kind.to_string(),
                format!("{cpu:.2}"),
                format!("{:.1}", cpu * 1e6 / (count * (args.mesh - 1)) as f64),
                format!("{:.2}", cpu / base),
            ],
        });
    }
    table.print();
    failures
}

/// A note on the run, and the CPU seconds of all nodes together for `count` messages.
fn once(program: &Program, args: &Args, count: usize) -> Result<(String, f64)> {
    let tallies: Vec<Tally> = (0..args.mesh).map(|_| Tally::new(count)).collect();
    let local = |seed| program.local(&format!("node {seed}"), Carrier::Tcp, seed);
    let (mut nodes, _) = clique((1..).zip(&tallies).map(|(seed, tally)| local(seed).tap(tally.tap())))?;
    let pids: Vec<u32> = nodes.iter().map(Node::pid).collect();
    let (publisher, subscribers) = nodes.split_first_mut().context("a mesh of no nodes")?;
    warm_up(publisher, subscribers)?;
    std::thread::sleep(SETTLE);

    let (before, start, size) = (process::total_cpu(pids.clone())?, Instant::now(), args.size);
    let lines = (0..count).map(move |number| format!("send {}", text(number, size)));
    let feed = publisher.feed(lines, Some(Duration::from_secs(1) / args.mesh_rate))?;
    let mut end = start;
    for (node, tally) in subscribers.iter().zip(&tallies[1..]) {
        end = end.max(tally.complete(node, &tallies[0])?);
    }
    let cpu = (process::total_cpu(pids)? - before).as_secs_f64();

    publisher.fed(feed)?;
    for (node, tally) in subscribers.iter_mut().zip(&tallies[1..]) {
        fence(publisher, node)?;
        tally.verify(node)?;
    }
    nodes.into_iter().try_for_each(Node::stop)?;
    Ok((format!("{cpu:.2} CPU s in {:.1?}", end - start), cpu))
}
