//! The cursor that a client saves: the node's [`Cursor`], and the retained messages that the client has read.
//!
//! A retained message from before the reader began has no position, and the node may fetch one at any time. So a
//! reader that wants retained messages asks for them again whenever it resumes, and skips those that it has read.
//!
//! The text form has two more kinds of words than that of a [`Cursor`], in any order after the start:
//!
//! ```text
//! retained:       the reader wants retained messages
//! subject=id      the latest retained message that it has read of a subject; the ID 0 means a deletion
//! ```

use std::{collections::BTreeMap, fmt, str::FromStr};

use super::{Cursor, CursorError, hexadecimal};

/// The word that says that the reader wants retained messages.
const WANTS_RETAINED: &str = "retained:";

/// Maximum number of subjects that a cursor remembers, at 16 bytes each. The messages of further subjects are
/// read again when the reader resumes.
const MAX_SUBJECTS: usize = 1 << 18;

/// Maximum length of the words for retained messages, each with a leading space.
pub const RETAINED_CHARS: usize = 1 + WANTS_RETAINED.len() + MAX_SUBJECTS * (2 * 16 + 2);

/// A reader's progress in one room.
#[derive(Clone, Debug)]
pub struct SavedCursor {
    pub cursor: Cursor,
    /// `None` if the reader did not begin with the retained messages.
    pub retained: Option<ReadValues>,
}

/// The latest retained message that a reader has read of each subject.
#[derive(Clone, Debug, Default)]
pub struct ReadValues(BTreeMap<u64, u64>);

/// Identifies one retained message.
#[derive(Clone, Copy, Debug)]
pub struct ReadValue {
    /// The hash of the subject.
    pub subject: u64,
    /// The first 64 bits of the message's ID, or `None` if the message deletes the subject's value.
    pub id: Option<u64>,
}

impl ReadValues {
    pub fn contains(&self, value: ReadValue) -> bool {
        value.id.is_some() && self.0.get(&value.subject).copied() == value.id
    }

    pub fn insert(&mut self, ReadValue { subject, id }: ReadValue) {
        self.0.remove(&subject);
        if let Some(id) = id
            && self.0.len() < MAX_SUBJECTS
        {
            self.0.insert(subject, id);
        }
    }
}

impl fmt::Display for ReadValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}={:x}", self.subject, self.id.unwrap_or(0))
    }
}

impl fmt::Display for SavedCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cursor.fmt(f)?;
        let Some(ReadValues(values)) = &self.retained else { return Ok(()) };
        write!(f, " {WANTS_RETAINED}")?;
        for (&subject, &id) in values {
            write!(f, " {}", ReadValue { subject, id: Some(id) })?;
        }
        Ok(())
    }
}

impl FromStr for SavedCursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        let mut retained = None::<ReadValues>;
        let mut cursor_words = Vec::new();
        for word in text.split_whitespace() {
            if word == WANTS_RETAINED {
                retained.get_or_insert_default();
            } else if let Some((subject, id)) = word.split_once('=') {
                let (subject, id) =
                    hexadecimal(subject).zip(hexadecimal(id)).ok_or_else(|| CursorError::new(word))?;
                retained.get_or_insert_default().insert(ReadValue { subject, id: (id != 0).then_some(id) });
            } else {
                cursor_words.push(word);
            }
        }
        Ok(SavedCursor { cursor: cursor_words.join(" ").parse()?, retained })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_word_replaces_or_deletes_the_message_of_its_subject() {
        let parsed = |text: &str| text.parse::<SavedCursor>().map(|saved| saved.to_string());
        assert_eq!(parsed("7 retained: a=1 4.9.1.2 b=2 a=3\nb=0"), Ok("7 4.9.1.2 retained: a=3".into()));
        assert_eq!(parsed("7 4.9.1.2"), Ok("7 4.9.1.2".into()));
        assert_eq!(parsed("7 a=b=c"), Err(CursorError::new("a=b=c")));
    }
}
