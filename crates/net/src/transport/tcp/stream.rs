//! An asynchronous TCP connection, which also counts its bytes for the traffic meter.
//!
//! The transport returns it, and DNS and other protocols use it for plain connections. [`DeadConnections`] lets a
//! node have a dead connection reset instead of closed.

use std::{
    future::poll_fn,
    io::{self, IoSlice, IoSliceMut, Read, Write},
    net::{IpAddr, Shutdown, SocketAddr, TcpStream},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::io::{AsyncRead, AsyncWrite};
use libp2p::Multiaddr;
use rustix::{io::Errno, net::sockopt};
use socket2::{Domain, Socket, Type};
use warren_base::mutex::Mutex;

use crate::{
    address, scope,
    transport::{
        limits,
        meter::{self, Direction},
        readiness::Polled,
    },
};

/// Maximum number of dead TCP connections that wait to be reset. Beyond that, the oldest are closed in the
/// orderly way.
const TCP_GIVEN_UP: usize = 32;

/// A shared list of the remote addresses of connections that a node considers dead and has not dropped yet,
/// the oldest first.
#[derive(Clone, Debug, Default)]
pub struct DeadConnections(Arc<Mutex<Vec<Multiaddr>>>);

impl DeadConnections {
    /// Marks the TCP connection to `addr`, so that it is reset when it is dropped. Ignores QUIC and relayed
    /// addresses.
    ///
    /// After an orderly close, the kernel would retransmit the last bytes for [`limits::TCP_UNACKED`] and
    /// keep the pair of ports, which a hole punch to that peer needs.
    pub fn add(&self, addr: &Multiaddr) {
        let mut given_up = self.0.lock();
        if !scope::is_circuit(addr) && !scope::is_quic(addr) {
            if given_up.len() == TCP_GIVEN_UP {
                given_up.remove(0);
            }
            given_up.push(addr.clone());
        }
    }
}

/// A TCP connection.
///
/// A multiplexer polls for reading whenever it does anything. This type remembers that the socket was empty
/// (or full), so that sending a message does not cost a `recv` that finds nothing.
#[derive(Debug)]
pub struct Stream {
    io: Polled<TcpStream>,
    /// The remote IP address, for the traffic meter. It is looked up at the first successful read or write.
    peer: Option<IpAddr>,
    /// The list that decides whether dropping resets the connection. Only the connections of a libp2p
    /// transport have it.
    given_up: Option<DeadConnections>,
}

impl Stream {
    #[doc(hidden)]
    pub fn new(socket: TcpStream) -> io::Result<Self> {
        Ok(Stream { io: Polled::new(socket)?, peer: None, given_up: None })
    }

    /// Makes the connection reset on drop if its remote address is in `given_up` by then.
    pub(crate) fn reset_if_in(mut self, given_up: DeadConnections) -> Self {
        self.given_up = Some(given_up);
        self
    }

    /// Starts a connection for a protocol other than libp2p. The first write waits until the connection is
    /// established, and returns the error if it fails.
    pub(crate) fn connect(to: SocketAddr, from: Option<IpAddr>) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(to), Type::STREAM.nonblocking(), None)?;
        if let Some(ip) = from {
            socket.bind(&SocketAddr::new(ip, 0).into())?;
        }
        match socket.connect(&to.into()) {
            Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
            _ => Self::new(socket.into()),
        }
    }

    /// Waits until a socket that has begun to connect is connected.
    pub(crate) async fn connected(self) -> io::Result<Self> {
        let check = |socket: &TcpStream| match socket.take_error()? {
            Some(error) => Err(error),
            // An empty write fails with `WouldBlock` until the handshake is complete.
            None => (&*socket).write(&[]),
        };
        poll_fn(|cx| self.io.poll_write(cx, check)).await?;
        Ok(self)
    }

    /// Returns the socket, to read its addresses and options.
    pub fn get_ref(&self) -> &TcpStream {
        self.io.get_ref()
    }

    /// Returns the next byte without consuming it, or `None` at the end of the stream.
    pub(crate) fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<u8>>> {
        let mut byte = [0];
        let peeked = self.io.poll_read(cx, |socket| socket.peek(&mut byte));
        peeked.map_ok(|count| (count > 0).then_some(byte[0]))
    }

    /// Adds the bytes of a read or write to the traffic meter, and passes the result on.
    fn count(&mut self, direction: Direction, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = result {
            self.peer = self.peer.or_else(|| Some(self.get_ref().peer_addr().ok()?.ip()));
            if let Some(peer) = self.peer {
                meter::count(direction, peer, meter::TCP, bytes, limits::TCP_SEGMENT_BYTES);
            }
        }
        result
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let Some(mut given_up) = self.given_up.as_ref().map(|list| list.0.lock()) else { return };
        if !given_up.is_empty()
            && let Ok(peer) = self.get_ref().peer_addr().map(address::tcp_multiaddr)
            && let Some(at) = given_up.iter().position(|addr| addr.starts_with(&peer))
        {
            given_up.remove(at);
            // A linger time of zero makes the close send a reset. If this fails, the close is an orderly one.
            let _ = sockopt::set_socket_linger(self.get_ref(), Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let result = self.io.poll_read(cx, |mut socket| socket.read(buf));
        self.get_mut().count(Direction::In, result)
    }

    fn poll_read_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = self.io.poll_read(cx, |mut socket| socket.read_vectored(bufs));
        self.get_mut().count(Direction::In, result)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = self.io.poll_write(cx, |mut socket| socket.write(buf));
        self.get_mut().count(Direction::Out, result)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = self.io.poll_write(cx, |mut socket| socket.write_vectored(bufs));
        self.get_mut().count(Direction::Out, result)
    }

    /// Nothing to do: the kernel has all written data already.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Shuts down the writing direction. What the peer sends can still be read.
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(match self.io.get_ref().shutdown(Shutdown::Write) {
            // The peer has closed the connection before.
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
            result => result,
        })
    }
}
