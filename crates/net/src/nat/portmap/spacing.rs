//! Backoff for reactions of the port mapper that may trigger themselves. For example, a restart of the
//! gateway causes a renewal of the mappings, and the response to that renewal may look like another restart.

use std::time::{Duration, Instant};

use warren_base::backoff::Backoff;

/// Spaces out reactions: the first is immediate, and those that follow in quick succession are delayed more
/// and more. With a shortest pause of 10 s and events that never stop, the reactions come at 0, 10, 30 and
/// 70 s.
///
/// Restarts are detected from the uptime that a gateway reports in each response. Some gateways have a clock
/// that is random, counts milliseconds or runs backwards. Each of their responses looks like a restart, which
/// causes renewals, and thus more responses.
pub(super) struct Spacing {
    pauses: Backoff,
    /// The time of the latest reaction, and the pause after it.
    latest_reaction: Option<(Instant, Duration)>,
}

impl Spacing {
    /// Creates a spacing from the shortest and the longest pause.
    pub(super) fn new([first, most]: [Duration; 2]) -> Self {
        Self { pauses: Backoff { first, most }, latest_reaction: None }
    }

    /// Records an event that is noticed now, and returns when to react to it.
    pub(super) fn schedule(&mut self, now: Instant) -> Instant {
        let (at, pause) = match self.latest_reaction {
            // The previous reaction is still pending, and covers this event too.
            Some((at, pause)) if now < at => (at, pause),
            // The event follows soon after the previous reaction, so wait out the pause, and lengthen it.
            Some((at, pause)) if now < at + 2 * pause => (now.max(at + pause), self.pauses.after(pause)),
            _ => (now, self.pauses.first),
        };
        self.latest_reaction = Some((at, pause));
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reactions_that_follow_each_other_are_further_and_further_apart() {
        let [first, longest] = [10, 1800].map(Duration::from_secs);
        let (start, mut spacing) = (Instant::now(), Spacing::new([first, longest]));
        assert_eq!(spacing.schedule(start), start, "at once");
        let mut latest_reaction = start;
        let mut pauses = Vec::new();
        for _ in 0..12 {
            let at = spacing.schedule(latest_reaction);
            assert_eq!(spacing.schedule(latest_reaction), at, "one reaction to all events until then");
            pauses.push(at - latest_reaction);
            latest_reaction = at;
        }
        assert_eq!(pauses[..3], [first, 2 * first, 4 * first]);
        assert_eq!(pauses[11], longest);
        let later = latest_reaction + 3 * longest;
        assert_eq!(spacing.schedule(later), later, "an event after a long time");
    }
}
