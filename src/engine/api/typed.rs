//! Ties commands to the types of their answers.
//!
//! Code that reads an answer calls a method here, and does not match [`Answer`] itself. A command needs no method while its
//! answer is only shown to a user or checked for success: [`Handle::request`] serves for that.

use libp2p::PeerId;

use super::{
    Answer, Command, ContactCommand, Diagnosis, Direct, Earlier, FileCommand, Handle, Holder, MailCommand,
    MainlineStatus, OutboxLine, Paging, PeerInfo, Refusal, RoomInfo, SendMode, Start, Transfer,
    TunnelCommand, UploadDetails, WhoAmI,
    body::{Body, BodyCommand},
    internal::InternalRequest,
    roster::{RosterAnswer, RosterCommand, if_private},
    search::Search,
};
use crate::base::model::{
    Content, Invitation, Message, Nick, PeerName, Reach, Role, Room, cursor::Cursor,
    invitation::terms::Terms, roster_name::RosterName,
};

/// A room that the node has joined.
pub(crate) struct Joined {
    /// The name that the room has at this node.
    pub(crate) room: Room,
    pub(crate) is_private: bool,
}

/// How far [`Handle::send_lines`] has come.
pub(crate) struct SentLines {
    pub(crate) count: usize,
    /// Why the next message was not sent.
    pub(crate) refusal: Option<Box<Refusal>>,
}

/// The counters that a snapshot lacks. See [`Answer::Stats`].
pub(crate) struct Counters {
    pub(crate) lost: Vec<(Room, u64)>,
    pub(crate) reaches: Vec<(Room, Reach)>,
    pub(crate) mainline: Option<Box<MainlineStatus>>,
}

/// What the user has chosen for the mainline DHT. See [`Answer::Mainline`].
pub(crate) struct MainlineChoice {
    pub(crate) choice: Option<bool>,
    pub(crate) is_wanted: bool,
    pub(crate) is_local: bool,
}

/// Takes the value out of the one kind of [`Answer`] that a command has.
macro_rules! answer {
    ($result:expr, $pattern:pat => $value:expr) => {
        match $result? {
            $pattern => Ok($value),
            _ => Err(Refusal::WrongAnswer),
        }
    };
}

impl Handle {
    /// Gives [`Command::Join`].
    pub(crate) async fn join(&self, room: Room) -> Result<Joined, Refusal> {
        joined(self.request(Command::Join(room)).await)
    }

    /// Gives [`Command::Accept`].
    pub(crate) async fn accept(&self, invitation: Invitation) -> Result<Joined, Refusal> {
        joined(self.request(Command::Accept(invitation)).await)
    }

    /// Joins a private room, and creates it first if there is none of that name. Returns when its key is stored.
    pub(crate) async fn found(&self, room: Room) -> Result<Joined, Refusal> {
        joined(self.ask_internal(|answer| InternalRequest::Found(room, answer)).await)
    }

    /// Gives [`Command::Invite`].
    pub(crate) async fn invite(
        &self,
        room: Room,
        role: Option<Role>,
        name: Option<RosterName>,
        terms: Terms,
    ) -> Result<Invitation, Refusal> {
        let command = Command::Invite { room: Some(room), role, name, terms };
        answer!(self.request(command).await, Answer::Invitation { invitation, .. } => invitation)
    }

    /// Gives [`Command::Roster`].
    pub(crate) async fn roster(&self, room: Room, command: RosterCommand) -> Result<RosterAnswer, Refusal> {
        let command = Command::Roster(Some(room), if_private(command));
        let roster = answer!(self.request(command).await, Answer::Roster(roster) => roster)?;
        roster.get().map(|roster| (**roster).clone()).ok_or(Refusal::WrongAnswer)
    }

    /// Gives [`Command::Rooms`].
    pub(crate) async fn rooms(&self) -> Result<Vec<RoomInfo>, Refusal> {
        answer!(self.request(Command::Rooms).await, Answer::Rooms { rooms, .. } => rooms)
    }

    /// Gives [`Command::SendLines`].
    pub(crate) async fn send_lines(
        &self,
        room: Room,
        lines: Vec<Content>,
        mode: SendMode,
    ) -> Result<SentLines, Refusal> {
        let result = self.request(mode.apply(Command::SendLines { room: Some(room), lines })).await;
        answer!(result, Answer::SentLines { ids, refusal, .. } => SentLines { count: ids.len(), refusal })
    }

    /// Gives [`Command::Outbox`].
    pub(crate) async fn outbox(&self) -> Result<Vec<OutboxLine>, Refusal> {
        answer!(self.request(Command::Outbox).await, Answer::Outbox(lines) => lines)
    }

    /// Gives [`Command::History`] for the latest messages. Returns them with their room, the oldest first.
    pub(crate) async fn history(
        &self,
        room: Option<Room>,
        limit: usize,
        wanted: Earlier,
        page: Paging,
    ) -> Result<(Room, Vec<Message>), Refusal> {
        let command = Command::History { room, before: None, limit, wanted, page };
        answer!(self.request(command).await, Answer::History(room, messages) => (room, messages))
    }

    /// Gives [`Command::Follow`]. Returns the cursor from which the events go on.
    pub(crate) async fn follow(&self, room: Room, start: Start, has_last: bool) -> Result<Cursor, Refusal> {
        let command = Command::Follow { room: Some(room), start, has_last, is_joined: false };
        answer!(self.request(command).await, Answer::Following(_, cursor) => cursor)
    }

    /// Gives [`MailCommand::Send`].
    pub(crate) async fn send_direct(&self, peer: PeerId, text: String) -> Result<Box<Direct>, Refusal> {
        let command = Command::Mail(MailCommand::Send(PeerName::Id(peer), text));
        answer!(self.request(command).await, Answer::Direct(direct, _) => direct)
    }

    /// Gives [`MailCommand::Inbox`].
    pub(crate) async fn inbox(&self, peer: Option<PeerId>, peek: bool) -> Result<Vec<Direct>, Refusal> {
        let command = Command::Mail(MailCommand::Inbox { peer: peer.map(PeerName::Id), peek });
        answer!(self.request(command).await, Answer::Inbox(messages) => messages)
    }

    /// Gives [`FileCommand::List`].
    pub(crate) async fn transfers(&self) -> Result<Vec<Transfer>, Refusal> {
        let command = Command::File(FileCommand::List, UploadDetails::default());
        answer!(self.request(command).await, Answer::Transfers(transfers) => transfers)
    }

    /// Gives [`ContactCommand::Rights`] for all peers.
    pub(crate) async fn rights(&self) -> Result<Vec<Holder>, Refusal> {
        let command = Command::Contact(ContactCommand::Rights(None));
        answer!(self.request(command).await, Answer::Holders(holders) => holders)
    }

    /// Gives [`TunnelCommand::Resolve`].
    pub(crate) async fn resolve(&self, name: PeerName) -> Result<PeerId, Refusal> {
        let command = Command::Tunnel(TunnelCommand::Resolve(name));
        answer!(self.request(command).await, Answer::Peer(peer, _) => peer)
    }

    /// Gives [`TunnelCommand::Fleet`].
    pub(crate) async fn fleet(&self, or_members: bool) -> Result<Vec<(PeerId, Option<Nick>)>, Refusal> {
        let command = Command::Tunnel(TunnelCommand::Fleet { or_members });
        answer!(self.request(command).await, Answer::Fleet(nodes) => nodes)
    }

    /// Gives [`Command::Peers`].
    pub(crate) async fn peers(&self) -> Result<Vec<PeerInfo>, Refusal> {
        answer!(self.request(Command::Peers).await, Answer::Peers { peers, .. } => peers)
    }

    /// Gives [`Command::WhoAmI`].
    pub(crate) async fn who_am_i(&self) -> Result<WhoAmI, Refusal> {
        answer!(self.request(Command::WhoAmI).await, Answer::WhoAmI(me) => me)
    }

    /// Gives [`Command::Stats`].
    pub(crate) async fn counters(&self) -> Result<Counters, Refusal> {
        let result = self.request(Command::Stats).await;
        answer!(result, Answer::Stats { lost, reaches, mainline, .. } => Counters { lost, reaches, mainline })
    }

    /// Gives [`Command::Status`].
    pub(crate) async fn diagnosis(&self) -> Result<Diagnosis, Refusal> {
        answer!(self.request(Command::Status).await, Answer::Status { diagnosis, .. } => diagnosis)
    }

    /// Gives [`Command::MainlineChoice`].
    pub(crate) async fn mainline_choice(&self) -> Result<MainlineChoice, Refusal> {
        answer!(
            self.request(Command::MainlineChoice).await,
            Answer::Mainline { choice, is_wanted, is_local } => MainlineChoice { choice, is_wanted, is_local }
        )
    }

    /// Has the node scan one more slice of the history, and returns the search with what it has found.
    pub(super) async fn scan(&self, search: Box<Search>) -> Result<Box<Search>, Refusal> {
        let result = self.ask_internal(|answer| InternalRequest::Scan(search, answer)).await;
        answer!(result, Answer::Search(search) => search)
    }

    /// Gives a command about the body of a large value, and returns that body.
    pub(super) async fn ask_bodies(&self, command: BodyCommand) -> Result<Body, Refusal> {
        let request = |answer| InternalRequest::Body(command, SendMode::default(), answer);
        answer!(self.ask_internal(request).await, Answer::Body(body) => body)
    }
}

fn joined(result: Result<Answer, Refusal>) -> Result<Joined, Refusal> {
    answer!(result, Answer::Joined { room, is_private } => Joined { room, is_private })
}
