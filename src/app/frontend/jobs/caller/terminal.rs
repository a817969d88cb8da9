//! Decides whether a job gets a terminal, and prepares this process's terminal for it.
//!
//! Only the streams that are terminals here become one on the board. By default this terminal still turns
//! Ctrl-C into a signal and ends the lines, so that it also serves cargo or make. With `-t` or `--shell` it
//! is raw, as with ssh: all bytes pass unchanged in both directions.

use std::{
    io::{self, IsTerminal},
    os::fd::{AsFd, BorrowedFd},
};

use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex, Termios};
use warren_runner::wire::Terminal;

use crate::app::{cli::Exec, frontend::ctl::CtlError};

/// Restores the settings of this process's terminal when it is dropped.
pub(super) struct SavedSettings(Termios);

/// Returns the terminal that the job should get.
pub(super) fn wanted(args: &Exec) -> Result<Option<Terminal>, CtlError> {
    if args.tty && (args.no_tty || args.all) {
        return Err(CtlError::Usage("-t cannot be combined with -T or --all".into()));
    }
    if !args.tty && (args.no_tty || args.all || !io::stdout().is_terminal()) {
        return Ok(None);
    }
    let has_keyboard = !args.no_stdin && io::stdin().is_terminal() && !is_in_background();
    Ok(Some(Terminal {
        has_input: has_keyboard || args.tty,
        has_errors: are_outputs_one_file() || args.tty,
        is_raw: has_keyboard && (args.tty || args.shell),
        ..size()
    }))
}

/// Returns a terminal that has only the size of this process's.
pub(super) fn size() -> Terminal {
    let size = termios::tcgetwinsize(io::stdout()).or_else(|_| termios::tcgetwinsize(io::stdin()));
    let Ok(size) = size else { return Terminal::default() };
    Terminal { rows: size.ws_row.into(), columns: size.ws_col.into(), ..Terminal::default() }
}

/// Whether standard output and standard error are the same file, pipe or terminal.
pub(super) fn are_outputs_one_file() -> bool {
    let identity =
        |file: BorrowedFd<'_>| rustix::fs::fstat(file).map(|status| (status.st_dev, status.st_ino));
    identity(io::stdout().as_fd()).is_ok_and(|output| identity(io::stderr().as_fd()) == Ok(output))
}

/// Whether standard input is a terminal that another process group has. Reading it would stop this process.
pub(super) fn is_in_background() -> bool {
    termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group != rustix::process::getpgrp())
}

/// Leaves the echo and the editing of lines to the job's terminal, if that gets the input.
pub(super) fn hand_over(terminal: &Terminal, has_input: bool) -> Option<SavedSettings> {
    if !terminal.has_input || !has_input || is_in_background() {
        return None;
    }
    let saved = termios::tcgetattr(io::stdin()).ok()?;
    // Another job has the terminal, and will restore it.
    if !saved.local_modes.contains(LocalModes::ICANON) {
        return None;
    }
    let mut settings = saved.clone();
    if terminal.is_raw {
        settings.make_raw();
    } else {
        settings.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
        settings.special_codes[SpecialCodeIndex::VMIN] = 1;
        settings.special_codes[SpecialCodeIndex::VTIME] = 0;
    }
    termios::tcsetattr(io::stdin(), OptionalActions::Now, &settings).ok()?;
    Some(SavedSettings(saved))
}

impl Drop for SavedSettings {
    fn drop(&mut self) {
        // In the background, the shell has set the terminal. Otherwise a failure means that the terminal is gone.
        if !is_in_background() {
            let _ = termios::tcsetattr(io::stdin(), OptionalActions::Drain, &self.0);
        }
    }
}
