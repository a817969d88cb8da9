//! One board has one holder. Bob holds it while ada waits, and a seed draws the faults that he meets.
//!
//! Whenever ada has the board, no process of bob's command may run. A fault of less than ten minutes must not end his hold.

use std::time::{Duration, SystemTime};

use fastrand::Rng;
use rustix::process::{Pid, test_kill_process};
use warren_base::testing::effort;
use warren_sim::{CommandId, World, serde_json::json};

use crate::room::{Member, private_room, seconds};

/// Prints the IDs of two processes that ignore SIGTERM, and exits at the end of its input.
const COMMAND: &str = "trap '' TERM; sleep 99999 & echo $$ $!; read line; exit 0";

/// How long a board keeps a silent hold.
const SILENT_HOLD: Duration = seconds(630);

/// Enough for two nodes to find each other again.
const RECOVERY: Duration = seconds(40);

/// Enough for a holder to stop its command, and for the next one to start.
const HANDOVER: Duration = seconds(10);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Cut,
    /// The board is off for half of the time. Then it runs with a wrong clock, and only ada can reach it.
    Reboot,
    Suspension,
    /// Bob's node is stopped, while his command runs on.
    Pause,
}

const FAULTS: [Fault; 4] = [Fault::Reboot, Fault::Cut, Fault::Suspension, Fault::Pause];

struct Scene<'a> {
    world: &'a mut World,
    rng: Rng,
    ada: Member,
    bob: Member,
    board: Member,
    hold: CommandId,
    processes: Vec<Pid>,
    waiting: CommandId,
}

impl<'a> Scene<'a> {
    fn new(world: &'a mut World, seed: u64, board_options: &[&str]) -> Self {
        let options = [&["--allow-exec", "room den", "--unconfined-jobs"], board_options].concat();
        let [ada, bob, board] = private_room(world, [&[], &[], &options]);
        let hold = world.spawn_command(bob.machine, &["hold", "--wait", "1min", "sh", "-c", COMMAND]);
        world.wait_until("bob has the board", |world| !world.output(hold).stdout.is_empty());
        let numbers = world.output(hold).stdout[0].split(' ');
        let processes =
            numbers.map(|number| number.parse().ok().and_then(Pid::from_raw).expect("an ID")).collect();
        let waiting =
            world.spawn_command(ada.machine, &["hold", "--wait", "1d", "sh", "-c", "echo held; read line"]);
        world.wait_until("ada waits", |world| world.output(waiting).stderr.concat().contains("held: cy"));
        Scene { world, rng: Rng::with_seed(seed), ada, bob, board, hold, processes, waiting }
    }

    fn is_command_running(&self) -> bool {
        self.processes.iter().any(|pid| test_kill_process(*pid).is_ok())
    }

    /// Lets time pass, but only until ada has the board. Returns whether she has.
    fn wait_for_ada(&mut self, time: Duration) -> bool {
        let waiting = self.waiting;
        self.world.run_until(time, |world| !world.output(waiting).stdout.is_empty())
    }

    #[track_caller]
    fn assert_held_for(&mut self, time: Duration) {
        assert!(!self.wait_for_ada(time), "ada has got the board");
        assert!(self.is_command_running(), "bob's command was stopped");
    }

    #[track_caller]
    fn assert_handover_within(&mut self, time: Duration) {
        assert!(self.wait_for_ada(time), "ada still waits");
        assert!(!self.is_command_running(), "bob's command runs while ada has the board");
    }

    #[track_caller]
    fn assert_exit(&mut self, code: i32, message: &str) {
        let output = self.world.wait_for_command(self.hold);
        assert!(output.code() == Some(code) && output.stderr.concat().contains(message), "{output:?}");
    }

    /// Begins a fault. A reboot keeps the board off for `downtime`.
    fn begin(&mut self, fault: Fault, downtime: Duration) {
        match fault {
            Fault::Cut => self.world.set_isolated(self.bob.machine, true),
            Fault::Reboot => {
                if self.rng.bool() {
                    self.world.stop(self.board.machine);
                }
                self.world.cut_power(self.board.machine);
                self.world.cut(self.bob.machine, self.board.machine);
                self.assert_held_for(downtime);
                let next_year = self.world.true_time() + seconds(365 * 86_400);
                let clock = if self.rng.bool() { next_year } else { SystemTime::UNIX_EPOCH };
                self.world.set_wall_clock(self.board.machine, clock);
                self.board.start(self.world);
            }
            Fault::Suspension => self.world.suspend(self.bob.machine),
            Fault::Pause => self.world.pause(self.bob.machine),
        }
    }

    fn end(&mut self, fault: Fault) {
        match fault {
            Fault::Cut | Fault::Reboot => self.world.set_isolated(self.bob.machine, false),
            Fault::Suspension => self.world.wake(self.bob.machine),
            Fault::Pause => self.world.resume(self.bob.machine),
        }
    }

    fn survive(&mut self, fault: Fault, time: Duration) {
        self.begin(fault, time / 2);
        self.assert_held_for(time / 2);
        self.end(fault);
        self.assert_held_for(RECOVERY);
    }

    /// Lets a fault last until the board has freed itself.
    fn succumb(&mut self, fault: Fault) {
        self.begin(fault, seconds(5));
        self.assert_held_for(seconds(580));
        let rest = SILENT_HOLD - seconds(580) + RECOVERY;
        if fault == Fault::Suspension {
            assert!(self.wait_for_ada(rest), "ada still waits");
            // Only his own clock can tell bob that his hold is lost.
            self.world.set_isolated(self.bob.machine, true);
            self.end(fault);
            self.world.run_for(Duration::from_millis(200));
        }
        self.assert_handover_within(rest);
        self.assert_exit(125, "has ended, because");
    }
}

fn simulate_seeds(count: u64, scene: impl Fn(&mut World, u64) + Sync) {
    for seed in warren_sim::seeds(0..count) {
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, |world| scene(world, seed));
    }
}

#[test]
fn a_hold_survives_short_faults_and_then_frees_the_board_at_once() {
    simulate_seeds(effort(1, 20), |world, seed| {
        let mut scene = Scene::new(world, seed, &[]);
        let mut faults = FAULTS;
        scene.rng.shuffle(&mut faults);
        for fault in faults {
            let time = seconds(scene.rng.u64(effort(45..60, 0..540)));
            scene.survive(fault, time);
        }
        scene.world.close_input(scene.hold);
        scene.assert_handover_within(HANDOVER);
        scene.assert_exit(0, "");
    });
}

#[test]
fn a_command_stops_before_the_board_gives_up_on_its_holder() {
    simulate_seeds(effort(1, 20), |world, seed| {
        let mut scene = Scene::new(world, seed, &[]);
        let delay = Duration::from_millis(scene.rng.u64(..10_000));
        scene.assert_held_for(delay);
        scene.succumb(FAULTS[seed as usize % FAULTS.len()]);
    });
}

#[test]
fn a_holder_that_wakes_too_late_kills_its_command_at_once() {
    simulate_seeds(1, |world, seed| Scene::new(world, seed, &[]).succumb(Fault::Suspension));
}

#[test]
fn both_ends_count_the_time_limit_without_each_other() {
    simulate_seeds(effort(1, 20), |world, seed| {
        let mut scene = Scene::new(world, seed, &["--max-hold-time", "100s"]);
        let began = scene.world.now();
        let downtime = seconds(scene.rng.u64(..30));
        scene.survive(Fault::Reboot, downtime);
        scene.begin(Fault::Cut, Duration::ZERO);
        scene.assert_handover_within(began + seconds(130) + HANDOVER - scene.world.now());
        scene.assert_exit(124, "--max-hold-time of 100 s");
    });
}

#[test]
fn a_holder_that_was_released_in_its_absence_fails_even_if_its_command_ends_at_its_return() {
    simulate_seeds(1, |world, seed| {
        let mut scene = Scene::new(world, seed, &[]);
        scene.begin(Fault::Suspension, Duration::ZERO);
        scene.assert_held_for(seconds(35));
        let status = scene.world.ok(scene.board.machine, json!({"cmd": "status"}));
        let hold = &status["hold"];
        assert!(hold["name"] == "bob" && hold["silentMs"].as_u64() >= Some(35_000), "{hold}");
        let late = scene.world.command(scene.ada.machine, &["hold", "--wait", "1", "true"]);
        assert!(late.stderr.concat().contains("held: cy by bob ('warren release'"), "{late:?}");
        scene.world.ok(scene.board.machine, json!({"cmd": "release"}));
        assert!(scene.wait_for_ada(seconds(1)), "ada still waits");
        scene.end(Fault::Suspension);
        scene.world.close_input(scene.hold);
        scene.assert_exit(125, "it was released while the board was out of reach");
    });
}
