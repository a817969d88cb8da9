//! What ends with figures, mostly beside those of upstream libp2p.

pub(crate) mod compare;
pub(crate) mod footprint;
pub(crate) mod gossip;
pub(crate) mod history;
pub(crate) mod lines;
pub(crate) mod link;
pub(crate) mod memory;
pub(crate) mod mqtt;
pub(crate) mod relay_load;
pub(crate) mod transport;
pub(crate) mod tunnels;
