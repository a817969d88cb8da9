//! Maps IPv4 addresses to the IPv6 addresses at which a NAT64 offers them, and back (RFC 6052).
//!
//! The NAT64's [`Prefix`] is learned from a DNS64 answer (RFC 7050) or from a router advertisement (RFC
//! 8781). Sockets use it through [`egress`](super::egress) to reach IPv4 peers from an IPv6-only network.
//! This module does no I/O.

use std::{
    fmt,
    net::{Ipv4Addr, Ipv6Addr},
    time::Duration,
};

/// A name that has only the addresses 192.0.0.170 and 192.0.0.171, so that any IPv6 address for it was
/// synthesised by a DNS64 (RFC 7050).
pub(crate) const WELL_KNOWN_NAME: &str = "ipv4only.arpa.";

/// The lengths that a prefix can have, in bytes, in the order of their codes in RFC 8781, section 4.
const LENGTHS: [u8; 6] = [12, 8, 7, 6, 5, 4];

/// The type of the PREF64 option in a router advertisement.
const PREF64: u8 = 38;

/// The IPv6 prefix of a NAT64.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Prefix {
    /// The prefix, padded with zeros.
    bytes: [u8; 16],
    /// The length of the prefix, in bytes.
    len: u8,
}

impl Prefix {
    /// Extracts the prefix from an IPv6 address that a DNS64 returned for [`WELL_KNOWN_NAME`].
    pub(crate) fn of_well_known(ip: Ipv6Addr) -> Option<Self> {
        let embeds_well_known_address =
            |prefix: &Self| matches!(prefix.extract(ip).map(|ip| ip.octets()), Some([192, 0, 0, 170 | 171]));
        LENGTHS.iter().filter_map(|len| Self::new(&ip.octets(), *len)).find(embeds_well_known_address)
    }

    /// Parses the PREF64 option of a router advertisement (RFC 8781). Returns the prefix and its lifetime.
    pub fn of_option(option: &[u8]) -> Option<(Self, Duration)> {
        // The 2 is the option's length, in units of 8 bytes. Of the next 16 bits, the lowest 3 are the code
        // of the prefix length, and the other 13 are the lifetime in units of 8 s. So clearing the lowest 3
        // gives seconds.
        let [PREF64, 2, high, low, prefix @ ..] = option else { return None };
        let prefix = Self::new(prefix, *LENGTHS.get(usize::from(low & 7))?)?;
        Some((prefix, Duration::from_secs(u16::from_be_bytes([*high, low & !7]).into())))
    }

    /// Returns the IPv6 address at which this NAT64 offers `ip`.
    pub fn embed(self, ip: Ipv4Addr) -> Ipv6Addr {
        let mut bytes = self.bytes;
        for (n, byte) in ip.octets().into_iter().enumerate() {
            bytes[self.position(n)] = byte;
        }
        bytes.into()
    }

    /// Returns the IPv4 address that is embedded in `ip`, or `None` if `ip` is not an address of this NAT64.
    pub fn extract(self, ip: Ipv6Addr) -> Option<Ipv4Addr> {
        let embedded = Ipv4Addr::from([0, 1, 2, 3].map(|n| ip.octets()[self.position(n)]));
        (self.embed(embedded) == ip).then_some(embedded)
    }

    /// Makes a prefix of the first `len` bytes. Returns `None` for loopback, mapped, link-local and multicast
    /// addresses, which cannot lead to a translator.
    fn new(from: &[u8], len: u8) -> Option<Self> {
        let mut bytes = [0; 16];
        bytes.get_mut(..len.into())?.copy_from_slice(from.get(..len.into())?);
        let is_unusable = matches!(bytes, [0, 0, ..] | [0xfe | 0xff, ..]);
        if is_unusable { None } else { Some(Prefix { bytes, len }) }
    }

    /// Returns the index in the IPv6 address of the `n`th byte of an IPv4 address. Byte 8 is reserved and
    /// skipped (RFC 6052, section 2.2).
    fn position(self, n: usize) -> usize {
        let position = usize::from(self.len) + n;
        let has_passed_reserved_byte = self.len <= 8 && position >= 8;
        if has_passed_reserved_byte { position + 1 } else { position }
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv6Addr::from(self.bytes), 8 * self.len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> Ipv6Addr {
        text.parse().expect("an address")
    }

    /// RFC 6052, section 2.4.
    #[test]
    fn prefixes_of_all_lengths_embed_and_are_discovered() {
        let examples = [
            "2001:db8:122:344::192.0.2.33",
            "2001:db8:122:344:c0:2:2100::",
            "2001:db8:122:3c0:0:221::",
            "2001:db8:122:c000:2:2100::",
            "2001:db8:1c0:2:21::",
            "2001:db8:c000:221::",
        ];
        for (code, example) in (0..).zip(examples.map(ip)) {
            let option = [&[PREF64, 2, 2, 0x58 | code], &example.octets()[..12]].concat();
            let (prefix, lifetime) = Prefix::of_option(&option).expect("a prefix");
            assert_eq!(lifetime.as_secs(), 600);
            assert_eq!(prefix.extract(example), Some([192, 0, 2, 33].into()));
            assert_eq!(prefix.extract(ip("2001:db9::1")), None);
            assert!(Prefix::of_well_known(prefix.embed([192, 0, 0, 171].into())) == Some(prefix));
        }
    }

    #[test]
    fn other_answers_and_options_are_no_prefix() {
        for answer in ["2001:db8::1", "::ffff:192.0.0.170", "ff02::192.0.0.170"] {
            assert!(Prefix::of_well_known(ip(answer)).is_none(), "{answer}");
        }
        for head in [[25, 2, 1, 0], [PREF64, 3, 1, 0], [PREF64, 2, 1, 6]] {
            assert!(Prefix::of_option(&[&head[..], &[0x20; 12]].concat()).is_none());
        }
        assert!(Prefix::of_option(&[PREF64, 2, 1, 0, 0x20]).is_none());
    }
}
