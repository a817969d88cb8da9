//! Recognises the addresses of container engines.

use libp2p::Multiaddr;

use crate::{address::interface_name, outward::Outward, scope, transport::netlink};

/// Whether `addr` is a private address on an interface of a container engine, and is not the address from
/// which this machine reaches the Internet. It is false on a machine without a route to the Internet. Such
/// addresses are not advertised: even a container reaches its host at the host's other addresses.
pub fn is_of_containers(addr: &Multiaddr) -> bool {
    scope::ip_of(addr).is_some_and(|ip| {
        Outward::now().is_inner(ip)
            && netlink::interface_of(ip).is_some_and(|index| is_for_containers(&interface_name(index)))
    })
}

fn is_for_containers(interface: &str) -> bool {
    const PREFIXES: [&str; 9] =
        ["cali", "cilium", "cni", "docker", "flannel", "kube-", "lxc", "podman", "veth"];
    // Docker names a bridge `br-` and the ID of its network. The prefix alone would match OpenWrt's `br-lan`.
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    PREFIXES.iter().any(|prefix| interface.starts_with(prefix))
        || interface.strip_prefix("br-").is_some_and(is_id)
}
