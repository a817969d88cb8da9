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
//!     ◀──────────────────────────── 1: seen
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
}

/// Asks the relay at the other end of `stream` whether it sees `peer` at `ip`.
///
/// # Errors
/// If the stream fails, or with [`io::ErrorKind::TimedOut`] after [`limits::ATTESTATION_TIMEOUT`].
pub async fn request(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: PeerId,
    ip: IpAddr,
) -> io::Result<bool> {
    let ip = match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let exchange = async {
        frame::write(&mut stream, &AttestationRequest { peer: peer.to_bytes(), ip }).await?;
        let response: AttestationResponse = frame::read(&mut stream, limits::ATTESTATION_BYTES).await?;
        Ok(response.seen)
    };
    io_timeout(limits::ATTESTATION_TIMEOUT, exchange).await
}

/// Responds to a request with the result of `sees`, and returns that. A malformed peer ID or address results in
/// `Ok(false)`.
///
/// # Errors
/// As for [`request`].
pub async fn respond(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    sees: impl FnOnce(PeerId, IpAddr) -> bool,
) -> io::Result<bool> {
    let exchange = async {
        let request: AttestationRequest = frame::read(&mut stream, limits::ATTESTATION_BYTES).await?;
        let peer = PeerId::from_bytes(&request.peer).ok();
        let seen = peer.zip(ip_from_bytes(&request.ip)).is_some_and(|(peer, ip)| sees(peer, ip));
        frame::write(&mut stream, &AttestationResponse { seen }).await?;
        Ok(seen)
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
            let sees = |peer, ip: IpAddr| seen.contains(&(peer, ip.to_canonical()));
            if let Err(e) = respond(stream, sees).await {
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
    fn the_request_arrives_and_the_response_comes_back() {
        let peer = PeerId::random();
        for ip in ["203.0.113.7", "2001:db8::7"] {
            let ip: IpAddr = ip.parse().expect("valid");
            for seen in [true, false] {
                let (a, b) = duplex();
                let sees = |of, at| {
                    assert_eq!((of, at), (peer, ip));
                    seen
                };
                let (requested, responded) =
                    smol::block_on(future::join(request(a, peer, ip), respond(b, sees)));
                assert_eq!((requested.expect("a response"), responded.expect("a request")), (seen, seen));
            }
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_request_or_an_error(bytes: Vec<u8>) {
            let _ = smol::block_on(respond(Loop(Cursor::new(bytes)), |_, _| true));
        }
    }
}
