//! The part of [`GatewayCore`] that handles signs that the gateway has lost mappings early. The signs are
//! unreliable, so they only cause a renewal.

use std::time::{Duration, Instant};

use super::GatewayCore;
use crate::nat::{
    limits,
    portmap::{Suspicion, natpmp, pcp},
};

impl GatewayCore {
    /// Handles a multicast packet from the gateway, which may announce a restart. Any host can forge such a
    /// packet, so it only causes a rate-limited renewal.
    pub(in super::super) fn handle_announcement(&mut self, bytes: &[u8], now: Instant) {
        let epoch = match (pcp::decode(bytes), natpmp::decode(bytes)) {
            (Some(pcp::Reply::Announced { epoch }), _) | (_, Some(natpmp::Reply::Address { epoch, .. })) => {
                epoch
            }
            _ => return,
        };
        let soon = 2 * limits::PORTMAP_ANNOUNCED;
        let is_news = self.resume.is_some() || !self.epoch.fits(epoch, now);
        if self.announced.is_some_and(|at| now < at + soon) || !is_news {
            return;
        }
        self.announced = Some(now);
        let wait = limits::PORTMAP_ANNOUNCED.mul_f64(self.rng.f64());
        if self.resume.is_some() {
            self.resume = Some(now + wait);
        }
        self.renew_all(now + wait, None);
    }

    /// Schedules a renewal of all mappings. Other hosts can cause suspicions, so these renewals back off.
    pub(in super::super) fn handle_doubt(&mut self, doubt: Suspicion, now: Instant) {
        match doubt {
            Suspicion::Unreached(ip) if Some(ip) != self.report.external => return,
            Suspicion::Unreached(_) => self.on_swept(),
            Suspicion::Relayed | Suspicion::Restarted => {}
        }
        // Relayed peers are common, and must not delay the reaction to better evidence.
        let spacing = if doubt == Suspicion::Relayed { &mut self.relayed } else { &mut self.restarts };
        let at = spacing.reaction_to(now);
        self.renew_all(at, None);
    }

    /// Shortens the renewal interval of all mappings, because the gateway has dropped one early and may do so
    /// again.
    pub(super) fn on_swept(&mut self) {
        self.report.ends_early = true;
        for mapping in &mut self.mappings {
            mapping.trust = limits::PORTMAP_SWEPT;
        }
    }

    /// Returns the maximum time until a mapping's next renewal, and lengthens it by an eighth for the one
    /// after.
    pub(super) fn extend_trust(&mut self, index: usize) -> Duration {
        let trust = self.mappings[index].trust;
        self.mappings[index].trust = (trust + trust / 8).min(limits::PORTMAP_LEASE_MAX);
        trust
    }
}
