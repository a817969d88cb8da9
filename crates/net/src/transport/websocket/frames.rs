//! Carries a byte stream in binary WebSocket frames (RFC 6455, section 5).
//!
//! Frame boundaries have no meaning here, so data is passed on as it arrives and no data frame is buffered
//! whole. The parent module wraps a connection in [`Framed`] after the handshake.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite};

use crate::transport::{Unsecured, limits};

const CONTINUATION: u8 = 0;
const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;

/// The FIN bit, in the first byte of a header.
const FINAL: u8 = 0x80;
/// The MASK bit, in the second byte of a header.
const MASKED: u8 = 0x80;
/// The longest payload whose length fits into the second byte, which is also the limit for control frames.
const MAX_SHORT_PAYLOAD: usize = 125;

/// The status code (section 7.4.1) and the text of a close frame.
type CloseReason = (u16, &'static str);

const NORMAL: CloseReason = (1000, "");
const MALFORMED: CloseReason = (1002, "a WebSocket frame is malformed");
const NOT_BINARY: CloseReason = (1003, "a WebSocket frame has text; only binary ones are accepted");
const TOO_LONG: CloseReason = (1009, "a WebSocket frame is too long");

/// An open WebSocket. The same task has to read and write it, because a read may send a pong.
pub(super) struct Framed {
    /// The underlying byte stream, such as a TCP connection.
    io: Unsecured,
    /// Maximum size of a received frame, in bytes.
    max_frame_bytes: u32,
    /// A client masks its frames, a server does not.
    is_client: bool,
    /// The header that is being received, followed by the payload if it is a control frame. The longest case
    /// is a control frame, with 2 bytes of header, 4 of mask and `MAX_SHORT_PAYLOAD` of payload.
    header: [u8; 6 + MAX_SHORT_PAYLOAD],
    /// The number of bytes in `header` so far.
    filled: usize,
    /// Bytes of the current data frame that are still to come.
    remaining: usize,
    /// The mask of the current data frame, rotated so that its highest byte applies to the next byte of data.
    mask: u32,
    /// Whether the next data frame has to be a continuation.
    is_fragmented: bool,
    /// Encoded frames that `io` has not accepted yet.
    unsent: Vec<u8>,
    is_close_sent: bool,
    is_close_received: bool,
}

impl Framed {
    pub(super) fn new(io: Unsecured, is_client: bool, max_frame_bytes: u32) -> Self {
        Framed {
            io,
            max_frame_bytes,
            is_client,
            header: [0; _],
            filled: 0,
            remaining: 0,
            mask: 0,
            is_fragmented: false,
            unsent: Vec::new(),
            is_close_sent: false,
            is_close_received: false,
        }
    }

    /// Handles the header and returns `None` if it is complete. Otherwise returns the length to which
    /// `header` has to be filled next.
    fn on_header(&mut self) -> Result<Option<usize>, CloseReason> {
        let [first, second, ..] = self.header[..self.filled] else { return Ok(Some(2)) };
        // The reserved bits stay in the opcode and make it invalid, since no extension is negotiated.
        let opcode = first & !FINAL;
        let is_final = first & FINAL != 0;
        let short_length = usize::from(second & !MASKED);
        // A server receives only masked frames, and a client only unmasked ones.
        let is_masked = second & MASKED != 0;
        if is_masked == self.is_client {
            return Err(MALFORMED);
        }
        // The payload of a control frame is collected in `header`. That of a data frame is not.
        let control_bytes = match opcode {
            TEXT => return Err(NOT_BINARY),
            CONTINUATION | BINARY if self.is_fragmented == (opcode == CONTINUATION) => 0,
            CLOSE | PING | PONG if is_final && short_length <= MAX_SHORT_PAYLOAD => short_length,
            _ => return Err(MALFORMED),
        };
        // The lengths 126 and 127 mean that the real length follows, in 2 or 8 bytes.
        let mask_at = match short_length {
            126 => 4,
            127 => 10,
            _ => 2,
        };
        let payload_at = if self.is_client { mask_at } else { mask_at + 4 };
        let end = payload_at + control_bytes;
        if self.filled < end {
            return Ok(Some(end));
        }
        let mut header = self.header;
        self.filled = 0;
        self.mask = big_endian(&header[mask_at..payload_at]) as u32;
        match opcode {
            CLOSE => {
                self.is_close_received = true;
                self.close(NORMAL);
            }
            // A peer that does not read gets no further pongs.
            PING if self.unsent.len() < limits::WEBSOCKET_WRITE_BYTES => {
                apply_mask(self.mask, &mut header[payload_at..end]);
                self.queue_frame(PONG, &header[payload_at..end]);
            }
            PING | PONG => {}
            // This is a data frame, whose payload `poll_read` passes on.
            _ => {
                let length = if short_length <= MAX_SHORT_PAYLOAD {
                    short_length as u64
                } else {
                    big_endian(&header[2..mask_at])
                };
                if length > self.max_frame_bytes.into() {
                    return Err(TOO_LONG);
                }
                self.remaining = length as usize;
                self.is_fragmented = !is_final;
            }
        }
        Ok(None)
    }

    /// Appends a frame to `unsent`, unless a close frame was queued before.
    fn queue_frame(&mut self, opcode: u8, payload: &[u8]) {
        if self.is_close_sent {
            return;
        }
        let out = &mut self.unsent;
        let mask_bit = if self.is_client { MASKED } else { 0 };
        out.reserve(payload.len() + 8);
        // The value 126 announces a length of two bytes, which suffices for every frame that is sent.
        out.extend_from_slice(&[FINAL | opcode, mask_bit | payload.len().min(MAX_SHORT_PAYLOAD + 1) as u8]);
        if payload.len() > MAX_SHORT_PAYLOAD {
            out.extend_from_slice(&(payload.len() as u16).to_be_bytes());
        }
        let mut mask = 0;
        if self.is_client {
            // The mask need not be secret: no attacker chooses the payload, which Noise has encrypted.
            mask = fastrand::u32(..);
            out.extend_from_slice(&mask.to_be_bytes());
        }
        let start = out.len();
        out.extend_from_slice(payload);
        apply_mask(mask, &mut out[start..]);
    }

    fn close(&mut self, (code, why): CloseReason) {
        self.queue_frame(CLOSE, &[&code.to_be_bytes(), why.as_bytes()].concat());
        self.is_close_sent = true;
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.io).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                // The rest is copied, so that an idle connection keeps no buffer.
                count => self.unsent = self.unsent[count..].to_vec(),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Framed {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        for _ in 0..limits::WEBSOCKET_READS {
            if this.is_close_received {
                return Poll::Ready(Ok(0));
            }
            if this.remaining > 0 {
                let max_count = buf.len().min(this.remaining);
                let count = ready!(Pin::new(&mut this.io).poll_read(cx, &mut buf[..max_count]))?;
                this.mask = apply_mask(this.mask, &mut buf[..count]);
                this.remaining -= count;
                return Poll::Ready(Ok(count));
            }
            let needed = this.on_header();
            if let Err(reason) = needed {
                this.close(reason);
            }
            // Reading does not wait until a pong or a close frame is sent. An error recurs at the next write.
            let _ = this.poll_send(cx);
            if let Some(end) = needed.map_err(|(_, why)| io::Error::new(io::ErrorKind::InvalidData, why))? {
                match ready!(Pin::new(&mut this.io).poll_read(cx, &mut this.header[this.filled..end]))? {
                    0 => return Poll::Ready(Ok(0)),
                    count => this.filled += count,
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl AsyncWrite for Framed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        if self.is_close_sent {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let count = buf.len().min(limits::WEBSOCKET_WRITE_BYTES);
        self.queue_frame(BINARY, &buf[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close(NORMAL);
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.io).poll_close(cx)
    }
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Masks or unmasks `bytes`, and returns the mask for the bytes that follow.
fn apply_mask(mut mask: u32, bytes: &mut [u8]) -> u32 {
    if mask != 0 {
        for byte in bytes {
            mask = mask.rotate_left(8);
            *byte ^= mask as u8;
        }
    }
    mask
}
