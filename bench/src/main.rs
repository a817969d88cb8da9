//! Measures warren beside its peers. `bench/README.md` says what each command measures.

mod measure;
mod model;
mod study;

warren_lab::subcommands! {
    /// Measures warren beside its peers.
    Compare => measure::compare,
    Footprint => measure::footprint,
    Gossip => measure::gossip,
    History => measure::history,
    Lines => measure::lines,
    Link => measure::link,
    Memory => measure::memory,
    Model => model,
    Mqtt => measure::mqtt,
    RelayLoad => measure::relay_load,
    Study => study,
    Transport => measure::transport,
    Tunnels => measure::tunnels,
}
