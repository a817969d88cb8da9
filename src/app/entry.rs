//! What the `warren` binary and the generator of its man page call. It is no interface for other programs, and may
//! change in any release.

use std::{
    io::{self, ErrorKind::Unsupported},
    process::ExitCode,
};

use argh::CommandInfoWithArgs;

pub use crate::{
    app::frontend::local_time::set_offset,
    base::{
        features::{EDITOR, PRIVATE},
        model::Invitation,
    },
};
use crate::{
    app::{
        cli::{
            self, Ask, Completions, Ctl, Exit, Forward, Given, Grammar, Id, Invite, Mode, Nat, NodeOptions,
            Page, Publish, Serve, Ssh, Subscribe, node_grammar,
        },
        frontend::{
            commands,
            ctl::{self, Spawn},
        },
        program::{self, Fault, clients},
    },
    base::{
        accounts,
        error_stream::flush_errors,
        features, memory,
        standard_streams::{print, print_error},
    },
};

/// What needs unsafe code, and so comes from the binary.
struct Process {
    trim: Option<fn()>,
    ssh: fn(&[String]) -> io::Error,
    spawn: Spawn,
}

impl Process {
    /// Only the commands for tunnels and for the service start other programs.
    fn new(trim: Option<fn()>, ssh: fn(&[String]) -> io::Error, spawn: Spawn) -> Self {
        match features::HAS_TUNNELS {
            true => Process { trim, ssh, spawn },
            false => Process { trim, ssh: |_| Unsupported.into(), spawn: |_, _, _| Err(Unsupported.into()) },
        }
    }

    /// For a command that may start the node that commands share.
    fn sharing<'a>(&self, given: &'a Given) -> &'a Given {
        if features::HAS_TUNNELS {
            clients::SPAWN.get_or_init(|| self.spawn);
        }
        given
    }
}

/// What a subcommand does.
type Run = fn(&Given, &Process) -> Result<(), Fault>;

/// The program itself.
const WARREN: Grammar = Grammar {
    commands: subcommands,
    ..cli::subcommand("").with_help_word().described(
        "Rooms between machines behind home routers, without a server.",
        &[cli::switch().short('V').described("", "version", "print the version and exit")],
        cli::PROGRAM_OPTIONS,
    )
};

/// Its commands share its options.
const CTL: Grammar =
    Grammar { specs: &[], shared: Ctl::GRAMMAR.specs, commands: commands::grammars, ..Ctl::GRAMMAR };

/// What the man page and each group of the help have first. The others follow in the order of their tables.
const EVERYDAY: [&str; 12] =
    ["up", "down", "run", "invite", "join", "pair", "allow", "ssh", "send-file", "files", "msg", "status"];

static SUBCOMMANDS: &[(Grammar, Run)] = &[
    (node_grammar(Mode::Run), |given, process| node(Mode::Run, given, process)),
    (node_grammar(Mode::Relay), |given, process| node(Mode::Relay, given, process)),
    (cli::Up::GRAMMAR, |given, process| {
        clients::client(features::PAIRING, || ctl::up(cli::Up::new(&given.own), process.spawn))
    }),
    (cli::Down::GRAMMAR, |given, process| {
        clients::client(features::PAIRING, || ctl::down(cli::Down::new(&given.own), process.spawn))
    }),
    (Publish::GRAMMAR, |given, _| clients::publish(Publish::new(&given.own))),
    (Subscribe::GRAMMAR, |given, _| clients::subscribe(Subscribe::new(&given.own))),
    (Invite::GRAMMAR, |given, _| clients::invite(Invite::new(&given.own))),
    (Page::GRAMMAR, |given, _| clients::page(Page::new(&given.own))),
    (cli::Pair::GRAMMAR, |given, process| match features::PAIRING.is_built {
        true => program::pairing::pair(cli::Pair::new(&given.own), process.trim),
        // The grammar has refused it.
        false => Ok(()),
    }),
    (Ssh::GRAMMAR, |given, process| clients::ssh(Ssh::new(&given.own), process.ssh)),
    (Forward::GRAMMAR, |given, process| clients::forward(Forward::new(&process.sharing(given).own))),
    (Serve::GRAMMAR, |given, process| clients::serve(Serve::new(&given.own), process.spawn)),
    (Ask::GRAMMAR, |given, process| clients::ask(Ask::new(&process.sharing(given).own))),
    (CTL, |given, process| clients::ctl(process.sharing(given))),
    (Id::GRAMMAR, |given, _| clients::id(Id::new(&given.own))),
    (cli::Backup::GRAMMAR, |given, _| match features::HAS_BACKUPS {
        true => program::backup::take(cli::Backup::new(&given.own)),
        false => Ok(()),
    }),
    (cli::Restore::GRAMMAR, |given, _| match features::HAS_BACKUPS {
        true => program::backup::restore(cli::Restore::new(&given.own)),
        false => Ok(()),
    }),
    (Nat::GRAMMAR, |given, _| program::show_nat(Nat::new(&given.own))),
    (Completions::GRAMMAR, |given, _| program::show_completions(Completions::new(&given.own))),
];

/// Runs a command line, without the program's name.
///
/// The functions need unsafe code, which the library forbids: `trim` gives freed memory back to the system, `ssh`
/// replaces the process by OpenSSH, and `spawn` starts a child.
pub fn main(args: &[String], trim: Option<fn()>, ssh: fn(&[String]) -> io::Error, spawn: Spawn) -> ExitCode {
    let split = cli::split(args);
    let words: Vec<&str> = split.iter().map(String::as_str).collect();
    let is_version = |word: &&str| matches!(*word, "-V" | "--version");
    let version = || concat!("warren ", env!("CARGO_PKG_VERSION"), "\n").into();
    let text = match words[..] {
        [_, ..] if words.iter().all(is_version) => version(),
        // Only the scripts for shells ask this.
        ["completions", "--after", ..] if features::COMPLETIONS.is_built => {
            cli::proposals(WARREN, &args[2.min(args.len())..])
        }
        _ => match WARREN.parse(&words).and_then(|given| cli::reader::check_bytes(WARREN, given)) {
            Ok(_) if words.first().is_some_and(is_version) => version(),
            Ok(given) => return end(run(&given, &Process::new(trim, ssh, spawn))),
            Err(Exit::Help(text)) => text,
            Err(Exit::Usage(message)) => return usage(&message),
        },
    };
    end(print(&text).map_err(Fault::Stdio))
}

/// Reports a wrong command line. Exit code 2 is the convention of Unix.
pub fn usage(message: &str) -> ExitCode {
    print_error(message);
    ExitCode::from(2)
}

/// Names the function that returns the bytes which the kernel holds for the sockets of the process.
#[inline]
pub fn set_socket_meter(bytes: fn() -> usize) {
    memory::set_socket_meter(bytes);
}

/// For the allocator: adds `bytes`, wrapping, to the heap's account with a number, or to the one for which this thread works.
/// Returns its number.
pub fn charge(account: Option<u8>, bytes: usize) -> u8 {
    accounts::charge(account, bytes)
}

/// Describes all subcommands and options.
pub fn args_info() -> CommandInfoWithArgs {
    WARREN.info()
}

fn subcommands() -> Vec<Grammar> {
    let mut all = commands::grammars();
    // `warren nat` examines the machine, and `warren ctl nat` asks the node.
    all.retain(|grammar| grammar.name != Nat::GRAMMAR.name);
    SUBCOMMANDS.iter().for_each(|(grammar, _)| all.push(*grammar));
    for name in EVERYDAY.iter().rev() {
        if let Some(at) = all.iter().position(|grammar| grammar.name == *name) {
            let grammar = all.remove(at);
            all.insert(0, grammar);
        }
    }
    all
}

fn run(given: &Given, process: &Process) -> Result<(), Fault> {
    if features::CONTROL.is_built
        && let Some(dir) = &given.state_dir
    {
        ctl::sockets::choose_state_dir(dir);
    }
    match SUBCOMMANDS.iter().find(|(grammar, _)| given.path.first() == Some(&grammar.name)) {
        Some((_, run)) => run(given, process),
        None => clients::ctl(process.sharing(given)),
    }
}

fn node(mode: Mode, given: &Given, process: &Process) -> Result<(), Fault> {
    program::check_and_run(NodeOptions::given(mode, &given.own), process.trim)
}

fn end(result: Result<(), Fault>) -> ExitCode {
    let code = result
        .inspect_err(|failure| print_error(&failure.to_string()))
        .err()
        .map_or(0, |failure| failure.code());
    flush_errors();
    ExitCode::from(code)
}

#[cfg(test)]
mod tests;
