//! Creates the listening and connecting sockets of the TCP transport, and sets their options.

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

/// Maximum number of unsent bytes that the kernel accepts for a connection (`TCP_NOTSENT_LOWAT`).
///
/// The rest waits in the multiplexer, where streams take turns. So a ping waits for two frames rather than
/// for a whole window, and writes to a slow peer progress as the peer acknowledges them.
const TCP_UNSENT_BYTES: u32 = 2 * limits::YAMUX_FRAME_BYTES as u32;

/// Opens a non-blocking listening socket.
///
/// `is_port_shared` means that another listener of this transport has the port already. Otherwise the port
/// must be free: with `SO_REUSEPORT` from the start, a second process of the same user would get the port
/// without an error, and the kernel would distribute the inbound connections between the two. The option is
/// set afterwards, when the port is known to be ours, because dialling from this port needs it on both
/// sockets.
pub(super) fn listen(addr: SocketAddr, backlog: i32, is_port_shared: bool) -> io::Result<TcpListener> {
    let socket = new(addr)?;
    // Lingering connections of an earlier listener must not block a port that was requested by number. Without a
    // number, the kernel has to choose an unused port rather than one that could be shared.
    socket.set_reuse_address(addr.port() != 0)?;
    socket.set_reuse_port(is_port_shared)?;
    socket.bind(&addr.into())?;
    socket.listen(backlog)?;
    // From here on, the options are needed for dialling, and for accepted connections, which inherit them and
    // may outlive the listener.
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    Ok(socket.into())
}

/// Starts a non-blocking connection to `addr`, from `local_port` or from a port that the kernel chooses.
pub(super) fn connect(
    mut addr: SocketAddr,
    local_port: Option<u16>,
    uplinks: &UplinkTable,
) -> io::Result<TcpStream> {
    // The table says whether to leave by the kernel's route, by a particular interface, or through a NAT64.
    let egress = uplinks.lookup(addr.ip(), None);
    let is_public = scope::is_public(addr.ip());
    if let (Egress::Nat64(prefix), SocketAddr::V4(peer)) = (egress, addr) {
        addr.set_ip(prefix.embed(*peer.ip()).into());
    }
    let socket = new(addr)?;
    if is_public {
        // The handshake announces the segment size to the peer, so it applies in both directions. An error is
        // ignored, since most links work without the option.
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

/// Creates a socket with the options that every connection needs. An accepted socket inherits them from its
/// listener.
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
    let _ = socket.set_tcp_notsent_lowat(TCP_UNSENT_BYTES);
    // These options detect dead links. With `TCP_USER_TIMEOUT`, the kernel goes by time and not by the number
    // of unanswered keep-alives.
    let keepalive =
        TcpKeepalive::new().with_time(limits::TCP_KEEP_IDLE).with_interval(limits::TCP_KEEP_INTERVAL);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(limits::TCP_UNACKED))?;
    Ok(socket)
}
