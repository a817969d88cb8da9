//! The manual's reference of the options of `warren run` and `warren relay`, in Markdown. `options.md.in` has
//! the text above the first section.
//!
//! argh's description of an option has neither its section nor whether a reload applies it, so those two
//! facts are read from the source of the table.

use argh::{FlagInfo, FlagInfoKind};

use crate::man::{find, flags};

const INTRODUCTION: &str = include_str!("../options.md.in");
const TABLE_SOURCE: &str = include_str!("../../../src/app/cli/table.rs");

pub(crate) fn page() -> String {
    let warren = warren::entry::args_info();
    let run = find(&warren, "run");
    let relay = find(&warren, "relay");
    let mut page = String::from(INTRODUCTION);
    for line in TABLE_SOURCE.lines().map(str::trim) {
        if let Some(heading) = line.strip_prefix("[\"").and_then(|rest| rest.strip_suffix("\"]")) {
            page += &format!("\n## {heading}\n\n");
            continue;
        }
        // A row begins with `field:`. Other lines, such as comments, match no option below.
        let Some((field, _)) = line.split_once(':') else { continue };
        let long = format!("--{}", field.replace('_', "-"));
        let mut marks = Vec::new();
        let in_run = flags(run).find(|flag| flag.long == long);
        let in_relay = flags(relay).find(|flag| flag.long == long);
        let Some(flag) = in_run.or(in_relay) else { continue };
        if in_relay.is_none() {
            marks.push("`run` only");
        } else if in_run.is_none() {
            marks.push("`relay` only");
        }
        if line.contains(".reloads()") {
            marks.push("*reloads*");
        }
        page += &item(flag, &marks);
    }
    page
}

/// Formats an option as an item of a list: its names and value, the `marks` in brackets, and its help text.
fn item(flag: &FlagInfo, marks: &[&str]) -> String {
    let short = flag.short.map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
    let value = match flag.kind {
        FlagInfoKind::Switch => String::new(),
        FlagInfoKind::Option { arg_name } => format!(" {}", arg_name.to_ascii_uppercase()),
    };
    let marks = if marks.is_empty() { String::new() } else { format!(" ({})", marks.join(", ")) };
    format!("- {short}`{}{value}`{marks}: {}\n", flag.long, escaped(flag.description))
}

/// Escapes `$` and `~` outside code spans, because a pair of them would begin a formula or strike out text.
fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in text.chars() {
        match character {
            '`' => is_code = !is_code,
            '$' | '~' if !is_code => escaped.push('\\'),
            _ => {}
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the part before the help text of each item that describes the option `long`.
    fn heads(page: &str, long: &str) -> Vec<String> {
        let items = page.lines().filter(|line| line.starts_with("- "));
        let heads = items.filter_map(|item| item.split(": ").next());
        heads.filter(|head| head.split(['`', ' ']).any(|word| word == long)).map(String::from).collect()
    }

    #[test]
    fn every_option_is_listed_once() {
        let warren = warren::entry::args_info();
        let page = page();
        for flag in flags(find(&warren, "run")).chain(flags(find(&warren, "relay"))) {
            assert_eq!(heads(&page, flag.long).len(), 1, "{}", flag.long);
        }
    }

    #[test]
    fn marks_follow_the_table() {
        let page = page();
        assert_eq!(heads(&page, "--relay"), ["- `-r`, `--relay MULTIADDR` (`run` only, *reloads*)"]);
        assert_eq!(heads(&page, "--port"), ["- `-p`, `--port PORT` (`relay` only)"]);
        assert_eq!(heads(&page, "--check"), ["- `--check`"]);
        // The count differs if a row is ever wrapped, so that `.reloads()` is not on its first line.
        let code = TABLE_SOURCE.lines().filter(|line| !line.trim_start().starts_with("//"));
        let reloading = code.filter(|line| line.contains(".reloads()")).count();
        assert_eq!(page.matches("*reloads*)").count(), reloading);
    }

    #[test]
    fn paths_stay_text() {
        assert_eq!(escaped("$A or ~/b, `~/c`"), "\\$A or \\~/b, `~/c`");
    }
}
