//! Measures warren beside its peers. `bench/README.md` says what each command measures.

mod checks;
mod measure;
mod memory_of;
mod program;
mod relay_peers;
mod running;
mod sim;
mod study;

use std::process::ExitCode;

use argh::FromArgs;

use self::checks::{
    absences, faults, gossip_siege, interop, mail, metrics, mqtt, nat, older, power_cuts, private,
    relay_siege, rooms, siege, tunnels,
};
use self::measure::{compare, footprint, gossip, history, lines, link, memory, relay_load, transport};

/// Measures warren beside its peers.
#[derive(FromArgs)]
struct Args {
    #[argh(subcommand)]
    command: Command,
}

#[derive(FromArgs)]
#[argh(subcommand)]
enum Command {
    Absences(absences::Args),
    Compare(compare::Args),
    Mail(mail::Args),
    Faults(faults::Args),
    Files(checks::files::Args),
    Gossip(gossip::Args),
    GossipSiege(gossip_siege::Args),
    Footprint(footprint::Args),
    History(history::Args),
    Interop(interop::Args),
    Lines(lines::Args),
    Link(link::Args),
    Memory(memory::Args),
    Metrics(metrics::Args),
    Mqtt(mqtt::Args),
    Nat(nat::Args),
    Older(older::Args),
    PowerCuts(power_cuts::Args),
    Private(private::Args),
    RelayLoad(relay_load::Args),
    RelaySiege(relay_siege::Args),
    Rooms(rooms::Args),
    Siege(siege::Args),
    Sim(sim::Args),
    Study(study::Args),
    Transport(transport::Args),
    Tunnels(tunnels::Args),
    Uplinks(checks::uplinks::Args),
}

fn main() -> ExitCode {
    let args: Args = argh::from_env();
    let done = match args.command {
        Command::Absences(args) => absences::run(args),
        Command::Compare(args) => compare::run(args),
        Command::Mail(args) => mail::run(args),
        Command::Faults(args) => faults::run(args),
        Command::Files(args) => checks::files::run(args),
        Command::Gossip(args) => gossip::run(args),
        Command::GossipSiege(args) => gossip_siege::run(args),
        Command::Footprint(args) => footprint::run(args),
        Command::History(args) => history::run(args),
        Command::Interop(args) => interop::run(args),
        Command::Lines(args) => lines::run(args),
        Command::Link(args) => link::run(args),
        Command::Memory(args) => memory::run(args),
        Command::Metrics(args) => metrics::run(args),
        Command::Mqtt(args) => mqtt::run(args),
        Command::Nat(args) => nat::run(args),
        Command::Older(args) => older::run(args),
        Command::PowerCuts(args) => power_cuts::run(args),
        Command::Private(args) => private::run(args),
        Command::RelayLoad(args) => relay_load::run(args),
        Command::RelaySiege(args) => relay_siege::run(args),
        Command::Rooms(args) => rooms::run(args),
        Command::Siege(args) => siege::run(args),
        Command::Sim(args) => sim::run(args),
        Command::Study(args) => study::run(args),
        Command::Transport(args) => transport::run(args),
        Command::Tunnels(args) => tunnels::run(args),
        Command::Uplinks(args) => checks::uplinks::run(args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}
