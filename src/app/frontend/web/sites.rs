//! The host names under which the web server's pages are served (`--web-host`).
//!
//! The server uses them to check the `Host` and `Origin` of a request, and to decide whether a request may
//! have passed through a reverse proxy.

use std::net::{IpAddr, SocketAddr};

use libp2p::PeerId;
use warren_engine::settings::sites::WebHost;

use crate::app::frontend::http::Request;

/// Header fields that only proxies add.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// The values of `--web-host`.
#[derive(Default)]
pub(super) struct Sites {
    named: Vec<NamedSite>,
    /// Whether the options imply a reverse proxy: a `--web-host` has an explicit port, or is given although
    /// the server listens only on loopback.
    has_proxy: bool,
}

/// One value of `--web-host`.
struct NamedSite {
    name: String,
    /// The origin as browsers send it, without a default port.
    origin: String,
    /// The multiaddr that the member page dials, without the peer ID. That page makes a browser a peer.
    addr: String,
}

impl Sites {
    /// Creates the list for a server that listens at `server`, the address of `--web`.
    pub(super) fn new(hosts: &[WebHost], server: SocketAddr) -> Self {
        let mut sites = Sites::default();
        for WebHost { name, is_https, port } in hosts {
            sites.has_proxy |= port.is_some() || server.ip().to_canonical().is_loopback();
            let port = port.unwrap_or(server.port());
            let (secure, default_port) = if *is_https { ("s", 443) } else { ("", 80) };
            let shown_port = if port == default_port { String::new() } else { format!(":{port}") };
            let bare = name.trim_start_matches('[').trim_end_matches(']');
            let family = bare.parse().map_or("dns", |ip: IpAddr| if ip.is_ipv4() { "ip4" } else { "ip6" });
            sites.named.push(NamedSite {
                name: name.clone(),
                origin: format!("http{secure}://{name}{shown_port}"),
                addr: format!("/{family}/{bare}/tcp/{port}/ws{secure}"),
            });
        }
        sites
    }

    pub(super) fn origins(&self) -> impl Iterator<Item = &str> {
        self.named.iter().map(|site| site.origin.as_str())
    }

    /// Returns the addresses at which the member page reaches the node under these names.
    pub(super) fn addrs(&self, node: PeerId) -> impl Iterator<Item = String> {
        self.named.iter().map(move |site| format!("{}/p2p/{node}", site.addr))
    }

    /// Whether the `Host` of a request is one of the names. The port is ignored, since proxies drop or change
    /// it.
    pub(super) fn has_host(&self, request: &Request) -> bool {
        let host = request.header("host").unwrap_or_default();
        let name = host
            .rsplit_once(':')
            .filter(|(_, port)| port.parse::<u16>().is_ok())
            .map_or(host, |(name, _)| name);
        self.named.iter().any(|site| site.name.eq_ignore_ascii_case(name))
    }

    /// Whether the request comes from a page that was opened under one of the names.
    pub(super) fn has_origin(&self, request: &Request) -> bool {
        let origin = request.header("origin").unwrap_or_default();
        self.origins().any(|own| own.eq_ignore_ascii_case(origin))
    }

    /// Whether the IP address of a connection may be that of a proxy, and so proves nothing.
    ///
    /// A proxy may rewrite `Host` and add no header field, and its client chooses all other fields. Such a
    /// request looks exactly like one from this machine, so with `has_proxy` this is true for every request.
    /// Without `--web-host` it is never true.
    pub(super) fn may_be_proxied(&self, request: &Request) -> bool {
        self.has_proxy || (!self.named.is_empty() && has_proxy_header(request))
    }

    /// Whether a request that comes from loopback gets the permissions of a local user.
    pub(super) fn trusts_loopback(&self, request: &Request) -> bool {
        !self.has_proxy && !has_proxy_header(request) && !self.has_host(request) && !self.has_origin(request)
    }
}

fn has_proxy_header(request: &Request) -> bool {
    PROXY_HEADERS.iter().any(|name| request.header(name).is_some())
}

#[cfg(test)]
mod tests {
    use warren_engine::settings::sites::web_hosts;

    use super::*;
    use crate::app::frontend::http::take_request;

    #[test]
    fn localhost_keeps_its_permissions_beside_a_name_that_needs_no_proxy() {
        for (name, server, fields, is_trusted) in [
            (None, "127.0.0.1:80", "Host: localhost", true),
            (None, "127.0.0.1:80", "Host: localhost\r\nVia: 1.1 nginx", false),
            (Some("pi"), "0.0.0.0:80", "Host: localhost\r\nOrigin: http://localhost", true),
            (Some("pi"), "0.0.0.0:80", "Host: pi", false),
            (Some("pi"), "0.0.0.0:80", "Host: localhost\r\nOrigin: http://pi", false),
            (Some("pi"), "0.0.0.0:80", "Host: localhost\r\nX-Forwarded-For: 127.0.0.1", false),
            (Some("pi"), "127.0.0.1:80", "Host: localhost", false),
            (Some("https://pi"), "0.0.0.0:80", "Host: localhost", false),
        ] {
            let hosts = web_hosts(name.map(String::from).as_slice(), true).expect("valid");
            let sites = Sites::new(&hosts, server.parse().expect("an address"));
            let mut head = format!("GET /ws HTTP/1.1\r\n{fields}\r\n\r\n").into_bytes();
            let request = take_request(&mut head).expect("valid").expect("whole");
            assert_eq!(sites.trusts_loopback(&request), is_trusted, "{name:?} {server} {fields}");
        }
    }
}
