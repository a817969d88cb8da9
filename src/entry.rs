//! What the `warren` binary and the generator of its man page call. It is no interface for other programs, and may
//! change in any release.

use std::{io, process::ExitCode};

use argh::{ArgsInfo, CommandInfoWithArgs};

use crate::{
    cli::current::{Client, Exit, NodeCommand, Subcommand, Warren, parse_as},
    face::ctl::Spawn,
    program::{self, Fault, clients},
    standard_streams::{print, print_error},
};

/// Runs a command line, without the program's name.
///
/// The functions need unsafe code, which the library forbids: `trim` gives freed memory back to the system, `ssh`
/// replaces the process by OpenSSH, and `spawn` starts a child.
pub fn main(args: &[String], trim: Option<fn()>, ssh: fn(&[String]) -> io::Error, spawn: Spawn) -> ExitCode {
    let warren = match parse_as::<Warren>(args) {
        Ok(warren) => warren,
        Err(Exit::Help(text)) => return end(print(&text).map_err(Fault::Stdio)),
        Err(Exit::Usage(message)) => return usage(&message),
    };
    let result = match warren.command {
        _ if warren.version => {
            print(concat!("warren ", env!("CARGO_PKG_VERSION"), "\n")).map_err(Fault::Stdio)
        }
        Some(Subcommand::Run(NodeCommand(args)) | Subcommand::Relay(NodeCommand(args))) => {
            program::check_and_run(*args, trim)
        }
        Some(Subcommand::Id(args)) => program::show_id(args),
        Some(Subcommand::Nat(args)) => program::show_nat(args),
        Some(Subcommand::Ctl(Client(args))) => clients::ctl(args),
        Some(Subcommand::Invite(Client(args))) => clients::invite(args),
        Some(Subcommand::Page(Client(args))) => clients::page(args),
        Some(Subcommand::Publish(Client(args))) => clients::publish(args),
        Some(Subcommand::Subscribe(Client(args))) => clients::subscribe(args),
        Some(Subcommand::Forward(Client(args))) => clients::forward(args),
        Some(Subcommand::Ssh(Client(args))) => clients::ssh(args, ssh),
        Some(Subcommand::Serve(Client(args))) => clients::serve(args, spawn),
        Some(Subcommand::Ask(Client(args))) => clients::ask(args),
        Some(Subcommand::Completions(args)) => program::show_completions(args),
        None => {
            return usage(
                "a subcommand is missing: run, relay, pub, sub, invite, page, ssh, forward, serve, ask, ctl, id, nat or completions; see 'warren --help'",
            );
        }
    };
    end(result)
}

/// Reports a wrong command line. Exit code 2 is the convention of Unix.
pub fn usage(message: &str) -> ExitCode {
    print_error(message);
    ExitCode::from(2)
}

/// Describes all subcommands and options.
pub fn args_info() -> CommandInfoWithArgs {
    Warren::get_args_info()
}

fn end(result: Result<(), Fault>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            print_error(&failure.to_string());
            ExitCode::from(failure.code())
        }
    }
}
