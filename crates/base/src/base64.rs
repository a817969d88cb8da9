//! Encodes and decodes the two forms of base64 (RFC 4648) that warren uses.

use data_encoding::{BASE64, BASE64_NOPAD, BASE64URL_NOPAD};

/// Encodes as base64 with padding (section 4).
pub fn encode(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

/// Decodes base64 or base64url, with or without padding.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    let digits = if text.len().is_multiple_of(4) { text.trim_end_matches('=') } else { text };
    // Padding is at most two `=`. A text without any passes this test, too.
    if text.len() - digits.len() > 2 {
        return None;
    }
    // Large payloads come in the standard alphabet, and translating it would take longer than decoding it.
    let standard = BASE64_NOPAD.decode(digits.as_bytes()).ok();
    standard.or_else(|| decode_url(&digits.replace('+', "-").replace('/', "_")))
}

/// Encodes as base64url without padding (section 5).
pub fn encode_url(bytes: &[u8]) -> String {
    BASE64URL_NOPAD.encode(bytes)
}

/// Decodes base64url without padding.
pub fn decode_url(text: &str) -> Option<Vec<u8>> {
    BASE64URL_NOPAD.decode(text.as_bytes()).ok()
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

    #[test]
    fn the_alphabets_may_be_mixed_but_padding_comes_last() {
        assert_eq!(["+/+/", "-_-_", "+_-/"].map(decode), [(); 3].map(|()| Some(vec![0xfb, 0xff, 0xbf])));
        assert_eq!(decode("Zg==Zg=="), None);
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_as_they_were_encoded(bytes: Vec<u8>) {
            prop_assert_eq!(decode_url(&encode_url(&bytes)), Some(bytes.clone()));
            prop_assert_eq!(decode(&encode(&bytes)), Some(bytes));
        }
    }
}
