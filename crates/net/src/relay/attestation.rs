//! `/warren/witness/1.0.0`: a relay attests that it sees a peer at an IP address.
//!
//! A UDP hole punch sends up to a thousand packets to the address that the peer stated, and a hostile peer
//! could state the address of a victim. The relay between the two peers knows the peer's real address, so
//! this node asks it first. This node trusts only relays that the user configured, since any other may belong
//! to the peer. The relay responds only to the two ends of a circuit (a connection that it relays), and only
//! with yes or no.
//!
//! ```text
//!   client                                    relay
//!     1: the peer's ID, 2: an IP address ──▶
//!     ◀─────────────── 1: seen, 2: neighbour
//! ```
//! Each message is a protobuf, prefixed with its length as a varint. The numbers above are its field tags.

use std::{io, net::IpAddr};

use futures::io::{AsyncRead, AsyncWrite};
use libp2p::{PeerId, Stream, StreamProtocol};
use warren_base::{logs, timeout::io_timeout};

use super::limits;
use crate::{
    ip_from_bytes,
    protocols::{Caller, Protocol, StreamEvent, Streams, frame},
    scope,
};

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/witness/1.0.0");

#[derive(Clone, PartialEq, prost::Message)]
struct AttestationRequest {
    #[prost(bytes = "vec", required, tag = "1")]
    peer: Vec<u8>,
    /// 4 or 16 bytes.
    #[prost(bytes = "vec", required, tag = "2")]
    ip: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AttestationResponse {
    #[prost(bool, required, tag = "1")]
    seen: bool,
    #[prost(bool, tag = "2")]
    neighbour: bool,
}

/// A relay's response about a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attestation {
    /// Whether the relay sees the peer at the IP address in question.
    pub is_seen: bool,
    /// Whether the relay sees the peer at a private address, so that both are behind the same NAT.
    pub is_neighbour: bool,
}

/// Asks the relay at the other end of `stream` whether it sees `peer` at `ip`.
///
/// # Errors
/// If the stream fails, or with [`io::ErrorKind::TimedOut`] after [`limits::ATTESTATION_TIMEOUT`].
pub async fn request(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: PeerId,
    ip: IpAddr,
) -> io::Result<Attestation> {
    let ip = match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let exchange = async {
        frame::write(&mut stream, &AttestationRequest { peer: peer.to_bytes(), ip }).await?;
        let response: AttestationResponse = frame::read(&mut stream, limits::ATTESTATION_BYTES).await?;
        Ok(Attestation { is_seen: response.seen, is_neighbour: response.neighbour })
    };
    io_timeout(limits::ATTESTATION_TIMEOUT, exchange).await
}

/// Responds to a request, and returns the response. `seen` lists the peers about which the caller may ask,
/// each with an IP address of its connections. A malformed peer ID is not among them.
///
/// # Errors
/// As for [`request`].
pub async fn respond(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    seen: &[(PeerId, IpAddr)],
) -> io::Result<Attestation> {
    let exchange = async {
        let request: AttestationRequest = frame::read(&mut stream, limits::ATTESTATION_BYTES).await?;
        let peer = PeerId::from_bytes(&request.peer).ok();
        let stated = ip_from_bytes(&request.ip).map(|ip| ip.to_canonical());
        let mut attestation = Attestation::default();
        for (_, ip) in seen.iter().filter(|(other, _)| Some(*other) == peer) {
            attestation.is_seen |= Some(*ip) == stated;
            attestation.is_neighbour |= scope::is_local(*ip);
        }
        let response = AttestationResponse { seen: attestation.is_seen, neighbour: attestation.is_neighbour };
        frame::write(&mut stream, &response).await?;
        Ok(attestation)
    };
    io_timeout(limits::ATTESTATION_TIMEOUT, exchange).await
}

/// The server: responds to peers that have a circuit through this relay.
pub struct Attestor(Protocol<()>);

impl Attestor {
    /// Creates the server. It offers the protocol only if `is_relay`.
    pub fn new(streams: &Streams, is_relay: bool) -> Self {
        Attestor(Protocol::new(streams, PROTOCOL, limits::ATTESTATIONS_AT_ONCE, is_relay))
    }

    /// Waits for the next request.
    pub async fn next(&mut self) -> (Caller, Stream) {
        loop {
            if let StreamEvent::Inbound(caller, stream) = self.0.next().await {
                return (caller, *stream);
            }
        }
    }

    /// Responds to a request. `seen` lists the other ends of the caller's circuits, each with the IP address
    /// of its connection.
    pub fn answer(&mut self, caller: Caller, stream: Stream, seen: Vec<(PeerId, IpAddr)>) {
        let answer = async move {
            if let Err(e) = respond(stream, &seen).await {
                logs::debug!("no attestation for {}: {e}", caller.peer);
            }
        };
        self.0.serve(caller, answer, ());
    }
}

#[cfg(test)]
mod tests {
    use futures::{future, io::Cursor};
    use proptest::prelude::*;

    use super::*;
    use crate::tests::{Loop, duplex};

    #[test]
    fn a_relay_attests_only_what_it_sees_of_that_peer() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("valid");
        let [far, near, by_ipv6, stranger] = [(); 4].map(|()| PeerId::random());
        let seen = [
            (far, ip("203.0.113.7")),
            (far, ip("2001:db8::7")),
            (near, ip("192.168.1.2")),
            (by_ipv6, ip("fd00::3")),
        ];
        for (peer, stated, is_seen, is_neighbour) in [
            (far, "203.0.113.7", true, false),
            (far, "2001:db8::7", true, false),
            (far, "192.168.1.2", false, false),
            (near, "192.168.1.2", true, true),
            (near, "203.0.113.7", false, true),
            (by_ipv6, "192.168.1.3", false, true),
            (stranger, "192.168.1.2", false, false),
        ] {
            let (a, b) = duplex();
            let (requested, _) =
                smol::block_on(future::join(request(a, peer, ip(stated)), respond(b, &seen)));
            assert_eq!(requested.expect("a response"), Attestation { is_seen, is_neighbour }, "{stated}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_request_or_an_error(bytes: Vec<u8>) {
            let _ = smol::block_on(respond(Loop(Cursor::new(bytes)), &[]));
        }
    }
}
