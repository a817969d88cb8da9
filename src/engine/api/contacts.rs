//! Contacts and rights, as frontends see them.

use crate::{
    base::model::Nick,
    engine::settings::{Grantee, contacts::Right, naming::Naming},
};

/// A command about contacts or rights. Each string is the name of a contact or a device, a peer ID, or `room NAME`. The answer is
/// [`Answer::Holders`](super::Answer::Holders).
#[derive(Clone, Debug)]
pub(crate) enum ContactCommand {
    /// List the contacts.
    List,
    Rename(String, Nick),
    Remove(String),
    /// List who has rights, or what one has.
    Rights(Option<String>),
    Allow(String, Vec<Right>),
    /// Withdraw these stored rights; without any, all.
    Disallow(String, Vec<Right>),
}

/// A contact, another peer, or a private room, with what it may do here.
#[derive(Clone, Debug)]
pub(crate) struct Holder {
    pub(crate) grantee: Grantee,
    /// Only a contact has one.
    pub(crate) name: Option<Nick>,
    /// Its name in the roster of a private room.
    pub(crate) device: Option<Nick>,
    /// Its name as a leaf of this hub, as `GROUP/NAME`.
    pub(crate) leaf: Option<String>,
    pub(crate) is_connected: bool,
    /// The stored rights that apply now.
    pub(crate) rights: Vec<String>,
    /// The stored rights that end with its name in a roster, whether they apply now or not.
    pub(crate) by_name: Vec<String>,
    /// The names in rosters that the word of the command has meant.
    pub(crate) namings: Vec<Naming>,
    /// The rights of the options and the configuration file.
    pub(crate) configured: Vec<String>,
}
