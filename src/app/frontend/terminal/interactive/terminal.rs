//! Controls the terminal device for the line editor: switches it to raw mode and back, and builds the escape
//! sequences that draw messages above the edited line.

use std::{
    fmt::Write as _,
    io,
    os::fd::{AsFd, OwnedFd},
};

use rustix::{
    process::Signal,
    termios::{self, InputModes, LocalModes, OptionalActions, SpecialCodeIndex, Termios},
};

use super::editor::Editor;
use crate::app::frontend::qr;

/// A terminal in raw mode, which sends each key at once and does not echo it. Dropping this restores the
/// previous mode.
pub(super) struct Terminal {
    terminal: OwnedFd,
    /// The mode to restore.
    original_mode: Termios,
}

/// Turn bracketed paste on and off. With it, the terminal puts marks around pasted text.
const BRACKETED_PASTE_ON: &str = "\x1b[?2004h";
const BRACKETED_PASTE_OFF: &str = "\x1b[?2004l";

/// Goes to the beginning of the line, and clears it.
const CLEAR_LINE: &str = "\r\x1b[K";

/// Save and restore the cursor's position. It cannot be computed, since only the terminal knows how wide its
/// characters are.
const SAVE_CURSOR: &str = "\x1b7";
const RESTORE_CURSOR: &str = "\x1b8";

impl Terminal {
    /// Switches the terminal at standard input to raw mode. Fails if standard input is not a terminal.
    pub(super) fn open() -> io::Result<Self> {
        let terminal = io::stdin().as_fd().try_clone_to_owned()?;
        let original_mode = termios::tcgetattr(&terminal)?;
        let terminal = Terminal { terminal, original_mode };
        terminal.enter_raw_mode()?;
        Ok(terminal)
    }

    /// Switches to raw mode, and turns bracketed paste on.
    fn enter_raw_mode(&self) -> io::Result<()> {
        let mut modes = self.original_mode.clone();
        modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::IEXTEN;
        modes.input_modes -= InputModes::ICRNL | InputModes::IXON;
        modes.special_codes[SpecialCodeIndex::VMIN] = 1;
        modes.special_codes[SpecialCodeIndex::VTIME] = 0;
        // Make Ctrl-Z an ordinary key, so that `suspend` can restore the terminal before the process stops.
        // Ctrl-C still raises a signal.
        modes.special_codes[SpecialCodeIndex::VSUSP] = 0;
        termios::tcsetattr(&self.terminal, OptionalActions::Drain, &modes)?;
        self.write(BRACKETED_PASTE_ON);
        Ok(())
    }

    /// Switches to raw mode again if the shell has reset it, as after a signal other than Ctrl-Z has stopped
    /// this process.
    pub(super) fn restore_raw_mode(&self) -> io::Result<()> {
        let is_lost = |modes: Termios| modes.local_modes.contains(LocalModes::ICANON);
        if termios::tcgetattr(&self.terminal).is_ok_and(is_lost) { self.enter_raw_mode() } else { Ok(()) }
    }

    /// Undoes `enter_raw_mode`.
    fn leave_raw_mode(&self) {
        self.write(&format!("{CLEAR_LINE}{BRACKETED_PASTE_OFF}"));
        // Nothing can be done about a terminal that is gone.
        let _ = termios::tcsetattr(&self.terminal, OptionalActions::Drain, &self.original_mode);
    }

    /// Stops this process as Ctrl-Z does, until the shell continues it.
    pub(super) fn suspend(&self) -> io::Result<()> {
        self.leave_raw_mode();
        rustix::process::kill_process(rustix::process::getpid(), Signal::TSTP)?;
        self.enter_raw_mode()
    }

    fn write(&self, text: &str) {
        let _ = rustix::io::write(io::stdout().as_fd(), text.as_bytes());
    }

    /// Returns the output that shows `text` above the edited line. An empty text only redraws the line.
    pub(super) fn draw(&self, text: &str, prompt: &str, editor: &Editor) -> String {
        let columns = termios::tcgetwinsize(&self.terminal).map_or(0, |size| usize::from(size.ws_col));
        // A serial console does not report its size.
        let columns = if columns == 0 { 80 } else { columns };
        // Characters from U+1100 on may be two columns wide.
        let prompt_width: usize = prompt.chars().map(|c| if c >= '\u{1100}' { 2 } else { 1 }).sum();
        // Even behind a very long prompt, a few columns of the line are shown.
        let (before, after) = editor.window(columns.saturating_sub(prompt_width).max(8));
        let mut bytes = CLEAR_LINE.to_owned();
        if !text.is_empty() {
            // Writing to a string cannot fail.
            let _ = writeln!(bytes, "{}", qr::fitted(text));
        }
        let _ = write!(bytes, "{prompt}{before}{SAVE_CURSOR}{after}{RESTORE_CURSOR}");
        bytes
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.leave_raw_mode();
    }
}
