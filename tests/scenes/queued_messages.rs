//! A sensor queues messages while it is cut off, and returns just after a reader's node has started.

mod full_disks;
mod long_outages;

use warren_sim::{Follower, World, serde_json::json};

use crate::{
    room::{DISK, ROOM, private_room, seconds},
    simulate,
};

/// The default: a node that remembers its rooms, and has its history in memory.
const NO_DISK: &[&str] = &[];

enum End {
    Stop,
    /// The kernel may still send what the node has written to its sockets.
    Crash,
    PowerCut,
}

struct Scene {
    sensor_options: &'static [&'static str],
    reader_options: &'static [&'static str],
    restarts_reader: bool,
    sensor_end: End,
    /// For how long the sensor stays away after it has queued its messages.
    absence_seconds: u64,
    queued: usize,
    message_bytes: usize,
}

const SCENE: Scene = Scene {
    sensor_options: DISK,
    reader_options: NO_DISK,
    restarts_reader: true,
    sensor_end: End::Crash,
    absence_seconds: 0,
    queued: 5,
    message_bytes: 1,
};

impl Scene {
    fn queue(&self) -> impl Iterator<Item = String> {
        (1..=self.queued).map(|number| format!("{number:0width$}", width = self.message_bytes))
    }

    /// Returns the reader when it has got the sensor's first message after the restart.
    fn play(&self, world: &mut World) -> Follower {
        let [hub, sensor, reader] = private_room(world, [DISK, self.sensor_options, self.reader_options]);
        let witnesses = [hub.follow(world), reader.follow(world)];
        sensor.publish(world, "before");
        world.wait_until("all have the first message", |world| {
            witnesses.iter().all(|witness| witness.texts(world) == ["before"])
        });
        world.set_isolated(sensor.machine, true);

        // The hub is paused, so that the reader begins before its node fetches the start of the sensor's run.
        if self.restarts_reader {
            world.stop(reader.machine);
            world.pause(hub.machine);
            reader.start(world);
        }
        let mut follower = Follower::new(reader.machine, json!({"room": ROOM}));
        follower.resume(world);
        world.resume(hub.machine);
        world.poll_until("the reader's node has the first message", |world| {
            let history = world.ok(reader.machine, json!({"cmd": "history", "room": ROOM, "subject": "log"}));
            !history.list("messages").is_empty()
        });

        for text in self.queue() {
            sensor.publish(world, &text);
        }
        match self.sensor_end {
            End::Stop => assert!(world.stop(sensor.machine).success()),
            End::Crash => world.kill(sensor.machine),
            End::PowerCut => world.cut_power(sensor.machine),
        }
        world.run_for(seconds(self.absence_seconds));
        world.set_isolated(sensor.machine, false);
        sensor.start(world);
        sensor.wait_for_members(world, 2);
        world.run_for(seconds(1));
        sensor.publish(world, "after");
        world.wait_until("the last message arrives", |world| {
            follower.texts(world).iter().any(|text| text == "after")
        });
        follower
    }

    fn assert_delivery(&self) {
        simulate(|world| {
            let follower = self.play(world);
            assert!(follower.gaps(world).is_empty(), "{:?}", follower.gaps(world));
            let expected: Vec<_> = self.queue().chain(["after".into()]).collect();
            assert_eq!(follower.texts(world), expected);
        });
    }
}

#[test]
fn a_new_reader_gets_what_was_queued_before_a_crash() {
    SCENE.assert_delivery();
}

#[test]
fn a_new_reader_gets_what_was_queued_before_a_stop() {
    Scene { sensor_end: End::Stop, ..SCENE }.assert_delivery();
}

#[test]
fn a_reader_whose_node_has_run_all_along_gets_what_was_queued() {
    Scene { restarts_reader: false, ..SCENE }.assert_delivery();
}

#[test]
fn a_reader_with_a_disk_gets_what_was_queued() {
    Scene { reader_options: DISK, ..SCENE }.assert_delivery();
}

#[test]
fn a_new_reader_gets_a_queue_that_is_larger_than_its_history() {
    let reader_options = &["--keep-bytes", "64K"];
    Scene { reader_options, absence_seconds: 1, queued: 40, message_bytes: 3000, ..SCENE }.assert_delivery();
}

#[test]
fn a_new_reader_gets_no_gap_if_nothing_was_queued() {
    Scene { queued: 0, ..SCENE }.assert_delivery();
    Scene { queued: 0, sensor_options: NO_DISK, sensor_end: End::Stop, ..SCENE }.assert_delivery();
}

#[test]
fn a_new_reader_gets_a_gap_for_a_queue_that_was_lost_in_a_crash() {
    simulate(|world| {
        // Packets that are still on their way would arrive if the link returned at once.
        let scene = Scene { sensor_options: NO_DISK, sensor_end: End::PowerCut, absence_seconds: 1, ..SCENE };
        let follower = scene.play(world);
        assert_eq!(follower.texts(world), ["after"]);
        let counts: Vec<_> = follower.gaps(world).iter().map(|gap| gap["count"].as_u64()).collect();
        assert_eq!(counts, [Some(0)]);
    });
}
