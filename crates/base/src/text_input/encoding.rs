//! Converts UTF-16 with a byte-order mark, which Windows tools write, to UTF-8.

/// The byte-order mark in UTF-8.
pub(super) const MARK: &[u8] = "\u{feff}".as_bytes();

/// The byte that replaces invalid UTF-16. It never occurs in UTF-8, so the result is invalid too.
const INVALID_BYTE: u8 = 0xff;

/// A byte order, as the function that reads one UTF-16 code unit.
pub(super) type Order = fn([u8; 2]) -> u16;

/// Converts a whole text to UTF-8, and strips its byte-order mark. Invalid input stays invalid in the result.
pub fn to_utf8(bytes: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    match utf16_order(bytes) {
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
    match utf16_order(file) {
        // `order` swaps the two bytes for big endian, and otherwise keeps them, so it also serves to encode.
        Some(order) => text.encode_utf16().flat_map(|unit| order(unit.to_le_bytes()).to_le_bytes()).collect(),
        None => text.into(),
    }
}

/// Returns the byte order if `start` begins with a byte-order mark of UTF-16.
pub(super) fn utf16_order(start: &[u8]) -> Option<Order> {
    match start {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        _ => None,
    }
}

/// Converts UTF-16, appends it to `text` as UTF-8, and returns the number of bytes consumed. An incomplete
/// final character is left for the next call, unless `is_last`. Invalid input becomes [`INVALID_BYTE`].
pub(super) fn convert(bytes: &[u8], order: Order, is_last: bool, text: &mut Vec<u8>) -> usize {
    let mut units = bytes.as_chunks().0;
    // A text cannot end with a high surrogate, which is half a character, nor with a byte LF that is part of
    // another character: that ends a line which a shell has appended in UTF-8.
    if let [whole @ .., last] = units
        && (order(*last) & 0xfc00 == 0xd800 || (last[1] == b'\n' && order(*last) != 0x0a))
    {
        units = whole;
    }
    for c in char::decode_utf16(units.iter().map(|unit| order(*unit))) {
        match c {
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
