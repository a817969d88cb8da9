//! Peers and devices as people read them. An unknown name is empty. Pure.

use std::fmt::Display;

use super::{is_invisible, limits::PEER_ID_END};

/// A device of a private room, as `ada/phone (…RzfL4S)`. A nickname is in quotes, since no owner has given it.
pub(crate) fn device(peer: &dyn Display, roster_name: &str, nick: &str) -> String {
    match roster_name {
        "" if !nick.is_empty() => format!("\"{}\" ({})", name(nick), short(peer)),
        _ => format!("{} ({})", name(roster_name), short(peer)),
    }
}

/// The end of a peer ID: the beginning is the same for all keys of a type.
pub(crate) fn short(peer: &dyn Display) -> String {
    let id = peer.to_string();
    format!("…{}", id.get(id.len().saturating_sub(PEER_ID_END)..).unwrap_or(&id))
}

/// A nickname as people see it: without characters that are invisible or move others. It has no ellipsis either, so that only
/// [`short`] makes the end of a peer ID. A name of which nothing is left is `?`.
pub(crate) fn name(nick: &str) -> String {
    let is_shown = |c: &char| !is_invisible(*c) && !matches!(c, '…' | '⋯' | '‥');
    let shown: String = nick.chars().filter(is_shown).collect();
    match shown.trim() {
        "" => "?".into(),
        name => name.into(),
    }
}

/// Lists the first names of `count` devices, as `attic, cellar and 3 more`.
pub(crate) fn list(names: &[&str], count: usize) -> String {
    let shown = names.iter().map(|nick| name(nick)).collect::<Vec<_>>().join(", ");
    match count.saturating_sub(names.len()) {
        0 => shown,
        others => format!("{shown} and {others} more"),
    }
}

/// The version that a peer has told, as one word that is safe in a file, at a terminal and in a metric.
pub(crate) fn version(told: &str) -> Option<String> {
    let word: String = told
        .chars()
        .take_while(|c| c.is_ascii_alphanumeric() || ".-+".contains(*c))
        .take(super::limits::VERSION_CHARS)
        .collect();
    (!word.is_empty()).then_some(word)
}
