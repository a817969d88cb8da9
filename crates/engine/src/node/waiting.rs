//! Waits for whatever next wakes the node's loop: an event of a subsystem, a command, or a timeout.

use std::{
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Instant,
};

use futures::{FutureExt, StreamExt};
use libp2p::{Stream, swarm::SwarmEvent};
use smol::future;
use warren_base::{accounts::Account, bell::Bell, optional::Optional};
use warren_model::features;
use warren_net::internal::{nat, protocols::Caller};
use warren_peers::{
    Event,
    paths::{self, Paths},
    relay_services::ServiceRequest,
};
use warren_tunnels::Tunnels;

use super::{
    Node,
    behaviour::BehaviourEvent,
    device_list,
    pings::{Ping, Pings},
    reload, rooms,
    throttling::{self, Throttling},
};
use crate::{
    api::{self, Command, Queued, Request, SnapshotRequest, TunnelCommand, internal::InternalRequest},
    pairing::Pairing,
};

/// One unit of work for the node's loop.
pub(super) enum LoopEvent {
    Swarm(Box<SwarmEvent<BehaviourEvent>>),
    /// A command of a client.
    Request(Request),
    /// A request that is not a public command, and the number of the client that it belongs to.
    Internal(InternalRequest, u32),
    /// An event of the connection manager.
    Connection(Event),
    /// An event of the search for other network paths to a peer.
    Path(paths::Event),
    /// The configuration file was read again.
    Reread(reload::Reread),
    /// An event of NAT traversal.
    Traversal(nat::Event),
    /// An event of the rooms, or of a subsystem that stands on them.
    Rooms(rooms::OptionalEvent),
    /// A client's ping was answered, or has timed out.
    Ping(Box<Ping>),
    /// A peer asks for its permissions, or peers have answered this node.
    PermissionQuery(device_list::Event),
    /// A peer asks this relay for the IP addresses at the other ends of its circuits.
    Attestation(Caller, Stream),
    /// A request to this relay's rendezvous point, or for an AutoNAT dial-back.
    Service(ServiceRequest),
    /// A circuit through this relay, or one of this node, is throttled.
    Throttling(throttling::Event),
    /// A peer has opened a stream for forwarded ports.
    Tunnel(Caller, Box<Stream>),
    Pairing(crate::pairing::Event),
    /// An event of the search for peers in the mainline DHT.
    Meeting(warren_peers::meeting::Event),
    /// An event of Kademlia.
    Dht(super::dht::Event),
    /// A frontend asks for the current values of the metrics.
    Snapshot(SnapshotRequest),
    /// A timeout has expired, or a reader of events wants more. There is nothing to handle: the poll of the
    /// subsystems, which follows every event, does the work.
    Timer,
}

impl LoopEvent {
    /// Returns the account to which the allocations for this event are charged. Accounts attribute the node's
    /// memory to its subsystems.
    pub(super) fn account(&self) -> Account {
        match self {
            LoopEvent::Swarm(_) | LoopEvent::Connection(_) | LoopEvent::Path(_) => Account::Connections,
            LoopEvent::Traversal(_) | LoopEvent::Attestation(..) => Account::Nat,
            LoopEvent::Rooms(_) => Account::Rooms,
            LoopEvent::Tunnel(..) => Account::Tunnels,
            LoopEvent::Meeting(_) | LoopEvent::Service(_) | LoopEvent::Dht(_) => Account::Discovery,
            _ => Account::Node,
        }
    }

    /// Whether the event only asks which peer a name means.
    pub(super) fn is_lookup(&self) -> bool {
        matches!(
            self,
            LoopEvent::Request(Request { command: Command::Tunnel(TunnelCommand::Resolve(_)), .. })
        )
    }
}

/// Records which sources of events have been woken, so that the loop polls only those. A command thus does not
/// make the loop poll the network, nor a message from the network all subsystems.
#[derive(Default)]
pub(super) struct Wakers {
    swarm: Bell,
    subsystems: Bell,
}

/// Polls `future` once, since the loop's last turn may have given it work, and after that only when it has
/// been woken.
fn when_woken<T>(bell: &Bell, mut future: Pin<&mut dyn Future<Output = T>>) -> impl Future<Output = T> {
    bell.keep_ready();
    future::poll_fn(move |cx| {
        ready!(bell.poll(cx));
        future.as_mut().poll(&mut Context::from_waker(&bell.waker))
    })
}

/// Waits for an event of the rooms. Never completes in a build without them.
fn of_rooms(event: Option<impl Future<Output = rooms::Event>>) -> impl Future<Output = LoopEvent> {
    features::next_of_rooms(event).map(|mut event| LoopEvent::Rooms(Optional::new(|| event.take())))
}

impl Node {
    /// Waits for the next event. Returns `None` if the node was asked to stop, or if no handle is left.
    pub(super) async fn next(&mut self) -> Option<LoopEvent> {
        let due = self.next_timeout();
        let Self { swarm, api, timer, wakers, .. } = self;
        timer.set(due);
        // While a message waits for a slow peer or disk, `recv` holds back further messages, and all requests
        // of the latest sender.
        let is_blocked = self.rooms.get().is_some_and(|rooms| rooms.is_blocked());
        let inbox = &mut api.inbox;
        let swarm = pin!(async {
            Some(LoopEvent::Swarm(Box::new(Account::Transport.charging(swarm.select_next_some()).await)))
        });
        let request = async {
            Some(match inbox.requests.recv(is_blocked).await? {
                Queued::Command(request) => LoopEvent::Request(request),
                Queued::Internal(request, client) => LoopEvent::Internal(request, client),
            })
        };
        let (attestation, service) = self.relaying.next();
        let (pulse, rooms, leaves) = match self.rooms.get_mut().map(|rooms| rooms.next()) {
            Some((pulse, rooms, leaves)) => (Some(pulse), Some(rooms), Some(leaves)),
            None => (None, None, None),
        };
        // In the order of priority: the first future that is ready wins.
        let mut sources: [(Account, Pin<&mut dyn Future<Output = LoopEvent>>); _] = [
            (Account::Node, pin!(of_rooms(pulse))),
            (Account::Connections, pin!(self.connections.next().map(LoopEvent::Connection))),
            (Account::Connections, pin!(self.paths.next(Paths::next).map(LoopEvent::Path))),
            (Account::Node, pin!(self.pings.next(Pings::next).map(LoopEvent::Ping))),
            (Account::Node, pin!(self.reloads.read().map(LoopEvent::Reread))),
            (Account::Nat, pin!(self.traversal.next().map(LoopEvent::Traversal))),
            (Account::Rooms, pin!(of_rooms(rooms))),
            (Account::Nat, pin!(attestation.map(|(caller, stream)| LoopEvent::Attestation(caller, stream)))),
            (Account::Node, pin!(api::next_snapshot_request(&inbox.snapshots).map(LoopEvent::Snapshot))),
            (
                Account::Tunnels,
                pin!(
                    self.tunnels
                        .next(Tunnels::next)
                        .map(|(caller, stream)| LoopEvent::Tunnel(caller, stream))
                ),
            ),
            (Account::Node, pin!(self.pairings.next().map(LoopEvent::Pairing))),
            (Account::Discovery, pin!(self.meeting.next().map(LoopEvent::Meeting))),
            (Account::Node, pin!(api.event_bus.wait_for_demand().map(|()| LoopEvent::Timer))),
            (Account::Rooms, pin!(of_rooms(leaves))),
            // These four come late, because strangers can keep them busy.
            (Account::Node, pin!(self.device_list.next().map(LoopEvent::PermissionQuery))),
            (Account::Node, pin!(self.throttling.next(Throttling::next).map(LoopEvent::Throttling))),
            (Account::Discovery, pin!(service.map(LoopEvent::Service))),
            (Account::Discovery, pin!(self.dht.next().map(LoopEvent::Dht))),
            // The timer comes last. Every event is followed by a poll, which also does the overdue work.
            (Account::Node, pin!(timer.fired().map(|()| LoopEvent::Timer))),
        ];
        let subsystems = pin!(future::poll_fn(|cx| {
            let _entered = Account::Node.enter();
            let mut polls = sources.iter_mut().map(|(account, source)| {
                account.switch();
                source.as_mut().poll(cx)
            });
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending).map(Some)
        }));
        let swarm = when_woken(&wakers.swarm, swarm);
        let subsystems = when_woken(&wakers.subsystems, subsystems);
        let stop = async {
            // A closed channel stops the node just as a message does.
            let _ = inbox.stop.recv().await;
            None
        };
        // A race picks at random among the futures that are ready, so that neither the frontends nor the
        // network starve.
        future::or(stop, future::race(swarm, future::race(request, subsystems))).await
    }

    /// Returns the earliest time at which a subsystem has work to do. A node that is only a leaf looks for no
    /// peers, so the DHT's timeout does not count there.
    fn next_timeout(&self) -> Option<Instant> {
        let all = [
            self.listening.next_timeout(),
            self.connections.next_timeout(),
            self.rooms.get().and_then(|rooms| rooms.next_timeout()),
            self.paths.get().and_then(Paths::next_timeout),
            self.traversal.next_timeout(),
            if self.is_only_leaf() { None } else { self.dht.next_timeout() },
            self.tunnels.get().and_then(Tunnels::next_timeout),
            self.meeting.next_timeout(),
            self.contacts.next_timeout(),
            self.api.review.next_timeout(&self.api.faults),
            self.pairings.protocol().and_then(Pairing::next_timeout),
        ];
        all.into_iter().flatten().min()
    }
}
