//! A survey finds out whether a NAT that uses a new port for each destination takes its ports from a
//! [`Block`], and whether it reuses them. The STUN driver starts a survey if the results of its regular
//! requests, summed up in a `Verdict`, suggest a block.
//!
//! In each round, new sockets send a request to each of two servers. The first round is small, and ends the
//! survey unless it shows a block. Later rounds continue until two sockets get the same external port, or
//! until that has become unlikely.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    time::Instant,
};

use warren_base::{delay::Delay, logs, random};

use super::{
    block::Block,
    message::{self, TransactionId},
    verdict::{Mapping, Observation, Verdict},
};
use crate::{
    nat::limits,
    transport::{
        egress::{Egress, UplinkTable},
        limits::DATAGRAM_BYTES,
    },
};

/// The external port of a request that has had no response. No NAT assigns port 0.
const NO_RESPONSE: u16 = 0;

/// The result of a survey.
#[derive(Clone, Copy)]
pub(super) struct Survey {
    pub(super) block: Option<Block>,
    /// Whether each socket had the same external port for both servers.
    pub(super) is_independent: bool,
    /// The most recent mapping. A sequential NAT continues from its port.
    pub(super) last: Observation,
}

impl Survey {
    /// Whether this result still applies to a NAT that has assigned `external`: the IP address is the same,
    /// and the port is in or near the block, if there is one.
    pub(super) fn covers(&self, external: SocketAddr) -> bool {
        external.ip() == self.last.mapped.ip()
            && self.block.is_none_or(|block| block.is_near(external.port()))
    }
}

/// Chooses the two servers for a survey, or returns `None` if no survey is needed.
///
/// These are two servers that saw different ports which could belong to one block.
///
/// If the STUN client has withheld its mapping test, `withheld` is the server's alternate address. While the
/// mapping behaviour is unknown, it serves as the second server, so the survey makes the test from its own
/// sockets.
pub(super) fn servers(verdict: &Verdict, withheld: Option<SocketAddr>) -> Option<[Observation; 2]> {
    let first = *verdict.observations.first().filter(|first| first.mapped.is_ipv4())?;
    if let (Some(server), Mapping::Unknown(_)) = (withheld, verdict.mapping) {
        // `number` orders observations by their requests, so `u32::MAX` sorts this one after all others.
        return Some([first, Observation { server, number: u32::MAX, ..first }]);
    }
    let second = *verdict.observations.iter().find(|seen| {
        seen.local == first.local && seen.mapped.ip() == first.mapped.ip() && seen.mapped != first.mapped
    })?;
    Block::around(&[first.mapped.port(), second.mapped.port()]).map(|_| [first, second])
}

/// Surveys the NAT. Returns `None` if too few requests were answered.
pub(super) async fn run(servers: [Observation; 2], uplinks: UplinkTable) -> Option<Survey> {
    let mut samples = Samples::default();
    while let count @ 1.. = samples.sockets_for_next_round() {
        let mut round = Round::send(count, &servers, &uplinks)?;
        while round.mapped.contains(&NO_RESPONSE) && Instant::now() < round.deadline {
            Delay::new(limits::SURVEY_POLL).await;
            round.receive(&servers);
        }
        let earlier_responses = samples.external.len();
        samples.sent += round.mapped.len();
        for (request, &external_port) in round.mapped.iter().enumerate() {
            if external_port != NO_RESPONSE {
                let local_port = round.sockets[request / 2].local_addr().ok()?.port();
                let is_to_first_server = request % 2 == 0;
                samples.add(local_port, is_to_first_server, external_port);
            }
        }
        // Each socket has sent two requests. If at least half of them went unanswered, a server is
        // rate-limiting, or the block is exhausted.
        let new_responses = samples.external.len() - earlier_responses;
        if new_responses <= count {
            break;
        }
    }
    logs::debug!("{} of {} requests of the survey had a response", samples.external.len(), samples.sent);
    let mut last = servers[1];
    // The first round has two requests for each socket, and more than half of them must have been answered.
    if samples.external.len() <= limits::SURVEY_FIRST_SOCKETS {
        return None;
    }
    let latest_port = *samples.external.last()?;
    let is_independent = samples.is_independent();
    if !is_independent {
        last.mapped.set_port(latest_port);
    }
    Some(Survey { block: samples.block(), is_independent, last })
}

/// Creates a non-blocking socket, for which the NAT has no mapping yet.
///
/// # Errors
/// If the kernel cannot create or configure the socket.
pub fn socket(to: IpAddr) -> std::io::Result<UdpSocket> {
    socket_by(to, &UplinkTable::default())
}

/// Like [`socket`], but binds the socket to the network interface that `uplinks` selects for `to`.
pub(crate) fn socket_by(to: IpAddr, uplinks: &UplinkTable) -> std::io::Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    if let Egress::Uplink(exit) = uplinks.lookup(to, None) {
        socket2::SockRef::from(&socket).bind_device_by_index_v4(Some(exit.interface))?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// The mappings observed so far, in the order of their requests.
#[derive(Default)]
struct Samples {
    /// For each mapping, the request that created it.
    requests: Vec<SampleRequest>,
    /// For each mapping, the external port.
    external: Vec<u16>,
    /// Number of requests sent, whether answered or not.
    sent: usize,
    /// Whether two sockets were seen with the same external port.
    reuses_ports: bool,
}

/// From which socket a request was sent, and to which server.
struct SampleRequest {
    local_port: u16,
    is_to_first_server: bool,
}

impl Samples {
    /// Records a mapping, and detects port reuse. No NAT gives two sockets the same port towards the same
    /// server, so only a port shared across the two servers counts.
    fn add(&mut self, local_port: u16, is_to_first_server: bool, external_port: u16) {
        for (earlier, earlier_external_port) in self.requests.iter().zip(&self.external) {
            let is_other_socket = earlier.local_port != local_port;
            let is_other_server = earlier.is_to_first_server != is_to_first_server;
            if *earlier_external_port == external_port && is_other_socket && is_other_server {
                self.reuses_ports = true;
            }
        }
        self.requests.push(SampleRequest { local_port, is_to_first_server });
        self.external.push(external_port);
    }

    /// Whether every socket that got both responses had the same external port for both. False if no socket
    /// did.
    fn is_independent(&self) -> bool {
        // The two responses of one socket are next to each other.
        let is_second_of_socket = |n: &usize| self.requests[n - 1].local_port == self.requests[*n].local_port;
        let mut second_responses = (1..self.requests.len()).filter(is_second_of_socket).peekable();
        second_responses.peek().is_some()
            && second_responses.all(|n| self.external[n - 1] == self.external[n])
    }

    /// Returns the block of the observed ports, unless they are endpoint-independent or sequential.
    fn block(&self) -> Option<Block> {
        let block = Block::around(&self.external)?;
        if self.is_independent() {
            return None;
        }
        // Other hosts leave gaps between sequential ports, and a gateway may reorder requests.
        let is_sequential = block.size <= limits::STUN_SPREAD
            || self.external.iter().is_sorted()
            || self.external.iter().rev().is_sorted();
        (!is_sequential).then_some(Block { reuses_ports: self.reuses_ports, ..block })
    }

    /// Returns the number of sockets for the next round, or 0 if the survey is finished. While the ports look
    /// like a block, it goes on for up to `block.samples()` requests, two from each socket. It ends earlier
    /// once a port was reused and at least `2 * SURVEY_SOCKETS` requests were sent.
    fn sockets_for_next_round(&self) -> usize {
        if self.sent == 0 {
            return limits::SURVEY_FIRST_SOCKETS;
        }
        let Some(block) = self.block() else { return 0 };
        if self.reuses_ports && self.sent >= 2 * limits::SURVEY_SOCKETS {
            return 0;
        }
        let requests_left = block.samples().saturating_sub(self.sent);
        (requests_left / 2).min(limits::SURVEY_SOCKETS)
    }
}

/// Requests that wait for their responses. Request `n` goes from socket `n / 2` to server `n % 2`.
struct Round {
    sockets: Vec<UdpSocket>,
    /// The ID of all requests, except for the first byte, which is their number.
    id: TransactionId,
    /// The external port for each request, or [`NO_RESPONSE`].
    mapped: Vec<u16>,
    /// When the round stops waiting.
    deadline: Instant,
}

impl Round {
    fn send(count: usize, servers: &[Observation; 2], uplinks: &UplinkTable) -> Option<Round> {
        let mut id: TransactionId = random::bytes().ok()?;
        let mut sockets = Vec::new();
        for n in 0..2 * count {
            if n % 2 == 0 {
                sockets.push(socket_by(servers[0].server.ip(), uplinks).ok()?);
            }
            id[0] = n as u8;
            // A request that cannot be sent counts as lost.
            let _ = sockets[n / 2].send_to(&message::request(id, None)?, servers[n % 2].server);
        }
        let deadline = Instant::now() + limits::SURVEY_PATIENCE;
        Some(Round { sockets, id, mapped: vec![NO_RESPONSE; 2 * count], deadline })
    }

    /// Reads the responses that have arrived, without blocking.
    fn receive(&mut self, servers: &[Observation; 2]) {
        let mut buffer = [0; DATAGRAM_BYTES];
        // Each socket is read twice, once for each of its requests. The responses may come in either order.
        for turn in 0..self.mapped.len() {
            let socket_index = turn / 2;
            let Ok((len, from)) = self.sockets[socket_index].recv_from(&mut buffer) else { continue };
            let Ok(response) = message::decode(&buffer[..len]) else { continue };
            let Some(mapped) = response.mapped else { continue };
            let request = usize::from(response.id[0]);
            let answers_this_socket = request / 2 == socket_index && response.id[1..] == self.id[1..];
            let is_from_server = from == servers[request % 2].server;
            let has_same_external_ip = mapped.ip() == servers[0].mapped.ip();
            if answers_this_socket && is_from_server && has_same_external_ip {
                self.mapped[request] = mapped.port();
            }
        }
        // With more than half of the responses, both servers have responded.
        let responses = self.mapped.iter().filter(|port| **port != NO_RESPONSE).count();
        if responses > self.sockets.len() {
            self.deadline = self.deadline.min(Instant::now() + limits::SURVEY_STRAGGLERS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Surveys a NAT that gives request `n` this port.
    fn survey(mut port: impl FnMut(usize) -> u16) -> Samples {
        let mut samples = Samples::default();
        while let count @ 1.. = samples.sockets_for_next_round() {
            (samples.sent..samples.sent + 2 * count)
                .for_each(|n| samples.add(n as u16 / 2, n % 2 == 0, port(n)));
            samples.sent += 2 * count;
        }
        samples
    }

    #[test]
    fn one_round_shows_that_there_is_no_block() {
        let mut random = fastrand::Rng::with_seed(1);
        let (up, down) = (|n| 5000 + 9 * n as u16, |n| 5000 - 9 * n as u16);
        for samples in [survey(up), survey(down), survey(|_| random.u16(1024..))] {
            assert_eq!((samples.block(), samples.sent), (None, 2 * limits::SURVEY_FIRST_SOCKETS));
        }
    }

    #[test]
    fn one_port_for_each_socket_is_no_block() {
        let samples = survey(|n| [9000, 9200, 9100, 9050][n / 2]);
        assert!(samples.is_independent() && samples.block().is_none());
        assert!(!survey(|n| 9000 + n.min(6) as u16).is_independent());
    }

    #[test]
    fn a_server_that_repeats_a_port_shows_no_reuse() {
        let samples = survey(|n| if n % 2 == 0 { 9000 } else { 9240 - n as u16 });
        assert!(!samples.block().expect("a block").reuses_ports);
    }

    #[test]
    fn only_a_nat_that_reuses_ports_is_seen_to() {
        let mut random = fastrand::Rng::with_seed(1);
        for size in [240, 1000, 2048] {
            let orders = [(); 2].map(|()| {
                let mut ports: Vec<u16> = (9000..9000 + size).collect();
                random.shuffle(&mut ports);
                ports
            });
            let reusing = survey(|n| orders[n % 2][n / 2]).block().expect("a block");
            assert!(reusing.reuses_ports && reusing.size > size * 3 / 4, "{reusing:?}");
            let exclusive = survey(|n| orders[0][n]);
            let block = exclusive.block().expect("a block");
            assert!(!block.reuses_ports && exclusive.sent <= block.samples());
        }
    }
}
