//! Paths that no shell has read.

use std::{env, path::Path};

use crate::{model::spelling::is_quote, standard_streams::print_error};

/// The path with the home directory in place of `~` or `$HOME`. An absolute one loses the quotes around it.
pub(crate) fn expanded(text: &str) -> String {
    let is_edge = |c: char| c.is_whitespace() || is_quote(c);
    let path = if text.starts_with(is_edge) { text.trim_matches(is_edge) } else { text };
    match (path.split_at(path.find('/').unwrap_or(path.len())), env::var("HOME")) {
        (("~" | "$HOME" | "${HOME}", rest), Ok(home)) if !home.is_empty() => home + rest,
        (("", rest), _) if !rest.is_empty() => path.into(),
        _ => text.into(),
    }
}

/// The same where 0.2 took the path as it is written: the folder that it made then may hold a key, and stays in use.
pub(crate) fn path(text: &str) -> String {
    let (meant, first) = (expanded(text), text.split('/').next().unwrap_or_default());
    // A file such as `~notes.txt` is no home directory.
    let is_home = first == "~" || first.starts_with('~') && first != text;
    let is_kept = if meant == text { is_home } else { Path::new(first).exists() };
    if first.contains('\\') {
        print_error(&format!("'{text}' is one name in the working directory; paths have / and ~ here"));
    }
    if !is_kept {
        return meant;
    }
    let other = if meant == text { "the whole path" } else { &meant };
    print_error(&format!(
        "'{text}' means '{first}' in the working directory; for a home directory, write {other}"
    ));
    text.into()
}
