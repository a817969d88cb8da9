//! The command line: subcommands and their raw options; those of a node are in `cli/table.rs`.
//! [`crate::config`] checks their values.

mod client;
mod completions;
mod ctl;
pub(crate) mod current;
mod node;
mod options;
mod pubsub;
mod spec;
mod table;
mod tunnels;

pub use self::{
    client::Client,
    completions::{Completions, NoCompletions},
    ctl::{
        Ctl, CtlCommand, Files as CtlFiles, Inbox as CtlInbox, Listen as CtlListen, Msg as CtlMsg,
        Send as CtlSend, SendFile as CtlSendFile,
    },
    options::NotBuilt,
    pubsub::{Invite, Page, Publish},
    spec::{Mode, Needs},
    tunnels::{Ask, Forward, Serve, Ssh},
};

use argh::{ArgsInfo, EarlyExit, FromArgs};

use self::table::TABLE;
#[cfg(not(test))]
pub use crate::v0_2::cli::{NodeCommand, NodeOptions, Subcommand, Subscribe, Warren, parse, parse_line};

/// Examine the network of this machine: its addresses, its NAT and its router, and which peers it can reach directly.
#[derive(ArgsInfo, FromArgs, Clone, Debug, Default)]
#[argh(subcommand, name = "nat", help_triggers("-h", "--help", "help"))]
pub struct Nat {
    /// STUN server, as host or host:port; may be repeated
    #[argh(option, arg_name = "host:port")]
    pub stun_server: Vec<String>,

    /// relay (only relays serve STUN), as /ip4/.../udp/.../quic-v1; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub relay: Vec<String>,

    /// UDP port from which to send requests (default: a free one)
    #[argh(option, arg_name = "port")]
    pub udp_port: Option<String>,

    /// do not request a port mapping from the home router (PCP, NAT-PMP, UPnP)
    #[argh(switch)]
    pub no_portmap: bool,

    /// print JSON
    #[argh(switch)]
    pub json: bool,
}

/// Show the peer ID and the public key of an identity. A missing identity is created.
#[derive(ArgsInfo, FromArgs, Debug, Default)]
#[argh(subcommand, name = "id", help_triggers("-h", "--help", "help"))]
pub struct Id {
    /// key file; created if it is missing (default: identity.key in the state directory)
    #[argh(option, arg_name = "path")]
    pub identity: Option<String>,

    /// type of a new key: secp256k1 or ed25519 (default: secp256k1)
    #[argh(option, arg_name = "kind")]
    pub key_type: Option<String>,

    /// also write the key to this file
    #[argh(option, arg_name = "path")]
    pub identity_out: Option<String>,

    /// derive the key from a number, as anyone can; for tests only
    #[argh(option, arg_name = "n")]
    pub secret_key_seed: Option<String>,

    /// directory for persistent state (default: $XDG_STATE_HOME/warren or ~/.local/state/warren)
    #[argh(option, arg_name = "dir")]
    pub state_dir: Option<String>,

    /// print JSON
    #[argh(switch)]
    pub json: bool,

    /// print the peer ID alone
    #[argh(switch)]
    pub short: bool,
}

/// Why parsing did not return a command.
#[derive(Debug)]
pub enum Exit {
    /// Help was asked for.
    Help(String),
    /// An argument is wrong: one line that quotes it.
    Usage(String),
}

/// Parses the whole command line, without the program's name.
pub(crate) fn parse_as<T: FromArgs>(args: &[String]) -> Result<T, Exit> {
    let args = split(args);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    T::from_args(&["warren"], &args).map_err(|exit| self::exit("warren", &args, exit))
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

/// Brings the arguments into the form that argh supports: splits `--name=value` into `--name value` and `-vv` into `-v -v`,
/// and puts the options of `ctl` before its subcommand. `peer` is another name of `run`.
fn split(args: &[String]) -> Vec<String> {
    let mut split = Vec::with_capacity(args.len());
    let is_ctl = args.first().is_some_and(|word| word == "ctl");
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
        if is_ctl && arg == "--json" {
            split.insert(1, arg.clone());
            continue;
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

const SUBCOMMANDS: [&str; 14] = [
    "run",
    "relay",
    "pub",
    "sub",
    "invite",
    "page",
    "ssh",
    "forward",
    "serve",
    "ask",
    "ctl",
    "id",
    "nat",
    "completions",
];

/// Converts argh's early exit. An error becomes one line that names the matching help.
fn exit(program: &str, args: &[&str], exit: EarlyExit) -> Exit {
    if exit.status.is_ok() {
        return Exit::Help(exit.output);
    }
    let message =
        exit.output.split('\n').map(str::trim).filter(|l| !l.is_empty()).collect::<Vec<_>>().join(" ");
    let message = message.trim_end_matches('.');
    let subcommand = args.first().filter(|word| SUBCOMMANDS.contains(word));
    let help = subcommand.map_or(format!("{program} --help"), |s| format!("{program} {s} --help"));
    let options = |mode| TABLE.iter().filter(|spec| spec.is_in(mode)).map(|spec| spec.field).collect();
    let words = match subcommand {
        Some(&"run") => options(Mode::Run),
        Some(&"relay") => options(Mode::Relay),
        Some(_) => Vec::new(),
        None => SUBCOMMANDS.to_vec(),
    };
    let meant = message.strip_prefix("Unrecognized argument: ").and_then(|word| meant(word, &words));
    let meant = meant.map(|word| format!("; did you mean '{word}'?")).unwrap_or_default();
    let meant = if subcommand == Some(&"ssh") { "; options of ssh follow the peer" } else { &meant };
    Exit::Usage(format!("{message}{meant}; see '{help}'"))
}

/// The word of a list that a mistyped one resembles most, with the same dashes.
fn meant(word: &str, words: &[&str]) -> Option<String> {
    let name = word.trim_start_matches('-').replace('-', "_");
    let dashes = &word[..word.len() - word.trim_start_matches('-').len()];
    let distance = |other: &&&str| changes(&name, other);
    let best = words
        .iter()
        .min_by_key(distance)
        .filter(|best| changes(&name, best) <= name.len().div_ceil(2).min(3))?;
    Some(format!("{dashes}{}", best.replace('_', "-")))
}

/// How many letters have to be added, removed or replaced.
fn changes(from: &str, to: &str) -> usize {
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for (line, a) in from.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], line + 1);
        for (at, b) in to.bytes().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
    }
    row[to.len()]
}

#[cfg(test)]
mod tests;
