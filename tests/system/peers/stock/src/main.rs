//! Rendezvous, AutoNAT v1, relaying and hole punching with upstream libp2p's defaults, as a client or as a server.
//!
//! Both print JSON lines. A client also reads commands as JSON lines, and ends with its input.

mod client;
mod server;

use anyhow::Result;
use argh::FromArgs;
use libp2p::identify;
use libp2p::identity::Keypair;
use serde_json::Value;

/// A program on upstream libp2p that knows nothing of warren.
#[derive(FromArgs)]
struct Args {
    #[argh(subcommand)]
    role: Role,
}

#[derive(FromArgs)]
#[argh(subcommand)]
enum Role {
    Client(client::Args),
    Server(server::Args),
}

// One thread, so that a machine can run a thousand clients.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    match argh::from_env::<Args>().role {
        Role::Client(args) => client::run(args).await,
        Role::Server(args) => server::run(args).await,
    }
}

fn identify(key: &Keypair) -> identify::Behaviour {
    identify::Behaviour::new(identify::Config::new("/stock-peer/1.0.0".into(), key.public()))
}

fn say(event: Value) {
    println!("{event}");
}
