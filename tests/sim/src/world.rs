//! The interface for tests: machines with nodes, their clients, and the faults that a test can cause.
//!
//! Time passes only in the methods that say so. All others take effect at once.

mod client;
mod command;
mod follower;
mod mqtt;
mod node;
mod stream;
mod trace;

use std::{
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use self::{client::Client, command::Job, mqtt::MqttClient, node::Node, trace::Trace};
pub use self::{
    client::{ClientId, Event, Request},
    command::{CommandId, Output},
    follower::Follower,
    mqtt::{MqttId, MqttMessage, MqttProperties},
};
use crate::{CrashPoint, DiskFaults, Link, kernel::Kernel, machine::clock::DEFAULT_STEP};

/// The virtual time for which a test waits for something that has to happen.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// The lines of the trace that a failing test prints.
const REPORTED_LINES: usize = 200;

/// Runs a test in a new world, whose machines run the warren at `program`.
///
/// If the test panics, the end of the trace is printed. With `WARREN_SIM_TRACE` set, all of it is printed as it happens.
/// `WARREN_SIM_LOG` is the `RUST_LOG` of the nodes. More logging changes the order of their threads, like another seed.
pub fn simulate<T: Send>(
    program: impl AsRef<Path>,
    seed: u64,
    test: impl FnOnce(&mut World) -> T + Send,
) -> T {
    World::with(program.as_ref(), seed, |world| {
        panic::catch_unwind(AssertUnwindSafe(|| test(world))).unwrap_or_else(|cause| {
            println!("{}The world had seed {seed}.", world.trace(REPORTED_LINES));
            panic::resume_unwind(cause)
        })
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineId(usize);

/// Simulated machines on one network. Each has a disk, a clock, and at most one node.
pub struct World {
    kernel: Kernel,
    program: PathBuf,
    /// One for each machine, whether it runs or not.
    nodes: Vec<Node>,
    jobs: Vec<Job>,
    clients: Vec<Client>,
    mqtt_clients: Vec<MqttClient>,
    trace: Trace,
    /// The sum of the times given to [`World::rest`] and [`World::idle`].
    rested: Duration,
}

impl World {
    fn with<T: Send>(program: &Path, seed: u64, body: impl FnOnce(&mut World) -> T + Send) -> T {
        assert!(crate::is_supported_target(), "{}", crate::REQUIREMENTS);
        let program = existing_program(program);
        Kernel::with(seed, |kernel| {
            body(&mut World {
                trace: Trace::new(kernel.directory()),
                kernel,
                program,
                nodes: Vec::new(),
                jobs: Vec::new(),
                clients: Vec::new(),
                mqtt_clients: Vec::new(),
                rested: Duration::ZERO,
            })
        })
    }

    /// Adds a machine that has links to all others. Its name is also the nickname of its node.
    pub fn add_machine(&mut self, name: &str) -> MachineId {
        self.nodes.push(Node::new(name));
        MachineId(self.kernel.add_machine(name))
    }

    /// Adds a machine like [`World::add_machine`], but alone in its local network. Its node does not trust the others as
    /// neighbours, and so judges the paths to them. It dials their private addresses only if the test names them.
    pub fn add_remote_machine(&mut self, name: &str) -> MachineId {
        let machine = self.add_machine(name);
        self.kernel.machines[machine.0].is_remote = true;
        machine
    }

    pub fn name(&self, machine: MachineId) -> &str {
        &self.nodes[machine.0].name
    }

    /// Returns the machine's disk, which is the working directory and the home of its processes.
    ///
    /// A test may read it at any time, and change it while no process runs there.
    pub fn directory(&self, machine: MachineId) -> &Path {
        self.kernel.machines[machine.0].disk.root()
    }

    /// Returns the virtual time since the world began.
    pub fn now(&self) -> Duration {
        self.kernel.now()
    }

    /// Lets time pass.
    pub fn run_for(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Lets time pass until a condition holds, but at most `limit`. Returns whether the condition holds.
    ///
    /// The condition is checked whenever a process has written to a client or ended. For a condition that has to ask a node,
    /// use [`World::poll_until`].
    pub fn run_until(&mut self, limit: Duration, mut condition: impl FnMut(&World) -> bool) -> bool {
        let end = self.now() + limit;
        while !condition(self) {
            if self.now() >= end {
                return false;
            }
            for index in self.kernel.run(end) {
                self.collect(MachineId(index));
            }
        }
        true
    }

    /// Lets time pass until a condition holds, and panics after [`PATIENCE`].
    #[track_caller]
    pub fn wait_until(&mut self, what: &str, condition: impl FnMut(&World) -> bool) {
        assert!(self.run_until(PATIENCE, condition), "waited {PATIENCE:?} in vain until {what}");
    }

    /// Checks a condition twice a second until it holds, and panics after [`PATIENCE`].
    #[track_caller]
    pub fn poll_until(&mut self, what: &str, mut condition: impl FnMut(&mut World) -> bool) {
        let end = self.now() + PATIENCE;
        while !condition(self) {
            assert!(self.now() < end, "waited {PATIENCE:?} in vain until {what}");
            self.run_for(Duration::from_millis(500));
        }
    }

    /// Adds a line to the trace.
    pub fn note(&mut self, text: &str) {
        self.trace.add(self.kernel.now(), "*", text);
    }

    /// Returns the last lines of the trace: what the test has done, and what nodes have reported and logged.
    pub fn trace(&self, lines: usize) -> String {
        self.trace.tail(lines)
    }

    /// Returns a hash of everything that has happened: system calls, packets, and the events of nodes.
    pub fn hash(&self) -> u64 {
        self.kernel.hash() ^ self.trace.hash()
    }

    /// Returns one direction of the link between two machines, to change it.
    pub fn link(&mut self, from: MachineId, to: MachineId) -> &mut Link {
        self.kernel.network.link(self.kernel.machines[from.0].host, self.kernel.machines[to.0].host)
    }

    /// Returns how many bytes two machines have sent to each other so far.
    pub fn traffic(&mut self, one: MachineId, other: MachineId) -> usize {
        self.sent_bytes(one, other) + self.sent_bytes(other, one)
    }

    /// Returns how many bytes one machine has sent to another so far.
    pub fn sent_bytes(&mut self, from: MachineId, to: MachineId) -> usize {
        self.kernel.network.sent_bytes(self.kernel.machines[from.0].host, self.kernel.machines[to.0].host)
    }

    /// Changes both directions of the link between two machines.
    pub fn change_link(&mut self, one: MachineId, other: MachineId, change: impl Fn(&mut Link)) {
        change(self.link(one, other));
        change(self.link(other, one));
    }

    /// Lets the link between two machines lose all packets.
    pub fn cut(&mut self, one: MachineId, other: MachineId) {
        self.record(one, &format!("is cut off from {}", self.name(other)));
        self.change_link(one, other, |link| link.is_cut = true);
    }

    pub fn reconnect(&mut self, one: MachineId, other: MachineId) {
        self.record(one, &format!("is linked to {} again", self.name(other)));
        self.change_link(one, other, |link| link.is_cut = false);
    }

    /// Cuts all links of a machine, or restores them.
    pub fn set_isolated(&mut self, machine: MachineId, is_isolated: bool) {
        self.record(machine, if is_isolated { "is cut off from all" } else { "is linked to all again" });
        for other in (0..self.nodes.len()).map(MachineId).filter(|other| *other != machine) {
            self.change_link(machine, other, |link| link.is_cut = is_isolated);
        }
    }

    /// Ends all processes of a machine at once. Its peers are not notified, and its disk loses changes that were not synced.
    /// The next start of a process boots the machine.
    pub fn cut_power(&mut self, machine: MachineId) {
        self.record(machine, "loses power");
        self.expect_node_to_end(machine);
        let now = self.now();
        self.kernel.machines[machine.0].cut_power(&mut self.kernel.network, now);
        self.collect(machine);
    }

    /// Makes all that was written to a machine's disk durable, as `sync` does.
    pub fn sync_disk(&mut self, machine: MachineId) {
        self.kernel.machines[machine.0].disk.sync_all();
    }

    /// Suspends a machine, like a closed laptop. Its monotonic clock stops, and it answers no packets.
    pub fn suspend(&mut self, machine: MachineId) {
        self.record(machine, "is suspended");
        let now = self.now();
        self.kernel.machines[machine.0].suspend(&mut self.kernel.network, now);
    }

    pub fn wake(&mut self, machine: MachineId) {
        self.record(machine, "wakes");
        let now = self.now();
        self.kernel.machines[machine.0].wake(&mut self.kernel.network, now);
    }

    /// Lets a machine halt at a later system call, where the test can kill its node or cut its power. `None` lets it go on.
    pub fn set_crash_point(&mut self, machine: MachineId, point: Option<CrashPoint>) {
        self.kernel.machines[machine.0].set_crash_point(point);
    }

    /// Returns whether a machine has reached its crash point.
    pub fn has_halted(&self, machine: MachineId) -> bool {
        self.kernel.machines[machine.0].has_halted()
    }

    pub fn disk_faults(&mut self, machine: MachineId) -> &mut DiskFaults {
        &mut self.kernel.machines[machine.0].disk.faults
    }

    /// Lets other programs fill a machine's disk, so that its files can grow only by `free_bytes`.
    pub fn fill_disk(&mut self, machine: MachineId, free_bytes: u64) {
        self.record(machine, &format!("has {free_bytes} bytes free on its disk"));
        let disk = &mut self.kernel.machines[machine.0].disk;
        disk.faults.capacity = Some(disk.used_bytes() + free_bytes);
    }

    /// Sets the size of a machine's memory, from which a node derives its budget when it starts.
    pub fn set_memory(&mut self, machine: MachineId, bytes: u64) {
        self.kernel.machines[machine.0].memory_bytes = bytes;
    }

    /// Lets a long time pass at no cost, as if all machines were suspended or off. [`World::now`] does not count it.
    pub fn rest(&mut self, time: Duration) {
        self.note(&format!("all machines rest for {time:?}"));
        self.rested += time;
        for machine in &mut self.kernel.machines {
            machine.clock.add_suspension(time);
        }
    }

    /// Lets a long time pass at no cost, which counts as running time for all nodes. Each timer that it covers fires
    /// only once, at its end. [`World::now`] does not count it.
    pub fn idle(&mut self, time: Duration) {
        self.note(&format!("all machines idle for {time:?}"));
        self.rested += time;
        for machine in &mut self.kernel.machines {
            machine.clock.advance(time);
        }
    }

    /// Returns the time that a correct wall clock shows.
    pub fn true_time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + crate::EPOCH + self.now() + self.rested
    }

    /// Sets a machine's wall clock. It runs on from there, also while the machine is off.
    pub fn set_wall_clock(&mut self, machine: MachineId, time: SystemTime) {
        let since_1970 = time.duration_since(SystemTime::UNIX_EPOCH).expect("no clock is before 1970");
        self.record(machine, &format!("has its clock set to {} s after 1970", since_1970.as_secs()));
        let now = self.now();
        self.kernel.machines[machine.0].clock.set_wall(since_1970, now);
    }

    /// Lets the work of a machine take so many times as long as usual, as under load.
    pub fn set_slowdown(&mut self, machine: MachineId, factor: u32) {
        self.kernel.machines[machine.0].clock.set_step(factor * DEFAULT_STEP);
    }

    /// Adds a line about a machine to the trace.
    fn record(&mut self, machine: MachineId, text: &str) {
        self.trace.add(self.kernel.now(), &self.nodes[machine.0].name, text);
    }

    /// Takes what the processes of a machine have written.
    fn collect(&mut self, machine: MachineId) {
        self.collect_jobs(machine);
        self.collect_clients(machine);
        self.collect_mqtt(machine);
        self.collect_node(machine);
    }
}

/// Returns the absolute path of a program. A start that fails cannot be reported once system calls are intercepted.
fn existing_program(path: &Path) -> PathBuf {
    let is_executable = rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok() && path.is_file();
    assert!(is_executable, "'{}' is no program; build warren first", path.display());
    std::path::absolute(path).expect("the path is not empty")
}
