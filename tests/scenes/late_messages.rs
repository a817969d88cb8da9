//! New readers of a history that has got some messages after later ones of their author.

use std::slice;

use warren_sim::{World, serde_json::json};

use crate::{
    courier::{Courier, Envelope, erase_history, members_apart, restart, stored_envelopes, write_old_file},
    room::{DISK, Member, ROOM, seconds},
    simulate,
};

/// A cursor has positions for so few runs of one author, so a reader can read ahead to their late messages.
const FEW_RUNS: usize = 12;

/// A cursor has no positions for so many runs of one author.
const MANY_RUNS: usize = 150;

/// The numbered messages of an author that is gone, and a member that has none of them.
struct Scene {
    messages: Vec<Envelope>,
    reader: Member,
    courier: Courier,
}

impl Scene {
    /// The author's first run has `first_run` messages, and each later run has one. Each run ends with a crash that loses the
    /// history, so the author does not know how many messages the run had.
    fn new(world: &mut World, count: usize, first_run: usize) -> Self {
        let ([author, reader], courier) = members_apart(world, [DISK; 2], false);
        let mut messages = Vec::new();
        for number in 0..count {
            if number >= first_run {
                erase_history(world, author.machine);
                world.run_for(seconds(2));
                author.start(world);
            }
            let text = number.to_string();
            world.ok(author.machine, json!({"cmd": "send", "room": ROOM, "text": text, "queue": true}));
            if number + 1 >= first_run {
                world.kill(author.machine);
                messages.extend(stored_envelopes(world, author.machine));
            }
        }
        assert_eq!(messages.len(), count);
        Scene { messages, reader, courier }
    }

    /// Offers the reader some messages for so long that it gives up those that are missing before them.
    fn offer(&self, world: &mut World, messages: &[Envelope]) {
        self.courier.arrive(world, &self.reader, messages);
        world.run_for(seconds(60));
        self.courier.leave(world);
    }

    /// Restarts the reader's node, which then imports these files of 0.3.
    fn import(&self, world: &mut World, files: &[&[Envelope]]) {
        world.kill(self.reader.machine);
        for (number, messages) in (0..).zip(files) {
            write_old_file(world, self.reader.machine, number, messages);
        }
        self.reader.start(world);
    }

    /// Returns the numbers that a new follower gets, and the counts of its gaps.
    fn read(&self, world: &mut World) -> (Vec<usize>, Vec<u64>) {
        let mut follower = self.reader.follow(world);
        world.run_for(seconds(20));
        follower.disconnect(world);
        let numbers = follower.texts(world).iter().map(|text| text.parse().expect("a number")).collect();
        (numbers, follower.gaps(world).iter().map(|gap| gap["count"].as_u64().expect("a count")).collect())
    }

    fn reset_reader(&self, world: &mut World) {
        world.kill(self.reader.machine);
        erase_history(world, self.reader.machine);
        self.reader.start(world);
    }

    fn all_numbers(&self) -> Vec<usize> {
        (0..self.messages.len()).collect()
    }

    /// The last run arrives first. Returns what a new follower reads when the other runs have come too.
    fn read_late_runs(&self, world: &mut World) -> Vec<usize> {
        self.offer(world, &self.messages[self.messages.len() - 1..]);
        self.offer(world, &self.messages);
        self.read(world).0
    }

    /// Message 1 fills a hole in the first run after all other runs. Returns what a new follower reads, and how many messages
    /// its gaps count.
    fn read_filled_hole(&self, world: &mut World) -> (Vec<usize>, u64) {
        let mut others = self.messages.clone();
        let late = others.remove(1);
        for part in [&others[..2], &others[2..], slice::from_ref(&late)] {
            self.offer(world, part);
        }
        assert_eq!(stored_envelopes(world, self.reader.machine).last(), Some(&late));
        let (numbers, gaps) = self.read(world);
        (numbers, gaps.iter().sum())
    }
}

#[test]
fn a_reader_gets_a_few_late_runs_in_order() {
    simulate(|world| {
        let scene = Scene::new(world, FEW_RUNS, 1);
        assert_eq!(scene.read_late_runs(world), scene.all_numbers());
    });
}

#[test]
fn a_reader_gets_a_message_in_order_that_has_filled_a_hole_after_a_few_runs() {
    simulate(|world| {
        let scene = Scene::new(world, FEW_RUNS, 3);
        assert_eq!(scene.read_filled_hole(world), (scene.all_numbers(), 0));
    });
}

/// The three cases share one test, since it is costly to start the author so often.
#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_with_more_runs_than_a_cursor_holds_each_message_is_read_once_or_counted_once() {
    simulate(|world| {
        let scene = Scene::new(world, MANY_RUNS, 3);
        let mut numbers = scene.read_late_runs(world);
        numbers.sort_unstable();
        assert_eq!(numbers, scene.all_numbers());

        scene.reset_reader(world);
        let mut without_late = scene.all_numbers();
        without_late.remove(1);
        assert_eq!(scene.read_filled_hole(world), (without_late, 1));

        // An import sorts the runs by itself.
        scene.reset_reader(world);
        let (earlier, last) = scene.messages.split_at(MANY_RUNS - 1);
        scene.import(world, &[last, earlier]);
        assert_eq!(scene.read(world), (scene.all_numbers(), vec![]));
    });
}

#[test]
fn a_reader_gets_the_messages_that_were_imported_after_a_later_one() {
    simulate(|world| {
        let scene = Scene::new(world, 4, 4);
        for numbers in [[0, 3], [1, 2]] {
            scene.import(world, &[&numbers.map(|number| scene.messages[number].clone())]);
            world.run_for(seconds(3));
        }
        for _ in 0..2 {
            assert_eq!(scene.read(world), (scene.all_numbers(), vec![]));
            restart(world, &scene.reader);
        }
    });
}
