//! Decides when an idle QUIC connection sends keep-alives, and when it counts as lost.
//!
//! quinn-proto fixes its keep-alive interval before the peer is known, so these timers replace it. Both ends
//! derive their schedule, the [`Rhythm`], from the idle timeouts that they offer in the handshake. Two
//! special values select a slower schedule, and any other value selects the usual one.
//!
//! On a metered link, a one-byte datagram, the *nudge*, keeps the NAT open between rare pings. Nobody answers
//! a nudge, so the dialler sends a ping in place of its first nudge, as a trial. If the NAT has forgotten the
//! connection by then and picks another port, the peer validates the new path (RFC 9000, section 9.3). The
//! dialler then tries a shorter pause.
//!
//! This module does no I/O and takes the time as an argument. `core/connection/silence.rs` sends the packets.

use std::time::{Duration, Instant};

use crate::{features, transport::limits};

/// The idle timeout that signals [`Rhythm::Punched`]. Peers compare the exact value, so it must never change.
const QUIC_IDLE_PUNCHED: Duration = Duration::from_millis(120_001);

/// The idle timeout that signals [`Rhythm::Metered`]. Peers compare the exact value, so it must never change.
const QUIC_IDLE_METERED: Duration = Duration::from_millis(120_002);

/// [`limits::QUIC_KEEP_ALIVE`] on a hole-punched path.
pub(super) const QUIC_KEEP_ALIVE_PUNCHED: Duration = Duration::from_secs(19);

/// How long a keep-alive on a hole-punched path may stay unanswered. It is chosen so that a dead link is
/// noticed as soon as with [`limits::QUIC_KEEP_ALIVE`].
const QUIC_GRACE_PUNCHED: Duration =
    limits::QUIC_KEEP_ALIVE.saturating_add(limits::QUIC_IDLE).saturating_sub(QUIC_KEEP_ALIVE_PUNCHED);

// A hole-punched path also survives an outage of half the idle timeout.
const _: () = assert!(
    QUIC_GRACE_PUNCHED.as_millis() - limits::QUIC_PING_AGAIN.as_millis() > limits::QUIC_IDLE.as_millis() / 2
);

/// Minimum number of round trips that the answer to a keep-alive may take. That is about three probe
/// timeouts, as RFC 9000, section 10.1, requires.
const QUIC_GRACE_ROUND_TRIPS: u32 = 6;

/// [`limits::QUIC_KEEP_ALIVE`] on a metered link. A ping and its answer take 133 bytes.
const QUIC_KEEP_ALIVE_METERED: Duration = Duration::from_secs(100);

/// How long an end of a metered connection sends nothing before it sends a nudge.
///
/// The first value suits the many NATs that forget a mapping after 30 s. With it, three nudges fit between
/// two pings: a fourth would be due after 104 s, just after the ping. The other values are for NATs that turn
/// out to forget after 20, 15 and 10 s.
const QUIC_NUDGES: [Duration; 4] =
    [Duration::from_secs(26), Duration::from_secs(18), Duration::from_secs(13), Duration::from_secs(8)];

const _: () =
    assert!(QUIC_KEEP_ALIVE_METERED.as_secs() + limits::QUIC_IDLE.as_secs() < QUIC_IDLE_PUNCHED.as_secs());

/// Resolution of the time at which a peer was last heard, so that a fast flow does not update it for each
/// packet.
const QUIC_HEARD_STEP: Duration = Duration::from_millis(20);

/// A packet that is sent later than this after the peer's latest packet is assumed to need an answer. A mere
/// acknowledgement is sent within 25 ms.
const QUIC_MAX_ACK_DELAY: Duration = Duration::from_millis(200);

/// A keep-alive schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rhythm {
    /// Frequent pings. The dialler's ping also shows a relay the dialler's new address, and detects that the
    /// relay has restarted.
    Usual,
    /// For a hole-punched path, which survives neither a new address nor a restart. Pings are rarer, and have
    /// less time for their answer.
    Punched,
    /// For a metered link. Pings are rare, and nudges keep the NAT open between them.
    Metered,
}

impl Rhythm {
    /// Returns the idle timeout by which an end offers this schedule.
    pub(super) const fn offer(self) -> Duration {
        match self {
            Rhythm::Usual => limits::QUIC_IDLE,
            Rhythm::Punched => QUIC_IDLE_PUNCHED,
            Rhythm::Metered => QUIC_IDLE_METERED,
        }
    }

    /// Returns the schedule that an offered idle timeout stands for.
    pub(super) fn of_offer(millis: u64) -> Self {
        let is_offered = |rhythm: &Rhythm| rhythm.offer().as_millis() == u128::from(millis);
        [Rhythm::Punched, Rhythm::Metered].into_iter().find(is_offered).unwrap_or(Rhythm::Usual)
    }

    /// Returns the schedule that follows from the offers of both ends. It is the usual one if either end
    /// offers that. Otherwise one metered end is enough to make it metered.
    pub(super) fn agree(self, other: Rhythm) -> Self {
        match (self, other) {
            (Rhythm::Usual, _) | (_, Rhythm::Usual) => Rhythm::Usual,
            (Rhythm::Metered, _) | (_, Rhythm::Metered) => Rhythm::Metered,
            (Rhythm::Punched, Rhythm::Punched) => Rhythm::Punched,
        }
    }
}

/// The timers of an established connection.
pub(super) struct KeepAlive {
    /// How long the peer may be silent before a ping is sent.
    ping_interval: Duration,
    /// How long after that ping the connection counts as lost.
    ping_timeout: Duration,
    /// The timeout for an answer to packets other than that ping.
    answer_timeout: Duration,
    /// The time after which a ping is repeated, in addition to QUIC's retransmissions, whose intervals
    /// double.
    ping_repeat_interval: Duration,
    /// The pause before a nudge, followed by the shorter pauses that are left to try. Empty if this end sends
    /// no nudges.
    nudge_pauses: &'static [Duration],
    trial: Trial,
    /// When the peer was last heard.
    last_heard_at: Instant,
    /// When this end last sent anything.
    last_sent_at: Instant,
    /// When the next ping is due.
    next_ping_at: Instant,
    /// When the connection counts as lost, unless the peer is heard before.
    lost_at: Instant,
}

/// The state of the ping that tests whether the NAT outlasts the pause between nudges.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trial {
    /// This end is the listener. QUIC lets only the dialler change its address.
    Impossible,
    /// A ping replaces the next nudge.
    Due,
    /// The trial was sent at this time.
    Sent(Instant),
}

/// The action that a timer requires.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// Send the one-byte datagram that keeps the NAT open.
    Nudge,
    /// Send a QUIC ping.
    Ping,
    /// Give the connection up, because the peer has not answered in time.
    Lost,
}

impl KeepAlive {
    /// Starts the timers. `has_nat` means that this end may be behind a NAT or a firewall that only outbound
    /// packets keep open.
    pub(super) fn new(rhythm: Rhythm, is_dialler: bool, has_nat: bool, now: Instant) -> Self {
        let may_be_browser = features::WEBTRANSPORT && rhythm == Rhythm::Usual && !is_dialler;
        // If the peer has offered a shorter timeout, quinn-proto closes the connection first.
        let answer_timeout = if may_be_browser { limits::WEBTRANSPORT_IDLE } else { limits::QUIC_IDLE };
        let (mut ping_interval, ping_timeout, ping_repeat_interval) = match rhythm {
            Rhythm::Usual => (limits::QUIC_KEEP_ALIVE, answer_timeout, answer_timeout),
            Rhythm::Punched => (QUIC_KEEP_ALIVE_PUNCHED, QUIC_GRACE_PUNCHED, limits::QUIC_PING_AGAIN),
            Rhythm::Metered => (QUIC_KEEP_ALIVE_METERED, answer_timeout, answer_timeout),
        };
        // The listener waits a little longer, so that the dialler's ping normally arrives first and is the
        // only one.
        if !is_dialler {
            ping_interval +=
                const { limits::QUIC_KEEP_ALIVE_ACCEPTED.saturating_sub(limits::QUIC_KEEP_ALIVE) };
        }
        let next_ping_at = now + ping_interval;
        KeepAlive {
            ping_interval,
            ping_timeout,
            answer_timeout,
            ping_repeat_interval,
            nudge_pauses: if has_nat && rhythm == Rhythm::Metered { &QUIC_NUDGES } else { &[] },
            trial: if is_dialler { Trial::Due } else { Trial::Impossible },
            last_heard_at: now,
            last_sent_at: now,
            next_ping_at,
            lost_at: next_ping_at + ping_timeout,
        }
    }

    /// Whether a packet that arrives now is worth a call of [`Self::on_heard`].
    pub(super) fn is_update_due(&self, now: Instant) -> bool {
        now >= self.last_heard_at + QUIC_HEARD_STEP
    }

    /// Restarts the timers because an authentic packet has arrived.
    pub(super) fn on_heard(&mut self, now: Instant) {
        self.last_heard_at = now;
        self.next_ping_at = now + self.ping_interval;
        self.lost_at = self.next_ping_at + self.ping_timeout;
    }

    /// Handles that the peer has seen this end at a new address, and schedules another trial. The pause
    /// between nudges is shortened only if this answers a recent trial, since otherwise the cause may be a
    /// different one.
    pub(super) fn on_moved(&mut self, now: Instant) {
        let Trial::Sent(trial_sent_at) = self.trial else { return };
        let is_trial_recent = now < trial_sent_at + self.answer_timeout;
        let has_shorter_pause = self.nudge_pauses.len() > 1;
        if is_trial_recent && has_shorter_pause {
            self.nudge_pauses = &self.nudge_pauses[1..];
        }
        self.trial = Trial::Due;
    }

    /// Records that a QUIC packet was sent. If it seems to need an answer, the deadline for hearing the peer
    /// moves closer.
    pub(super) fn on_sent(&mut self, now: Instant) {
        self.last_sent_at = now;
        let seems_to_need_answer = now >= self.last_heard_at + QUIC_MAX_ACK_DELAY;
        if seems_to_need_answer && now + self.answer_timeout < self.lost_at {
            self.lost_at = now + self.answer_timeout;
            // On a busy machine the packet may be a late acknowledgement after all, which gets no answer. So
            // a ping is sent before the deadline.
            self.next_ping_at = self.next_ping_at.min(now + self.answer_timeout / 2);
        }
    }

    /// Returns when the next ping, nudge or timeout is due.
    pub(super) fn next_timeout(&self, rtt: Duration) -> Instant {
        let due = self.next_ping_at.min(self.loss_deadline(rtt));
        match self.nudge_pauses.first() {
            Some(pause) => due.min(self.last_sent_at + *pause),
            None => due,
        }
    }

    /// Returns the action that is due, if any. The caller has to perform it.
    pub(super) fn poll(&mut self, now: Instant, rtt: Duration) -> Option<Due> {
        if now < self.next_timeout(rtt) {
            return None;
        }
        self.last_sent_at = now;
        Some(if now >= self.loss_deadline(rtt) {
            Due::Lost
        } else if now >= self.next_ping_at {
            self.next_ping_at = now + self.ping_repeat_interval;
            Due::Ping
        } else if self.trial == Trial::Due {
            self.trial = Trial::Sent(now);
            Due::Ping
        } else {
            Due::Nudge
        })
    }

    /// Returns when the connection counts as lost. That is later on a link whose round trips take seconds.
    fn loss_deadline(&self, rtt: Duration) -> Instant {
        self.lost_at + (QUIC_GRACE_ROUND_TRIPS * rtt).saturating_sub(self.ping_timeout)
    }
}
