//! Finds the socket of a client on this machine, and the user that owns it.
//!
//! TCP and UDP have no `SO_PEERCRED`, so the kernel's table of sockets is searched for the client's socket. A TCP
//! socket that its process has closed has the inode 0 there, and may show root as its user. Such a socket has no user.

use std::{
    fs::File,
    io::{self, BufRead, BufReader},
    net::{IpAddr, SocketAddr},
};

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};
use socket2::{SockAddr, Socket};

/// A socket in the kernel's table.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) user: u32,
    pub(super) inode: u32,
}

/// A line of a table in `/proc/net`.
pub(super) struct Row {
    pub(super) local: SocketAddr,
    /// The port is 0 if the socket is not connected.
    pub(super) remote: SocketAddr,
    pub(super) entry: Entry,
}

/// Returns the user ID of the client of an accepted connection, or `None` if the client is gone or hidden.
pub(crate) fn user_of_client(accepted: &Socket) -> Option<u32> {
    tcp_client(accepted).map(|entry| entry.user)
}

/// Returns the address of a socket, as IPv4 if an IPv6 socket has an IPv4 connection.
pub(crate) fn canonical(addr: io::Result<SockAddr>) -> Option<SocketAddr> {
    let addr = addr.ok()?.as_socket()?;
    Some(SocketAddr::new(addr.ip().to_canonical(), addr.port()))
}

/// Returns the socket at the other end of an accepted connection, or `None` if the client is gone or hidden.
pub(super) fn tcp_client(accepted: &Socket) -> Option<Entry> {
    let client = canonical(accepted.peer_addr())?;
    let server = canonical(accepted.local_addr())?;
    // Reading `/proc` takes milliseconds, but the kernels of routers often lack sock_diag.
    ask_sock_diag(client, server).or_else(|| search_proc(client, server)).filter(|entry| entry.inode != 0)
}

/// Returns the UDP sockets of both IP families that are bound to a port.
pub(super) fn udp_sockets_at(port: u16) -> Vec<Row> {
    rows(["/proc/net/udp", "/proc/net/udp6"]).filter(|row| row.local.port() == port).collect()
}

/// Looks up the socket that is connected from `client` to `server`. See sock_diag(7) and linux/inet_diag.h.
fn ask_sock_diag(client: SocketAddr, server: SocketAddr) -> Option<Entry> {
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const NLM_F_REQUEST: u16 = 1;
    const IPPROTO_TCP: u8 = 6;
    const REQUEST_BYTES: u32 = 72;

    let padded = |addr: SocketAddr| match addr.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let family = if client.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let ports = [client.port().to_be_bytes(), server.port().to_be_bytes()].concat();
    let request = [
        // `struct nlmsghdr`.
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8],
        // `struct inet_diag_req_v2`, for any state, any interface and any cookie.
        &[family.as_raw() as u8, IPPROTO_TCP, 0, 0, 0xff, 0xff, 0xff, 0xff],
        &ports,
        &padded(client),
        &padded(server),
        &[0; 4],
        &[0xff; 8],
    ]
    .concat();
    // The kernel queues its answer before `send` returns.
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let kernel =
        socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, Some(netlink::SOCK_DIAG)).ok()?;
    send(&kernel, &request, SendFlags::empty()).ok()?;
    // `struct nlmsghdr` and `struct inet_diag_msg`.
    let mut answer = [0_u8; 88];
    recv(&kernel, &mut answer[..], RecvFlags::empty()).ok()?;
    // If the connection is gone, the kernel may describe a listener at the client's port instead.
    if answer[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() || answer[20..24] != ports[..] {
        return None;
    }
    let number = |at: usize| answer[at..].first_chunk().copied().map(u32::from_ne_bytes);
    Some(Entry { user: number(80)?, inode: number(84)? })
}

/// Like [`ask_sock_diag`], by the tables in `/proc/net`. An IPv6 socket can have an IPv4 connection.
fn search_proc(client: SocketAddr, server: SocketAddr) -> Option<Entry> {
    let mut rows = rows(["/proc/net/tcp", "/proc/net/tcp6"]);
    rows.find(|row| row.local == client && row.remote == server).map(|row| row.entry)
}

fn rows(paths: [&str; 2]) -> impl Iterator<Item = Row> {
    let parse = |line: String| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, remote, _, _, _, _, user, _, inode, ..] => Some(Row {
            local: parse_address(local)?,
            remote: parse_address(remote)?,
            entry: Entry { user: user.parse().ok()?, inode: inode.parse().ok()? },
        }),
        _ => None,
    };
    let tables = paths.into_iter().filter_map(|path| File::open(path).ok());
    tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok)).filter_map(parse)
}

/// Parses an address such as `0100007F:0438`. Each 32 bits of the IP address are in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for at in (0..ip.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(ip) => IpAddr::from(ip),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_client_has_a_user_until_it_closes_its_socket() {
        let own = Some(rustix::process::geteuid().as_raw());
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = listener.local_addr().expect("an address");
        for ip in ["127.0.0.1", "::ffff:127.0.0.1"] {
            let stream = TcpStream::connect((ip, server.port())).expect("connects");
            let (accepted, client) = listener.accept().expect("a client");
            let accepted = Socket::from(accepted);
            assert_eq!(user_of_client(&accepted), own, "{ip}");
            assert_eq!(search_proc(client, server).map(|entry| entry.user), own, "{ip}");
            drop(stream);
            assert_eq!(user_of_client(&accepted), None, "{ip}");
        }
    }
}
