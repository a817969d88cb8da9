//! The proxy auto-configuration (PAC) file, which the SOCKS port serves over HTTP. With it, a browser sends only
//! the home's names and addresses through the proxy.

use std::net::SocketAddr;

use super::{Parsed, Rejection};
use crate::{base::model::spelling, engine::settings::lan_service::LOCAL_DOMAINS, net::scope::Prefix};

/// The path that users are told. The file is served under any path, since some systems insist on `/wpad.dat`.
pub(in crate::app::frontend) const PATH: &str = "/proxy.pac";

/// Maximum length of a request. Browsers send the cookies of all programs on localhost along.
const REQUEST_BYTES: usize = 32 * 1024;

/// Parses an HTTP request up to the end of its header.
pub(in crate::app::frontend) fn request(bytes: &[u8]) -> Parsed<()> {
    let reject = |status: &str, why: &str| {
        Parsed::Rejected(Rejection { reply: response(status, "text/plain", why), why: why.into() })
    };
    if !bytes.ends_with(b"\r\n\r\n") && !bytes.ends_with(b"\n\n") {
        return if bytes.len() < REQUEST_BYTES {
            Parsed::Needs(1)
        } else {
            reject("431 Request Header Fields Too Large", "a client has sent too long an HTTP request")
        };
    }
    let text = String::from_utf8_lossy(bytes).to_ascii_lowercase();
    if !text.starts_with("get /") {
        return reject("400 Bad Request", "this is no HTTP proxy; set the type of the proxy to SOCKS5");
    }
    // A web page could make its own name resolve to loopback, and would then read the home's networks.
    let host = text.lines().find_map(|line| line.strip_prefix("host:")).unwrap_or("localhost");
    let ip = spelling::host_and_port(host).and_then(|(host, _)| spelling::ip(&host));
    if ip.is_some_and(|ip| ip.is_loopback()) {
        Parsed::Done(())
    } else {
        reject("403 Forbidden", "the proxy's configuration is served only at 127.0.0.1 or localhost")
    }
}

/// Returns the response with the file. `networks` is the router's list, of which only valid networks are used.
pub(in crate::app::frontend) fn file(proxy: SocketAddr, networks: &str) -> Vec<u8> {
    let mut valid = String::new();
    for network in networks.split(' ').filter_map(|word| word.parse::<Prefix>().ok()) {
        valid += &format!("{network} ");
    }
    let script = format!(
        "var PROXY = \"SOCKS5 {proxy}\";\nvar DOMAINS = \"{}\";\nvar NETWORKS = \"{}\";\n{}",
        LOCAL_DOMAINS.join(" "),
        valid.trim_end(),
        include_str!("proxy.pac")
    );
    response("200 OK", "application/x-ns-proxy-autoconfig", &script)
}

pub(in crate::app::frontend) fn response(status: &str, content_type: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "HTTP/1.0 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n\
         Cache-Control: no-store\r\n\r\n{body}"
    )
    .into_bytes()
}
