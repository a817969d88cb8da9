//! Decodes the bytes from a terminal in raw mode into keys for the line editor: UTF-8 characters, control
//! characters, escape sequences and bracketed paste.

/// A key, by its effect on the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keystroke {
    Char(char),
    /// A character of pasted text, which may be a line break or a tab.
    Pasted(char),
    Enter,
    Tab,
    /// Deletes the character before the cursor.
    Backspace,
    /// Deletes the character at the cursor.
    Delete,
    Left,
    Permission,
    WordLeft,
    WordRight,
    Home,
    End,
    Up,
    Down,
    /// Deletes the word before the cursor.
    DeleteWord,
    DeleteToStart,
    DeleteToEnd,
    /// Ctrl-D: deletes like [`Keystroke::Delete`], or ends the input if the line is empty.
    EndOfInput,
    /// Clears the screen.
    Clear,
    /// Ctrl-Z.
    Suspend,
}

/// Splits bytes into keys. The bytes of an incomplete key stay buffered.
#[derive(Default)]
pub(super) struct KeyDecoder {
    bytes: Vec<u8>,
    /// Whether the input is within a bracketed paste, where no key edits or sends the line.
    is_pasting: bool,
    /// The first byte of the latest key.
    previous_first_byte: u8,
}

const ESCAPE: u8 = 0x1b;

/// Maximum length of the escape sequence that a terminal sends for a key.
const MAX_SEQUENCE_BYTES: usize = 16;

impl KeyDecoder {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Whether more text is buffered, and does not begin with a slash (a command) or a control character. The
    /// editor uses this to recognize pasted text if the terminal has no bracketed paste.
    pub(super) fn has_text(&self) -> bool {
        self.bytes.trim_ascii_start().first().is_some_and(|byte| !matches!(*byte, b'/' | ..=0x1f))
    }

    /// Returns the next key, or `None` if more bytes are needed.
    pub(super) fn next(&mut self) -> Option<Keystroke> {
        while let Some(first) = self.bytes.first().copied() {
            let (length, key) = match first {
                ESCAPE => self.sequence()?,
                0x20..=0x7e | 0x80.. => self.char()?,
                _ => (1, control(first)),
            };
            self.bytes.drain(..length);
            let previous_first_byte = std::mem::replace(&mut self.previous_first_byte, first);
            // Without bracketed paste, a tab between a line break and more text is pasted indentation.
            let is_indentation = matches!(previous_first_byte, b'\r' | b'\n') && !self.bytes.is_empty();
            let completes_crlf = previous_first_byte == b'\r' && first == b'\n';
            return Some(match key {
                Some(Keystroke::Tab) if self.is_pasting || is_indentation => Keystroke::Pasted('\t'),
                Some(key) if !self.is_pasting => key,
                // Within a paste, only characters and line breaks count, and CR LF is one line break.
                Some(Keystroke::Char(c)) => Keystroke::Pasted(c),
                Some(Keystroke::Enter) if !completes_crlf => Keystroke::Pasted('\n'),
                _ => continue,
            });
        }
        None
    }

    /// Decodes a character, and returns its length in bytes with the key. Invalid UTF-8 becomes the
    /// replacement character. Returns `None` if more bytes are needed.
    fn char(&self) -> Option<(usize, Option<Keystroke>)> {
        let char_bytes = match self.bytes[0] {
            0..0x80 => 1,
            0x80..0xe0 => 2,
            0xe0..0xf0 => 3,
            0xf0.. => 4,
        };
        let bytes = &self.bytes[..self.bytes.len().min(char_bytes)];
        match std::str::from_utf8(bytes) {
            Ok(text) => text.chars().next().map(|c| (char_bytes, Some(Keystroke::Char(c)))),
            Err(e) if e.error_len().is_none() && bytes.len() < char_bytes => None,
            Err(_) => Some((1, Some(Keystroke::Char(char::REPLACEMENT_CHARACTER)))),
        }
    }

    /// Decodes an escape sequence, and returns its length in bytes with its key, if it has one. Returns
    /// `None` if more bytes are needed.
    fn sequence(&mut self) -> Option<(usize, Option<Keystroke>)> {
        let second = *self.bytes.get(1)?;
        if second != b'[' && second != b'O' {
            // Terminals send Alt-B, Alt-F and Alt-Backspace as an escape followed by that key.
            let key = match second {
                b'b' => Some(Keystroke::WordLeft),
                b'f' => Some(Keystroke::WordRight),
                0x7f | 8 => Some(Keystroke::DeleteWord),
                // The escape key alone, before another one.
                _ => return Some((1, None)),
            };
            return Some((2, key));
        }
        // The sequence is `ESC [` or `ESC O`, optional parameters, and a final byte from `@` to `~`.
        let Some(final_index) = self.bytes[2..].iter().position(|byte| (0x40..=0x7e).contains(byte)) else {
            // No terminal sends so long a sequence, so treat the rest as text.
            return (self.bytes.len() > MAX_SEQUENCE_BYTES).then_some((2, None));
        };
        let parameters = &self.bytes[2..2 + final_index];
        let final_index = 2 + final_index;
        // A second parameter is a modifier such as Ctrl, as in `ESC [ 1 ; 5 C`.
        let is_modified = parameters.contains(&b';');
        let key = match (self.bytes[final_index], parameters) {
            (b'A', _) => Some(Keystroke::Up),
            (b'B', _) => Some(Keystroke::Down),
            (b'C', _) if is_modified => Some(Keystroke::WordRight),
            (b'D', _) if is_modified => Some(Keystroke::WordLeft),
            (b'C', _) => Some(Keystroke::Permission),
            (b'D', _) => Some(Keystroke::Left),
            (b'H', _) | (b'~', b"1" | b"7") => Some(Keystroke::Home),
            (b'F', _) | (b'~', b"4" | b"8") => Some(Keystroke::End),
            (b'~', b"3") => Some(Keystroke::Delete),
            // These two sequences begin and end a bracketed paste.
            (b'~', b"200") => {
                self.is_pasting = true;
                None
            }
            (b'~', b"201") => {
                self.is_pasting = false;
                None
            }
            _ => None,
        };
        Some((final_index + 1, key))
    }
}

/// Maps a control character to its key, with bindings like those of Emacs: 1 is Ctrl-A, 2 is Ctrl-B, and so
/// on.
fn control(byte: u8) -> Option<Keystroke> {
    Some(match byte {
        1 => Keystroke::Home,
        2 => Keystroke::Left,
        4 => Keystroke::EndOfInput,
        5 => Keystroke::End,
        6 => Keystroke::Permission,
        8 | 0x7f => Keystroke::Backspace,
        b'\t' => Keystroke::Tab,
        b'\r' | b'\n' => Keystroke::Enter,
        11 => Keystroke::DeleteToEnd,
        12 | 18 => Keystroke::Clear,
        14 => Keystroke::Down,
        16 => Keystroke::Up,
        21 => Keystroke::DeleteToStart,
        23 => Keystroke::DeleteWord,
        26 => Keystroke::Suspend,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(parts: &[&[u8]]) -> Vec<Keystroke> {
        let mut keys = KeyDecoder::default();
        let mut found = Vec::new();
        for part in parts {
            keys.push(part);
            found.extend(std::iter::from_fn(|| keys.next()));
        }
        found
    }

    #[test]
    fn keys_are_found_wherever_the_bytes_are_split() {
        let bytes = "é\x1b[D\x1b[1;5C\x1b[3~\x1b[999;1y\x1bb\x01👍\r".as_bytes();
        let expected = [
            Keystroke::Char('é'),
            Keystroke::Left,
            Keystroke::WordRight,
            Keystroke::Delete,
            Keystroke::WordLeft,
            Keystroke::Home,
            Keystroke::Char('👍'),
            Keystroke::Enter,
        ];
        assert_eq!(keys(&[bytes]), expected);
        for at in 1..bytes.len() {
            assert_eq!(keys(&[&bytes[..at], &bytes[at..]]), expected, "split at {at}");
        }
    }

    #[test]
    fn pasted_text_has_only_characters() {
        let pasted = "\ta\n\n\n".chars().map(Keystroke::Pasted);
        let expected: Vec<_> = pasted.chain([Keystroke::Tab, Keystroke::Enter]).collect();
        assert_eq!(keys(&[b"\x1b[200~\ta\x04\x15\x1b[A\r", b"\n\r\r\x1b[201~\t\r"]), expected);
        assert_eq!(keys(&[b"\r\ta"])[1], Keystroke::Pasted('\t'));
    }

    #[test]
    fn any_bytes_are_taken() {
        assert_eq!(keys(&[b"\xff\xc3", b"a"]).last(), Some(&Keystroke::Char('a')));
        assert_eq!(
            keys(&[&[b"\x1b[".as_slice(), &[b'1'; 100]].concat(), b"m"]).last(),
            Some(&Keystroke::Char('m'))
        );
    }
}
