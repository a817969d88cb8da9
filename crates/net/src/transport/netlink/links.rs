//! Classifies the network interfaces by the routes that use them (`RTM_GETROUTE`).
//!
//! Callers can thereby prefer an interface that leads to a gateway over one without any other machine.

use std::io;

use super::{
    message::{attribute, messages, u32_at},
    routes::{RTA_GATEWAY, RTA_OIF, RTM_GETROUTE, RTM_NEWROUTE},
    socket::dump,
};

/// The use of an interface. The variants are sorted by importance, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinkUse {
    /// The interface leads to a gateway, such as a home's router.
    Gateway,
    /// The interface has a carrier.
    Connected,
    /// The interface has no carrier, like a bridge without containers.
    Unconnected,
}

/// `RTNH_F_LINKDOWN`, linux/rtnetlink.h.
const LINK_DOWN: u32 = 16;

/// Returns the index and the use of each interface that has a route. An interface may be listed several
/// times, with its most important use first. Blocks until the kernel answers, which takes some microseconds.
///
/// # Errors
/// Returns the socket's errors, such as `ETIMEDOUT` or `EAGAIN` if the kernel does not answer.
pub(crate) fn link_uses() -> io::Result<Vec<(u32, LinkUse)>> {
    Ok(uses(&dump(RTM_GETROUTE)?))
}

/// Returns the uses that a dump of routes shows, sorted and without duplicates.
pub(super) fn uses(dump: &[u8]) -> Vec<(u32, LinkUse)> {
    let routes = messages(dump).filter(|message| message.kind == RTM_NEWROUTE);
    let mut uses: Vec<_> = routes.filter_map(|route| use_of(route.payload)).collect();
    uses.sort_unstable();
    uses.dedup();
    uses
}

/// Parses a `struct rtmsg` and its attributes. Returns the route's interface and the use that it shows.
fn use_of(payload: &[u8]) -> Option<(u32, LinkUse)> {
    // The struct has 12 bytes, with `rtm_flags` at offset 8. `RTA_OIF` is the outgoing interface.
    let (header, attributes) = payload.split_first_chunk::<12>()?;
    let interface = u32_at(attribute(attributes, RTA_OIF)?, 0)?;
    let link = match u32_at(header, 8)? & LINK_DOWN {
        0 if attribute(attributes, RTA_GATEWAY).is_some() => LinkUse::Gateway,
        0 => LinkUse::Connected,
        _ => LinkUse::Unconnected,
    };
    Some((interface, link))
}

#[cfg(test)]
mod tests {
    use super::{
        super::message::{encoded_attribute, message},
        *,
    };

    fn route(interface: u32, flags: u32, gateway: Option<[u8; 4]>) -> Vec<u8> {
        let header = [&[2, 24, 0, 0, 254, 0, 0, 1][..], &flags.to_ne_bytes()].concat();
        let gateway = gateway.map(|ip| encoded_attribute(RTA_GATEWAY, &ip)).unwrap_or_default();
        let attributes = [encoded_attribute(RTA_OIF, &interface.to_ne_bytes()), gateway].concat();
        message(RTM_NEWROUTE, 0, &[header, attributes].concat())
    }

    #[test]
    fn an_interface_has_its_most_important_use_first() {
        let gateway = Some([192, 0, 2, 1]);
        let dump = [route(3, 0, None), route(4, LINK_DOWN, gateway), route(3, 0, gateway), route(5, 0, None)];
        let expected = [
            (3, LinkUse::Gateway),
            (3, LinkUse::Connected),
            (4, LinkUse::Unconnected),
            (5, LinkUse::Connected),
        ];
        assert_eq!(uses(&dump.concat()), expected);
        assert_eq!(uses(&dump.concat()[..20]), []);
    }
}
