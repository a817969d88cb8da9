//! Locks, and files that are not as they should be.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::database::is_sound;

fn stored() -> (TestDir, PathBuf, Vec<u8>) {
    let dir = TestDir::new();
    open(&dir)
        .0
        .put(&den(), (0..60).flat_map(|number| with_run(number % 20, message(number % 20, number, 100))));
    let [(path, bytes)] = contents(&dir).try_into().expect("one file");
    (dir, path, bytes)
}

#[test]
fn the_files_are_private_and_one_node_has_them() {
    let (dir, ..) = stored();
    let database: Box<dyn Send> = Box::new(open(&dir).0);
    let error = try_open(&dir, DiskKeep::default()).err().expect("it is locked");
    assert!(error.to_string().contains("in use by another node"), "{error}");
    let mode = |(path, _): (PathBuf, _)| fs::metadata(path).expect("a file").permissions().mode() & 0o777;
    assert_eq!(Vec::from_iter(contents(&dir).into_iter().map(mode)), [0o600; 2]);
    drop(database);
    assert_eq!(open(&dir).0.numbers().len(), 60);
}

#[test]
fn a_damaged_foreign_or_later_file_is_refused_and_stays_as_it_is() {
    let (dir, path, good) = stored();
    let with = |at: usize, new: &[u8]| [&good[..at], new, &good[at + new.len()..]].concat();
    for (bytes, word) in [
        (b"\n".to_vec(), "another program"),
        (b"ls -l\n".repeat(100), "another program"),
        (with(0, &[0; 1024]), "damaged"),
        (with(60, &[0; 12]), "another program"),
        (with(63, &[file::VERSION as u8 + 1]), "later warren"),
        (with(100, &[7; 50]), "damaged"),
        (with(4096, &vec![0; good.len() - 4096]), "damaged"),
        (good[..good.len() / 2].to_vec(), "damaged"),
    ] {
        fs::write(&path, &bytes).expect("it writes");
        let error = try_open(&dir, bounded(MB)).err().expect(word);
        assert!(error.kind() == io::ErrorKind::InvalidData && error.to_string().contains(word), "{error}");
        assert!(fs::read(&path).expect("a file") == bytes, "{error}");
    }
}

#[test]
fn a_damaged_message_is_left_out_and_reported() {
    let (dir, path, mut bytes) = stored();
    let at = bytes.windows(11).position(|text| text == b"secret 7 47").expect("the message");
    bytes[at] ^= 1;
    fs::write(path, bytes).expect("it writes");
    let mut reopened = open(&dir).0;
    assert!(reopened.numbers().into_iter().eq((0..47).chain(48..60)));
    assert_eq!(fault_kinds(&reopened), [Kind::Damaged]);

    reopened.commit(0).expect("it commits");
    drop(reopened);
    assert!(is_sound(&dir.0.join(file::NAME)));
    let mut restarted = open(&dir).0;
    assert_eq!(restarted.numbers().len(), 59);
    assert_eq!(restarted.metadata.message_count(), 59);
    assert_eq!(fault_kinds(&restarted), []);
}

#[test]
fn a_column_with_a_damaged_name_and_a_damaged_value_costs_one_message() {
    for name in ["subject", "lines", "exact", "dated", "start", "version"] {
        let (dir, path, _) = stored();
        let connection = rusqlite::Connection::open(&path).expect("it opens");
        let damage = format!("UPDATE messages SET {name} = 'text' WHERE number = 47");
        assert_eq!(connection.execute(&damage, []), Ok(1));
        drop(connection);

        // The table `messages` has the name only once in its definition. The byte makes it invalid UTF-8.
        let mut bytes = fs::read(&path).expect("a file");
        let find = |text: &str, from: usize| {
            let mut windows = bytes[from..].windows(text.len());
            from + windows.position(|window| window == text.as_bytes()).expect(text)
        };
        let at = find(name, find("CREATE TABLE messages", 0));
        bytes[at] = 0xe4;
        fs::write(&path, bytes).expect("it writes");

        let read = || -> io::Result<Vec<u32>> {
            let entries = open(&dir).0.query(&den(), &Query::FromOffset(40))?.entries;
            Ok(entries.iter().map(|entry| entry.place.number).collect())
        };
        // A query that names the column fails, and the node then rebuilds the file.
        let numbers = read().or_else(|error| {
            assert!(error.to_string().contains("the node rebuilds it"), "{name}: {error}");
            Database::rebuild(&dir.0, None, &FaultList::default())?;
            read()
        });
        assert_eq!(numbers.expect(name), Vec::from_iter((40..47).chain(48..60)), "{name}");
    }
}

#[test]
fn any_damage_gives_true_data_or_an_error() {
    let ((_, _, good), mut rng, mut errors) = (stored(), fastrand::Rng::with_seed(5), 0);
    let used: Vec<usize> = (4096..good.len()).filter(|at| good[*at] != 0).collect();
    for _ in 0..100 {
        let dir = TestDir::new();
        let mut bytes = good.clone();
        for _ in 0..8 {
            bytes[used[rng.usize(..used.len())]] = rng.u8(..);
        }
        fs::write(dir.0.join(file::NAME), bytes).expect("it writes");
        let result = try_open(&dir, DiskKeep::default()).and_then(|(mut database, _)| {
            for query in [
                Query::FromOffset(0),
                Query::Window {
                    window: window(Some((9000, false))),
                    max_bytes: 9000,
                    only_unnumbered: false,
                },
            ] {
                let entries = database.query(&den(), &query)?.entries;
                assert!(
                    entries
                        .iter()
                        .all(|entry| entry.data.as_ref().is_none_or(|data| sha256(data) == entry.id))
                );
            }
            for _ in 0..100 {
                if !database.tidy(&ExpiryContext {
                    steady: 9 * DAY,
                    confirmed_ms: None,
                    joined: Vec::new(),
                })? {
                    return Ok(());
                }
            }
            panic!("tidying does not end");
        });
        errors +=
            result.inspect_err(|e| assert_eq!(e.kind(), io::ErrorKind::InvalidData, "{e}")).map_or(1, |()| 0);
    }
    assert!(errors > 0);
}

#[test]
fn a_log_that_is_cut_anywhere_gives_the_commits_before_the_cut() {
    let dir = TestDir::new();
    let mut ends = Vec::new();
    let mut database = open(&dir).0;
    for number in 0..5 {
        database.put(&den(), with_run(0, message(0, number, 100)));
        ends.push(database.file.wal_bytes() as usize);
    }
    let [(_, main), (_, wal)] = contents(&dir).try_into().expect("two files");
    for cut in ends.iter().flat_map(|end| [end - 5000, end - 1, *end]) {
        let copy = TestDir::new();
        fs::write(copy.0.join("history.db"), &main).expect("it writes");
        fs::write(copy.0.join("history.db-wal"), &wal[..cut]).expect("it writes");
        let mut reopened = open(&copy).0;
        assert_eq!(reopened.numbers().len(), ends.partition_point(|end| *end <= cut));
        assert_eq!(fault_kinds(&reopened), []);
    }
}

#[test]
fn damage_before_the_last_commit_of_the_log_is_reported_once() {
    let dir = TestDir::new();
    let mut database = open(&dir).0;
    for number in 0..9 {
        database.put(&den(), with_run(0, message(0, number, 100)));
    }
    let crashed = |dir: &TestDir, flipped: std::ops::Range<usize>| {
        let copy = TestDir::new();
        let [(_, main), (_, mut wal)] = contents(dir).try_into().expect("two files");
        for byte in &mut wal[flipped] {
            *byte ^= 1;
        }
        fs::write(copy.0.join("history.db"), main).expect("it writes");
        fs::write(copy.0.join("history.db-wal"), wal).expect("it writes");
        (open(&copy).0, copy)
    };
    let frame = 32 + 20 * (24 + 4096);
    let end = database.file.wal_bytes() as usize;
    // Each word of the log's header and of a frame's header, a page, and whole sectors.
    let words = (0..32).chain(frame..frame + 28).step_by(4).map(|at| at + 3..at + 4);
    for flipped in words.chain([0..512, frame..frame + 8192]) {
        let (mut database, copy) = crashed(&dir, flipped.clone());
        assert!(database.numbers().len() < 9 && fault_kinds(&database) == [Kind::Damaged], "{flipped:?}");
        database.put(&den(), with_run(1, message(1, 0, 100)));
        assert_eq!(fault_kinds(&crashed(&copy, 0..0).0), [], "{flipped:?}");
    }
    // A power cut can tear the last commit, and a log that has begun anew ends with outdated frames.
    let (mut reopened, _copy) = crashed(&dir, end - 5000..end - 4999);
    assert_eq!((reopened.numbers().len(), fault_kinds(&reopened)), (8, vec![]));
    database.file.checkpoint();
    database.put(&den(), with_run(0, message(0, 9, 100)));
    let (mut reopened, _copy) = crashed(&dir, 0..0);
    assert_eq!((reopened.numbers().len(), fault_kinds(&reopened)), (10, vec![]));
}
