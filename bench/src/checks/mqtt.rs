//! `mqtt`: the MQTT server with real clients in two homes, beside mosquitto, and with clients that sleep or attack.

mod bounds;
mod homes;
mod speed;

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use argh::FromArgs;
use serde_json::json;
use warren_lab::mqtt::Client;
use warren_lab::node::{Node, PROMPTLY};
use warren_lab::{Host, Lab, Scratch, home};

use crate::program::{self, Data, Profile, Program};
use crate::running::Running;

const ROOM: &str = "homes";

/// The MQTT server: real clients behind NATs, speed beside mosquitto, memory, hostile clients.
#[derive(FromArgs)]
#[argh(subcommand, name = "mqtt")]
pub(crate) struct Args {
    /// homes, local, sites or bounds (default: all)
    #[argh(positional)]
    parts: Vec<String>,
    /// messages of a run (default 50000)
    #[argh(option, default = "50_000")]
    messages: usize,
    /// runs of each broker (default 3)
    #[argh(option, default = "3")]
    runs: usize,
    /// seconds for which the uplink is cut (default 30)
    #[argh(option, default = "30")]
    cut: u64,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

/// What each part works with. Each broker is at port 1883 of a host of its own.
struct Bench<'a> {
    args: &'a Args,
    warren: &'a Program,
    lab: Lab,
    scratch: Scratch,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if let Some(obstacle) = home::obstacle() {
        println!("skipped: {obstacle}");
        return Ok(());
    }
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let all = ["homes", "local", "sites", "bounds"].map(String::from);
    for part in if args.parts.is_empty() { &all[..] } else { &args.parts } {
        let bench = Bench { args: &args, warren: &warren, lab: Lab::new()?, scratch: Scratch::new()? };
        match part.as_str() {
            "homes" => homes::run(&bench)?,
            "local" => speed::local(&bench)?,
            "sites" => speed::sites(&bench)?,
            "bounds" => bounds::run(&bench)?,
            _ => bail!("there is no part '{part}'; use one of {all:?}"),
        }
    }
    Ok(())
}

impl Bench<'_> {
    /// A node in the private room of `owner`, or else in a new one.
    fn node(&self, host: &Host, bootstrap: &[String], owner: Option<&mut Node>) -> Result<Node> {
        let mut node = Node::start("warren", self.command(host, bootstrap, &["--json"])?, None)?;
        node.listening()?;
        let invite = json!({"cmd": "invite", "room": ROOM, "role": "member"});
        let Some(owner) = owner else { return node.command(invite).map(|_| node) };
        node.command(json!({"cmd": "join", "room": owner.command(invite)?.str("invitation")}))?;
        for node in [&mut node, owner] {
            node.wait("the other member", 6 * PROMPTLY, |event| event.is("member_joined"))?;
        }
        Ok(node)
    }

    fn command(&self, host: &Host, bootstrap: &[String], options: &[&str]) -> Result<Command> {
        let mut command = self.lab.command(host, &self.warren.path);
        command.args(["run", "--no-mdns", "--no-portmap", "--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM]);
        command.args(options).arg("--state-dir").arg(self.scratch.state_dir("warren")?);
        command.args(bootstrap.iter().flat_map(|addr| ["--bootstrap", addr])).env_remove("XDG_RUNTIME_DIR");
        Ok(command)
    }

    /// It drops nothing, and has as many messages in flight as warren.
    fn mosquitto(&self, host: &Host, name: &str, more: &str) -> Result<Running> {
        let (path, in_flight) = (self.scratch.path(name), warren::limits::MQTT_IN_FLIGHT);
        let usual = "listener 1883\nallow_anonymous true\nlog_dest none\nmax_queued_messages 0";
        fs::write(&path, format!("{usual}\nmax_inflight_messages {in_flight}\n{more}"))?;
        Running::start(self.lab.command(host, Path::new("mosquitto")).arg("-c").arg(path))
    }
}

/// A client of the broker on a host, as soon as that listens.
fn client(host: &Host) -> Result<Client> {
    let socket = eventually(|| host.on(|| Ok(TcpStream::connect("127.0.0.1:1883")?)))?;
    Client::connect(socket, None)
}

fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + 3 * PROMPTLY;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(50)),
            result => return result,
        }
    }
}
