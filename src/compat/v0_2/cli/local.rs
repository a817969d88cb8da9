//! The options of `warren nat`, `warren id` and `warren completions`, frozen as in release 0.2.
//!
//! argh turns the doc comments into help text. The `twins!` calls generate conversions to and from the
//! current (*live*) options in `app::cli`; `compat/v0_2.rs` defines that macro. The fields after a `;` were
//! added since 0.2, and get the given values.

use argh::{ArgsInfo, FromArgs};

use crate::app::cli::{self as live, NoCompletions};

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

/// Print the completions for a shell: `source <(warren completions bash)` makes them work in this one.
#[derive(ArgsInfo, FromArgs, Clone, Debug)]
#[argh(subcommand, name = "completions", help_triggers("-h", "--help", "help"))]
pub struct Completions {
    /// bash, zsh or fish
    #[argh(positional)]
    pub shell: String,
}

impl Completions {
    /// Returns the completion script for the shell.
    ///
    /// # Errors
    /// There is no script for this shell.
    pub fn script(&self) -> Result<&'static str, NoCompletions> {
        live::Completions::from(self.clone()).script()
    }
}

twins! {
    struct Nat, live::Nat { stun_server, relay, udp_port, no_portmap, json; state_dir: None }
}

twins! {
    struct Id, live::Id { identity, key_type, identity_out, secret_key_seed, state_dir, json, short }
}

twins! {
    struct Completions, live::Completions { shell }
}
