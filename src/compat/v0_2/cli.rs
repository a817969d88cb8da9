//! The command line of release 0.2, exported as `warren::cli`.
//!
//! 0.2 published its argh types, so they are frozen here and in the submodules. The program parses its arguments with
//! `app::cli`, which is imported as `live`. argh turns the doc comments of these types into help text.
//! The `twins!` call at the end generates the conversions between frozen and live options; `compat/v0_2.rs`
//! explains its syntax.

mod client;
mod ctl;
mod local;
mod pubsub;
mod tunnels;

use argh::{ArgsInfo, CommandInfo, CommandInfoWithArgs, EarlyExit, FromArgs, SubCommand, SubCommands};

pub use self::{
    client::Client,
    ctl::{
        Ctl, CtlCommand, Files as CtlFiles, Inbox as CtlInbox, Listen as CtlListen, Msg as CtlMsg,
        Send as CtlSend, SendFile as CtlSendFile,
    },
    local::{Completions, Id, Nat},
    pubsub::{Invite, Page, Publish, Subscribe},
    tunnels::{Ask, Forward, Serve, Ssh},
};
use crate::{
    app::cli::{self as live, Exit, Mode, Needs},
    engine::settings::error::NotBuilt,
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

/// The options of a node, as they were given. `warren run --help-all` and `warren relay --help-all` describe them.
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

/// Parses the whole command line, without the program's name.
pub fn parse(args: &[String]) -> Result<Warren, Exit> {
    let mut args = live::split(args);
    if args.first().is_some_and(|word| word == "ctl") {
        // argh takes the options of `ctl` only before its subcommand, so move `--json` to the front. The sort
        // is stable, and leaves the other words in their order.
        let end = args.iter().position(|word| word == "--").unwrap_or(args.len());
        args[1..end].sort_by_key(|word| word != "--json");
    }
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    Warren::from_args(&["warren"], &args).map_err(|exit| {
        if exit.status.is_ok() {
            return Exit::Help(exit.output);
        }
        let lines: Vec<&str> = exit.output.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let is_known = |word: &&&str| Subcommand::COMMANDS.iter().any(|command| command.name == **word);
        let subcommand = args.first().filter(is_known).map(|word| format!(" {word}")).unwrap_or_default();
        Exit::Usage(format!("{}; see 'warren{subcommand} --help'", lines.join(" ").trim_end_matches('.')))
    })
}

/// Parses one line of a configuration file as the options of a subcommand.
pub fn parse_line(mode: Mode, line: &str) -> Result<Box<NodeOptions>, String> {
    without_loss(&*live::parse_line(mode, line)?)
}

impl NodeOptions {
    /// Returns the options of an empty command line.
    pub fn new(mode: Mode) -> Self {
        Self { mode, ..Self::default() }
    }

    /// Overrides these options with `later` ones. The values of a repeatable option are appended.
    pub fn merge(&mut self, later: &Self) {
        let mut all = self.to_live();
        all.merge(&later.to_live());
        *self = all.into();
    }

    /// Returns the names of the options that differ from `before`, among those that take effect by `needs`: a restart
    /// or a reload.
    pub fn differences(&self, before: &Self, needs: Needs) -> Vec<String> {
        self.to_live().differences(&before.to_live(), needs)
    }

    /// Returns an error for the first given option whose feature is missing from this build.
    pub fn check_built(&self) -> Result<(), NotBuilt> {
        self.to_live().check_built()
    }

    fn to_live(&self) -> live::NodeOptions {
        self.clone().into()
    }
}

impl<const IS_RELAY: bool> NodeCommand<IS_RELAY> {
    /// The live parser's description of `warren run` or `warren relay`.
    const GRAMMAR: live::Grammar = live::node_grammar(if IS_RELAY { Mode::Relay } else { Mode::Run });
}

impl<const IS_RELAY: bool> SubCommand for NodeCommand<IS_RELAY> {
    const COMMAND: &'static CommandInfo =
        &CommandInfo { name: Self::GRAMMAR.name, short: &'\0', description: Self::GRAMMAR.about };
}

impl<const IS_RELAY: bool> FromArgs for NodeCommand<IS_RELAY> {
    fn from_args(_: &[&str], args: &[&str]) -> Result<Self, EarlyExit> {
        match live::NodeOptions::parse(Self::GRAMMAR.mode, args) {
            Ok(options) => Ok(Self(without_loss(&options)?)),
            Err(Exit::Help(output)) => Err(EarlyExit { output, status: Ok(()) }),
            Err(Exit::Usage(mut output)) => {
                // Remove the trailing "; see 'warren ... --help'". The caller knows which program's help to
                // name.
                output.truncate(output.rfind("; see 'warren").unwrap_or(output.len()));
                Err(output.into())
            }
        }
    }
}

impl<const IS_RELAY: bool> ArgsInfo for NodeCommand<IS_RELAY> {
    fn get_args_info() -> CommandInfoWithArgs {
        Self::GRAMMAR.info()
    }
}

/// Converts live options to frozen ones, and rejects an option that was added after 0.2, as 0.2 did. Dropping it silently
/// would let the user believe that it has an effect.
fn without_loss(given: &live::NodeOptions) -> Result<Box<NodeOptions>, String> {
    let options = NodeOptions::from(given.clone());
    let lost = [Needs::Start, Needs::Reload].map(|needs| given.differences(&options.to_live(), needs));
    match lost.concat().first() {
        Some(name) => Err(format!("Unrecognized argument: --{name}")),
        None => Ok(Box::new(options)),
    }
}

twins! {
    struct NodeOptions, live::NodeOptions {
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
