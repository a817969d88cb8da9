//! What multiaddr and the stand-in for multibase use of `data-encoding`: the encodings of RFC 4648, without padding.
//!
//! The original unrolls a loop for each width of digit and each order of bits, and has 513 bytes of tables for each
//! alphabet. Addresses are short, so one loop that searches the alphabet is fast enough.

#![forbid(unsafe_code)]

/// RFC 4648, section 6. multiaddr encodes only multiples of five bytes with it, which have no padding.
pub const BASE32: Encoding = Encoding(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567");

/// An alphabet of 2, 4, 8, 16, 32 or 64 digits.
#[derive(Clone, Copy, Debug)]
pub struct Encoding(pub &'static [u8]);

/// A text is not what the encoding makes of any bytes.
#[derive(Debug, PartialEq, Eq)]
pub struct DecodeError;

impl Encoding {
    pub fn encode(&self, bytes: &[u8]) -> String {
        let (width, mut text) = (self.width(), String::new());
        let mut push = |digit: usize| text.push(self.0[digit & (self.0.len() - 1)].into());
        let (mut bits, mut count) = (0, 0);
        for byte in bytes {
            (bits, count) = (bits << 8 | usize::from(*byte), count + 8);
            while count >= width {
                count -= width;
                push(bits >> count);
            }
        }
        if count > 0 {
            push(bits << (width - count));
        }
        text
    }

    pub fn decode(&self, text: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let (width, mut bytes) = (self.width(), Vec::new());
        let (mut bits, mut count) = (0, 0);
        for digit in text {
            let value = self.0.iter().position(|other| other == digit).ok_or(DecodeError)?;
            (bits, count) = (bits << width | value, count + width);
            if count >= 8 {
                count -= 8;
                bytes.push((bits >> count) as u8);
            }
        }
        // A digit too many, or other bits at the end, would be a second form of the same bytes.
        (count < width && bits & ((1 << count) - 1) == 0).then_some(bytes).ok_or(DecodeError)
    }

    /// The bytes in so many digits, if those end at the end of a byte.
    pub fn decode_len(&self, digits: usize) -> Result<usize, DecodeError> {
        let bits = digits * self.width();
        bits.is_multiple_of(8).then_some(bits / 8).ok_or(DecodeError)
    }

    /// Decodes a text that fills `output` exactly, and returns its length.
    pub fn decode_mut(&self, text: &[u8], output: &mut [u8]) -> Result<usize, DecodeError> {
        let bytes = self.decode(text).ok().filter(|bytes| bytes.len() == output.len()).ok_or(DecodeError)?;
        output.copy_from_slice(&bytes);
        Ok(bytes.len())
    }

    /// Bits of a digit.
    fn width(&self) -> usize {
        self.0.len().trailing_zeros() as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 4648, section 10.
    #[test]
    fn base32_is_that_of_the_rfc() {
        for (length, text) in
            ["", "MY", "MZXQ", "MZXW6", "MZXW6YQ", "MZXW6YTB", "MZXW6YTBOI"].iter().enumerate()
        {
            assert_eq!(BASE32.encode(&b"foobar"[..length]), *text);
            assert_eq!(BASE32.decode(text.as_bytes()).as_deref(), Ok(&b"foobar"[..length]));
        }
    }

    #[test]
    fn bytes_have_one_form() {
        for wrong in ["M", "MZ", "MYA", "my", "MY======", "M1"] {
            assert_eq!(BASE32.decode(wrong.as_bytes()), Err(DecodeError), "{wrong}");
        }
    }

    #[test]
    fn the_output_must_fit() {
        let mut output = [0; 5];
        assert_eq!([BASE32.decode_len(8), BASE32.decode_len(7)], [Ok(5), Err(DecodeError)]);
        assert_eq!((BASE32.decode_mut(b"MZXW6YTB", &mut output), &output), (Ok(5), b"fooba"));
        assert_eq!(BASE32.decode_mut(b"MZXW6", &mut output), Err(DecodeError));
    }
}
