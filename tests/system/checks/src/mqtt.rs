//! `mqtt`: the MQTT server with real clients in two homes, and with clients that sleep or attack.

mod bounds;
mod homes;

use std::path::PathBuf;

use anyhow::Result;
use argh::FromArgs;
use serde_json::json;
use warren_lab::choice::chosen;
use warren_lab::mqtt::{BROKER, ROOM};
use warren_lab::node::{Node, PROMPTLY};
use warren_lab::program::{self, Data, Profile};
use warren_lab::{Host, World, home, verdict};

/// The MQTT server: real clients behind NATs, memory, hostile clients.
#[derive(FromArgs)]
#[argh(subcommand, name = "mqtt")]
pub(crate) struct Args {
    /// homes or bounds (default: all)
    #[argh(positional)]
    parts: Vec<String>,
    /// seconds for which the uplink is cut (default 30)
    #[argh(option, default = "30")]
    cut: u64,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

type Part = fn(&mut World, &Args) -> Result<()>;

const PARTS: [(&str, Part); 2] = [("homes", homes::run), ("bounds", bounds::run)];

pub(crate) fn run(args: Args) -> Result<()> {
    verdict::require(home::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    for (_, part) in chosen("part", &args.parts, &PARTS)? {
        part(&mut World::new(&warren, None)?, &args)?;
    }
    Ok(())
}

/// A node in the private room of `owner`, or else in a new one.
fn node(world: &World, host: &Host, owner: Option<&mut Node>) -> Result<Node> {
    let launch = world.launch(host, "warren", &BROKER).without_past();
    let mut node = launch.change(|command| _ = command.env_remove("XDG_RUNTIME_DIR")).start()?;
    node.listening()?;
    let invite = json!({"cmd": "invite", "room": ROOM, "role": "member"});
    let Some(owner) = owner else { return node.command(invite).map(|_| node) };
    node.command(json!({"cmd": "join", "room": owner.command(invite)?.str("invitation")}))?;
    for node in [&mut node, owner] {
        node.wait("the other member", 6 * PROMPTLY, |event| event.is("member_joined"))?;
    }
    Ok(node)
}
