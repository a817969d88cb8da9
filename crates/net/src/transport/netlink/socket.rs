//! The sockets: one kind follows changes, the other receives a dump.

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

/// Receives the messages of multicast groups: the kernel reports each change to them.
pub(super) struct Subscription {
    groups: u32,
    source: Source,
}

enum Source {
    Socket(Polled<OwnedFd>),
    /// The kernel refuses such a socket, as the rules of some containers and of Android want it. What there is has to be
    /// looked up after this delay.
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

    /// The next messages. `None`: messages are lost, perhaps also later ones until this is pending. After an error
    /// nothing more comes.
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

/// The messages with all objects of a kind. See [`collect`].
pub(super) fn dump(kind: u16) -> io::Result<Vec<u8>> {
    collect(kind, 0, |dump: &mut Vec<u8>, part| dump.extend(part))
}

/// What `read` collects from the messages with all objects of a kind, of one address family or of all (0). Asks the
/// kernel and waits for the answer, which takes some microseconds, or a millisecond for a thousand routes.
///
/// A list that is too long, or inconsistent again and again since objects change all the time, counts as it is.
///
/// # Errors
/// Those of the socket; `ETIMEDOUT` or `EAGAIN` if the kernel does not answer.
pub(super) fn collect<T: Default>(
    kind: u16,
    family: u8,
    mut read: impl FnMut(&mut T, &[u8]),
) -> io::Result<T> {
    // Not bound, which Android does not allow: the kernel gives it an address when it sends.
    let socket = open(SocketFlags::empty())?;
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Recv, Some(limits::NETLINK_TIMEOUT))?;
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

/// `false`: objects changed in the meantime.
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

/// Appends the next datagram of the kernel.
fn receive(socket: &OwnedFd, messages: &mut Vec<u8>) -> Result<(), Errno> {
    let begin = messages.len();
    messages.reserve_exact(limits::NETLINK_BYTES);
    loop {
        let from = match recvfrom(socket, spare_capacity(messages), RecvFlags::empty()) {
            Ok((_, _, from)) => from.and_then(|from| SocketAddrNetlink::try_from(from).ok()),
            Err(Errno::INTR) => continue,
            Err(error) => return Err(error),
        };
        // Other programs may write to such a socket too; the kernel has port 0.
        if from.is_some_and(|from| from.pid() == 0) {
            return Ok(());
        }
        messages.truncate(begin);
    }
}
