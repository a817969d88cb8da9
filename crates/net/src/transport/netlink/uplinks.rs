//! All ways of IPv4 out of this machine, and what may change them: addresses, routes, carriers, router advertisements.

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

#[derive(Default)]
pub(crate) struct Routes {
    /// The interfaces of the main table's default routes, and whether each has a carrier. The kernel lists the best first.
    pub(crate) defaults: Vec<(u32, bool)>,
    /// The destinations of the other routes, of all tables.
    pub(crate) routed: Vec<Prefix>,
}

/// No routes, if the kernel does not list them or has more than [`limits::UPLINK_ROUTES`].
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
    /// A `struct rtmsg` and its attributes.
    fn add(&mut self, payload: &[u8]) -> Option<()> {
        let (header, attributes) = payload.split_first_chunk::<12>()?;
        if default_route(AF_INET, payload).is_some() {
            let interface = u32_at(attribute(attributes, RTA_OIF)?, 0)?;
            self.defaults.push((interface, u32_at(header, 8)? & RTNH_F_LINKDOWN == 0));
        } else if self.routed.len() <= limits::UPLINK_ROUTES {
            self.routed.push(Prefix::of(ip_from_bytes(attribute(attributes, RTA_DST)?)?, header[1]));
        }
        Some(())
    }
}

pub(crate) struct Changes(Subscription);

impl Changes {
    pub(crate) fn new() -> io::Result<Self> {
        Subscription::new(ADDRESS_GROUPS | ROUTE_GROUPS | OTHER_GROUPS).map(Self)
    }

    /// Ready after something has changed. `on_option` gets the options of router advertisements that the kernel passes
    /// on, PREF64 since Linux 5.7, and returns whether one is a change. After an error nothing more comes.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        is_uplink: &dyn Fn(u32) -> bool,
        on_option: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Poll<io::Result<()>> {
        // Reports that were lost may have been changes.
        while ready!(self.0.poll(cx))?.is_some_and(|reports| !has_change(&reports, is_uplink, on_option)) {}
        Poll::Ready(Ok(()))
    }
}

fn has_change(
    reports: &[u8],
    is_uplink: &dyn Fn(u32) -> bool,
    on_option: &mut dyn FnMut(&[u8]) -> bool,
) -> bool {
    let mut has_change = false;
    for message in messages(reports) {
        // One option follows `struct nduseroptmsg`, and attributes follow `struct ifinfomsg`.
        let rest = message.payload.get(16..).unwrap_or_default();
        has_change |= match message.kind {
            RTM_NEWNDUSEROPT => on_option(rest),
            // Any interface that is set down (`ifi_change`) loses its routes without a report of that.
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
