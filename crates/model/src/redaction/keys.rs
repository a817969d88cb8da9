//! Finds the random characters in a text: the secrets of invitations, codes, tokens, keys and password hashes,
//! also if they are cut, wrapped or mistyped.
//!
//! Names such as `rpi4b-lab2`, `MyHoliday2024` and the UUID of a disk have to stay readable, so a short piece of
//! a secret is found only beside a longer one.

use libp2p::PeerId;

use crate::{is_invisible, limits::PEER_ID_CHARS};

/// Minimum length of a piece of base64 that is hidden by itself. `mktemp` puts 10 such characters into a name.
const BASE64_CHARS: usize = 12;

/// Minimum number of characters outside syllables in such a piece. They must also be a quarter of it.
const BASE64_ODD_CHARS: usize = 8;

/// Minimum length of a word of letters and digits that is hidden in any alphabet: half of the page's token. The
/// hashes in cargo's file names have 16 hexadecimal digits.
const LONG_KEY_CHARS: usize = 20;

/// Length of a group in a code.
const GROUP_CHARS: usize = 4;

/// Length of a pairing code that has lost one character.
const WHOLE_CODE_CHARS: usize = 15;

/// Minimum length of a part of a code, in groups. A shorter one leaves 30 bits of a pairing code unknown.
const PARTIAL_CODE_CHARS: usize = 10;

/// Number of adjacent words that are examined as a code: the groups of a pairing code, one of which is broken.
const CODE_WORDS: usize = 5;

/// How the peer IDs of secp256k1 and ed25519 keys begin, in lower case. An error shows a mistyped ID too.
const PEER_ID_STARTS: [&str; 2] = ["16uiu2", "12d3koo"];

/// How the hash of a WebTransport certificate begins in an address.
const CERTIFICATE_HASH_START: &str = "uEi";

/// A series of ASCII letters and digits.
struct Word<'a> {
    /// The byte offset in the whole text.
    start: usize,
    text: &'a str,
    /// The characters between the previous word and this one.
    gap: &'a str,
}

/// Sets the flag of each byte that may belong to a key or a code.
pub(super) fn mark(text: &str, is_hidden: &mut [bool]) {
    mark_invitations(text, is_hidden);
    let words = words(text);
    for first in 0..words.len() {
        for count in 2..=CODE_WORDS {
            // Cameras and scanners put groups of four into the names of files.
            let is_file_name = words.iter().skip(first + count - 1).take(2).any(Word::is_extension);
            if let Some(groups) = words.get(first..first + count)
                && !is_file_name
                && is_grouped_code(groups)
            {
                mark_words(groups, is_hidden);
            }
        }
    }
    let runs = Vec::from_iter(words.chunk_by(|_, next| next.is_attached()));
    for run in &runs {
        if is_key(run) || run.iter().any(|word| is_hidden[word.start]) {
            mark_words(run, is_hidden);
        }
    }
    // Damage and line breaks leave pieces that are too short to be recognised by themselves.
    for &[left, right] in runs.array_windows().chain(runs.array_windows().rev()) {
        let (Some(last), Some(first)) = (left.last(), right.first()) else { continue };
        let ends_quotation = first.gap.contains('\'') && first.gap.contains(' ');
        for (key, neighbour) in [(left, right), (right, left)] {
            let is_beside_key = !ends_quotation && key.iter().any(|word| is_hidden[word.start]);
            if is_beside_key && !neighbour.iter().all(Word::is_ordinary) {
                mark_words(neighbour, is_hidden);
                if first.gap.contains(' ') {
                    is_hidden[last.end()..first.start].fill(true);
                }
            }
        }
    }
}

/// Marks what follows the `#` of each invitation, whatever it looks like.
fn mark_invitations(text: &str, is_hidden: &mut [bool]) {
    let mut end = 0;
    for part in text.to_ascii_lowercase().split_inclusive([' ', '\'', '"']) {
        let word = part.trim_end_matches([' ', '\'', '"']);
        if let Some((_, invitation)) = word.split_once("warren:") {
            // Before the parameters, `%23` is a `#` in the room's name.
            let after_encoded_sign = || invitation.split_once('?')?.1.split_once("%23");
            if let Some((_, secret)) = invitation.split_once('#').or_else(after_encoded_sign) {
                is_hidden[end + word.len() - secret.len()..end + word.len()].fill(true);
            }
        }
        end += part.len();
    }
}

fn mark_words(words: &[Word<'_>], is_hidden: &mut [bool]) {
    if let Some((first, last)) = words.first().zip(words.last()) {
        is_hidden[first.start..last.end()].fill(true);
    }
}

fn words(text: &str) -> Vec<Word<'_>> {
    let mut words = Vec::new();
    let mut rest = text;
    while let Some(gap_bytes) = rest.find(|c: char| c.is_ascii_alphanumeric()) {
        let (gap, tail) = rest.split_at(gap_bytes);
        rest = tail.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
        words.push(Word { start: text.len() - tail.len(), text: &tail[..tail.len() - rest.len()], gap });
    }
    words
}

/// Whether attached words are a piece of base64, or one of them is a key or a code without hyphens.
fn is_key(run: &[Word<'_>]) -> bool {
    if run.first().is_some_and(|word| word.text.starts_with(CERTIFICATE_HASH_START)) {
        return false;
    }
    let mut chars = 0;
    let mut mixed_case_chars = 0;
    let mut odd_chars = 0;
    for word in run {
        let length = word.text.len();
        chars += length;
        if word.is_ordinary() {
            continue;
        }
        // In a key, every second to fourth character changes between letters and digits.
        let changes = word.changes();
        let is_long_key = length >= LONG_KEY_CHARS && changes >= 5.min(length / 5);
        let is_code = length >= WHOLE_CODE_CHARS
            && changes >= 3
            && word.has_letter_after_f()
            && is_in_alphabet_of_codes(std::slice::from_ref(word));
        if is_long_key || is_code {
            return true;
        }
        if word.has(u8::is_ascii_lowercase) && word.has(u8::is_ascii_uppercase) {
            mixed_case_chars += length;
            odd_chars += word.chars_outside_syllables();
        }
    }
    chars >= BASE64_CHARS && odd_chars >= BASE64_ODD_CHARS && 4 * odd_chars >= mixed_case_chars
}

/// Whether adjacent words are groups of a pairing code or a recovery code.
fn is_grouped_code(words: &[Word<'_>]) -> bool {
    let is_separator = |c: char| matches!(c, '-' | ' ' | '.') || !c.is_ascii();
    let is_hyphenated = words.iter().skip(1).all(Word::is_attached);
    let mut chars = 0;
    let mut groups = 0;
    let mut odd_words = 0;
    let mut has_odd_group = false;
    // Numbers, hashes and UUIDs have no such letter.
    let mut has_letter_after_f = false;
    for (index, word) in words.iter().enumerate() {
        let is_group = word.text.len() == GROUP_CHARS;
        let is_odd = !word.is_ordinary();
        // Between spaces, a few letters are rather a word of the sentence.
        let is_broken_group =
            word.text.len() < GROUP_CHARS && (is_hyphenated || !word.has(u8::is_ascii_alphabetic));
        let is_joined = index == 0 || word.is_attached() || word.gap.chars().all(is_separator);
        if !(is_joined && (is_group || is_odd || is_broken_group)) {
            return false;
        }
        chars += word.text.len();
        groups += usize::from(is_group);
        odd_words += usize::from(is_odd);
        has_odd_group |= is_group && is_odd;
        has_letter_after_f |= is_odd && word.has_letter_after_f();
    }
    let is_whole = is_hyphenated && groups >= 3 && chars >= WHOLE_CODE_CHARS;
    let is_part = groups >= 2 && odd_words >= 2 && chars >= PARTIAL_CODE_CHARS;
    (is_whole || is_part) && has_odd_group && has_letter_after_f && is_in_alphabet_of_codes(words)
}

/// Whether words are in one case, and have few of the letters I, L, O and U. A code has those only if it is
/// mistyped, whereas they are a quarter of English.
fn is_in_alphabet_of_codes(words: &[Word<'_>]) -> bool {
    let count = |is_counted: fn(&u8) -> bool| {
        words.iter().flat_map(|word| word.text.bytes()).filter(is_counted).count()
    };
    let has_one_case = count(u8::is_ascii_lowercase) == 0 || count(u8::is_ascii_uppercase) == 0;
    has_one_case && 6 * count(|byte| b"ILOUilou".contains(byte)) < count(|_| true)
}

impl Word<'_> {
    fn end(&self) -> usize {
        self.start + self.text.len()
    }

    fn has(&self, is_wanted: fn(&u8) -> bool) -> bool {
        self.text.as_bytes().iter().any(is_wanted)
    }

    fn has_letter_after_f(&self) -> bool {
        self.has(|byte| !byte.is_ascii_hexdigit())
    }

    /// Whether only signs of base64, escapes, invisible characters or a line break within a quotation come before this word.
    fn is_attached(&self) -> bool {
        (self.gap.contains('\n') && !self.gap.contains('\''))
            || self.gap.chars().all(|c| matches!(c, '-' | '_' | '+' | '\\') || is_invisible(c))
    }

    /// Whether this is the ending of a file's name. One of four letters could be a group of a code.
    fn is_extension(&self) -> bool {
        self.gap == "." && self.text.len() == 3 && self.text.starts_with(|c: char| c.is_ascii_alphabetic())
    }

    /// Whether this is a number, a word as a sentence has it, or a peer ID.
    fn is_ordinary(&self) -> bool {
        let is_number = !self.has(u8::is_ascii_alphabetic);
        let is_prose = self.text.starts_with(|c: char| c.is_ascii_alphabetic())
            && self.text.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
        let begins_with =
            |start: &&str| self.text.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start));
        let is_peer_id = || PEER_ID_STARTS.iter().any(begins_with) || self.text.parse::<PeerId>().is_ok();
        is_number || is_prose || ((BASE64_CHARS..=PEER_ID_CHARS).contains(&self.text.len()) && is_peer_id())
    }

    /// Counts the places where a letter and a digit meet.
    fn changes(&self) -> usize {
        self.text.as_bytes().array_windows().filter(|[a, b]| a.is_ascii_digit() != b.is_ascii_digit()).count()
    }

    /// Counts the characters that belong neither to a number of three digits, nor to three letters with a vowel
    /// and at most an initial capital.
    fn chars_outside_syllables(&self) -> usize {
        let continues =
            |a: &u8, b: &u8| if a.is_ascii_digit() { b.is_ascii_digit() } else { b.is_ascii_lowercase() };
        let is_spoken = |byte: &u8| byte.is_ascii_digit() || b"aeiouy".contains(&byte.to_ascii_lowercase());
        let pieces = self.text.as_bytes().chunk_by(continues);
        pieces.filter(|piece| piece.len() < 3 || !piece.iter().any(is_spoken)).map(<[u8]>::len).sum()
    }
}
