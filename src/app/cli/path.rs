//! Expands `~` in the paths that options and operands name.

use crate::base::{
    files::{expanded, os_text},
    standard_streams::print_error,
};

/// Expands a leading `~` to the home directory, and warns about a path that may not mean what the user expects.
///
/// Version 0.2 used such a path literally, and so may have created a folder named `~` that holds a key. If that
/// folder exists, the path is returned unchanged.
pub(crate) fn path(text: &str) -> String {
    let expanded_path = expanded(text);
    let top_folder = text.split('/').next().unwrap_or_default();
    // A file name such as `~notes.txt` does not refer to a home directory.
    let means_home = top_folder == "~" || (top_folder.starts_with('~') && text.contains('/'));
    // The path is used as written if its `~` could not be expanded, or if a folder of that literal name
    // exists.
    let is_used_literally =
        if expanded_path == text { means_home } else { os_text::decode(top_folder).exists() };
    if top_folder.contains('\\') {
        print_error(&format!("'{text}' is one name in the working directory; paths have / and ~ here"));
    }
    if !is_used_literally {
        return expanded_path;
    }
    let suggestion = if expanded_path == text { "the whole path" } else { &expanded_path };
    print_error(&format!(
        "'{text}' means '{top_folder}' in the working directory; for a home directory, write {suggestion}"
    ));
    text.into()
}
