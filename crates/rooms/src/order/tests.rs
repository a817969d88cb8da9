use std::time::Duration;

use warren_gossip::internal::spans::SequenceNumber;
use warren_history::limits::ORDER_TICK;
use warren_model::{
    Content, Data,
    batch::Origin,
    cursor::Cursor,
    dating::Dating,
    envelope::{Body, Envelope},
    series::Position,
};

use super::*;
use crate::start_point::{Present, Start, StartPoint};

/// When the room is joined, in milliseconds.
const START: u64 = 1_000_000;

/// A room with the author and one other neighbour.
struct Test {
    order: Order,
    now: Instant,
    author: PeerId,
    other: PeerId,
    is_alone: bool,
    /// The author is no neighbour.
    is_far: bool,
    /// The two neighbours are known to be all members.
    is_private: bool,
    /// When the latest round began.
    asked: Option<Instant>,
    /// Milliseconds by which the author's clock is behind.
    lag_ms: u64,
}

impl Test {
    fn new() -> Self {
        let (now, author, other) = (Instant::now(), PeerId::random(), PeerId::random());
        Test {
            order: Order::new(START.cast_signed(), now),
            now,
            author,
            other,
            is_alone: false,
            is_far: false,
            is_private: true,
            asked: None,
            lag_ms: 0,
        }
    }

    fn settled() -> Self {
        let mut test = Test::new();
        test.order.on_compared(Timestamp::END, test.now);
        test
    }

    fn push(&mut self, run_ms: u64, number: u32, body: Body, origin: Origin) {
        let (room, nick) = ("den".parse().expect("valid"), "ada".parse().expect("valid"));
        let time = Timestamp::from_ms(run_ms + u64::from(number));
        let header = SequenceNumber { run: run_ms << 16, number }.into();
        let envelope = Envelope { author: self.author, room, nick, time, header, body };
        let batch = Batch::new(envelope, [0; 32], origin);
        let said = Dating {
            at: (time.ms() + self.lag_ms).cast_signed(),
            is_exact: true,
            is_shown_time_trusted: true,
        };
        self.order.push(Batch { written: said, ..batch }, true, self.now);
    }

    fn say(&mut self, run_ms: u64, numbers: &[u32]) {
        for number in numbers {
            self.push(run_ms, *number, Body::text(number.to_string()), Origin::Gossip);
        }
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.order.next_timeout().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            let skipped = if self.is_alone { 2 } else { usize::from(self.is_far) };
            let peers = [self.author, self.other][skipped..].to_vec();
            let holders = self.is_private.then(|| vec![self.author, self.other]);
            if self.order.poll(&Neighbours { peers, is_exchanging: false, holders }, self.now).is_some() {
                self.asked = Some(self.now);
            }
        }
        self.now = end;
    }

    /// Both neighbours say that they have nothing more. The author may be unable to.
    fn answer(&mut self, has_author: bool) {
        self.wait(ORDER_PACE);
        let began = self.asked.take().expect("a round");
        self.order.on_answer(&self.author, began, has_author, self.now);
        self.order.on_answer(&self.other, began, true, self.now);
        self.wait(Duration::ZERO);
    }

    /// What was appended since the last call.
    fn appended(&mut self) -> String {
        let mut words = Vec::new();
        while let Some(Appended { batch, gap, is_late, .. }) = self.order.next_appended() {
            words.extend((gap > 0).then(|| format!("gap:{gap}")));
            let late = if is_late { "late:" } else { "" };
            words.extend(batch.message.map(|message| format!("{late}{}", message.content.text().0)));
        }
        words.join(" ")
    }
}

#[test]
fn what_overtakes_waits_and_nobody_is_asked_if_the_rest_follows_at_once() {
    let mut test = Test::settled();
    test.say(START + 1, &[0, 3, 2, 3]);
    assert_eq!(test.appended(), "0");
    test.say(START + 1, &[1]);
    test.wait(limits::ORDER_PATIENCE);
    assert_eq!((test.appended().as_str(), test.asked, test.order.bytes()), ("1 2 3", None, 0));
    assert_eq!(test.order.next_timeout(), None, "an idle node sleeps");
}

#[test]
fn the_answer_of_the_author_gives_up_no_hole_and_each_hole_has_its_own_wait() {
    let mut test = Test { is_private: false, ..Test::settled() };
    test.say(START + 1, &[0, 3]);
    test.answer(true);
    test.wait(limits::ORDER_PATIENCE);
    test.say(START + 1, &[5]);
    test.answer(true);
    assert_eq!(test.appended(), "0");
    test.answer(true);
    assert_eq!(test.appended(), "gap:2 3");
}

#[test]
fn after_a_restart_a_hole_is_not_given_up_because_the_first_neighbour_lacks_it() {
    let mut before = Test::settled();
    before.say(START + 1, &[0]);
    let mut test = Test { author: before.author, ..Test::new() };
    test.order.ledger = before.order.ledger;
    test.push(START + 1, 2, Body::text("2"), Origin::Earlier);
    test.order.on_compared(Timestamp::END, test.now);
    test.push(START + 1, 1, Body::text("1"), Origin::Earlier);
    assert_eq!(test.appended(), "1 2");
}

#[test]
fn the_tail_of_a_run_that_was_open_when_this_node_had_caught_up_is_waited_for() {
    let mut test = Test::new();
    let began = Timestamp::from_ms(START - 9);
    test.push(START - 9, 0, Body::text("0"), Origin::Earlier);
    test.order.on_compared(Timestamp::END, test.now);
    test.order.listening.on_caught_up(test.now);
    test.wait(limits::ORDER_SETTLE);
    let end = Batch::head(test.author, None, began, SequenceNumber { run: began.bits(), number: 3 });
    test.order.push(Batch { is_goodbye: true, ..end }, false, test.now);
    test.push(START - 9, 1, Body::text("1"), Origin::Earlier);
    test.answer(true);
    assert_eq!(test.appended(), "0 1 gap:1");
}

#[test]
fn the_tail_of_a_run_from_before_the_join_is_needed_once_this_node_has_caught_up() {
    let mut test = Test::new();
    let began = Timestamp::from_ms(START - 9);
    test.push(START - 9, 0, Body::text("0"), Origin::Earlier);
    test.order.on_compared(Timestamp::END, test.now);
    let said = Dating { at: began.ms().cast_signed(), is_exact: true, is_shown_time_trusted: true };
    let first = MessageInfo::first(author_of(&test.author), began.bits(), said);
    assert_eq!(test.order.first_needed_number(&first), u32::MAX, "history is fetched only as far as it fits");
    test.order.listening.on_caught_up(test.now);
    assert_eq!(test.order.first_needed_number(&first), 1);
}

#[test]
fn all_holes_are_given_up_when_no_member_has_them() {
    let mut test = Test::settled();
    test.say(START + 1, &[0, 3, 5]);
    test.answer(true);
    test.say(START + 1, &[1]);
    assert_eq!(test.appended(), "0 gap:2 3 gap:1 5 late:1");
    assert_eq!(test.order.progress(&test.author).gap_end, 5);
}

#[test]
fn after_a_restart_the_end_of_a_run_is_not_given_up_because_another_neighbour_lacks_it() {
    for (has_messages, expected) in [(true, "1 2"), (false, "gap:2")] {
        let mut before = Test::settled();
        before.say(START + 1, &[0]);
        let mut test = Test { author: before.author, ..Test::new() };
        test.order.ledger = before.order.ledger;
        let began = Timestamp::from_ms(START + 1);
        let end = Batch::head(test.author, None, began, SequenceNumber { run: began.bits(), number: 3 });
        test.order.push(Batch { is_goodbye: true, ..end }, false, test.now);
        test.order.on_compared(Timestamp::END, test.now);
        assert_eq!(test.appended(), "");
        match has_messages {
            true => test.say(START + 1, &[1, 2]),
            false => test.answer(true),
        }
        assert_eq!(test.appended(), expected);
    }
}

#[test]
fn without_the_author_a_hole_is_waited_for_and_longer_while_the_node_is_alone() {
    let mut test = Test::settled();
    test.say(START + 1, &[0, 2]);
    test.answer(false);
    test.is_alone = true;
    test.wait(10 * limits::ORDER_PATIENCE);
    assert_eq!(test.appended(), "0");
    test.is_alone = false;
    test.answer(false);
    assert_eq!(test.appended(), "gap:1 2");
}

#[test]
fn messages_from_before_the_start_are_waited_for_while_a_neighbour_still_fetches() {
    let mut test = Test::new();
    test.say(START - 9, &[1]);
    test.wait(ORDER_PACE);
    test.say(START - 9, &[3]);
    test.answer(false);
    test.wait(ORDER_PACE);
    test.order.on_fetching();
    test.answer(false);
    test.say(START - 9, &[2]);
    assert_eq!(test.appended(), "1 2 3");
}

#[test]
fn messages_from_before_the_start_are_needed_if_a_reader_would_miss_them() {
    let mut test = Test::settled();
    let (mut cursor, time) = (Cursor::default(), Timestamp::from_ms(START - 9));
    let next = SequenceNumber { run: time.bits(), number: 1 };
    cursor.advance(warren_model::cursor::Position::new(author_of(&test.author), time, next), time);
    test.order.listening.add_reader(StartPoint::new(Start::Cursor(cursor), Present::default(), &|_| None));
    test.say(START - 9, &[2]);
    test.now += ORDER_TICK;
    let neighbours = Neighbours { peers: vec![test.author, test.other], is_exchanging: false, holders: None };
    assert_eq!(
        test.order.poll(&neighbours, test.now).map(|question| question.needed_after),
        Some(time.previous())
    );
    test.asked = Some(test.now);
    test.answer(false);
    assert_eq!(test.appended(), "");
    test.say(START - 9, &[0, 1]);
    assert_eq!(test.appended(), "0 1 2");
}

#[test]
fn neighbours_are_asked_again_after_a_round_that_a_busy_author_has_made_long() {
    let mut test = Test::settled();
    test.say(START + 1, &[0, 2]);
    test.wait(2 * limits::ORDER_PATIENCE);
    test.answer(false);
    assert_eq!(test.appended(), "0");
    test.answer(false);
    assert_eq!(test.appended(), "gap:1 2");
}

#[test]
fn a_hole_of_a_far_author_is_waited_for_while_a_neighbour_asks_it() {
    for (is_far, expected) in [(true, "0"), (false, "0 gap:1 2")] {
        let mut test = Test { is_far, ..Test::settled() };
        test.say(START + 1, &[0, 2]);
        assert!(test.order.awaits_neighbour(&|peer| *peer == test.author));
        test.wait(2 * limits::ORDER_PATIENCE);
        test.answer(false);
        test.wait(ORDER_PACE);
        test.order.on_neighbour_awaits_author();
        test.answer(false);
        assert_eq!(test.appended(), expected);
    }
}

#[test]
fn a_hole_outlasts_neighbours_that_are_busy_or_still_fetching() {
    let mut test = Test::settled();
    test.say(START + 1, &[0, 2]);
    test.wait(2 * limits::ORDER_PATIENCE);
    test.order.on_exchanged(true, test.now);
    test.answer(false);
    assert_eq!(test.appended(), "0");
    test.answer(false);
    assert_eq!(test.appended(), "gap:1 2");
}

#[test]
fn a_lost_tail_shows_at_the_goodbye_and_the_next_run_need_not_wait() {
    let mut test = Test::settled();
    test.say(START + 1, &[0]);
    test.push(START + 1, 4, Body::Gone, Origin::Gossip);
    test.answer(true);
    test.say(START + 100, &[0]);
    assert_eq!(test.appended(), "0 gap:3 0");
}

#[test]
fn the_first_message_follows_an_announcement_at_once_and_a_late_announcement_changes_nothing() {
    let (mut test, here) = (Test::settled(), Body::Here(Vec::new(), Vec::new()));
    test.push(START + 50, 0, here.clone(), Origin::Gossip);
    test.say(START + 100, &[0]);
    test.push(START + 1, 0, here, Origin::Gossip);
    test.say(START + 100, &[1]);
    assert_eq!(test.appended(), "0 1");
}

#[test]
fn a_run_after_a_killed_one_waits_for_its_tail() {
    let mut test = Test::settled();
    test.say(START + 1, &[0]);
    test.say(START + 100, &[0]);
    test.wait(ORDER_TICK);
    test.push(START + 1, 1, Body::text("tail"), Origin::Recovered);
    assert_eq!(test.appended(), "0 tail");
    test.answer(true);
    assert_eq!(test.appended(), "0");
}

#[test]
fn what_was_said_before_the_start_makes_no_gap_and_comes_first() {
    let mut test = Test::new();
    test.say(1000, &[900]);
    test.wait(ORDER_TICK);
    for number in [5, 898, 899] {
        test.push(1000, number, Body::text(number.to_string()), Origin::Earlier);
    }
    test.answer(true);
    assert_eq!(test.appended(), "5 898 899 900");
}

#[test]
fn a_beginning_does_not_wait_long_for_neighbours_that_do_not_answer() {
    let mut test = Test::new();
    test.say(1000, &[900]);
    test.wait(limits::ORDER_SETTLE + 2 * ORDER_TICK);
    assert_eq!(test.appended(), "900");
}

#[test]
fn an_author_whose_clock_was_set_back_goes_on_in_order() {
    let mut test = Test::settled();
    test.say(START + 9000, &[0]);
    test.lag_ms = 3_600_000;
    test.say(START + 1, &[1, 0]);
    test.answer(true);
    test.say(START + 1, &[2]);
    assert_eq!(test.appended(), "0 0 1 2");
}

#[test]
fn a_full_stage_gives_up_one_hole() {
    let mut test = Test::settled();
    test.say(START + 1, &[0, 2, 3, 5]);
    test.order.free_memory(test.now);
    assert_eq!(test.appended(), "0 gap:1 2 3");
}

#[test]
fn messages_without_numbers_are_sorted_until_the_first_comparison() {
    let mut test = Test::new();
    for (count, text) in [(2, "c"), (0, "a"), (1, "b")] {
        let (room, nick) = ("den".parse().expect("valid"), "ada".parse().expect("valid"));
        let time = Timestamp::from_bits(START << 16 | count);
        let envelope = Envelope {
            author: test.author,
            room,
            nick,
            time,
            header: Default::default(),
            body: Body::text(text),
        };
        test.order.push(Batch::new(envelope, [0; 32], Origin::Gossip), true, test.now);
    }
    test.order.on_compared(Timestamp::END, test.now);
    assert_eq!(test.appended(), "a b c");
}

#[test]
fn values_that_share_an_envelope_take_a_number_each() {
    let mut test = Test::settled();
    let mut records = Vec::new();
    (0..3)
        .for_each(|_| warren_model::series::Value { subject: "a", ..Default::default() }.write(&mut records));
    let batch = Data::of_records(Position { series: 1, number: 0 }, &records, false).expect("valid");
    test.push(START + 1, 0, Body::Said(Content::Data(batch)), Origin::Gossip);
    test.say(START + 1, &[3]);
    assert_eq!(test.appended(), " 3");
}

#[test]
fn made_up_authors_neither_fill_the_memory_nor_cause_a_gap() {
    let mut test = Test::settled();
    let honest = test.author;
    test.say(START + 1, &[0]);
    for _ in 0..2 * ORDER_AUTHORS {
        test.now += Duration::from_millis(1);
        test.author = PeerId::random();
        test.say(START + 50, &[0]);
    }
    assert_eq!(test.order.sequences.len(), ORDER_AUTHORS);
    test.appended();
    test.author = honest;
    test.say(START + 1, &[1]);
    assert_eq!(test.appended(), "1");
}

#[test]
fn few_of_the_authors_that_have_been_silent_for_days_stay() {
    let mut test = Test::settled();
    for _ in 0..2 * ORDER_SILENT_AUTHORS {
        test.now += limits::AUTHOR_SILENCE + Duration::from_secs(1);
        test.author = PeerId::random();
        test.say(START + 1, &[0]);
    }
    assert_eq!(test.order.sequences.len(), ORDER_SILENT_AUTHORS + 1);
}

#[test]
fn a_held_batch_is_counted_with_at_least_its_size() {
    let size = size_of::<sequence::Held>();
    assert!(size <= sequence::ORDER_ITEM_BYTES, "{size}");
}
