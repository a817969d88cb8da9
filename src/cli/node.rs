//! `warren run` and `warren relay` as subcommands of argh, and their help. argh's derive can neither share options between
//! subcommands nor group them.

use argh::{
    ArgsInfo, CommandInfo, CommandInfoWithArgs, EarlyExit, FlagInfo, FlagInfoKind, FromArgs, Optionality,
    SubCommand,
};

use super::{
    Mode,
    table::{NodeOptions, TABLE},
};

/// The column at which descriptions begin.
const INDENT: usize = 26;

/// Columns of the help.
const WIDTH: usize = 80;

/// The options of `warren run` or `warren relay`.
#[derive(Debug)]
pub(crate) struct NodeCommand<const IS_RELAY: bool>(pub(crate) Box<NodeOptions>);

impl<const IS_RELAY: bool> NodeCommand<IS_RELAY> {
    const MODE: Mode = if IS_RELAY { Mode::Relay } else { Mode::Run };
}

impl<const IS_RELAY: bool> SubCommand for NodeCommand<IS_RELAY> {
    const COMMAND: &'static CommandInfo = command(Self::MODE);
}

impl<const IS_RELAY: bool> FromArgs for NodeCommand<IS_RELAY> {
    fn from_args(_: &[&str], args: &[&str]) -> Result<Self, EarlyExit> {
        parse(Self::MODE, args).map(Self)
    }
}

/// For the generator of man page and completions. It leaks its result, since argh wants static data.
impl<const IS_RELAY: bool> ArgsInfo for NodeCommand<IS_RELAY> {
    fn get_args_info() -> CommandInfoWithArgs {
        let options = NodeOptions::default();
        let rows = TABLE.iter().zip(options.fields()).filter(|(spec, _)| spec.is_in(Self::MODE));
        let mut flags = vec![FlagInfo {
            long: "--help",
            description: "display usage information",
            optionality: Optionality::Optional,
            ..FlagInfo::default()
        }];
        flags.extend(rows.map(|(spec, field)| FlagInfo {
            kind: spec.value.map_or(FlagInfoKind::Switch, |arg_name| FlagInfoKind::Option { arg_name }),
            optionality: if field.is_list() { Optionality::Repeating } else { Optionality::Optional },
            long: format!("--{}", spec.name()).leak(),
            short: spec.short,
            description: spec.help,
            hidden: false,
        }));
        let CommandInfo { name, description, .. } = Self::COMMAND;
        CommandInfoWithArgs { name, description, flags: flags.leak(), ..CommandInfoWithArgs::default() }
    }
}

const fn command(mode: Mode) -> &'static CommandInfo {
    match mode {
        Mode::Run => &CommandInfo {
            name: "run",
            short: &'\0',
            description: "Join rooms and chat: each line you type is sent to the room, /help lists the commands.",
        },
        Mode::Relay => &CommandInfo {
            name: "relay",
            short: &'\0',
            description: "Run a public node that helps others connect: it is a bootstrap peer, a STUN server, and a relay \
                (circuit relay v2) for peers that have no direct connection yet. Others must be able to dial its port.",
        },
    }
}

pub(super) fn parse(mode: Mode, args: &[&str]) -> Result<Box<NodeOptions>, EarlyExit> {
    NodeOptions::parse(mode, args)?
        .map(Box::new)
        .ok_or_else(|| EarlyExit { output: help(mode), status: Ok(()) })
}

fn help(mode: Mode) -> String {
    let CommandInfo { name, description, .. } = command(mode);
    let mut text = format!("Usage: warren {name} [options]\n\n");
    wrap(&mut text, "", description, 0);
    let mut heading = "";
    for spec in &TABLE {
        if !spec.heading.is_empty() {
            heading = spec.heading;
        }
        if spec.is_hidden || !spec.is_in(mode) {
            continue;
        }
        if !heading.is_empty() {
            text += &format!("\n{}:\n", std::mem::take(&mut heading));
        }
        let short = spec.short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
        let value = spec.value.map(|name| format!(" <{name}>")).unwrap_or_default();
        wrap(&mut text, &format!("  {short}--{}{value}", spec.name()), spec.help, INDENT);
    }
    text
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
