use warren_gossip::internal::spans::SequenceNumber;

use super::*;

const NOON: i64 = 1_800_000_000_000;
const HOUR: i64 = 3_600_000;
const LOG: u64 = 5 << 32;

fn present(log: u64, steady: Steady, error: i64) -> Present {
    Present {
        mark: Mark { log, offset: 10 },
        time: Timestamp::from_ms((NOON + steady + error) as u64),
        steady,
    }
}

/// The first message of a run, recovered. Its author's clock was wrong by `error`.
fn message(at: Steady, error: i64) -> MessageInfo {
    let said = Dating { at, is_exact: true, is_shown_time_trusted: false };
    MessageInfo::first(4, Timestamp::from_ms((NOON + at + error).max(1) as u64).bits(), said)
}

/// A reader that began at the steady time 0, and resumes by the text of its cursor.
fn resumed(change: impl Fn(&mut Cursor), present: Present) -> StartPoint {
    let mut cursor = StartPoint::new(Start::Now, self::present(LOG, 0, 0), &|_| None).cursor;
    change(&mut cursor);
    let start = Start::Cursor(cursor.to_string().parse().expect("a cursor"));
    StartPoint::new(start, present, &|log| (log >> 32 == present.mark.log >> 32).then_some(10))
}

#[test]
fn a_reader_from_now_goes_by_ages_whatever_the_clocks_show() {
    for (own, authors) in [(0, 0), (0, -NOON), (0, 8 * HOUR), (-NOON, 0), (9000 * HOUR, 0)] {
        let start_point = StartPoint::new(Start::Now, present(LOG, 0, own), &|_| None);
        assert!(
            start_point.wants(&message(50, authors)) && !start_point.wants(&message(-50, authors)),
            "{own} {authors}"
        );
    }
}

#[test]
fn since_is_exact_under_right_clocks_and_includes_what_a_slow_one_has_dated() {
    let start_point = StartPoint::new(Start::Since((NOON - HOUR) as u64), present(LOG, 0, 0), &|_| None);
    assert!(start_point.wants(&message(-HOUR, 0)) && !start_point.wants(&message(-HOUR + 5, -6)));
    assert!(start_point.wants(&message(-HOUR / 2, -NOON)) && !start_point.wants(&message(-2 * HOUR, -NOON)));
}

#[test]
fn at_its_own_node_a_cursor_holds_for_any_number_of_authors() {
    let crowd = |cursor: &mut Cursor| {
        for author in 2..1000 {
            cursor.advance(Position { author: 4 * author, ..message(HOUR, 0).end }, Timestamp::END);
        }
    };
    let start_point = resumed(crowd, present(LOG, 2 * HOUR, 0));
    assert!(
        start_point.offset == 10
            && start_point.wants(&message(50, 0))
            && !start_point.wants(&message(-50, 0))
    );
}

#[test]
fn another_node_leaves_out_only_what_both_clocks_date_before_the_start() {
    for (own, authors) in [(0, 0), (0, -8 * HOUR), (-8 * HOUR, 0), (-NOON, -NOON)] {
        let start_point = resumed(|_| (), present(9 << 32, HOUR, own));
        assert!(start_point.offset == 0 && start_point.wants(&message(HOUR / 2, authors)), "{own} {authors}");
        assert_eq!(start_point.wants(&message(-HOUR, authors)), authors < 0, "{own} {authors}");
    }
}

#[test]
fn messages_that_share_an_envelope_are_read_one_by_one() {
    for run in [0, 100] {
        let end = |number| Position { next: SequenceNumber { run, number }, ..message(50, 0).end };
        let start_point = resumed(|cursor| cursor.advance(end(2), Timestamp::END), present(LOG, HOUR, 0));
        assert_eq!(
            [2, 3].map(|number| start_point.wants(&MessageInfo { end: end(number), ..message(50, 0) })),
            [false, true]
        );
    }
}

#[test]
fn what_was_said_before_the_start_is_not_missing() {
    let start_point = resumed(|_| (), present(LOG, HOUR, 0));
    assert_eq!([-50, 50].map(|at| start_point.first_unread(&message(at, 0))), [None, Some(0)]);
}
