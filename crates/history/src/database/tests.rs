//! What the tests of the database share.

mod bounds;
mod costs;
mod disks;
mod files;
mod imports;
mod masks;
mod model;
mod rebuilds;
mod subjects;
mod versions;

use std::{cell::Cell, fs, path::PathBuf, time::Duration};

use libp2p::PeerId;
use rusqlite::{Statement, StatementStatus};
use warren_base::{
    faults::{FaultList, Kind},
    hash::sha256,
    testing::TestDir,
};
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{
    batch::Origin,
    dating::Dating,
    envelope::{Class, Key},
};

use super::*;
use crate::{
    Entry,
    query::Want,
    runs::Run,
    window::{Terms, Window},
};

const NOW_MS: u64 = 1_800_000_000_000;
const DAY: Steady = 24 * 60 * 60 * 1000;
const MB: u64 = 1 << 20;

thread_local! {
    /// Instructions of SQLite's virtual machine.
    static STEPS: Cell<i64> = const { Cell::new(0) };
}

pub(super) fn count_steps(statement: &Statement<'_>) {
    assert_eq!(statement.get_status(StatementStatus::Sort), 0, "{statement:?} sorts");
    STEPS.set(STEPS.get() + i64::from(statement.reset_status(StatementStatus::VmStep)));
}

fn room(name: &str) -> Room {
    name.parse().expect("a room")
}

fn den() -> Room {
    room("den")
}

fn peer(author: u32) -> PeerId {
    PeerId::from_bytes(&[&[0x12, 32][..], &sha256(author.to_be_bytes())].concat()).expect("a peer ID")
}

/// Message `number` of an author's run 1, which also is its offset.
fn message(author: u32, number: u32, size: usize) -> Entry {
    let data = format!("{:size$}", format!("secret {author} {number} ")).into_bytes();
    let time = Timestamp::from_ms(NOW_MS + u64::from(number));
    Entry {
        place: SequenceNumber { run: 1, number },
        offset: Some((number.into(), Origin::Gossip)),
        ..Entry::new(Key::new(&peer(author), time, sha256(&data)), Some(data.into()))
    }
}

fn value(subject: u64, entry: Entry) -> Entry {
    Entry { subject, author: entry.author | Class::Data as u64, ..entry }
}

fn with_run(author: u32, entry: Entry) -> Vec<Write> {
    let mut run = Run::new(peer(author), entry.place.run, entry.said.at);
    run.add(&entry, u64::from(entry.place.number) + 1);
    vec![Write::Add(entry), Write::Run(run.into())]
}

fn bounded(bytes: u64) -> DiskKeep {
    DiskKeep { bytes: Some(bytes), ..DiskKeep::default() }
}

fn try_open(dir: &TestDir, keep: DiskKeep) -> io::Result<(Database, Opened)> {
    Database::open(&dir.0, keep, Timestamp::from_ms(NOW_MS), &mut |_, _| Import::Never, &FaultList::default())
}

fn open_with(dir: &TestDir, keep: DiskKeep) -> (Database, Opened) {
    try_open(dir, keep).expect("it opens")
}

fn open(dir: &TestDir) -> (Database, Opened) {
    open_with(dir, DiskKeep::default())
}

fn fault_kinds(database: &Database) -> Vec<Kind> {
    database.file.faults.active(std::time::Instant::now()).iter().map(|fault| fault.kind).collect()
}

fn contents(dir: &TestDir) -> Vec<(PathBuf, Vec<u8>)> {
    let mut paths: Vec<_> =
        fs::read_dir(&dir.0).expect("a directory").flatten().map(|file| file.path()).collect();
    paths.sort();
    paths.iter().map(|path| (path.clone(), fs::read(path).expect("a file"))).collect()
}

fn window(terms: Option<(usize, bool)>) -> Window {
    let terms = terms.map(|(budget, is_keeper)| Terms { budget, is_keeper, since: Timestamp::default() });
    Window { terms, ..Window::decode(&[], Timestamp::default()) }
}

impl Database {
    /// Writes and commits as a node does.
    fn put(&mut self, room: &Room, writes: impl IntoIterator<Item = Write>) {
        let mut writes = writes.into_iter().peekable();
        while writes.peek().is_some() {
            let batch = writes.by_ref().take(self.space.step_rows() / 2).collect();
            self.write(room, batch).expect("it writes");
            if self.is_commit_due() || writes.peek().is_none() {
                self.commit(0).expect("it commits");
            }
        }
    }

    fn query(&mut self, room: &Room, query: &Query) -> io::Result<Found> {
        self.sieved_query(room, query, None)
    }

    fn ask(&mut self, query: &Query) -> Found {
        self.query(&den(), query).expect("an answer")
    }

    fn all(&mut self, room: &Room) -> Vec<Entry> {
        let (mut all, mut before) = (Vec::new(), (u64::MAX, Timestamp::END, [0; 32]));
        loop {
            let page = self.query(room, &Query::Page { before, only_chat: false }).expect("a page").entries;
            let Some(last) = page.last() else { return all.into_iter().rev().collect() };
            before = (last.shown_ms(), last.time, last.id);
            all.extend(page);
        }
    }

    fn numbers(&mut self) -> Vec<u32> {
        self.all(&den()).iter().map(|entry| entry.place.number).collect()
    }

    /// The node is in the den.
    fn tidy_all(&mut self, steady: Steady, confirmed_ms: Option<u64>) {
        for _ in 0..10_000 {
            let has_more =
                self.tidy(&ExpiryContext { steady, confirmed_ms, joined: vec![den()] }).expect("it tidies");
            self.commit(steady).expect("it commits");
            if !has_more {
                return;
            }
        }
        panic!("tidying does not end");
    }
}
