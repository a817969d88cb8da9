//! Methods of [`Handle`] that send one command and return its answer as a specific type.
//!
//! Code that reads an answer calls a method here, and does not match [`Answer`] itself. A command needs no method
//! if its answer is only shown to a user or checked for success: use [`Handle::request`] for that.

use libp2p::PeerId;
use warren_model::{
    Content, Invitation, Message, Nick, Pattern, PeerName, Role, Room,
    cursor::Cursor,
    event::{Direct, OutboxMessage, Transfer, WhoAmI, if_private},
    invitation::terms::Terms,
    roster_name::RosterName,
};
use warren_rooms::{Earlier, Paging, RoomInfo, Search, SendMode, Start, SubjectFilter};

use super::{
    Answer, Command, ContactCommand, Diagnosis, FileCommand, Handle, Holder, MailCommand, PeerInfo, Refusal,
    TunnelCommand, UploadDetails,
    internal::InternalRequest,
    payload::{LargePayload, PayloadCommand},
    roster::{RosterAnswer, RosterCommand},
};

/// A room that the node has joined.
pub struct Joined {
    /// The name that the room has at this node.
    pub room: Room,
    pub is_private: bool,
}

/// The result of [`Handle::send_messages`].
pub struct SentMessages {
    pub count: usize,
    /// Why the message after the first `count` was refused, if it was.
    pub refusal: Option<Box<Refusal>>,
}

/// The user's choice about the mainline DHT. See [`Answer::Mainline`].
pub struct MainlineChoice {
    /// Whether the DHT is on, or `None` if it is off and the user was never asked.
    pub choice: Option<bool>,
    /// Whether, since the user's last choice, the node has joined a room by an invitation that may need the
    /// DHT.
    pub is_wanted: bool,
    /// Whether this node's invitations work only in the local network.
    pub is_local: bool,
}

/// Extracts the value from the expected variant of [`Answer`], and fails for any other variant. It is used as
/// `answer!(result, pattern => value)`, and passes on a refusal in `result`.
macro_rules! answer {
    ($result:expr, $pattern:pat => $value:expr) => {
        match $result? {
            $pattern => Ok($value),
            _ => Err(Refusal::WrongAnswer),
        }
    };
}

impl Handle {
    /// Sends [`Command::Join`].
    pub async fn join(&self, room: Room) -> Result<Joined, Refusal> {
        expect_joined(self.request(Command::Join(room)).await)
    }

    /// Joins a room that an option or a program names. See [`Self::check_named_room`].
    pub async fn join_named(&self, room: Room) -> Result<Joined, Refusal> {
        self.check_named_room(room.clone()).await?;
        self.join(room).await
    }

    /// Sends [`Command::Accept`].
    pub async fn accept(&self, invitation: Invitation) -> Result<Joined, Refusal> {
        expect_joined(self.request(Command::Accept(invitation)).await)
    }

    /// Joins a private room, and creates it first if there is none of that name. Returns when its key is stored.
    pub async fn create_private(&self, room: Room) -> Result<Joined, Refusal> {
        expect_joined(self.ask_internal(|answer| InternalRequest::CreatePrivate(room, answer)).await)
    }

    /// Sends [`Command::Invite`].
    pub async fn invite(
        &self,
        room: Room,
        role: Option<Role>,
        name: Option<RosterName>,
        terms: Terms,
    ) -> Result<Invitation, Refusal> {
        let command = Command::Invite { room: Some(room), role, name, terms };
        answer!(self.request(command).await, Answer::Invitation { invitation, .. } => invitation)
    }

    /// Sends [`Command::Roster`].
    pub async fn roster(&self, room: Room, command: RosterCommand) -> Result<RosterAnswer, Refusal> {
        let command = Command::Roster(Some(room), if_private(command));
        let roster = answer!(self.request(command).await, Answer::Roster(roster) => roster)?;
        roster.get().map(|roster| (**roster).clone()).ok_or(Refusal::WrongAnswer)
    }

    /// Sends [`Command::Rooms`].
    pub async fn rooms(&self) -> Result<Vec<RoomInfo>, Refusal> {
        answer!(self.request(Command::Rooms).await, Answer::Rooms { rooms, .. } => rooms)
    }

    /// Sends [`Command::SendMessages`].
    pub async fn send_messages(
        &self,
        room: Room,
        messages: Vec<Content>,
        mode: SendMode,
    ) -> Result<SentMessages, Refusal> {
        let result = self.request(Command::SendMessages { room: Some(room), messages }.in_mode(mode)).await;
        answer!(result, Answer::SentMessages { ids, refusal, .. } => SentMessages { count: ids.len(), refusal })
    }

    /// Sends [`Command::Outbox`].
    pub async fn outbox(&self) -> Result<Vec<OutboxMessage>, Refusal> {
        answer!(self.request(Command::Outbox).await, Answer::Outbox(messages) => messages)
    }

    /// Sends [`Command::History`] for the latest messages. Returns their room, the messages with the oldest first,
    /// and whether some may be missing.
    pub async fn history(
        &self,
        room: Option<Room>,
        limit: usize,
        wanted: Earlier,
        page: Paging,
    ) -> Result<(Room, Vec<Message>, bool), Refusal> {
        let command = Command::History { room, before: None, limit, wanted, page };
        answer!(self.request(command).await, Answer::History { room, messages, has_gap } => (room, messages, has_gap))
    }

    /// Sends [`Command::Follow`]. Returns the cursor from which the events continue. With `wants_retained`,
    /// the client also gets the retained messages from before `start`. The node may omit stored messages outside of
    /// `hint`.
    pub async fn follow(
        &self,
        room: Room,
        start: Start,
        wants_retained: bool,
        hint: Option<Pattern>,
    ) -> Result<Cursor, Refusal> {
        let filter = hint.map(SubjectFilter::hint);
        let command =
            Command::Follow { room: Some(room), start, wants_retained, joins_batches: false, filter };
        answer!(self.request(command).await, Answer::Following(_, cursor, _) => cursor)
    }

    /// Sends [`MailCommand::Send`].
    pub async fn send_direct(&self, peer: PeerId, text: String) -> Result<Box<Direct>, Refusal> {
        let command = Command::Mail(MailCommand::Send(PeerName::Id(peer), text));
        answer!(self.request(command).await, Answer::Direct(direct, _) => direct)
    }

    /// Sends [`MailCommand::Inbox`].
    pub async fn inbox(&self, peer: Option<PeerId>, peek: bool) -> Result<Vec<Direct>, Refusal> {
        let command = Command::Mail(MailCommand::Inbox { peer: peer.map(PeerName::Id), peek });
        answer!(self.request(command).await, Answer::Inbox(messages) => messages)
    }

    /// Sends [`FileCommand::List`].
    pub async fn transfers(&self) -> Result<Vec<Transfer>, Refusal> {
        let command = Command::File(FileCommand::List, UploadDetails::default());
        answer!(self.request(command).await, Answer::Transfers(transfers, _) => transfers)
    }

    /// Sends [`ContactCommand::Rights`] for all peers.
    pub async fn permissions(&self) -> Result<Vec<Holder>, Refusal> {
        let command = Command::Contact(ContactCommand::Permissions(None));
        answer!(self.request(command).await, Answer::Holders(holders) => holders)
    }

    /// Sends [`TunnelCommand::Resolve`].
    pub async fn resolve(&self, name: PeerName) -> Result<PeerId, Refusal> {
        let command = Command::Tunnel(TunnelCommand::Resolve(name));
        answer!(self.request(command).await, Answer::Peer(peer, _) => peer)
    }

    /// Sends [`TunnelCommand::Fleet`].
    pub async fn fleet(&self, or_members: bool) -> Result<Vec<(PeerId, Option<Nick>)>, Refusal> {
        let command = Command::Tunnel(TunnelCommand::Fleet { or_members });
        answer!(self.request(command).await, Answer::Fleet(nodes) => nodes)
    }

    /// Sends [`Command::Peers`].
    pub async fn peers(&self) -> Result<Vec<PeerInfo>, Refusal> {
        answer!(self.request(Command::Peers).await, Answer::Peers { peers, .. } => peers)
    }

    /// Sends [`Command::WhoAmI`].
    pub async fn who_am_i(&self) -> Result<WhoAmI, Refusal> {
        answer!(self.request(Command::WhoAmI).await, Answer::WhoAmI(me) => me)
    }

    /// Sends [`Command::Status`].
    pub async fn diagnosis(&self) -> Result<Diagnosis, Refusal> {
        answer!(self.request(Command::Status).await, Answer::Status { diagnosis, .. } => diagnosis)
    }

    /// Sends [`Command::MainlineChoice`].
    pub async fn mainline_choice(&self) -> Result<MainlineChoice, Refusal> {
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

    /// Sends a command about a large payload, and returns that payload.
    pub(super) async fn request_payload(&self, command: PayloadCommand) -> Result<LargePayload, Refusal> {
        let request = |answer| InternalRequest::LargePayload(command, SendMode::default(), answer);
        answer!(self.ask_internal(request).await, Answer::LargePayload(payload) => payload)
    }
}

fn expect_joined(result: Result<Answer, Refusal>) -> Result<Joined, Refusal> {
    answer!(result, Answer::Joined { room, is_private } => Joined { room, is_private })
}
