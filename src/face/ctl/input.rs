//! Standard input: each line is the text of a message.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    os::fd::AsFd,
    time::Instant,
};

use rustix::event::{PollFd, PollFlags, Timespec};

use super::CtlError;
use crate::limits;

/// The lines that are not empty.
pub(super) struct InputLines {
    input: BufReader<File>,
    /// The number of the last line, counted from 1.
    pub(super) number: usize,
    /// Bytes of the longest one.
    pub(super) most: usize,
    /// The last line was too long, and its end is not read yet. It may have none.
    is_cut: bool,
}

/// Standard input without the buffer of the standard library.
pub(super) fn standard() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

impl InputLines {
    pub(super) fn new() -> Result<Self, CtlError> {
        let input = BufReader::new(standard().map_err(CtlError::Stdio)?);
        Ok(InputLines { input, number: 0, most: limits::TEXT_BYTES, is_cut: false })
    }

    /// The next text; `None` at the end.
    pub(super) fn next(&mut self) -> Option<Result<String, CtlError>> {
        loop {
            if std::mem::take(&mut self.is_cut) {
                // The rest of the line is no other one. An error shows at the next read.
                let _ = self.input.skip_until(b'\n');
            }
            let mut bytes = Vec::new();
            match (&mut self.input).take(self.most as u64 + 2).read_until(b'\n', &mut bytes) {
                Ok(0) => return None,
                Ok(_) => self.number += 1,
                Err(e) => return Some(Err(CtlError::Stdio(e))),
            }
            if bytes.pop_if(|end| *end == b'\n').is_some() {
                bytes.pop_if(|end| *end == b'\r');
            } else {
                self.is_cut = bytes.len() > self.most + 1;
            }
            let bad = |why| Some(Err(CtlError::Line { line: self.number, why }));
            if bytes.len() > self.most {
                return bad(format!("it has more than {} bytes", self.most));
            }
            match String::from_utf8(bytes) {
                Ok(text) if text.is_empty() => {}
                Ok(text) => return Some(Ok(text)),
                Err(_) => return bad("it is not UTF-8".into()),
            }
        }
    }

    /// Reads what is there, until nothing comes for a moment. Returns the number of lines, and whether there are more: some
    /// inputs never end.
    pub(super) fn count_rest(&mut self) -> (usize, bool) {
        let (mut lines, mut last) = (0, b'\n');
        let give_up = Instant::now() + limits::PUBLISH_COUNT;
        loop {
            let pause = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
            let mut fds = [PollFd::new(self.input.get_ref(), PollFlags::IN)];
            let is_ready = !self.input.buffer().is_empty()
                || rustix::event::poll(&mut fds, Some(&pause)).is_ok_and(|ready| ready > 0);
            let length = match is_ready.then(|| self.input.fill_buf()) {
                Some(Ok(bytes)) if !bytes.is_empty() => {
                    lines += bytes.iter().filter(|byte| **byte == b'\n').count();
                    last = bytes[bytes.len() - 1];
                    bytes.len()
                }
                _ => return (lines + usize::from(last != b'\n'), false),
            };
            self.input.consume(length);
            if Instant::now() >= give_up {
                return (lines, true);
            }
        }
    }
}
