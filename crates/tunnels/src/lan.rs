//! Checks that an address in a subnet belongs to another device, and sends the broadcast that wakes a device.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use warren_model::Subnet;
use warren_net::internal::{
    scope::{Prefix, is_local},
    transport::{
        local_networks,
        netlink::routes::{Destination, destination},
    },
};

use crate::channel::Reason;

/// The customary port of Wake-on-LAN.
const WAKE_PORT: u16 = 9;

/// Checks that packets to an address leave this machine, and go to a single device.
pub(crate) fn check_other_device(ip: IpAddr) -> Result<(), Reason> {
    match destination(ip) {
        Ok(Destination::OtherMachine) => Ok(()),
        Ok(Destination::ThisMachine) => Err(Reason::ThisMachine),
        Ok(Destination::Group) => Err(Reason::Broadcast),
        Err(_) => Err(Reason::Unreachable),
    }
}

/// Whether the kernel delivers packets for an address to this machine.
pub fn is_own(ip: IpAddr) -> bool {
    check_other_device(ip) == Err(Reason::ThisMachine)
}

/// Returns this machine's private addresses. In another network, each of them means another machine.
pub(crate) fn own_private_addresses() -> Vec<IpAddr> {
    let mut addresses = Vec::from_iter(local_networks().unwrap_or_default().into_iter().map(|(ip, _)| ip));
    addresses.retain(|ip| is_local(*ip) && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()));
    addresses
}

/// Refuses a permission for a single address at which there can be no other device.
pub fn check_permission(subnet: &Subnet) -> Result<(), String> {
    let Some(ip) = subnet.host() else { return Ok(()) };
    if is_own(ip) {
        return Err(format!(
            "'{subnet}' is this machine, which no subnet includes; name each port, as 22 or {}",
            SocketAddr::new(ip, 80)
        ));
    }
    let mut networks =
        local_networks().unwrap_or_default().into_iter().map(|(own, length)| Prefix::of(own, length));
    match networks.find(|network| network.is_network_or_broadcast(ip)) {
        Some(network) => {
            Err(format!("'{subnet}' is not the address of a device; write {network} for all of them"))
        }
        None => Ok(()),
    }
}

/// Broadcasts a magic packet in each of this machine's IPv4 networks that one of `subnets` covers completely.
pub(crate) fn wake(mac: [u8; 6], subnets: &[Subnet]) -> Result<(), Reason> {
    let packet = [vec![0xff; 6], mac.repeat(16)].concat();
    let send = |own: IpAddr, broadcast: IpAddr| {
        let socket = UdpSocket::bind(SocketAddr::new(own, 0))?;
        socket.set_broadcast(true)?;
        socket.set_nonblocking(true)?;
        socket.send_to(&packet, SocketAddr::new(broadcast, WAKE_PORT))
    };
    let mut result = Err(Reason::Denied);
    for (own, length) in local_networks().map_err(|_| Reason::Unreachable)? {
        if let Some(broadcast) = permitted_broadcast(own, length, subnets) {
            let sent = send(own, broadcast).map(drop).map_err(|_| Reason::Unreachable);
            result = result.or(sent);
        }
    }
    result
}

/// Returns the broadcast address of a network of this machine, if one of `subnets` covers all of that network.
fn permitted_broadcast(own: IpAddr, length: u8, subnets: &[Subnet]) -> Option<IpAddr> {
    // Networks of one or two addresses have no broadcast (RFC 3021).
    let (IpAddr::V4(own), 0..31) = (own, length) else { return None };
    let host_bits = u32::MAX >> length;
    let first = Ipv4Addr::from_bits(own.to_bits() & !host_bits).into();
    let last = Ipv4Addr::from_bits(own.to_bits() | host_bits).into();
    let covers = |subnet: &Subnet| subnet.network().contains(first) && subnet.network().contains(last);
    (!own.is_loopback() && subnets.iter().any(covers)).then_some(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn no_spelling_of_loopback_or_of_a_group_is_another_device() {
        for (addresses, expected) in [
            ("127.0.0.1 127.9.9.9 0.0.0.0 :: ::1 ::ffff:127.0.0.1 ::ffff:0.0.0.0", Reason::ThisMachine),
            ("255.255.255.255 ::ffff:255.255.255.255 224.0.0.1 ff02::1", Reason::Broadcast),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(check_other_device(ip(address)), Err(expected), "{address}");
            }
        }
    }

    #[test]
    fn waking_needs_a_permission_for_the_whole_network() {
        let broadcast = |own, length, subnet: &str| {
            permitted_broadcast(ip(own), length, &[subnet.parse().expect("a subnet")])
        };
        for subnet in ["192.168.1.0/24", "192.168.0.0/16:3389"] {
            assert_eq!(broadcast("192.168.1.1", 24, subnet), Some(ip("192.168.1.255")));
        }
        for subnet in ["192.168.1.0/25", "192.168.1.128/25", "192.168.1.255", "192.168.2.0/24", "::/0"] {
            assert_eq!(broadcast("192.168.1.1", 24, subnet), None, "{subnet}");
        }
        assert_eq!(broadcast("127.0.0.1", 8, "0.0.0.0/0"), None);
        assert_eq!(broadcast("10.0.0.1", 32, "0.0.0.0/0"), None);
    }
}
