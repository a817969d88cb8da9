//! The settings of a node. A [`Config`] is valid by construction: each submodule parses and checks one kind
//! of value.
//!
//! The program builds a `Config` from its options in `app/config.rs`, and the library in `embed/builder.rs`.
//! `node/settings.rs` gives each subsystem its part.

pub mod access;
pub mod addresses;
pub mod common;
pub mod contacts;
pub mod error;
pub(crate) mod expiry;
pub mod file_rule;
pub mod jobs;
pub mod keep;
pub mod limits;
mod mail;
pub mod mainline;
pub mod mqtt;
pub mod name_notes;
pub mod rooms;
pub mod service;
pub mod sites;
pub mod source;
pub mod state;
pub mod sync;
pub mod transports;
pub mod tunnels;

use std::{net::SocketAddr, path::PathBuf};

use libp2p::{Multiaddr, PeerId};
use warren_base::faults::FaultList;
use warren_model::{DiskKeep, Keep, Nick, OfflineAfter, Room, Secret, features, is_lobby};
use warren_net::internal::{
    discovery::dht_query::DhtNetwork,
    relay::settings::RelayLimits,
    scope::Prefix,
    server_name::ServerName,
    transport::{TransportSet, proxy::Proxy},
};
use warren_tunnels::{ForwardRule, TunnelConfig};

#[cfg(feature = "mqtt")]
pub use self::mqtt::AclLine;
pub(crate) use self::{addresses::dialable, file_rule::FileRule, mail::MailConfig};
pub use self::{
    error::{AddressError, ConfigError},
    mainline::MainlineConfig,
    mqtt::{MqttConfig, MqttFiles, MqttUser},
    service::{ControlSocket, control_dirs},
    source::{ConfigSource, OptionChanges},
    state::{Kept, home_state_dir, user_file, user_file_path, usual_state_dir},
};
use crate::logs::LogConfig;

/// Where a node's key comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentitySource {
    /// A file that the user has set explicitly. If it cannot be used, the node does not start.
    File(PathBuf),
    /// The file in the state directory. If another node uses that file, this node gets a temporary identity.
    State(PathBuf),
    /// A key derived from a number, for tests.
    Seed(u64),
    /// A temporary identity, because there is no directory for a file.
    Temporary,
}

/// Converts the value of an option to a path, and rejects an empty value.
pub fn path(option: &'static str, value: Option<String>) -> Result<Option<PathBuf>, ConfigError> {
    match value {
        Some(value) if value.is_empty() => Err(ConfigError::Empty(option)),
        value => Ok(value.map(crate::files::os_text::decode)),
    }
}

/// Fails if an option was given more than `most` times.
pub fn at_most(option: &'static str, count: usize, most: usize) -> Result<(), ConfigError> {
    if count > most { Err(ConfigError::TooMany { option, most }) } else { Ok(()) }
}

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses to listen on.
    pub listen: Vec<Multiaddr>,
    /// Whether the user has set `listen` explicitly. Otherwise it covers all interfaces, and a lack of IPv6
    /// is no error.
    pub is_listen_named: bool,
    /// The transports to use.
    pub transports: TransportSet,
    /// Peers to connect and reconnect to.
    pub bootstrap: Vec<Multiaddr>,
    /// STUN servers to use besides the relays and bootstrap peers.
    pub stun_servers: Vec<ServerName>,
    /// Relays at which to reserve a slot, with their addresses.
    pub relays: Vec<(PeerId, Multiaddr)>,
    /// External addresses that the user has set explicitly.
    pub external: Vec<Multiaddr>,
    /// Rooms to join. A message without a room goes to the first.
    pub rooms: Vec<Room>,
    /// The secrets of the private rooms among `rooms`.
    pub secrets: Vec<(Room, Secret)>,
    /// The peers that have issued the invitations to `rooms`, if an invitation says that its issuer can be
    /// found in the mainline DHT.
    pub inviters: Vec<(Room, PeerId)>,
    /// The addresses among `bootstrap` that come only from invitations.
    pub invitation_addrs: Vec<Multiaddr>,
    /// Whether the nickname, the rooms and their history are remembered across a restart.
    pub remembers: bool,
    /// Whether a person reads the chat at a terminal, and types there.
    pub is_interactive: bool,
    /// The nickname. The default is the end of the peer ID.
    pub nick: Option<Nick>,
    /// Local networks in addition to those of the interfaces.
    pub lan: Vec<Prefix>,
    /// The DHT in which to find the members of rooms, if any.
    pub dht: Option<DhtNetwork>,
    /// The use of the mainline DHT.
    pub mainline: MainlineConfig,
    /// Request port mappings from the router.
    pub portmap: bool,
    /// Save traffic while idle, at the price of slower recovery.
    pub is_metered: bool,
    /// Dial only the peers that the user has named.
    pub no_discovery: bool,
    /// If not empty, only these peers and those that the user has named elsewhere may connect.
    pub allow: Vec<PeerId>,
    /// Peers that may not connect, and whose messages are ignored.
    pub deny: Vec<PeerId>,
    /// Maximum number of messages a second that are accepted from each author.
    pub author_rate: Option<u32>,
    /// The time after which a silent member counts as offline, if heartbeats are used.
    pub offline_after: Option<OfflineAfter>,
    /// The rooms in which several text messages may share one envelope.
    pub batch_texts: Vec<Room>,
    /// The target, minimum and maximum number of peers in a gossip mesh: gossipsub's D, D_low and D_high.
    pub mesh_sizes: [usize; 3],
    /// The settings of direct messages.
    pub mail: MailConfig,
    /// The peers that may send files.
    pub file_rules: Vec<FileRule>,
    /// The services that peers may use through tunnels, and the nodes that this one controls.
    pub tunnels: TunnelConfig,
    /// Local ports that lead to peers.
    pub forwards: Vec<ForwardRule>,
    /// Run as a relay.
    pub is_relay: bool,
    /// How the node relays for the members of its private rooms, unless `is_relay`.
    pub member_relaying: MemberRelaying,
    /// Limits on what a relay gives to its peers.
    pub relay_limits: RelayLimits,
    /// The paths of the state files, or `None` for a temporary identity.
    pub kept: Option<Kept>,
    /// The file with this user's private rooms. It is set even if another node uses the state files.
    pub private_rooms: Option<PathBuf>,
    /// Where the names of those private rooms are noted for commands such as `pub` and `sub`.
    pub name_notes: warren_rooms::NameNotes,
    /// Where the key comes from.
    pub identity: IdentitySource,
    /// Whether the node refuses to start without a key file, instead of using a temporary identity. This is
    /// set for a relay, whose peer ID is part of the address that others have, and if the user has set the
    /// state directory explicitly.
    pub needs_key_file: bool,
    /// Where to write a copy of the key.
    pub identity_out: Option<PathBuf>,
    /// Texts to send to the first room as soon as another member is there.
    pub publish: Vec<String>,
    /// Whether to read commands from standard input.
    pub stdin: bool,
    /// Whether the node writes to standard output. If not, the output is discarded.
    pub has_output: bool,
    /// Use JSON lines instead of the chat.
    pub json: bool,
    /// Programs receive no earlier messages, unless they ask for them.
    pub live: bool,
    /// Send bare text instead of envelopes, to chat with other libp2p programs. The messages are then signed
    /// by gossipsub's own scheme, StrictSign.
    pub plain: bool,
    /// How much of its rooms' history the node remembers.
    pub keep: Keep,
    /// The directory for the history on disk. `None` keeps the history in memory only.
    pub history: Option<PathBuf>,
    /// The options for the history on disk. `node/settings.rs` adds the defaults.
    pub disk: DiskKeep,
    /// Whether the user has set `--sync`, which says when the history is flushed to the disk. Otherwise the
    /// default depends on the file system.
    pub has_explicit_sync: bool,
    /// Use mDNS, in a build that has it.
    pub mdns: bool,
    /// If not empty, mDNS runs only on the interfaces with these names.
    pub mdns_interfaces: Vec<String>,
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
    /// The host names under which the pages are served, besides IP addresses and `localhost`.
    pub web_hosts: Vec<sites::WebHost>,
    /// The MQTT server, if there is one.
    pub mqtt: Option<MqttConfig>,
    /// The files that control access to the MQTT server.
    pub mqtt_files: MqttFiles,
    /// Whether persistent MQTT sessions get messages that were reported as missing, if those arrive later.
    pub mqtt_late: bool,
    /// Whether a leaf publishes each topic of its MQTT clients as `NAME/topic`, where `NAME` is its own name.
    pub mqtt_site: bool,
    /// Whether the node leaves it to the user to start the process that runs jobs.
    pub no_runner: bool,
    /// Whether jobs can see and do all that their user can.
    pub unconfined_jobs: bool,
    /// The node's tags, and its limits for jobs and holds.
    pub board: jobs::BoardSettings,
    /// The proxy for outgoing connections. Only the program sets one, from its environment.
    pub proxy: Proxy,
    /// The node's faults, which can be reported before the node exists. Clones of the configuration share the
    /// list.
    pub faults: FaultList,
}

/// How a node that is no `warren relay` relays for the members of its private rooms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRelaying {
    Off,
    /// Within a small quota, and only while peers can dial the node. This is the default.
    Limited,
    /// Without a quota, and also for contacts: `--relay-members`.
    Family,
}

impl Config {
    /// Whether the node is a family's relay, which relays for its members and contacts without a quota.
    pub fn is_family_relay(&self) -> bool {
        features::FAMILY_RELAY.is_built && self.member_relaying == MemberRelaying::Family
    }

    /// Whether the lobby is among the rooms because an option names it, and not by default.
    pub(crate) fn has_explicit_lobby(&self) -> bool {
        self.source.has_explicit_rooms && self.rooms.iter().any(is_lobby)
    }

    /// Decides what the node remembers across restarts, once its files are known. At a terminal, it remembers
    /// by default, unless the options show that it runs for a single task.
    pub fn decide_what_to_remember(&mut self) {
        let is_for_chat = self.is_interactive && !self.is_relay && !self.plain && self.publish.is_empty();
        self.remembers |= is_for_chat && !self.source.forbids_remembering;
        if self.history.is_none() {
            self.history = self.default_history();
        }
    }

    /// Returns the directory of the history without `--history`. A node that remembers has one, and so has an
    /// MQTT broker, because its acknowledgements promise that a crash loses nothing.
    pub fn default_history(&self) -> Option<PathBuf> {
        let is_broker = self.mqtt.is_some() && self.keep.bytes > 0 && !self.source.forbids_remembering;
        if self.remembers || is_broker {
            self.kept.as_ref().map(|kept| kept.named("conversation"))
        } else {
            None
        }
    }
}
