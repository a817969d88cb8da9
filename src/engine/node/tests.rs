//! Fixtures for the unit tests of the node's parts.

use crate::{
    engine::settings::{Config, common::CommonSettings, keep},
    net::transport::TransportSet,
};

/// Returns a configuration without files, listen addresses, mDNS and port mapping.
pub(super) fn config() -> Config {
    let keep = keep::keep(None, None).expect("the defaults");
    CommonSettings::default().check(TransportSet::All, Vec::new(), Vec::new(), keep).expect("the defaults")
}
