//! The terminal's side of a chat: keys become lines, and texts appear above the line that is being typed.

use std::{io, path::PathBuf};

use super::{
    editor::{Edit, Editor},
    history::{LineHistory, reveals},
    keys::{KeyDecoder, Keystroke},
    terminal::Terminal,
    words::Completions,
};
use crate::{
    app::frontend::{stdio::Output, text::printable},
    base::features,
};

pub(super) struct Screen {
    terminal: Terminal,
    output: Output,
    editor: Editor,
    keys: KeyDecoder,
    pub(super) history: LineHistory,
    /// What stands before the prompt for a while.
    pub(super) status: String,
    pub(super) prompt: String,
}

pub(super) enum Typed {
    Line(String),
    /// The input has ended.
    End,
}

impl Screen {
    pub(super) fn new(terminal: Terminal, output: Output, history: Option<PathBuf>) -> Self {
        let (history, lines) = LineHistory::load(history);
        let editor = Editor::new(lines);
        let keys = KeyDecoder::default();
        Screen { terminal, output, editor, keys, history, status: String::new(), prompt: String::new() }
    }

    /// Takes keys for [`Self::press`].
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.keys.push(bytes);
        self.terminal.keep()
    }

    /// Handles keys up to the end of a line or of the input.
    pub(super) async fn press(&mut self, words: &Completions) -> io::Result<Option<Typed>> {
        while let Some(key) = self.keys.next() {
            // Without marks around a paste, more text behind an Enter shows it. Its last line must not stay for the room.
            let is_pasted =
                key == Keystroke::Enter && self.editor.text().starts_with("/msg ") && self.keys.has_text();
            let key = if is_pasted { Keystroke::Pasted('\n') } else { key };
            match self.editor.press(key, |text, start| words.of(text, start)) {
                Edit::Draw => {}
                Edit::Bell => self.output.write_all(b"\x07").await?,
                Edit::Clear => self.output.write_all(b"\x1b[H\x1b[2J").await?,
                Edit::Suspend => self.terminal.suspend()?,
                Edit::End => return Ok(Some(Typed::End)),
                Edit::Line(line) => {
                    self.draw(&format!("{}{}", self.prompt, printable(&line))).await?;
                    return Ok(Some(Typed::Line(line)));
                }
            }
        }
        self.draw("").await?;
        Ok(None)
    }

    /// The lines that have sent a text cannot be recalled any more.
    pub(super) fn forget(&mut self, text: &str) {
        self.editor.forget(&|line| reveals(line, text));
    }

    /// The peer to which a direct message is being typed.
    pub(super) fn addressee(&self) -> Option<&str> {
        if !features::MAIL.is_built {
            return None;
        }
        let rest = self.editor.text().strip_prefix("/msg ")?;
        Some(rest.split_once(' ')?.0)
    }

    /// Shows a text above the typed line. An empty one only draws that line.
    pub(super) async fn draw(&self, text: &str) -> io::Result<()> {
        let prompt = self.status.clone() + &self.prompt;
        self.output.write_all(self.terminal.draw(text, &prompt, &self.editor).as_bytes()).await
    }
}
