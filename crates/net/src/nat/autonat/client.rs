//! The AutoNAT client's logic: decides which address to test, when, and with which server, and concludes
//! whether peers can dial this node. It does no I/O; [`super::AutoNat`] sends the requests.
//!
//! An address is tested in rounds. In each round, servers test it until two with different owners agree, or
//! no server is left. A single round with the opposite result does not change an earlier result: a second
//! round must confirm it shortly afterwards. The interval between rounds grows while the result stays the
//! same.

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use heapless::LinearMap;
use libp2p::{Multiaddr, PeerId};
use warren_base::{
    backoff::{self, Backoff},
    logs,
};

use super::limits;
use crate::{
    nat::report::Reachability,
    scope::{self, Prefix},
};

/// Backoff between rounds with the same result.
const ROUND_BACKOFF: Backoff = Backoff { first: limits::AUTONAT_REST, most: limits::AUTONAT_REST_MOST };

/// Interval between tests of an address that is unreachable as expected: no test has ever succeeded, and no
/// port was opened.
const AUTONAT_REST_CLOSED: Duration = Duration::from_secs(6 * 60 * 60);

/// Largest fraction by which the wait for the next round is shortened at random, so that nodes which have
/// started together do not test together.
const JITTER_SHARE: f64 = 0.25;

/// Divisor of the wait after an inconclusive round, for an address that has never had a result.
const NO_RESULT_DIVISOR: u32 = 5;

/// Backoff between requests to a server that is busy or fails.
const SERVER_BACKOFF: Backoff =
    Backoff { first: limits::AUTONAT_SERVER_RETRY, most: limits::AUTONAT_REST_MOST };

/// The addresses of this node, and the servers that can test them.
#[derive(Debug, Default)]
pub struct Client {
    candidates: heapless::Vec<Candidate, { limits::AUTONAT_CANDIDATES }>,
    /// Boxed, since a full table has 5 kB.
    servers: Box<Servers>,
    /// The conclusion from all addresses: whether peers can dial this node.
    verdict: Reachability,
    /// Whether a round has ended or the addresses have changed since the last [`Self::take_change`].
    has_changed: bool,
    /// Number of requests in progress.
    running: usize,
    /// The number of the latest request; wraps.
    number: u32,
    /// The start of the current budget period, and the bytes of dial data sent to servers in it.
    data_sent: Option<(Instant, u32)>,
    /// Whether there is no sign that a port is open or will be opened. Unreachable addresses are then
    /// retested rarely.
    pub(super) expects_closed: bool,
}

type Servers = LinearMap<PeerId, KnownServer, { limits::AUTONAT_SERVERS }>;

/// An address at which peers may be able to dial this node.
#[derive(Debug)]
struct Candidate {
    addr: Multiaddr,
    /// Whether peers can dial the address, according to the rounds so far. `None` before the first result.
    reachable: Option<bool>,
    /// The highest number of owners that confirmed `reachable` in one round.
    confirmations: usize,
    /// Number of consecutive rounds with the opposite result.
    contradictions: u32,
    /// When the last round ended.
    concluded: Option<Instant>,
    /// When the next round starts, or the current one continues.
    due: Instant,
    /// The interval to the next round.
    interval: Duration,
    /// The number of the request under way.
    pending: Option<u32>,
    /// The servers that were tried in this round.
    tried: Vec<PeerId>,
    /// The results of this round: the owner of each server, and whether that server reached the address.
    votes: Vec<(Prefix, bool)>,
}

/// A connected peer that offers AutoNAT.
#[derive(Debug)]
struct KnownServer {
    ip: IpAddr,
    /// The number of the request in progress at this server.
    pending: Option<u32>,
    /// The earliest time for the next request.
    available: Instant,
    /// The next backoff if the server is busy or does not respond.
    interval: Duration,
    /// When the last request was sent to the server.
    last_used: Option<Instant>,
}

/// A test to request from a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Test {
    pub server: PeerId,
    pub addr: Multiaddr,
    /// The number of the request; wraps.
    pub number: u32,
    /// Maximum number of bytes of dial data to send, if the server demands any.
    pub allowance: u32,
}

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestOutcome {
    /// The server reached this node.
    Reached,
    /// The server could not reach this node.
    Unreached,
    /// The server did not dial, or its result has no meaning.
    Declined,
    /// The server rejected the request because it is overloaded.
    Busy,
    /// There was no response.
    Failed,
    /// The server reports success, but the nonce did not come back.
    Unconfirmed,
}

impl Client {
    /// Adds a directly connected peer that offers AutoNAT. A server from a new network causes unconfirmed
    /// addresses to be tested sooner.
    pub fn add_server(&mut self, peer: PeerId, ip: IpAddr, now: Instant) {
        let is_new_owner = self.servers.values().all(|server| server.owner() != Prefix::of_owner(ip));
        if let Some(server) = self.servers.get_mut(&peer) {
            server.ip = ip;
        } else {
            let interval = limits::AUTONAT_SERVER_RETRY;
            let server = KnownServer { ip, pending: None, available: now, interval, last_used: None };
            if self.servers.insert(peer, server).is_err() {
                // The table is full, so there are enough servers.
                return;
            }
        }
        if !is_new_owner {
            return;
        }
        for candidate in &mut self.candidates {
            if candidate.confirmations >= limits::AUTONAT_CONFIRMATIONS {
                continue;
            }
            // An address without any result is retested sooner. The first server is often a bootstrap peer or
            // relay, which is busy when many nodes start.
            let has_result = candidate.reachable.is_some();
            let pause = if has_result { limits::AUTONAT_AGAIN } else { limits::AUTONAT_SETTLE };
            candidate.bring_round_forward(pause, now);
        }
    }

    /// Removes a server that has disconnected.
    pub fn remove_server(&mut self, peer: &PeerId) {
        self.servers.remove(peer);
    }

    /// Replaces the addresses to test, most likely first. An address with a new IP address causes all to be
    /// retested.
    pub fn set_candidates(&mut self, addrs: impl IntoIterator<Item = Multiaddr>, now: Instant) {
        let mut previous = std::mem::take(&mut self.candidates);
        let previous_ips: Vec<Option<IpAddr>> =
            previous.iter().map(|candidate| scope::ip_of(&candidate.addr)).collect();
        for addr in addrs {
            if self.candidates.iter().any(|candidate| candidate.addr == addr) {
                continue;
            }
            // An address that stays in the list keeps its results.
            let candidate = match previous.iter().position(|candidate| candidate.addr == addr) {
                Some(index) => previous.swap_remove(index),
                None => Candidate::new(addr, now),
            };
            // The least likely ones are left out of a full table.
            let _ = self.candidates.push(candidate);
        }
        let has_new_ip = |candidate: &Candidate| !previous_ips.contains(&scope::ip_of(&candidate.addr));
        if self.candidates.iter().any(has_new_ip) {
            self.invalidate(now);
        }
        self.update_verdict();
    }

    /// Schedules a retest of all addresses, because this machine's addresses or routes have changed. A single
    /// round then suffices to change a result.
    pub fn invalidate(&mut self, now: Instant) {
        for candidate in &mut self.candidates {
            candidate.interval = limits::AUTONAT_REST;
            candidate.contradictions = limits::AUTONAT_CONTRADICTIONS - 1;
            candidate.confirmations = 0;
            candidate.tried.clear();
            candidate.votes.clear();
            candidate.due = candidate.due.min(now + limits::AUTONAT_SETTLE);
        }
    }

    /// Retests the reachable addresses soon. Call this when a peer connects through a relay, which suggests
    /// that it could not dial this node.
    pub fn retest(&mut self, now: Instant) {
        for candidate in self.candidates.iter_mut().filter(|candidate| candidate.reachable == Some(true)) {
            candidate.bring_round_forward(limits::AUTONAT_DOUBT, now);
        }
    }

    /// Returns the next request to send. Call it until it returns `None`. `jitter`, from 0 to 1, spreads
    /// later requests over time.
    pub fn poll(&mut self, now: Instant, jitter: f64) -> Option<Test> {
        while self.can_request() {
            let due = self.candidates.iter().enumerate().filter(|(_, candidate)| candidate.is_due(now));
            let (index, _) = due.min_by_key(|(_, candidate)| candidate.due)?;
            let candidate = &mut self.candidates[index];
            match next_step(&self.servers, candidate, now) {
                NextStep::Test(peer) => {
                    self.number = self.number.wrapping_add(1);
                    let addr = candidate.addr.clone();
                    let number = self.number;
                    candidate.pending = Some(number);
                    candidate.tried.push(peer);
                    self.running += 1;
                    if let Some(server) = self.servers.get_mut(&peer) {
                        server.pending = Some(number);
                        server.last_used = Some(now);
                    }
                    return Some(Test { server: peer, addr, number, allowance: self.allowance(now) });
                }
                NextStep::Wait(until) => candidate.due = until,
                NextStep::NoServer => self.conclude(index, now, jitter),
            }
        }
        None
    }

    /// Returns the next time at which [`Self::poll`] has work to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        if !self.can_request() {
            return None;
        }
        let idle = self.candidates.iter().filter(|candidate| candidate.pending.is_none());
        idle.map(|candidate| candidate.due).min()
    }

    /// Whether a server is known, and the limit on simultaneous requests allows another one.
    fn can_request(&self) -> bool {
        self.running < limits::AUTONAT_REQUESTS && !self.servers.is_empty()
    }

    /// Records the outcome of a request, for which `sent` bytes of dial data were sent.
    pub fn on_outcome(&mut self, test: &Test, outcome: TestOutcome, sent: u32, now: Instant, jitter: f64) {
        self.running = self.running.saturating_sub(1);
        if let Some((_, bytes_sent)) = &mut self.data_sent {
            *bytes_sent = bytes_sent.saturating_add(sent);
        }
        // A server that has reconnected in the meantime counts as a new one.
        let owner = match self.servers.get_mut(&test.server) {
            Some(server) if server.pending == Some(test.number) => {
                server.on_outcome(outcome, now);
                Some(server.owner())
            }
            _ => None,
        };
        let Some(index) = self.candidates.iter().position(|candidate| candidate.addr == test.addr) else {
            return;
        };
        let candidate = &mut self.candidates[index];
        if candidate.pending != Some(test.number) {
            return;
        }
        candidate.pending = None;
        // `invalidate` has cleared the round in the meantime, so the result is outdated.
        if !candidate.tried.contains(&test.server) {
            return;
        }
        let vote = match outcome {
            TestOutcome::Reached => Some(true),
            TestOutcome::Unreached => Some(false),
            _ => None,
        };
        if let (Some(vote), Some(owner)) = (vote, owner) {
            candidate.votes.push((owner, vote));
            if candidate.count_votes(vote) >= candidate.votes_needed(vote) {
                self.conclude(index, now, jitter);
            }
        }
    }

    /// Whether [`Self::take_change`] has something to report.
    pub fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// Returns whether a result may have changed since the last call, and clears the flag.
    pub fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    pub fn verdict(&self) -> Reachability {
        self.verdict
    }

    /// Whether peers can dial an address. `None`: unknown.
    pub fn is_reachable(&self, addr: &Multiaddr) -> Option<bool> {
        self.candidates.iter().find(|candidate| candidate.addr == *addr)?.reachable
    }

    /// Returns the addresses at which peers can dial this node.
    pub fn reachable(&self) -> impl Iterator<Item = &Multiaddr> {
        let reachable = self.candidates.iter().filter(|candidate| candidate.reachable == Some(true));
        reachable.map(|candidate| &candidate.addr)
    }

    /// Ends the round of the candidate at `index`, and updates the verdict.
    fn conclude(&mut self, index: usize, now: Instant, jitter: f64) {
        let candidate = &mut self.candidates[index];
        let previous_result = candidate.reachable;
        candidate.conclude(now, jitter);
        if candidate.reachable == Some(true) {
            self.expects_closed = false;
        }
        // The address is unreachable as expected, and this round has confirmed that again.
        if self.expects_closed && previous_result == Some(false) && candidate.confirmations > 0 {
            candidate.due = now + backoff::shorten(AUTONAT_REST_CLOSED, JITTER_SHARE, jitter);
        }
        if candidate.reachable != previous_result {
            let found = if candidate.reachable == Some(true) { "can" } else { "cannot" };
            logs::debug!("peers {found} dial this node at {}", candidate.addr);
        }
        self.update_verdict();
    }

    fn update_verdict(&mut self) {
        self.has_changed = true;
        let is_reachable = |candidate: &Candidate| candidate.reachable == Some(true);
        let is_unreachable = |candidate: &Candidate| candidate.reachable == Some(false);
        let awaits_first_round =
            |candidate: &Candidate| candidate.reachable.is_none() && candidate.concluded.is_none();
        let all = || self.candidates.iter();
        let ipv4 = || all().filter(|candidate| candidate.is_ipv4());
        self.verdict = if all().any(is_reachable) {
            // `Partly` means that only IPv6 works, and that IPv4 was tested and has failed.
            let has_ipv4_failed = !ipv4().any(is_reachable) && ipv4().any(is_unreachable);
            if has_ipv4_failed { Reachability::Partly } else { Reachability::Reachable }
        } else if !all().any(is_unreachable) {
            Reachability::Unknown
        } else if all().any(awaits_first_round) && self.verdict != Reachability::Unreachable {
            // The verdict does not turn to `Unreachable` while an untested address may still work.
            Reachability::Unknown
        } else {
            Reachability::Unreachable
        };
    }

    /// Returns how many bytes of dial data the budget allows for the next request.
    fn allowance(&mut self, now: Instant) -> u32 {
        let (period_start, bytes_sent) = self.data_sent.get_or_insert((now, 0));
        if now.saturating_duration_since(*period_start) >= limits::AUTONAT_DATA_PERIOD {
            *period_start = now;
            *bytes_sent = 0;
        }
        limits::AUTONAT_DATA_BUDGET.saturating_sub(*bytes_sent).min(limits::AUTONAT_DATA_MOST)
    }
}

/// The next step for a candidate.
enum NextStep {
    /// Request a test from this server.
    Test(PeerId),
    /// Wait until a server is available.
    Wait(Instant),
    /// No server is left, so the round ends.
    NoServer,
}

/// Chooses the next server for a candidate, among those whose owner has no result in this round yet.
fn next_step(servers: &Servers, candidate: &Candidate, now: Instant) -> NextStep {
    let is_eligible = |(peer, server): &(&PeerId, &KnownServer)| {
        !candidate.tried.contains(peer) && candidate.votes.iter().all(|(owner, _)| *owner != server.owner())
    };
    let eligible = || servers.iter().filter(is_eligible);
    // Prefer a server of the same IP family, which demands no dial data; then the least recently used one.
    let is_ipv4 = candidate.is_ipv4();
    let idle = eligible().filter(|(_, server)| server.pending.is_none() && server.available <= now);
    let best = idle.min_by_key(|&(peer, server)| (server.ip.is_ipv4() != is_ipv4, server.last_used, peer));
    if let Some((peer, _)) = best {
        return NextStep::Test(*peer);
    }
    // No server is free now. Wait for one that is testing another address, or whose backoff ends within
    // `AUTONAT_PATIENCE`.
    let retry_time = |(_, server): (&PeerId, &KnownServer)| match server.pending {
        Some(_) => Some(now + limits::AUTONAT_SERVER_PAUSE),
        None if server.available <= now + limits::AUTONAT_PATIENCE => Some(server.available),
        None => None,
    };
    eligible().filter_map(retry_time).min().map_or(NextStep::NoServer, NextStep::Wait)
}

impl Candidate {
    fn new(addr: Multiaddr, now: Instant) -> Self {
        Candidate {
            addr,
            reachable: None,
            confirmations: 0,
            contradictions: 0,
            concluded: None,
            due: now,
            interval: limits::AUTONAT_REST,
            pending: None,
            tried: Vec::new(),
            votes: Vec::new(),
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        self.pending.is_none() && self.due <= now
    }

    fn is_ipv4(&self) -> bool {
        scope::ip_of(&self.addr).is_some_and(|ip| ip.is_ipv4())
    }

    /// Brings the next round forward to `pause` after the previous one, or to `now` if that time has passed
    /// or there was no previous round. It never postpones a round.
    fn bring_round_forward(&mut self, pause: Duration, now: Instant) {
        let earliest = self.concluded.map_or(now, |concluded| (concluded + pause).max(now));
        self.due = self.due.min(earliest);
    }

    /// Returns how many servers have reported `result` in this round.
    fn count_votes(&self, result: bool) -> usize {
        self.votes.iter().filter(|(_, vote)| *vote == result).count()
    }

    /// Returns how many servers must report `result` to end the round. One suffices to repeat a result that
    /// several have confirmed.
    fn votes_needed(&self, result: bool) -> usize {
        let is_known = self.reachable == Some(result) && self.confirmations >= limits::AUTONAT_CONFIRMATIONS;
        if is_known { 1 } else { limits::AUTONAT_CONFIRMATIONS }
    }

    /// Evaluates the results of this round, and sets the time of the next one.
    fn conclude(&mut self, now: Instant, jitter: f64) {
        let reached = self.count_votes(true);
        let unreached = self.count_votes(false);
        let result = match (reached, unreached) {
            (limits::AUTONAT_CONFIRMATIONS.., _) => Some(true),
            (_, limits::AUTONAT_CONFIRMATIONS..) => Some(false),
            // With too few servers for a confirmation, a result counts if none contradicts it.
            (1.., 0) => Some(true),
            (0, 1..) => Some(false),
            // There is no result, or the servers do not agree.
            _ => None,
        };
        let confirmations = result.map_or(0, |result| self.count_votes(result));
        let is_repeated = result.is_some() && result == self.reachable;
        self.confirmations = if is_repeated { confirmations.max(self.confirmations) } else { confirmations };
        self.votes.clear();
        self.tried.clear();
        self.concluded = Some(now);
        // `wait` is the time until the next round, and `self.interval` the usual wait after that one.
        let mut wait = self.interval;
        match (result, self.reachable) {
            // The first result is accepted at once.
            (Some(result), None) => self.reachable = Some(result),
            // The opposite result is accepted only once further rounds have repeated it.
            (Some(result), Some(reachable)) if result != reachable => {
                self.contradictions += 1;
                wait = limits::AUTONAT_AGAIN;
                if self.contradictions >= limits::AUTONAT_CONTRADICTIONS {
                    self.reachable = Some(result);
                    wait = limits::AUTONAT_REST;
                }
                self.interval = limits::AUTONAT_REST;
            }
            // The same result as before.
            (Some(_), Some(_)) => self.interval = ROUND_BACKOFF.after(self.interval),
            (None, reachable) => {
                // This round has decided nothing. Retry sooner if the address has never had a result.
                if reachable.is_none() {
                    wait = self.interval / NO_RESULT_DIVISOR;
                }
                self.interval = ROUND_BACKOFF.after(self.interval);
            }
        }
        if result == self.reachable {
            self.contradictions = 0;
        } else {
            self.confirmations = 0;
        }
        self.due = now + backoff::shorten(wait, JITTER_SHARE, jitter);
    }
}

impl KnownServer {
    fn owner(&self) -> Prefix {
        Prefix::of_owner(self.ip)
    }

    /// Sets when the server may receive its next request.
    fn on_outcome(&mut self, outcome: TestOutcome, now: Instant) {
        self.pending = None;
        let pause = match outcome {
            TestOutcome::Reached | TestOutcome::Unreached | TestOutcome::Declined => {
                self.interval = limits::AUTONAT_SERVER_RETRY;
                limits::AUTONAT_SERVER_PAUSE
            }
            TestOutcome::Busy | TestOutcome::Failed => SERVER_BACKOFF.advance(&mut self.interval),
            TestOutcome::Unconfirmed => limits::AUTONAT_REST_MOST,
        };
        self.available = now + pause;
    }
}

#[cfg(test)]
mod tests;
