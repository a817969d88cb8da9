//! Detects UTF-16, which Windows tools often write, and converts it to UTF-8.

use std::mem;

/// The byte-order mark in UTF-8.
pub(super) const MARK: &[u8] = "\u{feff}".as_bytes();

/// A byte order, as the function that reads one UTF-16 code unit.
pub(super) type Order = fn([u8; 2]) -> u16;

/// Converts a whole text to UTF-8, and strips its byte-order mark. Invalid input stays invalid in the result.
pub fn to_utf8(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    match order(bytes, true) {
        Some(order) => _ = convert(bytes, order, true, &mut text),
        None => text.extend_from_slice(bytes),
    }
    if text.starts_with(MARK) {
        text.drain(..MARK.len());
    }
    text
}

/// Returns the bytes to append to `file` in order to add `lines`, in the file's own encoding.
pub fn continuation(file: &[u8], lines: &str) -> Vec<u8> {
    let is_open = to_utf8(file).last().is_some_and(|last| *last != b'\n');
    let text = [if is_open { "\n" } else { "" }, lines].concat();
    match order(file, true) {
        // `order` swaps the two bytes for big endian, and otherwise keeps them, so it also serves to encode.
        Some(order) => text.encode_utf16().flat_map(|unit| order(unit.to_le_bytes()).to_le_bytes()).collect(),
        None => text.into(),
    }
}

/// Returns the byte order if `start` is the beginning of a UTF-16 text. If `may_guess`, a text without a
/// byte-order mark also counts if it has enough ASCII characters, each with a zero byte, and no UTF-8 line
/// end.
pub(super) fn order(start: &[u8], may_guess: bool) -> Option<Order> {
    let orders: [Order; 2] = [u16::from_le_bytes, u16::from_be_bytes];
    let units = start.as_chunks().0;
    orders.into_iter().find(|order| {
        let mut ascii = 0;
        let mut ends = 0;
        match units {
            // The mark of UTF-32 begins like that of UTF-16.
            [first, rest @ ..] if order(*first) == 0xfeff => return rest.first() != Some(&[0, 0]),
            _ if !may_guess || !start.contains(&0) => return false,
            _ => {}
        }
        // The guess fails at a NUL character, or at a newline byte inside another character, which suggests
        // UTF-8. It needs two ASCII characters, and either a line end or mostly ASCII.
        for unit in units {
            match order(*unit) {
                0 => return false,
                0x0a | 0x0d => ends += 1,
                1..0x80 => ascii += 1,
                _ if unit.contains(&b'\n') => return false,
                _ => {}
            }
        }
        ascii + ends > 1 && (ends > 0 || 2 * ascii > units.len())
    })
}

/// Whether a line is UTF-16 that PowerShell has appended to UTF-8.
pub fn is_utf16(line: &[u8]) -> bool {
    line.contains(&0) && order(line, true).is_some()
}

/// Whether two decoded characters are really the end of an ASCII line, which a shell has appended to a UTF-16
/// file. Read as UTF-16, the last four bytes of such a line would be a Chinese character with a Gurmukhi
/// letter right behind it, which real text is unlikely to contain.
fn is_appended(before: char, last: char) -> bool {
    let [before, last] = [before, last].map(|c| u32::from(c).to_le_bytes());
    matches!((before, last), ([b' '..=b'~', b' '..=b'~', 0, 0], [b'\r' | b' '..=b'~', b'\n', 0, 0]))
}

/// Converts UTF-16, appends it to `text` as UTF-8, and returns the number of bytes consumed. An incomplete
/// final character is left for the next call, unless `is_last`. Invalid input becomes the byte 0xff, which is
/// invalid UTF-8.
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
            Ok(c) if is_appended(mem::replace(&mut before, c), c) => text.extend_from_slice(b"\xff\n"),
            Ok(c) => text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
            Err(_) => text.push(0xff),
        }
    }
    if is_last && 2 * units.len() < bytes.len() {
        text.push(0xff);
    }
    2 * units.len()
}
