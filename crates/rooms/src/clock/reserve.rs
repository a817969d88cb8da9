//! The upper bound of a node's timestamps, persisted in a small file. With it the clock never runs backwards,
//! neither over a reboot of a router without a clock chip nor over a power cut.
//!
//! Peers recognise replays by their author's timestamps, which must rise. If an author restarts in 1970, its
//! neighbours accept the messages that they get from it directly, but all other peers drop the forwarded
//! copies as replays. So a node persists an upper bound for the next [`limits::CLOCK_RESERVE`] before it
//! issues those timestamps, and continues from there at its next start:
//!
//! ```text
//! # warren clock 1
//! # ...
//! 1800000000000            milliseconds since 1970: all timestamps of this node are earlier
//! 1799978400000 1000 ID    optional: a `Lead`, and the boot ID of the kernel
//! passed 1799978400000     optional: the latest time that the node has known
//! ```
//! After a crash or a power cut, that bound is hours ahead. The lead says how far the timestamps were at most
//! ahead of the system clock. With it the node can continue from the real time plus the lead instead, if it
//! learns that time before its first message.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use warren_base::{
    faults::FaultList,
    store::{self, StateFile},
};
use warren_model::{
    Timestamp,
    clocks::CLOCK_STEP,
    limits::{CLOCK_AHEAD, CLOCK_FOLLOWED, CLOCK_RESERVE},
    timestamp::LAST_PLAUSIBLE_MS,
};

use crate::limits;

/// The possible bounds on how far a node's timestamps are ahead of its system clock. After a crash, the node
/// continues ahead of the time by the smallest bound that its timestamps had kept to.
const CLOCK_LEADS: [Duration; 2] = [Duration::from_secs(1), CLOCK_FOLLOWED];

/// The next upper bound is persisted when the clock has come this close to the stored one.
const CLOCK_LEFT: Duration = Duration::from_secs(10 * 60);

/// Interval between writes of the upper bound once the burst is spent. So the flash sees five small writes a
/// day, and at most 15 whatever peers send: timestamps that exceed one of [`CLOCK_LEADS`] cost one more.
const CLOCK_SAVE_EVERY: Duration = Duration::from_secs(5 * 60 * 60);

const _: () = assert!(CLOCK_SAVE_EVERY.as_secs() < CLOCK_RESERVE.as_secs() - CLOCK_LEFT.as_secs());

/// Maximum size of the file that holds the upper bound, in bytes.
const CLOCK_FILE_BYTES: u64 = 1024;

/// The first line. Another number means another format.
const HEADER: &str = "# warren clock 1";

/// The comment in the file, for people who open it.
const EXPLANATION: &str = "\
# Upper bound of the timestamps of this node's messages, in milliseconds since 1970. The next start continues from it,
# unless it knows the time. Without this file the node uses only the system clock.
";

/// The content of the file: the guarantees that a node gives about its timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bound {
    /// All timestamps are earlier than this.
    pub(super) until: Timestamp,
    /// `None` if the timestamps do not follow a plausible system clock.
    pub(super) lead: Option<Lead>,
    /// A time that is known to have passed. Messages show it while the node does not know the current time.
    pub(super) last_known_time: Timestamp,
}

/// A bound to persist.
pub(crate) struct Renewal {
    pub(super) bound: Bound,
    /// Whether the latest timestamp violates the previous bound, and so must not be sent before this bound is
    /// written.
    pub(super) is_urgent: bool,
}

/// A guarantee that from the time `since` on, no timestamp is further ahead of the system clock than
/// `max_ahead`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lead {
    pub(super) since: Timestamp,
    pub(super) max_ahead: Duration,
}

impl Lead {
    /// Returns how far `latest` is ahead of the system clock `wall`, rounded up to one of `CLOCK_LEADS` so
    /// that it seldom has to be written again. Returns `None` if the lead exceeds them all, or the system
    /// clock is implausible.
    pub(super) fn of(latest: Timestamp, wall: Timestamp) -> Option<Self> {
        let max_ahead =
            CLOCK_LEADS.into_iter().find(|max_ahead| latest.ms() <= wall.ahead(*max_ahead).ms())?;
        wall.is_plausible().then_some(Lead { since: wall, max_ahead })
    }
}

/// Tracks the persisted upper bound, and decides when to persist another one. It does no I/O.
#[derive(Debug)]
pub(super) struct UpperBound {
    persisted: Bound,
    /// The first timestamp after the start, if the system clock was behind it. The clock is then counting: it
    /// adds one for each timestamp instead of following the time. A millisecond has 65,536 timestamps, so a
    /// small reserve lasts long.
    counting_from: Option<Timestamp>,
    /// The number of writes that the rate limit allows now.
    writes_left: u32,
    /// The time from which the next write is earned.
    writes_refilled_at: Instant,
}

impl UpperBound {
    /// `persisted` is the bound from before this start, and `wall` is the system clock.
    pub(super) fn new(persisted: Option<Timestamp>, wall: Timestamp, now: Instant) -> Self {
        UpperBound {
            persisted: Bound::default(),
            counting_from: persisted.filter(|until| *until > wall),
            writes_left: limits::CLOCK_SAVES,
            writes_refilled_at: now,
        }
    }

    /// Computes a new bound, and records it as persisted. `latest` is the clock's latest timestamp, and
    /// `time` is the estimate of the current time.
    pub(super) fn begin(&mut self, latest: Timestamp, time: Timestamp, lead: Option<Lead>) -> Bound {
        self.persisted = Bound { until: self.next_bound(latest, time), lead, ..Bound::default() };
        self.persisted
    }

    /// Returns the bound to persist now, if it has to change. Call it whenever the clock has advanced.
    pub(super) fn renewal(
        &mut self,
        latest: Timestamp,
        time: Timestamp,
        lead: Option<Lead>,
        now: Instant,
    ) -> Option<Renewal> {
        let old = self.persisted;
        let until = self.next_bound(latest, time);
        let margin = if self.is_counting(latest) { Duration::ZERO } else { CLOCK_LEFT };
        // The clock may have been set back by days.
        let is_far_ahead = old.until > until.ahead(CLOCK_AHEAD);
        let is_nearly_used_up = latest.ahead(margin) >= old.until;
        let has_gained_lead = old.lead.is_none() && lead.is_some();
        let is_due = is_nearly_used_up || is_far_ahead || has_gained_lead;
        // If the timestamps are further ahead than the file promises, the write ignores the rate limit. Such
        // writes are few: between two ordinary writes, each of `CLOCK_LEADS` can be exceeded only once.
        let is_lead_exceeded =
            old.lead.is_some_and(|old| lead.is_none_or(|new| new.max_ahead > old.max_ahead));
        let is_urgent = is_lead_exceeded || latest >= old.until;
        if is_lead_exceeded || (is_due && self.try_spend_write(now)) {
            Some(Renewal { bound: self.begin(latest, time, lead), is_urgent })
        } else {
            None
        }
    }

    /// Returns the bound to persist at a clean shutdown, after which the node only tells its rooms that it
    /// leaves. Returns `None` if the persisted bound is close enough.
    pub(super) fn end(&mut self, latest: Timestamp) -> Option<Bound> {
        let until = latest.ahead(limits::CLOCK_COUNT);
        if until.ahead(CLOCK_STEP) >= self.persisted.until {
            return None;
        }
        self.persisted = Bound { until, ..Bound::default() };
        Some(self.persisted)
    }

    /// Returns the timestamp up to which a new bound reserves.
    fn next_bound(&self, latest: Timestamp, time: Timestamp) -> Timestamp {
        if self.is_counting(latest) {
            // A small reserve keeps the clock of a machine that reboots again and again from racing ahead.
            latest.ahead(limits::CLOCK_COUNT).max(time.ahead(CLOCK_RESERVE))
        } else {
            latest.ahead(CLOCK_RESERVE)
        }
    }

    /// Whether the clock has only counted up from the bound that it started at.
    fn is_counting(&self, latest: Timestamp) -> bool {
        self.counting_from.is_some_and(|from| latest < from.ahead(limits::CLOCK_COUNT) && latest >= from)
    }

    /// Spends one write of the rate limit, and returns whether one was left. Peers can advance the clock, but
    /// must not be able to wear out the flash.
    fn try_spend_write(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.writes_refilled_at);
        let elapsed_periods = elapsed.as_secs() / CLOCK_SAVE_EVERY.as_secs();
        let earned = u32::try_from(elapsed_periods).unwrap_or(u32::MAX);
        let writes_left = self.writes_left.saturating_add(earned).min(limits::CLOCK_SAVES);
        // The rest of a period counts towards the next write, unless the budget is full.
        let last_period_end = self.writes_refilled_at + CLOCK_SAVE_EVERY * earned.min(limits::CLOCK_SAVES);
        self.writes_refilled_at = if writes_left == limits::CLOCK_SAVES { now } else { last_period_end };
        self.writes_left = writes_left.saturating_sub(1);
        writes_left > 0
    }
}

/// Opens the file. Returns its bound, if it has a plausible one, and whether the machine has been up since
/// that was written.
pub(super) fn load(path: Option<&Path>, faults: &FaultList) -> (StateFile, Option<(Bound, bool)>) {
    let (file, bytes) = StateFile::open_cache(path, CLOCK_FILE_BYTES, faults);
    let bytes = bytes.unwrap_or_default();
    let persisted = from_text(&String::from_utf8_lossy(&bytes), &boot_id());
    if persisted.is_none() && !bytes.is_empty() {
        file.set_damaged();
    }
    (file, persisted)
}

/// Returns the content of the file for a bound.
pub(super) fn encode(bound: Bound) -> Vec<u8> {
    to_text(bound, &boot_id()).into_bytes()
}

/// Returns the kernel's boot ID, or an empty string where there is no `/proc`.
fn boot_id() -> String {
    let id = store::read(Path::new("/proc/sys/kernel/random/boot_id"), CLOCK_FILE_BYTES);
    String::from_utf8_lossy(id.unwrap_or_default().trim_ascii()).into()
}

pub(crate) fn to_text(Bound { until, lead, last_known_time }: Bound, boot_id: &str) -> String {
    let lead =
        lead.map(|lead| format!("{} {} {boot_id}\n", lead.since.ms(), lead.max_ahead.as_millis() as u64));
    // Rounded up.
    let until = until.ms().saturating_add(1);
    format!("{HEADER}\n{EXPLANATION}{until}\n{}passed {}\n", lead.unwrap_or_default(), last_known_time.ms())
}

/// Parses the file. Returns its bound, and whether the file has the given `boot_id`.
pub(crate) fn from_text(text: &str, boot_id: &str) -> Option<(Bound, bool)> {
    let mut lines = text.lines();
    if lines.next()?.trim_end() != HEADER {
        return None;
    }
    // A larger number of milliseconds is implausible, and is treated like a missing one.
    let max_ms = LAST_PLAUSIBLE_MS + 2 * CLOCK_AHEAD.as_millis() as u64;
    let parse_ms = |word: Option<&str>| word?.trim().parse().ok().filter(|ms| *ms <= max_ms);
    let until = Timestamp::from_ms(parse_ms(lines.find(|line| !line.starts_with('#')))?);

    let mut lead_words = lines.next().unwrap_or_default().split_ascii_whitespace();
    let lead = match (parse_ms(lead_words.next()), parse_ms(lead_words.next())) {
        (Some(since_ms), Some(max_ahead_ms)) => {
            Some(Lead { since: Timestamp::from_ms(since_ms), max_ahead: Duration::from_millis(max_ahead_ms) })
        }
        _ => None,
    };
    let is_same_boot = lead_words.next() == Some(boot_id);

    // Without the line `passed`, the start of the lead or else the bound is the best substitute.
    let passed_ms = parse_ms(text.lines().find_map(|line| line.strip_prefix("passed ")));
    let last_known_time = passed_ms.map(Timestamp::from_ms).or(lead.map(|lead| lead.since)).unwrap_or(until);
    Some((Bound { until, lead, last_known_time }, is_same_boot))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOON: u64 = 1_800_000_000_000;

    #[test]
    fn a_file_is_read_as_it_was_written_and_an_invalid_one_is_ignored() {
        let time = Timestamp::from_bits((NOON << 16) + 77);
        let last_known_time = Timestamp::from_ms(NOON - 5);
        let read = from_text(&to_text(Bound { until: time, lead: None, last_known_time }, "a"), "a");
        assert_eq!(
            read,
            Some((Bound { until: Timestamp::from_ms(NOON + 1), lead: None, last_known_time }, false))
        );
        for text in ["", "1800000000000", "# warren clock 2\n1800000000000\n", "# warren clock 1\nsoon\n"] {
            assert_eq!(from_text(text, "a"), None, "{text}");
        }
        assert_eq!(
            from_text(&format!("{HEADER}\n{}\n", u64::MAX >> 16), "a"),
            None,
            "no clock could return from there"
        );
    }

    #[test]
    fn a_boot_is_the_same_only_if_its_id_is_known() {
        let time = Timestamp::from_ms(NOON);
        let bound = Bound { until: time, lead: Lead::of(time, time), last_known_time: time };
        for (then, now, is_same) in [("a", "a", true), ("a", "b", false), ("", "", false)] {
            let (read, is_same_boot) = from_text(&to_text(bound, then), now).expect("a bound");
            assert_eq!((read.lead, is_same_boot), (bound.lead, is_same));
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read(text: String) {
            let _ = (from_text(&text, ""), from_text(&format!("{HEADER}\n{text}"), ""));
            prop_assert!(from_text(&format!("{HEADER}\n1\n{text}"), "").is_some(), "the bound counts");
        }
    }
}
