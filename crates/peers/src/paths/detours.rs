//! Schedules other ways to reach a host whose regular dial has not connected.
//!
//! Each regular dial starts a round of two steps: first the other transport at the same port, then the HTTP
//! proxy. This module does no I/O and takes the time as an argument.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol, swarm::ConnectionId};
use warren_net::internal::scope;

use super::{limits, outages::Outages};

/// Minimum pause between the last step of a round and the next round. The first dials of the round have timed
/// out by then.
const DETOUR_PAUSE: Duration = Duration::from_secs(8);

/// The first 8 rounds all try the other transport. After that only every 8th round does, if that transport is
/// QUIC, which costs 6 kB where nothing answers. The same holds for TCP while the host does not answer the
/// knocks of `outages.rs`.
const FRUITLESS_ROUNDS: u32 = 8;

#[derive(Default)]
pub(super) struct Detours(Vec<Host>);

/// A host that was dialled, and has not been connected since.
struct Host {
    addr: Multiaddr,
    /// The address of the other transport at the same port.
    other_transport: Multiaddr,
    /// The regular dial that began the latest round.
    dial: ConnectionId,
    /// The number of earlier rounds.
    rounds: u32,
    /// The next step of the latest round, or `None` if the round is over.
    step: Option<Step>,
    /// When that step is due, or else when another round may begin.
    due: Instant,
}

/// The two steps of a round, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    OtherTransport,
    Proxy,
}

impl Detours {
    /// Starts a round for a regular dial of one host at `addrs`. The same dial may be reported any number of
    /// times.
    pub(super) fn on_dial(
        &mut self,
        dial: ConnectionId,
        addrs: &[Multiaddr],
        outages: &Outages,
        now: Instant,
    ) {
        for addr in addrs {
            let is_round_over = |host: &Host| host.step.is_none() && host.due <= now;
            let known = self.0.iter().position(|host| host.addr == *addr || host.other_transport == *addr);
            if let Some(at) = known {
                let host = &self.0[at];
                if host.dial == dial || !is_round_over(host) {
                    continue;
                }
            }
            let Some(other_transport) = other_transport(addr) else { continue };
            let rounds = known.map_or(0, |at| self.0.remove(at).rounds + 1);
            if self.0.len() == limits::ENTRIES {
                let Some(at) = self.0.iter().position(is_round_over) else { return };
                self.0.remove(at);
            }
            let is_rationed = scope::is_quic(&other_transport) || outages.is_knocking(addr);
            let is_ration_available = rounds < FRUITLESS_ROUNDS || rounds.is_multiple_of(FRUITLESS_ROUNDS);
            let is_worth_trying = !is_rationed || is_ration_available;
            let is_in_regular_dial = addrs.contains(&other_transport);
            let step =
                Some(if is_worth_trying && !is_in_regular_dial { Step::OtherTransport } else { Step::Proxy });
            self.0.push(Host {
                addr: addr.clone(),
                other_transport,
                dial,
                rounds,
                step,
                due: now + limits::DETOUR_STEP,
            });
        }
    }

    /// Forgets a host, because there is a direct connection to it.
    pub(super) fn on_connected(&mut self, peer: PeerId, addr: &Multiaddr) {
        self.0.retain(|host| {
            scope::peer_of(&host.addr) != Some(peer)
                && !addr.starts_with(&host.addr)
                && !addr.starts_with(&host.other_transport)
        });
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.0.iter().filter(|host| host.step.is_some()).map(|host| host.due).min()
    }

    /// Returns a step that is due, and the address to dial. For the proxy, that is the host's TCP address.
    pub(super) fn poll(&mut self, now: Instant) -> Option<(Step, Multiaddr)> {
        let host = self.0.iter_mut().find(|host| host.step.is_some() && host.due <= now)?;
        let step = host.step?;
        match step {
            Step::OtherTransport => {
                host.step = Some(Step::Proxy);
                host.due = now + limits::DETOUR_STEP;
            }
            Step::Proxy => {
                host.step = None;
                host.due = now + DETOUR_PAUSE;
            }
        }
        let uses_other_transport = step == Step::OtherTransport || scope::is_quic(&host.addr);
        let addr = if uses_other_transport { &host.other_transport } else { &host.addr };
        Some((step, addr.clone()))
    }
}

/// Returns the address of the other transport (TCP or QUIC) at the same host and port, which is where a relay
/// listens. Returns `None` for loopback, where nothing blocks a transport.
pub(super) fn other_transport(addr: &Multiaddr) -> Option<Multiaddr> {
    let mut parts = addr.iter();
    let first = parts.next()?;
    let is_remote = match &first {
        Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name) => name != "localhost",
        _ => scope::ip_of(addr).is_some_and(|ip| !ip.is_loopback()),
    };
    if !is_remote {
        return None;
    }
    let host = Multiaddr::empty().with(first);
    let mut other = match parts.next()? {
        Protocol::Tcp(port) => host.with(Protocol::Udp(port)).with(Protocol::QuicV1),
        Protocol::Udp(port) if parts.next()? == Protocol::QuicV1 => host.with(Protocol::Tcp(port)),
        _ => return None,
    };
    // Only a peer ID may follow, so a circuit or a WebSocket address has no counterpart.
    for part in parts {
        if !matches!(part, Protocol::P2p(_)) {
            return None;
        }
        other.push(part);
    }
    Some(other)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Step::*, *};

    const TCP: &str = "/dns4/relay.example/tcp/443";
    const QUIC: &str = "/dns4/relay.example/udp/443/quic-v1";

    fn addr(text: &str) -> Multiaddr {
        text.parse().expect("an address")
    }

    /// What follows so many regular dials, each of which hangs for a minute.
    fn steps(named: &[&str], dials: usize) -> Vec<(Step, Multiaddr)> {
        let (mut detours, start) = (Detours::default(), Instant::now());
        let named: Vec<_> = named.iter().copied().map(addr).collect();
        let step = |second: usize| {
            let now = start + Duration::from_secs(second as u64);
            detours.on_dial(ConnectionId::new_unchecked(second / 60), &named, &Outages::default(), now);
            detours.poll(now)
        };
        (0..60 * dials).filter_map(step).collect()
    }

    #[test]
    fn the_other_transport_comes_before_the_proxy() {
        assert_eq!(steps(&[QUIC], 1), [(OtherTransport, addr(TCP)), (Proxy, addr(TCP))]);
        assert_eq!(steps(&[TCP], 1), [(OtherTransport, addr(QUIC)), (Proxy, addr(TCP))]);
        assert_eq!(steps(&[QUIC, TCP], 1), [(Proxy, addr(TCP))]);
    }

    #[test]
    fn a_dead_host_seldom_costs_a_quic_dial() {
        assert_eq!(steps(&[TCP], 80).iter().filter(|(step, _)| *step == OtherTransport).count(), 17);
    }

    #[test]
    fn a_connection_ends_the_round() {
        let (mut detours, now) = (Detours::default(), Instant::now());
        detours.on_dial(ConnectionId::new_unchecked(1), &[addr(QUIC)], &Outages::default(), now);
        assert_eq!((detours.poll(now), detours.next_timeout()), (None, Some(now + limits::DETOUR_STEP)));
        detours.on_connected(PeerId::random(), &addr(TCP));
        assert_eq!(detours.next_timeout(), None);
    }

    #[test]
    fn only_plain_addresses_of_other_machines_have_detours() {
        let circuit = format!("{TCP}/p2p/{}/p2p-circuit", PeerId::random());
        let others =
            ["/ip4/127.0.0.1/tcp/1", "/dns/localhost/tcp/1", "/dnsaddr/a", "/dns/a/tcp/1/ws", &circuit];
        assert_eq!(steps(&others, 1), []);
    }
}
