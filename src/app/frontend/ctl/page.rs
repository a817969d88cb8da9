//! Implements `warren page`, which prints an HTML file with which a browser joins a room of this node.

use libp2p::Multiaddr;
use warren_base::files::durable;
use warren_model::{Role, error_stream::print_error};
use warren_net::internal::scope;

use super::{CtlError, connect, invitation, print};
use crate::app::{
    cli::Page,
    frontend::{
        json::{Object, Reading},
        peer_page::PeerPage,
    },
};

/// The warning for a page whose addresses are not reachable from other networks.
const LOCAL_ONLY: &str = "this file works only in this network: the node knows of no open port and no public relay, and a \
                          browser cannot use the mainline DHT; for a friend elsewhere, give the node --bootstrap RELAY, or forward its UDP port";

/// Prints the browser client, configured with the node's addresses and an invitation.
pub(crate) fn print_page(args: Page) -> Result<(), CtlError> {
    let room = args.room.as_deref().map(warren_model::Room::read).transpose()?;
    let page = PeerPage::load().map_err(CtlError::Failed)?;
    let mut client = connect(args.control)?;
    let status = client.ask(&Object::command("status"))?.value;
    let addrs = status.texts("browsers");
    if addrs.is_empty() {
        return Err(CtlError::Failed(
            "the node has no address that a browser can dial; see 'warren status'".into(),
        ));
    }
    if !addrs.iter().any(|addr| addr.contains("/webtransport")) {
        print_error(
            "the node offers no WebTransport, so this page cannot connect from a saved file; see 'warren status'",
        );
    }
    let nat = client.ask(&Object::command("nat"))?.value;
    let is_confirmed_reachable = ["reachable", "partly"].contains(&nat.text("verdict"));
    let peer = status.text("peerId");
    let listening = status.texts("listening");
    if !addrs.iter().any(|addr| is_reachable_from_outside(addr, peer, &listening, is_confirmed_reachable)) {
        print_error(LOCAL_ONLY);
    }
    let role = args.private.then_some(Role::Member);
    let answer = invitation(&mut client, room, role, None, Default::default())?.value;
    print(page.configured(&addrs, Some(answer.text("invitation"))).trim_end())?;
    // If this has created a private room, show the secret code with which its owner can regain it.
    super::show_code_if_new(&mut client, role, answer.text("room"), &answer)?;
    // The output is usually a file, perhaps on a USB stick that is unplugged next.
    durable::sync(std::io::stdout()).map_err(CtlError::Stdio)
}

/// Whether a browser in another network can reach the node `peer` through the address `text`.
///
/// A UDP port that only STUN has seen is behind a NAT, and home routers block incoming IPv6 connections. Such
/// addresses count only if AutoNAT has confirmed that the node is reachable (`is_confirmed_reachable`).
fn is_reachable_from_outside(
    text: &str,
    peer: &str,
    listening: &[&str],
    is_confirmed_reachable: bool,
) -> bool {
    let Ok(addr) = text.parse::<Multiaddr>() else { return false };
    // A WebTransport address that matches none of the node's `listening` addresses is one that only STUN has
    // seen. Addresses of other transports pass this test.
    let is_own_or_mapped = text
        .split_once("/webtransport")
        .is_none_or(|(quic, _)| listening.iter().any(|listener| listener.starts_with(quic)));
    // An address that ends with another peer ID is that of a relay.
    let is_relay = !text.ends_with(peer);
    // An address with a host name is assumed to be reachable.
    let Some(ip) = scope::ip_of(&addr) else { return true };
    let is_open_ipv4 = ip.is_ipv4() && is_own_or_mapped;
    scope::is_public(ip) && (is_confirmed_reachable || is_relay || is_open_ipv4)
}

#[cfg(test)]
mod tests {
    use libp2p::PeerId;

    use super::is_reachable_from_outside;

    #[test]
    fn only_some_addresses_serve_a_friend_elsewhere() {
        let [own, relay] = [(); 2].map(|()| PeerId::random().to_string());
        for (host, peer, is_confirmed_reachable, wanted) in [
            ("ip4/192.168.1.2", &own, true, false),
            ("ip4/192.168.1.3", &relay, false, false),
            ("ip4/203.0.113.1", &own, false, true),
            ("ip4/203.0.113.2", &own, false, false),
            ("ip4/203.0.113.2", &own, true, true),
            ("ip4/203.0.113.2", &relay, false, true),
            ("ip6/2001:db8::1", &own, false, false),
            ("dns/example.org", &own, false, true),
        ] {
            let addr = format!("/{host}/udp/1/quic-v1/webtransport/p2p/{peer}");
            assert_eq!(
                is_reachable_from_outside(
                    &addr,
                    &own,
                    &["/ip4/203.0.113.1/udp/1/quic-v1"],
                    is_confirmed_reachable
                ),
                wanted,
                "{addr}"
            );
        }
    }
}
