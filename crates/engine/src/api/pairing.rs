//! The request for a pairing, and its outcome. In a pairing, two machines become contacts by a short code.

use std::time::Duration;

use warren_model::{Nick, Permission, Room, code::Code, roster_name::RosterName};

/// The parameters of a pairing that a user requests.
#[derive(Clone, Debug)]
pub struct PairRequest {
    /// The code that the other machine has generated. With `None`, this node generates one.
    pub code: Option<Code>,
    /// The contact name for the other machine. With `None`, the name that it gives itself is used.
    pub name: Option<Nick>,
    /// The permissions to grant to the other machine.
    pub permissions: Vec<Permission>,
    /// A private room to which the other machine is admitted.
    pub room: Option<Room>,
    /// The other machine's name in the roster of that room.
    pub roster_name: Option<RosterName>,
    /// How long to wait for the other machine.
    pub wait: Duration,
}
