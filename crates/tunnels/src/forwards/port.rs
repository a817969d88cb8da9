//! The local port of one lasting forward or proxy.
//!
//! A forwarded port yields a request for a channel for each new client, which `service.rs` opens. A proxy
//! asks for its channels as a frontend does.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use smol::future::Boxed;
use warren_base::{
    delay::Delay,
    faults::{FaultList, Kind, faults},
    logs,
};
use warren_model::limits::NAMED_RETRY_FIRST;

use crate::{
    channel::OpenChannel,
    endpoint::Reply,
    error::TunnelError,
    forward_rule::ForwardRule,
    ports::{self, Listener},
    proxy::{self, ProxyNode},
};

/// Minimum interval between two log lines about the failures of one forward.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The parts of the node that all lasting ports share.
pub(super) struct PortContext {
    /// Opens the channels of proxies.
    pub(super) node: Arc<dyn ProxyNode>,
    pub(super) faults: FaultList,
}

pub(super) struct LocalPort {
    pub(super) rule: ForwardRule,
    state: State,
    log: FailureLog,
}

enum State {
    /// The port cannot be bound for this reason, and is tried again when the timer fires. The address may appear
    /// later, or another program may release the port.
    Unbound(String, Delay),
    Forwarding(Vec<Listener>),
    Proxy(Boxed<()>),
}

/// Logs why clients of a port were not served.
#[derive(Clone)]
struct FailureLog {
    /// The option and the port, as `--socks 127.0.0.1:1080`.
    subject: String,
    last_logged: Option<Instant>,
}

impl LocalPort {
    /// Tries to bind the port of a rule, and raises or clears the fault that this fails.
    pub(super) fn bind(rule: ForwardRule, context: &PortContext) -> Self {
        let ForwardRule { peer, ends } = &rule;
        let mut listen = ends.listen;
        let log = FailureLog { subject: format!("--{} {listen}", rule.option()), last_logged: None };
        let sockets = ports::bind(&mut listen, ends.is_localhost);
        let state = match sockets.and_then(|sockets| Listener::all(sockets, *peer, &ends.service)) {
            Ok(listeners) if ends.is_proxy() => {
                logs::info!("proxy at {listen} into the network of {peer}");
                State::Proxy(serve_proxy(listeners, &rule, context.node.clone(), log.clone()))
            }
            Ok(listeners) => {
                logs::info!("forwarding {listen} to {} at {peer}", ends.target());
                State::Forwarding(listeners)
            }
            // This interval is borrowed from other retries of things that the configuration names. Here it does not
            // grow.
            Err(refusal) => State::Unbound(refusal.to_string(), Delay::new(NAMED_RETRY_FIRST)),
        };
        let port = LocalPort { rule, state, log };
        port.set_fault(port.error(), context);
        port
    }

    /// Returns why the port is not bound.
    pub(super) fn error(&self) -> Option<&str> {
        match &self.state {
            State::Unbound(why, _) => Some(why),
            _ => None,
        }
    }

    /// Closes the port. Open TCP connections continue, except for a proxy's plain HTTP requests.
    pub(super) fn close(self, context: &PortContext) {
        self.set_fault(None, context);
    }

    /// Polls for a new client. Returns the channel to open for it, and where to send the answers about that
    /// channel.
    pub(super) fn poll(&mut self, context: &PortContext, cx: &mut Context<'_>) -> Poll<(OpenChannel, Reply)> {
        while let State::Unbound(_, retry) = &mut self.state
            && Pin::new(retry).poll(cx).is_ready()
        {
            *self = Self::bind(self.rule.clone(), context);
        }
        match &mut self.state {
            State::Unbound(..) => {}
            // A proxy never finishes.
            State::Proxy(proxy) => _ = proxy.as_mut().poll(cx),
            State::Forwarding(listeners) => {
                while let Poll::Ready(next) = Listener::poll_all(listeners, cx) {
                    match next {
                        Ok(open) => {
                            let (reply, answers) = async_channel::bounded(1);
                            // The listeners receive the answers, and yield a refusal as an error of `poll_all`.
                            Listener::add(listeners, Box::pin(answers));
                            return Poll::Ready((open, reply.into()));
                        }
                        Err(refusal) => self.log.report(&refusal),
                    }
                }
            }
        }
        Poll::Pending
    }

    fn set_fault(&self, why: Option<&str>, context: &PortContext) {
        let subject = &self.log.subject;
        faults!(context.faults, Kind::NotListening).set(subject, why.map(|why| format!("{subject}: {why}")));
    }
}

fn serve_proxy(
    listeners: Vec<Listener>,
    rule: &ForwardRule,
    node: Arc<dyn ProxyNode>,
    mut log: FailureLog,
) -> Boxed<()> {
    let router = rule.peer;
    let audience = rule.ends.audience;
    Box::pin(async move {
        proxy::serve(listeners, router, audience, node, &mut |refusal| log.report(&refusal)).await;
    })
}

impl FailureLog {
    /// Logs a failure, unless one was logged within `FAILURE_LOG_INTERVAL`.
    fn report(&mut self, why: &TunnelError) {
        if self.last_logged.is_none_or(|at| at.elapsed() >= FAILURE_LOG_INTERVAL) {
            logs::warn!("{}: {why}", self.subject);
            self.last_logged = Some(Instant::now());
        }
    }
}
