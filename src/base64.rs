//! base64 (RFC 4648). The crate data-encoding, which does this, is 12 kB of a minimal armv7 binary. Pure.

const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// base64 with padding (section 4).
pub(crate) fn encode(bytes: &[u8]) -> String {
    let mut text = encode_url(bytes).replace('-', "+").replace('_', "/");
    while !text.len().is_multiple_of(4) {
        text.push('=');
    }
    text
}

/// The bytes of base64 or base64url, with or without padding.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let digits = if text.len().is_multiple_of(4) { text.trim_end_matches('=') } else { text };
    // At most two of four digits are padding.
    let is_padded = text.len() - digits.len() <= 2;
    is_padded.then(|| decode_url(&digits.replace('+', "-").replace('/', "_")))?
}

/// base64url without padding (section 5).
pub(crate) fn encode_url(bytes: &[u8]) -> String {
    let mut text = String::new();
    for group in bytes.chunks(3) {
        let bits = group.iter().fold(0, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - group.len()));
        let digits = (0..=group.len()).map(|digit| DIGITS[(bits >> (18 - 6 * digit)) as usize & 63] as char);
        text.extend(digits);
    }
    text
}

/// The bytes of base64url without padding.
pub(crate) fn decode_url(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for group in text.as_bytes().chunks(4) {
        let mut bits = 0;
        for digit in group {
            bits = bits << 6 | u32::from(value_of(*digit)?);
        }
        let unused = 6 * group.len() % 8;
        // Other bits than these would make a second form of the same bytes.
        if group.len() == 1 || bits & ((1 << unused) - 1) != 0 {
            return None;
        }
        let length = 6 * group.len() / 8;
        bytes.extend_from_slice(&(bits >> unused).to_be_bytes()[4 - length..]);
    }
    Some(bytes)
}

/// The position of a digit in [`DIGITS`].
fn value_of(digit: u8) -> Option<u8> {
    Some(match digit {
        b'A'..=b'Z' => digit - b'A',
        b'a'..=b'z' => digit - b'a' + 26,
        b'0'..=b'9' => digit - b'0' + 52,
        b'-' => 62,
        b'_' => 63,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn bytes_are_encoded_as_the_rfc_does() {
        for (bytes, url, padded) in [
            ("", "", ""),
            ("f", "Zg", "Zg=="),
            ("fo", "Zm8", "Zm8="),
            ("foo", "Zm9v", "Zm9v"),
            ("foob", "Zm9vYg", "Zm9vYg=="),
            ("\u{3ff}", "z78", "z78="),
            ("~~?", "fn4_", "fn4/"),
        ] {
            assert_eq!(
                (encode_url(bytes.as_bytes()).as_str(), encode(bytes.as_bytes()).as_str()),
                (url, padded)
            );
            assert_eq!(decode_url(url).as_deref(), Some(bytes.as_bytes()));
            assert_eq!([decode(url), decode(padded)], [Some(bytes.into()), Some(bytes.into())]);
        }
        assert_eq!(["Z", "Zh", "Zg==", "+/"].map(decode_url), [None, None, None, None]);
        assert_eq!(["Z", "Zh==", "Z===", "Zg=", "Zm9v====", "é"].map(decode), [const { None }; 6]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_as_they_were_encoded(bytes: Vec<u8>) {
            prop_assert_eq!(decode_url(&encode_url(&bytes)), Some(bytes.clone()));
            prop_assert_eq!(decode(&encode(&bytes)), Some(bytes));
        }
    }
}
