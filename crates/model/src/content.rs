//! The content of a message: chat text for people, or data for programs. Data is published under a
//! [`Subject`], and subscribers select subjects with a [`Pattern`].
//!
//! Data from the MQTT server belongs to a series, which [`crate::series`] defines.

use std::{fmt, str::FromStr, sync::Arc};

use warren_base::hash::sha256;

use crate::{NameError, check, features, limits};

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A chat message, shown as "nick: text".
    Text(String),
    /// An action, shown as "nick text" (IRC's `/me`).
    Action(String),
    /// Data for programs. The terminal and the web page do not show it.
    Data(Data),
}

/// A payload that is published under a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data {
    pub subject: Subject,
    pub bytes: Vec<u8>,
    /// Whether members keep this as the subject's last payload, however old it gets. An empty retained
    /// payload deletes the one that they have kept.
    pub is_retained: bool,
    /// The encoded position of the payload in a series, or empty if it belongs to none. A position has at
    /// least two bytes. A single byte instead marks the payload as a batch of messages outside a series.
    pub series: Vec<u8>,
}

/// The subject of data within a room, which MQTT calls a topic. It consists of levels separated by slashes,
/// such as `kitchen/temp`, and has 1 to [`limits::SUBJECT_BYTES`] bytes of UTF-8 without control characters,
/// `+` and `#`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject(Arc<str>);

/// A filter for subjects, like an MQTT topic filter: `+` matches one level, and a final `#` matches zero or
/// more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(Arc<str>);

impl Content {
    /// Returns the size in bytes of the text, or of the subject, payload and series together.
    pub fn size(&self) -> usize {
        match self {
            Content::Text(text) | Content::Action(text) => text.len(),
            Content::Data(data) => data.subject.as_str().len() + data.bytes.len() + data.series.len(),
        }
    }

    /// Returns the text, and whether it is an action. For data, the text is empty.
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

    /// Whether this is data that belongs to a series. Always `false` in a build without MQTT.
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

    /// Returns a hash of the subject. It is never 0, so that callers can use 0 for "no subject".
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
