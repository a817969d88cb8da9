//! Reading and writing. The kernel moves the bytes of pipes and stream sockets, and only the waiting is simulated.

use std::os::fd::OwnedFd;

use rustix::{
    event::PollFlags,
    fs::{FileType, OFlags, fcntl_getfl, fstat},
    io::Errno,
    net::sockopt::{self, Timeout},
};

use super::{Handled, Handler, PASS, is_ready, value};
use crate::{
    machine::{seccomp::Syscall, threads::Wait},
    network::SocketKind,
};

/// A pipe or a socket that is ready takes this many bytes without blocking (`PIPE_BUF`).
const SURE_WRITE_BYTES: usize = 4096;

impl Handler<'_> {
    pub(super) fn receive(&mut self) -> Handled {
        let file = self.process.file(self.args[0])?;
        let stat = fstat(&file)?;
        if FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile {
            return PASS;
        }
        let socket = self.network.socket_of(&stat);
        if let Some(error) = socket.and_then(|socket| self.network.take_error(socket)) {
            return Err(error);
        }
        if self.would_block(&file, PollFlags::IN)? {
            return self.wait_for_file(file, PollFlags::IN);
        }
        match socket.map(|socket| self.network.kind(socket)) {
            Some(kind @ (SocketKind::Udp | SocketKind::Netlink)) => self.receive_datagram(&file, kind),
            Some(SocketKind::Tcp) | None => PASS,
        }
    }

    pub(super) fn send(&mut self) -> Handled {
        let file = self.process.file(self.args[0])?;
        let stat = fstat(&file)?;
        if FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile {
            return self.write_file(&file, &stat);
        }
        if let Some(socket) = self.network.socket_of(&stat) {
            if let Some(error) = self.network.take_error(socket) {
                return Err(error);
            }
            if self.network.kind(socket) != SocketKind::Tcp {
                return self.send_datagram(socket);
            }
            if self.network.is_connecting(socket) {
                return Err(Errno::AGAIN);
            }
        }
        if !self.is_blocking(&file)? {
            return PASS;
        }
        if !is_ready(&file, PollFlags::OUT) {
            return self.wait_for_file(file, PollFlags::OUT);
        }
        if self.byte_count()? <= SURE_WRITE_BYTES {
            return PASS;
        }
        // The kernel would block until all is written, so the call writes only a part.
        value(rustix::io::write(&file, &self.gather(SURE_WRITE_BYTES)?)?)
    }

    /// Returns whether the call would wait for an event of a file.
    pub(super) fn would_block(&self, file: &OwnedFd, event: PollFlags) -> Result<bool, Errno> {
        Ok(self.is_blocking(file)? && !is_ready(file, event))
    }

    pub(super) fn is_blocking(&self, file: &OwnedFd) -> Result<bool, Errno> {
        Ok(self.message_flags() & libc::MSG_DONTWAIT == 0 && !fcntl_getfl(file)?.contains(OFlags::NONBLOCK))
    }

    /// Waits for one file. A socket waits only as long as its timeout says.
    pub(super) fn wait_for_file(&mut self, file: OwnedFd, event: PollFlags) -> Handled {
        let kind = if event == PollFlags::IN { Timeout::Recv } else { Timeout::Send };
        let timeout = sockopt::socket_timeout(&file, kind).unwrap_or(None);
        self.wait(Wait::Files(vec![(file, event)]), timeout, Err(Errno::AGAIN))
    }

    pub(super) fn message_flags(&self) -> i32 {
        match self.thread.call.syscall {
            Syscall::RecvFrom | Syscall::SendTo | Syscall::RecvMmsg => self.args[3] as i32,
            Syscall::RecvMsg | Syscall::SendMsg => self.args[2] as i32,
            _ => 0,
        }
    }

    /// Returns the buffers of the call. For `recvmmsg`, they are those of its first message.
    pub(super) fn buffers(&self) -> Result<Vec<libc::iovec>, Errno> {
        let [_, address, count, ..] = self.args;
        match self.thread.call.syscall {
            Syscall::WriteV => self.process.read_array(address, count as usize),
            Syscall::SendMsg | Syscall::RecvMsg | Syscall::RecvMmsg => {
                let header: libc::msghdr = self.process.read(address)?;
                self.process.read_array(header.msg_iov as u64, header.msg_iovlen as _)
            }
            _ => Ok(vec![libc::iovec { iov_base: address as _, iov_len: count as usize }]),
        }
    }

    pub(super) fn byte_count(&self) -> Result<usize, Errno> {
        Ok(self.buffers()?.iter().map(|buffer| buffer.iov_len).sum())
    }

    /// Reads the first bytes that the call wants to write.
    pub(super) fn gather(&self, most: usize) -> Result<Vec<u8>, Errno> {
        let mut bytes = Vec::new();
        for buffer in self.buffers()? {
            let count = buffer.iov_len.min(most - bytes.len());
            bytes.extend(self.process.read_bytes(buffer.iov_base as u64, count)?);
        }
        Ok(bytes)
    }

    /// Fills the buffers of the call, and returns how many bytes they have taken.
    pub(super) fn scatter(&self, bytes: &[u8]) -> Result<usize, Errno> {
        let mut written = 0;
        for buffer in self.buffers()? {
            let count = buffer.iov_len.min(bytes.len() - written);
            self.process.write_bytes(buffer.iov_base as u64, &bytes[written..][..count])?;
            written += count;
        }
        Ok(written)
    }
}
