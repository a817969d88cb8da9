//! Collects the files that a folder transfer has omitted or renamed into a text for the user.

use std::fmt::{self, Display};

use warren_base::spelling::unprintable;

use super::os_text;
use crate::{limits::EXCEPTIONS_BYTES, logs};

/// Why a file is left out. The numbers are part of the protocol, and of the checkpoints from which an
/// interrupted transfer resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The file was modified while it was being sent.
    Changed = 1,
    Vanished = 2,
    Unreadable = 3,
    TooDeep = 4,
    /// The receiver's disk cannot hold the file.
    TooLarge = 5,
    /// The receiver no longer has the beginning of the file, which arrived before an interruption.
    Lost = 6,
}

/// A description of the omitted and renamed files of one transfer.
#[derive(Default)]
pub struct Exceptions {
    /// Describes the first exceptions, in at most [`EXCEPTIONS_BYTES`].
    pub named: String,
    /// Number of exceptions that did not fit into `named`, and were logged instead.
    pub(crate) unnamed: u64,
}

impl Reason {
    pub fn decode(number: u8) -> Option<Self> {
        let all =
            [Self::Changed, Self::Vanished, Self::Unreadable, Self::TooDeep, Self::TooLarge, Self::Lost];
        all.into_iter().find(|reason| *reason as u8 == number)
    }

    pub fn words(self) -> &'static str {
        match self {
            Self::Changed => "it has changed",
            Self::Vanished => "it has vanished",
            Self::Unreadable => "it cannot be read",
            Self::TooDeep => "it is nested too deeply",
            Self::TooLarge => "it is too large for the disk",
            Self::Lost => "its beginning was lost",
        }
    }
}

impl Exceptions {
    pub fn is_empty(&self) -> bool {
        self.named.is_empty() && self.unnamed == 0
    }

    pub(crate) fn on_left_out(&mut self, path: &[u8], reason: Reason) {
        self.add(&format!("'{}' is left out ({})", printable(path), reason.words()));
    }

    pub(crate) fn on_renamed(&mut self, path: &[u8], name: &[u8]) {
        self.add(&format!("'{}' is renamed to '{}' to suit the disk", printable(path), printable(name)));
    }

    fn add(&mut self, text: &str) {
        let comma = if self.named.is_empty() { "" } else { ", " };
        if self.named.len() + comma.len() + text.len() <= EXCEPTIONS_BYTES {
            self.named.extend([comma, text]);
        } else {
            logs::warn!("in the transfer of a folder, {text}");
            self.unnamed = self.unnamed.saturating_add(1);
        }
    }
}

impl Display for Exceptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&*self.named, self.unnamed) {
            (named, 0) => f.write_str(named),
            ("", count) => write!(f, "{count}, which the receiver's log names"),
            (named, count) => write!(f, "{named}, and {count} more, which the receiver's log names"),
        }
    }
}

/// Converts bytes from a peer or a file system to text that is safe to print on one line.
pub(crate) fn printable(bytes: &[u8]) -> String {
    os_text::with_mark(bytes, "\\x").replace(unprintable, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_one_bounded_line_that_counts_what_it_does_not_name() {
        let mut exceptions = Exceptions::default();
        (0..1000).for_each(|_| exceptions.on_left_out(b"caf\xe9\n", Reason::Vanished));
        let text = exceptions.to_string();
        let named = text.matches("'caf\\xE9\u{fffd}' is left out (it has vanished)").count();
        assert!(named > 50 && text.contains(&format!("and {} more", 1000 - named)), "{text}");
        assert!(exceptions.named.len() <= EXCEPTIONS_BYTES);
    }
}
