//! What multiaddr uses of `multibase`: it writes four bases, and reads a certificate's hash in the base that its first
//! character names. Of the registered bases, 45 and that of emoji are left out.

#![forbid(unsafe_code)]

use std::fmt;

use data_encoding::Encoding;

const DIGITS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
const BASE32: Encoding = Encoding(b"abcdefghijklmnopqrstuvwxyz234567");
const BASE32_Z: Encoding = Encoding(b"ybndrfg8ejkmcpqxot1uwisza345h769");
const BASE58_FLICKR: &[u8] = b"123456789abcdefghijkmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ";
const BASE64: Encoding = Encoding(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/");
const BASE64_URL: Encoding = Encoding(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_");

/// The bases that are written, each with the character that names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Base {
    Base32Lower = b'b',
    Base58Btc = b'z',
    Base64 = b'm',
    Base64Url = b'u',
}

/// A text is not of its base, or names none.
#[derive(Debug, PartialEq, Eq)]
pub struct Error;

impl Base {
    /// Without the character that names the base.
    pub fn encode(self, bytes: impl AsRef<[u8]>) -> String {
        self.write(bytes.as_ref())
    }

    pub fn decode(self, text: impl AsRef<str>) -> Result<Vec<u8>, Error> {
        read(self as u8, text.as_ref()).ok_or(Error)
    }

    fn write(self, bytes: &[u8]) -> String {
        match self {
            Base::Base32Lower => BASE32.encode(bytes),
            Base::Base58Btc => bs58::encode(bytes).into_string(),
            Base::Base64 => BASE64.encode(bytes),
            Base::Base64Url => BASE64_URL.encode(bytes),
        }
    }
}

/// With the character that names the base.
pub fn encode(base: Base, bytes: impl AsRef<[u8]>) -> String {
    let mut text = base.encode(bytes);
    text.insert(0, (base as u8).into());
    text
}

/// The character that names the base, and the bytes.
pub fn decode(text: &str) -> Result<(char, Vec<u8>), Error> {
    let (name, digits) = text.split_at_checked(1).ok_or(Error)?;
    let name = name.as_bytes()[0];
    Ok((name.into(), read(name, digits).ok_or(Error)?))
}

fn read(name: u8, text: &str) -> Option<Vec<u8>> {
    let is_padded = matches!(name, b'c' | b'C' | b't' | b'T' | b'M' | b'U');
    let text = if is_padded { text.trim_end_matches('=') } else { text }.as_bytes();
    let lower = text.to_ascii_lowercase();
    let (encoding, text) = match name {
        b'0' => (Encoding(&DIGITS[..2]), text),
        b'7' => (Encoding(&DIGITS[..8]), text),
        b'f' | b'F' => (Encoding(&DIGITS[..16]), &lower[..]),
        b'v' | b'V' | b't' | b'T' => (Encoding(&DIGITS[..32]), &lower[..]),
        b'b' | b'B' | b'c' | b'C' => (BASE32, &lower[..]),
        b'h' => (BASE32_Z, text),
        b'm' | b'M' => (BASE64, text),
        b'u' | b'U' => (BASE64_URL, text),
        b'9' => return number(&DIGITS[..10], text),
        b'k' | b'K' => return number(DIGITS, &lower),
        b'Z' => return number(BASE58_FLICKR, text),
        b'z' => return bs58::decode(text).into_vec().ok(),
        _ => return None,
    };
    encoding.decode(text).ok()
}

/// The bytes of one big-endian number, after a zero byte for each leading zero.
fn number(alphabet: &[u8], text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for digit in text {
        let mut carry = alphabet.iter().position(|other| other == digit)?;
        for byte in &mut bytes {
            carry += usize::from(*byte) * alphabet.len();
            (*byte, carry) = (carry as u8, carry >> 8);
        }
        if carry > 0 {
            bytes.push(carry as u8);
        }
    }
    bytes.resize(bytes.len() + text.iter().take_while(|digit| **digit == alphabet[0]).count(), 0);
    bytes.reverse();
    Some(bytes)
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Invalid base string")
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: &[u8] = b"\0\xfb\xff\xbewarren";

    #[test]
    fn every_base_is_read() {
        for text in [
            "000000000111110111111111110111110011101110110000101110010011100100110010101101110",
            "7001757775747354134471145334",
            "904648561060486759736686",
            "f00fbffbe77617272656e",
            "F00FBFFBE77617272656E",
            "bad577ptxmfzhezlo",
            "CAD577PTXMFZHEZLO",
            "v03tvvfjnc5p74pbe",
            "T03TVVFJNC5P74PBE",
            "hyd799xuzcf38r3mq",
            "k0r91l5ktv2fssby",
            "K0R91L5KTV2FSSBY",
            "z14D3RjCb2Fyojs",
            "Z14d3qJcA2fYNJS",
            "mAPv/vndhcnJlbg",
            "MAPv/vndhcnJlbg==",
            "uAPv_vndhcnJlbg",
            "UAPv_vndhcnJlbg==",
        ] {
            assert_eq!(decode(text).map(|(_, bytes)| bytes).as_deref(), Ok(BYTES), "{text}");
        }
    }

    #[test]
    fn four_bases_are_written() {
        let written = [Base::Base32Lower, Base::Base58Btc, Base::Base64, Base::Base64Url].map(|base| {
            assert_eq!(base.decode(base.encode(BYTES)).as_deref(), Ok(BYTES));
            encode(base, BYTES)
        });
        assert_eq!(written, ["bad577ptxmfzhezlo", "z14D3RjCb2Fyojs", "mAPv/vndhcnJlbg", "uAPv_vndhcnJlbg"]);
    }

    #[test]
    fn other_texts_are_refused() {
        for wrong in ["", "é", "x00", "f0", "z0", "u+w", "m-w", "uAA==", "9a"] {
            assert_eq!(decode(wrong), Err(Error), "{wrong}");
        }
    }
}
