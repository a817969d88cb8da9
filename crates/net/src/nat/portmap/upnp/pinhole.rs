//! Executes UPnP jobs for IPv6, which needs a pinhole in the gateway's firewall instead of a mapping
//! (WANIPv6FirewallControl:1 of IGD 2).
//!
//! The gateway identifies each pinhole by an ID: `Service::remember` stores that ID, and `Service::forget`
//! removes and returns it.

use std::net::IpAddr;

use super::{CallError, Done, Job, Service, call, xml};

pub(super) const SERVICE: &str = "urn:schemas-upnp-org:service:WANIPv6FirewallControl:1";

/// Opens, renews or closes the pinhole from all hosts to a port of `own`.
pub(super) async fn execute(service: &mut Service, own: IpAddr, job: Job) -> Result<Done, CallError> {
    let (protocol, port, lease) = match job {
        Job::Map { protocol, internal, lease, .. } => (protocol, internal, lease),
        Job::Unmap { protocol, external } => {
            if let Some(id) = service.forget(protocol, external) {
                call(service, "DeletePinhole", &[("UniqueID", id.to_string())]).await?;
            }
            return Ok(Done::Unmapped);
        }
    };
    // An empty `RemoteHost` and the `RemotePort` 0 are wildcards.
    let arguments = [
        ("RemoteHost", String::new()),
        ("RemotePort", "0".into()),
        ("InternalClient", own.to_string()),
        ("InternalPort", port.to_string()),
        ("Protocol", u16::from(protocol.number()).to_string()),
        ("LeaseTime", lease.to_string()),
    ];
    // AddPinhole also renews. UpdatePinhole is only the fallback: after a restart of the gateway, the ID may
    // belong to another pinhole.
    match (call(service, "AddPinhole", &arguments).await, service.forget(protocol, port)) {
        (Ok(response), known) => {
            let id = xml::value(&response, "UniqueID").and_then(|id| id.trim().parse().ok());
            if let Some(id) = id.or(known) {
                service.remember(protocol, port, id);
            }
        }
        (Err(_), Some(id)) => {
            service.remember(protocol, port, id);
            call(
                service,
                "UpdatePinhole",
                &[("UniqueID", id.to_string()), ("NewLeaseTime", lease.to_string())],
            )
            .await?;
        }
        (Err(error), None) => return Err(error),
    }
    Ok(Done::Mapped { external: (own, port).into(), lease, permanent: false, was_lost: false })
}
