//! The growth of TCP's usual window after a loss (RFC 9438). Pure. Windows are bytes, and times are seconds.

use super::PACKET;

/// The part of the window that a loss leaves.
pub(super) const BETA: f32 = 0.7;

/// The scale of the curve. Unit: bytes per cubed second.
const C: f32 = 0.4 * PACKET;

/// The growth in a round that gives Reno's rate (section 4.3).
const ALPHA: f32 = 3.0 * (1.0 - BETA) / (1.0 + BETA) * PACKET;

#[derive(Clone, Default)]
pub(super) struct Cubic {
    /// Where the curve is flat: `W_max`.
    plateau: f32,
    /// The time since the curve was there, which is negative at first: `t - K`.
    age: f32,
    /// What Reno would have: `W_est`.
    reno: f32,
}

impl Cubic {
    /// Returns what a loss leaves of the window.
    pub(super) fn shrink(&mut self, window: f32) -> f32 {
        // Section 4.7 makes this room only after ground was lost. But a newcomer finds the line full, and would need a minute.
        self.plateau = window * (1.0 + BETA) / 2.0;
        self.reno = window * BETA;
        self.age = ((self.reno - self.plateau) / C).cbrt();
        self.reno
    }

    /// Returns by how much the window grows in a round.
    pub(super) fn grow(&mut self, round_trip: f32) -> f32 {
        let before = self.window();
        self.age += round_trip;
        self.reno += ALPHA;
        self.window() - before
    }

    fn window(&self) -> f32 {
        self.reno.max(self.plateau + C * self.age * self.age * self.age)
    }
}
