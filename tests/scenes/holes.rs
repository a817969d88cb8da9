//! A node that lacks messages in the middle of a run, and stops, leaves or loses its neighbours before it has them.

mod beginnings;
mod damage;
mod forgotten_runs;
mod neighbours;

use std::{fs, time::Duration};

use warren_sim::{Follower, Link, World, serde_json::json};

use crate::{
    numbered::{
        Author, DIRECT,
        Read::{self, Gap, Line, UnknownGap, Unordered},
        follow_with, gaps, indices, kill, lines, meet, restart, separate, stored, wait_until_stored,
    },
    room::{DISK, MEMORY, Member, ROOM, public_room, seconds},
    simulate, variants,
};

const MISSED: usize = 60;

/// The time for which a node without neighbours waits for missing messages.
const LONGEST_WAIT: Duration = seconds(600);

/// Longer than a node with neighbours waits for missing messages before it reports a gap.
const GAP_TIME: Duration = seconds(40);

/// Longer than a node takes to commit a message for which nobody waits.
const COMMIT_TIME: Duration = seconds(2);

/// Bob has read some messages of Ada, has missed the next ones, and holds the last while he fetches them.
struct CatchingUp {
    ada: Member,
    bob: Member,
    author: Author,
    follower: Follower,
}

impl CatchingUp {
    fn new(world: &mut World, read: usize) -> Self {
        let [ada, mut bob] = public_room(world, [MEMORY, DISK]);
        // Bob's room comes from a file, so that a reload can take it away.
        bob.options.truncate(bob.options.len() - ["--room", ROOM].len());
        bob.options.extend(["--config".into(), "config".into()]);
        write_config(world, &bob, ROOM);
        let mut follower = bob.follow(world);
        let mut author = Author::new(&ada, 2000);
        author.publish(world, read);
        world.run_for(seconds(8));
        kill(world, &bob);
        author.publish(world, MISSED);
        world.run_for(seconds(10));
        world.link(ada.machine, bob.machine).bytes_per_second = 8000;
        bob.start(world);
        follower.resume(world);
        ada.wait_for_members(world, 1);
        author.publish(world, 1);
        wait_until_stored(world, &bob, read + 1);
        world.run_for(COMMIT_TIME);
        assert_eq!(author.read_by(world, &follower), lines(0..read));
        CatchingUp { ada, bob, author, follower }
    }

    /// Starts Bob again out of reach. His follower is back some time later.
    fn restart_alone(&mut self, world: &mut World) {
        let before = stored(world, &self.bob);
        kill(world, &self.bob);
        world.cut(self.ada.machine, self.bob.machine);
        self.bob.start(world);
        assert_eq!(stored(world, &self.bob), before, "the message after the hole is on the disk");
        world.run_for(seconds(10));
        self.follower.resume(world);
    }

    fn mend_link(&self, world: &mut World) {
        *world.link(self.ada.machine, self.bob.machine) = Link::default();
        meet(world, &self.bob, &self.ada);
    }

    #[track_caller]
    fn assert_nothing_is_lost(&self, world: &mut World) {
        self.mend_link(world);
        self.author.wait_for_reader(world, &self.follower);
        world.run_for(seconds(10));
        assert_eq!(self.author.read_by(world, &self.follower), lines(0..self.author.count));
    }
}

fn write_config(world: &World, member: &Member, room: &str) {
    let path = world.directory(member.machine).join("config");
    fs::write(path, format!("room {room}\n")).expect("the file is written");
}

#[test]
fn a_stop_leaves_the_hole_open() {
    simulate(|world| {
        let mut scene = CatchingUp::new(world, 1);
        restart(world, &scene.bob);
        scene.follower.resume(world);
        scene.assert_nothing_is_lost(world);
    });
}

#[test]
fn leaving_the_room_leaves_the_hole_open() {
    simulate(|world| {
        let scene = CatchingUp::new(world, 1);
        for room in ["attic", ROOM] {
            write_config(world, &scene.bob, room);
            world.ok(scene.bob.machine, json!({"cmd": "reload"}));
            assert_eq!(world.ok(scene.bob.machine, json!({"cmd": "whoami"})).list("rooms"), [room]);
            world.run_for(seconds(1));
        }
        scene.assert_nothing_is_lost(world);
    });
}

#[test]
fn a_stored_hole_stays_open_for_a_reader_that_is_back_before_the_neighbours() {
    for read in variants([0, 1]) {
        simulate(|world| {
            let mut scene = CatchingUp::new(world, read);
            scene.restart_alone(world);
            world.run_for(seconds(60));
            scene.assert_nothing_is_lost(world);
        });
    }
}

#[test]
fn a_stored_hole_is_a_gap_if_no_neighbour_comes_and_only_a_late_reader_gets_its_messages() {
    simulate(|world| {
        let mut scene = CatchingUp::new(world, 1);
        let mut late = follow_with(world, &scene.bob, json!({"since": 0, "late": true}));
        scene.restart_alone(world);
        late.resume(world);
        world.run_for(LONGEST_WAIT);
        let mut expected = vec![Line(0), Gap(MISSED), Line(MISSED + 1)];
        assert_eq!(scene.author.read_by(world, &scene.follower), expected);

        scene.restart_alone(world);
        scene.mend_link(world);
        // The late reader is slow, and resumes again and again between the late messages.
        for _ in 0..100 {
            late.resume(world);
            world.set_read_rate(late.client().expect("it is connected"), Some(100_000));
            world.run_for(Duration::from_millis(200));
        }
        scene.follower.resume(world);
        world.run_for(seconds(1));
        assert_eq!(scene.author.read_by(world, &scene.follower), expected);
        expected.extend((1..=MISSED).map(Unordered));
        assert_eq!(scene.author.read_by(world, &late), expected);
    });
}

#[test]
fn a_restart_leaves_the_hole_at_the_end_of_a_run_open() {
    simulate(|world| {
        let [ada, bob, cy] = public_room(world, [DIRECT, &[DIRECT, DISK].concat(), DIRECT]);
        separate(world, &bob, &cy);
        let mut follower = bob.follow(world);
        let mut author = Author::new(&ada, 0);
        author.publish(world, 1);
        author.wait_for_reader(world, &follower);
        world.stop(bob.machine);
        author.publish(world, 1);
        wait_until_stored(world, &cy, 2);
        world.stop(ada.machine);
        world.cut(ada.machine, cy.machine);

        // Only Cy has the last message of Ada's first run.
        ada.start(world);
        bob.start(world);
        follower.resume(world);
        author.publish(world, 1);
        wait_until_stored(world, &bob, 2);
        world.run_for(COMMIT_TIME);
        kill(world, &bob);
        world.cut(ada.machine, bob.machine);
        bob.start(world);
        assert_eq!(stored(world, &bob), 2, "the message after the hole is on the disk");
        world.run_for(seconds(10));
        follower.resume(world);
        world.run_for(seconds(10));
        meet(world, &ada, &cy);
        meet(world, &ada, &bob);
        author.wait_for_reader(world, &follower);
        assert_eq!(author.read_by(world, &follower), lines(0..3));
    });
}

#[test]
fn a_new_reader_is_notified_of_the_losses_of_an_author_that_was_out_of_reach_since_before_it_began() {
    for (has_crashed, gap) in variants([(true, UnknownGap), (false, Gap(1))]) {
        simulate(|world| {
            let [ada, bob, cy] = public_room(world, [DIRECT; 3]);
            separate(world, &ada, &bob);
            let mut author = Author::new(&ada, 0);
            author.publish(world, 1);
            world.run_for(seconds(10));
            kill(world, &bob);
            separate(world, &ada, &cy);
            bob.start(world);
            let mut readers = NewReaders::start(world, &bob);
            world.run_for(seconds(60));
            readers.absent.resume(world);
            readers.absent.disconnect(world);
            author.publish(world, 1);
            if has_crashed {
                world.cut_power(ada.machine);
            } else {
                world.stop(ada.machine);
            }
            ada.start(world);
            meet(world, &ada, &cy);
            world.poll_until("there is a gap", |world| !readers.present.gaps(world).is_empty());
            assert_eq!(readers.finish(world, &author), [gap]);
        });
    }
}

/// Two followers at one node that want no earlier messages. One of them is away until the end.
struct NewReaders {
    present: Follower,
    absent: Follower,
}

impl NewReaders {
    fn start(world: &mut World, member: &Member) -> Self {
        let present = follow_with(world, member, json!({}));
        let mut absent = follow_with(world, member, json!({}));
        absent.disconnect(world);
        NewReaders { present, absent }
    }

    /// Lets the node settle, resumes both followers, and returns what each of them has read.
    #[track_caller]
    fn finish(&mut self, world: &mut World, author: &Author) -> Vec<Read> {
        world.run_for(GAP_TIME);
        // The second round shows that nothing is reported again.
        for _ in 0..2 {
            self.absent.resume(world);
            self.present.resume(world);
            world.run_for(seconds(1));
        }
        let read = author.read_by(world, &self.present);
        assert_eq!(author.read_by(world, &self.absent), read, "the reader that was away");
        read
    }
}

#[test]
fn a_message_that_is_accepted_after_the_goodbye_counts_in_the_gap() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let follower = bob.follow(world);
        let mut author = Author::new(&ada, 16_000);
        world.pause(bob.machine);
        let waiting = loop {
            assert!(author.count < 500, "no message waits for Bob");
            let request = world.submit(ada.machine, author.next_command());
            if !world.run_until(Duration::from_millis(300), |world| !world.is_pending(request)) {
                break request;
            }
        };
        world.signal(ada.machine, libc::SIGTERM);
        world.run_for(Duration::from_millis(20));
        assert!(world.is_pending(waiting));
        // Bob reads on while Ada's goodbye is under way, so the waiting message leaves too.
        world.resume(bob.machine);
        assert!(world.wait_for_answer(waiting).is("ok"));
        world.cut(ada.machine, bob.machine);
        world.wait_until("ada has ended", |world| !world.is_running(ada.machine));
        world.run_for(seconds(60));

        ada.start(world);
        meet(world, &ada, &bob);
        world.poll_until("there is a gap", |world| !follower.gaps(world).is_empty());
        let read = author.read_by(world, &follower);
        let received = indices(&read).len();
        assert_eq!(read, [lines(0..received), vec![Gap(author.count - received)]].concat());
    });
}

/// Lets Ada publish `large` large messages, and then `count` of which Bob gets only those that are not `is_missing`.
///
/// Bob fetches from Cy, whose small disk has a share for an author's chat and another for its values. The missing messages
/// are values, and further values push them out of that share.
fn with_holes(
    world: &mut World,
    large: usize,
    count: usize,
    padding: usize,
    is_missing: impl Fn(usize) -> bool,
) -> ([Member; 2], Author, Follower) {
    let small_disk = [DIRECT, DISK, &["--keep-disk", "1M", "--keep-bytes", "64K", "--sync", "lazy"]].concat();
    let [ada, bob, cy] = public_room(world, [DIRECT, &[DIRECT, DISK].concat(), &small_disk]);
    let follower = bob.follow(world);
    let mut author = Author::new(&ada, 16_000);
    author.publish(world, large);
    wait_until_stored(world, &bob, large);
    separate(world, &ada, &bob);
    separate(world, &bob, &cy);
    author.padding = padding;
    for index in 0..count {
        let mut command = author.next_command();
        if !is_missing(index) {
            command.as_object_mut().expect("a command is an object").remove("subject");
        }
        world.ok(ada.machine, command);
    }
    author.padding = 16_000;
    author.publish(world, 70);
    world.run_for(seconds(5));
    world.stop(cy.machine);
    world.cut(ada.machine, cy.machine);
    cy.start(world);
    meet(world, &bob, &cy);
    let kept = stored(world, &cy);
    wait_until_stored(world, &bob, large + kept);
    let chat = world.ok(bob.machine, json!({"cmd": "history", "limit": 1000}));
    assert_eq!(chat.list("messages").len(), (0..count).filter(|index| !is_missing(*index)).count());
    assert!(kept < chat.list("messages").len() + 70, "Cy has dropped no values");
    ([ada, bob], author, follower)
}

#[test]
fn every_hole_is_filled_if_only_every_second_message_has_come() {
    simulate(|world| {
        let ([ada, bob], author, follower) = with_holes(world, 0, MISSED, 0, |index| index % 2 == 1);
        meet(world, &ada, &bob);
        assert_eq!(author.wait_for_reader(world, &follower), lines(0..author.count));
    });
}

#[test]
fn a_slow_reader_of_the_disk_does_not_stall_at_messages_that_came_late() {
    const BYTES_PER_SECOND: usize = 200_000;
    simulate(|world| {
        // The large messages at the start fill the reader's socket before it reaches the first late one.
        let ([ada, bob], author, mut first) = with_holes(world, 25, 200, 700, |index| index % 20 == 10);
        assert_eq!(gaps(&author.wait_for_reader(world, &first))[..10], [Gap(1); 10]);
        first.disconnect(world);
        meet(world, &ada, &bob);
        wait_until_stored(world, &bob, author.count);
        // Any other event would end a stall, so the node has to be idle.
        world.stop(ada.machine);
        world.run_for(seconds(5));

        let mut slow = Follower::new(bob.machine, json!({"room": ROOM, "since": 0}));
        slow.reconnect(world);
        world.set_read_rate(slow.client().expect("it is connected"), Some(BYTES_PER_SECOND));
        let start = world.now();
        assert_eq!(indices(&author.wait_for_reader(world, &slow)), Vec::from_iter(0..author.count));
        let bytes: usize = slow.events(world).map(|event| event.to_string().len() + 1).sum();
        let reading = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND as f64);
        let elapsed = slow.events(world).last().expect("there are messages").time - start;
        // A slow client of the simulation reads four times a second.
        assert!(elapsed < reading + Duration::from_millis(500), "{bytes} bytes have taken {elapsed:?}");
    });
}
