//! The entry point of the `warren` binary: parses the command line and dispatches to a subcommand.
//!
//! The generator of the man page also reads the list of subcommands from here. This module is not an
//! interface for other programs, and may change in any release.

use std::{
    io::{self, ErrorKind::Unsupported},
    process::ExitCode,
};

use argh::CommandInfoWithArgs;
use warren_base::{accounts, memory};
use warren_model::{
    error_stream::{flush_errors, print_error},
    features,
};
pub use warren_model::{
    features::{EDITOR, EXEC, PAIRING, PRIVATE},
    redaction::hide_keys,
};
pub use warren_runner::{INIT_ARGUMENT, InitCalls, run_init};

pub use crate::app::frontend::{
    jobs::{GUARD_ARGUMENT, GuardCalls, run_guard},
    local_time::set_offset,
};
use crate::app::{
    cli::{
        self, Ask, Completions, Ctl, Exit, Forward, Given, Grammar, Id, Invite, Mode, Nat, NodeOptions, Page,
        Publish, Serve, Ssh, Subscribe, node_grammar,
    },
    frontend::{
        commands,
        ctl::{self, Spawn},
        jobs::{self, runners},
    },
    program::{self, Fault, clients},
    standard_streams::print,
};

/// Operations that need unsafe code, and are therefore supplied by the binary. See [`main`].
struct Process {
    /// Gives freed memory back to the system.
    trim: Option<fn()>,
    /// Replaces this process by another program, such as OpenSSH. It returns only if that fails.
    ssh: fn(&[String]) -> io::Error,
    /// Starts a child process.
    spawn: Spawn,
}

impl Process {
    /// Drops the functions that this build has no use for. Only the commands for tunnels, for the service and for
    /// jobs start other programs.
    fn new(trim: Option<fn()>, ssh: fn(&[String]) -> io::Error, spawn: Spawn) -> Self {
        if features::HAS_TUNNELS {
            Process { trim, ssh, spawn }
        } else {
            Process { trim, ssh: |_| Unsupported.into(), spawn: |_, _, _| Err(Unsupported.into()) }
        }
    }

    /// Allows a node in this process to start its runner, the process that runs the jobs of `warren exec`.
    fn allow_runner(&self) {
        if EXEC.is_built {
            runners::SPAWN.get_or_init(|| self.spawn);
        }
    }

    /// Allows this command to start a node in another process, which several commands then share (see
    /// `program::shared`). Returns `given` unchanged.
    fn allow_shared_node<'a>(&self, given: &'a Given) -> &'a Given {
        if features::HAS_TUNNELS {
            clients::SPAWN.get_or_init(|| self.spawn);
        }
        given
    }
}

/// A function that runs a subcommand.
type Run = fn(&Given, &Process) -> Result<(), Fault>;

/// The grammar of the whole command line.
const WARREN: Grammar = Grammar {
    commands: subcommands,
    ..cli::subcommand("").with_help_word().described(
        "Rooms between machines behind home routers, without a server.",
        &[cli::switch().short('V').described("", "version", "print the version and exit")],
        cli::PROGRAM_OPTIONS,
    )
};

/// The grammar of `warren ctl`, whose options also apply to each of its subcommands.
const CTL: Grammar =
    Grammar { specs: &[], shared: Ctl::GRAMMAR.specs, commands: commands::grammars, ..Ctl::GRAMMAR };

/// The commands that come first in the man page and in each group of the help. The others follow in the order
/// of their tables.
const COMMANDS_LISTED_FIRST: [&str; 12] =
    ["up", "down", "run", "invite", "join", "pair", "allow", "ssh", "send-file", "files", "msg", "status"];

/// The subcommands that have their own implementation. All others are commands of `warren ctl`.
static SUBCOMMANDS: &[(Grammar, Run)] = &[
    (node_grammar(Mode::Run), |given, process| node(Mode::Run, given, process)),
    (node_grammar(Mode::Relay), |given, process| node(Mode::Relay, given, process)),
    (cli::Up::GRAMMAR, |given, process| {
        clients::client(PAIRING, || ctl::up(cli::Up::new(&given.own), process.spawn))
    }),
    (cli::Down::GRAMMAR, |given, process| {
        clients::client(PAIRING, || ctl::down(cli::Down::new(&given.own), process.spawn))
    }),
    (cli::Restart::GRAMMAR, |given, process| {
        clients::client(PAIRING, || ctl::restart(cli::Restart::new(&given.own), process.spawn))
    }),
    (cli::Logs::GRAMMAR, |given, process| {
        clients::logs(cli::Logs::new(&given.own), process.spawn, process.ssh)
    }),
    (Publish::GRAMMAR, |given, _| clients::publish(Publish::new(&given.own))),
    (Subscribe::GRAMMAR, |given, _| clients::subscribe(Subscribe::new(&given.own))),
    (Invite::GRAMMAR, |given, _| clients::invite(Invite::new(&given.own))),
    (Page::GRAMMAR, |given, _| clients::page(Page::new(&given.own))),
    (cli::Pair::GRAMMAR, |given, process| {
        // In a build without the feature, the parser has rejected the command already.
        if PAIRING.is_built {
            process.allow_runner();
            program::pairing::pair(cli::Pair::new(&given.own), process.trim)
        } else {
            Ok(())
        }
    }),
    (Ssh::GRAMMAR, |given, process| clients::ssh(Ssh::new(&given.own), process.ssh)),
    (Forward::GRAMMAR, |given, process| {
        clients::forward(Forward::new(&process.allow_shared_node(given).own))
    }),
    (cli::Wake::GRAMMAR, |given, process| {
        clients::wake(cli::Wake::new(&process.allow_shared_node(given).own))
    }),
    (Serve::GRAMMAR, |given, process| clients::serve(Serve::new(&given.own), process.spawn)),
    (Ask::GRAMMAR, |given, process| clients::ask(Ask::new(&process.allow_shared_node(given).own))),
    (cli::Exec::GRAMMAR, |given, _| clients::exec(cli::Exec::new(&given.own))),
    (cli::Hold::GRAMMAR, |given, _| clients::hold(cli::Hold::new(&given.own))),
    (cli::Runner::GRAMMAR, |given, _| clients::client(EXEC, || jobs::run_jobs(cli::Runner::new(&given.own)))),
    (CTL, |given, process| clients::ctl(process.allow_shared_node(given))),
    (Id::GRAMMAR, |given, _| clients::id(Id::new(&given.own))),
    (cli::Backup::GRAMMAR, |given, _| {
        if features::HAS_BACKUPS { program::backup::take(cli::Backup::new(&given.own)) } else { Ok(()) }
    }),
    (cli::Restore::GRAMMAR, |given, _| {
        if features::HAS_BACKUPS { program::backup::restore(cli::Restore::new(&given.own)) } else { Ok(()) }
    }),
    (Nat::GRAMMAR, |given, _| program::show_nat(Nat::new(&given.own))),
    (Completions::GRAMMAR, |given, _| program::show_completions(Completions::new(&given.own))),
];

/// Runs a command line, without the program's name.
///
/// The functions need unsafe code, which the library forbids: `trim` gives freed memory back to the system,
/// `ssh` replaces the process by another program, and `spawn` starts a child.
pub fn main(args: &[String], trim: Option<fn()>, ssh: fn(&[String]) -> io::Error, spawn: Spawn) -> ExitCode {
    let split = cli::split(args);
    let words: Vec<&str> = split.iter().map(String::as_str).collect();
    let is_version = |word: &&str| matches!(*word, "-V" | "--version");
    let version = || concat!("warren ", env!("CARGO_PKG_VERSION"), "\n").into();
    let text = match words[..] {
        [_, ..] if words.iter().all(is_version) => version(),
        // Only the shell completion scripts use this form.
        ["completions", "--after", ..] if features::COMPLETIONS.is_built => {
            cli::proposals(WARREN, &args[2.min(args.len())..])
        }
        _ => match WARREN.parse(&words).and_then(|given| cli::reader::check_bytes(WARREN, given)) {
            Ok(_) if words.first().is_some_and(is_version) => version(),
            Ok(given) => {
                return report_and_exit_code(run(&given, &Process::new(trim, ssh, spawn)));
            }
            Err(Exit::Help(text)) => text,
            Err(Exit::Usage(message)) => return usage(&message),
        },
    };
    report_and_exit_code(print(&text).map_err(Fault::Stdio))
}

/// Whether `warren exec` has caught SIGINT, and `code` says that its job was ended by that. The process should then
/// die of the signal, because a shell stops a loop or a script only in that case.
pub fn is_interrupted(code: ExitCode) -> bool {
    EXEC.is_built && jobs::was_interrupted() && code == ExitCode::from(130)
}

/// Reports an invalid command line, and returns exit code 2, as is the convention on Unix.
pub fn usage(message: &str) -> ExitCode {
    print_error(message);
    ExitCode::from(2)
}

/// Sets the function that returns how many bytes the kernel holds for the sockets of this process.
#[inline]
pub fn set_socket_meter(bytes: fn() -> usize) {
    memory::set_socket_meter(bytes);
}

/// Adds `bytes` to a heap account, which counts the memory of one part of the program, and returns the
/// account's number. The addition wraps, so it can also subtract. If `account` is `None`, the current account
/// of this thread is used. The allocator calls this.
pub fn charge(account: Option<u8>, bytes: usize) -> u8 {
    accounts::charge(account, bytes)
}

/// Describes all subcommands and options.
pub fn args_info() -> CommandInfoWithArgs {
    WARREN.info()
}

/// Returns the grammars of all subcommands, in the order of the help.
fn subcommands() -> Vec<Grammar> {
    let mut all = commands::grammars();
    // `warren nat` examines the machine, and `warren ctl nat` asks the node.
    all.retain(|grammar| grammar.name != Nat::GRAMMAR.name);
    for (grammar, _) in SUBCOMMANDS {
        all.push(*grammar);
    }
    for name in COMMANDS_LISTED_FIRST.iter().rev() {
        if let Some(at) = all.iter().position(|grammar| grammar.name == *name) {
            let grammar = all.remove(at);
            all.insert(0, grammar);
        }
    }
    all
}

/// Runs the subcommand that the command line names.
fn run(given: &Given, process: &Process) -> Result<(), Fault> {
    if features::CONTROL.is_built
        && let Some(dir) = &given.state_dir
    {
        ctl::sockets::choose_state_dir(dir);
    }
    match SUBCOMMANDS.iter().find(|(grammar, _)| given.path.first() == Some(&grammar.name)) {
        Some((_, run)) => run(given, process),
        None => clients::ctl(process.allow_shared_node(given)),
    }
}

fn node(mode: Mode, given: &Given, process: &Process) -> Result<(), Fault> {
    process.allow_runner();
    program::check_and_run(NodeOptions::given(mode, &given.own), process.trim)
}

/// Prints the error, if any, and returns the exit code.
fn report_and_exit_code(result: Result<(), Fault>) -> ExitCode {
    let code = match result {
        Ok(()) => 0,
        Err(Fault::Program(code)) => code,
        Err(failure) => {
            print_error(&failure.to_string());
            failure.code()
        }
    };
    flush_errors();
    ExitCode::from(code)
}

#[cfg(test)]
mod tests;
