//! Decides which messages have a recovery code, or a part of one that is wrapped over several messages. Pure.

use std::time::Instant;

use super::{DIGITS, GROUP, Head, Scanner, words};
use crate::base::model::{Room, limits};

/// Remembers the latest messages for each room. All clients share it, since a script may start one for each line.
#[derive(Default)]
pub(crate) struct CodeGuard {
    /// At most [`limits::ROOMS`], the latest last.
    streams: Vec<Stream>,
}

struct Stream {
    room: Room,
    scanner: Scanner,
    /// Digits of a refused code that have yet to come.
    rest: u64,
    /// When those digits are no longer expected.
    until: Instant,
}

impl CodeGuard {
    /// Whether a text has a code, whatever was sent before it.
    pub(crate) fn has_code(text: &[u8], heads: &[Head]) -> bool {
        let mut scanner = Scanner::new();
        [text, b"\n"].iter().any(|bytes| !scanner.feed(bytes, heads).is_empty())
    }

    /// The indices of the lines that must not be sent, in order. `stops`: no line is sent behind the first of them, so the
    /// client may offer the later ones again.
    pub(crate) fn refused(
        &mut self,
        room: &Room,
        lines: &[&[u8]],
        heads: &[Head],
        stops: bool,
        now: Instant,
    ) -> Vec<usize> {
        let mut stream = match self.streams.iter().rposition(|stream| stream.room == *room) {
            Some(at) => self.streams.remove(at),
            None => Stream { room: room.clone(), scanner: Scanner::new(), rest: 0, until: now },
        };
        let refused = stream.refused(lines, heads, stops, now);
        if self.streams.len() == limits::ROOMS {
            self.streams.remove(0);
        }
        self.streams.push(stream);
        refused
    }
}

impl Stream {
    fn refused(&mut self, lines: &[&[u8]], heads: &[Head], stops: bool, now: Instant) -> Vec<usize> {
        let (mut spans, mut ends, mut refused) = (Vec::with_capacity(lines.len()), Vec::new(), Vec::new());
        for line in lines {
            let start = self.scanner.position();
            ends.append(&mut self.scanner.feed(line, heads));
            ends.append(&mut self.scanner.feed(b"\n", &[]));
            spans.push(start..self.scanner.position());
        }
        if ends.is_empty() && (self.rest == 0 || now >= self.until) {
            return refused;
        }
        for (at, span) in spans.into_iter().enumerate().filter(|(_, span)| !span.is_empty()) {
            if let Some(end) =
                ends.iter().rfind(|end| (span.start + 1..span.end + DIGITS as u64).contains(end))
            {
                (self.rest, self.until) = (end.saturating_sub(span.end), now + limits::INVITATION_REST);
            } else if self.rest > 0 && now < self.until && may_continue(lines[at]) {
                self.rest = self.rest.saturating_sub(span.end - span.start);
            } else {
                continue;
            }
            refused.push(at);
            if stops {
                break;
            }
        }
        refused
    }
}

/// Whether a line begins with further groups of a code, rather than with a word that somebody says between two of them.
fn may_continue(line: &[u8]) -> bool {
    words(&String::from_utf8_lossy(line)).find(|word| !word.is_empty()).is_some_and(|word| {
        !word.iter().any(|byte| byte.eq_ignore_ascii_case(&b'u'))
            && (word.len() <= GROUP || !word[1..].iter().all(u8::is_ascii_lowercase))
    })
}

#[cfg(test)]
mod tests {
    use super::{super::RecoveryCode, *};

    fn code() -> RecoveryCode {
        RecoveryCode { room: *b"the ID of a room", seed: (*b"a seed, at will.").into() }
    }

    fn room(name: &str) -> Room {
        name.parse().expect("a name")
    }

    #[test]
    fn all_lines_of_a_code_are_refused_and_no_others() {
        let text = format!("1\n2\n{}\n3", code().to_string().replace('-', "\n"));
        let lines: Vec<_> = text.lines().map(str::as_bytes).collect();
        let refused = CodeGuard::default().refused(&room("a"), &lines, &[], false, Instant::now());
        assert_eq!(refused, Vec::from_iter(2..16));
    }

    #[test]
    fn the_rest_of_a_code_is_expected_in_its_room_and_for_a_while() {
        let (mut guard, text, now) = (CodeGuard::default(), code().to_string(), Instant::now());
        let mut is_sent = |name, line: &str, now| {
            guard.refused(&room(name), &[line.as_bytes()], &[Head::of(&code().room)], true, now).is_empty()
        };
        assert!(!is_sent("a", &text[..20], now));
        assert!(is_sent("a", "Hello", now) && is_sent("b", "1234", now));
        assert!(!is_sent("a", &text[20..40], now));
        assert!(is_sent("a", "1234", now + limits::INVITATION_REST));
    }

    #[test]
    fn the_last_line_of_a_code_of_an_unknown_room_is_refused() {
        let (mut guard, text, now) = (CodeGuard::default(), code().to_string(), Instant::now());
        let halves = [&text[..33], &text[33..]];
        assert_eq!(
            halves.map(|half| guard.refused(&room("a"), &[half.as_bytes()], &[], true, now).len()),
            [0, 1]
        );
    }
}
