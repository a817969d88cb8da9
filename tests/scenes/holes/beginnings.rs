//! A reader begins in the middle of a run, mostly while its node is cut off and has heard nothing of that run.

use std::time::{Duration, UNIX_EPOCH};

use warren_sim::{World, serde_json::json};

use super::NewReaders;
use crate::{
    numbered::{
        Author,
        Read::{self, Gap, Line, UnknownGap},
        follow_with, gaps, indices, kill, lines, link_down, meet, restart,
    },
    room::{MEMORY, Member, public_room, seconds},
    simulate,
    topology::linked_room,
    variants,
};

/// A history for fewer than [`MANY`] messages.
const SMALL: &str = "40K";
const MANY: usize = 40;

/// A history that no message fits.
const TINY: &str = "1K";

/// The age up to which a fetched message counts as live.
const YOUNG: Duration = seconds(120);

struct CutOff {
    ada: Member,
    bob: Member,
    author: Author,
    readers: NewReaders,
}

impl CutOff {
    /// Ada publishes so many messages before and after Bob's readers begin. `is_newcomer`: his node starts with them.
    fn new(world: &mut World, keep_bytes: &str, [before, after]: [usize; 2], is_newcomer: bool) -> Self {
        let [ada, bob] = public_room(world, [&["--keep-bytes", keep_bytes], MEMORY]);
        kill(world, &ada);
        world.cut(ada.machine, bob.machine);
        ada.start(world);
        let mut author = Author::new(&ada, 2000);
        author.publish(world, before);
        world.run_for(YOUNG + seconds(20));
        if is_newcomer {
            kill(world, &bob);
            bob.start(world);
        }
        let readers = NewReaders::start(world, &bob);
        world.run_for(seconds(1));
        author.publish(world, after);
        world.run_for(seconds(20));
        CutOff { ada, bob, author, readers }
    }

    /// Returns what the readers get once the members meet.
    #[track_caller]
    fn meet(&mut self, world: &mut World) -> Vec<Read> {
        meet(world, &self.ada, &self.bob);
        self.readers.finish(world, &self.author)
    }
}

#[test]
fn evicted_messages_are_a_gap_that_only_a_newcomer_cannot_count() {
    for is_newcomer in [false, true] {
        simulate(|world| {
            let read = CutOff::new(world, SMALL, [1, MANY], is_newcomer).meet(world);
            let first = indices(&read)[0];
            assert!(first > 1, "{read:?}");
            let gap = if is_newcomer { UnknownGap } else { Gap(first) };
            assert_eq!(read, [vec![gap], lines(first..MANY + 1)].concat());
        });
    }
}

#[test]
fn evicted_messages_are_no_gap_if_a_later_one_is_older_than_the_reader() {
    for is_newcomer in variants([true, false]) {
        simulate(|world| {
            assert_eq!(CutOff::new(world, SMALL, [MANY, 1], is_newcomer).meet(world), [Line(MANY)]);
        });
    }
}

#[test]
fn a_run_of_which_no_message_is_left_is_one_gap_if_its_author_published_after_the_reader_began() {
    for after in [0, 1] {
        simulate(|world| {
            let mut scene = CutOff::new(world, TINY, [1, after], true);
            world.run_for(seconds(60));
            assert_eq!(scene.meet(world), vec![UnknownGap; after]);
        });
    }
}

#[test]
fn a_live_message_that_overtakes_the_announcement_causes_the_same_gap() {
    simulate(|world| {
        let mut scene = CutOff::new(world, TINY, [1, 1], true);
        world.run_for(seconds(60));
        world.reconnect(scene.ada.machine, scene.bob.machine);
        let start = world.now();
        let ada = scene.ada.machine;
        world.wait_until("bob has connected", |world| {
            world.node_events(ada).iter().any(|event| event.time >= start && event.is("peer_connected"))
        });
        for _ in 0..50 {
            scene.author.publish(world, 1);
            world.run_for(Duration::from_millis(5));
        }
        let read = scene.readers.finish(world, &scene.author);
        assert_eq!(gaps(&read), [UnknownGap]);
        assert_eq!(read.last(), Some(&Line(51)));
    });
}

/// Ada loses her first run with its two messages, and publishes one in the next.
fn with_lost_run(world: &mut World, is_newcomer: bool, has_crashed: bool) -> CutOff {
    let mut scene = CutOff::new(world, SMALL, [1, 1], is_newcomer);
    if has_crashed {
        kill(world, &scene.ada);
    } else {
        world.stop(scene.ada.machine);
    }
    scene.ada.start(world);
    scene.author.publish(world, 1);
    world.run_for(YOUNG + seconds(20));
    scene
}

#[test]
fn a_run_that_its_author_has_lost_is_a_gap() {
    for (is_newcomer, has_crashed) in variants([(false, false), (false, true), (true, false), (true, true)]) {
        simulate(|world| {
            let gap = if is_newcomer || has_crashed { UnknownGap } else { Gap(2) };
            let read = with_lost_run(world, is_newcomer, has_crashed).meet(world);
            assert_eq!(read, [gap, Line(2)], "newcomer: {is_newcomer}, crashed: {has_crashed}");
        });
    }
}

#[test]
fn a_lost_run_is_no_gap_if_it_had_ended_before_the_reader_began() {
    for is_newcomer in variants([false, true]) {
        simulate(|world| {
            let mut scene = with_lost_run(world, is_newcomer, false);
            scene.readers.present.disconnect(world);
            scene.readers = NewReaders::start(world, &scene.bob);
            assert_eq!(scene.meet(world), [], "newcomer: {is_newcomer}");
        });
    }
}

#[test]
fn a_gap_counts_no_message_from_before_the_time_at_which_its_reader_began() {
    for after in variants([MANY, 0]) {
        simulate(|world| {
            let [ada, bob] = public_room(world, [MEMORY, &["--no-remember", "--keep-bytes", SMALL]]);
            let mut author = Author::new(&ada, 2000);
            author.publish(world, MANY);
            world.run_for(seconds(5));
            let since = world.true_time().duration_since(UNIX_EPOCH).expect("a time").as_millis() as u64;
            let mut reader = follow_with(world, &bob, json!({"since": since}));
            reader.disconnect(world);
            world.run_for(seconds(1));
            author.publish(world, after);
            world.run_for(seconds(1));
            Author::new(&bob, 2000).publish(world, 2 * MANY);
            world.run_for(seconds(1));
            reader.resume(world);
            world.run_for(seconds(5));
            let read = author.share_of(world, &reader);
            let first = indices(&read).first().map_or(author.count, |first| *first);
            let gap = if after > 0 { vec![Gap(first - MANY)] } else { Vec::new() };
            assert_eq!(read, [gap, lines(first..author.count)].concat());
        });
    }
}

/// Ada's run is older than the `--keep` of Cy, who is new and has yet to meet her. Bob knows both, but keeps nothing.
struct OldRun {
    ada: Member,
    bob: Member,
    cy: Member,
    author: Author,
    readers: NewReaders,
}

impl OldRun {
    /// With `sleeps`, Ada's machine is suspended from soon after her first message until Cy's readers have begun.
    fn new(world: &mut World, sleeps: bool) -> Self {
        let options: [&[&str]; 3] = [
            &["--history", "history"],
            &["--no-remember", "--keep-bytes", TINY],
            &["--no-remember", "--keep", "120s"],
        ];
        let mut members = linked_room(world, &options, &[[0, 1], [0, 2], [1, 2]], false);
        let cy = members.remove(2);
        let bob = members.remove(1);
        let ada = members.remove(0);
        kill(world, &cy);
        let mut author = Author::new(&ada, 2000);
        author.publish(world, 1);
        // The comparison after this restart shows Ada that her message is delivered.
        restart(world, &bob);
        world.run_for(seconds(20));
        link_down(world, &ada, &bob);
        world.cut(ada.machine, cy.machine);
        if sleeps {
            world.suspend(ada.machine);
        }
        world.run_for(seconds(300));
        cy.start(world);
        let readers = NewReaders::start(world, &cy);
        world.run_for(seconds(60));
        if sleeps {
            world.wake(ada.machine);
        }
        OldRun { ada, bob, cy, author, readers }
    }
}

#[test]
fn a_message_that_is_too_old_for_a_newcomer_is_no_gap() {
    for (sleeps, restarts) in variants([(false, false), (true, false), (false, true)]) {
        simulate(|world| {
            let OldRun { ada, cy, mut author, mut readers, .. } = OldRun::new(world, sleeps);
            if restarts {
                restart(world, &ada);
            }
            author.publish(world, 1);
            meet(world, &ada, &cy);
            assert_eq!(readers.finish(world, &author), [Line(1)], "sleeps: {sleeps}, restarts: {restarts}");
        });
    }
}

#[test]
fn a_newcomer_that_hears_of_an_old_run_waits_for_the_messages_that_only_its_author_has() {
    for restarts in variants([false, true]) {
        simulate(|world| {
            let OldRun { ada, bob, cy, mut author, mut readers } = OldRun::new(world, false);
            author.publish(world, 4);
            if restarts {
                restart(world, &ada);
            }
            meet(world, &ada, &bob);
            cy.wait_for_members(world, 2);
            world.run_for(seconds(10));
            meet(world, &ada, &cy);
            assert_eq!(readers.finish(world, &author), lines(1..5), "restarts: {restarts}");
        });
    }
}
