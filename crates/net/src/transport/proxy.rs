//! TCP connections through an HTTP proxy, by CONNECT (RFC 9110, section 9.3.6).
//!
//! A dial uses the proxy only if its address was made by [`Proxy::address`]. Such an address has `/http`
//! after its port. A host name is written as `/sni`, so that this node does not resolve it: behind a proxy,
//! often only the proxy can.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::{Multiaddr, multiaddr::Protocol};
use warren_base::{
    base64,
    spelling::{self, decode_percent},
};

use super::{Unsecured, dns, egress::UplinkTable, tcp};
use crate::{
    features,
    scope::{self, Prefix},
    server_name::ServerName,
};

/// Timeout for connecting to one address of a proxy. It allows three SYN packets.
const PROXY_CONNECT: Duration = Duration::from_secs(4);

/// Maximum size of the header of a proxy's response, in bytes. Web servers have the same limit.
const PROXY_HEAD_BYTES: usize = 8 * 1024;

/// Whether this build can use a proxy. The smallest builds, which lack QUIC, have no room for it.
pub(crate) const IS_BUILT: bool = features::QUIC;

/// The proxy of one node. The default is no proxy.
#[derive(Clone, Default)]
pub struct Proxy(Option<Arc<Setting>>);

struct Setting {
    /// The variable that has the URL. Errors name this and no part of the URL, since a mistake can put a piece of the
    /// password in the place of the host or the port.
    variable: &'static str,
    url: String,
    /// The hosts that are not reached through the proxy, in the format of [`is_proxied`].
    exempt: String,
}

/// Omits the URL, since it may contain a password.
impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").finish_non_exhaustive()
    }
}

impl Proxy {
    /// Reads the proxy from `https_proxy` and the other usual environment variables. Only the warren program
    /// calls this; a node that is embedded in another program uses no proxy.
    pub fn from_environment() -> Self {
        let first_set_variable = |names: &[&'static str]| {
            names
                .iter()
                .find_map(|name| Some((*name, std::env::var(name).ok().filter(|value| !value.is_empty())?)))
        };
        if IS_BUILT
            && let Some((variable, url)) =
                first_set_variable(&["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY", "http_proxy"])
        {
            let (_, exempt) = first_set_variable(&["no_proxy", "NO_PROXY"]).unwrap_or_default();
            return Proxy(Some(Arc::new(Setting { variable, url, exempt })));
        }
        Proxy(None)
    }

    /// Returns the address that dials `tcp` through the proxy, or `None` if no proxy applies to its host.
    pub fn address(&self, tcp: &Multiaddr) -> Option<Multiaddr> {
        let setting = self.0.as_deref()?;
        let ServerName { host, port } = ServerName::at(tcp)?;
        if !is_proxied(&host, port, &setting.exempt) {
            return None;
        }
        let host = scope::ip_of(tcp).map_or(Protocol::Sni(host.into()), Protocol::from);
        let addr = Multiaddr::empty().with(host).with(Protocol::Tcp(port)).with(Protocol::Http);
        // Append what follows the host and the port, such as the peer's ID.
        Some(tcp.iter().skip(2).fold(addr, Multiaddr::with))
    }

    /// Returns the host and port that an address from [`Proxy::address`] leads to. Returns `None` for any
    /// other address, and for a host that is exempt from the proxy.
    pub(super) fn target(&self, addr: &Multiaddr) -> Option<ServerName> {
        let mut parts = addr.iter();
        let target = match (parts.next()?, parts.next()?, parts.next()?) {
            (Protocol::Sni(host), Protocol::Tcp(port), Protocol::Http) => {
                ServerName { host: host.into(), port }
            }
            (.., Protocol::Http) => ServerName::at(addr)?,
            _ => return None,
        };
        let setting = self.0.as_deref()?;
        is_proxied(&target.host, target.port, &setting.exempt).then_some(target)
    }

    /// Opens a tunnel to `target`, at the first of the proxy's addresses that accepts a connection.
    pub(super) async fn connect(self, target: ServerName, uplinks: UplinkTable) -> io::Result<Unsecured> {
        let Setting { variable, url, .. } = self.0.as_deref().ok_or(io::ErrorKind::NotFound)?;
        let error = |why: &str| io::Error::other(format!("${variable} {why}"));
        let (proxy, headers) = parse(url).map_err(error)?;
        let ips = match proxy.host.parse() {
            Ok(ip) => vec![ip],
            Err(_) => dns::addresses(&proxy.host, Default::default())
                .await
                .map_err(|_| error("names a host that cannot be resolved"))?,
        };
        let mut stream = Err(io::Error::from(io::ErrorKind::NotFound));
        for ip in ips {
            stream = tcp::connect_plain(SocketAddr::new(ip, proxy.port), PROXY_CONNECT, &uplinks).await;
            if stream.is_ok() {
                break;
            }
        }
        let mut stream =
            Unsecured::new(stream.map_err(|e| error(&format!("names a proxy that cannot be reached: {e}")))?);
        stream
            .write_all(format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{headers}\r\n").as_bytes())
            .await?;
        read_answer(&mut stream).await?;
        Ok(stream)
    }
}

/// Reads the proxy's response to CONNECT, and fails unless its status is 2xx. Reads nothing beyond the
/// header, because the following bytes come from the peer.
pub async fn read_answer(stream: &mut Unsecured) -> io::Result<()> {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") && head.len() < PROXY_HEAD_BYTES {
        stream.read_exact(&mut byte).await?;
        head.push(byte[0]);
    }
    // The response begins like `HTTP/1.1 200`, so bytes 9 to 11 are the status.
    let is_http = head.starts_with(b"HTTP/1.") && head.len() < PROXY_HEAD_BYTES;
    let status: Option<u16> = if is_http {
        head.get(9..12).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok())
    } else {
        None
    };
    let reason: String = match status {
        Some(200..300) => return Ok(()),
        Some(status @ (401 | 407)) => format!(
            "status {status}, a missing or wrong password; set https_proxy to http://USER:PASSWORD@HOST:PORT"
        ),
        Some(403) => "status 403; many proxies allow only port 443".into(),
        Some(status) => format!("status {status}"),
        None => "its answer is not HTTP".into(),
    };
    Err(io::Error::other(reason))
}

/// Parses a proxy URL. Returns the proxy's host and port, and the authorisation header line if the URL has
/// credentials. The error continues a sentence that begins with the variable's name.
pub fn parse(url: &str) -> Result<(ServerName, String), &'static str> {
    let (scheme, rest) = url.trim().split_once("://").unwrap_or(("http", url.trim()));
    let (user, authority) = rest.rsplit_once('@').unwrap_or(("", rest));
    // Lists of proxies use the form HOST:PORT:USER:PASSWORD, and the password may contain an `@`. That form
    // is not supported. It is only recognised so that no name server is asked for the end of the password.
    let is_host_first = user.split(':').nth(1).is_some_and(|port| port.parse::<u16>().is_ok());
    let proxy = spelling::host_and_port(authority).and_then(|(host, port)| {
        // In HOST:PORT:USER:PASS@WORD, the end of the password would pass for a host.
        let is_end_of_password = port.is_none() && is_host_first && user.matches(':').count() >= 3;
        if is_end_of_password || host.is_empty() || !scheme.eq_ignore_ascii_case("http") {
            return None;
        }
        let port = match port {
            Some(port) => port.parse().ok()?,
            // This is the default port of HTTP.
            None => 80,
        };
        Some(ServerName { host, port })
    });
    let proxy = proxy.ok_or("is no HTTP proxy; write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")?;
    if user.is_empty() {
        return Ok((proxy, String::new()));
    }
    let credentials = base64::encode(decode_percent(user).as_deref().unwrap_or(user).as_bytes());
    Ok((proxy, format!("Proxy-Authorization: Basic {credentials}\r\n")))
}

/// Whether a host is reached through the proxy: it must be a valid name or a public address, and not be
/// exempt.
///
/// `exempt` is `*`, or a list of domains, addresses and networks, separated by commas or whitespace. An entry
/// with a port covers only that port.
pub fn is_proxied(host: &str, port: u16, exempt: &str) -> bool {
    let ip = host.parse::<IpAddr>().ok();
    // With a leading dot on both sides, `example.org` covers itself and `www.example.org`, but not
    // `myexample.org`.
    let dot_and_host = format!(".{host}").to_ascii_lowercase();
    let covers = |entry: &str| match ip {
        _ if entry == "*" => true,
        Some(ip) => entry.parse::<Prefix>().is_ok_and(|network| network.contains(ip)),
        None => {
            dot_and_host.ends_with(&format!(".{}", entry.trim_start_matches(['*', '.'])).to_ascii_lowercase())
        }
    };
    let port_suffix = format!(":{port}");
    // An entry with another port keeps its suffix, and so matches no host.
    let covers_with_port =
        |entry: &str| covers(entry.strip_suffix(&port_suffix).unwrap_or(entry).trim_matches(['[', ']']));
    // The name may come from another peer's invitation to a room, so it must not be able to inject anything
    // into the request.
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_eligible = match ip {
        Some(ip) => scope::is_public(ip),
        None => host.bytes().all(is_name_byte),
    };
    let mut entries = exempt.split([',', ' ', '\t', '\n']).filter(|entry| !entry.is_empty());
    is_eligible && !entries.any(covers_with_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_that_has_a_proxy_goes_through_it() {
        let own = Proxy(Some(Arc::new(Setting {
            variable: "https_proxy",
            url: "gate:3128".into(),
            exempt: String::new(),
        })));
        let (neighbour, tcp) = (Proxy::default(), "/dns/relay.example/tcp/443".parse().expect("an address"));
        let proxied = own.address(&tcp).expect("a way");
        assert!(own.target(&proxied).is_some());
        assert!(neighbour.address(&tcp).is_none() && neighbour.target(&proxied).is_none());
    }

    #[test]
    fn a_proxy_is_read_as_people_write_it() {
        let read = |url| parse(url).map(|(proxy, headers)| format!("{proxy} {headers}"));
        for url in ["http://gate:3128", "gate:3128", " HTTP://gate:3128/ "] {
            assert_eq!(read(url).as_deref(), Ok("gate:3128 "));
        }
        for url in ["http://a:b%40@[fd00::1]", "a:b@@[fd00::1]:80"] {
            assert_eq!(read(url).as_deref(), Ok("[fd00::1]:80 Proxy-Authorization: Basic YTpiQA==\r\n"));
        }
        for url in [
            "socks5://a:secret@gate:1080",
            "https://gate",
            "a:secret@gate:x",
            "gate:3128:a:secret",
            "gate:3128:a:b@secret",
            "gate:3128@a:secret",
        ] {
            assert!(read(url).is_err_and(|why| why.starts_with("is no HTTP proxy")), "{url}");
        }
    }

    #[test]
    fn private_exempt_and_malformed_hosts_are_not_proxied() {
        let exempt = "example.org, *.Example.net,192.0.2.0/24, a.test:443 b.test:80 [2001:db8::2]:443";
        for host in ["notexample.org", "relay.example.", "198.51.100.1", "2001:db8::1", "b.test"] {
            assert!(is_proxied(host, 443, exempt) && !is_proxied(host, 443, "*"), "{host}");
        }
        for host in [
            "example.org",
            "a.example.NET",
            "192.0.2.7",
            "10.0.0.1",
            "::1",
            "a.test",
            "2001:db8::2",
            "a\r\nb",
        ] {
            assert!(!is_proxied(host, 443, exempt), "{host}");
        }
    }

    #[test]
    fn only_the_head_of_an_answer_is_taken() {
        let rest = |answer: &str| {
            let (mut stream, mut rest) =
                (Unsecured::new(futures::io::Cursor::new(Vec::from(answer))), String::new());
            smol::block_on(read_answer(&mut stream)).map_err(|e| e.to_string())?;
            smol::block_on(stream.read_to_string(&mut rest)).expect("text");
            Ok::<_, String>(rest)
        };
        assert_eq!(rest("HTTP/1.0 200 OK\r\nVia: a\r\n\r\npeer").as_deref(), Ok("peer"));
        assert_eq!(rest("HTTP/1.1 204\n\npeer").as_deref(), Ok("peer"));
        assert_eq!(rest("HTTP/1.1 502 Bad\r\n\r\n"), Err("status 502".into()));
        for answer in ["", "\n\n", "SSH-2.0- 200\n\n", &"HTTP/1.1 200 OK\r\n".repeat(1000)] {
            assert!(rest(answer).is_err());
        }
    }
}
