//! The options of `warren pub`, `warren sub`, `warren invite` and `warren page`, frozen as in release 0.2.
//!
//! argh turns the doc comments into help text. The `twins!` calls generate conversions to and from the
//! current (*live*) options in `app::cli`; `compat/v0_2.rs` defines that macro. The fields after a `;` were
//! added since 0.2, and get the given values.

use argh::{ArgsInfo, FromArgs};

use crate::app::cli as live;

/// Send messages to a room: the given text, or else each line of standard input that is not empty. With a subject, as
/// 'den/kitchen/temp', they are data for programs. The node that runs on this machine sends them. If there is none, this
/// command runs a node until it ends. The exit code is 4 if a member that is connected did not get all messages.
#[derive(ArgsInfo, FromArgs, Clone, Debug)]
#[argh(subcommand, name = "pub", help_triggers("-h", "--help"))]
pub struct Publish {
    /// room to send to, if its name has a slash; then all arguments are the text
    #[argh(option, arg_name = "name")]
    pub room: Option<String>,

    /// let members keep the message for as long as it is the last one of its subject; an empty one deletes it
    #[argh(switch)]
    pub retain: bool,

    /// send what is in this file as one message
    #[argh(option, arg_name = "path")]
    pub file: Option<String>,

    /// how long to wait until a peer, or another client of the same node, is in the room (default: 30)
    #[argh(option, arg_name = "seconds")]
    pub wait: Option<String>,

    /// report each line that cannot be sent, and go on with the next one
    #[argh(switch)]
    pub keep_going: bool,

    /// print the node's answers as JSON lines
    #[argh(switch)]
    pub json: bool,

    /// address of a peer to connect to; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub bootstrap: Vec<String>,

    /// run a node with the key in this file, created if it is missing, even if another one runs
    #[argh(option, arg_name = "path")]
    pub identity: Option<String>,

    /// socket of the node to use (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// name of the room, with a subject after a slash or without, and the message
    #[argh(positional)]
    pub words: Vec<String>,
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

/// Print a line that lets others into a room of the node that runs on this machine: they paste it into `warren run --room`,
/// a terminal or the web page.
#[derive(ArgsInfo, FromArgs, Clone, Debug)]
#[argh(subcommand, name = "invite", help_triggers("-h", "--help"))]
pub struct Invite {
    /// to a room that only invited peers read; it is made if there is none of that name
    #[argh(switch)]
    pub private: bool,

    /// the holder may invite and remove others, too
    #[argh(switch)]
    pub owner: bool,

    /// the holder's node keeps what is said for those that are away, and cannot read it
    #[argh(switch)]
    pub keeper: bool,

    /// end all earlier invitations to the room instead; with --keeper, have no node keep it any more
    #[argh(switch)]
    pub revoke: bool,

    /// socket of the node (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// name of the room (default: the node's first one)
    #[argh(positional)]
    pub room: Option<String>,
}

/// Print an HTML file with which a browser joins a room of the node that runs on this machine.
#[derive(ArgsInfo, FromArgs, Clone, Debug)]
#[argh(subcommand, name = "page", help_triggers("-h", "--help"))]
pub struct Page {
    /// to a room that only invited peers read; it is made if there is none of that name
    #[argh(switch)]
    pub private: bool,

    /// socket of the node (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// name of the room (default: the node's first one)
    #[argh(positional)]
    pub room: Option<String>,
}

twins! {
    struct Publish, live::Publish {
        room, retain, file, wait, keep_going, json, bootstrap, identity, control, words;
        escape: false, queue: false, no_public_rooms: false, public: false, mainline: false, mainline_node: Vec::new(), state_dir: None
    }
}

twins! {
    struct Invite, live::Invite { private, owner, keeper, revoke, control, room; ..Default::default() }
}

twins! {
    struct Page, live::Page { private, control, room; state_dir: None }
}

twins! {
    struct Subscribe, live::Subscribe {
        room, count, timeout, since, last, names, raw, json, bootstrap, identity, control, words;
        cursor: None, late: false, no_public_rooms: false, public: false, escape: false, mainline: false, mainline_node: Vec::new(), state_dir: None
    }
}
