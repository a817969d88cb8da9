//! Notices within seconds that a connection in use has gone silent, long before it counts as lost.
//!
//! A sender notices that its data is not acknowledged. A mere receiver notices nothing, and if its public
//! address has changed, nobody can reach it until it sends. So it sends one ping when a steady flow of packets
//! pauses. An idle connection sends nothing extra, and an unanswered keep-alive is no stall.
//!
//! This module does no I/O and takes the time as an argument. `core/connection/strain.rs` reports the stall.

use std::time::{Duration, Instant};

/// How long data may stay unacknowledged, in addition to [`STALL_ROUND_TRIPS`]. QUIC sends about five probes
/// in that time.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Number of round trips that a slow link gets in addition to [`STALL_TIMEOUT`].
const STALL_ROUND_TRIPS: u32 = 4;

/// For this long after a stall, the timeout is multiplied by [`RELAPSE_FACTOR`]. A link that has recovered is
/// lossy rather than dead, and each report may cost a relayed connection.
const RELAPSE_TIME: Duration = Duration::from_secs(5 * 60);

const RELAPSE_FACTOR: u32 = 3;

/// Packets belong to one flow if they arrive at most this far apart.
const FLOW_GAP: Duration = Duration::from_millis(2500);

/// A flow that has lasted this long gets a ping when it pauses for as long. Single exchanges, such as the
/// announcements of an idle node, are shorter.
const FLOW_PAUSE: Duration = Duration::from_secs(3);

// The ping must not continue the peer's flow, or the two ends would ping each other for ever.
const _: () = assert!(FLOW_GAP.as_millis() < FLOW_PAUSE.as_millis());

/// The timer that detects a stall of one connection.
#[derive(Default)]
pub(super) struct StallTimer {
    /// When the first and the latest packet of the current flow arrived.
    flow: Option<(Instant, Instant)>,
    /// Whether the next packet carries newly written data.
    has_written: bool,
    /// Since when data or a ping has been waiting for any packet of the peer.
    unanswered_since: Option<Instant>,
    is_stalled: bool,
    last_stall_at: Option<Instant>,
}

/// The action that the timer requires.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum StallAction {
    Ping,
    Report,
}

impl StallTimer {
    pub(super) fn on_written(&mut self) {
        self.has_written = true;
    }

    pub(super) fn on_sent(&mut self, now: Instant) {
        if std::mem::take(&mut self.has_written) {
            self.unanswered_since.get_or_insert(now);
        }
    }

    /// Handles a packet, and returns whether it ends a stall. It need not be authentic, since a forged one only
    /// leaves the connection to its keep-alives.
    pub(super) fn on_received(&mut self, now: Instant) -> bool {
        self.flow = match self.flow {
            Some((first, latest)) if now <= latest + FLOW_GAP => Some((first, now)),
            _ => Some((now, now)),
        };
        self.unanswered_since = None;
        std::mem::take(&mut self.is_stalled)
    }

    pub(super) fn next_timeout(&self, rtt: Duration) -> Option<Instant> {
        if self.is_stalled {
            return None;
        }
        if let Some(since) = self.unanswered_since {
            let timeout = STALL_TIMEOUT + STALL_ROUND_TRIPS * rtt;
            let is_relapse = self.last_stall_at.is_some_and(|at| since < at + RELAPSE_TIME);
            return Some(since + if is_relapse { RELAPSE_FACTOR * timeout } else { timeout });
        }
        let (first, latest) = self.flow?;
        (latest >= first + FLOW_PAUSE).then(|| latest + FLOW_PAUSE)
    }

    /// Returns the action that is due, if any. The caller has to perform it.
    pub(super) fn poll(&mut self, now: Instant, rtt: Duration) -> Option<StallAction> {
        if now < self.next_timeout(rtt)? {
            return None;
        }
        if self.unanswered_since.is_none() {
            self.unanswered_since = Some(now);
            return Some(StallAction::Ping);
        }
        self.is_stalled = true;
        self.last_stall_at = Some(now);
        Some(StallAction::Report)
    }
}

#[cfg(test)]
mod tests {
    use super::{StallAction::*, *};

    const SECOND: Duration = Duration::from_secs(1);

    /// The actions during an endless silence, each with its whole seconds since `start`.
    fn actions(timer: &mut StallTimer, start: Instant, rtt: Duration) -> Vec<(u64, StallAction)> {
        let mut actions = Vec::new();
        while let Some(due) = timer.next_timeout(rtt) {
            actions.push(((due - start).as_secs(), timer.poll(due, rtt).expect("it is due")));
        }
        actions
    }

    fn send(timer: &mut StallTimer, now: Instant) {
        timer.on_written();
        timer.on_sent(now);
    }

    #[test]
    fn a_slow_or_lossy_link_gets_more_time_for_its_answer() {
        let start = Instant::now();
        let mut timer = StallTimer::default();
        for (at, rtt, seconds) in [(0, 0, 1), (10, 0, 3), (400, 0, 1), (800, 2, 9)] {
            let now = start + at * SECOND;
            send(&mut timer, now);
            assert_eq!(actions(&mut timer, now, rtt * SECOND), [(seconds, Report)]);
            assert!(timer.on_received(now + 9 * SECOND));
        }
    }

    #[test]
    fn answered_data_and_keep_alives_are_no_stall() {
        let now = Instant::now();
        let mut timer = StallTimer::default();
        send(&mut timer, now);
        assert!(!timer.on_received(now + SECOND / 2));
        timer.on_sent(now + 13 * SECOND);
        assert_eq!(timer.next_timeout(Duration::ZERO), None);
    }

    #[test]
    fn only_a_steady_flow_gets_a_ping_when_it_pauses() {
        let start = Instant::now();
        for (packets, gap, is_pinged) in [(4, 1, true), (3, 2, true), (3, 1, false), (9, 3, false)] {
            let mut timer = StallTimer::default();
            for packet in 0..packets {
                timer.on_received(start + packet * gap * SECOND);
            }
            let expected = if is_pinged { vec![(3, Ping), (4, Report)] } else { Vec::new() };
            assert_eq!(actions(&mut timer, start + (packets - 1) * gap * SECOND, Duration::ZERO), expected);
        }
    }
}
