//! The handlers of intercepted system calls.
//!
//! A handler never blocks. If its call has to wait, it says for what, and runs again when that has happened or the call's
//! deadline has passed. This file has the calls about time, threads and processes.

mod files;
mod sockets;
mod streams;

use std::{
    os::fd::{AsFd, OwnedFd},
    rc::Rc,
    time::Duration,
};

use rustix::{
    event::{EventfdFlags, PollFd, PollFlags, eventfd},
    io::Errno,
};

use super::{
    Machine,
    process::Process,
    seccomp::{EVENT_FD, Reply, Syscall},
    threads::{Thread, Wait},
};
use crate::network::Network;

pub(super) enum Outcome {
    Reply(Reply),
    Wait(Wait),
    /// The machine has halted before the call.
    Postponed,
}

type Handled = Result<Outcome, Errno>;

const PASS: Handled = Ok(Outcome::Reply(Reply::Pass));

fn value(value: usize) -> Handled {
    Ok(Outcome::Reply(Reply::Value(value)))
}

/// Handles one call of one thread.
pub(super) struct Handler<'a> {
    machine: &'a mut Machine,
    network: &'a mut Network,
    thread: &'a mut Thread,
    process: Rc<Process>,
    args: [u64; 6],
    now: Duration,
}

impl<'a> Handler<'a> {
    pub(super) fn new(
        machine: &'a mut Machine,
        network: &'a mut Network,
        thread: &'a mut Thread,
        now: Duration,
    ) -> Self {
        Handler { machine, network, process: thread.process.clone(), args: thread.call.args, thread, now }
    }

    pub(super) fn handle(mut self) -> Outcome {
        let handled = match self.thread.call.syscall {
            Syscall::Futex => self.futex(),
            Syscall::Sleep => self.sleep(),
            Syscall::EpollWait => self.epoll_wait(),
            Syscall::Poll => self.poll(milliseconds(self.args[2])),
            Syscall::Ppoll => self.timespec(self.args[2]).and_then(|timeout| self.poll(timeout)),
            Syscall::EventFd => self.event_fd(),
            Syscall::GetRandom => self.get_random(),
            Syscall::Kill => self.kill(),
            Syscall::Wait => self.wait_for_child(),
            Syscall::Clone | Syscall::Vfork | Syscall::Exit | Syscall::ExitGroup => PASS,
            Syscall::SetRobustList | Syscall::Yield => PASS,
            Syscall::Read | Syscall::RecvFrom | Syscall::RecvMsg | Syscall::RecvMmsg => self.receive(),
            Syscall::Write | Syscall::WriteV | Syscall::Pwrite | Syscall::SendTo | Syscall::SendMsg => {
                self.send()
            }
            Syscall::Socket => self.socket(),
            Syscall::Bind => self.bind(),
            Syscall::Listen => self.listen(),
            Syscall::Connect => self.connect(),
            Syscall::Accept => self.accept(),
            Syscall::GetSockName | Syscall::GetPeerName => self.get_address(),
            Syscall::GetSockOpt => self.get_option(),
            Syscall::SetSockOpt => self.set_option(),
            Syscall::Open => self.open(),
            Syscall::StatFs => self.stat_file_system(),
            Syscall::Flock => self.lock(),
            Syscall::Sync => self.sync(),
            Syscall::Truncate => self.truncate(),
            Syscall::Allocate => self.allocate(),
            Syscall::Name => self.change_directory_entry(),
        };
        handled.unwrap_or_else(|error| Outcome::Reply(Reply::Error(error)))
    }

    /// Waits for an event. Once `timeout` has passed since the call first waited, returns `timed_out` instead.
    fn wait(&mut self, event: Wait, timeout: Option<Duration>, timed_out: Handled) -> Handled {
        let monotonic = self.machine.clock.monotonic();
        if self.thread.deadline.is_none() {
            self.thread.deadline = timeout.map(|timeout| monotonic.saturating_add(timeout));
        }
        match self.thread.deadline {
            Some(deadline) if deadline <= monotonic => timed_out,
            _ => Ok(Outcome::Wait(event)),
        }
    }

    fn futex(&mut self) -> Handled {
        let [address, operation, number, time, ..] = self.args;
        let command = operation as i32 & libc::FUTEX_CMD_MASK;
        match command {
            libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
                value(self.machine.threads.wake_futex(self.process.pid, address, number as u32 as usize))
            }
            libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET => {
                if self.process.read::<u32>(address)? != number as u32 {
                    return Err(Errno::AGAIN);
                }
                let mut timeout = self.timespec(time)?;
                if command == libc::FUTEX_WAIT_BITSET {
                    let is_wall = operation as i32 & libc::FUTEX_CLOCK_REALTIME != 0;
                    timeout = timeout.map(|deadline| self.time_until(deadline, is_wall));
                }
                self.wait(Wait::Futex { address }, timeout, Err(Errno::TIMEDOUT))
            }
            _ => panic!("the simulation has no futex operation {command}"),
        }
    }

    fn sleep(&mut self) -> Handled {
        let [clock, flags, time, ..] = self.args;
        let mut timeout = self.timespec(time)?;
        if flags as i32 & libc::TIMER_ABSTIME != 0 {
            timeout = timeout.map(|deadline| self.time_until(deadline, clock as i32 == libc::CLOCK_REALTIME));
        }
        self.wait(Wait::Time, timeout, value(0))
    }

    fn epoll_wait(&mut self) -> Handled {
        let timeout = milliseconds(self.args[3]);
        if timeout == Some(Duration::ZERO) {
            return PASS;
        }
        let epoll = self.process.file(self.args[0])?;
        // If there are events already, the poll after this turn finds them.
        self.wait(Wait::Files(vec![(epoll, PollFlags::IN)]), timeout, value(0))
    }

    fn poll(&mut self, timeout: Option<Duration>) -> Handled {
        if timeout == Some(Duration::ZERO) {
            return PASS;
        }
        let [address, count, ..] = self.args;
        let mut files = Vec::new();
        for (index, entry) in
            self.process.read_array::<libc::pollfd>(address, count as usize)?.iter().enumerate()
        {
            // A call that times out returns with no events.
            let entry_address = address + (index * size_of::<libc::pollfd>()) as u64;
            self.process.write(entry_address, &libc::pollfd { revents: 0, ..*entry })?;
            if entry.fd >= 0 {
                let events = PollFlags::from_bits_retain(entry.events as u16);
                match self.process.file(entry.fd as u64) {
                    Ok(file) if !is_ready(&file, events) => files.push((file, events)),
                    _ => return PASS,
                }
            }
        }
        self.wait(Wait::Files(files), timeout, value(0))
    }

    fn event_fd(&mut self) -> Handled {
        let flags = EventfdFlags::from_bits_retain(self.args[1] as u32);
        if !flags.contains(EventfdFlags::NONBLOCK) || self.process.file(EVENT_FD as u64).is_ok() {
            return PASS;
        }
        let file = eventfd(self.args[0] as u32, flags)?;
        value(self.process.listener.add_file(&self.thread.call, file.as_fd(), Some(EVENT_FD))?)
    }

    fn get_random(&mut self) -> Handled {
        let mut bytes = vec![0; self.args[1] as usize];
        self.machine.entropy.fill(&mut bytes);
        self.process.write_bytes(self.args[0], &bytes)?;
        value(bytes.len())
    }

    fn kill(&mut self) -> Handled {
        let pid = self.args[0] as i32;
        let signal = self.args[1] as i32;
        assert!(pid != 0 && pid != -1, "the simulation can signal only a process or a group with an ID");
        let targets = self.machine.threads.signal_targets(pid);
        // A process that has ended is no longer simulated, but takes signals until it is reaped.
        if signal == 0 || targets.is_empty() || targets == [self.process.pid] {
            return PASS;
        }
        assert!(!targets.contains(&self.process.pid), "a simulated process cannot signal its own group");
        for target in targets {
            self.machine.signal(target, signal);
        }
        value(0)
    }

    fn wait_for_child(&mut self) -> Handled {
        if self.args[2] as i32 & libc::WNOHANG != 0 {
            return PASS;
        }
        let children = match self.args[0] as i32 {
            -1 => self.process.children(),
            pid @ 1.. => vec![pid],
            _ => panic!("the simulation cannot wait for a group of processes"),
        };
        let has_ended = |child: &i32| self.machine.threads.process(*child).is_none();
        if children.is_empty() || children.iter().any(has_ended) {
            return PASS;
        }
        Ok(Outcome::Wait(Wait::ProcessEnd))
    }

    /// Reads a time from the process. The address 0 stands for none.
    fn timespec(&self, address: u64) -> Result<Option<Duration>, Errno> {
        if address == 0 {
            return Ok(None);
        }
        let time: libc::timespec = self.process.read(address)?;
        Ok(Some(Duration::new(time.tv_sec as u64, time.tv_nsec as u32)))
    }

    fn time_until(&self, deadline: Duration, is_wall: bool) -> Duration {
        let clock = &self.machine.clock;
        let deadline = if is_wall { clock.wall_to_monotonic(deadline) } else { deadline };
        deadline.saturating_sub(clock.monotonic())
    }
}

/// Converts the timeout of `poll` or `epoll_wait`, which is negative for none.
fn milliseconds(argument: u64) -> Option<Duration> {
    u64::try_from(argument as i32).ok().map(Duration::from_millis)
}

fn is_ready(file: &OwnedFd, events: PollFlags) -> bool {
    !crate::poll_now(vec![PollFd::new(file, events)])[0].is_empty()
}
