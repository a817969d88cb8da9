//! Arguments, configuration, run, exit code; nothing else.

mod crash;
mod heap;
mod hidden_arguments;
#[cfg(all(target_env = "musl", target_feature = "crt-static"))]
mod libc_shims;
mod processes;
mod time_zone;

use std::process::ExitCode;

use warren::{
    cli::{self, Client, Exit, NodeCommand, Subcommand},
    face::local_time,
    features,
    program::{self, Failure},
    standard_streams::{print, print_error},
};

fn main() -> ExitCode {
    crash::install_handler();
    if features::EDITOR.is_built {
        time_zone::adopt_that_of_openwrt();
        local_time::set_offset(time_zone::offset);
    }
    let args: Result<Vec<String>, _> = std::env::args_os().skip(1).map(|arg| arg.into_string()).collect();
    let args = match args {
        Ok(args) => args,
        Err(arg) => {
            return usage(&format!("the argument '{}' is not UTF-8; write it in UTF-8", arg.display()));
        }
    };
    let args = if features::PRIVATE.is_built { hidden_arguments::hide(args) } else { args };
    let warren = match cli::parse(&args) {
        Ok(warren) => warren,
        Err(Exit::Help(text)) => return end(print(&text).map_err(Failure::Stdio)),
        Err(Exit::Usage(message)) => return usage(&message),
    };
    let result = match warren.command {
        _ if warren.version => {
            print(concat!("warren ", env!("CARGO_PKG_VERSION"), "\n")).map_err(Failure::Stdio)
        }
        Some(Subcommand::Run(NodeCommand(args)) | Subcommand::Relay(NodeCommand(args))) => {
            program::run(*args, heap::TRIM)
        }
        Some(Subcommand::Id(args)) => program::id(args),
        Some(Subcommand::Nat(args)) => program::nat(args),
        Some(Subcommand::Ctl(Client(args))) => program::ctl(args),
        Some(Subcommand::Invite(Client(args))) => program::invite(args),
        Some(Subcommand::Page(Client(args))) => program::page(args),
        Some(Subcommand::Publish(Client(args))) => program::publish(args),
        Some(Subcommand::Subscribe(Client(args))) => program::subscribe(args),
        Some(Subcommand::Forward(Client(args))) => program::forward(args),
        Some(Subcommand::Ssh(Client(args))) => {
            program::ssh(args, |args| processes::execute(b"ssh", args, None))
        }
        Some(Subcommand::Serve(Client(args))) => program::serve(args, processes::spawn),
        Some(Subcommand::Ask(Client(args))) => program::ask(args),
        Some(Subcommand::Completions(args)) => program::completions(args),
        None => {
            return usage(
                "a subcommand is missing: run, relay, pub, sub, invite, page, ssh, forward, serve, ask, ctl, id, nat or completions; see 'warren --help'",
            );
        }
    };
    end(result)
}

fn end(result: Result<(), Failure>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            print_error(&failure.to_string());
            ExitCode::from(failure.code())
        }
    }
}

/// Reports a wrong command line. Exit code 2 is the convention of Unix.
fn usage(message: &str) -> ExitCode {
    print_error(message);
    ExitCode::from(2)
}
