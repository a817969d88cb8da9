//! What a tunnel asks of the kernel when a peer has a permission for a subnet: whether an address belongs to
//! another device, and the broadcast that wakes one.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

use crate::{
    engine::{api::Reason, settings::subnet::Subnet},
    net::{scope::Prefix, transport::local_networks},
};

/// The customary port of Wake-on-LAN.
const WAKE_PORT: u16 = 9;

/// Checks that packets to an address leave this machine, and go to a single device.
pub(crate) fn check_other_device(ip: IpAddr) -> Result<(), Reason> {
    // If this machine's addresses are unknown, any address may be one of them.
    let networks = local_networks().map_err(|_| Reason::ThisMachine)?;
    check_against(ip, &networks)?;
    // Routes can make further addresses local, or broadcast addresses. Connecting a UDP socket sends nothing.
    let any: IpAddr = if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let probe = UdpSocket::bind(SocketAddr::new(any, 0)).map_err(|_| Reason::Busy)?;
    match probe.connect(SocketAddr::new(ip, WAKE_PORT)).and_then(|()| probe.local_addr()) {
        Ok(source) if source.ip() == ip => Err(Reason::ThisMachine),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(Reason::Broadcast),
        _ => Ok(()),
    }
}

/// Does the part of [`check_other_device`] that needs only this machine's addresses and their prefix lengths.
fn check_against(ip: IpAddr, networks: &[(IpAddr, u8)]) -> Result<(), Reason> {
    let ip = ip.to_canonical();
    if ip.is_loopback() || ip.is_unspecified() {
        return Err(Reason::ThisMachine);
    }
    if ip.is_multicast() || ip == Ipv4Addr::BROADCAST {
        return Err(Reason::Broadcast);
    }
    for &(own, length) in networks {
        let network = Prefix::of(own, length);
        // A router also answers at the first address of its IPv6 networks (RFC 4291, section 2.6.1).
        let is_anycast = match (ip, own) {
            (IpAddr::V6(ip), IpAddr::V6(own)) if length < 127 => {
                ip.to_bits() == own.to_bits() & !(u128::MAX >> length)
            }
            _ => false,
        };
        if ip == own || is_anycast {
            return Err(Reason::ThisMachine);
        }
        if network.is_network_or_broadcast(ip) {
            return Err(Reason::Broadcast);
        }
    }
    Ok(())
}

/// Broadcasts a magic packet in each of this machine's IPv4 networks that one of `subnets` covers completely.
pub(super) fn wake(mac: [u8; 6], subnets: &[Subnet]) -> Result<(), Reason> {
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
    fn no_spelling_of_this_machine_is_another_device() {
        let networks = [(ip("192.168.1.1"), 24), (ip("192.168.1.2"), 24), (ip("fd00:1::1"), 64)];
        for (addresses, expected) in [
            ("192.168.1.20 192.168.9.1 ::ffff:192.168.1.20 fd00:1::20 fd00:2::", Ok(())),
            ("192.168.1.1 192.168.1.2 ::ffff:192.168.1.1 fd00:1::1 fd00:1::", Err(Reason::ThisMachine)),
            ("127.0.0.1 127.9.9.9 0.0.0.0 :: ::1 ::ffff:127.0.0.1 ::ffff:0.0.0.0", Err(Reason::ThisMachine)),
            ("192.168.1.255 192.168.1.0 255.255.255.255 224.0.0.1 ff02::1", Err(Reason::Broadcast)),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(check_against(ip(address), &networks), expected, "{address}");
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
