//! The channels of tunnels as frontends see them: how one is opened or accepted, and why it has failed.

use std::{fmt::Debug, io, sync::Arc};

use async_channel::Sender;
use libp2p::PeerId;
use socket2::{Domain, Socket, Type};
use warren_base::mutex::Mutex;

use crate::{duplex::Duplex, error::TunnelError, settings::Service};

/// The TCP connection of a login, such as one by ssh.
#[derive(Clone, Copy, Debug)]
pub struct Login {
    /// `None` stands for any port.
    pub client_port: Option<u16>,
    pub server_port: u16,
}

/// A channel that a peer has opened, as a Unix stream socket in blocking mode.
pub struct Call {
    pub peer: PeerId,
    pub service: Service,
    pub socket: Socket,
}

/// A request to connect a socket to a service of a peer.
#[derive(Clone, Debug)]
pub struct OpenChannel<S = Arc<Socket>> {
    pub peer: PeerId,
    pub service: Service,
    /// A stream socket, or a connected datagram socket for a UDP port.
    pub socket: S,
    /// A text that is written to the socket when the peer has accepted, before the peer's data.
    pub greeting: String,
}

impl OpenChannel {
    /// Returns a request for a frontend in this process, and the socket through which the frontend uses the channel.
    pub fn with_socket_pair(peer: PeerId, service: Service) -> io::Result<(Self, Socket)> {
        let (frontend_end, engine_end) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
        let open = Self { peer, service, socket: Arc::new(engine_end), greeting: String::new() };
        Ok((open, frontend_end))
    }

    /// Registers the socket for polling.
    pub fn polled(self) -> Result<OpenChannel<Duplex>, TunnelError> {
        let Self { peer, service, socket, greeting } = self;
        let socket = Duplex::of_channel(socket).map_err(|e| TunnelError::Failed(e.to_string()))?;
        Ok(OpenChannel { peer, service, socket, greeting })
    }
}

/// The frontend that receives the calls to a service. Each `Call` is a channel that a peer has opened.
pub trait Calls: Debug + Send + Sync {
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

/// Records why a channel closed before the peer had finished. A frontend in this process needs it, because a
/// Unix socket cannot signal a reset. For a request, it also records whether the peer can have got that.
#[derive(Debug, Default)]
pub struct Failure(Mutex<(Option<Reason>, Stage)>);

impl Failure {
    pub fn get(&self) -> Option<Reason> {
        self.0.lock().0
    }

    pub fn set(&self, reason: Option<Reason>) {
        self.0.lock().0 = reason;
    }

    pub fn stage(&self) -> Stage {
        self.0.lock().1
    }

    /// Moves to a stage, unless the present one is final. Returns whether it did.
    pub fn set_stage(&self, stage: Stage) -> bool {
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
    pub fn withdraw(&self) -> bool {
        self.leave_pending(Stage::Withdrawn) == Stage::Withdrawn
    }

    /// Records that the channel was refused, so that no frontend has seen its bytes.
    pub fn on_refused(&self, reason: Reason) {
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

/// How far the current request of a channel has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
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

/// Why a channel or a tunnel is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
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

impl Calls for Sender<Call> {
    fn is_open(&self) -> bool {
        !self.is_closed()
    }

    fn offer(&self, call: Call) -> Result<Option<Arc<Failure>>, Reason> {
        self.try_send(call).map(|()| None).map_err(|_| Reason::Busy)
    }
}
