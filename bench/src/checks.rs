//! What ends with a verdict: the exit code says whether all is well.

pub(crate) mod absences;
mod clock;
pub(crate) mod faults;
pub(crate) mod files;
pub(crate) mod gossip_siege;
mod homes;
mod honest;
pub(crate) mod interop;
pub(crate) mod mail;
pub(crate) mod metrics;
pub(crate) mod mqtt;
pub(crate) mod nat;
pub(crate) mod older;
pub(crate) mod power_cuts;
pub(crate) mod private;
pub(crate) mod relay_siege;
pub(crate) mod rooms;
pub(crate) mod siege;
mod talk;
mod trials;
pub(crate) mod tunnels;
pub(crate) mod uplinks;
