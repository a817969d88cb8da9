//! The errors for options that cannot be used, with the messages that the user sees.

use std::{fmt, net::SocketAddr, path::PathBuf};

use libp2p::PeerId;
use warren_model::{Invitation, InvitationError, NameError, limits, spelling};
use warren_net::internal::{scope::PrefixError, server_name::NameError as ServerNameError};

/// An option that cannot be used. Each message quotes the value and says what to do.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The value cannot be parsed as an address.
    #[error("--{option} {0}", AddressError::new(value, why))]
    Address { option: &'static str, value: String, why: String },
    /// The value is an address, but does not suit the option.
    #[error("--{option} '{value}' cannot be used ({why}); write it like {}", example_of(option))]
    Unusable { option: &'static str, value: String, why: &'static str },
    /// A nickname or the name of a room is invalid.
    #[error("{0}")]
    Name(#[from] NameError),
    #[error("{0}")]
    Invitation(#[from] InvitationError),
    #[error("--{option} '{value}' is not a whole number from {least} to {most}")]
    Number { option: &'static str, value: String, least: u64, most: u64 },
    #[error("{0}")]
    NotBuilt(#[from] NotBuilt),
    #[error("--stun-server {0}")]
    Stun(#[from] ServerNameError),
    #[error("--lan {0}")]
    Lan(#[from] PrefixError),
    #[error("--dht '{value}' is not known; use {known}")]
    Dht { value: String, known: &'static str },
    #[error(
        "--{option} '{value}' is not a port, or an IP address and a port; write it like {example} or 127.0.0.1:{example}"
    )]
    Socket { option: &'static str, value: String, example: u16 },
    #[error("--web and --metrics cannot both be at '{0}'; give one of them another port")]
    OneAddress(SocketAddr),
    /// The options of the MQTT server cannot be used. The text is the whole message.
    #[error("{0}")]
    Mqtt(String),
    #[error("--key-type '{0}' is not known; use secp256k1 or ed25519")]
    KeyType(String),
    #[error("--{option} '{value}' is not a peer ID; write it like 16Uiu2HAm..., as 'warren id' prints it")]
    Peer { option: &'static str, value: String },
    #[error("--allow and --deny both name '{0}'; leave one of them out")]
    AllowedAndDenied(PeerId),
    /// The general variant for any option, not only for grants of permissions. `why` continues the sentence.
    #[error("--{option} {why}")]
    Grant { option: &'static str, why: String },
    #[error("--{0} and --{1} cannot be used together; give one of them")]
    Conflict(&'static str, &'static str),
    #[error("--{option} was given more than {most} times; leave some out")]
    TooMany { option: &'static str, most: usize },
    #[error("cannot read the rooms in '{}': {why}", .file.display())]
    RoomFile { file: PathBuf, why: String },
    #[error("--publish with {0} bytes is too long; at most {most} fit in a message", most = limits::TEXT_BYTES)]
    PublishTooLong(usize),
    #[error("--{0} '' is empty; leave it out or give it a value")]
    Empty(&'static str),
    #[error(
        "--{option} '{value}' is not a rule; write it like '100M from PEER to /srv/inbox', with a peer ID or 'room NAME'; size and directory may be left out{}",
        spelling::ambiguity(value)
    )]
    FileRule { option: &'static str, value: String },
    #[error("--keep '{0}' is not a time, as 72h, 3d or 30m, and not forever or off{more}", more = spelling::ambiguity_of_time(.0))]
    Keep(String),
    #[error("--keep-bytes '{0}' is not a size up to 256M, as 4M or 512K{more}", more = spelling::ambiguity(.0))]
    KeepBytes(String),
    #[error("--keep-disk '{0}' is not a size from 1M, as 500M or 20G{more}", more = spelling::ambiguity(.0))]
    KeepDisk(String),
    #[error("--log-format '{0}' is not known; use full, timed, plain or journal")]
    LogFormat(String),
    #[error("there is no configuration file to read: this node was started without --config")]
    NoFile,
    /// A reload cannot read the configuration again, for example because it came from a pipe.
    #[error("the configuration '{}' is not a regular file, so it cannot be read again", .0.display())]
    Unrepeatable(PathBuf),
    #[error("cannot read the configuration file '{file}': {why}")]
    File { file: PathBuf, why: String },
    /// A line of the configuration file is invalid.
    #[error("'{file}' line {line}: {why}")]
    Line { file: PathBuf, line: usize, why: String },
}

/// An option that this build does not support.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("--{option} cannot be used: this warren was built without {noun}; leave it out")]
pub struct NotBuilt {
    /// The name of the option, with its value if it has one.
    pub option: String,
    /// The missing feature, as the message calls it.
    pub noun: &'static str,
}

impl NotBuilt {
    /// Creates the error. `value` is empty for a switch.
    pub fn new(name: &str, value: &str, noun: &'static str) -> Self {
        NotBuilt { option: if value.is_empty() { name.into() } else { format!("{name} '{value}'") }, noun }
    }
}

/// Why a word is not an address.
#[derive(Debug)]
pub struct AddressError {
    value: String,
    why: String,
}

impl AddressError {
    pub fn new(value: &str, why: &impl ToString) -> Self {
        AddressError { value: value.into(), why: why.to_string() }
    }
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { value, why } = self;
        if Invitation::is_meant(value) {
            return f.write_str("an invitation is for --room or /join, not for an address");
        }
        let mut ids = value.split("/p2p/").skip(1).filter_map(|rest| rest.split('/').next());
        let advice = if ids.any(|id| id.parse::<PeerId>().is_err()) {
            "after /p2p/ comes the whole peer ID, as 'warren id' prints it"
        } else {
            "write it like /ip4/192.0.2.1/tcp/4001 or HOST:PORT"
        };
        write!(f, "'{}' is not a multiaddr ({why}); {advice}", spelling::shortened(value))
    }
}

/// Returns an example of an address that the option accepts.
fn example_of(option: &str) -> &'static str {
    match option {
        "relay" | "mailbox" => "/ip4/192.0.2.1/tcp/4001/p2p/PEER",
        _ => "/ip4/192.0.2.1/tcp/4001",
    }
}
