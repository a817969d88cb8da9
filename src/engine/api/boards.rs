//! The data with which `warren exec` and `warren ask --any` find a device, and with which a board's frontend
//! reports its jobs. A *board* is a node that runs jobs, in a separate process, its *runner*.

use libp2p::PeerId;

use crate::base::model::{PeerName, Room, profile::Profile};

#[derive(Clone, Copy, Debug)]
pub(crate) enum BoardEvent {
    JobStarted(PeerId),
    JobEnded,
    /// A runner that the user has started is connected. `shares_key` is whether its jobs can read the node's key.
    RunnerAttached {
        shares_key: bool,
    },
    RunnerDetached,
}

/// The devices that a caller trusts with a job or a request. The default is the devices of `--fleet`, or else
/// the members of the node's only private room.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) room: Option<Room>,
    /// The one device to use.
    pub(crate) device: Option<PeerName>,
}

#[derive(Debug, Default)]
pub(crate) struct Candidates {
    pub(crate) devices: Vec<Candidate>,
    /// Whether this node has only just joined, so that it may not know all members, nor they this node.
    pub(crate) is_joining: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) peer: PeerId,
    /// The device's name for messages.
    pub(crate) name: String,
    pub(crate) presence: Presence,
    pub(crate) announced: Announced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The device is online, or the user has named it, so that it is worth dialling in any case.
    Expected,
    /// The device is a member that seems to be offline.
    Offline,
    /// The device is a leaf without a link. Its hub cannot dial it.
    Unreachable,
}

/// A device's latest announcement since this node has started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Announced {
    #[default]
    Nothing,
    /// The device's warren is older than 0.6, or was built without `exec`.
    NoProfile,
    Profile(Profile),
}
