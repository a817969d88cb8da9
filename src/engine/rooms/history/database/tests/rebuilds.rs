//! Damage costs only what is damaged.

use super::*;

const PAGE: usize = limits::PAGE_BYTES as usize;
const MESSAGES: usize = 40;

/// Every tenth message takes several pages.
fn filled(dir: &TestDir) -> Database {
    let mut database = open_with(dir, DiskKeep { age: Some(Duration::MAX), ..DiskKeep::default() }).0;
    let message = |number| message(0, number, if number % 10 == 0 { 9000 } else { 700 });
    database.put(&den(), (0..MESSAGES as u32).flat_map(|number| with_run(0, message(number))));
    database.put(&den(), [Write::Retain(value(1, message(1)))]);
    database
}

fn rebuild(dir: &TestDir) -> io::Result<()> {
    Database::rebuild(&dir.0, Some(&|_| Some((den(), peer(0)))), &FaultList::default())
}

#[test]
fn any_page_costs_only_its_own_rows_and_the_file_is_kept() {
    let (dir, mut lost_values) = (TestDir::new(), 0);
    drop(filled(&dir));
    let [(_, good)] = contents(&dir).try_into().expect("one file");
    for (page, fill) in (0..good.len() / PAGE).zip([0, 13, 0xff].into_iter().cycle()) {
        let (dir, mut bytes) = (TestDir::new(), good.clone());
        let harmed = &mut bytes[page * PAGE..][..PAGE];
        let rows =
            harmed.windows(6).filter(|text| text == b"secret").count().max(usize::from(harmed[9] == b' '));
        harmed.fill(fill);
        fs::write(dir.0.join(file::NAME), &bytes).expect("it writes");
        rebuild(&dir).expect("it is rebuilt");
        assert!(contents(&dir)[1..] == [(dir.0.join("history.db.damaged"), bytes)]);
        let (mut database, opened) = open(&dir);
        let (kept, room) = (database.all(&den()), &opened.rooms[0]);
        assert!(
            kept.len() >= MESSAGES - rows && room.extent.reach.messages == kept.len(),
            "page {page}: {}",
            kept.len()
        );
        assert!(
            kept.iter().all(|entry| room.runs[0].received_messages.missing(entry.span()) == 0),
            "page {page}"
        );
        assert_eq!((opened.age, fault_kinds(&database)), (Duration::MAX, vec![Kind::Damaged]));
        lost_values += 1 - room.retained.len();
        database.put(&den(), with_run(0, message(0, 99, 100)).into_iter().chain([Write::Forget]));
        database.tidy_all(0, None);
    }
    assert_eq!(lost_values, 1);
}

#[test]
fn a_rebuild_takes_the_log_brings_back_nothing_deleted_and_may_be_cut() {
    let dir = TestDir::new();
    let mut database = filled(&dir);
    database.file.empty_wal();
    database.change(|writer| writer.evict(10)).expect("it evicts");
    database.put(&den(), with_run(0, message(0, 99, 100)));
    let (before, trace) = (database.all(&den()), database.close());
    rebuild(&dir).expect("it is rebuilt");
    for (from, to) in [("history.db", "history.db.part"), ("history.db-wal.damaged", "history.db-wal")] {
        fs::rename(dir.0.join(from), dir.0.join(to)).expect("it moves");
    }
    let mut database = open(&dir).0;
    assert!(database.resume(trace) && before.len() == MESSAGES - 9 && database.all(&den()) == before);
}

#[test]
fn a_foreign_or_later_file_is_not_rebuilt() {
    let dir = TestDir::new();
    drop(filled(&dir));
    let [(path, mut later)] = contents(&dir).try_into().expect("one file");
    later[63] = file::VERSION as u8 + 1;
    for bytes in [later, b"ls -l\r\n".repeat(9000)] {
        fs::write(&path, &bytes).expect("it writes");
        assert!(rebuild(&dir).is_err() && contents(&dir) == [(path.clone(), bytes)]);
    }
}
