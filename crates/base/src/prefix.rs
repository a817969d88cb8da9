//! IP networks in CIDR notation.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

/// A network: an address and the number of its leading bits that are significant, such as `10.1.0.0/16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Prefix {
    /// The network address. The bits after the prefix are zero.
    ip: IpAddr,
    len: u8,
}

/// Why a text is not a [`Prefix`].
#[derive(Debug, thiserror::Error)]
pub enum PrefixError {
    #[error("'{0}' is not a network; write an address and a length, such as 10.1.0.0/16 or fd00:1::/48")]
    Form(String),
    #[error("'{text}' has a prefix of more than {most} bits")]
    Length { text: String, most: u8 },
    #[error("'{text}' has bits set behind its prefix; the network is {network}")]
    HostBits { text: String, network: Prefix },
}

impl Prefix {
    /// Returns the network of `len` bits that contains `ip`. `len` is capped at the size of the address.
    pub fn of(ip: IpAddr, len: u8) -> Self {
        match ip {
            IpAddr::V4(ip) => {
                let len = len.min(32);
                let mask = u32::MAX.checked_shl(32 - u32::from(len)).unwrap_or(0);
                Self { ip: Ipv4Addr::from_bits(ip.to_bits() & mask).into(), len }
            }
            IpAddr::V6(ip) => {
                let len = len.min(128);
                let mask = u128::MAX.checked_shl(128 - u32::from(len)).unwrap_or(0);
                Self { ip: Ipv6Addr::from_bits(ip.to_bits() & mask).into(), len }
            }
        }
    }

    /// Returns the network around `ip` that probably has one owner: an IPv4 /24, or an IPv6 /48.
    ///
    /// A /24 is the smallest network that is routed; a /48 is what one site gets (RFC 6177, section 2, and common
    /// practice).
    pub fn of_owner(ip: IpAddr) -> Self {
        let ip = ip.to_canonical();
        Self::of(ip, if ip.is_ipv4() { 24 } else { 48 })
    }

    /// Returns the network around `ip` that is probably one home or machine: an IPv4 address, or an IPv6 /64.
    pub fn of_host(ip: IpAddr) -> Self {
        let ip = ip.to_canonical();
        Self::of(ip, if ip.is_ipv4() { 32 } else { 64 })
    }

    pub fn contains(&self, ip: IpAddr) -> bool {
        ip.is_ipv4() == self.ip.is_ipv4() && Self::of(ip, self.len) == *self
    }

    /// Whether all addresses of `other` are in this network.
    pub fn includes(&self, other: &Prefix) -> bool {
        self.len <= other.len && self.contains(other.ip)
    }

    /// Whether `ip` is the network address or the broadcast address, which no machine has. Only networks of more than
    /// two IPv4 addresses have these (RFC 3021).
    pub fn is_network_or_broadcast(&self, ip: IpAddr) -> bool {
        match (self.ip, ip) {
            (IpAddr::V4(first), IpAddr::V4(ip)) if self.len < 31 => {
                let hosts = u32::MAX >> self.len;
                ip == first || ip.to_bits() == first.to_bits() | hosts
            }
            _ => false,
        }
    }
}

impl FromStr for Prefix {
    type Err = PrefixError;

    /// Parses `10.1.0.0/16`. An address without a length is a network of one address.
    fn from_str(text: &str) -> Result<Self, PrefixError> {
        let form = || PrefixError::Form(text.into());
        let (ip, len) = match text.split_once('/') {
            Some((ip, len)) => (ip, Some(len.parse::<u8>().map_err(|_| form())?)),
            None => (text, None),
        };
        let ip: IpAddr = ip.parse().map_err(|_| form())?;
        let most = if ip.is_ipv4() { 32 } else { 128 };
        let len = len.unwrap_or(most);
        if len > most {
            return Err(PrefixError::Length { text: text.into(), most });
        }
        let network = Self::of(ip, len);
        if network.ip == ip { Ok(network) } else { Err(PrefixError::HostBits { text: text.into(), network }) }
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.len)
    }
}
