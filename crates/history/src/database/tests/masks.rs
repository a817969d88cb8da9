//! The file has no plain hashes of a private room's subjects.

use std::collections::HashSet;

use warren_model::Mask;

use super::*;

const VALUES: u32 = 3000;

fn mask() -> Mask {
    Mask::new(&[1; 16]).expect("a key")
}

fn subject(number: u32) -> u64 {
    u64::from_be_bytes(*sha256(number.to_be_bytes()).first_chunk().expect("eight bytes"))
}

fn retain(subject_number: u32, message_number: u32) -> [Write; 2] {
    let entry = value(subject(subject_number), message(1, message_number, 100));
    [Write::Add(entry.clone()), Write::Retain(entry)]
}

/// Returns the number of plain hashes in the files.
fn revealed(dir: &TestDir) -> usize {
    let hashes: HashSet<_> = (0..VALUES).map(|number| subject(number).to_be_bytes()).collect();
    // A lookup in the set is slow in a development build, and the first two bytes rule out most places.
    let prefix = |bytes: &[u8; 8]| usize::from(bytes[0]) * 256 + usize::from(bytes[1]);
    let mut is_prefix = vec![false; 1 << 16];
    for hash in &hashes {
        is_prefix[prefix(hash)] = true;
    }
    let files = contents(dir);
    let places = files.iter().flat_map(|(_, bytes)| bytes.array_windows::<8>());
    places.filter(|bytes| is_prefix[prefix(bytes)] && hashes.contains(*bytes)).collect::<HashSet<_>>().len()
}

/// Returns the subject and the message's number of each retained value, as a start finds them.
fn stored_values(opened: Opened) -> Vec<(u64, u32)> {
    let room = opened.rooms.into_iter().find(|stored| stored.room == den()).expect("the room");
    let unmasked = room.retained.into_iter().map(|mut entry| {
        assert!(entry.is_subject_masked);
        entry.unmask_subject(mask());
        (entry.subject, entry.place.number)
    });
    unmasked.collect()
}

fn needs_masking(database: &Database) -> bool {
    database.extents().iter().any(|(room, extent)| *room == den() && extent.needs_masking)
}

fn mask_all(database: &mut Database) {
    for _ in 0..VALUES {
        if !needs_masking(database) {
            return;
        }
        assert!(database.mask_stored_rows(&den(), mask()).expect("a step"));
        database.commit(0).expect("it commits");
    }
    panic!("the conversion does not end");
}

fn file_version(database: &Database) -> u64 {
    Sql::new(&database.file.connection).pragma("user_version").expect("a version")
}

#[test]
fn subjects_are_stored_masked_and_read_as_they_were_written() {
    let dir = TestDir::new();
    let (mut database, _) = open(&dir);
    database.set_mask(&den(), Some(mask()));
    database.put(&den(), (0..3).flat_map(|number| retain(number, number)));
    database.put(&den(), retain(0, 3).into_iter().chain([Write::Release(subject(1))]));
    assert_eq!((revealed(&dir), needs_masking(&database), file_version(&database)), (0, false, 2));

    let messages = database.all(&den());
    assert!(messages.iter().map(|entry| entry.subject).eq([0, 1, 2, 0].map(subject)));
    assert_eq!(database.ask(&Query::Values(vec![(subject(0), messages[3].id)])).entries, messages[3..]);
    drop(database);
    assert_eq!(stored_values(open(&dir).1), [(subject(2), 2), (subject(0), 3)]);
}

#[test]
fn an_old_history_is_masked_across_crashes_while_its_values_change() {
    let dir = TestDir::new();
    let (mut database, _) = open(&dir);
    database.put(&den(), (0..VALUES).flat_map(|number| retain(number, number)));
    database.put(&room("yard"), retain(VALUES, 0));
    assert_eq!((revealed(&dir), file_version(&database)), (VALUES as usize, 1));

    // The first subject is masked by the first step, and the last ones only later.
    let last = VALUES - 1;
    let changes =
        [retain(0, VALUES).into(), retain(last, VALUES + 1).into(), vec![Write::Release(subject(last - 1))]];
    for writes in changes {
        database.set_mask(&den(), Some(mask()));
        database.mask_stored_rows(&den(), mask()).expect("a step");
        database.put(&den(), writes);
        database.mask_stored_rows(&den(), mask()).expect("a step that the crash undoes");
        drop(database);
        database = open(&dir).0;
    }
    assert!(needs_masking(&database));
    mask_all(&mut database);
    assert_eq!(revealed(&dir), 0);

    database.set_mask(&den(), Some(mask()));
    let subjects = (0..VALUES).chain([0, last]).map(subject);
    assert!(database.all(&den()).iter().map(|entry| entry.subject).eq(subjects));
    assert_eq!(database.all(&room("yard"))[0].subject, subject(VALUES));
    drop(database);
    let mut expected: Vec<_> = (1..last - 1).map(|number| (subject(number), number)).collect();
    expected.extend([(subject(0), VALUES), (subject(last), VALUES + 1)]);
    assert_eq!(stored_values(open(&dir).1), expected);
}

#[test]
fn a_rebuilt_history_keeps_its_masks_and_its_version() {
    let dir = TestDir::new();
    let (mut database, _) = open(&dir);
    database.put(&den(), retain(0, 0));
    database.set_mask(&den(), Some(mask()));
    database.put(&den(), retain(1, 1));
    drop(database);

    Database::rebuild(&dir.0, None, &FaultList::default()).expect("it is rebuilt");
    let (mut database, _) = open(&dir);
    assert_eq!(file_version(&database), 2);
    mask_all(&mut database);
    drop(database);
    assert_eq!(stored_values(open(&dir).1), [(subject(0), 0), (subject(1), 1)]);
}
