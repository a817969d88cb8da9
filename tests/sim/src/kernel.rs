//! The machines and their network, under one virtual clock.

use std::{
    hash::{DefaultHasher, Hasher},
    io, panic,
    path::Path,
    process::Command,
    thread,
    time::Duration,
};

use fastrand::Rng;
use rustix::process::{Resource, getrlimit, setrlimit};

use crate::{
    machine::{Machine, Spawned},
    network::Network,
    scratch::Scratch,
};

/// The compiled `preload.c`.
const PRELOAD: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/preload.so"));

pub(crate) struct Kernel {
    now: Duration,
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    rng: Rng,
    /// Dropped after the machines, whose disks it contains.
    scratch: Scratch,
}

impl Kernel {
    /// Runs `body` with a new kernel on a thread of its own.
    ///
    /// The thread has its own table of descriptors. Otherwise a `fork` of another test would hold copies of the
    /// simulation's sockets for a moment, and the time at which they close would depend on chance.
    pub(crate) fn with<T: Send>(seed: u64, body: impl FnOnce(Kernel) -> T + Send) -> T {
        let run = || {
            // SAFETY: the call closes descriptors only in the new table of this thread, which has opened none yet. A `body`
            // that brought a file along would find it closed, and no caller does.
            let result =
                unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_UNSHARE) };
            assert_eq!(result, 0, "{}", crate::REQUIREMENTS);
            body(Kernel::new(seed))
        };
        thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|cause| panic::resume_unwind(cause))
    }

    fn new(seed: u64) -> Self {
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files).expect("a process may raise its soft limit");
        let scratch = Scratch::new();
        std::fs::write(scratch.path().join("preload.so"), PRELOAD).expect("the directory is new");
        let mut rng = Rng::with_seed(seed);
        Kernel { now: Duration::ZERO, machines: Vec::new(), network: Network::new(rng.fork()), rng, scratch }
    }

    /// Returns the virtual time since the start of the simulation.
    pub(crate) fn now(&self) -> Duration {
        self.now
    }

    /// Returns the directory that contains all disks.
    pub(crate) fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// Adds a machine, and returns its index.
    pub(crate) fn add_machine(&mut self, name: &str) -> usize {
        let directory = self.scratch.path().join(name);
        self.machines.push(Machine::new(&directory, self.network.add_host(), self.rng.fork(), self.now));
        self.machines.len() - 1
    }

    /// Starts a command on a machine, which boots if it is off.
    pub(crate) fn spawn(&mut self, index: usize, command: &mut Command) -> io::Result<Spawned> {
        let machine = &mut self.machines[index];
        machine.wake(&mut self.network, self.now);
        machine.spawn(command, &self.scratch.path().join("preload.so"))
    }

    /// Runs until the time `limit`, or until machines have news. Returns the indices of those machines.
    pub(crate) fn run(&mut self, limit: Duration) -> Vec<usize> {
        loop {
            self.network.advance(self.now);
            let mut with_news = Vec::new();
            for (index, machine) in self.machines.iter_mut().enumerate() {
                machine.run(&mut self.network, self.now);
                if machine.take_news() {
                    with_news.push(index);
                }
            }
            if !with_news.is_empty() || self.now >= limit {
                return with_news;
            }
            let events =
                self.machines.iter().filter_map(Machine::next_event).chain(self.network.next_event());
            self.now = events.min().map_or(limit, |next| next.clamp(self.now, limit));
        }
    }

    /// Returns a hash of all system calls and packets so far.
    pub(crate) fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for machine in &self.machines {
            hasher.write_u64(machine.hash());
        }
        hasher.write_u64(self.network.hash());
        hasher.finish()
    }
}
