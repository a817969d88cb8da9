//! How peers find and reach each other: transports, relays, NAT traversal, discovery, connections and gossip.
//!
//! It may use `base`. It knows peers, addresses and topics, but nothing of rooms or commands: `engine/peering.rs` decides
//! which peers a node wants.

pub(crate) mod address;
mod circuit_limit;
pub(crate) mod connections;
pub(crate) mod discovery;
#[cfg(any(feature = "dns", feature = "mdns"))]
pub(crate) mod dns;
pub(crate) mod external_names;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(crate) mod gossip;
pub(crate) mod introduction;
pub(crate) mod limits;
pub(crate) mod named_hosts;
pub(crate) mod nat;
pub(crate) mod outward;
pub(crate) mod own_addresses;
pub(crate) mod protocols;
pub(crate) mod relay;
pub(crate) mod resolved;
pub(crate) mod scope;
pub(crate) mod server_name;
pub(crate) mod shares;
pub mod transport;
pub(crate) mod unread;

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

pub(crate) use self::circuit_limit::CircuitLimit;

/// The unspecified address of the same family.
pub(crate) fn unspecified(like: IpAddr) -> IpAddr {
    match like {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

/// The address in 4 or 16 bytes.
pub(crate) fn ip_from_bytes(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// A UDP socket on a free port, connected to an address. This sends nothing, but fails without a route.
pub(crate) fn connect_udp(to: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((unspecified(to.ip()), 0))?;
    socket.connect(to).map(|()| socket)
}

/// Gives an error one text for both forms. libp2p and rustls print some of the errors that they wrap with `{:?}`.
macro_rules! debug_as_display {
    ($error:ty) => {
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }
    };
}
use debug_as_display;
