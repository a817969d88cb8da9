//! Interception of system calls with a seccomp filter; see seccomp_unotify(2).
//!
//! A thread that makes one of the listed calls stops until the simulation replies. That needs no privileges.

use std::{
    ffi::{c_long, c_void},
    io,
    mem::{self, offset_of},
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd},
};

use rustix::io::Errno;

/// The descriptor at which a new process keeps its listener, so that the simulation can copy it.
pub(super) const LISTENER_FD: RawFd = 1000;

/// The descriptor of a process's first non-blocking eventfd, which async-io reads and writes at every wake-up. Those calls
/// never wait, so they are not intercepted. That saves a fifth of all interceptions.
pub(super) const EVENT_FD: RawFd = 1001;

/// Asks the kernel to switch directly between the caller and the simulation, on one processor. Since Linux 6.6.
const SYNC_WAKE_UP: usize = 1;

/// The system calls that the simulation handles: those that wait, use the network, or change a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Syscall {
    Accept,
    Allocate,
    Bind,
    Clone,
    Connect,
    EpollWait,
    EventFd,
    Exit,
    ExitGroup,
    Flock,
    Futex,
    GetPeerName,
    GetRandom,
    GetSockName,
    GetSockOpt,
    Kill,
    Listen,
    /// Creates, renames or removes an entry of a directory.
    Name,
    Open,
    Poll,
    Ppoll,
    Pwrite,
    Read,
    RecvFrom,
    RecvMmsg,
    RecvMsg,
    SendMsg,
    SendTo,
    /// glibc makes this call first in each new thread and each new process.
    SetRobustList,
    SetSockOpt,
    Sleep,
    Socket,
    StatFs,
    Sync,
    Truncate,
    #[cfg_attr(not(target_arch = "x86_64"), expect(dead_code, reason = "`clone` does its work there"))]
    Vfork,
    Wait,
    Write,
    WriteV,
    Yield,
}

const INTERCEPTED: &[(c_long, Syscall)] = &[
    (libc::SYS_futex, Syscall::Futex),
    (libc::SYS_epoll_pwait, Syscall::EpollWait),
    (libc::SYS_read, Syscall::Read),
    (libc::SYS_readv, Syscall::Read),
    (libc::SYS_write, Syscall::Write),
    (libc::SYS_writev, Syscall::WriteV),
    (libc::SYS_pwrite64, Syscall::Pwrite),
    (libc::SYS_recvfrom, Syscall::RecvFrom),
    (libc::SYS_recvmsg, Syscall::RecvMsg),
    (libc::SYS_recvmmsg, Syscall::RecvMmsg),
    (libc::SYS_sendto, Syscall::SendTo),
    (libc::SYS_sendmsg, Syscall::SendMsg),
    (libc::SYS_ppoll, Syscall::Ppoll),
    (libc::SYS_clock_nanosleep, Syscall::Sleep),
    (libc::SYS_sched_yield, Syscall::Yield),
    (libc::SYS_getrandom, Syscall::GetRandom),
    (libc::SYS_eventfd2, Syscall::EventFd),
    (libc::SYS_socket, Syscall::Socket),
    (libc::SYS_bind, Syscall::Bind),
    (libc::SYS_listen, Syscall::Listen),
    (libc::SYS_connect, Syscall::Connect),
    (libc::SYS_accept4, Syscall::Accept),
    (libc::SYS_getsockname, Syscall::GetSockName),
    (libc::SYS_getpeername, Syscall::GetPeerName),
    (libc::SYS_getsockopt, Syscall::GetSockOpt),
    (libc::SYS_setsockopt, Syscall::SetSockOpt),
    (libc::SYS_openat, Syscall::Open),
    (libc::SYS_statfs, Syscall::StatFs),
    (libc::SYS_flock, Syscall::Flock),
    (libc::SYS_fsync, Syscall::Sync),
    (libc::SYS_fdatasync, Syscall::Sync),
    (libc::SYS_ftruncate, Syscall::Truncate),
    (libc::SYS_fallocate, Syscall::Allocate),
    (libc::SYS_renameat2, Syscall::Name),
    (libc::SYS_unlinkat, Syscall::Name),
    (libc::SYS_mkdirat, Syscall::Name),
    (libc::SYS_linkat, Syscall::Name),
    (libc::SYS_clone, Syscall::Clone),
    (libc::SYS_set_robust_list, Syscall::SetRobustList),
    (libc::SYS_exit, Syscall::Exit),
    (libc::SYS_exit_group, Syscall::ExitGroup),
    (libc::SYS_wait4, Syscall::Wait),
    (libc::SYS_kill, Syscall::Kill),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_poll, Syscall::Poll),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_epoll_wait, Syscall::EpollWait),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_rename, Syscall::Name),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_unlink, Syscall::Name),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_mkdir, Syscall::Name),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_vfork, Syscall::Vfork),
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    (libc::SYS_renameat, Syscall::Name),
];

/// Calls that fail with `ENOSYS`, so that their callers fall back to one of the intercepted calls.
const UNAVAILABLE: &[c_long] = &[
    libc::SYS_clone3,
    libc::SYS_timerfd_create,
    libc::SYS_epoll_pwait2,
    libc::SYS_copy_file_range,
    libc::SYS_sendfile,
    libc::SYS_splice,
];

/// A system call in which a thread has stopped.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    id: u64,
    pub(super) tid: i32,
    pub(super) syscall: Syscall,
    pub(super) args: [u64; 6],
}

/// The result that a stopped call gets.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reply {
    Value(usize),
    Error(Errno),
    /// The kernel executes the call, which must not block.
    Pass,
}

/// The compiled filter.
pub(super) struct Filter(Vec<libc::sock_filter>);

impl Filter {
    pub(super) fn new() -> Self {
        let instruction = |code: u32, k: u32, jf: u8| libc::sock_filter { code: code as u16, jt: 0, jf, k };
        let intercepted = INTERCEPTED.iter().map(|(number, _)| (*number, libc::SECCOMP_RET_USER_NOTIF));
        let unavailable =
            UNAVAILABLE.iter().map(|number| (*number, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32));
        let load = |offset: usize| instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32, 0);
        let unless_equal =
            |value: u32, skipped| instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, skipped);
        let decide = |action| instruction(libc::BPF_RET | libc::BPF_K, action, 0);
        let mut program = Vec::new();
        for number in [libc::SYS_read, libc::SYS_write] {
            program.extend([load(offset_of!(libc::seccomp_data, nr)), unless_equal(number as u32, 3)]);
            program.extend([load(offset_of!(libc::seccomp_data, args)), unless_equal(EVENT_FD as u32, 1)]);
            program.push(decide(libc::SECCOMP_RET_ALLOW));
        }
        program.push(load(offset_of!(libc::seccomp_data, nr)));
        for (number, action) in intercepted.chain(unavailable) {
            program.extend([unless_equal(number as u32, 1), decide(action)]);
        }
        program.push(decide(libc::SECCOMP_RET_ALLOW));
        Filter(program)
    }

    /// Applies the filter to this process and its descendants, and puts the listener at [`LISTENER_FD`].
    ///
    /// This runs between `fork` and `exec`, so it must not allocate.
    pub(super) fn install(&self) -> io::Result<()> {
        let program = libc::sock_fprog { len: self.0.len() as u16, filter: self.0.as_ptr().cast_mut() };
        // A signal must not interrupt a stopped call, since only the simulation decides when a thread runs.
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER
            | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
            | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        // SAFETY: `program` points to a valid filter, and the other calls take only numbers.
        unsafe {
            check(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize))?;
            let listener = libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &program);
            check(libc::dup2(check(listener as i32)?, LISTENER_FD))?;
        }
        Ok(())
    }
}

/// Receives the calls of one process and its descendants.
pub(super) struct Listener(OwnedFd);

impl Listener {
    pub(super) fn new(file: OwnedFd) -> Self {
        // SAFETY: the request takes a number. An older kernel refuses it, and is only slower.
        unsafe { libc::ioctl(file.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SET_FLAGS, SYNC_WAKE_UP) };
        Listener(file)
    }

    /// Takes the call that has made the listener readable. Returns `None` if its thread was killed meanwhile.
    pub(super) fn receive(&self) -> Option<Call> {
        // SAFETY: the struct has only numbers, and the kernel wants it zeroed.
        let mut notification: libc::seccomp_notif = unsafe { mem::zeroed() };
        self.request(libc::SECCOMP_IOCTL_NOTIF_RECV, &mut notification).ok()?;
        let number = c_long::from(notification.data.nr);
        let (_, syscall) = *INTERCEPTED.iter().find(|(known, _)| *known == number)?;
        Some(Call {
            id: notification.id,
            tid: notification.pid as i32,
            syscall,
            args: notification.data.args,
        })
    }

    /// Lets the thread of a call go on.
    pub(super) fn reply(&self, call: &Call, reply: Reply) {
        let mut response = libc::seccomp_notif_resp { id: call.id, val: 0, error: 0, flags: 0 };
        match reply {
            Reply::Value(value) => response.val = value as i64,
            Reply::Error(error) => response.error = -error.raw_os_error(),
            Reply::Pass => response.flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
        }
        // This fails if the process has died, which the caller notices when it waits for the next call.
        let _ = self.request(libc::SECCOMP_IOCTL_NOTIF_SEND, &mut response);
    }

    /// Gives the process of a call a copy of a file, and returns its descriptor there.
    pub(super) fn add_file(
        &self,
        call: &Call,
        file: BorrowedFd<'_>,
        at: Option<RawFd>,
    ) -> Result<usize, Errno> {
        let mut addition = libc::seccomp_notif_addfd {
            id: call.id,
            flags: if at.is_some() { libc::SECCOMP_ADDFD_FLAG_SETFD as u32 } else { 0 },
            srcfd: file.as_raw_fd() as u32,
            newfd: at.unwrap_or(0) as u32,
            newfd_flags: libc::O_CLOEXEC as u32,
        };
        match self.request(libc::SECCOMP_IOCTL_NOTIF_ADDFD, &mut addition) {
            Ok(number) => Ok(number as usize),
            Err(error) => Err(Errno::from_io_error(&error).unwrap_or(Errno::MFILE)),
        }
    }

    fn request<T>(&self, request: libc::Ioctl, argument: &mut T) -> io::Result<i32> {
        loop {
            let argument: *mut c_void = std::ptr::from_mut(argument).cast();
            // SAFETY: each caller passes the struct that its request expects.
            match check(unsafe { libc::ioctl(self.0.as_raw_fd(), request, argument) }) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn check(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
