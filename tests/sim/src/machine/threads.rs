//! The threads of a machine's processes. All of them are stopped in a system call, except for the one that has its turn.

use std::{mem, os::fd::OwnedFd, rc::Rc, thread, time::Duration};

use fastrand::Rng;
use rustix::{
    event::{PollFd, PollFlags},
    io::Errno,
};

use super::{
    process::Process,
    seccomp::{Call, Reply, Syscall},
};

pub(super) struct Thread {
    pub(super) process: Rc<Process>,
    pub(super) call: Call,
    pub(super) state: State,
    /// When the present call times out, by the machine's monotonic clock.
    pub(super) deadline: Option<Duration>,
    /// A signal that the thread gets when it next runs.
    signal: Option<i32>,
    /// Whether the latest poll has found one of the files ready for which the thread waits.
    has_ready_file: bool,
}

pub(super) enum State {
    /// The call has to be handled, for the first time or again.
    Ready,
    /// The call has its result.
    Answered(Reply),
    Waiting(Wait),
}

/// The event that a call waits for, beside its deadline.
pub(super) enum Wait {
    Time,
    /// A wait for the disk, which no signal interrupts.
    Disk,
    Futex {
        address: u64,
    },
    /// Any of these events on copies of the process's files.
    Files(Vec<(OwnedFd, PollFlags)>),
    /// The end of any process of the machine.
    ProcessEnd,
}

#[derive(Default)]
pub(super) struct Threads {
    /// The stopped threads. The one that has its turn is taken out.
    stopped: Vec<Thread>,
    processes: Vec<Rc<Process>>,
}

impl Thread {
    fn new(process: Rc<Process>, call: Call) -> Self {
        Thread { process, call, state: State::Ready, deadline: None, signal: None, has_ready_file: false }
    }

    /// Takes the result of the thread's call, if that needs no handler.
    pub(super) fn take_reply(&mut self) -> Option<Reply> {
        let only_waits = matches!(self.call.syscall, Syscall::EpollWait | Syscall::Poll | Syscall::Ppoll);
        let has_ready_file = mem::take(&mut self.has_ready_file);
        match mem::replace(&mut self.state, State::Ready) {
            State::Answered(reply) => Some(reply),
            State::Waiting(Wait::Files(_)) if has_ready_file && only_waits => Some(Reply::Pass),
            State::Waiting(_) | State::Ready => None,
        }
    }

    fn can_run(&self, monotonic: Duration) -> bool {
        self.ready_at().is_some_and(|time| time <= monotonic)
    }

    /// Returns the monotonic time from which the thread can run, unless it waits without a deadline.
    fn ready_at(&self) -> Option<Duration> {
        match self.state {
            _ if self.process.is_stopped.get() => None,
            State::Waiting(_) if !self.has_ready_file => self.deadline,
            _ => Some(Duration::ZERO),
        }
    }
}

impl Threads {
    /// Takes control of a process that has just been started, and lets it run until it has loaded its libraries.
    pub(super) fn add_process(&mut self, process: Process) {
        let process = Rc::new(process);
        while let Some(call) = process.next_call() {
            if call.syscall == Syscall::SetRobustList {
                self.stopped.push(Thread::new(process.clone(), call));
                self.processes.push(process);
                return;
            }
            process.listener.reply(&call, Reply::Pass);
        }
    }

    pub(super) fn process(&self, pid: i32) -> Option<&Rc<Process>> {
        self.processes.iter().find(|process| process.pid == pid)
    }

    /// Returns the processes that `kill` addresses with this ID, which is negative for a group.
    pub(super) fn signal_targets(&self, id: i32) -> Vec<i32> {
        let is_target = |process: &&Rc<Process>| match id {
            ..0 => process.group() == Some(-id),
            _ => process.pid == id,
        };
        self.processes.iter().filter(is_target).map(|process| process.pid).collect()
    }

    /// Takes a random thread out of those that can run.
    pub(super) fn take_ready(&mut self, monotonic: Duration, rng: &mut Rng) -> Option<Thread> {
        let indices = 0..self.stopped.len();
        let ready: Vec<_> = indices.filter(|index| self.stopped[*index].can_run(monotonic)).collect();
        Some(self.stopped.remove(rng.choice(ready)?))
    }

    /// Puts back the thread whose turn has ended.
    pub(super) fn put_back(&mut self, thread: Thread) {
        self.stopped.push(thread);
    }

    /// Returns the earliest monotonic time at which a thread can run.
    pub(super) fn next_ready(&self) -> Option<Duration> {
        self.stopped.iter().filter_map(Thread::ready_at).min()
    }

    /// Replies to a thread's call, and lets it run until its next one. Returns `None` if the thread has ended.
    pub(super) fn resume(&mut self, mut thread: Thread, reply: Reply) -> Option<Thread> {
        let process = thread.process.clone();
        if let Some(signal) = thread.signal.take() {
            process.signal_thread(thread.call.tid, signal);
        }
        process.listener.reply(&thread.call, reply);
        let next = match thread.call.syscall {
            Syscall::Exit => {
                self.finish_thread(&thread);
                return None;
            }
            Syscall::Clone | Syscall::Vfork => self.finish_clone(&thread),
            _ => process.next_call(),
        };
        let Some(call) = next else {
            self.remove(process.pid);
            return None;
        };
        assert_eq!(call.tid, thread.call.tid, "a thread runs out of turn: {call:?}");
        Some(Thread::new(process, call))
    }

    /// Wakes threads that wait on a futex, and returns their number.
    pub(super) fn wake_futex(&mut self, pid: i32, woken: u64, most: usize) -> usize {
        let mut count = 0;
        for thread in self.stopped.iter_mut().filter(|thread| thread.process.pid == pid) {
            if count < most
                && matches!(thread.state, State::Waiting(Wait::Futex { address }) if address == woken)
            {
                thread.state = State::Answered(Reply::Value(0));
                count += 1;
            }
        }
        count
    }

    /// Adds the files for which threads wait to a list for a poll, and returns the index of each file's thread.
    pub(super) fn add_interests<'a>(&'a self, polled: &mut Vec<PollFd<'a>>) -> Vec<usize> {
        let mut owners = Vec::new();
        for (index, thread) in self.stopped.iter().enumerate() {
            if let State::Waiting(Wait::Files(files)) = &thread.state {
                owners.extend(files.iter().map(|_| index));
                polled.extend(files.iter().map(|(file, events)| PollFd::new(file, *events)));
            }
        }
        owners
    }

    /// Notes which threads can run because one of their files is ready.
    pub(super) fn on_polled(&mut self, owners: &[usize], events: &[PollFlags]) {
        for index in owners {
            self.stopped[*index].has_ready_file = false;
        }
        for (index, events) in owners.iter().zip(events) {
            self.stopped[*index].has_ready_file |= !events.is_empty();
        }
    }

    /// Sends a signal to a process whose threads are all stopped.
    pub(super) fn signal(&mut self, pid: i32, signal: i32) {
        let Some(process) = self.process(pid) else { return };
        match signal {
            libc::SIGSTOP => process.is_stopped.set(true),
            libc::SIGCONT => process.is_stopped.set(false),
            libc::SIGKILL => {
                process.kill();
                self.remove(pid);
            }
            _ => {
                let Some(main) = self.stopped.iter_mut().find(|thread| thread.call.tid == pid) else {
                    return;
                };
                main.signal = Some(signal);
                if matches!(&main.state, State::Waiting(wait) if !matches!(wait, Wait::Disk)) {
                    main.state = State::Answered(Reply::Error(Errno::INTR));
                }
            }
        }
    }

    pub(super) fn kill_all(&mut self) {
        self.stopped.clear();
        for process in self.processes.drain(..) {
            process.kill();
        }
    }

    /// Waits until both the caller of `clone` and the new thread or process have stopped. Returns the caller's next call.
    fn finish_clone(&mut self, parent: &Thread) -> Option<Call> {
        let is_thread =
            parent.call.syscall == Syscall::Clone && parent.call.args[0] & libc::CLONE_THREAD as u64 != 0;
        let mut next_call = None;
        let mut has_child_stopped = false;
        while next_call.is_none() || !has_child_stopped {
            let call = parent.process.next_call()?;
            if call.tid == parent.call.tid {
                next_call = Some(call);
            } else if call.syscall == Syscall::SetRobustList {
                let mut process = parent.process.clone();
                if !is_thread {
                    process = Rc::new(process.adopt_child(call.tid));
                    self.processes.push(process.clone());
                }
                self.stopped.push(Thread::new(process, call));
                has_child_stopped = true;
            } else {
                // The child of `vfork` or `posix_spawn` makes these calls before its program is loaded, and exits if that fails.
                parent.process.listener.reply(&call, Reply::Pass);
                has_child_stopped = call.syscall == Syscall::ExitGroup;
            }
        }
        next_call
    }

    /// Waits until an exiting thread is gone. The kernel has then cleared the futex on which `join` waits.
    fn finish_thread(&mut self, ended: &Thread) {
        while ended.process.signal_thread(ended.call.tid, 0) {
            thread::yield_now();
        }
        for thread in &mut self.stopped {
            if thread.process.pid == ended.process.pid
                && thread.call.args[1] & libc::FUTEX_PRIVATE_FLAG as u64 == 0
                && matches!(thread.state, State::Waiting(Wait::Futex { .. }))
            {
                thread.state = State::Ready;
            }
        }
    }

    fn remove(&mut self, pid: i32) {
        self.stopped.retain(|thread| thread.process.pid != pid);
        self.processes.retain(|process| process.pid != pid);
        for thread in &mut self.stopped {
            if matches!(thread.state, State::Waiting(Wait::ProcessEnd)) {
                thread.state = State::Ready;
            }
        }
    }
}
