//! `warren nat`: examines the NATs and the router in front of this machine.
//!
//! `examination` runs the tests, and returns a [`NatReport`]. This file formats the report for humans, and
//! the JSON frontend formats it for programs.

#[cfg_attr(not(feature = "stun"), path = "nat_report/inert.rs")]
mod examination;

use std::{fmt, net::IpAddr};

use warren_engine::api::Forwarding;
use warren_net::internal::nat::{
    report::{NatSummary, RouterReport, Support, quic_addr},
    uplink_report::UplinkInfo,
};

pub(crate) use self::examination::run;
use crate::app::config::relay::RELAY_PORT;

/// The result of `warren nat`.
#[derive(Debug, Default)]
pub(crate) struct NatReport {
    /// The addresses of this machine, with their prefix lengths.
    pub interfaces: Vec<(IpAddr, u8)>,
    /// The IPv4 uplinks to the Internet, the best first.
    pub uplinks: Vec<UplinkInfo>,
    /// Whether this machine has only IPv6, and no NAT64 was found.
    pub lacks_nat64: bool,
    /// The NATs, one for each IP family.
    pub nats: Vec<NatSummary>,
    /// Whether no STUN server was asked, because none is known or none of their names resolves.
    pub has_no_servers: bool,
    /// The port mapping protocols that the router supports, by IP family.
    pub routers: Vec<RouterReport>,
    /// Advice for the user, such as what a node that runs on this machine advises, or which ports a relay
    /// here would need.
    pub advice: Option<String>,
}

impl NatReport {
    /// Returns a sentence on what the uplinks mean for the user, unless they are ordinary.
    fn uplink_summary(&self) -> Option<&'static str> {
        // 464XLAT and DS-Lite use 192.0.0.0/29 (RFC 7335).
        let is_clat =
            |(ip, _): &(IpAddr, u8)| matches!(ip, IpAddr::V4(ip) if matches!(ip.octets(), [192, 0, 0, 0..8]));
        Some(match &self.uplinks[..] {
            [_, _, ..] => "if an uplink fails, the node uses the next one",
            [one] if one.name == UplinkInfo::NAT64 => "IPv4 peers are reached through the provider's NAT64",
            _ if self.lacks_nat64 => {
                "no IPv4 and no NAT64: IPv4 peers are reached only through a relay with IPv6"
            }
            _ if self.interfaces.iter().any(is_clat) => {
                "IPv4 peers are reached through the provider's NAT (464XLAT or DS-Lite)"
            }
            _ => return None,
        })
    }

    /// Returns advice on the ports that the router has to forward for a relay on this machine, unless the
    /// router can be asked to do that automatically.
    pub(crate) fn relay_advice(&self) -> Option<String> {
        let router = self.routers.iter().find(|router| !router.is_ipv6)?;
        let found = Forwarding::needed(router)?;
        // Prefer the address that the router reports to one that a STUN server has seen.
        let mut seen = self.nats.iter().flat_map(|nat| &nat.external).map(|addr| addr.ip());
        let external = found.external.or(seen.find(|ip| ip.is_ipv4()));
        let tcp = Some(RELAY_PORT);
        let udp = Some(RELAY_PORT);
        Some(format!("to run a relay here, {}", Forwarding { external, tcp, udp, ..found }))
    }

    /// Returns sentences on what to expect of a router, beyond the protocols that it supports.
    fn expectations(&self, router: &RouterReport) -> [Option<&'static str>; 3] {
        let pinholes = match router.external {
            Some(_) => "IPv6: the router opens pinholes, so peers can dial this machine",
            None => "IPv6: the router opens no pinholes; if it has a firewall, peers punch holes",
        };
        // The router maps ports at its `external` address. `seen` has the addresses that STUN servers have
        // seen, which may differ.
        let mut seen = self.nats.iter().flat_map(|nat| &nat.external).map(|addr| addr.ip());
        let mapped = if router.is_ipv6 || router.double_nat { None } else { router.external };
        let has_two_addresses = mapped.is_some_and(|mapped| seen.any(|ip| ip.is_ipv4() && ip != mapped));
        [
            (router.is_ipv6 && router.pcp != Support::Untried).then_some(pinholes),
            router.ends_early.then_some("the router ends mappings early, so a node renews them more often"),
            has_two_addresses
                .then_some("the router maps ports at one address and sends from another; peers test both"),
        ]
    }
}

impl fmt::Display for NatReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let interfaces: Vec<String> = self
            .interfaces
            .iter()
            .filter(|(ip, _)| !ip.is_loopback())
            .map(|(ip, prefix)| format!("{ip}/{prefix}"))
            .collect();
        writeln!(
            f,
            "addresses  {}",
            if interfaces.is_empty() { "none".into() } else { interfaces.join(", ") }
        )?;
        for uplink in &self.uplinks {
            writeln!(f, "uplink     {uplink}")?;
        }
        for nat in &self.nats {
            let external: Vec<String> =
                nat.external.iter().map(|addr| quic_addr(*addr).to_string()).collect();
            writeln!(f, "{}       {nat}", nat.family)?;
            writeln!(
                f,
                "           seen as {}",
                if external.is_empty() { "unknown".into() } else { external.join(", ") }
            )?;
        }
        for report in &self.routers {
            writeln!(f, "router     {}", router(report))?;
        }
        for nat in &self.nats {
            writeln!(f, "so         {}: {}", nat.family, nat.reach)?;
        }
        if warren_model::features::PORTMAP.is_built {
            for report in &self.routers {
                for sentence in self.expectations(report).into_iter().flatten() {
                    writeln!(f, "so         {sentence}")?;
                }
            }
        }
        if let Some(uplink_summary) = self.uplink_summary() {
            writeln!(f, "so         {uplink_summary}")?;
        }
        if self.has_no_servers {
            writeln!(
                f,
                "so         no server was asked: give this command your relay with --relay, or a --stun-server"
            )?;
        } else if self.nats.is_empty() {
            writeln!(f, "so         no server responds: UDP may be blocked, or the server may be down")?;
        }
        if let Some(advice) = &self.advice {
            writeln!(f, "so         {advice}")?;
        }
        Ok(())
    }
}

/// Describes a router and the port mapping protocols that it supports, in one line.
fn router(report: &RouterReport) -> String {
    let family = if report.is_ipv6 { "IPv6" } else { "IPv4" };
    let Some(gateway) = report.gateway else { return format!("{family}: none") };
    if report.not_needed {
        return format!("{family}: {gateway}; no mapping is needed, since this machine has a public address");
    }
    let support = |name: &str, support: &Support| match support {
        Support::Untried => format!("{name} not tried"),
        Support::Supported => format!("{name} works"),
        Support::Silent => format!("{name} unanswered"),
        Support::Refused(why) => format!("{name} refused ({why})"),
    };
    let methods =
        [support("PCP", &report.pcp), support("NAT-PMP", &report.natpmp), support("UPnP", &report.upnp)]
            .join(", ");
    let external = report.external.map(|ip| format!("; its external address is {ip}")).unwrap_or_default();
    let double = if report.double_nat { ", so there is another NAT behind it" } else { "" };
    format!("{family}: {gateway}: {methods}{external}{double}")
}
