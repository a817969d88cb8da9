//! The score by which the router decides whether to graft a peer, send to it and listen to it.
//!
//! Only what an honest peer never does lowers the score: invalid messages and protocol violations. A slow or
//! quiet peer loses nothing. A peer that forwards nothing while others do is *idle*. That costs no points,
//! but an idle peer is the first to be pruned from a full mesh.

use std::time::Instant;

use super::limits;

/// The value of `Score::silence` from which a mesh peer counts as idle. A peer that forwards nothing reaches
/// it after this many messages. Counting messages instead of time means that a quiet topic makes no peer
/// idle.
pub(super) const IDLE_MESSAGES: u8 = 32;

/// How much `Score::silence` falls when the peer sends or announces a message. So a peer that does so for one
/// message in eight is not idle. In a busy topic, an honest peer does so for about every second message.
const SILENCE_CREDIT: u8 = 8;

/// Number of protocol violations that cost no points, so that a few accidental ones do no harm.
const FREE_VIOLATIONS: f32 = 6.0;

/// Points that the first invalid message costs. Its sender is then at the threshold [`Score::GOSSIP`].
const INVALID_MESSAGE_PENALTY: f32 = 10.0;

/// The share of each offence counter that remains after one [`limits::SCORE_DECAY`].
const DECAY_FACTOR: f32 = 0.9;

/// An offence counter below this becomes zero, which the decay alone would never reach.
const DECAY_TO_ZERO: f32 = 0.1;

/// The offences of a peer. The score that they result in is zero or negative.
#[derive(Clone, Copy, Debug)]
pub(super) struct Score {
    /// Number of provably invalid messages. It is squared, so that one that was forwarded by mistake costs
    /// little.
    invalid_messages: f32,
    /// Number of protocol violations, such as a GRAFT during a backoff. The first six are free.
    violations: f32,
    /// When the two counters last decayed. They lose a tenth in each [`limits::SCORE_DECAY`].
    decayed_at: Instant,
    /// Number of messages that came from others while the peer was in the mesh, less a credit for those it
    /// forwarded.
    silence: u8,
}

impl Score {
    /// Below this score, a peer's offers are ignored, and it is offered nothing.
    pub(super) const GOSSIP: f32 = -10.0;
    /// Below this score, a peer is not sent this node's own messages.
    pub(super) const PUBLISH: f32 = -40.0;
    /// Below this score, everything from a peer is ignored.
    pub(super) const IGNORED: f32 = -80.0;

    pub(super) fn new(now: Instant) -> Self {
        Score { invalid_messages: 0.0, violations: 0.0, decayed_at: now, silence: 0 }
    }

    /// Applies the decay up to `now`, and returns the score.
    pub(super) fn value(&mut self, now: Instant) -> f32 {
        while now >= self.decayed_at + limits::SCORE_DECAY && self.invalid_messages + self.violations > 0.0 {
            self.decayed_at += limits::SCORE_DECAY;
            for count in [&mut self.invalid_messages, &mut self.violations] {
                *count = if *count < DECAY_TO_ZERO { 0.0 } else { *count * DECAY_FACTOR };
            }
        }
        let excess_violations = (self.violations - FREE_VIOLATIONS).max(0.0);
        -INVALID_MESSAGE_PENALTY * self.invalid_messages * self.invalid_messages
            - excess_violations * excess_violations
    }

    pub(super) fn on_invalid(&mut self, now: Instant) {
        self.update_decay(now);
        self.invalid_messages += 1.0;
    }

    pub(super) fn on_violation(&mut self, now: Instant) {
        self.update_decay(now);
        self.violations += 1.0;
    }

    /// Records that another peer was the first to deliver a message. Returns whether this peer has just
    /// become idle.
    pub(super) fn on_silence(&mut self) -> bool {
        // The cap lets an idle peer recover soon once it forwards again.
        self.silence = (self.silence + 1).min(2 * IDLE_MESSAGES);
        self.silence == IDLE_MESSAGES
    }

    /// Records that the peer has sent or announced a message that it did not get from this node.
    pub(super) fn on_forwarded(&mut self) {
        self.silence = self.silence.saturating_sub(SILENCE_CREDIT);
    }

    /// Gives the peer a fresh start, because this node has grafted it.
    pub(super) fn on_grafted(&mut self) {
        self.silence = 0;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.silence >= IDLE_MESSAGES
    }

    /// Brings the decay up to date before an offence is counted. With a clean record, the decay timer starts
    /// now.
    fn update_decay(&mut self, now: Instant) {
        if self.value(now) == 0.0 && self.invalid_messages + self.violations == 0.0 {
            self.decayed_at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_invalid_message_is_forgiven_and_three_are_not() {
        let now = Instant::now();
        let mut score = Score::new(now);
        score.on_invalid(now);
        assert!(score.value(now) >= Score::GOSSIP);
        score.on_invalid(now);
        score.on_invalid(now);
        assert!(score.value(now) < Score::IGNORED);
        let later = now + 30 * limits::SCORE_DECAY;
        assert!(score.value(later) > -1.0);
        assert_eq!(score.value(later + 100 * limits::SCORE_DECAY), 0.0);
    }

    #[test]
    fn a_few_breaches_cost_nothing() {
        let now = Instant::now();
        let mut score = Score::new(now);
        (0..6).for_each(|_| score.on_violation(now));
        assert_eq!(score.value(now), 0.0);
        (0..10).for_each(|_| score.on_violation(now));
        assert!(score.value(now) < Score::IGNORED);
    }
}
