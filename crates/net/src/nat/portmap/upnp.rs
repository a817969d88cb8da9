//! The client for UPnP Internet Gateway Devices (IGD), versions 1 and 2. It finds the gateway's service by
//! SSDP, and calls its actions by SOAP. The port mapping driver runs one `Job` at a time.
//!
//! A lease is given in seconds, and 0 means permanent. IPv6 needs no mapping, but a pinhole in the gateway's
//! firewall.
//!
//! Gateways deviate from the standards in many ways. So the client accepts whatever it can understand, and
//! retries a rejected request with other parameters.
//!
//! No response is trusted. Only the gateway is contacted, whatever addresses the responses contain. Redirects
//! are not followed, and sizes, counts and times are limited.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod head;
mod http;
mod pinhole;
mod ssdp;
#[cfg(test)]
mod tests;
mod xml;

use std::{
    cmp::Reverse,
    net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6},
    time::Instant,
};

pub(super) use self::ssdp::LastNotifications;
use warren_base::timeout::timeout;

use self::{http::Url, ssdp::Search};
use super::Protocol;
use crate::{nat::limits, scope};

/// An operation at the gateway, which may take several HTTP requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    /// Add or renew a mapping for `lease` seconds.
    Map {
        protocol: Protocol,
        internal: u16,
        external: u16,
        lease: u32,
    },
    Unmap {
        protocol: Protocol,
        external: u16,
    },
}

/// The result of a successful [`Job`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Done {
    /// The mapping exists. `permanent` is true if the gateway does not support leases, and `was_lost` if it
    /// had lost the mapping since the last job.
    Mapped {
        external: SocketAddr,
        lease: u32,
        permanent: bool,
        was_lost: bool,
    },
    Unmapped,
}

/// Why a [`Job`] failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// There was no response.
    NoResponse,
    /// The job failed for this reason, which is shown to the user.
    Refused(String),
}

/// The reason in [`Failure::Refused`] if the gateway is behind another NAT and does not report its address.
pub(super) const NO_PUBLIC_ADDRESS: &str = "the gateway is connected, but has no public address";

/// The UPnP error codes that the client reacts to (WANIPConnection:1 and WANIPConnection:2).
mod error_code {
    /// This host may not make the request, for example for this port.
    pub(super) const NOT_AUTHORIZED: u16 = 606;
    /// The mapping to read or delete does not exist (`NoSuchEntryInArray`).
    pub(super) const NO_SUCH_MAPPING: u16 = 714;
    /// The external port is mapped already.
    pub(super) const PORT_CONFLICT: u16 = 718;
    /// The external and the internal port must be the same.
    pub(super) const SAME_PORTS_REQUIRED: u16 = 724;
    /// The gateway supports only permanent mappings.
    pub(super) const ONLY_PERMANENT_LEASES: u16 = 725;
    /// The external port is in use by another mechanism than UPnP.
    pub(super) const OTHER_MECHANISM_CONFLICT: u16 = 729;
}

/// The addresses with which to search for the gateway's service.
#[derive(Clone, Copy, Debug)]
pub(super) struct Network {
    /// This machine's address in the gateway's network.
    pub(super) own: IpAddr,
    /// The gateway's SSDP port, with the scope ID if the address needs one.
    pub(super) gateway: SocketAddr,
    /// The destinations of searches: the multicast group and the gateway.
    search: [SocketAddr; 2],
    /// Whether an earlier search had no response. If so, later ones wait longer.
    pub(super) is_slow: bool,
}

impl Network {
    pub(super) fn new(own: IpAddr, mut gateway: SocketAddr, interface: u32) -> Self {
        gateway.set_port(ssdp::PORT);
        let group = match own {
            IpAddr::V4(_) => (ssdp::GROUP_V4, ssdp::PORT).into(),
            IpAddr::V6(_) => SocketAddrV6::new(ssdp::GROUP_V6, ssdp::PORT, 0, interface).into(),
        };
        Self { own, gateway, search: [group, gateway], is_slow: false }
    }

    /// The multicast group of SSDP.
    pub(super) fn group(&self) -> SocketAddr {
        self.search[0]
    }
}

/// A service of the gateway that maps ports or opens pinholes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Service {
    /// The URL for SOAP requests.
    control: Url,
    /// The service type, spelled as in the device description.
    kind: String,
    /// The mappings that the service has listed, or the pinholes that it has opened, oldest first.
    entries: Vec<ServiceEntry>,
}

/// A mapping or a pinhole of this node at a [`Service`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ServiceEntry {
    protocol: Protocol,
    external_port: u16,
    /// The gateway's ID of a pinhole, or 0 for a mapping.
    pinhole_id: u16,
}

impl Service {
    /// Adds an entry. `pinhole_id` is 0 for a mapping.
    fn remember(&mut self, protocol: Protocol, external_port: u16, pinhole_id: u16) {
        if self.entries.len() == 2 * limits::PORTMAP_MAPPINGS {
            // Each renewal moves its entry to the end, so the first one is no longer in use.
            self.entries.remove(0);
        }
        self.entries.push(ServiceEntry { protocol, external_port, pinhole_id });
    }

    /// Removes an entry, and returns its pinhole ID. Returns `None` if there is no such entry.
    fn forget(&mut self, protocol: Protocol, external_port: u16) -> Option<u16> {
        let is_match =
            |entry: &ServiceEntry| entry.protocol == protocol && entry.external_port == external_port;
        let index = self.entries.iter().position(is_match)?;
        Some(self.entries.remove(index).pinhole_id)
    }
}

/// Runs a job with the service `known`, or searches for one first. Also returns the service to reuse for the
/// next job, if it works.
pub(super) async fn run(
    network: Network,
    mut known: Option<Service>,
    job: Job,
) -> (Option<Service>, Result<Done, Failure>) {
    let find_and_execute = async {
        loop {
            let (mut service, discovered_ip) = match known.take() {
                Some(service) => (service, None),
                None => match find(network).await {
                    Ok((service, ip)) => (service, Some(ip)),
                    Err(failure) => return (None, Err(failure)),
                },
            };
            return match execute(&mut service, network, job, discovered_ip).await {
                Ok(done) => (Some(service), Ok(done)),
                // A service from an earlier job may have moved to another port, so search for it again.
                Err(CallError::Http(_)) if discovered_ip.is_none() => continue,
                Err(CallError::Http(error)) => {
                    (None, Err(Failure::Refused(format!("UPnP service: {error}"))))
                }
                Err(CallError::Code(code)) => (Some(service), Err(Failure::Refused(describe(code)))),
                Err(CallError::Unexpected(what)) => (Some(service), Err(Failure::Refused(what.into()))),
            };
        }
    };
    match timeout(limits::UPNP_JOB, find_and_execute).await {
        Some(result) => result,
        None => (None, Err(Failure::Refused("UPnP service: too slow".into()))),
    }
}

/// Why a SOAP call failed.
#[derive(Debug)]
enum CallError {
    Http(http::Error),
    /// A UPnP error code.
    Code(u16),
    /// The response is not usable, for this reason.
    Unexpected(&'static str),
}

impl From<http::Error> for CallError {
    fn from(error: http::Error) -> Self {
        CallError::Http(error)
    }
}

/// How suitable a service is for port mapping. Greater is better, and the fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Whether the service is a WANIPConnection rather than a WANPPPConnection.
    is_ip_connection: bool,
    version: u8,
}

/// Ranks a service type. Returns `None` if the service does not map ports.
fn rank(kind: &str) -> Option<Rank> {
    let kind = kind.to_ascii_lowercase();
    let (name, version) = kind.strip_prefix("urn:schemas-upnp-org:service:")?.split_once(':')?;
    let version = version.parse().ok()?;
    match name {
        "wanipconnection" => Some(Rank { is_ip_connection: true, version }),
        "wanpppconnection" => Some(Rank { is_ip_connection: false, version }),
        _ => None,
    }
}

/// Searches for the service that maps ports: the first one with a public external address, or else one with any
/// external address. Also returns that address. For IPv6, it is the first service that controls the firewall.
async fn find(network: Network) -> Result<(Service, IpAddr), Failure> {
    let failed = |error| Failure::Refused(format!("SSDP: {error}"));
    let mut search = Search::new(network).map_err(failed)?;
    let mut fallback = None;
    let mut failure = Failure::NoResponse;
    let mut is_connected = false;
    while let Some(location) = search.next().await.map_err(failed)? {
        let services = match http::fetch(&location).await {
            Ok(text) => services_of(&text, &location, network.own.is_ipv6()),
            Err(error) => {
                failure = Failure::Refused(format!("UPnP description: {error}"));
                continue;
            }
        };
        for service in services {
            if network.own.is_ipv6() {
                match call(&service, "GetFirewallStatus", &[]).await {
                    Err(CallError::Http(_)) => continue,
                    _ => return Ok((service, network.own)),
                }
            }
            match external_ip(&service).await {
                Ok(ip) if scope::is_public(ip) => return Ok((service, ip)),
                Ok(ip) if !ip.is_unspecified() => fallback = fallback.or(Some((service, ip))),
                // The gateway reports no address. If it is connected all the same, it is behind another NAT.
                Ok(_) => {
                    let status = call(&service, "GetStatusInfo", &[]).await.unwrap_or_default();
                    is_connected |=
                        xml::value(&status, "NewConnectionStatus").as_deref() == Some("Connected");
                    failure = Failure::Refused("the gateway has no external address".into());
                }
                Err(_) => failure = Failure::Refused("the UPnP service reports no external address".into()),
            }
        }
    }
    fallback.ok_or(if is_connected { Failure::Refused(NO_PUBLIC_ADDRESS.into()) } else { failure })
}

/// Returns the services of a description that map ports or open pinholes, best first.
fn services_of(description: &str, location: &Url, is_ipv6: bool) -> Vec<Service> {
    let mut found = xml::services(description, |kind| {
        if is_ipv6 { kind.eq_ignore_ascii_case(pinhole::SERVICE) } else { rank(kind).is_some() }
    });
    found.services.sort_by_key(|(kind, _)| Reverse(rank(kind)));
    // Try several bases for relative URLs: the stated one may be wrong, and some gateways mean the root.
    let base = found.base.and_then(|base| location.join(&base));
    let bases = [base, Some(location.clone()), Some(location.root())];
    let mut services = Vec::new();
    for base in bases.iter().flatten() {
        for (kind, path) in &found.services {
            let Some(control) = base.join(path) else { continue };
            let service = Service { control, kind: kind.clone(), entries: Vec::new() };
            if !services.contains(&service) {
                services.push(service);
            }
        }
    }
    services.truncate(limits::UPNP_CONNECTIONS);
    services
}

/// Executes a job at a service. `discovered_ip` is the external address if `find` has just returned this
/// service, and `None` if the service is reused from an earlier job.
async fn execute(
    service: &mut Service,
    network: Network,
    job: Job,
    discovered_ip: Option<IpAddr>,
) -> Result<Done, CallError> {
    if network.own.is_ipv6() {
        return pinhole::execute(service, network.own, job).await;
    }
    let mut mapping = match job {
        Job::Map { protocol, internal, external, lease } => {
            UpnpMapping { protocol, internal, external, lease, own: network.own }
        }
        Job::Unmap { protocol, external } => {
            service.forget(protocol, external);
            return unmap(service, protocol, external).await;
        }
    };
    let UpnpMapping { protocol, lease, .. } = mapping;
    // Only the first job after a search is timed. If it takes longer than `UPNP_SLOW`, the mapping is
    // returned without asking the gateway for its lifetime.
    let timed_since = discovered_ip.map(|_| Instant::now());
    let ip = match discovered_ip {
        Some(ip) => ip,
        None => external_ip(service).await?,
    };
    // Only a mapping that the gateway has listed before can have been lost.
    let status_before = match service.forget(protocol, mapping.external) {
        Some(_) => query_status(service, &mapping).await,
        None => MappingStatus::Unknown,
    };
    let was_lost = matches!(status_before, MappingStatus::Absent);
    let mut is_second_try = false;
    // The loop runs a second time only if the mapping had to be deleted and added again.
    loop {
        mapping = map(service, mapping).await?;
        // Read the mapping back, since the response does not include the lifetime. Some gateways shorten it.
        // Others confirm a renewal but keep the old expiry, so the mapping must be deleted and added again.
        let is_too_slow =
            !is_second_try && timed_since.is_some_and(|since| since.elapsed() > limits::UPNP_SLOW);
        let listed_seconds =
            if is_too_slow { None } else { query_status(service, &mapping).await.seconds_left() };
        // The seconds left, if they are less than half of the lease. 0 is excluded: it means no known expiry.
        let shortened_lease = listed_seconds.filter(|seconds| (1..lease / 2).contains(seconds));
        let is_renewal_ignored = match (status_before.seconds_left(), shortened_lease) {
            (Some(seconds_before), Some(seconds_after)) => seconds_after <= seconds_before,
            _ => false,
        };
        if is_renewal_ignored && !is_second_try {
            is_second_try = true;
            // Whether or not this is confirmed, the mapping may be gone and is added again.
            let _ = unmap(service, protocol, mapping.external).await;
            continue;
        }
        if listed_seconds.is_some() {
            service.remember(protocol, mapping.external, 0);
        }
        let external = SocketAddr::new(ip, mapping.external);
        let lease = shortened_lease.unwrap_or(lease);
        return Ok(Done::Mapped { external, lease, permanent: mapping.lease == 0, was_lost });
    }
}

async fn unmap(service: &Service, protocol: Protocol, external: u16) -> Result<Done, CallError> {
    match call(service, "DeletePortMapping", &key(protocol, external)).await {
        // A mapping that does not exist counts as deleted.
        Ok(_) | Err(CallError::Code(error_code::NO_SUCH_MAPPING)) => Ok(Done::Unmapped),
        Err(error) => Err(error),
    }
}

async fn external_ip(service: &Service) -> Result<IpAddr, CallError> {
    let response = call(service, "GetExternalIPAddress", &[]).await?;
    // Some gateways leave the address out instead of 0.0.0.0 while they have none.
    match xml::value(&response, "NewExternalIPAddress") {
        Some(ip) => ip
            .trim()
            .parse()
            .map(IpAddr::V4)
            .map_err(|_| CallError::Unexpected("the UPnP service reported a malformed address")),
        None => Ok(Ipv4Addr::UNSPECIFIED.into()),
    }
}

/// The parameters of a request to add a mapping.
#[derive(Clone, Copy)]
struct UpnpMapping {
    protocol: Protocol,
    internal: u16,
    external: u16,
    lease: u32,
    own: IpAddr,
}

/// Adds a mapping, if necessary with another external port or without a lease. Returns the parameters that
/// the gateway accepted.
async fn map(service: &Service, wanted: UpnpMapping) -> Result<UpnpMapping, CallError> {
    // With IGD 2, the gateway selects a free port itself. Not every gateway that reports version 2 can do
    // that, and they fail in many ways, so any error leads to the fallback below.
    let is_igd_2 = rank(&service.kind).is_some_and(|rank| rank.is_ip_connection && rank.version >= 2);
    if is_igd_2 && let Ok(response) = call(service, "AddAnyPortMapping", &arguments(&wanted)).await {
        let reserved = xml::value(&response, "NewReservedPort").and_then(|port| port.trim().parse().ok());
        let external = reserved.filter(|port| *port != 0).unwrap_or(wanted.external);
        return Ok(UpnpMapping { external, ..wanted });
    }
    let host = if let IpAddr::V4(own) = wanted.own { own.to_bits() } else { 0 };
    // Seed the other ports with this host's address and port, so that they are the same at each start.
    let ports = fastrand::Rng::with_seed(u64::from(host) << 16 | u64::from(wanted.internal));
    let mut attempt = Attempt { mapping: wanted, lease: wanted.lease, has_tried_other_port: false, ports };
    let mut tries = 0;
    let mut has_deleted_own_mapping = false;
    loop {
        let Err(error) = call(service, "AddPortMapping", &arguments(&attempt.mapping)).await else {
            return Ok(attempt.mapping);
        };
        tries += 1;
        // Some gateways report a conflict when a host renews its own mapping. If the existing mapping is this
        // node's, delete it and try again, once.
        if matches!(error, CallError::Code(error_code::PORT_CONFLICT))
            && !has_deleted_own_mapping
            && query_status(service, &attempt.mapping).await.seconds_left().is_some()
            && unmap(service, wanted.protocol, attempt.mapping.external).await.is_ok()
        {
            has_deleted_own_mapping = true;
            continue;
        }
        if tries >= limits::UPNP_TRIES || !attempt.adapt(&error) {
            return Err(error);
        }
    }
}

/// The state of a mapping according to the gateway.
#[derive(Clone, Copy)]
enum MappingStatus {
    /// The mapping exists, with this many seconds left; 0 if it has no known expiry.
    Left(u32),
    /// There is no such mapping, or it leads to another host or port.
    Absent,
    /// The query failed.
    Unknown,
}

impl MappingStatus {
    fn seconds_left(self) -> Option<u32> {
        if let MappingStatus::Left(left) = self { Some(left) } else { None }
    }
}

/// Asks the gateway whether a mapping exists, and for how long.
async fn query_status(service: &Service, mapping: &UpnpMapping) -> MappingStatus {
    let key = key(mapping.protocol, mapping.external);
    let entry = match call(service, "GetSpecificPortMappingEntry", &key).await {
        Ok(entry) => entry,
        Err(CallError::Code(error_code::NO_SUCH_MAPPING)) => return MappingStatus::Absent,
        Err(_) => return MappingStatus::Unknown,
    };
    let left = xml::value(&entry, "NewLeaseDuration").and_then(|left| left.trim().parse().ok());
    let has_value =
        |name, expected: String| xml::value(&entry, name).is_some_and(|value| value.trim() == expected);
    let is_own = has_value("NewInternalClient", mapping.own.to_string())
        && has_value("NewInternalPort", mapping.internal.to_string());
    if is_own { MappingStatus::Left(left.unwrap_or(0)) } else { MappingStatus::Absent }
}

/// The parameters to try next for a mapping that the gateway has rejected.
struct Attempt {
    mapping: UpnpMapping,
    /// The lease to request with another port; 0 if the gateway supports only permanent mappings.
    lease: u32,
    /// Whether another external port has been tried.
    has_tried_other_port: bool,
    /// Generates the other ports. The sequence is the same at each start, so that a node finds the mapping
    /// that it left behind in a crash.
    ports: fastrand::Rng,
}

impl Attempt {
    /// Changes the parameters to avoid `error`. Returns `false` if there is nothing left to try.
    fn adapt(&mut self, error: &CallError) -> bool {
        let is_permanent = self.mapping.lease == 0;
        let has_same_ports = self.mapping.external == self.mapping.internal;
        match error {
            CallError::Code(error_code::ONLY_PERMANENT_LEASES) if !is_permanent => {
                self.mapping.lease = 0;
                self.lease = 0;
            }
            CallError::Code(error_code::SAME_PORTS_REQUIRED) if !has_same_ports => {
                self.mapping.external = self.mapping.internal;
            }
            CallError::Code(
                error_code::PORT_CONFLICT | error_code::OTHER_MECHANISM_CONFLICT | error_code::NOT_AUTHORIZED,
            ) => self.choose_other_port(),
            CallError::Http(http::Error::Timeout) => return false,
            // Not every gateway reports the causes above with their own codes. So after any other error, try
            // without a lease, and then another port.
            _ if !is_permanent => self.mapping.lease = 0,
            _ if !self.has_tried_other_port => self.choose_other_port(),
            _ => return false,
        }
        true
    }

    /// Switches to another unprivileged external port, and restores the lease.
    fn choose_other_port(&mut self) {
        self.mapping.external = self.ports.u16(1024..);
        self.mapping.lease = self.lease;
        self.has_tried_other_port = true;
    }
}

/// The arguments that identify a mapping.
fn key(protocol: Protocol, external: u16) -> [(&'static str, String); 3] {
    [
        ("NewRemoteHost", String::new()),
        ("NewExternalPort", external.to_string()),
        ("NewProtocol", protocol.to_string()),
    ]
}

fn arguments(mapping: &UpnpMapping) -> [(&'static str, String); 8] {
    [
        ("NewRemoteHost", String::new()),
        ("NewExternalPort", mapping.external.to_string()),
        ("NewProtocol", mapping.protocol.to_string()),
        ("NewInternalPort", mapping.internal.to_string()),
        ("NewInternalClient", mapping.own.to_string()),
        ("NewEnabled", "1".into()),
        ("NewPortMappingDescription", "warren".into()),
        ("NewLeaseDuration", mapping.lease.to_string()),
    ]
}

/// Calls an action. Returns the XML of the response.
async fn call(service: &Service, action: &str, arguments: &[(&str, String)]) -> Result<String, CallError> {
    use std::fmt::Write;

    let kind = &service.kind;
    let mut body = format!(
        "<?xml version=\"1.0\"?>\r\n<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" \
         s:encodingStyle=\"http://schemas.xmlsoap.org/soap/encoding/\"><s:Body><u:{action} xmlns:u=\"{kind}\">"
    );
    for (name, value) in arguments {
        // Writing to a string does not fail. The values need no escapes: they are numbers and constants.
        let _ = write!(body, "<{name}>{value}</{name}>");
    }
    let _ = write!(body, "</u:{action}></s:Body></s:Envelope>\r\n");
    let response = http::post(&service.control, &format!("\"{kind}#{action}\""), &body).await?;
    // Some gateways report errors with the status of a success.
    match xml::value(&response.body, "errorCode").and_then(|code| code.trim().parse().ok()) {
        Some(code) => Err(CallError::Code(code)),
        None if response.is_success() => Ok(response.body),
        None => Err(CallError::Http(http::Error::Status(response.status))),
    }
}

/// Describes a UPnP error code. See WANIPConnection:1, section 2.4.16.4, and WANIPConnection:2, section
/// 2.5.16.4. The codes 701 to 703 are about pinholes.
fn describe(code: u16) -> String {
    let why = match code {
        501 => "the action failed",
        606 => "not authorized",
        702 => "the firewall is off",
        703 => "pinholes are not allowed",
        718 => "all ports that were tried are in use",
        725 => "permanent mappings only",
        701 | 728 => "no room for more mappings",
        _ => "refused",
    };
    format!("UPnP error {code}: {why}")
}
