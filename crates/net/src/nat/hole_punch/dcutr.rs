//! libp2p's Direct Connection Upgrade through Relay: over a relayed connection, two peers exchange their
//! addresses and agree on the moment to dial.
//!
//! ```text
//!   B, which was reached through the relay      A, which reached it
//!     CONNECT, B's addresses ──────────────────▶
//!     ◀────────────────── CONNECT, A's addresses     (B measures the round trip)
//!     SYNC ────────────────────────────────────▶     A dials
//!     half a round trip later B dials, or opens its NAT
//! ```
//! Before it answers the other's CONNECT, each peer opens its NAT with packets whose TTL expires on the way.
//! Otherwise a dial that arrives first would occupy the external port on a Linux gateway with only a
//! `masquerade` rule.
//!
//! Each message is a protobuf, prefixed with its length as a varint. Source: libp2p/specs, relay/DCUtR.md.

use std::{
    io,
    time::{Duration, Instant},
};

use futures::io::{AsyncRead, AsyncWrite};
use libp2p::{Multiaddr, StreamProtocol};
use warren_base::{backoff::Backoff, delay::Delay, timeout::timeout};

use super::limits;
use crate::{limits::ADDRESS_BYTES, protocols::frame};

/// Backoff between attempts. [`retry`] uses every second step, so the delay quadruples.
const RETRY: Backoff = Backoff { first: limits::DCUTR_RETRY, most: Duration::MAX };

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/libp2p/dcutr");

/// Why a DCUtR exchange failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the peer sent a message of type {0}, which this protocol does not have")]
    UnknownType(u32),
    #[error("the peer sent an unexpected {0} message")]
    UnexpectedMessage(&'static str),
    #[error("the peer has no address to dial")]
    NoAddresses,
    #[error("the peer did not answer within {} s", limits::DCUTR_TIMEOUT.as_secs())]
    Timeout,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HolePunch {
    #[prost(uint32, required, tag = "1")]
    kind: u32,
    #[prost(bytes = "vec", repeated, tag = "2")]
    addrs: Vec<Vec<u8>>,
}

/// The type of the messages that carry addresses, from the specification.
const CONNECT: u32 = 100;
/// The type of the message that starts the dials, from the specification.
const SYNC: u32 = 300;

/// Runs B's side of the exchange. Returns A's addresses at the moment when they should be dialled.
///
/// # Errors
/// See [`Error`].
pub async fn initiate(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    own_addrs: &[Multiaddr],
) -> Result<Vec<Multiaddr>, Error> {
    initiate_with(stream, own_addrs, |_| {}).await
}

/// Like [`initiate`], but calls `open_nat` to open this node's NAT towards A's addresses before A dials.
pub(super) async fn initiate_with(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    own_addrs: &[Multiaddr],
    open_nat: impl Fn(&[Multiaddr]),
) -> Result<Vec<Multiaddr>, Error> {
    let exchange = async {
        let mut stream = stream;
        write(&mut stream, CONNECT, own_addrs).await?;
        let sent_at = Instant::now();
        let addrs = read(&mut stream, CONNECT).await?;
        let round_trip = sent_at.elapsed();
        open_nat(&addrs);
        write(&mut stream, SYNC, &[]).await?;
        if addrs.is_empty() {
            return Err(Error::NoAddresses);
        }
        // SYNC takes about this long to reach A, so both peers dial at the same moment.
        Delay::new(round_trip / 2).await;
        Ok(addrs)
    };
    timeout(limits::DCUTR_TIMEOUT, exchange).await.unwrap_or(Err(Error::Timeout))
}

/// Runs A's side of the exchange. Returns B's addresses at the moment when they should be dialled.
///
/// # Errors
/// See [`Error`].
pub async fn respond(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    own_addrs: &[Multiaddr],
) -> Result<Vec<Multiaddr>, Error> {
    respond_with(stream, own_addrs, |_| {}).await
}

/// Like [`respond`], but calls `open_nat` to open this node's NAT towards B's addresses before B dials.
pub(super) async fn respond_with(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    own_addrs: &[Multiaddr],
    open_nat: impl Fn(&[Multiaddr]),
) -> Result<Vec<Multiaddr>, Error> {
    let exchange = async {
        let mut stream = stream;
        let addrs = read(&mut stream, CONNECT).await?;
        open_nat(&addrs);
        write(&mut stream, CONNECT, own_addrs).await?;
        read(&mut stream, SYNC).await?;
        if addrs.is_empty() { Err(Error::NoAddresses) } else { Ok(addrs) }
    };
    timeout(limits::DCUTR_TIMEOUT, exchange).await.unwrap_or(Err(Error::Timeout))
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), kind: u32, addrs: &[Multiaddr]) -> io::Result<()> {
    let addrs = addrs.iter().take(limits::DCUTR_ADDRESSES).map(Multiaddr::to_vec).collect();
    frame::write(stream, &HolePunch { kind, addrs }).await
}

/// Reads a message of this type, and returns its valid addresses.
async fn read(stream: &mut (impl AsyncRead + Unpin), kind: u32) -> Result<Vec<Multiaddr>, Error> {
    let message: HolePunch = frame::read(stream, limits::DCUTR_MESSAGE_BYTES).await?;
    match message.kind {
        expected if expected == kind => {}
        CONNECT => return Err(Error::UnexpectedMessage("CONNECT")),
        SYNC => return Err(Error::UnexpectedMessage("SYNC")),
        other => return Err(Error::UnknownType(other)),
    }
    let short = message.addrs.into_iter().filter(|addr| addr.len() <= ADDRESS_BYTES);
    Ok(short.filter_map(|addr| Multiaddr::try_from(addr).ok()).collect())
}

/// Returns the delay before the next attempt at a direct connection.
///
/// A field study (Trautwein and others, 2022) found that 97.6 % of the successful peers succeed at the first attempt,
/// so later attempts wait until something may have changed.
pub fn retry(attempts: u32) -> Duration {
    match attempts.checked_sub(limits::DCUTR_ATTEMPTS) {
        Some(late_attempts) => limits::DCUTR_LATE_RETRY.nth(late_attempts),
        None => RETRY.nth(2 * attempts.saturating_sub(1)),
    }
}

#[cfg(test)]
mod tests {
    use futures::{future, io::Cursor};
    use proptest::prelude::*;

    use super::*;
    use crate::tests::{Loop, duplex};

    fn addrs(ports: std::ops::Range<u16>) -> Vec<Multiaddr> {
        ports.map(|port| format!("/ip4/192.0.2.1/udp/{port}/quic-v1").parse().expect("valid")).collect()
    }

    #[test]
    fn both_peers_receive_the_addresses_of_the_other_one() {
        let (a, b) = duplex();
        let (of_a, of_b) = (addrs(1..3), addrs(7..8));
        let (at_b, at_a) = smol::block_on(future::join(initiate(b, &of_b), respond(a, &of_a)));
        assert_eq!((at_b.expect("agreed"), at_a.expect("agreed")), (of_a, of_b));
    }

    #[test]
    fn both_nats_are_open_before_either_peer_dials() {
        let ((a, b), of_a, of_b) = (duplex(), addrs(1..2), addrs(7..8));
        let opened = std::cell::RefCell::new(Vec::new());
        let open_nat = |addrs: &[Multiaddr]| opened.borrow_mut().extend_from_slice(addrs);
        let at_b = async { initiate_with(b, &of_b, open_nat).await.map(|_| opened.borrow().clone()) };
        let at_a = async { respond_with(a, &of_a, open_nat).await.map(|_| opened.borrow().clone()) };
        let (at_b, at_a) = smol::block_on(future::join(at_b, at_a));
        let both = [&of_b[..], &of_a[..]].concat();
        assert_eq!((at_b.expect("agreed"), at_a.expect("agreed")), (both.clone(), both));
    }

    #[test]
    fn a_peer_without_addresses_ends_the_exchange_early() {
        let (a, b) = duplex();
        let of_b = addrs(7..8);
        let (at_b, at_a) = smol::block_on(future::join(initiate(b, &of_b), respond(a, &[])));
        assert!(matches!(at_b, Err(Error::NoAddresses)), "{at_b:?}");
        assert_eq!(at_a.expect("agreed"), of_b);
    }

    #[test]
    fn the_number_of_addresses_is_limited() {
        let (a, b) = duplex();
        let (many, one) = (addrs(1..1000), addrs(7..8));
        let (_, at_a) = smol::block_on(future::join(initiate(b, &many), respond(a, &one)));
        assert_eq!(at_a.expect("agreed").len(), limits::DCUTR_ADDRESSES);
    }

    /// The first ones may all be of the peer's own networks, or of transports that this node lacks.
    #[test]
    fn all_addresses_of_a_message_are_read() {
        let (many, mut wire) = (addrs(1..100), Vec::new());
        let message = HolePunch { kind: CONNECT, addrs: many.iter().map(Multiaddr::to_vec).collect() };
        smol::block_on(frame::write(&mut wire, &message)).expect("written");
        assert_eq!(smol::block_on(read(&mut &wire[..], CONNECT)).expect("read"), many);
    }

    /// From the specification's protobuf: field 1 as varint 100, field 2 as bytes, behind the length.
    #[test]
    fn the_message_is_that_of_the_specification() {
        let mut wire = Vec::new();
        let addr: Multiaddr = "/ip4/192.0.2.1/tcp/1".parse().expect("valid");
        smol::block_on(write(&mut wire, CONNECT, &[addr])).expect("writes");
        assert_eq!(wire, [12, 0x08, 100, 0x12, 8, 4, 192, 0, 2, 1, 6, 0, 1]);
        let mut wire = Vec::new();
        smol::block_on(write(&mut wire, SYNC, &[])).expect("writes");
        assert_eq!(wire, [3, 0x08, 0xac, 0x02]);
    }

    #[test]
    fn attempts_become_rare_but_never_end() {
        assert_eq!([1, 2, 3, 4, 5].map(|attempts| retry(attempts).as_secs()), [2, 8, 32, 128, 512]);
        assert_eq!(
            [6, 7, 8, 9, u32::MAX].map(|attempts| retry(attempts).as_secs() / 3600),
            [6, 12, 24, 48, 48]
        );
    }

    proptest! {
        #[test]
        fn any_bytes_are_an_agreement_or_an_error(bytes: Vec<u8>) {
            let stream = Loop(Cursor::new(bytes));
            let _ = smol::block_on(respond(stream, &addrs(1..2)));
        }
    }
}
