//! Stories in which clocks are wrong and the power fails: no acknowledged line is lost untold, and the retained values agree.

use std::{collections::BTreeSet, time::Duration};

use super::{
    clients::{Read, Reader, SUBJECTS, retained},
    network::{EPOCH_MS, Network, State, TICK, between, wall},
};
use crate::{
    base::{features, files::TestDir, logs},
    engine::rooms::{clock::PersistentClock, tests::seeds},
};

const SECOND: Duration = Duration::from_secs(1);

/// Enough for members that doubt each other's clocks, and for a sweep that fails a few times.
const QUIET: Duration = Duration::from_secs(120);

/// A clock goes back by years, and forwards again within the same run (133). A follower's node restarts, and then gets a run
/// whose timestamps lie before those of a run that the follower has read (the others).
const RARE_SEEDS: [u64; 6] = [133, 266, 315, 550, 602, 932];

struct Story {
    network: Network,
    notes: Vec<String>,
    /// Machine and run of each power cut without a disk.
    crashes: Vec<(usize, usize)>,
}

#[test]
fn wrong_clocks_and_power_cuts_lose_nothing_untold_and_the_retained_values_agree() {
    let mut failures = Vec::new();
    for seed in seeds(0..8).chain(RARE_SEEDS) {
        let story = Story::play(seed);
        if let Err(why) = story.check_lines().and_then(|()| story.check_values()) {
            failures.push(format!("seed {seed}: {why}\n  {}", story.notes.join("\n  ")));
        }
    }
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn live_lines_are_in_order_after_a_power_cut_and_a_start_in_the_future() {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 2], &[[0, 1]], false);
    network.machines[0].has_clock_file = true;
    network.machines[0].node.rooms.clock = PersistentClock::after(None, wall(network.elapsed()), network.now);
    network.machines[0].node.rooms.begin();
    for (is_cut, hours) in [(true, 0), (true, -3), (true, 9600), (false, 0), (false, 0)] {
        network.machines[0].error = hours * 60 * 60;
        if is_cut {
            network.kill(0, false);
            network.start(0);
        }
        network.run(QUIET);
        network.machines[0].speaker.backlog.push_back(1);
        network.run(QUIET);
    }
    let follower = &network.machines[1].follower;
    assert_eq!(follower.lines_of(0), [0, 1, 2, 3, 4]);
    assert!(!follower.log.iter().any(|read| matches!(read, Read::Unordered { .. })), "{:?}", follower.log);
}

impl Story {
    fn play(seed: u64) -> Self {
        fastrand::seed(seed);
        let (count, is_chain) = (fastrand::usize(2..=4), fastrand::bool());
        let pairs = (0..count).flat_map(|one| (0..one).map(move |other| [other, one]));
        let links: Vec<_> = pairs.filter(|[one, other]| !is_chain || one + 1 == *other).collect();
        let is_private = features::PRIVATE.is_built && seed % 8 == 7;
        let network = Network::new(&vec![64 << 20; count], &links, is_private);
        let mut story = Story { network, notes: vec![format!("links {links:?}")], crashes: Vec::new() };
        for at in 0..count {
            let has_disk = fastrand::bool() && features::HISTORY.is_built;
            story.note(format!("{at} has a disk: {has_disk}"));
            story.network.kill(at, false);
            story.set_clock(at);
            let (wall, now) = (wall(story.network.elapsed()), story.network.now);
            let machine = &mut story.network.machines[at];
            // The clock of the first run has read the real date.
            machine.node.rooms.clock = PersistentClock::after(None, wall, now);
            machine.node.rooms.begin();
            (machine.disk, machine.has_clock_file) = (has_disk.then(TestDir::new), true);
            (machine.follower, machine.speaker.retains) = (Reader::from_now(), true);
            story.network.start(at);
        }
        story.network.run(between(SECOND, 20 * SECOND));
        for _ in 0..fastrand::usize(4..12) {
            story.talk(between(TICK, 20 * SECOND));
            story.disturb();
        }
        story.talk(between(TICK, 10 * SECOND));
        story.note("quiet".into());
        story.network.links.iter_mut().for_each(|link| link.cuts = 0);
        story.network.run(QUIET);
        story
    }

    fn disturb(&mut self) {
        let (at, link) =
            (fastrand::usize(..self.network.machines.len()), fastrand::usize(..self.network.links.len()));
        match fastrand::u8(..6) {
            0 | 1 => self.set_clock(at),
            2 | 3 => {
                self.network.links[link].cuts ^= 1;
                self.note(format!(
                    "{:?} is cut: {}",
                    self.network.links[link].ends, self.network.links[link].cuts
                ));
            }
            _ => self.restart(at, fastrand::u8(..3) == 0),
        }
    }

    fn restart(&mut self, at: usize, is_clean: bool) {
        if is_clean {
            self.network.say_goodbye(at);
            self.network.run(TICK * 10);
        } else if self.network.machines[at].disk.is_none() {
            self.crashes.push((at, self.network.machines[at].run));
        }
        self.network.kill(at, !is_clean);
        self.note(format!(
            "{at} ends after {} lines, clean: {is_clean}",
            self.network.machines[at].speaker.runs.len()
        ));
        self.talk(between(TICK, 30 * SECOND));
        self.set_clock(at);
        self.network.start(at);
    }

    fn set_clock(&mut self, at: usize) {
        let minutes = [5, 30, 8 * 60, 5 * 24 * 60, 3 * 365 * 24 * 60][fastrand::usize(..5)];
        let error = match fastrand::u8(..7) {
            0 | 1 => 0,
            2 => -(EPOCH_MS.cast_signed() / 1000),
            3 | 4 => -60 * minutes,
            _ => 60 * minutes,
        };
        self.network.machines[at].error = error;
        self.note(format!("the clock of {at} is off by {} minutes", error / 60));
    }

    fn talk(&mut self, time: Duration) {
        let (end, tick) = (self.network.now + time, TICK.as_secs_f64());
        while self.network.now < end {
            for machine in self.network.machines.iter_mut().filter(|machine| machine.state == State::Running)
            {
                if fastrand::f64() < tick / 4.0 && !machine.speaker.is_busy() {
                    machine.speaker.backlog.push_back(1);
                }
                if fastrand::f64() < tick / 30.0 {
                    machine.follower.follow(&mut machine.node);
                }
            }
            self.network.tick();
        }
    }

    fn note(&mut self, text: String) {
        logs::debug!("{text}");
        self.notes.push(format!("{:7.2} s  {text}", self.network.elapsed().as_secs_f64()));
    }

    /// Gaps add up to the lines that are missing, unless their author has lost power without a disk.
    fn check_lines(&self) -> Result<(), String> {
        for (at, reader) in self.network.machines.iter().map(|machine| &machine.follower).enumerate() {
            for (author, machine) in self.network.machines.iter().enumerate() {
                let (speaker, mut read) = (&machine.speaker, BTreeSet::new());
                // A retained value that was written alone may be sent again.
                let is_value = |index: &usize| speaker.values.contains_key(index);
                if let Some(index) =
                    reader.lines_of(author).into_iter().find(|index| !read.insert(*index) && !is_value(index))
                {
                    return Err(format!("the follower at {at} has line {index} of {author} twice"));
                }
                let count = |read: &Read| match *read {
                    Read::Gap { peer, count } if peer == Some(machine.id) => Some(count),
                    _ => None,
                };
                let gaps: Vec<usize> = reader.log.iter().filter_map(count).collect();
                let is_cut = |index: &usize| {
                    gaps.contains(&0) && self.crashes.contains(&(author, speaker.runs[*index]))
                };
                let lost: Vec<_> =
                    (0..speaker.runs.len()).filter(|index| !read.contains(index) && !is_cut(index)).collect();
                if !(lost.len()..=speaker.runs.len() - read.len()).contains(&gaps.iter().sum()) {
                    return Err(format!(
                        "the follower at {at} lacks {lost:?} of {author}, and has the gaps {gaps:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// All end with the same value, and no value that has survived was written after seeing that one.
    fn check_values(&self) -> Result<(), String> {
        let machines = &self.network.machines;
        for subject in SUBJECTS {
            let values: Vec<_> = machines.iter().map(|machine| retained(&machine.node, subject)).collect();
            if values.iter().any(|value| *value != values[0]) {
                return Err(format!("the values of {subject} are {values:?}"));
            }
            for (author, machine) in machines.iter().enumerate() {
                for (index, run) in machine.speaker.runs.iter().enumerate() {
                    let has_survived = *run == machine.run || machine.disk.is_some();
                    if has_survived && machine.speaker.values.get(&index) == Some(&(subject, values[0])) {
                        return Err(format!(
                            "{:?} beats line {index} of {author}, which had seen it",
                            values[0]
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}
