//! `/warren/punch/1.0.0`: punches through pairs of NATs that [`super::dcutr`] cannot pass, since one of them
//! maps each destination to another external port.
//!
//! Over the relayed connection, the two peers exchange what STUN found out about their NATs. Both derive the
//! same [`plan`] from that, and start it at the same moment:
//!
//! ```text
//!   endpoint-independent mapping                 address-dependent mapping
//!     sends probes to many ports           ──▶     sends probes to the one port of the other peer
//!     from its listening socket            ◀──     from many new sockets
//! ```
//! A *probe* is a small datagram with the punch's secret token. The NAT on the right admits a probe that hits
//! the external port of one of the new sockets, since that socket has sent to the probe's source. The peer on
//! the right acknowledges the probe, and dials with QUIC from that socket. Guessing random ports in this way
//! relies on the birthday paradox.
//!
//! If both NATs assign sequential ports, each peer sends to the ports that the other NAT will assign next,
//! which is called a *sweep*. RFC 5128, section 3.5, describes such prediction.
//!
//! If both NATs take random ports from small blocks, both peers probe the other's block: see the module
//! `search`.
//!
//! This file negotiates and executes one punch. [`UdpPunch`] decides when to run one.

pub(crate) mod approach;
mod budget;
mod coordinator;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod plan;
mod search;
mod wire;

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

use futures::{
    future::{self, FutureExt, select_all},
    io::{AsyncRead, AsyncWrite},
};
use libp2p::StreamProtocol;
use warren_base::{delay::Delay, timeout::timeout};

use self::wire::PunchHello;
pub use self::{
    coordinator::{Punched, UdpPunch},
    plan::{Nat, Part, Plan, PlanKind},
};
use super::limits;
use crate::{
    nat::stun::survey,
    transport::{
        egress::{self, UplinkTable},
        quic::{Datagrams, PUNCH_MAGIC},
        readiness::Polled,
    },
};

/// Whether this build has UDP punches. The stand-in in `nat/inert` sets it to `false`.
pub const IS_BUILT: bool = true;

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/punch/1.0.0");

/// Time that the other peer needs to send [`limits::PUNCH_PROBES`] probes.
const PUNCH_PROBING: Duration = Duration::from_secs(1);

/// Identifies a punch. Only the two peers know it.
pub type PunchToken = [u8; 16];

/// Why a punch failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the peer sent no message of this protocol")]
    Malformed,
    #[error("the peer did not answer in time")]
    Timeout,
    #[error("there is no plan for these two NATs")]
    NoPlan,
    #[error("both NATs have a port for each destination, and there are too many pairs of ports to guess")]
    TooManyPorts,
    #[error("both peers are behind the same NAT")]
    SameNat,
    #[error("no probe arrived")]
    Missed,
    #[error("no relay that the operator named attests the peer's IP address")]
    NotAttested,
    #[error("earlier punches leave no room for a search of two blocks")]
    Busy,
}

/// The plan and token that the two peers agreed on.
#[derive(Debug)]
pub struct Agreement {
    pub plan: Plan,
    pub token: PunchToken,
}

/// The result of a successful punch: how the QUIC connection is to be made.
#[derive(Debug)]
pub enum PunchedPath {
    /// The peer will dial the listening socket from this address, which this node's NAT admits.
    Inbound(SocketAddr),
    /// This node dials this address from this socket.
    Outbound(SocketAddr, UdpSocket),
    /// The peer dials this socket from this address.
    Accepting(SocketAddr, UdpSocket),
}

/// How [`Part::Open`] begins if the peer may not have sent its probes yet. The first round then consists of
/// openers.
#[derive(Clone, Copy)]
struct EarlyStart {
    /// The TTL of the openers.
    opener_ttl: u8,
    /// The interval between all rounds.
    round_interval: Duration,
}

/// Negotiates a punch as the initiator. Returns at the moment when the plan should be executed.
///
/// `admits` decides whether to punch towards the peer's NAT; if not, the stream closes before either peer
/// sends a probe. `attest` takes the IP address that the peer states, and returns the verified one, if any.
/// Otherwise a peer could make this node send a thousand packets to a victim.
///
/// # Errors
/// See [`Error`].
pub async fn initiate<S: Future<Output = Option<Ipv4Addr>>>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    own: Nat,
    token: PunchToken,
    admits: impl FnOnce(Nat) -> bool,
    attest: impl FnOnce(Ipv4Addr) -> S,
) -> Result<Agreement, Error> {
    let exchange = async {
        let mut stream = stream;
        wire::write(&mut stream, &PunchHello { nat: own, token }).await?;
        let sent = Instant::now();
        let other = wire::read(&mut stream).await?;
        let round_trip = sent.elapsed();
        if !admits(other.nat) {
            return Err(Error::Busy);
        }
        wire::write_go(&mut stream).await?;
        // The go message takes about half a round trip to reach the peer.
        let ((), attested_ip) = future::join(Delay::new(round_trip / 2), attest(other.nat.ip())).await;
        agreement(own, other.nat, token, attested_ip)
    };
    timeout(limits::DCUTR_TIMEOUT, exchange).await.unwrap_or(Err(Error::Timeout))
}

/// Negotiates a punch as the responder; see [`initiate`]. The timeout is short, because no other punch can
/// run meanwhile.
///
/// # Errors
/// See [`Error`].
pub async fn respond<S: Future<Output = Option<Ipv4Addr>>>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    own: Nat,
    admits: impl FnOnce(Nat) -> bool,
    attest: impl FnOnce(Ipv4Addr) -> S,
) -> Result<Agreement, Error> {
    let exchange = async {
        let mut stream = stream;
        let PunchHello { nat: other, token } = wire::read(&mut stream).await?;
        if !admits(other) {
            return Err(Error::Busy);
        }
        wire::write(&mut stream, &PunchHello { nat: own, token }).await?;
        let (go, attested_ip) = future::join(wire::read_go(&mut stream), attest(other.ip())).await;
        go?;
        agreement(own, other, token, attested_ip)
    };
    timeout(limits::PUNCH_PATIENCE, exchange).await.unwrap_or(Err(Error::Timeout))
}

/// Derives the plan from the two NATs. Fails if no relay has confirmed the peer's IP address, or if there is
/// no plan.
fn agreement(
    own: Nat,
    other: Nat,
    token: PunchToken,
    attested_ip: Option<Ipv4Addr>,
) -> Result<Agreement, Error> {
    let other = other.with_ip(attested_ip.ok_or(Error::NotAttested)?);
    let seed = u64::from_le_bytes(std::array::from_fn(|i| token[i]));
    if let Some(plan) = plan::plan(own, other, seed) {
        return Ok(Agreement { plan, token });
    }
    Err(match own {
        _ if own.is_shared_with(other) => Error::SameNat,
        // DCUtR should have sufficed.
        Nat::EndpointIndependent { .. } => Error::NoPlan,
        _ => Error::TooManyPorts,
    })
}

/// Executes this node's part of the plan.
///
/// `datagrams` sends and receives on the node's listening QUIC sockets. `spare_mappings` is the number of
/// mappings that this node's NAT can spare; those that the punch creates are subtracted.
///
/// # Errors
/// [`Error::Missed`] after [`limits::PUNCH_PATIENCE`] or a whole search, or errors of the kernel.
pub async fn execute(
    agreement: Agreement,
    datagrams: &Datagrams,
    spare_mappings: &mut usize,
) -> Result<PunchedPath, Error> {
    let Agreement { plan, token } = agreement;
    let deadline = async {
        // A search has its own time limit.
        if plan.kind == PlanKind::Search {
            std::future::pending::<()>().await;
        }
        Delay::new(limits::PUNCH_PATIENCE).await;
        Err(Error::Missed)
    };
    let early_start = EarlyStart { opener_ttl: limits::OPENER_HOPS, round_interval: PUNCH_PROBING };
    let part = async {
        match plan.part {
            Part::Probe { ip, ports } => probe(ip, &ports, token, datagrams).await,
            Part::Open { sockets, to } => {
                let sockets = sockets.min(*spare_mappings).max(1);
                *spare_mappings = spare_mappings.saturating_sub(sockets);
                let early = (plan.kind == PlanKind::Birthday).then_some(early_start);
                open_sockets(sockets, to, token, early, datagrams.uplinks()).await
            }
            Part::ProbeAndOpen { ports, to } => {
                let uplinks = datagrams.uplinks();
                let open = open_sockets(limits::PUNCH_SOCKETS, to.into(), token, Some(early_start), uplinks);
                smol::future::or(open, probe(*to.ip(), &ports, token, datagrams)).await
            }
            Part::Search { ip, ports, is_dialer } => {
                search::search(ip, &ports, is_dialer, token, spare_mappings, datagrams.uplinks()).await
            }
            Part::Sweep { ip, ports } => sweep(ip, &ports, token, datagrams.uplinks()).await,
        }
    };
    smol::future::or(part, deadline).await
}

/// Executes [`Part::Probe`]: sends probes from the listening socket to one port after another, until a packet
/// arrives from the peer.
async fn probe(
    ip: Ipv4Addr,
    ports: &[u16],
    token: PunchToken,
    datagrams: &Datagrams,
) -> Result<PunchedPath, Error> {
    let send = send_paced(ip, ports, |to| {
        // A probe that cannot be sent does not matter: most of them are lost anyway.
        let _ = datagrams.send_to(&packet(PacketType::Probe, token), to);
    });
    let receive = async {
        while let Some(datagram) = datagrams.recv().await {
            if read_packet(&datagram.bytes, token).is_some() && datagram.from.ip() == ip {
                for _ in 0..limits::PUNCH_ANSWERS {
                    let _ = datagrams.respond(&datagram, datagram.to, &packet(PacketType::Ack, token));
                }
                return Ok(PunchedPath::Inbound(datagram.from));
            }
        }
        Err(Error::Missed)
    };
    smol::future::or(receive, send).await
}

/// Calls `send` for each port, in paced bursts. Never completes, so race it against a receiver.
async fn send_paced<T>(ip: Ipv4Addr, ports: &[u16], send: impl Fn(SocketAddr)) -> T {
    for burst in ports.chunks(limits::PUNCH_BURST) {
        for port in burst {
            send(SocketAddr::from((ip, *port)));
        }
        Delay::new(limits::PUNCH_PACE).await;
    }
    std::future::pending().await
}

/// Executes [`Part::Sweep`]: sends probes from one new socket to one port after another, until a packet
/// arrives from the peer.
async fn sweep(
    ip: Ipv4Addr,
    ports: &[u16],
    token: PunchToken,
    uplinks: &UplinkTable,
) -> Result<PunchedPath, Error> {
    // A new socket, bound to the network interface that the node uses for this destination.
    let socket = survey::socket(ip.into(), uplinks).and_then(Polled::new)?;
    let send = send_paced(ip, ports, |to| {
        let _ = socket.get_ref().send_to(&packet(PacketType::Probe, token), to);
    });
    let from = smol::future::or(receive(&socket, |from| from.ip() == ip, token), send).await;
    acknowledge(&socket, from, token);
    Ok(PunchedPath::Outbound(from, socket.get_ref().try_clone()?))
}

/// Acknowledges a probe several times, in case some packets are lost.
fn acknowledge(socket: &Polled<UdpSocket>, to: SocketAddr, token: PunchToken) {
    for _ in 0..limits::PUNCH_ANSWERS {
        let _ = socket.get_ref().send_to(&packet(PacketType::Ack, token), to);
    }
}

/// Executes [`Part::Open`]: sends probes from `count` new sockets to one port, until a packet arrives from
/// there. The probes are repeated in rounds. `early` is set if the peer may not have sent its probes yet.
async fn open_sockets(
    count: usize,
    to: SocketAddr,
    token: PunchToken,
    early: Option<EarlyStart>,
    uplinks: &UplinkTable,
) -> Result<PunchedPath, Error> {
    let mut sockets = Vec::with_capacity(count);
    for n in 0..count {
        match survey::socket(to.ip(), uplinks).and_then(Polled::new) {
            Ok(socket) => sockets.push(socket),
            // If the machine runs out of sockets, continue with fewer, but at least one.
            Err(e) if n == 0 => return Err(e.into()),
            Err(_) => break,
        }
    }
    let winner_index = {
        let send = async {
            let mut opener_ttl = early.map(|early| early.opener_ttl);
            let round_interval = early.map_or(limits::PUNCH_REPEAT, |early| early.round_interval);
            loop {
                for burst in sockets.chunks(limits::PUNCH_BURST) {
                    for socket in burst {
                        let _ = match opener_ttl {
                            Some(ttl) => egress::send_opener(socket.get_ref(), None, to, ttl),
                            None => socket.get_ref().send_to(&packet(PacketType::Probe, token), to).map(drop),
                        };
                    }
                    Delay::new(limits::PUNCH_PACE).await;
                }
                // Only the first round consists of openers.
                opener_ttl = None;
                Delay::new(round_interval).await;
            }
        };
        let received = sockets.iter().map(|socket| receive(socket, |from| from == to, token).boxed());
        let first_to_receive = async {
            let (_, index, _) = select_all(received).await;
            index
        };
        smol::future::or(first_to_receive, send).await
    };
    let socket = sockets.swap_remove(winner_index);
    // Cloning the socket below needs a file descriptor, and these sockets may have used them all.
    drop(sockets);
    acknowledge(&socket, to, token);
    Ok(PunchedPath::Outbound(to, socket.get_ref().try_clone()?))
}

/// Waits for a packet of this punch from a source that `is_expected` accepts, and returns that source.
async fn receive(
    socket: &Polled<UdpSocket>,
    is_expected: impl Fn(SocketAddr) -> bool,
    token: PunchToken,
) -> SocketAddr {
    let mut buffer = [0; 64];
    loop {
        match future::poll_fn(|cx| socket.poll_read(cx, |socket| socket.recv_from(&mut buffer))).await {
            Ok((len, sender)) if is_expected(sender) && read_packet(&buffer[..len], token).is_some() => {
                return sender;
            }
            Ok(_) => {}
            // For example, an ICMP error for a closed port. A later probe may still arrive.
            Err(_) => Delay::new(limits::PUNCH_REPEAT).await,
        }
    }
}

/// The type of a datagram between the two peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PacketType {
    /// The sender looks for a path.
    Probe = 1,
    /// The sender has received a probe.
    Ack = 2,
}

fn packet(kind: PacketType, token: PunchToken) -> Vec<u8> {
    [&PUNCH_MAGIC[..], &[kind as u8], &token[..]].concat()
}

/// Parses a packet. Returns `None` unless it belongs to the punch with this token.
fn read_packet(bytes: &[u8], token: PunchToken) -> Option<PacketType> {
    let (kind, received_token) = bytes.strip_prefix(&PUNCH_MAGIC)?.split_first()?;
    match (kind, received_token == token) {
        (1, true) => Some(PacketType::Probe),
        (2, true) => Some(PacketType::Ack),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddrV4;

    use proptest::prelude::*;

    use super::*;
    use crate::tests::duplex;

    async fn attest(ip: Ipv4Addr) -> Option<Ipv4Addr> {
        Some(ip)
    }

    fn independent(port: u16) -> Nat {
        Nat::EndpointIndependent { addr: SocketAddrV4::new(Ipv4Addr::new(203, 0, 113, 1), port) }
    }

    fn random() -> Nat {
        Nat::Random { ip: Ipv4Addr::new(203, 0, 113, 2) }
    }

    #[test]
    fn both_peers_derive_matching_plans() {
        let (a, b) = duplex();
        let (initiator, responder) = smol::block_on(future::join(
            initiate(b, independent(7), [3; 16], |_| true, attest),
            respond(a, random(), |_| true, attest),
        ));
        let (initiator, responder) = (initiator.expect("agreed"), responder.expect("agreed"));
        assert_eq!((initiator.token, responder.token), ([3; 16], [3; 16]));
        assert!(matches!(initiator.plan.part, Part::Probe { ip, .. } if ip == Ipv4Addr::new(203, 0, 113, 2)));
        assert!(matches!(responder.plan.part, Part::Open { to, .. } if to.port() == 7));
    }

    #[test]
    fn two_random_nats_have_no_plan() {
        let (a, b) = duplex();
        let (initiator, responder) = smol::block_on(future::join(
            initiate(b, random(), [3; 16], |_| true, attest),
            respond(a, Nat::Random { ip: Ipv4Addr::new(203, 0, 113, 3) }, |_| true, attest),
        ));
        assert!(matches!((initiator, responder), (Err(Error::TooManyPorts), Err(Error::TooManyPorts))));
    }

    #[test]
    fn a_peer_without_an_attestation_receives_no_probes() {
        let (a, b) = duplex();
        let not_attested = async |_: Ipv4Addr| None;
        let both = future::join(
            initiate(b, independent(7), [3; 16], |_| true, not_attested),
            respond(a, random(), |_| true, attest),
        );
        let (initiator, responder) = smol::block_on(both);
        assert!(matches!(initiator, Err(Error::NotAttested)), "{initiator:?}");
        assert!(matches!(responder.expect("agreed").plan.part, Part::Open { .. }));
    }

    #[test]
    fn neither_peer_has_a_plan_if_one_declines() {
        for first_admits in [false, true] {
            let (a, b) = duplex();
            let both = smol::block_on(future::join(
                initiate(b, independent(7), [3; 16], |_| first_admits, attest),
                respond(a, random(), |_| !first_admits, attest),
            ));
            let (declined, other) = if first_admits { (both.1, both.0) } else { both };
            assert!(matches!((declined, other), (Err(Error::Busy), Err(Error::Io(_)))));
        }
    }

    #[test]
    fn a_packet_belongs_to_one_punch() {
        assert_eq!(read_packet(&packet(PacketType::Probe, [1; 16]), [1; 16]), Some(PacketType::Probe));
        assert_eq!(read_packet(&packet(PacketType::Ack, [1; 16]), [1; 16]), Some(PacketType::Ack));
        assert_eq!(read_packet(&packet(PacketType::Probe, [1; 16]), [2; 16]), None);
        assert_eq!(read_packet(&packet(PacketType::Probe, [1; 16])[1..], [1; 16]), None);
    }

    /// On one machine without a NAT: the probes go to the ports of the sockets.
    #[test]
    fn a_probe_that_arrives_makes_a_path() {
        smol::block_on(async {
            let key = libp2p::identity::Keypair::generate_ed25519();
            let (mut transport, driver) = crate::transport::quic::Transport::new(&key).expect("TLS");
            let driver = smol::spawn(driver);
            let listen: libp2p::Multiaddr = "/ip4/127.0.0.1/udp/0/quic-v1".parse().expect("valid");
            libp2p::Transport::listen_on(&mut transport, libp2p::core::transport::ListenerId::next(), listen)
                .expect("listens");
            let datagrams = transport.datagrams(crate::transport::quic::DatagramKind::Punch);
            let main = datagrams.local_addrs()[0];
            let uplinks = UplinkTable::default();
            let symmetric = open_sockets(3, main, [9; 16], None, &uplinks);
            let independent = async {
                // The source of the first probe stands for a port that was guessed correctly.
                let first = datagrams.recv().await.expect("a probe");
                assert_eq!(read_packet(&first.bytes, [9; 16]), Some(PacketType::Probe));
                let ports = [1, 2, first.from.port()];
                probe(Ipv4Addr::LOCALHOST, &ports, [9; 16], &datagrams).await
            };
            let (dial, expect) = future::join(symmetric, independent).await;
            let Ok(PunchedPath::Outbound(to, socket)) = dial else { panic!("{dial:?}") };
            let Ok(PunchedPath::Inbound(from)) = expect else { panic!("{expect:?}") };
            assert_eq!(to, main);
            assert_eq!(socket.local_addr().expect("bound").ip(), Ipv4Addr::UNSPECIFIED);
            assert_eq!(from.ip(), Ipv4Addr::LOCALHOST);
            drop(driver);
        });
    }

    #[test]
    fn early_sockets_send_openers_before_probes() {
        smol::block_on(async {
            let peer = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).and_then(Polled::new).expect("a socket");
            let to = peer.get_ref().local_addr().expect("bound");
            let answer = async {
                let (mut buffer, mut received) = ([0; 64], Vec::new());
                loop {
                    let read = future::poll_fn(|cx| peer.poll_read(cx, |peer| peer.recv_from(&mut buffer)));
                    let (len, from) = read.await.expect("a datagram");
                    received.push(read_packet(&buffer[..len], [9; 16]));
                    if received.len() == 3 {
                        acknowledge(&peer, from, [9; 16]);
                        return received;
                    }
                }
            };
            let early = Some(EarlyStart { opener_ttl: limits::OPENER_HOPS, round_interval: Duration::ZERO });
            let uplinks = UplinkTable::default();
            let (path, received) = future::join(open_sockets(2, to, [9; 16], early, &uplinks), answer).await;
            assert_eq!(received, [None, None, Some(PacketType::Probe)]);
            let Ok(PunchedPath::Outbound(_, socket)) = path else { panic!("{path:?}") };
            assert_eq!(socket.ttl().ok(), peer.get_ref().ttl().ok(), "QUIC goes all the way");
        });
    }

    proptest! {
        #[test]
        fn any_bytes_are_no_panic(bytes: Vec<u8>, token: [u8; 16]) {
            let _ = read_packet(&bytes, token);
            let mut stream = futures::io::Cursor::new(bytes);
            let _ = smol::block_on(wire::read(&mut stream));
        }
    }
}
