//! The cache file `peers.mainline`. It lists nodes that have answered, so that the next start needs no
//! bootstrap host.
//!
//! After the version line come a line with the bootstrap hosts, and one line for each node with its address
//! and ID. Other hosts may lead to a different DHT, so the nodes are used only if the hosts are unchanged.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use warren_base::{
    base64,
    errands::Errands,
    faults::FaultList,
    files,
    limits::DISK_PATIENCE,
    store::{self, StateFile},
};

use super::{contacts::Contacts, limits};
use crate::server_name::ServerName;

/// Maximum number of nodes saved for the next start.
const MAINLINE_SAVED: usize = 32;

/// Maximum size of the file, with the hosts' names and the nodes.
const MAINLINE_FILE_BYTES: u64 = 16 * 1024;

/// Minimum interval between writes of the file, to spare flash memory.
const MAINLINE_SAVE: Duration = Duration::from_secs(12 * 3600);

const VERSION: &str = "warren mainline nodes 1\n";

pub(super) struct Saved {
    /// The path, until the file has been read.
    path: Option<PathBuf>,
    pub(super) file: StateFile,
    /// The first two lines.
    head: String,
    written: Option<Instant>,
    faults: FaultList,
}

impl Saved {
    /// Prepares the file beside `peers`, the path of the address book.
    pub(super) fn new(peers: Option<&Path>, hosts: &[ServerName], faults: &FaultList) -> Self {
        let mut head = format!("{VERSION}hosts");
        for host in hosts {
            head += &format!(" {host}");
        }
        head.push('\n');
        let path = peers.map(|peers| store::with_suffix(peers, ".mainline"));
        Saved { path, file: StateFile::default(), head, written: None, faults: faults.clone() }
    }

    /// Reads the file on the first call. Later calls do nothing.
    pub(super) fn load(&mut self, contacts: &mut Contacts, now: Instant) {
        let Some(path) = self.path.take() else { return };
        let faults = self.faults.clone();
        let mut opened = Errands::new(DISK_PATIENCE).fetch(move || {
            files::remove_leftovers(&path);
            StateFile::open_cache(Some(&path), MAINLINE_FILE_BYTES, &faults)
        });
        // `fetch` has waited up to `DISK_PATIENCE` for the read. If the disk hangs, there is no result yet,
        // and this run does without the file.
        let (file, bytes) = opened.try_recv().ok().flatten().unwrap_or_default();
        self.file = file;
        let Some(bytes) = bytes else { return };
        let text = warren_base::text_input::decode(&bytes);
        if !text.starts_with(VERSION) {
            self.file.set_damaged();
        }
        for line in text.strip_prefix(&self.head).unwrap_or_default().lines() {
            let node = line.split_once(' ').and_then(|(addr, id)| {
                let addr: ServerName = addr.parse().ok()?;
                Some((
                    base64::decode(id)?.try_into().ok()?,
                    (addr.host.parse::<std::net::IpAddr>().ok()?, addr.port),
                ))
            });
            match node {
                Some((id, addr)) => contacts.restore(id, addr.into(), now),
                None => self.file.set_damaged(),
            }
        }
    }

    /// Writes the file if it is due, and enough nodes have answered. If there are more than `MAINLINE_SAVED`
    /// good nodes, it saves an evenly spaced selection.
    pub(super) fn update(&mut self, contacts: &Contacts, now: Instant) {
        if !self.file.is_on_disk()
            || self.written.is_some_and(|at| now < at + MAINLINE_SAVE)
            || (contacts.counts().nodes as usize) < 2 * limits::MAINLINE_CLOSEST
        {
            return;
        }
        self.written = Some(now);
        let mut text = self.head.clone();
        let good = contacts.good();
        for (id, addr) in good.iter().step_by(good.len().div_ceil(MAINLINE_SAVED)) {
            text += &format!("{addr} {}\n", base64::encode(id));
        }
        self.file.write(text.into_bytes());
    }
}
