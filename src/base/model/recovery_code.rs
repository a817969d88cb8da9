//! The recovery code of a private room: 35 bytes in Crockford's base32, as 14 groups of four characters.
//!
//! ```text
//!   16  the room
//!   16  the seed of the code's keys
//!   3   the beginning of the SHA-256 of all before it
//! ```
//! Pure.

use std::{fmt, str::FromStr};

use data_encoding::BASE32HEX_NOPAD;
use zeroize::Zeroizing;

use super::{
    code::{ALPHABET, GROUP},
    invitation::secret::{RoomId, Seed},
};
use crate::base::hash::sha256;

const CHECK_BYTES: usize = 3;

/// What makes any machine the owner of a room.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RecoveryCode {
    pub(crate) room: RoomId,
    pub(crate) seed: Zeroizing<Seed>,
}

/// It does not quote the text, which may be nearly all of the secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("that is no recovery code, or it is mistyped; a code has 14 groups of four letters and digits")]
pub(crate) struct RecoveryCodeError;

impl RecoveryCode {
    fn bytes(&self) -> Zeroizing<Vec<u8>> {
        let secret = Zeroizing::new([self.room, *self.seed].concat());
        Zeroizing::new([&secret, &sha256(&secret)[..CHECK_BYTES]].concat())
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

/// Without the secret: commands are logged.
impl fmt::Debug for RecoveryCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RecoveryCode")
    }
}

/// As it is copied from paper: in any case, with any separators, and with the letters that look like 0 and 1.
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

#[cfg(test)]
mod tests {
    use super::*;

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
