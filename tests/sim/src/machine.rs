//! A simulated machine: real processes whose threads take turns, with a clock and a disk of their own.
//!
//! Only one thread of a simulation runs at any time. It runs until it makes a system call that would wait, and a random
//! number generator then chooses the next thread. That makes a run repeatable.

mod calls;
pub(crate) mod channel;
pub(crate) mod clock;
pub(crate) mod disk;
mod process;
mod seccomp;
mod threads;

use std::{
    collections::BTreeMap,
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    io, mem,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use fastrand::Rng;

use self::{
    calls::{Handler, Outcome},
    channel::Channel,
    clock::Clock,
    disk::Disk,
    process::Process,
    seccomp::Syscall,
    threads::{State, Thread, Threads},
};
use crate::network::{HostId, Network};

/// How far a machine's clock may run ahead of the simulation before other machines get their turn. It is less than the
/// delay of any link, so that no packet seems to arrive before it was sent.
const LONGEST_LEAD: Duration = Duration::from_micros(500);

/// One call in so many ends the turn of its thread although it does not wait, as the scheduler of a real kernel may.
const PREEMPTION_ODDS: u32 = 16;

/// The most turns that a machine takes without a pause. The busiest tests need a twentieth of that, so a machine that
/// reaches the limit has a loop that would keep a real processor busy.
const MOST_TURNS_IN_A_ROW: u32 = 1_000_000;

/// The memory of a small Raspberry Pi.
const DEFAULT_MEMORY_BYTES: u64 = 1 << 30;

/// A point at which a machine halts, so that a test can let it crash there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    /// After so many further system calls that wait, wake another thread, use the network or change the disk.
    AfterCalls(u32),
    /// After so many further writes, syncs and changes of directories.
    AfterDiskCalls(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChannelId(usize);

/// A process that the simulation itself has started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spawned {
    pub(crate) pid: i32,
    pub(crate) input: ChannelId,
    pub(crate) output: ChannelId,
    pub(crate) errors: ChannelId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Power {
    On,
    /// The machine has reached its crash point.
    Halted,
    Suspended {
        since: Duration,
    },
    Off,
}

pub(crate) struct Machine {
    pub(crate) host: HostId,
    /// Whether its processes are told that no other machine is in their local network.
    pub(crate) is_remote: bool,
    /// The size of the memory that its processes are told. They can use more.
    pub(crate) memory_bytes: u64,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    clock_file: PathBuf,
    threads: Threads,
    children: Vec<Child>,
    channels: BTreeMap<ChannelId, Channel>,
    next_channel: usize,
    power: Power,
    boot_id: u128,
    crash_point: Option<CrashPoint>,
    /// Chooses the threads' turns and the losses of a power cut.
    rng: Rng,
    /// Provides the random bytes that processes ask for.
    entropy: Rng,
    /// Whether a file may have become ready since the files were last polled.
    needs_poll: bool,
    /// Whether a channel has received something, a process has ended or the machine has halted.
    has_news: bool,
    turns_in_a_row: u32,
    hasher: DefaultHasher,
}

impl Machine {
    /// Creates a machine whose disk is a new directory.
    pub(crate) fn new(directory: &Path, host: HostId, mut rng: Rng, now: Duration) -> Self {
        fs::create_dir(directory).expect("the simulation can write in its directory");
        let clock_file = directory.with_extension("clock");
        Machine {
            host,
            is_remote: false,
            memory_bytes: DEFAULT_MEMORY_BYTES,
            clock: Clock::create(&clock_file, now, &mut rng),
            disk: Disk::new(directory.into()),
            clock_file,
            threads: Threads::default(),
            children: Vec::new(),
            channels: BTreeMap::new(),
            next_channel: 0,
            power: Power::On,
            boot_id: rng.u128(..),
            crash_point: None,
            entropy: rng.fork(),
            rng,
            needs_poll: false,
            has_news: false,
            turns_in_a_row: 0,
            hasher: DefaultHasher::new(),
        }
    }

    /// Starts a command, whose standard streams become channels. `preload` is the path of the compiled `preload.c`.
    pub(crate) fn spawn(&mut self, command: &mut Command, preload: &Path) -> io::Result<Spawned> {
        command.env("LD_PRELOAD", preload).env("WARREN_SIM_CLOCK", &self.clock_file);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let (mut child, process) = Process::spawn(command)?;
        let spawned = Spawned {
            pid: process.pid,
            input: self.add_channel(child.stdin.take().expect("piped").into(), false),
            output: self.add_channel(child.stdout.take().expect("piped").into(), true),
            errors: self.add_channel(child.stderr.take().expect("piped").into(), true),
        };
        self.threads.add_process(process);
        self.children.push(child);
        Ok(spawned)
    }

    /// Returns the status of a process from [`Machine::spawn`], if it has ended. Each status is returned once.
    pub(crate) fn take_exit(&mut self, pid: i32) -> Option<ExitStatus> {
        if self.threads.process(pid).is_some() {
            return None;
        }
        let index = self.children.iter().position(|child| child.id() as i32 == pid)?;
        Some(self.children.remove(index).wait().expect("the process is a child"))
    }

    pub(crate) fn signal(&mut self, pid: i32, signal: i32) {
        self.threads.signal(pid, signal);
        self.needs_poll = true;
        self.has_news = true;
    }

    pub(crate) fn add_channel(&mut self, file: OwnedFd, is_readable: bool) -> ChannelId {
        let id = ChannelId(self.next_channel);
        self.next_channel += 1;
        self.channels.insert(id, Channel::new(file, is_readable));
        self.needs_poll = true;
        id
    }

    pub(crate) fn channel(&mut self, id: ChannelId) -> &mut Channel {
        self.needs_poll = true;
        self.channels.get_mut(&id).expect("the channel has not been removed")
    }

    /// Returns a channel only to take what it has received, after which no poll is needed.
    pub(crate) fn input(&mut self, id: ChannelId) -> &mut Channel {
        self.channels.get_mut(&id).expect("the channel has not been removed")
    }

    pub(crate) fn remove_channel(&mut self, id: ChannelId) {
        self.channels.remove(&id);
        self.needs_poll = true;
    }

    /// Sets or clears the crash point. A machine that has halted goes on.
    pub(crate) fn set_crash_point(&mut self, point: Option<CrashPoint>) {
        self.crash_point = point;
        if self.power == Power::Halted {
            self.power = Power::On;
        }
    }

    pub(crate) fn has_halted(&self) -> bool {
        self.power == Power::Halted
    }

    /// Ends all processes at once. Peers are not notified, and the disk loses changes that were not synced.
    pub(crate) fn cut_power(&mut self, network: &mut Network, now: Duration) {
        self.wake(network, now);
        network.power_off(self.host);
        self.threads.kill_all();
        self.disk.cut_power(now, &mut self.rng);
        self.power = Power::Off;
        self.crash_point = None;
        self.poll(network, now);
        self.has_news = true;
    }

    pub(crate) fn suspend(&mut self, network: &mut Network, now: Duration) {
        if self.power == Power::On {
            self.power = Power::Suspended { since: now };
            network.set_awake(self.host, false);
        }
    }

    /// Boots a machine that is off, or wakes one that is suspended.
    pub(crate) fn wake(&mut self, network: &mut Network, now: Duration) {
        match self.power {
            Power::On | Power::Halted => return,
            Power::Suspended { since } => self.clock.skip(now - since),
            Power::Off => {
                self.clock.boot(now, &mut self.rng);
                self.boot_id = self.rng.u128(..);
            }
        }
        self.power = Power::On;
        network.set_awake(self.host, true);
    }

    pub(crate) fn take_news(&mut self) -> bool {
        mem::take(&mut self.has_news)
    }

    /// Returns a hash of the order and the times of the machine's system calls.
    pub(crate) fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// Returns when the machine next has something to do, unless a packet arrives before.
    pub(crate) fn next_event(&self) -> Option<Duration> {
        if self.power != Power::On {
            return None;
        }
        if self.needs_poll {
            return Some(Duration::ZERO);
        }
        let next_turn = self.threads.next_ready().map(|time| time.max(self.clock.monotonic()));
        let next_reads = self.channels.values().filter_map(Channel::next_read);
        next_reads.chain(next_turn.map(|time| self.clock.to_simulation(time))).min()
    }

    /// Gives threads their turns until all of them wait, or the machine's clock is too far ahead.
    pub(crate) fn run(&mut self, network: &mut Network, now: Duration) {
        self.needs_poll |= network.take_activity(self.host);
        if self.next_event().is_none_or(|time| time > now) {
            return;
        }
        self.clock.catch_up(now);
        loop {
            self.poll(network, now);
            if self.power != Power::On || self.is_ahead(now) {
                return;
            }
            let Some(thread) = self.threads.take_ready(self.clock.monotonic(), &mut self.rng) else {
                self.turns_in_a_row = 0;
                return;
            };
            self.turns_in_a_row += 1;
            assert!(self.turns_in_a_row < MOST_TURNS_IN_A_ROW, "a process keeps its processor busy");
            self.take_turn(thread, network, now);
        }
    }

    fn take_turn(&mut self, mut thread: Thread, network: &mut Network, now: Duration) {
        loop {
            let outcome = match thread.take_reply() {
                Some(reply) => Outcome::Reply(reply),
                None => Handler::new(self, network, &mut thread, now).handle(),
            };
            let reply = match outcome {
                Outcome::Reply(reply) => reply,
                Outcome::Wait(wait) => {
                    thread.state = State::Waiting(wait);
                    break;
                }
                Outcome::Postponed => break,
            };
            let previous = thread.call.syscall;
            let Some(resumed) = self.threads.resume(thread, reply) else {
                self.has_news |= previous != Syscall::Exit;
                return;
            };
            thread = resumed;
            if self.ends_turn(previous, thread.call.syscall, now) {
                break;
            }
        }
        self.threads.put_back(thread);
    }

    /// Records a thread's next call, and decides whether its turn ends before that call.
    fn ends_turn(&mut self, previous: Syscall, next: Syscall, now: Duration) -> bool {
        // How often the C library opens and reads its own files depends on the real machine.
        if matches!(next, Syscall::Open | Syscall::Read | Syscall::GetRandom) {
            return false;
        }
        (next, self.clock.monotonic()).hash(&mut self.hasher);
        if matches!(self.crash_point, Some(CrashPoint::AfterCalls(_))) && self.count_down() {
            return true;
        }
        previous == Syscall::Yield || self.rng.u32(..PREEMPTION_ODDS) == 0 || self.is_ahead(now)
    }

    /// Counts a call towards the crash point, and returns whether the machine halts before that call.
    fn count_down(&mut self) -> bool {
        match &mut self.crash_point {
            None => false,
            Some(CrashPoint::AfterCalls(0) | CrashPoint::AfterDiskCalls(0)) => {
                self.power = Power::Halted;
                self.has_news = true;
                true
            }
            Some(CrashPoint::AfterCalls(left) | CrashPoint::AfterDiskCalls(left)) => {
                *left -= 1;
                false
            }
        }
    }

    fn is_ahead(&self, now: Duration) -> bool {
        self.clock.to_simulation(self.clock.monotonic()) > now + LONGEST_LEAD
    }

    /// Serves the channels and sockets that are ready, and wakes the threads whose files are.
    ///
    /// This follows every turn, so it makes a single system call unless it has moved bytes.
    fn poll(&mut self, network: &mut Network, now: Duration) {
        for channel in self.channels.values_mut() {
            channel.on_time(now);
        }
        let interests = self.channels.iter().filter_map(|(id, channel)| Some((*id, channel.interest()?)));
        let (channels, mut polled): (Vec<_>, Vec<_>) = interests.unzip();
        let sockets = network.add_interests(self.host, &mut polled);
        let waiting = self.threads.add_interests(&mut polled);
        let events = crate::poll_now(polled);
        let (of_channels, rest) = events.split_at(channels.len());
        let (of_sockets, of_threads) = rest.split_at(sockets.len());
        self.threads.on_polled(&waiting, of_threads);
        network.on_polled(&sockets, of_sockets);
        for (id, events) in channels.into_iter().zip(of_channels) {
            if !events.is_empty() {
                self.input(id).on_ready(now);
                self.has_news = true;
            }
        }
        if of_channels.iter().chain(of_sockets).any(|events| !events.is_empty()) {
            let mut polled = Vec::new();
            let waiting = self.threads.add_interests(&mut polled);
            let events = crate::poll_now(polled);
            self.threads.on_polled(&waiting, &events);
        }
        self.needs_poll = false;
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.threads.kill_all();
        for child in &mut self.children {
            // Only a child that failed to load is still alive. Errors are of no use while the machine is dropped.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
