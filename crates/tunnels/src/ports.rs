//! The listening end of a forwarded TCP or UDP port.
//!
//! A [`Listener`] accepts local clients, and asks the node to open a channel of a tunnel for each: one for
//! each TCP connection, and one for each sender of datagrams. Every channel needs file descriptors, so this
//! module also manages the process's limit of open files.

mod senders;
mod udp;

use std::{
    io::{self, Read},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::AsRawFd,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::BoxStream};
use libp2p::PeerId;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Socket, Type};
use warren_base::{delay::Delay, descriptors::Caller, memory};
use warren_model::Port;
use warren_net::internal::{
    limits::{PENDING_INBOUND, PENDING_OUTBOUND},
    relay::limits::CONNECTIONS,
    transport::{limits::TCP_ACCEPT_PAUSE, readiness::PolledSocket},
};

use self::{
    senders::Sender,
    udp::{Origin, UdpPort},
};
use crate::{
    channel::OpenChannel, error::TunnelError, limits, local_ports::GuardedSocket, settings::Service,
};

/// The limit of open files to which a node raises its own. It allows a few tunnels with `TUNNEL_PLACES`
/// channels each, and two descriptors (a socket pair) for each sender of datagrams.
const FILES_WANTED: u64 = 8192;

/// Number of file descriptors that stay reserved for the rest of the node when tunnels open extra channels.
const FILES_RESERVED: u64 = 160;

/// Maximum number of clients that wait at a forwarded TCP port, also while its node restarts. The kernel caps
/// this at `net.core.somaxconn`.
const PORT_BACKLOG: i32 = 4096;

/// Size of the receive buffer requested for a forwarded UDP port. It holds a burst of a thousand queries.
const PORT_QUEUE_BYTES: usize = 512 * 1024;

/// Size of the queue of a flow, for datagrams that wait for its channel. The kernel doubles the size, which
/// then is its default.
const FLOW_QUEUE_BYTES: usize = 104 * 1024;

/// Size of that queue for a sender that may be a stranger. It holds the first datagrams of a handshake.
const SHORT_FLOW_QUEUE_BYTES: usize = 4 * 1024;

/// The node's answers to a request for a channel. The receiver is closed when the channel has ended.
type Answers = BoxStream<'static, Result<(), TunnelError>>;

/// One bound socket of a forwarded port.
pub struct Listener {
    /// The peer to which the port is forwarded.
    peer: PeerId,
    /// The destination at that peer.
    service: Service,
    socket: GuardedSocket,
    /// The state for receiving datagrams. `None` for a TCP port.
    udp: Option<UdpPort>,
    /// The clients that have a channel. For UDP, they are ordered by their latest datagram, the oldest first.
    clients: Vec<Client>,
    /// The sender of datagrams for which [`Self::poll`] has just requested a channel.
    new_flow: Option<Flow>,
    /// No client is accepted until this timer fires.
    pause: Option<Delay>,
    /// The number of new clients since the existing ones were last polled.
    arrivals: usize,
}

struct Client {
    answers: Answers,
    /// Whether the peer has accepted the client's channel. After that, errors are not reported.
    is_open: bool,
    /// `None` for a TCP client.
    flow: Option<Flow>,
}

/// A sender of datagrams, and one end of a socket pair. The sender's channel has the other end.
struct Flow {
    origin: Origin,
    sender: Sender,
    socket: PolledSocket,
}

/// Binds a port. If its number is 0, `port` is updated with the number that the system chose. With
/// `is_localhost`, a port at 127.0.0.1 is also bound at ::1 if possible.
pub fn bind(port: &mut Port, is_localhost: bool) -> Result<Vec<Socket>, TunnelError> {
    let bind = |addr: SocketAddr| -> io::Result<Socket> {
        let kind = if port.is_udp { Type::DGRAM } else { Type::STREAM };
        let socket = Socket::new(Domain::for_address(addr), kind, None)?;
        socket.set_reuse_address(!port.is_udp)?;
        socket.bind(&addr.into())?;
        if port.is_udp {
            socket.set_recv_buffer_size(PORT_QUEUE_BYTES)?;
        } else {
            // This limits the socket's buffers if the node has little memory.
            memory::sockets::bound(&socket);
            // With a linger time of 0, closing a socket resets its connection. Accepted connections inherit
            // that, so a client that never gets a channel sees a reset.
            socket.set_linger(Some(Duration::ZERO))?;
            socket.listen(PORT_BACKLOG)?;
        }
        Ok(socket)
    };
    let mut sockets = vec![bind(port.addr).map_err(|e| cannot_listen(port, &e))?];
    let addr = sockets[0].local_addr().ok().and_then(|addr| addr.as_socket()).unwrap_or(port.addr);
    if is_localhost && addr.ip() == Ipv4Addr::LOCALHOST {
        sockets.extend(bind((Ipv6Addr::LOCALHOST, addr.port()).into()).ok());
    }
    port.addr = addr;
    Ok(sockets)
}

/// Raises this process's limit of open files to what its channels and peers need, as far as the hard limit
/// allows.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    // If this fails, clients only have to wait sooner.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(raised_file_limit(limit)), ..limit });
}

/// Returns how many peers a relay or a hub can serve besides the connections that any node has. Each peer
/// needs a descriptor if it uses TCP.
pub fn max_served_peers() -> usize {
    served_peers_within(raised_file_limit(getrlimit(Resource::Nofile)))
}

/// Returns [`max_served_peers`] for a limit of open files.
pub fn served_peers_within(files: u64) -> usize {
    let reserved_files = FILES_RESERVED + u64::from(CONNECTIONS + PENDING_INBOUND + PENDING_OUTBOUND);
    usize::try_from(files.saturating_sub(reserved_files)).unwrap_or(usize::MAX)
}

/// Returns the limit of open files after [`raise_file_limit`].
fn raised_file_limit(Rlimit { current, maximum }: Rlimit) -> u64 {
    // `None` means that there is no limit. A limit that is higher already is not lowered.
    let wanted = maximum.unwrap_or(u64::MAX).min(FILES_WANTED);
    wanted.max(current.unwrap_or(u64::MAX))
}

/// Estimates how many more files channels may open, from the descriptor of a probe socket. A new file gets
/// the lowest free descriptor, so all lower ones are in use. Higher ones may be in use too, so the estimate
/// can be too high, but never too low.
pub(crate) fn spare_files() -> usize {
    let Ok(probe) = Socket::new(Domain::UNIX, Type::DGRAM, None) else { return 0 };
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX).min(u32::MAX.into());
    limit.saturating_sub(probe.as_raw_fd() as u64 + FILES_RESERVED) as usize
}

/// Whether another client would use one of the last, reserved descriptors.
fn would_use_reserved_file() -> bool {
    Socket::new(Domain::UNIX, Type::DGRAM, None).and_then(|probe| Caller::Network.admit(&probe)).is_err()
}

fn cannot_listen(port: &Port, why: &io::Error) -> TunnelError {
    TunnelError::Failed(format!("cannot listen at '{port}': {why}; choose another port"))
}

impl Listener {
    /// Creates a listener for each socket that [`bind`] has returned.
    pub fn all(sockets: Vec<Socket>, peer: PeerId, service: &Service) -> Result<Vec<Self>, TunnelError> {
        let mut listeners = Vec::new();
        for socket in sockets {
            let udp = service.is_udp().then(|| UdpPort::new(&socket));
            let socket = GuardedSocket::new(socket).map_err(|e| TunnelError::Failed(e.to_string()))?;
            let service = service.clone();
            let clients = Vec::new();
            listeners.push(Listener {
                peer,
                service,
                socket,
                udp,
                clients,
                new_flow: None,
                pause: None,
                arrivals: 0,
            });
        }
        Ok(listeners)
    }

    /// Polls all listeners, and forwards their datagrams. Returns the request for a new client's channel, or
    /// the reason why a client was not served.
    pub fn poll_all(listeners: &mut [Self], cx: &mut Context<'_>) -> Poll<Result<OpenChannel, TunnelError>> {
        for at in 0..listeners.len() {
            if let ready @ Poll::Ready(_) = listeners[at].poll(cx) {
                // Move the listener to the end, so that all take turns and `add` finds it there.
                listeners.swap(at, listeners.len() - 1);
                return ready;
            }
        }
        Poll::Pending
    }

    /// Registers the client whose channel [`Self::poll_all`] has just requested.
    pub fn add(listeners: &mut [Self], answers: Answers) {
        if let [.., last] = listeners {
            last.clients.push(Client { answers, is_open: false, flow: last.new_flow.take() });
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<OpenChannel, TunnelError>> {
        // A flood of new senders must not keep the answers from the existing ones.
        if self.arrivals >= limits::TUNNEL_CALLS
            && let Poll::Ready(refusal) = self.poll_clients(cx)
        {
            return Poll::Ready(Err(refusal));
        }
        // In a burst, drain the kernel's queue before polling the existing clients.
        for turn in 1..=limits::TUNNEL_CALLS {
            match self.poll_accept(cx) {
                Poll::Ready(Ok(Some(socket))) => {
                    self.arrivals += 1;
                    let peer = self.peer;
                    let service = self.service.clone();
                    let socket = Arc::new(socket);
                    return Poll::Ready(Ok(OpenChannel { peer, service, socket, greeting: String::new() }));
                }
                Poll::Ready(Ok(None)) if turn < limits::TUNNEL_CALLS => {}
                Poll::Ready(Ok(None)) => cx.waker().wake_by_ref(),
                Poll::Ready(Err(e)) => {
                    self.pause = Some(Delay::new(TCP_ACCEPT_PAUSE));
                    let why = format!("a client of '{}' is not served: {e}", self.service);
                    return Poll::Ready(Err(TunnelError::Failed(why)));
                }
                Poll::Pending => break,
            }
        }
        self.poll_clients(cx).map(Err)
    }

    /// Sends the answering datagrams to their clients, and forgets the clients whose channels have ended.
    /// Returns the refusal of a channel that could not be opened.
    fn poll_clients(&mut self, cx: &mut Context<'_>) -> Poll<TunnelError> {
        self.arrivals = 0;
        let mut at = 0;
        while let Some(Client { answers, is_open, flow }) = self.clients.get_mut(at) {
            if let (Some(flow), Some(udp)) = (flow, &mut self.udp) {
                // The channel runs on the same thread, so this loop reads only what is queued now.
                while let Poll::Ready(Ok(length)) =
                    flow.socket.poll_read(cx, |socket| socket.as_ref().read(&mut udp.buffer))
                {
                    flow.sender.on_answer();
                    flow.origin.answer(self.socket.get_ref(), &udp.buffer[..length]);
                }
            }
            match answers.poll_next_unpin(cx) {
                Poll::Ready(Some(Err(refusal))) if !*is_open => return Poll::Ready(refusal),
                Poll::Ready(Some(_)) => *is_open = true,
                Poll::Ready(None) => drop(self.clients.remove(at)),
                Poll::Pending => at += 1,
            }
        }
        Poll::Pending
    }

    /// Accepts a connection or a datagram, and returns the socket for a new channel. Returns `None` if the
    /// sender already has a channel, or if the client does not fit.
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Socket>>> {
        if let Some(pause) = &mut self.pause {
            ready!(Pin::new(pause).poll(cx));
            self.pause = None;
        }
        let client_count = self.clients.len();
        // The scarcer descriptors are, the fewer clients fit: `max_clients`, then `SERVICE_CHANNELS`, then
        // one.
        let is_full = |max_clients| {
            client_count >= max_clients
                || (client_count >= limits::SERVICE_CHANNELS && spare_files() == 0)
                || (client_count > 0 && would_use_reserved_file())
        };
        let Some(udp) = &mut self.udp else {
            // This is a TCP port. Further clients wait in the kernel's queue.
            let accepted = ready!(self.socket.poll_accept_unless(cx, &|| is_full(limits::TUNNEL_PLACES)))?;
            self.pause = accepted.is_none().then(|| Delay::new(TCP_ACCEPT_PAUSE));
            return Poll::Ready(Ok(accepted.map(|(socket, _)| socket)));
        };
        let length = ready!(self.socket.poll_receive(cx, |socket| udp.receive(socket)))?;
        let is_from_sender =
            |client: &Client| client.flow.as_ref().is_some_and(|flow| flow.origin == udp.origin);
        if let Some(at) = self.clients.iter().rposition(is_from_sender) {
            let mut client = self.clients.remove(at);
            if let Some(flow) = &mut client.flow {
                if flow.sender.on_datagram() {
                    // If this fails, the flow only loses more datagrams in a burst.
                    let _ = flow.socket.get_ref().set_send_buffer_size(FLOW_QUEUE_BYTES);
                }
                udp.forward(length, flow.socket.get_ref());
            }
            self.clients.push(client);
            return Poll::Ready(Ok(None));
        }
        let sender = Sender::new(udp.origin.sender.ip(), Instant::now());
        // Each client of a UDP port has a flow, so the two lists have the same indices.
        let others =
            Vec::from_iter(self.clients.iter().filter_map(|client| Some(&client.flow.as_ref()?.sender)));
        let Some(admission) = sender.admit(&others, is_full(limits::PORT_SENDERS)) else {
            return Poll::Ready(Ok(None));
        };
        if let Some(evicted) = admission.evicted {
            self.clients.remove(evicted);
        }
        let (ours, theirs) = Socket::pair(Domain::UNIX, Type::DGRAM, None)?;
        if admission.has_short_queue {
            ours.set_send_buffer_size(SHORT_FLOW_QUEUE_BYTES)?;
        }
        let socket = PolledSocket::new(Arc::new(ours))?;
        udp.forward(length, socket.get_ref());
        self.new_flow = Some(Flow { origin: udp.origin, sender, socket });
        Poll::Ready(Ok(Some(theirs)))
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, net::UdpSocket};

    use super::*;

    #[test]
    fn a_client_gets_its_answer_while_new_senders_keep_coming() {
        let mut port: Port = "127.0.0.1:1/udp".parse().expect("a port");
        port.addr.set_port(0);
        let sockets = bind(&mut port, false).expect("binds");
        let mut listeners =
            Listener::all(sockets, warren_base::testing::peer(1), &Service::Port(port)).expect("polled");
        let senders = Vec::from_iter(
            (0..limits::TUNNEL_CALLS + 3).map(|_| UdpSocket::bind("127.0.0.1:0").expect("binds")),
        );
        for sender in &senders {
            sender.send_to(b"?", port.addr).expect("sends");
        }
        let mut channels = Vec::new();
        // The kernel's queue never runs empty.
        for _ in 1..senders.len() {
            let open =
                smol::block_on(poll_fn(|cx| Listener::poll_all(&mut listeners, cx))).expect("a channel");
            open.socket.send(b"!").expect("sends");
            let (node, answers) = async_channel::bounded(1);
            Listener::add(&mut listeners, Box::pin(answers));
            channels.push((open, node));
        }
        senders[0].set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
        assert_eq!(senders[0].recv(&mut [0; 2]).ok(), Some(1));
    }
}
