//! What calls cost, in instructions of SQLite and in pages.

use super::*;

/// A few messages of chat, then a flood of data and many old runs.
fn steps_with(count: u32) -> Vec<(String, i64)> {
    let dir = TestDir::new();
    let flood = (10..count).flat_map(|number| {
        let said = Dating { at: number.into(), ..Dating::default() };
        let run = Run { last_change: number.into(), ..Run::new(peer(number), 1, -DAY) };
        [
            Write::Add(Entry { said, lead: number % 2, ..value(0, message(1, number, 20)) }),
            Write::Run(run.into()),
        ]
    });
    open(&dir).0.put(&den(), (0..10).flat_map(|number| with_run(0, message(0, number, 20))).chain(flood));
    STEPS.take();
    let mut database = open(&dir).0;
    let mut steps = vec![("open".into(), STEPS.take())];
    let late = message(1, count - 50, 0);
    let max_bytes = 2000;
    let messages = |only_chat, since, after| Query::Messages {
        wants: vec![Want { run: late.run(), numbers: 0..u32::MAX, only_chat, since }],
        after,
        max_bytes,
    };
    let middle = message(1, count / 2, 0).time;
    for query in [
        Query::FromOffset((count / 2).into()),
        Query::Page { before: (u64::MAX, Timestamp::END, [0; 32]), only_chat: true },
        Query::Page { before: (middle.ms(), middle, [0; 32]), only_chat: false },
        Query::Changed { after: 0, since: 0 },
        Query::Changed { after: (count / 2).into(), since: Steady::MIN },
        messages(true, 0, Timestamp::default()),
        messages(false, 0, late.time),
        messages(false, (count - 50).into(), Timestamp::default()),
        Query::Window { window: window(Some((20_000, false))), max_bytes, only_unnumbered: false },
        Query::Window { window: window(Some((20_000, true))), max_bytes, only_unnumbered: false },
        Query::Window {
            window: Window { from: middle, ..window(Some((1 << 30, false))) },
            max_bytes,
            only_unnumbered: false,
        },
        Query::Window { window: window(Some((0, false))), max_bytes, only_unnumbered: true },
    ] {
        database.ask(&query);
        steps.push((format!("{query:?}"), STEPS.take()));
    }
    database.put(&den(), with_run(1, message(1, count, 0)));
    database.tidy_all(0, None);
    steps.push(("write and tidy".into(), STEPS.take()));
    database.change(|writer| writer.evict(8)).expect("it evicts");
    steps.push(("evict".into(), STEPS.take()));
    steps
}

#[test]
fn no_call_costs_more_in_a_history_that_is_ten_times_as_long() {
    for ((call, short), (_, long)) in steps_with(1000).into_iter().zip(steps_with(10_000)) {
        assert!(long <= short + short / 4, "{call}: {short} and {long}");
    }
}

#[test]
fn one_message_writes_few_pages_and_no_change_writes_none() {
    let dir = TestDir::new();
    open(&dir).0.put(&den(), (0..1000).flat_map(|number| with_run(0, message(0, number, 200))));
    let mut database = open(&dir).0;
    database.put(&den(), [Write::Add(message(0, 5, 200)), Write::Release(4), Write::Deny(8)]);
    database.tidy_all(1000, None);
    assert_eq!(database.file.wal_bytes(), 0);
    database.file.limit_wal(100 * MB, limits::PAGE_BYTES).expect("the log does not begin anew");
    for number in 1000..1050 {
        database.put(&den(), with_run(0, message(0, number, 200)));
    }
    let pages = database.file.wal_bytes() / limits::PAGE_BYTES;
    // The message and its four indexes, the run and its index, the books, and now and then a page that splits.
    assert!((50 * 8..50 * 10).contains(&pages), "{pages}");
}
