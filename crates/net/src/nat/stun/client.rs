//! The STUN client: sends requests, repeats them until there is a response, and reports the results. It accepts only
//! responses to its own requests.
//!
//! A check of one IP family has these steps:
//! 1. Requests go to all servers of the family at once, from the same socket.
//! 2. A [`Depth::Full`] check goes on with the first server that has an alternate address (RFC 5780): requests ask for
//!    responses from there. Those that arrive reveal the NAT's filtering.
//! 3. After that, requests go to the alternate addresses. The external addresses that these see reveal the NAT's
//!    mapping. This must not happen earlier, since it makes the NAT admit packets from there.
//!
//! A gateway with nothing but `masquerade` gives the port away to a response of step 2. A request to its sender would get
//! another port, and so would every new destination after it. So where a NAT preserves the port and has kept such a
//! response out, step 3 can leave the alternate port to a [survey](super::survey), which has sockets of its own.
//!
//! No clock, no socket: input and output are datagrams and instants.

mod transaction;

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use heapless::Deque;
use sha2::{Digest, Sha256};

use self::transaction::{Purpose, Transaction};
use super::{
    ChangeRequest, Family,
    message::{self, Binding, Class, DecodeError, TransactionId},
    verdict::{FilterTest, Observation},
};
use crate::{
    nat::limits,
    scope::{Prefix, is_public},
};

/// A server, and the local address of requests to it: the port of the socket, and the IP address of the route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub server: SocketAddr,
    pub local: SocketAddr,
}

/// How much to learn of the NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only the external addresses.
    Light,
    /// The behaviour, too, if a server supports behaviour discovery.
    Full,
}

/// A datagram to send, from the socket that is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

/// What a check has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A server reported this node's external address.
    Observed(Observation),
    /// A test of filtering has ended.
    Tested(FilterTest),
    /// A server gave no result.
    Failed { server: SocketAddr, cause: ServerFailure },
    /// There is enough for a verdict on a family, although some servers may still respond.
    Settled(Family),
    /// The check of a family has ended.
    Done(Family),
}

/// Why a server gave no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerFailure {
    #[error("does not answer")]
    NoResponse,
    #[error("refuses with error {0}")]
    Refused(u16),
    #[error("answers without an address")]
    NoAddress,
}

/// Checks, dropped responses by reason, and errors. Each counter wraps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientCounters {
    /// Checks that have begun, each of one IP family.
    pub checks: u32,
    /// The datagram is not STUN, or malformed.
    pub malformed: u32,
    /// The fingerprint is wrong.
    pub fingerprint: u32,
    /// No request has this ID: a repeated response, or a guess.
    pub unmatched: u32,
    /// The ID is right, but the sender is not the server that the request went to.
    pub stranger: u32,
    /// An unknown comprehension-required attribute, or another method.
    pub not_understood: u32,
    /// Error responses.
    pub errors: u32,
}

/// The client. See the module.
#[derive(Debug)]
pub struct Client {
    ids: Ids,
    transactions: Vec<Transaction>,
    /// The checks under way, by family.
    checks: [Check; 2],
    events: VecDeque<Event>,
    /// Alternate addresses of servers, and the time of the latest request to each.
    contacted: Deque<(IpAddr, Instant), { limits::STUN_QUIET_ADDRESSES }>,
    counters: ClientCounters,
    /// Whether to withhold the requests that may cost the external port.
    pub(super) keeps_port: bool,
}

/// A check of one family.
#[derive(Debug, Default)]
struct Check {
    is_running: bool,
    is_full: bool,
    has_response: bool,
    has_settled: bool,
    /// The server for behaviour discovery, and its alternate address.
    alternate: Option<(Target, SocketAddr)>,
    tests_mapping: bool,
    /// A request to the alternate port may cost the external port.
    withholds: bool,
}

impl Client {
    /// `seed`: unpredictable bytes. The IDs depend on them, so that only hosts which have seen a request know its ID.
    pub fn new(seed: [u8; 32]) -> Self {
        Client {
            ids: Ids { seed, next: 0 },
            transactions: Vec::new(),
            checks: Default::default(),
            events: VecDeque::new(),
            contacted: Deque::new(),
            counters: ClientCounters::default(),
            keeps_port: false,
        }
    }

    /// Begins a check of one family. An earlier one that is still under way ends without an event.
    ///
    /// Uses the first [`limits::STUN_SERVERS`] targets of the family. Without any, the check is [done](Event::Done) at
    /// once.
    pub fn check(&mut self, family: Family, targets: &[Target], depth: Depth, now: Instant) {
        self.counters.checks = self.counters.checks.wrapping_add(1);
        self.transactions.retain(|transaction| transaction.family() != family);
        self.checks[family as usize] =
            Check { is_running: true, is_full: depth == Depth::Full, ..Check::default() };
        let mut servers: Vec<SocketAddr> = Vec::new();
        for target in targets.iter().filter(|target| Family::of(target.server) == family) {
            if !servers.contains(&target.server) && servers.len() < limits::STUN_SERVERS {
                servers.push(target.server);
                self.send_request(Purpose::Server, *target, target.server, target.server, now);
            }
        }
        self.advance(family, now);
    }

    /// Handles a datagram. Returns whether it was for the client; if not, it may be for a server.
    ///
    /// Any response is for the client, whether it is accepted or dropped and [counted](Self::counters).
    pub fn handle_input(&mut self, from: SocketAddr, bytes: &[u8], now: Instant) -> bool {
        if !message::is_response(bytes) {
            return false;
        }
        let dropped = match message::decode(bytes) {
            Ok(binding) => self.handle_response(from, &binding, now),
            Err(DecodeError::Malformed) => Some(&mut self.counters.malformed),
            Err(DecodeError::Fingerprint) => Some(&mut self.counters.fingerprint),
        };
        if let Some(counter) = dropped {
            *counter = counter.wrapping_add(1);
        }
        true
    }

    /// Repeats and gives up the requests that are due.
    pub fn handle_timeout(&mut self, now: Instant) {
        let mut i = 0;
        while i < self.transactions.len() {
            if self.transactions[i].handle_timeout(now) {
                i += 1;
                continue;
            }
            let expired = self.transactions.remove(i);
            match expired.purpose {
                Purpose::Server => {
                    self.emit(Event::Failed { server: expired.to, cause: ServerFailure::NoResponse })
                }
                Purpose::Filtering(change) => self.emit(Event::Tested(expired.test(change, false, now))),
                // Another address of this server has responded, so the server has not failed.
                Purpose::Mapping => {}
            }
        }
        for family in Family::ALL {
            self.advance(family, now);
        }
    }

    /// When [`Self::handle_timeout`] has something to do.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.transactions.iter().map(|transaction| transaction.due).min()
    }

    /// The next datagram to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        let transaction = self.transactions.iter_mut().find(|transaction| transaction.is_unsent)?;
        transaction.is_unsent = false;
        let bytes = message::request(transaction.id, transaction.purpose.change())?;
        Some(Transmit { to: transaction.to, bytes })
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Forgets which addresses were contacted: another NAT admits no packets from there.
    pub fn forget_contacted(&mut self) {
        self.contacted.clear();
    }

    pub fn counters(&self) -> ClientCounters {
        self.counters
    }

    /// The address to which the latest check has sent no test of mapping.
    pub(super) fn withheld(&self, family: Family) -> Option<SocketAddr> {
        let check = &self.checks[family as usize];
        check.alternate.filter(|_| check.withholds).map(|(_, other)| other)
    }

    /// Returns the counter for a dropped response.
    fn handle_response(&mut self, from: SocketAddr, binding: &Binding, now: Instant) -> Option<&mut u32> {
        let Some(index) = self.transactions.iter().position(|transaction| transaction.id == binding.id)
        else {
            return Some(&mut self.counters.unmatched);
        };
        if !binding.is_binding || !binding.unknown.is_empty() {
            return Some(&mut self.counters.not_understood);
        }
        let transaction = &self.transactions[index];
        // The response should have come from another address of the server, which ignores that part of the request.
        let ignores_change = from != transaction.respond_from && from == transaction.to;
        if from != transaction.respond_from && !ignores_change {
            return Some(&mut self.counters.stranger);
        }
        let transaction = self.transactions.remove(index);
        let family = transaction.family();
        match (binding.class, binding.mapped) {
            (Class::Error, _) => {
                self.counters.errors = self.counters.errors.wrapping_add(1);
                let cause = ServerFailure::Refused(binding.error.unwrap_or_default());
                self.fail(&transaction, cause);
            }
            (_, Some(mapped)) if Family::of(mapped) == family && mapped.port() != 0 => match transaction
                .purpose
            {
                Purpose::Filtering(_) if ignores_change => {}
                Purpose::Filtering(change) => {
                    self.checks[family as usize].withholds = false;
                    self.emit(Event::Tested(transaction.test(change, true, now)));
                }
                Purpose::Server | Purpose::Mapping => {
                    let other =
                        binding.other.map(|other| reachable_alternate(transaction.to, binding.origin, other));
                    self.observe(&transaction, mapped, other, now);
                }
            },
            _ => self.fail(&transaction, ServerFailure::NoAddress),
        }
        self.advance(family, now);
        None
    }

    fn fail(&mut self, transaction: &Transaction, cause: ServerFailure) {
        if let Purpose::Server = transaction.purpose {
            self.emit(Event::Failed { server: transaction.to, cause });
        }
    }

    fn observe(
        &mut self,
        transaction: &Transaction,
        mapped: SocketAddr,
        other: Option<SocketAddr>,
        now: Instant,
    ) {
        self.emit(Event::Observed(Observation {
            local: transaction.target.local,
            server: transaction.to,
            mapped,
            at: now,
            number: transaction.number,
        }));
        let check = &mut self.checks[transaction.family() as usize];
        check.has_response = true;
        if check.is_full
            && check.alternate.is_none()
            && transaction.purpose == Purpose::Server
            && let Some(other) = other.filter(|other| is_allowed(transaction.to, *other))
        {
            check.alternate = Some((transaction.target, other));
            let local = transaction.target.local;
            check.withholds =
                self.keeps_port && mapped.is_ipv4() && mapped != local && mapped.port() == local.port();
            self.test_filtering(transaction.target, other, now);
        }
    }

    /// Step 2, unless the NAT may still admit packets from the alternate address after an earlier check.
    fn test_filtering(&mut self, target: Target, other: SocketAddr, now: Instant) {
        let server = target.server;
        self.contacted.retain(|(_, at)| now.duration_since(*at) < limits::STUN_QUIET);
        let has_other_ip = other.ip() != server.ip();
        if self.contacted.iter().any(|(ip, _)| *ip == other.ip()) {
            return;
        }
        if has_other_ip {
            self.send_request(Purpose::Filtering(ChangeRequest::BOTH), target, server, other, now);
        }
        if other.port() != server.port() {
            let respond_from = SocketAddr::new(server.ip(), other.port());
            self.send_request(Purpose::Filtering(ChangeRequest::PORT), target, server, respond_from, now);
        }
    }

    /// Step 3.
    fn test_mapping(&mut self, target: Target, other: SocketAddr, now: Instant) {
        let server = target.server;
        self.contacted.retain(|(ip, _)| *ip != other.ip());
        if let Err(latest) = self.contacted.push_back((other.ip(), now)) {
            // The first address is the one that was contacted the longest ago.
            self.contacted.pop_front();
            let _ = self.contacted.push_back(latest);
        }
        let alternates =
            [SocketAddr::new(other.ip(), server.port()), SocketAddr::new(server.ip(), other.port()), other];
        let mut contacted = vec![server];
        let withholds = self.withheld(Family::of(server)).is_some();
        for to in alternates {
            let is_withheld = withholds && (to == other || to.port() != server.port());
            if !is_withheld && !contacted.contains(&to) {
                contacted.push(to);
                self.send_request(Purpose::Mapping, target, to, to, now);
            }
        }
    }

    /// Begins the next step of a check if the one before it has ended.
    fn advance(&mut self, family: Family, now: Instant) {
        let check = &self.checks[family as usize];
        if !check.is_running {
            return;
        }
        let of_family = |transaction: &&Transaction| transaction.family() == family;
        let is_testing = |transaction: &Transaction| transaction.purpose != Purpose::Server;
        if let Some((target, other)) = check.alternate
            && !check.tests_mapping
            && !self.transactions.iter().filter(of_family).any(is_testing)
        {
            self.checks[family as usize].tests_mapping = true;
            self.test_mapping(target, other, now);
        }
        let mut left = self.transactions.iter().filter(of_family);
        let is_done = left.clone().next().is_none();
        let check = &mut self.checks[family as usize];
        let settles = check.has_response
            && left.all(|left| left.purpose == Purpose::Server && left.sends >= limits::STUN_SETTLED_SENDS);
        if settles && !check.has_settled && !is_done {
            check.has_settled = true;
            self.emit(Event::Settled(family));
        } else if is_done {
            check.is_running = false;
            self.emit(Event::Done(family));
        }
    }

    fn send_request(
        &mut self,
        purpose: Purpose,
        target: Target,
        to: SocketAddr,
        respond_from: SocketAddr,
        now: Instant,
    ) {
        let (id, number) = self.ids.next();
        self.transactions.push(Transaction::new(id, number, purpose, target, to, respond_from, now));
        debug_assert!(self.transactions.len() <= 2 * limits::STUN_TRANSACTIONS);
    }

    fn emit(&mut self, event: Event) {
        if self.events.len() == 2 * limits::STUN_EVENTS {
            // A slow reader gets the latest events.
            self.events.pop_front();
        }
        self.events.push_back(event);
    }
}

/// Where the client reaches the alternate address that `server` reports. A server behind a NAT that knows its external address
/// only by name reports private addresses. If its two addresses differ only in the port, both are where the client has reached it.
fn reachable_alternate(server: SocketAddr, origin: Option<SocketAddr>, other: SocketAddr) -> SocketAddr {
    if origin.is_some_and(|origin| origin.ip() == other.ip()) {
        SocketAddr::new(server.ip(), other.port())
    } else {
        other
    }
}

/// Whether the client may send requests to an alternate address that a server reports: only if both are public, or both
/// of the same owner. Otherwise a server outside could have it send packets into the local network.
fn is_allowed(server: SocketAddr, other: SocketAddr) -> bool {
    let is_related = is_public(server.ip()) && is_public(other.ip())
        || Prefix::of_owner(server.ip()).contains(other.ip().to_canonical());
    Family::of(other) == Family::of(server)
        && other != server
        && other.port() != 0
        && is_related
        && !other.ip().is_unspecified()
        && !other.ip().is_multicast()
}

/// A sequence of transaction IDs that cannot be predicted without the seed: SHA-256 of seed and number.
struct Ids {
    seed: [u8; 32],
    next: u32,
}

impl Ids {
    fn next(&mut self) -> (TransactionId, u32) {
        let number = self.next;
        self.next = self.next.wrapping_add(1);
        let hash = Sha256::new().chain_update(self.seed).chain_update(number.to_be_bytes()).finalize();
        (std::array::from_fn(|i| hash[i]), number)
    }
}

impl std::fmt::Debug for Ids {
    /// Leaves out the seed, which is secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ids").field("next", &self.next).finish_non_exhaustive()
    }
}
