//! The options of `warren forward`, `warren ssh`, `warren serve` and `warren ask`, frozen as in release 0.2.
//!
//! argh turns the doc comments into help text. The conversions at the end lead to the live options in `app::cli`.

use argh::{ArgsInfo, FromArgs};

use crate::app::cli as live;

/// Forward a local port to a port of a peer, as 'warren forward 2222 PEER:22', until interrupted. That peer needs
/// 'allow-forward 22 from' this node's peer ID. If no node runs on this machine, this command runs one.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "forward", help_triggers("-h", "--help"))]
pub struct Forward {
    /// forward standard input and output instead of a local port, as the ProxyCommand of ssh, scp, rsync or git
    #[argh(switch)]
    pub stdio: bool,

    /// address of a peer to connect to; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub bootstrap: Vec<String>,

    /// the node's socket (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// the local port, then PEER:PORT; a port is like 22, 53/udp or 192.168.1.9:80, and on loopback unless it has an address
    #[argh(positional)]
    pub ports: Vec<String>,
}

/// Log in to a peer with OpenSSH, which knows its host key by its peer ID. That peer needs 'allow-forward 22 from' this
/// node's peer ID. If no node runs on this machine, this command runs one.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "ssh", help_triggers("-h", "--help"))]
pub struct Ssh {
    /// address of a peer to connect to; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub bootstrap: Vec<String>,

    /// the node's socket (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// PEER or USER@PEER, then options and a command for ssh
    #[argh(positional, greedy)]
    pub peer: Vec<String>,
}

/// Answer requests of peers, as 'warren serve uptime --from PEER -- uptime', until interrupted. The command reads the request
/// from standard input and prints the response; $WARREN_PEER is the peer that asks.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "serve", help_triggers("-h", "--help"))]
pub struct Serve {
    /// peer ID of a peer that may ask, or 'room NAME' for the members of a private room; may be repeated
    #[argh(option, arg_name = "peer")]
    pub from: Vec<String>,

    /// commands that run at once; further requests wait (default: 16)
    #[argh(option, arg_name = "n")]
    pub jobs: Option<String>,

    /// time after which a command is killed (default: 30)
    #[argh(option, arg_name = "seconds")]
    pub timeout: Option<String>,

    /// the node's socket (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// name of the service
    #[argh(positional)]
    pub name: String,

    /// the command and its arguments
    #[argh(positional)]
    pub command: Vec<String>,
}

/// Send a request to what a peer serves, and print the response. The request is standard input, unless that is a terminal.
/// If no node runs on this machine, this command runs one.
#[derive(ArgsInfo, FromArgs, Debug)]
#[argh(subcommand, name = "ask", help_triggers("-h", "--help"))]
pub struct Ask {
    /// how long to wait for the response (default: 60)
    #[argh(option, arg_name = "seconds")]
    pub timeout: Option<String>,

    /// address of a peer to connect to; may be repeated
    #[argh(option, arg_name = "multiaddr")]
    pub bootstrap: Vec<String>,

    /// the node's socket (default: as for `warren ctl`)
    #[argh(option, arg_name = "path")]
    pub control: Option<String>,

    /// peer ID or nickname of the peer
    #[argh(positional)]
    pub peer: String,

    /// name of the service
    #[argh(positional)]
    pub name: String,
}

twins! {
    struct Forward, live::Forward { stdio, bootstrap, control, ports; ..Default::default() }
}

twins! {
    struct Ssh, live::Ssh { bootstrap, control, peer; ..Default::default() }
}

twins! {
    struct Serve, live::Serve { from, jobs, timeout, control, name, command; state_dir: None }
}

impl From<Ask> for live::Ask {
    fn from(Ask { timeout, bootstrap, control, peer, name }: Ask) -> Self {
        live::Ask {
            timeout,
            json: false,
            state_dir: None,
            bootstrap,
            control,
            peer,
            name: Some(name),
            all: false,
            mainline: false,
            mainline_node: Vec::new(),
        }
    }
}
