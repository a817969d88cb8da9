//! The answers to commands that have succeeded.

use std::{sync::Arc, time::Duration};

use libp2p::PeerId;

use super::{
    Diagnosis, OutboxLine, PeerInfo, Refusal, RoomInfo, Stats, WhoAmI,
    body::Body,
    contacts::Holder,
    devices::{DeviceStatus, LeafAlerts, NoLeaf},
    mail::Direct,
    mainline::MainlineStatus,
    monitoring::Monitoring,
    revising::FoundLine,
    roster::{IfPrivate, Issue, RosterAnswer},
    search::Search,
    transfers::Transfer,
    walk::Walk,
};
use crate::{
    base::{
        faults::StandingFault,
        model::{Invitation, Message, MessageId, Nick, Reach, Role, Room, cursor::Cursor},
    },
    engine::settings::OptionChanges,
    net::{nat::report::NatInfo, transport::traffic::Bytes},
};

/// The peers that are no members of a room, and have a link with this node there now.
#[derive(Clone, Debug)]
pub(crate) struct RoomLinks {
    /// The hub, if this node is a leaf.
    pub(crate) hub: Option<(PeerId, Option<Nick>)>,
    pub(crate) leaves: Vec<(PeerId, Option<Nick>)>,
}

/// The rooms and leaves that the user may have forgotten.
#[derive(Clone, Debug, Default)]
pub(crate) struct Neglected {
    /// The private rooms whose keys the node has, and that it is not in.
    pub(crate) unjoined: Vec<Room>,
    pub(crate) leaves: LeafAlerts,
}

/// The answer to a command that succeeded.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// The command is done, or in progress.
    Done,
    /// gossipsub sends the message to at least one peer, or another client of this node receives it. The ID is the SHA-256
    /// of the gossip data.
    Sent { room: Room, id: MessageId },
    /// To `Command::Visit`.
    Visiting {
        /// Where the node queues messages for the room, or why it does not.
        queue: Result<Storage, &'static str>,
        no_leaf: Option<NoLeaf>,
        /// At a leaf: why it has no link although it has reached its hub.
        hub_refusal: Option<String>,
    },
    /// To `Command::SendLines`: the IDs of those that were sent, and why the next one was not.
    SentLines { room: Room, ids: Vec<MessageId>, refusal: Option<Box<Refusal>>, is_brief: bool },
    /// To `Command::Revise`, before its line is known.
    Found(Box<FoundLine>),
    /// To `Command::Revise`: the answer to its message, and the text that the line had.
    Revised { answer: Box<Answer>, original: String },
    /// To a message for the outbox, and to `Command::Unsend`.
    Line(Box<OutboxLine>),
    /// To `Command::Outbox`.
    Outbox(Vec<OutboxLine>),
    /// To `Command::Body`.
    Body(Body),
    /// To `Chore::Save`: the path.
    Saved(String),
    /// To `Chore::Download`.
    Bytes(Vec<u8>),
    /// The rows of a QR code, with `1` for a dark module.
    Qr(Vec<String>),
    /// To `Command::Peers`, with the bytes from and to each.
    Peers { peers: Vec<PeerInfo>, traffic: Vec<Bytes> },
    /// To `Command::Rooms`, with what this node is in each private one, and with the links of each.
    Rooms { rooms: Vec<RoomInfo>, roles: Vec<Option<Role>>, links: Vec<RoomLinks> },
    /// To `Command::Devices`.
    Devices(Vec<DeviceStatus>),
    /// To `Command::History`, the oldest first.
    History(Room, Vec<Message>),
    /// To `Chore::Search` and `Command::Scan`.
    Search(Box<Search>),
    /// To `Command::Follow`: the cursor from which the events go on.
    Following(Room, Cursor),
    /// To `Command::Retained`: the oldest first, each with its rank and its age, and how far the walk has come.
    Retained(Vec<(Message, u64, Duration)>, Box<Walk>),
    /// To the same without a walk: the hashes of the subjects, in ascending order.
    Subjects(Vec<u64>),
    /// To `Command::Payloads`, in its order. A subject without a value has no bytes.
    Payloads(Vec<Vec<u8>>),
    /// To `Command::WhoAmI`.
    WhoAmI(WhoAmI),
    /// To `Command::File`: the transfer that was meant, or all, the oldest first.
    Transfers(Vec<Transfer>),
    /// To `Command::Monitoring`.
    Monitoring(Arc<Monitoring>),
    /// To `Command::Stats`.
    Stats {
        stats: Box<Stats>,
        traffic: Bytes,
        /// The lines that the gaps of each room have reported.
        lost: Vec<(Room, u64)>,
        reaches: Vec<(Room, Reach)>,
        /// `None`: the mainline DHT is off.
        mainline: Option<Box<MainlineStatus>>,
    },
    /// To `Command::Status`.
    Status {
        me: WhoAmI,
        stats: Box<Stats>,
        diagnosis: Diagnosis,
        traffic: Bytes,
        /// IP bytes from and to the Internet.
        today: Bytes,
        /// Bytes that the history of all rooms may take.
        keep_bytes: Option<usize>,
        /// How far back the history of each room reaches.
        reaches: Box<[(Room, Reach)]>,
        /// `None`: the mainline DHT is off.
        mainline: Option<Box<MainlineStatus>>,
        faults: Box<[StandingFault]>,
        neglected: Box<Neglected>,
    },
    /// To `Command::Nat`.
    Nat(NatInfo),
    /// To `Command::Invite`.
    Invitation {
        invitation: Invitation,
        /// It works in the local network only.
        is_local: bool,
        /// The room that the command would have founded was there already.
        is_old: bool,
        /// `None`: the room is public.
        issue: Option<IfPrivate<Issue>>,
    },
    /// To `Command::Mainline` and `Command::MainlineChoice`. `choice`: whether the DHT is on; `None` if it is off
    /// and the user was never asked. `is_wanted`: since the last choice, a room was joined by an invitation that may
    /// need it. `is_local`: invitations of this node work in the local network only.
    Mainline { choice: Option<bool>, is_wanted: bool, is_local: bool },
    /// To `Command::Join` and `Command::Accept`: the name that the room has here.
    Joined { room: Room, is_private: bool },
    /// To `Command::Leave`: how many of the deleted messages no other member had.
    Left(u64),
    /// To `Command::Roster` and `Command::Remove`.
    Roster(IfPrivate<RosterAnswer>),
    /// What 0.2 knows of a removal: the peer, and the others that came by the same invitation.
    Removed { peer: PeerId, companions: Vec<PeerId> },
    /// To `Command::Mute`, `Command::Unmute` and `Command::WhoIs`: the peer that was meant.
    Peer(PeerId, Option<Nick>),
    /// To `MailCommand::Send`, with the copies for a person's other devices.
    Direct(Box<Direct>, Vec<Direct>),
    /// To `MailCommand::Inbox`, the oldest first.
    Inbox(Vec<Direct>),
    /// To `Command::IsFounded`.
    IsFounded(bool),
    /// To `Command::IsNewcomer`.
    IsNewcomer(bool),
    /// To `TunnelCommand::Fleet`.
    Fleet(Vec<(PeerId, Option<Nick>)>),
    /// To `Command::Contact`.
    Holders(Vec<Holder>),
    /// To `Command::Muted`.
    Muted(Vec<(PeerId, Option<Nick>)>),
    /// To `Command::Pair`: the number of its outcome, the code if this node has made it, and how long it waits.
    /// `founded`: the room that it has made.
    Pairing {
        number: u32,
        code: Option<crate::base::model::code::Code>,
        wait: Duration,
        founded: Option<Room>,
        /// The options with which the other machine's `warren pair` finds this node from another network.
        options: Vec<String>,
    },
    /// To `Command::Reload`.
    Reloaded(OptionChanges),
}

/// Where a queued message is when the node acknowledges it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Storage {
    Memory,
    /// In memory, and on disk some minutes later.
    Lazy,
    Disk,
}
