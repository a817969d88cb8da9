//! Parses requests and encodes responses of AutoNAT v1, in which a client asks this node to dial it back. A
//! relay serves this version because go-libp2p makes reservations at relays only after v1 has found it
//! unreachable. [`super::AutoNat::dial_for_v1`] performs the dials.
//!
//! ```proto
//! message Message      { uint32 type = 1; Dial dial = 2; DialResponse response = 3; }   // type 0: dial, 1: response
//! message Dial         { PeerInfo peer = 1; }
//! message PeerInfo     { bytes id = 1; repeated bytes addrs = 2; }
//! message DialResponse { uint32 status = 1; bytes addr = 3; }
//! ```
//! Source: libp2p/specs, autonat/autonat-v1.md.

use libp2p::{Multiaddr, StreamProtocol, multiaddr::Protocol};
use warren_base::protobuf::{Fields, Value, write_bytes, write_number};

use super::{limits, server::DialPolicy};
use crate::scope;

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/libp2p/autonat/1.0.0");

/// Maximum number of addresses from a request that are dialled, all at once: two transports in two IP
/// families.
const AUTONAT_V1_DIALS: usize = 4;

/// The statuses other than OK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialBackError {
    /// No dial reached the client, or the request has no address that may be dialled.
    Unreached = 100,
    /// The server does not dial for this request.
    Refused = 101,
    /// The message is not a dial request, or it has the ID of another peer.
    BadRequest = 200,
}

/// Returns the addresses to dial for a request.
///
/// Only IP addresses from which the client is connected are dialled. If a requested address has another IP
/// address, that is replaced and the port is kept, since a router may forward it.
///
/// `seen` is the remote address of a connection of the client. It is dialled although it was not requested,
/// because go-libp2p lists no address until several peers have observed one.
pub fn targets(
    request: &[u8],
    seen: &Multiaddr,
    policy: &DialPolicy,
) -> Result<Vec<Multiaddr>, DialBackError> {
    // `Fields` reads protobuf fields by their numbers. This is `Message.dial.peer`.
    let info = Fields(Fields(Fields(request).bytes(2)).bytes(1));
    if Fields(request).number(1).unwrap_or(0) != 0 || info.bytes(1) != policy.client.to_bytes() {
        return Err(DialBackError::BadRequest);
    }
    let mut targets = Vec::new();
    // The addresses that already have an IP address of the client come first.
    for is_own in [true, false] {
        for field in info.take(limits::AUTONAT_ADDRESSES) {
            if let (2, Value::Bytes(bytes)) = field
                && let Some(addr) = target(bytes, is_own, policy)
                && !targets.contains(&addr)
            {
                targets.push(addr);
            }
        }
    }
    targets.truncate(AUTONAT_V1_DIALS);
    targets.extend(target(seen.as_ref(), true, policy).filter(|seen| !targets.contains(seen)));
    if targets.is_empty() { Err(DialBackError::Unreached) } else { Ok(targets) }
}

/// Parses a requested address, and returns the address to dial for it. With `is_own`, its IP address must be
/// one from which the client is connected. Without, it is replaced by such an address of the same family.
fn target(bytes: &[u8], is_own: bool, policy: &DialPolicy) -> Option<Multiaddr> {
    let mut addr = Multiaddr::try_from(bytes.to_vec()).ok()?;
    let named = scope::ip_of(&addr)?;
    if let Some(Protocol::P2p(_)) = addr.iter().last() {
        addr.pop();
    }
    let ip = policy
        .observed
        .iter()
        .find(|ip| if is_own { **ip == named } else { ip.is_ipv4() == named.is_ipv4() })?;
    addr.replace(0, |_| Some((*ip).into())).filter(|addr| policy.networks.may_dial_peer(addr))
}

/// Encodes the response. `result` is the address at which the client was reached.
pub fn response(result: Result<Multiaddr, DialBackError>) -> Vec<u8> {
    let mut message = Vec::new();
    let mut inner = Vec::new();
    write_number(&mut inner, 1, result.as_ref().map_or_else(|error| *error as u64, |_| 0));
    if let Ok(addr) = result {
        write_bytes(&mut inner, 3, addr.as_ref());
    }
    // `Message.type` is 1 for a response, and field 3 is `Message.response`.
    write_number(&mut message, 1, 1);
    write_bytes(&mut message, 3, &inner);
    message
}
