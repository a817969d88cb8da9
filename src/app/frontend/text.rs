//! Formats peers, rooms and messages as text for people.
//!
//! The functions take plain strings, because the terminal has events as values of
//! [`api`](warren_engine::api), while the other callers have JSON. An unknown nickname is passed as an empty
//! string.

use std::fmt::Display;

use warren_base::spelling::unprintable;
use warren_model::{
    label::{name, short},
    scan,
};

/// Formats a room's name, followed by whether the room is private if that is given. No name can imitate the
/// suffix, since the suffix contains a space and a name cannot.
pub(super) fn room_name(room: &str, is_private: Option<bool>) -> String {
    room.to_owned()
        + match is_private {
            Some(true) => " (private)",
            Some(false) => " (public)",
            None => "",
        }
}

/// Formats a message. `author` is a [`label`], or `None` if the message is unsigned. An action is a message
/// that was written with `/me`.
pub(super) fn message(room: &str, author: Option<String>, is_action: bool, text: &str) -> String {
    let author = author.unwrap_or_else(|| "unsigned".into());
    let text = printable(text);
    if is_action { format!("[{room}] * {author} {text}") } else { format!("[{room}] {author}: {text}") }
}

/// Returns the suffix that marks a message as edited or as a reply. `quote` has the [`label`] of the author
/// who is replied to, and an excerpt of that message.
pub(super) fn links(is_edited: bool, is_reply: bool, quote: Option<(String, &str)>) -> String {
    let edited = if is_edited { " (edited)" } else { "" };
    match quote {
        // Continuation lines of a message are indented further, so they cannot imitate a quote.
        Some((author, text)) => format!("{edited}\n  in reply to {author}: {}", one_line(text)),
        None if is_reply => format!("{edited}\n  in reply to an earlier message"),
        None => edited.into(),
    }
}

/// Describes an attachment, as an action of its author. `handle` identifies it for `/save`.
pub(super) fn attachment(name: &str, size: u64, handle: &str) -> String {
    format!("attached '{}', {size} bytes; /save {handle}", warren_model::file_name::safe(name))
}

/// Reports missing messages. A `count` of 0 means that their number is unknown.
pub(super) fn gap(room: &str, author: Option<String>, count: u32) -> String {
    if count == 0 && author.is_none() {
        return format!("[{room}] messages may be missing, because this node's history lacks them");
    }
    let from = author.map(|author| format!(" from {author}")).unwrap_or_default();
    if count == 0 {
        return format!(
            "[{room}] messages{from} may be missing, because that node was out of reach or ended abruptly"
        );
    }
    format!("[{room}] {count} message{}{from} did not arrive", if count == 1 { "" } else { "s" })
}

/// Describes the messages that would be lost by leaving a room.
pub(super) fn messages_only_here(count: u64) -> String {
    format!("{count} message{} that no other member has", if count == 1 { "" } else { "s" })
}

/// Formats a direct message. `state` is `read` or `unread` for a received one, and otherwise the state of its
/// delivery. `peer` is the [`label`] of the other side. No room's name can imitate the prefix, since the
/// prefix contains a space.
pub(super) fn direct(state: &str, peer: &str, text: &str) -> String {
    let text = printable(text);
    match state {
        "read" => format!("[to you] {peer}: {text}"),
        "unread" => format!("[to you, new] {peer}: {text}"),
        _ => format!("[from you, {state}] to {peer}: {text}"),
    }
}

/// Formats the progress of a transfer, as in `[####......] 43 %`.
pub(super) fn bar(offset: u64, size: u64) -> String {
    let percent = (offset.saturating_mul(100) / size.max(1)).min(100) as usize;
    // The bar is a window of ten characters, which slides towards the marks as the transfer proceeds.
    let empty_cells = 10 - percent / 10;
    format!("[{}] {percent} %", &"##########.........."[empty_cells..][..10])
}

/// Formats a rate in decimal units, as in `1.2 MB/s`.
pub(super) fn rate(bytes_per_second: u64) -> String {
    for (factor, unit) in [(1_000_000_000, "GB"), (1_000_000, "MB"), (1000, "kB")] {
        if bytes_per_second >= factor {
            let tenths = bytes_per_second / (factor / 10);
            return format!("{}.{} {unit}/s", tenths / 10, tenths % 10);
        }
    }
    format!("{bytes_per_second} B/s")
}

/// Formats a time in its two largest units, as in `1 min 20 s`.
pub(super) fn rough_time(seconds: u64) -> String {
    let minutes = seconds / 60;
    let hours = minutes / 60;
    if hours >= 24 {
        format!("{} d {} h", hours / 24, hours % 24)
    } else if hours > 0 {
        format!("{hours} h {} min", minutes % 60)
    } else if minutes > 0 {
        format!("{minutes} min {} s", seconds % 60)
    } else {
        format!("{seconds} s")
    }
}

/// Formats a nickname with the end of the peer ID. `is_taken` means that another member used the name first.
pub(super) fn label(peer: &dyn Display, nick: &str, is_taken: bool) -> String {
    format!("{}{} ({})", if is_taken { "another " } else { "" }, name(nick), short(peer))
}

/// Appends the peer ID to an address, which is the form that options accept. The address of a relay
/// reservation ends with it already.
pub(super) fn with_peer(addr: &dyn Display, peer: &dyn Display) -> String {
    let addr = addr.to_string();
    let end = format!("/p2p/{peer}");
    if addr.ends_with(&end) { addr } else { addr + &end }
}

/// Makes received text safe for a terminal. Indents continuation lines, so that they cannot imitate a message
/// of another author, and replaces characters that move the cursor or hide text.
pub(super) fn printable(text: &str) -> String {
    // Fast path for ASCII without control characters. `plain_length` stops at a byte below 0x20, and at the
    // three given bytes, which here are all DEL. `false` lets spaces pass.
    if text.is_ascii() && scan::plain_length(text.as_bytes(), [0x7f; 3], false) == text.len() {
        return text.into();
    }
    let lines: Vec<String> = text.trim_end_matches(['\n', '\r']).lines().map(one_line).collect();
    lines.join("\n    ")
}

/// Like [`printable`], but replaces line breaks as well.
pub(super) fn one_line(text: &str) -> String {
    // Persian, Hindi and emoji need the two joiners (U+200C and U+200D), which do not reorder text. The
    // Arabic letter mark (U+061C) does reorder it, and so is replaced.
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
