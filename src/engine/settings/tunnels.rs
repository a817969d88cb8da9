//! Parses the options for tunnels: the services that peers may use here, and the fleet.

use std::{fmt, net::SocketAddr, str::FromStr};

use libp2p::PeerId;
use warren_model::{
    Nick, features,
    grantee::{Grantee, rule_parts},
    spelling,
};

use super::{
    ConfigError, at_most,
    lan_service::{LanService, host_name},
    subnet::Subnet,
};
use crate::engine::limits;

/// The name of the service that runs the jobs of `warren exec`. No served command can have it.
const EXEC: &str = "/exec";

/// The prefix of a service's name in a call of `warren ask --any`.
const ANY_PREFIX: &str = "/any/";

/// Maximum number of values of `--lan-domain`. Each goes into the peers' proxy auto-configuration files.
const LAN_DOMAINS: usize = 16;

/// The values of `--allow-forward`, `--operator`, `--allow-exec`, `--fleet` and `--lan-domain`.
#[derive(Clone, Debug, Default)]
pub(crate) struct TunnelConfig {
    /// The services of this node, each with the peers that may use it.
    pub grants: Vec<(Service, Grantee)>,
    /// The nodes that this node controls.
    pub fleet: Vec<Grantee>,
    /// The domains that `--lan-domain` adds to those of the home.
    pub domains: Vec<String>,
    /// The stored permissions that have expired, so that a refusal can say so.
    pub expired: Vec<(Service, Grantee)>,
    /// The names of the contacts, for the log.
    pub contacts: Vec<(PeerId, Nick)>,
}

/// A TCP or UDP port, written `[HOST:]PORT[/udp]`. The host is an IP address, and 127.0.0.1 if it is left
/// out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub addr: SocketAddr,
    pub is_udp: bool,
}

/// The destination of a tunnel's channel at the other peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Port(Port),
    /// A service of a program. The name is a letter, followed by letters, digits and `-_.`.
    Named(String),
    /// JSON lines, as on the control socket. Written `/control`.
    Control,
    /// The metrics, once, as OpenMetrics text. Written `/metrics`.
    Metrics,
    /// The jobs of `warren exec`. Written `/exec`.
    Exec,
    /// A call of `warren ask --any` to the service of a program. Written `/any/NAME`.
    Any(String),
    Lan(LanService),
    /// The devices of a subnet. This appears only in permissions, and no channel leads to it.
    Subnet(Subnet),
}

impl TunnelConfig {
    pub(crate) fn new(
        allow_forward: &[String],
        operator: &[String],
        allow_exec: &[String],
        fleet: &[String],
        lan_domain: &[String],
    ) -> Result<Self, ConfigError> {
        let mut config = TunnelConfig::default();
        // A build without tunnels has already rejected these options.
        if features::HAS_TUNNELS {
            parse_each("allow-forward", allow_forward, &mut |value| {
                // The rule has the form `PORT from GRANTEE`. `rule_parts` also accepts a directory, which
                // only the rules for files may have.
                let (port, peer, dir) = rule_parts(value);
                if port.is_empty() || dir.is_some() {
                    return Err(format!("'{value}' is not like '22 from PEER'"));
                }
                let service = match port.parse() {
                    Err(_) if Subnet::is_meant(port) => Service::Subnet(port.parse()?),
                    port => Service::Port(port?),
                };
                config.grants.push((service, grantee(peer)?));
                Ok(())
            })?;
            parse_each("operator", operator, &mut |value| {
                let operator = grantee(value)?;
                config.grants.push((Service::Control, operator.clone()));
                config.grants.push((Service::Metrics, operator));
                Ok(())
            })?;
            parse_each("fleet", fleet, &mut |value| {
                config.fleet.push(grantee(value)?);
                Ok(())
            })?;
            at_most("lan-domain", lan_domain.len(), LAN_DOMAINS)?;
            parse_each("lan-domain", lan_domain, &mut |value| {
                config.domains.push(host_name(spelling::bare(value).trim_start_matches(['*', '.']))?);
                Ok(())
            })?;
        }
        if features::EXEC.is_built {
            parse_each("allow-exec", allow_exec, &mut |value| {
                config.grants.push((Service::Exec, grantee(value)?));
                Ok(())
            })?;
        }
        Ok(config)
    }
}

/// Calls `parse_value` for each value of an option, and adds the option's name to an error.
pub(super) fn parse_each(
    option: &'static str,
    values: &[String],
    parse_value: &mut dyn FnMut(&str) -> Result<(), String>,
) -> Result<(), ConfigError> {
    at_most(option, values.len(), limits::GRANTS)?;
    values.iter().try_for_each(|value| parse_value(value)).map_err(|why| ConfigError::Grant { option, why })
}

fn grantee(text: &str) -> Result<Grantee, String> {
    Grantee::from_str(text).map_err(|e| e.to_string())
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

impl Service {
    /// Creates the service of a program from its name.
    ///
    /// # Errors
    /// A sentence that quotes the name and says what a valid name consists of.
    pub(crate) fn named(name: &str) -> Result<Self, String> {
        let is_valid = name.len() <= limits::SERVICE_NAME_BYTES
            && name.as_bytes().first().is_some_and(u8::is_ascii_alphabetic)
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        let max_bytes = limits::SERVICE_NAME_BYTES;
        if !is_valid {
            return Err(format!(
                "'{name}' is not the name of a service: up to {max_bytes} letters, digits and -_., a letter first"
            ));
        }
        Ok(Service::Named(name.into()))
    }

    /// Parses the name that a caller gives to find any free device: `/exec`, or the name of a program's
    /// service. The result is a pooled service: the callee first sends its tags, and then signals when it is
    /// free.
    pub(crate) fn pooled(name: &str) -> Result<Self, String> {
        if name == EXEC {
            return Ok(Service::Exec);
        }
        Service::named(name)?;
        let max_bytes = limits::SERVICE_NAME_BYTES - ANY_PREFIX.len();
        if name.len() > max_bytes {
            return Err(format!("'{name}' is too long for --any; use a name of up to {max_bytes} letters"));
        }
        Ok(Service::Any(name.into()))
    }

    /// Returns the service whose permission a channel with this name needs.
    pub(crate) fn of_channel(name: &str) -> Option<Self> {
        if features::EXEC.is_built && name == EXEC {
            return Some(Service::Exec);
        }
        match name.strip_prefix(ANY_PREFIX) {
            Some(name) if features::EXEC.is_built => Service::named(name).ok(),
            _ => name.parse().ok(),
        }
    }

    /// Returns the service whose permission and frontend a call to this one uses.
    pub(crate) fn plain(self) -> Self {
        if let Service::Any(name) = self { Service::Named(name) } else { self }
    }

    pub(crate) fn is_exec(&self) -> bool {
        matches!(self, Service::Exec)
    }

    /// Whether this is a result of [`Self::pooled`].
    pub(crate) fn is_pooled(&self) -> bool {
        features::EXEC.is_built && matches!(self, Service::Exec | Service::Any(_))
    }

    pub(crate) fn is_udp(&self) -> bool {
        matches!(self, Service::Port(port) if port.is_udp)
    }
}

impl FromStr for Service {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "/control" => Ok(Service::Control),
            "/metrics" => Ok(Service::Metrics),
            _ => match LanService::parse(text) {
                Some(lan_service) => Ok(Service::Lan(lan_service)),
                None => text.parse().map(Service::Port).or_else(|_| Service::named(text)),
            },
        }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Service::Port(port) => port.fmt(f),
            Service::Named(name) => f.write_str(name),
            Service::Control => f.write_str("/control"),
            Service::Metrics => f.write_str("/metrics"),
            Service::Exec => f.write_str(EXEC),
            Service::Any(name) => write!(f, "{ANY_PREFIX}{name}"),
            Service::Lan(service) => f.write_str(&service.name()),
            Service::Subnet(subnet) => subnet.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pooled_call_needs_the_permission_of_a_served_name_and_reaches_nothing_else() {
        let served = features::EXEC.is_built.then(|| Service::Named("exec".into()));
        assert_eq!(Service::of_channel("/any/exec"), served);
        assert_ne!(Service::of_channel("/any/exec"), Some(Service::Exec));
        for name in ["/any//exec", "/any//control", "/any/22", "/any/127.0.0.1:22", "/any/"] {
            assert_eq!(Service::of_channel(name), None, "{name}");
        }
    }

    #[test]
    fn a_service_has_one_name_on_the_wire() {
        let name = |text: &str| text.parse::<Service>().map(|service| service.to_string());
        for text in ["22", "22/tcp", "localhost:22", "127.0.0.1:22"] {
            assert_eq!(name(text).as_deref(), Ok("127.0.0.1:22"));
        }
        for text in ["[::1]:53/udp", "/control", "cpu.temp"] {
            assert_eq!(name(text).as_deref(), Ok(text));
        }
        for text in
            ["", "65536", "22/sctp", "nas:80", "/other", "/exec", "/any/a", "/subnet/10.0.0.0/8", "a b"]
        {
            assert!(name(text).is_err_and(|why| why.contains(&format!("'{text}'"))), "{text}");
        }
    }
}
