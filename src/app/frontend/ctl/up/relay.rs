//! Turns the public name in `warren up --relay-members NAME` into the addresses of a family's relay.

use std::net::{Ipv6Addr, UdpSocket};

use libp2p::{Multiaddr, multiaddr::Protocol};
use warren_engine::settings::transports::everywhere;
use warren_net::internal::transport::TransportSet;

use super::super::{CtlError, address};

/// The addresses at which a family's relay listens, and those that it announces.
#[derive(Default)]
pub(super) struct RelayAddresses {
    pub(super) port: u16,
    pub(super) listen: Vec<String>,
    pub(super) external: Vec<String>,
}

impl RelayAddresses {
    /// Parses a DNS name or an IP address, with an optional port. The relay uses that port for TCP and for QUIC.
    pub(super) fn parse(word: &str) -> Result<Self, CtlError> {
        let addr = address(word.into())?;
        let mut parts = addr.iter();
        let (Some(host), Some(Protocol::Tcp(port) | Protocol::Udp(port))) = (parts.next(), parts.next())
        else {
            return Err(CtlError::Usage(format!(
                "'{word}' is not like home.example.net or home.example.net:4001"
            )));
        };
        let host = Multiaddr::empty().with(host);
        // A node does not start if it cannot listen at an address that its configuration names.
        let has_ipv6 = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
        let listen = everywhere(port, None, has_ipv6, TransportSet::All);
        Ok(RelayAddresses {
            port,
            listen: listen.iter().map(ToString::to_string).collect(),
            external: vec![format!("{host}/tcp/{port}"), format!("{host}/udp/{port}/quic-v1")],
        })
    }

    /// Whether one of the addresses at which a node listens has the relay's port.
    pub(super) fn is_port_among(&self, listen: &[Multiaddr]) -> bool {
        let is_port = |part| matches!(part, Protocol::Tcp(port) | Protocol::Udp(port) if port == self.port);
        listen.iter().flatten().any(is_port)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_relay_announces_its_name_at_one_port(name in "[a-z]{1,9}\\.example\\.net", port in 1_u16..) {
            let relay = RelayAddresses::parse(&format!("{name}:{port}")).expect("a valid name");
            prop_assert_eq!(relay.port, port);
            let expected = [format!("/dns/{name}/tcp/{port}"), format!("/dns/{name}/udp/{port}/quic-v1")];
            prop_assert_eq!(relay.external, expected);
        }
    }
}
