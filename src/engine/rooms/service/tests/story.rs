//! What happens to a room, drawn from a seed: who is linked, who says how much, and what goes wrong.

use std::{collections::BTreeSet, time::Duration};

use super::network::{FAST, Network, State, TICK, between};
use crate::base::{features, logs};

/// Enough for a sweep that fails a few times, and far less than the time between two routine comparisons.
const QUIET: Duration = Duration::from_secs(90);

/// After a link is back, until each member has all.
const MENDED: Duration = Duration::from_secs(45);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Setting {
    /// Budgets are too small for the faults.
    pub(super) is_tight: bool,
    pub(super) is_private: bool,
    /// Nodes end while others are out of reach. If only those have the tail of a run, it arrives after the next run has begun.
    pub(super) has_late_tails: bool,
    /// The followers ask for the lines that arrive after their gap.
    pub(super) wants_late: bool,
}

pub(super) struct Story {
    pub(super) network: Network,
    /// For the report of a failure.
    pub(super) notes: Vec<String>,
    /// Lines, by author and index, that had time to reach all members while nothing was wrong.
    pub(super) spread: BTreeSet<(usize, usize)>,
    /// Envelopes a second of each member, beside bursts.
    rate: f64,
}

#[derive(Debug)]
enum Fault {
    /// Of these links.
    Cut(Vec<usize>),
    Pause(usize),
    /// A link carries so many bytes a second.
    Slow(usize, usize),
    /// The readers of a machine read nothing.
    Stuck(usize),
}

impl Story {
    pub(super) fn play(
        seed: u64,
        Setting { is_tight, is_private, has_late_tails, wants_late }: Setting,
    ) -> Self {
        fastrand::seed(seed);
        let (count, is_chain) = (fastrand::usize(3..=5), fastrand::bool());
        let pairs = (0..count).flat_map(|one| (0..one).map(move |other| [other, one]));
        let links: Vec<_> = pairs.filter(|[one, other]| !is_chain || one + 1 == *other).collect();
        let padding = [0, 0, 2000, 12_000][fastrand::usize(..4)];
        let budget = |_| if is_tight { (padding + 400) * fastrand::usize(20..80) } else { 64 << 20 };
        let budgets: Vec<_> = (0..count).map(budget).collect();
        let mut network = Network::new(&budgets, &links, is_private);
        // A small window lets few lines fill a stream.
        network.window >>= fastrand::u32(..4);
        for machine in &mut network.machines {
            (machine.speaker.padding, machine.follower.wants_late) = (padding, wants_late);
            if wants_late {
                machine.follower.follow(&mut machine.node);
            }
        }
        let notes = vec![format!("links {links:?}, budgets {budgets:?}, padding {padding}")];
        let mut story = Story { network, notes, spread: BTreeSet::new(), rate: 0.05 + 0.4 * fastrand::f64() };
        story.talk(seconds(1, 5));
        for round in 0..fastrand::usize(1..=2) {
            if round == 0 && fastrand::bool() {
                story.restart();
            }
            story.disturb(has_late_tails);
            if fastrand::bool() {
                story.let_spread();
                story.talk(MENDED);
                (0..fastrand::usize(1..=2)).for_each(|_| story.restart());
            }
        }
        story.note("quiet".into());
        story.network.machines.iter_mut().for_each(|machine| machine.paces = [usize::MAX; 2]);
        story.network.run(QUIET);
        story.let_spread();
        story
    }

    /// What the running nodes have accepted from their speakers has all the time that it needs.
    fn let_spread(&mut self) {
        for (author, machine) in self.network.machines.iter().enumerate() {
            let lines = machine.speaker.runs.iter().enumerate().filter(|(_, run)| **run == machine.run);
            self.spread.extend(lines.map(|(index, _)| (author, index)));
        }
    }

    /// Up to three faults that overlap.
    fn disturb(&mut self, has_restart: bool) {
        let mut faults: Vec<(Duration, Fault)> = Vec::new();
        for _ in 0..fastrand::usize(1..=3) {
            let (time, fault) = self.draw();
            self.note(format!("{fault:?} for {time:?}"));
            self.burst();
            self.apply(&fault, Some(time));
            faults.push((self.network.elapsed() + time, fault));
            self.talk(seconds(0, 4));
        }
        if has_restart {
            self.restart();
        }
        faults.sort_by_key(|(end, _)| *end);
        for (end, fault) in faults {
            self.talk(end.saturating_sub(self.network.elapsed()));
            self.note(format!("end of {fault:?}"));
            self.apply(&fault, None);
            self.burst();
        }
        self.talk(seconds(0, 8));
    }

    fn draw(&self) -> (Duration, Fault) {
        let (machines, links) = (self.network.machines.len(), &self.network.links);
        let (machine, link) = (fastrand::usize(..machines), fastrand::usize(..links.len()));
        let outage = seconds(1, [20, 50, 150][fastrand::usize(..3)]);
        match fastrand::u8(..6) {
            0 => (outage, Fault::Cut(vec![link])),
            1 | 2 => {
                let side = fastrand::u32(1..(1 << machines) - 1);
                let is_across =
                    |at: &usize| (side >> links[*at].ends[0] ^ side >> links[*at].ends[1]) & 1 == 1;
                (outage, Fault::Cut((0..links.len()).filter(is_across).collect()))
            }
            3 => (seconds(4, 40), Fault::Pause(machine)),
            4 => (seconds(10, 60), Fault::Slow(link, [8_000, 32_000, 128_000][fastrand::usize(..3)])),
            _ => (seconds(5, 60), Fault::Stuck(machine)),
        }
    }

    /// `time`: how long it is to last. `None`: it ends.
    fn apply(&mut self, fault: &Fault, time: Option<Duration>) {
        let (network, begins) = (&mut self.network, time.is_some());
        match *fault {
            Fault::Cut(ref links) if begins => links.iter().for_each(|link| network.links[*link].cuts += 1),
            Fault::Cut(ref links) => links.iter().for_each(|link| network.links[*link].cuts -= 1),
            Fault::Pause(machine) if begins => network.pause(machine),
            Fault::Pause(machine) => network.resume(machine, fastrand::bool()),
            Fault::Slow(link, rate) => network.links[link].rate = if begins { rate } else { FAST },
            Fault::Stuck(machine) => network.machines[machine].paces = [usize::from(!begins); 2],
        }
    }

    fn restart(&mut self) {
        let is_running = |at: &usize| self.network.machines[*at].state == State::Running;
        let running: Vec<_> = (0..self.network.machines.len()).filter(is_running).collect();
        let Some(at) = fastrand::choice(running) else { return };
        let (is_clean, is_silent) = (fastrand::u8(..3) == 0, fastrand::u8(..3) == 0);
        self.burst();
        self.talk(between(Duration::ZERO, TICK * 20));
        self.note(format!("{at} ends: clean {is_clean}, silent {is_silent}"));
        if is_clean {
            self.network.say_goodbye(at);
            self.network.run(TICK * 10);
        }
        self.network.kill(at, is_silent && !is_clean);
        self.talk(seconds(0, [1, 40][fastrand::usize(..2)]));
        self.note(format!("{at} starts after line {}", self.network.machines[at].speaker.runs.len()));
        self.network.start(at);
        self.burst();
        self.talk(seconds(1, 20));
    }

    /// Some member has much to say at once.
    fn burst(&mut self) {
        let at = fastrand::usize(..self.network.machines.len());
        self.network.machines[at].speaker.backlog.extend((0..fastrand::usize(..40)).map(|_| lines()));
    }

    /// All speak, while readers change their paces, and followers start again.
    fn talk(&mut self, time: Duration) {
        let (end, tick) = (self.network.now + time, TICK.as_secs_f64());
        while self.network.now < end {
            for machine in self.network.machines.iter_mut().filter(|machine| machine.state == State::Running)
            {
                if fastrand::f64() < self.rate * tick {
                    machine.speaker.backlog.push_back(lines());
                }
                if fastrand::f64() < tick / 20.0 {
                    machine.follower.follow(&mut machine.node);
                }
                if fastrand::f64() < tick / 10.0 && machine.paces[0] > 0 {
                    machine.paces[fastrand::usize(..2)] = [1, 3, usize::MAX][fastrand::usize(..3)];
                }
            }
            self.network.tick();
        }
    }

    fn note(&mut self, text: String) {
        logs::debug!("{text}");
        self.notes.push(format!("{:7.2} s  {text}", self.network.elapsed().as_secs_f64()));
    }
}

/// Of the next envelope.
fn lines() -> usize {
    if features::MQTT.is_built && fastrand::u8(..5) == 0 { fastrand::usize(2..8) } else { 1 }
}

fn seconds(least: u64, most: u64) -> Duration {
    between(Duration::from_secs(least), Duration::from_secs(most))
}
