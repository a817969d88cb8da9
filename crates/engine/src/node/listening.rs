//! Listens on the configured addresses, and schedules the retries.
//!
//! An address that does not work is retried until it does: the machine may get it later by DHCP or PPPoE, or
//! another program may still use the port. An address that the machine loses is retried too.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, Swarm, core::transport::ListenerId};
use warren_base::{
    backoff::Backoff,
    faults::{FaultList, Kind, faults},
};
use warren_model::limits::{NAMED_RETRY_FIRST, NAMED_RETRY_MOST};
use warren_net::internal::{
    connections::dial_error::{detail, is_missing_family, is_permanent},
    scope,
};

use super::{StartFault, behaviour::Behaviour, browsers::Browsers};
use crate::{logs, settings::Config};

/// The delays between attempts to listen on an address.
const RETRY: Backoff = Backoff { first: NAMED_RETRY_FIRST, most: NAMED_RETRY_MOST };

/// The addresses that this node is to listen on, in the order of the configuration.
pub(super) struct Listening(Vec<ListenAddr>);

/// One configured address.
struct ListenAddr {
    addr: Multiaddr,
    state: ListenState,
    /// The delay before the next attempt, if this one fails.
    delay: Duration,
    /// The latest error, which is reported once.
    error: Option<String>,
}

enum ListenState {
    Listening(ListenerId),
    /// The next attempt is due at this time.
    Waiting(Instant),
    /// The node does without this address.
    Omitted,
}

impl Listening {
    pub(super) fn new(addrs: &[Multiaddr], now: Instant) -> Self {
        let entry = |addr: &Multiaddr| ListenAddr {
            addr: addr.clone(),
            state: ListenState::Waiting(now),
            delay: RETRY.first,
            error: None,
        };
        Listening(addrs.iter().map(entry).collect())
    }

    /// Starts listening. Only a permanent error fails the start; others are retried.
    pub(super) fn begin(
        &mut self,
        config: &Config,
        swarm: &mut Swarm<Behaviour>,
        browsers: &Browsers,
        faults: &FaultList,
    ) -> Result<(), StartFault> {
        let now = Instant::now();
        for (index, addr) in self.due(now) {
            // If the usual port is in use, fall back to any free port.
            let at_usual_port = browsers.at_usual_port(&addr).and_then(|addr| swarm.listen_on(addr).ok());
            let result = match at_usual_port {
                Some(listener) => Ok(listener),
                None => swarm.listen_on(addr.clone()),
            };
            let is_one_of_defaults = !config.is_listen_named && config.listen.len() > 1;
            match result {
                Ok(listener) => self.on_listening(index, listener),
                // A machine without IPv6 causes no warning, unless the address was set explicitly.
                Err(e) if is_one_of_defaults && is_missing_family(&e) => {
                    logs::info!("not listening on {addr}: {}", detail(&e));
                    self.omit(index);
                }
                Err(e) if is_permanent(&e) => return Err(StartFault::Listen { addr, why: detail(&e) }),
                Err(e) => self.report_failure(index, detail(&e), faults, now),
            }
        }
        Ok(())
    }

    /// Retries the addresses on which the node does not listen yet, or no longer listens.
    pub(super) fn poll(&mut self, swarm: &mut Swarm<Behaviour>, faults: &FaultList, now: Instant) {
        for (index, addr) in self.due(now) {
            match swarm.listen_on(addr.clone()) {
                Ok(listener) => {
                    self.on_listening(index, listener);
                    faults!(faults, Kind::NotListening).end(&addr);
                }
                Err(e) => self.report_failure(index, detail(&e), faults, now),
            }
        }
    }

    fn report_failure(&mut self, index: usize, why: String, faults: &FaultList, now: Instant) {
        if self.on_failure(index, why.clone(), now) {
            let addr = &self.0[index].addr;
            let message = format!("not listening on {addr} yet, and trying again until that works: {why}");
            faults!(faults, Kind::NotListening).begin(addr, message);
        }
    }

    /// Whether only this machine can reach the node.
    pub(super) fn is_loopback(&self) -> bool {
        let is_loopback = |entry: &ListenAddr| scope::ip_of(&entry.addr).is_some_and(|ip| ip.is_loopback());
        !self.0.is_empty() && self.0.iter().all(is_loopback)
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let waiting = self.0.iter().filter_map(|entry| match entry.state {
            ListenState::Waiting(due) => Some(due),
            ListenState::Listening(_) | ListenState::Omitted => None,
        });
        waiting.min()
    }

    /// Returns the addresses to try now, each with its index. For each, the caller has to call
    /// [`Self::on_listening`], [`Self::on_failure`] or [`Self::omit`].
    fn due(&self, now: Instant) -> Vec<(usize, Multiaddr)> {
        let is_due = |entry: &ListenAddr| matches!(entry.state, ListenState::Waiting(due) if due <= now);
        let all = self.0.iter().enumerate().filter(|(_, entry)| is_due(entry));
        all.map(|(index, entry)| (index, entry.addr.clone())).collect()
    }

    fn on_listening(&mut self, index: usize, listener: ListenerId) {
        let entry = &mut self.0[index];
        entry.state = ListenState::Listening(listener);
        entry.error = None;
        entry.delay = RETRY.first;
    }

    /// Schedules the next attempt. Returns whether the error differs from that of the previous attempt.
    fn on_failure(&mut self, index: usize, error: String, now: Instant) -> bool {
        let entry = &mut self.0[index];
        entry.state = ListenState::Waiting(now + RETRY.advance(&mut entry.delay));
        let is_new = entry.error.as_ref() != Some(&error);
        entry.error = Some(error);
        is_new
    }

    /// Returns the first address that does not work, with the reason.
    pub(super) fn failure(&self) -> Option<(&Multiaddr, &str)> {
        self.0.iter().find_map(|entry| Some((&entry.addr, entry.error.as_deref()?)))
    }

    /// Gives up on an address.
    fn omit(&mut self, index: usize) {
        self.0[index].state = ListenState::Omitted;
    }

    /// Handles the loss of an address of a listener. Returns `true` if the listener is bound to that one IP
    /// address, not to a wildcard. The caller then has to remove the listener, and the next attempt is due.
    pub(super) fn on_expired(&mut self, listener: ListenerId, now: Instant) -> bool {
        let is_lost = |entry: &&mut ListenAddr| {
            let has_specific_ip = scope::ip_of(&entry.addr).is_some_and(|ip| !ip.is_unspecified());
            has_specific_ip && matches!(entry.state, ListenState::Listening(id) if id == listener)
        };
        let Some(lost) = self.0.iter_mut().find(is_lost) else { return false };
        lost.state = ListenState::Waiting(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listening(addrs: &[&str], now: Instant) -> Listening {
        Listening::new(&addrs.iter().map(|addr| addr.parse().expect("valid")).collect::<Vec<_>>(), now)
    }

    fn indexes(listening: &Listening, now: Instant) -> Vec<usize> {
        listening.due(now).into_iter().map(|(index, _)| index).collect()
    }

    #[test]
    fn an_address_is_tried_until_it_works() {
        let mut now = Instant::now();
        let mut listening = listening(&["/ip4/192.0.2.1/tcp/1", "/ip6/::/tcp/1"], now);
        listening.omit(1);
        let mut waited = Vec::new();
        for error in ["no address", "no address", "no address", "in use", "in use"] {
            assert_eq!(indexes(&listening, now), [0]);
            let is_new = listening.on_failure(0, error.into(), now);
            let due = listening.next_timeout().expect("another attempt");
            waited.push((due - now, is_new));
            now = due;
        }
        let [first, most] = [NAMED_RETRY_FIRST, NAMED_RETRY_MOST];
        let expected = [(first, true), (2 * first, false), (4 * first, false), (most, true), (most, false)];
        assert_eq!(waited, expected);
        listening.on_listening(0, ListenerId::next());
        assert_eq!((listening.next_timeout(), indexes(&listening, now).len()), (None, 0));
    }

    #[test]
    fn a_lost_address_is_tried_again_but_not_all_of_a_wildcard() {
        let now = Instant::now();
        let mut listening = listening(&["/ip4/192.0.2.1/tcp/1", "/ip4/0.0.0.0/tcp/2"], now);
        let ids = [ListenerId::next(), ListenerId::next()];
        (0..2).for_each(|index| listening.on_listening(index, ids[index]));
        assert!(!listening.on_expired(ids[1], now) && listening.on_expired(ids[0], now));
        assert_eq!(indexes(&listening, now), [0]);
    }
}
