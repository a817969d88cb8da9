//! The services by which a peer reaches into a router's network, other than by an address.

use warren_model::spelling;

use crate::limits;

/// The domains in which no stranger can register a name. The list also goes into the proxy auto-configuration
/// file.
pub(crate) const LOCAL_DOMAINS: [&str; 6] = ["lan", "local", "home", "home.arpa", "internal", "localdomain"];

const HOST_PREFIX: &str = "/lan/";
const TYPED_PREFIX: &str = "/dns/";
const WAKE_PREFIX: &str = "/wake/";
const NETWORKS: &str = "/networks";
const SOCKS: &str = "/socks";

/// Maximum length of a host's name (RFC 1035, section 2.3.4).
const HOST_NAME_BYTES: usize = 253;

const _: () = assert!(HOST_PREFIX.len() + HOST_NAME_BYTES + ":65535".len() <= limits::CHANNEL_NAME_BYTES);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LanService {
    /// A TCP port of the device with this name. The router accepts only a name in one of the home's domains,
    /// because a web page can make a name of its own resolve to an address in the home (DNS rebinding).
    Host(String, u16),
    /// As `Host`, for a name in any domain. The user has typed it, so no web page has chosen it.
    Typed(String, u16),
    /// Wakes the device with this MAC address. The channel carries no data.
    Wake([u8; 6]),
    /// Lists the networks that the caller may reach, and the home's own domains with a dot before each,
    /// separated by spaces.
    Networks,
    /// Lets each client of a forwarded port choose its destination. No channel has this name.
    Socks,
}

/// Checks the name of a host or a domain. Returns it in lower case, and without a final dot.
pub fn host_name(name: &str) -> Result<String, String> {
    let bare = name.strip_suffix('.').unwrap_or(name);
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if bare.len() <= HOST_NAME_BYTES && bare.split('.').all(is_label) {
        Ok(bare.to_ascii_lowercase())
    } else {
        Err(format!("'{}' is not a name like nas.lan or home.example.net", spelling::shortened(name)))
    }
}

/// Whether a name is that of a domain, or of a host in it.
pub(crate) fn is_in_domain(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Whether a name belongs to the home in any network: it has no dot, or is in one of [`LOCAL_DOMAINS`].
pub(crate) fn is_local_name(name: &str) -> bool {
    !name.contains('.') || LOCAL_DOMAINS.iter().any(|domain| is_in_domain(name, domain))
}

impl LanService {
    /// Creates the service for a name that the client of a proxy has sent.
    pub fn host(name: &str, port: u16) -> Result<Self, String> {
        Ok(LanService::Host(host_name(name)?, port))
    }

    /// Creates the service for a name that the user has typed.
    pub fn typed(name: &str, port: u16) -> Result<Self, String> {
        let name = host_name(name)?;
        Ok(if is_local_name(&name) { LanService::Host(name, port) } else { LanService::Typed(name, port) })
    }

    /// Creates the service that wakes a device, from a MAC address with colons, hyphens, dots or no separator.
    pub fn wake(mac: &str) -> Result<Self, String> {
        let digits = spelling::bare(mac).replace([':', '-', '.'], "");
        let is_valid = digits.len() == 12 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        match u64::from_str_radix(&digits, 16).map(u64::to_be_bytes) {
            Ok([_, _, mac @ ..]) if is_valid => Ok(LanService::Wake(mac)),
            _ => Err(format!("'{}' is not a MAC address like 00:11:22:aa:bb:cc", spelling::shortened(mac))),
        }
    }

    /// Parses the name of a channel.
    pub fn parse(name: &str) -> Option<Self> {
        if let Some(target) = Self::host_and_port(name) {
            let (host, port) = target.split_once(':')?;
            let create = if name.starts_with(HOST_PREFIX) { Self::host } else { Self::typed };
            return create(host, port.parse().ok()?).ok();
        }
        match name {
            NETWORKS => Some(LanService::Networks),
            SOCKS => Some(LanService::Socks),
            _ => Self::wake(name.strip_prefix(WAKE_PREFIX)?).ok(),
        }
    }

    /// Returns `HOST:PORT`, if a channel's name is that of a [`Self::Host`] or a [`Self::Typed`].
    pub fn host_and_port(name: &str) -> Option<&str> {
        name.strip_prefix(HOST_PREFIX).or(name.strip_prefix(TYPED_PREFIX))
    }

    /// The inverse of [`Self::parse`].
    pub fn name(&self) -> String {
        match self {
            LanService::Host(name, port) => format!("{HOST_PREFIX}{name}:{port}"),
            LanService::Typed(name, port) => format!("{TYPED_PREFIX}{name}:{port}"),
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
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn only_some_names_are_local_in_every_home() {
        for name in ["nas", "nas.lan", "a.b.home.arpa"] {
            assert!(is_local_name(name), "{name}");
        }
        for name in ["example.com", "nas.lan.example.com", "x.milan", "127.1"] {
            assert!(!is_local_name(name), "{name}");
        }
        for name in ["", ".lan", "a..lan", "a b", "a\"b"] {
            assert!(
                LanService::host(name, 80).is_err_and(|why| why.contains(&format!("'{name}'"))),
                "{name}"
            );
            assert_eq!(LanService::parse(&format!("/lan/{name}:80")), None);
        }
        assert!(LanService::typed(&"n".repeat(HOST_NAME_BYTES + 1), 80).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_router_learns_the_name_and_who_chose_it(name in "[a-zA-Z0-9_-]{1,60}(\\.[a-z]{1,60}){0,3}\\.?", port: u16) {
            let plain = name.trim_end_matches('.').to_ascii_lowercase();
            let proxied = LanService::host(&name, port).expect("a name").name();
            prop_assert!(proxied.len() <= limits::CHANNEL_NAME_BYTES);
            prop_assert_eq!(LanService::parse(&proxied), Some(LanService::Host(plain, port)));
            let typed = LanService::typed(&name, port).expect("a name");
            prop_assert_eq!(LanService::parse(&typed.name()), Some(typed));
        }

        #[test]
        fn a_domain_has_only_whole_labels(name in "[ab]{1,2}(\\.[ab]{1,2}){0,3}", domain in "[ab]{1,2}(\\.[ab])?") {
            let labels = |name: &str| Vec::from_iter(name.split('.').map(String::from));
            prop_assert_eq!(is_in_domain(&name, &domain), labels(&name).ends_with(&labels(&domain)));
        }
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
