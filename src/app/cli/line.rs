//! Parses one line of a configuration file into the options of a node, for [`crate::app::config`].
//!
//! A line has a name and a value, separated by blanks, `=` or `:`, and may end with a comment.

use warren_base::{spelling::keyword, text_input::cut_comment};
use warren_model::redaction::hide_keys;

use super::{
    Exit,
    grammar::Values,
    options::node_grammar,
    spec::{Mode, Times},
    table::{NodeOptions, TABLE},
};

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
        // A stray line may be a secret, which an error could no longer recognise in lower case.
        let name = hide_keys(&line[..end]).to_ascii_lowercase().replace('_', "-");
        let rest = line[end..].trim_start();
        // A value may begin with a colon, as `:8080` does.
        let has_separator = rest.starts_with('=') || rest.starts_with(": ") || line[end..].starts_with(':');
        let written = rest[usize::from(has_separator)..].trim_start();
        let inside_quotes = quoted(written);
        let value = inside_quotes.or_else(|| before_comment(written, is_free_text(&name)));
        Line { name, value, is_quoted: inside_quotes.is_some() }
    }

    /// Parses the line and appends its values to `all`, the values of the earlier lines.
    ///
    /// Returns the value if it is valid, but looks like a list or seems to have a comment.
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
            (Some(_), None) => Err(format!("'{name}' has no value; put one that begins with '# ' in quotes")),
            (None, _) if named_row.is_some() || opposite_row.is_some() => {
                self.add_switch(mode, SwitchRows { on: named_row, off: opposite_row }, all, check)?;
                Ok(None)
            }
            // The parser produces the error message for an unknown name.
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
        let word = self.value.filter(|value| !value.starts_with('#')).unwrap_or("yes");
        let (row, times) = match keyword(word).as_str() {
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
        let is_literal = self.is_quoted || self.name == "publish";
        let may_repeat = TABLE[at].times == Times::Many;
        // A comma in an invitation does not make a list.
        let has_comma = value.contains(',') && !value.contains("warren:");
        let is_list = may_repeat && (has_comma || (value.starts_with('[') && value.ends_with(']')));
        let has_comment = before_comment(value, false) != Some(value)
            || value.ends_with([';', ','])
            || [" ;", "\t;", " // "].iter().any(|mark| value.contains(mark));
        let values = self.parse(mode, Some(value))?;
        check(NodeOptions::given(mode, &values)).map_err(|why| match value {
            _ if is_literal => why,
            _ if has_comment => why + "; a comment begins with ' # '",
            _ if is_list || (may_repeat && value.contains(' ')) => {
                why + "; for several values, repeat the line"
            }
            _ => why,
        })?;
        all.extend(values);
        Ok((!is_literal && (is_list || has_comment)).then_some(value))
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

/// Whether the value of an option is or contains a text or a path, any word of which may begin with `#`.
fn is_free_text(name: &str) -> bool {
    matches!(name, "nick" | "publish" | "skipped" | "allow-files" | "accept-files")
        || TABLE.iter().any(|spec| spec.is_path() && spec.name() == name)
}

/// Returns the text before a comment, or `None` if that text is empty.
///
/// A `#` that is a word of its own begins a comment. Unless the value `is_free_text`, so does a later word that
/// begins with `#`, except for a room's name as in `operator room #ops`.
fn before_comment(value: &str, is_free_text: bool) -> Option<&str> {
    let is_edge = |c: Option<char>| c.is_none_or(char::is_whitespace);
    let value = cut_comment(value, |before, after| {
        let previous_word = before.split_whitespace().next_back();
        let may_be_value = is_free_text || previous_word.is_none_or(|word| word.eq_ignore_ascii_case("room"));
        is_edge(before.chars().next_back()) && (is_edge(after.chars().next()) || !may_be_value)
    });
    Some(value.trim_end()).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests;
