//! Decodes text files and streams, as editors, shells and spreadsheets write them.
//!
//! Text is UTF-8, or UTF-16 with a byte-order mark, and its lines end with LF, CRLF or CR. Any other encoding
//! is rejected, since it would have to be guessed. In a file, white space around a line, empty lines and
//! comments are ignored. The lines of a stream may be messages, so they keep all of those.

mod encoding;
mod stream;

use std::{borrow::Cow, path::Path};

pub use self::{
    encoding::{continuation, to_utf8},
    stream::Splitter,
};
use crate::files;

/// The error text for input in an unsupported encoding. It follows "is" or "it is".
pub const NOT_TEXT: &str = "not UTF-8, but perhaps Windows-1252 (ANSI), UTF-16 without a byte-order mark, a mix with \
    UTF-16, or binary data with a NUL; save it as UTF-8";

/// Returns the bytes as a text, if they are UTF-8 without a NUL. UTF-16 that lacks its mark can be valid UTF-8,
/// but has NULs.
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    if bytes.contains(&0) { None } else { str::from_utf8(bytes).ok() }
}

/// Reads a file or a pipe of at most `max_bytes`, as [`decode`] does.
///
/// # Errors
/// A message without the file's name, if the file is unreadable or too large, or a line is not valid text.
pub fn read(path: &Path, max_bytes: u64) -> Result<String, String> {
    let bytes = files::read_any(path, max_bytes).map_err(|e| e.to_string())?;
    if bytes.len() as u64 > max_bytes {
        return Err(format!("it has more than {max_bytes} bytes"));
    }
    let (text, is_valid_encoding) = normalize(&bytes);
    // Invalid bytes have become U+FFFD. In a comment they do not matter.
    let has_invalid_bytes = |line: &str| !is_valid_encoding && without_comment(line).contains('\u{fffd}');
    let is_bad = |line: &str| line.contains('\0') || has_invalid_bytes(line);
    if let Some((number, _)) = entries(&text).find(|(_, line)| is_bad(line)) {
        return Err(format!("line {number} is {NOT_TEXT}"));
    }
    Ok(text)
}

/// Whether bytes have no text at all, not even a comment: only white space, byte-order marks, and the NULs or
/// invalid bytes that a power cut leaves in place of a file's contents.
pub fn has_no_text(bytes: &[u8]) -> bool {
    decode(bytes).chars().all(|c| is_blank(c) || matches!(c, '\0' | '\u{fffd}'))
}

/// Decodes a file, converts its line ends to LF, and trims each line. Invalid bytes become U+FFFD.
pub fn decode(bytes: &[u8]) -> String {
    normalize(bytes).0
}

/// Calls `read` for each line of a state file, except the header and empty lines. Returns whether the file
/// starts with `header` and `read` accepted every line.
pub fn read_lines(bytes: &[u8], header: &str, read: &mut dyn FnMut(&str) -> Option<()>) -> bool {
    let text = decode(bytes);
    let mut is_intact = text.starts_with(header);
    for line in text.lines().filter(|line| *line != header && !line.is_empty()) {
        if read(line).is_none() {
            is_intact = false;
        }
    }
    is_intact
}

/// Returns the lines of a decoded text that are neither empty nor comments, with their numbers from 1.
pub fn entries(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.split('\n')).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Strips a trailing comment, which starts at the first `#` that follows white space.
pub fn without_comment(value: &str) -> &str {
    cut_comment(value, |before, _| before.ends_with(is_blank)).trim_end_matches(is_blank)
}

/// Returns the text before the first `#` that begins a comment. `is_comment` gets the texts before and after
/// each `#`.
pub fn cut_comment(value: &str, is_comment: impl Fn(&str, &str) -> bool) -> &str {
    let mut sides = value.match_indices('#').map(|(at, _)| (&value[..at], &value[at + 1..]));
    sides.find(|(before, after)| is_comment(before, after)).map_or(value, |(before, _)| before)
}

/// Whether `c` is white space (including the no-break space) or invisible at the edge of a line: the
/// byte-order mark of a concatenated file, a zero-width space from a web page, or the end-of-file mark of
/// DOS.
pub(crate) fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}' | '\x1a')
}

/// Like [`decode`], but also returns whether all bytes were valid.
fn normalize(bytes: &[u8]) -> (String, bool) {
    let bytes = to_utf8(bytes);
    let text = String::from_utf8_lossy(&bytes);
    let mut normalized = String::with_capacity(bytes.len());
    for line in text.replace("\r\n", "\n").split(['\n', '\r']) {
        normalized += line.trim_matches(is_blank);
        normalized.push('\n');
    }
    normalized.pop();
    // `from_utf8_lossy` copies its input only if it has to replace invalid bytes.
    let is_valid_encoding = matches!(text, Cow::Borrowed(_));
    (normalized, is_valid_encoding)
}

#[cfg(test)]
mod tests;
