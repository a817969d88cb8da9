use std::{collections::HashSet, net::Ipv4Addr};

use proptest::prelude::*;
use warren_base::testing::effort;

use super::*;

const NOON: u64 = 1_800_000_000_000;
const SECOND: u64 = 1000;
const HOUR: u64 = 3600 * SECOND;

fn t(ms: u64) -> Timestamp {
    Timestamp::from_ms(ms)
}

/// A host in a network of its own.
fn host(network: u8) -> IpAddr {
    Ipv4Addr::new(198, 18, network, 1).into()
}

fn arrival(now: u64, is_live: bool) -> Arrival {
    Arrival { now: t(now), from: host(0), is_live }
}

/// Checks a message at [`NOON`].
fn at_noon(replay: &mut Replay, author: PeerId, time: u64, is_live: bool) -> Freshness {
    replay.check(author, t(time), arrival(NOON, is_live))
}

#[test]
fn a_message_is_fresh_once() {
    let (mut replay, ada) = (Replay::default(), PeerId::random());
    let mut check = |time| at_noon(&mut replay, ada, time, false);
    assert_eq!([check(NOON), check(NOON)], [Freshness::Fresh, Freshness::Duplicate]);
    assert_eq!([check(NOON - 5), check(NOON - 5)], [Freshness::Fresh, Freshness::Duplicate]);
}

#[test]
fn a_message_below_the_window_is_stale_for_ever() {
    let (mut replay, ada) = (Replay::default(), PeerId::random());
    for i in 0..=REPLAY_WINDOW as u64 {
        assert_eq!(at_noon(&mut replay, ada, NOON + i, false), Freshness::Fresh);
    }
    assert_eq!(at_noon(&mut replay, ada, NOON, false), Freshness::Stale);
    assert_eq!(at_noon(&mut replay, ada, NOON + 1, false), Freshness::Duplicate);
}

#[test]
fn an_unknown_author_from_long_ago_is_stale() {
    let (mut replay, ada) = (Replay::default(), PeerId::random());
    let old = NOON - limits::STALE_AFTER.as_millis() as u64;
    assert_eq!(at_noon(&mut replay, ada, old, false), Freshness::Stale);
    assert_eq!(at_noon(&mut replay, ada, old + 1, false), Freshness::Fresh);
}

#[test]
fn an_author_with_a_corrected_clock_is_accepted_from_itself() {
    let (mut replay, ada, future) = (Replay::default(), PeerId::random(), 2 * NOON);
    let mut check = |time, is_live| at_noon(&mut replay, ada, time, is_live);
    for i in 0..=REPLAY_WINDOW as u64 {
        assert_eq!(check(future + i, i == 0), Freshness::Fresh);
    }
    assert_eq!(check(NOON, false), Freshness::Stale, "any peer may forward old messages");
    assert_eq!(check(NOON, true), Freshness::Fresh);
    assert_eq!(check(NOON, true), Freshness::Duplicate);
    assert_eq!(check(NOON - 1, false), Freshness::Stale);
    assert_eq!(check(NOON + 1, false), Freshness::Fresh, "from then on, from any peer");
    assert_eq!(check(future, false), Freshness::Stale, "messages from before the restart stay stale");
    assert_eq!(check(future + 1000, true), Freshness::Fresh, "unless the author sends them itself");
}

#[test]
fn a_new_author_with_a_wrong_clock_is_accepted_from_itself() {
    let (mut replay, ada) = (Replay::default(), PeerId::random());
    let mut check = |time, is_live| at_noon(&mut replay, ada, time, is_live);
    assert_eq!(check(1000, true), Freshness::Fresh);
    assert_eq!(check(1001, false), Freshness::Fresh);
    assert_eq!(check(NOON, false), Freshness::Fresh, "its clock was set");
    assert_eq!(check(500, true), Freshness::Fresh, "and is in 1970 again");
}

#[test]
fn a_flood_of_new_authors_does_not_make_a_message_fresh_again() {
    let (mut replay, ada) = (Replay::default(), PeerId::random());
    assert_eq!(at_noon(&mut replay, ada, NOON, false), Freshness::Fresh);
    for _ in 0..3 * limits::AUTHORS {
        assert_eq!(at_noon(&mut replay, PeerId::random(), NOON, false), Freshness::Fresh);
        assert!(replay.authors.len() <= limits::AUTHORS);
    }
    assert!(!replay.authors.contains_key(&ada) && replay.traces.latest(&ada) == Some(t(NOON)));
    assert_eq!(at_noon(&mut replay, ada, NOON, false), Freshness::Stale);
    assert_eq!(at_noon(&mut replay, ada, NOON + 1, false), Freshness::Fresh);
    assert_eq!(at_noon(&mut replay, ada, NOON, false), Freshness::Stale, "its trace has become the floor");
}

#[test]
fn a_flood_displaces_authors_that_the_same_network_delivered() {
    let (mut replay, ada) = (Replay::new(64, 1024), PeerId::random());
    replay.check(ada, t(NOON), Arrival { from: host(1), ..arrival(NOON, false) });
    for _ in 0..1000 {
        at_noon(&mut replay, PeerId::random(), NOON, false);
    }
    assert!(replay.authors.contains_key(&ada));
}

/// Keys from the future fill at most half of the traces, and do not move what others' messages are worth.
#[test]
fn messages_from_the_future_silence_nobody() {
    for ahead in [20 * SECOND, 23 * HOUR, 99_999 * HOUR] {
        let mut replay = Replay::new(8, 256);
        let mut accepted = 0;
        for _ in 0..2000 {
            let freshness = at_noon(&mut replay, PeerId::random(), NOON + ahead, false);
            accepted += u32::from(freshness == Freshness::Fresh);
        }
        assert!((128..200).contains(&accepted), "{accepted} were accepted");
        let slow = NOON - limits::STALE_AFTER.as_millis() as u64 + SECOND;
        for _ in 0..64 {
            assert_eq!(at_noon(&mut replay, PeerId::random(), slow, false), Freshness::Fresh);
        }
    }
}

#[test]
fn numbers_are_remembered_for_a_while() {
    let (mut seen, ada) = (Seen::default(), PeerId::random());
    assert!(seen.insert(ada, 7) && !seen.insert(ada, 7));
    for number in 100..100 + PLAIN_SEEN as u64 * 7 / 8 {
        assert!(seen.insert(ada, number));
    }
    assert!(!seen.insert(ada, 7));
    for number in 0..PLAIN_SEEN as u64 {
        seen.insert(PeerId::random(), number);
        assert!(seen.known.len() <= PLAIN_SEEN);
    }
    assert!(seen.insert(ada, 7), "forgotten by now");
}

/// What happens within a second.
#[derive(Clone, Debug)]
enum Step {
    /// An honest author says something, and a peer in this network is the first to deliver it.
    Honest { author: usize, network: u8 },
    /// An attacker makes a key and sends a message with it: so much from now, in ms.
    New { ahead: i64, network: u8, is_live: bool },
    /// An attacker repeats something that an honest author said.
    Repeat { which: prop::sample::Index, network: u8 },
}

fn step() -> impl Strategy<Value = Step> {
    let times = prop_oneof![
        -1_200_000i64..1_200_000,
        -20_000i64..20_000,
        0i64..30 * HOUR as i64,
        Just(i64::MAX / 100_000_000),
    ];
    prop_oneof![
        2 => (0usize..4, 0u8..4).prop_map(|(author, network)| Step::Honest { author, network }),
        20 => (times, 0u8..4, prop::bool::weighted(0.05))
            .prop_map(|(ahead, network, is_live)| Step::New { ahead, network, is_live }),
        4 => (any::<prop::sample::Index>(), 0u8..4)
            .prop_map(|(which, network)| Step::Repeat { which, network }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(effort(32, 256)))]

    #[test]
    fn nothing_is_fresh_twice(times in proptest::collection::vec(0u64..400, 1..800)) {
        let (mut replay, ada) = (Replay::default(), PeerId::random());
        let mut fresh = HashSet::new();
        for time in times {
            if at_noon(&mut replay, ada, NOON + time, false) == Freshness::Fresh {
                prop_assert!(fresh.insert(time));
            }
        }
    }

    /// Whatever keys and times an attacker uses, honest messages are accepted, and their repetitions are not. The tables
    /// are small, so that they are full all the time.
    #[test]
    fn a_flood_neither_repeats_nor_silences_honest_authors(
        steps in proptest::collection::vec(step(), 1..800),
    ) {
        // The last one had a power cut, after which its clock is hours ahead.
        let clocks = [0, -5 * SECOND as i64, 5 * SECOND as i64, 6 * HOUR as i64];
        let authors: [PeerId; 4] = std::array::from_fn(|_| PeerId::random());
        let (mut replay, mut said) = (Replay::new(8, 128), Vec::new());
        for (second, step) in steps.into_iter().enumerate() {
            let now = NOON + second as u64 * SECOND;
            let at = |network, is_live| Arrival { now: t(now), from: host(network), is_live };
            match step {
                Step::Honest { author, network } => {
                    let time = t(now.saturating_add_signed(clocks[author]));
                    let freshness = replay.check(authors[author], time, at(network, false));
                    // A newcomer that is hours ahead is refused while others fill the half for such.
                    let is_known = said.iter().any(|(other, _)| *other == authors[author]);
                    if author < 3 || is_known {
                        prop_assert_eq!(freshness, Freshness::Fresh, "author {} at {}", author, second);
                    }
                    if freshness == Freshness::Fresh {
                        said.push((authors[author], time));
                    }
                }
                Step::New { ahead, network, is_live } => {
                    let time = t(now.saturating_add_signed(ahead));
                    replay.check(PeerId::random(), time, at(network, is_live));
                }
                Step::Repeat { which, network } if !said.is_empty() => {
                    let (author, time) = said[which.index(said.len())];
                    prop_assert_ne!(replay.check(author, time, at(network, false)), Freshness::Fresh);
                }
                Step::Repeat { .. } => {}
            }
        }
    }
}

#[test]
fn the_nth_lowest_number_is_that_of_a_sorted_list() {
    let mut random = fastrand::Rng::with_seed(7);
    for length in 0..60 {
        let numbers: Vec<u64> = (0..length).map(|_| random.u64(1..20)).collect();
        let mut sorted = numbers.clone();
        sorted.sort_unstable();
        for index in 0..=length {
            assert_eq!(traces::nth_lowest(numbers.clone(), index), sorted.get(index).copied().unwrap_or(0));
        }
    }
}

#[test]
fn an_author_that_has_been_silent_for_days_keeps_only_a_trace() {
    let (mut replay, authors) = (Replay::default(), (0..100).map(|_| PeerId::random()).collect::<Vec<_>>());
    let times = (0..100).map(|n| NOON + 2 * n * HOUR);
    for (author, time) in authors.iter().zip(times.clone()) {
        assert_eq!(replay.check(*author, t(time), arrival(time, true)), Freshness::Fresh);
    }
    assert_eq!(replay.authors.len() as u64, limits::AUTHOR_SILENCE.as_millis() as u64 / (2 * HOUR) + 1);
    let now = NOON + 200 * HOUR;
    for (author, time) in authors.iter().zip(times) {
        assert_ne!(replay.check(*author, t(time), arrival(now, false)), Freshness::Fresh);
    }
    assert_eq!(replay.check(authors[0], t(now), arrival(now, false)), Freshness::Fresh);
}

#[test]
fn a_proof_makes_only_what_follows_it_fresh() {
    let (mut replay, ada, slow) = (Replay::default(), PeerId::random(), NOON - 5 * HOUR);
    assert_eq!(replay.restart(ada, t(slow), arrival(NOON, false)), Freshness::Fresh);
    let mut check = |time, now| replay.check(ada, t(time), arrival(now, false));
    assert_eq!(check(slow - 1, NOON), Freshness::Stale);
    assert_eq!(check(NOON - HOUR, NOON), Freshness::Stale, "from before its clock went wrong");
    assert_eq!(check(slow + HOUR, NOON + HOUR), Freshness::Fresh);
    assert_eq!(check(NOON + HOUR, NOON + HOUR), Freshness::Fresh, "its clock was set");
    assert_eq!(check(NOON - HOUR, NOON + HOUR), Freshness::Stale);
}

#[test]
fn what_an_author_said_before_its_clock_was_set_back_stays_refused() {
    let (mut replay, ada, fast) = (Replay::default(), PeerId::random(), NOON + HOUR);
    assert!((0..200).all(|n| at_noon(&mut replay, ada, fast + n, false) == Freshness::Fresh));
    assert_eq!(replay.restart(ada, t(NOON), arrival(NOON, false)), Freshness::Fresh);
    assert!((1..200).all(|n| at_noon(&mut replay, ada, NOON + n, false) == Freshness::Fresh));
    assert!((0..200).all(|n| at_noon(&mut replay, ada, fast + n, false) != Freshness::Fresh));
}

#[test]
fn an_answer_counts_once_for_its_author_and_not_for_long() {
    let [room, other] = ["den", "lobby"].map(|name| name.parse().expect("a name"));
    let (ada, bob, now) = (PeerId::random(), PeerId::random(), std::time::Instant::now());
    let (mut reader, mut author) = (Echoes::default(), Echoes::default());
    reader.challenge(&room, &ada, now);
    let question = reader.encode(&room, now);
    assert!(reader.encode(&other, now).is_empty());
    reader.on_announced(&room, &[1; 32], now);
    assert!(!author.on_tokens(&room, &bob, &question, &[1; 32], now));
    assert!(author.on_tokens(&room, &ada, &question, &[1; 32], now));
    let answer = author.encode(&room, now);
    author.on_announced(&room, &[2; 32], now);
    assert!(author.encode(&room, now).is_empty());
    assert!(reader.is_answer(&ada, &answer, now) && !reader.is_answer(&bob, &answer, now));
    assert!(!reader.is_answer(&ada, &answer, now + echoes::ECHO_WAIT));
    reader.cancel_challenges(&other, &ada);
    reader.challenge(&room, &ada, now);
    reader.on_announced(&room, &[3; 32], now);
    assert!(!reader.is_answer(&ada, &answer, now));
    (0..1000).for_each(|_| reader.challenge(&room, &PeerId::random(), now));
    assert_eq!(reader.encode(&room, now).len(), 8 * echoes::MAX_ECHOES);
}
