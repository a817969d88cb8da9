//! Validates the options of `warren id` and `warren nat`, which run without a node.

use std::path::PathBuf;

use libp2p::{Multiaddr, identity::Keypair};
use warren_engine::settings::{
    IdentitySource, addresses::addresses, at_most, error::ConfigError, path, transports::everywhere,
};
use warren_model::identity;
use warren_net::internal::{nat::limits, server_name::ServerName, transport::TransportSet};

use super::{identity_source, number, stun_servers};
use crate::app::cli;

/// The validated options of `warren id`.
#[derive(Debug)]
pub(crate) struct IdConfig {
    /// Where the key comes from.
    pub identity: IdentitySource,
    /// Generates a new key.
    pub generate: fn() -> Keypair,
    /// Where to write a copy of the key.
    pub identity_out: Option<PathBuf>,
    /// Whether to print JSON instead of text.
    pub json: bool,
    /// Whether to print only the peer ID.
    pub is_short: bool,
}

/// The validated options of `warren nat`.
#[derive(Debug)]
pub(crate) struct NatConfig {
    /// The STUN servers to use.
    pub servers: Vec<ServerName>,
    /// The addresses from which to send requests.
    pub listen: Vec<Multiaddr>,
    /// Whether to request a port mapping from the router.
    pub portmap: bool,
    /// Whether to print JSON instead of text.
    pub json: bool,
}

impl IdConfig {
    pub(crate) fn check(options: cli::Id) -> Result<Self, ConfigError> {
        let generate: fn() -> Keypair = match options.key_type.as_deref() {
            None | Some("secp256k1") => identity::generate,
            Some("ed25519") => Keypair::generate_ed25519,
            Some(other) => return Err(ConfigError::KeyType(other.into())),
        };
        Ok(Self {
            identity: identity_source(
                options.identity,
                options.secret_key_seed,
                path("state-dir", options.state_dir)?,
            )?,
            generate,
            is_short: options.short,
            identity_out: path("identity-out", options.identity_out)?,
            json: options.json,
        })
    }
}

impl NatConfig {
    pub(crate) fn check(options: cli::Nat) -> Result<Self, ConfigError> {
        let mut servers = stun_servers(&options.stun_server)?;
        let can_be_asked = |addr: &Multiaddr| match ServerName::of_relay(addr) {
            Some(_) => Ok(()),
            None => Err("only a relay at an IP address or a name, and at a port, can be asked"),
        };
        servers.extend(
            addresses("relay", &options.relay, &can_be_asked)?.iter().filter_map(ServerName::of_relay),
        );
        at_most("stun-server", servers.len(), limits::STUN_SERVER_NAMES)?;
        let port = match &options.udp_port {
            Some(value) => number("udp-port", value, 1, u16::MAX.into())? as u16,
            None => 0,
        };
        let has_ipv6 = true;
        Ok(Self {
            servers,
            listen: everywhere(port, None, has_ipv6, TransportSet::Quic),
            portmap: !options.no_portmap,
            json: options.json,
        })
    }
}
