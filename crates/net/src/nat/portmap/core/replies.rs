//! The part of [`GatewayCore`] that handles PCP and NAT-PMP responses: it matches them to mappings, and
//! records grants, refusals and deletions.
//!
//! An unwanted mapping is one that this node is deleting.

use std::{net::IpAddr, time::Instant};

use super::{GatewayCore, Mapping};
use crate::nat::{
    limits,
    portmap::{
        Method, Support, natpmp,
        pcp::{self, Mapped},
    },
};

impl GatewayCore {
    /// Handles a PCP response to a MAP request.
    pub(super) fn on_pcp(&mut self, response: &Mapped, now: Instant) {
        let is_match = |mapping: &Mapping| {
            mapping.nonce == response.nonce
                && mapping.requested.protocol.number() == response.protocol
                && mapping.requested.internal == response.internal
        };
        let Some(index) = self.mappings.iter().position(is_match) else { return };
        if self.mappings[index].is_unwanted {
            if response.code == pcp::NOT_AUTHORIZED && self.local_ip.is_ipv6() {
                // miniupnpd 2.3.1 refuses to delete a pinhole (an opening in an IPv6 firewall) that it has
                // renewed. It does shorten the lease, though, so ask for one second.
                let Mapping { nonce, requested, .. } = &self.mappings[index];
                let client = self.local_ip;
                let protocol = requested.protocol;
                let internal = requested.internal;
                let external = (client, internal).into();
                self.send(
                    pcp::Map { nonce: *nonce, protocol, internal, external, lifetime: 1, client }.encode(),
                    now,
                );
            }
            // A success with a nonzero lifetime answers an earlier request, not the deletion.
            if response.lifetime == 0 || response.code != pcp::SUCCESS {
                self.remove(index);
            }
            return;
        }
        self.on_epoch(response.epoch, Some(index), now);
        let Mapped { code, external, lifetime, .. } = *response;
        match code {
            pcp::SUCCESS if external.port() != 0 => self.on_granted(index, external, lifetime, None, now),
            // A success without a port answers an earlier deletion.
            pcp::SUCCESS => {}
            code => self.on_refused(index, pcp::name(code), lifetime, now),
        }
    }

    /// Handles a NAT-PMP response.
    pub(super) fn on_natpmp(&mut self, response: &natpmp::Reply, now: Instant) {
        match *response {
            natpmp::Reply::Address { epoch, ip } => {
                // No request for the address is outstanding.
                if self.address.tries == 0 {
                    return;
                }
                self.address.due = None;
                self.address.tries = 0;
                self.on_epoch(epoch, None, now);
                self.set_address(ip.into(), now);
            }
            natpmp::Reply::Mapped { epoch, protocol, internal, external, lifetime } => {
                let (Some(index), Some(ip)) = (self.find(protocol, internal), self.address.known) else {
                    return;
                };
                if self.mappings[index].is_unwanted {
                    // A nonzero lifetime answers an earlier request, not the deletion.
                    if lifetime == 0 {
                        self.remove(index);
                    }
                    return;
                }
                // `tries` counts the requests since the last response. If it is 0, this is a second response
                // to a repeated request, and has no new information.
                if self.mappings[index].tries == 0 {
                    return;
                }
                // A response without a port answers an earlier deletion.
                if external == 0 {
                    return;
                }
                self.on_epoch(epoch, Some(index), now);
                self.on_granted(index, (ip, external).into(), lifetime, None, now);
            }
            natpmp::Reply::Failed { opcode, code } => self.on_natpmp_error(opcode, code, now),
        }
    }

    /// Handles a NAT-PMP error. It is ignored unless it matches an outstanding request.
    fn on_natpmp_error(&mut self, opcode: u8, code: u16, now: Instant) {
        // A NAT-PMP gateway rejects each PCP request with this code (RFC 6886, section 3.5), and some of
        // those responses arrive after the switch to NAT-PMP. NAT-PMP itself has only one version, so the
        // error is not about it.
        if code == natpmp::UNSUPPORTED_VERSION {
            return;
        }
        let why = natpmp::name(code);
        if opcode == natpmp::ADDRESS_OPCODE && self.address.tries > 0 {
            // A method that has granted no mapping yet is given up. Otherwise the request is repeated later.
            if !self.has_granted {
                return self.next_method(Support::Refused(why.into()), now);
            }
            *self.report.support_mut(Method::NatPmp) = Support::Refused(why.into());
            self.address.tries = 0;
            self.address.due = Some(now + limits::PORTMAP_ERROR[0]);
        }
        // A decoded error has no port, so it is attributed to the first outstanding request with its opcode.
        let is_outstanding =
            |mapping: &Mapping| natpmp::opcode(mapping.requested.protocol) == opcode && mapping.tries > 0;
        match self.mappings.iter().position(is_outstanding) {
            Some(index) if self.mappings[index].is_unwanted => self.remove(index),
            // A NAT-PMP error states no duration, so the 0 selects the shortest one.
            Some(index) => self.on_refused(index, why, 0, now),
            None => {}
        }
    }

    /// Switches back to a method that was abandoned as silent, if `bytes` is a late response of that method.
    pub(super) fn return_to_method_of(&mut self, bytes: &[u8], now: Instant) {
        let method = match (pcp::decode(bytes), natpmp::decode(bytes)) {
            (Some(pcp::Reply::Mapped(Mapped { code: pcp::SUCCESS, nonce, .. })), _)
                if self.mappings.iter().any(|mapping| mapping.nonce == nonce) =>
            {
                Method::Pcp
            }
            (_, Some(natpmp::Reply::Address { .. })) => Method::NatPmp,
            _ => return,
        };
        let abandoned = &self.methods[..self.method_index.min(self.methods.len())];
        let Some(method_index) = abandoned.iter().position(|other| *other == method) else { return };
        let was_silent = *self.report.support_mut(method) == Support::Silent;
        // The switch back happens only once: it sets `is_slow`, which gives all methods more time to respond.
        if was_silent && !self.has_granted && !self.is_slow {
            self.is_slow = true;
            self.switch_to_method(method_index, now);
            // Count a request for the address as outstanding, or `on_natpmp` would ignore the late response.
            self.address.tries = 1;
        }
    }

    /// Stores the external address from NAT-PMP. If it has changed, moves the granted mappings to it.
    fn set_address(&mut self, ip: IpAddr, now: Instant) {
        if self.address.known.replace(ip).is_some_and(|previous| previous != ip) {
            for index in 0..self.mappings.len() {
                if let Some(grant) = &self.mappings[index].grant {
                    let port = grant.external.port();
                    let left = grant.until.saturating_duration_since(now);
                    self.set_grant(index, (ip, port).into(), left, now);
                }
            }
        }
    }
}
