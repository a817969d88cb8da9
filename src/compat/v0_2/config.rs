//! The frozen `Config` of release 0.2, and the released functions that create or return one.
//!
//! The current (*live*) configuration is in `engine::settings`. The `twins!` call converts between the two,
//! and gives after its `;` the values of the settings that were added after 0.2. `compat/v0_2.rs` defines
//! that macro.

use std::{net::SocketAddr, path::PathBuf};

use libp2p::{Multiaddr, PeerId};

use super::cli::{Id, Nat, NodeOptions};
use crate::{
    app::config::{
        reload::ReadOptions,
        subcommands::{IdConfig, NatConfig},
    },
    base::{
        logs::LogConfig,
        model::{Keep, Nick, Room, Secret},
    },
    engine::settings::{
        self as live, ConfigError, ConfigSource, ControlSocket, FileRule, IdentitySource, Kept, MailConfig,
        MqttConfig, OptionChanges, TunnelConfig, source::Options,
    },
    net::{
        discovery::dht_query::DhtNetwork, gossip::limits::MESH, relay::RelayLimits, scope::Prefix,
        server_name::ServerName, transport::TransportSet,
    },
};

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses to listen on.
    pub listen: Vec<Multiaddr>,
    /// Whether the user set `listen` explicitly. Otherwise it covers all interfaces, and a machine without
    /// IPv6 is no error.
    pub is_listen_named: bool,
    /// The transports to use.
    pub transports: TransportSet,
    /// Peers to connect and reconnect to.
    pub bootstrap: Vec<Multiaddr>,
    /// STUN servers to use besides the relays and bootstrap peers.
    pub stun_servers: Vec<ServerName>,
    /// Relays at which to reserve a slot, with their addresses.
    pub relays: Vec<(PeerId, Multiaddr)>,
    /// External addresses that the user set explicitly.
    pub external: Vec<Multiaddr>,
    /// Rooms to join. A message without a room goes to the first.
    pub rooms: Vec<Room>,
    /// The secrets of the private rooms among `rooms`.
    pub secrets: Vec<(Room, Secret)>,
    /// The nickname. The default is the end of the peer ID.
    pub nick: Option<Nick>,
    /// Local networks in addition to those of the interfaces.
    pub lan: Vec<Prefix>,
    /// The DHT in which to find the members of rooms, if any.
    pub dht: Option<DhtNetwork>,
    /// Request port mappings from the router.
    pub portmap: bool,
    /// Dial only the peers that the user configured.
    pub no_discovery: bool,
    /// If not empty, only these peers and the others that the user configured may connect.
    pub allow: Vec<PeerId>,
    /// Peers that may not connect, and whose messages are ignored.
    pub deny: Vec<PeerId>,
    /// Maximum number of messages per second that are accepted from each author.
    pub author_rate: Option<u32>,
    /// The settings for direct messages.
    pub mail: MailConfig,
    /// The peers that may send files.
    pub file_rules: Vec<FileRule>,
    /// The services that peers may use through tunnels, and the other nodes that this node controls remotely.
    pub tunnels: TunnelConfig,
    /// Run as a relay.
    pub is_relay: bool,
    /// Limits on what a relay gives to its peers.
    pub relay_limits: RelayLimits,
    /// The paths of the state files next to the key, or `None` for a temporary identity.
    pub kept: Option<Kept>,
    /// The path of this user's stored private rooms. It is set even if another node uses the state files.
    pub private_rooms: Option<PathBuf>,
    /// Where the key comes from.
    pub identity: IdentitySource,
    /// Whether the node refuses to start without a key file, instead of using a temporary identity. This
    /// holds for a relay, whose address peers know, and if the state directory was set explicitly.
    pub needs_key_file: bool,
    /// Where to write a copy of the key.
    pub identity_out: Option<PathBuf>,
    /// Texts to send to the first room as soon as another member is there.
    pub publish: Vec<String>,
    /// Whether to read commands from standard input.
    pub stdin: bool,
    /// Use JSON lines instead of the chat.
    pub json: bool,
    /// Send bare text in gossipsub's StrictSign messages, instead of warren's own signed format.
    pub plain: bool,
    /// The limits of the history in memory: the earlier messages that the node keeps for its rooms.
    pub keep: Keep,
    /// The directory in which the history is also stored, if any.
    pub history: Option<PathBuf>,
    /// Use mDNS, in a build that has it.
    pub mdns: bool,
    /// The verbosity and the format of the log.
    pub log: LogConfig,
    /// Where the control socket is.
    pub control: ControlSocket,
    /// The options from which this configuration was built.
    pub source: ConfigSource,
    /// Where to serve metrics, if anywhere.
    pub metrics: Option<SocketAddr>,
    /// Where to serve the web page, if anywhere.
    pub web: Option<SocketAddr>,
    /// Sites whose pages may open a WebSocket, as browsers write them in `Origin`.
    pub web_origins: Vec<String>,
    /// The MQTT server, if there is one.
    pub mqtt: Option<MqttConfig>,
}

impl Config {
    /// Checks the options of a command line, and those of the configuration file that it names.
    pub fn new(given: NodeOptions) -> Result<Self, ConfigError> {
        let config = live::Config::new(given.into())?;
        // The frozen type cannot express that the MQTT server has to wait for its certificate.
        match config.mqtt_files.obstacle() {
            Some(why) => Err(ConfigError::Mqtt(why)),
            None => Ok(config.into()),
        }
    }

    pub(super) fn to_live(&self) -> live::Config {
        self.clone().into()
    }
}

impl ConfigSource {
    /// Whether there is a file to read again.
    pub fn has_file(&self) -> bool {
        ReadOptions::of(self).given.config.is_some()
    }

    /// Returns the options that differ from `before`. Options that need a restart are compared with `start` instead.
    pub fn changes(&self, before: &ConfigSource, start: &ConfigSource) -> OptionChanges {
        ReadOptions::of(self).changes(before, start)
    }

    /// Reads the file from the disk again. The options of the command line still take precedence.
    ///
    /// # Errors
    /// The same errors as at startup. It also fails if there is no file, or if the file is not a regular one, since
    /// reading it might never end.
    pub fn reread(&self) -> Result<Config, ConfigError> {
        if !self.has_file() {
            return Err(ConfigError::NoFile);
        }
        self.read_again().map(Config::from)
    }
}

twins! {
    struct Config, live::Config {
        listen, is_listen_named, transports, bootstrap, stun_servers, relays, external, rooms, secrets, nick,
        lan, dht, portmap, no_discovery, allow, deny, author_rate, mail, file_rules, tunnels, is_relay,
        relay_limits, kept, private_rooms, identity, needs_key_file, identity_out, publish, stdin, json,
        plain, keep, history, mdns, log, control, source, metrics, web, web_origins, mqtt;
        live: false, mainline: Default::default(), member_relaying: live::MemberRelaying::Limited,
        is_metered: false, offline_after: None, has_output: true,
        name_notes: Default::default(), disk: Default::default(), has_explicit_sync: false,
        mdns_interfaces: Vec::new(), invitation_addrs: Vec::new(), web_hosts: Vec::new(),
        inviters: Vec::new(), remembers: false, is_interactive: false, mqtt_files: Default::default(),
        mqtt_late: false, mqtt_site: false, proxy: Default::default(), faults: Default::default(),
        no_runner: false, unconfined_jobs: false, board: Default::default(),
        forwards: Vec::new(), batch_texts: Vec::new(), mesh_sizes: MESH,
    }
}

impl IdConfig {
    /// Checks the options of `warren id`.
    pub fn new(options: Id) -> Result<Self, ConfigError> {
        Self::check(options.into())
    }
}

impl NatConfig {
    /// Checks the options of `warren nat`.
    pub fn new(options: Nat) -> Result<Self, ConfigError> {
        Self::check(options.into())
    }
}
