//! Paths that no shell has read, and paths that are not UTF-8.

use super::{
    Exit,
    grammar::{Given, Grammar},
};
use crate::base::{files::os_text, model::spelling::expanded, standard_streams::print_error};

/// The same where 0.2 took the path as it is written: the folder that it made then may hold a key, and stays in use.
pub(crate) fn path(text: &str) -> String {
    let (meant, first) = (expanded(text), text.split('/').next().unwrap_or_default());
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

/// Refuses [bytes that are not UTF-8](os_text), except in paths, in rules about files, and in the words for another program.
pub(crate) fn check_bytes(program: Grammar, given: Given) -> Result<Given, Exit> {
    let grammar = given.path.iter().fold(program, |outer, name| {
        (outer.commands)().into_iter().find(|inner| inner.name == *name).unwrap_or(outer)
    });
    for (values, specs) in [(&given.own, grammar.specs), (&given.shared, grammar.shared)] {
        for (at, value) in values.iter().filter(|(_, value)| value.contains(os_text::MARK)) {
            let is_allowed = specs.get(*at).is_some_and(|spec| {
                matches!(spec.value.unwrap_or(spec.field), "path" | "dir" | "file")
                    || matches!(
                        (grammar.name, spec.field),
                        (_, "allow_files" | "accept_files") | ("ssh", "peer") | ("serve", "command")
                    )
            });
            if !is_allowed {
                return Err(Exit::Usage(format!("the argument '{value}' is not UTF-8; write it in UTF-8")));
            }
        }
    }
    Ok(given)
}
