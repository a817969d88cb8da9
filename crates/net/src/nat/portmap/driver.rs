//! The task behind a [`PortMapper`](super::PortMapper). It looks up the default gateways, watches for route
//! changes, and runs a [`GatewayCore`] for each IP family whose gateway may map ports.
//!
//! A link is one gateway's [`GatewayCore`] together with its sockets.

mod link;

use std::{
    io,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use futures::{
    FutureExt, StreamExt,
    future::poll_fn,
    stream::{self, BoxStream},
};
use rustix::time::{ClockId, clock_gettime};
use warren_base::{delay::Delay, logs, timeout::timeout};

use self::link::GatewayLink;
use super::{
    Command, Config, Event, Method, RequestedMapping,
    core::GatewayCore,
    pcp::Secret,
    route::{Route, routes},
    spacing::Spacing,
};
use crate::{nat::limits, transport::netlink::routes::Changes};

pub(super) struct Driver {
    config: Config,
    /// The secret from which the nonces of PCP requests are derived.
    secret: Secret,
    /// The lists of ports to map. When this stream ends, all mappings are released.
    wanted_lists: BoxStream<'static, Vec<RequestedMapping>>,
    commands: BoxStream<'static, Box<Command>>,
    events: Sender<Box<Event>>,
    /// The latest list from `wanted_lists`.
    wanted: Vec<RequestedMapping>,
    /// The subscription to route changes. `None` while a lookup is scheduled, so that further changes cost
    /// nothing until then.
    route_changes: Option<Changes>,
    /// When to look up the gateway.
    lookup_due: Option<Instant>,
    /// The earliest time for the next lookup.
    earliest_lookup: Instant,
    /// Spaces out lookups while the gateway keeps changing.
    gateway_changes: Spacing,
    /// The latest routes of IPv4 and IPv6.
    routes: [Option<Route>; 2],
    /// The state machine and sockets for the gateways of IPv4 and IPv6.
    links: [Option<GatewayLink>; 2],
    timer: Delay,
}

/// An event that wakes the driver.
enum Input {
    SetWanted(Vec<RequestedMapping>),
    Stop,
    Command(Command),
    RoutesChanged,
    /// A link has handled a packet, or the result of a UPnP operation.
    LinkReady,
    /// The timer has fired.
    Due,
}

impl Driver {
    pub(super) fn new(
        config: Config,
        secret: Option<Secret>,
        wanted_lists: Receiver<Vec<RequestedMapping>>,
        commands: Receiver<Box<Command>>,
        events: Sender<Box<Event>>,
    ) -> Self {
        let now = Instant::now();
        let mut random = Secret::default();
        rng().fill(&mut random);
        Self {
            config,
            secret: secret.unwrap_or(random),
            wanted_lists: Box::pin(stream::unfold(wanted_lists, |wanted_lists| async move {
                let wanted = wanted_lists.recv().await.ok()?;
                Some((wanted, wanted_lists))
            })),
            commands: commands.boxed(),
            events,
            wanted: Vec::new(),
            route_changes: None,
            lookup_due: Some(now),
            earliest_lookup: now,
            gateway_changes: Spacing::new(limits::PORTMAP_MOVES),
            routes: [None, None],
            links: [None, None],
            timer: Delay::never(),
        }
    }

    pub(super) async fn run(mut self) {
        let mut inputs = 0;
        loop {
            if !self.flush().await {
                break;
            }
            self.timer.set(self.next_timeout());
            match poll_fn(|cx| self.poll(cx)).await {
                Input::SetWanted(wanted) => {
                    self.wanted = wanted;
                    for link in self.links.iter_mut().flatten() {
                        link.core.set_wanted(&self.wanted, Instant::now());
                    }
                }
                Input::Stop => break,
                Input::Command(Command::Check(suspicion)) => {
                    for link in self.links.iter_mut().flatten() {
                        link.core.handle_suspicion(suspicion, Instant::now());
                    }
                }
                Input::Command(Command::Restart) => {
                    self.routes = [None, None];
                    self.lookup_due = Some(self.earliest_lookup.max(Instant::now()));
                }
                Input::RoutesChanged => {
                    self.route_changes = None;
                    // Later changes do not postpone the lookup, since they may never stop.
                    self.lookup_due = Some(self.earliest_lookup.max(Instant::now() + limits::PORTMAP_SETTLE));
                }
                Input::LinkReady => {}
                Input::Due => self.handle_timeout().await,
            }
            inputs += 1;
            if inputs % limits::PORTMAP_TURNS == 0 {
                smol::future::yield_now().await;
            }
        }
        if timeout(limits::PORTMAP_RELEASE, self.release()).await.is_none() {
            logs::info!(
                "the gateway does not release the mapped ports; they stay open until their leases end"
            );
        }
    }

    /// Executes the cores' actions, and forwards their events. Returns `false` if the event receiver was
    /// dropped.
    async fn flush(&mut self) -> bool {
        for link in self.links.iter_mut().flatten() {
            for event in link.run_actions() {
                if self.events.send(Box::new(event)).await.is_err() {
                    return false;
                }
            }
        }
        true
    }

    fn next_timeout(&self) -> Option<Instant> {
        let links = self.links.iter().flatten().filter_map(|link| link.core.timeout());
        links.chain(self.lookup_due).min()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Input> {
        if let Poll::Ready(wanted) = self.wanted_lists.poll_next_unpin(cx) {
            return Poll::Ready(wanted.map_or(Input::Stop, Input::SetWanted));
        }
        if let Poll::Ready(Some(command)) = self.commands.poll_next_unpin(cx) {
            return Poll::Ready(Input::Command(*command));
        }
        if self.poll_links(cx).is_ready() {
            return Poll::Ready(Input::LinkReady);
        }
        if let Some(route_changes) = &mut self.route_changes
            && let Poll::Ready(result) = route_changes.poll(cx)
        {
            if let Err(error) = result {
                logs::debug!("changes of routes: {error}");
            }
            return Poll::Ready(Input::RoutesChanged);
        }
        self.timer.poll_unpin(cx).map(|()| Input::Due)
    }

    fn poll_links(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for link in self.links.iter_mut().flatten() {
            if link.poll(cx).is_ready() {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }

    async fn handle_timeout(&mut self) {
        let now = Instant::now();
        for link in self.links.iter_mut().flatten() {
            link.core.handle_timeout(now);
        }
        if self.lookup_due.is_some_and(|at| at <= now) {
            self.look_up(now).await;
        }
    }

    /// Looks up the gateways, and subscribes to route changes.
    async fn look_up(&mut self, now: Instant) {
        let processor_time_before = processor_time();
        // Subscribe first, so that no change after the lookup is missed.
        let route_changes = Changes::new().inspect_err(|error| logs::debug!("changes of routes: {error}"));
        let routes = routes().inspect_err(|error| logs::warn!("cannot look up the gateway: {error}"));
        let lookup_cost = processor_time().saturating_sub(processor_time_before);
        // Allow no further lookup for `PORTMAP_LOOKUP_REST` times the processor time that this one took, so
        // that a huge routing table which keeps changing cannot occupy the processor.
        self.earliest_lookup = now + lookup_cost * limits::PORTMAP_LOOKUP_REST;
        let is_complete = route_changes.is_ok() && routes.is_ok();
        self.lookup_due = (!is_complete).then(|| now + limits::PORTMAP_PAUSE);
        self.route_changes = route_changes.ok();
        if let Ok(routes) = routes {
            self.on_routes(routes).await;
        }
    }

    /// Replaces the link of each IP family whose route has changed.
    async fn on_routes(&mut self, routes: [Route; 2]) {
        for (index, route) in routes.into_iter().enumerate() {
            if self.routes[index] == Some(route) {
                continue;
            }
            self.routes[index] = Some(route);
            self.earliest_lookup = self.earliest_lookup.max(self.gateway_changes.schedule(Instant::now()));
            let mut events = Vec::new();
            if let Some(link) = self.links[index].take() {
                events.extend(link.core.abandon());
            }
            match self.connect(&route) {
                Ok(Some(link)) => self.links[index] = Some(link),
                Ok(None) => events.push(Event::Report(route.report())),
                Err(error) => {
                    logs::warn!("cannot open a socket to the gateway {:?}: {error}", route.gateway);
                    self.routes[index] = None;
                    self.lookup_due = Some(Instant::now() + limits::PORTMAP_PAUSE);
                }
            }
            for event in events {
                // `flush` notices a dropped receiver.
                let _ = self.events.send(Box::new(event)).await;
            }
        }
    }

    /// Creates the link to a route's gateway. Returns `None` if no mapping is needed or allowed there.
    fn connect(&self, route: &Route) -> io::Result<Option<GatewayLink>> {
        let Some((gateway, own)) = route.gateway_to_ask() else { return Ok(None) };
        // IPv6 has no NAT-PMP.
        let methods = self.config.methods.iter().copied();
        let methods: Vec<_> = methods.filter(|method| own.is_ipv4() || *method != Method::NatPmp).collect();
        let needs_disabled_pinholes = own.is_ipv6() && !self.config.pinholes;
        if methods.is_empty() || needs_disabled_pinholes {
            return Ok(None);
        }
        let lease = u32::try_from(self.config.lease.as_secs()).unwrap_or(u32::MAX);
        let mut core = GatewayCore::new(methods, lease, gateway.ip(), own, self.secret, rng());
        core.set_wanted(&self.wanted, Instant::now());
        GatewayLink::new(core, gateway, own, route.interface).map(Some)
    }

    /// Deletes all mappings, and waits until the gateways have confirmed that or timed out.
    async fn release(&mut self) {
        self.lookup_due = None;
        for link in self.links.iter_mut().flatten() {
            link.core.set_wanted(&[], Instant::now());
        }
        loop {
            for link in self.links.iter_mut().flatten() {
                // The events are not needed any more.
                link.run_actions();
            }
            if self.links.iter().flatten().all(|link| link.core.is_released()) {
                return;
            }
            self.timer.set(self.next_timeout());
            let is_timeout = poll_fn(|cx| match self.poll_links(cx) {
                Poll::Ready(()) => Poll::Ready(false),
                Poll::Pending => self.timer.poll_unpin(cx).map(|()| true),
            });
            if is_timeout.await {
                let now = Instant::now();
                for link in self.links.iter_mut().flatten() {
                    link.core.handle_timeout(now);
                }
            }
        }
    }
}

/// Returns a generator with a seed from the kernel, by way of [`RandomState`](std::hash::RandomState). Other
/// hosts in the local network must not be able to guess nonces, and fastrand's own seed is only the time and
/// a thread number.
fn rng() -> fastrand::Rng {
    use std::hash::{BuildHasher, Hasher, RandomState};
    fastrand::Rng::with_seed(RandomState::new().build_hasher().finish())
}

/// The processor time of this thread so far.
fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
