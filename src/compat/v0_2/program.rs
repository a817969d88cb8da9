//! The released module `warren::program`, with one function for each subcommand of release 0.2.
//!
//! Each function converts its frozen options, calls `app::program`, and converts the error to a [`Failure`].

use std::{io, net::SocketAddr};

use super::{
    cli::{
        Ask, Completions, Ctl, Forward, Id, Invite, Nat, NodeOptions, Page, Publish, Serve, Ssh, Subscribe,
    },
    node::StartError,
};
use crate::{
    app::{
        cli,
        frontend::ctl::Spawn,
        program::{self, Fault, clients},
    },
    base::{features, identity::IdentityError},
    engine::settings::ConfigError,
};

/// The reason why the program exits with an error.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The command line or a configuration file is wrong.
    #[error("{0}")]
    Usage(#[from] ConfigError),
    #[error("{0}")]
    Completions(#[from] cli::NoCompletions),
    #[error("{0}")]
    Identity(#[from] IdentityError),
    #[error("another warren uses the identity file '{0}'; give this one its own with --identity")]
    InUse(String),
    #[error("{0}")]
    Start(#[from] StartError),
    #[error("--{option} '{addr}' cannot be used: {why}; give --{option} another address")]
    Bind { option: &'static str, addr: SocketAddr, why: io::Error },
    #[error("standard input or output failed: {0}")]
    Stdio(io::Error),
    #[error("cannot examine the NAT of this machine: {0}")]
    Nat(String),
    #[error("cannot start a thread: {0}; a limit on processes or memory is too low for this program")]
    Threads(io::Error),
    #[error("cannot receive signals: {0}")]
    Signals(io::Error),
    /// The control socket given with `--control` cannot be created.
    #[error("{0}")]
    Control(String),
    /// `warren ctl` failed.
    #[error("{why}")]
    Ctl { code: u8, why: String },
}

impl Failure {
    /// Returns the exit code. docs/reference/exit-codes.md lists them.
    pub fn code(&self) -> u8 {
        match self {
            Failure::Usage(_) | Failure::Completions(_) => 2,
            Failure::Ctl { code, .. } => *code,
            _ => 1,
        }
    }
}

/// Runs `warren run` or `warren relay`. `trim` returns freed memory to the system.
pub fn run(args: NodeOptions, trim: Option<fn()>) -> Result<(), Failure> {
    Ok(program::check_and_run(args.into(), trim)?)
}

/// Runs `warren id`.
pub fn id(args: Id) -> Result<(), Failure> {
    Ok(program::show_id(args.into())?)
}

/// Runs `warren nat`.
pub fn nat(args: Nat) -> Result<(), Failure> {
    Ok(program::show_nat(args.into())?)
}

/// Runs `warren completions`.
pub fn completions(args: Completions) -> Result<(), Failure> {
    Ok(program::show_completions(args.into())?)
}

/// Runs `warren ctl`.
pub fn ctl(args: Ctl) -> Result<(), Failure> {
    Ok(clients::client(features::CONTROL, || super::ctl::run(args))?)
}

/// Runs `warren invite`.
pub fn invite(args: Invite) -> Result<(), Failure> {
    Ok(clients::invite(args.into())?)
}

/// Runs `warren page`.
pub fn page(args: Page) -> Result<(), Failure> {
    Ok(clients::page(args.into())?)
}

/// Runs `warren pub`.
pub fn publish(args: Publish) -> Result<(), Failure> {
    Ok(clients::publish(args.into())?)
}

/// Runs `warren sub`.
pub fn subscribe(args: Subscribe) -> Result<(), Failure> {
    Ok(clients::subscribe(args.into())?)
}

/// Runs `warren forward`.
pub fn forward(args: Forward) -> Result<(), Failure> {
    Ok(clients::forward(args.into())?)
}

/// Runs `warren ssh`. `execute` replaces this process by `ssh` with the given arguments, or returns why it cannot.
pub fn ssh(args: Ssh, execute: fn(&[String]) -> io::Error) -> Result<(), Failure> {
    Ok(clients::ssh(args.into(), execute)?)
}

/// Runs `warren serve`. `spawn` starts the served command as a child process.
pub fn serve(args: Serve, spawn: Spawn) -> Result<(), Failure> {
    Ok(clients::serve(args.into(), spawn)?)
}

/// Runs `warren ask`.
pub fn ask(args: Ask) -> Result<(), Failure> {
    Ok(clients::ask(args.into())?)
}

// Generates the conversions between `Failure` and its current counterpart; `compat/v0_2.rs` defines the
// macro. A fault that 0.2 lacks becomes `Ctl`, because that variant can carry any text and exit code.
twins! {
    enum Failure, Fault {
        Usage(a), Completions(a), Identity(a), InUse(a), Start(a), Bind { option, addr, why }, Stdio(a),
        Nat(a), Threads(a), Signals(a), Control(a), Ctl { code, why },
    }
    else later => Failure: Failure::Ctl { code: later.code(), why: later.to_string() }
}
