//! WebSocket (RFC 6455) as [libp2p] uses it: a byte stream below Noise and yamux, on the same ports as plain
//! TCP.
//!
//! - The first byte of an accepted connection distinguishes HTTP from multistream-select. Admission control
//!   and the rate limit and timeout for handshakes apply before that, so they are the same as for TCP.
//! - Listeners report their TCP addresses only; `connections/browsers.rs` derives the addresses with `/ws`.
//! - `/tls/ws` is not supported. A proxy can add TLS to a relay's port, and to the port of `--web`: see
//!   `handover.rs`.
//!
//! [libp2p]: https://github.com/libp2p/specs/blob/master/websockets/README.md
//!
//! `Unsecured` is a boxed byte stream that is not encrypted yet. `Handshakes` is the state that all
//! transports share about handshakes, including the allowed web origins.

mod frames;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod handshake;

use std::{
    future::poll_fn,
    io,
    net::{IpAddr, SocketAddr, TcpStream},
    pin::Pin,
    task::{Context, Poll},
};

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::BoxFuture, io::BufReader};
use libp2p::{
    Multiaddr,
    core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent},
    multiaddr::Protocol,
};
use rustix::net::sockopt;
use warren_base::base64;

use self::frames::Framed;
use super::{
    Unsecured,
    handover::BEHIND_PROXY,
    handshakes::Handshakes,
    limits,
    stack::{PendingConnection, Stack},
    tcp,
};
use crate::{address::tcp_multiaddr, scope};

type Upgrade = BoxFuture<'static, io::Result<Unsecured>>;

/// Adds `tcp` to the stack, wrapped so that it also dials and accepts WebSocket.
pub(super) fn add(stack: &mut Stack, tcp: tcp::Transport) {
    stack.add(Transport { tcp, handshakes: stack.handshakes.clone() }, PendingConnection::Stream);
}

/// A TCP transport whose connections may or may not use WebSocket.
struct Transport {
    tcp: tcp::Transport,
    handshakes: Handshakes,
}

impl libp2p::Transport for Transport {
    type Output = Unsecured;
    type Error = io::Error;
    type ListenerUpgrade = Upgrade;
    type Dial = Upgrade;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.tcp.listen_on(id, addr).map_err(|e| e.map(io::Error::other))
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.tcp.remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, mut opts: DialOpts) -> Result<Upgrade, TransportError<io::Error>> {
        let tcp_addr: Multiaddr =
            addr.iter().filter(|part| !matches!(part, Protocol::Ws(path) if path == "/")).collect();
        let is_websocket = tcp_addr != addr;
        if is_websocket {
            // The listener's port may already have a plain TCP connection to the same address.
            opts.port_use = PortUse::New;
        }
        let dial = self.tcp.dial(tcp_addr, opts).map_err(|e| match e {
            TransportError::MultiaddrNotSupported(_) => TransportError::MultiaddrNotSupported(addr),
            TransportError::Other(e) => TransportError::Other(io::Error::other(e)),
        })?;
        Ok(Box::pin(async move {
            let stream = dial.await.map_err(io::Error::other)?;
            if is_websocket { open(stream).await } else { Ok(Unsecured::new(stream)) }
        }))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Upgrade, io::Error>> {
        // The HTTP server of `--web` passes on the WebSockets that browsers open at its port.
        while let Some((socket, remote)) = self.handshakes.take_handed_over(cx) {
            let Ok(local) = socket.local_addr() else { continue };
            let handshakes = self.handshakes.clone();
            // These are the remote addresses of connections that the node considers dead. Such a connection
            // is reset when it is dropped.
            let given_up = self.tcp.given_up.clone();
            return Poll::Ready(TransportEvent::Incoming {
                listener_id: ListenerId::next(),
                upgrade: Box::pin(async move { adopt(socket, remote, &handshakes, given_up) }),
                local_addr: tcp_multiaddr(local),
                send_back_addr: tcp_multiaddr(remote),
            });
        }
        Pin::new(&mut self.tcp).poll(cx).map(|mut event| {
            // Behind a proxy, remote browsers seem to come from loopback. `attributed_ip` then replaces
            // loopback by a reserved address.
            if let TransportEvent::Incoming { send_back_addr: from, .. } = &mut event
                && let Some(ip) = scope::ip_of(from).filter(IpAddr::is_loopback)
                && let Some(attributed_addr) =
                    from.replace(0, |_| Some(attributed_ip(ip, &self.handshakes).into()))
            {
                *from = attributed_addr;
            }
            let event =
                event.map_upgrade(|stream| accept(stream.into_inner(), self.handshakes.clone()).boxed());
            event.map_err(io::Error::other)
        })
    }
}

/// Returns the IP address to which an inbound connection is attributed. Hosts behind a proxy must not get the
/// exemptions of loopback.
fn attributed_ip(ip: IpAddr, handshakes: &Handshakes) -> IpAddr {
    if ip.is_loopback() && handshakes.has_proxy() { BEHIND_PROXY.into() } else { ip }
}

/// Runs the client's side of the WebSocket handshake.
async fn open(mut stream: tcp::Stream) -> io::Result<Unsecured> {
    let key = base64::encode(&[0; 16].map(|_| fastrand::u8(..)));
    let request = handshake::request(stream.get_ref().peer_addr()?, &key);
    stream.write_all(request.as_bytes()).await?;
    let (io, head) = read_head(stream).await?;
    handshake::check_response(&head, &key).map_err(io::Error::other)?;
    let is_client = true;
    Ok(Unsecured::new(Framed::new(Unsecured::new(io), is_client, limits::WEBSOCKET_FRAME_BYTES)))
}

/// Runs the server's side of the WebSocket handshake if the connection begins like an HTTP `GET`. Returns any
/// other connection as it is.
async fn accept(stream: Result<tcp::Stream, tcp::Error>, handshakes: Handshakes) -> io::Result<Unsecured> {
    let mut stream = stream.map_err(io::Error::other)?;
    if poll_fn(|cx| stream.poll_peek(cx)).await? != Some(b'G') {
        return Ok(Unsecured::new(stream));
    }
    let (mut io, head) = read_head(stream).await?;
    let answer = handshake::answer(&head, Some(&handshakes.web_origins()), &handshake::LIBP2P);
    let response =
        answer.as_ref().map_or_else(handshake::UpgradeRefusal::response, handshake::Accepted::response);
    io.get_mut().write_all(response.as_bytes()).await?;
    let accepted = answer.map_err(|refusal| io::Error::other(refusal.why))?;
    if accepted.is_browser {
        let socket = io.get_ref().get_ref();
        let mut remote = socket.peer_addr()?;
        remote.set_ip(attributed_ip(remote.ip(), &handshakes));
        note_browser(socket, remote, &handshakes)?;
    }
    let is_client = false;
    Ok(Unsecured::new(Framed::new(Unsecured::new(io), is_client, limits::WEBSOCKET_FRAME_BYTES)))
}

/// Wraps a WebSocket whose handshake the server of `--web` has already answered.
fn adopt(
    socket: TcpStream,
    remote: SocketAddr,
    handshakes: &Handshakes,
    given_up: tcp::DeadConnections,
) -> io::Result<Unsecured> {
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    note_browser(&socket, remote, handshakes)?;
    let stream = Unsecured::new(tcp::Stream::new(socket)?.reset_if_in(given_up));
    let is_client = false;
    Ok(Unsecured::new(Framed::new(stream, is_client, limits::WEBSOCKET_FRAME_BYTES)))
}

/// Records that a connection comes from a browser, and gives it the longer TCP timeouts of browsers.
fn note_browser(socket: &TcpStream, remote: SocketAddr, handshakes: &Handshakes) -> io::Result<()> {
    handshakes.on_browser(tcp_multiaddr(remote).with(Protocol::Ws("/".into())));
    sockopt::set_tcp_keepidle(socket, limits::BROWSER_KEEP_IDLE)?;
    Ok(sockopt::set_tcp_user_timeout(socket, limits::BROWSER_UNACKED.as_millis() as u32)?)
}

/// Answers the WebSocket request `head` of an MQTT client, and returns the byte stream inside the frames.
/// `origins` lists the web origins that may connect in addition to the local ones; `None` allows all.
pub fn for_mqtt(
    mut io: Unsecured,
    head: &[u8],
    origins: Option<&[String]>,
    cx: &mut Context<'_>,
) -> io::Result<Unsecured> {
    use futures::AsyncWrite as _;
    let answer = handshake::answer(head, origins, &handshake::MQTT);
    let response =
        answer.as_ref().map_or_else(handshake::UpgradeRefusal::response, handshake::Accepted::response);
    // A new connection accepts these few bytes at once. If the write fails, the next read fails too.
    let _ = Pin::new(&mut io).poll_write(cx, response.as_bytes());
    let _ = Pin::new(&mut io).poll_flush(cx);
    answer.map_err(|refusal| io::Error::new(io::ErrorKind::InvalidData, refusal.why))?;
    let is_client = false;
    // Frames need no size limit, because the MQTT server limits the size of its packets.
    Ok(Unsecured::new(Framed::new(io, is_client, u32::MAX)))
}

/// Reads an HTTP header up to its empty line, or up to [`limits::WEBSOCKET_HEAD_BYTES`]. The bytes that
/// follow stay in the returned reader.
async fn read_head(stream: tcp::Stream) -> io::Result<(BufReader<tcp::Stream>, Vec<u8>)> {
    let mut io = BufReader::with_capacity(limits::WEBSOCKET_READ_BYTES, stream);
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") && head.len() < limits::WEBSOCKET_HEAD_BYTES {
        io.read_exact(&mut byte).await?;
        head.push(byte[0]);
    }
    Ok((io, head))
}
