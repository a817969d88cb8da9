//! Keeps users from sending a private room's recovery code by accident.
//!
//! [`CodeGuard`] checks outgoing messages for a code, including one that is wrapped over several messages. It
//! uses a [`Scanner`] for each channel, does no I/O, and takes the time as an argument.

use std::time::Instant;

use super::{DIGITS, GROUP, Head, RecoveryCode, Scanner, words};
use crate::{Room, limits};

/// Maximum number of tracked channels: two for each room, and one for direct messages.
const CHANNELS: usize = 2 * limits::ROOMS + 1;

/// Maximum size of a note: a short text that may hold a code and a few words, and gets a more thorough check.
/// The batches of a fast pipe are longer, and only go through the [`Scanner`].
const NOTE_BYTES: usize = 512;

/// A sequence of messages that may continue each other. Chat and data are separate, so that a mistake in the
/// chat does not block a device's data.
#[derive(PartialEq)]
pub enum Channel {
    Chat(Room),
    /// The data that programs publish in a room.
    Values(Room),
    /// Messages to single peers, outside any room.
    Direct,
}

/// Tracks the end of the text sent on each channel. All clients share one guard, since a script may start a
/// client for each line.
#[derive(Default)]
pub struct CodeGuard {
    /// At most [`CHANNELS`] entries, the most recently used last.
    channels: Vec<ChannelState>,
}

/// The state of one channel.
struct ChannelState {
    channel: Channel,
    scanner: Scanner,
    /// Number of digits of a rejected code that are still expected in the following lines.
    expected_digits: u64,
    /// When those digits are no longer expected. The time allowed is `INVITATION_REST`, the same as for the
    /// rest of a wrapped invitation.
    rest_deadline: Instant,
    /// Whether the rejected line was in capitals, in which case the rest will be too.
    is_in_capitals: bool,
}

impl CodeGuard {
    /// Whether a text contains a code, regardless of earlier messages. `heads` identify the codes of known
    /// rooms.
    pub fn has_code(text: &[u8], heads: &[Head]) -> bool {
        if heads.is_empty() && text.len() < DIGITS {
            return false;
        }
        let mut scanner = Scanner::default();
        [text, b"\n"].iter().any(|bytes| !scanner.feed(bytes, heads).is_empty())
            || Self::is_note_with_code(&[text])
    }

    /// Whether a few short lines contain a code. Unlike the [`Scanner`], this also finds a code that is spelt
    /// like base32 or base64.
    pub fn is_note_with_code(lines: &[&[u8]]) -> bool {
        (DIGITS..=NOTE_BYTES).contains(&lines.iter().map(|line| line.len()).sum())
            && RecoveryCode::find(&String::from_utf8_lossy(&lines.join(&b'\n'))).is_some()
    }

    /// Returns the indices of the lines that must not be sent, in order. If `stops_at_first` is set, the caller sends
    /// nothing after the first such line, so the client may offer the later lines again.
    pub fn refused(
        &mut self,
        channel: Channel,
        lines: &[&[u8]],
        heads: &[Head],
        stops_at_first: bool,
        now: Instant,
    ) -> Vec<usize> {
        let mut state = match self.channels.iter().rposition(|state| state.channel == channel) {
            Some(at) => self.channels.remove(at),
            None => ChannelState {
                channel,
                scanner: Scanner::default(),
                expected_digits: 0,
                rest_deadline: now,
                is_in_capitals: false,
            },
        };
        let refused = state.refused(lines, heads, stops_at_first, now);
        if self.channels.len() == CHANNELS {
            self.channels.remove(0);
        }
        self.channels.push(state);
        refused
    }
}

impl ChannelState {
    /// Whether further lines of a refused code are still expected.
    fn expects_rest(&self, now: Instant) -> bool {
        self.expected_digits > 0 && now < self.rest_deadline
    }

    /// Implements `CodeGuard::refused` for this channel.
    fn refused(&mut self, lines: &[&[u8]], heads: &[Head], stops_at_first: bool, now: Instant) -> Vec<usize> {
        // Positions count the digits that the scanner has read. `spans` has the range that each line covers,
        // and `code_ends` the position at which each detected code ends or will end.
        let mut spans = Vec::with_capacity(lines.len());
        let mut code_ends = Vec::new();
        let mut refused = Vec::new();
        for line in lines {
            let start = self.scanner.position();
            code_ends.append(&mut self.scanner.feed(line, heads));
            code_ends.append(&mut self.scanner.feed(b"\n", &[]));
            spans.push(start..self.scanner.position());
        }
        if code_ends.is_empty() && CodeGuard::is_note_with_code(lines) {
            return (0..lines.len()).collect();
        }
        if code_ends.is_empty() && !self.expects_rest(now) {
            return refused;
        }
        for (at, span) in spans.into_iter().enumerate().filter(|(_, span)| !span.is_empty()) {
            // Refuse a line that overlaps a detected code, or that may continue a code refused earlier.
            // A code covers the `DIGITS` positions before its end.
            let overlaps_line = |end: &&u64| (span.start + 1..span.end + DIGITS as u64).contains(*end);
            if let Some(end) = code_ends.iter().rfind(overlaps_line) {
                self.expected_digits = end.saturating_sub(span.end);
                self.rest_deadline = now + limits::INVITATION_REST;
                self.is_in_capitals = lines[at].iter().any(u8::is_ascii_uppercase)
                    && !lines[at].iter().any(u8::is_ascii_lowercase);
            } else if self.expects_rest(now) && may_continue(lines[at], self.is_in_capitals) {
                self.expected_digits = self.expected_digits.saturating_sub(span.end - span.start);
            } else {
                continue;
            }
            refused.push(at);
            if stops_at_first {
                break;
            }
        }
        refused
    }
}

/// Whether a line starts with further groups of a code, rather than being an ordinary message in between.
///
/// Only the first two words count. One must be at least as long as a group, and neither may have a `u`, which
/// Crockford's base32 lacks. Words with lower-case letters could be prose. They pass only if the code was not
/// in capitals, and either they have exactly the length of a group or one mixes letters and numerals.
fn may_continue(line: &[u8], is_in_capitals: bool) -> bool {
    let line = String::from_utf8_lossy(line);
    // A line break may have cut the first group.
    let first_words: Vec<_> = words(&line).filter(|word| !word.is_empty()).take(2).collect();
    let has_byte = |test: fn(&u8) -> bool| first_words.iter().any(|word| word.iter().any(test));
    let has_whole_group = first_words.iter().any(|word| word.len() >= GROUP);
    if !has_whole_group || has_byte(|byte| byte.eq_ignore_ascii_case(&b'u')) {
        return false;
    }
    if !has_byte(u8::is_ascii_lowercase) {
        return true;
    }
    if is_in_capitals {
        return false;
    }
    let is_mixed =
        |word: &&[u8]| word.iter().any(u8::is_ascii_digit) && word.iter().any(u8::is_ascii_alphabetic);
    // In a line with dashes, the first word need not be a whole group.
    let skipped_words = usize::from(line.contains('-'));
    let is_grouped = first_words.iter().skip(skipped_words).all(|word| word.len() == GROUP);
    is_grouped || first_words.iter().any(is_mixed)
}

#[cfg(test)]
mod tests {
    use super::{super::RecoveryCode, *};

    fn code() -> RecoveryCode {
        RecoveryCode { room: *b"the ID of a room", seed: (*b"a seed, at will.").into() }
    }

    fn room(name: &str) -> Channel {
        Channel::Chat(name.parse().expect("a name"))
    }

    #[test]
    fn all_lines_of_a_code_are_refused_and_no_others() {
        let text = format!("1\n2\n{}\n3", code().to_string().replace('-', "\n"));
        let lines: Vec<_> = text.lines().map(str::as_bytes).collect();
        let refused = CodeGuard::default().refused(room("a"), &lines, &[], false, Instant::now());
        assert_eq!(refused, Vec::from_iter(2..16));
    }

    #[test]
    fn a_code_of_an_unknown_room_is_refused_although_it_is_spelt_like_base64() {
        let mut text = code().to_string().replace('-', "").into_bytes();
        text.iter_mut().step_by(2).for_each(u8::make_ascii_lowercase);
        assert!(CodeGuard::has_code(&text, &[]));
        let halves = [&text[..30], &text[30..]];
        assert_eq!(CodeGuard::default().refused(room("a"), &halves, &[], false, Instant::now()), [0, 1]);
    }

    #[test]
    fn the_rest_of_a_code_is_expected_in_its_room_and_for_a_while() {
        let (mut guard, text, now) = (CodeGuard::default(), code().to_string(), Instant::now());
        let mut is_sent = |name, line: &str, now| {
            guard.refused(room(name), &[line.as_bytes()], &[Head::of(&code().room)], true, now).is_empty()
        };
        assert!(!is_sent("a", &text[..20], now));
        for line in ["Hello", "oops", "OK", "21.5", "well, so much for that"] {
            assert!(is_sent("a", line, now), "{line}");
        }
        assert!(is_sent("b", "1234", now));
        assert!(!is_sent("a", &text[20..40], now));
        assert!(is_sent("a", "1234", now + limits::INVITATION_REST));
    }

    #[test]
    fn the_last_line_of_a_code_of_an_unknown_room_is_refused() {
        let (mut guard, text, now) = (CodeGuard::default(), code().to_string(), Instant::now());
        let halves = [&text[..33], &text[33..]];
        assert_eq!(
            halves.map(|half| guard.refused(room("a"), &[half.as_bytes()], &[], true, now).len()),
            [0, 1]
        );
    }
}
