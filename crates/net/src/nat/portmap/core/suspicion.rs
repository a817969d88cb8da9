//! The part of [`GatewayCore`] that handles suspicions: signs that the gateway has lost port mappings early.
//! The signs are unreliable, so they only cause a renewal.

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
        // The epoch counts the seconds since the gateway's start, so a jump in it reveals a restart. While
        // this node pauses because no protocol has worked, any announcement counts as one.
        let is_pausing = self.next_round_at.is_some();
        let suggests_restart = is_pausing || !self.epoch.is_consistent(epoch, now);
        let min_interval = 2 * limits::PORTMAP_ANNOUNCED;
        let is_rate_limited = self.restart_announced_at.is_some_and(|at| now < at + min_interval);
        if !suggests_restart || is_rate_limited {
            return;
        }
        self.restart_announced_at = Some(now);
        // A random delay keeps the gateway's clients from renewing all at once (RFC 6887, section 14.1.3).
        let wait = limits::PORTMAP_ANNOUNCED.mul_f64(self.rng.f64());
        if is_pausing {
            self.next_round_at = Some(now + wait);
        }
        self.renew_all(now + wait, None);
    }

    /// Schedules a renewal of all mappings. Other hosts can cause suspicions, so these renewals back off.
    pub(in super::super) fn handle_suspicion(&mut self, suspicion: Suspicion, now: Instant) {
        match suspicion {
            // A peer could not dial a mapped port. That matters only if the address is this gateway's.
            Suspicion::Unreached(ip) if Some(ip) != self.report.external => return,
            Suspicion::Unreached(_) => self.on_lost_early(),
            Suspicion::Relayed | Suspicion::Restarted => {}
        }
        // A peer that connects through a relay is weak evidence, and is common. It has a backoff of its own,
        // so that it does not delay the reaction to better evidence.
        let spacing = if suspicion == Suspicion::Relayed {
            &mut self.relayed_renewals
        } else {
            &mut self.restart_renewals
        };
        let at = spacing.schedule(now);
        self.renew_all(at, None);
    }

    /// Shortens the renewal interval of all mappings, because the gateway has dropped one early and may do so
    /// again.
    pub(super) fn on_lost_early(&mut self) {
        self.report.ends_early = true;
        for mapping in &mut self.mappings {
            mapping.renewal_limit = limits::PORTMAP_SWEPT;
        }
    }

    /// Returns the maximum time until a mapping's next renewal, and lengthens it by an eighth for the one
    /// after.
    pub(super) fn next_renewal_limit(&mut self, index: usize) -> Duration {
        let renewal_limit = self.mappings[index].renewal_limit;
        self.mappings[index].renewal_limit =
            (renewal_limit + renewal_limit / 8).min(limits::PORTMAP_LEASE_MAX);
        renewal_limit
    }
}
