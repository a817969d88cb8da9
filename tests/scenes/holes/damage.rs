//! A disk loses messages that it has acknowledged, or is away for a while.

use std::{fs, path::PathBuf};

use warren_sim::{Follower, World};

use crate::{
    numbered::{
        Author,
        Read::{Gap, UnknownGap},
        gaps, has_fault, indices, kill, lines, meet, separate, stored, wait_until_stored,
    },
    room::{DISK, Member, public_room, seconds},
    simulate, variants,
};

const PAGE_BYTES: usize = 4096;

/// Ada has sent two messages to Bob. Both have a disk, and memory for some 30 messages.
fn pair(world: &mut World) -> ([Member; 2], Author, Follower) {
    let options = [DISK, &["--keep-bytes", "64K"]].concat();
    let [ada, bob] = public_room(world, [&options; 2].map(Vec::as_slice));
    let follower = bob.follow(world);
    let mut author = Author::new(&ada, 2000);
    author.publish(world, 2);
    author.wait_for_reader(world, &follower);
    world.run_for(super::COMMIT_TIME);
    ([ada, bob], author, follower)
}

fn history(world: &World, member: &Member) -> PathBuf {
    world.directory(member.machine).join("history")
}

/// Puts a file in the place of a node's history, so that no directory can be made there.
fn unplug(world: &World, member: &Member) {
    let path = history(world, member);
    fs::rename(&path, path.with_extension("away")).expect("the directory moves");
    fs::write(&path, "").expect("the file is written");
}

fn plug_in(world: &World, member: &Member) {
    let path = history(world, member);
    fs::remove_file(&path).expect("the file is there");
    fs::rename(path.with_extension("away"), &path).expect("the directory moves");
}

#[test]
fn messages_behind_damage_in_the_write_ahead_log_are_reported_as_a_gap() {
    simulate(|world| {
        let ([ada, bob], mut author, follower) = pair(world);
        separate(world, &ada, &bob);
        author.publish(world, 20);
        kill(world, &ada);
        let path = history(world, &ada).join("history.db-wal");
        let mut log = fs::read(&path).expect("a crash leaves the log");
        let middle = log.len() / 2;
        log[middle] ^= 1;
        fs::write(&path, log).expect("the file is written");
        ada.start(world);
        // The second start finds no damage any more.
        kill(world, &ada);
        ada.start(world);
        meet(world, &ada, &bob);
        world.run_for(super::GAP_TIME);
        let read = author.read_by(world, &follower);
        assert!((3..22).contains(&indices(&read).len()), "{read:?}");
        assert_eq!(gaps(&read), [UnknownGap]);
    });
}

#[test]
fn a_reader_gets_each_message_once_although_its_disk_was_away() {
    for starts_without in [false, true] {
        simulate(|world| {
            let ([ada, bob], mut author, mut follower) = pair(world);
            unplug(world, &bob);
            if starts_without {
                kill(world, &bob);
                bob.start(world);
                follower.resume(world);
            }
            author.publish(world, 3);
            author.wait_for_reader(world, &follower);
            world.poll_until("the disk is missed", |world| has_fault(world, &bob, "not_stored"));
            plug_in(world, &bob);
            world.poll_until("the disk is back", |world| !has_fault(world, &bob, "not_stored"));
            author.publish(world, 2);
            world.run_for(seconds(20));
            assert_eq!(author.read_by(world, &follower), lines(0..7));

            kill(world, &ada);
            kill(world, &bob);
            bob.start(world);
            let follower = bob.follow(world);
            assert_eq!(author.wait_for_reader(world, &follower), lines(0..7), "the disk alone");
        });
    }
}

#[test]
fn a_member_gets_the_queue_that_it_has_asked_for_while_the_disk_was_away() {
    for starts_without in variants([false, true]) {
        simulate(|world| {
            let ([ada, bob], mut author, _follower) = pair(world);
            separate(world, &ada, &bob);
            author.publish(world, 100);
            unplug(world, &ada);
            if starts_without {
                kill(world, &ada);
                ada.start(world);
            }
            // A running node notices at its next write. It keeps the message in memory.
            assert_eq!(world.ask(ada.machine, author.next_command()).text("error"), "not_stored");
            meet(world, &ada, &bob);
            world.run_for(super::GAP_TIME);
            assert!(stored(world, &bob) < author.count);
            plug_in(world, &ada);
            wait_until_stored(world, &bob, author.count);
        });
    }
}

#[test]
fn a_damaged_page_costs_a_member_only_its_messages() {
    // `None` is the leaf of a queued message. The others are the roots of the schema, the books, the messages, an
    // index and the runs.
    for root in variants([None, Some(0), Some(2), Some(3), Some(7), Some(15)]) {
        simulate(|world| {
            let ([ada, bob], mut author, follower) = pair(world);
            separate(world, &ada, &bob);
            author.publish(world, 20);
            world.stop(ada.machine);
            let path = history(world, &ada).join("history.db");
            let mut bytes = fs::read(&path).expect("there is a database");
            let message = bytes.windows(6).position(|text| text == b"10 xxx").expect("it has the message");
            let page = root.unwrap_or(message / PAGE_BYTES);
            bytes[page * PAGE_BYTES..][..PAGE_BYTES].fill(0);
            fs::write(&path, bytes).expect("the file is written");
            ada.start(world);
            // If only this write meets the damage, the answer waits for the rebuild.
            let answer = world.ask(ada.machine, author.next_command());
            assert!(answer.is("ok"), "page {page}: {answer}");
            meet(world, &ada, &bob);
            let expected = match root {
                Some(_) => lines(0..23),
                None => [lines(0..10), vec![Gap(1)], lines(11..23)].concat(),
            };
            assert_eq!(author.wait_for_reader(world, &follower), expected, "page {page}");
            assert!(path.with_extension("db.damaged").exists(), "page {page}");
        });
    }
}
