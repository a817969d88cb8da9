//! Status of the hosts that the user configured: bootstrap peers, relays and STUN servers.
//!
//! Each subsystem tracks a [`Health`] for each of its hosts, and converts it to a [`NamedHost`] for status
//! reports.

use std::time::{Duration, Instant};

use crate::outcomes::DialOutcome;

/// Status report for a configured host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedHost {
    pub kind: HostKind,
    /// The address as written in the option.
    pub addr: String,
    pub state: HostState,
    /// How long the host has been in this state.
    pub lasted: Duration,
    /// Why the host does not work.
    pub cause: Option<HostError>,
    /// Time until the next attempt. Zero while an attempt is in progress, and `None` if none is needed.
    pub next_try: Option<Duration>,
}

/// The role for which a host was configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostKind {
    Bootstrap,
    Relay,
    Stun,
}

impl HostKind {
    /// Returns the name used in machine-readable output.
    pub fn word(self) -> &'static str {
        match self {
            HostKind::Bootstrap => "bootstrap",
            HostKind::Relay => "relay",
            HostKind::Stun => "stun",
        }
    }

    /// Returns the command-line option that configures this kind of host.
    pub fn option(self) -> &'static str {
        match self {
            HostKind::Bootstrap => "--bootstrap",
            HostKind::Relay => "--relay",
            HostKind::Stun => "--stun-server",
        }
    }
}

/// Whether a configured host works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostState {
    /// A bootstrap peer is connected, a relay holds a reservation for this node, or a STUN server responds.
    Up,
    /// The first attempt is still in progress.
    Trying,
    Down,
    /// The host is not needed at present: peers can dial this node directly, other hosts do the job, or the
    /// host is this node itself.
    Unused,
}

impl HostState {
    /// Returns the name used in machine-readable output.
    pub fn word(self) -> &'static str {
        match self {
            HostState::Up => "up",
            HostState::Trying => "trying",
            HostState::Down => "down",
            HostState::Unused => "unused",
        }
    }
}

/// Why a host does not work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostError {
    pub outcome: DialOutcome,
    /// The latest error, for humans.
    pub text: String,
}

impl HostError {
    pub fn new(outcome: DialOutcome, text: impl ToString) -> Self {
        HostError { outcome, text: text.to_string() }
    }
}

/// Tracks the state of a host, when that state began, and the latest error.
#[derive(Clone, Debug)]
pub struct Health {
    state: HostState,
    since: Instant,
    cause: Option<HostError>,
}

impl Health {
    pub fn new(now: Instant) -> Self {
        Health { state: HostState::Trying, since: now, cause: None }
    }

    pub fn is_down(&self) -> bool {
        self.state == HostState::Down
    }

    pub fn on_success(&mut self, now: Instant) {
        self.enter(HostState::Up, now);
        self.cause = None;
    }

    pub fn on_failure(&mut self, cause: HostError, now: Instant) {
        self.enter(HostState::Down, now);
        self.cause = Some(cause);
    }

    /// Records that the address leads to this node itself.
    pub fn on_itself(&mut self, cause: HostError, now: Instant) {
        self.enter(HostState::Unused, now);
        self.cause = Some(cause);
    }

    /// Records that the connection was closed.
    pub fn on_loss(&mut self, now: Instant) {
        self.on_failure(HostError::new(DialOutcome::Failed, "the connection was closed"), now);
    }

    fn enter(&mut self, state: HostState, now: Instant) {
        if std::mem::replace(&mut self.state, state) != state {
            self.since = now;
        }
    }

    /// Builds a status report. `due` is the time of the next attempt, if one is planned.
    pub fn report(&self, kind: HostKind, addr: String, due: Option<Instant>, now: Instant) -> NamedHost {
        NamedHost {
            kind,
            addr,
            state: self.state,
            lasted: now.saturating_duration_since(self.since),
            cause: self.cause.clone(),
            next_try: due.map(|due| due.saturating_duration_since(now)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_lasts_until_another_one_begins() {
        let start = Instant::now();
        let after = |secs| start + Duration::from_secs(secs);
        let mut health = Health::new(start);
        let report = |health: &Health| health.report(HostKind::Relay, "x".into(), Some(after(30)), after(20));
        health.on_success(after(1));
        health.on_loss(after(5));
        health.on_failure(HostError::new(DialOutcome::Refused, "refused"), after(9));
        let down = report(&health);
        assert_eq!((down.state, down.lasted.as_secs()), (HostState::Down, 15));
        assert_eq!(down.cause.expect("an error").text, "refused");
        assert_eq!(down.next_try, Some(Duration::from_secs(10)));
        health.on_success(after(12));
        let up = report(&health);
        assert_eq!((up.state, up.lasted.as_secs(), up.cause), (HostState::Up, 8, None));
    }
}
