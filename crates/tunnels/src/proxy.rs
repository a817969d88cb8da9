//! The proxy into a router's network, for `--socks` and `warren forward --socks`.
//!
//! Each client names a destination, by SOCKS5 or by HTTP, and the node opens a channel to it at the router. The
//! tunnel then has the client's socket, as for a forwarded port. Only a plain HTTP request passes through `relay`.
//!
//! - `socks`, `http`: the messages of both protocols, without I/O.
//! - `autoconfig`: the file that tells a browser which requests belong to the proxy.
//! - `relay`: passes on one HTTP request and its response.
//! - `stream`: reads and writes a client's socket.

pub(crate) mod autoconfig;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod http;
mod relay;
mod socks;
mod stream;
#[cfg(test)]
mod tests;

use std::{
    future::poll_fn,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Poll, ready},
    time::Duration,
};

use async_channel::{Receiver, Sender};
use futures::{StreamExt, stream::FuturesUnordered};
use libp2p::PeerId;
use smol::{
    future::{Boxed, or},
    lock::{Semaphore, SemaphoreGuard},
};
use socket2::Socket;
use warren_base::{delay::Delay, timeout::timeout};
use warren_model::Port;
use warren_net::internal::transport::readiness::PolledSocket;

pub use self::autoconfig::PATH;
use self::socks::Code;
use crate::{
    channel::{Failure, OpenChannel, Reason},
    error::TunnelError,
    forward_rule::Audience,
    lan_service::LanService,
    local_ports::{canonical, user_of_client},
    ports::{self, Listener},
    settings::Service,
};

/// Time for a client to send its request, and for the router to send its networks. Browsers connect ahead of
/// need, but they send the request at once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of clients whose socket no tunnel has yet. Each takes up to 4 kB, and further ones wait in the
/// kernel's queue.
const CLIENTS: usize = 512;

/// Maximum number of clients outside the [`Audience`] that wait for their refusal. Further ones are reset, so that
/// they cannot keep the others waiting.
const STRANGERS: usize = 8;

/// Maximum number of clients that have a plain HTTP request under way, or a header of more than
/// [`SMALL_HEAD_BYTES`]. Each holds up to [`http::HEAD_BYTES`], and further ones wait. A browser makes 32 connections
/// to a proxy.
const HTTP_SLOTS: usize = 128;

/// Length of an HTTP header that any client may send without one of the [`HTTP_SLOTS`].
const SMALL_HEAD_BYTES: usize = 2048;

/// How long a browser waits for the router's present networks, before it gets those that were last known. It loads
/// no page meanwhile.
const NETWORKS_PATIENCE: Duration = Duration::from_secs(1);

/// Like [`NETWORKS_PATIENCE`], if no network is known. It allows for a first connection to the router.
const FIRST_NETWORKS_PATIENCE: Duration = Duration::from_secs(3);

/// Minimum interval between two requests for the router's networks that no browser has caused.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum interval between those requests. Each may dial the router, which an idle proxy should seldom do.
const MAX_REFRESH_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The request of a client.
#[derive(Debug, PartialEq, Eq)]
enum Request {
    /// CONNECT by SOCKS5.
    Socks(Service),
    /// CONNECT by HTTP.
    Connect(Service),
    /// Another HTTP request in absolute form.
    Plain(Service, http::Outgoing),
    Autoconfig,
}

/// The last bytes for a client that gets no channel, and the explanation for the user.
#[derive(Debug, PartialEq, Eq)]
struct Rejection {
    reply: Vec<u8>,
    why: String,
}

/// Builds a [`Rejection`] in the protocol of a client.
type Reject = fn(Code, &str) -> Rejection;

/// The node through which a proxy reaches the network of its router.
pub trait ProxyNode: Send + Sync {
    /// Opens a channel. If that fails, `failure` has the reason.
    fn open_channel(&self, open: OpenChannel, failure: Arc<Failure>) -> Boxed<Result<(), TunnelError>>;

    /// Stores the networks that a router has `reported`, if any, and returns those that are known of it.
    fn known_networks(&self, router: PeerId, reported: Option<String>) -> Boxed<String>;
}

/// State shared by all clients of one proxy.
struct Proxy {
    router: PeerId,
    node: Arc<dyn ProxyNode>,
    /// See [`HTTP_SLOTS`].
    slots: Semaphore,
    /// Signals that the router has accepted a channel, so that it can also be asked for its networks.
    reached: Sender<()>,
}

/// Serves a proxy until the future is dropped. `report` gets the reason for each client that was not served.
pub async fn serve(
    mut listeners: Vec<Listener>,
    router: PeerId,
    audience: Audience,
    node: Arc<dyn ProxyNode>,
    report: &mut (dyn FnMut(TunnelError) + Send),
) {
    let (reached, was_reached) = async_channel::bounded(1);
    let proxy = Proxy { router, node, slots: Semaphore::new(HTTP_SLOTS), reached };
    let mut clients = FuturesUnordered::new();
    let mut strangers = FuturesUnordered::new();
    let mut is_full = false;
    let accept = poll_fn(|cx| {
        for tasks in [&mut clients, &mut strangers] {
            while let Poll::Ready(Some(result)) = tasks.poll_next_unpin(cx) {
                is_full = false;
                if let Err(why) = result {
                    report(TunnelError::Failed(why));
                }
            }
        }
        if is_full {
            return Poll::Pending;
        }
        match ready!(Listener::poll_all(&mut listeners, cx)) {
            Ok(OpenChannel { socket, .. }) => {
                if includes(audience, &socket) {
                    clients.push(proxy.serve_client(socket, true));
                    is_full = clients.len() >= CLIENTS || ports::spare_files() == 0;
                } else if strangers.len() < STRANGERS {
                    strangers.push(proxy.serve_client(socket, false));
                }
            }
            Err(refusal) => report(refusal),
        }
        // One client for each turn, so that a flood of them does not starve the node.
        cx.waker().wake_by_ref();
        Poll::Pending
    });
    or(accept, proxy.keep_networks_current(was_reached)).await;
}

/// Whether the client of an accepted connection may use the proxy.
fn includes(audience: Audience, socket: &Socket) -> bool {
    let is_owner = || {
        user_of_client(socket).is_some_and(|user| user == 0 || user == rustix::process::geteuid().as_raw())
    };
    match audience {
        Audience::Owner => is_owner(),
        Audience::AllUsers => true,
        Audience::Network(network) => canonical(socket.peer_addr())
            .is_some_and(|client| network.contains(client.ip()) || (client.ip().is_loopback() && is_owner())),
    }
}

/// Returns the service for a host's name. Clients also send IP addresses as names. The error does not quote an
/// invalid name, which may be any part of a URL.
fn named_service(name: &str, port: u16) -> Result<Service, &'static str> {
    match name.trim_matches(['[', ']']).parse() {
        Ok(ip) => Ok(tcp_port(ip, port)),
        Err(_) => LanService::host(name, port)
            .map(Service::Lan)
            .map_err(|_| "a client has asked for a host that is neither an address nor a name like nas.lan"),
    }
}

fn tcp_port(ip: IpAddr, port: u16) -> Service {
    Service::Port(Port { addr: SocketAddr::new(ip.to_canonical(), port), is_udp: false })
}

impl Proxy {
    /// Serves one client until it has its answer, or a tunnel has its socket. The error is for the user.
    async fn serve_client(&self, socket: Arc<Socket>, is_permitted: bool) -> Result<(), String> {
        let Err(Rejection { reply, why }) = self.answer(&socket, is_permitted).await else { return Ok(()) };
        stream::finish(socket, &reply).await;
        Err(why)
    }

    async fn answer(&self, socket: &Arc<Socket>, is_permitted: bool) -> Result<(), Rejection> {
        let Some(local) = canonical(socket.local_addr()) else { return Ok(()) };
        let mut slot = None;
        let reading = self.read_request(socket.clone(), local.ip(), &mut slot);
        // Without a request, the client has left, or says nothing.
        let Some(request) = timeout(REQUEST_TIMEOUT, reading).await.flatten() else { return Ok(()) };
        let request = request?;
        let reject: Reject = if let Request::Socks(_) = request { socks::rejection } else { http::rejection };
        if !is_permitted {
            let why = "a client is refused, because the proxy serves only the node's user and root; --all-users \
                       opens it to every user of this machine, and --from to a network";
            return Err(reject(Code::NotAllowed, why));
        }
        let busy = || reject(Code::Failure, "too many connections; try again later");
        let (service, greeting, outgoing) = match request {
            Request::Autoconfig => return self.send_autoconfig(socket.clone(), local).await,
            Request::Socks(service) => (service, socks::SUCCEEDED, None),
            Request::Connect(service) => (service, http::CONNECTED, None),
            Request::Plain(service, outgoing) => (service, "", Some(outgoing)),
        };
        // Nothing counts the clients whose sockets the tunnel has, so this keeps the reserve of descriptors.
        if ports::spare_files() == 0 {
            return Err(busy());
        }
        let mut open =
            OpenChannel { peer: self.router, service, socket: socket.clone(), greeting: greeting.into() };
        let mut plain = None;
        if let Some(outgoing) = outgoing {
            if slot.is_none() {
                slot = Some(timeout(REQUEST_TIMEOUT, self.slots.acquire()).await.ok_or_else(busy)?);
            }
            let (server, tunnel_end) = relay::socket_pair().map_err(|_| busy())?;
            open.socket = Arc::new(tunnel_end);
            plain = Some((server, outgoing));
        }
        let failure = Arc::new(Failure::default());
        if let Err(refusal) = self.node.open_channel(open, failure.clone()).await {
            // Without a reason, this node has refused the channel itself, because it has too many.
            return Err(reject(Code::of(failure.get().unwrap_or(Reason::Busy)), &refusal.to_string()));
        }
        // A signal may be waiting already.
        let _ = self.reached.try_send(());
        if let Some((server, outgoing)) = plain {
            relay::exchange(socket.clone(), server, outgoing, &failure).await?;
        }
        drop(slot);
        Ok(())
    }

    /// Reads a request, and nothing behind it. Returns `None` if the client has disconnected.
    async fn read_request<'a>(
        &'a self,
        socket: Arc<Socket>,
        local: IpAddr,
        slot: &mut Option<SemaphoreGuard<'a>>,
    ) -> Option<Result<Request, Rejection>> {
        let socket = PolledSocket::new(socket).ok()?;
        let mut bytes = Vec::new();
        stream::read_more(&socket, &mut bytes, 1).await?;
        // Every method of HTTP begins with a capital letter.
        if bytes[0].is_ascii_uppercase() {
            if !stream::read_lines(&socket, &mut bytes, SMALL_HEAD_BYTES, http::is_whole_head).await? {
                *slot = Some(self.slots.acquire().await);
                stream::read_lines(&socket, &mut bytes, http::HEAD_BYTES, http::is_whole_head).await?;
            }
            return Some(http::request(&bytes, local));
        }
        if let Err(rejection) = stream::read_message(&socket, bytes, socks::greeting).await? {
            return Some(Err(rejection));
        }
        socket.get_ref().send(&socks::WELCOME).ok()?;
        Some(stream::read_message(&socket, Vec::new(), socks::request).await?.map(Request::Socks))
    }

    /// Sends the auto-configuration file, with the router's present networks if they arrive in time.
    async fn send_autoconfig(&self, socket: Arc<Socket>, local: SocketAddr) -> Result<(), Rejection> {
        let known = self.known_networks(None).await;
        let patience = if known.is_empty() { FIRST_NETWORKS_PATIENCE } else { NETWORKS_PATIENCE };
        let networks = timeout(patience, self.refresh_networks()).await.flatten().unwrap_or_else(|| {
            // The router may only be slow, so ask it again in the background. A signal may be waiting already.
            let _ = self.reached.try_send(());
            known
        });
        let reply = autoconfig::file(local, &networks);
        if networks.is_empty() {
            let why = format!(
                "proxy.pac has no networks, because {} has not answered or allows none; restart the browser later",
                self.router
            );
            return Err(Rejection { reply, why });
        }
        stream::finish(socket, &reply).await;
        Ok(())
    }

    /// Asks the router for its networks at growing intervals, and while the proxy is used. So they are known when a
    /// browser starts while the router cannot be reached.
    async fn keep_networks_current(&self, was_reached: Receiver<()>) {
        let mut interval = MIN_REFRESH_INTERVAL;
        loop {
            self.refresh_networks().await;
            Delay::new(MIN_REFRESH_INTERVAL).await;
            timeout(interval - MIN_REFRESH_INTERVAL, was_reached.recv()).await;
            interval = MAX_REFRESH_INTERVAL.min(2 * interval);
        }
    }

    /// Asks the router which networks and domains this node may reach, and has the node store them.
    async fn refresh_networks(&self) -> Option<String> {
        let (open, ours) =
            OpenChannel::with_socket_pair(self.router, Service::Lan(LanService::Networks)).ok()?;
        let ours = PolledSocket::new(Arc::new(ours)).ok()?;
        let failure = Arc::new(Failure::default());
        let mut bytes = Vec::new();
        if self.node.open_channel(open, failure.clone()).await.is_ok() {
            let is_whole = |_: &[u8]| false;
            let reading = stream::read_lines(&ours, &mut bytes, autoconfig::NETWORKS_BYTES, is_whole);
            // The list ends with its stream. A part of it must not replace the whole.
            if timeout(REQUEST_TIMEOUT, reading).await?.is_some() || failure.get().is_some() {
                return None;
            }
        } else if failure.get() != Some(Reason::Denied) {
            return None;
        }
        Some(self.known_networks(Some(String::from_utf8_lossy_owned(bytes))).await)
    }

    /// See [`ProxyNode::known_networks`].
    async fn known_networks(&self, reported: Option<String>) -> String {
        self.node.known_networks(self.router, reported).await
    }
}
