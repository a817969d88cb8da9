//! Finds invitations that were pasted from an email: wrapped over lines, quoted with `>`, or surrounded by
//! other text. This serves both to join with such an invitation, and to keep its secret out of messages.
//!
//! The secret is in base64url. Its first byte is a role from 0 to 3, so it always begins with `A`.
//!
//! An invitation contains neither white space nor `>`, so a text is first *squeezed* by removing those. A
//! secret has exactly [`SECRET_CHARS`] characters and a checksum, so the text that follows is never mistaken
//! for a part of it. A *filler* is any character that squeezing removes.

use std::time::Instant;

use warren_base::{base64::decode_url, hash::sha256_of_secret};

use super::{Invitation, SCHEME, base64url_length, url};
use crate::{limits, scan, unprintable};

/// Number of characters in a secret.
const SECRET_CHARS: usize = 72;

/// Minimum length of a wrapped line other than the last: 20 columns, less the four of the quote marks `> > `.
const MIN_LINE_CHARS: usize = 16;

/// Where an invitation begins in a squeezed text.
#[derive(Clone, Copy)]
struct Beginning {
    /// The byte offset.
    start: usize,
    /// Whether the invitation is to a public room, and so has no secret.
    is_public: bool,
}

/// Reassembles an invitation whose lines arrive as separate texts.
#[derive(Default)]
pub struct Collector {
    /// The squeezed invitation so far. If none has begun, the end of the latest texts, in which one may be
    /// starting.
    text: String,
    /// If an invitation has begun, the time until which its rest is expected.
    rest_deadline: Option<Instant>,
    /// Whether that invitation is to a public room, so that no secret marks its end.
    is_public: bool,
}

impl Collector {
    /// If `text` contains a part of an invitation, returns all parts so far, for [`Invitation::from_str`].
    /// Invitations without a secret count only if `accepts_public` is set.
    ///
    /// [`Invitation::from_str`]: std::str::FromStr::from_str
    pub fn feed(&mut self, text: &str, accepts_public: bool, now: Instant) -> Option<String> {
        if self.rest_deadline.is_some_and(|rest_deadline| rest_deadline <= now) {
            // Keep the text: the checksum can still identify the last line of a secret that was sent much
            // later.
            self.rest_deadline = None;
            self.is_public = false;
        }
        if self.text.len() > 2 * limits::INVITATION_BYTES {
            let cut = self.text.floor_char_boundary(self.text.len() - limits::INVITATION_BYTES);
            self.text = self.text[cut..].into();
        }
        let new_text_start = self.text.len();
        let was_collecting = self.rest_deadline.is_some();
        squeeze(text, &mut self.text);
        if self.text.len() == new_text_start {
            return None;
        }
        // Fast path for most piped lines: no secret (`A`) and no parameters (`?`) can begin here.
        // `plain_length` searches for exactly three bytes, so `?` is given twice.
        let tail = &self.text.as_bytes()[new_text_start.saturating_sub(SECRET_CHARS)..];
        if !was_collecting && scan::plain_length(tail, *b"A??", false) == tail.len() {
            return None;
        }

        // The previous line may have ended within `?a=` or `#AW`, so the search includes two of its bytes.
        let from = if was_collecting {
            new_text_start
        } else {
            self.text.floor_char_boundary(new_text_start.saturating_sub(2))
        };
        let new_invitation = match beginning(&self.text, from) {
            Some(found) if found.is_public && !accepts_public => None,
            // A line in which a secret begins counts too, even if the lines before it were not seen.
            None if !was_collecting && is_secret_line(text, &self.text[from..]) => {
                Some(Beginning { start: from, is_public: false })
            }
            found => found,
        };
        if let Some(found) = new_invitation {
            self.rest_deadline = Some(now + limits::INVITATION_REST);
            self.is_public = found.is_public;
        }
        let start = match new_invitation {
            Some(found) => found.start,
            None if was_collecting => 0,
            None => new_text_start,
        };

        let is_part = new_invitation.is_some() || (was_collecting && is_fragment(text));
        // An address has no checksum, so an ordinary sentence must not be accepted as its end.
        let may_end_address = self.is_public && (is_part || !text.trim().contains(' '));
        let completes_secret =
            secret_end(&self.text, new_text_start.saturating_sub(SECRET_CHARS - 1)).is_some();
        let is_complete =
            completes_secret || (may_end_address && self.text[start..].parse::<Invitation>().is_ok());
        if !is_complete && !is_part {
            // Another client may send a message between two lines of an invitation.
            if was_collecting {
                self.text.truncate(new_text_start);
            }
            return None;
        }
        let found = self.text[start..].to_owned();
        if is_complete {
            *self = Self::default();
        } else {
            self.text.clone_from(&found);
        }
        Some(found)
    }
}

/// Returns the invitation with the first secret in a text, or else the last invitation with parameters, and
/// whether it is public. A public invitation has no end marker, so the result includes the text that follows
/// it.
pub(super) fn find(text: &str) -> Option<(String, bool)> {
    let mut found = String::new();
    squeeze(text, &mut found);
    let mut found = url::decoded(found);
    let Beginning { start, is_public } = match secret_end(&found, 0) {
        Some(end) => {
            found.truncate(end);
            let start = found.to_ascii_lowercase().rfind(SCHEME).unwrap_or(0);
            Beginning { start, is_public: false }
        }
        None => beginning(&found, 0)?,
    };
    let end = found.floor_char_boundary(start + limits::INVITATION_BYTES);
    // The escapes of an ampersand in HTML (possibly applied twice) and JSON.
    let escapes = ["&amp;", "&amp;", "&#38;", "&#x26;", "\\u0026"];
    let mut line = found[start..end].to_owned();
    for escape in escapes {
        line = line.replace(escape, "&");
    }
    Some((line, is_public))
}

/// Whether a text has a whole secret.
pub(super) fn has_secret(text: &str) -> bool {
    let mut squeezed = String::new();
    squeeze(text, &mut squeezed);
    secret_end(&squeezed, 0).is_some()
}

/// Whether a text looks like further lines of an invitation, rather than an ordinary chat message.
fn is_fragment(text: &str) -> bool {
    let line = text.trim_start_matches(is_filler);
    // Whether the text is indented, quoted, or as long as a wrapped line.
    let is_marked = line.len() < text.len() || text.len() >= MIN_LINE_CHARS;
    base64url_length(line) >= MIN_LINE_CHARS
        || count_capitals_in_fragment(text).is_some_and(|capitals| capitals >= 2 || is_marked)
}

/// Whether a text consists only of wrapped lines in which a secret begins. Links and most hashtags do not
/// match.
fn is_secret_line(text: &str, squeezed: &str) -> bool {
    let bytes = squeezed.as_bytes();
    let has_start_of_secret =
        (1..bytes.len()).any(|at| bytes[at - 1] == b'#' && starts_like_secret(&bytes[at..]));
    has_start_of_secret
        && text.len() >= MIN_LINE_CHARS
        && count_capitals_in_fragment(text).is_some_and(|capitals| capitals >= 2)
}

/// Counts the capital letters. Returns `None` unless each line is one word that could be part of an
/// invitation's parameters.
fn count_capitals_in_fragment(text: &str) -> Option<usize> {
    let mut capitals = 0;
    for line in text.split('\n') {
        for byte in line.trim_start_matches(is_filler).trim_end().bytes() {
            match byte {
                b'A'..=b'Z' => capitals += 1,
                b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'&' | b';' | b'=' | b'#' | b'%' => {}
                _ => return None,
            }
        }
    }
    Some(capitals)
}

/// Whether `c` is white space, a mail program's quote mark, or an invisible character inserted to break a
/// long word.
pub fn is_filler(c: char) -> bool {
    c.is_whitespace() || matches!(c, '>' | '|' | '\u{ad}') || (!c.is_ascii() && unprintable(c))
}

/// Appends `text` to `squeezed`, without fillers and Markdown escapes.
fn squeeze(mut text: &str, squeezed: &mut String) {
    loop {
        // Markdown puts a backslash before these characters.
        if squeezed.ends_with('\\') && text.starts_with(['_', '-', '&', '#']) {
            squeezed.pop();
        }
        // Copy everything up to the next byte that may begin a filler or an escape.
        let (plain, rest) = text.split_at(scan::plain_length(text.as_bytes(), *b">|\\", true));
        *squeezed += plain;
        let mut rest = rest.chars();
        let Some(c) = rest.next() else { return };
        if !is_filler(c) {
            squeezed.push(c);
        }
        text = rest.as_str();
    }
}

/// Finds the last `warren:ROOM?p`, `?a=` or `?m=` whose `?` is at or after `from`.
fn beginning(squeezed: &str, from: usize) -> Option<Beginning> {
    let bytes = squeezed.as_bytes();
    for at in (from..bytes.len()).rev() {
        let is_public = match &bytes[at..] {
            [b'?', b'p'] | [b'?', b'p', b'&' | b'#' | b'%' | b'=', ..] => false,
            [b'?', b'a' | b'm', b'=', ..] => true,
            _ => continue,
        };
        // Search backwards for the scheme's colon. Each byte of the name may be percent-encoded.
        let longest_name = 3 * limits::ROOM_NAME_BYTES + ":///".len();
        let mut offsets = (at.saturating_sub(longest_name)..at).rev();
        if let Some(colon) = offsets.find(|at| bytes[*at] == b':')
            && let Some(start) = (colon + 1).checked_sub(SCHEME.len())
            && bytes[start..=colon].eq_ignore_ascii_case(SCHEME.as_bytes())
        {
            return Some(Beginning { start, is_public });
        }
    }
    None
}

/// Returns the end of the first secret that begins at or after `from`.
fn secret_end(squeezed: &str, from: usize) -> Option<usize> {
    let bytes = squeezed.as_bytes();
    for at in from..bytes.len() {
        if bytes[at] != b'A' {
            continue;
        }
        // The `3` is the end of `%23`, an encoded `#`.
        let follows_hash_sign = matches!(bytes[..at], [.., b'#' | b'3']);
        // Few positions pass this test, so a long base64 text costs few hashes.
        let is_likely = starts_like_secret(&bytes[at..]) || follows_hash_sign;
        if is_likely && squeezed.get(at..at + SECRET_CHARS).is_some_and(is_secret) {
            return Some(at + SECRET_CHARS);
        }
    }
    None
}

/// Whether `letters` start like a secret: with a role byte and a time from 2021 to 2046. The second letter
/// encodes the role's two bits and the time's highest four, so each range below belongs to one role. A secret
/// from a machine without a clock is instead recognized by the `#` or `%23` before it.
fn starts_like_secret(letters: &[u8]) -> bool {
    matches!(letters, [b'A', b'G'..=b'I' | b'W'..=b'Y' | b'm'..=b'o' | b'2'..=b'4', ..])
}

/// Verifies the checksum of a secret. This does not parse a `Secret`, which always fails in a build without
/// private rooms, because such a build must not publish a secret either.
fn is_secret(word: &str) -> bool {
    let bytes = if word.len() == SECRET_CHARS { decode_url(word) } else { None };
    let parts = bytes.as_ref().and_then(|bytes| bytes.split_last_chunk::<3>());
    parts.is_some_and(|(payload, checksum)| sha256_of_secret(payload).starts_with(checksum))
}

#[cfg(test)]
mod tests;
