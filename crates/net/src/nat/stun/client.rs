//! The STUN client: sends requests, retransmits them, and reports the results. It accepts only responses to
//! its own requests. It does no I/O and takes the time as an argument; [`super::driver`] runs it.
//!
//! A check of one IP family has these steps:
//! 1. The client sends requests to all servers of the family at once, from the same socket.
//! 2. A [`Depth::Full`] check continues with the first server that has an alternate address (RFC 5780), and
//!    asks it to respond from there. Which responses arrive reveals the NAT's filtering.
//! 3. The client sends requests to the alternate addresses. The external addresses that they see reveal the
//!    NAT's mapping. This must come last, since it makes the NAT admit packets from the alternate addresses.
//!
//! A Linux gateway with only a `masquerade` rule records an unsolicited response of step 2 as a connection to
//! itself, which occupies the external port. A request to the sender of that response would get a different
//! port, and so would every new destination afterwards. So if a NAT preserves the port and has blocked such a
//! response, step 3 can *withhold* its requests to the alternate port. A [survey](super::survey) then makes
//! up for them.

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

/// Number of transmissions after which the verdict no longer waits for a mapping test. Its server has just
/// responded, so silence most likely means that the alternate port is closed, as at most relays.
const MAPPING_SETTLED_SENDS: u32 = 2;

/// A server to query, and the local address of requests to it: the socket's port and the route's source IP
/// address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub server: SocketAddr,
    pub local: SocketAddr,
}

/// How much a check finds out about the NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only the external addresses.
    Light,
    /// The external addresses, and the mapping and filtering if a server supports behaviour discovery.
    Full,
}

/// A datagram to send from the socket that is being checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

/// A result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A server reported this node's external address.
    Observed(Observation),
    /// A filtering test has finished.
    Tested(FilterTest),
    /// A server gave no result.
    Failed { server: SocketAddr, cause: ServerFailure },
    /// The results suffice to classify the NAT of this family, although some servers may still respond.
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

/// Counters of checks, of dropped responses by reason, and of errors. They wrap around.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientCounters {
    /// Checks started. Each IP family counts separately.
    pub checks: u32,
    /// Datagrams that are not STUN, or are malformed.
    pub malformed: u32,
    /// Responses with a wrong fingerprint.
    pub fingerprint: u32,
    /// Responses whose ID matches no request: duplicates or guesses.
    pub unmatched: u32,
    /// Responses with a matching ID but an unexpected source address.
    pub stranger: u32,
    /// Responses with an unknown comprehension-required attribute, or with a method other than Binding.
    pub not_understood: u32,
    /// Error responses.
    pub errors: u32,
}

/// The state machine of the STUN client. See the module documentation for the steps of a check.
#[derive(Debug)]
pub struct Client {
    ids: TransactionIds,
    transactions: Vec<Transaction>,
    /// The latest check of each family, indexed by [`Family`].
    checks: [Check; 2],
    events: VecDeque<Event>,
    /// Alternate IP addresses that were recently sent to, with the time of the latest request. The NAT may
    /// still admit packets from them, which would falsify a filtering test.
    contacted: Deque<(IpAddr, Instant), { limits::STUN_QUIET_ADDRESSES }>,
    counters: ClientCounters,
    /// Whether step 3 may withhold its requests to the alternate port, so that the NAT keeps the external
    /// port.
    pub(super) keeps_port: bool,
}

/// The progress of a check of one family.
#[derive(Debug, Default)]
struct Check {
    is_running: bool,
    /// Whether the check includes steps 2 and 3.
    is_full: bool,
    has_response: bool,
    /// Whether [`Event::Settled`] was emitted.
    has_settled: bool,
    /// The server for behaviour discovery, and its alternate address.
    alternate: Option<(Target, SocketAddr)>,
    /// Whether step 3 has started.
    has_begun_mapping: bool,
    /// Whether step 3 skips the alternate port, because a request to it could change the external port.
    withholds_port_test: bool,
}

impl Client {
    /// Creates a client. `seed` must be unpredictable: transaction IDs derive from it, so that only hosts
    /// that have seen a request know its ID.
    pub fn new(seed: [u8; 32]) -> Self {
        Client {
            ids: TransactionIds { seed, next: 0 },
            transactions: Vec::new(),
            checks: Default::default(),
            events: VecDeque::new(),
            contacted: Deque::new(),
            counters: ClientCounters::default(),
            keeps_port: false,
        }
    }

    /// Starts a check of one family. An unfinished earlier check is cancelled without an event.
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

    /// Handles a received datagram. Returns `false` if it is not a response, in which case it may be a
    /// request for this node's own STUN server.
    ///
    /// Every response is consumed, whether it is accepted or dropped and [counted](Self::counters).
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

    /// Retransmits the requests that are due, and fails those that have timed out.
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
                Purpose::Filtering(change) => self.emit(Event::Tested(expired.unanswered_test(change, now))),
                // Another address of this server has responded, so the server has not failed.
                Purpose::Mapping => {}
            }
        }
        for family in Family::ALL {
            self.advance(family, now);
        }
    }

    /// Returns when to call [`Self::handle_timeout`] next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.transactions.iter().map(|transaction| transaction.due).min()
    }

    /// Returns the next datagram to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        let transaction = self.transactions.iter_mut().find(|transaction| transaction.is_unsent)?;
        transaction.is_unsent = false;
        let bytes = message::request(transaction.id, transaction.purpose.change())?;
        Some(Transmit { to: transaction.to, bytes })
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Forgets which alternate addresses were contacted. Call this behind a new NAT, which admits no packets
    /// from them.
    pub fn forget_contacted(&mut self) {
        self.contacted.clear();
    }

    pub fn counters(&self) -> ClientCounters {
        self.counters
    }

    /// Returns the alternate address of the latest check's server, if that check was a full one.
    pub(super) fn alternate(&self, family: Family) -> Option<SocketAddr> {
        self.checks[family as usize].alternate.map(|(_, other)| other)
    }

    /// Returns the alternate address for which the latest check withheld its mapping test, if any.
    pub(super) fn withheld(&self, family: Family) -> Option<SocketAddr> {
        if self.checks[family as usize].withholds_port_test { self.alternate(family) } else { None }
    }

    /// Handles a decoded response. If the response is dropped, returns the counter to increment.
    fn handle_response(&mut self, from: SocketAddr, binding: &Binding, now: Instant) -> Option<&mut u32> {
        let Some(index) = self.transactions.iter().position(|transaction| transaction.id == binding.id)
        else {
            return Some(&mut self.counters.unmatched);
        };
        if !binding.is_binding || !binding.unknown.is_empty() {
            return Some(&mut self.counters.not_understood);
        }
        let transaction = &self.transactions[index];
        let is_expected_source = from == transaction.respond_from;
        // A server that ignores CHANGE-REQUEST responds from the address that the request went to.
        let ignores_change = !is_expected_source && from == transaction.to;
        if !is_expected_source && !ignores_change {
            return Some(&mut self.counters.stranger);
        }
        let transaction = self.transactions.remove(index);
        let family = transaction.family();
        let mapped = binding.mapped.filter(|mapped| Family::of(*mapped) == family && mapped.port() != 0);
        if binding.class == Class::Error {
            self.counters.errors = self.counters.errors.wrapping_add(1);
            let cause = ServerFailure::Refused(binding.error.unwrap_or_default());
            self.fail(&transaction, cause);
        } else if let Some(mapped) = mapped {
            match transaction.purpose {
                // The response says nothing about the filtering.
                Purpose::Filtering(_) if ignores_change => {}
                Purpose::Filtering(change) => {
                    // The NAT has let this response in, so it is not the gateway of the module documentation.
                    self.checks[family as usize].withholds_port_test = false;
                    self.emit(Event::Tested(transaction.answered_test(change, now)));
                }
                Purpose::Server | Purpose::Mapping => {
                    let alternate =
                        binding.other.map(|other| reachable_alternate(transaction.to, binding.origin, other));
                    self.observe(&transaction, mapped, alternate, now);
                }
            }
        } else {
            self.fail(&transaction, ServerFailure::NoAddress);
        }
        self.advance(family, now);
        None
    }

    /// Reports a failed request of step 1. A failed test of a later step does not count against the server.
    fn fail(&mut self, transaction: &Transaction, cause: ServerFailure) {
        if let Purpose::Server = transaction.purpose {
            self.emit(Event::Failed { server: transaction.to, cause });
        }
    }

    /// Reports an external address, and starts step 2 if this is the first server with a usable alternate
    /// address.
    fn observe(
        &mut self,
        transaction: &Transaction,
        mapped: SocketAddr,
        other: Option<SocketAddr>,
        now: Instant,
    ) {
        let observation = Observation {
            local: transaction.target.local,
            server: transaction.to,
            mapped,
            at: now,
            number: transaction.number,
        };
        self.emit(Event::Observed(observation));
        let check = &mut self.checks[transaction.family() as usize];
        check.has_response = true;
        if check.is_full
            && check.alternate.is_none()
            && transaction.purpose == Purpose::Server
            && !observation.is_inside()
            && let Some(other) = other.filter(|other| may_contact_alternate(transaction.to, *other))
        {
            check.alternate = Some((transaction.target, other));
            let local = transaction.target.local;
            // Only an IPv4 NAT that has changed the address but preserved the port can be such a `masquerade`
            // gateway as the module documentation describes.
            let is_port_preserving_nat = mapped.is_ipv4() && mapped != local && mapped.port() == local.port();
            check.withholds_port_test = self.keeps_port && is_port_preserving_nat;
            self.test_filtering(transaction.target, other, now);
        }
    }

    /// Starts step 2, unless the NAT may still admit packets from the alternate address because of an earlier
    /// check.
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

    /// Starts step 3.
    fn test_mapping(&mut self, target: Target, other: SocketAddr, now: Instant) {
        let server = target.server;
        self.contacted.retain(|(ip, _)| *ip != other.ip());
        if let Err(latest) = self.contacted.push_back((other.ip(), now)) {
            // Evict the address that was contacted longest ago.
            self.contacted.pop_front();
            let _ = self.contacted.push_back(latest);
        }
        let alternates =
            [SocketAddr::new(other.ip(), server.port()), SocketAddr::new(server.ip(), other.port()), other];
        // Some of the three are equal to each other or to `server` if the server has only one IP address or
        // only one port.
        let mut requested = vec![server];
        let withholds_port_test = self.withheld(Family::of(server)).is_some();
        for to in alternates {
            let is_withheld = withholds_port_test && (to == other || to.port() != server.port());
            if !is_withheld && !requested.contains(&to) {
                requested.push(to);
                self.send_request(Purpose::Mapping, target, to, to, now);
            }
        }
    }

    /// Starts the next step of a check if the previous one has finished, and emits `Settled` or `Done`.
    fn advance(&mut self, family: Family, now: Instant) {
        let check = &self.checks[family as usize];
        if !check.is_running {
            return;
        }
        let of_family = |transaction: &&Transaction| transaction.family() == family;
        let is_testing = |transaction: &Transaction| transaction.purpose != Purpose::Server;
        if let Some((target, other)) = check.alternate
            && !check.has_begun_mapping
            && !self.transactions.iter().filter(of_family).any(is_testing)
        {
            self.checks[family as usize].has_begun_mapping = true;
            self.test_mapping(target, other, now);
        }
        let mut remaining = self.transactions.iter().filter(of_family);
        let is_done = remaining.clone().next().is_none();
        let check = &mut self.checks[family as usize];
        // The check settles once a server has responded, and all that is left are requests of steps 1 and 3
        // that have been repeated in vain.
        let is_overdue = |transaction: &Transaction| match transaction.purpose {
            Purpose::Server => transaction.sends >= limits::STUN_SETTLED_SENDS,
            Purpose::Mapping => transaction.sends >= MAPPING_SETTLED_SENDS,
            Purpose::Filtering(_) => false,
        };
        let can_settle = check.has_response && remaining.all(is_overdue);
        if is_done {
            check.is_running = false;
            self.emit(Event::Done(family));
        } else if can_settle && !check.has_settled {
            check.has_settled = true;
            self.emit(Event::Settled(family));
        }
    }

    /// Queues a request to `to`, whose response is expected from `respond_from`.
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

/// Returns the address at which this client can reach the alternate address `other` that `server` reports.
///
/// A server behind a NAT that knows its external address only by name reports private addresses. If its two
/// addresses differ only in the port, the alternate port is at the IP address that the client has already
/// reached.
fn reachable_alternate(server: SocketAddr, origin: Option<SocketAddr>, other: SocketAddr) -> SocketAddr {
    if origin.is_some_and(|origin| origin.ip() == other.ip()) {
        SocketAddr::new(server.ip(), other.port())
    } else {
        other
    }
}

/// Whether the client may send to an alternate address that a server reports. Both addresses must be public,
/// or in the same network ([`Prefix::of_owner`]). Otherwise an outside server could direct packets into the
/// local network.
fn may_contact_alternate(server: SocketAddr, other: SocketAddr) -> bool {
    let are_both_public = is_public(server.ip()) && is_public(other.ip());
    let is_same_network = Prefix::of_owner(server.ip()).contains(other.ip().to_canonical());
    let is_unicast_socket = other.port() != 0 && !other.ip().is_unspecified() && !other.ip().is_multicast();
    let is_alternate = Family::of(other) == Family::of(server) && other != server;
    is_alternate && is_unicast_socket && (are_both_public || is_same_network)
}

/// Generates transaction IDs that are unpredictable without the seed: SHA-256 of the seed and a counter.
struct TransactionIds {
    seed: [u8; 32],
    next: u32,
}

impl TransactionIds {
    /// Returns the next ID and its sequence number.
    fn next(&mut self) -> (TransactionId, u32) {
        let number = self.next;
        self.next = self.next.wrapping_add(1);
        let hash = Sha256::new().chain_update(self.seed).chain_update(number.to_be_bytes()).finalize();
        (std::array::from_fn(|i| hash[i]), number)
    }
}

impl std::fmt::Debug for TransactionIds {
    /// Leaves out the seed, which is secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TransactionIds").field("next", &self.next).finish_non_exhaustive()
    }
}
