//! Chooses the one sentence of advice that `status` shows: why no peer is connected, what is broken, or what
//! others need in order to connect.
//!
//! The caller collects the facts, so this module does no I/O.

use std::{fmt, net::IpAddr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_model::{Room, features};
use warren_net::internal::{
    named_hosts::{HostKind, HostState, NamedHost},
    nat::report::{Reachability, RouterReport, Support},
    outcomes::DialOutcome,
    scope,
};

use super::MainlineStatus;

/// The beginning of the advice when nothing is wrong.
pub const NOTHING_TO_DO: &str = "nothing to do";

/// The facts about a node from which the advice is chosen.
#[derive(Clone, Debug)]
pub struct Picture<'a> {
    /// The named hosts that the node relies on.
    pub named: &'a [NamedHost],
    /// The first of the rooms that the node has joined.
    pub room: Option<&'a Room>,
    /// The number of other members in all rooms.
    pub members: usize,
    /// The number of connected peers.
    pub peers: usize,
    /// Whether peers can dial this node, according to peers that have tried.
    pub verdict: Reachability,
    /// The number of relays at which this node has a reservation.
    pub reservations: usize,
    /// Whether this node is a relay.
    pub is_relay: bool,
    /// The port that the router has to forward, if no peer outside can dial this node.
    pub forwarding: Option<Forwarding>,
    /// The best address of this node, with its peer ID.
    pub own: Option<Multiaddr>,
}

/// A port that a router has to forward, and the address at which peers then reach this machine.
#[derive(Clone, Debug, Default)]
pub struct Forwarding {
    /// The router's address in the local network.
    pub router: Option<IpAddr>,
    /// This machine's address in the local network.
    pub own: Option<IpAddr>,
    /// The external address.
    pub external: Option<IpAddr>,
    /// Whether there is another NAT between the router and the Internet.
    pub is_double: bool,
    /// The TCP port to forward.
    pub tcp: Option<u16>,
    /// The UDP port to forward.
    pub udp: Option<u16>,
    /// This node's peer ID, for the address that others dial.
    pub peer: Option<PeerId>,
}

impl Picture<'_> {
    /// Returns the most urgent advice.
    pub(crate) fn advice(&self) -> String {
        let has_state = |state| move |host: &&NamedHost| host.state == state;
        let is_peer = |host: &&NamedHost| host.kind != HostKind::Stun;
        let hosts_down = || self.named.iter().filter(has_state(HostState::Down));
        if self.is_relay
            && let Some(forwarding) = &self.forwarding
        {
            return format!("nobody outside can dial this relay: {forwarding}");
        }
        // A peer that is down matters more than a STUN server, without which a node still finds its peers.
        if let Some(host) = hosts_down().find(is_peer).or_else(|| hosts_down().next()) {
            return remedy(host);
        }
        match (&self.own, self.room) {
            (Some(own), _) if self.is_relay => format!("others use this relay with --bootstrap {own}"),
            _ if self.is_relay => "this relay does not listen yet".into(),
            _ if self.members > 0 => self.reachability_advice(),
            (_, None) => "this node is in no room: join one".into(),
            (own, Some(room)) => match self.named.iter().filter(is_peer).find(has_state(HostState::Trying)) {
                Some(host) => advice_while_dialling(host),
                None if self.peers > 0 => format!(
                    "{} connected, but nobody else is in room '{room}': compare its name, or invite others to it",
                    if self.peers == 1 { "one peer is".into() } else { format!("{} peers are", self.peers) }
                ),
                None => {
                    let own = own.as_ref().map(|own| format!("; this one is at {own}")).unwrap_or_default();
                    let dht = if features::MAINLINE.is_built { ", use --mainline" } else { "" };
                    format!(
                        "no bootstrap peer was named, and none is on the local network: name one with \
                         --bootstrap ADDRESS{dht}, or type an invitation{own}"
                    )
                }
            },
        }
    }

    /// Returns the advice for a node that has found other members.
    fn reachability_advice(&self) -> String {
        match self.verdict {
            Reachability::Unreachable if self.reservations == 0 => {
                format!("others cannot dial this node, and no relay helps them: {}", relay_remedy(self.named))
            }
            _ => format!("{NOTHING_TO_DO}: others are here"),
        }
    }
}

/// The ways by which peers in other networks can reach a node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WaysIn<'a> {
    /// The named hosts that the node relies on.
    pub named: &'a [NamedHost],
    /// Whether peers can dial the node, according to peers that have tried.
    pub verdict: Reachability,
    /// Whether the node has a public address that strangers can probably dial.
    pub(crate) has_open_port: bool,
    /// Whether the node has a reservation at a relay with a public address or a name.
    pub(crate) has_public_relay: bool,
    /// Whether the node has a reservation at any relay.
    pub has_reservation: bool,
    /// `None` while the mainline DHT is off.
    pub mainline: Option<&'a MainlineStatus>,
}

impl WaysIn<'_> {
    /// Returns advice, or `None` if one of the ways works.
    pub(crate) fn advice(&self) -> Option<String> {
        let is_dialable =
            self.has_open_port && matches!(self.verdict, Reachability::Reachable | Reachability::Unknown);
        if is_dialable || self.has_public_relay {
            return None;
        }
        let peer_in_state =
            |state| self.named.iter().find(|host| host.kind != HostKind::Stun && host.state == state);
        // Find the reason why peers cannot get in. The mainline DHT counts as a way in if it answers and
        // the NAT's ports are not random.
        let why = match (self.mainline, peer_in_state(HostState::Up)) {
            (Some(dht), _) if dht.is_silent => "the mainline DHT does not answer".into(),
            (Some(dht), _) if dht.nodes == 0 && dht.queries > 0 => {
                "the mainline DHT has not answered yet".into()
            }
            (Some(dht), _) if dht.has_random_ports => "its NAT picks random ports".into(),
            (Some(_), _) => return None,
            _ if self.verdict == Reachability::Partly => "they can dial it by IPv6 only".into(),
            _ if self.has_reservation => "its relay has no public address".into(),
            (None, Some(host)) => format!("{} {} gives it no reservation", host.kind.option(), host.addr),
            (None, None) => "it has no open port and no relay".into(),
        };
        if let Some(host) = peer_in_state(HostState::Trying) {
            return Some(advice_while_dialling(host));
        }
        let may_offer_dht = features::MAINLINE.is_built && self.mainline.is_none();
        let dht = if may_offer_dht { ", or turn on BitTorrent's DHT with 'warren mainline on'" } else { "" };
        let remedy = if self.has_reservation {
            "forward a port to its relay, and set 'external' in that relay's configuration"
        } else {
            relay_remedy(self.named)
        };
        Some(format!("peers in other networks may not reach this node, since {why}: {remedy}{dht}"))
    }
}

/// Returns the remedy for a node without a reservation. It names `--bootstrap`, because `warren up` has no
/// `--relay`.
fn relay_remedy(named: &[NamedHost]) -> &'static str {
    if named.iter().any(|host| host.kind != HostKind::Stun && host.state == HostState::Up) {
        "check that the peer which you have named is a relay and serves this node, or name another with \
         --bootstrap ADDRESS"
    } else {
        "name a relay with --bootstrap ADDRESS"
    }
}

/// Returns the advice for a named host that the node is still trying to reach.
fn advice_while_dialling(host: &NamedHost) -> String {
    format!("{} {} is being dialled: wait", host.kind.option(), host.addr)
}

/// Returns the advice for a named host that is down.
pub fn remedy(host: &NamedHost) -> String {
    let what = format!("{} {}", host.kind.option(), host.addr);
    let Some(cause) = &host.cause else { return format!("{what} does not work") };
    let why = &cause.text;
    match cause.outcome {
        DialOutcome::Refused => {
            format!("nothing listens at the port of {what}: correct the port, or start the program there")
        }
        DialOutcome::WrongPeer => {
            format!("another peer is at {what} ({why}): correct the peer ID at its end")
        }
        DialOutcome::UnknownName => {
            format!(
                "the name in {what} does not resolve: correct it, or the name server of this machine ({why})"
            )
        }
        DialOutcome::Unreachable => {
            format!(
                "no way leads to {what}: switch that machine on, or connect this one to its network ({why})"
            )
        }
        DialOutcome::Denied => format!("{what} does not work ({why}): look at the log of that machine"),
        // A missing answer does not show where the packets are lost.
        outcome => format!(
            "{what} does not {} ({why}): check that it runs, and that its firewall and this network let that port pass",
            if outcome == DialOutcome::NoAnswer { "answer" } else { "work" }
        ),
    }
}

impl Forwarding {
    /// Takes the addresses from a router's report. The caller fills in the ports and the peer ID.
    pub fn at(router: &RouterReport) -> Self {
        Forwarding {
            router: router.gateway,
            own: router.own,
            external: router.external,
            is_double: router.double_nat,
            ..Self::default()
        }
    }

    /// Like [`Self::at`], but returns `None` if the router maps ports by itself or no mapping is needed.
    pub fn needed(router: &RouterReport) -> Option<Self> {
        let protocols = [&router.pcp, &router.natpmp, &router.upnp];
        let maps_no_ports =
            protocols.iter().all(|support| matches!(support, Support::Silent | Support::Refused(_)));
        if router.not_needed || router.gateway.is_none() {
            return None;
        }
        (maps_no_ports || router.double_nat).then(|| Self::at(router))
    }

    /// Returns the address at which peers reach this machine once the port is forwarded.
    fn address(&self) -> Option<Multiaddr> {
        let addr = Multiaddr::from(self.external?);
        let addr = match (self.tcp, self.udp) {
            (Some(port), _) => addr.with(Protocol::Tcp(port)),
            (None, port) => addr.with(Protocol::Udp(port?)).with(Protocol::QuicV1),
        };
        match self.peer {
            Some(peer) => Some(addr.with(Protocol::P2p(peer))),
            None => Some(addr),
        }
    }
}

impl fmt::Display for Forwarding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_double {
            return f.write_str(
                "the router has no public address, so it cannot forward a port: use a machine that has one",
            );
        }
        let ports = match (self.tcp, self.udp) {
            (Some(tcp), Some(udp)) if tcp == udp => format!("TCP and UDP port {tcp}"),
            (Some(tcp), Some(udp)) => format!("TCP port {tcp} and UDP port {udp}"),
            (Some(tcp), None) => format!("TCP port {tcp}"),
            (None, udp) => format!("UDP port {}", udp.unwrap_or_default()),
        };
        if self.own.is_some_and(scope::is_public) {
            write!(f, "open {ports} in the firewall")?;
        } else {
            f.write_str("have the router")?;
            if let Some(ip) = self.router {
                write!(f, " at {ip}")?;
            }
            write!(f, " forward {ports} to ")?;
            match self.own {
                Some(ip) => write!(f, "{ip}")?,
                None => f.write_str("this machine")?,
            }
        }
        match self.address() {
            Some(addr) => write!(f, "; then others use --bootstrap {addr}"),
            None => f.write_str("; then others use its external address with --bootstrap"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use warren_net::internal::named_hosts::HostError;

    use super::*;

    const ADDR: &str = "/ip4/192.0.2.1/tcp/4001";

    fn host(kind: HostKind, outcome: DialOutcome, text: &str) -> NamedHost {
        let cause = (outcome != DialOutcome::Connected).then(|| HostError::new(outcome, text));
        let state = if cause.is_some() { HostState::Down } else { HostState::Up };
        NamedHost { kind, addr: ADDR.into(), state, lasted: Duration::ZERO, cause, next_try: None }
    }

    fn picture<'a>(named: &'a [NamedHost], room: &'a Room) -> Picture<'a> {
        Picture {
            named,
            room: Some(room),
            members: 0,
            peers: 0,
            verdict: Reachability::Unknown,
            reservations: 0,
            is_relay: false,
            forwarding: None,
            own: Some("/ip4/198.51.100.7/tcp/1".parse().expect("valid")),
        }
    }

    #[track_caller]
    fn says(picture: &Picture<'_>, parts: &[&str]) {
        let advice = picture.advice();
        parts.iter().for_each(|part| assert!(advice.contains(part), "'{part}' is not in: {advice}"));
        assert!(!advice.contains('\n') && !advice.ends_with('.'), "{advice}");
    }

    #[test]
    fn each_trouble_has_its_remedy() {
        let den = "den".parse().expect("valid");
        for (outcome, text, parts) in [
            (DialOutcome::Refused, "refused", ["nothing listens", "correct the port"]),
            (
                DialOutcome::WrongPeer,
                "the peer there is 12D3",
                ["the peer there is 12D3", "correct the peer ID"],
            ),
            (
                DialOutcome::UnknownName,
                "there is no host \"x\"",
                ["does not resolve", "there is no host \"x\""],
            ),
            (DialOutcome::Unreachable, "No route to host", ["switch that machine on", "No route to host"]),
            (DialOutcome::NoAnswer, "timed out", ["does not answer", "its firewall and this network"]),
            (DialOutcome::Failed, "the connection was closed", ["does not work", "was closed"]),
        ] {
            let named = [host(HostKind::Bootstrap, outcome, text)];
            says(&picture(&named, &den), &parts);
            says(&picture(&named, &den), &["--bootstrap /ip4/192.0.2.1/tcp/4001"]);
        }
    }

    #[test]
    fn a_peer_matters_more_than_a_stun_server() {
        let den = "den".parse().expect("valid");
        let down = |kind| host(kind, DialOutcome::NoAnswer, "");
        let named = [down(HostKind::Stun), down(HostKind::Relay)];
        says(&picture(&named, &den), &["--relay /ip4"]);
        says(&picture(&named[..1], &den), &["--stun-server /ip4"]);
    }

    #[test]
    fn a_node_alone_learns_why() {
        let den = "den".parse().expect("valid");
        let alone = picture(&[], &den);
        says(
            &alone,
            &[
                "no bootstrap peer was named",
                "local network",
                "--bootstrap ADDRESS",
                "/ip4/198.51.100.7/tcp/1",
            ],
        );
        says(&Picture { room: None, ..alone.clone() }, &["in no room"]);
        let up = [host(HostKind::Bootstrap, DialOutcome::Connected, "")];
        says(&Picture { peers: 1, ..picture(&up, &den) }, &["one peer is connected", "room 'den'", "invite"]);
        let trying = [NamedHost { state: HostState::Trying, ..up[0].clone() }];
        says(&picture(&trying, &den), &["being dialled", ADDR]);
        let met = Picture { members: 1, peers: 1, ..alone };
        says(&met, &["nothing to do"]);
        says(
            &Picture { verdict: Reachability::Unreachable, ..met.clone() },
            &["name a relay with --bootstrap ADDRESS"],
        );
        says(&Picture { verdict: Reachability::Unreachable, reservations: 1, ..met }, &["nothing to do"]);
    }

    #[test]
    fn a_node_that_other_networks_cannot_reach_learns_why() {
        let up = [host(HostKind::Bootstrap, DialOutcome::Connected, "")];
        let trying = [NamedHost { state: HostState::Trying, ..up[0].clone() }];
        let working = MainlineStatus { nodes: 8, queries: 9, ..MainlineStatus::default() };
        let silent = MainlineStatus { is_silent: true, ..working.clone() };
        let starting = MainlineStatus { nodes: 0, ..working.clone() };
        let random = MainlineStatus { has_random_ports: true, ..working.clone() };
        let hidden = WaysIn::default();
        let open = WaysIn { has_open_port: true, ..hidden };
        for (ways, part) in [
            (hidden, "no open port and no relay"),
            (WaysIn { named: &up, ..hidden }, "4001 gives it no reservation"),
            (WaysIn { named: &up, ..hidden }, "serves this node"),
            (
                WaysIn { has_reservation: true, mainline: Some(&random), ..hidden },
                "that relay's configuration",
            ),
            (WaysIn { named: &trying, ..hidden }, "being dialled"),
            (WaysIn { has_reservation: true, ..hidden }, "relay has no public address"),
            (WaysIn { mainline: Some(&silent), ..hidden }, "DHT does not answer"),
            (WaysIn { mainline: Some(&starting), ..hidden }, "not answered yet"),
            (WaysIn { mainline: Some(&random), ..hidden }, "random ports"),
            (WaysIn { verdict: Reachability::Partly, ..open }, "IPv6 only"),
            (WaysIn { verdict: Reachability::Unreachable, ..open }, "no open port"),
        ] {
            assert!(ways.advice().is_some_and(|advice| advice.contains(part)), "{ways:?}");
        }
        for ways in [
            open,
            WaysIn { mainline: Some(&working), ..hidden },
            WaysIn { has_public_relay: true, mainline: Some(&random), ..hidden },
        ] {
            assert_eq!(ways.advice(), None, "{ways:?}");
        }
    }

    #[test]
    fn a_relay_at_home_names_the_port_to_forward() {
        let den = "den".parse().expect("valid");
        let ip = |text: &str| Some(text.parse().expect("valid"));
        let router = RouterReport {
            is_ipv6: false,
            gateway: ip("192.168.1.1"),
            own: ip("192.168.1.2"),
            pcp: Support::Silent,
            natpmp: Support::Silent,
            upnp: Support::Refused("no".into()),
            external: ip("198.51.100.1"),
            double_nat: false,
            ends_early: false,
            not_needed: false,
            permanent: false,
        };
        let peer = PeerId::random();
        let forwarding = Forwarding::needed(&router).expect("a port to forward");
        let forwarding = Forwarding { tcp: Some(4001), udp: Some(4001), peer: Some(peer), ..forwarding };
        let relay = Picture { is_relay: true, ..picture(&[], &den) };
        says(&relay, &["others use this relay with --bootstrap /ip4/198.51.100.7/tcp/1"]);
        let of = |forwarding| Picture { forwarding: Some(forwarding), ..relay.clone() };
        let line = format!("--bootstrap /ip4/198.51.100.1/tcp/4001/p2p/{peer}");
        says(
            &of(forwarding.clone()),
            &["nobody outside", "192.168.1.1 forward TCP and UDP port 4001 to 192.168.1.2", &line],
        );
        says(&of(Forwarding { external: None, ..forwarding.clone() }), &["its external address"]);
        says(&of(Forwarding { is_double: true, ..forwarding }), &["no public address"]);
        let mapped = RouterReport { upnp: Support::Supported, ..router.clone() };
        assert!(Forwarding::needed(&mapped).is_none());
        assert!(Forwarding::needed(&RouterReport { not_needed: true, ..router }).is_none());
    }
}
