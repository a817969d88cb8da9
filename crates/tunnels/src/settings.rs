//! The services to which tunnels lead, and the settings that say who may use them.

use std::{fmt, str::FromStr};

use libp2p::PeerId;
use warren_model::{Nick, Port, Subnet, features, grantee::Grantee};

use crate::{lan_service::LanService, limits};

/// The name of the service that runs the jobs of `warren exec`. No served command can have it.
pub const EXEC: &str = "/exec";

/// The prefix of a service's name in a call of `warren ask --any`.
pub const ANY_PREFIX: &str = "/any/";

/// The values of `--allow-forward`, `--operator`, `--allow-exec`, `--fleet` and `--lan-domain`.
#[derive(Clone, Debug, Default)]
pub struct TunnelConfig {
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

/// The destination of a tunnel's channel at the other peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Service {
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

impl Service {
    /// Creates the service of a program from its name.
    ///
    /// # Errors
    /// A sentence that quotes the name and says what a valid name consists of.
    pub fn named(name: &str) -> Result<Self, String> {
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
    pub fn pooled(name: &str) -> Result<Self, String> {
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
    pub fn of_channel(name: &str) -> Option<Self> {
        if features::EXEC.is_built && name == EXEC {
            return Some(Service::Exec);
        }
        match name.strip_prefix(ANY_PREFIX) {
            Some(name) if features::EXEC.is_built => Service::named(name).ok(),
            _ => name.parse().ok(),
        }
    }

    /// Returns the service whose permission and frontend a call to this one uses.
    pub fn plain(self) -> Self {
        if let Service::Any(name) = self { Service::Named(name) } else { self }
    }

    pub fn is_exec(&self) -> bool {
        matches!(self, Service::Exec)
    }

    /// Whether this is a result of [`Self::pooled`].
    pub fn is_pooled(&self) -> bool {
        features::EXEC.is_built && matches!(self, Service::Exec | Service::Any(_))
    }

    pub fn is_udp(&self) -> bool {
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
