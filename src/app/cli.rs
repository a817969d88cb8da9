//! Parses the command line and the lines of configuration files.
//!
//! Each subcommand has a [`Grammar`]: a table with one row ([`Spec`]) for each option and operand. The struct
//! that argh parses, the help and the shell completions are all derived from that table. The options of a node
//! are in `cli/table.rs`. This module only checks syntax; [`crate::app::config`] checks the values.

mod completions;
mod grammar;
mod help;
mod line;
mod options;
mod parser;
mod path;
pub(super) mod reader;
mod spec;
mod subcommands;
mod table;

pub(crate) use self::{
    completions::{NoCompletions, proposals},
    grammar::{Given, Grammar, Group, Values, subcommand},
    line::Line,
    options::node_grammar,
    parser::{COMMAND_OPTIONS, PROGRAM_OPTIONS},
    spec::{Mode, Needs, Spec, Times, operand, switch, value},
    subcommands::{
        Ask, Backup, Completions, Ctl, Down, Exec, Forward, Hold, Id, Invite, Logs, Nat, Page, Pair, Publish,
        Restart, Restore, Runner, Serve, Ssh, Subscribe, Up, Wake,
    },
    table::NodeOptions,
};

/// Why parsing did not return a command.
#[derive(Debug)]
pub(crate) enum Exit {
    /// The user asked for help. This is the text to print.
    Help(String),
    /// An argument is wrong. The message is one line that quotes the argument.
    Usage(String),
}

/// Normalizes the arguments for argh: splits `--name=value` into `--name value` and `-vv` into `-v -v`.
pub(crate) fn split(args: &[String]) -> Vec<String> {
    let (args, for_program) = match args.first() {
        Some(name) if name == "ssh" && warren_model::features::CONTROL.is_built => split_ssh_args(args),
        Some(name) if name == "exec" && warren_model::features::EXEC.is_built => {
            split_exec_args(args, Exec::GRAMMAR)
        }
        Some(name) if name == "hold" && warren_model::features::EXEC.is_built => {
            split_exec_args(args, Hold::GRAMMAR)
        }
        _ => (args.to_vec(), Vec::new()),
    };
    let mut words = Vec::with_capacity(args.len());
    for (at, arg) in args.iter().enumerate() {
        // Everything after `--` is a text or is meant for another program, so it stays unchanged.
        if arg == "--" {
            words.extend_from_slice(&args[at..]);
            break;
        }
        match (arg.split_once('='), arg.strip_prefix('-')) {
            (Some((name, value)), _) if name.starts_with("--") => words.extend([name.into(), value.into()]),
            (None, Some(letters)) if letters.len() > 1 && letters.bytes().all(|letter| letter == b'v') => {
                words.extend(std::iter::repeat_n("-v".into(), letters.len()));
            }
            _ => words.push(arg.clone()),
        }
    }
    [words, for_program].concat()
}

/// Splits the arguments of `warren ssh` into warren's own and those for OpenSSH, which get a leading `--`.
///
/// warren's own options are long options, and come before the peer.
fn split_ssh_args(args: &[String]) -> (Vec<String>, Vec<String>) {
    let mut for_warren = args[..1].to_vec();
    let mut for_ssh = vec!["--".to_owned()];
    let mut rest = &args[1..];
    while let Some(word) = rest.first() {
        // `count` is the number of words to move. warren's long options have a value, except the switches in
        // the first arm.
        let (list, count) = match word.as_str() {
            "-h" | "--help" | "--help-all" | "--mainline" => (&mut for_warren, 1),
            long if long.starts_with("--") && long.len() > 2 => {
                (&mut for_warren, if long.contains('=') { 1 } else { 2 })
            }
            _ => match ssh_option_words(word) {
                // The peer and everything after it are for OpenSSH.
                0 => (&mut for_ssh, rest.len()),
                count => (&mut for_ssh, count),
            },
        };
        let (taken, remaining) = rest.split_at(count.min(rest.len()));
        list.extend_from_slice(taken);
        rest = remaining;
    }
    (for_warren, if for_ssh.len() > 1 { for_ssh } else { Vec::new() })
}

/// Splits the arguments of `warren exec` or `warren hold` into those of warren, and the program with its arguments after a `--`.
fn split_exec_args(args: &[String], grammar: Grammar) -> (Vec<String>, Vec<String>) {
    let mut at = 1;
    while let Some(word) = args.get(at).filter(|word| word.starts_with('-')) {
        if word == "--" {
            return (args.to_vec(), Vec::new());
        }
        let has_value = grammar.specs.iter().any(|spec| spec.matches(word) && !spec.is_switch());
        at += 1 + usize::from(has_value);
    }
    match args.split_at_checked(at) {
        Some((options, program @ [_, ..])) => (options.to_vec(), [&["--".to_owned()], program].concat()),
        _ => (args.to_vec(), Vec::new()),
    }
}

/// Returns how many words the OpenSSH option that begins with `word` occupies, or 0 if `word` is not an option.
pub(crate) fn ssh_option_words(word: &str) -> usize {
    let Some(letters) = word.strip_prefix('-') else { return 0 };
    // These are the options of OpenSSH that take a value. The value is a separate word only if the letter is
    // last: `-vp 22` has two words, and `-vp22` has one.
    let value_letter_at = letters.bytes().position(|letter| b"BDEFIJLOPQRSWbceilmopw".contains(&letter));
    1 + usize::from(value_letter_at.is_some_and(|at| at + 1 == letters.len()))
}

#[cfg(test)]
mod tests;
