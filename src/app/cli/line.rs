//! Parses one line of a configuration file into the options of a node, for [`crate::app::config`].
//!
//! A line has a name and a value, separated by blanks, `=` or `:`. A value that is valid as written is used
//! unchanged. Only an invalid value is parsed again, as a list or as a value with a comment. Thus
//! `nick Ada #1` sets the nickname `Ada #1`, but `room den #1` names the room `den`.
//!
//! `TABLE` (in `table.rs`) has one *row* for each option of a node, and `Values` is a list of row indices
//! with their values. `Mode` says whether the options are those of `warren run` or of `warren relay`.

use super::{
    Exit,
    grammar::Values,
    options::node_grammar,
    spec::{Mode, Times},
    table::{NodeOptions, TABLE},
};
use crate::base::text_input::{cut_comment, without_comment};

/// The rows of a switch and of its opposite, such as `remember` and `no-remember`. Either may not exist.
#[derive(Clone, Copy)]
struct SwitchRows {
    /// The row that the value `yes` sets.
    on: Option<usize>,
    /// The row that the value `no` sets.
    off: Option<usize>,
}

/// Validates the options of one line. The error is a message for the user.
pub(crate) type Check<'a> = &'a dyn Fn(NodeOptions) -> Result<(), String>;

/// A line that is neither empty nor a comment.
pub(crate) struct Line<'a> {
    /// The option's name as on the command line, without the leading dashes.
    pub(crate) name: String,
    pub(crate) value: Option<&'a str>,
    is_quoted: bool,
}

impl<'a> Line<'a> {
    pub(crate) fn new(line: &'a str) -> Self {
        let line = line.trim().trim_start_matches("--");
        let end = line.find(|c: char| c.is_whitespace() || c == '=' || c == ':').unwrap_or(line.len());
        let name = line[..end].to_ascii_lowercase().replace('_', "-");
        let rest = line[end..].trim_start();
        // A value may begin with a colon, as `:8080` does.
        let has_separator = rest.starts_with('=') || rest.starts_with(": ") || line[end..].starts_with(':');
        let written = rest[usize::from(has_separator)..].trim_start();
        // For these options, a value that begins with `#` is text, as it was in 0.1. In place of a path or an
        // address it more likely means that the value is missing, which remains an error.
        let is_text = matches!(name.as_str(), "nick" | "publish" | "room") && rest.starts_with('#');
        let inside_quotes = quoted(written);
        let value = inside_quotes.or(before_comment(written)).or(is_text.then_some(rest));
        Line { name, value, is_quoted: inside_quotes.is_some() }
    }

    /// Parses the line and appends its values to `all`, the values of the earlier lines.
    ///
    /// Returns the value if it was used as written but looks like a list or seems to have a comment.
    pub(crate) fn add(&self, mode: Mode, all: &mut Values, check: Check<'_>) -> Result<Option<&str>, String> {
        let row = |name: &str| {
            let field = name.replace('-', "_");
            TABLE.iter().position(|spec| spec.is_in(mode) && spec.field == field)
        };
        let name = self.name.as_str();
        if name.is_empty() {
            return Err("the name of an option is missing".into());
        }
        if name.starts_with(['[', '-', '*', '{']) {
            return Err(format!("'{name}' begins a section or a list; write lines as 'room den'"));
        }
        let named_row = row(name);
        let opposite_row = row(&format!("no-{name}"));
        let row_with_value = named_row.filter(|at| TABLE[*at].value.is_some());
        match (row_with_value, self.value) {
            (Some(at), Some(value)) => self.add_value(mode, at, value, all, check),
            (None, _) if named_row.is_some() || opposite_row.is_some() => {
                self.add_switch(mode, SwitchRows { on: named_row, off: opposite_row }, all, check)?;
                Ok(None)
            }
            // The parser produces the error message for an unknown name or a missing value.
            _ => self.parse(mode, None).map(|_| None),
        }
    }

    /// Parses this line's option with `value`, as if both were given on the command line.
    fn parse(&self, mode: Mode, value: Option<&str>) -> Result<Values, String> {
        let option = format!("--{}", self.name);
        let words = [&option, value.unwrap_or_default()];
        let word_count = if value.is_some() { 2 } else { 1 };
        match node_grammar(mode).parse(&words[..word_count]) {
            Ok(given) => Ok(given.own),
            Err(Exit::Usage(message)) => Err(message),
            Err(Exit::Help(_)) => Err("'help' is not an option in a file".into()),
        }
    }

    /// Adds a line that sets a switch. Without a value, the line means `yes`.
    fn add_switch(
        &self,
        mode: Mode,
        rows: SwitchRows,
        all: &mut Values,
        check: Check<'_>,
    ) -> Result<(), String> {
        let word = self.value.filter(|value| !value.starts_with('#')).map_or("yes", without_trailers);
        let (row, times) = match word.to_ascii_lowercase().as_str() {
            "yes" | "true" | "on" | "1" => (rows.on, 1),
            "no" | "false" | "off" | "0" => (rows.off, 1),
            "2" if self.name == "verbose" => (rows.on, 2),
            "3" if self.name == "verbose" => (rows.on, 3),
            _ => return Err(format!("'{}' is a switch, and '{word}' is neither yes nor no", self.name)),
        };
        // A later line takes precedence, as a later argument does, so the opposite setting is removed.
        let is_this_switch = |at: usize| rows.on == Some(at) || rows.off == Some(at);
        all.retain(|(at, _)| Some(*at) == row || !is_this_switch(*at));
        let first_added = all.len();
        if let Some(at) = row {
            for _ in 0..times {
                all.push((at, String::new()));
            }
        }
        check(NodeOptions::given(mode, &all[first_added..].to_vec()))
    }

    /// Adds a line that sets the option at index `at` of the table. The result is that of [`Self::add`].
    fn add_value(
        &self,
        mode: Mode,
        at: usize,
        value: &'a str,
        all: &mut Values,
        check: Check<'_>,
    ) -> Result<Option<&str>, String> {
        let mut add = |value: &str| -> Result<(), String> {
            let values = self.parse(mode, Some(value))?;
            check(NodeOptions::given(mode, &values))?;
            all.extend(values);
            Ok(())
        };
        if self.is_quoted || self.name == "publish" {
            return add(value).map(|()| None);
        }
        let trimmed = without_trailers(value);
        let may_repeat = TABLE[at].times == Times::Many;
        let inside_brackets =
            if may_repeat { trimmed.strip_prefix('[').and_then(|list| list.strip_suffix(']')) } else { None };
        // `check` cannot validate these two options without the other lines, but neither may contain blanks.
        let has_forbidden_blank =
            matches!(self.name.as_str(), "mqtt" | "mqtt-room") && value.contains(char::is_whitespace);
        // A comma in an invitation (`warren:...`) does not make a list.
        let has_list_comma = may_repeat && trimmed.contains(',') && !trimmed.contains("warren:");
        let is_list = inside_brackets.is_some() || has_list_comma;
        // First try the value as it is written.
        if !has_forbidden_blank && add(value).is_ok() {
            // In `operator room #ops`, the `#` after the word `room` begins a room's name, not a comment.
            let may_have_trailer = trimmed != value && !trimmed.ends_with("room");
            return Ok((is_list || may_have_trailer).then_some(value));
        }
        // Then try it without its trailers, and item by item if it is a list.
        for item in inside_brackets.unwrap_or(trimmed).split(|c| c == ',' && is_list).map(str::trim) {
            add(quoted(item).unwrap_or(item)).map_err(|why| {
                if may_repeat && item.contains(' ') {
                    why + "; for several values, repeat the line"
                } else {
                    why
                }
            })?;
        }
        Ok(None)
    }
}

impl NodeOptions {
    /// Whether the option with this name is given.
    pub(crate) fn has(&self, name: &str) -> bool {
        TABLE
            .iter()
            .zip(&self.fields())
            .any(|(spec, field)| spec.name() == name && !field.values().is_empty())
    }
}

/// Returns the text between the quotes, if `value` is a quoted string followed by at most a comment.
fn quoted(value: &str) -> Option<&str> {
    let quote = value.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let (inside, rest) = value[1..].split_once(quote)?;
    let rest = rest.trim_start();
    (rest.is_empty() || rest.starts_with('#')).then_some(inside)
}

/// Returns the text before the first `#` that has white space on both sides, or `None` if that text is empty.
fn before_comment(value: &str) -> Option<&str> {
    let is_edge = |c: Option<char>| c.is_none_or(char::is_whitespace);
    let value = cut_comment(value, |before, after| {
        is_edge(before.chars().next_back()) && is_edge(after.chars().next())
    });
    Some(value.trim_end()).filter(|value| !value.is_empty())
}

/// Strips the trailers that other file formats allow after a value: a comment, a semicolon or a comma.
fn without_trailers(value: &str) -> &str {
    let mut value = without_comment(value);
    for mark in [" ;", "\t;", " // "] {
        value = value.split_once(mark).map_or(value, |(before, _)| before);
    }
    value.trim_end_matches([';', ',']).trim_end()
}

#[cfg(test)]
mod tests;
