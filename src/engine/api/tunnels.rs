//! Commands for tunnels, in which a channel connects a local socket to a port or a service of a peer.
//!
//! These commands carry sockets or open ports, so neither the web page nor a peer can give them.

use std::{fmt::Debug, io, sync::Arc};

use async_channel::Sender;
use libp2p::PeerId;
use socket2::{Domain, Socket, Type};
use warren_base::mutex::Mutex;
use warren_model::{Nick, PeerName, grantee::Grantee};

use super::{Refusal, duplex::Duplex};
use crate::engine::settings::{ForwardEnds, ForwardRule, Port, Service};

/// How the user of a local client has reached this machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Session {
    pub(crate) login: Option<Login>,
    /// The peer whose job or request has started the client.
    pub(crate) caller: Option<PeerId>,
}

/// The TCP connection of a login, such as one by ssh.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Login {
    /// `None` stands for any port.
    pub(crate) client_port: Option<u16>,
    pub(crate) server_port: u16,
}

/// A channel that a peer has opened, as a Unix stream socket in blocking mode.
pub(crate) struct Call {
    pub peer: PeerId,
    pub service: Service,
    pub socket: Socket,
}

/// A request to connect a socket to a service of a peer.
#[derive(Clone, Debug)]
pub(crate) struct OpenChannel<S = Arc<Socket>> {
    pub peer: PeerId,
    pub service: Service,
    /// A stream socket, or a connected datagram socket for a UDP port.
    pub socket: S,
    /// A text that is written to the socket when the peer has accepted, before the peer's data.
    pub greeting: String,
}

impl OpenChannel {
    /// Returns a request for a frontend in this process, and the socket through which the frontend uses the channel.
    pub(crate) fn with_socket_pair(peer: PeerId, service: Service) -> io::Result<(Self, Socket)> {
        let (frontend_end, engine_end) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
        let open = Self { peer, service, socket: Arc::new(engine_end), greeting: String::new() };
        Ok((open, frontend_end))
    }

    /// Registers the socket for polling.
    pub(crate) fn polled(self) -> Result<OpenChannel<Duplex>, Refusal> {
        let Self { peer, service, socket, greeting } = self;
        let socket = Duplex::of_channel(socket).map_err(|e| Refusal::Tunnel(e.to_string()))?;
        Ok(OpenChannel { peer, service, socket, greeting })
    }
}

#[derive(Clone, Debug)]
pub(crate) enum TunnelCommand {
    /// Open a channel. The answer is sent when the peer has accepted or refused, and the answer's queue is
    /// closed when the channel closes. Datagram sockets cannot signal their end, so the frontend can also close
    /// their channel by closing that queue.
    Open(OpenChannel),
    /// Serve calls from the peers in `from`, and from those that the configuration allows, until the queue
    /// `calls` is closed.
    Serve {
        service: Service,
        from: Vec<Grantee>,
        calls: Sender<Call>,
    },
    /// Resolve a name to a peer.
    Resolve(PeerName),
    /// Return the nodes of the fleet, with this node first. If `or_members` and no fleet is configured,
    /// return the members of all rooms.
    Fleet {
        or_members: bool,
    },
    Forwards(Box<ForwardCommand>),
}

/// A command about the node's lasting forwards and proxies.
#[derive(Clone, Debug)]
pub(crate) enum ForwardCommand {
    /// List those of the configuration, and the saved ones.
    List,
    /// Open and store one, in place of a saved one with the same local port.
    Save(PeerName, ForwardEnds),
    /// Close and remove the saved one with this local port.
    Remove(Port),
    /// Return the networks and domains that a router has last reported to a proxy, after storing a new report.
    Networks(PeerId, Option<String>),
}

impl From<ForwardCommand> for TunnelCommand {
    fn from(command: ForwardCommand) -> Self {
        TunnelCommand::Forwards(Box::new(command))
    }
}

/// A lasting forward or proxy, and its state.
#[derive(Clone, Debug)]
pub(crate) struct ForwardStatus {
    pub(crate) rule: ForwardRule,
    /// The name of the peer.
    pub(crate) name: Option<Nick>,
    /// Whether it is saved, and not from the configuration.
    pub(crate) is_saved: bool,
    /// Why its port is not open.
    pub(crate) error: Option<String>,
}

/// The frontend that receives the calls to a service. Each `Call` is a channel that a peer has opened.
pub(crate) trait Calls: Debug + Send + Sync {
    /// Whether the frontend accepts new calls.
    fn is_open(&self) -> bool;

    /// Whether the frontend's existing channels should stay open.
    fn is_used(&self) -> bool {
        self.is_open()
    }

    /// Whether several such frontends may serve one name. Any of them takes a call for all.
    fn is_shared(&self) -> bool {
        false
    }

    /// Tells a shared frontend whom it admits, of the peers that can call at present.
    fn set_callers(&self, _: Vec<PeerId>) {}

    /// Tells the frontend that another one has begun to serve its name.
    fn on_successor(&self) {}

    /// Whether the frontend speaks the protocol by which `warren exec` and `warren ask --any` find a free device.
    fn takes_pooled_calls(&self) -> bool {
        false
    }

    /// Like [`Self::offer`], for a call that needs no socket. Returns the tunnel's end of it, or `None` if the
    /// frontend wants a socket.
    fn offer_in_memory(&self, _: PeerId, _: &Service) -> Option<Result<Duplex, Reason>> {
        None
    }

    /// Passes a call to the frontend. The frontend returns a [`Failure`] if it wants to learn why the channel
    /// fails.
    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason>;
}

impl Calls for Sender<Call> {
    fn is_open(&self) -> bool {
        !self.is_closed()
    }

    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason> {
        self.try_send(call).map(|()| None).map_err(|_| Reason::Busy)
    }
}

/// Records why a channel closed before the peer had finished. A frontend in this process needs it, because a
/// Unix socket cannot signal a reset. For a request, it also records whether the peer can have got that.
#[derive(Debug, Default)]
pub(crate) struct Failure(Mutex<(Option<Reason>, Stage)>);

/// How far the current request of a channel has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The channel is a plain stream of bytes.
    #[default]
    Untracked,
    /// The channel leads to this node, so whatever is written has arrived.
    Local,
    /// The channel is kept for a later request.
    Idle,
    /// The tunnel sends the request as soon as it has a link, even before the channel is accepted.
    Pending,
    Sent,
    /// No worker has got the request, and none will.
    Withdrawn,
}

impl Failure {
    pub(crate) fn get(&self) -> Option<Reason> {
        self.0.lock().0
    }

    pub(crate) fn set(&self, reason: Option<Reason>) {
        self.0.lock().0 = reason;
    }

    pub(crate) fn stage(&self) -> Stage {
        self.0.lock().1
    }

    /// Moves to a stage, unless the present one is final. Returns whether it did.
    pub(crate) fn set_stage(&self, stage: Stage) -> bool {
        let mut state = self.0.lock();
        let is_final = matches!(state.1, Stage::Local | Stage::Withdrawn);
        if !is_final {
            state.1 = stage;
        }
        !is_final
    }

    /// Records that bytes are about to leave. Returns whether they may.
    pub(crate) fn on_sending(&self) -> bool {
        self.leave_pending(Stage::Sent) != Stage::Withdrawn
    }

    /// Withdraws a request that has not left. Returns whether it is withdrawn.
    pub(crate) fn withdraw(&self) -> bool {
        self.leave_pending(Stage::Withdrawn) == Stage::Withdrawn
    }

    /// Records that the channel was refused, so that no frontend has seen its bytes.
    pub(crate) fn on_refused(&self, reason: Reason) {
        *self.0.lock() = (Some(reason), Stage::Withdrawn);
    }

    /// Moves a pending request to a stage, and returns the present one.
    fn leave_pending(&self, stage: Stage) -> Stage {
        let mut state = self.0.lock();
        if state.1 == Stage::Pending {
            state.1 = stage;
        }
        state.1
    }
}

/// Why a channel or a tunnel is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// A socket has failed, or the other node has stopped.
    Lost = 0,
    /// The peer has no permission for the service, or there is no such service.
    Denied = 1,
    /// Nothing listens at the port.
    Refused = 2,
    /// A limit is reached.
    Busy = 3,
    TimedOut = 4,
    /// The peer does not speak the protocol, or violates it.
    Unsupported = 5,
    /// No device answers at the address. Only a peer with a permission for a subnet gets this reason and the next
    /// two. A hub also gives it to its own clients, for a leaf that is not connected.
    Unreachable = 6,
    /// The router knows no device with that name.
    UnknownName = 7,
    /// The address is one of the router's own, which no subnet includes.
    ThisMachine = 8,
    /// The address is for broadcast or multicast.
    Broadcast = 9,
    /// As `Denied`, for a name from a proxy's client that is in none of the home's domains.
    ForeignName = 10,
    /// As `Denied`, where the peer had a permission that has expired.
    Expired = 11,
}
