//! The task that runs the STUN client and server: it provides their sockets and timers, and resolves the
//! names of servers.
//!
//! [`new`] returns the task as a future to spawn, and a [`Handle`] for sending commands and receiving events.
//!
//! Named servers are those that the user configured.

mod alternates;
mod findings;
mod named;
mod targets;

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::Poll,
    time::Instant,
};

use futures::{
    FutureExt,
    future::{BoxFuture, pending, poll_fn},
};
use libp2p::swarm::ConnectionId;
use smol::future::{or, race};
use warren_base::{delay::Delay, logs, mutex::Mutex, random};

pub use self::named::NamedServers;
use self::{
    findings::Findings,
    targets::{Lookup, Unresponsive},
};
use super::{
    Family, ServerName,
    client::{Client, ClientCounters, Depth, Event as ClientEvent, Target},
    rate::ConnectedHosts,
    schedule::Schedule,
    server::{Server, ServerCounters, ServerSocket},
    verdict::Verdict,
};
use crate::{
    limits::STUN_TURNS,
    nat::{limits, report::StunCounts},
    transport::{
        dns,
        quic::{Datagram, Datagrams, SideSocket},
    },
};

/// Configuration of the STUN driver.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The servers to query. Only the first [`limits::STUN_SERVER_NAMES`] are used. Without any, there are no
    /// checks.
    pub servers: Vec<ServerName>,
    /// How many of the first `servers` the user configured. A failure of one of these is logged as a warning.
    pub named: usize,
    /// The STUN server of this node, if it has one.
    pub serve: Option<Serve>,
    /// How names are resolved.
    pub dns: dns::Config,
}

/// Configuration of this node's STUN server.
#[derive(Clone, Debug, Default)]
pub struct Serve {
    /// Alternate addresses of the server, for behaviour discovery: another port and, if there is another IP address,
    /// both ports of that address. Each one gets a socket of its own.
    pub beside: Vec<SocketAddr>,
    /// The external addresses of sockets that are bound to a wildcard or behind a NAT, as (bound, external).
    pub seen: Vec<(SocketAddr, SocketAddr)>,
}

/// A result that the driver reports to the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The external address of this node, if it is the same for all destinations.
    External { addr: SocketAddr, family: Family },
    /// This is no longer the external address.
    Expired { addr: SocketAddr, family: Family },
    /// The behaviour of the NAT. Reported when it differs from the previous verdict, or was requested.
    Verdict(Box<Verdict>),
}

/// The counters of client and server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub client: ClientCounters,
    pub server: ServerCounters,
}

impl Counters {
    /// Returns the counters that frontends display.
    pub fn summary(&self) -> StunCounts {
        let Counters { client, server } = self;
        let dropped = [
            client.malformed,
            client.fingerprint,
            client.unmatched,
            client.stranger,
            client.not_understood,
            client.errors,
        ];
        StunCounts {
            checks: client.checks,
            dropped: dropped.into_iter().fold(0, u32::wrapping_add),
            answered: server.answered,
            refused: server.refused,
            rationed: server.rationed,
            ignored: server.ignored,
        }
    }
}

/// Why the driver cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the system has no random numbers")]
    Random,
}

/// Sends commands to the driver and receives its events. Dropping the handle stops the driver.
#[derive(Debug)]
pub struct Handle {
    commands: async_channel::Sender<DriverCommand>,
    /// The driver's events. A slow reader gets only the latest verdicts and addresses.
    pub events: async_channel::Receiver<Event>,
    /// The local addresses of the server's alternate sockets at the start.
    pub alternates: Vec<SocketAddr>,
    /// The health of the configured servers.
    pub named: NamedServers,
    /// The hosts with a connected peer, shared with the server if there is one.
    connected: Option<ConnectedHosts>,
    new_servers: NewServers,
}

/// The latest arguments of [`Handle::set_servers`], until the driver applies them. They bypass the command
/// queue, which drops commands when it is full.
type NewServers = Arc<Mutex<Option<(Vec<ServerName>, usize)>>>;

#[derive(Debug)]
enum DriverCommand {
    AddressesChanged,
    /// See [`Handle::request_fresh`].
    Fresh,
    /// Wakes the driver for [`NewServers`]. Any other command does that, too.
    Servers,
    Counters(async_channel::Sender<Box<Counters>>),
}

impl Handle {
    /// Reports that this node's addresses or sockets have changed, so that all results may be outdated.
    pub fn addresses_changed(&self) {
        self.send(DriverCommand::AddressesChanged);
    }

    /// Reports that a connection to a host has opened or closed. The server grants connected hosts a higher
    /// rate.
    pub fn on_connection(&self, id: ConnectionId, ip: IpAddr, is_open: bool) {
        match &self.connected {
            Some(connected) if is_open => connected.add(id, ip),
            Some(connected) => connected.remove(id),
            None => {}
        }
    }

    /// Requests a verdict, and for [`limits::STUN_REQUEST_TTL`] repeats the checks often enough that the
    /// observed ports do not become stale. Call this shortly before using the external ports.
    pub fn request_fresh(&self) {
        self.send(DriverCommand::Fresh);
    }

    /// Replaces the list of servers. The first `named` ones are those that the user configured.
    pub fn set_servers(&self, servers: Vec<ServerName>, named: usize) {
        *self.new_servers.lock() = Some((servers, named));
        self.send(DriverCommand::Servers);
    }

    /// Fetches the counters. Resolves to `None` if the driver has stopped.
    pub fn counters(&self) -> impl Future<Output = Option<Counters>> + Send + use<> {
        let (sender, receiver) = async_channel::bounded(1);
        let commands = self.commands.clone();
        async move {
            commands.send(DriverCommand::Counters(sender)).await.ok()?;
            receiver.recv().await.ok().map(|counters| *counters)
        }
    }

    fn send(&self, command: DriverCommand) {
        // If the queue is full, a check is about to begin anyway.
        let _ = self.commands.try_send(command);
    }
}

/// Creates client and server for the sockets of `datagrams`. The caller spawns the future, which runs until the handle
/// is dropped.
///
/// # Errors
/// If the system has no random numbers.
pub fn new(datagrams: Datagrams, config: Config) -> Result<(impl Future<Output = ()> + Send, Handle), Error> {
    let seed = random::bytes().map_err(|_| Error::Random)?;
    let (command_sender, commands) = async_channel::bounded(limits::STUN_COMMANDS);
    let (event_sender, events) = async_channel::bounded(limits::STUN_EVENT_QUEUE);
    let now = Instant::now();
    let mut driver = StunDriver {
        client: Client::new(seed),
        server: config.serve.is_some().then(|| Server::new(now)),
        schedule: Schedule::new(now),
        findings: Family::ALL.map(|family| Findings::new(family, datagrams.uplinks().clone())),
        depth: Depth::Full,
        unresponsive: Unresponsive::default(),
        resolving: None,
        datagrams,
        alternates: Vec::new(),
        commands,
        new_servers: NewServers::default(),
        event_sender,
        named: NamedServers::default(),
        config,
    };
    driver.set_named(now);
    driver.set_sockets();
    let alternates = driver.alternates.iter().map(SideSocket::local).collect();
    let named = driver.named.clone();
    let connected = driver.server.as_ref().map(Server::connected);
    let new_servers = driver.new_servers.clone();
    Ok((driver.run(), Handle { commands: command_sender, events, alternates, named, connected, new_servers }))
}

struct StunDriver {
    client: Client,
    server: Option<Server>,
    /// Decides when the next check begins.
    schedule: Schedule,
    /// The results of each family, indexed by [`Family`].
    findings: [Findings; 2],
    /// The depth of the latest check.
    depth: Depth,
    /// The servers that failed recently, which are tried last.
    unresponsive: Unresponsive,
    /// The resolution of the servers' names, and the depth of the check that follows it.
    resolving: Option<(Depth, BoxFuture<'static, Vec<Lookup>>)>,
    /// Sends and receives STUN datagrams on QUIC's listening sockets.
    datagrams: Datagrams,
    /// The server's sockets other than those of QUIC.
    alternates: Vec<SideSocket>,
    commands: async_channel::Receiver<DriverCommand>,
    new_servers: NewServers,
    event_sender: async_channel::Sender<Event>,
    named: NamedServers,
    config: Config,
}

/// An event that wakes the driver.
enum Input {
    /// A datagram from QUIC's sockets, or `None` if QUIC has shut down.
    Datagram(Option<Datagram>),
    /// A datagram from one of the server's alternate sockets.
    Alternate(Datagram),
    /// A command, or `None` if the handle was dropped.
    Command(Option<DriverCommand>),
    Resolved(Depth, Vec<Lookup>),
    /// A timer has fired, or a survey has finished.
    Due,
}

impl StunDriver {
    /// Handles one input at a time, and then everything that follows from it.
    async fn run(mut self) {
        for turn in 1_usize.. {
            let input = self.next().await;
            let now = Instant::now();
            match input {
                Input::Datagram(Some(datagram)) => {
                    if !self.client.handle_input(datagram.from, &datagram.bytes, now) {
                        self.serve(&datagram, now);
                    }
                }
                Input::Alternate(datagram) => self.serve(&datagram, now),
                Input::Command(Some(command)) => self.on_command(command, now),
                Input::Resolved(depth, lookups) => self.begin_check(&lookups, depth, now),
                Input::Due => {}
                Input::Datagram(None) | Input::Command(None) => return,
            }
            // This runs after every input, so that a flood of datagrams does not delay timeouts.
            self.client.handle_timeout(now);
            if self.schedule.due().is_some_and(|due| due <= now) {
                self.begin_resolving(now);
            }
            self.process_client_output(now);
            self.named.set_due(self.schedule.due());
            if !self.report() {
                return;
            }
            if turn % STUN_TURNS == 0 {
                smol::future::yield_now().await;
            }
        }
    }

    async fn next(&mut self) -> Input {
        let StunDriver { datagrams, alternates, commands, resolving, client, schedule, findings, .. } = self;
        let due = client.poll_timeout().into_iter().chain(schedule.due()).min();
        let received = async { Input::Datagram(datagrams.recv().await) };
        let command = async { Input::Command(commands.recv().await.ok()) };
        let others = poll_fn(|cx| match (alternates::poll(alternates, cx), &mut *resolving) {
            (Poll::Ready(datagram), _) => Poll::Ready(Input::Alternate(datagram)),
            (Poll::Pending, Some((depth, resolving))) => {
                resolving.poll_unpin(cx).map(|servers| Input::Resolved(*depth, servers))
            }
            (Poll::Pending, None) => Poll::Pending,
        });
        let timer = async {
            match due {
                Some(due) => Delay::new(due.saturating_duration_since(Instant::now())).await,
                None => pending().await,
            }
            Input::Due
        };
        let surveyed = poll_fn(|cx| findings[Family::V4 as usize].poll_survey(cx).map(|()| Input::Due));
        or(command, or(surveyed, or(race(received, others), timer))).await
    }

    fn on_command(&mut self, command: DriverCommand, now: Instant) {
        let new_servers = self.new_servers.lock().take();
        if let Some((servers, named)) = new_servers {
            self.config.servers = servers;
            self.config.named = named;
            self.set_named(now);
            self.schedule.on_change(now);
        }
        match command {
            DriverCommand::AddressesChanged => {
                self.set_sockets();
                self.schedule.on_moved(now);
            }
            DriverCommand::Servers => {}
            DriverCommand::Fresh => {
                self.schedule.request_fresh(now);
                for findings in &mut self.findings {
                    findings.report_again(now);
                }
            }
            // The caller may no longer wait for the counters.
            DriverCommand::Counters(sender) => drop(sender.try_send(Box::new(Counters {
                client: self.client.counters(),
                server: self.server.as_ref().map(Server::counters).unwrap_or_default(),
            }))),
        }
    }

    /// Starts resolving the servers' names. [`Self::begin_check`] continues with the result.
    fn begin_resolving(&mut self, now: Instant) {
        if self.config.servers.is_empty() || self.datagrams.local_addrs().is_empty() {
            // Pause until a command reports servers or sockets.
            self.schedule.pause();
            return;
        }
        let depth = self.schedule.begin(now, fastrand::f64());
        self.resolving = Some((depth, targets::resolve(&self.config)));
    }

    /// Starts a check of both families with the resolved servers.
    fn begin_check(&mut self, lookups: &[Lookup], depth: Depth, now: Instant) {
        self.resolving = None;
        self.named.on_check(lookups, now);
        // A server for which this node has no socket or no route is left out.
        let usable = targets::in_order(lookups).into_iter().filter_map(|server| {
            let bound = self.datagrams.local_for(server)?;
            let local = targets::local_addr(bound, server, self.datagrams.uplinks())?;
            Some(Target { server, local })
        });
        let mut servers: Vec<Target> = usable.collect();
        self.unresponsive.sort_last(&mut servers);
        self.depth = depth;
        // If the NAT may use one external port for all destinations (endpoint-independent mapping), the
        // client skips tests that could change that port.
        self.client.keeps_port = self.findings[Family::V4 as usize].may_be_independent();
        logs::debug!("checking the NAT with {} STUN servers: {depth:?}", servers.len());
        for family in Family::ALL {
            let has_server = servers.iter().any(|target| Family::of(target.server) == family);
            self.findings[family as usize].begin(has_server, now);
            self.client.check(family, &servers, depth, now);
        }
    }

    /// Opens the alternate sockets that are still missing, since this machine may have acquired their
    /// addresses by now. Without them, the server only reports external addresses.
    fn open_alternates(&mut self) {
        let all = self.config.serve.iter().flat_map(|serve| &serve.beside).take(limits::STUN_SOCKETS);
        for addr in all {
            // An address with port 0 gets any port, and so equals no socket's address. It is opened only
            // while there is no alternate socket.
            let is_open = |socket: &SideSocket| socket.local() == *addr || addr.port() == 0;
            if self.alternates.iter().any(is_open) {
                continue;
            }
            match SideSocket::with_uplinks(*addr, self.datagrams.uplinks()) {
                Ok(socket) => self.alternates.push(socket),
                Err(e) => logs::info!(
                    "the STUN server runs without {addr}, so clients cannot find out their NAT's mapping and filtering: {e}"
                ),
            }
        }
    }

    /// Updates the server's list of sockets.
    fn set_sockets(&mut self) {
        self.open_alternates();
        let Some(server) = &mut self.server else { return };
        let external_addrs = self.config.serve.iter().flat_map(|serve| &serve.seen);
        let bound_addrs =
            self.datagrams.local_addrs().into_iter().chain(self.alternates.iter().map(SideSocket::local));
        let socket_at = |bound: SocketAddr| match external_addrs.clone().find(|(other, _)| *other == bound) {
            Some((_, external)) => ServerSocket { bound, external: Some(*external) },
            None => ServerSocket::bound(bound),
        };
        server.set_sockets(bound_addrs.map(socket_at));
    }

    /// Passes a datagram to the server, and sends the response.
    fn serve(&mut self, datagram: &Datagram, now: Instant) {
        let Some(server) = &mut self.server else { return };
        let to = SocketAddr::new(datagram.local_ip.unwrap_or(datagram.to.ip()), datagram.to.port());
        let Some(reply) = server.handle(datagram.from, to, &datagram.bytes, now) else { return };
        let sent = match self.alternates.iter().find(|socket| socket.local() == reply.from) {
            Some(socket) => socket.respond(datagram, &reply.bytes),
            None => self.datagrams.respond(datagram, reply.from, &reply.bytes),
        };
        if let Err(error) = sent {
            logs::debug!("cannot send a STUN response to {}: {error}", reply.to);
        }
    }

    /// Sends all datagrams and handles all events of the client.
    fn process_client_output(&mut self, now: Instant) {
        while let Some(transmit) = self.client.poll_transmit() {
            // A failure needs no handling: the client retransmits the request.
            if let Err(error) = self.datagrams.send_to(&transmit.bytes, transmit.to) {
                logs::debug!("cannot send a STUN request to {}: {error}", transmit.to);
            }
        }
        while let Some(client_event) = self.client.poll_event() {
            match client_event {
                ClientEvent::Observed(observation) => {
                    self.unresponsive.forget(observation.server);
                    self.named.on_result(observation.server, None, now);
                    self.findings[Family::of(observation.server) as usize].observe(observation, now);
                }
                ClientEvent::Tested(test) => {
                    self.findings[Family::of(test.server) as usize].record_filter_test(test)
                }
                ClientEvent::Failed { server, cause } => {
                    let is_named = self.named.on_result(server, Some(cause), now);
                    let should_warn = self.unresponsive.remember(server) && is_named;
                    let level = if should_warn { log::Level::Warn } else { log::Level::Debug };
                    logs::at!(level, "STUN server {server} {cause}");
                }
                ClientEvent::Settled(family) | ClientEvent::Done(family) => {
                    self.conclude(family, matches!(client_event, ClientEvent::Done(_)), now);
                }
            }
        }
    }

    /// Updates the list of configured servers whose health is tracked.
    fn set_named(&self, now: Instant) {
        let Config { servers, named, .. } = &self.config;
        self.named.set(servers.get(..*named).unwrap_or(servers), now);
    }

    /// Derives the verdict for an IP family, and schedules the next check. With `is_done`, the check has
    /// ended. Otherwise it has only settled: its results suffice, but some servers may still respond.
    fn conclude(&mut self, family: Family, is_done: bool, now: Instant) {
        let is_requested = self.schedule.needs_fresh(now);
        let findings = &mut self.findings[family as usize];
        findings.set_alternate(self.client.alternate(family), self.client.withheld(family).is_some());
        let conclusion = findings.conclude(is_done, is_requested, now);
        if conclusion.is_another_nat {
            // The machine is behind a new NAT, which has no state for the addresses contacted so far. So
            // another check can test the filtering, if this one could not.
            self.client.forget_contacted();
            if conclusion.has_lost_filtering {
                self.schedule.on_change(now);
            }
        }
        // Confirm a changed mapping with a full check, unless a full check found it.
        if conclusion.has_other_mapping && self.depth == Depth::Light {
            self.schedule.on_change(now);
        }
        // The earliest time at which observed ports become stale, or `None` if no server has responded.
        let stale_at = self.findings.iter().filter_map(Findings::fresh_until).min();
        let all_done = self.findings.iter().all(|findings| findings.is_done);
        match stale_at {
            Some(stale) => self.schedule.succeeded(stale, now),
            None if all_done => self.schedule.failed(now, fastrand::f64()),
            None => {}
        }
    }

    /// Sends the unreported results to the handle. Returns `false` if the handle was dropped.
    fn report(&mut self) -> bool {
        let StunDriver { findings, event_sender, .. } = self;
        findings.iter_mut().all(|findings| findings.report(event_sender))
    }
}

#[cfg(test)]
mod tests {
    use libp2p::identity::Keypair;

    use super::*;
    use crate::transport::quic::{DatagramKind, Transport};

    #[test]
    fn new_servers_are_applied_although_the_command_queue_is_full() {
        // The transport has no socket, so the driver neither resolves names nor sends requests.
        let (transport, _quic) = Transport::new(&Keypair::generate_ed25519()).expect("a transport");
        let datagrams = transport.datagrams(DatagramKind::Stun);
        let (driver, handle) = new(datagrams, Config::default()).expect("a driver");
        for _ in 0..limits::STUN_COMMANDS {
            handle.request_fresh();
        }
        handle.set_servers(vec!["127.0.0.1:1".parse().expect("a name")], 1);
        // The counters arrive after the driver has handled all earlier commands.
        let counters = smol::block_on(or(handle.counters(), driver.map(|()| None)));
        assert!(counters.is_some());
        assert_eq!(handle.named.report(Instant::now()).len(), 1);
    }
}
