//! The explanations that users get when a channel to a peer's service cannot be opened.

use libp2p::PeerId;
use warren_model::{Permission, Port};

use crate::{
    channel::Reason,
    error::TunnelError,
    lan_service::{LanService, is_local_name},
    settings::Service,
};

/// Returns the refusal that explains why a channel was not opened, and what the user can do.
pub(crate) fn refusal(local: &PeerId, peer: PeerId, service: &Service, reason: Reason) -> TunnelError {
    let why = match (reason, service) {
        (Reason::Expired, Service::Port(port)) => &format!(
            "not allowed, since this node's permission has expired; on that machine, type 'warren allow {local} {}'",
            port_word(port)
        ),
        (Reason::Expired, _) => {
            "not allowed, since this node's permission has expired; on that machine, 'warren allow' lists it"
        }
        (Reason::ForeignName, _) => {
            "not allowed, since the name is in no domain of that home; --lan-domain there adds one"
        }
        (Reason::Denied, Service::Lan(lan_service)) => &format!(
            "not allowed; on that machine, type 'warren allow {local} NETWORK' with {}",
            match lan_service {
                LanService::Host(..) | LanService::Typed(..) => {
                    "the address or the network of that device, or only the port if the name is that machine's"
                }
                _ => "its whole network, as 192.168.1.0/24",
            }
        ),
        (Reason::Denied, Service::Named(name) | Service::Any(name)) => &format!(
            "not allowed or not served; that machine needs 'warren serve {name} --from {local} -- COMMAND'"
        ),
        (Reason::Denied, Service::Port(port)) => &format!(
            "not allowed; on that machine, type 'warren allow {local} {}', or configure allow-forward",
            port_word(port)
        ),
        (Reason::Denied, Service::Exec) => {
            &format!("not allowed; on that machine, type 'warren allow {local} exec'")
        }
        (Reason::Denied, _) => &format!(
            "not allowed; on that machine, type 'warren allow {local} operator', or configure operator"
        ),
        (Reason::Refused, Service::Named(_)) => "no process serves it at present",
        (Reason::Refused, _) => "nothing listens there",
        (Reason::Unreachable, _) => "no device answers there; it may be off, or have a firewall",
        (Reason::UnknownName, _) => "that machine knows no device with this name",
        (Reason::ThisMachine, _) => &format!(
            "not allowed, since no subnet includes that machine itself; there, type 'warren allow {local} {}'",
            match service {
                Service::Port(port) => port_word(port),
                Service::Lan(LanService::Host(_, port) | LanService::Typed(_, port)) => port.to_string(),
                _ => "PORT".into(),
            }
        ),
        (Reason::Broadcast, _) => "broadcasts are not forwarded; 'warren wake ROUTER MAC' wakes a PC",
        (Reason::Busy, _) => "too many connections; try again later",
        (Reason::TimedOut, _) => {
            "no answer; check that it runs and still has this contact; reaching it takes a common room or relay, \
            or for contacts --mainline at both ends"
        }
        (Reason::Unsupported, _) => "its warren is too old, or was built without this; upgrade it",
        (Reason::Lost, _) => "the connection was lost",
    };
    let what = match service {
        Service::Lan(lan_service) if let Some(target) = refused_target(lan_service, reason) => {
            format!("'{target}'")
        }
        Service::Lan(LanService::Wake(_)) => "waking a device".into(),
        Service::Lan(LanService::Networks) => "the list of networks".into(),
        _ => format!("'{service}'"),
    };
    TunnelError::Failed(format!("{what} at {peer}: {why}"))
}

/// Returns the name and the port of a refused device, as a log or an error shows them.
///
/// In `http://ada:4711/x@nas/`, the name is a user and the port begins a password. So the port of a proxy's request is
/// shown only if the name is known to be a device's, or if it is the one that a URL implies.
pub(crate) fn refused_target(service: &LanService, reason: Reason) -> Option<String> {
    let is_resolved =
        matches!(reason, Reason::Refused | Reason::Unreachable | Reason::ThisMachine | Reason::Broadcast);
    let has_local_domain = |name: &str| name.contains('.') && is_local_name(name);
    match service {
        LanService::Host(name, port) if !is_resolved && !has_local_domain(name) && *port != 80 => {
            Some(name.clone())
        }
        LanService::Host(name, port) | LanService::Typed(name, port) => Some(format!("{name}:{port}")),
        _ => None,
    }
}

/// Returns a port as it is typed in `warren allow`.
fn port_word(port: &Port) -> String {
    let word = Permission::Port(*port).to_string();
    // A shell would treat the brackets of an IPv6 address as a pattern.
    if word.starts_with('[') { format!("\"{word}\"") } else { word }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_of_an_unknown_name_is_not_shown() {
        let service = Service::Lan(LanService::Host("ada".into(), 4711));
        let text = |reason| refusal(&PeerId::random(), PeerId::random(), &service, reason).to_string();
        for reason in
            [Reason::UnknownName, Reason::Denied, Reason::ForeignName, Reason::Expired, Reason::Busy]
        {
            assert!(text(reason).starts_with("'ada' at "));
        }
        assert!(text(Reason::Refused).starts_with("'ada:4711' at "));
    }
}
