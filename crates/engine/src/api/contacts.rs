//! The commands and answers about contacts and permissions.
//!
//! A permission's holder is the peer or the private room that has it.

use std::time::Duration;

use warren_model::{Nick, Permission, grantee::Grantee, naming::Naming};

/// A command about contacts or permissions. Each string is the name of a contact or a device, a peer ID, or
/// `room NAME`. The answer is [`Answer::Holders`](super::Answer::Holders).
#[derive(Clone, Debug)]
pub enum ContactCommand {
    /// List the contacts.
    List,
    /// Give a contact a new name.
    Rename(String, Nick),
    /// Remove a contact and its stored permissions.
    Remove(String),
    /// List the permissions of one holder, or of all.
    Permissions(Option<String>),
    /// Grant and store these permissions. With a duration, they expire.
    Allow(String, Vec<Permission>, Option<Duration>),
    /// Revoke these stored permissions, or all if the list is empty.
    Disallow(String, Vec<Permission>),
}

/// A contact, another peer or a private room, with its permissions at this node.
#[derive(Clone, Debug)]
pub struct Holder {
    /// The peer or the room that this entry describes.
    pub grantee: Grantee,
    /// The holder's name as a contact.
    pub name: Option<Nick>,
    /// The holder's name in the roster of a private room.
    pub device: Option<Nick>,
    /// The holder's name as `GROUP/NAME`, if it is a leaf of this node: a device that takes part in a room
    /// through this node instead of being a member.
    pub leaf: Option<String>,
    pub is_connected: bool,
    /// Whether `warren remove` has shut the holder out, so that none of its permissions applies.
    pub is_removed: bool,
    /// The stored permissions that currently apply.
    pub permissions: Vec<String>,
    /// The stored permissions that are tied to the holder's roster name, whether they currently apply or not.
    pub by_name: Vec<String>,
    /// The stored permissions that expire, each with the time that it has left.
    pub expiring: Vec<(Permission, Duration)>,
    /// The permissions that have expired.
    pub expired: Vec<String>,
    /// The roster names to which the name in the command resolved.
    pub namings: Vec<Naming>,
    /// The permissions from the command line and the configuration file.
    pub configured: Vec<String>,
    /// A warning about one of the permissions.
    pub warning: Option<String>,
}
