//! Answers to the netlink dumps with which a process learns its addresses and routes; see rtnetlink(7).

use std::net::Ipv4Addr;

const LOOPBACK_INDEX: u32 = 1;
const ETHERNET_INDEX: u32 = 2;

/// Describes a machine with one interface beside the loopback, and a default route that has no gateway.
pub(super) fn answer(request: &[u8], ip: Ipv4Addr, prefix_bits: u8) -> Vec<u8> {
    let kind = request.get(4..6).map(|kind| u16::from_ne_bytes([kind[0], kind[1]]));
    let is_for_ipv6 = request.get(16) == Some(&(libc::AF_INET6 as u8));
    let network = Ipv4Addr::from_bits(ip.to_bits() & (u32::MAX << (32 - prefix_bits)));
    let mut messages = match kind {
        _ if is_for_ipv6 => Vec::new(),
        Some(libc::RTM_GETADDR) => {
            [address(Ipv4Addr::LOCALHOST, 8, LOOPBACK_INDEX), address(ip, prefix_bits, ETHERNET_INDEX)]
                .concat()
        }
        Some(libc::RTM_GETROUTE) => [route(Ipv4Addr::UNSPECIFIED, 0), route(network, prefix_bits)].concat(),
        _ => Vec::new(),
    };
    messages.extend(message(libc::NLMSG_DONE as u16, &[0; 4]));
    messages
}

fn address(ip: Ipv4Addr, prefix_bits: u8, interface: u32) -> Vec<u8> {
    let mut payload = vec![libc::AF_INET as u8, prefix_bits, 0, libc::RT_SCOPE_UNIVERSE];
    payload.extend(interface.to_ne_bytes());
    payload.extend(attribute(libc::IFA_ADDRESS, ip.octets()));
    payload.extend(attribute(libc::IFA_LOCAL, ip.octets()));
    message(libc::RTM_NEWADDR, &payload)
}

fn route(destination: Ipv4Addr, prefix_bits: u8) -> Vec<u8> {
    let mut payload = vec![libc::AF_INET as u8, prefix_bits, 0, 0];
    payload.extend([
        libc::RT_TABLE_MAIN,
        libc::RTPROT_BOOT,
        libc::RT_SCOPE_LINK,
        libc::RTN_UNICAST,
        0,
        0,
        0,
        0,
    ]);
    payload.extend(attribute(libc::RTA_DST, destination.octets()));
    payload.extend(attribute(libc::RTA_OIF, ETHERNET_INDEX.to_ne_bytes()));
    message(libc::RTM_NEWROUTE, &payload)
}

fn attribute(kind: u16, value: [u8; 4]) -> Vec<u8> {
    [&8_u16.to_ne_bytes()[..], &kind.to_ne_bytes(), &value].concat()
}

fn message(kind: u16, payload: &[u8]) -> Vec<u8> {
    let length = (size_of::<libc::nlmsghdr>() + payload.len()) as u32;
    let flags = libc::NLM_F_MULTI as u16;
    [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], payload].concat()
}
