//! Chooses the options with which a machine in another network can find this node.
//!
//! A pairing shows these options in the `warren pair` command that the user must run on the other machine. A
//! named host or peer is one that the configuration sets explicitly.

use libp2p::{Multiaddr, multiaddr::Protocol};
use warren_net::internal::{
    named_hosts::{HostKind, HostState, NamedHost},
    scope,
};

/// Maximum number of `--bootstrap` options. A person may have to type them, but a second one helps if the first
/// peer is not a relay.
const MAX_PEER_OPTIONS: usize = 2;

/// The places at which a node can be met.
#[derive(Clone, Copy, Default)]
pub(crate) struct Directions<'a> {
    /// The named hosts that the node relies on.
    pub named: &'a [NamedHost],
    /// The node's own addresses that work from other networks, including those through relays.
    pub open: &'a [Multiaddr],
    /// `None` while the mainline DHT is off. Otherwise the `--mainline-node` values, if the user gave any.
    pub mainline: Option<&'a [String]>,
}

impl Directions<'_> {
    /// Returns options such as `--bootstrap ADDRESS`, each with its value, and safe to paste into a shell.
    pub(crate) fn options(&self) -> Vec<String> {
        let mut options = self.named_peers(|state, addr| state == HostState::Up && is_public(addr));
        if options.is_empty() {
            // The node has found a relay by itself, or needs none.
            let first_hop =
                |addr: &Multiaddr| addr.iter().take_while(|part| *part != Protocol::P2pCircuit).collect();
            options.extend(self.open.iter().find_map(|addr| bootstrap_option(&first_hop(addr))));
        }
        // These options suffice if the mainline DHT is off, or if a relay is known to work. Otherwise the DHT
        // is offered too, and named peers that are private or still being dialled fill an empty list.
        let needs_no_dht = self.mainline.is_none() || self.has_proven_relay();
        if !options.is_empty() && needs_no_dht {
            return options;
        }
        if options.is_empty() {
            options = self.named_peers(|state, _| matches!(state, HostState::Up | HostState::Trying));
        }
        match self.mainline {
            Some(hosts) => options.extend(mainline_options(hosts)),
            // As a last resort, offer the peers that are down. One may come back while the pairing code is
            // valid.
            None if options.is_empty() => options = self.named_peers(|state, _| state == HostState::Down),
            None => {}
        }
        options
    }

    /// Whether one of this node's working addresses leads through a relay.
    fn has_proven_relay(&self) -> bool {
        self.open.iter().any(scope::is_circuit)
    }

    /// Returns the options for the named peers that `is_wanted` selects: relays first, one address per peer.
    fn named_peers(&self, is_wanted: fn(HostState, &Multiaddr) -> bool) -> Vec<String> {
        let mut options = Vec::new();
        let mut peers = Vec::new();
        for kind in [HostKind::Relay, HostKind::Bootstrap] {
            for host in self.named.iter().filter(|host| host.kind == kind) {
                let Ok(addr) = host.addr.parse() else { continue };
                let peer = scope::peer_of(&addr);
                let is_listed = peer.is_some() && peers.contains(&peer);
                if is_wanted(host.state, &addr)
                    && !is_listed
                    && let Some(option) = bootstrap_option(&addr)
                {
                    options.push(option);
                    peers.push(peer);
                }
            }
        }
        options.truncate(MAX_PEER_OPTIONS);
        options
    }
}

/// Returns the option with which another machine dials an address, or `None` if the address is useless there or
/// would need quotes in a shell.
pub fn bootstrap_option(addr: &Multiaddr) -> Option<String> {
    let text = addr.to_string();
    let is_own_machine = scope::ip_of(addr).is_some_and(|ip| ip.is_loopback())
        || text.split('/').any(|part| part == "localhost");
    (is_shell_safe(&text) && !is_own_machine && !scope::is_circuit(addr))
        .then(|| format!("--bootstrap {text}"))
}

/// Returns the options for the mainline DHT. A DHT that this node enters through `hosts` may be separate from
/// the public one, so the other machine needs those hosts, too.
fn mainline_options(hosts: &[String]) -> Vec<String> {
    let mut options = Vec::new();
    for host in hosts.iter().take(MAX_PEER_OPTIONS) {
        if is_shell_safe(host) {
            options.push(format!("--mainline-node {host}"));
        } else if is_shell_safe(&host.replace(['[', ']'], "")) {
            options.push(format!("--mainline-node '{host}'"));
        }
    }
    if options.is_empty() { vec!["--mainline".into()] } else { options }
}

/// Whether an address has a name or a public IP address.
fn is_public(addr: &Multiaddr) -> bool {
    scope::ip_of(addr).is_none_or(scope::is_public)
}

/// Whether a word needs no quotes in a shell.
fn is_shell_safe(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/.:-_%".contains(&byte))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use libp2p::PeerId;

    use super::*;

    const BY_NAME: &str = "/dns4/relay.example.net/tcp/4001";
    const IN_LAN: &str = "/ip4/192.168.1.9/tcp/4001";

    fn host(addr: &str, state: HostState) -> NamedHost {
        let kind = HostKind::Bootstrap;
        NamedHost { kind, addr: addr.into(), state, lasted: Duration::ZERO, cause: None, next_try: None }
    }

    fn line(named: &[NamedHost], open: &[&str], mainline: Option<&[String]>) -> String {
        let open: Vec<Multiaddr> = open.iter().map(|addr| addr.parse().expect("valid")).collect();
        Directions { named, open: &open, mainline }.options().join(" ")
    }

    #[test]
    fn a_relay_is_named_as_the_operator_wrote_it() {
        let wanted = format!("--bootstrap {BY_NAME}");
        for state in [HostState::Up, HostState::Trying, HostState::Down] {
            assert_eq!(line(&[host(BY_NAME, state)], &[], None), wanted, "{state:?}");
        }
        let several = [
            host("/ip4/203.0.113.9/tcp/1", HostState::Down),
            host(BY_NAME, HostState::Up),
            host(IN_LAN, HostState::Up),
        ];
        assert_eq!(line(&several, &[], None), wanted);
    }

    #[test]
    fn without_a_usable_name_the_reservation_or_the_open_port_is_named() {
        let relay = format!("/ip4/203.0.113.7/tcp/4001/p2p/{}", PeerId::random());
        let local = [host("/ip4/127.0.0.1/tcp/4001", HostState::Up)];
        for open in [&format!("{relay}/p2p-circuit"), &relay] {
            assert_eq!(line(&local, &[open], None), format!("--bootstrap {relay}"));
        }
        assert_eq!(line(&local, &[], None), "");
        assert_eq!(line(&[host("/dns4/a$(b)/tcp/1", HostState::Up)], &[], None), "");
    }

    #[test]
    fn the_dht_is_named_unless_a_relay_is_known_to_work() {
        let circuit = format!("/ip4/203.0.113.7/tcp/4001/p2p/{}/p2p-circuit", PeerId::random());
        let on = Some(&[][..]);
        assert_eq!(line(&[host(BY_NAME, HostState::Up)], &[&circuit], on), format!("--bootstrap {BY_NAME}"));
        assert_eq!(line(&[host(IN_LAN, HostState::Up)], &[], on), format!("--bootstrap {IN_LAN} --mainline"));
        assert_eq!(line(&[host(BY_NAME, HostState::Down)], &[], on), "--mainline");
        let hosts = ["dht.example.org:6881".into(), "[2001:db8::1]:1".into()];
        assert_eq!(
            line(&[], &[], Some(&hosts)),
            "--mainline-node dht.example.org:6881 --mainline-node '[2001:db8::1]:1'"
        );
    }
}
