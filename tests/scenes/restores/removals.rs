//! Neither a restore nor the loss of the file `removed` lets a removed device in.

use std::fs;

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{World, serde_json::json};

use super::{back_up, restore};
use crate::{
    courier::{restart, reunite, wait_until_alone},
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate, variants,
};

const FORWARDED_PORT: u16 = 7000;

/// A member that the configuration of the Pi permits to use a port of its own there.
struct Device {
    member: Member,
    /// Accepts a connection at that port, and returns whether there was one.
    accept: Box<dyn Fn(&mut World) -> bool>,
}

impl Device {
    /// Whether a new connection reaches the port, or an earlier one has done so since the last call.
    fn gets_in(&self, world: &mut World) -> bool {
        world.connect_to_port(self.member.machine, FORWARDED_PORT).expect("the node listens");
        world.run_for(seconds(3));
        let has_got_in = (self.accept)(world);
        while (self.accept)(world) {}
        has_got_in
    }

    fn id(&self, world: &World) -> String {
        world.peer_id(self.member.machine).into()
    }

    fn go_away(&self, world: &mut World) {
        world.set_isolated(self.member.machine, true);
        wait_until_alone(world, &self.member);
    }
}

/// Starts a Pi, and two devices in its room.
fn home(world: &mut World) -> (Member, [Device; 2]) {
    let [mut pi, laptop, desk] = private_room(world, [MEMORY; 3]);
    world.run_for(seconds(5));
    let devices = [(laptop, 7001), (desk, 7002)].map(|(mut member, port)| {
        pi.options
            .extend(["--allow-forward".into(), format!("{port} from {}", world.peer_id(member.machine))]);
        let forward = format!("{FORWARDED_PORT} {}:{port}", world.peer_id(pi.machine));
        member.options.extend(["--forward".into(), forward]);
        restart(world, &member);
        let server = world.listen(pi.machine, port);
        Device { member, accept: Box::new(move |world| world.accept(&server).is_some()) }
    });
    restart(world, &pi);
    pi.wait_for_members(world, 2);
    assert!(devices.iter().all(|device| device.gets_in(world)));
    (pi, devices)
}

/// Lets the devices connect to the Pi, and returns which of them get in.
fn who_gets_in(world: &mut World, pi: &Member, devices: &[Device; 2]) -> [bool; 2] {
    for device in devices {
        reunite(world, &device.member, pi);
    }
    world.run_for(seconds(15));
    devices.each_ref().map(|device| device.gets_in(world))
}

fn remove_and_restore(world: &mut World, seed: u64) {
    let mut random = Rng::with_seed(seed);
    let (pi, devices) = home(world);
    let [laptop, desk] = &devices;
    back_up(world, &pi);
    // A thief's laptop does not pass on the news of its removal.
    if seed.is_multiple_of(2) {
        laptop.go_away(world);
    }
    world.ok(pi.machine, json!({"cmd": "remove", "peerId": laptop.id(world)}));
    world.run_for(seconds(5));
    for round in 0..effort(1, 2) {
        desk.go_away(world);
        world.kill(pi.machine);
        restore(world, &pi, round == 0 || random.bool());
        for _ in 0..random.usize(1..effort(2, 4)) {
            world.kill(pi.machine);
            pi.start(world);
            reunite(world, &laptop.member, &pi);
            for _ in 0..random.usize(1..5) {
                assert!(!laptop.gets_in(world), "seed {seed}: it is the first to connect");
            }
        }
        // A backup that is made during the wait must not end it.
        if random.bool() {
            back_up(world, &pi);
        }
        assert_eq!(who_gets_in(world, &pi, &devices), [false, true], "seed {seed}");
        // A laptop that knows of its removal has told an earlier start, and a later backup has it too.
        let is_news = round == 0 && seed.is_multiple_of(2);
        let advice = format!("'warren allow {} ", laptop.id(world));
        assert!(!is_news || world.has_logged(pi.machine, &advice), "seed {seed}");
        restart(world, &pi);
        assert_eq!(who_gets_in(world, &pi, &devices), [false, true], "seed {seed}");
    }
    world.ok(pi.machine, json!({"cmd": "allow", "peer": laptop.id(world), "rights": "22"}));
    world.stop(pi.machine);
    pi.start(world);
    assert_eq!(who_gets_in(world, &pi, &devices), [true, true], "seed {seed}");
}

#[test]
fn a_device_that_was_removed_after_the_backup_gets_nothing_until_it_is_let_in() {
    for seed in 0..effort(1, 12) {
        simulate(|world| remove_and_restore(world, seed));
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_an_owner_gets_in_although_no_other_member_is_online() {
    simulate(|world| {
        let (pi, [laptop, desk]) = home(world);
        back_up(world, &pi);
        world.kill(desk.member.machine);
        world.kill(pi.machine);
        restore(world, &pi, true);
        pi.start(world);
        reunite(world, &laptop.member, &pi);
        assert!(!laptop.gets_in(world) && world.has_logged(pi.machine, "for at most 5 minutes"));
        world.run_for(seconds(300));
        assert!(laptop.gets_in(world));
        restart(world, &pi);
        reunite(world, &laptop.member, &pi);
        assert!(laptop.gets_in(world));
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_removed_device_that_has_outwaited_the_doubts_is_shut_out_when_a_member_arrives() {
    for has_old_clock in [false, true] {
        simulate(|world| {
            let (pi, devices) = home(world);
            let [laptop, desk] = &devices;
            back_up(world, &pi);
            let backup_time = world.true_time();
            laptop.go_away(world);
            world.run_for(seconds(900));
            world.ok(pi.machine, json!({"cmd": "remove", "peerId": laptop.id(world)}));
            world.run_for(seconds(5));
            desk.go_away(world);
            world.kill(pi.machine);
            restore(world, &pi, true);
            if has_old_clock {
                world.set_wall_clock(pi.machine, backup_time);
            }
            pi.start(world);
            reunite(world, &laptop.member, &pi);
            world.run_for(seconds(305));
            assert!(laptop.gets_in(world));
            assert_eq!(who_gets_in(world, &pi, &devices), [false, true], "old clock: {has_old_clock}");
        });
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_removal_from_a_room_before_the_backup_or_after_the_restore_ends_no_permission() {
    simulate(|world| {
        let (pi, devices) = home(world);
        let [laptop, desk] = devices.each_ref().map(|device| device.id(world));
        world.ok(pi.machine, json!({"cmd": "remove", "room": ROOM, "peerId": laptop}));
        back_up(world, &pi);
        world.kill(pi.machine);
        restore(world, &pi, true);
        pi.start(world);
        assert_eq!(who_gets_in(world, &pi, &devices), [true, true]);
        world.ok(pi.machine, json!({"cmd": "remove", "room": ROOM, "peerId": desk}));
        restart(world, &pi);
        assert_eq!(who_gets_in(world, &pi, &devices), [true, true]);
    });
}

#[test]
fn a_removal_holds_while_one_of_its_two_files_is_missing_damaged_or_unreadable() {
    simulate(|world| {
        let (pi, devices) = home(world);
        world.ok(pi.machine, json!({"cmd": "remove", "peerId": devices[0].id(world)}));
        let state = world.directory(pi.machine).join("state");
        let mishaps = [("removed.copy", "missing"), ("removed", "missing"), ("removed", "zeros")];
        // A folder cannot be read, and stays.
        for (name, mishap) in variants(mishaps).chain([("removed", "folder")]) {
            world.stop(pi.machine);
            let path = state.join(name);
            fs::remove_file(&path).expect("the node has written it");
            match mishap {
                "zeros" => fs::write(path, [0; 100]).expect("a file"),
                "folder" => fs::create_dir(path).expect("a folder"),
                _ => {}
            }
            pi.start(world);
            assert_eq!(who_gets_in(world, &pi, &devices), [false, true], "{name}: {mishap}");
        }
    });
}
