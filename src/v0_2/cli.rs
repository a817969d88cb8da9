//! The command line of 0.2.

use argh::{ArgsInfo, CommandInfo, CommandInfoWithArgs, EarlyExit, FromArgs, SubCommand};

use crate::cli::{
    Ask, Client, Completions, Ctl, Exit, Forward, Id, Invite, Mode, Nat, Needs, NotBuilt, Page, Publish,
    Serve, Ssh, current, parse_as,
};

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
    Run(NodeCommand::<false>),
    Relay(NodeCommand::<true>),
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

/// The options of `warren run` or `warren relay`.
#[derive(Debug)]
pub struct NodeCommand<const IS_RELAY: bool>(pub Box<NodeOptions>);

/// The options of a node, as they were given. `warren run --help` and `warren relay --help` describe them.
#[derive(Clone, Debug, Default)]
pub struct NodeOptions {
    pub mode: Mode,
    pub port: Option<String>,
    pub room: Vec<String>,
    pub nick: Option<String>,
    pub bootstrap: Vec<String>,
    pub web: Option<String>,
    pub no_stdin: bool,
    pub state_dir: Option<String>,
    pub config: Option<String>,
    pub check: bool,
    pub max_reservations: Option<String>,
    pub max_circuits: Option<String>,
    pub max_circuits_per_peer: Option<String>,
    pub circuit_minutes: Option<String>,
    pub circuit_mib: Option<String>,
    pub network_mib: Option<String>,
    pub room_file: Option<String>,
    pub keep: Option<String>,
    pub keep_bytes: Option<String>,
    pub history: Option<String>,
    pub mailbox: Option<String>,
    pub mailbox_for: Vec<String>,
    pub no_typing: bool,
    pub plain: bool,
    pub allow: Vec<String>,
    pub deny: Vec<String>,
    pub author_rate: Option<String>,
    pub allow_files: Vec<String>,
    pub accept_files: Vec<String>,
    pub allow_forward: Vec<String>,
    pub operator: Vec<String>,
    pub allow_origin: Vec<String>,
    pub json: bool,
    pub publish: Vec<String>,
    pub control: Option<String>,
    pub metrics: Option<String>,
    pub fleet: Vec<String>,
    pub mqtt: Option<String>,
    pub mqtt_room: Option<String>,
    pub mqtt_users: Option<String>,
    pub mqtt_public: bool,
    pub relay: Vec<String>,
    pub stun_server: Vec<String>,
    pub external: Vec<String>,
    pub lan: Vec<String>,
    pub dht: Option<String>,
    pub no_mdns: bool,
    pub no_discovery: bool,
    pub no_portmap: bool,
    pub listen: Vec<String>,
    pub udp_port: Option<String>,
    pub tcp_only: bool,
    pub disable_udp: bool,
    pub quic_only: bool,
    pub no_ipv6: bool,
    pub ipv6: bool,
    pub identity: Option<String>,
    pub identity_out: Option<String>,
    pub secret_key_seed: Option<String>,
    pub log_format: Option<String>,
    pub verbose: u8,
}

/// Print the messages of a room, one per line, until interrupted: the texts for people, or the data of some subjects, as
/// 'den/+/temp' or 'den/#'. The node that runs on this machine receives them. If there is none, this command is a node for as
/// long as it takes.
#[derive(ArgsInfo, FromArgs, Clone, Debug)]
#[argh(subcommand, name = "sub", help_triggers("-h", "--help"))]
pub struct Subscribe {
    /// room whose messages to print, if its name has a slash
    #[argh(option, arg_name = "name")]
    pub room: Option<String>,

    /// end after so many messages
    #[argh(option, short = 'n', arg_name = "count")]
    pub count: Option<String>,

    /// end after this time; the exit code is 1 if fewer messages than --count came
    #[argh(option, arg_name = "seconds")]
    pub timeout: Option<String>,

    /// begin with what was said since then, as 2h, 3d or 30m ago
    #[argh(option, arg_name = "time")]
    pub since: Option<String>,

    /// begin with the last message of each subject, if it was sent with --retain
    #[argh(switch)]
    pub last: bool,

    /// print room and author even if the output is not a terminal
    #[argh(switch)]
    pub names: bool,

    /// print only what was sent, byte for byte, without line ends
    #[argh(switch)]
    pub raw: bool,

    /// print JSON lines, with the texts as their authors wrote them
    #[argh(switch)]
    pub json: bool,

    /// address of a peer to connect to; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub bootstrap: Vec<String>,

    /// be a node with the key in this file, created if it is missing, although another one runs
    #[argh(option, arg_name = "path")]
    pub identity: Option<String>,

    /// socket of the node to use (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// name of the room, with subjects after a slash or without
    #[argh(positional)]
    pub words: Vec<String>,
}

/// Parses the whole command line, without the program's name.
pub fn parse(args: &[String]) -> Result<Warren, Exit> {
    parse_as(args)
}

/// Parses one line of a configuration file as the options of a subcommand.
pub fn parse_line(mode: Mode, line: &str) -> Result<Box<NodeOptions>, String> {
    without_loss(&*current::parse_line(mode, line)?)
}

impl NodeOptions {
    /// No option is given.
    pub fn new(mode: Mode) -> Self {
        Self { mode, ..Self::default() }
    }

    /// Puts `later` options over these. The values of an option that may be repeated add up.
    pub fn merge(&mut self, later: &Self) {
        let mut all = self.to_current();
        all.merge(&later.to_current());
        *self = all.into();
    }

    /// Returns the names of the options that differ from `before`, and need this to have an effect.
    pub fn differences(&self, before: &Self, needs: Needs) -> Vec<String> {
        self.to_current().differences(&before.to_current(), needs)
    }

    /// Refuses the first given option that this build cannot serve.
    pub fn check_built(&self) -> Result<(), NotBuilt> {
        self.to_current().check_built()
    }

    fn to_current(&self) -> current::NodeOptions {
        self.clone().into()
    }
}

impl<const IS_RELAY: bool> SubCommand for NodeCommand<IS_RELAY> {
    const COMMAND: &'static CommandInfo = current::NodeCommand::<IS_RELAY>::COMMAND;
}

impl<const IS_RELAY: bool> FromArgs for NodeCommand<IS_RELAY> {
    fn from_args(name: &[&str], args: &[&str]) -> Result<Self, EarlyExit> {
        let current::NodeCommand::<IS_RELAY>(options) = FromArgs::from_args(name, args)?;
        Ok(Self(without_loss(&options)?))
    }
}

impl<const IS_RELAY: bool> ArgsInfo for NodeCommand<IS_RELAY> {
    fn get_args_info() -> CommandInfoWithArgs {
        current::NodeCommand::<IS_RELAY>::get_args_info()
    }
}

/// Refuses a later option as 0.2 did. To drop it would leave the user in the belief that it has an effect.
fn without_loss(given: &current::NodeOptions) -> Result<Box<NodeOptions>, String> {
    let options = NodeOptions::from(given.clone());
    let lost = [Needs::Start, Needs::Reload].map(|needs| given.differences(&options.to_current(), needs));
    match lost.concat().first() {
        Some(name) => Err(format!("Unrecognized argument: --{name}")),
        None => Ok(Box::new(options)),
    }
}

twins! {
    struct Subscribe, current::Subscribe {
        room, count, timeout, since, last, names, raw, json, bootstrap, identity, control, words;
        cursor: None
    }
}

twins! {
    struct NodeOptions, current::NodeOptions {
        mode, port, room, nick, bootstrap, web, no_stdin, state_dir, config, check, max_reservations,
        max_circuits, max_circuits_per_peer, circuit_minutes, circuit_mib, network_mib, room_file, keep,
        keep_bytes, history, mailbox, mailbox_for, no_typing, plain, allow, deny, author_rate, allow_files,
        accept_files, allow_forward, operator, allow_origin, json, publish, control, metrics, fleet, mqtt,
        mqtt_room, mqtt_users, mqtt_public, relay, stun_server, external, lan, dht, no_mdns, no_discovery,
        no_portmap, listen, udp_port, tcp_only, disable_udp, quic_only, no_ipv6, ipv6, identity,
        identity_out, secret_key_seed, log_format, verbose;
        ..Self::default()
    }
}
