//! The parts of a connection that only HTTP/3 needs, for WebTransport: unidirectional streams and datagrams.
//!
//! This node sends one control stream, and discards all that arrives on the client's unidirectional streams.

use quinn_proto::{Dir, Event, StreamEvent, StreamId, crypto::rustls::HandshakeData};

use super::ConnectionState;

impl ConnectionState {
    /// Returns the application protocol that TLS has negotiated.
    pub(in crate::transport::quic) fn alpn(&self) -> Option<Vec<u8>> {
        self.quic.crypto_session().handshake_data()?.downcast::<HandshakeData>().ok()?.protocol
    }

    /// Sends a few bytes on a new unidirectional stream, which is never closed. Returns `false` if the peer
    /// does not permit that.
    pub(in crate::transport::quic) fn open_control(&mut self, bytes: &[u8]) -> bool {
        // This makes the socket's state machine poll the connection for packets to send.
        self.has_new_output = true;
        let stream = self.quic.streams().open(Dir::Uni);
        stream.is_some_and(|stream| self.quic.send_stream(stream).write(bytes) == Ok(bytes.len()))
    }

    /// Discards the HTTP/3 data that an event announces. Returns `false` if the event is about something
    /// else.
    pub(super) fn discard_http3(&mut self, event: &Event) -> bool {
        match *event {
            Event::DatagramReceived if !crate::features::DATAGRAMS => {
                while self.quic.datagrams().recv().is_some() {}
            }
            Event::Stream(StreamEvent::Opened { dir: Dir::Uni }) => {
                while let Some(stream) = self.quic.streams().accept(Dir::Uni) {
                    self.discard(stream);
                }
            }
            Event::Stream(StreamEvent::Readable { id }) if id.dir() == Dir::Uni => self.discard(id),
            _ => return false,
        }
        true
    }

    /// Reads and discards the available data of a stream. Asking the peer to stop would be an error (RFC
    /// 9114, section 6.2.1).
    fn discard(&mut self, stream: StreamId) {
        // `true` reads the data in order.
        if let Ok(mut chunks) = self.quic.recv_stream(stream).read(true) {
            while let Ok(Some(_)) = chunks.next(usize::MAX) {}
            self.has_new_output |= chunks.finalize().should_transmit();
        }
    }
}
