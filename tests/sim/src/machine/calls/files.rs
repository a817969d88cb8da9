//! The calls on files: changes of the disk, and the files in which a process looks at its machine.

use std::{
    ffi::CString,
    mem,
    os::{
        fd::{AsFd, OwnedFd},
        unix::ffi::OsStringExt,
    },
    path::Path,
    time::Duration,
};

use rustix::{
    fs::{self, FileType, FlockOperation, MemfdFlags, OFlags, Stat},
    io::Errno,
};

use super::{Handled, Handler, Outcome, PASS, value};
use crate::machine::{CrashPoint, disk::BLOCK_BYTES, seccomp::Syscall, threads::Wait};

/// Paths that describe the real machine. They do not exist in the simulation, unless `system_file` has their contents.
const HIDDEN: [&str; 11] = [
    "/etc/hosts",
    "/etc/resolv.conf",
    "/proc/net/if_inet6",
    "/proc/net/ipv6_route",
    "/proc/net/route",
    "/proc/self/cgroup",
    "/proc/self/limits",
    "/proc/self/mountinfo",
    "/proc/self/status",
    "/proc/sys",
    "/sys",
];

/// The size of each disk, all of which counts as free unless the disk has a fault.
const DISK_BYTES: u64 = 16 << 30;

/// The time between two attempts of a process that waits for a lock.
const LOCK_INTERVAL: Duration = Duration::from_millis(10);

impl Handler<'_> {
    pub(super) fn open(&mut self) -> Handled {
        let path = self.process.read_path(self.args[1])?;
        if let Some(text) = self.system_file(&path) {
            let file = fs::memfd_create("system", MemfdFlags::CLOEXEC)?;
            rustix::io::pwrite(&file, text.as_bytes(), 0)?;
            return value(self.process.listener.add_file(&self.thread.call, file.as_fd(), None)?);
        }
        if path == Path::new("/proc/self/fd") || HIDDEN.iter().any(|hidden| path.starts_with(hidden)) {
            return Err(Errno::NOENT);
        }
        if self.args[2] as i32 & libc::O_CREAT != 0 { self.change_directory_entry() } else { PASS }
    }

    pub(super) fn change_directory_entry(&mut self) -> Handled {
        if let Some(delay) = self.wait_for_disk(Duration::ZERO) {
            return delay;
        }
        // A full disk still lets files be removed and renamed.
        if let Some(error) = self.machine.disk.faults.error.filter(|error| *error != Errno::NOSPC) {
            return Err(error);
        }
        self.machine.disk.before_change(self.now);
        PASS
    }

    pub(super) fn write_file(&mut self, file: &OwnedFd, stat: &Stat) -> Handled {
        let offset = if fs::fcntl_getfl(file)?.contains(OFlags::APPEND) {
            stat.st_size as u64
        } else if self.thread.call.syscall == Syscall::Pwrite {
            self.args[3]
        } else {
            fs::tell(file)?
        };
        self.change_file(file, offset, self.byte_count()? as u64)
    }

    pub(super) fn truncate(&mut self) -> Handled {
        self.change_file(&self.process.file(self.args[0])?, self.args[1], u64::MAX)
    }

    pub(super) fn allocate(&mut self) -> Handled {
        self.change_file(&self.process.file(self.args[0])?, self.args[2], self.args[3])
    }

    pub(super) fn sync(&mut self) -> Handled {
        let file = self.process.file(self.args[0])?;
        if let Some(delay) = self.wait_for_disk(self.machine.disk.faults.sync_time) {
            return delay;
        }
        if self.machine.disk.faults.error == Some(Errno::IO) {
            return Err(Errno::IO);
        }
        let stat = fs::fstat(&file)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => self.machine.disk.sync_directory(file.as_fd()),
            FileType::RegularFile => self.machine.disk.sync_file(stat.st_ino),
            _ => return PASS,
        }
        value(0)
    }

    pub(super) fn lock(&mut self) -> Handled {
        let attempt = match self.args[1] as i32 {
            libc::LOCK_EX => FlockOperation::NonBlockingLockExclusive,
            libc::LOCK_SH => FlockOperation::NonBlockingLockShared,
            _ => return PASS,
        };
        // The lock belongs to the open file, which the copy shares with the process.
        match fs::flock(self.process.file(self.args[0])?, attempt) {
            Err(Errno::WOULDBLOCK) => {
                self.thread.deadline = None;
                self.wait(Wait::Time, Some(LOCK_INTERVAL), value(0))
            }
            result => result.and_then(|()| value(0)),
        }
    }

    /// Describes every file system as an ext4 of a fixed size.
    pub(super) fn stat_file_system(&mut self) -> Handled {
        let path = self.process.read_path(self.args[0])?;
        if path.as_os_str().is_empty() {
            return Err(Errno::NOENT);
        }
        let path = Path::new(&format!("/proc/{}/cwd", self.process.pid)).join(path);
        fs::stat(CString::new(path.into_os_string().into_vec()).map_err(|_| Errno::INVAL)?)?;
        // SAFETY: the struct has only numbers.
        let mut result: libc::statfs = unsafe { mem::zeroed() };
        result.f_type = libc::EXT4_SUPER_MAGIC as _;
        result.f_namelen = 255;
        result.f_bsize = BLOCK_BYTES as _;
        result.f_frsize = result.f_bsize;
        result.f_blocks = (DISK_BYTES / BLOCK_BYTES) as _;
        result.f_bfree = (self.machine.disk.free_bytes().unwrap_or(DISK_BYTES) / BLOCK_BYTES) as _;
        result.f_bavail = result.f_bfree;
        self.process.write(self.args[1], &result)?;
        value(0)
    }

    fn change_file(&mut self, file: &OwnedFd, offset: u64, count: u64) -> Handled {
        let stat = fs::fstat(file)?;
        // A file without a name, such as one in memory, does not outlast a power cut anyway.
        if stat.st_nlink == 0 {
            return PASS;
        }
        if let Some(delay) = self.wait_for_disk(Duration::ZERO) {
            return delay;
        }
        if let Some(error) = self.machine.disk.faults.error {
            return Err(error);
        }
        let end = if self.thread.call.syscall == Syscall::Truncate { offset } else { offset + count };
        if !self.machine.disk.has_space(stat.st_size as u64, end) {
            return Err(Errno::NOSPC);
        }
        self.machine.disk.before_write(file.as_fd(), offset, count, self.now);
        PASS
    }

    /// Delays a call by the time that it takes, while the disk hangs, or at the crash point. Returns `None` when it is due.
    fn wait_for_disk(&mut self, time: Duration) -> Option<Handled> {
        let hang = self.machine.disk.faults.hangs_until.saturating_sub(self.now);
        if let waiting @ Ok(Outcome::Wait(_)) = self.wait(Wait::Disk, Some(time.max(hang)), PASS) {
            return Some(waiting);
        }
        if matches!(self.machine.crash_point, Some(CrashPoint::AfterDiskCalls(_)))
            && self.machine.count_down()
        {
            return Some(Ok(Outcome::Postponed));
        }
        None
    }

    fn system_file(&self, path: &Path) -> Option<String> {
        match path.to_str()? {
            "/proc/meminfo" => {
                let total_kib = self.machine.memory_bytes / 1024;
                Some(format!("MemTotal: {total_kib} kB\nMemAvailable: {} kB\n", total_kib / 4 * 3))
            }
            "/proc/uptime" => Some(format!("{:.2} 0.00\n", self.machine.clock.uptime().as_secs_f64())),
            "/proc/sys/kernel/random/boot_id" => {
                let id = format!("{:032x}", self.machine.boot_id);
                Some(format!("{}-{}-{}-{}-{}\n", &id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..]))
            }
            _ => None,
        }
    }
}
