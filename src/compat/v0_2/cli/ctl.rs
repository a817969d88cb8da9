//! The options and subcommands of `warren ctl`, frozen as in release 0.2.
//!
//! argh turns the doc comments into help text. `compat::v0_2::ctl::run` executes a parsed command.

use argh::{ArgsInfo, FromArgs};

/// Query or control a running node through its control socket.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "ctl", help_triggers("-h", "--help", "help"))]
pub struct Ctl {
    /// the node's socket (default: $WARREN_CONTROL, or the first existing file `control` in $RUNTIME_DIRECTORY,
    /// $XDG_RUNTIME_DIR/warren, ~/.local/state/warren, /run/warren and /var/run/warren)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// print the node's JSON lines
    #[argh(switch)]
    pub json: bool,

    /// peer ID or nickname of another node to ask, which names this one with --operator
    #[argh(option, arg_name = "peer")]
    pub peer: Option<String>,

    /// ask all nodes of the fleet, and name those that do not answer
    #[argh(switch)]
    pub all: bool,

    /// how long to wait for an answer (default: 30; with --all 2.5)
    #[argh(option, arg_name = "seconds")]
    pub timeout: Option<String>,

    #[argh(subcommand)]
    pub command: CtlCommand,
}

/// A command for the node.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand)]
pub enum CtlCommand {
    Overview(Overview),
    Status(Status),
    Peers(Peers),
    Rooms(Rooms),
    History(History),
    Send(Send),
    Listen(Listen),
    Msg(Msg),
    Inbox(Inbox),
    SendFile(SendFile),
    Files(Files),
    Join(Join),
    Leave(Leave),
    Remove(Remove),
    Connect(Connect),
    Disconnect(Disconnect),
    Mute(Mute),
    Nick(Nick),
    Nat(NatNow),
    Reload(Reload),
    Quit(Quit),
}

/// Show all that status, rooms, peers and nat show, in this order.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "overview", help_triggers("-h", "--help"))]
pub struct Overview {}

/// Show the node's peer ID, addresses, rooms and counters, what does not work, and what to do.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "status", help_triggers("-h", "--help"))]
pub struct Status {}

/// List the connected peers.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "peers", help_triggers("-h", "--help"))]
pub struct Peers {}

/// List the rooms and their members.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "rooms", help_triggers("-h", "--help"))]
pub struct Rooms {}

/// List what was said in a room lately, also while this node was away.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "history", help_triggers("-h", "--help"))]
pub struct History {
    /// how many messages, the latest ones (default: 50)
    #[argh(option, arg_name = "n")]
    pub count: Option<String>,

    /// name of the room (default: the node's first one)
    #[argh(positional)]
    pub room: Option<String>,
}

/// Send a message: the given words, or else each line of standard input that is not empty.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "send", help_triggers("-h", "--help"))]
pub struct Send {
    /// room to send to (default: the node's first one)
    #[argh(option, arg_name = "name")]
    pub room: Option<String>,

    /// the message
    #[argh(positional)]
    pub text: Vec<String>,
}

/// Print received messages, one per line, until interrupted or the node ends. At a terminal with room and author,
/// otherwise the texts alone.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "listen", help_triggers("-h", "--help"))]
pub struct Listen {
    /// room whose messages to print; may be repeated (default: all that the node is in)
    #[argh(option, arg_name = "name")]
    pub room: Vec<String>,

    /// print room and author even if the output is not a terminal
    #[argh(switch)]
    pub names: bool,

    /// print what other clients of this node send, too
    #[argh(switch)]
    pub own: bool,
}

/// Send a message to one peer. The node keeps it until that peer has it.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "msg", help_triggers("-h", "--help"))]
pub struct Msg {
    /// fail unless the peer or its mailbox has the message within this time
    #[argh(option, arg_name = "seconds")]
    pub wait: Option<String>,

    /// peer ID or nickname of the peer
    #[argh(positional)]
    pub peer: String,

    /// the message
    #[argh(positional)]
    pub text: Vec<String>,
}

/// List the messages from and to single peers. They count as read afterwards.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "inbox", help_triggers("-h", "--help"))]
pub struct Inbox {
    /// peer ID or nickname of the peer (default: all)
    #[argh(positional)]
    pub peer: Option<String>,
}

/// Send a file to one peer, and wait until it has arrived. The node goes on if this command is interrupted.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "send-file", help_triggers("-h", "--help"))]
pub struct SendFile {
    /// give the node a copy, if it cannot read the file or the file will change
    #[argh(switch)]
    pub copy: bool,

    /// do not wait
    #[argh(switch)]
    pub no_wait: bool,

    /// peer ID or nickname of the peer
    #[argh(positional)]
    pub peer: String,

    /// path of the file
    #[argh(positional)]
    pub file: String,
}

/// List the files that are offered, sent and received.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "files", help_triggers("-h", "--help"))]
pub struct Files {
    /// accept the file with this number
    #[argh(option, arg_name = "n")]
    pub accept: Option<String>,

    /// decline the file with this number, or end its transfer
    #[argh(option, arg_name = "n")]
    pub cancel: Option<String>,
}

/// Join a room.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "join", help_triggers("-h", "--help"))]
pub struct Join {
    /// name of the room, or an invitation
    #[argh(positional)]
    pub room: String,
}

/// Remove a member of a private room of which this node is an owner: it gets a new key.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "remove", help_triggers("-h", "--help"))]
pub struct Remove {
    /// room (default: the node's first one)
    #[argh(option, arg_name = "name")]
    pub room: Option<String>,

    /// peer ID or name of the member
    #[argh(positional)]
    pub peer: String,
}

/// Leave a room.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "leave", help_triggers("-h", "--help"))]
pub struct Leave {
    /// name of the room
    #[argh(positional)]
    pub room: String,
}

/// Dial an address once.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "connect", help_triggers("-h", "--help"))]
pub struct Connect {
    /// multiaddr of a peer
    #[argh(positional)]
    pub addr: String,
}

/// Close all connections to a peer.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "disconnect", help_triggers("-h", "--help"))]
pub struct Disconnect {
    /// peer ID of the peer
    #[argh(positional)]
    pub peer: String,
}

/// Do not show the messages of a peer any more, also after a restart; without a peer, list those that are muted.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "mute", help_triggers("-h", "--help"))]
pub struct Mute {
    /// show them again
    #[argh(switch)]
    pub undo: bool,

    /// peer ID or nickname of the peer
    #[argh(positional)]
    pub peer: Option<String>,
}

/// Change the nickname.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "nick", help_triggers("-h", "--help"))]
pub struct Nick {
    /// the new nickname
    #[argh(positional)]
    pub nick: String,
}

/// Show the type of the node's NAT, and whether peers can dial the node.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "nat", help_triggers("-h", "--help"))]
pub struct NatNow {}

/// Read the configuration file again, as SIGHUP does.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "reload", help_triggers("-h", "--help"))]
pub struct Reload {}

/// Stop the node.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "quit", help_triggers("-h", "--help"))]
pub struct Quit {}
