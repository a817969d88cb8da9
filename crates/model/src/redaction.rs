//! Keeps secrets out of diagnostics. The log, standard error, JSON errors, faults, the chat's errors and the
//! library's errors all pass their text through [`hide_secrets`], so a message may quote any input.
//!
//! A secret in the wrong place is often damaged too, so its checksum cannot identify it. The text is judged by
//! its form instead:
//!
//! - `keys`: words, numbers and peer IDs are shown, and random characters are not.
//! - `values`: of a URL, only the scheme, the host and the port are shown, and of a variable only the name.
//!
//! An error that cuts or escapes its input would destroy that form, so it quotes an [`excerpt`]. A password has no form at
//! all, so the code that reads one never quotes it.

mod keys;
/// Creates the list of a node's faults, which are the problems that it currently reports. The list hides the
/// secrets of invitations, since an error may quote one, and peers that monitor the node see the list.
pub fn fault_list() -> faults::FaultList {
    faults::FaultList::redacting(hide_secrets)
}

#[cfg(test)]
mod tests;
mod values;

use warren_base::faults;

use crate::{code::Code, features, recovery_code::RecoveryCode};

/// A function that sets the flag of each byte of a text that must not be shown.
type Marker = fn(&str, &mut [bool]);

/// Replaces all that may be a secret in a diagnostic with ellipses.
pub fn hide_secrets(text: &str) -> String {
    hide(text, &[keys::mark, values::mark])
}

/// Replaces invitation secrets, codes, tokens and keys with ellipses, and leaves URLs and variables. This is for
/// a text that is no diagnostic, such as an argument or a typed line.
pub fn hide_keys(text: &str) -> String {
    hide(text, &[keys::mark])
}

/// Returns at most `max_chars` characters of an input for an error to quote, and an ellipsis if it has more.
pub fn excerpt(input: &str, max_chars: usize) -> String {
    // The quotes show where the input ends, as they will in the error.
    let quoted = hide_secrets(&["'", input, "'"].concat());
    let shown = quoted.strip_circumfix('\'', '\'').unwrap_or(&quoted);
    match shown.char_indices().nth(max_chars) {
        Some((end, _)) => [&shown[..end], "…"].concat(),
        None => shown.into(),
    }
}

fn hide(text: &str, markers: &[Marker]) -> String {
    // A code may happen to look like words, so the checksums find the intact ones first.
    let text = if features::PRIVATE.is_built { RecoveryCode::hide(text.into()) } else { text.into() };
    let text = if features::PAIRING.is_built { Code::hide(&text) } else { text };
    let mut is_hidden = vec![false; text.len()];
    for mark in markers {
        mark(&text, &mut is_hidden);
    }
    let mut shown = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if !is_hidden[at] {
            shown.push(c);
        } else if !shown.ends_with('…') {
            shown.push('…');
        }
    }
    shown
}
