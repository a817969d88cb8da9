//! A fast search for special bytes in a text. It tests eight bytes at a time in a `u64`, because the compiler
//! does not vectorize loops when it optimizes for size.

/// Returns the number of bytes before the first special byte. A byte is special if it is below 0x20 or equals
/// `a`, `b` or `c`. If `is_word` is set, spaces and non-ASCII bytes are special too.
pub fn plain_length(bytes: &[u8], [a, b, c]: [u8; 3], is_word: bool) -> usize {
    // 0x0101…01: multiplying a byte by it repeats that byte in all eight positions.
    const EACH_BYTE: u64 = u64::MAX / 255;
    let a = EACH_BYTE * u64::from(a);
    let b = EACH_BYTE * u64::from(b);
    let c = EACH_BYTE * u64::from(c);
    let mut rest = bytes;
    // With `is_word`, this mask lets a byte's own high bit mark it as special: the byte is not ASCII.
    let non_ascii_mask = if is_word { u64::MAX } else { 0 };
    let first_plain_byte = if is_word { 0x21 } else { 0x20 };
    loop {
        // `chunk` is the next eight bytes. If fewer are left, it is padded with zeros, which are special and
        // so end the search.
        let (chunk, later) = match rest.split_first_chunk() {
            Some((chunk, later)) => (u64::from_le_bytes(*chunk), later),
            None => (rest.iter().rfold(0, |chunk, byte| chunk << 8 | u64::from(*byte)), rest),
        };
        // Sets the high bit of the first byte that is below `bound`, and of no earlier byte.
        let below = |chunk: u64, bound: u64| chunk.wrapping_sub(EACH_BYTE * bound) & !chunk;
        // `chunk ^ a` has a zero byte wherever a byte equals `a`.
        let flags = below(chunk, first_plain_byte)
            | below(chunk ^ a, 1)
            | below(chunk ^ b, 1)
            | below(chunk ^ c, 1)
            | (chunk & non_ascii_mask);
        // Only the high bit of each byte of `flags` counts.
        let special_bytes = flags & (EACH_BYTE << 7);
        if special_bytes != 0 {
            return bytes.len() - rest.len() + special_bytes.trailing_zeros() as usize / 8;
        }
        rest = later;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_finds_what_a_loop_finds(start in "[!-~]{0,20}", end: Vec<u8>, stops: [u8; 3], is_word: bool) {
            let bytes = [start.as_bytes(), &end].concat();
            let is_plain = |byte: &&u8| **byte >= b' ' && !stops.contains(byte) && ((b'!'..0x80).contains(*byte) || !is_word);
            prop_assert_eq!(super::plain_length(&bytes, stops, is_word), bytes.iter().take_while(is_plain).count());
        }
    }
}
