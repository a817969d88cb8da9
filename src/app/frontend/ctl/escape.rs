//! Formats a message as one line of output, either readably ([`flatten`]) or reversibly (`--escape`).
//!
//! `--escape` uses the format of `printf %b`: `\\`, `\n`, `\r` and `\t`, and `\xHH` for any other byte that
//! is not printable text. An empty message is `\c`, since empty lines are skipped on input.

use warren_base::spelling::unprintable;
use warren_model::scan;

/// The bytes that are escaped by a letter, each with its letter.
const LETTERS: [(u8, u8); 4] = [(b'\\', b'\\'), (b'\n', b'n'), (b'\r', b'r'), (b'\t', b't')];

/// The escaped form of an empty message.
const EMPTY: &[u8] = br"\c";

/// Appends a text to `line`, for output to a pipe. A line break becomes a space, so that JSON keeps its
/// meaning. Other control characters except tab become U+FFFD, since the pipe may lead to a terminal.
pub(in crate::app::frontend) fn flatten(text: &str, line: &mut Vec<u8>) {
    // Fast path. In UTF-8, the first byte of a control character is below 0x20, or is 0x7f (DEL) or 0xc2
    // (U+0080 to U+009F). `plain_length` always stops below 0x20, and takes exactly three more bytes to stop
    // at, so 0xc2 is repeated. `false` lets spaces and other non-ASCII bytes pass.
    if scan::plain_length(text.as_bytes(), [0x7f, 0xc2, 0xc2], false) == text.len() {
        return line.extend_from_slice(text.as_bytes());
    }
    for c in text.trim_end_matches(['\n', '\r']).replace("\r\n", "\n").chars() {
        let c = match c {
            '\n' | '\r' => ' ',
            c if c.is_control() && c != '\t' => '\u{fffd}',
            c => c,
        };
        line.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
}

/// Appends arbitrary bytes to `line` as printable text, which [`read`] decodes.
pub(in crate::app::frontend) fn write(bytes: &[u8], line: &mut Vec<u8>) {
    if bytes.is_empty() {
        line.extend_from_slice(EMPTY);
    }
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            let mut space = [0; 4];
            let bytes = c.encode_utf8(&mut space).as_bytes();
            // U+061C, the Arabic letter mark, is an invisible direction mark that `unprintable` omits.
            if c == '\\' || c == '\u{61c}' || unprintable(c) {
                escape(bytes, line);
            } else {
                line.extend_from_slice(bytes);
            }
        }
        escape(chunk.invalid(), line);
    }
}

/// Decodes an escaped line into `bytes`, replacing its content. Returns `None` for an invalid escape
/// sequence.
pub(in crate::app::frontend) fn read(line: &[u8], bytes: &mut Vec<u8>) -> Option<()> {
    bytes.clear();
    let mut rest = if line == EMPTY { &[] } else { line }.iter().copied();
    let digit = |byte: Option<u8>| char::from(byte?).to_digit(16);
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'\\' => match rest.next()? {
                b'x' => (digit(rest.next())? * 16 + digit(rest.next())?) as u8,
                letter => LETTERS.iter().find(|(_, other)| *other == letter)?.0,
            },
            byte => byte,
        });
    }
    Some(())
}

fn escape(bytes: &[u8], line: &mut Vec<u8>) {
    let digit = |value: u8| b"0123456789abcdef"[usize::from(value & 15)];
    for byte in bytes {
        match LETTERS.iter().find(|(other, _)| other == byte) {
            Some((_, letter)) => line.extend_from_slice(&[b'\\', *letter]),
            None => line.extend_from_slice(&[b'\\', b'x', digit(byte >> 4), digit(*byte)]),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn flat(text: &str) -> String {
        let mut line = Vec::new();
        flatten(text, &mut line);
        String::from_utf8(line).expect("text")
    }

    #[test]
    fn a_pipe_gets_all_that_is_harmless_in_it() {
        assert_eq!(flat("{\r\n\t\"a\": \"b\\n\"\n}\n"), "{ \t\"a\": \"b\\n\" }");
        let marked = "\u{200f}שלום\u{200e} \u{2067}x\u{2069}\u{61c}\u{200b}\u{a0}°";
        assert_eq!(flat(marked), marked);
        assert_eq!(flat("a\x1b[2J\u{9b}b\x7f"), "a\u{fffd}[2J\u{fffd}b\u{fffd}");
    }

    #[test]
    fn a_backslash_that_means_nothing_is_refused() {
        for line in [r"C:\dir", r"a\", r"\x4", r"\xg0", r"a\c"] {
            assert_eq!(read(line.as_bytes(), &mut Vec::new()), None, "{line}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_message_is_one_printable_line_that_reads_back(message in prop_oneof![
            any::<Vec<u8>>(),
            "[\\\\cnx0a \n\r\t\x1b\u{feff}\u{202e}ä🦫]{0,8}".prop_map(String::into_bytes),
        ]) {
            let (mut line, mut back) = (Vec::new(), vec![1]);
            write(&message, &mut line);
            let text = str::from_utf8(&line).expect("text");
            prop_assert!(!text.is_empty() && !text.contains(unprintable), "{text}");
            prop_assert_eq!((read(&line, &mut back), back), (Some(()), message));
        }
    }
}
