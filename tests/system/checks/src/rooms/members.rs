//! The members, the fixed point, and the network between them.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use warren_lab::home::Home;
use warren_lab::kind::Kind;
use warren_lab::node::{Node, PROMPTLY};
use warren_lab::observer::Observer;
use warren_lab::process::Usage;
use warren_lab::program::{Carrier, Program};
use warren_lab::wait::until;
use warren_lab::{Cable, Counters, World};

use super::Args;
use super::observer::{Account, Line};

/// Between two lines of each member while rooms form, which is how exact the times are.
const PACE: Duration = Duration::from_millis(500);

/// Rooms that have not formed by then do not count as formed.
const PATIENCE: Duration = Duration::from_secs(60);

/// Lines that each member says in the exam.
const EXAM: u32 = 3;

/// Between two looks at who has heard whom.
const LOOK: Duration = Duration::from_millis(10);

/// Members, running or not. The order of the fields is the order in which they go: processes first.
pub(super) struct Members {
    members: Vec<Member>,
    fixed_point: Option<Node>,
    /// Where members find the fixed point.
    bootstrap: String,
    /// The only carrier of the members, if they lack the other one.
    carrier: Option<Carrier>,
    rooms: usize,
    world: World,
}

struct Member {
    room: usize,
    home: Home,
    /// The process, and what it has heard.
    life: Option<(Node, Observer<Account>)>,
    /// The numbers of its lines go on in its next life.
    said: u32,
    /// What earlier lives heard twice.
    repetitions: Vec<String>,
}

/// How long it took until members heard each other.
pub(super) struct Formation {
    /// For each room, and each of its ordered pairs, the seconds until one heard the other.
    pub(super) rooms: Vec<Vec<f64>>,
    /// Pairs that did not.
    pub(super) missing: Vec<String>,
}

/// A member at one moment.
#[derive(Default)]
pub(super) struct Figures {
    pub(super) room: usize,
    pub(super) pid: u32,
    peer: String,
    /// Whom it is connected with.
    peers: BTreeSet<String>,
    pub(super) mesh: f64,
    pub(super) connections: f64,
    pub(super) dials: f64,
    pub(super) dial_failures: f64,
    pub(super) routes: f64,
    pub(super) known: f64,
    pub(super) cpu_ms: f64,
    pub(super) rss_kb: f64,
}

/// All members at one moment.
#[derive(Default)]
pub(super) struct Snapshot {
    pub(super) members: Vec<Figures>,
}

/// What a member has used up so far.
pub(super) struct Load {
    pub(super) traffic: Counters,
    pub(super) usage: Usage,
}

impl Members {
    /// Hosts and cables for all who will ever be there, and no process yet.
    pub(super) fn new(args: &Args, warren: Program) -> Result<Self> {
        let world = World::new(&warren, args.logs.as_deref())?;
        let members = (0..args.nodes + args.churn()).map(|number| {
            let home = world.home(Kind::Public, &format!("m{number}"), number as u16 + 2)?;
            fs::create_dir(world.scratch.path(&format!("m{number}")))?;
            Ok(Member { room: number % args.rooms, home, life: None, said: 0, repetitions: Vec::new() })
        });
        let members = members.collect::<Result<_>>()?;
        let carrier = args.tcp_only.then_some(Carrier::Tcp).or(args.quic_only.then_some(Carrier::Quic));
        Ok(Members {
            members,
            fixed_point: None,
            bootstrap: String::new(),
            carrier,
            rooms: args.rooms,
            world,
        })
    }

    pub(super) fn start_fixed_point(&mut self) -> Result<()> {
        self.fixed_point = Some(self.world.add_relay(1, &[])?);
        // Only some members are told of it, and of one address.
        let carrier = self.carrier.unwrap_or(Carrier::Quic);
        self.bootstrap =
            self.world.known.drain(..).find(|addr| carrier.carries(addr)).context("no address")?;
        Ok(())
    }

    pub(super) fn stop_fixed_point(&mut self) -> Result<()> {
        self.fixed_point.take().context("there is no fixed point")?.stop()
    }

    /// Starts a member. `bootstrap`: it is told where the fixed point is.
    pub(super) fn start(&mut self, number: usize, bootstrap: bool) -> Result<()> {
        let (member, observer) = (&mut self.members[number], Observer::default());
        let room = format!("room{}", member.room);
        let launch = self.world.member(&member.home.host, &format!("m{number}"), &room, number as u64 + 1);
        let launch =
            launch.args(self.carrier.map(Carrier::only)).bootstrap(bootstrap.then_some(&self.bootstrap));
        member.life = Some((launch.tap(observer.tap()).start()?, observer));
        Ok(())
    }

    /// Ends a member as a person would.
    pub(super) fn leave(&mut self, number: usize) -> Result<()> {
        match self.members[number].bury() {
            Some(node) => node.stop(),
            None => Ok(()),
        }
    }

    /// Ends a member without a word.
    pub(super) fn kill(&mut self, number: usize) {
        drop(self.members[number].bury());
    }

    /// Waits until a member has saved its address book.
    pub(super) fn wait_for_book(&self, number: usize, limit: Duration) -> Result<()> {
        until(&format!("member {number} has saved its address book"), limit, || {
            Ok(self.book(number).exists())
        })
    }

    /// Copies one member's address book to another that has not been started yet.
    pub(super) fn give_book(&self, from: usize, to: usize) -> Result<()> {
        let copied = fs::copy(self.book(from), self.book(to));
        copied.with_context(|| format!("member {from} has no address book to give to member {to}"))?;
        Ok(())
    }

    /// Has everybody talk until everybody has heard everybody in the room, in this phase, or [`PATIENCE`] is over.
    pub(super) fn form(&mut self, phase: char, start: Instant) -> Result<Formation> {
        let mut due = Instant::now();
        loop {
            let now = Instant::now();
            let (rooms, missing) = self.heard(phase, start);
            if missing.is_empty() || now > start + PATIENCE {
                return Ok(Formation { rooms, missing });
            }
            if now >= due {
                due += PACE;
                for number in 0..self.members.len() {
                    self.say(number, phase)?;
                }
            }
            std::thread::sleep(LOOK);
        }
    }

    /// Everybody says some lines, which everybody in the room has to hear. Returns who missed what.
    pub(super) fn exam(&mut self, phase: char) -> Result<Vec<String>> {
        let phase = phase.to_ascii_lowercase();
        let mut lines = Vec::new();
        let count = self.members.len();
        for number in (0..EXAM).flat_map(|_| 0..count) {
            lines.extend(self.say(number, phase)?);
        }
        let deadline = Instant::now() + PROMPTLY;
        loop {
            let lost: Vec<String> = lines.iter().flat_map(|line| self.who_misses(line)).collect();
            if lost.is_empty() || Instant::now() > deadline {
                return Ok(lost);
            }
            std::thread::sleep(LOOK);
        }
    }

    /// What any member has heard twice.
    pub(super) fn repetitions(&self) -> Vec<String> {
        let each = |(number, member): (usize, &Member)| {
            let now = member.life.iter().flat_map(|(_, observer)| observer.account().repetitions());
            let all: Vec<String> = member.repetitions.iter().cloned().chain(now).collect();
            all.into_iter().map(move |what| format!("member {number} {what}"))
        };
        self.members.iter().enumerate().flat_map(each).collect()
    }

    pub(super) fn snapshot(&mut self) -> Result<Snapshot> {
        let mut members = Vec::new();
        for member in &mut self.members {
            if let Some((node, _)) = &mut member.life {
                members.push(figures(member.room, node)?);
            }
        }
        Ok(Snapshot { members })
    }

    pub(super) fn loads(&self) -> Result<Vec<Load>> {
        let alive = || self.members.iter().filter_map(|member| Some((member, &member.life.as_ref()?.0)));
        let cables: Vec<&Cable> = alive().map(|(member, _)| &member.home.uplink).collect();
        let traffic = self.world.lab.counters(&cables)?;
        let load =
            |((_, node), traffic): ((&Member, &Node), Counters)| Ok(Load { traffic, usage: node.usage()? });
        alive().zip(traffic).map(load).collect()
    }

    /// One more line of a member, if it is there.
    fn say(&mut self, number: usize, phase: char) -> Result<Option<Line>> {
        let member = &mut self.members[number];
        let Some((node, _)) = &mut member.life else { return Ok(None) };
        member.said += 1;
        let line = Line { phase, author: number, number: member.said };
        node.line(&format!("send {}", line.text()))?;
        Ok(Some(line))
    }

    /// The times of all ordered pairs by room, and the pairs that have none.
    fn heard(&self, phase: char, start: Instant) -> (Vec<Vec<f64>>, Vec<String>) {
        let (mut rooms, mut missing) = (vec![Vec::new(); self.rooms], Vec::new());
        for (author, (listener, room, observer)) in self.pairs() {
            match observer.account().first(phase, author) {
                Some(at) => rooms[room].push((at - start).as_secs_f64()),
                None => missing.push(format!("{author} by {listener}")),
            }
        }
        (rooms, missing)
    }

    /// Ordered pairs within the rooms: who may speak, and who listens, with its room.
    fn pairs(&self) -> impl Iterator<Item = (usize, (usize, usize, &Observer<Account>))> {
        let alive = || self.members.iter().enumerate().filter(|(_, member)| member.life.is_some());
        alive().flat_map(move |(author, from)| {
            let others = alive().filter(move |(number, to)| *number != author && to.room == from.room);
            others.filter_map(move |(number, to)| Some((author, (number, to.room, &to.life.as_ref()?.1))))
        })
    }

    fn who_misses(&self, line: &Line) -> Vec<String> {
        let listeners = self.pairs().filter(|(author, _)| *author == line.author);
        let deaf = listeners.filter(|(_, (_, _, observer))| !observer.account().has(line));
        deaf.map(|(_, (listener, ..))| format!("member {listener} never heard '{}'", line.text())).collect()
    }

    fn book(&self, number: usize) -> PathBuf {
        self.world.scratch.path(&format!("m{number}/peers"))
    }
}

impl Member {
    /// Ends its life as far as the account goes, and hands over what is left.
    fn bury(&mut self) -> Option<Node> {
        let (node, observer) = self.life.take()?;
        self.repetitions.extend(observer.account().repetitions());
        Some(node)
    }
}

impl Snapshot {
    /// Members of its room that a member is connected with.
    pub(super) fn neighbours<'a>(&'a self, of: &'a Figures) -> impl Iterator<Item = &'a Figures> {
        self.members.iter().filter(|other| other.room == of.room && of.peers.contains(&other.peer))
    }

    /// Into how many parts the connections between its members divide a room.
    pub(super) fn parts(&self, room: usize) -> usize {
        let mut left: Vec<&Figures> = self.members.iter().filter(|member| member.room == room).collect();
        let mut parts = 0;
        while let Some(first) = left.pop() {
            parts += 1;
            let mut reached = vec![first];
            while let Some(from) = reached.pop() {
                let is_near = |other: &&Figures| from.peers.contains(&other.peer);
                reached.extend(left.iter().copied().filter(is_near));
                left.retain(|other| !is_near(other));
            }
        }
        parts
    }
}

fn figures(room: usize, node: &mut Node) -> Result<Figures> {
    let (me, peers, rooms, stats) =
        (node.ask("whoami")?, node.ask("peers")?, node.ask("rooms")?, node.ask("stats")?);
    let usage = node.usage()?;
    let ids = peers["peers"].as_array().into_iter().flatten().filter_map(|peer| peer["peerId"].as_str());
    let number = |name: &str| stats[name].as_f64().with_context(|| format!("no {name} in {stats}"));
    Ok(Figures {
        room,
        pid: node.pid(),
        peer: me["peerId"].as_str().context("no peer ID")?.to_owned(),
        peers: ids.map(str::to_owned).collect(),
        mesh: rooms["rooms"][0]["mesh"].as_f64().context("no mesh")?,
        connections: number("connections")?,
        dials: number("dials")?,
        dial_failures: number("dialFailures")?,
        routes: number("dhtRoutes")?,
        known: number("knownPeers")?,
        cpu_ms: usage.cpu.as_secs_f64() * 1000.0,
        rss_kb: usage.rss_kb as f64,
    })
}
