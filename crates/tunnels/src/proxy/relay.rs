//! Passes one plain HTTP request from a client to a channel, and the response back.
//!
//! The tunnel cannot have the client's socket, because a client may send its next request on the same connection,
//! although that is for another host. The first host would then see its cookies, and answer in the other's place.

use std::{
    io,
    net::Shutdown,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use httparse::Status;
use smol::future::{or, pending};
use socket2::{Domain, Socket, Type};
use warren_base::delay::Delay;
use warren_net::internal::transport::readiness::PolledSocket;

use super::{
    Rejection,
    http::{self, Body, HEAD_BYTES, Outgoing},
    socks::Code,
    stream::{copy, finish, read_lines, write_all},
};
use crate::channel::Failure;

/// Size of the buffer in each direction between a request and its tunnel. The kernel doubles it.
const PAIR_BUFFER_BYTES: usize = 16 * 1024;

/// How long a response may take to begin after the client has closed its side. Most such clients have given up, and
/// a hung device must not collect their slots.
const HALF_CLOSED_PATIENCE: Duration = Duration::from_secs(30);

/// Returns the socket that stands for the server, and the socket for the channel.
pub(super) fn socket_pair() -> io::Result<(PolledSocket, Socket)> {
    let (server, tunnel_end) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
    server.set_send_buffer_size(PAIR_BUFFER_BYTES)?;
    tunnel_end.set_send_buffer_size(PAIR_BUFFER_BYTES)?;
    Ok((PolledSocket::new(Arc::new(server))?, tunnel_end))
}

/// Passes on a request and its response. If the response breaks off, the client's connection is reset.
pub(super) async fn exchange(
    socket: Arc<Socket>,
    server: PolledSocket,
    request: Outgoing,
    failure: &Failure,
) -> Result<(), Rejection> {
    // This fails if the client has left.
    let _ = socket.set_tcp_nodelay(true);
    let Ok(client) = PolledSocket::new(socket.clone()) else { return Ok(()) };
    let has_response = AtomicBool::new(false);
    let upload = async {
        if send_request(&client, &server, request).await.is_some() {
            // Some servers take the end of the stream for the end of the client, so it waits for that.
            copy(&client, None, u64::MAX).await;
        }
        // If the channel has failed, the download reports that.
        let _ = server.get_ref().shutdown(Shutdown::Write);
        Delay::new(HALF_CLOSED_PATIENCE).await;
        if has_response.load(Ordering::Relaxed) { pending().await } else { Ok(false) }
    };
    let download = async {
        if send_response_head(&server, &client).await.is_none() {
            return Err(http::rejection(
                Code::Refused,
                "a device has closed its connection without an HTTP response",
            ));
        }
        has_response.store(true, Ordering::Relaxed);
        Ok(copy(&server, Some(&client), u64::MAX).await.is_some() && failure.get().is_none())
    };
    let is_complete = or(download, upload).await?;
    drop((client, server));
    if is_complete {
        finish(socket, &[]).await;
    }
    Ok(())
}

/// Sends the head of a request, and copies its body.
pub(super) async fn send_request(
    client: &PolledSocket,
    server: &PolledSocket,
    request: Outgoing,
) -> Option<()> {
    let Outgoing { head: mut lines, body } = request;
    let mut is_last = body != Body::Chunked;
    let mut count = if let Body::Bytes(count) = body { count } else { 0 };
    // Each turn sends lines, and the bytes that they announce.
    loop {
        write_all(server, &std::mem::take(&mut lines)).await?;
        copy(client, Some(server), count).await?.then_some(())?;
        if is_last {
            return Some(());
        }
        read_lines(client, &mut lines, HEAD_BYTES, |line| line.ends_with(b"\n")).await?;
        let Ok(Status::Complete((_, size))) = httparse::parse_chunk_size(&lines) else { return None };
        is_last = size == 0;
        if is_last {
            // Trailer fields may follow, up to an empty line.
            read_lines(client, &mut lines, HEAD_BYTES, http::is_whole_head).await?.then_some(())?;
        }
        count = if is_last { 0 } else { size.checked_add("\r\n".len() as u64)? };
    }
}

/// Passes on the head of the response, and any interim responses before it.
async fn send_response_head(server: &PolledSocket, client: &PolledSocket) -> Option<()> {
    loop {
        let mut head = Vec::new();
        if !read_lines(server, &mut head, HEAD_BYTES, http::is_whole_head).await?
            || !head.starts_with(b"HTTP/")
        {
            return None;
        }
        if !http::is_interim(&head) {
            head = http::incoming(&head);
            return write_all(client, &head).await;
        }
        write_all(client, &head).await?;
    }
}
