//! Reserves the last file descriptors, so that incoming connections cannot keep the node from reaching its
//! own ports and writing its files.
//!
//! A new descriptor gets the lowest free number. So rejecting connections that get the highest numbers keeps
//! those numbers free for the node.

use std::{io, os::fd::AsRawFd};

use rustix::{
    io::Errno,
    process::{Resource, getrlimit},
};

/// The limit of open files below which the reserves shrink in proportion. An idle node has some 30 open.
const SMALL_LIMIT: u64 = 128;

/// A kind of incoming connection. The value is the number of descriptors that it must leave free. The kinds
/// that are needed to repair a machine leave the fewest.
#[derive(Clone, Copy)]
pub enum Caller {
    Mqtt = 40,
    /// An HTTP client, including the health check.
    Http = 30,
    /// A peer on TCP, or a client of a forwarded port.
    Network = 22,
    /// A client of the control socket.
    Control = 8,
}

impl Caller {
    /// Fails with `EMFILE` if `descriptor` is among the descriptors that this kind of caller must leave free.
    pub fn admit(self, descriptor: &impl AsRawFd) -> io::Result<()> {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let reserve = self as u64 * limit.min(SMALL_LIMIT) / SMALL_LIMIT;
        let leaves_reserve_free = descriptor.as_raw_fd() as u64 + reserve < limit;
        if leaves_reserve_free { Ok(()) } else { Err(Errno::MFILE.into()) }
    }
}
