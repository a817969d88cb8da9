//! The STUN server of a relay: responds to binding requests with the client's external address (RFC 8489). If
//! it has a second IP address or port, it can respond from there, so that clients can discover the behaviour
//! of their NAT (RFC 5780). It does no I/O; [`super::driver`] runs it.
//!
//! RFC 5780 requires a second IP address for that, which few relays have. warren's client learns much from a
//! second port alone, so the server offers one to requests that look like warren's: those with a fingerprint,
//! perhaps a CHANGE-REQUEST, and no other attribute. All others are served as the RFC specifies.
//!
//! The server is of little use for attacks on third parties:
//! - A response is at most 2.5 times as long as the request, headers of IP and UDP included (an IPv6 response to the
//!   shortest request; an IPv4 one is twice as long).
//! - Responses are rate-limited per network and globally ([`limits`]). Hosts with a connected peer have a
//!   second allowance.
//! - The server responds only to requests, so two servers never bounce packets back and forth.

use std::{
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use super::{
    ChangeRequest,
    message::{self, Class, Success},
    rate::{ConnectedHosts, RateLimiter},
};
use crate::{nat::limits, scope::is_public};

/// A socket that receives requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerSocket {
    /// The address to which the socket is bound. The IP address may be a wildcard.
    pub bound: SocketAddr,
    /// The address at which clients reach the socket. Unknown for a wildcard, unless it is configured. Without it, the
    /// socket does not take part in behaviour discovery.
    pub external: Option<SocketAddr>,
}

impl ServerSocket {
    /// Creates a socket whose external address is its bound address, or unknown if that is a wildcard.
    pub fn bound(bound: SocketAddr) -> Self {
        ServerSocket { bound, external: Some(bound).filter(|addr| !addr.ip().is_unspecified()) }
    }

    /// Whether a datagram that was sent to `to` arrives here.
    fn receives(&self, to: SocketAddr) -> bool {
        let is_wildcard = self.bound.ip().is_unspecified() && self.bound.is_ipv4() == to.is_ipv4();
        self.bound.port() == to.port() && (is_wildcard || self.bound.ip() == to.ip())
    }

    /// Returns this socket as seen by a client that reached this machine at `ip`. A wildcard socket is
    /// reachable at that address, too, unless a NAT translates it.
    fn reached_at(self, ip: IpAddr) -> Self {
        let external = self.external.map(|external| {
            let is_same_family = external.is_ipv4() == ip.is_ipv4() && !ip.is_unspecified();
            let is_translated = is_public(external.ip()) && !is_public(ip);
            if self.bound.ip().is_unspecified() && is_same_family && !is_translated {
                SocketAddr::new(ip, external.port())
            } else {
                external
            }
        });
        ServerSocket { external, ..self }
    }
}

/// A response to send from the socket that is bound at `from`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutboundResponse {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

/// Counters of received datagrams. They wrap around.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerCounters {
    pub answered: u32,
    /// Requests rejected with error 420 (unknown attribute).
    pub refused: u32,
    /// Requests dropped by the rate limit.
    pub rationed: u32,
    /// Datagrams that are not requests, are malformed, or come from an impossible address.
    pub ignored: u32,
}

/// Why a datagram gets no response.
#[derive(Clone, Copy)]
enum DropReason {
    /// See [`ServerCounters::ignored`].
    Ignored,
    RateLimited,
}

/// The state of the STUN server: its sockets, rate limits and counters.
#[derive(Debug)]
pub struct Server {
    sockets: Vec<ServerSocket>,
    limiter: RateLimiter,
    counters: ServerCounters,
}

/// The type of the attribute CHANGE-REQUEST, to report it as unknown.
const CHANGE_REQUEST: u16 = 0x0003;

impl Server {
    pub fn new(now: Instant) -> Self {
        Server { sockets: Vec::new(), limiter: RateLimiter::new(now), counters: ServerCounters::default() }
    }

    /// Sets the sockets of both families. Behaviour discovery works best with four in each: two IP addresses with the
    /// same two ports.
    pub fn set_sockets(&mut self, sockets: impl IntoIterator<Item = ServerSocket>) {
        self.sockets = sockets.into_iter().take(limits::STUN_SOCKETS).collect();
    }

    /// Returns the shared set of hosts with a connected peer, which get a higher rate.
    pub fn connected(&self) -> ConnectedHosts {
        self.limiter.connected.clone()
    }

    pub fn counters(&self) -> ServerCounters {
        self.counters
    }

    /// Handles a datagram, and returns the response to send, if any. `to` is the datagram's destination, or
    /// the socket's bound address if the destination is unknown.
    pub fn handle(
        &mut self,
        from: SocketAddr,
        to: SocketAddr,
        bytes: &[u8],
        now: Instant,
    ) -> Option<OutboundResponse> {
        let result = self.respond(from, to, bytes, now);
        let counter = match &result {
            Ok((_, is_refusal)) if *is_refusal => &mut self.counters.refused,
            Ok(_) => &mut self.counters.answered,
            Err(DropReason::Ignored) => &mut self.counters.ignored,
            Err(DropReason::RateLimited) => &mut self.counters.rationed,
        };
        *counter = counter.wrapping_add(1);
        result.ok().map(|(response, _)| response)
    }

    /// Builds the response, and returns it with whether it is an error response.
    fn respond(
        &mut self,
        from: SocketAddr,
        to: SocketAddr,
        bytes: &[u8],
        now: Instant,
    ) -> Result<(OutboundResponse, bool), DropReason> {
        if message::is_response(bytes) || !is_client(from) {
            return Err(DropReason::Ignored);
        }
        let request = message::decode(bytes).map_err(|_| DropReason::Ignored)?;
        if request.class != Class::Request || !request.is_binding {
            return Err(DropReason::Ignored);
        }
        let socket = match self.sockets.iter().find(|socket| socket.receives(to)) {
            Some(socket) => socket.reached_at(to.ip()),
            None => ServerSocket { bound: to, external: None },
        };
        let change = request.change.unwrap_or_default();
        let other = self.other_address(socket, to.ip(), message::has_warren_form(&request, bytes));
        let mut unknown = request.unknown;
        // `source` is the socket to respond from. A CHANGE-REQUEST is honoured only if this client is offered
        // an OTHER-ADDRESS.
        let source = if change == ChangeRequest::default() {
            Some(socket)
        } else if other.is_some() {
            self.alternate(socket, change, to.ip())
        } else {
            None
        };
        if source.is_none() {
            // RFC 5780, section 6.1: without an alternate address, the attribute counts as unknown.
            unknown.truncate(limits::STUN_UNKNOWN - 1);
            unknown.push(CHANGE_REQUEST);
        }
        let is_refusal = !unknown.is_empty();
        let (from_socket, bytes) = match source {
            Some(source) if !is_refusal => {
                let success = Success {
                    id: request.id,
                    mapped: from,
                    origin: source.external,
                    other,
                    fingerprint: request.has_fingerprint,
                };
                (source.bound, message::success(&success))
            }
            _ => (socket.bound, message::unknown_attributes(request.id, &unknown, request.has_fingerprint)),
        };
        let bytes =
            bytes.filter(|bytes| bytes.len() <= limits::STUN_ANSWER_BYTES).ok_or(DropReason::Ignored)?;
        if !self.limiter.take(from.ip(), now) {
            return Err(DropReason::RateLimited);
        }
        Ok((OutboundResponse { from: from_socket, to: from, bytes }, is_refusal))
    }

    /// Returns the socket whose address differs from that of `socket` exactly as `change` requests.
    fn alternate(
        &self,
        socket: ServerSocket,
        change: ChangeRequest,
        reached_ip: IpAddr,
    ) -> Option<ServerSocket> {
        let own = socket.external?;
        self.sockets_with_differences(own, reached_ip)
            .find(|(_, differs)| *differs == change)
            .map(|(other, _)| other)
    }

    /// Returns the OTHER-ADDRESS (RFC 5780, section 7.4), which differs in both IP address and port. For
    /// warren's client, a different port is enough.
    fn other_address(&self, socket: ServerSocket, reached_ip: IpAddr, is_warren: bool) -> Option<SocketAddr> {
        let mut alternate = self.alternate(socket, ChangeRequest::BOTH, reached_ip);
        if alternate.is_none() && is_warren {
            alternate = self.alternate(socket, ChangeRequest::PORT, reached_ip);
        }
        alternate?.external
    }

    /// Returns the sockets in the family of `own`, each with how its address differs from `own`.
    /// `reached_ip` is the address at which the client reached this machine.
    fn sockets_with_differences(
        &self,
        own: SocketAddr,
        reached_ip: IpAddr,
    ) -> impl Iterator<Item = (ServerSocket, ChangeRequest)> {
        self.sockets.iter().filter_map(move |socket| {
            let socket = socket.reached_at(reached_ip);
            let other = socket.external.filter(|other| other.is_ipv4() == own.is_ipv4())?;
            Some((socket, ChangeRequest { ip: other.ip() != own.ip(), port: other.port() != own.port() }))
        })
    }
}

/// Whether `from` can be a client's address. Any other address is forged, or would send the response to many
/// hosts.
fn is_client(from: SocketAddr) -> bool {
    let ip = from.ip().to_canonical();
    let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    from.port() != 0 && !ip.is_unspecified() && !ip.is_multicast() && !is_broadcast
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::tests::socket_addr as addr;

    const ID: message::TransactionId = *b"transaction!";

    fn server(bound: &[&str], now: Instant) -> Server {
        let mut server = Server::new(now);
        server.set_sockets(bound.iter().map(|text| ServerSocket::bound(addr(text))));
        server
    }

    const FOUR: [&str; 4] = ["198.51.100.10:1", "198.51.100.10:2", "198.51.100.11:1", "198.51.100.11:2"];
    const CLIENT: &str = "203.0.113.5:999";

    fn exchange(
        server: &mut Server,
        to: &str,
        change: Option<ChangeRequest>,
    ) -> (SocketAddr, message::Binding) {
        let request = message::request(ID, change).expect("short");
        let reply = server.handle(addr(CLIENT), addr(to), &request, Instant::now()).expect("a response");
        assert_eq!(reply.to, addr(CLIENT));
        (reply.from, message::decode(&reply.bytes).expect("valid"))
    }

    #[test]
    fn a_client_learns_its_external_address() {
        let mut server = server(&FOUR[..1], Instant::now());
        let (from, response) = exchange(&mut server, FOUR[0], None);
        assert_eq!((from, response.mapped), (addr(FOUR[0]), Some(addr(CLIENT))));
        assert_eq!((response.class, response.id, response.has_fingerprint), (Class::Success, ID, true));
        assert_eq!((response.origin, response.other), (Some(addr(FOUR[0])), None));
    }

    #[test]
    fn a_server_with_four_sockets_responds_from_any() {
        let mut server = server(&FOUR, Instant::now());
        let ip = ChangeRequest { ip: true, port: false };
        for (change, from) in
            [(None, 0), (Some(ChangeRequest::PORT), 1), (Some(ip), 2), (Some(ChangeRequest::BOTH), 3)]
        {
            let (source, response) = exchange(&mut server, FOUR[0], change);
            assert_eq!((source, response.origin), (addr(FOUR[from]), Some(addr(FOUR[from]))), "{change:?}");
            assert_eq!(response.other, Some(addr(FOUR[3])));
        }
        assert_eq!(exchange(&mut server, FOUR[3], Some(ChangeRequest::BOTH)).0, addr(FOUR[0]));
    }

    #[test]
    fn a_wildcard_socket_has_the_address_that_the_client_used() {
        let mut server = Server::new(Instant::now());
        let at = |port, external: &str| ServerSocket {
            bound: SocketAddr::from(([0; 4], port)),
            external: Some(SocketAddr::new(addr(external).ip(), port)),
        };
        let origin = |server: &mut Server, to: &str| {
            let (from, response) = exchange(server, to, None);
            assert_eq!(from, addr("0.0.0.0:1"), "the socket");
            (response.origin.expect("known"), response.other.expect("known"))
        };
        server.set_sockets([at(1, "10.9.0.1:0"), at(2, "10.9.0.1:0")]);
        for to in ["10.9.0.1:1", "10.9.0.2:1"] {
            assert_eq!(origin(&mut server, to), (addr(to), SocketAddr::new(addr(to).ip(), 2)));
        }
        server.set_sockets([at(1, "198.51.100.9:0"), at(2, "198.51.100.9:0")]);
        let translated = (addr("198.51.100.9:1"), addr("198.51.100.9:2"));
        assert_eq!(
            origin(&mut server, "10.9.0.2:1"),
            translated,
            "the operator named the address before the NAT"
        );
        assert_eq!(origin(&mut server, "198.51.100.10:1").0, addr("198.51.100.10:1"));
    }

    #[test]
    fn unsupported_changes_are_refused() {
        for (sockets, change) in [
            (&FOUR[..1], ChangeRequest::PORT),
            (&FOUR[..2], ChangeRequest::BOTH),
            (&["0.0.0.0:1"][..], ChangeRequest::PORT),
        ] {
            let mut server = server(sockets, Instant::now());
            let (from, response) = exchange(&mut server, sockets[0], Some(change));
            assert_eq!((from, response.class, response.error), (addr(sockets[0]), Class::Error, Some(420)));
        }
        let mut server = server(&FOUR, Instant::now());
        let mut request = message::request(ID, None).expect("short");
        request.truncate(20);
        request.extend([0x7f, 0, 0, 0]);
        request[3] = 4;
        let reply = server.handle(addr(CLIENT), addr(FOUR[0]), &request, Instant::now()).expect("a response");
        let response = message::decode(&reply.bytes).expect("valid");
        assert_eq!((response.error, response.has_fingerprint), (Some(420), false));
        assert_eq!(server.counters().refused, 1);
    }

    #[test]
    fn a_second_port_alone_is_offered_only_to_warren() {
        let (software, change_port) = (b"\x80\x22\0\x04name", b"\0\x03\0\x04\0\0\0\x02");
        let ask = |sockets: &[&str], attributes: &[u8], fingerprint| {
            let (request, now) = (message::framed(1, ID, attributes, fingerprint), Instant::now());
            let reply =
                server(sockets, now).handle(addr(CLIENT), addr(FOUR[0]), &request, now).expect("a response");
            // MAPPED-ADDRESS, with the client's port and address in the clear.
            let has_plain =
                reply.bytes.windows(12).any(|part| part == [0, 1, 0, 8, 0, 1, 3, 231, 203, 0, 113, 5]);
            let response = message::decode(&reply.bytes).expect("valid");
            assert_eq!(has_plain, response.error.is_none());
            (response.other, response.error)
        };
        assert_eq!(ask(&FOUR[..2], &[], false), (None, None));
        assert_eq!(ask(&FOUR[..2], software, true), (None, None));
        assert_eq!(ask(&FOUR[..2], change_port, false), (None, Some(420)));
        assert_eq!(ask(&FOUR, change_port, false), (Some(addr(FOUR[3])), None));
        // Padded requests, with and without a change of port.
        assert_eq!(ask(&FOUR[..2], &[], true), (Some(addr(FOUR[1])), None));
        assert_eq!(ask(&FOUR[..2], change_port, true), (Some(addr(FOUR[1])), None));
    }

    #[test]
    fn only_requests_have_responses() {
        let now = Instant::now();
        let mut server = server(&FOUR, now);
        let request = message::request(ID, None).expect("short");
        let response = server.handle(addr(CLIENT), addr(FOUR[0]), &request, now).expect("a response").bytes;
        assert_eq!(server.handle(addr(CLIENT), addr(FOUR[0]), &response, now), None);
        let mut indication = message::request(ID, None).expect("short")[..20].to_vec();
        (indication[1], indication[3]) = (0x11, 0);
        assert_eq!(server.handle(addr(CLIENT), addr(FOUR[0]), &indication, now), None);
        for impossible in ["203.0.113.5:0", "0.0.0.0:9", "224.0.0.1:9", "255.255.255.255:9", "[ff02::1]:9"] {
            assert_eq!(server.handle(addr(impossible), addr(FOUR[0]), &request, now), None, "{impossible}");
        }
        assert_eq!(server.counters().ignored, 7);
    }

    /// Headers of IP and UDP.
    fn headers(addr: SocketAddr) -> usize {
        if addr.is_ipv4() { 28 } else { 48 }
    }

    #[test]
    fn responses_are_little_longer_than_requests() {
        let mut six = server(&["[2001:db8::1]:1", "[2001:db8::2]:2"], Instant::now());
        let mut four = server(&FOUR, Instant::now());
        let request = message::request(ID, None).expect("short");
        let mut shortest = request[..20].to_vec();
        shortest[3] = 0;
        let mut measured = Vec::new();
        for (server, to, client) in
            [(&mut four, FOUR[0], CLIENT), (&mut six, "[2001:db8::1]:1", "[2001:db8:5::5]:9")]
        {
            for request in [&shortest, &request] {
                let reply = server.handle(addr(client), addr(to), request, Instant::now());
                let (reply, headers) = (reply.expect("a response").bytes, headers(addr(to)));
                let factor = (reply.len() + headers) as f64 / (request.len() + headers) as f64;
                measured.push((factor * 100.0).ceil() as u32);
            }
        }
        assert_eq!(measured, [200, 186, 242, 227]);
    }

    #[test]
    fn the_rate_of_responses_is_limited() {
        let now = Instant::now();
        let mut server = server(&FOUR, now);
        let request = message::request(ID, None).expect("short");
        let flood = 2 * limits::STUN_OWNER_BURST;
        for _ in 0..flood {
            server.handle(addr(CLIENT), addr(FOUR[0]), &request, now);
        }
        let counters = server.counters();
        assert_eq!((counters.answered, counters.rationed), (flood / 2, flood / 2));
        assert!(server.handle(addr("192.0.2.1:9"), addr(FOUR[0]), &request, now).is_some());
    }

    proptest! {
        #[test]
        fn no_request_gets_a_much_longer_response(
            kinds in proptest::collection::vec((any::<u16>(), proptest::collection::vec(any::<u8>(), 0..9)), 0..20),
        ) {
            let mut request = b"\x00\x01\x00\x00\x21\x12\xa4\x42transaction!".to_vec();
            for (kind, value) in kinds {
                request.extend(kind.to_be_bytes());
                request.extend((value.len() as u16).to_be_bytes());
                request.extend(&value);
                request.resize(request.len().next_multiple_of(4), 0);
            }
            let length = (request.len() - 20) as u16;
            request[2..4].copy_from_slice(&length.to_be_bytes());
            let mut server = server(&FOUR, Instant::now());
            if let Some(reply) = server.handle(addr(CLIENT), addr(FOUR[0]), &request, Instant::now()) {
                prop_assert!((reply.bytes.len() + 28) as f64 <= 2.0 * (request.len() + 28) as f64);
            }
        }
    }
}
