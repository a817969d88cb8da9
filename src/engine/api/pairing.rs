//! Pairing, as frontends see it.

use std::time::Duration;

use libp2p::PeerId;

use crate::{
    base::model::{Nick, Room, code::Code, roster_name::RosterName},
    engine::settings::contacts::Right,
};

/// What a user wants of a pairing.
#[derive(Clone, Debug)]
pub(crate) struct PairWish {
    /// The code that the other end has made. `None`: this end makes one.
    pub(crate) code: Option<Code>,
    /// What to call the other end. `None`: what it calls itself.
    pub(crate) name: Option<Nick>,
    /// What the other end may do here.
    pub(crate) rights: Vec<Right>,
    /// A private room to which it is admitted.
    pub(crate) room: Option<Room>,
    /// What the roster of that room calls it.
    pub(crate) roster_name: Option<RosterName>,
    /// How long to wait for it.
    pub(crate) wait: Duration,
}

/// How a pairing has ended.
#[derive(Clone, Debug)]
pub(crate) struct PairOutcome {
    /// As in the answer to its command.
    pub(crate) number: u32,
    /// The new contact, with its name here. `None`: there is none.
    pub(crate) contact: Option<(PeerId, Nick)>,
    /// A private room that both ends are in by this pairing.
    pub(crate) room: Option<Room>,
    /// The contact, a right or the room is missing or not stored.
    pub(crate) is_incomplete: bool,
    /// Who came and what it may do, or why nobody did, in lines.
    pub(crate) message: String,
}
