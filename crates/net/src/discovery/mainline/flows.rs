//! Estimates how many entries (*flows*) the queries of the mainline DHT client occupy in the NAT table of the
//! home router, assuming the timeouts of Linux. While there are too many flows, the client delays lookups
//! that are not urgent.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use super::limits;

/// How long Linux keeps the NAT entry of a short exchange, and of a long one.
const MAINLINE_FLOW_AGE: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(120)];

/// Duration above which an exchange counts as long.
const MAINLINE_FLOW_SHORT: Duration = Duration::from_secs(2);

/// One flow for each IPv4 node that was queried recently, the least recently used first.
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
        // Remove the expired flows and the one to this node, which is added again with its old `began`.
        let mut began = now;
        self.0.retain(|flow| {
            if flow.to == to && now < flow.expires {
                began = flow.began;
            }
            flow.to != to && now < flow.expires
        });
        // Counting beyond the limit would not change any decision.
        if self.0.len() == limits::MAINLINE_FLOWS {
            self.0.remove(0);
        }
        let is_long = now > began + MAINLINE_FLOW_SHORT;
        self.0.push(Flow { to, began, expires: now + MAINLINE_FLOW_AGE[usize::from(is_long)] });
    }

    pub(super) fn count(&self, now: Instant) -> usize {
        self.0.iter().filter(|flow| now < flow.expires).count()
    }
}
