//! Later versions of a stored line.

use super::*;
use crate::base::model::links::DELETED;

#[test]
fn only_the_author_replaces_a_line() {
    let original = line(0, 0, 100);
    let deleted_by = |author| Entry { revision: DELETED, offset: None, ..line(author, 0, 50) };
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

/// Returns the numbers of the lines of author 0 whose text is in the files, once for each copy.
fn copies(dir: &TestDir) -> Vec<u32> {
    let bytes: Vec<u8> = contents(dir).into_iter().flat_map(|(_, bytes)| bytes).collect();
    let text = String::from_utf8_lossy(&bytes);
    text.split("secret 0 ").skip(1).filter_map(|rest| rest.split_once(' ')?.0.parse().ok()).collect()
}

#[test]
fn a_deleted_line_leaves_no_copy_in_the_pages_or_the_log() {
    const LINES: u32 = 300;
    for is_on_fat in [false, true] {
        let dir = TestDir::new();
        let mut database = open(&dir).0;
        database.file.is_on_fat = is_on_fat;
        // Chat that is inserted before other messages makes SQLite move rows between pages.
        let mut random = fastrand::Rng::with_seed(1);
        for number in 0..LINES {
            let data = random.bool().then(|| value(0, line(1, number, random.usize(30..900))));
            let chat = line(0, number, random.usize(30..900));
            database.put(&den(), [chat].into_iter().chain(data).map(Write::Add));
        }

        let deleted = Vec::from_iter((1..LINES).step_by(2));
        let deletion = |number: &u32| {
            let data = format!("deleted {number}").into_bytes();
            let original = line(0, *number, 30);
            let id = sha256(&data);
            Write::Replace(Entry { revision: DELETED, offset: None, id, data: Some(data.into()), ..original })
        };
        database.put(&den(), deleted.iter().map(deletion));
        let all = copies(&dir);
        for line in 0..LINES {
            assert_eq!(all.contains(&line), !deleted.contains(&line), "line {line}, FAT: {is_on_fat}");
        }
        drop(database);
        assert!(is_sound(&dir.0.join(file::NAME)));
        assert!(!open(&dir).0.metadata.globals.needs_scrub);
    }
}
