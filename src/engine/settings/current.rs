//! The configuration as the program uses it. [`Config`] may grow, because no other crate sees it. It hides its namesake
//! of 0.2 among the other items of [`config`](super), which this module has, too.

use std::{net::SocketAddr, path::PathBuf};

use libp2p::{Multiaddr, PeerId};

pub(crate) use super::*;
use crate::{
    app::cli::current::NodeOptions,
    base::{
        features,
        logs::LogConfig,
        model::{Invitation, Keep, Nick, Room, Secret},
        standard_streams::print_error,
    },
    net::{scope::Prefix, transport::TransportSet},
};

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

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(feature = "stun")]
    #[test]
    fn the_public_stun_servers_have_one_name() {
        let stun_server = ["public", "public:1"].map(String::from).to_vec();
        let config = Config::new(NodeOptions { stun_server, ..NodeOptions::default() }).expect("valid");
        let names: Vec<_> = config.stun_servers.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["stun.l.google.com:19302", "global.stun.twilio.com:3478", "public:1"]);
    }

    /// 0.2 prints `warren:den` as the invitation of a node without an address, and a private one that is cut short looks
    /// the same. Neither must lead to a public room that has the whole value as its name.
    #[test]
    fn a_room_whose_name_begins_like_an_invitation_is_named_by_an_invitation() {
        let room = ["warren:den", "warren:warren:x"].map(String::from).to_vec();
        let config = Config::new(NodeOptions { room, ..NodeOptions::default() }).expect("valid");
        assert_eq!(config.rooms.iter().map(Room::as_str).collect::<Vec<_>>(), ["den", "warren:x"]);
    }
}
