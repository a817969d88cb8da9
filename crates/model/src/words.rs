//! Case-insensitive matching of search terms. The terms are plain text: no character has a special meaning.

/// Case-folded search terms. A text matches if it contains all of them, so an empty list matches every text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words {
    terms: Vec<String>,
    /// The [classes of bytes](byte_classes) that a matching text has before it is folded.
    needed_classes: u64,
}

impl Words {
    /// Splits a query into terms at white space.
    pub fn new(typed: &str) -> Self {
        let mut words = Vec::new();
        for word in typed.split_whitespace() {
            words.push(folded(word.as_bytes()));
        }
        Words::of(words)
    }

    /// Creates a single term, which may contain white space.
    pub fn phrase(typed: &str) -> Self {
        Words::of(vec![folded(typed.as_bytes())])
    }

    fn of(terms: Vec<String>) -> Self {
        // Characters beyond ASCII fold to these four: ı, the Kelvin sign, ß and ’.
        let needed_classes = byte_classes(terms.concat().as_bytes()) & !byte_classes(b"iks'");
        Words { terms, needed_classes }
    }

    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// Whether `text` contains all terms. Bytes that are not UTF-8 are skipped, so `text` may be several
    /// texts with binary data between them.
    pub fn are_in(&self, text: &[u8]) -> bool {
        // This rules out most texts in a fraction of the time that folding takes.
        if self.needed_classes & !byte_classes(text) != 0 {
            return false;
        }
        let text = folded(text);
        self.terms.iter().all(|word| text.contains(word.as_str()))
    }

    /// Like [`Self::are_in`], but each term must match a whole word, with no letter or digit next to it.
    pub fn are_whole_in(&self, text: &[u8]) -> bool {
        let text = folded(text);
        self.terms.iter().all(|word| {
            text.match_indices(word.as_str()).any(|(at, _)| {
                !text[..at].ends_with(char::is_alphanumeric)
                    && !text[at + word.len()..].starts_with(char::is_alphanumeric)
            })
        })
    }
}

/// Returns a bit for each class of bytes in a text. Both cases of an ASCII letter are in one class, and all
/// bytes beyond ASCII are in the class of `@`.
fn byte_classes(bytes: &[u8]) -> u64 {
    let mut classes = 0;
    for &byte in bytes {
        let class = match byte {
            0..0x40 => byte | 0x20,
            0x40..0x80 => byte & 0x1f,
            _ => 0,
        };
        classes |= 1 << class;
    }
    classes
}

/// Folds a text to lower case, and unifies letters that have several forms.
fn folded(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        if chunk.valid().is_ascii() {
            text += chunk.valid();
            continue;
        }
        for c in chunk.valid().chars() {
            match c {
                _ if c.is_ascii() => text.push(c),
                'ß' | 'ẞ' => text += "ss",
                'ς' => text.push('σ'),
                // Turkish pairs I with ı, and İ with i.
                'ı' | 'İ' => text.push('i'),
                // The keyboards of phones write this apostrophe.
                '’' => text.push('\''),
                _ => text.extend(c.to_lowercase()),
            }
        }
    }
    text.make_ascii_lowercase();
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn finds(words: &str, text: &str) -> bool {
        Words::new(words).are_in(text.as_bytes())
    }

    #[test]
    fn case_matters_in_no_script() {
        for (one, other) in [
            ("Äpfel", "äPFEL"),
            ("Straße", "STRASSE"),
            ("ПРИВЕТ", "привет"),
            ("ΟΔΌΣ", "οδός"),
            ("DİYARBAKIR", "Diyarbakır"),
            ("don't", "Don’t"),
        ] {
            assert!(finds(one, other) && finds(other, one), "{one} {other}");
        }
    }

    #[test]
    fn each_character_is_found_by_what_it_folds_to() {
        // Only a character with another case is folded, beside the apostrophe.
        for c in (char::MIN..=char::MAX).filter(|c| c.to_lowercase().ne([*c]) || "ßςı’".contains(*c)) {
            let text = c.to_string();
            assert!(Words::phrase(&text).are_in(text.as_bytes()), "{c}");
        }
    }

    #[test]
    fn each_word_has_to_occur_as_it_is() {
        assert!(finds(" mat\tkey ", "the keys are under the doormat") && finds("東京", "明日東京へ"));
        for words in ["key cellar", "k.y", "k%", "k_y", "ke*", "\"key\"", "kéy"] {
            assert!(!finds(words, "the key"), "{words}");
        }
    }

    proptest! {
        #[test]
        fn a_text_is_found_between_any_bytes(before: Vec<u8>, text: String, after: Vec<u8>) {
            prop_assert!(Words::new(&text).are_in(&[&before, text.as_bytes(), &after].concat()));
        }
    }
}
