//! Finds the recovery codes of private rooms in a stream of text, however it is split into lines and chunks.
//!
//! A code has 56 digits of Crockford's base32, which may be numerals or letters, in groups of four. A
//! *passage* is any 56 consecutive digits of the stream.
//!
//! A code begins with the ID of its room. So the code of a known room is found by its [`Head`], in any
//! spelling and before its secret part begins. Other data matches a given head at one position in 2^60.
//!
//! Any other code is found by its checksum, which one in 2^24 passages matches by chance. A pipe of 100,000
//! lines a second would hit that in three minutes, so the checksum counts only for [passages that look like a
//! code](Scanner::is_candidate).
//!
//! For speed, the scanner keeps facts about the latest 64 digits in bit masks, which shift left by one for
//! each new digit. After `AB-CDE`, for example, `word_starts` is `0b10100`: bit 0 is `E`, and the bits of `A`
//! and `C` are set. A passage consists of whole words if the bit of its first digit is set when a word ends.

use zeroize::Zeroizing;

use super::{ALPHABET, DIGITS, GROUP, GROUP_LENGTHS, RecoveryCode};

/// Number of digits in a [`Head`]: as many as fit into 64 bits.
const HEAD_DIGITS: usize = 12;

/// Minimum number of letters after F in a candidate, a passage whose checksum is tested. A code has 28 on
/// average, and one in 7 million has fewer than this. Numbers and hashes have none.
const MIN_NON_HEX_LETTERS: u32 = 10;

/// Minimum number of distinct digits in a candidate. A code has 27 on average, and one in 7 million has fewer
/// than this.
const MIN_DISTINCT_DIGITS: u32 = 18;

/// In a candidate whose words differ in length, at least one in this many pairs of adjacent digits must be
/// mixed: a letter and a numeral. In a code every third pair is, whereas logs keep words and numbers apart.
const PAIRS_PER_MIXED: usize = 16;

/// Length from which a word may be base32 or base64. People copy a code in shorter groups, or as it is
/// written.
const ENCODED_WORD_CHARS: usize = 2 * GROUP;

/// Size of the ring buffer: a code's length, rounded up to the width of the bit masks in `Scanner`.
const RING: usize = u64::BITS as usize;

/// The bit of a mask that stands for the first digit of the latest passage. So `mask % (2 * FIRST_DIGIT_BIT)`
/// keeps only the bits of that passage.
const FIRST_DIGIT_BIT: u64 = 1 << (DIGITS - 1);

/// The entry in [`VALUES`] for a byte that may separate the groups of a code. Digits have lower values.
const SEPARATOR: u8 = 32;

/// The entry for a byte that cannot occur within a code: the letter U, or a control character of binary data.
const BARRIER: u8 = 33;

/// The entry for a newline.
const LINE_END: u8 = 34;

/// Maps each byte to its value as a digit, or to its class. NUL is a separator, since `warren recover` also
/// accepts a code in UTF-16, which has a NUL next to each digit.
static VALUES: [u8; 256] = {
    let mut values = [SEPARATOR; 256];
    let mut at = 0;
    while at < ALPHABET.len() {
        values[ALPHABET.as_bytes()[at] as usize] = at as u8;
        at += 1;
    }
    at = 0;
    while at < values.len() {
        values[at] = match (at as u8).to_ascii_uppercase() {
            b'O' => 0,
            b'I' | b'L' => 1,
            b'U' | 1..=8 | 14..=31 => BARRIER,
            b'\n' => LINE_END,
            upper => values[upper as usize],
        };
        at += 1;
    }
    values
};

/// The first digits of a code, which are the same for all codes of one room.
#[derive(Clone, Copy, PartialEq)]
pub struct Head(u64);

/// A sliding window over the digits of a stream. In each bit mask, bit 0 represents the latest digit.
pub struct Scanner {
    /// The latest digits as they were written, each at its position modulo the size.
    ring: Zeroizing<[u8; RING]>,
    /// How many digits the stream has had.
    position: u64,
    /// The values of the latest digits, with five bits each.
    latest_values: u64,
    /// Mask of the digits since the last barrier that begin a word.
    word_starts: u64,
    /// Mask of the digits since the last barrier that begin a line.
    line_starts: u64,
    /// Mask of the digits that are letters after F.
    non_hex_letters: u64,
    /// Whether the latest byte was a digit or the letter U, so that the next digit does not begin a word.
    is_in_word: bool,
    /// Whether the current line already has a digit or the letter U.
    is_in_line: bool,
}

/// Whether the latest digits, whose `values` are given, may be a head. `head_filter` is a bit set of the
/// heads' lowest six bits, and rules out most positions without a search.
#[inline(always)]
fn may_end_head(head_filter: u64, values: u64) -> bool {
    (head_filter >> (values % 64)) & 1 != 0
}

impl Head {
    /// Returns the head of the codes of the room with this ID.
    pub fn of(room: &[u8; 16]) -> Self {
        Head((u128::from_be_bytes(*room) >> (128 - 5 * HEAD_DIGITS)) as u64)
    }
}

impl Default for Scanner {
    fn default() -> Self {
        Scanner {
            ring: Zeroizing::new([0; RING]),
            position: 0,
            latest_values: 0,
            word_starts: 0,
            line_starts: 0,
            non_hex_letters: 0,
            is_in_word: false,
            is_in_line: false,
        }
    }
}

impl Scanner {
    /// Returns the number of digits read so far.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Scans the next bytes, and returns the position at which each detected code ends or will end. A code at
    /// the very end of `bytes` may be detected only with the next separator.
    pub fn feed(&mut self, bytes: &[u8], heads: &[Head]) -> Vec<u64> {
        let mut code_ends = Vec::new();
        // Bit `n` is set if the lowest six bits of some head have the value `n`.
        let head_filter = heads.iter().fold(0u64, |set, head| set | 1 << (head.0 % 64));
        let mut at = 0;
        while at < bytes.len() {
            let byte = bytes[at];
            let value = VALUES[bytes[at] as usize];
            if value < SEPARATOR {
                at += self.read_digits(&bytes[at..], head_filter);
                if may_end_head(head_filter, self.latest_values) && heads.contains(&Head(self.latest_values))
                {
                    code_ends.push(self.position + (DIGITS - HEAD_DIGITS) as u64);
                }
                continue;
            }
            at += 1;
            // U is no digit, but as a letter it does not end a word.
            let is_letter_u = matches!(byte, b'U' | b'u');
            let passage_begins_word = self.word_starts & FIRST_DIGIT_BIT != 0;
            if passage_begins_word && !is_letter_u {
                let passage_begins_line = self.line_starts & FIRST_DIGIT_BIT != 0;
                let fills_lines = passage_begins_line && value == LINE_END && self.is_in_line;
                let passage_ends_here = self.is_in_word || fills_lines;
                if passage_ends_here && self.is_candidate(fills_lines) && self.has_checksum() {
                    code_ends.push(self.position);
                }
            }
            if value == BARRIER {
                self.word_starts = 0;
                self.line_starts = 0;
            }
            self.is_in_word = is_letter_u;
            self.is_in_line = is_letter_u || (self.is_in_line && value != LINE_END);
            // Only the first of several separators ends a word.
            while !is_letter_u && at < bytes.len() && VALUES[bytes[at] as usize] == SEPARATOR {
                at += 1;
            }
        }
        code_ends
    }

    /// Consumes the leading digits of `bytes`, at most a code's length, and returns their number. It stops
    /// where a head may end according to `head_filter`. This is the hot loop for piped input.
    fn read_digits(&mut self, bytes: &[u8], head_filter: u64) -> usize {
        let ring = &mut *self.ring;
        let mut values = self.latest_values;
        let mut non_hex = self.non_hex_letters;
        let mut count = 0;
        let first = self.position as usize % RING;
        let bytes = bytes.get(..DIGITS).unwrap_or(bytes);
        while count < bytes.len() && VALUES[bytes[count] as usize] < SEPARATOR {
            let value = u64::from(VALUES[bytes[count] as usize]);
            ring[(first + count) % RING] = bytes[count];
            values = values << 5 | value;
            // `value >> 4` is 1 for the values 16 to 31, which are the letters after F.
            non_hex = non_hex << 1 | value >> 4;
            count += 1;
            if may_end_head(head_filter, values) {
                break;
            }
        }
        self.latest_values = values % (1 << (5 * HEAD_DIGITS));
        self.non_hex_letters = non_hex;
        self.position += count as u64;
        // Only the first of these digits can begin a word or a line.
        self.word_starts = (self.word_starts << 1 | u64::from(!self.is_in_word)) << (count - 1);
        self.line_starts = (self.line_starts << 1 | u64::from(!self.is_in_line)) << (count - 1);
        self.is_in_word = true;
        self.is_in_line = true;
        count
    }

    /// Whether the latest digits, which are whole words, are grouped like a code and look as random as one.
    /// `fills_lines` means that their lines contain nothing else, in which case `warren recover` accepts any
    /// grouping.
    fn is_candidate(&self, fills_lines: bool) -> bool {
        if (self.non_hex_letters % (2 * FIRST_DIGIT_BIT)).count_ones() < MIN_NON_HEX_LETTERS {
            return false;
        }
        let mut starts = self.word_starts % (2 * FIRST_DIGIT_BIT);
        // A bit set of the lengths of the passage's words.
        let mut lengths = 0u64;
        while starts != 0 {
            let length = starts.trailing_zeros() + 1;
            starts >>= length;
            lengths |= 1 << length;
        }
        // Reject words of many different lengths, unless none is longer than a group: line breaks may cut the
        // usual groups anywhere.
        let has_many_lengths = lengths.count_ones() > GROUP_LENGTHS;
        let has_word_longer_than_group = lengths >> (GROUP + 1) != 0;
        if !fills_lines && has_many_lengths && has_word_longer_than_group {
            return false;
        }
        let passage = self.passage();
        // A bit set of the digits' values.
        let mut seen_values = 0u32;
        // The pairs of adjacent digits within words: all, those of a letter and a numeral, and those of a
        // small letter and then a capital.
        let mut pairs = 0;
        let mut mixed_pairs = 0;
        let mut case_changes = 0;
        for (at, &byte) in passage.iter().enumerate() {
            let value = VALUES[usize::from(byte)];
            seen_values |= 1 << value;
            let begins_word = self.word_starts & (FIRST_DIGIT_BIT >> at) != 0;
            if begins_word {
                continue;
            }
            let previous = passage[at - 1];
            pairs += 1;
            mixed_pairs += usize::from(previous.is_ascii_digit() != byte.is_ascii_digit());
            // People write O, I and L for 0 and 1 in either case, so pairs with those values do not count.
            let has_reliable_case = value.min(VALUES[usize::from(previous)]) > 1;
            let is_case_change = previous.is_ascii_lowercase() && byte.is_ascii_uppercase();
            case_changes += usize::from(has_reliable_case && is_case_change);
        }

        let is_varied = seen_values.count_ones() >= MIN_DISTINCT_DIGITS;
        let has_equal_groups = lengths.count_ones() == 1;
        let is_mixed = mixed_pairs >= pairs / PAIRS_PER_MIXED;
        let looks_random = is_varied && (has_equal_groups || is_mixed);
        if !looks_random || !passage.iter().any(u8::is_ascii_digit) {
            return false;
        }
        let has_long_word = lengths >> ENCODED_WORD_CHARS != 0;
        if !has_long_word {
            return true;
        }
        // Base64 mixes the cases. The base32 of RFC 4648 lacks 0, 1, 8 and 9, and has I, L and O, which a
        // code as warren writes it lacks.
        let has_any = |set: &[u8]| passage.iter().any(|byte| set.contains(byte));
        let looks_like_base64 = case_changes > 1;
        let looks_like_base32 = !has_any(b"0189") && has_any(b"ILOilo");
        !looks_like_base64 && !looks_like_base32
    }

    fn has_checksum(&self) -> bool {
        str::from_utf8(&*self.passage()).is_ok_and(|text| text.parse::<RecoveryCode>().is_ok())
    }

    /// Returns the latest [`DIGITS`] digits as they were written.
    fn passage(&self) -> Zeroizing<[u8; DIGITS]> {
        let first = (self.position as usize).wrapping_sub(DIGITS) % RING;
        Zeroizing::new(std::array::from_fn(|at| self.ring[(first + at) % RING]))
    }
}

#[cfg(test)]
mod tests {
    use data_encoding::{BASE32, BASE64, HEXLOWER};
    use fastrand::Rng;

    use super::*;

    fn random(rng: &mut Rng, length: usize) -> Vec<u8> {
        std::iter::repeat_with(|| rng.u8(..)).take(length).collect()
    }

    fn code(rng: &mut Rng) -> RecoveryCode {
        RecoveryCode { room: rng.u128(..).to_be_bytes(), seed: rng.u128(..).to_be_bytes().into() }
    }

    /// How many passages in 10,000 lines get as far as the checksum.
    fn candidates(line: impl Fn(&mut Rng) -> Vec<u8>) -> usize {
        let (mut rng, mut scanner, mut count) = (Rng::with_seed(1), Scanner::default(), 0);
        for byte in (0..10_000).flat_map(|_| line(&mut rng).into_iter().chain(*b"\n")) {
            let fills_lines = byte == b'\n' && scanner.line_starts & FIRST_DIGIT_BIT != 0;
            let is_end = !byte.is_ascii_alphanumeric() && scanner.is_in_word || fills_lines;
            count += usize::from(
                is_end && scanner.word_starts & FIRST_DIGIT_BIT != 0 && scanner.is_candidate(fills_lines),
            );
            assert!(scanner.feed(&[byte], &[]).is_empty());
        }
        count
    }

    #[test]
    fn ordinary_data_hardly_ever_depends_on_the_checksum() {
        let words: Vec<_> =
            "the big fox jumps over 42 lazy dogs and then we walk back home".split(' ').collect();
        let hex = |rng: &mut Rng, length| HEXLOWER.encode(&random(rng, length));
        let never = [
            candidates(|rng| hex(rng, 28).into()),
            candidates(|rng| [4, 2, 2, 2, 6].map(|length| hex(rng, length)).join("-").into()),
            candidates(|rng| format!(r#"{{"t":{},"watt":{},"key":"box"}}"#, rng.u32(..), rng.u16(..)).into()),
            candidates(|rng| [(); 12].map(|()| words[rng.usize(..words.len())]).join(" ").into()),
            candidates(|rng| random(rng, 100)),
        ];
        let seldom = [
            candidates(|rng| BASE32.encode(&random(rng, 35)).into()),
            candidates(|rng| BASE64.encode(&random(rng, 42)).into()),
            candidates(|rng| BASE64.encode(&random(rng, 57)).into()),
        ];
        assert!(never == [0; 5] && seldom.iter().all(|count| *count <= 15), "{never:?} {seldom:?}");
    }

    #[test]
    fn a_code_of_an_unknown_room_is_found_in_any_groups_and_pieces() {
        let mut rng = Rng::with_seed(2);
        for group in (1..=DIGITS).cycle().take(500) {
            let code = code(&mut rng).to_string();
            let (mut ragged, mut grouped) = (String::new(), "the code: ".to_owned());
            for (at, digit) in code.replace('-', "").chars().enumerate() {
                let separator = ["-", " ", ".", "\r\n> ", " – ", "_"][rng.usize(..6)];
                ragged += &format!("{}{digit}", if rng.u8(..4) == 0 { separator } else { "" });
                grouped += &format!("{}{digit}", if at % group == 0 { separator } else { "" });
            }
            let copied = code.to_lowercase().replace('0', "O").replace('1', "l");
            let wrapped =
                format!("see {}\n{}\n{} there", &copied[..group], &copied[group..62], &copied[62..]);
            let utf16 = code.chars().flat_map(|c| [c, '\0']).collect();
            for text in [ragged, grouped.to_lowercase() + ", keep it", wrapped, utf16] {
                let (mut scanner, text) = (Scanner::default(), format!("hello\n{text}\n"));
                assert!(
                    text.as_bytes().chunks(7).any(|piece| !scanner.feed(piece, &[]).is_empty()),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn a_code_of_a_known_room_is_found_by_its_beginning_even_within_a_word() {
        let code = code(&mut Rng::with_seed(3));
        let text = format!("x{}", code.to_string()[..14].replace('-', "").to_lowercase());
        assert_eq!(Scanner::default().feed(text.as_bytes(), &[Head::of(&code.room)]), [1 + DIGITS as u64]);
    }
}
