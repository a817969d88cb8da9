//! Detects UTF-16, which Windows tools often write, and converts it to UTF-8.

use std::mem;

/// The byte-order mark in UTF-8.
pub(super) const MARK: &[u8] = "\u{feff}".as_bytes();

/// The byte that replaces invalid UTF-16. It never occurs in UTF-8, so the result is invalid too.
const INVALID_BYTE: u8 = 0xff;

/// A byte order, as the function that reads one UTF-16 code unit.
pub(super) type Order = fn([u8; 2]) -> u16;

/// Converts a whole text to UTF-8, and strips its byte-order mark. Invalid input stays invalid in the result.
pub fn to_utf8(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    match detect_or_guess_utf16(bytes) {
        Some(order) => {
            let is_last = true;
            convert(bytes, order, is_last, &mut text);
        }
        None => text.extend_from_slice(bytes),
    }
    if text.starts_with(MARK) {
        text.drain(..MARK.len());
    }
    text
}

/// Returns the bytes to append to `file` in order to add `lines`, in the file's own encoding.
pub fn continuation(file: &[u8], lines: &str) -> Vec<u8> {
    let lacks_line_end = to_utf8(file).last().is_some_and(|last| *last != b'\n');
    let text = [if lacks_line_end { "\n" } else { "" }, lines].concat();
    match detect_or_guess_utf16(file) {
        // `order` swaps the two bytes for big endian, and otherwise keeps them, so it also serves to encode.
        Some(order) => text.encode_utf16().flat_map(|unit| order(unit.to_le_bytes()).to_le_bytes()).collect(),
        None => text.into(),
    }
}

/// Returns the byte order if `start` is the beginning of a UTF-16 text. If `may_guess`, a text without a
/// byte-order mark also counts if it [looks like](looks_like_utf16) UTF-16.
pub(super) fn detect_utf16(start: &[u8], may_guess: bool) -> Option<Order> {
    let orders: [Order; 2] = [u16::from_le_bytes, u16::from_be_bytes];
    let units: &[[u8; 2]] = start.as_chunks().0;
    orders.into_iter().find(|order| match units {
        // A byte-order mark decides, unless two zero bytes follow: that is the mark of UTF-32.
        [first, rest @ ..] if order(*first) == 0xfeff => rest.first() != Some(&[0, 0]),
        _ => may_guess && start.contains(&0) && looks_like_utf16(units, *order),
    })
}

/// Calls [`detect_utf16`] with guessing allowed.
fn detect_or_guess_utf16(start: &[u8]) -> Option<Order> {
    detect_utf16(start, true)
}

/// Whether a text without a byte-order mark is probably UTF-16 in this byte order. The sign of that is ASCII
/// characters, each of which has a zero byte.
fn looks_like_utf16(units: &[[u8; 2]], order: Order) -> bool {
    let mut line_ends = 0;
    let mut other_ascii = 0;
    for unit in units {
        match order(*unit) {
            // Text has no NUL characters.
            0 => return false,
            0x0a | 0x0d => line_ends += 1,
            1..0x80 => other_ascii += 1,
            // A newline byte inside another character suggests a line end of UTF-8.
            _ if unit.contains(&b'\n') => return false,
            _ => {}
        }
    }
    let has_two_ascii = other_ascii + line_ends > 1;
    let is_mostly_ascii = 2 * other_ascii > units.len();
    has_two_ascii && (line_ends > 0 || is_mostly_ascii)
}

/// Whether a line is UTF-16 that PowerShell has appended to UTF-8.
pub fn is_utf16(line: &[u8]) -> bool {
    line.contains(&0) && detect_or_guess_utf16(line).is_some()
}

/// Whether two decoded characters are really the end of an ASCII line, which a shell has appended to a UTF-16
/// file. Read as UTF-16, the last four bytes of such a line would be a Chinese character with a Gurmukhi
/// letter right behind it, which real text is unlikely to contain.
fn is_appended_ascii_line_end(before: char, last: char) -> bool {
    let [before, last] = [before, last].map(|c| u32::from(c).to_le_bytes());
    let is_two_printable_bytes = matches!(before, [b' '..=b'~', b' '..=b'~', 0, 0]);
    let ends_with_newline_byte = matches!(last, [b'\r' | b' '..=b'~', b'\n', 0, 0]);
    is_two_printable_bytes && ends_with_newline_byte
}

/// Converts UTF-16, appends it to `text` as UTF-8, and returns the number of bytes consumed. An incomplete
/// final character is left for the next call, unless `is_last`. Invalid input becomes [`INVALID_BYTE`].
pub(super) fn convert(bytes: &[u8], order: Order, is_last: bool, text: &mut Vec<u8>) -> usize {
    let mut units = bytes.as_chunks().0;
    // Hold back a final high surrogate (0xd800 to 0xdbff), which is only the first half of a character.
    if let [whole @ .., last] = units
        && order(*last) & 0xfc00 == 0xd800
    {
        units = whole;
    }
    let mut before = '\0';
    for c in char::decode_utf16(units.iter().map(|unit| order(*unit))) {
        match c {
            // The appended line is marked as invalid, but keeps its line end.
            Ok(c) if is_appended_ascii_line_end(mem::replace(&mut before, c), c) => {
                text.extend_from_slice(&[INVALID_BYTE, b'\n']);
            }
            Ok(c) => text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
            Err(_) => text.push(INVALID_BYTE),
        }
    }
    let consumed = 2 * units.len();
    if is_last && consumed < bytes.len() {
        text.push(INVALID_BYTE);
    }
    consumed
}
