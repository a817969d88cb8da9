//! The cache file `peers.mainline`. It lists nodes that have answered, so that the next start
//! needs no bootstrap host.
//!
//! After the version line come a line with the bootstrap hosts, and one line for each node with its address
//! and ID. Other hosts may lead to a different DHT, so the nodes are used only if the hosts are unchanged.

use std::{
    net::{IpAddr, SocketAddr},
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

use super::{contacts::Contacts, limits, node_id::Id};
use crate::server_name::ServerName;

/// Maximum number of nodes saved for the next start.
const MAINLINE_SAVED_NODES: usize = 32;

/// Maximum size of the file, with the hosts' names and the nodes.
const MAINLINE_FILE_BYTES: u64 = 16 * 1024;

/// Minimum interval between writes of the file, to spare flash memory.
const MAINLINE_SAVE_INTERVAL: Duration = Duration::from_secs(12 * 3600);

const VERSION: &str = "warren mainline nodes 1\n";

pub(super) struct NodeCache {
    /// The path, until the file has been read.
    path: Option<PathBuf>,
    pub(super) file: StateFile,
    /// The first two lines.
    header: String,
    written_at: Option<Instant>,
    faults: FaultList,
}

impl NodeCache {
    /// Prepares the file beside the address book.
    pub(super) fn new(address_book_path: Option<&Path>, hosts: &[ServerName], faults: &FaultList) -> Self {
        let mut header = format!("{VERSION}hosts");
        for host in hosts {
            header += &format!(" {host}");
        }
        header.push('\n');
        let path = address_book_path.map(|book| store::with_suffix(book, ".mainline"));
        NodeCache { path, file: StateFile::default(), header, written_at: None, faults: faults.clone() }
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
        // If the hosts have changed, the header differs and no line is read.
        for line in text.strip_prefix(&self.header).unwrap_or_default().lines() {
            match parse_node(line) {
                Some((id, addr)) => contacts.restore(id, addr, now),
                None => self.file.set_damaged(),
            }
        }
    }

    /// Writes the file if it is due, and enough nodes have answered. If there are more than
    /// `MAINLINE_SAVED_NODES` good nodes, it saves an evenly spaced selection.
    pub(super) fn update(&mut self, contacts: &Contacts, now: Instant) {
        if !self.file.is_on_disk() || self.written_at.is_some_and(|at| now < at + MAINLINE_SAVE_INTERVAL) {
            return;
        }
        let good_nodes = contacts.counts().nodes as usize;
        if good_nodes < 2 * limits::MAINLINE_CLOSEST {
            return;
        }
        self.written_at = Some(now);
        let mut text = self.header.clone();
        let good = contacts.good();
        for (id, addr) in good.iter().step_by(good.len().div_ceil(MAINLINE_SAVED_NODES)) {
            text += &format!("{addr} {}\n", base64::encode(id));
        }
        self.file.write(text.into_bytes());
    }
}

/// Parses the line of a node: its socket address, a space, and its ID in base64.
fn parse_node(line: &str) -> Option<(Id, SocketAddr)> {
    let (addr, id) = line.split_once(' ')?;
    let addr: ServerName = addr.parse().ok()?;
    let id: Id = base64::decode(id)?.try_into().ok()?;
    let ip: IpAddr = addr.host.parse().ok()?;
    Some((id, SocketAddr::new(ip, addr.port)))
}
