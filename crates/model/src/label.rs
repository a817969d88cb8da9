//! Formats peers, devices and nicknames for display. Callers pass an empty string for an unknown name.

use std::fmt::Display;

use crate::{is_invisible, limits::PEER_ID_END};

/// Formats a device of a private room, such as `ada/phone (…RzfL4S)`. `roster_name` is the name that an owner
/// of the room has given the device. Without one, the nickname is shown in quotes, since the device has
/// chosen it itself.
pub fn device(peer: &dyn Display, roster_name: &str, nick: &str) -> String {
    match roster_name {
        "" if !nick.is_empty() => format!("\"{}\" ({})", name(nick), short(peer)),
        _ => format!("{} ({})", name(roster_name), short(peer)),
    }
}

/// Abbreviates a peer ID to its end, since the beginning is the same for all keys of a type.
pub fn short(peer: &dyn Display) -> String {
    let id = peer.to_string();
    format!("…{}", id.get(id.len().saturating_sub(PEER_ID_END)..).unwrap_or(&id))
}

/// Sanitizes a nickname for display, by removing characters that are invisible or reorder text. Ellipses are
/// removed too, so that a name cannot imitate the output of [`short`]. Returns `?` if nothing is left.
pub fn name(nick: &str) -> String {
    let is_shown = |c: &char| !is_invisible(*c) && !matches!(c, '…' | '⋯' | '‥');
    let shown: String = nick.chars().filter(is_shown).collect();
    match shown.trim() {
        "" => "?".into(),
        name => name.into(),
    }
}

/// Lists the first names of `count` devices, as `attic, cellar and 3 more`.
pub fn list(names: &[&str], count: usize) -> String {
    let shown = names.iter().map(|nick| name(nick)).collect::<Vec<_>>().join(", ");
    match count.saturating_sub(names.len()) {
        0 => shown,
        others => format!("{shown} and {others} more"),
    }
}

/// Maximum number of characters that are kept of a peer's version.
const VERSION_CHARS: usize = 24;

/// Reduces the version that a peer has reported to one word that is safe in a file, a terminal and a metric.
pub fn version(reported: &str) -> Option<String> {
    let word: String = reported
        .chars()
        .take_while(|c| c.is_ascii_alphanumeric() || ".-+".contains(*c))
        .take(VERSION_CHARS)
        .collect();
    (!word.is_empty()).then_some(word)
}
