//! Lists the IPv4 default routes of this machine, and watches for events that may change them.
//!
//! Those events are changes of addresses, routes and carriers (whether an interface has a link), and router
//! advertisements. `nat::uplinks` uses this module to choose among several uplinks, and to find a NAT64.

use std::{
    io,
    task::{Context, Poll, ready},
};

use warren_base::logs;

use super::{
    message::{ADDRESS_GROUPS, attribute, messages, u32_at},
    routes::{AF_INET, ROUTE_GROUPS, RTA_OIF, RTM_GETROUTE, RTM_NEWROUTE, default_route},
    socket::{Subscription, collect},
};
use crate::{ip_from_bytes, scope::Prefix, transport::limits};

// linux/rtnetlink.h.
/// `RTNLGRP_LINK` and `RTNLGRP_ND_USEROPT`.
const OTHER_GROUPS: u32 = 1 | 1 << 19;
const RTM_NEWLINK: u16 = 16;
const IFLA_WIRELESS: u16 = 11;
const RTM_NEWNDUSEROPT: u16 = 68;
const RTA_DST: u16 = 1;
const RTNH_F_LINKDOWN: u32 = 16;

/// The IPv4 routes of this machine.
#[derive(Default)]
pub(crate) struct Routes {
    /// The interface index of each default route in the main table, and whether the interface has a carrier.
    /// The kernel lists the best route first.
    pub(crate) defaults: Vec<(u32, bool)>,
    /// The destinations of the other routes, of all tables.
    pub(crate) routed: Vec<Prefix>,
}

/// Returns the IPv4 routes. The result is empty if the kernel does not list them, or has more than
/// [`limits::UPLINK_ROUTES`].
pub(crate) fn routes() -> Routes {
    let dump = collect(RTM_GETROUTE, AF_INET, |dump: &mut Routes, part| {
        for route in messages(part).filter(|message| message.kind == RTM_NEWROUTE) {
            dump.add(route.payload);
        }
    });
    match dump {
        Ok(dump) if dump.routed.len() <= limits::UPLINK_ROUTES => dump,
        _ => {
            logs::debug!("the kernel chooses the uplink: its routes are unknown, or too many");
            Routes::default()
        }
    }
}

impl Routes {
    /// Parses a `struct rtmsg` and its attributes, and adds the route. Returns `None` if a needed field is
    /// missing.
    fn add(&mut self, payload: &[u8]) -> Option<()> {
        // In the header, byte 1 is the prefix length of the destination, and the flags are at offset 8.
        let (header, attributes) = payload.split_first_chunk::<12>()?;
        if default_route(AF_INET, payload).is_some() {
            let interface = u32_at(attribute(attributes, RTA_OIF)?, 0)?;
            let has_carrier = u32_at(header, 8)? & RTNH_F_LINKDOWN == 0;
            self.defaults.push((interface, has_carrier));
        } else if self.routed.len() <= limits::UPLINK_ROUTES {
            // One entry beyond the limit is kept, by which `routes` sees that there are too many.
            let destination = ip_from_bytes(attribute(attributes, RTA_DST)?)?;
            self.routed.push(Prefix::of(destination, header[1]));
        }
        Some(())
    }
}

/// Reports that the uplinks may have changed.
pub(crate) struct Changes(Subscription);

impl Changes {
    pub(crate) fn new() -> io::Result<Self> {
        Subscription::new(ADDRESS_GROUPS | ROUTE_GROUPS | OTHER_GROUPS).map(Self)
    }

    /// Returns `Ready` after a change. No changes are reported after an error.
    ///
    /// `is_uplink` returns whether the interface with an index is an uplink. `on_option` is called with each
    /// option of a router advertisement that the kernel passes on (PREF64 since Linux 5.7), and returns
    /// whether the option is a change.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        is_uplink: &dyn Fn(u32) -> bool,
        on_option: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Poll<io::Result<()>> {
        // Lost notifications (`None`) count as a change.
        while let Some(reports) = ready!(self.0.poll(cx))? {
            if has_change(&reports, is_uplink, on_option) {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Whether any of these notifications may affect the uplinks. Passes all options of router advertisements to
/// `on_option`.
fn has_change(
    reports: &[u8],
    is_uplink: &dyn Fn(u32) -> bool,
    on_option: &mut dyn FnMut(&[u8]) -> bool,
) -> bool {
    let mut has_change = false;
    for message in messages(reports) {
        // One option follows `struct nduseroptmsg`, and attributes follow `struct ifinfomsg`. Both structs
        // have 16 bytes. The latter has the interface index at offset 4, and `ifi_change` at offset 12.
        let rest = message.payload.get(16..).unwrap_or_default();
        has_change |= match message.kind {
            RTM_NEWNDUSEROPT => on_option(rest),
            // If no flag was changed (`ifi_change` is 0), only an uplink matters, and not its wireless
            // events. Otherwise any interface matters: one that is set down loses its routes without a
            // notification.
            RTM_NEWLINK if u32_at(message.payload, 12) == Some(0) => {
                u32_at(message.payload, 4).is_some_and(is_uplink) && attribute(rest, IFLA_WIRELESS).is_none()
            }
            _ => true,
        };
    }
    has_change
}

#[cfg(test)]
mod tests {
    use super::{super::message::message, *};

    #[test]
    fn only_reports_that_may_concern_an_uplink_are_changes() {
        for (kind, interface, changed_flags, expected) in [
            (RTM_NEWLINK, 2, 0, true),
            (RTM_NEWLINK, 3, 0, false),
            (RTM_NEWLINK, 3, 1, true),
            (RTM_NEWNDUSEROPT, 2, 0, false),
            (RTM_NEWROUTE, 0, 0, true),
        ] {
            let header = [0, interface, 0, changed_flags].map(u32::to_ne_bytes);
            let report = message(kind, 0, header.as_flattened());
            assert_eq!(has_change(&report, &|index| index == 2, &mut |_| false), expected, "{report:?}");
        }
    }
}
