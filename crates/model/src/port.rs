//! A port of a machine, as options and permissions name it.

use std::{fmt, net::SocketAddr, str::FromStr};

use crate::spelling;

/// A TCP or UDP port, written `[HOST:]PORT[/udp]`. The host is an IP address, and 127.0.0.1 if it is left
/// out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    pub addr: SocketAddr,
    pub is_udp: bool,
}

impl FromStr for Port {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let word = spelling::keyword(text);
        let without_udp = word.strip_suffix("/udp");
        let is_udp = without_udp.is_some() || word.starts_with("udp:");
        let without_protocol = without_udp.or(word.strip_suffix("/tcp")).unwrap_or(&word);
        let port = spelling::socket(without_protocol).map(|addr| Port { addr, is_udp });
        port.ok_or_else(|| {
            format!("'{}' is not a port, as 22, 53/udp or 192.168.1.9:80", spelling::shortened(text))
        })
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.addr, if self.is_udp { "/udp" } else { "" })
    }
}
