//! The index of subjects, and the sieves.

use std::sync::Arc;

use warren_model::words::Words;

use super::{super::subjects::BLOCK_MESSAGES, *};
use crate::{
    query::AFTER_ALL,
    sieve::{Codec, Wanted},
};

/// Three complete blocks, and a part of the fourth.
const MESSAGES: u32 = 800;
const INDEXED: u32 = 3 * BLOCK_MESSAGES as u32 - 1;

/// A codec whose key is a byte before each block. The subjects of a message follow from its number.
struct Keyed(u8);

impl Codec for Keyed {
    fn subjects(&self, data: &[u8]) -> Option<Vec<String>> {
        let number: u32 = str::from_utf8(data).ok()?.split(' ').nth(2)?.parse().ok()?;
        let mut subjects = vec![format!("noise/{}", number % 7); 2];
        if number >= WORDY {
            subjects.push(format!("{number:100}"));
        }
        if number % 100 == 51 {
            subjects.push("cellar/temp".into());
        }
        (number != UNREADABLE).then_some(subjects)
    }

    fn lacks_words(&self, data: &[u8], words: &Words) -> bool {
        !words.are_in(data)
    }

    fn seal(&self, block: Vec<u8>) -> Option<Vec<u8>> {
        Some([&[self.0], &block[..], &[0; 3]].concat())
    }

    fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        Some(sealed.strip_prefix(&[self.0])?.into())
    }
}

const UNREADABLE: u32 = 301;

/// From this number on, each message has a long subject of its own, so that a block takes several pages.
const WORDY: u32 = 1000;

/// Even messages are chat, and odd ones are data. Every third has a timestamp that is ahead.
fn entry(number: u32) -> Entry {
    let entry = Entry { lead: u32::from(number.is_multiple_of(3)), ..message(0, number, 400) };
    if number.is_multiple_of(2) { entry } else { value(0, entry) }
}

fn filled(dir: &TestDir) -> Database {
    let mut database = open(dir).0;
    database.put(&den(), (0..MESSAGES).flat_map(|number| with_run(0, entry(number))));
    database
}

fn index_all(database: &mut Database) {
    while database.extents().iter().any(|(_, extent)| extent.needs_indexing) {
        assert!(database.index(&den(), &Keyed(1)).expect("it indexes"));
        database.commit(0).expect("it commits");
    }
}

fn sieve(key: u8, pattern: &str) -> Sieve {
    let patterns = vec![pattern.parse().expect("a pattern")];
    Sieve { codec: Arc::new(Keyed(key)), wanted: Wanted::Subjects { patterns, has_attachments: false } }
}

fn log(database: &mut Database, sieve: Option<&Sieve>) -> Vec<Entry> {
    let mut all = Vec::<Entry>::new();
    loop {
        let query = Query::FromOffset(all.last().map_or(0, |last| last.offsets().end));
        let found = database.sieved_query(&den(), &query, sieve).expect("a page");
        all.extend(found.entries);
        if found.continues_at.is_none() {
            return all;
        }
    }
}

/// Returns the numbers of the messages that a reader of the log gets whole, and checks the stubs of the others.
fn read_whole(database: &mut Database, sieve: &Sieve) -> Vec<u32> {
    let sieved = log(database, Some(sieve));
    let positions = |entries: &[Entry]| {
        Vec::from_iter(entries.iter().map(|entry| (entry.message_info().end, entry.offsets())))
    };
    assert_eq!(positions(&sieved), positions(&log(database, None)));
    sieved.iter().filter(|entry| !entry.is_stub()).map(|entry| entry.place.number).collect()
}

/// Returns the numbers in all pages of the history.
fn listed(database: &mut Database, sieve: Option<&Sieve>) -> Vec<u32> {
    let mut numbers = Vec::new();
    let mut before = AFTER_ALL;
    loop {
        let query = Query::Page { before, only_chat: false };
        let found = database.sieved_query(&den(), &query, sieve).expect("a page");
        numbers.extend(found.entries.iter().map(|entry| entry.place.number));
        let Some(last) = found.continues_after() else { return numbers };
        before = last.page_key();
    }
}

fn needed(number: &u32) -> bool {
    number % 100 == 51 || [0, UNREADABLE].contains(number) || *number >= INDEXED
}

fn index_rows(database: &Database) -> Option<i64> {
    Sql::new(&database.file.connection).number("SELECT count(*) FROM subjects", &[]).expect("a table")
}

#[test]
fn a_reader_gets_whole_only_what_it_may_want() {
    let dir = TestDir::new();
    let mut database = filled(&dir);
    index_all(&mut database);
    for pattern in ["cellar/temp", "cellar/#", "+/temp"] {
        let sieve = sieve(1, pattern);
        assert_eq!(read_whole(&mut database, &sieve), Vec::from_iter((0..MESSAGES).filter(needed)));
        let mut expected = listed(&mut database, None);
        expected.retain(|number| needed(number) && number % 2 == 1);
        assert_eq!(listed(&mut database, Some(&sieve)), expected);
    }
}

#[test]
fn a_block_that_is_missing_damaged_or_under_another_key_rules_nothing_out() {
    let dir = TestDir::new();
    let mut database = filled(&dir);
    let all = Vec::from_iter(0..MESSAGES);
    assert_eq!(read_whole(&mut database, &sieve(1, "cellar/temp")), all);
    index_all(&mut database);
    assert_eq!(read_whole(&mut database, &sieve(2, "cellar/temp")), all);
    for damage in [
        "UPDATE subjects SET content = (SELECT content FROM subjects ORDER BY block DESC)",
        "UPDATE subjects SET content = substr(content, 1, 500)",
        "UPDATE subjects SET content = 'text'",
        "DELETE FROM subjects",
    ] {
        database.file.connection.execute_batch(damage).expect("it is changed");
        assert_eq!(read_whole(&mut database, &sieve(1, "cellar/temp"))[..511], all[..511], "{damage}");
    }
}

#[test]
fn an_old_history_stays_whole_wherever_its_indexing_is_cut() {
    let dir = TestDir::new();
    drop(filled(&dir));
    let mut database = open(&dir).0;
    index_all(&mut database);
    let [(_, main), (_, wal)] = contents(&dir).try_into().expect("two files");
    for cut in (0..wal.len()).step_by(6000).chain([wal.len()]) {
        let copy = TestDir::new();
        fs::write(copy.0.join("history.db"), &main).expect("it writes");
        fs::write(copy.0.join("history.db-wal"), &wal[..cut]).expect("it writes");
        let mut reopened = open(&copy).0;
        let sieve = sieve(1, "cellar/temp");
        assert_eq!(read_whole(&mut reopened, &sieve).len() == MESSAGES as usize, cut < wal.len());
        index_all(&mut reopened);
        assert_eq!(read_whole(&mut reopened, &sieve), Vec::from_iter((0..MESSAGES).filter(needed)));
        assert_eq!(fault_kinds(&reopened), []);
    }
}

#[test]
fn a_rebuilt_history_is_indexed_again() {
    let dir = TestDir::new();
    index_all(&mut filled(&dir));
    Database::rebuild(&dir.0, None, &FaultList::default()).expect("it is rebuilt");
    let mut database = open(&dir).0;
    assert_eq!(read_whole(&mut database, &sieve(1, "cellar/temp")).len(), MESSAGES as usize);
    index_all(&mut database);
    assert_eq!(index_rows(&database), Some(3));
}

#[test]
fn the_index_goes_with_its_messages() {
    for is_forgotten in [false, true] {
        let dir = TestDir::new();
        let mut database = filled(&dir);
        index_all(&mut database);
        database.put(&den(), is_forgotten.then_some(Write::Forget));
        database.tidy_all(if is_forgotten { 0 } else { 30 * DAY }, None);
        assert_eq!(index_rows(&database), Some(0));
    }
}

#[test]
fn a_full_history_is_indexed_within_its_limit_and_loses_nothing_to_that() {
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(MB)).0;
    for hundred in 0..40 {
        database.put(&den(), (100 * hundred..100 * (hundred + 1)).map(entry).map(Write::Add));
        let count = database.metadata.message_count();
        database.index(&den(), &Keyed(1)).expect("it indexes");
        database.commit(0).expect("it commits");
        assert!(database.metadata.message_count() == count && database.file.bytes() <= MB);
    }
    let stored = database.metadata.message_count() as usize;
    assert!(stored < 2000 && read_whole(&mut database, &sieve(1, "cellar/temp")).len() < stored / 2);
}

#[test]
fn a_search_gets_each_hit_and_few_other_messages_in_bounded_pages() {
    let dir = TestDir::new();
    let mut database = open(&dir).0;
    database.put(&den(), (0..6000).map(entry).map(Write::Add));
    let sieve = Sieve { codec: Arc::new(Keyed(1)), wanted: Wanted::Words(Words::phrase("77 ")) };
    let query = Query::Page { before: AFTER_ALL, only_chat: false };
    assert!(database.sieved_query(&den(), &query, Some(&sieve)).expect("a page").continues_at.is_some());
    let mut found = listed(&mut database, Some(&sieve));
    assert!(found.len() < 120, "{}", found.len());
    let mut expected = listed(&mut database, None);
    for numbers in [&mut found, &mut expected] {
        numbers.retain(|number| number % 100 == 77);
    }
    assert_eq!(found, expected);
}
