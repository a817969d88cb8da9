//! The client's side of the circuit relay v2 exchanges. Each function runs one exchange on one stream; the
//! connection handler calls them and applies the timeout.

use std::time::{Duration, SystemTime};

use futures::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use libp2p::{Multiaddr, PeerId};

use super::Error;
use crate::{
    CircuitLimit,
    limits::ADDRESS_BYTES,
    protocols::frame,
    relay::{
        limits,
        proto::{
            HOP_CONNECT, HOP_STATUS, Hop, Peer, RESERVE, STOP_CONNECT, STOP_STATUS, Status, Stop, announced,
        },
    },
};

/// A reservation at a relay.
#[derive(Debug, PartialEq)]
pub struct ReservationInfo {
    /// The relay's addresses as it reports them, without peer IDs at the end.
    pub(super) addrs: Vec<Multiaddr>,
    /// How long the reservation lasts: the relay's expiry time minus this node's time. `None` if the result
    /// is implausible, as when the two clocks disagree.
    pub(super) lifetime: Option<Duration>,
    /// The relay's limits for each circuit.
    pub(super) limit: CircuitLimit,
}

/// Requests a reservation.
///
/// # Errors
/// See [`Error`].
pub(super) async fn reserve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    clock: impl Fn() -> SystemTime,
) -> Result<ReservationInfo, Error> {
    frame::write(&mut stream, &Hop { kind: RESERVE, ..Hop::default() }).await?;
    let answer = answer(&mut stream).await?;
    let reservation = answer.reservation.ok_or(Error::Incomplete)?;
    // The relay may have closed its side already.
    let _ = stream.close().await;
    let short = reservation.addrs.into_iter().filter(|addr| addr.len() <= ADDRESS_BYTES);
    let addrs = short.filter_map(|addr| Multiaddr::try_from(addr).ok());
    let expires = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(reservation.expire));
    let lifetime = expires.and_then(|at| at.duration_since(clock()).ok());
    Ok(ReservationInfo {
        addrs: addrs.take(limits::RELAY_ADDRESSES).collect(),
        lifetime: lifetime.filter(|lifetime| limits::RELAY_LIFETIMES.contains(lifetime)),
        limit: announced(answer.limit),
    })
}

/// Requests a circuit to a peer. Afterwards the stream is the circuit.
///
/// # Errors
/// See [`Error`].
pub(super) async fn connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    peer: PeerId,
) -> Result<CircuitLimit, Error> {
    let peer = Some(Peer { id: peer.to_bytes() });
    frame::write(stream, &Hop { kind: HOP_CONNECT, peer, ..Hop::default() }).await?;
    Ok(announced(answer(stream).await?.limit))
}

/// Reads the relay's response. Any status other than OK is an error.
async fn answer(stream: &mut (impl AsyncRead + Unpin)) -> Result<Hop, Error> {
    let answer: Hop = frame::read(stream, limits::CIRCUIT_MESSAGE_BYTES).await?;
    match (answer.kind, answer.status.map(Status)) {
        (HOP_STATUS, Some(Status::OK)) => Ok(answer),
        (HOP_STATUS, Some(status)) => Err(Error::Refused(status)),
        (HOP_STATUS, None) => Err(Error::Incomplete),
        (kind, _) => Err(Error::UnexpectedMessage(kind)),
    }
}

/// Accepts a circuit that a relay offers, if this node has a reservation at that relay (`has_reservation`).
/// Returns the peer at the other end; afterwards the stream is the circuit.
///
/// # Errors
/// See [`Error`]. Unless the stream failed, the relay has been sent an error status.
pub(super) async fn accept(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    has_reservation: bool,
) -> Result<(PeerId, CircuitLimit), Error> {
    let request: Stop = frame::read(stream, limits::CIRCUIT_MESSAGE_BYTES).await?;
    let peer = request.peer.and_then(|peer| PeerId::from_bytes(&peer.id).ok());
    let (status, result) = match (request.kind, peer) {
        (STOP_CONNECT, Some(peer)) if has_reservation => (Status::OK, Ok((peer, announced(request.limit)))),
        (STOP_CONNECT, Some(_)) => {
            (Status::PERMISSION_DENIED, Err(Error::Refused(Status::PERMISSION_DENIED)))
        }
        (STOP_CONNECT, None) => (Status::MALFORMED_MESSAGE, Err(Error::Incomplete)),
        (kind, _) => (Status::MALFORMED_MESSAGE, Err(Error::UnexpectedMessage(kind))),
    };
    frame::write(stream, &Stop { kind: STOP_STATUS, status: Some(status.0), ..Stop::default() }).await?;
    result
}

#[cfg(test)]
mod tests {
    use futures::{future, io::Cursor};
    use proptest::prelude::*;

    use super::{
        super::super::proto::{Limit, Reservation},
        *,
    };
    use crate::tests::{Loop, duplex};

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn clock(at: Duration) -> impl Fn() -> SystemTime {
        move || SystemTime::UNIX_EPOCH + at
    }

    /// A relay that responds to a request with `answer`, and returns the request.
    async fn relay(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), answer: Hop) -> Hop {
        let request = frame::read(stream, 4096).await.expect("a request");
        frame::write(stream, &answer).await.expect("an answer");
        request
    }

    fn granted(expire: u64, addrs: Vec<Vec<u8>>) -> Hop {
        let reservation = Some(Reservation { expire, addrs });
        Hop { kind: HOP_STATUS, status: Some(100), reservation, ..Hop::default() }
    }

    fn reserved(answer: Hop, at: Duration) -> Result<ReservationInfo, Error> {
        let (client, mut relay_end) = duplex();
        let both = future::join(reserve(client, clock(at)), relay(&mut relay_end, answer));
        let (result, request) = smol::block_on(both);
        assert_eq!(request, Hop { kind: RESERVE, ..Hop::default() });
        result
    }

    #[test]
    fn a_reservation_is_requested() {
        let addr: Multiaddr = "/ip4/192.0.2.1/udp/4001/quic-v1".parse().expect("valid");
        let answer = granted((NOW.as_secs()) + 3600, vec![addr.to_vec(), b"none".to_vec()]);
        let info = reserved(answer, NOW).expect("granted");
        let (lifetime, limit) = (Some(Duration::from_secs(3600)), CircuitLimit::Ample);
        assert_eq!(info, ReservationInfo { addrs: vec![addr], lifetime, limit });
    }

    #[test]
    fn a_reservation_does_not_depend_on_any_clock() {
        let years = Duration::from_secs(10 * 365 * 24 * 3600);
        for at in [Duration::ZERO, NOW - years, NOW + years, NOW + Duration::from_secs(3601)] {
            let info = reserved(granted(NOW.as_secs() + 3600, Vec::new()), at).expect("granted");
            assert_eq!(info.lifetime, None, "{at:?}");
        }
        let info = reserved(granted(u64::MAX, Vec::new()), NOW).expect("granted");
        assert_eq!(info.lifetime, None);
    }

    #[test]
    fn a_limit_counts_if_it_hinders_bulk_data() {
        for (duration, data, limit) in [
            (Some(120), Some(1 << 17), CircuitLimit::Bytes(1 << 17)),
            (Some(120), Some(0), CircuitLimit::Seconds(120)),
            (Some(6 * 3600), Some(64 << 20), CircuitLimit::Ample),
            (None, None, CircuitLimit::Ample),
        ] {
            let answer = Hop { limit: Some(Limit { duration, data }), ..granted(0, Vec::new()) };
            assert_eq!(reserved(answer, NOW).expect("granted").limit, limit);
        }
    }

    #[test]
    fn a_refusal_has_a_reason() {
        let refused = |status| Hop { kind: HOP_STATUS, status: Some(status), ..Hop::default() };
        let text = reserved(refused(201), NOW).expect_err("refused").to_string();
        assert_eq!(text, "the relay refuses: it is full");
        let text = reserved(refused(777), NOW).expect_err("refused").to_string();
        assert_eq!(text, "the relay refuses: status 777");
        let no_status = Hop { kind: HOP_STATUS, ..Hop::default() };
        assert!(matches!(reserved(no_status, NOW), Err(Error::Incomplete)));
        let request = Hop { kind: RESERVE, ..Hop::default() };
        assert!(matches!(reserved(request, NOW), Err(Error::UnexpectedMessage(RESERVE))));
        let no_reservation = Hop { kind: HOP_STATUS, status: Some(100), ..Hop::default() };
        assert!(matches!(reserved(no_reservation, NOW), Err(Error::Incomplete)));
    }

    #[test]
    fn bytes_after_the_response_belong_to_the_circuit() {
        use futures::io::AsyncReadExt;
        let (mut client, mut relay_end) = duplex();
        let peer = PeerId::random();
        let ok = Hop { kind: HOP_STATUS, status: Some(100), ..Hop::default() };
        let relay = async {
            let request = relay(&mut relay_end, ok).await;
            relay_end.write_all(b"hello").await.expect("writes");
            request
        };
        let (result, request) = smol::block_on(future::join(connect(&mut client, peer), relay));
        result.expect("connected");
        assert_eq!((request.kind, request.peer), (HOP_CONNECT, Some(Peer { id: peer.to_bytes() })));
        let mut first = [0; 5];
        smol::block_on(client.read_exact(&mut first)).expect("reads");
        assert_eq!(&first, b"hello");
    }

    #[test]
    fn only_a_node_with_a_reservation_accepts_circuits() {
        let peer = PeerId::random();
        let offered = |has_reservation: bool, kind: u32, peer: Option<Peer>| {
            let (mut client, mut relay_end) = duplex();
            let relay = async {
                let request = Stop { kind, peer, ..Stop::default() };
                frame::write(&mut relay_end, &request).await.expect("writes");
                frame::read::<Stop>(&mut relay_end, 4096).await.expect("an answer").status
            };
            smol::block_on(future::join(accept(&mut client, has_reservation), relay))
        };
        let source = Some(Peer { id: peer.to_bytes() });
        let (from, status) = offered(true, STOP_CONNECT, source.clone());
        assert_eq!((from.expect("accepted").0, status), (peer, Some(100)));
        assert_eq!(offered(false, STOP_CONNECT, source.clone()).1, Some(202));
        assert_eq!(offered(true, STOP_CONNECT, None).1, Some(400));
        assert_eq!(offered(true, STOP_CONNECT, Some(Peer { id: vec![1, 2] })).1, Some(400));
        assert_eq!(offered(true, STOP_STATUS, source).1, Some(400));
    }

    /// From the specification's protobuf.
    #[test]
    fn the_messages_are_those_of_the_specification() {
        let bytes = prost::Message::encode_to_vec;
        assert_eq!(bytes(&Hop { kind: RESERVE, ..Hop::default() }), [0x08, 0]);
        let peer = Some(Peer { id: vec![7] });
        assert_eq!(bytes(&Hop { kind: HOP_CONNECT, peer, ..Hop::default() }), [0x08, 1, 0x12, 3, 0x0a, 1, 7]);
        let status = Stop { kind: STOP_STATUS, status: Some(100), ..Stop::default() };
        assert_eq!(prost::Message::encode_to_vec(&status), [0x08, 1, 0x20, 100]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_response_or_an_error(bytes: Vec<u8>) {
            let _ = smol::block_on(answer(&mut Cursor::new(&bytes)));
            let mut stream = Loop(Cursor::new(bytes));
            let _ = smol::block_on(accept(&mut stream, true));
        }
    }
}
