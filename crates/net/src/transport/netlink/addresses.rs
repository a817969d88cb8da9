//! Lists and watches the IP addresses of this machine.
//!
//! [`Watch`] requests a dump, which is netlink's full list (`RTM_GETADDR`), and then follows the kernel's
//! notifications of changes. [`Addresses`] turns both kinds of messages into [`Event`]s.

use std::{
    collections::VecDeque,
    io,
    net::IpAddr,
    task::{Context, Poll},
};

use warren_base::flat::FlatSet;

use super::{
    message::{ADDRESS_GROUPS, Message, attribute, encoded_attribute, message, messages, u32_at},
    socket::{Subscription, dump},
    values::Assignment,
    without,
};
use crate::ip_from_bytes;

/// A change of this machine's interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The machine has an address that it did not have, on any interface, and peers may use it from now on.
    Up(IpAddr),
    /// The last interface with this address has lost it, or the address is deprecated: peers should not use it any more.
    Down(IpAddr),
    /// An interface has an address, deprecated or not. Comes before [`Event::Up`].
    Assigned(Assignment),
    /// An interface has lost an address.
    Removed(Assignment),
    /// The interface with this index has gained a carrier. Reported only by [`Watch::with_links`]. It is also
    /// reported once for an interface that was connected from the start.
    LinkUp(u32),
}

/// Watches the addresses of this machine: first reports the existing ones, then changes.
pub(crate) struct Watch {
    changes: Subscription,
    /// Whether changes were missed. If so, a dump replaces the known addresses as soon as no more
    /// notifications wait to be read.
    is_outdated: bool,
    addresses: Addresses,
}

impl Watch {
    /// Watches addresses.
    pub(crate) fn new() -> io::Result<Self> {
        Self::watching(ADDRESS_GROUPS)
    }

    /// Watches addresses and links: an address may stay when the cable is unplugged.
    pub(crate) fn with_links() -> io::Result<Self> {
        Self::watching(ADDRESS_GROUPS | RTMGRP_LINK)
    }

    fn watching(groups: u32) -> io::Result<Self> {
        let changes = Subscription::new(groups)?;
        Ok(Watch { changes, is_outdated: true, addresses: Addresses::default() })
    }

    /// Polls for the next event. No events follow an error.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Event>> {
        loop {
            if let Some(event) = self.addresses.events.pop_front() {
                return Poll::Ready(Ok(event));
            }
            match self.changes.poll(cx)? {
                Poll::Ready(Some(changes)) => self.addresses.update(&changes),
                // Notifications were lost.
                Poll::Ready(None) => self.is_outdated = true,
                Poll::Pending if self.is_outdated => {
                    self.addresses.replace(&dump_addresses()?);
                    self.is_outdated = false;
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// Returns the current addresses of this machine, each with its prefix length. Blocks until the kernel
/// answers, which takes some microseconds.
///
/// # Errors
/// Returns the socket's errors, such as `ETIMEDOUT` or `EAGAIN` if the kernel does not answer.
pub fn local_networks() -> io::Result<Vec<(IpAddr, u8)>> {
    let listed = listed(&dump_addresses()?);
    Ok(listed.iter().map(|assigned| (assigned.ip, assigned.prefix)).collect())
}

/// Returns the addresses of all interfaces, or none if the kernel does not answer.
pub(crate) fn assignments() -> Vec<Assignment> {
    listed(&dump_addresses().unwrap_or_default()).iter().copied().collect()
}

/// Returns the index of an interface that has the address `ip`.
pub(crate) fn interface_of(ip: IpAddr) -> Option<u32> {
    assignments().iter().find(|assigned| assigned.ip == ip).map(|assigned| assigned.index)
}

/// Returns all addresses as netlink messages. If netlink fails, the messages are built from the addresses
/// that the module [`without`] finds without netlink.
fn dump_addresses() -> io::Result<Vec<u8>> {
    dump(RTM_GETADDR).or_else(|error| {
        let known = without::addresses().ok_or(error)?;
        Ok(known.iter().flat_map(|(entry, flags)| encoded(entry, *flags)).collect())
    })
}

/// Builds the `RTM_NEWADDR` message for an address with these flags.
pub(super) fn encoded(entry: &Assignment, flags: u8) -> Vec<u8> {
    // AF_INET and AF_INET6 of Linux.
    let (family, ip) = match entry.ip {
        IpAddr::V4(ip) => (2, ip.octets().to_vec()),
        IpAddr::V6(ip) => (10, ip.octets().to_vec()),
    };
    // `struct ifaddrmsg`: family, prefix length, flags, scope and interface index.
    let header = [&[family, entry.prefix, flags, 0][..], &entry.index.to_ne_bytes()].concat();
    message(RTM_NEWADDR, 0, &[header, encoded_attribute(IFA_ADDRESS, &ip)].concat())
}

// linux/rtnetlink.h, linux/if_addr.h, linux/if.h.
const RTM_NEWLINK: u16 = 16;
const RTM_DELLINK: u16 = 17;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const RTM_GETADDR: u16 = 22;
const RTMGRP_LINK: u32 = 0x001;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_F_OPTIMISTIC: u8 = 0x04;
const IFA_F_DADFAILED: u8 = 0x08;
const IFA_F_DEPRECATED: u8 = 0x20;
const IFA_F_TENTATIVE: u8 = 0x40;
const IFF_UP_AND_RUNNING: u32 = 0x041;

/// How far an address can be used (RFC 4862, section 2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lifecycle {
    Preferred,
    /// The address can be listened on and existing connections continue, but new connections should use
    /// another address. This happens after the home's prefix has changed, and to addresses that the
    /// administrator excludes from outbound connections.
    Deprecated,
    /// The interface has lost the address, or duplicate address detection is still running or has failed.
    Unusable,
}

/// The addresses and links that the kernel's messages describe. It does no I/O: it parses bytes and queues
/// events.
#[derive(Default)]
struct Addresses {
    /// The addresses that are preferred or deprecated.
    known: FlatSet<Assignment>,
    /// The subset of `known` that is deprecated.
    deprecated: FlatSet<Assignment>,
    /// The indices of the interfaces that are known to have a carrier.
    running: Vec<u32>,
    events: VecDeque<Event>,
}

impl Addresses {
    /// Applies the kernel's messages about addresses and links.
    fn update(&mut self, changes: &[u8]) {
        for Message { kind, payload, .. } in messages(changes) {
            match kind {
                RTM_NEWADDR => {
                    if let Some((entry, lifecycle)) = assignment(payload) {
                        self.set(entry, lifecycle);
                    }
                }
                RTM_DELADDR => {
                    if let Some((entry, _)) = assignment(payload) {
                        self.set(entry, Lifecycle::Unusable);
                    }
                }
                RTM_NEWLINK | RTM_DELLINK => self.on_link_message(kind, payload),
                _ => {}
            }
        }
    }

    /// Applies a dump, and removes the known addresses that it does not list.
    fn replace(&mut self, dump: &[u8]) {
        self.update(dump);
        let listed = listed(dump);
        let gone: Vec<Assignment> =
            self.known.iter().filter(|entry| !listed.contains(entry)).copied().collect();
        for entry in gone {
            self.set(entry, Lifecycle::Unusable);
        }
    }

    /// Records the state of an address, and queues the events that follow from the change.
    fn set(&mut self, entry: Assignment, lifecycle: Lifecycle) {
        let was_up = self.is_up(entry.ip);
        if lifecycle == Lifecycle::Deprecated {
            self.deprecated.insert(entry);
        } else {
            self.deprecated.remove(&entry);
        }
        if lifecycle == Lifecycle::Unusable {
            if self.known.remove(&entry) {
                self.events.push_back(Event::Removed(entry));
            }
        } else if self.known.insert(entry) {
            self.events.push_back(Event::Assigned(entry));
        }
        match (was_up, self.is_up(entry.ip)) {
            (false, true) => self.events.push_back(Event::Up(entry.ip)),
            (true, false) => self.events.push_back(Event::Down(entry.ip)),
            _ => {}
        }
    }

    /// Whether any interface has the address without it being deprecated.
    fn is_up(&self, ip: IpAddr) -> bool {
        self.known.iter().any(|assigned| assigned.ip == ip && !self.deprecated.contains(assigned))
    }

    /// Handles a message about a link, whose payload is a `struct ifinfomsg`. Links are not dumped at the
    /// start: callers assume that all are connected.
    fn on_link_message(&mut self, kind: u16, payload: &[u8]) {
        let (Some(index), Some(flags)) = (u32_at(payload, 4), u32_at(payload, 8)) else { return };
        let is_running = kind != RTM_DELLINK && flags & IFF_UP_AND_RUNNING == IFF_UP_AND_RUNNING;
        if !is_running {
            self.running.retain(|running| *running != index);
        } else if !self.running.contains(&index) {
            self.running.push(index);
            self.events.push_back(Event::LinkUp(index));
        }
    }
}

/// Returns the usable addresses in a dump.
pub(super) fn listed(dump: &[u8]) -> FlatSet<Assignment> {
    let addresses = messages(dump).filter(|message| message.kind == RTM_NEWADDR);
    let assigned = addresses.filter_map(|message| assignment(message.payload));
    assigned.filter(|(_, lifecycle)| *lifecycle != Lifecycle::Unusable).map(|(entry, _)| entry).collect()
}

/// Parses a `struct ifaddrmsg` and its attributes.
fn assignment(payload: &[u8]) -> Option<(Assignment, Lifecycle)> {
    let (header, attributes) = payload.split_first_chunk::<8>()?;
    // On a point-to-point link IFA_ADDRESS is the remote end, and only IFA_LOCAL is ours.
    let remote = attribute(attributes, IFA_ADDRESS);
    let own = attribute(attributes, IFA_LOCAL).or(remote)?;
    let ip = ip_from_bytes(own)?;
    let is_point_to_point = remote.is_some_and(|remote| remote != own);
    // The header has the family, the prefix length, the flags and the scope, and then the interface index.
    let [_, prefix_len, flags, ..] = *header;
    let prefix = if is_point_to_point { 8 * own.len() as u8 } else { prefix_len };
    Some((Assignment { ip, index: u32_at(header, 4)?, prefix }, lifecycle(ip, flags)))
}

/// Derives the state of an address from its flags. An IPv4 address is always preferred, since its lifetime
/// matters only to the DHCP client.
fn lifecycle(ip: IpAddr, flags: u8) -> Lifecycle {
    match flags {
        _ if ip.is_ipv4() => Lifecycle::Preferred,
        _ if flags & IFA_F_DADFAILED != 0 => Lifecycle::Unusable,
        // RFC 4429: an optimistic address may be used during duplicate address detection.
        _ if flags & (IFA_F_TENTATIVE | IFA_F_OPTIMISTIC) == IFA_F_TENTATIVE => Lifecycle::Unusable,
        _ if flags & IFA_F_DEPRECATED != 0 => Lifecycle::Deprecated,
        _ => Lifecycle::Preferred,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LAN: [u8; 4] = [192, 0, 2, 1];
    const WAN: [u8; 4] = [198, 51, 100, 7];
    const FAR: [u8; 4] = [203, 0, 113, 9];

    fn address(kind: u16, index: u32, attributes: &[(u16, [u8; 4])]) -> Vec<u8> {
        // The family is AF_INET.
        let mut payload = vec![2u8, 24, 0, 0];
        payload.extend(index.to_ne_bytes());
        payload.extend(attributes.iter().flat_map(|(kind, ip)| encoded_attribute(*kind, ip)));
        message(kind, 0, &payload)
    }

    /// The events of these messages for the machine as a whole.
    fn machine_events(addresses: &mut Addresses, messages: &[Vec<u8>]) -> Vec<Event> {
        addresses.update(&messages.concat());
        let is_of_all = |event: &Event| matches!(event, Event::Up(_) | Event::Down(_));
        addresses.events.drain(..).filter(is_of_all).collect()
    }

    /// The events of these messages for each interface.
    fn interface_events(addresses: &mut Addresses, messages: &[Vec<u8>]) -> Vec<Event> {
        addresses.update(&messages.concat());
        addresses.events.drain(..).filter(|event| !matches!(event, Event::Up(_) | Event::Down(_))).collect()
    }

    #[test]
    fn an_address_is_up_until_its_last_interface_loses_it() {
        let [one, two] = [1, 2].map(|index| address(RTM_NEWADDR, index, &[(IFA_ADDRESS, LAN)]));
        let [one_gone, two_gone] = [1, 2].map(|index| address(RTM_DELADDR, index, &[(IFA_ADDRESS, LAN)]));
        let mut addresses = Addresses::default();
        for (messages, events) in [
            (vec![one.clone()], vec![Event::Up(LAN.into())]),
            (vec![one, two], vec![]),
            (vec![one_gone], vec![]),
            (vec![two_gone.clone()], vec![Event::Down(LAN.into())]),
            (vec![two_gone], vec![]),
        ] {
            assert_eq!(machine_events(&mut addresses, &messages), events);
        }
    }

    #[test]
    fn each_interface_has_its_own_addresses() {
        let assigned = |index, prefix| Assignment { ip: LAN.into(), index, prefix };
        let [one, two] = [1, 2].map(|index| address(RTM_NEWADDR, index, &[(IFA_ADDRESS, LAN)]));
        let gone = address(RTM_DELADDR, 1, &[(IFA_ADDRESS, LAN)]);
        let remote = address(RTM_NEWADDR, 3, &[(IFA_ADDRESS, FAR), (IFA_LOCAL, LAN)]);
        let events = interface_events(&mut Addresses::default(), &[one, two, gone, remote]);
        let [one, two, alone] = [assigned(1, 24), assigned(2, 24), assigned(3, 32)];
        let expected =
            [Event::Assigned(one), Event::Assigned(two), Event::Removed(one), Event::Assigned(alone)];
        assert_eq!(events, expected);
    }

    #[test]
    fn a_link_is_up_when_it_is_connected() {
        let link = |kind, flags: u32| {
            let payload = [&[0; 4][..], &7u32.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 4]].concat();
            message(kind, 0, &payload)
        };
        let [up, running] = [0x1, IFF_UP_AND_RUNNING].map(|flags| link(RTM_NEWLINK, flags));
        let gone = link(RTM_DELLINK, IFF_UP_AND_RUNNING);
        let mut addresses = Addresses::default();
        for (messages, ups) in [
            (vec![up.clone(), running.clone(), running.clone()], 1),
            (vec![up, running.clone()], 1),
            (vec![running.clone()], 0),
            (vec![gone, running], 1),
        ] {
            assert_eq!(interface_events(&mut addresses, &messages), vec![Event::LinkUp(7); ups]);
        }
    }

    #[test]
    fn the_remote_end_of_a_link_is_not_ours() {
        let link = address(RTM_NEWADDR, 3, &[(IFA_ADDRESS, FAR), (IFA_LOCAL, WAN)]);
        assert_eq!(machine_events(&mut Addresses::default(), &[link]), [Event::Up(WAN.into())]);
    }

    #[test]
    fn a_dump_finds_what_was_missed() {
        let [lan, wan] = [LAN, WAN].map(|ip| address(RTM_NEWADDR, 1, &[(IFA_ADDRESS, ip)]));
        let mut addresses = Addresses::default();
        addresses.replace(&lan);
        addresses.replace(&wan);
        let [lan, wan] = [LAN, WAN].map(|ip| Assignment { ip: ip.into(), index: 1, prefix: 24 });
        let gained = [lan, wan].map(|entry| [Event::Assigned(entry), Event::Up(entry.ip)]);
        let lost = [Event::Removed(lan), Event::Down(lan.ip)];
        assert_eq!(addresses.events, [gained.concat(), lost.to_vec()].concat());
    }

    #[test]
    fn an_ipv6_address_is_up_while_it_is_preferred() {
        let ip: std::net::Ipv6Addr = "2001:db8::7".parse().expect("an address");
        let with = |flags: u8| {
            // The family is AF_INET6.
            let header = [&[10, 64, flags, 0][..], &1u32.to_ne_bytes()].concat();
            message(RTM_NEWADDR, 0, &[header, encoded_attribute(IFA_ADDRESS, &ip.octets())].concat())
        };
        let entry = Assignment { ip: ip.into(), index: 1, prefix: 64 };
        let [assigned, removed] = [Event::Assigned(entry), Event::Removed(entry)];
        let [up, down] = [Event::Up(entry.ip), Event::Down(entry.ip)];
        let tentative = IFA_F_TENTATIVE;
        let mut addresses = Addresses::default();
        for (flags, events) in [
            (tentative, vec![]),
            (0x80, vec![assigned, up]),
            (0x80 | IFA_F_DEPRECATED, vec![down]),
            (0x80, vec![up]),
            (tentative | IFA_F_DADFAILED, vec![removed, down]),
            (tentative | IFA_F_OPTIMISTIC, vec![assigned, up]),
        ] {
            addresses.update(&with(flags));
            assert_eq!(addresses.events.drain(..).collect::<Vec<_>>(), events, "{flags:#x}");
        }
        let is_listed = |flags| listed(&with(flags)).contains(&entry);
        assert!(!is_listed(tentative) && is_listed(IFA_F_DEPRECATED));
    }

    #[test]
    fn the_kernel_lists_this_machines_addresses() {
        let begun = std::time::Instant::now();
        let addresses = local_networks().expect("the kernel answers");
        println!("{} addresses in {:?}", addresses.len(), begun.elapsed());
        // A machine without a loopback address has no network.
        if !addresses.is_empty() {
            assert!(addresses.contains(&([127, 0, 0, 1].into(), 8)), "{addresses:?}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read(bytes: Vec<u8>, cut: prop::sample::Index, flip: prop::sample::Index) {
            let mut addresses = Addresses::default();
            addresses.update(&bytes);
            let mut real = address(RTM_NEWADDR, 1, &[(IFA_LOCAL, LAN), (IFA_ADDRESS, FAR)]);
            addresses.replace(&real[..cut.index(real.len())]);
            let flip = flip.index(real.len() * 8);
            real[flip / 8] ^= 1 << (flip % 8);
            addresses.replace(&real);
        }
    }
}
