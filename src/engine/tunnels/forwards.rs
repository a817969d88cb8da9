//! The local ports that the configuration forwards to peers (`--forward`).
//!
//! Each [`Forward`] listens on its port, and yields a request for a channel for each new client.
//! `tunnels/service.rs` opens the channel.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use super::endpoint::Reply;
use crate::{
    base::{
        delay::Delay,
        faults::{FaultList, Kind, faults},
        logs,
    },
    engine::{
        api::OpenChannel,
        limits::NAMED_RETRY_FIRST,
        ports::{self, Listener},
        settings::ForwardRule,
    },
};

/// Minimum interval between two log lines about the failures of one forward.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// One forwarded port.
pub(super) struct Forward {
    rule: ForwardRule,
    /// Empty while the port cannot be bound.
    listeners: Vec<Listener>,
    /// When to try binding again.
    retry: Delay,
    /// When a failure was last logged.
    last_failure_logged: Option<Instant>,
    /// The node's faults.
    faults: FaultList,
}

impl Forward {
    /// Makes `all` match the rules. A rule that remains keeps its port. Open TCP connections continue even if
    /// their rule is removed.
    pub(super) fn configure(all: &mut Vec<Forward>, rules: &[ForwardRule], faults: &FaultList) {
        for removed in all.extract_if(.., |forward| !rules.contains(&forward.rule)) {
            removed.set_fault(None);
        }
        for rule in rules {
            if all.iter().all(|forward| forward.rule != *rule) {
                let retry = Delay::at(Instant::now());
                let mut forward = Forward {
                    rule: rule.clone(),
                    listeners: Vec::new(),
                    retry,
                    last_failure_logged: None,
                    faults: faults.clone(),
                };
                forward.bind();
                all.push(forward);
            }
        }
    }

    /// Polls for a new client. Returns the channel to open for it, and where to send the answers about that
    /// channel.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<(OpenChannel, Reply)> {
        while self.listeners.is_empty() && Pin::new(&mut self.retry).poll(cx).is_ready() {
            self.bind();
        }
        while let Poll::Ready(next) = Listener::poll_all(&mut self.listeners, cx) {
            match next {
                Ok(open) => {
                    let (reply, answers) = async_channel::bounded(1);
                    // The listeners receive the answers, and yield a refusal as an error of `poll_all`.
                    Listener::add(&mut self.listeners, answers);
                    return Poll::Ready((open, reply));
                }
                Err(refusal) => self.report(&refusal),
            }
        }
        Poll::Pending
    }

    /// Tries to bind the port. A failure is retried, because the address may appear later, or another program
    /// may release the port.
    fn bind(&mut self) {
        let ForwardRule { peer, ends } = &self.rule;
        let mut listen = ends.listen;
        let sockets = ports::bind(&mut listen, ends.is_localhost);
        match sockets.and_then(|sockets| Listener::all(sockets, *peer, &ends.service)) {
            Ok(listeners) => {
                logs::info!("forwarding {listen} to {} at {peer}", ends.target());
                self.listeners = listeners;
                self.last_failure_logged = None;
                self.set_fault(None);
            }
            Err(refusal) => self.set_fault(Some(refusal.to_string())),
        }
        // This interval is borrowed from other retries of things that the configuration names. Here it does
        // not grow, and `poll` waits for it only while the port is not bound.
        self.retry = Delay::new(NAMED_RETRY_FIRST);
    }

    /// Raises the fault that the port cannot be bound, or clears it if `why` is `None`.
    fn set_fault(&self, why: Option<String>) {
        let option = format!("--forward {}", self.rule.ends.listen);
        faults!(self.faults, Kind::NotListening).set(&option, why.map(|why| format!("{option}: {why}")));
    }

    /// Logs a failure, unless one was logged within `FAILURE_LOG_INTERVAL`.
    fn report(&mut self, why: &dyn std::fmt::Display) {
        if self.last_failure_logged.is_none_or(|at| at.elapsed() >= FAILURE_LOG_INTERVAL) {
            logs::warn!("--forward {}: {why}", self.rule.ends.listen);
            self.last_failure_logged = Some(Instant::now());
        }
    }
}
