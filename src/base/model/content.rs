//! What users say in a room: chat for people, and data for programs under a subject. Pure.

use std::{fmt, str::FromStr, sync::Arc};

use super::{NameError, check, limits};
use crate::base::{features, hash::sha256};

/// What a user says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A chat message, shown as "nick: text".
    Text(String),
    /// An action, shown as "nick text" (IRC's `/me`).
    Action(String),
    /// For programs. Terminal and web page do not show it.
    Data(Data),
}

/// A value under a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data {
    pub subject: Subject,
    pub bytes: Vec<u8>,
    /// Members keep the last value of the subject, however old. An empty one deletes it.
    pub is_retained: bool,
    /// Its place in a `series`, encoded. Empty: it has none.
    pub series: Vec<u8>,
}

/// What a value is about, within a room: levels with a slash between them, as `kitchen/temp`. It is what MQTT calls a topic:
/// 1 to [`limits::SUBJECT_BYTES`] bytes of UTF-8 without control characters, `+` and `#`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject(Arc<str>);

/// Selects subjects, as MQTT's topic filters do: `+` is any one level, and `#` at the end is all that follow, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(Arc<str>);

impl Content {
    /// Bytes of the text, or of the subject and the value.
    pub fn size(&self) -> usize {
        match self {
            Content::Text(text) | Content::Action(text) => text.len(),
            Content::Data(data) => data.subject.as_str().len() + data.bytes.len() + data.series.len(),
        }
    }

    /// The text, and whether it is an action. Data has none for people.
    pub fn text(&self) -> (&str, bool) {
        match self {
            Content::Text(text) => (text, false),
            Content::Action(text) => (text, true),
            Content::Data(_) => ("", false),
        }
    }

    pub fn data(&self) -> Option<&Data> {
        if let Content::Data(data) = self { Some(data) } else { None }
    }

    /// Whether it belongs to a `series`, and this build knows those.
    pub fn is_of_series(&self) -> bool {
        features::MQTT.is_built && self.data().is_some_and(|data| data.series.len() > 1)
    }
}

impl Data {
    pub fn new(subject: Subject, bytes: Vec<u8>, is_retained: bool) -> Self {
        Data { subject, bytes, is_retained, series: Vec::new() }
    }
}

impl Subject {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// A number for the subject. It is not 0.
    pub fn hash(&self) -> u64 {
        let hash = sha256(self.0.as_bytes());
        hash.first_chunk().map_or(1, |bytes| u64::from_be_bytes(*bytes).max(1))
    }
}

impl Pattern {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn matches(&self, subject: &str) -> bool {
        let is_slash = |byte: &u8| *byte == b'/';
        let mut levels = subject.as_bytes().split(is_slash);
        for wanted in self.0.as_bytes().split(is_slash) {
            match levels.next() {
                _ if matches!(wanted, b"#") => return true,
                Some(level) if matches!(wanted, b"+") || wanted == level => {}
                _ => return false,
            }
        }
        levels.next().is_none()
    }
}

impl FromStr for Subject {
    type Err = NameError;

    fn from_str(word: &str) -> Result<Self, NameError> {
        check("subject", word, limits::SUBJECT_BYTES, |c| c.is_control() || matches!(c, '+' | '#'))?;
        Ok(Subject(word.into()))
    }
}

impl FromStr for Pattern {
    type Err = NameError;

    fn from_str(word: &str) -> Result<Self, NameError> {
        check("subject", word, limits::SUBJECT_BYTES, char::is_control)?;
        let (before, last) = word.rsplit_once('/').unwrap_or(("", word));
        let is_level = |level: &str| level == "+" || !level.contains(['+', '#']);
        if before.split('/').all(is_level) && (last == "#" || is_level(last)) {
            Ok(Pattern(word.into()))
        } else {
            Err(NameError::Pattern(word.into()))
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples of MQTT 3.1.1, section 4.7.
    #[test]
    fn patterns_select_subjects_as_mqtt_does() {
        for (pattern, subject, matches) in [
            ("sport/tennis/player1/#", "sport/tennis/player1", true),
            ("sport/tennis/player1/#", "sport/tennis/player1/score/wimbledon", true),
            ("#", "sport", true),
            ("sport/tennis/+", "sport/tennis/player1", true),
            ("sport/tennis/+", "sport/tennis/player1/ranking", false),
            ("sport/+", "sport", false),
            ("sport/+", "sport/", true),
            ("+/+", "/finance", true),
            ("+", "/finance", false),
            ("+/tennis/#", "sport/tennis", true),
            ("kitchen/temp", "kitchen/temp", true),
            ("kitchen/temp", "kitchen", false),
        ] {
            let pattern: Pattern = pattern.parse().expect("valid");
            assert_eq!(pattern.matches(subject), matches, "{pattern} {subject}");
        }
        for wrong in ["", "sport/tennis#", "sport/tennis/#/ranking", "sport+", "#/", "a\nb"] {
            assert!(wrong.parse::<Pattern>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_subject_has_no_wildcards() {
        assert!(
            ["kitchen/temp", "/", "größe", "two words"].iter().all(|word| word.parse::<Subject>().is_ok())
        );
        let long = "x".repeat(limits::SUBJECT_BYTES + 1);
        assert!(["", "a/+", "#", "a\0", &long].iter().all(|word| word.parse::<Subject>().is_err()));
    }
}
