use std::{sync::LazyLock, time::Duration};

use libp2p::PeerId;
use warren_model::{CEILING, Keep, LATEST, MessageId, Room, envelope::Key};

use super::*;
use crate::History;

const NOON: i64 = 1_800_000_000;
const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;
const SKEWS: [i64; 9] = [0, 0, -NOON, -600, 600, 8 * HOUR, -3 * YEAR, 30 * YEAR, 2000 * YEAR];

static AUTHOR: LazyLock<PeerId> = LazyLock::new(PeerId::random);

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_ms((NOON + seconds) as u64 * 1000)
}

fn room() -> Room {
    "den".parse().expect("a room")
}

fn member(now: Timestamp) -> History {
    let mut history = History::new(Keep { age: Duration::from_secs(3600), bytes: 40_000 });
    history.now = now;
    history
}

/// A value that was stored without a version.
fn unversioned(time: Timestamp) -> Entry {
    let key = Key::new(&AUTHOR, time, std::array::from_fn(|_| fastrand::u8(..)));
    Entry::new(Key { subject: 1, ..key }, Some([0; 100].into()))
}

fn write(history: &mut History, time: Timestamp) -> Entry {
    let value = Entry { version: history.version(&room(), 1).next(time), ..unversioned(time) };
    assert!(history.retain(&room(), value.clone()), "its own writer refuses {value:?}");
    value
}

fn winner<'a>(history: &mut History, values: impl IntoIterator<Item = &'a Entry>) -> MessageId {
    for value in values {
        history.retain(&room(), value.clone());
    }
    history.retained_value(&room(), 1).expect("a value").id
}

#[track_caller]
fn assert_beats(later: &Entry, earlier: &Entry, now: Timestamp) {
    for pair in [[later, earlier], [earlier, later]] {
        assert!(winner(&mut member(now), pair) == later.id, "at {now}: {pair:?}");
    }
}

#[test]
fn members_agree_and_a_value_beats_all_that_its_writer_had_seen() {
    for seed in 0..200 {
        fastrand::seed(seed);
        let clock = |second| at(second + SKEWS[fastrand::usize(..SKEWS.len())]);
        let mut members: Vec<_> = (0..4).map(|_| (member(clock(0)), 0_u64)).collect();
        // Each with a bit for itself and for each value that its writer knew of, also at second hand.
        let mut values: Vec<(Entry, u64)> = Vec::new();
        for second in 1..40 {
            let (history, seen) = &mut members[fastrand::usize(..4)];
            history.now = clock(second);
            if let Some((value, past)) = fastrand::choice(&values)
                && fastrand::bool()
            {
                history.retain(&room(), value.clone());
                *seen |= past;
                continue;
            }
            let value = write(history, history.now);
            for (_, (earlier, _)) in values.iter().enumerate().filter(|(bit, _)| *seen >> bit & 1 == 1) {
                assert_beats(&value, earlier, clock(second));
            }
            *seen |= 1 << values.len();
            values.push((value, *seen));
        }
        let expected = winner(&mut member(at(0)), values.iter().map(|(value, _)| value));
        let mut held: Vec<_> =
            members.iter().filter_map(|(one, _)| one.retained_value(&room(), 1).cloned()).collect();
        for (history, _) in &mut members {
            fastrand::shuffle(&mut held);
            assert!(winner(history, &held) == expected, "seed {seed}");
        }
    }
}

#[test]
fn time_decides_between_writers_that_were_apart() {
    let busy = &mut member(at(0));
    let [.., third] = [0, 1, 2].map(|second| write(busy, at(second)));
    assert_beats(&write(&mut member(at(3)), at(3)), &third, at(4));
}

#[test]
fn no_version_and_no_stamp_freezes_a_subject() {
    let edge = CEILING + Version::at(at(0)).0;
    for named in [0, 1, LATEST, CEILING, edge - 2, edge, edge + 2, u64::MAX - 3, u64::MAX] {
        for stamp in [at(0), at(YEAR), Timestamp::END] {
            let mut before = Entry { version: Version::of(stamp, Version(named)), ..unversioned(stamp) };
            let history = &mut member(at(0));
            history.retain(&room(), before.clone());
            for second in 1..4 {
                history.now = at(second);
                let value = write(history, at(second));
                assert_beats(&value, &before, at(second));
                before = value;
            }
        }
    }
}

#[test]
fn a_value_without_a_version_wins_with_the_very_next_stamp() {
    let history = &mut member(at(0));
    let stamp = |count| Timestamp::from_bits(at(30).bits() + count);
    for count in 0..4 {
        assert_beats(&unversioned(stamp(count + 1)), &write(history, stamp(count)), at(0));
    }
}

#[test]
fn a_version_that_only_the_database_holds_keeps_no_later_value_out() {
    let stored = Entry { version: Version::of(at(YEAR), Version::default()), ..unversioned(at(0)) };
    assert_beats(&write(&mut member(at(50)), at(50)), &stored, at(50));
}

#[test]
fn a_value_beats_one_without_a_version_that_its_writer_had_seen() {
    for (stamp, skew) in SKEWS.into_iter().flat_map(|stamp| SKEWS.map(|skew| (stamp, skew))) {
        let old = unversioned(at(stamp));
        let history = &mut member(at(skew + 30));
        history.retain(&room(), old.clone());
        assert_beats(&write(history, at(skew + 30)), &old, at(30));
    }
}

#[test]
fn what_is_evicted_is_released_and_its_author_may_set_its_clock_back() {
    let history = &mut member(at(0));
    let value = |subject, time| Entry { subject, version: Version(0).next(time), ..unversioned(time) };
    for n in 1..=300 {
        history.retain(&room(), value(n, at(YEAR + n as i64)));
    }
    let released = history.released.iter().map(|(_, subject)| *subject);
    assert!(history.evicted > 0 && released.chain(history.subjects(&room())).eq(1..=300));
    assert!(!history.retain(&room(), value(1, at(YEAR + 1))), "it would be evicted again and again");
    let version = history.version(&room(), 300).next(at(-NOON));
    assert!(history.retain(&room(), Entry { version, ..value(300, at(1 - NOON)) }));
    assert!(history.retain(&room(), value(301, at(0))));
}
