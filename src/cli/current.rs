//! The command line as the program uses it. Its subcommands and their options may grow, because no other crate sees
//! them. They hide their namesakes of 0.2 among the other items of [`cli`](super), which this module has, too.

#[cfg(feature = "pairing")]
pub(crate) use super::subcommands::Pair;
pub(crate) use super::{
    completions::proposals,
    grammar::{Given, Grammar, Values, subcommand},
    options::node_grammar,
    spec::{Spec, Times, operand, switch, value},
    subcommands::{Ask, Completions, Ctl, Forward, Id, Invite, Nat, Page, Publish, Serve, Ssh, Subscribe},
    table::NodeOptions,
    *,
};

/// Parses one line of a configuration file as the options of a subcommand.
pub(crate) fn parse_line(mode: Mode, line: &str) -> Result<Box<NodeOptions>, String> {
    let line = line.trim();
    let (name, value) = match line.find(|c: char| c.is_whitespace() || c == '=') {
        // `name value`, `name=value` and `name = value`.
        Some(end) => {
            let (name, value) = (&line[..end], line[end..].trim_start());
            // A comment cannot stand in place of a value, so this is the text that 0.1 took it for. In place of a path
            // or an address it is more likely a gap, and remains an error.
            let is_text = matches!(name.trim_start_matches('-'), "nick" | "publish" | "room");
            let text = Some(value).filter(|value| is_text && value.starts_with('#'));
            (name, unquote(value.strip_prefix('=').unwrap_or(value).trim()).or(text))
        }
        None => (line, None),
    };
    let name = format!("--{}", name.trim_start_matches("--"));
    let args: Vec<&str> = std::iter::once(name.as_str()).chain(value).collect();
    NodeOptions::parse(mode, &args).map_err(|exit| match exit {
        Exit::Usage(message) => message,
        Exit::Help(_) => "'help' is not an option in a file".into(),
    })
}

/// The value without the quotes around it, or without the comment behind it: a `#` between white space. `None`: there is only
/// a comment.
fn unquote(value: &str) -> Option<&str> {
    let quoted = value.chars().next().filter(|c| matches!(c, '"' | '\'')).and_then(|quote| {
        let (inside, rest) = value[1..].split_once(quote)?;
        let rest = rest.trim_start();
        (rest.is_empty() || rest.starts_with('#')).then_some(inside)
    });
    quoted.or_else(|| {
        let is_comment = |at: &usize| {
            let (before, after) = (&value[..*at], &value[at + 1..]);
            let is_edge = |text: &str, c: Option<char>| text.is_empty() || c.is_some_and(char::is_whitespace);
            is_edge(before, before.chars().next_back()) && is_edge(after, after.chars().next())
        };
        let comment = value.match_indices('#').map(|(at, _)| at).find(is_comment);
        Some(value[..comment.unwrap_or(value.len())].trim_end()).filter(|value| !value.is_empty())
    })
}
