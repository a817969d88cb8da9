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
