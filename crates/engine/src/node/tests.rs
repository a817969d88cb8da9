//! Fixtures for the unit tests of the node's parts.

use std::{sync::Arc, time::Instant};

use libp2p::identity::Keypair;
use warren_model::testing::nick;
use warren_net::internal::{
    protocols::{Streams, streams},
    transport::TransportSet,
};
use warren_rooms::{EventBus, Rooms, Settings};

use super::Node;
use crate::settings::{Config, common::CommonSettings, keep};

/// Returns a configuration without files, listen addresses, mDNS and port mapping.
pub(super) fn config() -> Config {
    let keep = keep::keep(None, None).expect("the defaults");
    CommonSettings::default().check(TransportSet::All, Vec::new(), Vec::new(), keep).expect("the defaults")
}

/// Returns the rooms of a node that has joined none, and stores nothing.
pub(super) fn rooms() -> Rooms {
    let streams = Streams::new(streams::Behaviour::default().control(), Arc::default());
    let key = Keypair::generate_ed25519();
    Rooms::from_settings(
        &Settings::in_memory(0),
        &key,
        nick("ada"),
        &streams,
        EventBus::default(),
        Instant::now(),
    )
}

/// Returns a node that does not run. With [`config`] it has no listener, so nothing is sent or received.
pub(super) fn node(config: &Config) -> Box<Node> {
    let (node, _handle) =
        Node::from_config(config, Keypair::generate_ed25519(), Arc::default()).expect("a node");
    Box::new(node)
}
