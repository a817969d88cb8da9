//! Serves the port of `warren forward --socks`. Each client names a destination, and the node opens a channel to
//! it at the router. From then on, the tunnel has the client's socket, as for a forwarded port.
//!
//! A client that speaks HTTP instead gets the proxy auto-configuration file.

use std::{future::poll_fn, io::Read, net::SocketAddr, sync::Arc, time::Duration};

use libp2p::PeerId;
use socket2::Socket;

use super::tcp_user;
use crate::{
    app::frontend::socks::{self, Code, Parsed, Rejection, autoconfig},
    base::timeout::timeout,
    engine::{
        api::{Failure, Handle, OpenChannel, Reason, Refusal},
        limits::GRANTS,
        ports,
        settings::{Service, lan_service::LanService},
    },
    net::transport::readiness::PolledSocket,
};

/// Time for a client to send its request, and for the router to send its networks. Browsers connect ahead of
/// need, but they send the request at once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum length of the router's list of networks. An IPv6 network and its separator have up to 44 bytes, and
/// both the configuration and the stored permissions can have `GRANTS` of them.
const NETWORKS_BYTES: usize = 2 * GRANTS * 44;

/// The request of a client.
enum Request {
    Connect(Service),
    Autoconfig,
}

impl Request {
    /// Returns the rejection for a client of another user.
    fn forbidden(&self) -> Rejection {
        let why = "a client is refused, because the proxy serves only the node's user and root; --all-users \
                   opens it to every user of this machine";
        match self {
            Request::Connect(_) => Code::NotAllowed.rejection(why.into()),
            Request::Autoconfig => {
                Rejection { reply: autoconfig::response("403 Forbidden", "text/plain", why), why: why.into() }
            }
        }
    }
}

/// Whether a client runs as the node's user or as root. Only these two can open a proxy, by the control socket.
fn is_own_client(socket: &Socket) -> bool {
    tcp_user::of_client(socket).is_some_and(|user| user == 0 || user == rustix::process::geteuid().as_raw())
}

/// Serves one client until its channel is open. The error is for the user's terminal.
pub(super) async fn serve(
    socket: Arc<Socket>,
    router: PeerId,
    serves_all_users: bool,
    handle: Handle,
) -> Result<(), Refusal> {
    let result = match timeout(REQUEST_TIMEOUT, read_request(socket.clone())).await {
        Some(Ok(request)) if !serves_all_users && !is_own_client(&socket) => Err(request.forbidden()),
        Some(Ok(Request::Connect(service))) => connect(socket.clone(), router, service, &handle).await,
        Some(Ok(Request::Autoconfig)) => send_autoconfig(&socket, router, &handle).await,
        Some(Err(Some(rejection))) => Err(rejection),
        // The client has left, or says nothing.
        Some(Err(None)) | None => Ok(()),
    };
    result.map_err(|Rejection { reply, why }| {
        send_last(&socket, &reply);
        Refusal::Tunnel(why)
    })
}

/// Reads a request. The error is `None` if the client has disconnected.
async fn read_request(socket: Arc<Socket>) -> Result<Request, Option<Rejection>> {
    let socket = PolledSocket::new(socket).map_err(|_| None)?;
    let mut bytes = Vec::new();
    read_more(&socket, &mut bytes, 1).await.ok_or(None)?;
    // Every method of HTTP begins with a capital letter.
    if bytes[0].is_ascii_uppercase() {
        return read_message(&socket, bytes, autoconfig::request).await.map(|()| Request::Autoconfig);
    }
    read_message(&socket, bytes, socks::greeting).await?;
    socket.get_ref().send(&socks::WELCOME).map_err(|_| None)?;
    read_message(&socket, Vec::new(), socks::request).await.map(Request::Connect)
}

/// Reads the rest of a message that begins with `bytes`, and nothing behind it.
async fn read_message<T>(
    socket: &PolledSocket,
    mut bytes: Vec<u8>,
    parse: fn(&[u8]) -> Parsed<T>,
) -> Result<T, Option<Rejection>> {
    loop {
        match parse(&bytes) {
            Parsed::Needs(count) => read_more(socket, &mut bytes, count).await.ok_or(None)?,
            Parsed::Done(message) => return Ok(message),
            Parsed::Rejected(rejection) => return Err(Some(rejection)),
        }
    }
}

/// Appends up to `count` bytes. Returns `None` at the end of the stream.
async fn read_more(socket: &PolledSocket, bytes: &mut Vec<u8>, count: usize) -> Option<()> {
    let start = bytes.len();
    bytes.resize(start + count, 0);
    let read = poll_fn(|cx| socket.poll_read(cx, |socket| socket.as_ref().read(&mut bytes[start..]))).await;
    bytes.truncate(start + read.unwrap_or(0));
    (bytes.len() > start).then_some(())
}

async fn connect(
    socket: Arc<Socket>,
    peer: PeerId,
    service: Service,
    handle: &Handle,
) -> Result<(), Rejection> {
    // The listener does not count the clients whose channels are open, so it cannot keep this reserve itself.
    if ports::spare_files() == 0 {
        return Err(Code::Failure.rejection("too many connections; try again later".into()));
    }
    let greeting = Code::Succeeded.reply().map(char::from).iter().collect();
    let failure = Arc::new(Failure::default());
    handle.open_stream(OpenChannel { peer, service, socket, greeting }, failure.clone()).await.map_err(
        |refusal| {
            // Without a reason, this node has refused the channel itself, because it has too many.
            Code::of(failure.get().unwrap_or(Reason::Busy)).rejection(refusal.to_string())
        },
    )
}

/// Asks the router which networks this node may reach, and sends the file for them.
async fn send_autoconfig(client: &Socket, router: PeerId, handle: &Handle) -> Result<(), Rejection> {
    let unavailable = |why: String| Rejection {
        reply: autoconfig::response("503 Service Unavailable", "text/plain", &why),
        why,
    };
    let networks = ask_networks(router, handle).await.map_err(unavailable)?;
    let proxy: Option<SocketAddr> = client.local_addr().ok().and_then(|addr| addr.as_socket());
    if let Some(proxy) = proxy {
        send_last(client, &autoconfig::file(proxy, &networks));
    }
    Ok(())
}

async fn ask_networks(peer: PeerId, handle: &Handle) -> Result<String, String> {
    let service = Service::Lan(LanService::Networks);
    let (open, ours) = OpenChannel::with_socket_pair(peer, service).map_err(|e| e.to_string())?;
    let ours = PolledSocket::new(Arc::new(ours)).map_err(|e| e.to_string())?;
    let failure = Arc::new(Failure::default());
    handle.open_stream(open, failure.clone()).await.map_err(|refusal| refusal.to_string())?;
    let mut bytes = Vec::new();
    let read_all = async {
        while let missing @ 1.. = NETWORKS_BYTES - bytes.len()
            && read_more(&ours, &mut bytes, missing).await.is_some()
        {}
    };
    // A browser keeps the file for hours, so it must not be built from a part of the list.
    if timeout(REQUEST_TIMEOUT, read_all).await.is_none() || failure.get().is_some() {
        return Err(format!("the list of networks at {peer} has not arrived; try again"));
    }
    Ok(String::from_utf8_lossy(&bytes).into())
}

/// Sends the last bytes to a client, and lets its connection end with a close instead of a reset. They are few
/// enough for the socket's buffer. Errors mean that the client has left.
fn send_last(client: &Socket, bytes: &[u8]) {
    let _ = client.set_linger(None);
    let _ = client.send(bytes);
    let _ = client.shutdown(std::net::Shutdown::Write);
}
