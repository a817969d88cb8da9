//! One meeting of two homes, from the start of a relay to the end of the nodes.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Serialize;
use warren_lab::home::{Home, INTERFACE};
use warren_lab::kind::Kind;
use warren_lab::node::{Node, PROMPTLY};
use warren_lab::program::{Carrier, PORT, Program};
use warren_lab::relay_site::{ALL_PORTS, MANUAL_PORTS, Place, RelaySite};
use warren_lab::wait::{beside, eventually};
use warren_lab::{EventLog, World};

use super::household::Household;
use super::kinds::{Expected, Pair};

/// The later node is started so much later at most.
const STAGGER: Duration = Duration::from_secs(1);

/// Between two lines that a node says.
const PACE: Duration = Duration::from_millis(100);

/// Who has not heard the other one by then will not.
const STRANGERS: Duration = Duration::from_secs(20);

/// How long a direct connection may take where one is expected, and how long none may come where none is.
const TO_DIRECT: Duration = Duration::from_secs(30);
const TO_STAY_RELAYED: Duration = Duration::from_secs(12);

/// What they say in the end is the proof that they are still connected.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// All that was said must be heard so long after the last of it at the most. What a connection
/// took along when it closed, in favour of a direct one, is asked for then, and once more 2 s later.
const LATE: Duration = Duration::from_secs(8);

/// Between two looks at what nodes have said.
const LOOK: Duration = Duration::from_millis(5);

/// The DNS name of each meeting's relay.
const RELAY_NAME: &str = "relay.lab.test";

/// What a pair needs, made once.
pub(super) struct Meetings {
    pub(super) world: World,
    /// The program of one of the two homes, if that is another one.
    pub(super) other: Option<Program>,
    /// Once all is as it shall be they stay for so long, and talk in the first and the last second of that.
    pub(super) settle: Duration,
}

/// What came of it.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Trial {
    #[serde(flatten)]
    pub(super) pair: Pair,
    #[serde(rename = "trial")]
    pub(super) number: usize,
    expected: String,
    pub(super) outcome: Outcome,
    /// From the start of the later node until the later of the two first heard the other one. Unit: seconds.
    pub(super) to_message_s: Option<f64>,
    /// From the first connection of any kind until both have a direct one. Unit: seconds.
    pub(super) to_direct_s: Option<f64>,
    /// How the connection went at last, on each side.
    pub(super) addrs: [String; 2],
    /// Packets that each node sent until it was direct, or was not waited for any more.
    pub(super) packets: [u64; 2],
    /// Those that its gateway sent on to the other home by IPv4, and the UDP mappings there. Only for pairs with a block.
    pub(super) probes: [u64; 2],
    pub(super) entries: [u64; 2],
    pub(super) said: usize,
    pub(super) lost: usize,
    pub(super) repeated: usize,
    /// What else went wrong.
    pub(super) trouble: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Outcome {
    Direct,
    Relayed,
    /// They did not hear each other.
    #[default]
    Failed,
}

/// A node of the pair.
struct Side {
    home: Home,
    node: Node,
    events: EventLog,
    started: Instant,
    /// Lines said.
    said: usize,
}

impl Meetings {
    /// `number` tells it from all other trials, by file and network.
    pub(super) fn trial(&self, pair: Pair, number: usize) -> Trial {
        let mut trial = Trial { pair, number, expected: pair.expected().to_string(), ..Trial::default() };
        if let Err(e) = self.meet(&mut trial) {
            trial.trouble = Some(format!("{e:#}"));
        }
        trial
    }

    fn meet(&self, trial: &mut Trial) -> Result<()> {
        let Trial { pair, number, .. } = *trial;
        let mut homes = [self.home(pair.a, number, 2)?, self.home(pair.b, number, 3)?];
        let public = self.home(Kind::Public, number, 1)?;
        let household = Household::new(&homes[1], &public.host, public.public[0])?;
        let mut ports = if pair.has_all_ports { ALL_PORTS } else { MANUAL_PORTS }.to_vec();
        let relays_home = if pair.place == Place::Outside { &public } else { &homes[0] };
        if let (Some(household), Place::Outside) = (&household, pair.place) {
            ports.push(household.port()?);
        }
        let site = RelaySite::new(&self.world.lab, pair.place, relays_home, &format!("{number}-0"), &ports)?;
        let (relay, bootstrap) = self.start_relay(&site, &homes.each_ref(), number, pair.is_by_name)?;
        // Who is there first is left to chance.
        let is_swapped = fastrand::bool();
        if is_swapped {
            homes.reverse();
        }
        let mut sides = Vec::new();
        for (home, seed) in homes.into_iter().zip(1..) {
            if seed == 2 {
                std::thread::sleep(STAGGER.mul_f64(fastrand::f64()));
            }
            sides.push(self.start(home, number, seed, &bootstrap)?);
        }
        if is_swapped {
            sides.reverse();
        }
        let mut sides: [Side; 2] = sides.try_into().ok().context("two homes")?;
        let traffic = |has_ended: &_| household.iter().try_for_each(|household| household.run(has_ended));
        let (traffic, met) = beside(traffic, || self.watch(&mut sides, trial));
        for Side { home, node, .. } in sides {
            if let Err(e) = node.stop() {
                trial.trouble.get_or_insert(format!("{e:#}"));
            }
            home.remove(&self.world.lab)?;
        }
        drop(relay);
        site.remove(&self.world.lab)?;
        public.remove(&self.world.lab)?;
        met.and(traffic)
    }

    /// Home 1, 2 or 3 of a meeting.
    pub(super) fn home(&self, kind: Kind, number: usize, nth: usize) -> Result<Home> {
        self.world.home(kind, &format!("{number}-{nth}"), (4 * number + nth) as u16)
    }

    /// Starts a relay at `site`, and returns the addresses by which `homes` know it.
    pub(super) fn start_relay(
        &self,
        site: &RelaySite,
        homes: &[&Home],
        number: usize,
        is_by_name: bool,
    ) -> Result<(Node, Vec<String>)> {
        let relay = self.world.place(&site.host, self.world.warren.relay(&format!("{number}r"), 1000));
        if !is_by_name {
            return relay.start_public().map(|(node, addrs)| (node, addrs.into()));
        }
        self.world.lab.names(&site.host, &format!("{} {RELAY_NAME}\n", site.inside))?;
        for home in homes {
            let ip = if home.ip() == site.public { site.inside } else { site.public };
            self.world.lab.names(&home.host, &format!("{ip} {RELAY_NAME}\n"))?;
        }
        let tcp = format!("/dns4/{RELAY_NAME}/tcp/{PORT}");
        let quic = format!("/dns4/{RELAY_NAME}/udp/{PORT}/quic-v1");
        let mut node = relay.each("--external", [&tcp, &quic]).start()?;
        for carrier in [Carrier::Quic, Carrier::Tcp] {
            node.address("", carrier)?;
        }
        Ok((node, vec![tcp]))
    }

    fn start(&self, home: Home, number: usize, seed: u64, bootstrap: &[String]) -> Result<Side> {
        let other = self.other.as_ref().filter(|_| seed % 2 == number as u64 % 2);
        let name = format!("{number}-{}-{seed}", home.kind);
        let member = other.unwrap_or(&self.world.warren).member(&name, "nat", seed).with_portmap();
        let events = EventLog::default();
        let node = self.world.place(&home.host, member).bootstrap(bootstrap).tap(events.tap()).start()?;
        Ok(Side { home, node, events, started: Instant::now(), said: 0 })
    }

    /// Has them talk until it is clear what becomes of them.
    fn watch(&self, sides: &mut [Side; 2], trial: &mut Trial) -> Result<()> {
        let later = sides[0].started.max(sides[1].started);
        let peer = |side: &Side| eventually(PROMPTLY, || side.events.peer().context("a node does not start"));
        let peers = [peer(&sides[0])?, peer(&sides[1])?];
        let wait = match trial.pair.expected() {
            Expected::Relayed | Expected::Either => TO_STAY_RELAYED,
            Expected::Direct | Expected::Likely(_) => TO_DIRECT,
        };
        let (mut due, mut end) = (Instant::now(), None);
        let mut limit = later + STRANGERS;
        loop {
            let now = Instant::now();
            if now >= due {
                due += PACE;
                let is_pause = |end: Instant| now + LAST_WORDS < end && now + self.settle > end + LAST_WORDS;
                if !end.is_some_and(is_pause) {
                    say(sides, &peers)?;
                }
            }
            let met = first_met(sides, &peers);
            let heard = both(sides, |side, n| side.events.heard(&peers[1 - n]).first().map(|(at, _)| *at));
            let direct = both(sides, |side, n| {
                let paths = side.events.paths(&peers[1 - n]);
                paths.iter().find(|(_, path, _)| path == "direct").map(|(at, ..)| *at)
            });
            if let (Some(met), Some(_)) = (met, heard) {
                limit = met + wait;
            }
            if end.is_none() && (heard.is_some() && direct.is_some() || now >= limit) {
                trial.to_message_s = heard.map(|at| at.saturating_duration_since(later).as_secs_f64());
                trial.to_direct_s = met.zip(direct).map(|(met, at)| (at - met).as_secs_f64());
                self.count(sides, trial)?;
                if heard.is_none() {
                    return Ok(());
                }
                end = Some(now + self.settle);
            }
            if end.is_some_and(|end| now >= end) {
                break;
            }
            std::thread::sleep(LOOK);
        }
        self.judge(sides, &peers, trial);
        let is_shut =
            |side: &Side| side.home.kind == Kind::Ipv6Pinhole && !side.home.has_pinhole(&self.world.lab);
        anyhow::ensure!(!sides.iter().any(is_shut), "a node has opened no pinhole");
        Ok(())
    }

    fn judge(&self, sides: &[Side; 2], peers: &[String; 2], trial: &mut Trial) {
        let deadline = Instant::now() + LATE;
        loop {
            let counts = [0, 1].map(|n| {
                let mut counts = HashMap::new();
                let heard = sides[n].events.heard(&peers[1 - n]);
                heard.into_iter().for_each(|(_, text)| *counts.entry(text).or_insert(0_usize) += 1);
                counts
            });
            trial.said = sides[0].said + sides[1].said;
            trial.lost =
                [0, 1].map(|n| sides[1 - n].said - counts[n].len().min(sides[1 - n].said)).iter().sum();
            trial.repeated = counts.iter().flat_map(HashMap::values).map(|times| times - 1).sum();
            if trial.lost == 0 || Instant::now() > deadline {
                break;
            }
            std::thread::sleep(LOOK);
        }
        let last = [0, 1].map(|n| sides[n].events.paths(&peers[1 - n]).pop());
        let is_direct = last.iter().all(|path| path.as_ref().is_some_and(|(_, path, _)| path == "direct"));
        trial.outcome = if is_direct { Outcome::Direct } else { Outcome::Relayed };
        trial.addrs = last.map(|path| path.map(|(.., addr)| addr).unwrap_or_default());
    }

    fn count(&self, sides: &[Side; 2], trial: &mut Trial) -> Result<()> {
        for (n, Side { home, .. }) in sides.iter().enumerate() {
            trial.packets[n] = self.world.lab.sent(&home.host, INTERFACE)?;
            if sides.iter().any(|side| matches!(side.home.kind, Kind::Block(_))) {
                (trial.entries[n], trial.probes[n]) = home.mappings(sides[1 - n].home.public[0])?;
            }
        }
        Ok(())
    }
}

/// One more line of each that knows the other one to be in the room.
fn say(sides: &mut [Side; 2], peers: &[String; 2]) -> Result<()> {
    for (n, side) in sides.iter_mut().enumerate() {
        if side.events.first("member_joined", &peers[1 - n]).is_some() {
            side.said += 1;
            side.node.line(&format!("send {}", side.said))?;
        }
    }
    Ok(())
}

/// The later of two times, if there are both.
fn both(sides: &[Side; 2], of: impl Fn(&Side, usize) -> Option<Instant>) -> Option<Instant> {
    Some(of(&sides[0], 0)?.max(of(&sides[1], 1)?))
}

fn first_met(sides: &[Side; 2], peers: &[String; 2]) -> Option<Instant> {
    (0..2).filter_map(|n| sides[n].events.first("peer_connected", &peers[1 - n])).min()
}
