//! The configuration of a node. A [`Config`] is valid by construction: options go in, and a `Config` or one clear error
//! comes out.

mod access;
mod addresses;
pub(crate) mod contacts;
mod error;
mod file;
mod file_rule;
mod grantee;
mod keep;
mod mail;
mod mainline;
mod mqtt;
pub(crate) mod name_notes;
mod names;
mod relay;
mod reload;
mod service;
mod state;
#[cfg(test)]
#[cfg(feature = "default")]
mod tests;
mod transports;
mod tunnels;

#[cfg(feature = "mqtt")]
pub(crate) use self::mqtt::AclLine;
pub(crate) use self::names::users_contacts;
pub use self::{
    addresses::{AddressError, dialable},
    error::ConfigError,
    file_rule::FileRule,
    grantee::{Grantee, GranteeError},
    mail::MailConfig,
    mqtt::{MqttConfig, MqttUser},
    relay::RELAY_PORT,
    reload::{ConfigSource, OptionChanges},
    service::{ControlSocket, control_dirs},
    state::Kept,
    tunnels::{Port, Service, TunnelConfig},
};
pub(crate) use self::{
    keep::time,
    mainline::MainlineConfig,
    mqtt::MqttFiles,
    state::{home_state_dir, user_file, usual_state_dir},
    tunnels::ForwardRule,
};
use crate::{
    app::cli::{self, NodeOptions},
    base::{
        features, identity, limits,
        logs::LogConfig,
        model::{Invitation, Keep, Nick, Room, Secret, spelling},
        standard_streams::print_error,
    },
    net::{relay::settings::RelayLimits, scope::Prefix, server_name::ServerName, transport::TransportSet},
};

use std::{net::SocketAddr, path::PathBuf};

use libp2p::{Multiaddr, PeerId, identity::Keypair};

use self::{
    addresses::{addresses, external, is_loopback, listenable, relays, without_peer},
    relay::check_relay,
    service::{control, log_format},
    transports::{everywhere, transports},
};

/// `--stun-server public`: the servers of Google and Twilio.
const PUBLIC_STUN: [(&str, u16); 2] = [("stun.l.google.com", 19302), ("global.stun.twilio.com", 3478)];

/// Which DHT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DhtNetwork {
    /// That of warren nodes.
    #[default]
    Private,
    /// That of IPFS, as a client.
    Public,
}

/// Where a node's key comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentitySource {
    /// A file that the operator named. If it cannot be used, the node does not start.
    File(PathBuf),
    /// The file in the state directory. If another node uses it, this one has a temporary identity.
    State(PathBuf),
    /// A number, for tests.
    Seed(u64),
    /// There is no directory for a file: a temporary identity.
    Temporary,
}

/// `warren id`, checked.
#[derive(Debug)]
pub struct IdConfig {
    /// Where the key comes from.
    pub identity: IdentitySource,
    /// Generates a new key.
    pub generate: fn() -> Keypair,
    /// Where to write a copy of the key.
    pub identity_out: Option<PathBuf>,
    /// JSON instead of lines.
    pub json: bool,
    /// The peer ID alone.
    pub is_short: bool,
}

/// `warren nat`, checked.
#[derive(Debug)]
pub struct NatConfig {
    /// The STUN servers to use.
    pub servers: Vec<ServerName>,
    /// The addresses from which to send requests.
    pub listen: Vec<Multiaddr>,
    /// Request a port mapping from the router.
    pub portmap: bool,
    /// JSON instead of lines.
    pub json: bool,
}

impl IdConfig {
    /// `warren id`.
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
    /// `warren nat`.
    pub(crate) fn check(options: cli::Nat) -> Result<Self, ConfigError> {
        let mut servers = stun_servers(&options.stun_server)?;
        let can_be_asked = |addr: &Multiaddr| match ServerName::at(addr) {
            Some(_) => Ok(()),
            None => Err("only a relay at an IP address or a name, and at a port, can be asked"),
        };
        servers.extend(addresses("relay", &options.relay, &can_be_asked)?.iter().filter_map(ServerName::at));
        at_most("stun-server", servers.len(), limits::STUN_SERVER_NAMES)?;
        let port = match &options.udp_port {
            Some(value) => number("udp-port", value, 1, u16::MAX.into())? as u16,
            None => 0,
        };
        Ok(Self {
            servers,
            listen: everywhere(port, None, true, TransportSet::Quic),
            portmap: !options.no_portmap,
            json: options.json,
        })
    }
}

/// The room of a node that is given none.
pub(crate) const DEFAULT_ROOM: &str = "lobby";

fn check(options: NodeOptions) -> Result<Config, ConfigError> {
    options.check_built()?;
    match options.mode {
        cli::Mode::Run => check_node(options, &[DEFAULT_ROOM], None),
        cli::Mode::Relay => check_relay(options),
    }
}

/// `relay_port`: the node is a relay, at this port.
// Values are taken, not moved out: each `?` would have to drop the rest of the options one by one.
fn check_node(
    mut options: NodeOptions,
    default_rooms: &[&str],
    relay_port: Option<u16>,
) -> Result<Config, ConfigError> {
    let transports = transports(options.tcp_only, options.disable_udp, options.quic_only)?;
    let (mail, mainline) = (MailConfig::new(&options)?, MainlineConfig::new(&options)?);
    let udp_port = udp_port(&options, transports)?;
    let tunnels = TunnelConfig::new(&options)?;
    let (mqtt, mqtt_files) = mqtt::check(&options)?;
    let default_rooms = if mqtt.is_some() { &[] } else { default_rooms };
    let listen = listen(&options, relay_port.unwrap_or(0), udp_port, transports)?;
    options.room.extend(options.room_file.as_deref().map(file::room_file).transpose()?.unwrap_or_default());
    let Named { rooms, invited, inviters, secrets } = rooms(&options.room, default_rooms)?;
    check_publish(&options.publish)?;
    let (allow, deny) = access::lists(&options.allow, &options.deny)?;
    let state_dir = path("state-dir", options.state_dir.take())?;
    let identity = identity_source(options.identity.take(), options.secret_key_seed, state_dir.clone())?;
    let metrics = service::address("metrics", options.metrics, 9464)?;
    let web = service::address("web", options.web, 8080)?;
    service::are_apart(metrics, web)?;
    // Peers on the network cannot dial a node that listens on the loopback interface only.
    let mdns = !options.no_mdns && !options.no_discovery && !listen.iter().all(is_loopback);
    let portmap = !options.no_portmap && !listen.iter().all(is_loopback);
    let bootstrap = addresses("bootstrap", &options.bootstrap, &dialable)?;
    Ok(Config {
        listen,
        is_listen_named: !options.listen.is_empty(),
        transports,
        bootstrap: [bootstrap, invited, mail.mailbox.as_slice().to_vec()].concat(),
        stun_servers: stun_servers(&options.stun_server)?,
        relays: relays(&options.relay)?,
        external: addresses("external", &options.external, &external)?,
        web_origins: transports::web_origins(&options.allow_origin)?,
        lan: lan(&options.lan)?,
        dht: dht(options.dht.take())?.filter(|_| !options.no_discovery),
        mainline,
        no_discovery: options.no_discovery,
        allow,
        deny,
        tunnels,
        forwards: ForwardRule::all(&options.forward)?,
        author_rate: author_rate(options.author_rate.as_deref())?,
        batch_texts: self::rooms(&options.batch_texts, &[])?.rooms,
        mesh_sizes: mesh_sizes(options.mesh_degree.as_deref())?,
        mail,
        file_rules: file_rule::rules(&options.accept_files, &options.allow_files)?,
        is_relay: relay_port.is_some(),
        relays_for_members: !options.no_relaying,
        relay_limits: RelayLimits::default(),
        needs_key_file: relay_port.is_some() || state_dir.is_some(),
        private_rooms: Kept::private_rooms(&identity, state_dir.clone()),
        name_notes: Default::default(),
        kept: Kept::new(&identity, state_dir),
        rooms,
        secrets,
        inviters,
        remembers: options.remember && !options.no_remember,
        is_interactive: false,
        nick: options.nick.as_deref().map(str::parse).transpose()?,
        control: control(options.control.take(), &identity)?,
        identity,
        identity_out: path("identity-out", options.identity_out.take())?,
        publish: std::mem::take(&mut options.publish),
        stdin: !options.no_stdin,
        json: options.json,
        live: options.live,
        plain: options.plain,
        history: path("history", options.history.take())?,
        keep: keep::keep(options.keep.as_deref(), options.keep_bytes.as_deref())?,
        mdns,
        portmap,
        metrics,
        web,
        mqtt,
        mqtt_files,
        log: LogConfig { verbosity: options.verbose, format: log_format(options.log_format.take())? },
        source: ConfigSource::default(),
    })
}

/// The addresses that the operator named, or else all interfaces.
fn listen(
    options: &NodeOptions,
    port: u16,
    udp_port: Option<u16>,
    transports: TransportSet,
) -> Result<Vec<Multiaddr>, ConfigError> {
    if options.listen.is_empty() {
        return Ok(everywhere(port, udp_port, !options.no_ipv6, transports));
    }
    let check = |addr: &Multiaddr| listenable(&without_peer(addr), transports);
    Ok(addresses("listen", &options.listen, &check)?.iter().map(without_peer).collect())
}

fn identity_source(
    file: Option<String>,
    seed: Option<String>,
    state_dir: Option<PathBuf>,
) -> Result<IdentitySource, ConfigError> {
    if file.is_some() && seed.is_some() {
        return Err(ConfigError::Conflict("identity", "secret-key-seed"));
    }
    if let Some(seed) = seed {
        return Ok(IdentitySource::Seed(number("secret-key-seed", &seed, 0, u64::MAX)?));
    }
    if let Some(file) = path("identity", file)? {
        return Ok(IdentitySource::File(file));
    }
    Ok(match state_dir.or_else(usual_state_dir) {
        Some(dir) => IdentitySource::State(dir.join("identity.key")),
        None => IdentitySource::Temporary,
    })
}

fn stun_servers(values: &[String]) -> Result<Vec<ServerName>, ConfigError> {
    let mut servers = Vec::new();
    for value in values {
        if features::STUN.is_built && spelling::keyword(value) == "public" {
            servers.extend(PUBLIC_STUN.map(|(host, port)| ServerName { host: host.into(), port }));
        } else {
            servers.push(value.parse()?);
        }
    }
    at_most("stun-server", servers.len(), limits::STUN_SERVER_NAMES)?;
    Ok(servers)
}

/// The UDP port to listen at, if it is chosen.
fn udp_port(options: &NodeOptions, transports: TransportSet) -> Result<Option<u16>, ConfigError> {
    let Some(value) = &options.udp_port else { return Ok(None) };
    let without = if options.tcp_only { "tcp-only" } else { "disable-udp" };
    match (transports.has_quic(), options.listen.is_empty()) {
        (false, _) => Err(ConfigError::Conflict("udp-port", without)),
        (true, false) => Err(ConfigError::Conflict("udp-port", "listen")),
        (true, true) => Ok(Some(number("udp-port", value, 1, u16::MAX.into())? as u16)),
    }
}

/// The rooms that options name.
#[derive(Default)]
struct Named {
    rooms: Vec<Room>,
    /// Members that invitations name.
    invited: Vec<Multiaddr>,
    /// The peers of their marks.
    inviters: Vec<(Room, PeerId)>,
    secrets: Vec<(Room, Secret)>,
}

fn rooms(values: &[String], default: &[&str]) -> Result<Named, ConfigError> {
    let mut named = Named::default();
    let names: Vec<&str> = match values.is_empty() {
        true => default.to_vec(),
        false => values.iter().map(String::as_str).collect(),
    };
    for name in names {
        let room: Room = match Invitation::is_meant(name) {
            true => {
                let mut invitation: Invitation = name.parse()?;
                if let Some(inviter) = Invitation::take_mark(&mut invitation.addrs) {
                    named.inviters.push((invitation.room.clone(), inviter));
                }
                named.invited.extend(invitation.addrs.into_iter().filter(|addr| dialable(addr).is_ok()));
                named.secrets.extend(invitation.secret.map(|secret| (invitation.room.clone(), secret)));
                invitation.room
            }
            false => Room::read(name)?,
        };
        if !named.rooms.contains(&room) {
            named.rooms.push(room);
        }
    }
    at_most("room", named.rooms.len(), limits::ROOMS)?;
    Ok(named)
}

fn check_publish(texts: &[String]) -> Result<(), ConfigError> {
    at_most("publish", texts.len(), limits::PUBLISH_AT_START)?;
    for text in texts {
        if text.is_empty() {
            return Err(ConfigError::Empty("publish"));
        }
        if text.len() > limits::TEXT_BYTES {
            return Err(ConfigError::PublishTooLong(text.len()));
        }
    }
    Ok(())
}

fn mesh_sizes(degree: Option<&str>) -> Result<[usize; 3], ConfigError> {
    let ([least, most], Some(degree)) = (limits::MESH_DEGREES, degree) else { return Ok(limits::MESH) };
    Ok(limits::mesh_sizes(number("mesh-degree", degree, least as u64, most as u64)? as usize))
}

fn author_rate(value: Option<&str>) -> Result<Option<u32>, ConfigError> {
    let rate = |value| number("author-rate", value, 1, limits::AUTHOR_RATE_MOST);
    Ok(value.map(rate).transpose()?.map(|rate| rate as u32))
}

fn lan(values: &[String]) -> Result<Vec<Prefix>, ConfigError> {
    at_most("lan", values.len(), limits::ADDRESSES)?;
    values.iter().map(|value| Ok(spelling::bare(value).parse()?)).collect()
}

fn dht(value: Option<String>) -> Result<Option<DhtNetwork>, ConfigError> {
    match value.as_deref() {
        None | Some("private") => Ok(Some(DhtNetwork::Private)),
        Some("public") => Ok(Some(DhtNetwork::Public)),
        Some("off") => Ok(None),
        Some(value) => Err(ConfigError::Dht { value: value.into(), known: "private, public or off" }),
    }
}

fn path(option: &'static str, value: Option<String>) -> Result<Option<PathBuf>, ConfigError> {
    match value {
        Some(value) if value.is_empty() => Err(ConfigError::Empty(option)),
        value => Ok(value.map(crate::base::files::os_text::decode)),
    }
}

fn number(option: &'static str, value: &str, least: u64, most: u64) -> Result<u64, ConfigError> {
    let number = spelling::bare(value).parse().ok().filter(|n| (least..=most).contains(n));
    number.ok_or_else(|| ConfigError::Number { option, value: value.into(), least, most })
}

fn at_most(option: &'static str, count: usize, most: usize) -> Result<(), ConfigError> {
    if count > most { Err(ConfigError::TooMany { option, most }) } else { Ok(()) }
}

/// A node's configuration.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// Addresses to listen on.
    pub(crate) listen: Vec<Multiaddr>,
    /// The operator named them. Otherwise they are all interfaces, and a machine without IPv6 is fine.
    pub(crate) is_listen_named: bool,
    /// The transports to use.
    pub(crate) transports: TransportSet,
    /// Peers to connect and reconnect to.
    pub(crate) bootstrap: Vec<Multiaddr>,
    /// STUN servers to use besides the relays and bootstrap peers.
    pub(crate) stun_servers: Vec<ServerName>,
    /// Relays at which to reserve a slot, with their addresses.
    pub(crate) relays: Vec<(PeerId, Multiaddr)>,
    /// External addresses that the operator named.
    pub(crate) external: Vec<Multiaddr>,
    /// Rooms to join. A message without a room goes to the first.
    pub(crate) rooms: Vec<Room>,
    /// What opens the private ones among them.
    pub(crate) secrets: Vec<(Room, Secret)>,
    /// The peers whose invitations to them say that they can be found in the mainline DHT.
    pub(crate) inviters: Vec<(Room, PeerId)>,
    /// Nickname and rooms outlast a restart.
    pub(crate) remembers: bool,
    /// A person reads the chat at a terminal, and types there.
    pub(crate) is_interactive: bool,
    /// The nickname. The default is the end of the peer ID.
    pub(crate) nick: Option<Nick>,
    /// Local networks in addition to those of the interfaces.
    pub(crate) lan: Vec<Prefix>,
    /// The DHT in which to find the members of rooms, if any.
    pub(crate) dht: Option<DhtNetwork>,
    /// BitTorrent's mainline DHT.
    pub(crate) mainline: MainlineConfig,
    /// Request port mappings from the router.
    pub(crate) portmap: bool,
    /// Dial only the peers that the operator named.
    pub(crate) no_discovery: bool,
    /// If there are some, only these peers may connect, and those that the operator named.
    pub(crate) allow: Vec<PeerId>,
    /// Peers that may not connect, and whose messages are ignored.
    pub(crate) deny: Vec<PeerId>,
    /// Messages a second that are accepted from each author.
    pub(crate) author_rate: Option<u32>,
    /// The rooms in which texts share envelopes.
    pub(crate) batch_texts: Vec<Room>,
    /// gossipsub's D, D_low and D_high.
    pub(crate) mesh_sizes: [usize; 3],
    /// Messages to one peer.
    pub(crate) mail: MailConfig,
    /// The peers that may send files.
    pub(crate) file_rules: Vec<FileRule>,
    /// What peers may use through tunnels, and the fleet.
    pub(crate) tunnels: TunnelConfig,
    /// Local ports that lead to peers.
    pub(crate) forwards: Vec<ForwardRule>,
    /// Run as a relay.
    pub(crate) is_relay: bool,
    /// Otherwise, relay for the members of private rooms while peers can dial this node.
    pub(crate) relays_for_members: bool,
    /// Limits on what a relay gives to its peers.
    pub(crate) relay_limits: RelayLimits,
    /// The files beside the key; none for a temporary identity.
    pub(crate) kept: Option<Kept>,
    /// Where the private rooms are that this user has, also if another node uses the files.
    pub(crate) private_rooms: Option<PathBuf>,
    /// Where the names of those rooms are noted for commands.
    pub(crate) name_notes: name_notes::NameNotes,
    /// Where the key comes from.
    pub(crate) identity: IdentitySource,
    /// The node does not start without a file for its key: others have its address, or its directory was named.
    pub(crate) needs_key_file: bool,
    /// Where to write a copy of the key.
    pub(crate) identity_out: Option<PathBuf>,
    /// Texts to send to the first room as soon as another member is there.
    pub(crate) publish: Vec<String>,
    /// Whether to read commands from standard input.
    pub(crate) stdin: bool,
    /// Use JSON lines instead of the chat.
    pub(crate) json: bool,
    /// Programs receive no messages from before, unless they ask for them.
    pub(crate) live: bool,
    /// Send bare text in StrictSign messages instead of envelopes.
    pub(crate) plain: bool,
    /// How much of what is said in its rooms the node remembers.
    pub(crate) keep: Keep,
    /// Where it also writes that. `None`: to memory only.
    pub(crate) history: Option<PathBuf>,
    /// Use mDNS, in a build that has it.
    pub(crate) mdns: bool,
    /// The verbosity and the format of the log.
    pub(crate) log: LogConfig,
    /// Where the control socket is.
    pub(crate) control: ControlSocket,
    /// The options that this was made of.
    pub(crate) source: ConfigSource,
    /// Where to serve metrics, if anywhere.
    pub(crate) metrics: Option<SocketAddr>,
    /// Where to serve the web page, if anywhere.
    pub(crate) web: Option<SocketAddr>,
    /// Sites whose pages may open a WebSocket, as browsers write them in `Origin`.
    pub(crate) web_origins: Vec<String>,
    /// The MQTT server, if there is one.
    pub(crate) mqtt: Option<MqttConfig>,
    /// Who may use it.
    pub(crate) mqtt_files: MqttFiles,
}

impl Config {
    /// Checks the options of a command line, and those of the configuration file that it names.
    pub(crate) fn new(given: NodeOptions) -> Result<Self, ConfigError> {
        Self::read(given, false)
    }

    /// The same. `is_users_file`: the command line did not name the file, so its own rooms come first.
    pub(crate) fn read(given: NodeOptions, is_users_file: bool) -> Result<Self, ConfigError> {
        let (file, mut all) = file::ConfigFile::read(&given)?;
        let rooms_of_file = all.room.len();
        all.merge(&given);
        let mut options = all.clone();
        let listed =
            options.room_file.take().as_deref().map(file::room_file).transpose()?.unwrap_or_default();
        let given_rooms = given.room.len() + if given.room_file.is_some() { listed.len() } else { 0 };
        options.room.extend(listed);
        if is_users_file && (given_rooms > 0 || given.room_file.is_some()) {
            match given_rooms {
                0 => options.room.clear(),
                _ => options.room[..rooms_of_file + given_rooms].rotate_left(rooms_of_file),
            }
            // The file's texts are meant for the file's first room.
            if options.room.len() > given_rooms {
                options.publish.clone_from(&given.publish);
            }
        }
        // Releases print this form for a node without an address, so it cannot be refused.
        for room in
            options.room.iter().filter(|room| Invitation::begins(room) && !room.contains(['?', '#', '%']))
        {
            print_error(&format!(
                "'{room}' has no key, and means a room by its name alone; if it was cut short, copy all of it"
            ));
        }
        let has_no_room = all.room_file.is_some() && options.room.is_empty();
        let options = match features::PAIRING.is_built {
            true => names::with_stored(options).map_err(|e| file.blame(e, &given))?,
            false => options,
        };
        let mut config = check(options).map_err(|e| file.blame(e, &given))?;
        let is_in_default =
            !config.rooms.is_empty() && (has_no_room || all.room.is_empty() && all.room_file.is_none());
        let empty_file = all.room_file.clone().or(given.config.clone().filter(|_| file.is_blank()));
        if has_no_room {
            config.rooms.clear();
        }
        config.source = ConfigSource::new(given, all);
        config.source.is_users_file = is_users_file;
        config.source.empty_file = empty_file.filter(|_| is_in_default);
        Ok(config)
    }

    /// For the node of a command, which leaves these ports to `warren run`.
    pub(crate) fn drop_forwards(&mut self) {
        (self.forwards, self.source.all.forward) = Default::default();
    }

    /// Decides what the node remembers, once it has its files. At a terminal it does so by itself, unless options show
    /// that it is there for one task.
    pub(crate) fn settle_memory(&mut self) {
        let is_for_chat = self.is_interactive && !self.is_relay && !self.plain && self.publish.is_empty();
        self.remembers |= is_for_chat && !self.source.forbids_memory();
        if self.remembers && self.history.is_none() {
            self.history = self.kept.as_ref().map(|kept| kept.named("conversation"));
        }
    }
}
