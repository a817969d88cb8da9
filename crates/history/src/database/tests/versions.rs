//! Later versions of a stored message.

use warren_model::DELETED;

use super::{disks::TestDisk, *};
use crate::database::is_sound;

#[test]
fn only_the_author_replaces_a_message() {
    let original = message(0, 0, 100);
    let deleted_by = |author| Entry { revision: DELETED, offset: None, ..message(author, 0, 50) };
    for is_forgery_first in [false, true] {
        let mut writes = vec![Write::Replace(deleted_by(1)), Write::Add(deleted_by(1))];
        writes.insert(if is_forgery_first { 2 } else { 0 }, Write::Add(original.clone()));
        let dir = TestDir::new();
        let (mut database, _) = open(&dir);
        database.put(&den(), writes);
        let has_original =
            |database: &mut Database| database.all(&den()).iter().any(|entry| entry.data == original.data);
        assert!(has_original(&mut database));
        database.put(&den(), [Write::Replace(deleted_by(0))]);
        assert!(!has_original(&mut database));
    }
}

/// Returns the numbers of the messages of author 0 whose text is in the files, once for each copy.
fn copies(dir: &TestDir) -> Vec<u32> {
    let bytes: Vec<u8> = contents(dir).into_iter().flat_map(|(_, bytes)| bytes).collect();
    let text = String::from_utf8_lossy(&bytes);
    text.split("secret 0 ").skip(1).filter_map(|rest| rest.split_once(' ')?.0.parse().ok()).collect()
}

fn deletion(number: u32) -> Write {
    let data = format!("deleted {number}").into_bytes();
    let id = sha256(&data);
    Write::Replace(Entry {
        revision: DELETED,
        offset: None,
        id,
        data: Some(data.into()),
        ..message(0, number, 30)
    })
}

#[test]
fn a_deleted_message_leaves_no_copy_in_the_pages_or_the_log() {
    const MESSAGES: u32 = 300;
    for is_on_fat in [false, true] {
        let dir = TestDir::new();
        let mut database = open(&dir).0;
        database.file.is_on_fat = is_on_fat;
        // Chat that is inserted before other messages makes SQLite move rows between pages.
        let mut random = fastrand::Rng::with_seed(1);
        for number in 0..MESSAGES {
            let data = random.bool().then(|| value(0, message(1, number, random.usize(30..900))));
            let chat = message(0, number, random.usize(30..900));
            database.put(&den(), [chat].into_iter().chain(data).map(Write::Add));
        }

        let deleted = Vec::from_iter((1..MESSAGES).step_by(2));
        database.put(&den(), deleted.iter().copied().map(deletion));
        let all = copies(&dir);
        for message in 0..MESSAGES {
            assert_eq!(
                all.contains(&message),
                !deleted.contains(&message),
                "message {message}, FAT: {is_on_fat}"
            );
        }
        drop(database);
        assert!(is_sound(&dir.0.join(file::NAME)));
        assert!(!open(&dir).0.metadata.globals.needs_scrub);
    }
}

#[test]
fn a_start_repeats_a_scrub_that_a_crash_has_cut_short() {
    assert_start_repeats_scrub(&TestDir::new());
}

#[test]
#[ignore = "needs root, exfat-fuse and exfatprogs"]
fn a_start_repeats_a_scrub_on_exfat() {
    assert_start_repeats_scrub(&TestDisk::exfat().0);
}

fn assert_start_repeats_scrub(dir: &TestDir) {
    let mut database = open(dir).0;
    // A disk that FUSE has mounted does not show its type.
    database.file.is_on_fat = true;
    for number in 0..3 {
        database.put(&den(), [Write::Add(message(0, number, 100))]);
    }
    database.write(&den(), vec![deletion(1)]).expect("it is written");
    database.commit_transaction(0).expect("it is committed");
    assert!(database.restart_log().expect("it opens").is_some());
    drop(database);
    assert!(copies(dir).contains(&1));

    let database = open(dir).0;
    let all = copies(dir);
    assert!(all.contains(&0) && !all.contains(&1) && !database.metadata.globals.needs_scrub);
}
