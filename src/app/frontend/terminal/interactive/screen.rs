//! The terminal side of the interactive chat. It connects the key decoder, the line editor and the terminal:
//! keys become lines, and texts appear above the line that is being typed.

use std::{io, path::PathBuf};

use warren_model::features;

use super::{
    editor::{Edit, Editor},
    history::{LineHistory, may_reveal},
    keys::{KeyDecoder, Keystroke},
    terminal::Terminal,
    words::Completions,
};
use crate::app::frontend::{stdio::Output, text::printable};

pub(super) struct Screen {
    terminal: Terminal,
    output: Output,
    editor: Editor,
    keys: KeyDecoder,
    /// The file in which typed lines are saved.
    pub(super) history: LineHistory,
    /// Temporary text before the prompt, such as a progress bar.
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

    /// Buffers input bytes for [`Self::handle_keys`].
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.keys.push(bytes);
        // Return to raw mode if the shell has reset the terminal.
        self.terminal.restore_raw_mode()
    }

    /// Handles the buffered keys up to the end of a line or of the input. Returns `None` if more keys are
    /// needed.
    pub(super) async fn handle_keys(&mut self, words: &Completions) -> io::Result<Option<Typed>> {
        while let Some(key) = self.keys.next() {
            // Some terminals do not mark pasted text (bracketed paste), so text that is already buffered
            // behind an Enter counts as a paste. In a `/msg`, that Enter becomes a line break. Otherwise the
            // rest of the direct message would be sent to the room.
            let is_pasted =
                key == Keystroke::Enter && self.editor.text().starts_with("/msg ") && self.keys.has_text();
            let key = if is_pasted { Keystroke::Pasted('\n') } else { key };
            match self.editor.press(key, |text, start| words.of(text, start)) {
                Edit::Draw => {}
                Edit::Bell => self.output.write_all(b"\x07").await?,
                // Move the cursor to the top left, and erase the screen.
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

    /// Removes the lines that may reveal `text` from the editor's history. It is the text of a message that
    /// the user has edited or deleted.
    pub(super) fn forget(&mut self, text: &str) {
        self.editor.forget(&|line| may_reveal(line, text));
    }

    /// Returns the name of the peer to which a direct message is being typed.
    pub(super) fn addressee(&self) -> Option<&str> {
        if !features::MAIL.is_built {
            return None;
        }
        let rest = self.editor.text().strip_prefix("/msg ")?;
        Some(rest.split_once(' ')?.0)
    }

    /// Shows a text above the line that is being typed. An empty text only redraws that line.
    pub(super) async fn draw(&self, text: &str) -> io::Result<()> {
        let prompt = self.status.clone() + &self.prompt;
        self.output.write_all(self.terminal.draw(text, &prompt, &self.editor).as_bytes()).await
    }
}
