//! Sockets that a node and its client hand to each other (`SCM_RIGHTS`, unix(7)).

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

/// For the two sockets of a port on loopback.
const SPACE: usize = rustix::cmsg_space!(ScmRights(2));

/// Sends one or two sockets with a few bytes.
pub(in crate::app::frontend) fn pass(
    over: BorrowedFd<'_>,
    bytes: &[u8],
    sockets: &[Socket],
) -> io::Result<()> {
    let sockets: Vec<BorrowedFd<'_>> = sockets.iter().map(AsFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); SPACE];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&sockets));
    rustix::net::sendmsg(over, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives them, and returns the number of bytes. A process that has too many files gets the bytes alone.
pub(in crate::app::frontend) fn take(
    from: BorrowedFd<'_>,
    bytes: &mut [u8],
    sockets: &mut Vec<Socket>,
) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); SPACE];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received =
        rustix::net::recvmsg(from, &mut [IoSliceMut::new(bytes)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    if let Some(RecvAncillaryMessage::ScmRights(files)) = control.drain().next() {
        files.for_each(|file| sockets.push(file.into()));
    }
    Ok(received.bytes)
}
