//! The answers to commands that have succeeded.

use std::time::Duration;

use libp2p::PeerId;

use super::{
    Diagnosis, PeerInfo, Refusal, RoomInfo, Stats, WhoAmI, body::Body, contacts::Holder, feed, mail::Direct,
    mainline::MainlineStatus, transfers::Transfer,
};
use crate::{
    base::{
        faults::StandingFault,
        model::{Invitation, Message, MessageId, Nick, Reach, Role, Room, cursor::Cursor},
    },
    engine::settings::OptionChanges,
    net::nat::report::NatInfo,
};

/// The answer to a command that succeeded.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// The command is done, or in progress.
    Done,
    /// gossipsub sends the message to at least one peer, or another client of this node receives it. The ID is the SHA-256
    /// of the gossip data.
    Sent { room: Room, id: MessageId },
    /// To [`Command::SendLines`]: the IDs of those that were sent, and why the next one was not.
    SentLines { room: Room, ids: Vec<MessageId>, refusal: Option<Box<Refusal>> },
    /// To [`Command::Body`].
    Body(Body),
    /// To [`Chore::Save`]: the path.
    Saved(String),
    /// To [`Chore::Download`].
    Bytes(Vec<u8>),
    /// The rows of a QR code, with `1` for a dark module.
    Qr(Vec<String>),
    /// To [`Command::Peers`], with the bytes from and to each.
    Peers(Vec<PeerInfo>, Vec<[u64; 2]>),
    /// To [`Command::Rooms`], with what this node is in each private one.
    Rooms(Vec<RoomInfo>, Vec<Option<Role>>),
    /// To [`Command::History`], the oldest first.
    History(Room, Vec<Message>),
    /// To [`Command::Follow`]: the cursor from which the events go on.
    Following(Room, Cursor),
    /// To [`Command::Retained`]: the oldest first, and how far the walk has come.
    Retained(Vec<Message>, Box<feed::Walk>),
    /// To the same without a walk: the hashes of the subjects, in ascending order.
    Subjects(Vec<u64>),
    /// To [`Command::WhoAmI`].
    WhoAmI(WhoAmI),
    /// To [`Command::File`]: the transfer that was meant, or all, the oldest first.
    Transfers(Vec<Transfer>),
    /// To [`Command::Stats`], with the bytes in and out, the lines that the gaps of each room have reported, and the mainline DHT if it is on.
    Stats(Box<Stats>, [u64; 2], Vec<(Room, u64)>, Option<Box<MainlineStatus>>),
    /// To [`Command::Status`], with the bytes in and out, those that all history may take, how far back that of each
    /// room reaches, the mainline DHT if it is on, and the standing faults.
    Status(
        WhoAmI,
        Box<Stats>,
        Diagnosis,
        [u64; 2],
        Option<usize>,
        Vec<(Room, Reach)>,
        Option<Box<MainlineStatus>>,
        Vec<StandingFault>,
    ),
    /// To [`Command::Nat`].
    Nat(NatInfo),
    /// To [`Command::Invite`], with whether it works in the local network only, and whether a room that it would have
    /// founded was there already.
    Invitation(Invitation, bool, bool),
    /// To [`Command::Mainline`] and [`Command::MainlineChoice`]. `choice`: whether the DHT is on; `None` if it is off
    /// and the user was never asked. `is_wanted`: since the last choice, a room was joined by an invitation that may
    /// need it. `is_local`: invitations of this node work in the local network only.
    Mainline { choice: Option<bool>, is_wanted: bool, is_local: bool },
    /// To [`Command::Join`] and [`Command::Accept`]: the name that the room has here.
    Joined { room: Room, is_private: bool },
    /// To [`Command::Remove`]: the peer, and the others that came by the same invitation.
    Removed(PeerId, Vec<PeerId>),
    /// To [`Command::Mute`], [`Command::Unmute`] and [`Command::WhoIs`]: the peer that was meant.
    Peer(PeerId, Option<Nick>),
    /// To [`MailCommand::Send`].
    Direct(Box<Direct>),
    /// To [`MailCommand::Inbox`], the oldest first.
    Inbox(Vec<Direct>),
    /// To [`Command::IsFounded`].
    IsFounded(bool),
    /// To [`Command::IsNewcomer`].
    IsNewcomer(bool),
    /// To [`TunnelCommand::Fleet`].
    Fleet(Vec<(PeerId, Option<Nick>)>),
    /// To [`Command::Contact`].
    Holders(Vec<Holder>),
    /// To [`Command::Muted`].
    Muted(Vec<(PeerId, Option<Nick>)>),
    /// To [`Command::Pair`]: the number of its outcome, the code if this node has made it, and how long it waits.
    Pairing { number: u32, code: Option<crate::base::model::code::Code>, wait: Duration },
    /// To [`Command::Reload`].
    Reloaded(OptionChanges),
}
