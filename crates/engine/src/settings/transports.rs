//! Chooses the transports and the default addresses to listen on, and parses the sites from which browsers
//! may connect.

use libp2p::{Multiaddr, multiaddr::Protocol};
use warren_base::spelling;
use warren_model::features;
use warren_net::internal::transport::TransportSet;

use super::ConfigError;

pub fn transports(tcp_only: bool, disable_udp: bool, quic_only: bool) -> Result<TransportSet, ConfigError> {
    match (tcp_only || disable_udp, quic_only) {
        (false, false) => Ok(TransportSet::All),
        (true, false) => Ok(TransportSet::Tcp),
        (false, true) => Ok(TransportSet::Quic),
        (true, true) => {
            Err(ConfigError::Conflict(if tcp_only { "tcp-only" } else { "disable-udp" }, "quic-only"))
        }
    }
}

/// Returns the addresses to listen on all interfaces. With port 0, the system assigns a free port for each IP
/// family and transport.
pub fn everywhere(port: u16, udp_port: Option<u16>, ipv6: bool, transports: TransportSet) -> Vec<Multiaddr> {
    let v4 = Multiaddr::empty().with(Protocol::Ip4([0, 0, 0, 0].into()));
    let v6 = Multiaddr::empty().with(Protocol::Ip6([0u16; 8].into()));
    let mut addrs = Vec::new();
    for ip in if ipv6 { vec![v4, v6] } else { vec![v4] } {
        if transports.has_tcp() {
            addrs.push(ip.clone().with(Protocol::Tcp(port)));
        }
        if transports.has_quic() {
            addrs.push(ip.with(Protocol::Udp(udp_port.unwrap_or(port))).with(Protocol::QuicV1));
        }
    }
    addrs
}

/// Parses the values of `--allow-origin`, and normalises them to the form that browsers send.
pub fn web_origins(values: &[String]) -> Result<Vec<String>, ConfigError> {
    let mut origins = Vec::new();
    for value in if features::WEBSOCKET.is_built { values } else { &[] } {
        let origin = spelling::keyword(value);
        let origin = origin.strip_suffix('/').unwrap_or(&origin);
        let host = origin.strip_prefix("https://").or(origin.strip_prefix("http://")).unwrap_or_default();
        let has_valid_characters =
            host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte));
        if host.is_empty() || !has_valid_characters {
            let why = format!("'{value}' is not the origin of a site; write it like https://example.org");
            // Despite its name, `Grant` is the general error for any option's value.
            return Err(ConfigError::Grant { option: "allow-origin", why });
        }
        let default_port = if origin.starts_with("https") { ":443" } else { ":80" };
        origins.push(origin.strip_suffix(default_port).unwrap_or(origin).into());
    }
    Ok(origins)
}
