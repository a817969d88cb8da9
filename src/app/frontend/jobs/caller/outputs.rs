//! Writes a job's two outputs to those of this process.

use std::{
    io,
    os::fd::{AsFd, BorrowedFd},
};

use rustix::{
    event::{PollFd, PollFlags},
    io::Errno,
};
use warren_base::mutex::Mutex;
use warren_runner::wire::CHUNK_BYTES;

/// Keeps the lines of different boards from being mixed.
static WRITING: Mutex<()> = Mutex::new(());

pub(super) struct Outputs {
    /// The text before each line, if several boards share the outputs. Otherwise the bytes pass unchanged.
    prefix: Option<String>,
    /// The incomplete last lines of standard output and standard error, if there is a prefix.
    partial_lines: [Vec<u8>; 2],
}

impl Outputs {
    pub(super) fn new(label: Option<&str>) -> Self {
        Outputs { prefix: label.map(|label| format!("{label}: ")), partial_lines: Default::default() }
    }

    pub(super) fn write(&mut self, is_error: bool, bytes: &[u8]) -> io::Result<()> {
        let Some(prefix) = &self.prefix else { return write_to(is_error, bytes) };
        write_to(is_error, &complete_lines(prefix, &mut self.partial_lines[usize::from(is_error)], bytes))
    }

    /// Writes the last lines, if they have no line end.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        for is_error in [false, true] {
            if !self.partial_lines[usize::from(is_error)].is_empty() {
                self.write(is_error, b"\n")?;
            }
        }
        Ok(())
    }
}

/// Appends `bytes` to a partial line, and returns the lines that are complete, each with the prefix. An endless
/// line is broken.
fn complete_lines(prefix: &str, partial_line: &mut Vec<u8>, bytes: &[u8]) -> Vec<u8> {
    let mut lines = Vec::new();
    for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
        partial_line.extend_from_slice(piece);
        if !piece.ends_with(b"\n") && partial_line.len() >= CHUNK_BYTES {
            partial_line.push(b'\n');
        }
        if partial_line.ends_with(b"\n") {
            lines.extend_from_slice(prefix.as_bytes());
            lines.append(partial_line);
        }
    }
    lines
}

fn write_to(is_error: bool, bytes: &[u8]) -> io::Result<()> {
    let _writing = WRITING.lock();
    if is_error { write_all(io::stderr().as_fd(), bytes) } else { write_all(io::stdout().as_fd(), bytes) }
}

/// Writes without a buffer, also to an output that the parent process has made non-blocking.
fn write_all(output: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match rustix::io::write(output, bytes) {
            // If the wait fails, the next write does too.
            Err(Errno::AGAIN | Errno::INTR) => {
                _ = rustix::event::poll(&mut [PollFd::new(&output, PollFlags::OUT)], None)
            }
            written => bytes = &bytes[written?..],
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_lines_get_the_prefix() {
        let mut partial_line = Vec::new();
        assert_eq!(complete_lines("pi: ", &mut partial_line, b"a\nb"), b"pi: a\n");
        assert_eq!(complete_lines("pi: ", &mut partial_line, b"c\n\n"), b"pi: bc\npi: \n");
        assert_eq!(complete_lines("", &mut partial_line, &[b'x'; CHUNK_BYTES]).len(), CHUNK_BYTES + 1);
        assert!(partial_line.is_empty());
    }
}
