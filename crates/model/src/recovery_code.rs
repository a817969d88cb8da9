//! The recovery code of a private room, with which any machine can become the room's owner. This module
//! formats and parses codes, and detects them in text so that they are not sent or logged by accident.
//!
//! A code is 35 bytes in Crockford's base32, written as 14 groups of four characters:
//!
//! ```text
//!   16  the room
//!   16  the seed of the code's keys
//!   3   the beginning of the SHA-256 of all before it
//! ```

mod guard;
mod scanner;

use std::{fmt, str::FromStr};

use data_encoding::BASE32HEX_NOPAD;
use warren_base::hash::sha256_of_secret;
use zeroize::Zeroizing;

pub use self::{
    guard::{Channel, CodeGuard},
    scanner::{Head, Scanner},
};
use crate::code::{ALPHABET, GROUP};

/// Size of the checksum.
const CHECK_BYTES: usize = 3;
/// Number of groups in a written code.
const GROUPS: usize = 14;
/// Number of base32 digits in a code.
const DIGITS: usize = GROUPS * GROUP;

/// Maximum number of distinct group lengths in a code within a longer text: the usual length, that of the
/// last group, and that of a typo. The words of sentences and logs vary more in length. Without this limit,
/// one in 16 million of their passages would pass the 3-byte checksum by chance.
const GROUP_LENGTHS: u32 = 3;

/// The secret with which any machine can become the owner of a private room.
#[derive(Clone, PartialEq, Eq)]
pub struct RecoveryCode {
    /// The ID of the room.
    pub room: [u8; 16],
    /// The secret from which the code's keys are derived.
    pub seed: Zeroizing<[u8; 16]>,
}

/// The error for an invalid code. It does not quote the text, which may be nearly all of the secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("that is no recovery code, or it is mistyped; a code has 14 groups of four letters and digits")]
pub struct RecoveryCodeError;

impl RecoveryCode {
    /// Returns the first code in a text: either the whole text in any spelling that parses, or whole words
    /// within it.
    pub fn find(text: &str) -> Option<&str> {
        // A candidate is a series of whole words with exactly `DIGITS` letters and digits. `count` is the
        // number of letters and digits so far, and `at` is the byte offset. `starts` is a ring that holds
        // both values for the start of each recent word, at the index `count % DIGITS`. A code's first word
        // and the end of its last word are `DIGITS` apart, so both have the same index.
        let mut starts = [None; DIGITS];
        let mut count = 0;
        let mut at = 0;
        for word in words(text) {
            if !word.is_empty() {
                starts[count % DIGITS] = Some((count, at));
                count += word.len();
                // Look for a word that began exactly `DIGITS` letters and digits ago.
                if let Some((count_at_start, start)) = starts[count % DIGITS]
                    && count - count_at_start == DIGITS
                    && let Some((candidate, rest)) = text[start..].split_at_checked(at + word.len() - start)
                {
                    let is_whole_text = count_at_start == 0 && words(rest).all(<[u8]>::is_empty);
                    let has_shape = is_whole_text || is_grouped(candidate);
                    // Skip candidates with only hexadecimal digits: a program may send millions of numbers
                    // or hashes, of which one would pass the checksum.
                    let is_non_hex_letter =
                        |byte: u8| byte.is_ascii_alphabetic() && !byte.is_ascii_hexdigit();
                    if has_shape
                        && candidate.bytes().any(is_non_hex_letter)
                        && candidate.parse::<Self>().is_ok()
                    {
                        return Some(candidate);
                    }
                }
            }
            at += word.len() + 1;
        }
        None
    }

    /// Whether a typed line contains a code or a mistyped code, which would reveal nearly all of the secret.
    pub fn is_in(line: &str) -> bool {
        // A mistyped code fails the checksum, so it is recognised by its shape: at most two groups too long,
        // with at least 11 groups of four, one of which has both a digit and a letter after F.
        let resembles_code = |text: &str| {
            let groups = || text.split(['-', ' ']).filter(|group| group.len() == GROUP);
            let is_mixed = |group: &str| {
                group.contains(|c: char| c.is_ascii_digit())
                    && group.contains(|c: char| c.is_ascii_alphabetic() && !c.is_ascii_hexdigit())
            };
            text.len() <= (GROUPS + 2) * (GROUP + 1)
                && groups().count() >= GROUPS - 3
                && groups().any(is_mixed)
        };
        Self::find(line).is_some() || resembles_code(line) || line.split(' ').any(resembles_code)
    }

    /// Replaces each code in a text with an ellipsis.
    pub fn hide(mut text: String) -> String {
        while let Some(code) = Self::find(&text) {
            text = text.replace(code, "…");
        }
        text
    }

    /// Returns the 35 bytes of the code, including the checksum.
    fn bytes(&self) -> Zeroizing<Vec<u8>> {
        let secret = Zeroizing::new([self.room, *self.seed].concat());
        Zeroizing::new([&secret, &sha256_of_secret(&secret)[..CHECK_BYTES]].concat())
    }
}

impl fmt::Display for RecoveryCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, digit) in BASE32HEX_NOPAD.encode(&self.bytes()).chars().enumerate() {
            let value = digit.to_digit(32).ok_or(fmt::Error)? as usize;
            f.write_str(if at > 0 && at % GROUP == 0 { "-" } else { "" })?;
            f.write_str(&ALPHABET[value..=value])?;
        }
        Ok(())
    }
}

/// Omits the secret, because commands are logged.
impl fmt::Debug for RecoveryCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RecoveryCode")
    }
}

/// Accepts a code as copied from paper: in any case, with any separators, and with O, I and L for 0 and 1.
impl FromStr for RecoveryCode {
    type Err = RecoveryCodeError;

    fn from_str(text: &str) -> Result<Self, RecoveryCodeError> {
        let digit = |c: char| {
            let value = match c.to_ascii_uppercase() {
                'O' => 0,
                'I' | 'L' => 1,
                c => ALPHABET.find(c)?,
            };
            Some(char::from_digit(value as u32, 32)?.to_ascii_uppercase())
        };
        let parse = || {
            let digits: String =
                text.chars().filter(char::is_ascii_alphanumeric).map(digit).collect::<Option<_>>()?;
            let bytes = Zeroizing::new(BASE32HEX_NOPAD.decode(digits.as_bytes()).ok()?);
            let (room, rest) = bytes.split_first_chunk()?;
            Some(RecoveryCode { room: *room, seed: Zeroizing::new(*rest.first_chunk()?) })
                .filter(|code| code.bytes() == bytes)
        };
        parse().ok_or(RecoveryCodeError)
    }
}

/// Splits a text at each byte that is not an ASCII letter or digit. Adjacent separators yield empty words.
fn words(text: &str) -> impl Iterator<Item = &[u8]> {
    text.as_bytes().split(|byte| !byte.is_ascii_alphanumeric())
}

/// Whether the words of a text with [`DIGITS`] letters and digits are as regular as the groups of a code.
fn is_grouped(text: &str) -> bool {
    // A bit set: bit `n` is set if a word has `n` characters.
    let lengths = words(text).filter(|word| !word.is_empty()).fold(0u64, |set, word| set | 1 << word.len());
    lengths.count_ones() <= GROUP_LENGTHS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_that_parses_is_found() {
        let mut rng = fastrand::Rng::with_seed(1);
        for group in 1..=DIGITS {
            let [room, seed] = [rng.u128(..), rng.u128(..)].map(u128::to_be_bytes);
            let code = RecoveryCode { room, seed: seed.into() };
            let row = code.to_string().replace('-', "").to_lowercase().replace('0', "O");
            let (mut ragged, mut grouped) = (String::new(), "the code: ".to_owned());
            for (at, digit) in row.chars().enumerate() {
                let separator = ["-", " ", ".", "\r\n", " – ", "_"][rng.usize(..6)];
                ragged += &format!("{}{digit}", if rng.u8(..4) == 0 { separator } else { "" });
                grouped += &format!("{}{digit}", if at % group == 0 { separator } else { "" });
            }
            for text in [ragged, grouped + ", keep it"] {
                assert_eq!(RecoveryCode::find(&text).map(str::parse), Some(Ok(code.clone())), "{text}");
            }
        }
    }

    #[test]
    fn a_code_is_found_among_other_words() {
        let code = RecoveryCode { room: [1; 16], seed: [200; 16].into() }.to_string();
        for spelled in [code.clone(), code.replace('-', ""), code.to_lowercase().replace('-', " – ")] {
            assert_eq!(RecoveryCode::hide(format!("ä code {spelled} here, {spelled}")), "ä code … here, …");
        }
        assert!(RecoveryCode::is_in(&format!("/msg bob it may have been {}", &code[1..])));
        assert!(!RecoveryCode::is_in(&"word ".repeat(14)) && !RecoveryCode::is_in(&"0a1f ".repeat(14)));
    }

    #[test]
    fn a_code_is_read_as_people_copy_it_and_a_slip_is_refused() {
        let code = RecoveryCode { room: [1; 16], seed: [200; 16].into() };
        let text = code.to_string();
        assert_eq!(text.split('-').map(str::len).collect::<Vec<_>>(), [4; 14]);
        let copied = format!(
            "\u{feff}{}\r\n",
            text.to_lowercase().replace('-', " ").replace('0', "o").replace('1', "l")
        );
        assert_eq!(copied.parse(), Ok(code));
        for wrong in [&text[1..], &text.replacen('0', "2", 1), &format!("{text}-0000-0000"), ""] {
            assert_eq!(wrong.parse::<RecoveryCode>(), Err(RecoveryCodeError));
        }
    }
}
