//! The command line as the program uses it. Its subcommands and the options of a node may grow, because no other crate
//! sees them. They hide their namesakes of 0.2 among the other items of [`cli`](super), which this module has, too.

use argh::{ArgsInfo, FromArgs};

pub(crate) use super::{node::NodeCommand, pubsub::Subscribe, table::NodeOptions, *};

/// Rooms between machines behind home routers, without a server.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(
    help_triggers("-h", "--help", "help"),
    example = "warren run --room demo                       (prints addresses)\nwarren run --room demo --bootstrap ADDRESS   (on another machine)"
)]
pub(crate) struct Warren {
    /// print the version and exit
    #[argh(switch)]
    pub(crate) version: bool,

    #[argh(subcommand)]
    pub(crate) command: Option<Subcommand>,
}

/// The subcommands.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand)]
// argh uses these types in expressions, where they need the `::` that rustfmt removes.
#[rustfmt::skip]
pub(crate) enum Subcommand {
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

/// Parses one line of a configuration file as the options of a subcommand.
pub(crate) fn parse_line(mode: Mode, line: &str) -> Result<Box<NodeOptions>, String> {
    let line = line.trim();
    let (name, value) = match line.find(|c: char| c.is_whitespace() || c == '=') {
        // `name value`, `name=value` and `name = value`.
        Some(end) => {
            let (name, value) = (&line[..end], line[end..].trim_start());
            // A comment cannot stand in place of a value, so this is the text that 0.1 took it for. In place of a path
            // or an address it is more likely a gap, and remains an error.
            let is_text = matches!(name.trim_start_matches('-'), "nick" | "publish" | "room");
            let text = Some(value).filter(|value| is_text && value.starts_with('#'));
            (name, unquote(value.strip_prefix('=').unwrap_or(value).trim()).or(text))
        }
        None => (line, None),
    };
    let name = format!("--{}", name.trim_start_matches("--"));
    let args: Vec<&str> = std::iter::once(name.as_str()).chain(value).collect();
    let subcommand = if mode == Mode::Relay { "relay" } else { "run" };
    node::parse(mode, &args).map_err(|early| match exit("warren", &[subcommand], early) {
        Exit::Usage(message) => message,
        Exit::Help(_) => "'help' is not an option in a file".into(),
    })
}
