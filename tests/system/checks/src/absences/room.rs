//! The members in their homes: how they go, come back and talk.

use std::fs;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use serde_json::json;
use warren_lab::World;
use warren_lab::home::Home;
use warren_lab::kind::Kind;
use warren_lab::memory_of::{self, Comparison};
use warren_lab::node::Node;
use warren_lab::wait::sleep_until;

use super::account::{Ids, Runs};
use super::plan::{Absence, Way};

const ROOM: &str = "den";

/// Homes of the members, one after the other. None can be dialled from outside.
const HOMES: [Kind; 5] =
    [Kind::PortRestricted, Kind::AddressRestricted, Kind::Cgnat, Kind::SymmetricRandom, Kind::PortRestricted];

/// Between two lines of a member: ten a minute.
const PACE: Duration = Duration::from_secs(6);

/// A node that is told to end waits up to 20 s for dead peers to take its messages.
const FAREWELL: Duration = Duration::from_secs(30);

pub(super) struct Room {
    pub(super) members: Vec<Member>,
    relays: Vec<Node>,
    world: World,
}

pub(super) struct Member {
    pub(super) name: String,
    pub(super) home: Home,
    /// It has `--history`.
    pub(super) has_disk: bool,
    node: Option<Node>,
    /// The end of its program, which takes a while.
    leaving: Option<JoinHandle<Result<()>>>,
    pub(super) runs: Runs,
    pub(super) said: u64,
}

impl Room {
    /// Homes for all, and running relays.
    pub(super) fn new(count: usize, mut world: World) -> Result<Self> {
        let relays = vec![world.add_relay(1, &[])?, world.add_relay(2, &[])?];
        // The members' logs tell what comparing has cost.
        world.logs.get_or_insert(world.scratch.path("logs"));
        let mut members = Vec::new();
        for (number, kind) in HOMES.into_iter().cycle().take(count).enumerate() {
            let name = format!("m{number}");
            let home = world.home(kind, &name, 10 + number as u16)?;
            members.push(Member {
                name,
                home,
                has_disk: number % 2 == 0,
                node: None,
                leaving: None,
                runs: Runs::default(),
                said: 0,
            });
        }
        Ok(Room { members, relays, world })
    }

    /// Starts a member's program, with what it has on disk.
    pub(super) fn start(&mut self, number: usize) -> Result<()> {
        let (world, member) = (&self.world, &mut self.members[number]);
        let launch = world
            .member(&member.home.host, &member.name, ROOM, 1 + number as u64)
            .each("--relay", &world.known)
            .each("--history", member.has_disk.then(|| world.scratch.path(&member.name).join("history")))
            .log_filter(&std::env::var("RUST_LOG").unwrap_or(memory_of::LOG.into()));
        member.node = Some(launch.tap(member.runs.begin().tap()).start()?);
        Ok(())
    }

    pub(super) fn go(&mut self, number: usize, absence: &Absence) -> Result<()> {
        let member = &mut self.members[number];
        match (absence.way, member.node.take()) {
            (Way::CutOff, node) => {
                member.node = node;
                member.home.uplink.cut()?;
            }
            (Way::Killed, Some(mut node)) => node.kill()?,
            (Way::Left, Some(node)) => {
                member.leaving = Some(std::thread::spawn(|| node.stop_within(FAREWELL)))
            }
            // It was never there.
            (_, None) => {}
        }
        Ok(())
    }

    pub(super) fn come_back(&mut self, number: usize, absence: &Absence) -> Result<()> {
        let member = &mut self.members[number];
        if absence.way == Way::CutOff {
            return member.home.uplink.mend();
        }
        if let Some(leaving) = member.leaving.take() {
            leaving.join().map_err(|_| anyhow!("a thread panicked"))??;
            if member.has_disk {
                member.runs.save();
            }
        }
        if absence.is_wiped {
            member.runs.wipe();
            let state = self.world.scratch.path(&member.name);
            if state.exists() {
                fs::remove_dir_all(&state).with_context(|| format!("cannot empty {}", state.display()))?;
            }
        }
        self.start(number)
    }

    /// Has all who run talk for a while. Who is cut off does not know it, and talks on.
    pub(super) fn talk(&mut self, turn: &mut usize, until: Instant) -> Result<()> {
        let step = PACE / self.members.len() as u32;
        while Instant::now() + step < until {
            let (due, count) = (Instant::now() + step, self.members.len());
            let member = &mut self.members[*turn % count];
            *turn += 1;
            if let Some(node) = &mut member.node {
                member.said += 1;
                let text = format!("{} {}", member.name, member.said);
                node.line(&json!({"cmd": "send", "text": text, "id": member.said}).to_string())?;
            }
            sleep_until(due);
        }
        sleep_until(until);
        Ok(())
    }

    /// What a member remembers.
    pub(super) fn history(&mut self, number: usize) -> Result<Ids> {
        let node = self.members[number].node.as_mut().context("it is away")?;
        Ok(memory_of::texts(node, ROOM)?.into_keys().collect())
    }

    /// What comparing has cost all members.
    pub(super) fn comparison(&self) -> Result<Comparison> {
        let logs = self.world.logs.as_ref().context("there are no logs")?;
        Comparison::read(self.members.iter().map(|member| logs.join(format!("{}.log", member.name))))
    }

    /// Ends all programs. Returns what was wrong with that: one that hangs does not end.
    pub(super) fn end(self) -> Vec<String> {
        let nodes = self.members.into_iter().filter_map(|member| member.node).chain(self.relays);
        let stops: Vec<_> = nodes.map(|node| std::thread::spawn(|| node.stop_within(FAREWELL))).collect();
        let failures = stops.into_iter().map(|stop| match stop.join() {
            Ok(stopped) => stopped.err().map(|error| format!("{error:#}")),
            Err(_) => Some("a thread panicked".to_owned()),
        });
        failures.flatten().collect()
    }
}
