//! Reads messages from standard input, one per line, for `warren pub` and `warren send`.

use std::{
    fs::File,
    io,
    ops::Range,
    os::fd::AsFd,
    time::{Duration, Instant},
};

use rustix::event::{PollFd, PollFlags, Timespec};
use warren_base::{
    limits::LINES_READ_BYTES,
    text_input::{NOT_TEXT, Splitter, as_text},
};
use warren_engine::limits::LARGE_BYTES;
use warren_model::limits::TEXT_BYTES;

use super::{CtlError, escape};

/// How long `warren pub` spends counting the unsent lines of its input, after it has found no receiver.
const PUBLISH_COUNT: Duration = Duration::from_secs(1);

/// A reader for the non-empty lines of standard input. It needs no allocation or system call per line.
pub(super) struct InputLines {
    input: File,
    /// Buffers the input, and finds the lines in it.
    splitter: Splitter,
    /// The number of the last line that was found, counted from 1.
    line_number: usize,
    /// Maximum size of a message, in bytes.
    max_bytes: usize,
    /// The line that was found but not yet returned, or a read error. The inner `Option` is the line's range
    /// in the splitter, or `None` if the line is too long.
    pending_line: Option<io::Result<Option<Range<usize>>>>,
    /// The last line, with its escape sequences decoded.
    unescaped: Vec<u8>,
}

/// Returns standard input as a file, which bypasses the buffer of the standard library.
pub(super) fn standard() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

impl InputLines {
    /// Creates a reader. `is_data` means that the lines are data for programs, sent under a subject such as
    /// `kitchen/temp`, instead of chat texts. `is_escaped` means that they have the format of
    /// `warren sub --escape`.
    pub(super) fn new(is_data: bool, is_escaped: bool) -> Result<Self, CtlError> {
        let max_bytes = if is_data { LARGE_BYTES } else { TEXT_BYTES };
        let mut splitter = Splitter::new(max_bytes);
        splitter.is_data = is_data;
        splitter.is_escaped = is_escaped;
        let input = standard().map_err(CtlError::Stdio)?;
        Ok(InputLines {
            input,
            splitter,
            line_number: 0,
            max_bytes,
            pending_line: None,
            unescaped: Vec::new(),
        })
    }

    /// Waits for the next message, and returns its line number and bytes, or `None` at the end of the input.
    /// The bytes are UTF-8, except for escaped data.
    pub(super) fn next(&mut self) -> Option<Result<(usize, &[u8]), CtlError>> {
        self.look_ahead(None);
        let range = match self.pending_line.take()? {
            Ok(range) => range,
            Err(e) => return Some(Err(CtlError::Stdio(e))),
        };
        let bad = |why| Some(Err(CtlError::Line { line: self.line_number, why }));
        let mut line = range.map(|range| self.splitter.line(range));
        if self.splitter.is_escaped
            && let Some(escaped) = line
        {
            if escape::read(escaped, &mut self.unescaped).is_none() {
                return bad(r"it has a backslash that is none of \\, \n, \r, \t, \xHH and \c".into());
            }
            line = Some(&self.unescaped);
        }
        let may_be_binary = self.splitter.is_data && self.splitter.is_escaped;
        let is_literal = self.splitter.is_data || self.splitter.is_escaped;
        let is_text = |line| if is_literal { str::from_utf8(line).is_ok() } else { as_text(line).is_some() };
        match line.filter(|line| line.len() <= self.max_bytes) {
            None => bad(format!("it has more than {} bytes", self.max_bytes)),
            Some(line) if may_be_binary || is_text(line) => Some(Ok((self.line_number, line))),
            Some(_) if self.splitter.is_data => {
                bad(format!("it is {NOT_TEXT}, or send it with --file or --escape"))
            }
            Some(_) => bad(format!("it is {NOT_TEXT}")),
        }
    }

    /// Whether [`next`](Self::next) can return a line or an error without blocking.
    pub(super) fn is_ready(&mut self) -> bool {
        self.look_ahead(Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))
    }

    /// Whether the input has ended, and all its lines were returned. This does not block.
    pub(super) fn has_ended(&mut self) -> bool {
        !self.is_ready() && self.splitter.has_ended()
    }

    /// Counts the remaining lines, until the input ends or pauses. Also returns whether counting was cut
    /// short, since some inputs never end.
    pub(super) fn count_rest(&mut self) -> (usize, bool) {
        let mut lines = 0;
        let give_up = Instant::now() + PUBLISH_COUNT;
        // The input counts as paused after 100 ms without data.
        let pause = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
        while Instant::now() < give_up {
            if let Some(line) = self.splitter.next() {
                let is_empty = line.is_ok_and(|range| range.is_empty());
                lines += usize::from(!is_empty);
            } else if !self.read(Some(&pause)).unwrap_or(false) {
                return (lines + usize::from(self.pending_line.is_some()), false);
            }
        }
        (lines, true)
    }

    /// Finds the next line, and returns whether there is one. `read_timeout` applies to each read.
    fn look_ahead(&mut self, read_timeout: Option<&Timespec>) -> bool {
        while self.pending_line.is_none() {
            if let Some(line) = self.splitter.next() {
                self.line_number += 1;
                // An empty line is counted, but skipped.
                if !line.as_ref().is_ok_and(Range::is_empty) {
                    self.pending_line = Some(Ok(line.ok()));
                }
                continue;
            }
            match self.read(read_timeout) {
                Ok(true) => {}
                Ok(false) => return false,
                Err(e) => self.pending_line = Some(Err(e)),
            }
        }
        true
    }

    /// Reads more input. Returns `false` at the end of the input or on a timeout.
    fn read(&mut self, read_timeout: Option<&Timespec>) -> io::Result<bool> {
        let mut fds = [PollFd::new(&self.input, PollFlags::IN)];
        if self.splitter.has_ended() || rustix::event::poll(&mut fds, read_timeout) == Ok(0) {
            return Ok(false);
        }
        self.splitter.read(self.input.as_fd(), LINES_READ_BYTES).map(|_| true)
    }
}
