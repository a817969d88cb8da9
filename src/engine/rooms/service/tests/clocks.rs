//! Stories in which clocks are wrong and the power fails: no acknowledged line is lost untold, and the retained values agree.

use std::time::Duration;

use super::{
    clients::{Read, Reader, SUBJECTS, retained},
    network::{EPOCH_MS, Network, State, TICK, between, wall},
    oracle,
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

const RARE_TIGHT_SEEDS: [u64; 16] = [
    18,  // An ending is dated by a clock that has jumped ahead.
    21,  // Lines arrive after their counted gap.
    78,  // A node writes while lines of its earlier run are out of reach.
    85,  // A follower is owed all of a run that its node hears only from the middle.
    87,  // A restored member tells ages that are too low.
    111, // The node has dropped all of a run that began just after a cursor from before its restart.
    116, // A run that only an ending names stands between two that are out of order.
    149, // A clock goes back while the follower's node is off.
    224, // An ending shows a hole late in a round that began long before.
    237, // A clock goes back between two lines.
    318, // Gossip brings the goodbye of a run long after the next one has begun.
    464, // Two runs have confirmed clocks that are years apart.
    511, // A line moves from one member to another while both are asked for it.
    631, // Two runs of a restored author reach the only other member at once, and their IDs are out of order.
    839, // A run begins just after a cursor, by a clock that is a little behind.
    966, // A run without lines has a lower ID than a run that arrives late.
];

struct Story {
    network: Network,
    notes: Vec<String>,
    is_tight: bool,
}

#[test]
fn wrong_clocks_and_power_cuts_lose_nothing_untold_and_the_retained_values_agree() {
    check_seeds(seeds(0..8).chain(RARE_SEEDS), false);
}

#[test]
fn with_small_histories_and_restores_too_a_late_reader_gets_each_line_that_its_node_has() {
    check_seeds(seeds(0..12).chain(RARE_TIGHT_SEEDS), true);
}

fn check_seeds(seeds: impl Iterator<Item = u64>, is_tight: bool) {
    let mut failures = Vec::new();
    for seed in seeds {
        let mut story = Story::play(seed, is_tight);
        if let Err(why) = oracle::judge(&mut story.network).and_then(|()| story.check_values()) {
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
    *network.machines[0].node.rooms.clocks_mut().hybrid_mut() =
        PersistentClock::after(None, wall(network.elapsed()), network.now);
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

#[test]
fn the_boots_of_an_author_whose_state_and_clock_are_rolled_back_are_read_in_their_order() {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 2], &[[0, 1]], false);
    for hours in [3, 5, 1, 4, 2] {
        network.kill(0, false);
        network.machines[0].error = -3600 * hours;
        (network.machines[0].node.rooms.sending.simulated().0.saved, network.links[0].cuts) = (Vec::new(), 1);
        network.start_without_clock(0);
        network.machines[0].speaker.backlog.push_back(1);
        network.run(SECOND);
        network.links[0].cuts = 0;
        network.run(QUIET);
    }
    let machine = &mut network.machines[1];
    machine.follower = Reader::default();
    machine.follower.follow(&mut machine.node);
    network.run(SECOND);
    assert_eq!(network.machines[1].follower.lines_of(0), [0, 1, 2, 3, 4]);
}

#[test]
fn a_line_from_before_its_authors_clock_was_set_is_live_if_the_author_tells_its_age() {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 2], &[[0, 1]], false);
    network.kill(0, false);
    (network.machines[0].error, network.links[0].cuts) = (-3600, 1);
    network.start_without_clock(0);
    network.machines[0].speaker.backlog.push_back(1);
    network.run(10 * SECOND);
    (network.machines[0].error, network.links[0].cuts) = (0, 0);
    network.run(QUIET);
    assert_eq!(network.machines[1].follower.log, [Read::Line { author: 0, index: 0, is_earlier: false }]);
}

impl Story {
    /// `is_tight`: some histories hold only a few lines, nodes are restored, followers are away for a while, and most of
    /// them want late lines.
    fn play(seed: u64, is_tight: bool) -> Self {
        fastrand::seed(seed);
        let (count, is_chain) = (fastrand::usize(2..=4), fastrand::bool());
        let pairs = (0..count).flat_map(|one| (0..one).map(move |other| [other, one]));
        let links: Vec<_> = pairs.filter(|[one, other]| !is_chain || one + 1 == *other).collect();
        let is_private = features::PRIVATE.is_built && seed % 8 == 7;
        // Some twenty of the longer lines fill the smallest disk.
        let padding = if is_tight && seed % 3 == 2 { 8000 } else { 0 };
        let budget = |_| {
            if is_tight && fastrand::bool() { (padding + 400) * fastrand::usize(10..30) } else { 64 << 20 }
        };
        let budgets: Vec<_> = (0..count).map(budget).collect();
        let network = Network::new(&budgets, &links, is_private);
        let mut story =
            Story { network, is_tight, notes: vec![format!("links {links:?}, budgets {budgets:?}")] };
        for at in 0..count {
            let has_disk = fastrand::bool() && features::HISTORY.is_built;
            story.note(format!("{at} has a disk: {has_disk}"));
            story.network.kill(at, false);
            story.set_clock(at);
            let (wall, now) = (wall(story.network.elapsed()), story.network.now);
            let machine = &mut story.network.machines[at];
            // The clock of the first run has read the real date.
            *machine.node.rooms.clocks_mut().hybrid_mut() = PersistentClock::after(None, wall, now);
            machine.node.rooms.begin();
            (machine.disk, machine.has_clock_file) = (has_disk.then(TestDir::new), true);
            (machine.follower, machine.speaker.retains) = (Reader::from_now(), !is_tight);
            machine.follower.wants_late = is_tight && fastrand::u8(..4) > 0;
            (machine.speaker.padding, machine.disk_bytes) = (padding, (padding > 0).then_some(512 << 10));
            story.network.start(at);
        }
        story.network.run(between(SECOND, 20 * SECOND));
        for _ in 0..fastrand::usize(4..12) {
            story.talk(between(TICK, 20 * SECOND));
            story.disturb();
        }
        story.talk(between(TICK, 10 * SECOND));
        if is_tight && count > 2 {
            story.strand_lines();
        }
        story.note("quiet".into());
        story.network.links.iter_mut().for_each(|link| link.cuts = 0);
        story.network.run(QUIET);
        for machine in story.network.machines.iter_mut().filter(|machine| machine.follower.events.is_none()) {
            machine.follower.follow(&mut machine.node);
        }
        story.network.run(SECOND);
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

    /// Chance alone seldom makes lines late. Here a node misses some, and then meets only their author, which may have lost them.
    fn strand_lines(&mut self) {
        let mut ends = self.network.links[fastrand::usize(..self.network.links.len())].ends;
        fastrand::shuffle(&mut ends);
        let [reader, author] = ends;
        self.note(format!("{reader} is alone"));
        self.network.links.iter_mut().for_each(|link| link.cuts = link.ends.contains(&reader).into());
        self.talk(between(5 * SECOND, 15 * SECOND));
        self.network.links.iter_mut().for_each(|link| link.cuts = 1);
        self.restart(author, fastrand::bool());
        self.note(format!("{reader} meets only {author}"));
        for link in &mut self.network.links {
            link.cuts = (!ends.iter().all(|end| link.ends.contains(end))).into();
        }
        self.talk(between(15 * SECOND, 50 * SECOND));
        if fastrand::bool() {
            self.restart(reader, fastrand::bool());
        }
        self.note("all meet".into());
        self.network.links.iter_mut().for_each(|link| link.cuts = 0);
        self.talk(between(TICK, 20 * SECOND));
        // Without a disk, the node fetches the late lines once more.
        self.restart(reader, fastrand::bool());
    }

    fn restart(&mut self, at: usize, is_clean: bool) {
        if is_clean {
            self.network.say_goodbye(at);
            self.network.run(TICK * 10);
        }
        self.network.kill(at, !is_clean);
        self.note(format!(
            "{at} ends after {} lines, clean: {is_clean}",
            self.network.machines[at].speaker.runs.len()
        ));
        if self.is_tight && fastrand::u8(..3) == 0 {
            self.note(format!("{at} is restored"));
            self.network.machines[at].restore();
        } else if self.is_tight {
            self.network.machines[at].back_up();
        }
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
                } else if self.is_tight && fastrand::f64() < tick / 60.0 {
                    machine.follower.events = None;
                }
            }
            self.network.tick();
        }
    }

    fn note(&mut self, text: String) {
        logs::debug!("{text}");
        self.notes.push(format!("{:7.2} s  {text}", self.network.elapsed().as_secs_f64()));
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
