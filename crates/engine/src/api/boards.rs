//! The data with which `warren exec` and `warren ask --any` find a device, and with which a board's frontend
//! reports its jobs.

use std::time::Duration;

use futures::channel::oneshot;
use libp2p::PeerId;
use warren_base::store::Written;
use warren_model::{Nick, PeerName, Room};
use warren_rooms::Announced;
use warren_tunnels::Service;

use crate::settings::jobs::TimeLimits;

/// A command of a board's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BoardCommand {
    /// Set whether the board refuses new jobs and holds.
    Drain(bool),
    /// End the hold on the board.
    Release,
}

/// A reservation of a board by `warren hold`. While it lasts, the board runs only the jobs that name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    pub holder: PeerId,
    /// A random number that tells the holds of one peer apart.
    pub id: u64,
}

/// What the owner of a held board is shown.
#[derive(Clone, Debug)]
pub struct HoldStatus {
    pub holder: PeerId,
    pub name: Option<Nick>,
    /// The time since the holder's latest heartbeat, or since this node's start.
    pub silent_for: Duration,
    /// The time after which the board is free unless the holder renews its hold.
    pub free_in: Duration,
}

/// Whose jobs this board runs, and for how long.
#[derive(Debug)]
pub struct Terms {
    pub hold: Option<Hold>,
    /// Whether the hold is over, and the board only waits for its holder to stop.
    pub is_hold_ending: bool,
    /// Whether the board accepts no new callers.
    pub is_drained: bool,
    pub limits: TimeLimits,
    /// Completes when these terms would outlast a power cut.
    pub stored: Written,
    /// Completes when these terms are outdated, or the node has ended.
    pub outdated: oneshot::Receiver<()>,
}

/// A device whose latest job or request from this node has failed at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspect {
    pub peer: PeerId,
    /// The time since the device got its latest work, if it should not get more yet.
    pub resting_for: Option<Duration>,
}

#[derive(Clone, Debug)]
pub enum BoardEvent {
    JobStarted(PeerId),
    JobEnded,
    /// `known_limit` is the `--max-hold-time` that the holder was told, and by which it stops its command.
    HoldTaken {
        hold: Hold,
        known_limit: Option<Duration>,
    },
    /// The holder has connected again. It also reports the hold's age, which a rebooted board cannot know.
    HoldResumed {
        hold: Hold,
        age: Duration,
        known_limit: Option<Duration>,
    },
    /// The holder has shown that it is alive.
    HoldRenewed(Hold),
    HoldReleased(Hold),
    /// This node has given a job or a request to a device.
    WorkGiven(Service, PeerId),
    WorkEnded {
        service: Service,
        peer: PeerId,
        has_failed_at_once: bool,
    },
    /// A runner that the user has started is connected. `shares_key` is whether its jobs can read the node's key.
    RunnerAttached {
        shares_key: bool,
    },
    RunnerDetached,
}

/// The devices that a caller trusts with a job or a request. The default is the devices of `--fleet`, or else
/// the members of the node's only private room.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    pub room: Option<Room>,
    /// The one device to use.
    pub device: Option<PeerName>,
    /// The devices that must not be used.
    pub except: Vec<PeerName>,
    /// Whether the work is a job, which an ephemeral member gets only as `device`.
    pub is_exec: bool,
}

#[derive(Debug, Default)]
pub struct Candidates {
    pub devices: Vec<Candidate>,
    /// Whether this node has only just joined, so that it may not know all members, nor they this node.
    pub is_joining: bool,
}

#[derive(Clone, Debug)]
pub struct Candidate {
    pub peer: PeerId,
    /// The device's name for messages.
    pub name: String,
    pub presence: Presence,
    pub announced: Announced,
    /// Whether the device has announced that it works for another caller than this node.
    pub is_busy_for_other: bool,
    /// The name of the peer that the device has announced to work for.
    pub caller_name: Option<String>,
    pub exclusion: Option<Exclusion>,
}

/// Why a device in the scope must not be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// The caller has excluded the device.
    Excepted,
    /// Whoever has a CI system's secret can be an ephemeral member, and would get the programs of all others.
    Ephemeral,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The device is online, or the user has named it, so that it is worth dialling in any case.
    Expected,
    /// The device is a member that seems to be offline.
    Offline,
    /// The device is a leaf without a link. Its hub cannot dial it.
    Unreachable,
}
