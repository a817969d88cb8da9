use std::time::Duration;

use warren_model::dating::Dating;

use super::*;
use crate::{
    delivery::Cache,
    start_point::{Present, Start},
};

const NOON_MS: u64 = 1_800_000_000_000;
const LOG: u64 = 5 << 32;
const LOG_LENGTH: u64 = 10;

/// The number of messages in the run that ends, none of which the reader has got.
const MESSAGES: u32 = 3;

/// Returns the start point of a reader that follows the log `log` at a steady time.
fn start_point(start: Start, log: u64, steady: Steady) -> StartPoint {
    let time = Timestamp::from_ms(NOON_MS + steady.cast_unsigned());
    StartPoint::new(start, Present { mark: Mark { log, offset: LOG_LENGTH }, time, steady }, &|_| {
        Some(LOG_LENGTH)
    })
}

/// Returns the start point of a reader that began without a past, and resumes a second later.
fn resumed_at(log: u64) -> StartPoint {
    start_point(Start::Cursor(start_point(Start::Now, LOG, 0).cursor), log, 1000)
}

/// Offers the end of a run to a follower that has caught up, and returns the sizes of the gaps that it gets. The end is
/// dated by its announcement, which follows the reader's beginning.
fn gaps_at_end_of_run(start_point: StartPoint) -> Vec<u32> {
    let room: Room = "den".parse().expect("a room");
    let mut queue = Queue { max_bytes: 1 << 20, ..Queue::default() };
    let mut feed = Feed::follow(room.clone(), start_point, None, None, LOG_LENGTH);
    feed.finish_catching_up(&mut queue);

    let now = Timestamp::from_ms(NOON_MS + 2000);
    let place = SequenceNumber { run: now.bits(), number: MESSAGES };
    let end = Batch {
        is_goodbye: true,
        written: Dating { at: 2000, is_exact: true, is_shown_time_trusted: true },
        ..Batch::head(PeerId::random(), "ada".parse().ok(), now, place)
    };
    let appended = &Appended { offset: Some(LOG_LENGTH), ..end.into() };
    let mut delivery = Delivery {
        room: &room,
        appended,
        mark: LOG_LENGTH,
        now,
        age: Duration::ZERO,
        may_precede: &|_, _, _| None,
        cache: Cache::default(),
    };
    feed.offer(&mut delivery, &mut queue);

    let mut gaps = Vec::new();
    for event in &queue.events {
        if let Event::At(event, _) = &**event
            && let Event::Gap { count, .. } = **event
        {
            gaps.push(count);
        }
    }
    gaps
}

#[test]
fn a_reader_that_began_now_passes_the_end_of_an_earlier_run_in_silence() {
    assert_eq!(gaps_at_end_of_run(start_point(Start::Now, LOG, 0)), [0; 0]);
    assert_eq!(gaps_at_end_of_run(resumed_at(LOG)), [0; 0]);
}

#[test]
fn a_cursor_from_an_earlier_start_gets_a_gap_for_a_run_that_nobody_has() {
    assert_eq!(gaps_at_end_of_run(resumed_at(LOG + 4)), [MESSAGES]);
}

#[test]
fn a_reader_of_the_past_gets_a_gap_for_a_run_that_nobody_has() {
    assert_eq!(gaps_at_end_of_run(start_point(Start::Since(0), LOG, 0)), [MESSAGES]);
}
