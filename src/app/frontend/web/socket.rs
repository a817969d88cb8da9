//! The WebSocket (RFC 6455) between the web page and the node. Each text message is one JSON line.
//!
//! tungstenite encodes and decodes the frames on a non-blocking socket, and this module waits for the socket
//! to be ready. [`super`] does the handshake, because tungstenite's own would bring in most of its
//! dependencies.

#[cfg(test)]
mod tests;

use std::{
    convert::Infallible,
    io::{self, Read, Write},
    net::{Shutdown, TcpStream},
    sync::MutexGuard,
    time::Duration,
};

use async_channel::Sender;
use async_io::Async;
use tungstenite::{
    Error, Message, WebSocket,
    protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
};
use warren_base::{delay::Delay, logs, mutex::Mutex, timeout::timeout};
use warren_engine::api::Handle;

use crate::app::frontend::{
    json_lines::{self, Carrier, LineSource, Sink},
    limits,
    stdio::Line,
};

/// Timeout for one write to a WebSocket, of some 32 kB or one long response. The connection of a browser that
/// stalls for longer is closed.
const WEB_WRITE: Duration = Duration::from_secs(60);

/// How long the closing of a WebSocket may take.
const WEB_CLOSE: Duration = Duration::from_secs(2);

/// Serves one client until it disconnects or the node stops, and then releases `slot`, by which the server
/// counts its open WebSockets. `early` has the bytes that were read past the handshake.
pub(super) async fn serve(
    stream: Async<TcpStream>,
    early: Vec<u8>,
    handle: Handle,
    slot: Sender<Infallible>,
) {
    let events = handle.subscribe_limited(limits::WEB_EVENT_BYTES);
    // The page shows messages to a user, so the node may count it as a receiver.
    events.listen();
    // With Nagle's algorithm, an answer would wait until TCP has acknowledged the previous one. If this
    // fails, answers are only slower.
    let _ = stream.get_ref().set_nodelay(true);
    let socket = match stream.get_ref().try_clone() {
        Ok(copy) => SharedSocket { stream, frames: Mutex::new(Frames::new(copy, early)) },
        Err(e) => return logs::debug!("a WebSocket has failed: {e}"),
    };
    let input = LineReader { socket: &socket, awaits_pong: false };
    let run =
        json_lines::run(&handle, events, Some(input), LineWriter { socket: &socket }, Carrier::Remote).await;
    if let Err(e) = &run {
        logs::debug!("a WebSocket has failed: {e}");
    }
    handle.disconnected().await;
    // The close has a timeout, since the client may be gone, or may never read the close frame.
    timeout(WEB_CLOSE, socket.close(close_frame(&run))).await;
    drop(slot);
}

/// An invalid frame from the client, with the close code and reason that are sent back.
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
struct BadFrame(CloseCode, &'static str);

/// Returns the close frame for the result of a connection, or `None` if the client knows the reason or is
/// gone.
fn close_frame(run: &io::Result<()>) -> Option<CloseFrame> {
    let (code, reason) = match run {
        Ok(()) => (CloseCode::Away, "the node ends"),
        Err(e) => e.get_ref()?.downcast_ref().map(|&BadFrame(code, reason)| (code, reason))?,
    };
    Some(CloseFrame { code, reason: reason.into() })
}

/// A connection, shared by its reader and its writer. Both are parts of one task, so the lock is always free.
struct SharedSocket {
    stream: Async<TcpStream>,
    frames: Mutex<Frames<TcpStream>>,
}

impl SharedSocket {
    fn frames(&self) -> MutexGuard<'_, Frames<TcpStream>> {
        self.frames.lock()
    }

    /// Waits until everything is written.
    async fn flush(&self) -> io::Result<()> {
        loop {
            let is_written = self.frames().flush()?;
            if is_written {
                return Ok(());
            }
            self.stream.writable().await?;
        }
    }

    /// Sends a close frame and reads until the client closes the connection: if it were closed with unread bytes, it
    /// would be reset, and the last messages might be lost.
    async fn close(&self, frame: Option<CloseFrame>) -> io::Result<()> {
        self.frames().close(frame)?;
        // The result is ignored, since the flush can report "closed" as an error once the close frame is out.
        let _ = self.flush().await;
        self.stream.get_ref().shutdown(Shutdown::Write)?;
        let mut bytes = [0; 1024];
        loop {
            match self.stream.get_ref().read(&mut bytes) {
                Ok(0) => return Ok(()),
                // A client that sends without end must not starve other tasks.
                Ok(_) => Delay::new(limits::READ_PAUSE).await,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.stream.readable().await?,
                Err(e) => return Err(e),
            }
        }
    }
}

/// Reads lines from the client, and pings it when it is silent.
struct LineReader<'a> {
    socket: &'a SharedSocket,
    /// Whether a ping was sent, and nothing has arrived since.
    awaits_pong: bool,
}

impl LineSource for LineReader<'_> {
    async fn next(&mut self) -> io::Result<Option<Line>> {
        loop {
            let next = self.socket.frames().read()?;
            let wait = match next {
                Next::Line(line) => {
                    self.awaits_pong = false;
                    return Ok(Some(line));
                }
                Next::Closed => return Ok(None),
                Next::Alive => {
                    self.awaits_pong = false;
                    continue;
                }
                Next::Pause => {
                    Delay::new(limits::READ_PAUSE).await;
                    self.socket.frames().end_pause();
                    continue;
                }
                Next::WaitRead => wait(&self.socket.stream, true),
                // Stop reading from a client that does not read, so that pongs for it do not pile up.
                Next::WaitWrite => wait(&self.socket.stream, false),
            };
            let limit = if self.awaits_pong { limits::WEB_PONG } else { limits::WEB_PING };
            match with_timeout(limit, wait).await {
                Err(e) if e.kind() == io::ErrorKind::TimedOut && !self.awaits_pong => {
                    self.awaits_pong = true;
                    self.socket.frames().ping()?;
                }
                other => other?,
            }
        }
    }

    fn exempt_from_throttling(&mut self) {
        self.socket.frames().exempt_from_throttling();
    }
}

/// Waits until the stream is readable if `is_reader`, and otherwise until it is writable.
async fn wait(stream: &Async<TcpStream>, is_reader: bool) -> io::Result<()> {
    if is_reader { stream.readable().await } else { stream.writable().await }
}

/// Writes lines to the client.
struct LineWriter<'a> {
    socket: &'a SharedSocket,
}

impl Sink for LineWriter<'_> {
    async fn write_lines(&self, lines: &str) -> io::Result<()> {
        for line in lines.split_terminator('\n') {
            self.socket.frames().push(&super::wording::for_page(line))?;
        }
        with_timeout(WEB_WRITE, self.socket.flush()).await
    }
}

async fn with_timeout(time: Duration, part: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    let late = || Err(io::Error::new(io::ErrorKind::TimedOut, "the client does not respond"));
    timeout(time, part).await.unwrap_or_else(late)
}

/// Reads and writes WebSocket frames on a non-blocking stream. The caller does all waiting and timing.
pub struct Frames<S> {
    ws: WebSocket<Throttled<S>>,
}

/// The result of a read.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    Line(Line),
    /// A frame that is not a line, such as a pong.
    Alive,
    /// Wait until the stream is readable.
    WaitRead,
    /// Wait until the stream is writable.
    WaitWrite,
    /// The limit of bytes between two pauses is used up. Let other tasks run, then call `Frames::end_pause`.
    Pause,
    /// The client has closed the connection.
    Closed,
}

impl<S: Read + Write> Frames<S> {
    /// Wraps a stream after the handshake. `early` has the bytes that were read from it already.
    pub fn new(stream: S, early: Vec<u8>) -> Self {
        let config = WebSocketConfig::default()
            .read_buffer_size(limits::WEB_READ_BYTES)
            // With a buffer this large, frames are written only by a flush. The callers limit what they
            // queue.
            .write_buffer_size(usize::MAX - 1)
            .max_message_size(Some(limits::WEB_MESSAGE_BYTES))
            .max_frame_size(Some(limits::WEB_MESSAGE_BYTES));
        let stream = Throttled { stream, bytes_until_pause: limits::WEB_TURN_BYTES, is_write_blocked: false };
        Self { ws: WebSocket::from_partially_read(stream, early, Role::Server, Some(config)) }
    }

    /// Reads the next message, or returns what the caller has to wait for.
    pub fn read(&mut self) -> io::Result<Next> {
        match self.ws.read() {
            Ok(Message::Text(text)) if text.len() > limits::LINE_BYTES => Ok(Next::Line(Line::TooLong)),
            Ok(Message::Text(text)) => Ok(Next::Line(Line::Text(text.as_str().into()))),
            Ok(Message::Binary(_)) => Ok(Next::Line(Line::NotText)),
            Ok(Message::Close(_)) | Err(Error::ConnectionClosed) => Ok(Next::Closed),
            Ok(_) => Ok(Next::Alive),
            Err(e) if would_block(&e) => {
                let stream = self.ws.get_ref();
                let needs_pause = stream.bytes_until_pause == 0;
                if stream.is_write_blocked && !self.flush()? {
                    Ok(Next::WaitWrite)
                } else if needs_pause {
                    Ok(Next::Pause)
                } else {
                    Ok(Next::WaitRead)
                }
            }
            Err(e) => Err(to_io_error(e)),
        }
    }

    /// Allows reading again after [`Next::Pause`].
    pub fn end_pause(&mut self) {
        self.ws.get_mut().bytes_until_pause = limits::WEB_TURN_BYTES;
    }

    /// Allows reading one more line of any length before the next pause.
    fn exempt_from_throttling(&mut self) {
        self.ws.get_mut().bytes_until_pause = limits::LINE_BYTES + limits::WEB_TURN_BYTES;
    }

    /// Queues a line. The next [`Self::flush`] writes what the stream accepts.
    pub fn push(&mut self, line: &str) -> io::Result<()> {
        unless_blocked(self.ws.write(Message::text(line)))
    }

    fn ping(&mut self) -> io::Result<()> {
        unless_blocked(self.ws.send(Message::Ping(Default::default())))
    }

    /// Writes the queued frames, and returns whether all of them are written.
    pub fn flush(&mut self) -> io::Result<bool> {
        match self.ws.flush() {
            Ok(()) => Ok(true),
            Err(e) if would_block(&e) => Ok(false),
            Err(e) => Err(to_io_error(e)),
        }
    }

    fn close(&mut self, frame: Option<CloseFrame>) -> io::Result<()> {
        match frame {
            Some(_) => unless_blocked(self.ws.close(frame)),
            None => Ok(()),
        }
    }
}

fn would_block(e: &Error) -> bool {
    matches!(e, Error::Io(e) if e.kind() == io::ErrorKind::WouldBlock)
}

/// Ignores that the stream would block: unwritten frames stay queued.
fn unless_blocked(result: Result<(), Error>) -> io::Result<()> {
    match result {
        Err(e) if !would_block(&e) => Err(to_io_error(e)),
        _ => Ok(()),
    }
}

/// Converts an error of tungstenite. The result wraps a [`BadFrame`] if the client is at fault.
fn to_io_error(e: Error) -> io::Error {
    io::Error::other(match e {
        Error::Capacity(_) => BadFrame(CloseCode::Size, "a message is too long"),
        Error::Utf8(_) => BadFrame(CloseCode::Invalid, "a text is not UTF-8"),
        Error::Protocol(_) => BadFrame(CloseCode::Protocol, "the client violates the WebSocket protocol"),
        Error::Io(e) => return e,
        // After the handshake, and without a limit on writes, all other errors mean that the connection is
        // closed.
        _ => return io::Error::other("the connection is closed"),
    })
}

/// A stream that is read only up to a limit between two pauses, and not at all while it accepts no writes.
struct Throttled<S> {
    stream: S,
    /// Bytes that may be read before the next pause.
    bytes_until_pause: usize,
    /// Whether the last write would have blocked.
    is_write_blocked: bool,
}

impl<S: Read> Read for Throttled<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes_until_pause == 0 || self.is_write_blocked {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let max_bytes = buffer.len().min(self.bytes_until_pause);
        let length = self.stream.read(&mut buffer[..max_bytes])?;
        self.bytes_until_pause -= length;
        Ok(length)
    }
}

impl<S: Write> Write for Throttled<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.stream.write(bytes);
        self.is_write_blocked = matches!(&written, Err(e) if e.kind() == io::ErrorKind::WouldBlock);
        written
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
