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

/// Factor by which a line with escapes may exceed the maximum length: `\x00` takes four bytes for one.
const ESCAPE_FACTOR: usize = 4;

/// The encoding of a stream.
#[derive(Clone, Copy, Default)]
enum Encoding {
    /// Too few bytes have arrived to detect it.
    #[default]
    Unknown,
    Utf8,
    Utf16(Order),
}

/// Reads a stream incrementally and yields its lines. UTF-16 is converted to UTF-8.
///
/// The first line decides whether a lone CR ends lines. It does if that line contains a CR, and either is too
/// long or reaches the end of the stream without an LF. Otherwise a lone CR is a part of its line, as in the
/// output of a progress bar.
#[derive(Default)]
pub struct Splitter {
    max_line_bytes: usize,
    /// Whether the lines are data for programs. If so, a lone CR never ends a line.
    pub is_data: bool,
    /// Whether a line with a backslash may be four times as long, to allow for escapes such as `\x00`.
    pub is_escaped: bool,
    encoding: Encoding,
    /// Input that waits for the detection of the encoding, or for the rest of its character.
    unconverted: Vec<u8>,
    /// The converted input.
    buffer: Vec<u8>,
    /// The length of the lines at the start of `buffer` that were returned already.
    returned_bytes: usize,
    /// The length of the part of `buffer` that was searched for the end of a line.
    searched_bytes: usize,
    /// Number of bytes discarded so far of an overlong line whose end has not arrived.
    skipped_bytes: usize,
    /// Whether a lone CR ends a line; `None` until the first line has ended.
    does_cr_end_lines: Option<bool>,
    has_ended: bool,
}

/// The error for an overlong line. It is returned as early as possible, and the rest of the line is
/// discarded.
#[derive(Debug, PartialEq)]
pub struct TooLong;

impl Splitter {
    pub fn new(max_line_bytes: usize) -> Self {
        Splitter { max_line_bytes, ..Splitter::default() }
    }

    /// Reads once, at most `max_bytes`. Call this when [`next`](Self::next) has no line. Returns the number
    /// of bytes, and whether all of them were white space.
    ///
    /// # Errors
    /// The read failed, or a line has no end within 2 GiB.
    pub fn read(&mut self, input: BorrowedFd<'_>, max_bytes: usize) -> io::Result<(usize, bool)> {
        if self.skipped_bytes > LINE_SKIP_BYTES {
            let why = format!("a line has no end after {} bytes", LINE_SKIP_BYTES);
            return Err(io::Error::other(why));
        }
        let mut space = [MaybeUninit::uninit(); limits::LINES_READ_BYTES];
        match rustix::io::read(input, &mut space[..max_bytes]) {
            Ok((bytes, _)) => self.feed(bytes).map(|()| (bytes.len(), bytes.trim_ascii().is_empty())),
            Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => Ok((0, true)),
            Err(e) => Err(e.into()),
        }
    }

    /// Adds the next bytes. An empty slice means the end of the stream. Invalidates the ranges of earlier
    /// lines.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.has_ended = bytes.is_empty();
        self.buffer.drain(..self.returned_bytes);
        self.searched_bytes -= mem::take(&mut self.returned_bytes);
        let new_text_start = self.buffer.len();
        let mut unconverted = mem::take(&mut self.unconverted);
        let mut bytes = bytes;
        // Nothing is ever held back from UTF-8.
        if !matches!(self.encoding, Encoding::Utf8) {
            unconverted.extend_from_slice(bytes);
            bytes = &unconverted;
        }
        let may_be_half_a_mark = matches!(bytes, [0xfe | 0xff]) && !self.has_ended;
        if matches!(self.encoding, Encoding::Unknown) && !may_be_half_a_mark {
            self.encoding = encoding::utf16_order(bytes).map_or(Encoding::Utf8, Encoding::Utf16);
        }
        // Two bytes of UTF-16 become at most three of UTF-8. Reserve exactly: doubling the capacity would
        // take 32 MB for a line of 16 MB.
        self.buffer.try_reserve_exact(bytes.len() * 3 / 2).map_err(|_| io::ErrorKind::OutOfMemory)?;
        let consumed = match self.encoding {
            Encoding::Unknown => 0,
            Encoding::Utf16(order) => encoding::convert(bytes, order, self.has_ended, &mut self.buffer),
            Encoding::Utf8 => {
                self.buffer.extend_from_slice(bytes);
                bytes.len()
            }
        };
        self.unconverted = bytes[consumed..].to_vec();
        self.normalize_line_ends(new_text_start);
        Ok(())
    }

    /// Returns the range of the next line without its line end, for [`line`](Self::line). `None` means that
    /// more input is needed, or that the stream has ended.
    #[allow(clippy::should_implement_trait, reason = "more lines can follow `None`, after another read")]
    pub fn next(&mut self) -> Option<Result<Range<usize>, TooLong>> {
        loop {
            // Advance to just behind the next LF, or to the end. This is a `memchr`, and cannot fail.
            self.searched_bytes +=
                (&self.buffer[self.searched_bytes..]).skip_until(b'\n').unwrap_or_default();
            let raw_line = &self.buffer[self.returned_bytes..self.searched_bytes];
            let has_lf = raw_line.ends_with(b"\n");
            // Concatenated files have a byte-order mark each.
            let without_mark = raw_line.strip_prefix(MARK).unwrap_or(raw_line);
            let without_lf = &without_mark[..without_mark.len() - usize::from(has_lf)];
            let line = without_lf.strip_suffix(b"\r").unwrap_or(without_lf);
            let length = line.len();
            let is_too_long = self.is_too_long(line);
            let was_skipping = self.skipped_bytes > 0;
            // An overlong line is reported, and its rest is discarded, without waiting for its end.
            let can_finish = has_lf || self.has_ended || is_too_long || was_skipping;
            if raw_line.is_empty() || !can_finish {
                return None;
            }
            let start = self.searched_bytes - without_mark.len();
            if self.does_cr_end_lines.is_none() {
                // This is the first line, which decides whether a lone CR ends lines. A long one is judged by
                // its beginning, however much of it has been read. The search then starts again.
                let beginning = &line[..length.min(self.max_line_bytes + 1)];
                let is_ordinary_line = has_lf && !is_too_long;
                self.does_cr_end_lines =
                    Some(!self.is_data && !is_ordinary_line && beginning.contains(&b'\r'));
                self.searched_bytes = 0;
                self.normalize_line_ends(0);
                continue;
            }
            self.skipped_bytes = if has_lf { 0 } else { self.skipped_bytes + raw_line.len() };
            self.returned_bytes = self.searched_bytes;
            if !was_skipping {
                return Some(if is_too_long { Err(TooLong) } else { Ok(start..start + length) });
            }
        }
    }

    /// Whether a line, given without its line end, exceeds the maximum length.
    fn is_too_long(&self, line: &[u8]) -> bool {
        if line.len() <= self.max_line_bytes {
            return false;
        }
        let may_fit_unescaped =
            self.is_escaped && line.len() <= ESCAPE_FACTOR * self.max_line_bytes && line.contains(&b'\\');
        !may_fit_unescaped
    }

    /// Whether the end of another line has been read.
    pub fn has_line(&self) -> bool {
        self.buffer[self.searched_bytes..].contains(&b'\n')
    }

    /// Returns the bytes of a line. The range is valid until the next read.
    pub fn line(&self, range: Range<usize>) -> &[u8] {
        &self.buffer[range]
    }

    /// Whether the stream has ended. Its last lines may not have been returned yet.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Whether the rest of a line that is too long is being dropped.
    pub fn is_skipping(&self) -> bool {
        self.skipped_bytes > 0
    }

    /// Replaces each CR from the offset `from` on with LF, if lines in this stream end with a lone CR.
    fn normalize_line_ends(&mut self, from: usize) {
        if self.does_cr_end_lines == Some(true) {
            for byte in &mut self.buffer[from..] {
                if *byte == b'\r' {
                    *byte = b'\n';
                }
            }
        }
    }
}
