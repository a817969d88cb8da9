//! The man page: `warren.1.in` says in words what no table knows, and the tables come in where it says `@options@`
//! and the like.

use argh::{CommandInfoWithArgs as Command, FlagInfo, FlagInfoKind, Optionality, PositionalInfo};

const TEMPLATE: &str = include_str!("../warren.1.in");

pub(crate) fn page() -> String {
    let warren = warren::entry::args_info();
    let orders = below(find(&warren, "ctl"));
    let is_order = |command: &&Command| {
        orders.iter().any(|order| (order.name, order.description) == (command.name, command.description))
    };
    let others: Vec<_> = below(&warren).into_iter().filter(|command| !is_order(command)).collect();
    let (run, relay) = (find(&warren, "run"), find(&warren, "relay"));
    let shared: Vec<&FlagInfo> = flags(run).filter(|flag| relay.flags.contains(flag)).collect();
    let mut page = String::new();
    for line in TEMPLATE.lines() {
        match line {
            "@synopsis@" => page.extend(below(&warren).into_iter().map(synopsis)),
            "@shared@" => page.extend(shared.iter().copied().map(option)),
            "@options@" => {
                for command in &others {
                    let is_node = [run.name, relay.name].contains(&command.name);
                    page += &section(command, if is_node { &shared } else { &[] });
                }
            }

            "@orders@" => page.extend(orders.iter().map(|one| order(one, find(&warren, "ctl")))),
            line => page.extend([line, "\n"]),
        }
    }
    page
}

fn below(command: &Command) -> Vec<&Command> {
    command.commands.iter().map(|below| &below.command).collect()
}

/// The subcommand of this name, or else warren itself.
pub(crate) fn find<'a>(warren: &'a Command, name: &str) -> &'a Command {
    below(warren).into_iter().find(|command| command.name == name).unwrap_or(warren)
}

/// All options but `--help`, which the template has.
pub(crate) fn flags(command: &Command) -> impl Iterator<Item = &FlagInfo<'static>> {
    command.flags.iter().filter(|flag| flag.long != "--help")
}

fn synopsis(command: &Command) -> String {
    let more = if command.commands.is_empty() { "" } else { " \\fICOMMAND\\fR ..." };
    let operands: String = command.positionals.iter().map(operand).collect();
    format!(".br\n.B warren {}\n[\\fIOPTION\\fR]...{operands}{more}\n", escaped(command.name))
}

/// A section with the options of `warren run` or another, except those that are `described` already.
fn section(command: &Command, described: &[&FlagInfo]) -> String {
    let mut text = format!(".SS \"warren {}\"\n{}\n", command.name, line(command.description));
    text.extend(flags(command).filter(|flag| !described.contains(flag)).map(option));
    for operand in command.positionals {
        text += &format!(".TP\n{}\n{}\n", value(operand.name), line(operand.description));
    }
    text
}

/// A command of `warren ctl`, as one paragraph.
fn order(command: &Command, ctl: &Command) -> String {
    let own = || flags(command).filter(|flag| !ctl.flags.contains(flag));
    let mut text = format!(".TP\n\\fB{}\\fR", escaped(command.name));
    for flag in own() {
        text += &format!(
            " [{}]{}",
            names(flag),
            if flag.optionality == Optionality::Repeating { "..." } else { "" }
        );
    }
    text.extend(command.positionals.iter().map(operand));
    text += &format!("\n{}\n", line(command.description));
    for operand in command.positionals {
        text += &format!("{}: {}.\n", value(operand.name), escaped(operand.description));
    }
    for flag in own() {
        text += &format!("{}: {}.\n", names(flag), escaped(flag.description));
    }
    text
}

fn option(flag: &FlagInfo) -> String {
    format!(".TP\n{}\n{}\n", names(flag), line(flag.description))
}

/// `-v, --verbose`, or `--room NAME`, in bold and italics.
fn names(flag: &FlagInfo) -> String {
    let short = flag.short.map(|c| format!("\\fB\\-{c}\\fR, ")).unwrap_or_default();
    let names = format!("{short}\\fB{}\\fR", escaped(flag.long));
    match flag.kind {
        FlagInfoKind::Switch => names,
        FlagInfoKind::Option { arg_name } => format!("{names} {}", value(arg_name)),
    }
}

/// An operand in a synopsis, behind a space.
fn operand(operand: &PositionalInfo) -> String {
    let name = value(operand.name);
    match operand.optionality {
        Optionality::Required => format!(" {name}"),
        Optionality::Optional => format!(" [{name}]"),
        Optionality::Repeating | Optionality::Greedy => format!(" [{name}]..."),
    }
}

fn value(name: &str) -> String {
    format!("\\fI{}\\fR", escaped(&name.to_ascii_uppercase()))
}

/// Text as a line of its own: what begins with a full stop or a quote would be a request.
fn line(text: &str) -> String {
    let guard = if text.starts_with(['.', '\'']) { "\\&" } else { "" };
    format!("{guard}{}", escaped(text))
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\e").replace('-', "\\-").replace('`', "\\(ga").replace('\'', "\\(aq")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_escapes_stay_text() {
        assert_eq!(line(".TH is one"), "\\&.TH is one");
        assert_eq!(line("'tis"), "\\&\\(aqtis");
        assert_eq!(line("a\\b --c"), "a\\eb \\-\\-c");
    }

    #[test]
    fn every_option_is_there_and_those_of_both_nodes_once() {
        let (warren, page) = (warren::entry::args_info(), page());
        for command in [vec![&warren], below(&warren), below(find(&warren, "ctl"))].concat() {
            for flag in flags(command) {
                assert!(page.contains(&escaped(flag.long)), "{}: {}", command.name, flag.long);
            }
        }
        assert_eq!(page.matches(".TP\n\\fB\\-\\-keep\\-bytes").count(), 1);
        assert!(!page.contains("\n@") && page.contains("warren ctl"), "{page}");
    }
}
