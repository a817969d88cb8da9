//! Reads and writes the sockets of the proxy.
//!
//! No function reads beyond what it is asked for, since the following bytes belong to a tunnel or to another request.
//! `None` means that a socket has ended or failed.

use std::{
    future::poll_fn,
    io::{self, Read},
    net::Shutdown,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use rustix::net::{RecvFlags, recv};
use smol::future::yield_now;
use socket2::Socket;
use warren_base::timeout::timeout;
use warren_net::internal::transport::readiness::PolledSocket;

use super::{Rejection, socks::Parsed};

/// Maximum number of bytes that are copied at once. The buffer is on the stack, so a waiting client needs none.
const COPY_BYTES: usize = 16 * 1024;

/// Maximum number of bytes that are searched for a line's end at once.
const PEEK_BYTES: usize = 512;

/// How long a client has to take its last bytes and close its connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Appends up to `count` bytes.
pub(super) async fn read_more(socket: &PolledSocket, bytes: &mut Vec<u8>, count: usize) -> Option<()> {
    let start = bytes.len();
    bytes.resize(start + count, 0);
    let read = poll_fn(|cx| socket.poll_read(cx, |socket| socket.as_ref().read(&mut bytes[start..]))).await;
    bytes.truncate(start + read.unwrap_or(0));
    (bytes.len() > start).then_some(())
}

/// Reads the rest of a SOCKS message that begins with `bytes`.
pub(super) async fn read_message<T>(
    socket: &PolledSocket,
    mut bytes: Vec<u8>,
    parse: fn(&[u8]) -> Parsed<T>,
) -> Option<Result<T, Rejection>> {
    loop {
        match parse(&bytes) {
            Parsed::Needs(count) => read_more(socket, &mut bytes, count).await?,
            Parsed::Done(message) => return Some(Ok(message)),
            Parsed::Rejected(rejection) => return Some(Err(rejection)),
        }
    }
}

/// Appends lines until `is_whole` accepts `bytes`. Returns `false` if they reach `max_bytes` before that.
pub(super) async fn read_lines(
    socket: &PolledSocket,
    bytes: &mut Vec<u8>,
    max_bytes: usize,
    is_whole: fn(&[u8]) -> bool,
) -> Option<bool> {
    while !is_whole(bytes) {
        if bytes.len() >= max_bytes {
            return Some(false);
        }
        let line_bytes = poll_fn(|cx| {
            let mut buffer = [0; PEEK_BYTES];
            let length = ready!(poll_peek(socket, &mut buffer, cx)).unwrap_or(0);
            Poll::Ready(buffer[..length].iter().position(|byte| *byte == b'\n').map_or(length, |at| at + 1))
        });
        let count = line_bytes.await.min(max_bytes - bytes.len());
        if count == 0 {
            return None;
        }
        read_more(socket, bytes, count).await?;
    }
    Some(true)
}

/// Copies the next bytes into `buffer`, and leaves them in the socket.
fn poll_peek(socket: &PolledSocket, buffer: &mut [u8], cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
    socket.poll_read(cx, |socket| Ok(recv(socket, &mut *buffer, RecvFlags::PEEK)?.0))
}

pub(super) async fn write_all(socket: &PolledSocket, mut bytes: &[u8]) -> Option<()> {
    while !bytes.is_empty() {
        let written = poll_fn(|cx| socket.poll_write(cx, |socket| socket.send(bytes))).await.ok()?;
        bytes = &bytes[written..];
    }
    Some(())
}

/// Moves `count` bytes to a socket, or discards them if there is none. Returns `false` if `from` ends normally before
/// that.
pub(super) async fn copy(from: &PolledSocket, to: Option<&PolledSocket>, mut count: u64) -> Option<bool> {
    while count > 0 {
        let copied = poll_fn(|cx| {
            let mut buffer = [0; COPY_BYTES];
            let wanted = count.min(COPY_BYTES as u64) as usize;
            let mut length = ready!(poll_peek(from, &mut buffer[..wanted], cx))?;
            if let Some(to) = to
                && length > 0
            {
                length = ready!(to.poll_write(cx, |socket| socket.send(&buffer[..length])))?;
            }
            Poll::Ready(from.get_ref().as_ref().read_exact(&mut buffer[..length]).map(|()| length))
        });
        match copied.await.ok()? {
            0 => return Some(false),
            length => count -= length as u64,
        }
        yield_now().await;
    }
    Some(true)
}

/// Sends the last bytes to a client, and closes its connection without a reset, which could destroy them. Closing a
/// socket with unread data resets it, so the client's further bytes are discarded first.
pub(super) async fn finish(client: Arc<Socket>, bytes: &[u8]) {
    let Ok(client) = PolledSocket::new(client) else { return };
    let close = async {
        write_all(&client, bytes).await?;
        client.get_ref().set_linger(None).ok()?;
        client.get_ref().shutdown(Shutdown::Write).ok()?;
        copy(&client, None, u64::MAX).await
    };
    timeout(CLOSE_TIMEOUT, close).await;
}
