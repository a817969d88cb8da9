//! The services by which a peer reaches into a router's network, other than by an address.

use crate::{base::model::spelling, engine::limits};

/// The domains in which no stranger can register a name. The list also goes into the proxy auto-configuration
/// file.
pub(crate) const LOCAL_DOMAINS: [&str; 6] = ["lan", "local", "home", "home.arpa", "internal", "localdomain"];

const HOST_PREFIX: &str = "/lan/";
const WAKE_PREFIX: &str = "/wake/";
const NETWORKS: &str = "/networks";
const SOCKS: &str = "/socks";

/// Maximum length of a host's name. With its prefix and port, it has to fit in the name of a service.
const HOST_NAME_BYTES: usize = limits::SERVICE_NAME_BYTES - HOST_PREFIX.len() - ":65535".len();

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LanService {
    /// A TCP port of the device with this local name.
    Host(String, u16),
    /// Wakes the device with this MAC address. The channel carries no data.
    Wake([u8; 6]),
    /// Lists the networks that the caller may reach, separated by spaces.
    Networks,
    /// Lets each client of a forwarded port choose its destination. No channel has this name.
    Socks,
}

impl LanService {
    /// Creates the service for a host's name. Only a local name is accepted, because a web page can make a
    /// public name of its own resolve to an address in the home (DNS rebinding).
    pub(crate) fn host(name: &str, port: u16) -> Result<Self, String> {
        let quoted = spelling::shortened(name);
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        let is_in = |domain: &&str| name.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
        let is_local = !name.contains('.') || LOCAL_DOMAINS.iter().any(is_in);
        if !is_local || !name.split('.').all(is_label) {
            return Err(format!(
                "'{quoted}' is not a local name like nas or nas.lan; only those and IP addresses lead into a home"
            ));
        }
        if name.len() > HOST_NAME_BYTES {
            return Err(format!(
                "'{quoted}' has more than {HOST_NAME_BYTES} letters; use the device's IP address"
            ));
        }
        Ok(LanService::Host(name, port))
    }

    /// Creates the service that wakes a device, from a MAC address with colons, hyphens, dots or no separator.
    pub(crate) fn wake(mac: &str) -> Result<Self, String> {
        let digits = spelling::bare(mac).replace([':', '-', '.'], "");
        let is_valid = digits.len() == 12 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        match u64::from_str_radix(&digits, 16).map(u64::to_be_bytes) {
            Ok([_, _, mac @ ..]) if is_valid => Ok(LanService::Wake(mac)),
            _ => Err(format!("'{}' is not a MAC address like 00:11:22:aa:bb:cc", spelling::shortened(mac))),
        }
    }

    /// Parses the name of a channel.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        if let Some(target) = name.strip_prefix(HOST_PREFIX) {
            let (host, port) = target.split_once(':')?;
            return Self::host(host, port.parse().ok()?).ok();
        }
        match name {
            NETWORKS => Some(LanService::Networks),
            SOCKS => Some(LanService::Socks),
            _ => Self::wake(name.strip_prefix(WAKE_PREFIX)?).ok(),
        }
    }

    /// Whether a channel's name is that of a [`Self::Host`].
    pub(crate) fn is_host(name: &str) -> bool {
        name.starts_with(HOST_PREFIX)
    }

    /// The inverse of [`Self::parse`].
    pub(crate) fn name(&self) -> String {
        match self {
            LanService::Host(name, port) => format!("{HOST_PREFIX}{name}:{port}"),
            LanService::Wake(mac) => {
                let number = mac.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
                format!("{WAKE_PREFIX}{number:012x}")
            }
            LanService::Networks => NETWORKS.into(),
            LanService::Socks => SOCKS.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_names_lead_into_a_home() {
        let longest = "n".repeat(HOST_NAME_BYTES);
        for name in ["nas", "NAS.lan", "nas.lan.", "a.b.home.arpa", &longest] {
            let host = LanService::host(name, u16::MAX).expect(name);
            assert!(host.name().len() <= limits::SERVICE_NAME_BYTES);
            assert_eq!(LanService::parse(&host.name()), Some(host));
        }
        for name in ["", ".lan", "example.com", "nas.lan.example.com", "x.milan", "a..lan", "a b", "127.1"] {
            assert!(
                LanService::host(name, 80).is_err_and(|why| why.contains(&format!("'{name}'"))),
                "{name}"
            );
            assert_eq!(LanService::parse(&format!("/lan/{name}:80")), None);
        }
        assert!(LanService::host(&(longest + "n"), 80).is_err());
    }

    #[test]
    fn a_mac_address_may_have_any_usual_separator() {
        let wake = LanService::Wake([0, 0x11, 0x22, 0xaa, 0xbb, 0xcc]);
        for mac in ["00:11:22:aa:bb:cc", "00-11-22-AA-BB-CC", "0011.22aa.bbcc", "001122aabbcc"] {
            assert_eq!(LanService::wake(mac).as_ref(), Ok(&wake));
        }
        assert_eq!(LanService::parse(&wake.name()), Some(wake));
        for mac in ["", "00:11:22:aa:bb", "+0:11:22:aa:bb:cc", "00:11:22:aa:bb:cg"] {
            assert!(LanService::wake(mac).is_err_and(|why| why.contains(&format!("'{mac}'"))), "{mac}");
        }
    }
}
