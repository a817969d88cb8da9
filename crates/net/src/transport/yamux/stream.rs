//! The handle through which a protocol reads and writes one yamux stream.
//!
//! All state is in the connection's state machine (`core.rs`), and the connection's task does the sending.

use std::{
    fmt, io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::io::{AsyncRead, AsyncWrite};

use super::Shared;
use crate::unread::bulk;

/// A stream of a yamux connection.
///
/// The two directions are closed independently: after `close`, what the peer still writes can be read.
/// Dropping a stream that neither side has closed resets it after the written data. If this node has opened
/// it and dropped it unused, the peer never learns of it.
pub struct Stream {
    connection: Arc<Shared>,
    id: u32,
}

impl Stream {
    pub(super) fn new(connection: &Arc<Shared>, id: u32) -> Self {
        Stream { connection: Arc::clone(connection), id }
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        self.connection.with(|core| core.poll_read(self.id, cx, buf))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.connection.with(|core| core.poll_write(self.id, cx, buf))
    }

    /// Returns at once, because the connection has all written data already and sends it as soon as it can. A
    /// flush within `bulk::marking` marks the stream as bulk.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if bulk::is_marking() {
            self.connection.with(|core| core.mark_bulk(self.id));
        }
        Poll::Ready(Ok(()))
    }

    /// Queues a FIN, which is sent after the written data even if the stream is dropped.
    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.with(|core| core.close_stream(self.id));
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.connection.with(|core| core.abandon(self.id));
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("id", &self.id).finish_non_exhaustive()
    }
}
