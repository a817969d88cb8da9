//! A client of the page's WebSocket, which sends anything and may be slow. The tests of `frontend::web` run this, too.

use std::{
    collections::VecDeque,
    io::{self, Read, Write},
};

use warren::internal::{
    frontend::{Frames, Line, Next, json_error},
    limits,
};

/// A stream whose reads and writes follow a script.
pub(crate) struct Scripted {
    /// The result of each read.
    pub(crate) pieces: VecDeque<Vec<u8>>,
    /// How many bytes each write accepts; 0: it would block.
    pub(crate) accepts: VecDeque<u8>,
}

impl Read for Scripted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(piece) = self.pieces.front_mut() else { return Err(io::ErrorKind::WouldBlock.into()) };
        let length = piece.len().min(buffer.len());
        buffer[..length].copy_from_slice(&piece[..length]);
        piece.drain(..length);
        if piece.is_empty() {
            self.pieces.pop_front();
        }
        Ok(length)
    }
}

impl Write for Scripted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.accepts.pop_front() {
            None => Ok(bytes.len()),
            Some(0) => Err(io::ErrorKind::WouldBlock.into()),
            Some(most) => Ok(bytes.len().min(most.into())),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Feeds a WebSocket with bytes in pieces. The first byte selects how the rest is read: as it is, or as the headers
/// and texts of frames, so that more frames are complete; and how slow the client is.
pub(crate) fn feed(script: &[u8]) {
    let Some((&mode, script)) = script.split_first() else { return };
    let bytes = if mode & 1 == 0 { script.to_vec() } else { frames(script) };
    let pieces = bytes.chunks(1 + usize::from(mode >> 4) * 16).map(<[u8]>::to_vec).collect();
    let accepts = script.iter().take(usize::from(mode & 0x0e)).copied().collect();
    let mut socket = Frames::new(Scripted { pieces, accepts }, Vec::new());
    // Each step reads a byte, writes or ends.
    for _ in 0..10 * (script.len() + 100) {
        match socket.read() {
            Ok(Next::Line(Line::Text(text))) => {
                assert!(text.len() <= limits::LINE_BYTES);
                let reply = json_error(None, None, "bad_json", &text);
                if socket.push(&reply).and_then(|()| socket.flush()).is_err() {
                    return;
                }
            }
            Ok(Next::Pause) => socket.end_pause(),
            Ok(Next::Closed) | Err(_) => return,
            // Nothing is left to read.
            Ok(Next::WaitRead) => return,
            Ok(_) => {}
        }
    }
    panic!("it makes no progress");
}

/// Frames of a client: a byte as in RFC 6455, a byte for the length, and as much of the following bytes, with the mask
/// 0.
fn frames(mut script: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let [first, length, rest @ ..] = script {
        let length = usize::from(*length).min(125).min(rest.len());
        bytes.extend([*first, 0x80 | length as u8, 0, 0, 0, 0]);
        bytes.extend(&rest[..length]);
        script = &rest[length..];
    }
    bytes
}
