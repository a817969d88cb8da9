//! The hosts that the operator named: bootstrap peers, relays and STUN servers. Each subsystem keeps a [`Health`] for its
//! own ones, from which a [`NamedHost`] is made on request.

use std::time::{Duration, Instant};

use crate::outcomes::DialOutcome;

/// A host that the operator named, and how it does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedHost {
    pub kind: HostKind,
    /// As the option has it.
    pub addr: String,
    pub state: HostState,
    /// How long it has been in this state.
    pub lasted: Duration,
    /// Why it does not work.
    pub cause: Option<HostError>,
    /// When it is tried again; zero: a try is under way. `None`: there is no need.
    pub next_try: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostKind {
    Bootstrap,
    Relay,
    Stun,
}

impl HostKind {
    /// The word for programs.
    pub fn word(self) -> &'static str {
        match self {
            HostKind::Bootstrap => "bootstrap",
            HostKind::Relay => "relay",
            HostKind::Stun => "stun",
        }
    }

    /// The option that names it.
    pub fn option(self) -> &'static str {
        match self {
            HostKind::Bootstrap => "--bootstrap",
            HostKind::Relay => "--relay",
            HostKind::Stun => "--stun-server",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostState {
    /// Connected; a relay has a reservation for this node; a STUN server answers.
    Up,
    /// The first try has not ended.
    Trying,
    Down,
    /// This node does not need it now: peers can dial it, others do the same, or it is this node itself.
    Unused,
}

impl HostState {
    /// The word for programs.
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

/// The state of a host, since when, and the latest error. Pure.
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

    /// The address leads to this node itself.
    pub fn on_itself(&mut self, cause: HostError, now: Instant) {
        self.enter(HostState::Unused, now);
        self.cause = Some(cause);
    }

    /// The connection has ended.
    pub fn on_loss(&mut self, now: Instant) {
        self.on_failure(HostError::new(DialOutcome::Failed, "the connection was closed"), now);
    }

    fn enter(&mut self, state: HostState, now: Instant) {
        if std::mem::replace(&mut self.state, state) != state {
            self.since = now;
        }
    }

    /// `due`: when the next try begins, if one will.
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
