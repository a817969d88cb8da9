//! Renders a [`Grammar`] as the text of `--help` and `--help-all`, and as the description from which the man
//! page is generated.
//!
//! `--help` always fits one screen. If the whole help is longer, `--help` shows only the everyday commands or
//! options, and points to `--help-all`.

use argh::{CommandInfoWithArgs, FlagInfo, FlagInfoKind, Optionality, PositionalInfo, SubCommandInfo};
use warren_model::features;

use super::{
    grammar::{Grammar, Group},
    spec::{Spec, Times},
};

/// The column at which descriptions begin.
const DESCRIPTION_COLUMN: usize = 26;

/// The column at which descriptions begin in the short help of `warren ctl`.
const COMMAND_INDENT: usize = 13;

/// Maximum width of the help, in columns.
const WIDTH: usize = 80;

/// Maximum number of lines of `--help`. A terminal has 24, and the next prompt takes one.
const HEIGHT: usize = 23;

/// The groups of commands with their headings, in the order of the help.
const GROUPS: [(Group, &str); 5] = [
    (Group::Rooms, "Rooms"),
    (Group::Messages, "Messages"),
    (Group::Machines, "Machines"),
    (Group::Scripts, "Scripts"),
    (Group::Node, "Node"),
];

/// A row of `warren --help`: one or two commands, whether this build can serve them, and a description that fits
/// one line.
type EverydayRow = (&'static str, bool, &'static str);

/// The rows of `warren --help`, by what people come for. A command that only repeats one of these is left to
/// `--help-all`. A further row would exceed [`HEIGHT`].
const EVERYDAY_COMMANDS: [(&str, &[EverydayRow]); 3] = [
    (
        "Connect your machines",
        &[
            ("up, down", features::PAIRING.is_built, "Start or stop this machine's node as a service"),
            ("pair, allow", features::PAIRING.is_built, "Pair by a short code, and grant permissions"),
            ("devices", features::PAIRING.is_built, "List your devices, and who may reach what"),
            ("status", features::CONTROL.is_built, "Show what works, and what to do"),
            ("relay", features::RELAY_SERVER.is_built, "Run a public node that helps others connect"),
            // `status` shows the peer ID too.
            ("id", !features::CONTROL.is_built, "Show this machine's peer ID"),
        ],
    ),
    (
        "Reach another machine",
        &[
            ("ssh", features::CONTROL.is_built, "Log in with OpenSSH"),
            ("forward", features::CONTROL.is_built, "Open a proxy into its network, or forward a port"),
            ("send-file", features::TRANSFERS.is_built, "Send files or folders"),
            ("exec", features::EXEC.is_built, "Run a program or a test on a free board"),
        ],
    ),
    (
        "Send messages",
        &[
            ("run", features::ROOMS.is_built, "Join rooms and chat"),
            ("invite", features::ROOM_CONTROL.is_built, "Print an invitation to a room, for 'up' or 'run'"),
            ("msg", features::MAIL.is_built, "Write to one peer"),
            ("pub", features::ROOM_CONTROL.is_built, "Send text or data to a room from a script"),
            ("sub", features::ROOM_CONTROL.is_built, "Print the messages of a room"),
        ],
    ),
];

/// The column at which descriptions begin in [`EVERYDAY_COMMANDS`].
const EVERYDAY_INDENT: usize = 15;

/// The end of `warren --help`.
const MORE_HELP: &str = "\nAll commands: 'warren --help-all'. Their options: 'warren COMMAND --help'.\n";

/// The section of `warren --help-all` that compares the commands that send a message. The names are quoted,
/// because scripts read each indented word of that help as a command.
const WAYS_TO_SEND: &str = "
Which command sends a message:
  'send' sends chat text to a room, through the running node.
  'pub'  sends to a room from a script: text, or data under a subject. It waits
         for a receiver, and runs a node for a public room if none is running.
  'msg'  sends to one peer instead of a room. The node keeps the message until
         that peer has it.
";

/// The end of `warren --help-all`.
const EXAMPLES: &str = "
Examples:
  warren up                       run this machine's node as a service
  warren pair --allow 22          print a code that gives ssh to another machine
  warren invite --private family  print an invitation to a room
  warren up CODE|'INVITATION'     use either on the other machine
  warren run                      chat
  warren status                   show what works, and what to do
  warren ssh --help               show the options of a command
";

/// Returns the whole help if `wants_all` or if it fits a screen, and otherwise its everyday part.
///
/// `name` is the command line up to the subcommand, such as `warren ctl send`.
pub(super) fn text(name: &str, grammar: &Grammar, wants_all: bool) -> String {
    let full_help = page(name, grammar, true);
    if wants_all || full_help.lines().count() <= HEIGHT { full_help } else { page(name, grammar, false) }
}

/// Renders one help text: the whole help if `is_full_help`, and otherwise the short one.
fn page(name: &str, grammar: &Grammar, is_full_help: bool) -> String {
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
    append_wrapped(&mut text, "", grammar.about, 0);
    let mut heading = "Arguments";
    for operand in grammar.operands() {
        // The parser also accepts a `room` operand in the form of an option.
        let term = if operand.field == "room" { "room, --room <name>" } else { operand.field };
        append_entry(&mut text, &mut heading, term, operand.help);
    }
    // Only the grammar of `warren` itself, without a subcommand, has no name.
    let is_program = grammar.name.is_empty();
    if is_program && !is_full_help {
        list_everyday_commands(&mut text, &commands);
        return text + MORE_HELP;
    }
    list_options(&mut text, grammar, is_full_help);
    list_commands(&mut text, &commands, is_full_help);
    if is_program && features::ROOMS.is_built {
        if features::CONTROL.is_built {
            text += WAYS_TO_SEND;
        }
        text += EXAMPLES;
    }
    text
}

/// Appends the rows of [`EVERYDAY_COMMANDS`] that this build has, below their headings.
fn list_everyday_commands(text: &mut String, commands: &[Grammar]) {
    *text += "\n";
    for (mut heading, rows) in EVERYDAY_COMMANDS {
        for (names, is_built, description) in rows {
            let first_name = names.split(',').next();
            let is_offered =
                |command: &Grammar| Some(command.name) == first_name && command.missing_feature.is_none();
            if !is_built || !commands.iter().any(is_offered) {
                continue;
            }
            if !heading.is_empty() {
                *text += &format!("{}:\n", std::mem::take(&mut heading));
            }
            append_wrapped(text, &format!("  {names}"), description, EVERYDAY_INDENT);
        }
    }
}

/// Appends the options. The short help has only those that are marked as everyday options, or all options if
/// none is marked.
fn list_options(text: &mut String, grammar: &Grammar, is_full_help: bool) {
    let lists_all_options = is_full_help || grammar.specs.iter().all(|spec| !spec.is_everyday);
    let mut heading = "Options";
    for spec in grammar.specs.iter().chain(grammar.shared) {
        if is_full_help && !spec.heading.is_empty() {
            heading = spec.heading;
        }
        let is_visible_option = !spec.is_hidden && !spec.is_operand && spec.is_in(grammar.mode);
        if is_visible_option && (lists_all_options || spec.is_everyday) {
            let short = spec.short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
            let value = spec.value.map(|name| format!(" <{name}>")).unwrap_or_default();
            let help = if is_full_help { spec.help } else { brief(spec.help) };
            append_entry(text, &mut heading, &format!("{short}--{}{value}", spec.name()), help);
        }
    }
    if !is_full_help {
        append_entry(text, &mut heading, "--help-all", "show the whole help, with all options and details");
    }
}

/// Appends the subcommands by group. The whole help describes each one. The short help of `warren ctl` has one
/// row for each group, with the names of the commands that this build has.
fn list_commands(text: &mut String, commands: &[Grammar], is_full_help: bool) {
    if !is_full_help && !commands.is_empty() {
        *text += "\nCommands:\n";
    }
    for (group, mut title) in GROUPS {
        let mut names = Vec::new();
        for command in commands.iter().filter(|command| command.group == group) {
            if is_full_help {
                append_entry(text, &mut title, command.name, brief(command.about));
            } else if command.missing_feature.is_none() {
                names.push(command.name);
            }
        }
        if !names.is_empty() {
            append_wrapped(text, &format!("  {title}"), &names.join(", "), COMMAND_INDENT);
        }
    }
}

/// Returns the beginning of a description, up to the first parenthesis, semicolon, colon or full stop.
pub(super) fn brief(about: &str) -> &str {
    let is_aside = |pair: &[u8]| matches!(pair, [b' ', b'('] | [b';' | b':' | b'.', b' ']);
    let end = about.as_bytes().windows(2).position(is_aside).unwrap_or(about.len());
    about[..end].trim_end_matches('.')
}

/// Appends an entry of a list. If `heading` is not empty, it is written first and then emptied, so that it
/// appears once, and only above a list that has entries.
fn append_entry(text: &mut String, heading: &mut &str, term: &str, description: &str) {
    if !heading.is_empty() {
        *text += &format!("\n{}:\n", std::mem::take(heading));
    }
    append_wrapped(text, &format!("  {term}"), description, DESCRIPTION_COLUMN);
}

/// Appends a term and its description, whose lines begin at column `indent`.
fn append_wrapped(text: &mut String, term: &str, description: &str, indent: usize) {
    text.push_str(term);
    // A long term has a line of its own: treating that line as full makes the loop begin a new one.
    let mut column = if term.is_empty() || term.len() + 2 <= indent { term.len() } else { WIDTH };
    for word in description.split(' ') {
        if column + word.len() >= WIDTH {
            text.push('\n');
            column = 0;
        }
        // The first word of a line is padded to `indent`, and each later word gets one space.
        let spaces = indent.checked_sub(column).unwrap_or(1);
        for _ in 0..spaces {
            text.push(' ');
        }
        text.push_str(word);
        column += spaces + word.len();
    }
    text.push('\n');
}

impl Grammar {
    /// Describes the grammar for the generator of the man page. The result is leaked, since argh needs static
    /// data.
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
