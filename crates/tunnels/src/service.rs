//! The subsystem that owns a node's tunnels, and decides which peer may use which service.
//!
//! [`Tunnels`] spawns a [`Tunnel`] task for each peer that this node opens channels to, and for each
//! permitted peer that opens a stream. Permissions come from the grants in the configuration, and from
//! frontends that serve a service. They are reviewed while a tunnel runs.
//!
//! A channel leads to a service: a port, remote control, the metrics, or a name that a frontend serves.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::Poll,
    time::{Duration, Instant},
};

use futures::{AsyncReadExt, AsyncWriteExt, channel::mpsc};
use libp2p::{PeerId, Stream};
use smol::future::or;
use socket2::{SockAddr, Socket};
use warren_base::{flat::FlatSet, timeout::io_timeout};
use warren_model::{
    features,
    grantee::Grantee,
    naming::{Naming, Validity},
    removed,
    room_members::RoomMembers,
};
use warren_net::internal::{
    limits::STREAM_PATIENCE,
    protocols::{Caller, Protocol, StreamEvent, Streams},
    transport::{Carriers, Side},
};

use crate::{
    access_log::AccessLog,
    channel::{Call, Calls, Failure, Login, OpenChannel, Reason, Stage},
    driver::{AcceptedSockets, Tunnel, TunnelInput},
    duplex::Duplex,
    endpoint::{Initiator, Reply, TunnelEnd, receiver_of},
    error::TunnelError,
    forward_rule::ForwardRule,
    forwards::Forwards,
    limits::{self, TUNNEL_PLACES},
    link::{EXPRESS, PROTOCOL},
    permissions::{Permission, Permissions, Policy},
    refusal::refusal,
    session::{EXPIRED, REFUSAL},
    settings::{Service, TunnelConfig},
};

/// Maximum number of streams on which peers without a permission are sent a refusal at the same time. Further
/// streams are reset.
const TUNNEL_REFUSALS: usize = 8;

/// Maximum delay until a peer that has lost a permission loses its channels.
const TUNNEL_REVIEW: Duration = Duration::from_secs(1);

/// All tunnels of a node.
pub struct Tunnels {
    /// The settings for the channels that this node opens.
    initiator: Initiator,
    config: TunnelConfig,
    /// The grants in `config` that are for 127.0.0.1 only, and do not include ::1.
    ipv4_grants: Vec<(Service, Grantee)>,
    /// The peers whose permissions do not apply at present.
    suspended: FlatSet<PeerId>,
    /// The devices that `warren remove` has shut out. No channel leads to or from them.
    removed: FlatSet<PeerId>,
    /// Whether `config` lets any peer run jobs.
    has_exec_grant: bool,
    streams: Streams,
    /// The listener for the main streams of tunnels.
    protocol: Protocol<()>,
    /// The listener for express streams, on which copies of small writes overtake bulk data.
    express: Protocol<()>,
    tunnels: Vec<TunnelHandle>,
    served: Vec<ServedService>,
    forwards: Forwards,
    /// Carries UDP datagrams outside the tunnels' streams.
    carriers: Option<Arc<Carriers>>,
    /// The number of bytes that all tunnels hold.
    memory: Arc<AtomicUsize>,
    /// When to review the permissions again, because the members of private rooms may have changed.
    next_review: Option<Instant>,
    access_log: AccessLog,
}

/// The node's handle to a tunnel. Dropping it ends the tunnel.
struct TunnelHandle {
    peer: PeerId,
    is_initiator: bool,
    inputs: mpsc::Sender<TunnelInput>,
    /// Whether this node initiated the tunnel and has no channel in it. Such a tunnel may be closed in favour
    /// of one to another peer.
    is_unused: Arc<AtomicBool>,
    accepted: AcceptedSockets,
}

/// A service that a frontend provides.
struct ServedService {
    service: Service,
    /// Who may use the service.
    from: Vec<Grantee>,
    /// The peers in `from` that were given by their name in a private room. They are permitted only while
    /// they have that name.
    namings: Vec<Naming>,
    /// The frontend, which gets the socket of each call.
    calls: Arc<dyn Calls>,
}

impl ServedService {
    fn admits(&self, peer: &PeerId, rooms: &dyn RoomMembers) -> bool {
        let lacks_name = self
            .namings
            .iter()
            .any(|naming| naming.peer == *peer && rooms.validity(naming) != Validity::Holds);
        // A grant to the peer by its name is paused, but a grant to its room still applies.
        self.from
            .iter()
            .any(|grantee| rooms.includes(grantee, peer) && !(lacks_name && *grantee == Grantee::Peer(*peer)))
    }
}

/// The event that has woken [`Tunnels::next`].
enum Wakeup {
    Tunnel(StreamEvent<()>),
    Express(StreamEvent<()>),
    /// A client has connected to a forwarded port.
    Forward(OpenChannel, Reply),
}

impl Tunnels {
    /// Creates the subsystem. `side` provides the QUIC datagrams that carry UDP outside the streams.
    pub fn new(
        config: &TunnelConfig,
        local: PeerId,
        streams: &Streams,
        side: Option<&Side>,
        forwards: Forwards,
    ) -> Self {
        Tunnels {
            initiator: Initiator { local, patience: limits::TUNNEL_OPEN },
            config: config.clone(),
            ipv4_grants: Vec::new(),
            suspended: FlatSet::default(),
            removed: FlatSet::default(),
            has_exec_grant: false,
            streams: streams.clone(),
            protocol: Protocol::new(streams, PROTOCOL, TUNNEL_REFUSALS, true),
            express: Protocol::new(streams, EXPRESS, 1, true),
            tunnels: Vec::new(),
            served: Vec::new(),
            forwards,
            carriers: if features::FORWARD.is_built { side.map(Side::carriers) } else { None },
            memory: Arc::default(),
            next_review: None,
            access_log: AccessLog::default(),
        }
    }

    /// Applies a new configuration. A permission that it withdraws ends at once, also for open channels.
    pub fn set_config(
        &mut self,
        config: &TunnelConfig,
        ipv4_grants: Vec<(Service, Grantee)>,
        rooms: &dyn RoomMembers,
    ) {
        self.config = config.clone();
        self.ipv4_grants = ipv4_grants;
        self.has_exec_grant =
            features::EXEC.is_built && config.grants.iter().any(|(service, _)| service.is_exec());
        self.review(rooms);
    }

    /// Suspends all permissions of these peers, and of no others, from the next review on.
    pub fn set_suspended(&mut self, peers: FlatSet<PeerId>) {
        self.suspended = peers;
    }

    /// Sets the removed devices. Their tunnels to this node close at the next review.
    pub fn set_removed(&mut self, peers: FlatSet<PeerId>) {
        self.removed = peers;
    }

    pub fn set_forwards(&mut self, rules: &[ForwardRule]) {
        if features::FORWARD.is_built {
            self.forwards.configure(rules);
        }
    }

    /// Whether the configuration or a frontend has granted anything to exactly this grantee.
    pub fn has_grants_to(&self, grantee: &Grantee) -> bool {
        self.config.grants.iter().any(|(_, named)| named == grantee)
            || self.served.iter().any(|served| served.calls.is_used() && served.from.contains(grantee))
    }

    /// Whether any peer may run jobs.
    pub fn permits_jobs(&self) -> bool {
        self.has_exec_grant
    }

    /// Whether any peer may run jobs, and a frontend takes them.
    pub fn accepts_jobs(&self) -> bool {
        self.has_exec_grant
            && self.served.iter().any(|served| served.service.is_exec() && served.calls.is_open())
    }

    /// Returns the services that running frontends offer to exactly this grantee.
    pub fn served_to<'a>(&'a self, grantee: &'a Grantee) -> impl Iterator<Item = &'a Service> {
        let served =
            self.served.iter().filter(|served| served.calls.is_used() && served.from.contains(grantee));
        served.map(|served| &served.service)
    }

    /// Returns the number of open connections from a peer to ports and services.
    pub fn connection_count(&self, peer: &PeerId) -> usize {
        self.sockets_of(peer).len()
    }

    /// Returns the peers of whose connections a login at this machine may be one.
    pub fn peers_with_login(&self, login: Login) -> Vec<PeerId> {
        let port = |addr: std::io::Result<SockAddr>| Some(addr.ok()?.as_socket()?.port());
        // This node is the client of the login's server.
        let is_login = |socket: &Arc<Socket>| {
            port(socket.peer_addr()) == Some(login.server_port)
                && login.client_port.is_none_or(|client_port| port(socket.local_addr()) == Some(client_port))
        };
        let carriers = self
            .tunnels
            .iter()
            .filter(|tunnel| !tunnel.is_initiator && tunnel.accepted.open().iter().any(is_login));
        carriers.map(|tunnel| tunnel.peer).collect()
    }

    fn sockets_of(&self, peer: &PeerId) -> Vec<Arc<Socket>> {
        let tunnel = self.tunnels.iter().find(|tunnel| tunnel.peer == *peer && !tunnel.is_initiator);
        tunnel.map(|tunnel| tunnel.accepted.open()).unwrap_or_default()
    }

    /// Serves the forwarded ports until a peer opens a stream, which must be passed to [`Self::on_stream`].
    pub async fn next(&mut self) -> (Caller, Box<Stream>) {
        loop {
            let Self { forwards, protocol, express, .. } = self;
            let forward = poll_fn(|cx| {
                let next = if features::FORWARD.is_built { forwards.poll(cx) } else { Poll::Pending };
                next.map(|(open, reply)| Wakeup::Forward(open, reply))
            });
            // These futures must stay alive while they wait, or nothing would wake them.
            let tunnel = async { Wakeup::Tunnel(protocol.next().await) };
            let express = async { Wakeup::Express(express.next().await) };
            match or(or(tunnel, express), forward).await {
                Wakeup::Tunnel(StreamEvent::Inbound(caller, stream)) => return (caller, stream),
                // Only a permitted peer has a tunnel. If its queue is full, it does without an express
                // stream.
                Wakeup::Express(StreamEvent::Inbound(Caller { peer, .. }, stream)) => {
                    if let Some(tunnel) =
                        self.tunnels.iter_mut().find(|tunnel| tunnel.peer == peer && !tunnel.is_initiator)
                    {
                        let _ = tunnel.inputs.try_send(TunnelInput::Express(stream));
                    }
                }
                Wakeup::Tunnel(StreamEvent::Done(())) | Wakeup::Express(StreamEvent::Done(())) => {}
                Wakeup::Forward(open, reply) => {
                    match open.polled() {
                        Ok(open) => self.open(open, None, &reply),
                        Err(refusal) => reply.send(Err(refusal)),
                    }
                    smol::future::yield_now().await;
                }
            }
        }
    }

    /// Passes a peer's stream to its tunnel. A peer without any permission gets a refusal, and nothing that
    /// it sends is interpreted.
    pub fn on_stream(&mut self, caller: Caller, mut stream: Box<Stream>, rooms: &dyn RoomMembers) {
        let policy = self.policy(&caller.peer, rooms);
        if !policy.granted.0.is_empty() {
            // If there are too many tunnels, the peer tries again.
            let is_initiator = false;
            self.send_to_tunnel(caller.peer, is_initiator, TunnelInput::Policy(policy));
            self.send_to_tunnel(caller.peer, is_initiator, TunnelInput::Stream(stream));
            self.update_callers(rooms);
            return;
        }
        let has_expired = !policy.expired.0.is_empty();
        self.access_log.refused_tunnel(&policy.peer_label, has_expired, Instant::now());
        let refuse = async move {
            stream.write_all(if has_expired { &EXPIRED } else { &REFUSAL }).await?;
            stream.flush().await?;
            // A reset could overtake the refusal, so wait until the peer closes the stream. The buffer is
            // longer than the peer's hello, so the read ends only when the stream does.
            stream.read_exact(&mut [0; REFUSAL.len() + 1]).await
        };
        self.protocol.serve(caller, async { drop(io_timeout(STREAM_PATIENCE, refuse).await) }, ());
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        self.next_review.into_iter().chain(self.access_log.next_timeout()).min()
    }

    /// Reviews the permissions if that is due, and otherwise schedules a review: any event of the node may
    /// have changed the members of a private room.
    pub fn poll(&mut self, rooms: &dyn RoomMembers, now: Instant) {
        self.access_log.poll(now);
        if self.next_review.take_if(|due| *due <= now).is_some() {
            self.review(rooms);
        } else if self.tunnels.iter().any(|tunnel| !tunnel.is_initiator) {
            self.next_review.get_or_insert(now + TUNNEL_REVIEW);
        }
    }

    /// Closes the tunnels to and from a peer, and revokes the permissions that frontends have given to it.
    pub fn forget(&mut self, peer: PeerId) {
        self.tunnels.retain(|tunnel| tunnel.peer != peer);
        for served in &mut self.served {
            served.from.retain(|grantee| *grantee != Grantee::Peer(peer));
        }
    }

    /// Sets whether absent peers are searched for in the mainline DHT, in which case a new channel waits
    /// longer.
    pub fn set_seeking(&mut self, is_seeking: bool) {
        self.initiator.patience = if is_seeking { limits::TUNNEL_SEEK_TIMEOUT } else { limits::TUNNEL_OPEN };
    }

    /// Closes all tunnels and forwarded ports.
    pub fn end(&mut self) {
        self.tunnels.clear();
        self.forwards.end();
    }

    pub fn forwards(&mut self) -> &mut Forwards {
        &mut self.forwards
    }

    /// Opens a channel to a peer's service. The frontend is refused as busy if
    /// the tunnels hold too much memory, or if the channel cannot be passed to a tunnel.
    pub fn open(&mut self, open: OpenChannel<Duplex>, failure: Option<Arc<Failure>>, reply: &Reply) {
        let peer = open.peer;
        if self.removed.contains(&peer) {
            if let Some(failure) = failure {
                failure.on_refused(Reason::Denied);
            }
            reply.send(Err(TunnelError::Failed(removed::REFUSAL.into())));
            return;
        }
        let service = open.service.clone();
        let has_memory = self.memory.load(Ordering::Relaxed) < limits::TUNNEL_BYTES;
        let endpoint =
            TunnelEnd::for_frontend(open, failure.clone(), (reply.clone(), self.initiator), Instant::now());
        let input = TunnelInput::Open(service.clone(), Box::new(endpoint));
        let is_initiator = true;
        let is_begun = has_memory
            .then_some(input)
            .and_then(|input| self.send_to_tunnel(peer, is_initiator, input))
            .is_some();
        if !is_begun {
            if let Some(failure) = failure {
                failure.on_refused(Reason::Busy);
            }
            reply.send(Err(refusal(&self.initiator.local, peer, &service, Reason::Busy)));
        }
    }

    /// Hands a channel to a frontend of this node that admits the node itself.
    pub fn open_local(
        &self,
        open: OpenChannel<Duplex>,
        failure: &Failure,
        rooms: &dyn RoomMembers,
    ) -> Result<(), TunnelError> {
        let OpenChannel { peer, service, socket, .. } = open;
        let offer = || {
            let permissions = Permissions(self.permissions(&peer, rooms));
            let socket = socket.into_socket().ok_or(Reason::Busy)?;
            if !failure.set_stage(Stage::Local) {
                return Err(Reason::Lost);
            }
            let calls = permissions.frontend(&service.clone().plain())?;
            receiver_of(calls, &service)?.offer(Call { peer, service: service.clone(), socket })
        };
        let Err(reason) = offer() else { return Ok(()) };
        failure.on_refused(reason);
        Err(refusal(&peer, peer, &service, reason))
    }

    /// Registers a frontend's service.
    pub fn serve(
        &mut self,
        service: Service,
        from: Vec<Grantee>,
        namings: Vec<Naming>,
        calls: Arc<dyn Calls>,
        rooms: &dyn RoomMembers,
    ) -> Result<(), TunnelError> {
        self.served.retain(|served| served.calls.is_used());
        if self.frontend(&service).is_some_and(|other| !other.is_shared() || !calls.is_shared()) {
            return Err(TunnelError::Failed(format!(
                "'{service}' is served here already; choose another name"
            )));
        }
        for other in self.served.iter().filter(|other| other.service == service) {
            other.calls.on_successor();
        }
        self.served.push(ServedService { service, from, namings, calls });
        self.review(rooms);
        Ok(())
    }

    /// Returns the frontend that currently accepts the calls of a service.
    fn frontend(&self, service: &Service) -> Option<&Arc<dyn Calls>> {
        let mut open = self.served.iter().filter(|served| served.calls.is_open());
        open.find(|served| served.service == *service).map(|served| &served.calls)
    }

    fn policy(&self, peer: &PeerId, rooms: &dyn RoomMembers) -> Box<Policy> {
        let mut expired = Permissions::default();
        for (service, _) in self.config.expired.iter().filter(|(_, grantee)| rooms.includes(grantee, peer)) {
            expired.0.push(Permission { service: service.clone(), calls: None, includes_ipv6: false });
        }
        let peer_label = match self.config.contacts.iter().find(|(contact, _)| contact == peer) {
            Some((_, name)) => format!("{name} ({peer})"),
            None => peer.to_string(),
        };
        let granted = Permissions(self.permissions(peer, rooms));
        Box::new(Policy { granted, expired, domains: self.config.domains.clone(), peer_label })
    }

    /// Returns everything that a peer may use.
    fn permissions(&self, peer: &PeerId, rooms: &dyn RoomMembers) -> Vec<Permission> {
        let mut permissions = Vec::new();
        if self.removed.contains(peer) || self.suspended.contains(peer) {
            return permissions;
        }
        for (service, _) in self.config.grants.iter().filter(|(_, grantee)| rooms.includes(grantee, peer)) {
            let count = |grants: &[(Service, Grantee)]| {
                grants.iter().filter(|(granted, to)| granted == service && rooms.includes(to, peer)).count()
            };
            // ::1 is included unless all matching grants are for 127.0.0.1 only.
            let includes_ipv6 = count(&self.config.grants) > count(&self.ipv4_grants);
            let calls = self.frontend(service).cloned();
            permissions.push(Permission { service: service.clone(), calls, includes_ipv6 });
        }
        for served in self.served.iter().filter(|served| served.calls.is_used() && served.admits(peer, rooms))
        {
            let calls = Some(served.calls.clone());
            permissions.push(Permission { service: served.service.clone(), calls, includes_ipv6: false });
        }
        permissions
    }

    /// Tells each shared frontend whom it admits, of this node and the peers that have a tunnel.
    fn update_callers(&self, rooms: &dyn RoomMembers) {
        for served in
            self.served.iter().filter(|served| features::REQUESTS.is_built && served.calls.is_shared())
        {
            let mut callers = vec![self.initiator.local];
            callers
                .extend(self.tunnels.iter().filter(|tunnel| !tunnel.is_initiator).map(|tunnel| tunnel.peer));
            callers.retain(|peer| !self.suspended.contains(peer) && served.admits(peer, rooms));
            served.calls.set_callers(callers);
        }
    }

    /// Sends each tunnel that a peer initiated its current permissions, and closes it if there are none.
    pub fn review(&mut self, rooms: &dyn RoomMembers) {
        for ServedService { from, namings, .. } in &mut self.served {
            for ended in namings.iter().filter(|naming| rooms.validity(naming) == Validity::Ended) {
                from.retain(|grantee| *grantee != Grantee::Peer(ended.peer));
            }
        }
        let mut tunnels = std::mem::take(&mut self.tunnels);
        tunnels.retain_mut(|tunnel| {
            if tunnel.is_initiator {
                return true;
            }
            let policy = self.policy(&tunnel.peer, rooms);
            let has_any = !policy.granted.0.is_empty();
            tunnel.inputs.try_send(TunnelInput::Policy(policy)).is_ok() && has_any
        });
        self.tunnels = tunnels;
        self.update_callers(rooms);
    }

    /// Sends an input to the tunnel with a peer, which is started if there is none. `is_initiator` selects
    /// the tunnel that this node has initiated, rather than the peer's. Returns `None` if a limit is reached.
    fn send_to_tunnel(&mut self, peer: PeerId, is_initiator: bool, input: TunnelInput) -> Option<()> {
        self.tunnels.retain(|tunnel| !tunnel.inputs.is_closed());
        let mut other_tunnels = 0;
        for tunnel in self.tunnels.iter_mut().filter(|tunnel| tunnel.is_initiator == is_initiator) {
            if tunnel.peer == peer {
                tunnel.is_unused.store(false, Ordering::Relaxed);
                return tunnel.inputs.try_send(input).ok();
            }
            other_tunnels += 1;
        }
        let is_fleet = matches!(input, TunnelInput::Open(Service::Control | Service::Metrics, _));
        let limit = if is_fleet { limits::FLEET_NODES } else { limits::TUNNELS };
        if other_tunnels >= limit {
            let is_unused = |tunnel: &TunnelHandle| is_initiator && tunnel.is_unused.load(Ordering::Relaxed);
            let unused = self.tunnels.iter().position(is_unused)?;
            self.tunnels.remove(unused);
        }
        let (mut inputs, receiver) = mpsc::channel(2 * TUNNEL_PLACES);
        inputs.try_send(input).ok()?;
        // Both keep the connection open, but only `lease` also dials the peer.
        let lease = if is_initiator { self.streams.lease(peer) } else { self.streams.keep(peer) };
        let tunnel = Tunnel::new(
            peer,
            is_initiator,
            lease,
            receiver,
            self.memory.clone(),
            self.carriers.as_ref(),
            self.access_log.clone(),
        );
        self.tunnels.push(TunnelHandle {
            peer,
            is_initiator,
            inputs,
            is_unused: tunnel.is_unused.clone(),
            accepted: tunnel.accepted.clone(),
        });
        self.streams.spawn(tunnel);
        Some(())
    }
}
