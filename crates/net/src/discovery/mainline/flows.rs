//! The entries that queries leave in the home's NAT, if that keeps them as long as Linux does. Pure.

use std::{net::SocketAddr, time::Instant};

use super::limits;

/// One for each node of IPv4 that was asked lately, the longest unused first.
#[derive(Default)]
pub(super) struct Flows(Vec<Flow>);

struct Flow {
    to: SocketAddr,
    began: Instant,
    expires: Instant,
}

impl Flows {
    pub(super) fn on_sent(&mut self, to: SocketAddr, now: Instant) {
        if to.is_ipv6() {
            return;
        }
        let mut began = now;
        self.0.retain(|flow| {
            if flow.to == to && now < flow.expires {
                began = flow.began;
            }
            flow.to != to && now < flow.expires
        });
        // A greater number would decide nothing.
        if self.0.len() == limits::MAINLINE_FLOWS {
            self.0.remove(0);
        }
        let is_long = now > began + limits::MAINLINE_FLOW_SHORT;
        self.0.push(Flow { to, began, expires: now + limits::MAINLINE_FLOW_AGE[usize::from(is_long)] });
    }

    pub(super) fn count(&self, now: Instant) -> usize {
        self.0.iter().filter(|flow| now < flow.expires).count()
    }
}
