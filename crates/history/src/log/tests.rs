use std::time::Duration;

use proptest::{prelude::*, test_runner::RngSeed};
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{
    envelope::{Class, Key},
    limits::CLOCK_RESERVE,
};

use super::*;
use crate::window::{Terms, Window};

const NOON: u64 = 1_800_000_000_000;
const KEEP: Keep = Keep { age: Duration::from_secs(3600), bytes: 40_000 };

fn at(ms: u64) -> Timestamp {
    Timestamp::from_ms(NOON + ms)
}

fn room() -> Room {
    "den".parse().expect("a room")
}

fn id(n: usize) -> MessageId {
    let mut id = [0; 32];
    id[..8].copy_from_slice(&n.to_be_bytes());
    id
}

fn key(author: &PeerId, n: usize) -> Key<'_> {
    Key::new(author, at(n as u64), id(n))
}

impl History {
    /// Retains a message if it has a subject, and stores it unless it is too old. Returns whether it is new.
    fn insert(&mut self, room: &Room, key: Key<'_>, data: &[u8], now: Timestamp) -> bool {
        self.now = now;
        let entry = Entry::new(key, Some(data.into()));
        let is_retained = entry.subject != 0 && self.retain(room, entry.clone());
        let is_added = entry.time >= self.since(now) && self.put(room, entry);
        is_added || is_retained
    }
}

/// Selects the messages and retained values for a peer without terms.
fn selection(history: &History) -> Remembered {
    history.window(&room(), Window::unlimited(), usize::MAX, true)
}

fn add(history: &mut History, author: &PeerId, n: usize, bytes: usize) -> bool {
    history.insert(&room(), key(author, n), &vec![0; bytes], at(100_000))
}

fn bytes(history: &History) -> usize {
    history.logs.values().map(|log| log.bytes).sum()
}

fn ids(history: &History) -> Vec<MessageId> {
    history.entries(&room(), Timestamp::default()).map(|entry| entry.id).collect()
}

#[test]
fn messages_are_kept_in_order_and_once() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    assert!([5, 3, 9].into_iter().all(|n| add(&mut history, &ada, n, 10)));
    assert!(!add(&mut history, &ada, 3, 10));
    assert_eq!(ids(&history), [3, 5, 9].map(id));
    assert_eq!(history.entries(&room(), at(5)).len(), 2);
    assert!(history.has(&room(), at(5), &id(5)) && !history.has(&room(), at(5), &id(6)));
    history.forget(&room());
    assert!(ids(&history).is_empty() && bytes(&history) == 0);
}

#[test]
fn a_full_log_keeps_the_latest_messages_of_an_author_whose_clock_was_set_back() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    for n in 0..120 {
        let (run, ahead) = if n < 100 { (2, 1 << 30) } else { (1, 0) };
        let key = Key { time: at(ahead + n as u64), ..key(&ada, n) };
        let mut entry = Entry::new(key, Some([0; 1000].into()));
        (entry.place.run, entry.said.at, entry.arrived) = (run, n as Steady, n as Steady);
        history.put(&room(), entry);
    }
    let mut ids = ids(&history);
    ids.sort_unstable();
    assert!(ids.len() > 25);
    assert_eq!(ids, (120 - ids.len()..120).map(id).collect::<Vec<_>>());
}

#[test]
fn what_does_not_fit_is_dropped_for_good_and_a_quiet_author_keeps_all() {
    let (mut history, ada, bob) = (History::new(KEEP), PeerId::random(), PeerId::random());
    add(&mut history, &bob, 0, 100);
    assert_eq!(history.reach(&room()).whole_since_ms, None);
    (1..100).for_each(|n| _ = add(&mut history, &ada, n, 1000));
    let (ids, reach) = (ids(&history), history.reach(&room()));
    assert!(
        reach.bytes <= KEEP.bytes && reach.bytes > KEEP.bytes * 9 / 10,
        "one room may have all: {reach:?}"
    );
    let first = 101 - ids.len();
    assert_eq!(ids, [0].into_iter().chain(first..100).map(id).collect::<Vec<_>>());
    assert_eq!((reach.oldest_ms, reach.whole_since_ms), (Some(NOON), Some(NOON + first as u64 - 1)));
    assert!(!add(&mut history, &ada, 1, 1000));
}

#[test]
fn a_confirmed_clock_keeps_the_time_since_which_a_history_is_whole_out_of_the_future() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    (1..100).for_each(|n| _ = add(&mut history, &ada, n, 1000));
    let dated = history.reach(&room()).whole_since_ms.expect("messages were dropped");
    let early = NOON - 60_000;
    for (confirmed_ms, expected) in [(None, dated), (Some(early), early), (Some(NOON), early)] {
        history.expire_arrived(Steady::MIN, confirmed_ms.map(Timestamp::from_ms), &|_, _| false);
        assert_eq!(history.reach(&room()).whole_since_ms, Some(expected));
    }
}

#[test]
fn only_bytes_limit_how_many_messages_there_are() {
    let (mut history, ada) = (History::new(Keep { bytes: 4 << 20, ..KEEP }), PeerId::random());
    (0..14_000).for_each(|n| _ = add(&mut history, &ada, n, 50));
    assert_eq!(ids(&history).len(), 14_000);
    (14_000..60_000).for_each(|n| _ = add(&mut history, &ada, n, 50));
    assert!(history.bytes() <= 4 << 20, "{}", history.bytes());
}

#[test]
fn authors_of_one_message_each_make_way_by_age() {
    let mut history = History::new(KEEP);
    (0..100).for_each(|n| _ = add(&mut history, &PeerId::random(), n, 1000));
    let ids = ids(&history);
    assert!(ids.len() > 30 && ids.into_iter().rev().zip((0..100).rev()).all(|(kept, n)| kept == id(n)));
}

/// The IDs that a sweep compares, and the number of its windows.
fn swept(history: &History, terms: Option<Terms>) -> (Vec<MessageId>, usize) {
    swept_with(history, terms, None)
}

/// `evicted`: what a peer that wants retained values has dropped of them.
fn swept_with(history: &History, terms: Option<Terms>, evicted: Option<&[u8]>) -> (Vec<MessageId>, usize) {
    let (mut ids, mut windows, mut from) = (Vec::new(), 0, Timestamp::default());
    while from != Timestamp::END {
        let window =
            Window { from, until: Timestamp::END, needed_after: Timestamp::END, terms, ..Window::default() };
        let mut remembered = history.window(&room(), window, usize::MAX, evicted.is_some());
        remembered.leave_out_evicted(evicted.unwrap_or_default());
        (from, windows) = (remembered.window.until, windows + 1);
        ids.extend(remembered.since(Timestamp::default(), true).iter().map(|entry| entry.id));
    }
    (ids, windows)
}

#[test]
fn a_sweep_has_each_message_once_and_a_peer_without_terms_gets_those_that_it_would_keep() {
    let (mut history, ada, bob) =
        (History::new(Keep { bytes: 4 << 20, ..KEEP }), PeerId::random(), PeerId::random());
    (0..10_000).for_each(|n| _ = add(&mut history, if n < 10 { &bob } else { &ada }, n, 8));
    let terms = Terms { budget: history.budget(&room()), is_keeper: false, since: at(0) };
    assert_eq!(swept(&history, Some(terms)), (ids(&history), 3));
    assert_eq!(swept(&history, None), ((0..10).chain(5010..10_000).map(id).collect(), 1));
}

#[test]
fn a_sweep_gets_past_more_messages_of_one_time_than_a_window_has() {
    let (mut history, ada) = (History::new(Keep { bytes: 4 << 20, ..KEEP }), PeerId::random());
    for n in 0..5000 {
        history.insert(&room(), Key { time: at(n as u64 / 4999), ..key(&ada, n) }, b"x", at(100));
    }
    let (ids, _) = swept(&history, Some(Terms { budget: 4 << 20, is_keeper: false, since: at(0) }));
    assert_eq!(ids.last(), Some(&id(4999)));
}

#[test]
fn an_unwanted_message_leaves_its_id() {
    let (mut history, ada, eve) = (History::new(KEEP), PeerId::random(), PeerId::random());
    history.put(&room(), Entry::new(key(&eve, 1), None));
    assert!(!add(&mut history, &eve, 1, 10), "it is known");
    history.insert(&room(), Key { subject: 7, ..key(&eve, 2) }, b"eve", at(100));
    history.insert(&room(), key(&ada, 3), b"ada", at(100));
    history.drop_data(|_, data| data == b"eve");
    assert_eq!(ids(&history), [1, 2, 3].map(id));
    let entries = history.entries(&room(), at(0)).chain(history.retained(&room()));
    assert!(entries.filter_map(|entry| entry.data.as_deref()).eq([b"ada".as_slice()]));
    assert_eq!(bytes(&history), 3);
}

#[test]
fn the_data_of_an_author_does_not_push_out_its_chat() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    add(&mut history, &ada, 0, 100);
    for n in 1..limits::HISTORY_ENTRIES + 10 {
        history.insert(&room(), Key { class: Class::Data, ..key(&ada, n) }, &[0; 100], at(100_000));
    }
    let first = history.entries(&room(), at(0)).next().expect("an entry");
    assert!(first.id == id(0) && first.data.is_some());
    assert!(history.has_of(&room(), at(0), &ada));
}

#[test]
fn deletions_do_not_push_out_a_retained_value() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    history.insert(&room(), Key { subject: 1, class: Class::Data, ..key(&ada, 0) }, &[0; 2000], at(100_000));
    for n in 2..1000 {
        let key = Key { subject: n as u64, class: Class::Deletion, ..key(&ada, n) };
        history.insert(&room(), key, &[0; 100], at(100_000));
    }
    assert_eq!(history.retained(&room()).next().expect("an entry").size(), 2000);
}

#[test]
fn rooms_share_the_bytes() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    for n in 0..400 {
        let room = format!("room{}", n % 8).parse().expect("a room");
        assert!(history.insert(&room, key(&ada, n), &[0; 1000], at(100_000)));
        assert!(bytes(&history) <= KEEP.bytes);
    }
    assert!(history.logs.values().all(|log| (4..=5).contains(&log.entries.len())));
}

#[test]
fn the_last_value_of_a_subject_stays_however_old() {
    let (mut history, ada, bob) = (History::new(KEEP), PeerId::random(), PeerId::random());
    let set = |history: &mut History, author, n, subject, now| {
        history.insert(&room(), Key { subject, ..key(author, n) }, &[n as u8], now)
    };
    let values = |history: &History| -> Vec<u8> {
        history.retained(&room()).filter_map(|entry| Some(entry.data.as_ref()?[0])).collect()
    };
    for (author, n, subject) in [(&ada, 1, 7), (&bob, 5, 7), (&ada, 3, 7), (&ada, 2, 8)] {
        assert!(set(&mut history, author, n, subject, at(100)));
    }
    assert_eq!(values(&history), [2, 5], "the later one counts, in whatever order they arrive");
    let month = at(0).ahead(KEEP.age * 1000);
    history.expire_arrived(Steady::MAX, None, &|_, _| false);
    assert_eq!((ids(&history).len(), values(&history)), (0, vec![2, 5]));
    let compared = selection(&history).since(month, true);
    assert_eq!(compared.len(), 2, "who was away for a month gets them, too");
    assert!(!set(&mut history, &ada, 4, 7, month) && set(&mut history, &ada, 6, 7, month));
    assert_eq!(values(&history), [2, 6]);
}

#[test]
fn what_is_compared_has_no_message_twice() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    for n in 0..10 {
        let subject = n as u64 % 2 * n as u64;
        history.insert(&room(), Key { subject, ..key(&ada, n) }, b"x", at(100));
    }
    let compared = selection(&history).since(at(4), true);
    let ids: Vec<MessageId> = compared.iter().map(|entry| entry.id).collect();
    assert_eq!(ids, [1, 3, 4, 5, 6, 7, 8, 9].map(id));
}

#[test]
fn a_retained_value_outlasts_the_data_that_follows_it() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    history.insert(&room(), Key { subject: 1, ..key(&ada, 0) }, b"x", at(100_000));
    (1..100).for_each(|n| _ = add(&mut history, &ada, n, 1000));
    assert!(!ids(&history).contains(&id(0)));
    let compared = selection(&history).since(at(0), true);
    assert_eq!(compared[0].data.as_deref(), Some(&b"x"[..]));
}

#[test]
fn a_value_from_the_future_keeps_no_later_one_out() {
    let (mut history, ada) = (History::new(KEEP), PeerId::random());
    let ahead = Key { time: at(0).ahead(CLOCK_RESERVE * 2), subject: 1, ..key(&ada, 0) };
    history.insert(&room(), ahead, b"x", at(0));
    assert!(history.is_retained_value(&room(), ahead.time, &id(0)), "it may be this node that is behind");
    history.insert(&room(), Key { subject: 1, ..key(&ada, 1) }, b"y", at(1));
    history.insert(&room(), ahead, b"x", at(1));
    assert!(history.retained(&room()).map(|entry| entry.id).eq([id(1)]));
}

#[test]
fn retained_values_have_a_budget_of_their_own() {
    let (mut history, ada, bob) = (History::new(KEEP), PeerId::random(), PeerId::random());
    history.insert(&room(), Key { subject: 1, ..key(&bob, 0) }, b"x", at(100_000));
    for n in 1..=1010 {
        history.insert(&room(), Key { subject: 1 + n as u64, ..key(&ada, n) }, &[0; 100], at(100_000));
    }
    assert_eq!(history.retained(&room()).next().expect("an entry").id, id(0));
    let bytes = history.resident_cost();
    let most = KEEP.retained_bytes();
    assert!(bytes <= most && bytes > most * 9 / 10, "{bytes}");
    assert!(bytes + history.reach(&room()).bytes <= KEEP.bytes / 4 * 5);
    let kept = history.retained(&room()).len();
    assert_eq!((history.evicted + kept, history.subjects(&room()).len()), (1011, kept));
}

#[test]
fn the_values_of_others_do_not_push_out_those_of_this_node() {
    let mut history = History::new(KEEP);
    let local = PeerId::random();
    history.set_local(author_of(&local));
    for n in 1..=1000 {
        let author = if n <= 100 { local } else { PeerId::random() };
        let key = Key { subject: n as u64, class: Class::Data, ..key(&author, n) };
        history.insert(&room(), key, &[0; 100], at(100_000));
    }
    assert!(history.subjects(&room()).into_iter().take(100).eq(1..=100));
    assert!(history.evicted > 0 && history.resident_cost() <= KEEP.retained_bytes());
}

#[test]
fn only_committed_values_are_shed_and_one_that_the_disk_lacks_is_forgotten() {
    let mut history = History::new(KEEP);
    history.set_storage(Storage::Disk(1 << 30));
    let ada = PeerId::random();
    let value = |n: usize| Entry {
        arrived: n as Steady,
        ..Entry::new(Key { subject: n as u64, ..key(&ada, n) }, Some([0; 1000].into()))
    };
    for n in 1..=100 {
        assert!(history.retain(&room(), value(n)));
    }
    history.shed(51, KEEP.retained_bytes());
    assert!(history.retained(&room()).map(Entry::is_shed).eq((1..=100).map(|n| n <= 50)));
    history.shed(101, KEEP.retained_bytes());
    assert!(history.evicted == 0 && history.resident_cost() <= KEEP.retained_bytes());

    let wanted = [(1, id(1)), (2, id(2))];
    assert!(history.on_loaded(&room(), &wanted, None).iter().map(Entry::is_shed).eq([true, true]));
    let loaded = history.on_loaded(&room(), &wanted, Some(&[value(2)]));
    assert!(matches!(&loaded[..], [second] if second.data == value(2).data));
    assert!(history.subjects(&room()).into_iter().eq(2..=100));
}

/// A history with values of 100 bytes: that of the subject `n` has the time `n`.
fn with_values(bytes: usize, count: usize, author: &PeerId) -> History {
    let mut history = History::new(Keep { bytes, ..KEEP });
    // They are too old to be among the messages.
    let now = at(0).ahead(KEEP.age * 2);
    for n in 1..=count {
        history.insert(&room(), Key { subject: n as u64, ..key(author, n) }, &[0; 100], now);
    }
    history
}

#[test]
fn only_bytes_limit_the_retained_values_and_a_peer_without_terms_gets_those_that_it_would_keep() {
    let history = with_values(4 << 20, 10_000, &PeerId::random());
    let terms = Terms { budget: history.budget(&room()), is_keeper: false, since: at(0) };
    assert_eq!(swept_with(&history, Some(terms), Some(&[])), ((1..=10_000).map(id).collect(), 3));
    assert_eq!(swept_with(&history, None, Some(&[])), ((9001..=10_000).map(id).collect(), 1));
}

#[test]
fn a_member_is_offered_no_value_that_it_has_dropped() {
    let ada = PeerId::random();
    let [mut small, mut large] = [40_000, 4 << 20].map(|bytes| with_values(bytes, 1000, &ada));
    let bob = PeerId::random();
    for history in [&mut small, &mut large] {
        history.insert(&room(), Key { subject: 9999, ..key(&bob, 0) }, b"x", at(0).ahead(KEEP.age * 2));
    }
    let terms = Some(Terms { budget: small.budget(&room()), is_keeper: false, since: at(0) });
    let evicted = selection(&small).evicted;
    let kept: Vec<_> = small.retained(&room()).map(|entry| entry.id).collect();
    assert!(kept.len() < 200 && kept[0] == id(0));
    assert_eq!(swept_with(&small, terms, Some(&[])).0, kept);
    assert_eq!(swept_with(&large, terms, Some(&evicted)).0, kept);
}

#[test]
fn a_deletion_that_cannot_be_kept_still_deletes() {
    let (ada, now) = (PeerId::random(), at(100_000));
    let mut history = with_values(KEEP.bytes, 1, &ada);
    let deletion = |subject, n| Key { subject, class: Class::Deletion, ..key(&ada, n) };
    (10..1000).for_each(|n| _ = history.insert(&room(), deletion(n as u64, n), &[0; 100], now));
    assert!(history.is_retained_value(&room(), at(1), &id(1)) && history.evicted == 0);
    history.insert(&room(), deletion(1, 2), &[0; 100], now);
    assert!(!history.subjects(&room()).contains(&1) && !history.is_retained_value(&room(), at(1), &id(1)));
}

/// Returns a member with a small budget and one with a large budget, which have got the same messages.
fn small_and_large(seed: u64) -> [History; 2] {
    let authors: Vec<PeerId> = (0..5).map(|_| PeerId::random()).collect();
    let mut random = fastrand::Rng::with_seed(seed);
    let [mut small, mut large] = [250_000, 4 << 20].map(|bytes| History::new(Keep { bytes, ..KEEP }));
    for n in 0..3000_usize {
        // One author has most of them.
        let author = &authors[if random.u8(..3) == 0 { n % 5 } else { 0 }];
        let bytes = random.usize(1..400);
        add(&mut small, author, n, bytes);
        add(&mut large, author, n, bytes);
    }
    [small, large]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(8) })]

    /// Otherwise the small one would fetch again and again what it has dropped.
    #[test]
    fn members_with_different_budgets_compare_the_same_messages(seed: u64) {
        let [small, large] = small_and_large(seed);
        let terms = Some(Terms { budget: small.budget(&room()), is_keeper: false, since: at(0) });
        let (of_small, of_large) = (swept(&small, terms).0, swept(&large, terms).0);
        prop_assert!(of_small.len() > 500);
        prop_assert_eq!(of_small, of_large);
    }
}

/// Rarely, the two selections differ at the edge of a share. The smaller member is then offered one message
/// that it has dropped, and must not store it again.
#[test]
fn a_dropped_message_that_is_offered_again_is_refused() {
    let [mut small, large] = small_and_large(7_234_748_059_818_601_366);
    let terms = Some(Terms { budget: small.budget(&room()), is_keeper: false, since: at(0) });
    let of_small = swept(&small, terms).0;
    let mut only_of_large = swept(&large, terms).0;
    only_of_large.retain(|id| !of_small.contains(id));
    assert_eq!(only_of_large.len(), 1);
    assert!(!ids(&small).contains(&only_of_large[0]));

    let offered = large.entries(&room(), Timestamp::default()).find(|entry| entry.id == only_of_large[0]);
    assert!(!small.put(&room(), offered.expect("the larger member has it").clone()));
}

#[test]
fn only_the_author_replaces_a_message() {
    let [author, other] = [(); 2].map(|()| PeerId::random());
    let version = |author: &PeerId, n: usize, revision: u8| Entry {
        place: SequenceNumber { run: 1, number: 0 },
        revision,
        ..Entry::new(Key::new(author, at(0), id(n)), Some([0; 10].into()))
    };
    let has_original = |history: &History| {
        history.entries(&room(), Timestamp::default()).any(|entry| entry.id == id(0) && entry.data.is_some())
    };
    let mut versions = [version(&author, 0, 0), version(&other, 1, 1)];
    for _ in 0..2 {
        let mut history = History::new(KEEP);
        for entry in &versions {
            history.replace(&room(), entry.clone());
            history.put(&room(), entry.clone());
        }
        assert!(has_original(&history));
        history.replace(&room(), version(&author, 2, 1));
        assert!(!has_original(&history));
        versions.reverse();
    }
}
