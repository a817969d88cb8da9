//! Represents paths that are not UTF-8 as strings, for the command-line parser, JSON and the public types.
//!
//! Each invalid byte is escaped as NUL, `x` and two hexadecimal digits. No path or argument contains a NUL,
//! so all other text is unchanged, and the system rejects a path that was not decoded.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::PathBuf,
};

/// The prefix of an escaped byte.
pub const MARK: &str = "\0x";

/// Converts a path to text, escaping the bytes that are not UTF-8.
pub fn encode(path: impl AsRef<OsStr>) -> String {
    with_mark(path.as_ref().as_bytes(), MARK)
}

/// Reverses [`encode`].
pub fn decode(text: impl AsRef<str>) -> PathBuf {
    let mut parts = text.as_ref().split(MARK);
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let byte = part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        // ASCII is never unescaped, so an escape cannot hide a slash or a dot.
        match byte.filter(|byte| !byte.is_ascii()) {
            Some(byte) => bytes.extend([byte].iter().chain(&part.as_bytes()[2..])),
            None => bytes.extend(MARK.bytes().chain(part.bytes())),
        }
    }
    OsString::from_vec(bytes).into()
}

/// Makes encoded text readable, by writing escaped bytes like `\xE9`.
pub fn shown(text: &str) -> String {
    text.replace(MARK, "\\x")
}

/// Converts bytes to text, writing each invalid byte as `mark` and two hexadecimal digits.
pub fn with_mark(bytes: &[u8], mark: &str) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().iter().map(|byte| format!("{mark}{byte:02X}")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_path_comes_back_and_text_stays_as_it_is() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let bytes: Vec<u8> = (0..random.usize(..12)).map(|_| random.u8(1..)).collect();
            assert_eq!(decode(encode(OsStr::from_bytes(&bytes))).as_os_str().as_bytes(), bytes);
        }
        for text in ["caf\\xE9 %E9 я\u{fffd}\u{10ffe9}", "a\0x2Fb", "\0x", "\0xaя"] {
            assert_eq!((&*encode(text), decode(text).to_str()), (text, Some(text)));
        }
    }
}
