//! The *search*: a UDP hole punch between two carrier NATs, each of which takes random ports from a small
//! block of ports. The two blocks have `A` and `B` ports.
//!
//! Both peers send probes to the ports of the other's block. Each probe makes a new NAT mapping, which is one
//! of the `A * B` pairs of ports. A path is a pair for which both NATs have a mapping. After `N` probes of
//! each peer, a path exists with the probability `1 - exp(-N² / (A * B))`.
//!
//! Several paths may open at once, so the dialer, the peer that will start the QUIC connection, chooses: the
//! other peer answers each probe with a probe, and takes the path on which the dialer's acknowledgement
//! arrives.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

use warren_base::delay::Delay;

use super::{Error, PacketType, PunchToken, PunchedPath, packet, read_packet};
use crate::{
    nat::{
        hole_punch::limits,
        limits::{PUNCH_SEARCH, PUNCH_SEARCH_LINGER, PUNCH_SEARCH_SOCKETS},
        stun::survey,
    },
    transport::egress::UplinkTable,
};

/// Probes all of `ports` from one new socket after another, until a path opens. Each probe decrements
/// `spare_mappings`, the number of mappings that this node's NAT can spare. When that reaches 0, this node
/// stops probing but still waits for the peer's probes. `uplinks` selects the network interface of the
/// sockets.
pub(super) async fn search(
    ip: Ipv4Addr,
    ports: &[u16],
    is_dialer: bool,
    token: PunchToken,
    spare_mappings: &mut usize,
    uplinks: &UplinkTable,
) -> Result<PunchedPath, Error> {
    let mut sockets = Vec::new();
    let mut sent = 0;
    let probe = packet(PacketType::Probe, token);
    let max_probes = PUNCH_SEARCH.min(*spare_mappings).min(ports.len() * PUNCH_SEARCH_SOCKETS);
    // Each round sends a burst, pauses, and reads the sockets. The last `PUNCH_SEARCH_LINGER` rounds wait for
    // a slower peer.
    let rounds = PUNCH_SEARCH / limits::PUNCH_BURST + PUNCH_SEARCH_LINGER;
    for _ in 0..rounds {
        for _ in 0..limits::PUNCH_BURST.min(max_probes - sent) {
            // Each socket sends once to each port. Then the next socket is opened.
            let socket_index = sent / ports.len();
            let port = ports[sent % ports.len()];
            if socket_index == sockets.len() {
                sockets.push(survey::socket(ip.into(), uplinks)?);
            }
            // A probe that cannot be sent does not matter: most of them are lost anyway.
            let _ = sockets[socket_index].send_to(&probe, SocketAddr::from((ip, port)));
            sent += 1;
            *spare_mappings -= 1;
        }
        Delay::new(limits::PUNCH_PACE).await;
        for n in 0..sockets.len() {
            if let Some(from) = answer_datagram(&sockets[n], ip, is_dialer, token) {
                let path = if is_dialer { PunchedPath::Outbound } else { PunchedPath::Accepting };
                return Ok(path(from, sockets.swap_remove(n)));
            }
        }
    }
    Err(Error::Missed)
}

/// Reads and answers one datagram of a socket. Returns its source if that is the chosen path.
fn answer_datagram(
    socket: &UdpSocket,
    ip: Ipv4Addr,
    is_dialer: bool,
    token: PunchToken,
) -> Option<SocketAddr> {
    let mut buffer = [0; 64];
    let (len, from) = socket.recv_from(&mut buffer).ok().filter(|(_, from)| from.ip() == ip)?;
    if read_packet(&buffer[..len], token)? == PacketType::Ack {
        return Some(from);
    }
    // Send only one answer per probe, since its source may be forged. The dialer is the exception: its search
    // ends here, so it sends several acknowledgements in case some are lost.
    let (kind, times) =
        if is_dialer { (PacketType::Ack, limits::PUNCH_ANSWERS) } else { (PacketType::Probe, 1) };
    for _ in 0..times {
        let _ = socket.send_to(&packet(kind, token), from);
    }
    is_dialer.then_some(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_paths_the_dialer_chooses_one() {
        let (ip, token) = (Ipv4Addr::LOCALHOST, [9; 16]);
        let dialer = [(); 2].map(|()| UdpSocket::bind((ip, 0)).expect("a socket"));
        let ports = [0, 1].map(|n: usize| dialer[n].local_addr().expect("bound").port());
        let mut spare_mappings = 2;
        let path = std::thread::scope(|scope| {
            scope.spawn(|| {
                let (_, from) = dialer[0].recv_from(&mut [0; 64]).expect("a probe");
                dialer[0].send_to(&packet(PacketType::Probe, token), from).expect("sends");
                assert_eq!(answer_datagram(&dialer[1], ip, true, token), Some(from));
            });
            smol::block_on(search(ip, &ports, false, token, &mut spare_mappings, &UplinkTable::default()))
        });
        assert!(matches!(path, Ok(PunchedPath::Accepting(from, _)) if from.port() == ports[1]), "{path:?}");
        assert_eq!(spare_mappings, 0);
    }
}
