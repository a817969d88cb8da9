//! Decides whether a client of a port is known to be no job.
//!
//! Nothing that an ordinary user can set marks all sockets of a job, and a job can hide a socket, such as in a message
//! to itself. So a client needs one of three proofs:
//!
//! 1. It is on another machine.
//! 2. Its socket belongs to another user than the jobs. A confined job cannot change its user.
//! 3. A process outside all jobs has its socket open.
//!
//! A client on this machine that has closed its socket already has none of them.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use socket2::{Domain, Socket, Type};
use warren_net::internal::transport::netlink::routes::{Destination, destination};

use super::{
    processes,
    socket_table::{self, Entry, Row, canonical},
};

/// Number of sockets for which a port remembers the search of the processes. That search takes milliseconds, and each
/// datagram of a sender would repeat it.
const REMEMBERED_SOCKETS: usize = 64;

/// Checks the clients of one port.
pub(super) struct Inspector {
    port: SocketAddr,
    /// The inodes of the latest sockets, and whether each is open outside all jobs.
    searched: VecDeque<(u32, bool)>,
}

/// Why a client is not known to be no job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Doubt {
    #[error("it is a job, or a program of the jobs' user that the node may not inspect")]
    UserOfJobs,
    #[error("it may be a job: its socket is closed already, or shares its port")]
    Untraceable,
}

impl Inspector {
    pub(super) fn new(socket: &Socket) -> Self {
        let port = canonical(socket.local_addr()).unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
        Inspector { port, searched: VecDeque::new() }
    }

    pub(super) fn port(&self) -> SocketAddr {
        self.port
    }

    pub(super) fn check_connection(
        &mut self,
        accepted: &Socket,
        client: SocketAddr,
        job_users: &[u32],
    ) -> Result<(), Doubt> {
        if is_other_machine(client.ip()) {
            return Ok(());
        }
        let entry = socket_table::tcp_client(accepted).ok_or(Doubt::Untraceable)?;
        // After a reset, the entry could be that of a later connection between the same addresses.
        accepted.peer_addr().map_err(|_| Doubt::Untraceable)?;
        self.check_socket(entry, job_users)
    }

    pub(super) fn check_datagram(&mut self, sender: SocketAddr, job_users: &[u32]) -> Result<(), Doubt> {
        // No other machine reaches loopback. At any other port, `forgeries` has dropped the false foreign senders.
        if !self.port.ip().is_loopback() && is_other_machine(sender.ip()) {
            return Ok(());
        }
        // A socket can send from each address of the machine, so all with the sender's port are checked.
        let rows = socket_table::udp_sockets_at(sender.port());
        for row in &rows {
            self.check_socket(row.entry, job_users)?;
        }
        if rows.iter().any(|row| self.explains(row, sender)) { Ok(()) } else { Err(Doubt::Untraceable) }
    }

    /// Whether a UDP socket accounts for a datagram. A job could otherwise pass for a server that shares its port, as
    /// those of mDNS do, by sending from that port and closing its own socket.
    fn explains(&self, row: &Row, sender: SocketAddr) -> bool {
        let is_at_address = row.local.ip().is_unspecified() || row.local.ip() == sender.ip().to_canonical();
        is_at_address
            && match row.remote.port() {
                0 => is_exclusive(sender),
                port => port == self.port.port(),
            }
    }

    fn check_socket(&mut self, Entry { user, inode }: Entry, job_users: &[u32]) -> Result<(), Doubt> {
        if !job_users.contains(&user) {
            return Ok(());
        }
        let is_outside = match self.searched.iter().find(|(searched, _)| *searched == inode) {
            Some((_, is_outside)) => *is_outside,
            None => {
                let is_outside = processes::is_open_outside_jobs(user, inode);
                self.searched.truncate(REMEMBERED_SOCKETS - 1);
                self.searched.push_front((inode, is_outside));
                is_outside
            }
        };
        if is_outside { Ok(()) } else { Err(Doubt::UserOfJobs) }
    }
}

fn is_other_machine(ip: IpAddr) -> bool {
    match destination(ip) {
        Ok(destination) => destination == Destination::OtherMachine,
        // Each address of this machine has a route.
        Err(e) => e.kind() == io::ErrorKind::NetworkUnreachable,
    }
}

/// Whether the kernel refuses a further UDP socket at an address of this machine.
fn is_exclusive(mut addr: SocketAddr) -> bool {
    if let ip @ IpAddr::V4(_) = addr.ip().to_canonical() {
        addr.set_ip(ip);
    }
    let bind = || {
        let probe = Socket::new(Domain::for_address(addr), Type::DGRAM, None)?;
        probe.set_reuse_address(true)?;
        probe.set_reuse_port(true)?;
        probe.bind(&addr.into())
    };
    bind().is_err_and(|e| matches!(e.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied))
}

#[cfg(test)]
mod tests {
    use std::{
        io::IoSlice,
        mem::MaybeUninit,
        net::{TcpListener, TcpStream, UdpSocket},
        os::fd::AsFd,
    };

    use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};

    use super::*;

    fn own_user() -> u32 {
        rustix::process::geteuid().as_raw()
    }

    /// Leaves a socket open, but in no process. It stays so until the result is dropped.
    fn hide(socket: impl AsFd) -> (Socket, Socket) {
        let (sender, receiver) = Socket::pair(Domain::UNIX, Type::DGRAM, None).expect("sockets");
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        let files = [socket.as_fd()];
        assert!(control.push(SendAncillaryMessage::ScmRights(&files)));
        sendmsg(&sender, &[IoSlice::new(b"x")], &mut control, SendFlags::empty()).expect("sends");
        (sender, receiver)
    }

    #[test]
    fn a_connection_needs_another_user_or_a_process_outside_the_jobs() {
        let listener = Socket::from(TcpListener::bind("127.0.0.1:0").expect("a port"));
        let port = Inspector::new(&listener).port();
        let stream = TcpStream::connect(port).expect("connects");
        let client = stream.local_addr().expect("an address");
        let (accepted, _) = listener.accept().expect("a client");
        let check = |user| Inspector::new(&listener).check_connection(&accepted, client, &[user]);
        assert_eq!(check(own_user()), Ok(()));
        let _hidden = hide(stream);
        // A child of another test has a copy of the socket until it executes its program.
        assert!((0..1000).any(|_| check(own_user()) == Err(Doubt::UserOfJobs)));
        assert_eq!(check(own_user() + 1), Ok(()));
    }

    #[test]
    fn a_datagram_needs_a_socket_that_nobody_else_could_have_bound() {
        let port = Socket::from(UdpSocket::bind("127.0.0.1:0").expect("a port"));
        let mut inspector = Inspector::new(&port);
        let mut check = |sender| inspector.check_datagram(sender, &[own_user()]);
        let exclusive = UdpSocket::bind("127.0.0.1:0").expect("a port");
        let sender = exclusive.local_addr().expect("an address");
        assert_eq!(check(sender), Ok(()));
        assert_eq!(check(SocketAddr::new([127, 0, 0, 2].into(), sender.port())), Err(Doubt::Untraceable));
        assert_eq!(check(SocketAddr::new([192, 0, 2, 1].into(), sender.port())), Err(Doubt::Untraceable));

        exclusive.connect("127.0.0.1:9").expect("connects");
        assert_eq!(check(sender), Err(Doubt::Untraceable));

        let shared = Socket::from(UdpSocket::bind("127.0.0.1:0").expect("a port"));
        shared.set_reuse_address(true).expect("an option");
        let sender = canonical(shared.local_addr()).expect("an address");
        assert_eq!(check(sender), Err(Doubt::Untraceable));
        shared.connect(&port.local_addr().expect("an address")).expect("connects");
        assert_eq!(check(sender), Ok(()));
    }
}
