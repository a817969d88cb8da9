//! Runs `examples/punch.rs` behind two NATs, in network namespaces.
//!
//! ```text
//!   server ── gateway ──┬── gateway ── caller
//!                  warren relay
//! ```
//!
//! `WARREN_BIN` is the path of warren, and `WARREN_PUNCH` that of the example. By default, both are those that
//! `cargo build --workspace --bins --examples` makes.

use std::{env, path::PathBuf, time::Duration};

use warren_lab::{
    Launch, World,
    home::{self, Home},
    kind::Kind,
    node::Node,
    program::{Carrier, Program},
    wait,
};

/// A time that no step needs, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// DCUtR is enough for these.
#[test]
#[ignore = "needs root, iproute2, nftables and a built warren"]
fn two_usual_nats_become_direct() -> Result {
    meet(Kind::PortRestricted, Kind::PortRestricted, Carrier::Quic)
}

/// This needs port prediction, and so STUN at a port of the relay that the example was not given.
#[test]
#[ignore = "needs root, iproute2, nftables and a built warren"]
fn a_nat_with_a_port_for_each_destination_becomes_direct() -> Result {
    meet(Kind::PortRestricted, Kind::SymmetricSequential, Carrier::Tcp)
}

/// Connects the example in two homes, which reach the relay by `carrier`.
fn meet(server_kind: Kind, caller_kind: Kind, carrier: Carrier) -> Result {
    assert_eq!(home::obstacle(), None);
    let mut world = World::new(&Program::warren(program("WARREN_BIN", "warren")?), None)?;
    let mut relay = world.add_relay(1, &[])?;
    let relay_address = world.known.iter().find(|address| carrier.carries(address)).ok_or("no address")?;
    let example = program("WARREN_PUNCH", "examples/punch")?;
    let punch = |name, home: &Home| Launch::new(name, &example).arg(relay_address).on(&home.host);

    let mut server = punch("server", &world.home(server_kind, "server", 2)?).start()?;
    let address = printed(&mut server, "address ")?;
    let server_id = address.rsplit('/').next().ok_or("no peer ID")?;
    let mut caller = punch("caller", &world.home(caller_kind, "caller", 3)?).arg(&address).start()?;
    printed(&mut caller, &format!("Relayed {server_id}"))?;
    let caller_id = printed(&mut server, "Relayed ")?;
    assert_echoes(&mut caller, "at first")?;

    printed(&mut caller, &format!("Direct {server_id}"))?;
    printed(&mut server, &format!("Direct {caller_id}"))?;
    wait::until("the relayed connection is closed", PATIENCE, || Ok(relay.ask("stats")?["circuits"] == 0))?;
    relay.kill()?;
    assert_echoes(&mut caller, &"without the relay ".repeat(1000))?;
    Ok(caller.stop()?)
}

/// The program that a variable names, or else the file in the target directory.
fn program(variable: &str, default: &str) -> Result<PathBuf> {
    let path = match env::var_os(variable) {
        Some(path) => path.into(),
        // This program is `PROFILE/build/PACKAGE/HASH/out/NAME`.
        None => env::current_exe()?.ancestors().nth(5).ok_or("no target directory")?.join(default),
    };
    assert!(path.is_file(), "there is no program at {}: build it, or set {variable}", path.display());
    Ok(path)
}

/// Waits for a line that begins with `start`, and returns the rest of it.
fn printed(node: &mut Node, start: &str) -> Result<String> {
    let event = node.wait(&format!("'{start}'"), PATIENCE, |event| event.str("line").starts_with(start))?;
    Ok(event.str("line")[start.len()..].trim_end_matches('\n').to_owned())
}

fn assert_echoes(caller: &mut Node, text: &str) -> Result {
    caller.line(text)?;
    assert_eq!(printed(caller, "echo ")?, text);
    Ok(())
}
