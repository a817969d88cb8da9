//! The command line. Each subcommand is a grammar, which is data: one interpreter parses it, and makes its help and its
//! completions. The options of a node are in `cli/table.rs`, and [`crate::config`] checks their values.

mod completions;
pub(crate) mod current;
mod grammar;
mod help;
mod options;
mod spec;
mod subcommands;
mod table;

pub use self::{
    completions::NoCompletions,
    options::NotBuilt,
    spec::{Mode, Needs},
};
#[cfg(not(test))]
pub use crate::v0_2::cli::{
    Ask, Client, Completions, Ctl, CtlCommand, CtlFiles, CtlInbox, CtlListen, CtlMsg, CtlSend, CtlSendFile,
    Forward, Id, Invite, Nat, NodeCommand, NodeOptions, Page, Publish, Serve, Ssh, Subcommand, Subscribe,
    Warren, parse, parse_line,
};

/// Why parsing did not return a command.
#[derive(Debug)]
pub enum Exit {
    /// Help was asked for.
    Help(String),
    /// An argument is wrong: one line that quotes it.
    Usage(String),
}

/// Splits `--name=value` into `--name value` and `-vv` into `-v -v`. `peer` is another name of `run`.
pub(crate) fn split(args: &[String]) -> Vec<String> {
    let mut split = Vec::with_capacity(args.len());
    for (at, arg) in args.iter().enumerate() {
        if at == 0 && arg == "peer" {
            split.push("run".into());
            continue;
        }
        // The rest is for another program, or a text.
        let is_value = split.last().is_some_and(|option: &String| option.starts_with('-'));
        if arg == "--" || at > 0 && args[0] == "ssh" && !arg.starts_with('-') && !is_value {
            split.extend_from_slice(&args[at..]);
            break;
        }
        match (arg.split_once('='), arg.strip_prefix('-')) {
            (Some((name, value)), _) if name.starts_with("--") => split.extend([name.into(), value.into()]),
            (None, Some(vs)) if vs.len() > 1 && vs.bytes().all(|b| b == b'v') => {
                split.extend(std::iter::repeat_n("-v".into(), vs.len()));
            }
            _ => split.push(arg.clone()),
        }
    }
    split
}

#[cfg(test)]
mod tests;
