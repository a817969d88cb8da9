//! Expands `~` in the paths of options, unless 0.2 has made a folder of that name.

use crate::base::{
    files::{expanded, os_text},
    standard_streams::print_error,
};

/// The same where 0.2 took the path as it is written: the folder that it made then may hold a key, and stays in use.
pub(crate) fn path(text: &str) -> String {
    let meant = expanded(text);
    let first = text.split('/').next().unwrap_or_default();
    // A file such as `~notes.txt` is no home directory.
    let is_home = first == "~" || first.starts_with('~') && first != text;
    let is_kept = if meant == text { is_home } else { os_text::decode(first).exists() };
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
