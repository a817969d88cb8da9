//! A node fetches again what its disk has lost, and no reader gets it twice. Seeds draw the authors, their restarts
//! and the damage.

use std::{fs, time::Duration};

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{Errno, Follower, World, serde_json::json};

use crate::{
    courier::stored_envelopes,
    numbered::{
        Author, follow_with, gaps, has_fault, indices, lines, meet, restart, separate, stored,
        wait_until_stored,
    },
    room::{DISK, MEMORY, Member, ROOM, private_room, public_room, seconds},
    simulate, variants,
};

const PAGE_BYTES: usize = 4096;

/// Longer than a node takes to notice a loss, and to ask its neighbours.
pub(crate) const REPAIR_TIME: Duration = seconds(45);

/// A collector, and two authors that have all messages too.
struct Plant {
    collector: Member,
    members: [Member; 2],
    authors: [Author; 2],
    /// Has followed the collector from the beginning.
    reader: Follower,
}

impl Plant {
    fn new(world: &mut World, options: &[&str], padding: usize) -> Self {
        let [collector, bob, cy] = public_room(world, [&[DISK, options].concat(), DISK, DISK]);
        let reader = collector.follow(world);
        let authors = [Author::new(&bob, padding), Author::in_chat(&cy, padding)];
        Plant { collector, members: [bob, cy], authors, reader }
    }

    /// Lets the authors take random turns. The first author restarts so often in between.
    fn publish(&mut self, world: &mut World, rng: &mut Rng, messages: usize, restarts: usize) {
        let mut steps = [vec![false; messages], vec![true; restarts]].concat();
        rng.shuffle(&mut steps);
        for is_restart in steps {
            if is_restart {
                restart(world, &self.members[0]);
                meet(world, &self.members[0], &self.collector);
            }
            let author = &mut self.authors[if is_restart { 0 } else { rng.usize(..2) }];
            author.publish(world, 1);
            author.wait_for_reader(world, &self.reader);
        }
    }

    fn count(&self) -> usize {
        self.authors.iter().map(|author| author.count).sum()
    }

    /// Asserts that a follower has read each message once and in order.
    #[track_caller]
    fn assert_has_read_all(&self, world: &World, follower: &Follower) {
        for author in &self.authors {
            assert_eq!(author.share_of(world, follower), lines(0..author.count));
        }
        assert_eq!(follower.events(world).count(), self.count());
    }

    /// Asserts that the collector has all messages on its disk, and has repeated none.
    #[track_caller]
    fn assert_is_repaired(&self, world: &mut World) {
        self.assert_has_read_all(world, &self.reader);
        for member in &self.members {
            world.kill(member.machine);
        }
        restart(world, &self.collector);
        let follower = self.collector.follow(world);
        world.run_for(seconds(5));
        self.assert_has_read_all(world, &follower);
    }
}

/// What happens to a damaged page.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Harm {
    OneByte,
    /// The page is zeroed, or less often has one wrong byte.
    Any,
}

/// Damages up to `count` of the pages of a stopped node's database that have `text`.
pub(crate) fn damage(world: &World, member: &Member, text: &[u8], harm: Harm, count: usize, rng: &mut Rng) {
    let path = world.directory(member.machine).join("history/history.db");
    let mut bytes = fs::read(&path).expect("there is a database");
    let position = |page: &[u8]| page.windows(text.len()).position(|other| other == text);
    let mut pages = Vec::from_iter(bytes.chunks_mut(PAGE_BYTES).filter(|page| position(page).is_some()));
    assert!(!pages.is_empty());
    rng.shuffle(&mut pages);
    for page in pages.into_iter().take(count) {
        match position(page) {
            Some(at) if harm == Harm::OneByte || rng.u8(..3) == 0 => page[at] ^= 1,
            _ => page.fill(0),
        }
    }
    fs::write(&path, bytes).expect("the file is written");
}

/// Plays a scene for each seed that the effort allows.
fn for_seeds(scene: impl Fn(&mut World, &mut Rng) + Sync) {
    for seed in 0..effort(1, 8) {
        simulate(|world| scene(world, &mut Rng::with_seed(seed)));
    }
}

fn play_damage(world: &mut World, rng: &mut Rng, restarts: usize) {
    let mut plant = Plant::new(world, &[], 500);
    let mut behind = plant.collector.follow(world);
    plant.publish(world, rng, 5, 0);
    behind.disconnect(world);
    plant.publish(world, rng, 50, restarts);
    for round in 0..2 {
        world.stop(plant.collector.machine);
        damage(world, &plant.collector, b" xxxx", Harm::Any, 3 + restarts / 10, rng);
        plant.collector.start(world);
        for member in &plant.members {
            meet(world, member, &plant.collector);
        }
        plant.reader.resume(world);
        // A reader of the whole history meets the damage.
        plant.collector.follow(world);
        if round == 0 {
            behind.resume(world);
        }
        world.run_for(REPAIR_TIME);
        assert!(has_fault(world, &plant.collector, "damaged"));
        assert_eq!(stored(world, &plant.collector), plant.count());
        if round == 0 {
            plant.assert_has_read_all(world, &behind);
        }
    }
    plant.assert_is_repaired(world);
}

#[test]
fn damaged_messages_return_to_their_places() {
    for restarts in variants([3, 0, 33]) {
        for_seeds(|world, rng| play_damage(world, rng, restarts));
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_damaged_messages_of_more_runs_than_the_memory_holds_return_to_their_places() {
    simulate(|world| play_damage(world, &mut Rng::with_seed(0), 600));
}

#[test]
fn a_reader_that_wants_late_messages_gets_the_repaired_ones_of_its_gaps() {
    for_seeds(|world, rng| {
        let [ada, bob] = public_room(world, [DISK; 2]);
        let mut author = Author::new(&bob, 500);
        author.publish(world, 40);
        wait_until_stored(world, &ada, 40);
        world.stop(bob.machine);
        world.stop(ada.machine);
        damage(world, &ada, b"20 xxxx", Harm::Any, 1, rng);
        ada.start(world);
        let mut readers = [(); 2].map(|()| follow_with(world, &ada, json!({"since": 0, "late": true})));
        for reader in &readers {
            assert_eq!(gaps(&author.wait_for_reader(world, reader)).len(), 1);
        }
        readers[1].disconnect(world);
        bob.start(world);
        wait_until_stored(world, &ada, 40);
        readers[1].resume(world);
        world.run_for(seconds(5));
        for reader in &readers {
            let mut read = indices(&author.read_by(world, reader));
            read.sort_unstable();
            assert_eq!(read, Vec::from_iter(0..40));
        }
    });
}

#[test]
fn a_history_that_is_lost_altogether_is_a_gap_until_a_member_has_returned_it() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [DISK; 2]);
        let mut author = Author::new(&bob, 0);
        author.publish(world, 5);
        wait_until_stored(world, &ada, 5);
        world.stop(bob.machine);
        world.stop(ada.machine);
        let path = world.directory(ada.machine).join("history/history.db");
        let mut bytes = fs::read(&path).expect("there is a database");
        bytes[PAGE_BYTES..].fill(0);
        fs::write(&path, bytes).expect("the file is written");
        ada.start(world);
        for _ in 0..2 {
            let [past, new] = [json!({"since": 0}), json!({})].map(|start| follow_with(world, &ada, start));
            world.run_for(seconds(5));
            let count_gaps = |reader: &Follower| {
                world
                    .events(reader.client().expect("it follows"))
                    .iter()
                    .filter(|event| event.is("gap"))
                    .count()
            };
            assert_eq!([&past, &new].map(count_gaps), [1, 0]);
            restart(world, &ada);
        }
        bob.start(world);
        wait_until_stored(world, &ada, 5);
        world.run_for(REPAIR_TIME);
        let reader = ada.follow(world);
        assert_eq!(author.wait_for_reader(world, &reader), lines(0..5));
        assert!(!world.events(reader.client().expect("it follows")).iter().any(|event| event.is("gap")));
    });
}

#[test]
fn messages_that_a_failing_disk_has_missed_are_fetched_again() {
    for_seeds(|world, rng| {
        let mut plant = Plant::new(world, &["--keep-bytes", "64K"], 6000);
        plant.publish(world, rng, 4, 0);
        world.run_for(seconds(2));
        world.disk_faults(plant.collector.machine).error = Some(Errno::NOSPC);
        plant.publish(world, rng, 30, 1);
        world.poll_until("the disk has failed", |world| has_fault(world, &plant.collector, "not_stored"));
        world.disk_faults(plant.collector.machine).error = None;
        wait_until_stored(world, &plant.collector, plant.count());
        plant.assert_is_repaired(world);
    });
}

#[test]
fn messages_that_a_full_disk_has_displaced_are_fetched_once_it_has_space() {
    for_seeds(|world, rng| {
        let mut plant = Plant::new(world, &["--keep-disk", "16M"], 15_000);
        world.stop(plant.collector.machine);
        world.fill_disk(plant.collector.machine, 1 << 20);
        plant.collector.start(world);
        plant.reader.resume(world);
        plant.publish(world, rng, 120, 0);
        assert_stays_incomplete(world, &plant);
        world.disk_faults(plant.collector.machine).capacity = None;
        wait_until_stored(world, &plant.collector, plant.count());
        plant.assert_is_repaired(world);
    });
}

#[test]
fn displaced_batches_of_several_authors_return_for_readers_that_have_stopped_among_them() {
    for_seeds(|world, rng| {
        let [collector, members @ ..] =
            public_room(world, [&[DISK, &["--keep-disk", "16M"]].concat(), DISK, DISK, DISK]);
        let mut authors = [0, 1, 2].map(|at| Author::new(&members[at], [1500, 1500, 0][at]));
        world.stop(collector.machine);
        world.fill_disk(collector.machine, 1 << 20);
        collector.start(world);
        let reader = collector.follow(world);
        let mut stopped = [20, 40, 60].map(|step| (step, collector.follow(world)));
        for step in 0..150 {
            let author = &mut authors[rng.usize(..3)];
            author.publish_burst(world, rng.usize(1..10));
            author.wait_for_reader(world, &reader);
            if let Some((_, follower)) = stopped.iter_mut().find(|(last, _)| *last == step) {
                follower.disconnect(world);
            }
        }
        world.run_for(REPAIR_TIME);
        let count = stored(world, &members[0]);
        assert!(stored(world, &collector) < count - 20);
        world.disk_faults(collector.machine).capacity = None;
        wait_until_stored(world, &collector, count);
        for (_, follower) in &mut stopped {
            follower.resume(world);
        }

        // The second round reads a database that was rebuilt.
        for round in 0..2 {
            let new_reader = collector.follow(world);
            world.run_for(seconds(5));
            for follower in stopped.iter().map(|(_, follower)| follower).chain([&reader, &new_reader]) {
                for author in &authors {
                    assert_eq!(author.share_of(world, follower), lines(0..author.count), "round {round}");
                }
            }
            if round == 0 {
                world.stop(collector.machine);
                damage(world, &collector, b" xxxx", Harm::Any, 6, rng);
                collector.start(world);
                collector.follow(world);
                world.run_for(REPAIR_TIME);
            }
        }
    });
}

/// Asserts that the collector lacks messages, and that it does not fetch them.
#[track_caller]
fn assert_stays_incomplete(world: &mut World, plant: &Plant) {
    let traffic = |world: &mut World| -> usize {
        plant.members.iter().map(|member| world.traffic(member.machine, plant.collector.machine)).sum()
    };
    let before = traffic(world);
    world.run_for(2 * REPAIR_TIME);
    assert!(stored(world, &plant.collector) < plant.count() - 20);
    let bytes = traffic(world) - before;
    assert!(bytes < 150_000, "{bytes} bytes were sent");
}

#[test]
fn what_a_bound_has_dropped_is_not_fetched_after_damage() {
    for_seeds(|world, rng| {
        let mut plant = Plant::new(world, &["--keep-disk", "1M"], 15_000);
        plant.publish(world, rng, 90, 0);
        world.stop(plant.collector.machine);
        damage(world, &plant.collector, b" xxxx", Harm::Any, 1, rng);
        plant.collector.start(world);
        plant.collector.follow(world);
        assert_stays_incomplete(world, &plant);
        assert!(has_fault(world, &plant.collector, "damaged"));
    });
}

/// Returns the number of values that `sub --last` prints, and whether it reports a gap.
fn last(world: &mut World, member: &Member) -> (usize, bool) {
    let output = world.command(member.machine, &["sub", "den/limit/+", "--last", "--timeout", "3"]);
    (output.stdout.len(), output.stderr.iter().any(|line| line.contains("may be missing")))
}

#[test]
fn lost_retained_messages_are_a_gap_until_they_are_back() {
    const VALUES: usize = 30;
    for_seeds(|world, rng| {
        let [ada, bob, cy] = public_room(world, [DISK, DISK, MEMORY]);
        world.stop(cy.machine);
        let write = |world: &mut World, member: &Member, subject: String| {
            let text = format!("{subject:x<300}");
            world.ok(
                member.machine,
                json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "retain": true}),
            );
        };
        for number in 0..VALUES {
            write(world, &bob, format!("limit/{number}"));
        }
        wait_until_stored(world, &ada, VALUES);
        world.stop(bob.machine);
        world.stop(ada.machine);
        damage(world, &ada, b"xxxx", Harm::Any, usize::MAX, rng);

        // Neither a member that lacks the values too, nor other subjects, nor a restart ends the gap.
        ada.start(world);
        cy.start(world);
        cy.wait_for_members(world, 1);
        for number in 0..VALUES {
            write(world, &cy, format!("other/{number}"));
        }
        for _ in 0..2 {
            let (count, has_gap) = last(world, &ada);
            assert!(count < VALUES && has_gap, "{count} values, gap: {has_gap}");
            restart(world, &ada);
        }
        bob.start(world);
        world.poll_until("the values are back", |world| last(world, &ada) == (VALUES, false));
    });
}

#[test]
fn an_author_gets_its_own_messages_back_in_a_private_room_and_a_deleted_text_stays_deleted() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK; 2]);
        let mut author = Author::in_chat(&ada, 100);
        author.publish(world, 12);
        wait_until_stored(world, &bob, 12);
        separate(world, &ada, &bob);
        world.ok(ada.machine, json!({"cmd": "delete", "room": ROOM, "match": "5 x"}));
        world.stop(ada.machine);
        // The last envelope is the deletion, which Bob lacks. So he sends the text of message 5.
        for envelope in &stored_envelopes(world, ada.machine)[..12] {
            damage(world, &ada, &envelope.bytes[100..132], Harm::OneByte, 1, &mut Rng::with_seed(0));
        }
        ada.start(world);
        ada.follow(world);
        meet(world, &ada, &bob);
        world.run_for(REPAIR_TIME);
        let follower = ada.follow(world);
        world.run_for(seconds(2));
        let texts = follower.texts(world);
        let has = |number| texts.iter().any(|text| text.starts_with(&format!("{number} x")));
        assert_eq!(Vec::from_iter((0..12).filter(|number| !has(*number))), [5]);
    });
}
