//! The names that owners assign to the members of a private room in its roster. Unlike nicknames, members do
//! not choose these themselves. Names that look alike count as equal.

use std::{fmt, str::FromStr};

use icu_normalizer::ComposingNormalizerBorrowed;

use crate::{Nick, features, limits, names::look, redaction::excerpt};

/// The name of a person, such as `ada`, or of a person's device, such as `ada/phone`. It is also a valid
/// nickname.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RosterName {
    /// The full name, such as `ada/phone`.
    whole: Nick,
    /// The part before the slash, or the full name if it has no slash.
    person: Nick,
}

/// Maximum length of a person's name in bytes. It leaves space in a nickname for a slash and the last
/// characters of a peer ID.
const PERSON_BYTES: usize = limits::NICK_BYTES - 1 - limits::PEER_ID_END;

/// The error for an invalid roster name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is no valid name; give one word without spaces, '@' or ':', of up to {PERSON_BYTES} bytes, or PERSON/DEVICE or \
     GROUP/LEAF of up to {most}",
    most = limits::NICK_BYTES
)]
pub struct RosterNameError(String);

impl RosterName {
    pub fn whole(&self) -> &Nick {
        &self.whole
    }

    pub fn person(&self) -> &Nick {
        &self.person
    }

    pub fn device(&self) -> Option<&str> {
        self.whole.as_str().split_once('/').map(|(_, device)| device)
    }

    /// Whether `word` could be mistaken for this name.
    pub fn looks_like(&self, word: &str) -> bool {
        are_alike(self.whole.as_str(), word)
    }

    /// Whether `person` could be mistaken for the person part of this name.
    pub fn is_of(&self, person: &str) -> bool {
        are_alike(self.person.as_str(), person)
    }
}

/// Whether two words count as the same name in a roster.
pub fn are_alike(one: &str, other: &str) -> bool {
    canonical(one) == canonical(other)
}

/// Returns the form that all spellings of one name share.
pub fn canonical(word: &str) -> String {
    look(&composed(word))
}

/// Normalizes a word to Unicode NFC, in which `e` and a combining accent become `é`. [`look`] ignores
/// combining accents, so the decomposed form would make José and Jose the same person.
pub fn composed(word: &str) -> String {
    if !features::PRIVATE.is_built || word.is_ascii() {
        return word.into();
    }
    ComposingNormalizerBorrowed::new_nfc().normalize_iter(word.chars()).collect()
}

impl FromStr for RosterName {
    type Err = RosterNameError;

    fn from_str(word: &str) -> Result<Self, RosterNameError> {
        let word = word.trim();
        let is_separator = |c: char| c.is_whitespace() || matches!(c, '/' | '@' | ':');
        let person = word.split_once('/').map_or(word, |(person, _)| person);
        let is_valid = person.len() <= PERSON_BYTES
            && word.splitn(2, '/').all(|part| !part.is_empty() && !part.contains(is_separator));
        match (word.parse(), person.parse()) {
            (Ok(whole), Ok(person)) if is_valid => Ok(RosterName { whole, person }),
            _ => Err(RosterNameError(excerpt(word, limits::PEER_ID_CHARS).escape_debug().to_string())),
        }
    }
}

impl fmt::Display for RosterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.whole.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(feature = "private")]
    fn canonically_equivalent_spellings_are_one_name() {
        for (one, other) in [
            ("Jos\u{e9}", "JOSE\u{301}"),
            ("Vi\u{1ec7}t", "Vie\u{302}\u{323}t"),
            ("\u{d55c}", "\u{1112}\u{1161}\u{11ab}"),
            ("\u{304c}", "\u{304b}\u{3099}"),
        ] {
            assert!(are_alike(one, other), "{one}");
        }
        assert!(!are_alike("Jos\u{e9}", "Jose"));
    }

    #[test]
    fn a_name_is_a_person_or_a_device_and_can_stand_in_the_target_of_ssh() {
        let name: RosterName = " Ada/phone".parse().expect("a device");
        assert_eq!((name.person().as_str(), name.device()), ("Ada", Some("phone")));
        assert!(name.is_of("ada") && !name.looks_like("ada"));
        for word in ["", "/phone", "ada/", "a/b/c", "ada l", "me@pi", "pi:22", &"a".repeat(PERSON_BYTES + 1)]
        {
            assert_eq!(word.parse::<RosterName>(), Err(RosterNameError(word.into())));
        }
    }
}
