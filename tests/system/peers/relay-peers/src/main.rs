//! For measuring relays: upstream libp2p's relay server on tokio, and many peers in one process that use any relay, as
//! honest ones do or as hostile ones do. And peers that besiege any node: through gossipsub, or through everything else.
//!
//! Each says JSON lines on standard output. The peers do what the lines on standard input tell them, one after the
//! other, and end with the end of input.

mod crowd;
mod from;
mod hostile;
mod meshsub;
mod peer;
mod server;
mod siege;
mod talk;
mod visitors;

use anyhow::Result;
use argh::FromArgs;
use serde_json::Value;

/// Upstream libp2p's relay, peers that use a relay, and peers that speak gossipsub.
#[derive(FromArgs)]
struct Args {
    #[argh(subcommand)]
    command: Command,
}

#[derive(FromArgs)]
#[argh(subcommand)]
enum Command {
    Readers(meshsub::Readers),
    Relay(server::Args),
    Crowd(crowd::Args),
    Hostile(hostile::Args),
    Meshsub(meshsub::Args),
    Siege(siege::Args),
    Newcomers(visitors::Newcomers),
    Visitor(visitors::Visitor),
}

#[tokio::main]
async fn main() -> Result<()> {
    let args: Args = argh::from_env();
    match args.command {
        Command::Readers(args) => meshsub::read(args).await,
        Command::Relay(args) => server::run(args).await,
        Command::Crowd(args) => crowd::run(args).await,
        Command::Hostile(args) => hostile::run(args).await,
        Command::Meshsub(args) => meshsub::run(args).await,
        Command::Siege(args) => siege::run(args).await,
        Command::Newcomers(args) => visitors::come(args).await,
        Command::Visitor(args) => visitors::visit(args).await,
    }
}

/// Says one line. A reader that is gone wants no more.
fn say(line: Value) {
    use std::io::Write;
    let mut out = std::io::stdout().lock();
    if writeln!(out, "{line}").and_then(|()| out.flush()).is_err() {
        std::process::exit(0);
    }
}
