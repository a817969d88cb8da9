//! The sockets and their options.

use std::{
    io,
    net::{SocketAddr, TcpListener, TcpStream},
};

use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};

use crate::{
    scope,
    transport::{
        egress::{Egress, UplinkTable},
        limits,
    },
    unspecified,
};

/// A non-blocking listening socket.
///
/// `shared`: another listener of this transport has the port already. Otherwise the port must be free: with
/// `SO_REUSEPORT` from the start, a second process of the same user would get the port without an error, and the kernel
/// would distribute the inbound connections between the two. The option is set afterwards, when the port is known to be
/// ours, because dialling from this port needs it on both sockets.
pub(super) fn listen(addr: SocketAddr, backlog: i32, shared: bool) -> io::Result<TcpListener> {
    let socket = new(addr)?;
    // Lingering connections of an earlier listener must not block a port that was requested by number. Without a
    // number, the kernel has to choose an unused port rather than one that could be shared.
    socket.set_reuse_address(addr.port() != 0)?;
    socket.set_reuse_port(shared)?;
    socket.bind(&addr.into())?;
    socket.listen(backlog)?;
    // From here on for dialling, and for accepted connections, which inherit it and may outlive the listener.
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    Ok(socket.into())
}

/// A non-blocking socket that connects to `addr`, from the given local port or from one that the kernel chooses.
pub(super) fn connect(
    mut addr: SocketAddr,
    local_port: Option<u16>,
    uplinks: &UplinkTable,
) -> io::Result<TcpStream> {
    let egress = uplinks.lookup(addr.ip(), None);
    let is_far = scope::is_public(addr.ip());
    if let (Egress::Nat64(prefix), SocketAddr::V4(peer)) = (egress, addr) {
        addr.set_ip(prefix.embed(*peer.ip()).into());
    }
    let socket = new(addr)?;
    if is_far {
        // The handshake tells the peer, so this holds in both directions. A kernel without the option works on most lines.
        let _ = socket.set_tcp_mss(limits::TCP_SEGMENT_BYTES as u32);
    }
    if let Egress::Uplink(exit) = egress {
        socket.bind_device_by_index_v4(Some(exit.interface))?;
    }
    if let Some(port) = local_port {
        socket.set_reuse_address(true)?;
        socket.set_reuse_port(true)?;
        // Any local address: the kernel chooses the one that fits the route to `addr`.
        let any = SocketAddr::new(unspecified(addr.ip()), port);
        socket.bind(&any.into())?;
    }
    match socket.connect(&addr.into()) {
        Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
        _ => Ok(socket.into()),
    }
}

/// A socket with the options of every connection. An accepted socket inherits them from the listening one.
fn new(addr: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new_raw(
        Domain::for_address(addr),
        Type::STREAM.nonblocking().cloexec(),
        Some(Protocol::TCP),
    )?;
    if addr.is_ipv6() {
        // `::` means all IPv6 addresses and leaves the IPv4 port to another listener.
        socket.set_only_v6(true)?;
    }
    // The multiplexer writes whole frames; delaying them has no benefit.
    socket.set_tcp_nodelay(true)?;
    // A kernel without this option only buffers more.
    let _ = socket.set_tcp_notsent_lowat(limits::TCP_UNSENT_BYTES);
    // Detection of dead links. With the second option the kernel does not count the unanswered keep-alives.
    let keepalive =
        TcpKeepalive::new().with_time(limits::TCP_KEEP_IDLE).with_interval(limits::TCP_KEEP_INTERVAL);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(limits::TCP_UNACKED))?;
    Ok(socket)
}
