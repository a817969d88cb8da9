use std::{
    net::Ipv4Addr,
    time::{Duration, UNIX_EPOCH},
};

use proptest::prelude::*;
use warren_model::limits::CLOCK_RESERVE;

use super::*;

const NOON: u64 = 1_800_000_000_000;
const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const YEAR: u64 = 365 * DAY;

/// A machine: its wall clock, its uptime, and the file on its flash.
struct Machine {
    wall: u64,
    start: Instant,
    up: u64,
    file: Option<Bound>,
    writes: usize,
    clock: Clock,
    /// Each in a network of its own.
    neighbours: [PeerId; 4],
}

impl Machine {
    fn boot(wall: u64, file: Option<Bound>) -> Self {
        let start = Instant::now();
        let mut clock = Clock::new(file, at(wall), start);
        let file = clock.begin(at(wall), start).or(file);
        let neighbours = std::array::from_fn(|_| PeerId::random());
        Machine { wall, start, up: 0, file, writes: 0, clock, neighbours }
    }

    /// A power cut.
    fn reboot(self, wall: u64) -> Self {
        Machine::boot(wall, self.file)
    }

    fn end(&mut self) {
        if let Some(until) = self.clock.end() {
            self.file = Some(until);
        }
    }

    fn now(&self) -> Instant {
        self.start + Duration::from_millis(self.up)
    }

    fn pass(&mut self, ms: u64) {
        self.up += ms;
        self.wall += ms;
    }

    fn send(&mut self) -> Timestamp {
        let time = self.clock.tick(at(self.wall), self.now());
        self.persist();
        time
    }

    /// What time it is for this node.
    fn time(&self) -> u64 {
        self.clock.time(at(self.wall), self.now()).ms()
    }

    /// A message of one of the neighbours, from itself.
    fn on_neighbour(&mut self, which: usize, ms: u64) {
        let ip = Ipv4Addr::new(198, 18, which as u8, 1).into();
        let sent = (Timestamp::from_ms(ms), &Header::default());
        self.clock.on_envelope(self.neighbours[which], ip, sent, at(self.wall), self.now());
        self.on_forwarded(ms);
    }

    /// A message whose author is not a neighbour.
    fn on_forwarded(&mut self, ms: u64) {
        self.clock.follow(Timestamp::from_ms(ms), at(self.wall), self.now());
        self.persist();
    }

    fn persist(&mut self) {
        if let Some(renewal) = self.clock.wanted_bound(at(self.wall), self.now()) {
            self.file = Some(renewal.bound);
            self.writes += 1;
        }
    }
}

fn at(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}

#[test]
fn timestamps_rise_even_when_the_wall_clock_stands_still_or_falls() {
    let mut machine = Machine::boot(NOON, None);
    let (first, second) = (machine.send(), machine.send());
    machine.wall -= MINUTE;
    assert!(first < second && second < machine.send());
    machine.wall = NOON + 5;
    assert_eq!(machine.send().ms(), NOON + 5);
}

#[test]
fn the_last_timestamp_does_not_overflow() {
    let last = Timestamp::from_bits(u64::MAX);
    assert_eq!(
        Clock::new(Some(Bound { until: last, ..Bound::default() }), at(0), Instant::now())
            .tick(at(0), Instant::now()),
        last
    );
}

/// A machine that has run for an hour, and whose last timestamp was `lead` milliseconds ahead.
fn an_hour_later(lead: u64) -> (Machine, Timestamp) {
    let mut machine = Machine::boot(NOON, None);
    machine.pass(HOUR);
    machine.on_forwarded(NOON + HOUR + lead);
    let last = machine.send();
    (machine, last)
}

#[test]
fn after_a_crash_it_continues_from_the_time_and_behind_what_it_had_followed() {
    for (lead, ahead) in [(0, 1000), (1000, 1000), (1001, MINUTE), (MINUTE, MINUTE)] {
        let (mut machine, mut last) = an_hour_later(lead);
        for wall in (1..5).map(|ms| NOON + HOUR + ms) {
            machine = machine.reboot(wall);
            machine.clock.trust(at(wall));
            let next = machine.send();
            assert!(next > last && next.ms() == wall + ahead, "{next} after {last}");
            last = next;
        }
    }
}

#[test]
fn after_a_power_cut_a_neighbour_or_ntp_confirms_the_time() {
    let time = NOON + HOUR + MINUTE;
    let mut machine = an_hour_later(0).0.reboot(time);
    assert!(machine.clock.is_unsure());
    machine.on_neighbour(0, time);
    assert_eq!(machine.send().ms(), time + 1000);

    // OpenWrt starts at the time of its latest file.
    let mut machine = an_hour_later(0).0.reboot(NOON);
    machine.on_neighbour(0, time);
    assert!(machine.clock.is_unsure());
    machine.wall = time;
    assert_eq!(machine.send().ms(), time + 1000);
}

#[test]
fn neither_a_neighbour_alone_nor_a_time_before_the_last_run_sets_it_back() {
    for (wall, neighbour) in [(0, NOON + MINUTE), (NOON, NOON + 2 * MINUTE), (NOON - HOUR, NOON - HOUR)] {
        let (machine, last) = an_hour_later(0);
        let mut machine = machine.reboot(wall);
        machine.on_neighbour(0, neighbour);
        assert!(machine.send() > last);
    }
}

#[test]
fn a_neighbour_cannot_search_for_the_time_of_a_stale_clock() {
    let (machine, last) = an_hour_later(0);
    let mut machine = machine.reboot(NOON + 10 * MINUTE);
    (0..60).for_each(|minute| machine.on_neighbour(0, NOON + minute * MINUTE));
    assert!(machine.send() > last);
}

#[test]
fn a_fast_clock_that_ntp_corrects_does_not_set_it_back() {
    let (machine, last) = an_hour_later(0);
    let mut machine = machine.reboot(NOON + HOUR + MINUTE);
    machine.wall -= 30 * MINUTE;
    assert!(machine.send() > last);
}

#[test]
fn a_run_that_sends_nothing_leaves_the_file_to_the_next() {
    let machine = an_hour_later(0).0;
    let file = machine.file;
    let mut machine = machine.reboot(NOON + HOUR);
    machine.on_forwarded(NOON + HOUR);
    machine.end();
    assert_eq!(machine.file, file);
}

#[test]
fn timestamps_that_were_issued_hours_ahead_are_not_taken_back() {
    let time = NOON + HOUR + MINUTE;
    let mut machine = an_hour_later(0).0.reboot(time);
    let first = machine.send();
    machine.on_neighbour(0, time);
    let second = machine.send();
    let mut machine = machine.reboot(time + MINUTE);
    machine.clock.trust(at(time + MINUTE));
    assert!(first < second && second < machine.send());
}

#[test]
fn a_power_cut_and_a_clock_in_1970_do_not_set_it_back() {
    for wall in [0, 1_740_000_000_000, NOON - 5 * 60_000] {
        let mut machine = Machine::boot(NOON, None);
        machine.pass(HOUR);
        let last = machine.send();
        let mut machine = machine.reboot(wall);
        let first = machine.send();
        assert!(first > last, "{first} after {last}");
        assert!(first.ms() <= last.ms() + CLOCK_RESERVE.as_millis() as u64);
        assert!(machine.send() > first);
    }
}

#[test]
fn after_a_clean_shutdown_it_continues_where_it_was() {
    let mut machine = Machine::boot(NOON, None);
    machine.pass(HOUR);
    let last = machine.send();
    machine.end();
    let goodbye = machine.clock.tick(at(machine.wall), machine.now());
    let first = machine.reboot(0).send();
    assert!(first > goodbye && first.ms() <= last.ms() + 1000, "{first} after {last}");
}

#[test]
fn repeated_reboots_hardly_advance_the_clock() {
    let mut machine = Machine::boot(NOON, None);
    let first = machine.send();
    for _ in 0..1000 {
        machine = machine.reboot(0);
        machine.send();
    }
    assert!(machine.send().ms() < first.ms() + CLOCK_RESERVE.as_millis() as u64 + 1_002_000);
}

#[test]
fn a_day_costs_five_writes() {
    let mut machine = Machine::boot(NOON, None);
    for _ in 0..10 * 24 * 60 {
        machine.pass(60_000);
        machine.send();
    }
    assert!((35..=50).contains(&machine.writes), "{} writes in 10 days", machine.writes);
}

#[test]
fn a_clock_that_is_set_during_boot_is_persisted_at_once() {
    let mut machine = Machine::boot(1_000, None);
    machine.send();
    machine.on_neighbour(0, NOON);
    let followed = machine.send();
    assert!(machine.file.map(|bound| bound.until) > Some(followed), "a power cut may come at any time");
    machine.wall = NOON + 20_000;
    let set = machine.send();
    assert!(
        machine.file.map(|bound| bound.until) > Some(set) && machine.writes <= 2,
        "{} writes",
        machine.writes
    );
}

#[test]
fn peers_that_advance_the_clock_do_not_wear_out_the_flash() {
    let mut machine = Machine::boot(1_000, None);
    for n in 0..10_000 {
        machine.on_neighbour(0, NOON + n * DAY);
        machine.pass(10_000);
        machine.send();
    }
    let days = 10_000 * 10_000 / DAY;
    assert!(machine.writes as u64 <= u64::from(limits::CLOCK_SAVES) + 5 * (days + 1), "{}", machine.writes);
}

#[test]
fn a_clock_that_was_ahead_returns_when_it_is_set() {
    // It boots ten years ahead, and NTP comes later.
    let mut machine = Machine::boot(NOON + 10 * YEAR, None);
    let ahead = machine.send();
    assert!(machine.file.map(|bound| bound.until) > Some(ahead));
    machine.wall = NOON;
    assert_eq!(machine.send().ms(), NOON);
    let mut machine = machine.reboot(0);
    let back = machine.send().ms();
    assert!((NOON..NOON + DAY).contains(&back), "{back}");
}

#[test]
fn a_clock_that_was_ahead_returns_when_a_neighbour_confirms_the_wall_clock() {
    let ahead = Timestamp::from_ms(NOON + 10 * YEAR);
    let mut machine = Machine::boot(NOON, Some(Bound { until: ahead, ..Bound::default() }));
    assert!(machine.send() > ahead, "no neighbour has confirmed the wall clock");
    machine.on_neighbour(0, NOON - 60_000);
    assert_eq!(machine.send().ms(), NOON);
    assert!(machine.reboot(NOON).send().ms() < NOON + DAY);
}

#[test]
fn a_machine_that_starts_years_ahead_continues_where_it_was() {
    let last = Machine::boot(NOON, None).send();
    let mut machine = Machine::boot(NOON + 10 * YEAR, Some(Bound { until: last, ..Bound::default() }));
    assert_eq!((machine.time(), machine.send().ms()), (NOON, NOON));
    machine.on_neighbour(0, NOON + HOUR);
    assert_eq!((machine.time(), machine.send().ms()), (NOON + HOUR, NOON + HOUR));
}

#[test]
fn a_wall_clock_at_the_build_date_does_not_set_the_clock_back() {
    let mut machine = Machine::boot(NOON, None);
    let last = machine.send();
    let mut machine = machine.reboot(NOON - YEAR);
    for _ in 0..100 {
        machine.pass(HOUR);
        assert!(machine.send() > last);
    }
    assert!(machine.reboot(NOON - YEAR).send() > last);
}

#[test]
fn a_first_boot_at_the_build_date_follows_a_neighbour() {
    let mut machine = Machine::boot(NOON - YEAR, None);
    machine.on_forwarded(NOON);
    assert!(machine.send().ms() < NOON, "any peer can forward what any author has signed");
    machine.on_neighbour(0, NOON);
    let followed = machine.send();
    assert_eq!(followed.ms(), NOON);
    // Its clock is set.
    machine.wall = NOON + 20_000;
    assert_eq!(machine.send().ms(), NOON + 20_000);
    machine.on_neighbour(0, NOON + YEAR);
    assert!(machine.send().ms() < NOON + DAY);
}

#[test]
fn a_router_that_was_off_for_long_follows_a_neighbour() {
    let mut machine = Machine::boot(NOON - YEAR, None);
    machine.send();
    let mut machine = machine.reboot(NOON - YEAR);
    machine.on_neighbour(0, NOON);
    assert_eq!(machine.send().ms(), NOON);
}

#[test]
fn no_single_neighbour_moves_a_plausible_clock() {
    for off in [YEAR as i64, 20 * HOUR as i64, 11 * MINUTE as i64, -11 * MINUTE as i64, -(YEAR as i64)] {
        let mut machine = Machine::boot(NOON, None);
        for _ in 0..10 {
            machine.on_neighbour(0, NOON.saturating_add_signed(off));
            assert_eq!((machine.time(), machine.send().ms()), (NOON, NOON), "{off}");
        }
        machine.on_neighbour(1, NOON.saturating_add_signed(off));
        assert_eq!(machine.time(), NOON, "nor do two: {off}");
    }
}

#[test]
fn three_networks_overrule_the_system_clock_unless_one_agrees_with_it() {
    for wall in [NOON + 10 * YEAR, NOON + 8 * HOUR, NOON - 50 * DAY] {
        let mut machine = Machine::boot(wall, None);
        machine.send();
        machine.on_neighbour(0, NOON);
        machine.on_neighbour(1, NOON + 1000);
        assert_eq!(machine.time(), wall);
        machine.on_neighbour(2, NOON + 30 * YEAR);
        assert_eq!(machine.time(), NOON + 1000, "the median of three");
        if wall.abs_diff(NOON) > 2 * DAY {
            assert_eq!(machine.send().ms(), NOON + 1000, "also backwards");
        }
        machine.on_neighbour(3, wall);
        assert_eq!(machine.time(), wall);
        let agreeing = machine.neighbours[3];
        machine.clock.on_disconnected(&agreeing);
        assert_eq!(machine.time(), NOON + 1000);
    }
}

#[test]
fn a_node_without_a_clock_leaves_the_future_when_others_come() {
    let mut machine = Machine::boot(1000, None);
    machine.on_neighbour(0, NOON + 10 * YEAR);
    assert_eq!(machine.send().ms(), NOON + 10 * YEAR, "it knows nothing better");
    machine.on_neighbour(1, NOON);
    assert_eq!(machine.time(), NOON);
    machine.on_neighbour(2, NOON);
    assert_eq!(machine.send().ms(), NOON);
}

#[test]
fn peers_in_one_network_count_as_one_and_silent_ones_do_not() {
    let mut machine = Machine::boot(NOON, None);
    for host in 1..50 {
        let ip = Ipv4Addr::new(198, 18, 0, host).into();
        let sent = (Timestamp::from_ms(NOON + YEAR), &Header::default());
        machine.clock.on_envelope(PeerId::random(), ip, sent, at(machine.wall), machine.now());
    }
    machine.on_neighbour(1, NOON + YEAR);
    assert_eq!(machine.time(), NOON);
    machine.on_neighbour(2, NOON + YEAR);
    assert_eq!(machine.time(), NOON + YEAR);
    machine.pass(limits::MEMBER_SILENCE.as_millis() as u64);
    assert_eq!(machine.time(), machine.wall);
}

#[test]
fn a_reply_is_later_than_what_it_answers_but_nobody_drags_it_far() {
    let mut machine = Machine::boot(NOON, None);
    machine.on_forwarded(NOON + MINUTE);
    assert!(machine.send() > Timestamp::from_ms(NOON + MINUTE));
    machine.on_forwarded(NOON + 2 * MINUTE);
    machine.on_neighbour(0, NOON + 6 * HOUR);
    assert_eq!(machine.send().ms(), NOON + MINUTE);
    // After a power cut, peers that state no lead are hours ahead together, and take messages from before for
    // old.
    machine.on_neighbour(1, NOON + 6 * HOUR);
    assert_eq!((machine.send().ms(), machine.time()), (NOON + 6 * HOUR, NOON));
}

/// A clock that has started at `wall`, and its first timestamp.
fn started(former: Option<&PersistentClock>, wall: u64) -> (PersistentClock, Timestamp) {
    let mut clock = PersistentClock::after(former, at(wall), Instant::now());
    clock.begin();
    let first = clock.tick();
    (clock, first)
}

fn hear(reader: &mut PersistentClock, author: &mut PersistentClock) {
    let time = author.tick();
    reader.on_envelope(PeerId::random(), Ipv4Addr::LOCALHOST.into(), (time, &author.header(time)));
}

#[test]
fn a_timestamp_from_the_reserve_is_shown_and_lent_as_the_time() {
    let (mut former, first) = started(None, NOON);
    assert_eq!(former.header(first).lead, 0);
    let (mut clock, time) = started(Some(&former), NOON + MINUTE);
    let shown = time.shown_ms(clock.header(time).lead);
    assert!(time.ms() >= NOON + 6 * HOUR && (NOON + MINUTE - 999..=NOON + MINUTE).contains(&shown));
    let mut unset = started(None, 0).0;
    hear(&mut unset, &mut clock);
    assert_eq!(unset.time().ms(), shown);
    let mut twin = PersistentClock::after(Some(&former), at(NOON + MINUTE), Instant::now());
    hear(&mut twin, &mut clock);
    assert!(twin.is_unsure(), "both clocks may have stood still");
    former.end();
    assert_eq!(started(Some(&former), NOON + MINUTE).1.ms(), NOON + MINUTE);
}

#[test]
fn without_the_time_a_message_shows_the_latest_time_that_was_known() {
    let mut former = started(None, NOON).0;
    for _ in 0..3 {
        let (clock, time) = started(Some(&former), 0);
        let shown = time.shown_ms(clock.header_of_message(time).lead);
        assert!((NOON..=NOON + 1000).contains(&shown), "{shown}");
        assert!(time.shown_ms(clock.header(time).lead) < 1000, "announcements do not lend it");
        former = clock;
    }
}

#[test]
fn two_starts_from_one_file_begin_with_different_timestamps() {
    fastrand::seed(1);
    let (former, last) = started(None, NOON);
    let [(one, first), (_, second)] = [(); 2].map(|()| started(Some(&former), 0));
    assert!(first != second && first.min(second) > last);
    assert!(started(Some(&one), 0).1 > first);
}

#[test]
fn two_quick_restarts_from_one_bound_begin_with_different_timestamps() {
    fastrand::seed(1);
    let (mut former, last) = started(None, NOON);
    former.end();
    for pause_ms in [0, 1, 33, 300, 999] {
        let [first, second] = [(); 2].map(|()| started(Some(&former), NOON + pause_ms).1);
        assert!(first != second && first.min(second) > last, "after {pause_ms} ms");
    }
}

#[test]
fn only_a_second_clock_that_is_set_confirms_a_clock() {
    for (own, other, is_confirmed, has_fault) in [
        (NOON, NOON, true, false),
        (NOON, NOON + HOUR, false, false),
        (NOON, NOON + YEAR, false, true),
        (0, 0, false, true),
        // The other node borrows the time of this one.
        (NOON, 0, false, false),
    ] {
        let [mut clock, mut neighbour] = [own, other].map(|wall| started(None, wall).0);
        hear(&mut neighbour, &mut clock);
        hear(&mut clock, &mut neighbour);
        assert_eq!(
            (clock.is_confirmed(), clock.fault().is_some()),
            (is_confirmed, has_fault),
            "{own} {other}"
        );
    }
}

proptest! {
    #[test]
    fn it_never_runs_backwards_over_power_cuts(
        steps in proptest::collection::vec((0u64..4, 0..3 * HOUR, prop::sample::select(vec![0, NOON - YEAR, NOON])), 1..60),
    ) {
        let mut machine = Machine::boot(NOON, None);
        let mut last = machine.send();
        for (what, ms, wall) in steps {
            match what {
                0 => machine = machine.reboot(wall),
                1 => machine.on_neighbour(0, machine.clock.latest.ms() + ms / 100),
                2 => {
                    machine.end();
                    machine = machine.reboot(wall);
                }
                _ => machine.pass(ms),
            }
            let time = machine.send();
            prop_assert!(time > last);
            last = time;
        }
    }
}
