//! The server side of TLS for MQTT connections: adapts rustls to an asynchronous stream. The handshake is
//! driven by reading.

use std::{
    io::{self, ErrorKind, Read, Write},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite};
use rustls::{ServerConfig, ServerConnection};
use warren_net::internal::transport::Unsecured;

use crate::limits;

/// Maximum bytes that a client may send in a row without any plaintext resulting, since the server may have
/// to buffer them all. It is enough for a handshake, and a whole TLS record after it.
const MQTT_TLS_BYTES: usize = 28 * 1024;

struct Tls {
    io: Unsecured,
    session: ServerConnection,
    /// Bytes that have arrived since the latest plaintext. rustls may be buffering all of them.
    pending_bytes: usize,
}

/// Adapts the stream to the `Read` and `Write` that rustls uses. A call that has to wait fails with
/// `WouldBlock`, and the task is woken later.
struct SyncAdapter<'a, 'b>(&'a mut Unsecured, &'a mut Context<'b>);

pub(super) fn accept(io: Unsecured, config: &Arc<ServerConfig>) -> io::Result<Unsecured> {
    let session = ServerConnection::new(config.clone()).map_err(|_| ErrorKind::InvalidInput)?;
    Ok(Unsecured::new(Tls { io, session, pending_bytes: 0 }))
}

impl Tls {
    /// Writes the TLS records that rustls has ready.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.session.wants_write() {
            ready!(to_poll(self.session.write_tls(&mut SyncAdapter(&mut self.io, cx))))?;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Tls {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        loop {
            if let Poll::Ready(read) = to_poll(this.session.reader().read(buf)) {
                this.pending_bytes = 0;
                return Poll::Ready(read);
            }
            this.pending_bytes += ready!(to_poll(this.session.read_tls(&mut SyncAdapter(&mut this.io, cx))))?;
            let opened = this.session.process_new_packets();
            // Reading need not wait until handshake messages or an alert are sent. If sending fails, the next
            // write gets the same error.
            let _ = this.poll_send(cx);
            let why = match opened {
                Err(e) => format!("TLS 1.3 is required here, and fails: {e}"),
                Ok(_) if this.pending_bytes > MQTT_TLS_BYTES => "it sends too much TLS without data".into(),
                Ok(_) => continue,
            };
            return Poll::Ready(Err(io::Error::new(ErrorKind::InvalidData, why)));
        }
    }
}

impl AsyncWrite for Tls {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        // No data can be sent to a client whose handshake has not succeeded.
        if self.session.is_handshaking() {
            return Poll::Ready(Err(ErrorKind::NotConnected.into()));
        }
        Poll::Ready(self.session.writer().write(&buf[..buf.len().min(limits::MQTT_CHUNK_BYTES)]))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.session.send_close_notify();
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.io).poll_close(cx)
    }
}

impl Read for SyncAdapter<'_, '_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        to_would_block(Pin::new(&mut *self.0).poll_read(self.1, buf))
    }
}

impl Write for SyncAdapter<'_, '_> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        to_would_block(Pin::new(&mut *self.0).poll_write(self.1, buf))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn to_would_block(poll: Poll<io::Result<usize>>) -> io::Result<usize> {
    if let Poll::Ready(result) = poll { result } else { Err(ErrorKind::WouldBlock.into()) }
}

fn to_poll(result: io::Result<usize>) -> Poll<io::Result<usize>> {
    match result {
        Err(e) if e.kind() == ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}
