//! An operator behind a NAT, a relay, and their fleet: 30 nodes, of which 20 are behind NATs of all kinds.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use warren_lab::World;
use warren_lab::kind::{KINDS, Kind};
use warren_lab::machine::Machine;
use warren_lab::table::{Limit, aim};
use warren_lab::wait::until;

use super::Args;
use crate::metrics::prometheus::Prometheus;

const NODES: u16 = 30;
const BEHIND_NATS: u16 = 20;

/// As docs/use/monitoring.md has it, at another pace.
const PROMETHEUS: &str = "
global: {scrape_interval: 3s}
scrape_configs:
  - job_name: warren
    http_sd_configs: [{url: 'http://127.0.0.1:9464/fleet'}]
";

pub(super) fn run(world: &mut World, _: &Args) -> Result<()> {
    world.lab.slow_down(Duration::from_millis(30))?;
    let _relay = world.add_relay(1, &[])?;
    let file = world.scratch.path("operator.conf");
    fs::write(&file, "")?;
    let words = ["run", "--metrics", "127.0.0.1:9464", "--config", file.to_str().context("a path")?];
    let mut operator = Machine::start(world, "operator", (Kind::PortRestricted, 2), &words)?;
    let mut nodes = Vec::new();
    for number in 1..NODES {
        let kind = if number < BEHIND_NATS { KINDS[1 + usize::from(number) % 8] } else { Kind::Public };
        let mut node = Machine::start(
            world,
            &format!("n{number}"),
            (kind, 10 + number),
            &["run", "--operator", &operator.peer],
        )?;
        node.node.wait("a member", super::PATIENCE, |event| event.is("member_joined"))?;
        nodes.push(node);
    }
    // Until the operator has pruned its connections to what a room needs, and the last nodes have announced themselves.
    std::thread::sleep(Duration::from_secs(20));
    fs::write(&file, nodes.iter().map(|node| format!("fleet {}\n", node.peer)).collect::<String>())?;
    operator.node.command(json!({"cmd": "reload"}))?;
    let ask_all = |what: &str, expected: u16| {
        let began = Instant::now();
        let output = operator.client(world, &["ctl", "--all", "status"]).output()?;
        let (answers, missing) = (
            String::from_utf8(output.stdout)?.matches("    advice ").count(),
            String::from_utf8(output.stderr)?,
        );
        ensure!(answers == usize::from(expected), "{what}: {answers} answers; {missing}");
        aim(&format!("{answers} answers, {what}"), began.elapsed().as_secs_f64(), "s", Limit::AtMost(3.0));
        Ok(missing)
    };
    ask_all("the first time", NODES)?;
    ask_all("the second time", NODES)?;
    let scratch = &world.scratch;
    operator.home.host.on(|| {
        let prometheus = Prometheus::with(PROMETHEUS, scratch)?;
        until("Prometheus has all nodes", Duration::from_secs(40), || {
            Ok(prometheus.value("count(process_start_time_seconds and up == 1)")? == Some(NODES.into()))
        })
    })?;
    println!("  Prometheus has {NODES} targets, each with metrics");
    nodes[..2].iter_mut().try_for_each(|node| node.node.kill())?;
    let missing = ask_all("two killed and named", NODES - 2)?;
    ensure!(nodes[..2].iter().all(|node| missing.contains(&node.peer)), "it says: {missing}");
    Ok(())
}
