//! The window of CUBIC (RFC 9438), TCP's usual congestion control, after a loss.
//!
//! The parent module uses it to take no more of a congested link than a TCP flow would. Windows are in bytes,
//! and times are in seconds.

use super::PACKET;

/// The fraction of the window that remains after a loss.
pub(super) const BETA: f32 = 0.7;

/// The scale of the curve, in bytes per cubed second.
const C: f32 = 0.4 * PACKET;

/// The growth of the window per round trip that gives the same average rate as TCP Reno (section 4.3).
const ALPHA: f32 = 3.0 * (1.0 - BETA) / (1.0 + BETA) * PACKET;

#[derive(Clone, Default)]
pub(super) struct Cubic {
    /// The window at which the curve is flat: `W_max`.
    plateau: f32,
    /// The time since the curve reached its plateau, which is negative at first: `t - K`.
    time_since_plateau: f32,
    /// The window that Reno would have: `W_est`.
    reno_window: f32,
}

impl Cubic {
    /// Restarts the curve after a loss at `window`, and returns the reduced window.
    pub(super) fn shrink(&mut self, window: f32) -> f32 {
        // The RFC's fast convergence (section 4.7) sets the plateau below `window` only if `window` is below
        // the previous plateau. This code does so after every loss. Otherwise a new flow, which finds the
        // link full, would need a minute to get its share.
        self.plateau = window * (1.0 + BETA) / 2.0;
        self.reno_window = window * BETA;
        self.time_since_plateau = ((self.reno_window - self.plateau) / C).cbrt();
        self.reno_window
    }

    /// Advances the curve by one round trip of `round_trip` seconds, and returns by how much the window
    /// grows.
    pub(super) fn grow(&mut self, round_trip: f32) -> f32 {
        let before = self.window();
        self.time_since_plateau += round_trip;
        self.reno_window += ALPHA;
        self.window() - before
    }

    fn window(&self) -> f32 {
        self.reno_window.max(
            self.plateau + C * self.time_since_plateau * self.time_since_plateau * self.time_since_plateau,
        )
    }
}
