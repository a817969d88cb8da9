//! Draws QR codes for invitations. At a terminal, each line of text shows two rows of modules (the squares of
//! a code) with half-block characters. The web page gets the plain rows instead.

use std::{borrow::Cow, io};

use qrcodegen::{QrCode, QrCodeEcc};

/// Begins each line of a code: black on white, whatever the colours of the terminal are.
const LINE_START: &str = "\x1b[38;5;232;48;5;231m";
const LINE_END: &str = "\x1b[0m";

/// The columns and lines that are assumed for a terminal that does not report its size, such as a serial console.
const USUAL_SIZE: (usize, usize) = (80, 24);

/// Draws a QR code, which must pass through [`fitted`] before it is shown. Returns `None` if the text is too
/// long.
pub(super) fn code(text: &str) -> Option<String> {
    let code = QrCode::encode_text(text, QrCodeEcc::Low).ok()?;
    // A quiet zone of two modules is enough for phones, and fits on more screens than the standard's four.
    let range = -2..code.size() + 2;
    let mut lines = String::new();
    for y in range.clone().step_by(2) {
        lines.push_str(LINE_START);
        for x in range.clone() {
            lines.push(match (code.get_module(x, y), code.get_module(x, y + 1)) {
                (false, false) => ' ',
                (true, false) => '▀',
                (false, true) => '▄',
                (true, true) => '█',
            });
        }
        lines.push_str(LINE_END);
        lines.push('\n');
    }
    lines.pop();
    Some(lines)
}

/// Replaces the QR code in a text by a note if the terminal at standard output is too small to show all of
/// it.
///
/// This is a step of its own, since a node may draw the code for a terminal in another process, whose size it
/// does not know.
pub(super) fn fitted(text: &str) -> Cow<'_, str> {
    if !text.contains(LINE_START) {
        return text.into();
    }
    let size = match rustix::termios::tcgetwinsize(io::stdout()) {
        Ok(size) if size.ws_col > 0 && size.ws_row > 0 => (size.ws_col.into(), size.ws_row.into()),
        _ => USUAL_SIZE,
    };
    fitted_to(text, size)
}

fn fitted_to(text: &str, (columns, lines): (usize, usize)) -> Cow<'_, str> {
    let (Some(first_line_at), Some(last_line_at)) = (text.find(LINE_START), text.rfind(LINE_START)) else {
        return text.into();
    };
    let Some((modules, after)) = text[last_line_at + LINE_START.len()..].split_once(LINE_END) else {
        return text.into();
    };
    let width = modules.chars().count();
    // A code is square, and each line shows two of its rows. The cursor takes a line, too.
    let height = width.div_ceil(2) + 1;
    if width <= columns && height <= lines {
        return text.into();
    }
    format!(
        "{}(no QR code: it needs a terminal of {width} columns and {height} lines){after}",
        &text[..first_line_at]
    )
    .into()
}

/// Returns the rows of a QR code as strings of `1` (dark) and `0`, without a quiet zone. Returns `None` if
/// the text is too long.
pub(super) fn rows(text: &str) -> Option<Vec<String>> {
    let code = QrCode::encode_text(text, QrCodeEcc::Low).ok()?;
    let row = |y| (0..code.size()).map(|x| if code.get_module(x, y) { '1' } else { '0' }).collect();
    Some((0..code.size()).map(row).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_square_and_an_invitation_fits() {
        let code = code(&"x".repeat(300)).expect("it fits");
        let lines: Vec<usize> = code.lines().map(|line| line.matches([' ', '▀', '▄', '█']).count()).collect();
        assert!(
            lines.iter().all(|width| *width == lines[0]) && lines.len() == lines[0].div_ceil(2),
            "{lines:?}"
        );
        assert_eq!(super::code(&"x".repeat(3000)), None);
    }

    #[test]
    fn a_code_that_is_too_wide_or_too_high_gives_way_to_a_note() {
        let text = format!("before\n{}\nafter", code(&"x".repeat(134)).expect("it fits"));
        assert_eq!(fitted_to(&text, USUAL_SIZE), text);
        assert_eq!(fitted_to(&text, (45, 24)), text);
        let note = "before\n(no QR code: it needs a terminal of 45 columns and 24 lines)\nafter";
        assert_eq!(fitted_to(&text, (44, 24)), note);
        assert_eq!(fitted_to(&text, (45, 23)), note);
    }
}
