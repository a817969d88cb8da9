//! The calls on IPv4 and netlink sockets, which belong to the simulated network. Unix sockets are left to the kernel.

use std::{
    mem::offset_of,
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::{AsFd, OwnedFd},
    time::Duration,
};

use rustix::{event::PollFlags, fs::fstat, io::Errno};

use super::{Handled, Handler, PASS, value};
use crate::{
    machine::{seccomp::Syscall, threads::Wait},
    network::{Datagram, SocketId, SocketKind},
};

impl Handler<'_> {
    pub(super) fn socket(&mut self) -> Handled {
        let flags = self.args[1] as i32;
        let kind = match (self.args[0] as i32, flags & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC)) {
            (libc::AF_UNIX, _) => return PASS,
            (libc::AF_INET, libc::SOCK_STREAM) => SocketKind::Tcp,
            (libc::AF_INET, libc::SOCK_DGRAM) => SocketKind::Udp,
            (libc::AF_NETLINK, _) => SocketKind::Netlink,
            _ => return Err(Errno::AFNOSUPPORT),
        };
        let file = self.network.open(self.machine.host, kind);
        self.return_socket(&file, flags)
    }

    pub(super) fn bind(&mut self) -> Handled {
        let (_, Some(socket)) = self.socket_argument()? else { return PASS };
        if self.network.kind(socket) != SocketKind::Netlink {
            let address = self.read_address(self.args[1])?;
            self.network.bind(socket, address)?;
        }
        value(0)
    }

    pub(super) fn listen(&mut self) -> Handled {
        let (_, Some(socket)) = self.socket_argument()? else { return PASS };
        self.network.listen(socket)?;
        value(0)
    }

    pub(super) fn connect(&mut self) -> Handled {
        let (file, Some(socket)) = self.socket_argument()? else { return PASS };
        if let Some(error) = self.network.take_error(socket) {
            return Err(error);
        }
        // A blocking call comes here again once the handshake has ended.
        if self.network.kind(socket) == SocketKind::Udp || self.network.peer_address(socket).is_none() {
            let address = self.read_address(self.args[1])?;
            self.network.connect(socket, address, file.as_fd())?;
        }
        if !self.network.is_connecting(socket) {
            value(0)
        } else if self.is_blocking(&file)? {
            self.wait(Wait::Files(vec![(file, PollFlags::OUT)]), None, value(0))
        } else {
            Err(Errno::INPROGRESS)
        }
    }

    pub(super) fn accept(&mut self) -> Handled {
        let (file, socket) = self.socket_argument()?;
        if self.would_block(&file, PollFlags::IN)? {
            return self.wait_for_file(file, PollFlags::IN);
        }
        let Some(socket) = socket else { return PASS };
        let (connection, peer) = self.network.accept(socket, file.as_fd())?;
        self.write_address(self.args[1], self.args[2], Some(peer))?;
        self.return_socket(&connection, self.args[3] as i32)
    }

    /// Handles `getsockname` and `getpeername`.
    pub(super) fn get_address(&mut self) -> Handled {
        let (_, Some(socket)) = self.socket_argument()? else { return PASS };
        let address = match self.thread.call.syscall {
            Syscall::GetSockName => self.network.local_address(socket),
            _ if self.network.is_connecting(socket) => return Err(Errno::NOTCONN),
            _ => self.network.peer_address(socket).ok_or(Errno::NOTCONN)?,
        };
        self.write_address(self.args[1], self.args[2], Some(address))?;
        value(0)
    }

    pub(super) fn get_option(&mut self) -> Handled {
        let (_, Some(socket)) = self.socket_argument()? else { return PASS };
        let [_, level, name, result, length, _] = self.args;
        let number = match (level as i32, name as i32) {
            (libc::SOL_SOCKET, libc::SO_ERROR) => {
                self.network.take_error(socket).map_or(0, Errno::raw_os_error)
            }
            (libc::SOL_SOCKET, _) => return PASS,
            _ => 0,
        };
        self.process.write(result, &number)?;
        self.process.write(length, &(size_of::<i32>() as u32))?;
        value(0)
    }

    pub(super) fn set_option(&mut self) -> Handled {
        let (_, Some(socket)) = self.socket_argument()? else { return PASS };
        let [_, level, name, argument, ..] = self.args;
        let number = self.process.read::<i32>(argument).unwrap_or(0);
        let options = self.network.options(socket);
        match (level as i32, name as i32) {
            (libc::SOL_SOCKET, libc::SO_REUSEPORT) => options.shares_port = number != 0,
            (libc::SOL_SOCKET, libc::SO_LINGER) => {
                let linger: libc::linger = self.process.read(argument)?;
                options.resets_on_close = linger.l_onoff != 0 && linger.l_linger == 0;
            }
            (libc::SOL_SOCKET, libc::SO_RCVBUF | libc::SO_SNDBUF | libc::SO_BINDTOIFINDEX) => {}
            (libc::SOL_SOCKET, _) => return PASS,
            (libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => {
                options.user_timeout = Some(Duration::from_millis(number as u64));
            }
            (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE) => {
                options.keep_idle = Some(Duration::from_secs(number as u64))
            }
            // The network neither splits nor merges datagrams.
            (libc::IPPROTO_UDP, _) => return Err(Errno::NOPROTOOPT),
            _ => {}
        }
        value(0)
    }

    pub(super) fn send_datagram(&mut self, socket: SocketId) -> Handled {
        let bytes = self.gather(usize::MAX)?;
        let count = bytes.len();
        if self.network.kind(socket) == SocketKind::Netlink {
            self.network.answer_netlink(socket, &bytes, self.machine.is_remote);
            return value(count);
        }
        let destination = match self.thread.call.syscall {
            Syscall::SendTo => self.args[4],
            Syscall::SendMsg => self.process.read::<libc::msghdr>(self.args[1])?.msg_name as u64,
            _ => 0,
        };
        let destination = match destination {
            0 => self.network.peer_address(socket).ok_or(Errno::DESTADDRREQ)?,
            address => self.read_address(address)?,
        };
        self.network.send_datagram(socket, destination, bytes)?;
        value(count)
    }

    /// Receives one datagram, also for `recvmmsg`.
    pub(super) fn receive_datagram(&mut self, file: &OwnedFd, kind: SocketKind) -> Handled {
        let datagram = Datagram::receive(file.as_fd(), self.message_flags() & libc::MSG_PEEK != 0)?;
        let count = self.scatter(&datagram.bytes)?;
        let source = if kind == SocketKind::Udp { Some(datagram.source) } else { None };
        let syscall = self.thread.call.syscall;
        if syscall == Syscall::RecvFrom {
            self.write_address(self.args[4], self.args[5], source)?;
        } else if syscall != Syscall::Read {
            let address = self.args[1];
            let mut header: libc::msghdr = self.process.read(address)?;
            header.msg_controllen = 0;
            header.msg_flags = if count < datagram.bytes.len() { libc::MSG_TRUNC } else { 0 };
            self.process.write(address, &header)?;
            let length_address = address + offset_of!(libc::msghdr, msg_namelen) as u64;
            self.write_address(header.msg_name as u64, length_address, source)?;
        }
        if syscall == Syscall::RecvMmsg {
            self.process.write(self.args[1] + offset_of!(libc::mmsghdr, msg_len) as u64, &(count as u32))?;
            return value(1);
        }
        value(count)
    }

    /// Returns the file of the first argument, and the simulated socket if it is one.
    fn socket_argument(&self) -> Result<(OwnedFd, Option<SocketId>), Errno> {
        let file = self.process.file(self.args[0])?;
        let socket = self.network.socket_of(&fstat(&file)?);
        Ok((file, socket))
    }

    fn return_socket(&self, file: &OwnedFd, flags: i32) -> Handled {
        rustix::io::ioctl_fionbio(file, flags & libc::SOCK_NONBLOCK != 0)?;
        value(self.process.listener.add_file(&self.thread.call, file.as_fd(), None)?)
    }

    fn read_address(&self, address: u64) -> Result<SocketAddrV4, Errno> {
        let raw: libc::sockaddr_in = self.process.read(address)?;
        if i32::from(raw.sin_family) != libc::AF_INET {
            return Err(Errno::AFNOSUPPORT);
        }
        Ok(SocketAddrV4::new(Ipv4Addr::from(u32::from_be(raw.sin_addr.s_addr)), u16::from_be(raw.sin_port)))
    }

    /// Writes a `sockaddr_in`, or for `None` the `sockaddr_nl` of the kernel, if the caller has asked for an address.
    fn write_address(&self, target: u64, length: u64, address: Option<SocketAddrV4>) -> Result<(), Errno> {
        if target == 0 {
            return Ok(());
        }
        let bytes = match address {
            Some(address) => {
                let family = (libc::AF_INET as u16).to_ne_bytes();
                [&family[..], &address.port().to_be_bytes(), &address.ip().octets(), &[0; 8]].concat()
            }
            None => [&(libc::AF_NETLINK as u16).to_ne_bytes()[..], &[0; 10]].concat(),
        };
        let space = self.process.read::<u32>(length)? as usize;
        self.process.write_bytes(target, &bytes[..bytes.len().min(space)])?;
        self.process.write(length, &(bytes.len() as u32))
    }
}
