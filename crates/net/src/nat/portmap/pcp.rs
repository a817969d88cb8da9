//! Encodes requests and decodes responses of the Port Control Protocol, version 2 (RFC 6887). Only the MAP
//! opcode and restart announcements are supported. Section numbers refer to that RFC.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use warren_base::hash::sha256;

use super::Protocol;

/// The UDP port of a gateway, which NAT-PMP uses, too.
pub(super) const PORT: u16 = 5351;

/// The UDP port to which gateways announce a restart, at 224.0.0.1. NAT-PMP uses it, too.
pub(super) const ANNOUNCEMENTS: u16 = 5350;

/// Proves that a request to change a mapping comes from the host that created it.
pub(super) type Nonce = [u8; 12];

/// The secret from which nonces are derived.
pub(super) type Secret = [u8; 32];

/// Derives the nonce of a mapping. Other hosts cannot guess it, and it differs for each gateway (section
/// 11.1).
pub(super) fn nonce(secret: &Secret, gateway: IpAddr, protocol: Protocol, internal: u16) -> Nonce {
    let [high, low] = internal.to_be_bytes();
    let hash = sha256([&secret[..], &octets(gateway), &[protocol.number(), high, low]].concat());
    std::array::from_fn(|i| hash[i])
}

/// A request for a mapping. A lifetime of 0 deletes it.
pub(super) struct Map {
    pub(super) nonce: Nonce,
    pub(super) protocol: Protocol,
    pub(super) internal: u16,
    /// The preferred external address; unspecified and 0 for any.
    pub(super) external: SocketAddr,
    /// The requested lifetime in seconds.
    pub(super) lifetime: u32,
    /// The local address, which the gateway compares with the source of the request.
    pub(super) client: IpAddr,
}

/// The response to a request for a mapping.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mapped {
    /// The result code (section 7.4). 0: success.
    pub(super) code: u8,
    /// How long the mapping or the error lasts, in seconds.
    pub(super) lifetime: u32,
    /// The seconds since the gateway last lost its mappings (section 8.5).
    pub(super) epoch: u32,
    pub(super) nonce: Nonce,
    /// The IANA number of the transport protocol.
    pub(super) protocol: u8,
    pub(super) internal: u16,
    pub(super) external: SocketAddr,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Mapped(Mapped),
    /// The gateway restarted `epoch` seconds ago (section 14.1).
    Announced {
        epoch: u32,
    },
    /// The gateway does not support this version. It may support NAT-PMP (section 9, and RFC 6886, section 3.5).
    OtherVersion,
}

const VERSION: u8 = 2;
/// The bit of the opcode that marks a response.
const RESPONSE: u8 = 0x80;
const ANNOUNCE: u8 = 0;
const MAP: u8 = 1;
/// Maximum size of a message in bytes (section 7).
const MAX_MESSAGE_BYTES: usize = 1100;

/// The result code of a granted request (section 7.4).
pub(super) const SUCCESS: u8 = 0;
/// The result code of a gateway that does not support this version of PCP.
const UNSUPP_VERSION: u8 = 1;
/// The result code of a request that this client may not make.
pub(super) const NOT_AUTHORIZED: u8 = 2;

/// The name of a result code (section 7.4).
pub(super) fn name(code: u8) -> &'static str {
    const NAMES: [&str; 14] = [
        "SUCCESS",
        "UNSUPP_VERSION",
        "NOT_AUTHORIZED",
        "MALFORMED_REQUEST",
        "UNSUPP_OPCODE",
        "UNSUPP_OPTION",
        "MALFORMED_OPTION",
        "NETWORK_FAILURE",
        "NO_RESOURCES",
        "UNSUPP_PROTOCOL",
        "USER_EX_QUOTA",
        "CANNOT_PROVIDE_EXTERNAL",
        "ADDRESS_MISMATCH",
        "EXCESSIVE_REMOTE_PEERS",
    ];
    NAMES.get(usize::from(code)).unwrap_or(&"an unknown error")
}

impl Map {
    /// Encodes the request (sections 7.1 and 11.1).
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION, MAP, 0, 0];
        bytes.extend(self.lifetime.to_be_bytes());
        bytes.extend(octets(self.client));
        bytes.extend(self.nonce);
        bytes.extend([self.protocol.number(), 0, 0, 0]);
        bytes.extend(self.internal.to_be_bytes());
        bytes.extend(self.external.port().to_be_bytes());
        bytes.extend(octets(self.external.ip()));
        bytes
    }
}

/// Decodes a response (sections 7.2 and 11.1). Returns `None` for anything else.
pub(super) fn decode(bytes: &[u8]) -> Option<Reply> {
    let (&[version, opcode, ..], _) = bytes.split_first_chunk::<2>()?;
    if opcode & RESPONSE == 0 || bytes.len() > MAX_MESSAGE_BYTES {
        return None;
    }
    if version != VERSION {
        return Some(Reply::OtherVersion);
    }
    // The header has the version, the opcode, a reserved byte, the result code, the lifetime (`l`), the epoch
    // (`e`) and 12 reserved bytes.
    let (&[_, _, _, code, l0, l1, l2, l3, e0, e1, e2, e3], rest) = bytes.split_first_chunk()?;
    if code == UNSUPP_VERSION {
        return Some(Reply::OtherVersion);
    }
    let epoch = u32::from_be_bytes([e0, e1, e2, e3]);
    let rest = rest.get(12..)?;
    match opcode & !RESPONSE {
        ANNOUNCE => Some(Reply::Announced { epoch }),
        MAP => {
            let (nonce, rest) = rest.split_first_chunk::<12>()?;
            // `i` is the internal port, and `x` the external one.
            let (&[protocol, _, _, _, i0, i1, x0, x1], rest) = rest.split_first_chunk()?;
            let ip = Ipv6Addr::from(*rest.first_chunk::<16>()?);
            Some(Reply::Mapped(Mapped {
                code,
                lifetime: u32::from_be_bytes([l0, l1, l2, l3]),
                epoch,
                nonce: *nonce,
                protocol,
                internal: u16::from_be_bytes([i0, i1]),
                external: (IpAddr::from(ip).to_canonical(), u16::from_be_bytes([x0, x1])).into(),
            }))
        }
        _ => None,
    }
}

/// IPv4 addresses are encoded as IPv4-mapped IPv6 addresses (section 5).
fn octets(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

/// The response of a gateway to a request, for tests.
#[cfg(test)]
pub(super) fn response(request: &[u8], code: u8, epoch: u32, lifetime: u32, external: SocketAddr) -> Vec<u8> {
    let mut bytes = vec![VERSION, request[1] | RESPONSE, 0, code];
    bytes.extend(lifetime.to_be_bytes());
    bytes.extend(epoch.to_be_bytes());
    bytes.extend([0; 12]);
    bytes.extend(&request[24..42]);
    bytes.extend(external.port().to_be_bytes());
    bytes.extend(octets(external.ip()));
    bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn request() -> Map {
        Map {
            nonce: *b"nonce-nonce!",
            protocol: Protocol::Udp,
            internal: 4001,
            external: ([0, 0, 0, 0], 4002).into(),
            lifetime: 3600,
            client: [192, 168, 1, 2].into(),
        }
    }

    #[test]
    fn a_request_has_the_format_of_figures_2_and_9() {
        let bytes = request().encode();
        let mut expected = vec![2, 1, 0, 0, 0, 0, 0x0e, 0x10];
        expected.extend([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 192, 168, 1, 2]);
        expected.extend(b"nonce-nonce!");
        expected.extend([17, 0, 0, 0, 0x0f, 0xa1, 0x0f, 0xa2]);
        expected.extend([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0, 0, 0, 0]);
        assert_eq!((bytes.len(), bytes), (60, expected));
    }

    #[test]
    fn a_response_has_the_mapping() {
        let external = SocketAddr::from(([198, 51, 100, 7], 4002));
        let bytes = response(&request().encode(), 0, 77, 1800, external);
        let mapped = Mapped {
            code: 0,
            lifetime: 1800,
            epoch: 77,
            nonce: *b"nonce-nonce!",
            protocol: 17,
            internal: 4001,
            external,
        };
        assert_eq!(decode(&bytes), Some(Reply::Mapped(mapped)));
        assert_eq!(decode(&request().encode()), None, "our own request");
    }

    #[test]
    fn another_version_is_recognised_in_both_protocols() {
        assert_eq!(decode(&[0, 128, 0, 1, 0, 0, 0, 9]), Some(Reply::OtherVersion), "NAT-PMP");
        let bytes = response(&request().encode(), UNSUPP_VERSION, 0, 0, request().external);
        assert_eq!(decode(&bytes), Some(Reply::OtherVersion), "PCP");
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_or_refused(bytes: Vec<u8>, cut in 0usize..60) {
            let _ = decode(&bytes);
            let mut real = response(&request().encode(), 0, 1, 2, request().external);
            real.truncate(cut);
            prop_assert!(!matches!(decode(&real), Some(Reply::Mapped(_))));
        }
    }
}
