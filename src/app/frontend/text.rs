//! Peers, rooms and messages as text for people. The functions take strings, since the terminal has events as
//! values of [`api`](crate::engine::api), and all else is JSON. An unknown nickname is empty. Pure.

use std::fmt::Display;

pub(super) use crate::base::model::label::{name, short};
use crate::base::{model::unprintable, scan};

/// The name of a room, with whether it is private if that is given. No name can pass for this, since it has a space.
pub(super) fn room_name(room: &str, is_private: Option<bool>) -> String {
    room.to_owned()
        + match is_private {
            Some(true) => " (private)",
            Some(false) => " (public)",
            None => "",
        }
}

/// A message. `author`: a [`label`]; none if the message is unsigned.
pub(super) fn message(room: &str, author: Option<String>, is_action: bool, text: &str) -> String {
    let author = author.unwrap_or_else(|| "unsigned".into());
    let text = printable(text);
    if is_action { format!("[{room}] * {author} {text}") } else { format!("[{room}] {author}: {text}") }
}

/// What follows the text of an edited line or a reply. `quote`: the [`label`] of the answered line's author, and an excerpt.
pub(super) fn links(is_edited: bool, is_reply: bool, quote: Option<(String, &str)>) -> String {
    let edited = if is_edited { " (edited)" } else { "" };
    match quote {
        // Continued lines of a text are indented further, so none can pass for a quote.
        Some((author, text)) => format!("{edited}\n  in reply to {author}: {}", one_line(text)),
        None if is_reply => format!("{edited}\n  in reply to an earlier message"),
        None => edited.into(),
    }
}

/// What the author of an attachment did. `handle`: what tells it from others of its name.
pub(super) fn attachment(name: &str, size: u64, handle: &str) -> String {
    format!("attached '{}', {size} bytes; /save {handle}", crate::base::files::name::safe(name))
}

/// Says that messages are missing. A `count` of 0 is unknown.
pub(super) fn gap(room: &str, author: Option<String>, count: u32) -> String {
    let from = author.map(|author| format!(" from {author}")).unwrap_or_default();
    if count == 0 {
        return format!(
            "[{room}] messages{from} may be missing, because that node was out of reach or ended abruptly"
        );
    }
    format!("[{room}] {count} message{}{from} did not arrive", if count == 1 { "" } else { "s" })
}

/// What leaving a room costs.
pub(super) fn only_copies(count: u64) -> String {
    format!("{count} message{} that no other member has", if count == 1 { "" } else { "s" })
}

/// A message from or to one peer, which is a [`label`]. No room can pass for its beginning, which has a space.
pub(super) fn direct(state: &str, peer: &str, text: &str) -> String {
    let text = printable(text);
    match state {
        "read" => format!("[to you] {peer}: {text}"),
        "unread" => format!("[to you, new] {peer}: {text}"),
        _ => format!("[from you, {state}] to {peer}: {text}"),
    }
}

/// How far a transfer is: `[####......] 43 %`.
pub(super) fn bar(offset: u64, size: u64) -> String {
    let percent = (offset.saturating_mul(100) / size.max(1)).min(100) as usize;
    format!("[{}] {percent} %", &"##########.........."[10 - percent / 10..][..10])
}

/// A nickname with the end of the peer ID. `is_taken`: another member used it first.
pub(super) fn label(peer: &dyn Display, nick: &str, is_taken: bool) -> String {
    format!("{}{} ({})", if is_taken { "another " } else { "" }, name(nick), short(peer))
}

/// An address of a node with its peer ID, as each option takes it. That of a reservation has it already.
pub(super) fn with_peer(addr: &dyn Display, peer: &dyn Display) -> String {
    let addr = addr.to_string();
    let end = format!("/p2p/{peer}");
    if addr.ends_with(&end) { addr } else { addr + &end }
}

/// Makes received text safe for a terminal: continued lines are indented, so that none can pass for a message of
/// another author, and characters that move the cursor or hide text are replaced.
pub(super) fn printable(text: &str) -> String {
    if text.is_ascii() && scan::plain_length(text.as_bytes(), [0x7f; 3], false) == text.len() {
        return text.into();
    }
    let lines: Vec<String> = text.trim_end_matches(['\n', '\r']).lines().map(one_line).collect();
    lines.join("\n    ")
}

/// The same on one line: line breaks are replaced, too.
pub(super) fn one_line(text: &str) -> String {
    // Persian, Hindi and emoji need the two joiners, which move nothing. The Arabic letter mark does.
    let is_shown = |c: char| match c {
        '\t' | '\u{200c}' | '\u{200d}' => true,
        c => !unprintable(c) && c != '\u{61c}',
    };
    text.chars().map(|c| if is_shown(c) { c } else { '\u{fffd}' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_fills() {
        assert_eq!(
            [bar(0, 0), bar(43, 100), bar(7, 7)],
            ["[..........] 0 %", "[####......] 43 %", "[##########] 100 %"]
        );
    }

    #[test]
    fn received_text_cannot_control_the_terminal() {
        assert_eq!(printable("a\x1b[2Jb\r\u{202e}c"), "a\u{fffd}[2Jb\u{fffd}\u{fffd}c");
        assert_eq!(printable("one\n[lobby] eve: two\n"), "one\n    [lobby] eve: two");
        assert_eq!(one_line("one\n\ttwo"), "one\u{fffd}\ttwo");
        assert_eq!(one_line("می‌خواهم 👩‍👧"), "می‌خواهم 👩‍👧");
    }

    #[test]
    fn a_nickname_cannot_pass_for_another_line_or_member() {
        assert_eq!(label(&"16Uiu2HAmABCDEF", "a\u{61c}d\u{3164}a\u{e0041}\u{2800}", false), "ada (…ABCDEF)");
        assert_eq!(label(&"16Uiu2HAmABCDEF", "ada (…RzfL4S): hi", false), "ada (RzfL4S): hi (…ABCDEF)");
        assert_eq!(label(&"16Uiu2HAmABCDEF", "\u{2800}\u{3164}", false), "? (…ABCDEF)");
        assert_eq!(name("Größe 🦫 می"), "Größe 🦫 می");
    }

    #[test]
    fn a_name_that_another_member_used_first_has_a_mark() {
        assert_eq!(label(&"16Uiu2HAmABCDEF", "ada", false), "ada (…ABCDEF)");
        assert_eq!(label(&"16Uiu2HAmABCDEF", "ada", true), "another ada (…ABCDEF)");
    }
}
