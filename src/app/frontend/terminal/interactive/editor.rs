//! The state of the line editor: text, cursor, history and completion. It does no I/O. `screen` passes keys
//! in, and draws the result.

use std::collections::VecDeque;

use super::{
    clusters::{self, width},
    keys::Keystroke,
};
use crate::app::frontend::limits;

/// What the caller has to do after a key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Edit {
    /// The line may have changed: draw it.
    Draw,
    /// A line is complete.
    Line(String),
    /// The line is full, or there is nothing to complete.
    Bell,
    /// The screen is to be cleared.
    Clear,
    /// The program is to be stopped until it is continued.
    Suspend,
    /// The end of the input.
    End,
}

#[derive(Default)]
pub(super) struct Editor {
    text: String,
    /// The byte offset of the cursor, at the start of a grapheme cluster.
    cursor: usize,
    history: VecDeque<String>,
    /// While browsing the history: the index of the line that is shown, and the text that was typed before.
    recalled: Option<(usize, String)>,
    completion: Option<Completion>,
    /// Whether the first character was pasted, in which case a slash there may not be meant as a command.
    begins_pasted: bool,
}

/// A completion in progress. Each further Tab inserts the next candidate.
struct Completion {
    /// The byte offset of the word that is being completed.
    start: usize,
    candidates: Vec<String>,
    /// The candidate that is inserted now.
    index: usize,
}

impl Editor {
    /// Creates an editor with these earlier lines, the oldest first.
    pub(super) fn new(history: impl IntoIterator<Item = String>) -> Self {
        Editor { history: history.into_iter().collect(), ..Editor::default() }
    }

    /// Removes the matching lines from the history.
    pub(super) fn forget(&mut self, is_unwanted: &dyn Fn(&str) -> bool) {
        self.history.retain(|line| !is_unwanted(line));
        self.recalled = None;
    }

    /// Returns the text typed so far.
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Handles a key. `candidates` gets the text up to the cursor and the byte offset of its last word, and
    /// returns the completions of that word.
    pub(super) fn press(&mut self, key: Keystroke, candidates: impl Fn(&str, usize) -> Vec<String>) -> Edit {
        if key != Keystroke::Tab {
            self.completion = None;
        }
        match key {
            Keystroke::Char(_) | Keystroke::Pasted(_) if self.text.len() >= limits::LINE_BYTES => {
                return Edit::Bell;
            }
            Keystroke::Char(c) | Keystroke::Pasted(c) => {
                if self.cursor == 0 {
                    self.begins_pasted = key != Keystroke::Char(c);
                }
                self.text.insert(self.cursor, c);
                self.cursor += c.len_utf8();
            }
            Keystroke::Tab => return self.complete(candidates),
            Keystroke::Enter => return self.enter(),
            Keystroke::EndOfInput if self.text.is_empty() => return Edit::End,
            Keystroke::Backspace => self.delete(clusters::start(&self.text, self.cursor), self.cursor),
            Keystroke::Delete | Keystroke::EndOfInput => {
                self.delete(self.cursor, clusters::end(&self.text, self.cursor))
            }
            Keystroke::DeleteWord => self.delete(self.word_start(), self.cursor),
            Keystroke::DeleteToStart => self.delete(0, self.cursor),
            Keystroke::DeleteToEnd => self.delete(self.cursor, self.text.len()),
            Keystroke::Left => self.cursor = clusters::start(&self.text, self.cursor),
            Keystroke::Permission => self.cursor = clusters::end(&self.text, self.cursor),
            Keystroke::WordLeft => self.cursor = self.word_start(),
            Keystroke::WordRight => self.cursor = self.word_end(),
            Keystroke::Home => self.cursor = 0,
            Keystroke::End => self.cursor = self.text.len(),
            Keystroke::Up => self.recall(true),
            Keystroke::Down => self.recall(false),
            Keystroke::Clear => return Edit::Clear,
            Keystroke::Suspend => return Edit::Suspend,
        }
        Edit::Draw
    }

    /// Returns the part of the text that fits into `columns`, split at the cursor.
    pub(super) fn window(&self, columns: usize) -> (String, String) {
        // Leave a quarter of the columns, plus two, for the text after the cursor.
        let max_width_before = columns.saturating_sub(columns / 4 + 2);
        // Extend the window from the cursor to the left, and then fill the remaining columns to the right.
        let mut start = self.cursor;
        let mut width_before = 0;
        while start > 0 {
            let earlier = clusters::start(&self.text, start);
            width_before += width(&self.text[earlier..start]);
            if width_before > max_width_before {
                break;
            }
            start = earlier;
        }
        let mut end = self.cursor;
        let mut total_width = width_before.min(columns);
        while end < self.text.len() {
            let later = clusters::end(&self.text, end);
            total_width += width(&self.text[end..later]);
            if total_width >= columns {
                break;
            }
            end = later;
        }
        (visible(&self.text[start..self.cursor]), visible(&self.text[self.cursor..end]))
    }

    /// Takes the line for sending, and adds it to the history.
    fn enter(&mut self) -> Edit {
        let mut text = std::mem::take(&mut self.text);
        // Double the leading slash of a multi-line paste, so that it is sent as text. `/msg` and `/join` stay
        // commands: a direct message must not go to the room.
        let is_multiline_paste = std::mem::take(&mut self.begins_pasted) && text.trim_end().contains('\n');
        let stays_command = text.starts_with("/msg ") || text.starts_with("/join ");
        if is_multiline_paste && text.starts_with('/') && !stays_command {
            text.insert(0, '/');
        }
        self.cursor = 0;
        self.recalled = None;
        if !text.trim().is_empty() && self.history.back() != Some(&text) {
            if self.history.len() >= limits::EDITOR_LINES {
                self.history.pop_front();
            }
            self.history.push_back(text.clone());
        }
        Edit::Line(text)
    }

    fn delete(&mut self, start: usize, end: usize) {
        self.text.replace_range(start..end, "");
        self.cursor = start;
    }

    fn word_start(&self) -> usize {
        let before = self.text[..self.cursor].trim_end();
        match before.char_indices().rfind(|(_, c)| c.is_whitespace()) {
            Some((at, space)) => at + space.len_utf8(),
            None => 0,
        }
    }

    fn word_end(&self) -> usize {
        let rest = &self.text[self.cursor..];
        let leading_space = rest.len() - rest.trim_start().len();
        rest[leading_space..]
            .find(char::is_whitespace)
            .map_or(self.text.len(), |at| self.cursor + leading_space + at)
    }

    /// Shows the previous line of the history if `is_earlier`, and otherwise the next one. After the latest
    /// line comes the text that was typed before.
    fn recall(&mut self, is_earlier: bool) {
        let at = self.recalled.as_ref().map_or(self.history.len(), |(at, _)| *at);
        let next = if is_earlier { at.checked_sub(1) } else { Some(at + 1) };
        let Some(next) = next.filter(|next| *next <= self.history.len()) else { return };
        self.begins_pasted = false;
        let draft = match self.recalled.take() {
            Some((_, draft)) => draft,
            None => std::mem::take(&mut self.text),
        };
        match self.history.get(next) {
            Some(line) => {
                self.text.clone_from(line);
                self.recalled = Some((next, draft));
            }
            None => self.text = draft,
        }
        self.cursor = self.text.len();
    }

    fn complete(&mut self, candidates: impl Fn(&str, usize) -> Vec<String>) -> Edit {
        let mut completion = match self.completion.take() {
            Some(Completion { start, candidates, index }) => {
                let index = (index + 1) % candidates.len();
                Completion { start, candidates, index }
            }
            None => {
                let start = self.text[..self.cursor].rfind(' ').map_or(0, |at| at + 1);
                let mut candidates = candidates(&self.text[..self.cursor], start);
                candidates.sort_unstable();
                candidates.dedup();
                if candidates.is_empty() {
                    return Edit::Bell;
                }
                Completion { start, candidates, index: 0 }
            }
        };
        let word = &completion.candidates[completion.index];
        self.text.replace_range(completion.start..self.cursor, word);
        self.cursor = completion.start + word.len();
        if completion.candidates.len() > 1 {
            completion.candidates.shrink_to_fit();
            self.completion = Some(completion);
        }
        Edit::Draw
    }
}

/// Replaces control characters, which would move the cursor, by visible ones.
fn visible(text: &str) -> String {
    text.chars()
        .map(|c| {
            if c == '\t' {
                ' '
            } else if c == '\n' {
                '¶'
            } else if c.is_control() {
                char::REPLACEMENT_CHARACTER
            } else {
                c
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use warren_base::testing::effort;

    use super::*;

    fn typed(editor: &mut Editor, text: &str) {
        for c in text.chars() {
            editor.press(Keystroke::Char(c), |_, _| Vec::new());
        }
    }

    fn press(editor: &mut Editor, keys: &[Keystroke]) -> Edit {
        let pressed = keys.iter().map(|key| editor.press(*key, |_, _| Vec::new()));
        pressed.last().expect("a key")
    }

    fn line(editor: &mut Editor) -> String {
        match press(editor, &[Keystroke::Enter]) {
            Edit::Line(line) => line,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn keys_edit_whole_characters_and_words() {
        let mut editor = Editor::default();
        typed(&mut editor, "one 👩‍👩‍👧‍👦 three");
        press(&mut editor, &[Keystroke::WordLeft, Keystroke::Backspace, Keystroke::Backspace]);
        typed(&mut editor, "2 ");
        press(&mut editor, &[Keystroke::Home, Keystroke::Delete, Keystroke::End, Keystroke::DeleteWord]);
        assert_eq!(line(&mut editor), "ne 2 ");
        assert_eq!(press(&mut editor, &[Keystroke::EndOfInput]), Edit::End);
    }

    #[test]
    fn the_history_keeps_what_was_half_typed() {
        let mut editor = Editor::new(["old".to_owned()]);
        typed(&mut editor, "new");
        line(&mut editor);
        typed(&mut editor, "half");
        press(&mut editor, &[Keystroke::Up, Keystroke::Up, Keystroke::Up]);
        assert_eq!(editor.text, "old");
        press(&mut editor, &[Keystroke::Down, Keystroke::Down, Keystroke::Down]);
        assert_eq!(line(&mut editor), "half");
    }

    #[test]
    fn a_slash_that_begins_several_pasted_lines_is_text() {
        let mut editor = Editor::default();
        for (before, pasted, entered) in [
            ("", "/quit\nnow", "//quit\nnow"),
            ("", "/quit\n", "/quit\n"),
            ("", "/msg bob one\ntwo", "/msg bob one\ntwo"),
            ("/me ", "one\ntwo", "/me one\ntwo"),
        ] {
            typed(&mut editor, before);
            press(&mut editor, &pasted.chars().map(Keystroke::Pasted).collect::<Vec<_>>());
            assert_eq!(line(&mut editor), entered);
        }
    }

    #[test]
    fn tabs_try_each_candidate() {
        let mut editor = Editor::default();
        typed(&mut editor, "/join d");
        let rooms = |text: &str, start: usize| {
            let rooms = ["den", "dock", "attic"].map(str::to_owned);
            rooms.into_iter().filter(|room| room.starts_with(&text[start..])).collect()
        };
        let mut seen = Vec::new();
        for _ in 0..3 {
            assert_eq!(editor.press(Keystroke::Tab, rooms), Edit::Draw);
            seen.push(editor.text.clone());
        }
        assert_eq!(seen, ["/join den", "/join dock", "/join den"]);
        typed(&mut editor, "x");
        assert_eq!(editor.press(Keystroke::Tab, rooms), Edit::Bell);
    }

    #[test]
    fn the_cursor_is_always_in_the_window() {
        let mut editor = Editor::default();
        typed(&mut editor, &"abc界👍🏽 ".repeat(30));
        for columns in (8..90).step_by(effort(5, 1)) {
            editor.press(Keystroke::End, |_, _| Vec::new());
            loop {
                let (before, after) = editor.window(columns);
                let all = before.clone() + &after;
                let mut at = 0;
                let mut columns_used = 0;
                while at < all.len() {
                    let end = clusters::end(&all, at);
                    columns_used += width(&all[at..end]);
                    at = end;
                }
                assert!(columns_used < columns, "{columns}: '{before}|{after}'");
                assert!(editor.text[..editor.cursor].ends_with(&before));
                if editor.cursor == 0 {
                    break;
                }
                editor.press(Keystroke::Left, |_, _| Vec::new());
            }
        }
    }
}
