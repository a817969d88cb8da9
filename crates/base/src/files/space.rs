//! Keeps downloads from filling a file system.

use std::{fs::File, io};

use rustix::io::Errno;

/// A transfer leaves this many bytes free, or a tenth of the file system if that is less. A router with full
/// flash cannot save its settings.
const FILE_SPARE_BYTES: u64 = 256 * 1024 * 1024;

/// Number of inodes that a transfer leaves free, or a tenth of all inodes if that is less. It is more than
/// one piece of a folder can use.
const FILE_SPARE_INODES: u64 = 20_000;

/// Fails unless the file system of `file` has space for `bytes` more, and some space and inodes to spare.
pub fn check_space(file: &File, bytes: u64) -> io::Result<()> {
    let system = rustix::fs::fstatvfs(file)?;
    let [total_bytes, free] =
        [system.f_blocks, system.f_bavail].map(|blocks| blocks.saturating_mul(system.f_frsize));
    // Some file systems report no size.
    let fits = total_bytes == 0 || free.saturating_sub(FILE_SPARE_BYTES.min(total_bytes / 10)) >= bytes;
    let has_inodes = system.f_ffree >= FILE_SPARE_INODES.min(system.f_files / 10);
    if fits && has_inodes { Ok(()) } else { Err(Errno::NOSPC.into()) }
}
