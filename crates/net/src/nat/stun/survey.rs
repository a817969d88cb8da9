//! A survey finds out whether a NAT that uses a new port for each destination takes its ports from a
//! [`Block`], and whether it reuses them. The STUN driver starts a survey if the results of its regular
//! requests, summed up in a `Verdict`, suggest a block.
//!
//! In each round, new sockets send a request to each of two servers. The first round is small, and ends the
//! survey unless it shows a block. Later rounds continue until two sockets get the same external port, or
//! until that has become unlikely.
//!
//! A survey also tests a mapping that is still unknown. Its second server is then the first one's alternate
//! port, which the server's firewall usually keeps closed. So each socket also asks the first port to respond
//! from the alternate one:
//!
//! ```text
//!   socket ── external port P ──▶ first port
//!   socket ── external port Q ──▶ ╳ alternate port
//!          ◀─ external port P ─── alternate port
//! ```
//! The NAT passes that response to the socket whose Q equals P, which reveals Q. An endpoint-independent NAT
//! passes each response to the socket that asked for it, and a NAT that reuses ports passes a few to other
//! sockets. Without such responses the mapping stays unknown, and the ports P show how the NAT allocates.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    time::Instant,
};

use warren_base::{delay::Delay, logs, random};

use super::{
    ChangeRequest,
    block::Block,
    message::{self, TransactionId},
    verdict::{Allocation, Mapping, Observation, Verdict},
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
    /// Whether the survey was started to test the mapping.
    pub(super) tests_mapping: bool,
    /// How the NAT assigns ports to new sockets, if that test has left the mapping unknown.
    pub(super) allocation: Option<Allocation>,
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

/// The two servers of a survey.
#[derive(Clone, Copy)]
pub(super) struct Servers {
    first: Observation,
    second: Observation,
    /// Whether the second server is the first one's alternate address, which may be closed.
    tests_mapping: bool,
}

impl Servers {
    /// Whether more than half of the responses that `sockets` sockets can count on have arrived.
    fn have_mostly_responded(&self, responses: usize, sockets: usize) -> bool {
        if self.tests_mapping { 2 * responses > sockets } else { responses > sockets }
    }
}

/// Chooses the two servers for a survey, or returns `None` if no survey is needed.
///
/// While the mapping is unknown, these are a server and its `alternate` address, if that is given. Otherwise
/// they are two servers that saw different ports which could belong to one block.
pub(super) fn servers(verdict: &Verdict, alternate: Option<SocketAddr>) -> Option<Servers> {
    let first = *verdict.observations.first().filter(|first| first.mapped.is_ipv4())?;
    if let (Some(server), Mapping::Unknown(_)) = (alternate, verdict.mapping) {
        // `number` orders observations by their requests, so `u32::MAX` sorts this one after all others.
        let second = Observation { server, number: u32::MAX, ..first };
        return Some(Servers { first, second, tests_mapping: true });
    }
    let second = *verdict.observations.iter().find(|seen| {
        seen.local == first.local && seen.mapped.ip() == first.mapped.ip() && seen.mapped != first.mapped
    })?;
    Block::around(&[first.mapped.port(), second.mapped.port()])?;
    Some(Servers { first, second, tests_mapping: false })
}

/// Surveys the NAT. Returns `None` if too few requests were answered.
pub(super) async fn run(servers: Servers, uplinks: UplinkTable) -> Option<Survey> {
    let mut requests =
        Requests { servers, id: random::bytes().ok()?, sockets: Vec::new(), mapped: Vec::new() };
    let mut samples = Samples::default();
    while let count @ 1.. = samples.sockets_for_next_round() {
        let responses = requests.run_round(count, &uplinks).await?;
        samples = requests.samples()?;
        // Otherwise a server is rate-limiting, or the block is exhausted.
        if !servers.have_mostly_responded(responses, count) {
            break;
        }
    }
    logs::debug!("{} of {} requests of the survey had a response", samples.external.len(), samples.sent);
    if !servers.have_mostly_responded(samples.external.len(), limits::SURVEY_FIRST_SOCKETS) {
        return None;
    }
    let mut last = servers.second;
    let is_independent = samples.is_independent();
    if !is_independent {
        last.mapped.set_port(*samples.external.last()?);
    }
    let Servers { tests_mapping, .. } = servers;
    let is_mapping_unknown = tests_mapping && !is_independent && !samples.has_second_server();
    let allocation = is_mapping_unknown.then(|| samples.allocation());
    Some(Survey { block: samples.block(), is_independent, tests_mapping, allocation, last })
}

/// Creates a non-blocking socket, for which the NAT has no mapping yet. It is bound to the network interface
/// that `uplinks` selects for `to`.
///
/// # Errors
/// If the kernel cannot create or configure the socket.
pub(crate) fn socket(to: IpAddr, uplinks: &UplinkTable) -> std::io::Result<UdpSocket> {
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

    /// Whether every socket that got both responses had the same external port for both. That takes two such
    /// sockets, since one may have drawn the same port of a block twice.
    fn is_independent(&self) -> bool {
        // The two responses of one socket are next to each other.
        let is_second_of_socket = |n: &usize| self.requests[n - 1].local_port == self.requests[*n].local_port;
        let mut second_responses = (1..self.requests.len()).filter(is_second_of_socket);
        second_responses.clone().count() >= 2
            && second_responses.all(|n| self.external[n - 1] == self.external[n])
    }

    /// Whether the second server has responded to most sockets, so that its port is open.
    fn has_second_server(&self) -> bool {
        let sockets = self.sent / 2;
        2 * self.requests.iter().filter(|request| !request.is_to_first_server).count() > sockets
    }

    /// Returns how the NAT assigns ports, as far as the first server alone shows that.
    fn allocation(&self) -> Allocation {
        if self.requests.iter().zip(&self.external).all(|(request, port)| request.local_port == *port) {
            return Allocation::Single;
        }
        if let Some(block) = self.block() {
            return Allocation::Block(block);
        }
        let spread = self.external.iter().max().unwrap_or(&0) - self.external.iter().min().unwrap_or(&0);
        if Block::around(&self.external).is_none() {
            return Allocation::Random { spread };
        }
        // The unanswered request to the second server has taken a port between any two of these.
        let least_gap = self.external.windows(2).map(|pair| pair[0].abs_diff(pair[1])).min().unwrap_or(0);
        let step = i32::from(least_gap / 2).max(1);
        let is_falling = self.external.last() < self.external.first();
        Allocation::Sequential { step: if is_falling { -step } else { step }, spread }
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
        // If only one server responds, the first round has too few ports to tell a block from a sequence.
        let first_round = 2 * limits::SURVEY_FIRST_SOCKETS;
        let is_undecided = !self.has_second_server() && Block::around(&self.external).is_some();
        if self.sent == first_round && is_undecided && !self.is_independent() {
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

/// The requests of a survey. Request `n` goes from socket `n / 2`, to the first server if `n` is even.
struct Requests {
    servers: Servers,
    /// The ID of all requests, except for the first two bytes, which are their number.
    id: TransactionId,
    /// The sockets of all rounds, since a response from the alternate port may arrive at any of them.
    sockets: Vec<UdpSocket>,
    /// The external port for each request, or [`NO_RESPONSE`].
    mapped: Vec<u16>,
}

impl Requests {
    /// Sends requests from `count` new sockets, and returns how many of them have had a response in time.
    async fn run_round(&mut self, count: usize, uplinks: &UplinkTable) -> Option<usize> {
        let start = self.mapped.len();
        self.send(count, uplinks)?;
        let mut deadline = Instant::now() + limits::SURVEY_PATIENCE;
        let mut responses = 0;
        while responses < 2 * count && Instant::now() < deadline {
            Delay::new(limits::SURVEY_POLL).await;
            self.receive();
            responses = self.mapped[start..].iter().filter(|port| **port != NO_RESPONSE).count();
            if self.servers.have_mostly_responded(responses, count) {
                deadline = deadline.min(Instant::now() + limits::SURVEY_STRAGGLERS);
            }
        }
        Some(responses)
    }

    fn send(&mut self, count: usize, uplinks: &UplinkTable) -> Option<()> {
        let Servers { first, second, tests_mapping } = self.servers;
        let start = self.mapped.len();
        for _ in 0..count {
            self.sockets.push(socket(first.server.ip(), uplinks).ok()?);
            for server in [first.server, second.server] {
                self.send_request(self.mapped.len(), server, None);
                self.mapped.push(NO_RESPONSE);
            }
        }
        // These come last, so that no response arrives at the NAT before its mapping exists.
        if tests_mapping && first.server.ip() == second.server.ip() {
            for number in (start..self.mapped.len()).step_by(2) {
                self.send_request(number, first.server, Some(ChangeRequest::PORT));
            }
        }
        Some(())
    }

    fn send_request(&self, number: usize, to: SocketAddr, change: Option<ChangeRequest>) {
        let mut id = self.id;
        // A request with another content needs another ID, so it gets a number that no other one has.
        let wire_number = if change.is_some() { u16::MAX - number as u16 } else { number as u16 };
        id[..2].copy_from_slice(&wire_number.to_be_bytes());
        if let Some(request) = message::request(id, change) {
            // A request that cannot be sent counts as lost.
            let _ = self.sockets[number / 2].send_to(&request, to);
        }
    }

    /// Reads the responses that have arrived, without blocking. Whichever request a response answers, it was
    /// sent to the port that it reports, so that is the receiving socket's port towards its sender.
    fn receive(&mut self) {
        let Servers { first, second, .. } = self.servers;
        let mut buffer = [0; DATAGRAM_BYTES];
        // Each socket is read twice, once for each server. The responses may come in either order.
        for turn in 0..self.mapped.len() {
            let socket_index = turn / 2;
            let Ok((len, from)) = self.sockets[socket_index].recv_from(&mut buffer) else { continue };
            let Ok(response) = message::decode(&buffer[..len]) else { continue };
            let Some(mapped) = response.mapped else { continue };
            let Some(server) = [first, second].iter().position(|seen| seen.server == from) else { continue };
            if response.id[2..] == self.id[2..] && mapped.ip() == first.mapped.ip() {
                self.mapped[2 * socket_index + server] = mapped.port();
            }
        }
    }

    fn samples(&self) -> Option<Samples> {
        let mut samples = Samples { sent: self.mapped.len(), ..Samples::default() };
        for (number, &external_port) in self.mapped.iter().enumerate() {
            if external_port != NO_RESPONSE {
                let local_port = self.sockets[number / 2].local_addr().ok()?.port();
                let is_to_first_server = number % 2 == 0;
                samples.add(local_port, is_to_first_server, external_port);
            }
        }
        Some(samples)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Surveys a NAT that gives request `n` this port.
    fn survey(mut port: impl FnMut(usize) -> u16) -> Samples {
        let mut samples = Samples::default();
        while let count @ 1.. = samples.sockets_for_next_round() {
            for n in samples.sent..samples.sent + 2 * count {
                let port = port(n);
                if port != NO_RESPONSE {
                    samples.add(n as u16 / 2, n % 2 == 0, port);
                }
            }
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

    #[test]
    fn the_first_server_alone_shows_how_ports_are_allocated() {
        let allocation = |port: &mut dyn FnMut(usize) -> u16| {
            let samples = survey(|n| if n % 2 == 0 { port(n) } else { NO_RESPONSE });
            assert!(!samples.is_independent() && !samples.has_second_server());
            samples.allocation()
        };
        assert_eq!(allocation(&mut |n| 5000 + n as u16), Allocation::Sequential { step: 1, spread: 14 });
        assert_eq!(allocation(&mut |n| 5000 - 3 * n as u16), Allocation::Sequential { step: -3, spread: 42 });
        let scattered = [40_000, 1500, 61_234, 22_222];
        assert_eq!(allocation(&mut |n| scattered[n / 2]), Allocation::Random { spread: 59_734 });
        // The first four of these ports look like a sequence.
        let block = allocation(&mut |n| 9000 + (n as u16 * 31) % 241);
        assert!(matches!(block, Allocation::Block(Block { size: 200.., .. })), "{block:?}");
    }
}
