//! `metrics`: a real Prometheus scrapes two nodes that talk and a hub, and every query of the dashboard and every alert
//! rule in `bench/cluster` finds its data.
//!
//! ```text
//!   relay ◀── loopback: QUIC, STUN ──▶ node
//!     ▲                                  ▲
//!     └──── /metrics ── Prometheus ──────┘ ◀── queries of cluster/grafana/warren.json, rules of cluster/alerts.yml
//!                        ▼
//!                       hub ◀── leaf
//! ```

pub(super) mod prometheus;
mod queries;

use std::net::TcpListener;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::Scratch;
use warren_lab::http::get;
use warren_lab::node::Node;
use warren_lab::program::{self, Carrier, Data, Profile, Program};
use warren_lab::wait::until;

use self::prometheus::{Prometheus, promtool};
use self::queries::Query;

/// How long the numbers may take to be there: rates need several scrapes, one a second.
const PATIENCE: Duration = Duration::from_secs(40);

/// Between two messages.
const PACE: Duration = Duration::from_millis(200);

/// Checks with a real Prometheus that the dashboard and the alerts find the metrics that nodes tell.
#[derive(FromArgs)]
#[argh(subcommand, name = "metrics")]
pub(crate) struct Args {
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// build with the profile for measuring, which others may have built already, instead of dev
    #[argh(switch)]
    measured: bool,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let profile = if args.measured { Profile::Measured } else { Profile::Dev };
    let program = program::warren(args.warren, Data::Envelope, profile)?;
    let scratch = Scratch::new()?;
    let cluster = program::root().join("bench/cluster");
    promtool(&["check", "config"], &cluster.join("prometheus.yml"))?;

    let ports = [free_port()?, free_port()?, free_port()?];
    let watched = |role: &str, port: u16| {
        let words = [role, "--room", program::ROOM, "--metrics", &format!("127.0.0.1:{port}")];
        program.launch(role, &words).each("--listen", [Carrier::Tcp, Carrier::Quic].map(Carrier::any_port))
    };
    let mut relay = watched("relay", ports[0]).start()?;
    let addr = relay.address("", Carrier::Quic)?;
    let stun = stun_server(&addr)?;
    let mut node = watched("run", ports[1]).option("--stun-server", stun).start()?;
    node.listening()?;
    let (hub, leaf) = start_hub_and_leaf(&program, ports[2], &scratch)?;

    let prometheus = Prometheus::start(&cluster, &ports, &scratch)?;
    until("all nodes are scraped", PATIENCE, || Ok(prometheus.value("sum(up)")? == Some(3.0)))?;
    // From here on everything happens under its eyes.
    node.command(json!({"cmd": "connect", "addr": addr}))?;
    relay.members(1)?;
    node.members(1)?;
    for port in ports {
        let page = get(port, "/metrics")?;
        let path = scratch.path("page");
        std::fs::write(&path, page)?;
        promtool(&["check", "metrics"], &path)?;
    }

    let queries = queries::all(&cluster.join("grafana/warren.json"), &prometheus)?;
    ensure!(queries.len() > 50, "only {} queries are found in dashboard and rules", queries.len());
    let mut missing: Vec<&Query> = queries.iter().collect();
    let (deadline, mut said) = (Instant::now() + PATIENCE, 0);
    while !missing.is_empty() && Instant::now() < deadline {
        // Rates are of what goes on, so it does.
        for _ in 0..5 {
            said += 1;
            [&mut node, &mut relay][said % 2].send(&format!("message {said}"))?;
            std::thread::sleep(PACE);
        }
        let mut still = Vec::new();
        for query in missing {
            if !prometheus.has_data(&query.expr)? {
                still.push(query);
            }
        }
        missing = still;
    }
    report(&queries, &missing, said);
    ensure!(missing.is_empty(), "{} of {} queries found no data", missing.len(), queries.len());
    let rules = prometheus.rules()?;
    if let Some(rule) = rules.iter().find(|rule| rule.health != "ok") {
        bail!("the rule {} is not well, but {}", rule.name, rule.health);
    }
    println!("{} alert rules evaluate without error", rules.len());
    leaf.stop()?;
    hub.stop()?;
    node.stop()?;
    relay.stop()
}

/// Starts a hub with its metrics at `port`, and one leaf, for the dashboard's panels about devices.
fn start_hub_and_leaf(program: &Program, port: u16, scratch: &Scratch) -> Result<(Node, Node)> {
    let listen = Carrier::Tcp.any_port();
    let words = ["run", "--no-public-rooms", "--listen", &listen, "--metrics", &format!("127.0.0.1:{port}")];
    let mut hub = program.launch("hub", &words).option("--history", scratch.path("history")).start()?;
    hub.listening()?;
    let answer = hub.command(json!({"cmd": "invite", "room": "plant", "role": "leaf"}))?;
    let words = ["run", "--nick", "cellar", "--listen", &listen, "--room", answer.str("invitation")];
    let leaf = program.launch("leaf", &words).start()?;
    Ok((hub, leaf))
}

/// A relay answers STUN at its QUIC port.
fn stun_server(addr: &str) -> Result<String> {
    let port = addr.split('/').nth(4).context("no port in the relay's address")?;
    Ok(format!("127.0.0.1:{port}"))
}

/// A port that nobody listens at now.
fn free_port() -> Result<u16> {
    Ok(TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port())
}

fn report(queries: &[Query], missing: &[&Query], said: usize) {
    for query in queries {
        let is_missing = missing.iter().any(|other| std::ptr::eq(*other, query));
        let found = if is_missing { "NO DATA" } else { "data" };
        println!("{found:7}  {}: {}", query.place, query.expr);
    }
    println!(
        "{} of {} queries found data, after {said} messages",
        queries.len() - missing.len(),
        queries.len()
    );
}
