//! A grammar as its help, and as a description for the man page. Pure.

use argh::{CommandInfoWithArgs, FlagInfo, FlagInfoKind, Optionality, PositionalInfo, SubCommandInfo};

use super::{
    grammar::{Grammar, Group},
    spec::{Spec, Times},
};

/// The column at which descriptions begin.
const INDENT: usize = 26;

/// The same for the commands of a group.
const GROUP_INDENT: usize = 12;

/// Columns of the help.
const WIDTH: usize = 80;

/// Lines of `--help`. A terminal has 24, and the next prompt takes one.
const HEIGHT: usize = 23;

/// The groups of commands with their headings, in the order of the help.
const GROUPS: [(Group, &str); 5] = [
    (Group::Rooms, "Rooms"),
    (Group::Messages, "Messages"),
    (Group::Machines, "Machines"),
    (Group::Scripts, "Scripts"),
    (Group::Node, "Node"),
];

/// What the program's own help ends with.
const EXAMPLES: &str = "
Examples:
  warren up                       make this machine a lasting node
  warren pair --allow 22          print a code that gives ssh to another machine
  warren invite --private family  print an invitation to a room
  warren up CODE|'INVITATION'     use either on the other machine
  warren run                      chat
  warren status                   show what works, and what to do
  warren ssh --help               more about a command; --help-all has all
";

/// The whole help if it fits a screen or `wants_all`, and otherwise its everyday part.
///
/// `name`: the words that lead to the subcommand, as `warren ctl send`.
pub(super) fn text(name: &str, grammar: &Grammar, wants_all: bool) -> String {
    let whole = page(name, grammar, true);
    if wants_all || whole.lines().count() <= HEIGHT { whole } else { page(name, grammar, false) }
}

fn page(name: &str, grammar: &Grammar, is_whole: bool) -> String {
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
        let term = if operand.field == "room" { "room, --room <name>" } else { operand.field };
        row(&mut text, &mut heading, term, operand.help);
    }
    if is_whole || commands.is_empty() || !grammar.name.is_empty() {
        list_options(&mut text, grammar, is_whole);
    }
    list_commands(&mut text, &commands, is_whole);
    if grammar.name.is_empty() { text + EXAMPLES } else { text }
}

/// The short help has the options that are marked as everyday ones, or all if none is marked.
fn list_options(text: &mut String, grammar: &Grammar, is_whole: bool) {
    let has_all = is_whole || grammar.specs.iter().all(|spec| !spec.is_everyday);
    let mut heading = "Options";
    for spec in grammar.specs.iter().chain(grammar.shared) {
        if is_whole && !spec.heading.is_empty() {
            heading = spec.heading;
        }
        if (has_all || spec.is_everyday) && !spec.is_hidden && !spec.is_operand && spec.is_in(grammar.mode) {
            let short = spec.short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
            let value = spec.value.map(|name| format!(" <{name}>")).unwrap_or_default();
            let help = if is_whole { spec.help } else { brief(spec.help) };
            row(text, &mut heading, &format!("{short}--{}{value}", spec.name()), help);
        }
    }
    if !is_whole {
        row(text, &mut heading, "--help-all", "show the whole help, with all options and details");
    }
}

/// The short help has a row for each group, with the names of the commands that this build has.
fn list_commands(text: &mut String, commands: &[Grammar], is_whole: bool) {
    if !is_whole && !commands.is_empty() {
        *text += "\nCommands:\n";
    }
    for (group, mut title) in GROUPS {
        let mut names = Vec::new();
        for command in commands.iter().filter(|command| command.group == group) {
            if is_whole {
                row(text, &mut title, command.name, brief(command.about));
            } else if command.missing.is_none() {
                names.push(command.name);
            }
        }
        if !names.is_empty() {
            wrap(text, &format!("  {title}"), &names.join(", "), GROUP_INDENT);
        }
    }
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
