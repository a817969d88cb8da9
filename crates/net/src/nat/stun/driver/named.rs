//! Tracks the health of the STUN servers that the user configured ("named" servers), for status reports.

use std::{net::SocketAddr, sync::Arc, time::Instant};

use warren_base::mutex::Mutex;

use super::targets::Lookup;
use crate::{
    named_hosts::{Health, HostError, HostKind, NamedHost},
    nat::stun::{ServerName, client::ServerFailure},
    outcomes::DialOutcome,
};

/// The health of the configured servers. The driver writes it, and the node reads it when a frontend asks.
/// The lock is held for single calls only.
#[derive(Clone, Debug, Default)]
pub struct NamedServers(Arc<Mutex<ServerState>>);

#[derive(Debug, Default)]
struct ServerState {
    servers: Vec<NamedServer>,
    /// When the next check begins.
    due: Option<Instant>,
}

#[derive(Debug)]
struct NamedServer {
    name: ServerName,
    /// The addresses from the latest successful lookup of the name.
    addrs: Vec<SocketAddr>,
    /// Whether any of the server's addresses has responded in the latest check.
    has_answered: bool,
    /// Whether the server works, since when, and the cause of its failure.
    health: Health,
}

impl NamedServers {
    /// Replaces the list of servers. Servers that stay in the list keep their state.
    pub(super) fn set(&self, names: &[ServerName], now: Instant) {
        let servers = &mut self.0.lock().servers;
        let mut old = std::mem::take(servers);
        let server = |name: &ServerName| match old.iter().position(|server| server.name == *name) {
            Some(same) => old.swap_remove(same),
            None => NamedServer {
                name: name.clone(),
                addrs: Vec::new(),
                has_answered: false,
                health: Health::new(now),
            },
        };
        *servers = names.iter().map(server).collect();
    }

    pub(super) fn set_due(&self, due: Option<Instant>) {
        self.0.lock().due = due;
    }

    /// Records the name lookups at the start of a check. The configured servers come first in `lookups`.
    pub(super) fn on_check(&self, lookups: &[Lookup], now: Instant) {
        for (server, lookup) in self.0.lock().servers.iter_mut().zip(lookups) {
            server.has_answered = false;
            match lookup {
                Ok(addrs) => server.addrs.clone_from(addrs),
                Err(why) => server.health.on_failure(HostError::new(DialOutcome::UnknownName, why), now),
            }
        }
    }

    /// Records a response or failure from `addr`. Returns whether the address belongs to a configured server.
    pub(super) fn on_result(&self, addr: SocketAddr, failure: Option<ServerFailure>, now: Instant) -> bool {
        let mut is_named = false;
        for server in self.0.lock().servers.iter_mut().filter(|server| server.addrs.contains(&addr)) {
            is_named = true;
            match failure {
                None => {
                    server.has_answered = true;
                    server.health.on_success(now);
                }
                Some(failure) if !server.has_answered => {
                    let outcome = match failure {
                        ServerFailure::NoResponse => DialOutcome::NoAnswer,
                        _ => DialOutcome::Failed,
                    };
                    server.health.on_failure(HostError::new(outcome, failure), now);
                }
                // Another address of this server has responded, so the server works.
                Some(_) => {}
            }
        }
        is_named
    }

    /// Returns the status of each server.
    pub fn report(&self, now: Instant) -> Vec<NamedHost> {
        let state = self.0.lock();
        let report = |server: &NamedServer| {
            let due = if server.has_answered { None } else { state.due };
            server.health.report(HostKind::Stun, server.name.to_string(), due, now)
        };
        state.servers.iter().map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::named_hosts::HostState;

    #[test]
    fn a_server_is_up_if_one_of_its_addresses_answers() {
        let now = Instant::now();
        let names = ["stun.example:1", "gone.example:1"].map(|name| name.parse().expect("a name"));
        let addrs: Vec<SocketAddr> =
            ["192.0.2.1:1", "[2001:db8::1]:1"].map(|addr| addr.parse().expect("an address")).into();
        let servers = NamedServers::default();
        servers.set(&names, now);
        servers.set_due(Some(now));
        servers.on_check(&[Ok(addrs.clone()), Err("no such name".into())], now);
        assert!(servers.on_result(addrs[0], None, now));
        assert!(servers.on_result(addrs[1], Some(ServerFailure::NoResponse), now));
        assert!(!servers.on_result("192.0.2.2:1".parse().expect("an address"), None, now));
        let [up, unknown] = &servers.report(now)[..] else { panic!("two servers") };
        assert_eq!((up.state, up.next_try), (HostState::Up, None));
        assert_eq!((unknown.state, unknown.next_try), (HostState::Down, Some(Default::default())));
        servers.on_check(&[Ok(addrs.clone()), Ok(vec![])], now);
        servers.on_result(addrs[1], Some(ServerFailure::NoResponse), now);
        assert_eq!(servers.report(now)[0].state, HostState::Down);
        servers.set(&names[1..], now);
        assert_eq!(servers.report(now).len(), 1);
    }
}
