//! The command line: raw options, and one table of subcommands. [`crate::config`] checks their values.

mod client;
mod completions;
mod ctl;
mod options;
mod pubsub;
mod relay;
mod tunnels;

pub use self::{
    client::Client,
    completions::{Completions, NoCompletions},
    ctl::{
        Ctl, CtlCommand, Files as CtlFiles, Inbox as CtlInbox, Listen as CtlListen, Msg as CtlMsg,
        Send as CtlSend, SendFile as CtlSendFile,
    },
    options::{Needs, NotBuilt, Options},
    pubsub::{Invite, Page, Publish, Subscribe},
    relay::Relay,
    tunnels::{Ask, Forward, Serve, Ssh},
};

use argh::{ArgsInfo, EarlyExit, FromArgs};

use self::options::options;

/// Rooms between machines behind home routers, without a server.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(
    help_triggers("-h", "--help", "help"),
    example = "warren run --room demo                       (prints addresses)\nwarren run --room demo --bootstrap ADDRESS   (on another machine)"
)]
pub struct Warren {
    /// print the version and exit
    #[argh(switch)]
    pub version: bool,

    #[argh(subcommand)]
    pub command: Option<Subcommand>,
}

/// The subcommands.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand)]
// argh uses these types in expressions, where they need the `::` that rustfmt removes.
#[rustfmt::skip]
pub enum Subcommand {
    Run(Run),
    Relay(Relay),
    Id(Id),
    Nat(Nat),
    Ctl(Client::<Ctl>),
    Invite(Client::<Invite>),
    Page(Client::<Page>),
    Publish(Client::<Publish>),
    Subscribe(Client::<Subscribe>),
    Ssh(Client::<Ssh>),
    Forward(Client::<Forward>),
    Serve(Client::<Serve>),
    Ask(Client::<Ask>),
    Completions(Completions),
}

options! {
/// Join rooms and chat: each line you type is sent to the room, /help lists the commands.
#[argh(subcommand, name = "run", help_triggers("-h", "--help", "help"))]
pub struct Run {
    /// room to join, or an invitation; may be repeated, typed lines go to the first (default: lobby)
    #[argh(option, short = 'c', arg_name = "name")]
    pub room: Vec<String> => Reload,

    /// file with rooms and invitations, one a line; for those to private rooms, if others can read the configuration
    #[argh(option, arg_name = "path")]
    pub room_file: Option<String> => Reload,

    /// nickname (default: the end of the peer ID)
    #[argh(option, arg_name = "name")]
    pub nick: Option<String> => Reload,

    /// address of a bootstrap peer, to connect and reconnect to; may be repeated
    #[argh(option, short = 'b', arg_name = "multiaddr")]
    pub bootstrap: Vec<String> => Reload,

    /// STUN server, as host or host:port; may be repeated (default: the relays and bootstrap peers)
    #[argh(option, arg_name = "host:port")]
    pub stun_server: Vec<String> => Reload if STUN,

    /// relay at which to make a reservation while peers cannot dial this node; may be repeated (default: relays among
    /// the connected peers)
    #[argh(option, short = 'r', arg_name = "multiaddr")]
    pub relay: Vec<String> => Reload,

    /// address to listen on; may be repeated (default: all interfaces, a free port)
    #[argh(option, short = 'l', arg_name = "multiaddr")]
    pub listen: Vec<String>,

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

    /// DHT in which the members of a room find each other: private (only warren nodes, default), public (the DHT of
    /// IPFS) or off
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

    /// do not send or show typing marks in conversations with one peer
    #[argh(switch)]
    pub no_typing: bool,

    /// multiaddr with /p2p/PEER of your own node that holds direct messages while this one is away; see --mailbox-for
    #[argh(option, arg_name = "multiaddr")]
    pub mailbox: Option<String> => Start if MAIL,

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

    /// peer that may offer files, which wait for acceptance, as `[SIZE] from PEER [to DIR]`; PEER is a peer ID or 'room NAME';
    /// may be repeated (default: none; of any size; to `files` in the state directory)
    #[argh(option, arg_name = "rule")]
    pub allow_files: Vec<String> => Reload if TRANSFERS,

    /// the same for files that are accepted at once, as '100M from PEER to /srv/inbox'; may be repeated
    #[argh(option, arg_name = "rule")]
    pub accept_files: Vec<String> => Reload if TRANSFERS,

    /// text to send once to the first room, as soon as another member is there; may be repeated
    #[argh(option, arg_name = "text")]
    pub publish: Vec<String>,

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

    /// send bare text in StrictSign gossipsub messages, to chat with other libp2p programs
    #[argh(switch)]
    pub plain: bool,

    /// use TCP only
    #[argh(switch)]
    pub tcp_only: bool,

    /// do not use UDP: no QUIC, no STUN, no UDP hole punching; the same as --tcp-only
    #[argh(switch)]
    pub disable_udp: bool,

    /// UDP port for QUIC, STUN and hole punching (default: a free one)
    #[argh(option, arg_name = "port")]
    pub udp_port: Option<String> => Start if QUIC,

    /// use QUIC only
    #[argh(switch)]
    pub quic_only: bool => Start if QUIC,

    /// do not listen on IPv6, except at addresses given with --listen
    #[argh(switch)]
    pub no_ipv6: bool,

    /// do not use mDNS to find peers on the local network, nor to announce this node there
    #[argh(switch)]
    pub no_mdns: bool,

    /// do not request port mappings from the home router (PCP, NAT-PMP, UPnP)
    #[argh(switch)]
    pub no_portmap: bool,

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

    /// IP address and port at which to serve MQTT, as 127.0.0.1:1883 (default: none)
    #[argh(option, arg_name = "addr")]
    pub mqtt: Option<String> => Start if MQTT,

    /// private room whose subjects are the topics of MQTT
    #[argh(option, arg_name = "name")]
    pub mqtt_room: Option<String> => Start if MQTT,

    /// allow a public room for MQTT
    #[argh(switch)]
    pub mqtt_public: bool => Start if MQTT,

    /// file with the users of MQTT, from mosquitto_passwd; needed beyond loopback
    #[argh(option, arg_name = "file")]
    pub mqtt_users: Option<String> => Start if MQTT,

    /// file with more options, one per line as `room home`; the command line takes precedence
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

/// Examine the network of this machine: its addresses, its NAT and its router, and which peers it can reach directly.
#[derive(ArgsInfo, FromArgs, Clone, Debug, Default)]
#[argh(subcommand, name = "nat", help_triggers("-h", "--help", "help"))]
pub struct Nat {
    /// STUN server, as host or host:port; may be repeated
    #[argh(option, arg_name = "host:port")]
    pub stun_server: Vec<String>,

    /// relay (only relays serve STUN), as /ip4/.../udp/.../quic-v1; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub relay: Vec<String>,

    /// UDP port from which to send requests (default: a free one)
    #[argh(option, arg_name = "port")]
    pub udp_port: Option<String>,

    /// do not request a port mapping from the home router (PCP, NAT-PMP, UPnP)
    #[argh(switch)]
    pub no_portmap: bool,

    /// print JSON
    #[argh(switch)]
    pub json: bool,
}

/// Show the peer ID and the public key of an identity. A missing identity is created.
#[derive(ArgsInfo, FromArgs, Debug, Default)]
#[argh(subcommand, name = "id", help_triggers("-h", "--help", "help"))]
pub struct Id {
    /// key file; created if it is missing (default: identity.key in the state directory)
    #[argh(option, arg_name = "path")]
    pub identity: Option<String>,

    /// type of a new key: secp256k1 or ed25519 (default: secp256k1)
    #[argh(option, arg_name = "kind")]
    pub key_type: Option<String>,

    /// also write the key to this file
    #[argh(option, arg_name = "path")]
    pub identity_out: Option<String>,

    /// derive the key from a number, as anyone can; for tests only
    #[argh(option, arg_name = "n")]
    pub secret_key_seed: Option<String>,

    /// directory for persistent state (default: $XDG_STATE_HOME/warren or ~/.local/state/warren)
    #[argh(option, arg_name = "dir")]
    pub state_dir: Option<String>,

    /// print JSON
    #[argh(switch)]
    pub json: bool,

    /// print the peer ID alone
    #[argh(switch)]
    pub short: bool,
}

/// Why parsing did not return a command.
#[derive(Debug)]
pub enum Exit {
    /// Help was asked for.
    Help(String),
    /// An argument is wrong: one line that quotes it.
    Usage(String),
}

/// Parses the whole command line, without the program's name.
pub fn parse(args: &[String]) -> Result<Warren, Exit> {
    let args = split(args);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    Warren::from_args(&["warren"], &args).map_err(|exit| self::exit("warren", &args, exit))
}

/// Parses one line of a configuration file as the options of a subcommand.
pub fn parse_line<T: FromArgs>(line: &str) -> Result<T, String> {
    let line = line.trim();
    let (name, value) = match line.find(|c: char| c.is_whitespace() || c == '=') {
        // `name value`, `name=value` and `name = value`.
        Some(end) => {
            let value = line[end..].trim_start();
            (&line[..end], unquote(value.strip_prefix('=').unwrap_or(value).trim()))
        }
        None => (line, None),
    };
    let name = format!("--{}", name.trim_start_matches("--"));
    let args: Vec<&str> = std::iter::once(name.as_str()).chain(value).collect();
    T::from_args(&["warren"], &args).map_err(|exit| match self::exit("warren", &args, exit) {
        Exit::Usage(message) => message,
        Exit::Help(_) => "'help' is not an option in a file".into(),
    })
}

/// The value without the quotes around it, or without the comment behind it: a `#` between white space. `None`: there is only
/// a comment.
fn unquote(value: &str) -> Option<&str> {
    let quoted = value.chars().next().filter(|c| matches!(c, '"' | '\'')).and_then(|quote| {
        let (inside, rest) = value[1..].split_once(quote)?;
        let rest = rest.trim_start();
        (rest.is_empty() || rest.starts_with('#')).then_some(inside)
    });
    quoted.or_else(|| {
        let is_comment = |at: &usize| {
            let (before, after) = (&value[..*at], &value[at + 1..]);
            let is_edge = |text: &str, c: Option<char>| text.is_empty() || c.is_some_and(char::is_whitespace);
            is_edge(before, before.chars().next_back()) && is_edge(after, after.chars().next())
        };
        let comment = value.match_indices('#').map(|(at, _)| at).find(is_comment);
        Some(value[..comment.unwrap_or(value.len())].trim_end()).filter(|value| !value.is_empty())
    })
}

/// Brings the arguments into the form that argh supports: splits `--name=value` into `--name value` and `-vv` into `-v -v`,
/// and puts the options of `ctl` before its subcommand. `peer` is another name of `run`.
fn split(args: &[String]) -> Vec<String> {
    let mut split = Vec::with_capacity(args.len());
    let is_ctl = args.first().is_some_and(|word| word == "ctl");
    for (at, arg) in args.iter().enumerate() {
        if at == 0 && arg == "peer" {
            split.push("run".into());
            continue;
        }
        // The rest is for another program, or a text.
        let is_value = split.last().is_some_and(|option: &String| option.starts_with('-'));
        if arg == "--" || at > 0 && args[0] == "ssh" && !arg.starts_with('-') && !is_value {
            split.extend_from_slice(&args[at..]);
            break;
        }
        if is_ctl && arg == "--json" {
            split.insert(1, arg.clone());
            continue;
        }
        match (arg.split_once('='), arg.strip_prefix('-')) {
            (Some((name, value)), _) if name.starts_with("--") => split.extend([name.into(), value.into()]),
            (None, Some(vs)) if vs.len() > 1 && vs.bytes().all(|b| b == b'v') => {
                split.extend(std::iter::repeat_n("-v".into(), vs.len()));
            }
            _ => split.push(arg.clone()),
        }
    }
    split
}

const SUBCOMMANDS: [&str; 14] = [
    "run",
    "relay",
    "pub",
    "sub",
    "invite",
    "page",
    "ssh",
    "forward",
    "serve",
    "ask",
    "ctl",
    "id",
    "nat",
    "completions",
];

/// Converts argh's early exit. An error becomes one line that names the matching help.
fn exit(program: &str, args: &[&str], exit: EarlyExit) -> Exit {
    if exit.status.is_ok() {
        return Exit::Help(exit.output);
    }
    let message =
        exit.output.split('\n').map(str::trim).filter(|l| !l.is_empty()).collect::<Vec<_>>().join(" ");
    let message = message.trim_end_matches('.');
    let subcommand = args.first().filter(|word| SUBCOMMANDS.contains(word));
    let help = subcommand.map_or(format!("{program} --help"), |s| format!("{program} {s} --help"));
    let words = match subcommand {
        Some(&"run") => Run::NAMES,
        Some(&"relay") => Relay::NAMES,
        Some(_) => &[],
        None => &SUBCOMMANDS,
    };
    let meant = message.strip_prefix("Unrecognized argument: ").and_then(|word| meant(word, words));
    let meant = meant.map(|word| format!("; did you mean '{word}'?")).unwrap_or_default();
    let meant = if subcommand == Some(&"ssh") { "; options of ssh follow the peer" } else { &meant };
    Exit::Usage(format!("{message}{meant}; see '{help}'"))
}

/// The word of a list that a mistyped one resembles most, with the same dashes.
fn meant(word: &str, words: &[&str]) -> Option<String> {
    let name = word.trim_start_matches('-').replace('-', "_");
    let dashes = &word[..word.len() - word.trim_start_matches('-').len()];
    let distance = |other: &&&str| changes(&name, other);
    let best = words
        .iter()
        .min_by_key(distance)
        .filter(|best| changes(&name, best) <= name.len().div_ceil(2).min(3))?;
    Some(format!("{dashes}{}", best.replace('_', "-")))
}

/// How many letters have to be added, removed or replaced.
fn changes(from: &str, to: &str) -> usize {
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for (line, a) in from.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], line + 1);
        for (at, b) in to.bytes().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
    }
    row[to.len()]
}

#[cfg(test)]
mod tests;
