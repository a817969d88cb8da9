//! The messages of circuit relay v2, as the relay reads and writes them.
//!
//! A client asks for a reservation or a circuit in the protocol HOP, and the relay calls the circuit's target
//! in the protocol STOP.
//!
//! ```text
//!   HOP, client ──▶ relay:   RESERVE, or CONNECT with the target's peer ID
//!   HOP, relay ──▶ client:   STATUS, with the reservation or the limits of the circuit
//!   STOP, relay ──▶ target:  CONNECT with the source's peer ID
//!   STOP, target ──▶ relay:  STATUS
//! ```
//! Each is a protobuf, prefixed with its length as a varint. Source: libp2p/specs, relay/circuit-v2.md.

use std::{
    io,
    time::{Duration, SystemTime},
};

use futures::io::AsyncRead;
use libp2p::{Multiaddr, PeerId};
use prost::Message as _;

use crate::{
    protocols::frame,
    relay::{
        RelayLimits as Limits, limits,
        proto::{
            HOP_CONNECT, HOP_STATUS, Hop, Limit, Peer, RESERVE, Reservation, STOP_CONNECT, STOP_STATUS,
            Status, Stop,
        },
    },
};

/// A request of a client.
#[derive(Debug, PartialEq, Eq)]
pub enum HopRequest {
    /// Make a reservation, or renew it.
    Reserve,
    /// Make a circuit to this peer.
    Connect(PeerId),
}

/// Reads a request.
///
/// # Errors
/// The status to respond with.
pub(super) async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> Result<HopRequest, Status> {
    let message: Hop = read(stream).await.map_err(|_| Status::MALFORMED_MESSAGE)?;
    match (message.kind, message.peer) {
        (RESERVE, _) => Ok(HopRequest::Reserve),
        (HOP_CONNECT, Some(peer)) => {
            let peer = PeerId::from_bytes(&peer.id).map_err(|_| Status::MALFORMED_MESSAGE)?;
            Ok(HopRequest::Connect(peer))
        }
        (HOP_STATUS, _) => Err(Status::UNEXPECTED_MESSAGE),
        _ => Err(Status::MALFORMED_MESSAGE),
    }
}

/// Reads whether the target accepts the circuit.
pub(super) async fn read_accepted(stream: &mut (impl AsyncRead + Unpin)) -> bool {
    let message: io::Result<Stop> = read(stream).await;
    message.is_ok_and(|message| message.kind == STOP_STATUS && message.status == Some(Status::OK.0))
}

/// Encodes the response to a granted [`HopRequest::Reserve`]. `addrs` are the relay's addresses, each with
/// its peer ID.
pub(super) fn reserved(
    addrs: impl Iterator<Item = Multiaddr>,
    lifetime: Duration,
    limits: &Limits,
) -> Vec<u8> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let reservation =
        Reservation { expire: (now + lifetime).as_secs(), addrs: addrs.map(|addr| addr.to_vec()).collect() };
    status_message(Status::OK, Some(reservation), limit(limits))
}

/// Encodes the response to a [`HopRequest::Connect`] whose target has accepted.
pub(super) fn connected(limits: &Limits) -> Vec<u8> {
    status_message(Status::OK, None, limit(limits))
}

/// Encodes an error response.
pub(super) fn refused(status: Status) -> Vec<u8> {
    status_message(status, None, None)
}

/// Encodes the request that offers a target a circuit from `source`.
pub(super) fn stop_connect(source: PeerId, limits: &Limits) -> Vec<u8> {
    let peer = Some(Peer { id: source.to_bytes() });
    let message = Stop { kind: STOP_CONNECT, peer, limit: limit(limits), status: None };
    message.encode_length_delimited_to_vec()
}

fn status_message(status: Status, reservation: Option<Reservation>, limit: Option<Limit>) -> Vec<u8> {
    let message = Hop { kind: HOP_STATUS, peer: None, reservation, limit, status: Some(status.0) };
    message.encode_length_delimited_to_vec()
}

/// Returns the `Limit` to announce, or `None` for unlimited circuits. Other implementations keep most
/// protocols off a circuit that has any `Limit`, even an empty one.
fn limit(limits: &Limits) -> Option<Limit> {
    let duration = limits.time_limit().map(|time| time.as_secs() as u32);
    let data = limits.byte_limit();
    (duration.is_some() || data.is_some()).then_some(Limit { duration, data })
}

async fn read<T: prost::Message + Default>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    frame::read(stream, limits::CIRCUIT_MESSAGE_BYTES).await
}

#[cfg(test)]
mod tests {
    use futures::io::Cursor;
    use proptest::prelude::*;

    use super::*;

    fn request(wire: &[u8]) -> Result<HopRequest, Status> {
        smol::block_on(read_request(&mut Cursor::new(wire)))
    }

    /// From the specification's protobuf: field 1 as a varint, field 2 a message whose field 1 is the peer.
    #[test]
    fn requests_are_those_of_the_specification() {
        assert_eq!(request(&[2, 0x08, 0]), Ok(HopRequest::Reserve));
        let peer = PeerId::random();
        let id = peer.to_bytes();
        let length = id.len() as u8;
        let wire = [&[6 + length, 0x08, 1, 0x12, 2 + length, 0x0a, length][..], &id].concat();
        assert_eq!(request(&wire), Ok(HopRequest::Connect(peer)));
        assert_eq!(request(&refused(Status::OK)), Err(Status::UNEXPECTED_MESSAGE));
        for bad in [&[][..], &[2, 0x08], &[2, 0x08, 9], &[2, 0x08, 1], &[0xff, 0x7f], &[3, 0xff, 0xff, 0xff]]
        {
            assert_eq!(request(bad), Err(Status::MALFORMED_MESSAGE), "{bad:?}");
        }
    }

    #[test]
    fn responses_are_those_of_the_specification() {
        let limits =
            Limits { circuit_time: Duration::from_secs(120), circuit_bytes: 300, ..Limits::default() };
        // Kind 2, limit {120 s, 300 bytes}, status 100.
        assert_eq!(connected(&limits), [11, 0x08, 2, 0x22, 5, 0x08, 120, 0x10, 0xac, 0x02, 0x28, 100]);
        assert_eq!(refused(Status::NO_RESERVATION), [5, 0x08, 2, 0x28, 0xcc, 0x01]);
        let addr: Multiaddr = "/ip4/192.0.2.1/tcp/1".parse().expect("valid");
        let wire = reserved([addr.clone()].into_iter(), Duration::from_secs(60), &limits);
        let answer = Hop::decode_length_delimited(&*wire).expect("a valid message");
        let reservation = answer.reservation.expect("one");
        assert_eq!(reservation.addrs, [addr.to_vec()]);
        assert!(reservation.expire > 1_700_000_000, "{}", reservation.expire);
    }

    #[test]
    fn only_limits_that_exist_are_announced() {
        let circuit_bytes = limits::RELAY_CIRCUIT_MIB_MOST << 20;
        let timed = Limits { circuit_time: Duration::from_secs(120), circuit_bytes, ..Limits::default() };
        assert_eq!(connected(&timed), [8, 0x08, 2, 0x22, 2, 0x08, 120, 0x28, 100]);
        let circuit_time = Duration::from_secs(limits::RELAY_CIRCUIT_MINUTES_MOST * 60);
        assert_eq!(connected(&Limits { circuit_time, ..timed }), [4, 0x08, 2, 0x28, 100]);
    }

    #[test]
    fn only_status_ok_accepts_a_circuit() {
        let accepted = |wire: &[u8]| smol::block_on(read_accepted(&mut Cursor::new(wire)));
        assert!(accepted(&[4, 0x08, 1, 0x20, 100]));
        assert!(!accepted(&[5, 0x08, 1, 0x20, 0xca, 0x01]));
        assert!(!accepted(&[4, 0x08, 0, 0x20, 100]) && !accepted(&[]));
        assert!(!accepted(&stop_connect(PeerId::random(), &Limits::default())));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_request_or_an_error(wire: Vec<u8>) {
            let _ = request(&wire);
            let _ = smol::block_on(read_accepted(&mut Cursor::new(&wire)));
        }
    }
}
