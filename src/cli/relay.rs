//! The options of `warren relay`.

use super::options::options;

options! {
/// Run a public node that helps others connect: it is a bootstrap peer, a STUN server, and a relay (circuit relay v2)
/// for peers that have no direct connection yet. Others must be able to dial its port.
#[argh(subcommand, name = "relay", help_triggers("-h", "--help", "help"))]
pub struct Relay {
    /// port to listen on, at all interfaces (default: 4001)
    #[argh(option, short = 'p', arg_name = "port")]
    pub port: Option<String>,

    /// address to listen on, instead of a port; may be repeated
    #[argh(option, short = 'l', arg_name = "multiaddr")]
    pub listen: Vec<String>,

    /// address of a bootstrap peer, to connect and reconnect to; may be repeated
    #[argh(option, short = 'b', arg_name = "multiaddr")]
    pub bootstrap: Vec<String> => Reload,

    /// room to join, so that its members meet at this node; may be repeated (default: none)
    #[argh(option, short = 'c', arg_name = "name")]
    pub room: Vec<String> => Reload,

    /// file with rooms and invitations, one a line; for those to private rooms, if others can read the configuration
    #[argh(option, arg_name = "path")]
    pub room_file: Option<String> => Reload,

    /// nickname (default: the end of the peer ID)
    #[argh(option, arg_name = "name")]
    pub nick: Option<String> => Reload,

    /// external address at which peers can dial this node; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub external: Vec<String>,

    /// local network in addition to those of the interfaces, as 10.42.0.0/16: private addresses in it are dialled, too;
    /// may be repeated
    #[argh(option, arg_name = "cidr")]
    pub lan: Vec<String> => Reload,

    /// site whose pages may connect by WebSocket, as `https://example.org`; may be repeated (default: only pages from
    /// localhost, private addresses and the node's own)
    #[argh(option, arg_name = "origin")]
    pub allow_origin: Vec<String> => Start if WEBSOCKET,

    /// DHT in which the members of a room find each other: private (only warren nodes, default) or off
    #[argh(option, arg_name = "which")]
    pub dht: Option<String> => Start if KAD,

    /// dial only the peers given with --bootstrap; others can still connect to this node
    #[argh(switch)]
    pub no_discovery: bool,

    /// peer ID of a peer that may connect; may be repeated. Then only these may, and the bootstrap peers and relays that are
    /// named (default: all)
    #[argh(option, arg_name = "peer")]
    pub allow: Vec<String> => Reload if MODERATION,

    /// peer ID of a peer to refuse: no connection with it, and nothing that it writes is shown, remembered or forwarded;
    /// may be repeated
    #[argh(option, arg_name = "peer")]
    pub deny: Vec<String> => Reload if MODERATION,

    /// messages a second that are accepted from each author on average; more are not shown, remembered or forwarded (default:
    /// no limit)
    #[argh(option, arg_name = "n")]
    pub author_rate: Option<String> => Reload if MODERATION,

    /// peer ID of a node whose direct messages this one holds, sealed, while that is away; may be repeated
    #[argh(option, arg_name = "peer")]
    pub mailbox_for: Vec<String> => Start if MAIL,

    /// port to which a peer may connect through this node, as '22 from PEER', '53/udp from room NAME' for the members of a
    /// private room, or '192.168.1.9:80 from PEER' beyond loopback; may be repeated
    #[argh(option, arg_name = "rule")]
    pub allow_forward: Vec<String> => Reload if FORWARD,

    /// peer ID of a peer that may control this node with `warren ctl --peer` and read its metrics, or 'room NAME' for the
    /// members of a private room; may be repeated
    #[argh(option, arg_name = "peer")]
    pub operator: Vec<String> => Reload if FLEET,

    /// peer ID of a node for `warren ctl --all` and for /fleet at --metrics, or 'room NAME' for the members of a private
    /// room; may be repeated (default: the members of all rooms)
    #[argh(option, arg_name = "peer")]
    pub fleet: Vec<String> => Reload if FLEET,

    /// key file; created if it is missing (default: identity.key in the state directory)
    #[argh(option, arg_name = "path")]
    pub identity: Option<String>,

    /// also write the key to this file
    #[argh(option, arg_name = "path")]
    pub identity_out: Option<String>,

    /// derive the key from a number, as anyone can; for tests only
    #[argh(option, arg_name = "n")]
    pub secret_key_seed: Option<String>,

    /// directory for persistent state (default: $XDG_STATE_HOME/warren or ~/.local/state/warren)
    #[argh(option, arg_name = "dir")]
    pub state_dir: Option<String>,

    /// how long to remember what is said in rooms, for members that were away: as 72h, 3d, 30m or off, which keeps 2 minutes
    /// for connections that die (default: 72h)
    #[argh(option, arg_name = "time")]
    pub keep: Option<String>,

    /// memory for it, as 4M or 512K; one room has a quarter (default: 4M)
    #[argh(option, arg_name = "size")]
    pub keep_bytes: Option<String>,

    /// directory in which it also outlasts the end of all members (default: in memory only)
    #[argh(option, arg_name = "dir")]
    pub history: Option<String> => Start if HISTORY,

    /// do not read standard input: run until a signal stops the node
    #[argh(switch)]
    pub no_stdin: bool,

    /// JSON lines: commands on standard input, events on standard output
    #[argh(switch)]
    pub json: bool,

    /// listen on IPv6, too (the default)
    #[argh(switch)]
    pub ipv6: bool,

    /// do not listen on IPv6, except at addresses given with --listen
    #[argh(switch)]
    pub no_ipv6: bool,

    /// do not use mDNS to find peers on the local network, nor to announce this node there
    #[argh(switch)]
    pub no_mdns: bool,

    /// do not request port mappings from the home router (PCP, NAT-PMP, UPnP)
    #[argh(switch)]
    pub no_portmap: bool,

    /// reservations at once, one per peer (default: 256)
    #[argh(option, arg_name = "n")]
    pub max_reservations: Option<String> => Reload if RELAY_SERVER,

    /// circuits through this relay at once (default: 64)
    #[argh(option, arg_name = "n")]
    pub max_circuits: Option<String> => Reload if RELAY_SERVER,

    /// circuits from one peer at once, and as many to one peer (default: 16)
    #[argh(option, arg_name = "n")]
    pub max_circuits_per_peer: Option<String> => Reload if RELAY_SERVER,

    /// longest duration of a circuit (default: 360)
    #[argh(option, arg_name = "minutes")]
    pub circuit_minutes: Option<String> => Reload if RELAY_SERVER,

    /// most data that a circuit carries, both directions together (default: 64)
    #[argh(option, arg_name = "mib")]
    pub circuit_mib: Option<String> => Reload if RELAY_SERVER,

    /// data that the circuits of one network (an IPv4 /24, an IPv6 /48) carry in an hour; after that they are slow, and
    /// carry chat (default: 128)
    #[argh(option, arg_name = "mib")]
    pub network_mib: Option<String> => Reload if RELAY_SERVER,

    /// path of the Unix socket for `warren ctl` and other programs that control this node, or off (default:
    /// $RUNTIME_DIRECTORY/control under systemd, or $XDG_RUNTIME_DIR/warren/control)
    #[argh(option, arg_name = "path")]
    pub control: Option<String> => Start if CONTROL,

    /// format of log lines: full (level and module), timed (the same after a timestamp), plain (for syslog) or journal
    /// (default: journal under systemd, otherwise full)
    #[argh(option, arg_name = "kind")]
    pub log_format: Option<String> => Reload,

    /// IP address and port at which to serve metrics for Prometheus, as 127.0.0.1:9464 (default: none)
    #[argh(option, arg_name = "addr")]
    pub metrics: Option<String> => Start if METRICS,

    /// IP address and port at which to serve a web page that shows and controls this node, as 127.0.0.1:8080 (default:
    /// none)
    #[argh(option, arg_name = "addr")]
    pub web: Option<String> => Start if WEB,

    /// file with more options, one per line as `port 4001`; the command line takes precedence
    #[argh(option, arg_name = "file")]
    pub config: Option<String>,

    /// check the options and the configuration file, report what is wrong, and exit
    #[argh(switch)]
    pub check: bool,

    /// log more to standard error: -v info, -vv debug, -vvv trace; RUST_LOG takes precedence
    #[argh(switch, short = 'v')]
    pub verbose: u8 => Reload,
}
}
