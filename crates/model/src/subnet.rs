//! The permission for the devices of a network, such as `192.168.1.0/24` or `192.168.1.20:8000-8100`.
//!
//! This module only compares addresses and ports. `crates/tunnels/src/lan.rs` excludes this machine's own addresses.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

use warren_net::internal::scope::{Prefix, PrefixError};

use crate::spelling;

/// The first and the last port of a permission that names none.
const ALL_PORTS: (u16, u16) = (1, u16::MAX);

/// A network or a single host, with a range of ports. It is written `NETWORK[:PORT[-PORT]][/tcp|/udp]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    network: Prefix,
    /// The address, if the network is a single host.
    host: Option<IpAddr>,
    first_port: u16,
    last_port: u16,
    protocols: Protocols,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocols {
    Tcp,
    Udp,
    Both,
}

impl Subnet {
    /// Whether a word is meant as a subnet, even if it is invalid: it begins with an IP address.
    pub fn is_meant(word: &str) -> bool {
        let word = spelling::keyword(word);
        let (network, _) = split_ports(word.trim_end_matches("/udp").trim_end_matches("/tcp"));
        network.split('/').next().is_some_and(|ip| ip.parse::<IpAddr>().is_ok())
    }

    /// Returns the subnet that has only one port.
    pub fn of_port(addr: SocketAddr, is_udp: bool) -> Self {
        let ip = addr.ip().to_canonical();
        let protocols = if is_udp { Protocols::Udp } else { Protocols::Tcp };
        let network = Prefix::of(ip, u8::MAX);
        Subnet { network, host: Some(ip), first_port: addr.port(), last_port: addr.port(), protocols }
    }

    /// Whether both subnets cover some port.
    pub fn overlaps(&self, other: &Subnet) -> bool {
        let port = self.first_port.max(other.first_port);
        (self.network.includes(&other.network) || other.network.includes(&self.network))
            && [false, true]
                .into_iter()
                .any(|is_udp| self.has_port(port, is_udp) && other.has_port(port, is_udp))
    }

    /// Whether this subnet covers all that `other` does.
    pub fn includes(&self, other: &Subnet) -> bool {
        self.network.includes(&other.network)
            && (self.first_port <= other.first_port && other.last_port <= self.last_port)
            && [Protocols::Both, other.protocols].contains(&self.protocols)
    }

    pub fn network(&self) -> Prefix {
        self.network
    }

    pub fn host(&self) -> Option<IpAddr> {
        self.host
    }

    /// Whether the address, the port and the protocol all match.
    pub fn covers(&self, addr: SocketAddr, is_udp: bool) -> bool {
        self.network.contains(addr.ip().to_canonical()) && self.has_port(addr.port(), is_udp)
    }

    pub fn has_port(&self, number: u16, is_udp: bool) -> bool {
        let excluded = if is_udp { Protocols::Tcp } else { Protocols::Udp };
        self.protocols != excluded && (self.first_port..=self.last_port).contains(&number)
    }
}

/// Splits `NETWORK[:PORTS]`, and removes the brackets of an IPv6 network.
fn split_ports(word: &str) -> (String, Option<&str>) {
    // The colons of an IPv6 address come before its length or its closing bracket.
    let address_end = match word.rfind([']', '/']) {
        Some(position) => position,
        None if word.matches(':').count() > 1 => word.len(),
        None => 0,
    };
    let (network, ports) = match word[address_end..].find(':') {
        Some(colon) => (&word[..address_end + colon], Some(&word[address_end + colon + 1..])),
        None => (word, None),
    };
    match network.strip_prefix('[') {
        Some(rest) => (rest.replacen(']', "", 1), ports),
        None => (network.into(), ports),
    }
}

/// Parses `80` or `8000-8100`.
fn port_range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = (first.parse().ok()?, last.parse().ok()?);
    (0 < range.0 && range.0 <= range.1).then_some(range)
}

impl FromStr for Subnet {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let quoted = spelling::shortened(text);
        let word = spelling::keyword(text);
        let (word, protocols) = match word.rsplit_once('/') {
            Some((rest, "tcp")) => (rest, Some(Protocols::Tcp)),
            Some((rest, "udp")) => (rest, Some(Protocols::Udp)),
            _ => (word.as_str(), None),
        };
        let (network_text, ports) = split_ports(word);
        let network: Prefix = network_text.parse().map_err(|error| match error {
            PrefixError::HostBits { network, .. } => {
                format!(
                    "'{quoted}' is no network; write {network} for all of it, or the address of one device"
                )
            }
            _ => format!("'{quoted}' is not a network like 192.168.1.0/24 or fd00:1::/64"),
        })?;
        let address = network_text.split('/').next().and_then(|ip| ip.parse::<IpAddr>().ok());
        if address.is_some_and(|ip| ip.to_canonical() != ip) {
            return Err(format!("'{quoted}' is an IPv4 network in disguise; write it as 192.168.1.0/24"));
        }
        if address.is_some_and(|ip| ip.is_loopback()) {
            return Err(format!(
                "'{quoted}' is this machine, which no subnet includes; name each port, as 22"
            ));
        }
        let (first_port, last_port) = ports.map_or(Some(ALL_PORTS), port_range).ok_or_else(|| {
            format!("'{quoted}' does not end with a port or a range like :80 or :8000-8100")
        })?;
        // As for a single port, TCP is meant unless the user says otherwise.
        let protocols = protocols.unwrap_or(if ports.is_some() { Protocols::Tcp } else { Protocols::Both });
        let host = address.filter(|ip| Prefix::of(*ip, u8::MAX) == network);
        Ok(Subnet { network, host, first_port, last_port, protocols })
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Subnet { first_port, last_port, .. } = *self;
        let has_ports = (first_port, last_port) != ALL_PORTS;
        // A host with one port keeps its `/32`. Without it, the text would be a `Port`, which may be this machine's.
        let network = match self.host {
            Some(ip) if first_port != last_port => ip.to_string(),
            _ => self.network.to_string(),
        };
        if has_ports && network.contains(':') {
            write!(f, "[{network}]")?;
        } else {
            f.write_str(&network)?;
        }
        if has_ports {
            write!(f, ":{first_port}")?;
        }
        if has_ports && first_port != last_port {
            write!(f, "-{last_port}")?;
        }
        f.write_str(match self.protocols {
            Protocols::Udp => "/udp",
            Protocols::Tcp if !has_ports => "/tcp",
            _ => "",
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;
    use crate::permission::Permission;

    /// Returns the address whose leading bits are `bits`.
    fn address(bits: u128, is_ipv6: bool) -> IpAddr {
        if is_ipv6 {
            Ipv6Addr::from_bits(bits).into()
        } else {
            Ipv4Addr::from_bits((bits >> 96) as u32).into()
        }
    }

    #[test]
    fn every_spelling_has_one_written_form() {
        for (text, written) in [
            ("192.168.1.0/24", "192.168.1.0/24"),
            ("192.168.1.20/32", "192.168.1.20"),
            ("192.168.1.20/32:80", "192.168.1.20/32:80"),
            ("192.168.1.20:8000-8100/TCP", "192.168.1.20:8000-8100"),
            ("192.168.1.0/24:53/udp", "192.168.1.0/24:53/udp"),
            ("192.168.1.0/24:1-65535", "192.168.1.0/24/tcp"),
            ("fd00:1::/64:443", "[fd00:1::/64]:443"),
            ("[fd00:1::]/64:443", "[fd00:1::/64]:443"),
            ("[fd00::1:20]", "fd00::1:20"),
            ("[fd00::20]:1-9", "[fd00::20]:1-9"),
        ] {
            assert_eq!(
                text.parse::<Permission>().map(|permission| permission.to_string()).as_deref(),
                Ok(written)
            );
        }
    }

    #[test]
    fn an_error_quotes_the_text_and_says_what_to_write() {
        for (text, advice) in [
            ("192.168.1.1/24", "write 192.168.1.0/24"),
            ("192.168.1.0/33", "not a network"),
            ("192.168.1.0/24:", "8000-8100"),
            ("192.168.1.0/24:0", "8000-8100"),
            ("192.168.1.9:90-80", "8000-8100"),
            ("127.0.0.0/8", "name each port"),
            ("::1", "name each port"),
            ("::ffff:192.168.1.0/120", "IPv4"),
        ] {
            let why = text.parse::<Permission>().expect_err(text);
            assert!(why.contains(&format!("'{text}'")) && why.contains(advice), "{why}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(2000) })]

        /// The address differs from the network's in one bit, so that both sides of each boundary are tried.
        #[test]
        fn a_subnet_covers_exactly_its_addresses_ports_and_protocol(
            (bits, is_ipv6, length, flipped_bit) in (any::<u128>(), any::<bool>(), 0..=128u8, 0..128u8),
            (first, more, number) in (1..9u16, 0..4u16, 0..14u16),
            (allows_udp, is_udp) in (any::<bool>(), any::<bool>()),
        ) {
            let width = if is_ipv6 { 128 } else { 32 };
            let length = length % (width + 1);
            let flipped_bit = flipped_bit % width;
            let network = Prefix::of(address(bits, is_ipv6), length);
            let text = format!("{network}:{first}-{}/{}", first + more, if allows_udp { "udp" } else { "tcp" });
            prop_assume!(!text.starts_with("127."));
            let subnet: Subnet = text.parse().expect("a valid subnet");
            prop_assert_eq!(subnet.to_string().parse(), Ok(Permission::Subnet(subnet)));

            let ip = address(bits ^ (1 << (127 - flipped_bit)), is_ipv6);
            let expected = flipped_bit >= length && (first..=first + more).contains(&number) && is_udp == allows_udp;
            let covers = |ip: IpAddr| subnet.covers((ip, number).into(), is_udp);
            prop_assert_eq!(covers(ip), expected);
            prop_assert!(!covers(address(bits, !is_ipv6)));
            if let IpAddr::V4(ip) = ip {
                prop_assert_eq!(covers(ip.to_ipv6_mapped().into()), expected);
            }
        }
    }
}
