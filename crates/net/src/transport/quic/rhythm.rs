//! When a silent connection sends something, and when it counts as lost. Pure.
//!
//! quinn-proto fixes a keep-alive before the peer is known. Here, both ends derive their [`Rhythm`] from the idle timeouts
//! that they offer in the handshake. Two offers have a meaning, and any other one leads to the usual rhythm.
//!
//! Nobody answers a nudge, so the dialler sends a ping in place of its first one, as a *trial*. If the NAT has forgotten the
//! connection by then and picks another port, the peer validates the new path (RFC 9000, section 9.3). The dialler then tries a
//! shorter pause.

use std::time::{Duration, Instant};

use crate::{features, transport::limits};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rhythm {
    /// The dialler's ping also tells a relay its new address, and finds out that the relay has restarted.
    Usual,
    /// For a punched path, which survives neither. Pings are rarer, and have less time for their answer.
    Punched,
    /// Pings are rare, and a datagram of one byte, the *nudge*, keeps the NAT open between them.
    Metered,
}

impl Rhythm {
    /// The idle timeout by which an end accepts this rhythm.
    pub(super) const fn offer(self) -> Duration {
        match self {
            Rhythm::Usual => limits::QUIC_IDLE,
            Rhythm::Punched => limits::QUIC_IDLE_PUNCHED,
            Rhythm::Metered => limits::QUIC_IDLE_METERED,
        }
    }

    pub(super) fn of_offer(millis: u64) -> Self {
        let is_offered = |rhythm: &Rhythm| rhythm.offer().as_millis() == u128::from(millis);
        [Rhythm::Punched, Rhythm::Metered].into_iter().find(is_offered).unwrap_or(Rhythm::Usual)
    }

    /// One metered end is enough, if the other end can wait.
    pub(super) fn agree(self, other: Rhythm) -> Self {
        if self.min(other) == Rhythm::Usual { Rhythm::Usual } else { self.max(other) }
    }
}

/// The timers of an established connection.
pub(super) struct KeepAlive {
    /// The silence before a ping, and the time from there to the end of the connection.
    interval: Duration,
    grace: Duration,
    /// How long other packets may stay unanswered.
    patience: Duration,
    /// The time after which a ping is repeated, beside the repetitions of QUIC, whose pauses double.
    repeat: Duration,
    /// The silence before a nudge, followed by the shorter ones that are left to try. Empty if this end sends no nudges.
    nudges: &'static [Duration],
    trial: Trial,
    heard: Instant,
    sent: Instant,
    ping: Instant,
    end: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Trial {
    /// QUIC lets only the dialler change its address.
    Impossible,
    Due,
    Sent(Instant),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Due {
    Nudge,
    Ping,
    Lost,
}

impl KeepAlive {
    /// `has_nat`: this end may be behind a NAT or a firewall that only outbound packets keep open.
    pub(super) fn new(rhythm: Rhythm, is_dialler: bool, has_nat: bool, now: Instant) -> Self {
        let may_be_browser = features::WEBTRANSPORT && rhythm == Rhythm::Usual && !is_dialler;
        // With a peer that has offered less, quinn-proto ends the connection first.
        let patience = if may_be_browser { limits::WEBTRANSPORT_IDLE } else { limits::QUIC_IDLE };
        let (mut interval, grace, repeat) = match rhythm {
            Rhythm::Usual => (limits::QUIC_KEEP_ALIVE, patience, patience),
            Rhythm::Punched => {
                (limits::QUIC_KEEP_ALIVE_PUNCHED, limits::QUIC_GRACE_PUNCHED, limits::QUIC_PING_AGAIN)
            }
            Rhythm::Metered => (limits::QUIC_KEEP_ALIVE_METERED, patience, patience),
        };
        if !is_dialler {
            interval += const { limits::QUIC_KEEP_ALIVE_ACCEPTED.saturating_sub(limits::QUIC_KEEP_ALIVE) };
        }
        let ping = now + interval;
        KeepAlive {
            interval,
            grace,
            patience,
            repeat,
            nudges: if has_nat && rhythm == Rhythm::Metered { &limits::QUIC_NUDGES } else { &[] },
            trial: if is_dialler { Trial::Due } else { Trial::Impossible },
            heard: now,
            sent: now,
            ping,
            end: ping + grace,
        }
    }

    /// Whether a packet that arrives now is worth a call of [`Self::on_heard`].
    pub(super) fn is_listening(&self, now: Instant) -> bool {
        now >= self.heard + limits::QUIC_HEARD_STEP
    }

    /// An authentic packet has arrived.
    pub(super) fn on_heard(&mut self, now: Instant) {
        self.heard = now;
        self.ping = now + self.interval;
        self.end = self.ping + self.grace;
    }

    /// The peer has seen this end at a new address. Unless that answers a trial, the cause may be another, so a trial follows.
    pub(super) fn on_moved(&mut self, now: Instant) {
        let Trial::Sent(sent) = self.trial else { return };
        if now < sent + self.patience && self.nudges.len() > 1 {
            self.nudges = &self.nudges[1..];
        }
        self.trial = Trial::Due;
    }

    /// A packet of QUIC has left.
    pub(super) fn on_sent(&mut self, now: Instant) {
        self.sent = now;
        if now >= self.heard + limits::QUIC_ACKNOWLEDGED && now + self.patience < self.end {
            self.end = now + self.patience;
            // On a busy machine it may be a late acknowledgement after all, to which nothing returns.
            self.ping = self.ping.min(now + self.patience / 2);
        }
    }

    pub(super) fn next_timeout(&self, rtt: Duration) -> Instant {
        let due = self.ping.min(self.end(rtt));
        self.nudges.first().map_or(due, |pause| due.min(self.sent + *pause))
    }

    pub(super) fn poll(&mut self, now: Instant, rtt: Duration) -> Option<Due> {
        if now < self.next_timeout(rtt) {
            return None;
        }
        self.sent = now;
        Some(if now >= self.end(rtt) {
            Due::Lost
        } else if now >= self.ping {
            self.ping = now + self.repeat;
            Due::Ping
        } else if self.trial == Trial::Due {
            self.trial = Trial::Sent(now);
            Due::Ping
        } else {
            Due::Nudge
        })
    }

    /// It is later on a line whose round trips take seconds.
    fn end(&self, rtt: Duration) -> Instant {
        self.end + (limits::QUIC_GRACE_ROUND_TRIPS * rtt).saturating_sub(self.grace)
    }
}
