//! Parses `--web-host`: the host names under which browsers may open the node's web pages.

use std::net::{IpAddr, Ipv6Addr};

use warren_base::spelling;
use warren_model::features;

use super::error::ConfigError;

/// A value of `--web-host`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebHost {
    /// The host name in lower case. An IPv6 address has its brackets.
    pub name: String,
    pub is_https: bool,
    /// The port of a reverse proxy. `None` if browsers connect to the port of `--web`.
    pub port: Option<u16>,
}

impl WebHost {
    /// Parses a bare host name, or the URL of a reverse proxy.
    fn parse(value: &str) -> Option<Self> {
        let value = spelling::keyword(value);
        let value = value.strip_suffix('/').unwrap_or(&value);
        let (authority, default_port) = match value.split_once("://") {
            Some(("https", rest)) => (rest, Some(443)),
            Some(("http", rest)) => (rest, Some(80)),
            _ => (value, None),
        };
        let (name, port) = match authority.rsplit_once(':') {
            // Only a URL may have a port. In `[::1]`, the last colon belongs to the address, not to a port.
            Some((name, port)) if default_port.is_some() && !port.ends_with(']') => {
                (name, Some(port.parse().ok()?))
            }
            _ => (authority, default_port),
        };
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        let name = match name.strip_prefix('[') {
            Some(rest) => {
                let ip: Ipv6Addr = rest.strip_suffix(']')?.parse().ok()?;
                format!("[{}]", IpAddr::V6(ip))
            }
            None if name.split('.').all(is_label) => name.into(),
            None => return None,
        };
        if port == Some(0) {
            return None;
        }
        Some(WebHost { name, is_https: default_port == Some(443), port })
    }
}

/// Parses the values of `--web-host`. They are rejected unless `has_web`, which is whether `--web` is given.
pub fn web_hosts(values: &[String], has_web: bool) -> Result<Vec<WebHost>, ConfigError> {
    let mut hosts = Vec::new();
    // A build without the web pages ignores the values.
    for value in if features::WEB.is_built { values } else { &[] } {
        let why = match WebHost::parse(value) {
            Some(host) if has_web => {
                hosts.push(host);
                continue;
            }
            Some(_) => "needs --web, as --web 0.0.0.0:8080",
            None => {
                "is neither a host name without a port, as raspberrypi.local, nor the URL of a proxy without a \
                 path, as https://chat.example.org"
            }
        };
        return Err(ConfigError::Grant { option: "web-host", why: format!("'{value}' {why}") });
    }
    Ok(hosts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_a_name_or_the_url_of_a_proxy() {
        for (value, name, is_https, port) in [
            ("RaspberryPi.local", "raspberrypi.local", false, None),
            ("https://chat.example/", "chat.example", true, Some(443)),
            ("http://pi", "pi", false, Some(80)),
            ("https://[FD00:0::1]:8443", "[fd00::1]", true, Some(8443)),
        ] {
            assert_eq!(WebHost::parse(value), Some(WebHost { name: name.into(), is_https, port }));
        }
        for value in [
            "",
            "*.example",
            "pi:80",
            "a..b",
            "a; b",
            "ftp://pi",
            "https://",
            "https://pi/chat",
            "http://pi:0",
        ] {
            assert_eq!(WebHost::parse(value), None, "{value}");
        }
    }
}
