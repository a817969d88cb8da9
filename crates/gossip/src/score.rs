//! The score of a peer. Only what an honest peer never does counts: invalid messages, and breaches of the protocol. A slow
//! or quiet peer loses nothing. A peer that forwards nothing while others do is *idle*: that costs it no points, only its claim to a
//! place in the mesh.

use std::time::Instant;

use super::limits;

/// Zero, or below it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Score {
    /// Messages that were provably invalid. Their square counts: an honest peer may forward one by mistake.
    invalid: f32,
    /// Breaches of the protocol, such as a GRAFT within the time for which it was excluded.
    breaches: f32,
    /// Both lose a tenth each [`limits::SCORE_DECAY`].
    decayed: Instant,
    /// Messages that came from others while the peer was in their mesh, less what it has made up for.
    silence: u8,
}

impl Score {
    /// Below it, a peer's offers are ignored, and it gets none.
    pub(super) const GOSSIP: f32 = -10.0;
    /// Below it, a peer gets no messages of this node.
    pub(super) const PUBLISH: f32 = -40.0;
    /// Below it, everything from a peer is ignored.
    pub(super) const IGNORED: f32 = -80.0;

    pub(super) fn new(now: Instant) -> Self {
        Score { invalid: 0.0, breaches: 0.0, decayed: now, silence: 0 }
    }

    pub(super) fn value(&mut self, now: Instant) -> f32 {
        while now >= self.decayed + limits::SCORE_DECAY && self.invalid + self.breaches > 0.0 {
            self.decayed += limits::SCORE_DECAY;
            for count in [&mut self.invalid, &mut self.breaches] {
                *count = if *count < 0.1 { 0.0 } else { *count * 0.9 };
            }
        }
        let breaches = (self.breaches - 6.0).max(0.0);
        -10.0 * self.invalid * self.invalid - breaches * breaches
    }

    pub(super) fn on_invalid(&mut self, now: Instant) {
        self.begin(now);
        self.invalid += 1.0;
    }

    pub(super) fn on_breach(&mut self, now: Instant) {
        self.begin(now);
        self.breaches += 1.0;
    }

    /// Another peer was the first with a message. Returns whether this one is idle from now on.
    pub(super) fn on_silence(&mut self) -> bool {
        self.silence = (self.silence + 1).min(2 * limits::IDLE_MESSAGES);
        self.silence == limits::IDLE_MESSAGES
    }

    /// The peer has sent or announced a message that it did not get from this node.
    pub(super) fn on_forwarded(&mut self) {
        self.silence = self.silence.saturating_sub(limits::IDLE_SHARE);
    }

    /// This node has chosen the peer, which gets another chance.
    pub(super) fn on_grafted(&mut self) {
        self.silence = 0;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.silence >= limits::IDLE_MESSAGES
    }

    /// Nothing decays while nothing is counted.
    fn begin(&mut self, now: Instant) {
        if self.value(now) == 0.0 && self.invalid + self.breaches == 0.0 {
            self.decayed = now;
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
        (0..6).for_each(|_| score.on_breach(now));
        assert_eq!(score.value(now), 0.0);
        (0..10).for_each(|_| score.on_breach(now));
        assert!(score.value(now) < Score::IGNORED);
    }
}
