//! Checks whole programs: the exit code says whether all is well. `tests/system/README.md` lists the commands.

mod absences;
mod author;
mod clock;
mod faults;
mod files;
mod gossip_siege;
mod honest;
mod interop;
mod mail;
mod metrics;
mod mqtt;
mod nat;
mod power_cuts;
mod private;
mod relay_siege;
mod rooms;
mod siege;
mod talk;
mod tunnels;
mod uplinks;

warren_lab::subcommands! {
    /// Checks warren in networks of namespaces, and against other programs.
    Absences => absences,
    Faults => faults,
    Files => files,
    GossipSiege => gossip_siege,
    Interop => interop,
    Mail => mail,
    Metrics => metrics,
    Mqtt => mqtt,
    Nat => nat,
    PowerCuts => power_cuts,
    Private => private,
    RelaySiege => relay_siege,
    Rooms => rooms,
    Siege => siege,
    Tunnels => tunnels,
    Uplinks => uplinks,
}
