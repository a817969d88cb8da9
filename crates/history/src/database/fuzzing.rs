//! The fuzz target of `tests/fuzz` for `history.db`. SQLite parses the pages, so the input only selects which
//! bytes of a valid file are changed.

use std::{fs, io, path::Path, sync::LazyLock};

use warren_base::{faults::FaultList, hash::sha256};
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{DiskKeep, batch::Origin, envelope::Key, timestamp::Timestamp};
use warren_net::internal::fuzzing::{parsed, peer, with_file};

use super::{Database, ExpiryContext, Import, Query, Write, file};
use crate::{Entry, runs::Run};

const NOW: Timestamp = Timestamp::from_ms(1_800_000_000_000);

/// A year in milliseconds. It is longer than messages are kept, so that expiry has work.
const YEAR: i64 = 365 * 24 * 60 * 60 * 1000;

/// A valid file, and the positions of its bytes that are not zero.
static VALID: LazyLock<(Vec<u8>, Vec<usize>)> = LazyLock::new(|| {
    let bytes = with_file(file::NAME, &[], |dir| {
        let mut database = open(dir)?;
        (0..8).try_for_each(|number| add(&mut database, number))?;
        drop(database);
        fs::read(dir.join(file::NAME))
    });
    let bytes = bytes.unwrap_or_else(|e| panic!("no valid database: {e}"));
    let used = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
    (bytes, used)
});

/// Damages a valid file, and checks that no message that is read from it has changed. Each three bytes of the
/// input select a position, and the bits to flip there.
pub fn damaged(input: &[u8]) -> bool {
    let (mut bytes, used) = (VALID.0.clone(), &VALID.1);
    for [high, low, bits] in input.as_chunks().0 {
        bytes[used[usize::from(u16::from_be_bytes([*high, *low])) % used.len()]] ^= bits;
    }
    let read = with_file(file::NAME, &bytes, |dir| {
        let mut database = open(dir)?;
        let entries = database.sieved_query(&parsed("den"), &Query::FromOffset(0), None)?.entries;
        assert!(entries.iter().all(|entry| entry.data.as_ref().is_none_or(|data| sha256(data) == entry.id)));
        add(&mut database, 8)?;
        database.tidy(&ExpiryContext { steady: YEAR, confirmed_ms: None, joined: Vec::new() })?;
        io::Result::Ok(entries)
    });
    read.is_ok_and(|entries| !entries.is_empty())
}

pub fn samples() -> Vec<Vec<u8>> {
    vec![vec![0; 6]]
}

fn open(dir: &Path) -> io::Result<Database> {
    Ok(Database::open(dir, DiskKeep::default(), NOW, &mut |_, _| Import::Never, &FaultList::default())?.0)
}

/// Stores one message, with a different author for each `number`.
fn add(database: &mut Database, number: u8) -> io::Result<()> {
    let (author, data) = (peer(number), [number; 8]);
    let entry = Entry {
        place: SequenceNumber { run: 1, number: number.into() },
        offset: Some((number.into(), Origin::Gossip)),
        ..Entry::new(Key::new(&author, NOW, sha256(data)), Some(data.into()))
    };
    let mut run = Run::new(author, entry.place.run, entry.said.at);
    run.add(&entry, u64::from(number) + 1);
    database.write(&parsed("den"), vec![Write::Add(entry), Write::Run(run.into())])?;
    database.commit(0)
}
