//! The proxy auto-configuration (PAC) file, which the proxy's port serves over HTTP. With it, a browser sends only
//! the home's names and addresses through the proxy.

use std::net::SocketAddr;

use warren_model::limits::GRANTS;
use warren_net::internal::scope::Prefix;

use super::http;
use crate::lan_service::LOCAL_DOMAINS;

/// The path that users are told. The file is served under any path, since some systems insist on `/wpad.dat`.
pub const PATH: &str = "/proxy.pac";

/// Maximum length of a router's list of networks and domains. An IPv6 network and its separator have up to 44 bytes,
/// and both the configuration and the stored permissions can have `GRANTS` of them. The domains have up to 8 KiB.
pub(crate) const NETWORKS_BYTES: usize = 2 * GRANTS * 44 + 8 * 1024;

/// Returns the valid words of a router's list, separated by spaces: networks, and domains with a leading dot. They go
/// into a script, so a router must not be able to add anything else.
pub(crate) fn valid_networks(reported: &str) -> String {
    let is_in_domain =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte);
    let mut valid = String::new();
    for word in reported.split(' ') {
        let word = match word.strip_prefix('.') {
            Some(domain) if !domain.is_empty() && domain.bytes().all(is_in_domain) => word.to_owned(),
            _ => word.parse::<Prefix>().map(|network| network.to_string()).unwrap_or_default(),
        };
        if !word.is_empty() && valid.len() + word.len() < NETWORKS_BYTES {
            valid += &word;
            valid.push(' ');
        }
    }
    valid.pop();
    valid
}

/// Returns the response with the file. `networks` is a result of [`valid_networks`].
pub(super) fn file(proxy: SocketAddr, networks: &str) -> Vec<u8> {
    let mut domains = LOCAL_DOMAINS.to_vec();
    let mut prefixes = Vec::new();
    for word in networks.split(' ') {
        match word.strip_prefix('.') {
            Some(domain) => domains.push(domain),
            None => prefixes.push(word),
        }
    }
    // Of the devices in a LAN, many know only HTTP proxies.
    let kind = if proxy.ip().is_loopback() { "SOCKS5" } else { "PROXY" };
    let script = format!(
        "var PROXY = \"{kind} {proxy}\";\nvar DOMAINS = \"{}\";\nvar NETWORKS = \"{}\";\n{}",
        domains.join(" "),
        prefixes.join(" "),
        include_str!("proxy.pac")
    );
    http::response("200 OK", "application/x-ns-proxy-autoconfig", &script)
}
