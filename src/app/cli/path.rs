//! Expands `~` in the paths that options and operands name.

use warren_base::files::{expanded, os_text};
use warren_model::error_stream::print_error;

/// Expands a leading `~` to the home directory.
///
/// Fails if there is no such home directory, or if the working directory has a folder of that literal name. That
/// folder may hold the node's key, and the node must not silently get a new one.
pub(super) fn path(text: &str) -> Result<String, String> {
    let expanded_path = expanded(text);
    let top_folder = text.split('/').next().unwrap_or_default();
    // A file name such as `~notes.txt` does not refer to a home directory.
    let means_home = top_folder == "~" || (top_folder.starts_with('~') && text.contains('/'));
    if expanded_path == text && means_home {
        return Err(format!("the home directory in '{text}' is unknown; write the whole path, or ./{text}"));
    }
    if expanded_path != text && os_text::decode(top_folder).exists() {
        return Err(format!(
            "the working directory has a folder '{top_folder}', so '{text}' is ambiguous; write {expanded_path} or ./{text}"
        ));
    }
    if top_folder.contains('\\') {
        print_error(&format!("'{text}' is one name in the working directory; paths have / and ~ here"));
    }
    Ok(expanded_path)
}
