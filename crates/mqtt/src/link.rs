//! The byte stream to a client, over TCP or WebSocket.
//!
//! Both use the same port, and the first byte tells them apart: a WebSocket begins with `GET`, and a CONNECT
//! never begins with `G`. If the server has a certificate, either protocol runs inside TLS.

#[cfg_attr(not(feature = "quic"), path = "link/inert.rs")]
mod tls;

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite};
use socket2::Socket;
use warren_net::internal::transport::{ServerConfig, Unsecured, limits, tcp, websocket};

pub(crate) struct Link {
    /// The stream, or `None` after a WebSocket handshake was refused.
    io: Option<Unsecured>,
    /// The HTTP request for a WebSocket, as far as it has arrived. `None` once all further bytes are MQTT.
    head: Option<Vec<u8>>,
}

impl Link {
    pub(crate) fn new(socket: Socket) -> io::Result<Self> {
        socket.set_tcp_nodelay(true)?;
        // This detects dead clients that have no MQTT keep alive.
        socket.set_keepalive(true)?;
        let io = Unsecured::new(tcp::Stream::new(socket.into())?);
        Ok(Link { io: Some(io), head: Some(Vec::new()) })
    }

    /// Wraps the stream in TLS, if the server has a certificate.
    pub(crate) fn secured(self, config: Option<&std::sync::Arc<ServerConfig>>) -> io::Result<Self> {
        match (self.io, config) {
            (Some(io), Some(config)) => Ok(Link { io: Some(tls::accept(io, config)?), ..self }),
            (io, _) => Ok(Link { io, ..self }),
        }
    }

    /// Reads MQTT bytes into `buffer`, and first performs the WebSocket handshake if the client asks for one.
    ///
    /// `origins` are the origins whose web pages may connect in addition to local ones. With `None`, all
    /// pages may. An error of the kind `InvalidData` describes what the client did wrong.
    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
        origins: Option<&[String]>,
    ) -> Poll<io::Result<usize>> {
        loop {
            let Some(io) = &mut self.io else { return Poll::Ready(Ok(0)) };
            let count = ready!(Pin::new(io).poll_read(cx, buffer))?;
            // At the end of the stream, or if the first byte is not the `G` of `GET`, there is no handshake.
            if let Some(head) = &self.head
                && (count == 0 || head.is_empty() && buffer[0] != b'G')
            {
                self.head = None;
            }
            let Some(head) = &mut self.head else { return Poll::Ready(Ok(count)) };
            head.extend_from_slice(&buffer[..count]);
            // The request ends with an empty line. No MQTT bytes can follow it yet, since a client waits for
            // the answer before it sends more (RFC 6455, section 4.1).
            if (head.ends_with(b"\r\n\r\n") || head.len() >= limits::WEBSOCKET_HEAD_BYTES)
                && let (Some(io), Some(head)) = (self.io.take(), self.head.take())
            {
                self.io = Some(websocket::for_mqtt(io, &head, origins, cx)?);
            }
        }
    }

    /// Writes as much of `output` as the stream accepts, and removes that part. Returns whether `output` has
    /// become shorter.
    pub(crate) fn write(&mut self, cx: &mut Context<'_>, output: &mut Vec<u8>) -> bool {
        let Some(io) = &mut self.io else { return false };
        let before = output.len();
        if before > 0
            && let Poll::Ready(written) = Pin::new(&mut *io).poll_write(cx, output)
        {
            // After an error, discard the output. Reading fails too, but first returns what the client has
            // sent.
            output.drain(..written.unwrap_or(before));
        }
        // A pending flush wakes the task later, and an error shows up in a read, as above.
        let _ = Pin::new(io).poll_flush(cx);
        output.len() < before
    }

    /// Closes the stream gracefully, as far as that is possible without waiting.
    pub(crate) fn close(self, cx: &mut Context<'_>, buffer: &mut [u8]) {
        let Some(mut io) = self.io else { return };
        let _ = Pin::new(&mut io).poll_close(cx);
        // Read and discard what has arrived. Unread bytes make the system reset the connection, and the
        // client may then miss the last packet, which says why it was disconnected.
        let _ = Pin::new(&mut io).poll_read(cx, buffer);
    }
}
