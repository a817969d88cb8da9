//! A grammar as its help, and as a description for the man page. Pure.

use argh::{CommandInfoWithArgs, FlagInfo, FlagInfoKind, Optionality, PositionalInfo, SubCommandInfo};

use super::{
    grammar::Grammar,
    spec::{Spec, Times},
};

/// The column at which descriptions begin.
const INDENT: usize = 26;

/// Columns of the help.
const WIDTH: usize = 80;

/// What the program's own help ends with.
const EXAMPLES: &str = "
Examples:
  warren run --nick ada   chat; /private family makes a room, and invites to it
  warren run --room 'warren:family?p&...'
                          join by that invitation, on another machine
  warren ssh --help       more about a command
";

/// `name`: the words that lead to the subcommand, as `warren ctl send`.
pub(super) fn text(name: &str, grammar: &Grammar) -> String {
    let commands = (grammar.commands)();
    let mut text = format!("Usage: {name} [options]");
    for operand in grammar.operands() {
        let (before, after) = match operand.times {
            Times::Once => (" <", ">"),
            Times::Optional => (" [<", ">]"),
            Times::Many => (" [<", ">...]"),
        };
        text = text + before + operand.field + after;
    }
    text += if commands.is_empty() { "\n\n" } else { " <command> ...\n\n" };
    wrap(&mut text, "", grammar.about, 0);
    let mut heading = "Arguments";
    for operand in grammar.operands() {
        row(&mut text, &mut heading, operand.field, operand.help);
    }
    heading = "Options";
    for spec in grammar.specs.iter().chain(grammar.shared) {
        if !spec.heading.is_empty() {
            heading = spec.heading;
        }
        if !spec.is_hidden && !spec.is_operand && spec.is_in(grammar.mode) {
            let short = spec.short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
            let value = spec.value.map(|name| format!(" <{name}>")).unwrap_or_default();
            row(&mut text, &mut heading, &format!("{short}--{}{value}", spec.name()), spec.help);
        }
    }
    heading = "Commands";
    for command in &commands {
        row(&mut text, &mut heading, command.name, brief(command.about));
    }
    if grammar.name.is_empty() { text + EXAMPLES } else { text }
}

/// A description up to its first aside: what stands in brackets, or after a semicolon, a colon or a full stop.
pub(super) fn brief(about: &str) -> &str {
    let is_aside = |pair: &[u8]| matches!(pair, [b' ', b'('] | [b';' | b':' | b'.', b' ']);
    about[..about.as_bytes().windows(2).position(is_aside).unwrap_or(about.len())].trim_end_matches('.')
}

/// Appends a row of a list, below the heading if that is not there yet.
fn row(text: &mut String, heading: &mut &str, term: &str, description: &str) {
    if !heading.is_empty() {
        *text += &format!("\n{}:\n", std::mem::take(heading));
    }
    wrap(text, &format!("  {term}"), description, INDENT);
}

/// Appends a term and its description, whose lines begin at column `indent`.
fn wrap(text: &mut String, term: &str, description: &str, indent: usize) {
    text.push_str(term);
    // A long term has a line of its own.
    let mut column = if term.is_empty() || term.len() + 2 <= indent { term.len() } else { WIDTH };
    for word in description.split(' ') {
        if column + word.len() >= WIDTH {
            text.push('\n');
            column = 0;
        }
        let spaces = indent.checked_sub(column).unwrap_or(1);
        (0..spaces).for_each(|_| text.push(' '));
        text.push_str(word);
        column += spaces + word.len();
    }
    text.push('\n');
}

impl Grammar {
    /// For the generator of the man page. It leaks its result, since argh wants static data.
    pub(crate) fn info(&self) -> CommandInfoWithArgs {
        let optionality = |spec: &Spec| match spec.times {
            Times::Once => Optionality::Required,
            Times::Many if spec.is_operand || spec.value.is_some() => Optionality::Repeating,
            _ => Optionality::Optional,
        };
        let mut flags = vec![FlagInfo {
            long: "--help",
            description: "display usage information",
            optionality: Optionality::Optional,
            ..FlagInfo::default()
        }];
        flags.extend(self.options().map(|spec| FlagInfo {
            kind: spec.value.map_or(FlagInfoKind::Switch, |arg_name| FlagInfoKind::Option { arg_name }),
            optionality: optionality(spec),
            long: format!("--{}", spec.name()).leak(),
            short: spec.short,
            description: spec.help,
            hidden: false,
        }));
        let operands = self.operands().iter().map(|spec| PositionalInfo {
            name: spec.field,
            description: spec.help,
            optionality: optionality(spec),
            hidden: false,
        });
        let command = |command: &Grammar| SubCommandInfo { name: command.name, command: command.info() };
        CommandInfoWithArgs {
            name: self.name,
            description: self.about,
            flags: flags.leak(),
            positionals: operands.collect::<Vec<_>>().leak(),
            commands: (self.commands)().iter().map(command).collect(),
            ..CommandInfoWithArgs::default()
        }
    }
}
