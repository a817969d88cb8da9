//! Compares what two permissions reach, so that `warren allow --undo` can tell when a revocation is in vain.

use std::net::{Ipv4Addr, Ipv6Addr};

use warren_model::{Permission, Port, Subnet};
use warren_tunnels::lan::is_own;

/// Whether two permissions lead to a common port or service.
pub(super) fn overlap(a: Permission, b: Permission) -> bool {
    if let (Permission::Port(a), Permission::Port(b)) = (a, b) {
        return a == b || serves_through_loopback(a, b) || serves_through_loopback(b, a);
    }
    let Some((a, b)) = subnet(a).zip(subnet(b)) else { return a == b };
    // No subnet includes this machine.
    a.overlaps(&b) && !a.host().or(b.host()).is_some_and(is_own)
}

/// Whether `part` is only a part of `whole`. A user who keeps it and revokes the whole narrows a permission.
pub(super) fn is_narrower(part: Permission, whole: Permission) -> bool {
    subnet(part)
        .zip(subnet(whole))
        .is_some_and(|(part, whole)| whole.includes(&part) && !part.includes(&whole))
}

/// Whether the permission `plain` also serves a request for `other`.
fn serves_through_loopback(plain: Port, other: Port) -> bool {
    let ip = other.addr.ip();
    plain == Port { addr: (Ipv4Addr::LOCALHOST, other.addr.port()).into(), ..other }
        && if ip.is_loopback() { ip == Ipv6Addr::LOCALHOST } else { is_own(ip) }
}

fn subnet(permission: Permission) -> Option<Subnet> {
    match permission {
        Permission::Port(port) => Some(Subnet::of_port(port.addr, port.is_udp)),
        Permission::Subnet(subnet) => Some(subnet),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_overlap_by_address_port_and_protocol() {
        for (kept, revoked, expected) in [
            ("198.51.100.0/24", "198.51.100.20:80", (true, false)),
            ("198.51.100.0/24:80", "198.51.100.20", (true, false)),
            ("198.51.100.20:80", "198.51.100.20/32:80", (true, false)),
            ("198.51.100.20", "198.51.100.0/24", (true, true)),
            ("198.51.100.0/24:80-90", "198.51.100.20:90-99", (true, false)),
            ("198.51.100.0/24:80-90", "198.51.100.20:91-99", (false, false)),
            ("198.51.100.0/24:53", "198.51.100.20:53/udp", (false, false)),
            ("0.0.0.0/0", "22", (false, false)),
            ("22", "[::1]:22", (true, false)),
            ("22", "127.0.0.2:22", (false, false)),
            ("files", "files", (true, false)),
        ] {
            let [kept, revoked] = [kept, revoked].map(|text| text.parse().expect("a permission"));
            assert_eq!((overlap(kept, revoked), is_narrower(kept, revoked)), expected, "{kept} {revoked}");
        }
    }
}
