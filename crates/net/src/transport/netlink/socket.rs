//! The netlink sockets.
//!
//! A [`Subscription`] receives the kernel's notifications of changes asynchronously. [`dump`] and [`collect`]
//! request a full list and block until it has arrived.

use std::{
    io,
    os::fd::OwnedFd,
    sync::Once,
    task::{Context, Poll, ready},
};

use futures::FutureExt;
use rustix::{
    buffer::spare_capacity,
    io::Errno,
    net::{
        AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, bind, netlink::SocketAddrNetlink,
        recvfrom, sendto, socket_with, sockopt,
    },
};
use warren_base::{delay::Delay, logs};

use super::message::{dump_request, progress};
use crate::transport::{limits, readiness::Polled};

/// Receives the messages of netlink multicast groups, to which the kernel reports each change.
pub(super) struct Subscription {
    groups: u32,
    source: Source,
}

enum Source {
    Socket(Polled<OwnedFd>),
    /// The kernel refuses a netlink socket, as on Android and in some containers. After each delay, the
    /// caller is made to read the full state again.
    Timer(Delay),
}

impl Subscription {
    pub(super) fn new(groups: u32) -> io::Result<Self> {
        let source = match subscribe(groups) {
            Ok(socket) => Source::Socket(Polled::unchanged(socket)?),
            Err(error) => {
                static WARNING: Once = Once::new();
                WARNING.call_once(|| {
                    logs::warn!(
                        "changes of this machine's addresses and routes are noticed only after up to {} s, since \
                         it allows no netlink socket: {error}",
                        limits::NETLINK_POLL.as_secs()
                    );
                });
                Source::Timer(Delay::new(limits::NETLINK_POLL))
            }
        };
        Ok(Self { groups, source })
    }

    /// Polls for the next messages.
    ///
    /// `None` means that messages were lost, and that more may be lost until this method returns `Pending`.
    /// No messages follow an error.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Vec<u8>>>> {
        let socket = match &mut self.source {
            Source::Socket(socket) => socket,
            Source::Timer(delay) => {
                ready!(delay.poll_unpin(cx));
                *self = Self::new(self.groups)?;
                return Poll::Ready(Ok(None));
            }
        };
        let next = |socket: &OwnedFd| {
            let mut messages = Vec::new();
            match receive(socket, &mut messages) {
                Ok(()) => Ok(Some(messages)),
                // The socket's buffer was full.
                Err(Errno::NOBUFS) => Ok(None),
                Err(error) => Err(error.into()),
            }
        };
        socket.poll_read(cx, next)
    }
}

/// Returns the messages that list all objects of a kind. See [`collect`].
pub(super) fn dump(kind: u16) -> io::Result<Vec<u8>> {
    collect(kind, 0, |dump: &mut Vec<u8>, part| dump.extend(part))
}

/// Requests all objects of a kind, and passes each part of the answer to `read`, which builds the result.
/// `kind` is the type of the request, such as `RTM_GETROUTE`.
/// `family` is an address family, or 0 for all. Blocks until the kernel answers, which takes some
/// microseconds, or a millisecond for a thousand routes.
///
/// A list that is too long is cut off. If objects keep changing during repeated requests, the last list is
/// used although it is inconsistent.
///
/// # Errors
/// Returns the socket's errors, such as `ETIMEDOUT` or `EAGAIN` if the kernel does not answer.
pub(super) fn collect<T: Default>(
    kind: u16,
    family: u8,
    mut read: impl FnMut(&mut T, &[u8]),
) -> io::Result<T> {
    let socket = open_for_requests()?;
    let mut objects = T::default();
    for _ in 0..limits::NETLINK_DUMPS {
        objects = T::default();
        sendto(&socket, &dump_request(kind, family), SendFlags::empty(), &SocketAddrNetlink::new(0, 0))?;
        if read_dump(&socket, |part| read(&mut objects, part))? {
            break;
        }
    }
    Ok(objects)
}

/// Sends a request for a single object, and returns the kernel's answer.
pub(super) fn ask(request: &[u8]) -> io::Result<Vec<u8>> {
    let socket = open_for_requests()?;
    sendto(&socket, request, SendFlags::empty(), &SocketAddrNetlink::new(0, 0))?;
    let mut answer = Vec::new();
    receive(&socket, &mut answer)?;
    progress(&answer).map(|_| answer)
}

fn open_for_requests() -> io::Result<OwnedFd> {
    // The socket is not bound, because Android forbids that. The kernel assigns an address when the socket
    // sends.
    let socket = open(SocketFlags::empty())?;
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Recv, Some(limits::NETLINK_TIMEOUT))?;
    Ok(socket)
}

/// Passes each part of a dump to `read`. Returns `false` if objects changed during the dump.
fn read_dump(socket: &OwnedFd, mut read: impl FnMut(&[u8])) -> io::Result<bool> {
    let mut part = Vec::new();
    let mut is_consistent = true;
    for _ in 0..limits::NETLINK_ANSWERS {
        part.clear();
        receive(socket, &mut part)?;
        let progress = progress(&part)?;
        read(&part);
        is_consistent &= !progress.is_inconsistent;
        if progress.is_done {
            return Ok(is_consistent);
        }
    }
    logs::debug!("netlink: the rest of a long list is left out");
    Ok(true)
}

fn subscribe(groups: u32) -> io::Result<OwnedFd> {
    let socket = open(SocketFlags::NONBLOCK)?;
    bind(&socket, &SocketAddrNetlink::new(0, groups))?;
    Ok(socket)
}

fn open(flags: SocketFlags) -> io::Result<OwnedFd> {
    Ok(socket_with(AddressFamily::NETLINK, SocketType::RAW, flags | SocketFlags::CLOEXEC, None)?)
}

/// Appends the next datagram from the kernel to `messages`.
fn receive(socket: &OwnedFd, messages: &mut Vec<u8>) -> Result<(), Errno> {
    let begin = messages.len();
    messages.reserve_exact(limits::NETLINK_BYTES);
    loop {
        let from = match recvfrom(socket, spare_capacity(messages), RecvFlags::empty()) {
            Ok((_, _, from)) => from.and_then(|from| SocketAddrNetlink::try_from(from).ok()),
            Err(Errno::INTR) => continue,
            Err(error) => return Err(error),
        };
        // Other programs may write to such a socket too. Only the kernel has the netlink address (`pid`) 0.
        if from.is_some_and(|from| from.pid() == 0) {
            return Ok(());
        }
        messages.truncate(begin);
    }
}
