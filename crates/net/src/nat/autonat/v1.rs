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

/// Which IP address is dialled for an address that the client has requested.
#[derive(Clone, Copy)]
enum IpChoice {
    /// The requested one, provided that the client is connected from it.
    Requested,
    /// One of the same family from which the client is connected.
    Observed,
}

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
/// `connection_addr` is the remote address of a connection of the client. It is dialled although it was not
/// requested, because go-libp2p lists no address until several peers have observed one.
pub fn targets(
    request: &[u8],
    connection_addr: &Multiaddr,
    policy: &DialPolicy,
) -> Result<Vec<Multiaddr>, DialBackError> {
    // `Fields` reads protobuf fields by their tags, which the module's header lists.
    let message = Fields(request);
    let is_dial = message.number(1).unwrap_or(0) == 0;
    let dial = Fields(message.bytes(2));
    let peer_info = Fields(dial.bytes(1));
    let peer_id = peer_info.bytes(1);
    if !is_dial || peer_id != policy.client.to_bytes() {
        return Err(DialBackError::BadRequest);
    }
    let mut targets = Vec::new();
    // The addresses that already have an IP address of the client come first.
    for ip_choice in [IpChoice::Requested, IpChoice::Observed] {
        for field in peer_info.take(limits::AUTONAT_ADDRESSES) {
            if let (2, Value::Bytes(requested)) = field
                && let Some(addr) = target(requested, ip_choice, policy)
                && !targets.contains(&addr)
            {
                targets.push(addr);
            }
        }
    }
    targets.truncate(AUTONAT_V1_DIALS);
    if let Some(addr) = target(connection_addr.as_ref(), IpChoice::Requested, policy)
        && !targets.contains(&addr)
    {
        targets.push(addr);
    }
    if targets.is_empty() { Err(DialBackError::Unreached) } else { Ok(targets) }
}

/// Parses a requested address, and returns the address to dial for it, if that is allowed.
fn target(bytes: &[u8], ip_choice: IpChoice, policy: &DialPolicy) -> Option<Multiaddr> {
    let mut addr = Multiaddr::try_from(bytes.to_vec()).ok()?;
    let requested_ip = scope::ip_of(&addr)?;
    if let Some(Protocol::P2p(_)) = addr.iter().last() {
        addr.pop();
    }
    let ip = policy.observed.iter().find(|ip| match ip_choice {
        IpChoice::Requested => **ip == requested_ip,
        IpChoice::Observed => ip.is_ipv4() == requested_ip.is_ipv4(),
    })?;
    addr.replace(0, |_| Some((*ip).into())).filter(|addr| policy.networks.may_dial_peer(addr))
}

/// Encodes the response. `result` is the address at which the client was reached.
pub fn response(result: Result<Multiaddr, DialBackError>) -> Vec<u8> {
    let mut message = Vec::new();
    let mut dial_response = Vec::new();
    let status = match &result {
        Ok(_) => 0,
        Err(error) => *error as u64,
    };
    write_number(&mut dial_response, 1, status);
    if let Ok(addr) = result {
        write_bytes(&mut dial_response, 3, addr.as_ref());
    }
    // `Message.type` is 1 for a response, and field 3 is `Message.response`.
    write_number(&mut message, 1, 1);
    write_bytes(&mut message, 3, &dial_response);
    message
}
