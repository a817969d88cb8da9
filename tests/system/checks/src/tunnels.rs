//! `tunnels`: OpenSSH through NATs, and a fleet with Prometheus.

mod fleet;
mod ssh;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use argh::FromArgs;
use warren_lab::choice::chosen;
use warren_lab::program::{self, Data, Profile};
use warren_lab::{World, home, verdict};

/// No step takes as long.
const PATIENCE: Duration = Duration::from_secs(120);

/// Between two homes, each way.
const DELAY: Duration = Duration::from_millis(10);

/// Ports and a fleet through NATs, with OpenSSH and Prometheus.
#[derive(FromArgs)]
#[argh(subcommand, name = "tunnels")]
pub(crate) struct Args {
    /// direct, relayed or fleet; may be repeated (default: all)
    #[argh(option)]
    only: Vec<String>,
    /// megabytes of each copy (default 200)
    #[argh(option, default = "200")]
    megabytes: u64,
    /// directory for logs of all nodes
    #[argh(option)]
    logs: Option<PathBuf>,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

type Scene = fn(&mut World, &Args) -> Result<()>;

const SCENES: [(&str, Scene); 3] =
    [("direct", ssh::direct), ("relayed", ssh::relayed), ("fleet", fleet::run)];

pub(crate) fn run(args: Args) -> Result<()> {
    let scenes = chosen("scene", &args.only, &SCENES)?;
    verdict::require(home::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    for (name, scene) in scenes {
        println!("tunnels: {name}");
        scene(&mut World::new(&warren, args.logs.as_deref())?, &args).context(name)?;
    }
    Ok(())
}
