//! Splits a stream such as standard input into lines, in bounded memory and without an allocation for each
//! line.

use std::{
    io::{self, BufRead},
    mem::{self, MaybeUninit},
    ops::Range,
    os::fd::BorrowedFd,
};

use super::encoding::{self, MARK, Order};
use crate::limits;

/// Maximum number of bytes of an overlong line that are discarded in search of its end. Reading then fails,
/// since an input such as `/dev/zero` has no line end.
const LINE_SKIP_BYTES: usize = 1 << 31;

/// Reads a stream incrementally and yields its lines. UTF-16 is converted to UTF-8.
///
/// The first line decides whether a lone CR ends lines. It does if that line contains a CR, and either is too
/// long or reaches the end of the stream without an LF. Otherwise a lone CR is a part of its line, as in the
/// output of a progress bar.
#[derive(Default)]
pub struct Splitter {
    /// Maximum length of a line in bytes.
    most: usize,
    /// Whether the lines are data for programs. If so, zero bytes are not taken as a sign of UTF-16, and a
    /// lone CR never ends a line.
    pub is_data: bool,
    /// Whether a line with a backslash may be four times as long, to allow for escapes such as `\x00`.
    pub is_escaped: bool,
    /// `None` until the encoding is detected. The inner value is the byte order of UTF-16, or `None` for
    /// UTF-8.
    encoding: Option<Option<Order>>,
    /// Input that waits for the detection of the encoding, or for the rest of its character.
    held: Vec<u8>,
    /// The converted input.
    buffer: Vec<u8>,
    /// The length of the lines at the start of `buffer` that were returned already.
    taken: usize,
    /// The length of the part of `buffer` that was searched for the end of a line.
    searched: usize,
    /// Number of bytes discarded so far of an overlong line whose end has not arrived.
    skipped: usize,
    /// Whether a lone CR ends a line; `None` until the first line has ended.
    ends_with_cr: Option<bool>,
    has_ended: bool,
}

/// The error for an overlong line. It is returned as early as possible, and the rest of the line is
/// discarded.
#[derive(Debug, PartialEq)]
pub struct TooLong;

impl Splitter {
    /// Creates a splitter for lines of at most `most` bytes.
    pub fn new(most: usize) -> Self {
        Splitter { most, ..Splitter::default() }
    }

    /// Reads once, at most `most` bytes. Call this when [`next`](Self::next) has no line. Returns the number
    /// of bytes, and whether all of them were white space.
    ///
    /// # Errors
    /// The read failed, or a line has no end within 2 GiB.
    pub fn read(&mut self, input: BorrowedFd<'_>, most: usize) -> io::Result<(usize, bool)> {
        if self.skipped > LINE_SKIP_BYTES {
            let why = format!("a line has no end after {} bytes", LINE_SKIP_BYTES);
            return Err(io::Error::other(why));
        }
        let mut space = [MaybeUninit::uninit(); limits::LINES_READ_BYTES];
        match rustix::io::read(input, &mut space[..most]) {
            Ok((bytes, _)) => self.feed(bytes).map(|()| (bytes.len(), bytes.trim_ascii().is_empty())),
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => Ok((0, true)),
            Err(e) => Err(e.into()),
        }
    }

    /// Adds the next bytes. An empty slice means the end of the stream. Invalidates the ranges of earlier
    /// lines.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.has_ended = bytes.is_empty();
        self.buffer.drain(..self.taken);
        self.searched -= mem::take(&mut self.taken);
        let length = self.buffer.len();
        let mut held = mem::take(&mut self.held);
        let mut bytes = bytes;
        if !matches!(self.encoding, Some(None)) {
            held.extend_from_slice(bytes);
            bytes = &held;
        }
        // Detecting the encoding takes four bytes, but a shorter first line is not held back for that.
        let is_line = bytes.ends_with(b"\n") && !bytes.contains(&0);
        if self.encoding.is_none() && (bytes.len() >= 4 || is_line || self.has_ended) {
            self.encoding = Some(encoding::order(bytes, !self.is_data));
        }
        // Two bytes of UTF-16 become at most three of UTF-8. Reserve exactly: doubling the capacity would
        // take 32 MB for a line of 16 MB.
        self.buffer.try_reserve_exact(bytes.len() * 3 / 2).map_err(|_| io::ErrorKind::OutOfMemory)?;
        let used = match self.encoding {
            None => 0,
            Some(Some(order)) => encoding::convert(bytes, order, self.has_ended, &mut self.buffer),
            Some(None) => {
                self.buffer.extend_from_slice(bytes);
                bytes.len()
            }
        };
        self.held = bytes[used..].to_vec();
        self.normalize_line_ends(length);
        Ok(())
    }

    /// Returns the range of the next line without its line end, for [`line`](Self::line). `None` means that
    /// more input is needed, or that the stream has ended.
    #[allow(clippy::should_implement_trait, reason = "more lines can follow `None`, after another read")]
    pub fn next(&mut self) -> Option<Result<Range<usize>, TooLong>> {
        loop {
            // This is a `memchr`, and cannot fail.
            self.searched += (&self.buffer[self.searched..]).skip_until(b'\n').unwrap_or_default();
            let whole = &self.buffer[self.taken..self.searched];
            let is_complete = whole.ends_with(b"\n");
            // Concatenated files have a byte-order mark each.
            let rest = whole.strip_prefix(MARK).unwrap_or(whole);
            let line = &rest[..rest.len() - usize::from(is_complete)];
            let length = line.len() - usize::from(line.ends_with(b"\r"));
            let is_long =
                length > self.most && !(self.is_escaped && length <= 4 * self.most && line.contains(&b'\\'));
            let was_skipping = self.skipped > 0;
            if whole.is_empty() || !(is_complete || is_long || was_skipping || self.has_ended) {
                return None;
            }
            let start = self.searched - rest.len();
            if self.ends_with_cr.is_none() {
                // A long first line is judged by its beginning, however much of it has been read.
                let first = &line[..length.min(self.most + 1)];
                let ends_with_cr = !self.is_data && (is_long || !is_complete) && first.contains(&b'\r');
                self.ends_with_cr = Some(ends_with_cr);
                self.searched = 0;
                self.normalize_line_ends(0);
                continue;
            }
            self.skipped = if is_complete { 0 } else { self.skipped + whole.len() };
            self.taken = self.searched;
            if !was_skipping {
                return Some(if is_long { Err(TooLong) } else { Ok(start..start + length) });
            }
        }
    }

    /// Whether the end of another line has been read.
    pub fn has_line(&self) -> bool {
        self.buffer[self.searched..].contains(&b'\n')
    }

    /// Returns the bytes of a line. The range is valid until the next read.
    pub fn line(&self, place: Range<usize>) -> &[u8] {
        &self.buffer[place]
    }

    /// Whether the stream has ended. Its last lines may not have been returned yet.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Whether the rest of a line that is too long is being dropped.
    pub fn is_skipping(&self) -> bool {
        self.skipped > 0
    }

    /// Replaces each CR from the offset `from` on with LF, if lines in this stream end with a lone CR.
    fn normalize_line_ends(&mut self, from: usize) {
        if self.ends_with_cr == Some(true) {
            for byte in &mut self.buffer[from..] {
                if *byte == b'\r' {
                    *byte = b'\n';
                }
            }
        }
    }
}
