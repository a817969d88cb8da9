//! A QR code for a terminal: two rows of modules on one line.

use qrcodegen::{QrCode, QrCodeEcc};

/// `None` if the text is too long for a code that a phone can read off a screen.
pub(super) fn code(text: &str) -> Option<String> {
    let code = QrCode::encode_text(text, QrCodeEcc::Low).ok().filter(|code| code.size() <= 81)?;
    // Two light modules around it are enough for phones, and fit on more screens than the standard's four.
    let range = -2..code.size() + 2;
    let mut lines = String::new();
    for y in range.clone().step_by(2) {
        // Black on white, whatever the colours of the terminal are.
        lines.push_str("\x1b[38;5;232;48;5;231m");
        for x in range.clone() {
            lines.push(match (code.get_module(x, y), code.get_module(x, y + 1)) {
                (false, false) => ' ',
                (true, false) => '▀',
                (false, true) => '▄',
                (true, true) => '█',
            });
        }
        lines.push_str("\x1b[0m\n");
    }
    lines.pop();
    Some(lines)
}

/// The modules of a code for a page, without the light ones around it. `None` if no code holds the text.
pub(super) fn rows(text: &str) -> Option<Vec<String>> {
    let code = QrCode::encode_text(text, QrCodeEcc::Low).ok()?;
    let row = |y| (0..code.size()).map(|x| if code.get_module(x, y) { '1' } else { '0' }).collect();
    Some((0..code.size()).map(row).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_code_is_square_and_an_invitation_fits() {
        let line = "x".repeat(300);
        let code = super::code(&line).expect("it fits");
        let lines: Vec<usize> = code.lines().map(|line| line.matches([' ', '▀', '▄', '█']).count()).collect();
        assert!(
            lines.iter().all(|width| *width == lines[0]) && lines.len() == lines[0].div_ceil(2),
            "{lines:?}"
        );
        assert_eq!(super::code(&"x".repeat(3000)), None);
    }
}
