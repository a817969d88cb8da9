//! Bencoding (BEP 3). The reader neither allocates nor recurses.
//!
//! A string is `4:spam`, and an integer is `i42e`. A list is `l`, its values and `e`. A dictionary is `d`,
//! its keys and values in turn, and `e`.

/// The bytes of one encoded value. The default is empty and represents a missing value.
#[derive(Clone, Copy, Default)]
pub(super) struct Value<'a>(pub(super) &'a [u8]);

impl<'a> Value<'a> {
    /// The value of a key, if this is a dictionary that has it.
    pub(super) fn get(self, key: &str) -> Value<'a> {
        let mut rest = self.0.strip_prefix(b"d").unwrap_or_default();
        while let Some((name, remainder)) = split_string(rest)
            && let Some((value, remainder)) = split(remainder)
        {
            if name == key.as_bytes() {
                return value;
            }
            rest = remainder;
        }
        Value::default()
    }

    pub(super) fn string(self) -> Option<&'a [u8]> {
        split_string(self.0).map(|(string, _)| string)
    }

    /// Returns the value if it is a non-negative integer.
    pub(super) fn number(self) -> Option<i64> {
        split_number(self.0.strip_prefix(b"i")?, b'e').map(|(number, _)| number)
    }
}

/// Splits `bytes` into the first value and the rest.
pub(super) fn split(bytes: &[u8]) -> Option<(Value<'_>, &[u8])> {
    let mut rest = bytes;
    let mut depth = 0_usize;
    loop {
        rest = match rest {
            [b'd' | b'l', rest @ ..] => {
                depth += 1;
                rest
            }
            [b'e', rest @ ..] => {
                depth = depth.checked_sub(1)?;
                rest
            }
            [b'i', b'-', rest @ ..] | [b'i', rest @ ..] => split_number(rest, b'e')?.1,
            _ => split_string(rest)?.1,
        };
        if depth == 0 {
            return Some((Value(&bytes[..bytes.len() - rest.len()]), rest));
        }
    }
}

/// Appends `literal` as it is, such as the encoded key `1:v`, and then encodes `string`.
pub(super) fn put_string(out: &mut Vec<u8>, literal: &str, string: &[u8]) {
    out.extend_from_slice(format!("{literal}{}:", string.len()).as_bytes());
    out.extend_from_slice(string);
}

/// Appends the key `seq` and its value.
pub(super) fn put_seq(out: &mut Vec<u8>, seq: i64) {
    out.extend_from_slice(format!("3:seqi{seq}e").as_bytes());
}

fn split_string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = split_number(bytes, b':')?;
    rest.split_at_checked(len.try_into().ok()?)
}

/// Parses a decimal number terminated by `end`, and returns it with the bytes after `end`.
fn split_number(bytes: &[u8], end: u8) -> Option<(i64, &[u8])> {
    let mut number = 0_i64;
    for (at, byte) in bytes.iter().enumerate() {
        match byte {
            b'0'..=b'9' => number = number.checked_mul(10)?.checked_add((byte - b'0').into())?,
            _ => return (*byte == end && at > 0).then(|| (number, &bytes[at + 1..])),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_behind_nested_values() {
        let (value, rest) = split(b"d1:ald1:bi-1eee1:bi42e1:c0:ex").expect("a dictionary");
        assert_eq!(rest, b"x");
        assert_eq!(value.get("b").number(), Some(42));
        assert_eq!(value.get("c").string(), Some(&b""[..]));
        assert_eq!((value.get("b").string(), value.get("d").number()), (None, None));
    }

    #[test]
    fn malformed_values_are_refused() {
        let deep = "l".repeat(100_000);
        for text in ["", "e", "d", "ie", "i1", "i-e", "2:a", ":", "-1:a", "x", "i9223372036854775808e", &deep]
        {
            assert!(split(text.as_bytes()).is_none(), "{text}");
        }
    }
}
