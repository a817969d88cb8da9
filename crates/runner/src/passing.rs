//! Passes sockets between a node and a client of its control socket (`SCM_RIGHTS`, see unix(7)).
//!
//! A client such as `warren forward` hands over the sockets whose data the node should carry to a peer. In
//! the other direction, the node hands `warren serve` one socket for each incoming request.

use std::{
    io::{self, IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::fd::{AsFd, BorrowedFd},
};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};
use socket2::Socket;

/// Size of the ancillary buffer, for two sockets: a forwarded port on loopback has one for each IP family.
const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(2));

/// Sends one or two sockets, together with a few bytes, over a Unix socket.
pub fn pass(over: BorrowedFd<'_>, bytes: &[u8], sockets: &[Socket]) -> io::Result<()> {
    let sockets: Vec<BorrowedFd<'_>> = sockets.iter().map(AsFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&sockets));
    rustix::net::sendmsg(over, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives bytes, appends any passed sockets to `sockets`, and returns the number of bytes. A process with
/// too many open files receives only the bytes.
pub fn take(from: BorrowedFd<'_>, bytes: &mut [u8], sockets: &mut Vec<Socket>) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received =
        rustix::net::recvmsg(from, &mut [IoSliceMut::new(bytes)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    if let Some(RecvAncillaryMessage::ScmRights(files)) = control.drain().next() {
        for file in files {
            sockets.push(file.into());
        }
    }
    Ok(received.bytes)
}
