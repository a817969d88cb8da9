//! Keeps the last file descriptors from those who connect, so that the node can still reach its own ports and write its files.
//!
//! A new descriptor gets the lowest free number. So if callers are refused the highest numbers, those stay for the node.

use std::{io, os::fd::AsRawFd};

use rustix::{
    io::Errno,
    process::{Resource, getrlimit},
};

/// The limit of open files below which the reserves shrink in proportion. An idle node has some 30 open.
const SMALL_LIMIT: u64 = 128;

/// Who connects, and how many descriptors they leave. Those who are needed to mend a machine leave fewest.
#[derive(Clone, Copy)]
pub enum Caller {
    Mqtt = 40,
    /// The health check is among them.
    Http = 30,
    /// A peer on TCP, or a client of a forwarded port.
    Network = 22,
    /// Each then takes four more.
    Control = 12,
}

impl Caller {
    /// Fails, as the system would a little later, if a new descriptor is one of those that this caller has to leave.
    pub fn admit(self, new: &impl AsRawFd) -> io::Result<()> {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let reserve = self as u64 * limit.min(SMALL_LIMIT) / SMALL_LIMIT;
        if new.as_raw_fd() as u64 + reserve < limit { Ok(()) } else { Err(Errno::MFILE.into()) }
    }
}
