//! A real process under the simulation's control: its start and end, its memory and its descriptors.

use std::{
    cell::Cell,
    fs, io,
    mem::MaybeUninit,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::{ffi::OsStringExt, process::CommandExt},
    },
    path::PathBuf,
    process::{Child, Command},
    rc::Rc,
    slice,
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{
        Pid, PidfdFlags, PidfdGetfdFlags, Signal, getpgid, pidfd_getfd, pidfd_open, pidfd_send_signal,
    },
};

use super::seccomp::{Call, Filter, LISTENER_FD, Listener};

/// The real time for which a thread may run without a system call. Beyond that it loops, or blocks in a call that the
/// simulation does not intercept.
const LONGEST_RUN: Duration = Duration::from_secs(120);

/// No page is smaller, so a read up to a multiple of this size cannot touch an unmapped page.
const PAGE_BYTES: u64 = 4096;

/// A C type for which any bytes are a valid value.
///
/// # Safety
/// The type may contain only integers and raw pointers.
pub(super) unsafe trait Plain: Copy {}

// SAFETY: all of these contain only integers and raw pointers.
unsafe impl Plain for i32 {}
unsafe impl Plain for u32 {}
unsafe impl Plain for libc::iovec {}
unsafe impl Plain for libc::linger {}
unsafe impl Plain for libc::msghdr {}
unsafe impl Plain for libc::pollfd {}
unsafe impl Plain for libc::sockaddr_in {}
unsafe impl Plain for libc::statfs {}
unsafe impl Plain for libc::timespec {}

pub(super) struct Process {
    pub(super) pid: i32,
    pidfd: OwnedFd,
    /// Shared with the process that started this one, if that is simulated too.
    pub(super) listener: Rc<Listener>,
    /// Whether its threads are held, as by SIGSTOP.
    pub(super) is_stopped: Cell<bool>,
    _lifeline: Lifeline,
}

/// A pipe whose closing kills a process. Without the simulation, that process would wait for ever in its next system call.
///
/// Unlike `PR_SET_PDEATHSIG`, this lets a process outlive its parent.
struct Lifeline {
    _ends: [OwnedFd; 2],
}

impl Lifeline {
    fn new(pid: i32) -> Self {
        /// Chooses the signal of `O_ASYNC`. The crate `libc` lacks it.
        const F_SETSIG: i32 = 10;

        let (reader, writer) = io::pipe().expect("the simulation has descriptors left");
        let ends = [OwnedFd::from(reader), OwnedFd::from(writer)];
        // The end that closes last sends the signal.
        for end in &ends {
            for (command, value) in
                [(libc::F_SETOWN, pid), (F_SETSIG, libc::SIGKILL), (libc::F_SETFL, libc::O_ASYNC)]
            {
                // SAFETY: these commands take only numbers.
                let result = unsafe { libc::fcntl(end.as_raw_fd(), command, value) };
                assert_eq!(result, 0, "the process has not been reaped");
            }
        }
        Lifeline { _ends: ends }
    }
}

impl Process {
    fn new(pid: i32, pidfd: OwnedFd, listener: Rc<Listener>) -> Self {
        Process { pid, pidfd, listener, is_stopped: Cell::new(false), _lifeline: Lifeline::new(pid) }
    }

    /// Starts a command with the filter. The process runs until its first intercepted call.
    pub(super) fn spawn(command: &mut Command) -> io::Result<(Child, Process)> {
        let filter = Filter::new();
        // SAFETY: `install` only makes system calls.
        unsafe { command.pre_exec(move || filter.install()) };
        let mut child = command.spawn()?;
        let pid = child.id() as i32;
        let pidfd = open_pidfd(pid);
        match pidfd_getfd(&pidfd, LISTENER_FD, PidfdGetfdFlags::empty()) {
            Ok(listener) => Ok((child, Process::new(pid, pidfd, Rc::new(Listener::new(listener))))),
            Err(error) => {
                child.kill()?;
                child.wait()?;
                Err(error.into())
            }
        }
    }

    /// Takes control of a process that this one has started.
    pub(super) fn adopt_child(&self, pid: i32) -> Process {
        Process::new(pid, open_pidfd(pid), self.listener.clone())
    }

    /// Waits for the next call of any thread with the same filter. Returns `None` if this process has ended instead.
    pub(super) fn next_call(&self) -> Option<Call> {
        let timeout = Timespec { tv_sec: LONGEST_RUN.as_secs() as _, tv_nsec: 0 };
        loop {
            let mut files =
                [PollFd::new(&self.listener, PollFlags::IN), PollFd::new(&self.pidfd, PollFlags::IN)];
            match poll(&mut files, Some(&timeout)) {
                Ok(0) => panic!("process {} has made no system call for {LONGEST_RUN:?}", self.pid),
                Ok(_) if files[0].revents().contains(PollFlags::IN) => {
                    if let Some(call) = self.listener.receive() {
                        return Some(call);
                    }
                }
                Ok(_) => {
                    self.wait_for_end();
                    return None;
                }
                Err(Errno::INTR) => {}
                Err(error) => panic!("cannot wait for process {}: {error}", self.pid),
            }
        }
    }

    /// Returns the ID of the process's group.
    pub(super) fn group(&self) -> Option<i32> {
        getpgid(Pid::from_raw(self.pid)).ok().map(Pid::as_raw_pid)
    }

    /// Returns the children that have not been reaped, including the orphans that the process has adopted.
    pub(super) fn children(&self) -> Vec<i32> {
        let mut children = Vec::new();
        for task in fs::read_dir(format!("/proc/{}/task", self.pid)).expect("the process exists").flatten() {
            let list =
                fs::read_to_string(task.path().join("children")).expect("Linux has CONFIG_PROC_CHILDREN");
            children.extend(list.split_whitespace().map(|pid| pid.parse::<i32>().expect("a process ID")));
        }
        children
    }

    pub(super) fn wait_for_end(&self) {
        while poll(&mut [PollFd::new(&self.pidfd, PollFlags::IN)], None) == Err(Errno::INTR) {}
    }

    pub(super) fn kill(&self) {
        // It fails if the process has ended already.
        let _ = pidfd_send_signal(&self.pidfd, Signal::KILL);
        self.wait_for_end();
    }

    /// Sends a signal to one thread, and returns whether that thread exists. The signal 0 only checks that.
    pub(super) fn signal_thread(&self, tid: i32, signal: i32) -> bool {
        // SAFETY: the call takes only numbers.
        unsafe { libc::syscall(libc::SYS_tgkill, self.pid, tid, signal) == 0 }
    }

    /// Copies one of the process's descriptors.
    pub(super) fn file(&self, number: u64) -> Result<OwnedFd, Errno> {
        pidfd_getfd(&self.pidfd, number as i32, PidfdGetfdFlags::empty())
    }

    pub(super) fn read<T: Plain>(&self, address: u64) -> Result<T, Errno> {
        let mut value = MaybeUninit::<T>::zeroed();
        // SAFETY: the slice covers exactly the zeroed value, and any bytes are valid for a `Plain` type.
        unsafe {
            self.read_into(address, slice::from_raw_parts_mut(value.as_mut_ptr().cast(), size_of::<T>()))?;
            Ok(value.assume_init())
        }
    }

    pub(super) fn read_array<T: Plain>(&self, address: u64, count: usize) -> Result<Vec<T>, Errno> {
        (0..count).map(|index| self.read(address + (index * size_of::<T>()) as u64)).collect()
    }

    pub(super) fn read_bytes(&self, address: u64, count: usize) -> Result<Vec<u8>, Errno> {
        let mut bytes = vec![0; count];
        self.read_into(address, &mut bytes)?;
        Ok(bytes)
    }

    /// Reads a path that ends with a zero byte.
    pub(super) fn read_path(&self, mut address: u64) -> Result<PathBuf, Errno> {
        let mut path = Vec::new();
        loop {
            let part = self.read_bytes(address, (PAGE_BYTES - address % PAGE_BYTES) as usize)?;
            address += part.len() as u64;
            let end = part.iter().position(|byte| *byte == 0);
            path.extend(&part[..end.unwrap_or(part.len())]);
            if end.is_some() {
                return Ok(std::ffi::OsString::from_vec(path).into());
            }
        }
    }

    pub(super) fn write<T: Plain>(&self, address: u64, value: &T) -> Result<(), Errno> {
        self.write_from(address, std::ptr::from_ref(value).cast(), size_of::<T>())
    }

    pub(super) fn write_bytes(&self, address: u64, bytes: &[u8]) -> Result<(), Errno> {
        self.write_from(address, bytes.as_ptr(), bytes.len())
    }

    fn read_into(&self, address: u64, bytes: &mut [u8]) -> Result<(), Errno> {
        let local = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
        let remote = libc::iovec { iov_base: address as _, iov_len: bytes.len() };
        // SAFETY: the kernel writes only into `bytes`.
        let count = unsafe { libc::process_vm_readv(self.pid, &local, 1, &remote, 1, 0) };
        if count == bytes.len() as isize { Ok(()) } else { Err(Errno::FAULT) }
    }

    fn write_from(&self, address: u64, source: *const u8, length: usize) -> Result<(), Errno> {
        let local = libc::iovec { iov_base: source.cast_mut().cast(), iov_len: length };
        let remote = libc::iovec { iov_base: address as _, iov_len: length };
        // SAFETY: the kernel only reads this process's memory, and checks the address.
        let count = unsafe { libc::process_vm_writev(self.pid, &local, 1, &remote, 1, 0) };
        if count == length as isize { Ok(()) } else { Err(Errno::FAULT) }
    }
}

fn open_pidfd(pid: i32) -> OwnedFd {
    let pid = Pid::from_raw(pid).expect("a process ID is positive");
    pidfd_open(pid, PidfdFlags::empty()).expect("the process has not been reaped")
}
