//! What the kernel holds for the sockets of this process.

use std::{fs, os::fd::RawFd};

/// The figures of `SO_MEMINFO` up to the last one that is needed.
type Figures = [u32; libc::SK_MEMINFO_WMEM_QUEUED as usize + 1];

/// Bytes of all queued packets, with their overhead. 0 without `/proc`, or before Linux 4.12.
pub(crate) fn bytes() -> usize {
    let files = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    files.filter_map(|file| file.file_name().to_str()?.parse().ok()).map(bytes_of).sum()
}

fn bytes_of(file: RawFd) -> usize {
    let mut figures = Figures::default();
    let mut length = size_of::<Figures>() as libc::socklen_t;
    // SAFETY: it writes at most `length` bytes. For a file that is no socket, or is closed by now, it fails and writes none.
    unsafe {
        libc::getsockopt(file, libc::SOL_SOCKET, libc::SO_MEMINFO, figures.as_mut_ptr().cast(), &mut length)
    };
    let figure = |at: libc::c_int| figures[at as usize] as usize;
    // TCP counts a packet that is being sent in both.
    figure(libc::SK_MEMINFO_RMEM_ALLOC)
        + figure(libc::SK_MEMINFO_WMEM_ALLOC).max(figure(libc::SK_MEMINFO_WMEM_QUEUED))
}
