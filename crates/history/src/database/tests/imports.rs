//! The files of 0.2 and 0.3.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use warren_base::testing::effort;

use super::*;
use crate::disk;

const SIZE: usize = 16_000;

fn write_file(dir: &TestDir, file: u32, numbers: &[u32]) -> PathBuf {
    let messages = numbers.iter().map(|number| (den(), message(0, *number, SIZE).data.expect("data")));
    let path = disk::path(&dir.0, file);
    fs::write(&path, disk::encode(&messages.collect::<Vec<_>>())).expect("it writes");
    path
}

/// Odd messages are values of one subject. The clock shows 1970.
fn import(dir: &TestDir, is_readable: impl FnMut(u32) -> bool) -> (Database, Opened) {
    import_with(dir, bounded(MB), is_readable)
}

fn import_with(
    dir: &TestDir,
    keep: DiskKeep,
    mut is_readable: impl FnMut(u32) -> bool,
) -> (Database, Opened) {
    let mut describe = |_: &Room, data: &[u8]| {
        let number = String::from_utf8_lossy(&data[9..20]).trim().parse().expect("a number");
        let entry = Entry { subject: u64::from(number % 2), offset: None, ..message(0, number, SIZE) };
        if is_readable(number) { Import::Message(entry, peer(0), None) } else { Import::Later }
    };
    Database::open(&dir.0, keep, Timestamp::default(), &mut describe, &FaultList::default())
        .expect("it opens")
}

#[test]
fn an_import_that_is_cut_at_any_step_ends_as_a_whole_one() {
    let cases = (0..24).flat_map(|cut| [(cut, 0), (cut, 3), (cut, 30)]);
    // Every second case still has each cut.
    for (cut, messages_ahead) in cases.step_by(effort(2, 1)) {
        let keep = DiskKeep { memory_bytes: messages_ahead * SIZE as u64, ..bounded(MB) };
        let dir = TestDir::new();
        let write_all = || {
            [
                write_file(&dir, 0, &[2, 0, 1]),
                write_file(&dir, 1, &[2, 3, 4, 5]),
                write_file(&dir, 7, &[7, 6]),
            ]
        };
        if cut < 18 {
            write_all();
            let mut calls = 0..;
            let cut_import =
                || import_with(&dir, keep, |_| calls.next() < Some(cut) || resume_unwind(Box::new(())));
            assert!(catch_unwind(AssertUnwindSafe(cut_import)).is_err());
        } else {
            // Some messages of a file are committed, and the file is still there.
            write_file(&dir, 0, &Vec::from_iter(0..=cut - 18));
            drop(import(&dir, |_| true));
            write_all();
        }
        let (mut database, opened) = import_with(&dir, keep, |_| true);
        let (entries, stored) = (database.all(&den()), &opened.rooms[0]);
        assert!(
            entries.iter().map(|entry| entry.offset).eq((0..8).map(|offset| Some((offset, Origin::Earlier))))
        );
        assert!(
            entries.iter().all(|entry| entry.said.is_shown_time_trusted && entry.arrived < opened.steady)
        );
        assert!(cut >= 18 || entries.iter().map(|entry| entry.said.at - entry.arrived).eq(-7..=0));
        assert_eq!(
            (stored.length, stored.changes, stored.runs[0].next_number, stored.runs[0].end_offset),
            (8, 8, 8, 8)
        );
        assert_eq!(stored.runs[0].bytes[0], stored.extent.reach.bytes as u64);
        assert!(stored.retained == entries[7..]);
        drop(database);
        assert_eq!(contents(&dir).len(), 1);
    }
}

#[test]
fn a_spared_file_brings_only_what_was_unreadable_and_replaces_no_new_value() {
    let dir = TestDir::new();
    let path = write_file(&dir, 0, &[0, 1, 2, 3]);
    let mut database = import(&dir, |number| number < 3).0;
    assert_eq!(database.numbers(), [0, 1, 2]);
    database.put(&den(), [Write::Retain(value(1, message(5, 0, 0)))]);
    database.tidy_all(9 * DAY, None);
    drop(database);
    let (mut database, opened) = import(&dir, |_| true);
    assert_eq!(
        (database.numbers(), opened.rooms[0].retained[0].id, path.exists()),
        (vec![3], message(5, 0, 0).id, false)
    );
}

#[test]
fn foreign_files_stay_and_damaged_ones_are_set_aside() {
    let dir = TestDir::new();
    let path = write_file(&dir, 1, &[0, 1]);
    let mut bytes = fs::read(&path).expect("a file");
    bytes[100] ^= 1;
    fs::write(&path, &bytes).expect("it writes");
    fs::write(disk::path(&dir.0, 0), "mine").expect("it writes");
    let mut database = import(&dir, |_| true).0;
    assert_eq!((database.numbers(), fault_kinds(&database)), (vec![1], vec![Kind::Damaged]));
    assert!(
        contents(&dir)[..2]
            == [(disk::path(&dir.0, 0), b"mine".into()), (path.with_extension("log.damaged"), bytes)]
    );
}

#[test]
fn only_a_new_database_without_a_bound_takes_that_of_the_imported_files() {
    for (is_new, bytes, messages, bound) in [
        (true, None, 2, MB),
        (true, None, 80, 2 * MB),
        (true, Some(3 * MB), 2, 3 * MB),
        (false, None, 2, open(&TestDir::new()).1.bytes),
    ] {
        let dir = TestDir::new();
        if !is_new {
            open(&dir).0.put(&room("attic"), [Write::Add(message(1, 0, 0))]);
        }
        Vec::from_iter(0..messages)
            .chunks(40)
            .zip(0..)
            .for_each(|(numbers, file)| drop(write_file(&dir, file, numbers)));
        drop(import_with(&dir, DiskKeep { bytes, memory_bytes: MB / 8, ..DiskKeep::default() }, |_| true));
        let (mut database, opened) = open(&dir);
        database.tidy_all(0, None);
        assert_eq!((opened.bytes, database.numbers().len()), (bound, messages as usize));
    }
}
