//! Measures the kernel memory that the sockets of this process use, which counts against the node's memory
//! budget.

use std::{fs, os::fd::RawFd};

/// The values that `SO_MEMINFO` returns, up to the last one that is needed.
type MemInfo = [u32; libc::SK_MEMINFO_WMEM_QUEUED as usize + 1];

/// Returns the bytes of all queued packets, with their overhead. The result is 0 without `/proc`, or before
/// Linux 4.12.
pub(crate) fn bytes() -> usize {
    let files = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().to_str()?.parse().ok()).map(bytes_of).sum()
}

fn bytes_of(file: RawFd) -> usize {
    let mut info = MemInfo::default();
    let mut length = size_of::<MemInfo>() as libc::socklen_t;
    // SAFETY: the call writes at most `length` bytes. For a descriptor that is not a socket, or is closed by
    // now, it fails and writes nothing.
    unsafe {
        libc::getsockopt(file, libc::SOL_SOCKET, libc::SO_MEMINFO, info.as_mut_ptr().cast(), &mut length)
    };
    let value = |at: libc::c_int| info[at as usize] as usize;
    // TCP counts a packet that is being sent in both of the values for writing.
    value(libc::SK_MEMINFO_RMEM_ALLOC)
        + value(libc::SK_MEMINFO_WMEM_ALLOC).max(value(libc::SK_MEMINFO_WMEM_QUEUED))
}
