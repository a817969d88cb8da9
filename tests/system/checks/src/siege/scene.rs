//! One row: new nodes, who besieges them, and how they fare.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use warren_lab::node::{Event, Node};
use warren_lab::program::ROOM;
use warren_lab::wait::beside;

use super::site::{HOSTILE, NEWCOMERS, Site};
use crate::author::Author;
use crate::honest::{Honest, Talk};

/// Newcomers of each row, who come evenly over its time.
const VISITS: usize = 10;

/// A hostile peer's time to connect and to do something.
const BEGINNING: Duration = Duration::from_secs(20);

/// How long an attack goes on to do what it is to do.
const LONGEST: Duration = Duration::from_secs(30);

/// The last newcomer has this long after the others have fallen silent.
const LAST: Duration = Duration::from_secs(20);

/// Lines that a publisher says until one is shown, and how long each has.
const TRIES: usize = 40;
const TRY: Duration = Duration::from_millis(250);

pub(super) struct Scene<'a> {
    pub(super) site: &'a Site,
    pub(super) honest: Honest,
    /// They end with the row.
    hostile: Vec<Node>,
    pub(super) talk: Option<Talk>,
    pub(super) newcomers: Newcomers,
}

/// How many of the newcomers were served within 5 s, and the longest time of those that were.
#[derive(Clone, Copy, Default)]
pub(super) struct Newcomers {
    pub(super) served: usize,
    worst: Duration,
}

impl fmt::Display for Newcomers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {VISITS}, {:.1} s", self.served, self.worst.as_secs_f64())
    }
}

impl<'a> Scene<'a> {
    pub(super) fn start(site: &'a Site) -> Result<Self> {
        let honest = Honest::start(site.time, |number, name| site.member(number, name))?;
        let newcomers = Newcomers::default();
        Ok(Scene { site, honest, hostile: Vec::new(), talk: None, newcomers })
    }

    /// Starts an attack of `relay-peers siege`, and waits until it has done something: otherwise this is no
    /// siege.
    pub(super) fn besiege(&mut self, attack: &str, options: &[&str]) -> Result<()> {
        let node = self.honest.addr.clone();
        self.besiege_other(&node, attack, options)
    }

    /// The same against another node.
    pub(super) fn besiege_other(&mut self, node: &str, attack: &str, options: &[&str]) -> Result<()> {
        let peers = self.site.peers(&self.site.hostile, "siege", node, HOSTILE.into());
        // Newcomers and lines that are late come after the attack has begun.
        let seconds = (self.site.time + 2 * BEGINNING + LONGEST).as_secs();
        let peers = peers.args(["--attack", attack, "--seconds", &seconds.to_string()]);
        self.hostile.push(peers.args(options).start()?);
        self.done()?;
        Ok(())
    }

    /// How much the last attack has done by now, in units of its own.
    pub(super) fn done(&mut self) -> Result<u64> {
        let hostile = self.hostile.last_mut().context("there is no attack")?;
        let mut done = 0;
        while let Some(news) = hostile.said(|event| event.is("done")) {
            done = news.body["count"].as_u64().unwrap_or(0);
        }
        if done == 0 {
            let begun = |event: &Event| event.is("done") && event.body["count"] != 0;
            done = hostile.wait("that it has begun", BEGINNING, begun)?.body["count"].as_u64().unwrap_or(0);
        }
        Ok(done)
    }

    /// Waits until the last attack has done so much, as far as the node lets it within [`LONGEST`]; how much
    /// that is.
    pub(super) fn until_done(&mut self, count: u64) -> Result<u64> {
        let end = Instant::now() + LONGEST;
        loop {
            let done = self.done()?;
            if done >= count || Instant::now() > end {
                return Ok(done);
            }
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    /// The end of all attacks.
    pub(super) fn end(&mut self) {
        self.hostile.clear();
    }

    /// A peer of the room, hostile or not, that publishes what it is fed in hexadecimal digits. The node
    /// shows what it publishes from now on. It counts how often it receives `watch`.
    pub(super) fn publisher(&mut self, is_hostile: bool, watch: &str) -> Result<Node> {
        let (host, from) = match is_hostile {
            true => (&self.site.hostile, HOSTILE),
            // No newcomer is in this network.
            false => (&self.site.newcomers, [46, 1, 0, 1].into()),
        };
        let peer = self.site.peers(host, "meshsub", &self.honest.addr, from.into());
        let mut publisher = peer.args(["--room", ROOM, "--attack", "member", "--watch", watch]).start()?;
        let author = Author::new("ada")?;
        for number in 0..TRIES {
            let text = format!("a publisher's line {number}");
            publisher.line(&author.say(&text)?)?;
            let node = &mut self.honest.nodes()[0];
            if node.wait("a publisher's line", TRY, |event| event.str("text") == text).is_ok() {
                return Ok(publisher);
            }
        }
        bail!(publisher.complaint("is not heard"))
    }

    /// Why the honest neighbours lost their connections to the node, if they did.
    pub(super) fn disconnections(&mut self) -> Vec<String> {
        let neighbours = self.honest.nodes()[1..].iter_mut();
        let causes = neighbours.flat_map(|node| {
            let name = node.name().to_owned();
            let lost = std::iter::from_fn(|| node.said(|event| event.is("peer_disconnected")));
            lost.map(|event| format!("{name}: {}", event.str("cause"))).collect::<Vec<_>>()
        });
        causes.collect()
    }

    /// Has the honest members talk, while newcomers come.
    pub(super) fn talk(&mut self) -> Result<()> {
        self.talk_while(|| Ok(()))
    }

    /// The same while this thread does something else.
    pub(super) fn talk_while<T>(&mut self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let Scene { site, honest, .. } = self;
        let peers = site.peers(&site.newcomers, "newcomers", &honest.addr, NEWCOMERS.into());
        let seconds = site.time.as_secs_f64().to_string();
        let mut newcomers = peers.args(["--count", &VISITS.to_string(), "--seconds", &seconds]).start()?;
        let (talk, worked) = beside(|_| honest.talk(), work);
        self.talk = Some(talk?);
        let came = newcomers.wait("who was served", LAST, |event| event.is("newcomers"))?;
        let number = |field: &str| came.body[field].as_u64().unwrap_or(0);
        self.newcomers =
            Newcomers { served: number("served") as usize, worst: Duration::from_millis(number("worstMs")) };
        worked
    }
}
