//! Size and age.

use warren_base::store::Disk;

use super::*;
use crate::{
    database::check_keep,
    ledger::{Counts, Ledger},
};

fn has_text(dir: &TestDir, text: &str) -> bool {
    contents(dir).iter().any(|(_, bytes)| String::from_utf8_lossy(bytes).contains(text))
}

#[test]
fn a_flooder_evicts_only_its_own_oldest_messages_and_the_files_stay_within_the_bound() {
    for (size, batch, rounds) in [(16_000, 2, 100), (100, 16, 300)] {
        let dir = TestDir::new();
        let mut database = open_with(&dir, bounded(MB)).0;
        database.put(&room("attic"), [Write::Add(message(1, 0, 100))]);
        database.put(&den(), (0..30).map(|number| Write::Add(message(number, number, 100))));
        database.put(&den(), [Write::Retain(value(1, message(1, 0, 100)))]);
        assert_eq!(fault_kinds(&database), []);
        for first in (0..rounds).map(|round| 30 + round * batch) {
            database.put(
                &den(),
                (first..first + batch).map(|number| Write::Add(value(0, message(1, number, size)))),
            );
            assert!(database.file.bytes() <= MB, "{} at {first}", database.file.bytes());
        }
        let numbers = database.numbers();
        assert!(
            numbers[30] > 30 && numbers.iter().copied().eq((0..30).chain(numbers[30]..30 + rounds * batch))
        );
        assert_eq!(fault_kinds(&database), [Kind::OverBudget]);
        drop(database);
        let rooms = open(&dir).1.rooms;
        assert_eq!(
            (rooms[0].extent.reach.messages, rooms[1].extent.reach.messages, rooms[1].retained.len()),
            (1, numbers.len(), 1)
        );
        assert_eq!(rooms[1].extent.reach.whole_since_ms, Some(NOW_MS + u64::from(numbers[30]) - 1));
        assert!(rooms[1].extent.reach.bytes as u64 > MB / 4);
    }
}

/// Adds messages of an author whose clock is so far ahead. Returns the numbers of all messages that are kept.
fn write_ahead(database: &mut Database, numbers: std::ops::Range<u32>, ahead_ms: Steady) -> Vec<u32> {
    for number in numbers {
        let mut entry = message(1, number, 4000);
        entry.time = Timestamp::from_ms(entry.time.ms() + ahead_ms as u64);
        (entry.said.at, entry.arrived) = (number.into(), number.into());
        database.put(&den(), [Write::Add(entry)]);
    }
    database.numbers()
}

fn whole_since_ms(database: &Database) -> Option<u64> {
    database.extents()[0].1.reach.whole_since_ms
}

#[test]
fn messages_of_a_clock_that_was_ahead_go_before_their_authors_later_messages() {
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(MB)).0;
    write_ahead(&mut database, 200..300, 400 * DAY);
    assert_eq!(whole_since_ms(&database), None);
    let kept = write_ahead(&mut database, 300..400, 0);
    assert_eq!(whole_since_ms(&database), Some(NOW_MS + 300));
    assert!(kept.starts_with(&Vec::from_iter(300..400)) && kept.len() > 100, "{kept:?}");
    let kept = write_ahead(&mut database, 400..600, 0);
    assert_eq!(kept, Vec::from_iter(kept[0]..600));
}

#[test]
fn a_disk_that_a_wrong_clock_has_filled_keeps_later_messages_and_is_whole_from_the_confirmed_time() {
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(MB)).0;
    write_ahead(&mut database, 0..300, 400 * DAY);
    let kept = write_ahead(&mut database, 300..350, 0);
    assert!(kept.starts_with(&Vec::from_iter(300..350)) && kept.len() > 50, "{kept:?}");
    database.tidy_all(350, None);
    assert!(whole_since_ms(&database) > Some(NOW_MS + 400 * DAY as u64));
    for now in [350, 351] {
        database.tidy_all(now, Some(NOW_MS + now as u64));
        assert_eq!(whole_since_ms(&database), Some(NOW_MS + 350));
    }
    let kept = write_ahead(&mut database, 350..600, 0);
    assert_eq!(kept, Vec::from_iter(kept[0]..600));
    assert_eq!(whole_since_ms(&database), Some(NOW_MS + u64::from(kept[0]) - 1));
}

#[test]
fn evicted_unnumbered_messages_leave_a_floor_for_their_author_above_that_of_0_4() {
    let unnumbered =
        |author, number| Entry { place: SequenceNumber::default(), ..message(author, number, 4000) };
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(MB)).0;
    let room = database.metadata.find_or_add(&den());
    database.metadata.tally_mut(room).evicted_ms = Some(NOW_MS + 5);
    for number in 10..300 {
        database.put(&den(), [Write::Add(unnumbered(1, number))]);
    }
    let first = (database.extents()[0].1.reach.oldest_ms.expect("a line") - NOW_MS) as u32;
    drop(database);
    let extent = &open(&dir).1.rooms[0].extent;
    let messages = [(1, first - 1), (1, first), (2, 5), (2, 6)];
    assert_eq!(
        messages.map(|(author, number)| extent.covers(&unnumbered(author, number))),
        [true, false, true, false]
    );
}

#[test]
fn of_a_crowd_of_authors_the_oldest_go_and_their_runs_do_not_fill_the_file() {
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(MB)).0;
    let entry = |nth: u32| Entry { arrived: nth.into(), ..message(nth, nth, 300 + nth as usize % 50) };
    database.put(&den(), (0..2500).flat_map(|nth| with_run(nth, entry(nth))));
    let numbers = database.numbers();
    assert!(numbers.len() > 400 && numbers.iter().copied().eq(numbers[0]..2500), "{numbers:?}");
    let runs =
        [0, numbers[0] - 1].map(|nth| database.ask(&Query::Runs(vec![message(nth, 0, 0).run()])).runs.len());
    assert_eq!(runs, [0, 1]);
}

#[test]
fn a_history_full_of_retained_values_refuses_the_whole_transaction_and_goes_on() {
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(MB)).0;
    let retain = |nth: u32| Write::Retain(value(nth.into(), message(0, nth, 16_000)));
    database.put(&den(), [Write::Add(message(0, 0, 0))]);
    database.write(&room("attic"), vec![Write::Add(message(0, 1, 0))]).expect("it writes");
    let error = database.write(&den(), (1..100).map(retain).collect()).expect_err("it is full");
    assert!(
        error.kind() == io::ErrorKind::StorageFull && error.to_string().contains("--keep-disk"),
        "{error}"
    );
    database.put(&den(), [Write::Add(message(0, 2, 0))]);
    assert_eq!(
        (database.numbers(), database.extents().len(), database.extents()[0].1.reach.messages),
        (vec![0, 2], 1, 2)
    );
    assert_eq!(fault_kinds(&database), []);
}

#[test]
fn options_hold_until_others_are_given_and_a_smaller_bound_shrinks_the_file() {
    let dir = TestDir::new();
    drop(open_with(&dir, DiskKeep { age: Some(Duration::MAX), ..bounded(9 * MB) }));
    let (mut database, opened) = open(&dir);
    assert_eq!((opened.age, opened.bytes), (Duration::MAX, 9 * MB));
    database.put(&den(), (0..200).map(|number| Write::Add(message(0, number, 10_000))));
    database.tidy_all(10_000 * DAY, Some(2 * NOW_MS));
    drop(database);
    let mut database = open_with(&dir, bounded(MB)).0;
    assert_eq!(database.numbers().len(), 200);
    database.tidy_all(10_000 * DAY, None);
    assert!(database.file.bytes() <= MB && database.numbers().ends_with(&Vec::from_iter(150..200)));
}

#[test]
fn a_tenth_of_a_disk_stays_free_but_a_large_one_grants_a_little() {
    let allowed = |size, free| space::allowed_of(Disk { size, free }, 0).usual;
    assert_eq!(allowed(100 * MB, 60 * MB), 50 * MB);
    assert!(allowed(10 * MB, MB) < space::MIN_DATA_BYTES);
    assert_eq!(allowed(1_000_000 * MB, 50_000 * MB), 1000 * MB);
}

#[test]
fn age_counts_from_arrival_and_never_by_the_wall_clock() {
    let dir = TestDir::new();
    let mut database = open(&dir).0;
    let dated =
        Entry { said: Dating { at: -DAY, is_exact: true, is_shown_time_trusted: true }, ..message(0, 1, 0) };
    database
        .put(&den(), [message(0, 0, 0), dated, Entry { arrived: DAY, ..message(0, 2, 0) }].map(Write::Add));
    let wall = |days: u64| Some(NOW_MS + days * DAY as u64);
    for (days, confirmed, left) in [(2, None, &[0, 1, 2][..]), (2, wall(30), &[0, 1, 2]), (4, None, &[2])] {
        database.tidy_all(days * DAY, confirmed);
        assert_eq!(database.numbers(), left);
    }
    assert_eq!((database.extents()[0].1.reach.oldest_ms, fault_kinds(&database)), (Some(NOW_MS + 2), vec![]));
}

/// Returns the writes of a ledger by which the messages of author 0 are queued.
fn queue_of_first_author() -> Vec<Write> {
    let mut ledger = Ledger::new();
    ledger.undelivered.author = message(0, 0, 0).author();
    ledger.undelivered.add_own(0);
    ledger.writes(Counts::default(), None).chain([Write::HasQueue(true)]).collect()
}

#[test]
fn expiry_passes_undelivered_messages_once_and_takes_them_after_their_delivery() {
    let dir = TestDir::new();
    let mut database = open(&dir).0;
    database.put(&den(), queue_of_first_author());
    database
        .put(&den(), (0..5000).map(|number| Write::Add(message(u32::from(number % 1000 == 999), number, 0))));
    database.tidy_all(4 * DAY, None);
    assert_eq!(database.numbers(), Vec::from_iter((0..5000).filter(|number| number % 1000 != 999)));
    STEPS.take();
    database.tidy_all(4 * DAY + 1, None);
    assert!(STEPS.take() < 1000);
    database.put(&den(), Ledger::new().writes(Counts::default(), None));
    database.tidy_all(6 * DAY, None);
    assert_eq!(database.numbers(), [0; 0]);
}

#[test]
fn a_full_history_drops_a_queued_message_only_after_all_others_and_reports_it() {
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(MB)).0;
    database.put(&den(), queue_of_first_author());
    database.put(&den(), (0..20).map(|number| Write::Add(message(1, number, 4000))));
    database.put(&room("attic"), (0..20).map(|number| Write::Add(message(0, number, 4000))));
    for number in 20..400 {
        database.put(&den(), [Write::Add(message(0, number, 4000))]);
        let numbers = database.numbers();
        let faults = database.file.faults.active(std::time::Instant::now());
        let is_reported = faults.iter().any(|fault| fault.message.contains("queued messages of 'den'"));
        assert_eq!(is_reported, !numbers.contains(&20));
        if is_reported {
            assert!(numbers[0] > 20 && database.all(&room("attic")).is_empty());
            return;
        }
    }
    panic!("the history is not full");
}

#[test]
fn a_conversation_stays_and_a_room_that_is_not_joined_goes_at_last() {
    let dir = TestDir::new();
    let retained = value(1, message(0, 1, 0));
    for room in [den(), room("attic")] {
        let writes = [Write::Add(retained.clone()), Write::Retain(retained.clone())];
        open(&dir).0.put(&room, with_run(0, message(0, 0, 0)).into_iter().chain(writes));
    }
    open(&dir).0.put(&den(), [Write::KeepConversation]);
    let left = |days, age| {
        open_with(&dir, DiskKeep { age, ..DiskKeep::default() }).0.tidy_all(days * DAY, None);
        Vec::from_iter(
            open(&dir)
                .1
                .rooms
                .iter()
                .map(|room| [room.extent.reach.messages, room.retained.len(), room.runs.len()]),
        )
    };
    assert_eq!(left(4, None), [[1, 1, 1], [0, 1, 1]]);
    assert_eq!(left(8, None), [[1, 1, 1], [0, 0, 1]]);
    assert_eq!(left(100, None), [[1, 1, 1]]);
    assert_eq!(left(100, Some(Duration::from_secs(600))), [[0, 1, 1]]);
}

#[test]
fn what_is_denied_or_forgotten_is_gone_at_once_and_leaves_the_files_in_steps() {
    let dir = TestDir::new();
    let mut database = open_with(&dir, bounded(4 * MB)).0;
    database.put(&den(), (0..200).flat_map(|number| with_run(number % 2, message(number % 2, number, 5000))));
    let denied = message(1, 0, 0).author();
    database.put(&den(), [Write::Retain(value(1, message(1, 0, 0))), Write::Deny(denied)]);
    assert!(database.all(&den()).iter().all(|entry| entry.data.is_none() == (entry.author() == denied)));
    database.tidy_all(0, None);
    assert!(has_text(&dir, "secret 0") && !has_text(&dir, "secret 1"));
    database.put(&den(), [Write::Forget, Write::Add(message(2, 7, 0))]);
    drop(database);
    let (mut database, opened) = open(&dir);
    assert_eq!((database.numbers(), opened.rooms.len(), opened.rooms[0].runs.len()), (vec![7], 1, 0));
    database.tidy_all(0, None);
    assert!(!has_text(&dir, "secret 0") && database.file.bytes() < MB / 2);
}

#[test]
fn about_half_of_a_routers_flash_stays_free() {
    for taken in [0, MB, 4 * MB] {
        assert_eq!(
            space::allowed_of(Disk { size: 8 * MB, free: 8 * MB - taken }, taken),
            space::Allowed { usual: 4 * MB + MB / 4, for_retained: 6 * MB + MB / 8 }
        );
    }
}

#[test]
fn a_check_warns_of_a_keep_that_deletes_most_and_changes_no_file() {
    let dir = TestDir::new();
    let keep = |age| DiskKeep { age: Some(age), ..DiskKeep::default() };
    let check = || {
        let before = contents(&dir);
        let [most, few] = [2, 8]
            .map(|ms| check_keep(&dir.0, keep(Duration::from_millis(ms)), Timestamp::from_ms(NOW_MS + 10)));
        assert!(few.is_none() && contents(&dir) == before);
        most.is_some_and(|warning| warning.contains("8 of the 10 messages"))
    };
    assert!(!check());
    let mut database = open_with(&dir, keep(Duration::MAX)).0;
    database.put(&den(), (0..10).map(|number| Write::Add(message(0, number, 0))));
    assert!(check(), "beside a running node");
    drop(database);
    assert!(check());
}
