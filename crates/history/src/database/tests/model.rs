//! Seeded queries, against a list of all entries and against the log in memory.

use fastrand::Rng;
use warren_base::testing::effort;
use warren_model::Keep;

use super::*;
use crate::{
    History,
    limits::{QUERY_ENTRIES, QUERY_RUNS, RUNS},
    runs::End,
};

/// The stamps cross `i64::MAX`.
const FIRST: u64 = (1 << 63) - (300 << 14);

fn stamp(nth: u32) -> Timestamp {
    Timestamp::from_bits(FIRST + (u64::from(nth) << 14))
}

/// The entries are in the order of their stamps and offsets. They are written in any order, and not committed.
fn filled(dir: &TestDir, rng: &mut Rng, count: u32) -> (Database, Vec<Entry>, History) {
    let mut history = History::new(Keep { age: Duration::from_secs(3600), bytes: 1 << 30 });
    let mut entries = Vec::new();
    let mut numbers = [0; 5];
    let mut offset = 0;
    for nth in 0..count {
        let author = rng.u32(..5).min(rng.u32(..5));
        let messages = rng.u32(1..4);
        let plain = message(author, nth, rng.usize(..300));
        let class = [Class::Chat, Class::Data, Class::Deletion][rng.usize(..3)];
        let key = Key { author: &peer(author), time: stamp(nth), id: plain.id, subject: 0, class };
        let data = if rng.u8(..20) > 0 { plain.data } else { None };
        history.put(&den(), Entry::new(key, data.clone()));
        let number = &mut numbers[author as usize];
        entries.push(Entry {
            place: if author == 2 {
                SequenceNumber::default()
            } else {
                SequenceNumber { run: u64::MAX, number: *number }
            },
            messages,
            lead: rng.u32(..6).saturating_sub(3),
            is_large: rng.u8(..20) == 0,
            said: Dating {
                at: i64::from(nth) - 100,
                is_exact: rng.bool(),
                is_shown_time_trusted: rng.bool(),
            },
            arrived: nth.into(),
            offset: (rng.u8(..20) > 0).then_some((offset, Origin::Client(nth))),
            ..Entry::new(key, data)
        });
        *number += messages;
        offset += u64::from(messages);
    }
    let mut database = open(dir).0;
    let mut shuffled = entries.clone();
    rng.shuffle(&mut shuffled);
    let waiting = shuffled.iter().map(|entry| {
        let offset = if entry.offset.is_some() && rng.bool() { entry.offset } else { None };
        Write::Add(Entry { offset, ..entry.clone() })
    });
    database.write(&den(), waiting.collect()).expect("it writes");
    let again = shuffled.into_iter().map(|entry| match entry.offset {
        Some(offset) if rng.bool() => Write::Offset(entry.time, entry.id, offset),
        _ => Write::Add(entry),
    });
    database.write(&den(), again.collect()).expect("it writes");
    database.write(&room("other"), vec![Write::Add(message(0, 5, 0))]).expect("it writes");
    (database, entries, history)
}

fn those(entries: &[Entry], is_wanted: impl Fn(&Entry) -> bool) -> Vec<Entry> {
    entries.iter().filter(|entry| is_wanted(entry)).cloned().collect()
}

fn check(database: &mut Database, query: &Query, expected: &[Entry], count: usize) {
    let found = database.ask(query);
    assert!(found.entries == expected[..count.min(expected.len())], "{query:?}");
    assert_eq!(found.continues_at, expected.get(count).map(|entry| entry.time), "{query:?}");
}

#[test]
fn pages_and_messages_are_those_of_a_plain_list() {
    let dir = TestDir::new();
    let mut rng = Rng::with_seed(1);
    let (mut database, entries, _) = filled(&dir, &mut rng, 600);
    for _ in 0..effort(30, 100) {
        let from = rng.u64(..1300);
        let expected = those(&entries, |entry| {
            entry.offset.is_some_and(|(offset, _)| offset + u64::from(entry.messages) > from)
        });
        check(&mut database, &Query::FromOffset(from), &expected, QUERY_ENTRIES);

        let key = |entry: &Entry| (entry.shown_ms(), entry.time, entry.id);
        let mut before = key(&entries[rng.usize(..600)]);
        let only_chat = rng.bool();
        before.0 = before.0 + rng.u64(..3) - 1;
        let mut expected = those(&entries, |entry| key(entry) < before && (entry.is_chat() || !only_chat));
        expected.sort_by_key(|entry| std::cmp::Reverse(key(entry)));
        check(&mut database, &Query::Page { before, only_chat }, &expected, QUERY_ENTRIES);

        let mut wants = Vec::new();
        for author in 0..6 {
            let mut end = 0;
            for _ in 0..rng.u8(..8) {
                let start = end + rng.u32(..4);
                end = start + rng.u32(1..100);
                let run = (message(author, 0, 0).author(), u64::MAX);
                wants.push(Want {
                    run,
                    numbers: start..end,
                    only_chat: rng.bool(),
                    since: rng.i64(-400..300),
                });
            }
        }
        let after = stamp(rng.u32(..300));
        let most = rng.usize(..20_000);
        let wishes = |want: &Want, entry: &Entry| {
            want.run == entry.run()
                && entry.span().numbers().any(|number| want.numbers.contains(&number))
                && (entry.is_chat() || !want.only_chat)
                && entry.said.at >= want.since
        };
        let expected = those(&entries, |entry| {
            entry.data.is_some() && entry.time > after && wants.iter().any(|want| wishes(want, entry))
        });
        let fits = |count: &usize| expected[..*count].iter().map(Entry::size).sum::<usize>() <= most;
        let count = (1..=expected.len()).rfind(fits).unwrap_or(1);
        check(&mut database, &Query::Messages { wants, after, max_bytes: most }, &expected, count);
    }
    let rest =
        Query::Window { window: window(Some((0, false))), max_bytes: usize::MAX, only_unnumbered: true };
    check(&mut database, &rest, &those(&entries, |entry| entry.place.run == 0), usize::MAX);
}

#[test]
fn windows_are_those_of_the_log_in_memory() {
    for (count, rounds) in [(600, effort(50, 200)), (5400, 3)] {
        let dir = TestDir::new();
        let mut rng = Rng::with_seed(2);
        let (mut database, _, history) = filled(&dir, &mut rng, count);
        for round in 0..rounds {
            let mut window = window((round > 0).then(|| (rng.usize(..350 * count as usize), rng.bool())));
            for time in [&mut window.from, &mut window.until, &mut window.needed_after] {
                if round > 2 && rng.bool() {
                    *time = stamp(rng.u32(..count));
                }
            }
            let most = rng.usize(..200 * count as usize);
            let found = database.ask(&Query::Window { window, max_bytes: most, only_unnumbered: false });
            let expected = history.window(&den(), window, most, false);
            assert_eq!(found.continues_at.unwrap_or(window.until), expected.window.until, "{window:?}");
            assert_eq!(
                found.continues_at.is_none() && !found.has_omissions,
                expected.matches_without_terms,
                "{window:?}"
            );
            let expected = expected.since(Timestamp::default(), false);
            assert!(
                found.entries.iter().map(Entry::sort_key).eq(expected.iter().map(Entry::sort_key)),
                "{window:?}"
            );
        }
    }
}

#[test]
fn a_window_without_terms_has_data_for_its_latest_messages_only() {
    let dir = TestDir::new();
    let mut database = open(&dir).0;
    database.put(&den(), (0..300).map(|number| Write::Add(message(0, number, 16 * 1024))));
    let found = database.ask(&Query::Window { window: window(None), max_bytes: 0, only_unnumbered: false });
    assert!(found.entries.iter().map(|entry| entry.data.is_some()).eq((0..300).map(|nth| nth >= 44)));
}

#[test]
fn the_next_start_has_all_that_was_committed_as_earlier() {
    let dir = TestDir::new();
    let (mut database, mut entries, _) = filled(&dir, &mut Rng::with_seed(3), 200);
    let retain = |subject, nth: usize| Write::Retain(Entry { subject, ..entries[nth].clone() });
    let counts = Write::Counts { length: 7, changes: 8, state: vec![9] };
    database.put(&den(), [retain(u64::MAX, 0), retain(u64::MAX, 1), retain(2, 2), Write::Release(2), counts]);
    database.write(&den(), vec![Write::Forget]).expect("it writes");
    drop(database);
    let (mut database, opened) = open(&dir);
    for entry in &mut entries {
        entry.said.is_exact = false;
        entry.offset = entry.offset.map(|(offset, _)| (offset, Origin::Earlier));
    }
    let stored = &opened.rooms[0];
    assert_eq!((opened.steady, stored.length, stored.changes, &stored.state[..]), (200, 7, 8, &[9][..]));
    assert_eq!(
        (stored.extent.reach.messages, stored.extent.reach.oldest_ms),
        (200, entries.iter().map(Entry::shown_ms).min())
    );
    assert_eq!(stored.retained, [Entry { subject: u64::MAX, ..entries[1].clone() }]);
    assert_eq!(stored.waiting, those(&entries, |entry| entry.offset.is_none() && entry.data.is_some()));
    assert_eq!(
        stored.large,
        those(&entries, |entry| entry.is_large && entry.offset.is_some() && entry.data.is_some())
    );
    check(&mut database, &Query::FromOffset(0), &those(&entries, |entry| entry.offset.is_some()), usize::MAX);
}

#[test]
fn runs_are_merged_and_found_by_their_changes() {
    let dir = TestDir::new();
    let mut rng = Rng::with_seed(4);
    let mut model = std::collections::BTreeMap::<_, Run>::new();
    let mut writes = Vec::new();
    for changed in 1..3000 {
        let mut run = Run::new(peer(rng.u32(..2000)), 1, rng.i64(-DAY..DAY));
        run.received_messages.cover(message(0, rng.u32(..9), 0).span(), run.next_number);
        run.last_change = changed;
        run.next_number = rng.u32(..);
        run.end_offset = rng.u64(..);
        run.bytes = [rng.u64(..), 3];
        run.nick = if rng.bool() { "ada".parse().ok() } else { None };
        run.end = [End::Open, End::Unknown, End::Known][rng.usize(..3)];
        model.entry(run.id()).or_insert(run.clone()).merge(&run);
        writes.push(Write::Run(run.into()));
    }
    open(&dir).0.put(&den(), writes);
    let (mut database, opened) = open(&dir);
    let mut model: Vec<Run> = model.into_values().collect();
    model.sort_by_key(|run| run.last_change);
    let are_same = |one: &[Run], other: &[Run]| format!("{one:?}") == format!("{other:?}");
    assert!(are_same(&opened.rooms[0].runs, &model[model.len() - RUNS..]));
    assert!(are_same(&database.ask(&Query::Runs(vec![(4, 4), model[0].id()])).runs, &model[..1]));
    for _ in 0..40 {
        let after = rng.u64(..3000);
        let since = rng.i64(0..DAY);
        let expected: Vec<Run> = model
            .iter()
            .filter(|run| run.last_change > after && run.last_written_at >= since)
            .cloned()
            .collect();
        let found = database.ask(&Query::Changed { after, since });
        assert!(are_same(&found.runs, &expected[..expected.len().min(QUERY_RUNS)]), "{after} {since}");
        assert_eq!(found.continues_at.is_some(), expected.len() > QUERY_RUNS);
    }
}
