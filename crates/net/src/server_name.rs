//! Parses and formats the host and port of a STUN server, as written in the configuration. The bootstrap
//! hosts of the mainline DHT use the same type.

use std::{fmt, str::FromStr};

use libp2p::{Multiaddr, multiaddr::Protocol};
use warren_base::spelling;

use crate::scope;

/// The default STUN port (RFC 8489, section 18.6).
const PORT: u16 = 3478;

/// A STUN server: `stun.example.org`, `stun.example.org:19302`, `192.0.2.1`, `[2001:db8::1]:3478`, or the address of a relay.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServerName {
    /// A name, or an IP address without brackets.
    pub host: String,
    pub port: u16,
}

/// Why the name of a server is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error(
        "'{0}' is not a STUN server; write HOST, HOST:PORT or [IPv6]:PORT, such as stun.example.org:3478"
    )]
    Host(String),
    #[error("'{0}' has no port between 1 and 65535 after its colon")]
    Port(String),
}

impl ServerName {
    /// Returns the STUN server of the relay at `addr`. Its UDP port has the same number as the relay's TCP
    /// port.
    pub fn at(addr: &Multiaddr) -> Option<Self> {
        let mut parts = addr.iter();
        let host = match parts.next()? {
            Protocol::Ip4(ip) => ip.to_string(),
            Protocol::Ip6(ip) => ip.to_string(),
            Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name) => name.into_owned(),
            _ => return None,
        };
        match parts.next()? {
            Protocol::Tcp(port) | Protocol::Udp(port) if port > 0 && !scope::is_circuit(addr) => {
                Some(ServerName { host, port })
            }
            _ => None,
        }
    }

    /// Like [`Self::at`], but also accepts a `/dnsaddr`. The ports are then known only from its DNS records,
    /// so the whole address is stored as the host.
    pub fn of_relay(addr: &Multiaddr) -> Option<Self> {
        match addr.iter().next()? {
            Protocol::Dnsaddr(_) if !scope::is_circuit(addr) => {
                Some(ServerName { host: addr.to_string(), port: 0 })
            }
            _ => Self::at(addr),
        }
    }

    /// The `/dnsaddr` that was given to [`Self::of_relay`].
    pub(crate) fn dnsaddr(&self) -> Option<Multiaddr> {
        if self.host.starts_with('/') { self.host.parse().ok() } else { None }
    }
}

impl FromStr for ServerName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let bad_host = || NameError::Host(text.into());
        // Strip the white space, quotes and punctuation that come along when a value is pasted.
        let plain = spelling::bare(text);
        if plain.starts_with('/') {
            return spelling::multiaddr(text)
                .ok()
                .as_ref()
                .and_then(ServerName::of_relay)
                .ok_or_else(bad_host);
        }
        // Strip the URI scheme of RFC 7064, unless `stun` is the host name.
        let named = plain.strip_prefix("stun:").filter(|rest| rest.contains('.') && !rest.starts_with('/'));
        // The host must be one host: not empty, not a wildcard (`*`), and without an IPv6 zone (`%`).
        let is_one = |(host, _): &(String, _)| !host.is_empty() && !host.contains(['*', '%']);
        let (host, port) =
            spelling::host_and_port(named.unwrap_or(text)).filter(is_one).ok_or_else(bad_host)?;
        let port = match port {
            None => PORT,
            Some(port) => match port.parse() {
                Ok(0) | Err(_) => return Err(NameError::Port(text.into())),
                Ok(port) => port,
            },
        };
        Ok(ServerName { host, port })
    }
}

impl fmt::Display for ServerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(addr) = self.dnsaddr() {
            return write!(f, "{addr}");
        }
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_has_several_notations() {
        for (text, shown) in [
            ("stun.example.org", "stun.example.org:3478"),
            ("stun.example.org:19302", "stun.example.org:19302"),
            ("192.0.2.1", "192.0.2.1:3478"),
            ("192.0.2.1:1", "192.0.2.1:1"),
            ("2001:db8::1", "[2001:db8::1]:3478"),
            ("[2001:db8::1]", "[2001:db8::1]:3478"),
            ("[2001:db8::1]:99", "[2001:db8::1]:99"),
            ("/ip6/2001:db8::1/udp/99/quic-v1", "[2001:db8::1]:99"),
            ("/dns4/relay.example.org/tcp/4001", "relay.example.org:4001"),
            ("/dnsaddr/relay.example.org", "/dnsaddr/relay.example.org"),
        ] {
            let name: ServerName = text.parse().expect(text);
            assert_eq!(name.to_string(), shown);
            assert_eq!(shown.parse(), Ok(name));
        }
    }

    #[test]
    fn an_error_quotes_the_wrong_name() {
        for text in [
            "",
            ":1",
            "a b",
            "[::1",
            "[::1]1",
            "[host]:1",
            "stun:a:b",
            "a:0",
            "a:65536",
            "a:",
            "x/y",
            "/ip4/1.2.3.4",
            "/x",
        ] {
            let error = text.parse::<ServerName>().expect_err(text).to_string();
            assert!(error.starts_with(&format!("'{text}'")), "{error}");
        }
    }
}
