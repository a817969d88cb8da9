//! Pairing codes such as `K7QD-M2XW-9HTF-4BNR`: 75 random bits and a check character, in Crockford's base32.
//!
//! The characters are the coefficients of a polynomial over GF(32), whose value at a generator is
//! [`VALID_CHECKSUM`]. Each position is weighted with a different power of the generator, so one wrong
//! character or two swapped characters change the value.

use std::{fmt, str::FromStr};

use warren_base::base64;

use crate::Room;

/// The digits of Crockford's base32.
pub(crate) const ALPHABET: &str = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
/// Number of characters in a code, without hyphens.
const LENGTH: usize = 16;
/// Number of characters between two hyphens.
pub(crate) const GROUP: usize = 4;

/// The checksum of a valid code. It is not 0, so that a row of zeros is invalid.
const VALID_CHECKSUM: u8 = 26;

/// A code that one user gives to another to pair their nodes. Each byte is the value of one character.
#[derive(Clone, PartialEq, Eq)]
pub struct Code([u8; LENGTH]);

impl Code {
    /// Creates a code from random bytes. The last character is adjusted to make the checksum valid.
    pub fn new(random: [u8; LENGTH]) -> Self {
        let mut values = random.map(|byte| byte % 32);
        values[LENGTH - 1] ^= checksum(&values) ^ VALID_CHECKSUM;
        Code(values)
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Replaces each code in a text with an ellipsis.
    pub fn hide(text: &str) -> String {
        let is_edge = |c: char| !c.is_ascii_alphanumeric() && c != '-';
        let mut hidden = String::new();
        for part in text.split_inclusive(is_edge) {
            let word = part.trim_end_matches(is_edge);
            let is_code = has_shape(word) && word.parse::<Code>().is_ok();
            hidden += if is_code { "…" } else { word };
            hidden += &part[word.len()..];
        }
        hidden
    }

    /// Whether a typed line contains a code or is a mistyped code, which would reveal nearly all of the
    /// secret.
    pub fn is_in(line: &str) -> bool {
        let line = line.trim();
        let bare = line.trim_matches(|c: char| !c.is_alphanumeric());
        // A line that is nothing but a code counts even with a wrong checksum. It must have a digit, or any
        // four words of four letters could match. Within a longer line, `hide` finds only valid codes.
        let is_only_code = has_shape(line) || (has_shape(bare) && Code::from_letters(bare).is_ok());
        let has_digit = line.contains(|c: char| c.is_ascii_digit());
        (is_only_code && has_digit) || Code::hide(line) != line
    }
}

impl Room {
    /// Derives a room name that only the holders of `key` know.
    pub fn of_key(key: &[u8; 32]) -> Self {
        Room(base64::encode_url(key).as_str().into())
    }
}

/// Whether a word looks like a code: four groups of four characters, with or without separators. Hexadecimal
/// numbers are excluded.
fn has_shape(word: &str) -> bool {
    let fits = |(at, c): (usize, char)| match at % (GROUP + 1) {
        GROUP => matches!(c, '-' | ' '),
        _ => c.is_ascii_alphanumeric(),
    };
    let is_grouped = word.len() == LENGTH + GROUP - 1 && word.char_indices().all(fits);
    let is_ungrouped = word.len() == LENGTH
        && word.chars().all(|c| c.is_ascii_alphanumeric())
        && word.contains(|c: char| c.is_ascii_digit());
    let is_non_hex_letter = |c: char| c.is_ascii_alphabetic() && !c.is_ascii_hexdigit();
    (is_grouped || is_ungrouped) && word.contains(is_non_hex_letter)
}

/// Computes the checksum by Horner's rule in GF(32), modulo x⁵ + x² + 1.
fn checksum(values: &[u8]) -> u8 {
    // The shift multiplies the sum by the generator x. If that yields an x⁵, the modulus `0b10_0101` cancels
    // it. XOR is addition in this field.
    values.iter().fold(0, |sum, value| (sum << 1) ^ ((sum >> 4) * 0b10_0101) ^ value)
}

/// The errors do not quote the text, since a mistyped code shows nearly all of the right one.
impl FromStr for Code {
    type Err = String;

    /// Accepts a code with any punctuation, or within a sentence such as `warren pair CODE`.
    fn from_str(text: &str) -> Result<Self, String> {
        let words = text.split(|c: char| !c.is_alphanumeric() && c != '-').filter(|word| has_shape(word));
        Code::from_letters(text).or_else(|why| words.flat_map(Code::from_letters).next().ok_or(why))
    }
}

impl Code {
    /// Parses all letters and digits of a text as one code. The letters that the alphabet lacks are read as
    /// the characters that they resemble.
    fn from_letters(text: &str) -> Result<Self, String> {
        let mut values = Vec::new();
        for c in text.chars().filter(|c| c.is_alphanumeric()) {
            let meant = match c.to_ascii_uppercase() {
                'O' => '0',
                'I' | 'L' => '1',
                'U' => 'V',
                c => c,
            };
            let value = ALPHABET.find(meant).ok_or_else(|| format!("no pairing code has {c:?} in it"))?;
            values.push(value as u8);
        }
        match <[u8; LENGTH]>::try_from(&values[..]) {
            Ok(values) if checksum(&values) == VALID_CHECKSUM => Ok(Code(values)),
            Ok(_) => Err("the pairing code is mistyped; compare it with the one at the other end".into()),
            Err(_) => Err(format!("a pairing code has {LENGTH} letters and digits, not {}", values.len())),
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, value) in self.0.iter().map(|value| usize::from(*value)).enumerate() {
            f.write_str(if at > 0 && at % GROUP == 0 { "-" } else { "" })?;
            f.write_str(&ALPHABET[value..=value])?;
        }
        Ok(())
    }
}

/// Omits the code, because commands are logged.
impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Code")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "K7QD-M2XW-9HTF-4BNR";

    fn codes() -> impl Iterator<Item = Code> {
        let mut random = fastrand::Rng::with_seed(43);
        (0..50).map(move |_| Code::new([(); LENGTH].map(|()| random.u8(..))))
    }

    #[test]
    fn it_is_read_as_it_was_written_and_never_logged() {
        assert_eq!(EXAMPLE.parse::<Code>().expect("valid").to_string(), EXAMPLE);
        for code in codes() {
            assert_eq!(format!("{code:?}"), "Code");
            assert_eq!(code.to_string().parse(), Ok(code));
        }
    }

    #[test]
    fn each_wrong_character_and_each_swap_is_found() {
        for Code(right) in codes() {
            for at in 0..LENGTH {
                let wrong = (0..32).map(|value| {
                    let mut wrong = right;
                    wrong[at] = value;
                    wrong
                });
                let swapped = (0..LENGTH).map(|other| {
                    let mut swapped = right;
                    swapped.swap(at, other);
                    swapped
                });
                for values in wrong.chain(swapped).filter(|values| *values != right) {
                    let why = Code(values).to_string().parse::<Code>().expect_err("it is mistyped");
                    assert!(why.contains("mistyped"), "{why}");
                }
            }
        }
    }

    #[test]
    fn case_blanks_dashes_and_look_alikes_are_forgiven() {
        let code = Code::new([0, 1, 1, 27, 10, 11, 12, 13, 0, 1, 2, 3, 4, 5, 6, 0]);
        let last = code.to_string().pop().expect("a check character");
        for typed in ["011V-ABCD-0123-456", "OIlu abcd oL23 456", " 011vabcd\u{2013}0123--45 6"] {
            assert_eq!(format!("{typed}{last}\n").parse(), Ok(code.clone()), "{typed}");
        }
    }

    #[test]
    fn an_error_says_what_is_wrong_without_the_code() {
        for (typed, part) in [
            ("K7QD-M2XW-9HTF-4BN", "not 15"),
            ("K7QD-M2XW-9HTF-4BNRR", "not 17"),
            ("K7QD-M2XW-9HTF-4BNé", "'é'"),
            ("0000-0000-0000-0000", "mistyped"),
            ("", "not 0"),
        ] {
            let why = typed.parse::<Code>().expect_err(typed);
            assert!(why.contains(part) && !why.contains("K7QD"), "{why}");
        }
    }

    #[test]
    fn a_code_is_told_from_other_text() {
        assert_eq!(Code::hide(&format!("é '{EXAMPLE}', k7qdm2xw9htf4bnr.")), "é '…', ….");
        for line in [
            EXAMPLE,
            "it is k7qd-m2xw-9htf-4bnr!",
            "K7QD M2XW 9HTF 4BNR",
            "“K7QD M2XW 9HTF 4BNR”.",
            " K7QD-M2XW-9HTF-4BNS ",
        ] {
            assert!(Code::is_in(line), "{line}");
        }
        for line in ["this will work well", "1234-5678-9012-3456", "0123456789abcdef", "éééé-éééé-é", ""]
        {
            assert!(!Code::is_in(line), "{line}");
        }
    }
}
