//! What outlasts a restart: the record of how a run has ended, and with a disk all acknowledged messages.

use std::time::Duration;

use warren_sim::{CrashPoint, Errno, Follower, World, serde_json::json};

use crate::{
    numbered::{Author, follow_with, has_fault, link_down, meet, number_of, numbers_read, restart, stored},
    room::{Member, ROOM, private_room, seconds},
    simulate,
    topology::linked_room,
};

/// The memory holds about 30 of the sensor's messages.
const MEMORY: &[&str] = &["--no-remember", "--keep-bytes", "64K"];
const DISK: &[&str] = &["--history", "history", "--keep-bytes", "64K"];

const DAY: Duration = seconds(24 * 3600);

/// A sensor that sends numbered messages, and a collector that follows them.
struct Site {
    sensor: Member,
    collector: Member,
    writer: Author,
    follower: Follower,
}

impl Site {
    /// Starts both nodes, and lets the sensor deliver two messages.
    fn connected(world: &mut World, options: &[&str]) -> Self {
        Site::in_room(world, options, false)
    }

    fn in_room(world: &mut World, options: &[&str], is_private: bool) -> Self {
        let mut members = linked_room(world, &[options; 2], &[[0, 1]], is_private);
        let collector = members.remove(1);
        let sensor = members.remove(0);
        let mut site = Site {
            writer: Author::in_chat(&sensor, 2000),
            follower: collector.follow(world),
            sensor,
            collector,
        };
        world.run_for(seconds(10));
        site.send(world, 2);
        site
    }

    /// Like [`Site::connected`], but then cuts the link.
    fn apart(world: &mut World, options: &[&str]) -> Self {
        let site = Site::connected(world, options);
        link_down(world, &site.sensor, &site.collector);
        site
    }

    fn send(&mut self, world: &mut World, count: usize) {
        self.writer.publish_burst(world, count);
        world.run_for(seconds(1) / 2);
    }

    /// Restores the link, and returns the numbers of all messages and the sizes of all gaps that the follower then has.
    fn reunite(&mut self, world: &mut World) -> (Vec<usize>, Vec<u64>) {
        if !self.follower.is_following(world) {
            self.follower.resume(world);
        }
        meet(world, &self.sensor, &self.collector);
        // This is twice the time for which a node waits before it reports a gap.
        world.run_for(seconds(40));
        let gaps = self.follower.gaps(world).into_iter().map(|gap| gap["count"].as_u64().expect("a count"));
        (numbers_read(world, &self.follower), gaps.collect())
    }

    /// Returns a figure of the sensor's history from its status.
    fn sensor_history(&self, world: &mut World, field: &str) -> u64 {
        let status = world.ok(self.sensor.machine, json!({"cmd": "status"}));
        status["histories"][0][field].as_u64().expect("the status has the figure")
    }
}

fn crash(world: &mut World, member: &Member) {
    world.cut_power(member.machine);
    member.start(world);
}

/// Shuts a machine down, and boots it with a clock that is so far ahead.
fn reboot_with_clock_ahead(world: &mut World, member: &Member, ahead: Duration) {
    world.stop(member.machine);
    world.sync_disk(member.machine);
    world.cut_power(member.machine);
    world.set_wall_clock(member.machine, world.true_time() + ahead);
    member.start(world);
}

#[test]
fn messages_lost_in_a_stop_are_reported_exactly_and_those_of_a_crash_as_unknown() {
    simulate(|world| {
        let mut site = Site::apart(world, MEMORY);
        for count in [20, 5] {
            site.send(world, count);
            restart(world, &site.sensor);
        }
        site.send(world, 3);
        crash(world, &site.sensor);
        site.send(world, 1);
        assert_eq!(site.reunite(world), (vec![0, 1, 30], vec![20, 5, 0]));
        restart(world, &site.collector);
        assert_eq!(site.reunite(world), (vec![0, 1, 30], vec![20, 5, 0]), "no gap is reported twice");
    });
}

#[test]
fn messages_count_as_queued_until_a_member_has_fetched_them() {
    simulate(|world| {
        let mut site = Site::apart(world, MEMORY);
        site.send(world, 7);
        assert_eq!(site.sensor_history(world, "queued"), 7);
        assert_eq!(site.reunite(world), (Vec::from_iter(0..9), vec![]));
        assert_eq!(site.sensor_history(world, "queued"), 0);
    });
}

#[test]
fn a_disk_holds_more_than_the_memory_through_power_cuts_at_both_ends() {
    simulate(|world| {
        let mut site = Site::apart(world, DISK);
        for _ in 0..2 {
            site.send(world, 300);
            crash(world, &site.sensor);
            crash(world, &site.collector);
        }
        assert_eq!(site.sensor_history(world, "queued"), 600);
        site.follower.resume(world);
        world.set_read_rate(site.follower.client().expect("it is connected"), Some(100_000));
        assert_eq!(site.reunite(world), (Vec::from_iter(0..602), vec![]));
    });
}

#[test]
fn a_member_that_returns_after_more_than_its_keep_gets_what_another_has_kept() {
    simulate(|world| {
        let mut site = Site::apart(world, DISK);
        site.send(world, 3);
        for member in [&site.sensor, &site.collector] {
            reboot_with_clock_ahead(world, member, 5 * DAY);
        }
        assert_eq!(site.reunite(world), (Vec::from_iter(0..5), vec![]));
    });
}

#[test]
fn the_time_between_two_starts_deletes_no_message_even_if_another_clock_confirms_it() {
    for is_confirmed in [false, true] {
        simulate(|world| {
            let mut site = Site::apart(world, DISK);
            reboot_with_clock_ahead(world, &site.sensor, 5 * DAY);
            if is_confirmed {
                reboot_with_clock_ahead(world, &site.collector, 5 * DAY);
            }
            site.reunite(world);
            // A node expires messages soon after its start, and then every ten minutes.
            world.run_for(seconds(600));
            assert_eq!(site.sensor_history(world, "messages"), 2);
        });
    }
}

#[test]
fn runs_that_a_cursor_has_forgotten_are_no_gaps() {
    simulate(|world| {
        let mut site = Site::connected(world, MEMORY);
        for _ in 0..12 {
            restart(world, &site.sensor);
            world.run_for(seconds(3));
            site.send(world, 1);
        }
        site.follower = site.collector.follow(world);
        assert_eq!(site.reunite(world), (Vec::from_iter(0..14), vec![]));
    });
}

#[test]
fn a_client_that_keeps_only_an_authors_last_position_gets_no_message_twice_and_no_gap() {
    for resumes_before_restart in [false, true] {
        simulate(|world| {
            let mut site = Site::connected(world, MEMORY);
            site.follower.resume(world);
            let answered = site.follower.cursor(world).expect("the answer has a cursor");
            for _ in 0..3 {
                site.send(world, 2);
                restart(world, &site.sensor);
                world.run_for(seconds(10));
            }
            assert_eq!(numbers_read(world, &site.follower), Vec::from_iter(0..8));
            assert!(site.follower.gaps(world).is_empty());
            let last = site.follower.events(world).last().expect("it has read messages");
            let cursor = format!("{answered} {}", last.text("position"));
            site.follower.disconnect(world);
            site.follower = Follower::new(site.collector.machine, json!({"room": ROOM, "cursor": cursor}));
            if resumes_before_restart {
                site.follower.resume(world);
                world.run_for(seconds(1));
            }
            restart(world, &site.collector);
            site.follower.resume(world);
            site.send(world, 1);
            assert_eq!(site.reunite(world), (vec![8], vec![]));
        });
    }
}

#[test]
fn messages_that_a_node_loses_in_a_crash_and_fetches_again_are_read_once() {
    simulate(|world| {
        let mut site = Site::connected(world, &["--history", "history", "--sync", "lazy"]);
        crash(world, &site.collector);
        site.reunite(world);
        let mut own = Author::in_chat(&site.collector, 0);
        site.follower = follow_with(world, &site.collector, json!({}));
        own.publish_burst(world, 2);
        world.run_for(seconds(1) / 2);
        assert_eq!(numbers_read(world, &site.follower), [0, 1]);

        world.cut(site.sensor.machine, site.collector.machine);
        crash(world, &site.collector);
        assert_eq!(stored(world, &site.collector), 2, "only the sensor's messages were synced");
        // The second answer covers the gap for the crash, so the cursor after it has a single position appended.
        for _ in 0..2 {
            site.follower.resume(world);
            world.run_for(seconds(30));
        }
        own.publish_burst(world, 1);
        world.run_for(seconds(1));
        site.follower.resume(world);
        assert_eq!(site.reunite(world).0, [0, 1, 2]);
        assert_eq!(stored(world, &site.collector), 5, "the lost messages are back");
    });
}

#[test]
fn a_message_from_during_a_stop_is_shown_once_if_the_disk_comes_late() {
    simulate(|world| {
        let mut site = Site::connected(world, DISK);
        let collector = site.collector.machine;
        let count_shown = |world: &World| {
            world.node_events(collector).iter().filter(|event| number_of(event) == Some(2)).count()
        };
        world.change_link(site.sensor.machine, collector, |link| link.delay = Duration::from_millis(60));
        // The node stores this message, but gives it no place in its log while it stops.
        site.writer.submit(world, 1);
        world.stop(collector);

        world.disk_faults(collector).error = Some(Errno::IO);
        site.collector.start(world);
        world.wait_until("the message is fetched again", |world| count_shown(world) == 1);
        world.disk_faults(collector).error = None;
        world.poll_until("the disk is back", |world| !has_fault(world, &site.collector, "not_stored"));
        assert_eq!(count_shown(world), 1);
        restart(world, &site.collector);
        assert_eq!(site.reunite(world), (vec![0, 1, 2], vec![]));
        assert_eq!(count_shown(world), 1);
    });
}

#[test]
fn a_reader_waits_for_the_messages_of_an_author_whose_disk_comes_late() {
    simulate(|world| {
        let mut site = Site::in_room(world, DISK, true);
        let sensor = site.sensor.machine;
        link_down(world, &site.sensor, &site.collector);
        site.send(world, 3);
        world.stop(sensor);

        world.disk_faults(sensor).error = Some(Errno::IO);
        site.sensor.start(world);
        meet(world, &site.collector, &site.sensor);
        world.run_for(seconds(10));
        world.disk_faults(sensor).error = None;
        world.poll_until("the disk is back", |world| !has_fault(world, &site.sensor, "not_stored"));
        assert_eq!(site.reunite(world), (Vec::from_iter(0..5), vec![]));
    });
}

#[test]
fn a_new_reader_gets_no_gap_for_a_former_run_of_its_own_node() {
    simulate(|world| {
        let mut site = Site::in_room(world, MEMORY, true);
        world.stop(site.sensor.machine);
        restart(world, &site.collector);
        world.run_for(seconds(5));

        // The reader begins in the same millisecond as the new run.
        site.sensor.start(world);
        site.writer.submit(world, 1);
        let mut follower = follow_with(world, &site.sensor, json!({"late": true}));
        world.run_for(seconds(2));
        follower.resume(world);
        world.run_for(seconds(40));
        assert_eq!(follower.gaps(world).len(), 0);
    });
}

#[test]
fn a_crash_before_the_first_message_of_a_run_is_stored_causes_no_gap() {
    /// More calls than it takes to note a new run and to commit its first message.
    const DISK_CALLS: u32 = 16;
    simulate(|world| {
        let mut site = Site::apart(world, DISK);
        let sensor = site.sensor.machine;
        restart(world, &site.sensor);
        // The first crashes all come before a commit, and are more than a node lists.
        for calls in [DISK_CALLS / 2; 10].into_iter().chain(1..=DISK_CALLS) {
            world.run_for(seconds(1));
            world.set_crash_point(sensor, Some(CrashPoint::AfterDiskCalls(calls)));
            site.writer.submit(world, 1);
            world.run_for(seconds(1));
            world.kill(sensor);
            site.sensor.start(world);
        }
        site.send(world, 1);
        let (numbers, gaps) = site.reunite(world);
        assert!(numbers.len() < DISK_CALLS as usize + 3, "no crash has come before a commit");
        assert_eq!(gaps, [0; 0]);
    });
}

#[test]
fn messages_of_a_clock_that_was_years_ahead_come_before_the_later_ones() {
    simulate(|world| {
        let mut site = Site::apart(world, MEMORY);
        reboot_with_clock_ahead(world, &site.sensor, 3 * 365 * DAY);
        site.send(world, 3);
        world.set_wall_clock(site.sensor.machine, world.true_time());
        site.send(world, 3);
        assert_eq!(site.reunite(world), (Vec::from_iter(0..8), vec![]));
    });
}

#[test]
fn a_crash_is_reported_once_however_often_the_reader_loses_power() {
    simulate(|world| {
        let mut site = Site::apart(world, MEMORY);
        crash(world, &site.sensor);
        for _ in 0..3 {
            assert_eq!(site.reunite(world), (vec![0, 1], vec![0]));
            crash(world, &site.collector);
        }
    });
}

#[test]
fn the_runs_in_a_deleted_private_room_do_not_delay_the_readers_of_its_namesake() {
    for (is_private, restarts) in [(false, false), (false, true), (true, false)] {
        simulate(|world| {
            let [_owner, mut bob] = private_room(world, [DISK; 2]);
            let stranger = world.add_machine("stranger");
            world.start(stranger, &["--tcp-only", "--dht", "off"]);
            let namesake = if is_private {
                let answer = world.ok(stranger, json!({"cmd": "invite", "room": ROOM, "role": "member"}));
                answer.text("invitation").to_owned()
            } else {
                world.ok(stranger, json!({"cmd": "join", "room": ROOM}));
                ROOM.to_owned()
            };
            let mut follower = Follower::new(stranger, json!({"room": ROOM}));
            follower.resume(world);
            world.run_for(seconds(1));
            bob.publish(world, "private");
            world.ok(bob.machine, json!({"cmd": "leave", "room": ROOM, "delete": true}));
            if restarts {
                bob.options =
                    ["--tcp-only", "--dht", "off"].iter().chain(DISK).map(|word| word.to_string()).collect();
                restart(world, &bob);
            }
            world.ok(bob.machine, json!({"cmd": "join", "room": namesake}));
            world.ok(bob.machine, json!({"cmd": "connect", "addr": world.address(stranger)}));
            bob.wait_for_members(world, 1);
            let sent = bob.publish(world, "new").time;
            world.wait_until("the message arrives", |world| !follower.texts(world).is_empty());
            assert!(world.now() < sent + seconds(3), "it took {:?}", world.now() - sent);
            world.run_for(seconds(60));
            assert_eq!(follower.texts(world), ["new"]);
            assert!(follower.gaps(world).is_empty(), "{:?}", follower.gaps(world));
        });
    }
}
