//! Notices soon that a configured bootstrap peer or relay has been started, however long the pauses between its
//! regular dials have grown.
//!
//! The knocks of `outages.rs` end when the host's machine answers, and a host that was never connected gets none.
//! Such a host is dialled by TCP, which costs at most four small packets while it is down. This module does no
//! I/O and takes the time as an argument.

use std::time::{Duration, Instant};

use libp2p::Multiaddr;
use warren_net::internal::{
    named_hosts::{HostState, NamedHost},
    outcomes::DialOutcome,
    scope,
};

use super::{detours::other_transport, limits};

/// Minimum pause between two dials of a host.
const ABSENCE_PAUSE: Duration = Duration::from_secs(2);

/// The pause is `max(ABSENCE_PAUSE, absence / ABSENCE_DIVISOR)`: 6 s after three minutes, and 2 minutes after an
/// hour.
const ABSENCE_DIVISOR: u32 = 30;

/// Replaces [`ABSENCE_DIVISOR`] on a metered link.
const ABSENCE_DIVISOR_METERED: u32 = 5;

/// How long a host gets these dials: about 175 in all, or 40 on a metered link.
const ABSENCE_DURATION: Duration = Duration::from_secs(2 * 3600);

/// The timer for the dials of all hosts that are down.
#[derive(Default)]
pub(super) struct Absences(Option<Instant>);

impl Absences {
    /// Starts the timer, because a host is being dialled and may turn out to be down.
    pub(super) fn on_dial(&mut self, now: Instant) {
        self.0.get_or_insert(now + ABSENCE_PAUSE);
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.0
    }

    /// Returns the TCP addresses to dial, one for each host that is down, and sets the timer. Call it when the
    /// timer is due.
    pub(super) fn poll(&mut self, hosts: &[NamedHost], is_metered: bool, now: Instant) -> Vec<Multiaddr> {
        let divisor = if is_metered { ABSENCE_DIVISOR_METERED } else { ABSENCE_DIVISOR };
        let mut addrs: Vec<Multiaddr> = Vec::new();
        self.0 = None;
        for host in hosts {
            let is_missing = matches!(host.state, HostState::Trying | HostState::Down);
            if !is_missing || host.lasted >= ABSENCE_DURATION {
                continue;
            }
            let Some(addr) = tcp_address(&host.addr) else { continue };
            let due = now + ABSENCE_PAUSE.max(host.lasted / divisor);
            self.0 = Some(self.0.map_or(due, |earlier| earlier.min(due)));
            // A host that answers and then refuses this node or closes the connection keeps its back-off.
            let outcome = host.cause.as_ref().map(|cause| cause.outcome);
            let is_silent = matches!(outcome, Some(DialOutcome::NoAnswer | DialOutcome::Refused));
            let peer = scope::peer_of(&addr);
            let is_listed =
                addrs.iter().any(|other| *other == addr || (peer.is_some() && scope::peer_of(other) == peer));
            if is_silent && !is_listed && addrs.len() < limits::ENTRIES {
                addrs.push(addr);
            }
        }
        addrs
    }
}

/// Returns the TCP address of a host on another machine that is configured with TCP or QUIC.
fn tcp_address(configured: &str) -> Option<Multiaddr> {
    let addr = configured.parse().ok()?;
    let other = other_transport(&addr)?;
    Some(if scope::is_quic(&addr) { other } else { addr })
}

#[cfg(test)]
mod tests {
    use warren_net::internal::named_hosts::{HostError, HostKind};

    use super::*;

    /// The number of dials of a host that stays down with this outcome.
    fn dials(outcome: DialOutcome, is_metered: bool) -> usize {
        let start = Instant::now();
        let mut absences = Absences::default();
        let mut count = 0;
        absences.on_dial(start);
        while let Some(now) = absences.next_timeout() {
            let hosts =
                ["/dns4/relay.example/udp/1/quic-v1", "/dns4/relay.example/tcp/1"].map(|addr| NamedHost {
                    kind: HostKind::Relay,
                    addr: addr.into(),
                    state: HostState::Down,
                    lasted: now - start,
                    cause: Some(HostError::new(outcome, "")),
                    next_try: None,
                });
            count += absences.poll(&hosts, is_metered, now).len();
        }
        count
    }

    #[test]
    fn a_host_that_stays_down_gets_a_bounded_number_of_dials() {
        assert!((170..180).contains(&dials(DialOutcome::NoAnswer, false)));
        assert!((35..45).contains(&dials(DialOutcome::Refused, true)));
    }

    #[test]
    fn a_host_that_answers_keeps_its_back_off() {
        for outcome in [DialOutcome::Failed, DialOutcome::Denied, DialOutcome::WrongPeer] {
            assert_eq!(dials(outcome, false), 0);
        }
    }
}
