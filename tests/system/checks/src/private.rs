//! `private`: what a private room promises, among nodes in homes and in a room of a hundred.
//!
//! ```text
//!   owner   guests          each behind a port-restricted NAT
//!     └──┬──┘
//!     the Internet, 30 ms each way
//!        │          │
//!     a relay    a keeper   neither can read the room
//! ```
//!
//! The relay's memory and the keeper's files are searched for the room's name, the nicknames and a text. In the large
//! room, three members in ten are away when the owner removes one. The run fails if a word is found, if the removed
//! member receives a message, or if a returning member misses a message or sends one under the old key.

mod memory;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use serde_json::json;
use warren_lab::home::{self, Home};
use warren_lab::kind::Kind;
use warren_lab::node::Node;
use warren_lab::program::{self, Data, Profile, Program};
use warren_lab::table::{Limit, aim, median, range};
use warren_lab::{World, verdict};

/// Aims: from the invitation to the first line that a guest reads, and from a removal to its end. Unit: seconds.
const READABLE: f64 = 3.0;
const REMOVED: f64 = 1.0;

/// Words that occur nowhere else, and that nobody without the key may know.
const ROOM: &str = "zwetschgenkeller";
const NICK: &str = "quittenbrot";
const TEXT: &str = "the treasure is below the plum tree";

/// Guests, one after the other.
const GUESTS: u16 = 5;

/// No step takes as long.
const PATIENCE: Duration = Duration::from_secs(60);

/// Private rooms: how fast an invitation opens them, who cannot read them, and how fast a removal closes them.
#[derive(FromArgs)]
#[argh(subcommand, name = "private")]
pub(crate) struct Args {
    /// members of the large room (default 100); 0 leaves it out
    #[argh(option, default = "100")]
    members: usize,
    /// directory for logs of all nodes
    #[argh(option)]
    logs: Option<PathBuf>,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    ensure!(args.members == 0 || (10..=200).contains(&args.members), "--members is 10 to 200, or 0");
    verdict::require(home::obstacle())?;
    let warren = program::warren(args.warren, Data::Envelope, Profile::Measured)?;
    homes(&warren, args.logs.as_deref())?;
    if args.members > 0 {
        removal(&warren, args.members, args.logs.as_deref())?;
    }
    Ok(())
}

/// Starts a node that logs to which topics it publishes.
fn start(world: &World, home: &Home, name: &str, words: &[&str]) -> Result<Node> {
    let mut node = world
        .launch(&home.host, name, words)
        .log_filter("warren=info,warren_rooms=trace,warren_history=trace,warren_private=trace")
        .start()?;
    node.peer()?;
    Ok(node)
}

fn invite(owner: &mut Node, role: &str) -> Result<String> {
    let answer = owner.command(json!({"cmd": "invite", "room": ROOM, "role": role}))?;
    Ok(answer.str("invitation").to_owned())
}

fn say(node: &mut Node, text: &str) -> Result<()> {
    node.command(json!({"cmd": "send", "room": ROOM, "text": text})).map(drop)
}

fn hear(node: &mut Node, text: &str) -> Result<()> {
    node.hear(text, PATIENCE).map(drop)
}

/// Guests open the room and read it. What relay, keeper and DHT know of it is searched for words of the room.
fn homes(warren: &Program, logs: Option<&Path>) -> Result<()> {
    println!("private: {GUESTS} guests and the owner, each behind a port-restricted NAT");
    let mut world = World::new(warren, logs)?;
    world.lab.slow_down(Duration::from_millis(30))?;
    let relay = world.add_relay(1, &["-v"])?;
    let home = world.home(Kind::PortRestricted, "owner", 10)?;
    let mut owner = start(&world, &home, "owner", &["run", "--nick", NICK, "--room", "lobby"])?;
    owner.reservation(PATIENCE)?;
    let kept = invite(&mut owner, "keeper")?;
    let history = world.scratch.path("kept");
    let words = ["relay", "--room", &kept, "--history", history.to_str().context("a path")?];
    let mut keeper = start(&world, &world.home(Kind::Public, "keeper", 2)?, "keeper", &words)?;
    keeper.wait("that the room opens", PATIENCE, |event| event.is("room_opened"))?;
    let line = invite(&mut owner, "member")?;
    let mut guests = Vec::new();
    let mut times = Vec::new();
    for number in 0..GUESTS {
        let name = format!("guest{number}");
        let home = world.home(Kind::PortRestricted, &name, 20 + number)?;
        let mut guest = start(&world, &home, &name, &["run", "--nick", &format!("{NICK}{number}")])?;
        guest.wait("a connection", PATIENCE, |event| event.is("peer_connected"))?;
        if number == 0 {
            // There is no earlier line yet.
            let joined = Instant::now();
            guest.command(json!({"cmd": "join", "room": line}))?;
            guest.wait("that the room opens", PATIENCE, |event| event.is("room_opened"))?;
            println!("  the room opens after {:.2} s", joined.elapsed().as_secs_f64());
            guest
                .wait("a member", PATIENCE, |event| event.is("member_joined") && event.str("room") == ROOM)?;
            say(&mut guest, TEXT)?;
            hear(&mut owner, TEXT)?;
        } else {
            let joined = Instant::now();
            guest.command(json!({"cmd": "join", "room": line}))?;
            hear(&mut guest, TEXT)?;
            times.push(joined.elapsed().as_secs_f64());
        }
        guests.push((guest, home));
    }
    aim("invitation to the first readable line, median", median(&times), " s", Limit::AtMost(READABLE));
    aim("the slowest", range(&times).1, " s", Limit::AtMost(READABLE));
    say(&mut owner, TEXT)?;
    let authors = guests.iter_mut().map(|(guest, _)| guest.peer()).collect::<Result<Vec<_>>>()?;
    // What is on disk was all received in the room; there nobody may even be named.
    keeper.command(json!({"cmd": "quit"}))?;
    std::thread::sleep(Duration::from_secs(2));
    let words = [ROOM, NICK, TEXT];
    let stored = memory::files(&history)?;
    ensure!(!stored.is_empty(), "the keeper has kept nothing");
    memory::search("what the keeper has stored", &stored, &words, &authors)?;
    memory::search(
        "the memory of the relay, which also serves the DHT",
        &memory::of(relay.pid())?,
        &words,
        &[],
    )?;
    println!("relay, DHT and keeper know no text, room or nickname");
    Ok(())
}

/// A member is removed while others are away.
fn removal(warren: &Program, count: usize, logs: Option<&Path>) -> Result<()> {
    let away = count * 3 / 10;
    println!("private: a room of {count}, of which {away} are away when one is removed");
    let mut world = World::new(warren, logs)?;
    let _relay = world.add_relay(1, &[])?;
    let (mut nodes, mut homes) = (Vec::new(), Vec::new());
    let mut line = String::new();
    for number in 0..count {
        let name = format!("m{number}");
        let home = world.home(Kind::Public, &name, 10 + number as u16)?;
        let mut node = start(&world, &home, &name, &["run", "--nick", &name, "--tcp-only"])?;
        match number {
            0 => line = invite(&mut node, "member")?,
            _ => drop(node.command(json!({"cmd": "join", "room": line}))?),
        }
        nodes.push(node);
        homes.push(home);
    }
    for node in &mut nodes[1..] {
        node.wait("that the room opens", PATIENCE, |event| event.is("room_opened"))?;
    }
    // The owner lists the newcomers.
    std::thread::sleep(Duration::from_secs(20));
    let mut absent = nodes.split_off(count - away);
    absent.iter_mut().try_for_each(Node::kill)?;
    std::thread::sleep(Duration::from_secs(5));
    let mut removed = nodes.pop().context("somebody to remove")?;
    let peer = removed.peer()?;
    let begun = Instant::now();
    nodes[0].command(json!({"cmd": "remove", "room": ROOM, "peerId": peer}))?;
    let mut times = Vec::new();
    for node in &mut nodes {
        node.about("member_left", &peer, PATIENCE)?;
        times.push(begun.elapsed().as_secs_f64());
    }
    aim("all that are online have the new key", range(&times).1, " s", Limit::AtMost(REMOVED));
    std::thread::sleep(Duration::from_secs(3));
    say(&mut nodes[0], "without one")?;
    nodes.iter_mut().skip(1).try_for_each(|node| hear(node, "without one"))?;
    // Those that were away come back.
    let earlier_logs = absent.iter().map(Node::log).collect::<Result<Vec<_>>>()?;
    let back = Instant::now();
    let mut returned = Vec::new();
    for (name, home) in absent.iter().map(Node::name).zip(&homes[count - away..]) {
        returned.push(start(&world, home, name, &["run", "--nick", name, "--tcp-only", "--room", ROOM])?);
    }
    returned.iter_mut().try_for_each(|node| hear(node, "without one"))?;
    println!(
        "the {away} that were away have read it {:.1} s after the first was back",
        back.elapsed().as_secs_f64()
    );
    say(&mut returned[0], "we are back")?;
    nodes.iter_mut().try_for_each(|node| hear(node, "we are back"))?;
    ensure!(removed.said(|event| event.is("message")).is_none(), "the removed member has read something");
    for (node, before) in returned.iter().zip(&earlier_logs) {
        let log = node.log()?;
        // With `--logs`, both of its lives are in one file.
        let after = log.strip_prefix(before).unwrap_or(&log);
        let topics = |part: &str| -> Vec<String> {
            part.lines().filter_map(|line| Some(line.split_once("publishes to ")?.1.to_owned())).collect()
        };
        let old = topics(before).pop().context("it has announced itself")?;
        ensure!(!topics(after).contains(&old), "{} has sent something with the old key", node.name());
    }
    println!("none of them has sent anything with the old key");
    Ok(())
}
